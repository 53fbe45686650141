//! The files that merges and expiry choose from.

use crate::table::files::named_one;
use crate::table::job::Change;
use std::collections::BTreeSet;
use tiering::iceberg::manifest::DataFile;
use tiering::rewrite::compact::Named;
use tiering::store::Store;

/// All files of a version of the table, and of its dead letters.
#[derive(Default)]
pub(super) struct Files {
    /// The ordered ones, with those of `<table>_log`.
    pub table: Vec<Named>,
    pub dead: Vec<Named>,
    pub arranged: Vec<DataFile>,
}

impl Files {
    /// Whether all files that the change removes are still there.
    pub fn have(&self, change: &Change) -> bool {
        let all = |files: &[Named], gone: &BTreeSet<String>| {
            files.iter().filter(|(_, f)| gone.contains(&f.path)).count() == gone.len()
        };
        all(&self.table, &change.remove) && all(&self.dead, &change.dead_remove)
    }

    /// The files as they will be once the change is committed.
    pub fn after(mut self, change: &Change, store: &Store) -> Files {
        let both = [
            (&mut self.table, &change.add, &change.remove),
            (&mut self.dead, &change.dead_add, &change.dead_remove),
        ];
        for (files, add, remove) in both {
            files.retain(|(_, f)| !remove.contains(&f.path));
            files.extend(add.iter().filter_map(|f| named_one(store, f.clone())));
        }
        self
    }
}
