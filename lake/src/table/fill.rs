//! Tells which columns a data file lacks, and stores it again with them ("fills" it).
//!
//! Every commit fills its own new files. The table's older files are left to the job `widen`.
//!
//! A column is *open* while some files may lack it, and *living* until it is *retired*, when another column takes its name. A
//! topic's *format* is what its configs say on how records become columns. A table's *owner* is the broker that maintains it.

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
use tiering::LakeError::{self, Conflict};
use tiering::columns::learn::TopicSchemaSource;
use tiering::columns::{Column, Columns, Format, ObservedValues};
use tiering::iceberg::manifest::DataFile;
use tiering::layout;
use tiering::pool::StopFlag;
use tiering::rewrite::fill::{FillError, FillOutput, FillTarget, fill};
use tiering::store::Store;
use tiering::write::convert::AttemptedPaths;

/// The most files that are filled at once. A small file costs little more than the wait for the store.
const GROUP_FILES_MAX: usize = 16;
/// The most bytes that are filled at once, unless one file alone has more.
const GROUP_BYTES_MAX: i64 = 16 << 20;

/// Why a version was not stored if the table's older files need another column first. It is retried and is no failure.
pub(crate) const COLUMN_WIDENED: &str = "a column has just got a wider type";

/// Has the owner fill a small table's older files, and tells whether some still lack a column. It is handed to the jobs that
/// add columns, because they must wait for that.
pub(crate) type FillOlderFiles =
    Arc<dyn Fn(TopicId) -> BoxFuture<'static, Result<bool, LakeError>> + Send + Sync>;

/// The table's columns that a file lacks.
pub fn lacking(columns: &Columns, file: &DataFile) -> Vec<Column> {
    columns.lacking(|id| file.value_counts.contains_key(&id)).into_iter().cloned().collect()
}

/// Like `lacking`, but only the columns that the topic's format fills.
pub(crate) fn to_fill(format: &Format, columns: &Columns, file: &DataFile) -> Vec<Column> {
    let mut lacks = lacking(columns, file);
    if !lacks.is_empty() {
        let left_out = format.leaves_out(columns);
        lacks.retain(|column| !left_out.contains(&column.id));
    }
    lacks
}

/// Whether some files may lack a column that they should have. The table of a deleted topic stays as it is, because its format is
/// no longer known.
pub fn is_due(broker: &Broker, topic: TopicId, table: &LakeTable) -> bool {
    if broker.topics.by_id(topic).is_none() {
        return false;
    }
    // `metadata`, the path of the table's metadata file, is empty before the first commit.
    if table.metadata.is_empty()
        || table.dropped
        || !table.columns.iter().any(|column| column.open && !column.retired)
    {
        return false;
    }

    let columns = columns::of_table(table);
    let left_out = format_of(broker, topic).leaves_out(&columns);
    columns.living().any(|column| column.is_open && !left_out.contains(&column.id))
}

/// Whether a file has a name that a broker gives. No other file is filled.
pub(crate) fn is_ours(file: &DataFile) -> bool {
    // Only such a name has a successor, the name for the file that replaces it. The 0 stands for the random part of the
    // new name, which is not used.
    layout::successor(&file.path, 0).is_some()
}

/// Splits files into the groups that are filled at once, keeping their order.
fn groups(mut files: &[DataFile]) -> impl Iterator<Item = &[DataFile]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let small = files.iter().take(GROUP_FILES_MAX).take_while(|file| {
            bytes += file.bytes;
            bytes <= GROUP_BYTES_MAX
        });
        files.split_off(..small.count().max(1))
    })
}

/// An older file, with its successor or with why it got none.
pub(crate) struct FillAttempt<'a> {
    pub file: &'a DataFile,
    pub result: Result<FillOutput, FillError>,
}

/// What storing filled files takes.
pub(crate) struct ColumnFiller<'a> {
    pub broker: &'a Broker,
    pub registry: Option<Arc<dyn TopicSchemaSource>>,
    pub store: &'a Arc<Store>,
    /// Receives each file's name before it is stored, which keeps the sweep for orphan files from it.
    pub attempts: &'a AttemptedPaths,
    pub stop: &'a StopFlag,
}

impl ColumnFiller<'_> {
    /// Stores each file again with the columns that it lacks. Yields it with its successor and the values that do not fit.
    pub fn fill<'a>(
        &'a self,
        files: &'a [DataFile],
        columns: &'a Columns,
        format: &'a Format,
    ) -> BoxStream<'a, FillAttempt<'a>> {
        let fill_one = move |file: &'a DataFile| async move {
            FillAttempt { file, result: self.fill_file(file, columns, format).await }
        };

        // The files of a group are filled concurrently, and the groups one after the other.
        let groups: Vec<_> = groups(files).map(|group| join_all(group.iter().map(fill_one))).collect();
        stream::iter(groups).then(std::convert::identity).flat_map(stream::iter).boxed()
    }

    async fn fill_file(
        &self,
        file: &DataFile,
        columns: &Columns,
        format: &Format,
    ) -> Result<FillOutput, FillError> {
        let old_path = self.store.path_of(&file.path);
        let new_path =
            old_path.and_then(|path| layout::successor(&path, random(self.broker))).unwrap_or_default();

        let wanted = FillTarget {
            table: columns,
            lacking: to_fill(format, columns, file),
            format,
            registry: self.registry.clone(),
        };
        fill(file, &new_path, &wanted, self.store, self.attempts, self.stop).await
    }
}

/// Fills files that are about to be committed with the columns that were added while they were written.
/// Fails with a `Conflict` if their values have made the table get yet more columns.
pub async fn complete(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    store: &Arc<Store>,
    topic: TopicId,
    table: &LakeTable,
    files: Vec<DataFile>,
    attempts: &AttemptedPaths,
) -> Result<Vec<DataFile>, LakeError> {
    if broker.topics.by_id(topic).is_none() {
        // The topic was deleted, so its format is no longer known.
        return Ok(files);
    }

    let format = format_of(broker, topic);
    // `marked` flags the columns whose type the user has named, so that values are cast to it.
    let columns = format.marked(&columns::of_table(table));
    let is_lacking = |file: &&DataFile| !to_fill(&format, &columns, file).is_empty();
    let due: Vec<DataFile> = files.iter().filter(is_lacking).filter(|file| is_ours(file)).cloned().collect();
    if !due.is_empty() {
        // Makes sure that no broker which is too old to read the filled files can join the cluster.
        columns::upgrade_for(broker, &format).await?;
    }

    let mut successors = BTreeMap::new();
    let mut unfit = ObservedValues::default();
    let filler = ColumnFiller {
        broker,
        registry: schemas::of_table(broker, lake, topic),
        store,
        attempts,
        stop: &StopFlag::default(),
    };
    let mut filled = filler.fill(&due, &columns, &format);
    while let Some(FillAttempt { file, result }) = filled.next().await {
        let FillOutput { file: successor, unfit: unfit_values } = result.map_err(LakeError::retry)?;
        unfit.add(unfit_values);
        successors.insert(&file.path, successor);
    }

    // Values that did not fit may call for further columns. The files lack those too, so the commit starts over.
    if columns::widen(broker, store, topic, &columns, &unfit).await? {
        return Err(Conflict(COLUMN_WIDENED.into()));
    }
    Ok(files.into_iter().map(|file| successors.remove(&file.path).unwrap_or(file)).collect())
}
