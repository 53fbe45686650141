//! A rebuild, and after it the types that the values ask for, where an earlier setting chose others.
//!
//! Invariants: types change only after all files were written in the present format, and only if these keep the values; the
//! new column takes the name as a wider one does. Called by the HTTP listener, on a thread of low priority.

use super::Rebuilt;
use crate::Lake;
use crate::columns::{TableColumns, files};
use crate::maintain::widen;
use crate::verify::Progress;
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use std::sync::Arc;
use tiering::columns::anew::{self, Paths};
use tiering::columns::{ColumnSource, Format, Observed};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::pool::StopFlag;
use tiering::rewrite::compact::INPUT_BYTES_MAX;
use tiering::store::Store;

/// Files, from the oldest on, that are asked for the settings of their time.
const FILES_ASKED: usize = 8;
/// Times that somebody else added columns just when some were to be added.
const TRIES: usize = 32;

/// Rebuilds a topic's table, or goes on with that. `is_stopped` is asked between two ranges.
pub async fn rebuild(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: &Arc<TopicEntry>,
    stop: &StopFlag,
    is_stopped: impl Fn() -> bool,
    progress: impl FnMut(Progress),
) -> Result<Rebuilt, String> {
    crate::cluster::role::unread(&broker.metadata.image(), topic.id).map_or(Ok(()), Err)?;
    let table = TableColumns { broker: broker.clone(), lake: lake.clone(), topic: topic.id };
    let format = widen::format_of(broker, topic.id);
    // If the table cannot be read, the rebuild says why.
    let paths = doubted(&table, &format).await.unwrap_or_default();
    let done = super::rewrite(broker, lake, topic, stop, &is_stopped, progress).await?;
    let is_same = || widen::format_of(broker, topic.id) == format;
    if !paths.is_empty() && done.kept == 0 && is_same() {
        let is_stopped = || stop.is_set() || is_stopped() || !is_same();
        retype(&table, &format, &paths, is_stopped).await.map_err(|why| {
            format!("the rows are rebuilt, but types were not found anew: {why}. Name them in lake.columns")
        })?;
    }
    Ok(done)
}

async fn bytes_of(store: &Store, file: &DataFile) -> Result<Bytes, String> {
    let path = store.path_of(&file.path).ok_or_else(|| format!("{} is not in this lake", file.path))?;
    let bytes = store.get(&path, INPUT_BYTES_MAX).await.map_err(|e| e.to_string())?;
    bytes.ok_or_else(|| format!("{path} is gone"))
}

/// Paths whose columns were filled by other settings.
async fn doubted(table: &TableColumns, format: &Format) -> Result<Paths, String> {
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
            out.extend(anew::doubted(format, &all, bytes).unwrap_or_default());
        }
    }
    Ok(out)
}

async fn retype(
    table: &TableColumns,
    format: &Format,
    paths: &Paths,
    is_stopped: impl Fn() -> bool,
) -> Result<(), String> {
    let (store, mut seen) = (table.lake.store()?, Observed::default());
    for file in files(&table.broker, &store, table.topic).await? {
        let sorts = anew::sorts(format, paths, bytes_of(&store, &file).await?);
        seen.add(sorts.map_err(|e| format!("{}: {e}", file.path))?);
        if is_stopped() {
            return Err("it was interrupted".into());
        }
    }
    for _ in 0..TRIES {
        let (all, passed) = table.columns();
        let new = anew::retyped(format, &all, &seen);
        if new.is_empty() {
            widen::before_rows(&table.broker, &table.lake, table.topic).await?;
            return Ok(());
        }
        let (now, _) = table.add(all.len(), new, &passed, Vec::new()).await?;
        // Each path once: rows that came meanwhile may need a wider type than these values.
        seen.seen.retain(|s| now.list().iter().skip(all.len()).all(|c| c.path != s.path));
    }
    Err("other writers changed the table's columns during each attempt to add some".into())
}
