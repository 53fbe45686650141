//! The root of a snapshot chain: it replaces an old snapshot and adds every file that the table had then.
//!
//! A new incremental reader starts with what the oldest snapshot added. With a root, that is all rows.
//!
//! Invariants:
//! - A root has its own id, so that a reader that has read the old snapshot does not take its files for new ones.
//! - It holds the same files as the old snapshot.
//! - The manifest lists of the chain's appends never name two manifests in which one append adds the same rows, because an
//!   incremental scan would read both.
//!
//! Pure; called by `commit` with what the committer has read.

use super::commit::{Base, Building};
use super::expire::{Begin, Cut};
use super::manifest::{self, DataFile, Entry, ManifestFile};
use super::metadata::{OFFSETS, ROOT, STARTS, Snapshot};
use crate::layout;
use std::collections::{BTreeMap, BTreeSet};

/// Where a chain is to end, and what the table had there.
#[derive(Clone, Debug, PartialEq)]
pub struct Root {
    pub cut: Cut,
    /// `None`: the old snapshot is unreadable. The chain then ends without a root, and the next commit makes one.
    pub then: Option<Then>,
}

/// The table's state at the cut.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Then {
    pub files: Vec<DataFile>,
    /// What its manifest list says of offsets.
    pub offsets: BTreeMap<String, String>,
    /// `None` if the rows of `Cut::last` have been merged with other rows since.
    pub last: Option<Last>,
}

/// The snapshot that added rows last before a root.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Last {
    /// Of `Then::files` those that hold its rows, in the order in which it added them.
    pub files: Vec<DataFile>,
    /// The rest of its list, which shows what the table had then.
    pub others: Vec<ManifestFile>,
    /// What its list says of offsets, and what that of the snapshot before it says.
    pub offsets: BTreeMap<String, String>,
    pub before: BTreeMap<String, String>,
}

/// An id made of a commit's random name: positive, and not the one of the commit's own snapshot.
fn id_of(uuid: &str) -> i64 {
    let digits = uuid.bytes().rev().filter_map(|b| char::from(b).to_digit(16)).take(16);
    let id = digits.fold(0u64, |id, digit| (id << 4) | u64::from(digit));
    i64::try_from(id >> 1).unwrap_or(i64::MAX).max(1)
}

/// How many files of a snapshot the table still has in the manifests that added them.
fn still_added(base: &Base, s: &Snapshot) -> i64 {
    let own = base.manifests.iter().filter(|m| m.added_snapshot_id == s.snapshot_id);
    own.map(|m| i64::from(m.added_files)).sum()
}

/// True if the table still has all manifests in which a snapshot added its files: no file was replaced.
fn is_untouched(base: &Base, s: &Snapshot) -> bool {
    s.summary.get("added-data-files") == Some(&still_added(base, s).to_string())
}

/// False if `last` would get new manifests while the list of an append after the cut may name a former one.
fn may_stay(base: &Base, at: &Snapshot, last: &Snapshot) -> bool {
    let between = at.sequence_number + 1..base.table.last_sequence_number;
    let may_name_it = |s: &Snapshot| s.is_append() && between.contains(&s.sequence_number);
    is_untouched(base, last)
        || (still_added(base, last) == 0 && !base.table.snapshots.iter().any(may_name_it))
}

impl Building<'_> {
    /// Adds manifests of files that a snapshot adds.
    fn added(&mut self, files: &[&DataFile], id: i64, sequence: i64) -> Vec<ManifestFile> {
        let entries: Vec<Entry> = files.iter().map(|file| Entry::added(file, id)).collect();
        self.manifests(&entries, id, sequence)
    }

    fn list(&mut self, manifests: &[ManifestFile], s: &Snapshot, says: &BTreeMap<String, String>) -> String {
        let path = layout::manifest_list(&self.a.location, s.snapshot_id, &self.a.uuid);
        let (parent, sync) = (s.parent_snapshot_id, self.sync());
        let list = manifest::write_list(manifests, s.snapshot_id, parent, s.sequence_number, sync, says);
        self.store(path, list)
    }

    /// Adds a root's manifests and manifest list to the objects, and those of its child snapshot if that gets other files.
    pub(super) fn root(&mut self, root: &Root, base: &Base) -> Option<Begin> {
        let then = root.then.as_ref()?;
        let find = |id: i64| base.table.snapshots.iter().find(|s| s.snapshot_id == id).cloned();
        let (old, id) = (find(root.cut.at)?, id_of(&self.a.uuid));
        let last = then.last.as_ref().zip(root.cut.last.and_then(find).filter(|s| may_stay(base, &old, s)));
        let own: BTreeSet<&str> = last.iter().flat_map(|(l, _)| &l.files).map(|f| f.path.as_str()).collect();
        let files: Vec<&DataFile> = then.files.iter().filter(|f| !own.contains(f.path.as_str())).collect();
        let rows: i64 = files.iter().map(|f| f.rows).sum();
        let counts = [
            ("operation", "append".to_string()),
            ("added-data-files", files.len().to_string()),
            ("added-records", rows.to_string()),
            ("total-records", rows.to_string()),
            (ROOT, root.cut.at.to_string()),
        ];
        // Give the root the time of its rows. With a later one, a stream that starts in between would take them all for new.
        let rows_of = last.as_ref().map_or(root.cut.last, |(_, last)| last.parent_snapshot_id);
        // Times and numbers never go back along the chain.
        let like = last.as_ref().map_or(old, |(_, last)| last.clone());
        let mut new = Snapshot {
            timestamp_ms: rows_of.and_then(find).map_or(like.timestamp_ms, |s| s.timestamp_ms),
            snapshot_id: id,
            parent_snapshot_id: None,
            summary: counts.map(|(k, v)| (k.to_string(), v)).into(),
            ..like
        };
        let manifests = self.added(&files, id, new.sequence_number);
        // The root's offsets exclude the rows of its child snapshot.
        let says = last.as_ref().map_or(&then.offsets, |(l, _)| &l.before);
        new.manifest_list = self.list(&manifests, &new, says);
        let last = last.map(|(l, mut last)| {
            if is_untouched(base, &last) {
                return last;
            }
            let files: Vec<&DataFile> = l.files.iter().collect();
            let own = self.added(&files, last.snapshot_id, last.sequence_number);
            let behind = Snapshot { parent_snapshot_id: Some(id), ..last.clone() };
            last.manifest_list = self.list(&[own, l.others.clone()].concat(), &behind, &l.offsets);
            last
        });
        Some(Begin { root: new, last })
    }
}

/// The offsets in a manifest list's header or, for an older list without them, in its snapshot's summary.
pub fn offsets_of(list: &[u8], s: &Snapshot) -> Result<BTreeMap<String, String>, super::avro::AvroError> {
    let mut said = manifest::list_says(list)?;
    said.retain(|key, _| key == OFFSETS || key == STARTS);
    if !said.contains_key(OFFSETS) {
        let of_summary = s.summary.iter().filter(|(key, _)| *key == OFFSETS || *key == STARTS);
        said.extend(of_summary.map(|(key, value)| (key.clone(), value.clone())));
    }
    Ok(said)
}

#[cfg(test)]
#[path = "root_test.rs"]
mod tests;
