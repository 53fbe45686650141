//! Which of the files that no version names must stay for a repair or a rebuild, and which were never committed.
//!
//! A repair *accepts a gap* when it gives up offsets that no file has. A *rebuild* collects new files for all rows in a hidden
//! table.

use crate::table::files::named;
use crate::table::record::rebuild_as_table;
use metadata::LakeTable;
use std::collections::BTreeSet;
use tiering::LakeError;
use tiering::layout::{self, OrderedFileName};
use tiering::store::Store;
use tiering::write::shared;

/// Whether a file that the table does not use must stay: a repair has said so, or it may fill a gap that was accepted.
pub(crate) fn is_kept(table: &LakeTable, path: &str) -> bool {
    // A file that reaches past the gap is one that a rebuild has stretched over it.
    let fills_gap = |name: OrderedFileName| {
        table.repair.gaps_of(name.partition).iter().any(|&(start, end)| start < name.end && name.end <= end)
    };
    table.repair.kept.contains(path) || OrderedFileName::parse(path).is_some_and(fills_gap)
}

/// The paths of all files for which `is_kept` holds.
pub(crate) async fn for_repair(store: &Store, table: &LakeTable) -> Result<BTreeSet<String>, LakeError> {
    let mut kept = table.repair.kept.clone();
    if !table.repair.gaps.is_empty() {
        let objects = store.list_all(&layout::data_prefix(&table.location)).await?;
        kept.extend(objects.into_iter().map(|object| object.path).filter(|path| is_kept(table, path)));
    }
    Ok(kept)
}

/// The paths of all files that a rebuild still needs. They must not be removed as orphan files.
pub async fn for_rebuild(store: &Store, table: &LakeTable) -> Result<BTreeSet<String>, LakeError> {
    let Some(rebuild) = &table.rebuild else { return Ok(BTreeSet::new()) };
    let objects = store.list_all(&rebuild.location).await?;
    let mut paths: BTreeSet<String> = objects.into_iter().map(|file| file.path).collect();

    if !rebuild.metadata.is_empty() {
        let files = named(store, &rebuild_as_table(rebuild)).await?;
        paths.extend(files.into_iter().filter_map(|named| store.path_of(&named.file.path)));
    }
    Ok(paths)
}

/// Where an object stands to the table's committed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Also what is no data file, what a repair keeps, and what the store does not give now.
    Within,
    Beyond,
    /// A shared file without a footer, as a power cut leaves one that was not synced yet.
    Torn,
}

pub(crate) async fn reach(store: &Store, table: &LakeTable, object: &str) -> Reach {
    let Some(name) = OrderedFileName::parse(object).filter(|_| !is_kept(table, object)) else {
        return Reach::Within;
    };

    let is_above =
        |partition: i32, end: i64| table.offsets.get(&partition).is_none_or(|committed| end > *committed);
    // A shared file has rows of several partitions, so its offsets are in its footer and not in its name.
    let is_beyond = match name.is_shared() {
        false => is_above(name.partition, name.end),
        true => match shared::read_file_spans(store, object).await {
            Ok(spans) => spans.iter().any(|span| is_above(span.partition, span.end)),
            Err(error) if error.is_of_torn_file() => return Reach::Torn,
            Err(_) => false,
        },
    };
    if is_beyond { Reach::Beyond } else { Reach::Within }
}

/// Whether an object is a data file that reaches past a committed offset. One whose ranges cannot be read is not.
pub async fn is_beyond(store: &Store, table: &LakeTable, object: &str) -> bool {
    reach(store, table, object).await == Reach::Beyond
}
