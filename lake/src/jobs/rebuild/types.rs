//! Runs a rebuild, then infers column types again from the values where an earlier config chose other types.
//!
//! A *rebuild* writes a table's files again in the topic's current *format*: what its configs say on how records become
//! columns. A *sort* is a class of values, finer than a type.
//!
//! A *path* names a field within the records' values. To *fill* a column is to write the older files again with it.
//!
//! Invariants:
//! - Types change only after all files were written in the current format, and only if they keep the records' values.
//! - The new column takes over the name in the same way as a wider column does.
//!
//! Called by the HTTP API, on a low-priority thread.

use super::RebuildReport;
use crate::table::columns::{files, format_of};
use crate::table::fill::FillOlderFiles;
use crate::table::job::JobProgress;
use crate::table::lake::Lake;
use crate::table::role;
use crate::table::shaper::TableColumns;
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged, Retry};
use tiering::Reason;
use tiering::columns::anew::{self, ValuePaths};
use tiering::columns::shape::KnownColumns;
use tiering::columns::{ColumnSource, Format, ObservedValues};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::pool::StopFlag;
use tiering::rewrite::compact::INPUT_BYTES_MAX;
use tiering::store::Store;

/// The most files that are sampled, from the oldest on, for the configs that they were written with.
const FILES_SAMPLED: usize = 8;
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
    progress: impl FnMut(JobProgress),
) -> Result<RebuildReport, LakeError> {
    // Some partition has no in-sync replica on a broker that writes the lake.
    if let Some(why) = role::unread(&broker.metadata.image(), topic.id) {
        return Err(Retry(why.into()));
    }

    let table = TableColumns { broker: broker.clone(), lake: lake.clone(), topic: topic.id };
    let format = format_of(broker, topic.id);
    // If the table cannot be read, the rebuild says why.
    let paths = outdated(&table, &format).await.unwrap_or_default();
    let done = super::rewrite(broker, lake, topic, stop, &is_stopped, progress).await?;

    let has_same_format = || format_of(broker, topic.id) == format;
    // `kept` counts the old files that stay because they lack the records' values.
    if !paths.is_empty() && done.kept == 0 && has_same_format() {
        let is_stopped = || stop.is_set() || is_stopped() || !has_same_format();
        retype(&table, &format, &paths, fill_older_files, is_stopped).await.map_err(|error| {
            error.map_text(|why| {
                format!(
                    "the rows are rebuilt, but types were not found anew: {why}. Name them in lake.columns"
                )
            })
        })?;
    }
    Ok(done)
}

async fn bytes_of(store: &Store, file: &DataFile) -> Result<Bytes, LakeError> {
    let path = store
        .path_of(&file.path)
        .ok_or_else(|| Damaged(format!("{} is not in this lake", file.path).into()))?;
    let bytes = store.get(&path, INPUT_BYTES_MAX).await?;
    bytes.ok_or_else(|| Conflict(format!("{path} is gone").into()))
}

/// The paths whose columns were written under other configs.
async fn outdated(table: &TableColumns, format: &Format) -> Result<ValuePaths, LakeError> {
    let columns = table.columns().columns;
    let mut paths = ValuePaths::new();
    // Types can be inferred again only if the files keep the values (`raw`), and the format infers columns from all keys.
    if columns.is_empty() || !format.raw || !format.sees_all() {
        return Ok(paths);
    }

    let store = table.lake.store()?;
    let mut files = files(&table.broker, &store, table.topic).await?;
    let append_time = id_by_name(tiering::schema::APPEND_TIME);
    files.sort_by_key(|file| {
        let oldest = file.lower.get(&append_time)?.first_chunk()?;
        Some(i64::from_le_bytes(*oldest))
    });

    let stride = files.len().div_ceil(FILES_SAMPLED).max(1);
    for file in files.iter().step_by(stride) {
        // A damaged file may be the reason for the rebuild.
        if let Ok(bytes) = bytes_of(&store, file).await {
            paths.extend(anew::outdated_paths(format, &columns, bytes).unwrap_or_default());
        }
    }
    Ok(paths)
}

/// Infers the types of `paths` from all files, adds a column for each whose type changes, and fills those columns.
async fn retype(
    table: &TableColumns,
    format: &Format,
    paths: &ValuePaths,
    fill_older_files: &FillOlderFiles,
    is_stopped: impl Fn() -> bool,
) -> Result<(), LakeError> {
    let store = table.lake.store()?;
    let mut observed = ObservedValues::default();
    for file in files(&table.broker, &store, table.topic).await? {
        let sorts = anew::count_sorts(format, paths, bytes_of(&store, &file).await?);
        observed.add(sorts.map_err(|error| Damaged(Reason::of(error).at(&file.path)))?);
        if is_stopped() {
            return Err(Retry("it was interrupted".into()));
        }
    }

    for _ in 0..TRIES {
        // `passed` has the paths that were seen and got no column; it is handed back unchanged.
        let KnownColumns { columns, passed } = table.columns();
        let new = anew::retyped(format, &columns, &observed);
        if new.is_empty() {
            fill_older_files(table.topic).await?;
            return Ok(());
        }

        // This adds nothing if another writer has added columns meanwhile. Either way it gives the current ones.
        let extended = table.add(columns.len(), new.into(), &passed).await?.columns;
        // Retype each path only once, because rows that came meanwhile may need a wider type than these values.
        for added in extended.list().iter().skip(columns.len()) {
            observed.seen.retain(|field| field.path != added.path);
        }
    }
    Err(Conflict("other writers changed the table's columns during each attempt to add some".into()))
}
