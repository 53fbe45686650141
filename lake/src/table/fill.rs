//! Tells which columns a data file lacks, and stores it again with them ("fills" it).
//!
//! Every commit fills its own new files. The table's older files are left to the job `widen`.

use crate::table::columns::{self, format_of};
use crate::table::lake::Lake;
use crate::table::names::random;
use crate::table::schemas;
use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::{self, BoxStream};
use lipno_broker::broker::Broker;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Retry};
use tiering::columns::learn::Registry;
use tiering::columns::{Column, Columns, Format, Observed};
use tiering::iceberg::manifest::DataFile;
use tiering::layout;
use tiering::pool::StopFlag;
use tiering::rewrite::fill::{FillError, Wanted, fill};
use tiering::store::Store;
use tiering::write::convert::Attempts;
/// The most files that are filled at once, and their bytes. A small file costs little more than the wait for the store.
const AT_ONCE: (usize, i64) = (16, 16 << 20);

/// Why a version was not stored if the table's older files need another column first. It is retried and is no failure.
pub(crate) const WIDER: &str = "a column has just got a wider type";

/// Has the owner fill a small table's older files, and tells whether some still lack a column. It is handed to the jobs that
/// add columns, because they must wait for that.
pub(crate) type FillOlderFiles =
    Arc<dyn Fn(TopicId) -> BoxFuture<'static, Result<bool, LakeError>> + Send + Sync>;

/// The table's columns that a file lacks.
pub fn lacking(all: &Columns, f: &DataFile) -> Vec<Column> {
    all.lacking(|id| f.value_counts.contains_key(&id)).into_iter().cloned().collect()
}

/// Like `lacking`, but only the columns that the topic's format fills.
pub(crate) fn to_fill(format: &Format, all: &Columns, f: &DataFile) -> Vec<Column> {
    let mut lacks = lacking(all, f);
    if !lacks.is_empty() {
        let left_out = format.leaves_out(all);
        lacks.retain(|c| !left_out.contains(&c.id));
    }
    lacks
}

/// Whether some files may lack a column that they should have. The table of a deleted topic stays as it is, because its format is
/// no longer known.
pub fn is_due(broker: &Broker, topic: TopicId, t: &LakeTable) -> bool {
    if broker.topics.by_id(topic).is_none() {
        return false;
    }
    if t.metadata.is_empty() || t.dropped || !t.columns.iter().any(|c| c.open && !c.retired) {
        return false;
    }
    let all = columns::of_table(t);
    let left_out = format_of(broker, topic).leaves_out(&all);
    all.living().any(|c| c.is_open && !left_out.contains(&c.id))
}

/// A file with another name is never touched.
pub(crate) fn is_ours(file: &DataFile) -> bool {
    layout::successor(&file.path, 0).is_some()
}

/// Splits files into the groups that are filled at once, keeping their order.
fn groups(mut files: &[DataFile]) -> impl Iterator<Item = &[DataFile]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let small = files.iter().take(AT_ONCE.0).take_while(|f| {
            bytes += f.bytes;
            bytes <= AT_ONCE.1
        });
        files.split_off(..small.count().max(1))
    })
}

/// What storing filled files takes.
pub(crate) struct Filler<'a> {
    pub broker: &'a Broker,
    pub registry: Option<Arc<dyn Registry>>,
    pub store: &'a Arc<Store>,
    pub attempts: &'a Attempts,
    pub stop: &'a StopFlag,
}

impl Filler<'_> {
    /// Stores each file again with the columns that it lacks. Yields it with its successor and the values that do not fit.
    pub fn fill<'a>(
        &'a self,
        files: &'a [DataFile],
        all: &'a Columns,
        format: &'a Format,
    ) -> BoxStream<'a, (&'a DataFile, Result<(DataFile, Observed), FillError>)> {
        let one = move |file: &'a DataFile| async move {
            let path =
                self.store.path_of(&file.path).and_then(|path| layout::successor(&path, random(self.broker)));
            let path = path.unwrap_or_default();
            let wanted = Wanted {
                table: all,
                lacking: to_fill(format, all, file),
                format,
                registry: self.registry.clone(),
            };
            (file, fill(file, &path, &wanted, self.store, self.attempts, self.stop).await)
        };
        let groups: Vec<_> = groups(files).map(|group| join_all(group.iter().map(one))).collect();
        stream::iter(groups).then(std::convert::identity).flat_map(stream::iter).boxed()
    }
}

/// Fills files that are about to be committed with the columns that were added while they were written.
pub async fn complete(
    (broker, lake): (&Arc<Broker>, &Arc<Lake>),
    store: &Arc<Store>,
    topic: TopicId,
    table: &LakeTable,
    files: Vec<DataFile>,
    attempts: &Attempts,
) -> Result<Vec<DataFile>, LakeError> {
    if broker.topics.by_id(topic).is_none() {
        return Ok(files);
    }
    let format = format_of(broker, topic);
    let all = format.marked(&columns::of_table(table));
    let is_lacking = |f: &&DataFile| !to_fill(&format, &all, f).is_empty();
    let due: Vec<DataFile> = files.iter().filter(is_lacking).filter(|f| is_ours(f)).cloned().collect();
    if !due.is_empty() {
        columns::upgrade_for(broker, &format).await?;
    }
    let (mut successors, mut unfit) = (BTreeMap::new(), Observed::default());
    let filler = Filler {
        broker,
        registry: schemas::of_table(broker, lake, topic),
        store,
        attempts,
        stop: &StopFlag::default(),
    };
    let mut filled = filler.fill(&due, &all, &format);
    while let Some((file, done)) = filled.next().await {
        let (new, more) = done.map_err(|e| Retry(e.to_string()))?;
        unfit.add(more);
        successors.insert(&file.path, new);
    }
    if columns::widen(broker, store, topic, (&all, &unfit)).await? {
        return Err(Conflict(WIDER.into()));
    }
    Ok(files.into_iter().map(|f| successors.remove(&f.path).unwrap_or(f)).collect())
}
