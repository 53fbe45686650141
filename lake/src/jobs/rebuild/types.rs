//! Runs a rebuild, then infers column types again from the values where an earlier config chose other types.
//!
//! Invariants:
//! - Types change only after all files were written in the current format, and only if they keep the records' values.
//! - The new column takes over the name in the same way as a wider column does.
//!
//! Called by the HTTP API, on a low-priority thread.

use super::Rebuilt;
use crate::table::columns::{files, format_of};
use crate::table::fill::FillOlderFiles;
use crate::table::job::Progress;
use crate::table::lake::Lake;
use crate::table::role;
use crate::table::shaper::TableColumns;
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged, Retry};
use tiering::columns::anew::{self, Paths};
use tiering::columns::{ColumnSource, Format, Observed};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::pool::StopFlag;
use tiering::rewrite::compact::INPUT_BYTES_MAX;
use tiering::store::Store;

/// The most files that are sampled, from the oldest on, for the configs that they were written with.
const FILES_ASKED: usize = 8;
/// The most attempts to add columns while other writers add some too.
const TRIES: usize = 32;

/// Rebuilds a topic's table, or resumes its rebuild. `is_stopped` is checked between ranges.
pub(crate) async fn rebuild(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: &Arc<TopicEntry>,
    fill_older_files: &FillOlderFiles,
    stop: &StopFlag,
    is_stopped: impl Fn() -> bool,
    progress: impl FnMut(Progress),
) -> Result<Rebuilt, LakeError> {
    role::unread(&broker.metadata.image(), topic.id).map(Retry).map_or(Ok(()), Err)?;
    let table = TableColumns { broker: broker.clone(), lake: lake.clone(), topic: topic.id };
    let format = format_of(broker, topic.id);
    // If the table cannot be read, the rebuild says why.
    let paths = outdated(&table, &format).await.unwrap_or_default();
    let done = super::rewrite(broker, lake, topic, stop, &is_stopped, progress).await?;
    let is_same = || format_of(broker, topic.id) == format;
    if !paths.is_empty() && done.kept == 0 && is_same() {
        let is_stopped = || stop.is_set() || is_stopped() || !is_same();
        retype(&table, &format, &paths, fill_older_files, is_stopped).await.map_err(|e| {
            e.map_text(|why| {
                format!(
                    "the rows are rebuilt, but types were not found anew: {why}. Name them in lake.columns"
                )
            })
        })?;
    }
    Ok(done)
}

async fn bytes_of(store: &Store, file: &DataFile) -> Result<Bytes, LakeError> {
    let path =
        store.path_of(&file.path).ok_or_else(|| Damaged(format!("{} is not in this lake", file.path)))?;
    let bytes = store.get(&path, INPUT_BYTES_MAX).await?;
    bytes.ok_or_else(|| Conflict(format!("{path} is gone")))
}

/// The paths whose columns were written under other configs.
async fn outdated(table: &TableColumns, format: &Format) -> Result<Paths, LakeError> {
    let (all, mut out) = (table.columns().0, Paths::new());
    if all.is_empty() || !format.raw || !format.sees_all() {
        return Ok(out);
    }
    let store = table.lake.store()?;
    let mut files = files(&table.broker, &store, table.topic).await?;
    let time = id_by_name(tiering::schema::APPEND_TIME);
    files.sort_by_key(|f| f.lower.get(&time).and_then(|b| b.first_chunk()).map(|b| i64::from_le_bytes(*b)));
    for file in files.iter().step_by(files.len().div_ceil(FILES_ASKED).max(1)) {
        // A damaged file may be the reason for the rebuild.
        if let Ok(bytes) = bytes_of(&store, file).await {
            out.extend(anew::outdated(format, &all, bytes).unwrap_or_default());
        }
    }
    Ok(out)
}

async fn retype(
    table: &TableColumns,
    format: &Format,
    paths: &Paths,
    fill_older_files: &FillOlderFiles,
    is_stopped: impl Fn() -> bool,
) -> Result<(), LakeError> {
    let (store, mut seen) = (table.lake.store()?, Observed::default());
    for file in files(&table.broker, &store, table.topic).await? {
        let sorts = anew::sorts(format, paths, bytes_of(&store, &file).await?);
        seen.add(sorts.map_err(|e| Damaged(format!("{}: {e}", file.path)))?);
        if is_stopped() {
            return Err(Retry("it was interrupted".into()));
        }
    }
    for _ in 0..TRIES {
        let (all, passed) = table.columns();
        let new = anew::retyped(format, &all, &seen);
        if new.is_empty() {
            fill_older_files(table.topic).await?;
            return Ok(());
        }
        let (now, _) = table.add(all.len(), new.into(), &passed).await?;
        // Retype each path only once, because rows that came meanwhile may need a wider type than these values.
        seen.seen.retain(|s| now.list().iter().skip(all.len()).all(|c| c.path != s.path));
    }
    Err(Conflict("other writers changed the table's columns during each attempt to add some".into()))
}
