//! The files that merges and expiry choose from.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. The table
//! `<table>_log` has ordered *copies* of arranged rows, without the typed columns. *Dead letters* are the rows of bad records, in
//! a table of their own.

use crate::table::files::named_one;
use crate::table::job::FileReplacement;
use std::collections::{BTreeMap, BTreeSet};
use tiering::iceberg::manifest::DataFile;
use tiering::rewrite::compact::NamedFile;
use tiering::store::Store;

/// The files of a version of the table, and of its dead letters.
#[derive(Clone, Default)]
pub(super) struct VersionFiles {
    /// The path of the version's metadata file.
    pub metadata: String,
    /// If only the files of some days are here: the first offsets of the partitions that have lost rows to the retention.
    pub starts_if_partial: Option<BTreeMap<i32, i64>>,
    /// The files whose rows are in offset order, with those of `<table>_log`.
    pub table: Vec<NamedFile>,
    /// The files of the dead letters.
    pub dead: Vec<NamedFile>,
    pub arranged: Vec<DataFile>,
}

impl VersionFiles {
    /// Whether all files that the change removes are still there.
    pub fn has_inputs_of(&self, change: &FileReplacement) -> bool {
        let has_all = |files: &[NamedFile], removed: &BTreeSet<String>| {
            files.iter().filter(|named| removed.contains(&named.file.path)).count() == removed.len()
        };
        has_all(&self.table, &change.remove) && has_all(&self.dead, &change.dead_remove)
    }

    /// The files as they will be once the change is committed.
    /// `arranged` is left as it is, and an added file is left out unless it has the name of an ordered file.
    pub fn after(mut self, change: &FileReplacement, store: &Store) -> VersionFiles {
        let kinds = [
            (&mut self.table, &change.add, &change.remove),
            (&mut self.dead, &change.dead_add, &change.dead_remove),
        ];
        for (files, add, remove) in kinds {
            files.retain(|named| !remove.contains(&named.file.path));
            files.extend(add.iter().filter_map(|file| named_one(store, file.clone())));
        }
        self
    }
}
