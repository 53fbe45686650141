//! The root of a snapshot chain: it replaces an old snapshot and adds every file that the table had then.
//!
//! The *chain* is the current snapshot with its ancestors, and the *cut* is the snapshot at which expiry ends it. The *offset
//! keys* tell each Kafka partition's next offset (`OFFSETS`) and, once retention has taken rows, its first (`STARTS`).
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

use super::avro::AvroError;
use super::commit::{CommitBase, CommitBuilder};
use super::expire::{ChainCut, ChainStart};
use super::manifest::{self, DataFile, ManifestEntry, ManifestFile};
use super::metadata::{DELETE_FILES, OFFSETS, POSITION_DELETES, ROOT, STARTS, Snapshot};
use super::twins::{self, Twin};
use crate::layout;
use std::collections::{BTreeMap, BTreeSet};

/// Where a chain is to end, and what the table had there.
#[derive(Clone, Debug, PartialEq)]
pub struct RootPlan {
    pub cut: ChainCut,
    /// `None` if the snapshot at the cut is unreadable. The chain then ends without a root, and the next commit makes one.
    pub at_cut: Option<TableAtCut>,
}

/// The table's state in the snapshot that a root stands in for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableAtCut {
    /// The files that no twin has.
    pub files: Vec<DataFile>,
    /// Manifests that are stored already, and add the files of the snapshot's large ones.
    pub twins: Vec<Twin>,
    /// The offset keys in the header of that snapshot's manifest list.
    pub offsets: BTreeMap<String, String>,
    /// `None` if the rows of the last append before the cut have been merged with other rows since.
    pub last_append: Option<LastAppend>,
}

/// The last snapshot that added rows before a cut. It stays in the chain as the root's child.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LastAppend {
    /// The files that hold its rows at the cut, in the order in which it added them.
    pub files: Vec<DataFile>,
    /// The rest of its manifest list, which shows what the table had then.
    pub other_manifests: Vec<ManifestFile>,
    /// The offset keys in the header of its manifest list.
    pub offsets: BTreeMap<String, String>,
    /// The offset keys of the snapshot before it.
    pub parent_offsets: BTreeMap<String, String>,
}

/// The append that stays in the chain directly after a root.
#[derive(Clone, Copy)]
struct RootChild<'a> {
    snapshot: &'a Snapshot,
    content: &'a LastAppend,
}

/// A snapshot id from the last 16 hex digits of a commit's UUID: positive, and not that of the commit's own snapshot.
fn root_snapshot_id(uuid: &str) -> i64 {
    let digits = uuid.bytes().rev().filter_map(|byte| char::from(byte).to_digit(16)).take(16);
    let id = digits.fold(0u64, |id, digit| (id << 4) | u64::from(digit));
    i64::try_from(id >> 1).unwrap_or(i64::MAX).max(1)
}

/// How many files of a snapshot the table still has in the manifests that added them.
fn files_in_original_manifests(base: &CommitBase, snapshot: &Snapshot) -> i64 {
    let original =
        base.manifests.iter().filter(|manifest| manifest.added_snapshot_id == snapshot.snapshot_id);
    original.map(|manifest| i64::from(manifest.added_files)).sum()
}

/// True if the table still has all manifests in which a snapshot added its files: no file was replaced.
fn is_untouched(base: &CommitBase, snapshot: &Snapshot) -> bool {
    snapshot.summary.get("added-data-files") == Some(&files_in_original_manifests(base, snapshot).to_string())
}

/// False if `last_append` would get new manifests while the list of an append after the cut may name a former one. An
/// incremental scan would then read its rows twice.
fn may_stay_in_chain(base: &CommitBase, cut_snapshot: &Snapshot, last_append: &Snapshot) -> bool {
    if is_untouched(base, last_append) {
        return true;
    }

    let after_cut = cut_snapshot.sequence_number + 1..base.table.last_sequence_number;
    let is_later_append =
        |snapshot: &Snapshot| snapshot.is_append() && after_cut.contains(&snapshot.sequence_number);
    files_in_original_manifests(base, last_append) == 0 && !base.table.snapshots.iter().any(is_later_append)
}

/// The last append before the cut, if it can stay in the chain.
fn find_child<'a>(
    plan: &'a RootPlan,
    base: &'a CommitBase,
    cut_snapshot: &Snapshot,
) -> Option<RootChild<'a>> {
    let content = plan.at_cut.as_ref()?.last_append.as_ref()?;
    let snapshot = base.table.snapshot_by_id(plan.cut.last_append_id?)?;
    may_stay_in_chain(base, cut_snapshot, snapshot).then_some(RootChild { snapshot, content })
}

/// The summary of a root that adds `files` and those of `twins`, and stands in for the snapshot `replaced_id`.
fn root_summary(files: &[&DataFile], twins: &[Twin], replaced_id: i64) -> BTreeMap<String, String> {
    let (data, deletes): (Vec<&DataFile>, Vec<&DataFile>) = files.iter().partition(|file| file.is_data());
    let rows = |files: &[&DataFile]| files.iter().map(|file| file.rows).sum::<i64>();
    let data_files = data.len() as i64 + twins.iter().map(|twin| twin.manifest.live_files()).sum::<i64>();
    let data_rows = rows(&data) + twins.iter().map(|twin| twin.manifest.added_rows).sum::<i64>();
    let mut summary = BTreeMap::from([
        ("operation".into(), "append".into()),
        ("added-data-files".into(), data_files.to_string()),
        ("added-records".into(), data_rows.to_string()),
        ("total-records".into(), data_rows.to_string()),
        (ROOT.into(), replaced_id.to_string()),
    ]);

    if !deletes.is_empty() {
        // An incremental reader applies no deletes to an append.
        summary.insert("operation".into(), "overwrite".into());
        summary.insert(DELETE_FILES.into(), deletes.len().to_string());
        summary.insert(POSITION_DELETES.into(), rows(&deletes).to_string());
    }
    summary
}

impl CommitBuilder<'_> {
    /// Adds the manifests in which `snapshot` adds `files`.
    fn add_manifests_of<'f>(
        &mut self,
        snapshot: &Snapshot,
        files: impl IntoIterator<Item = &'f DataFile>,
    ) -> Vec<ManifestFile> {
        let entries: Vec<ManifestEntry> =
            files.into_iter().map(|file| ManifestEntry::added(file, snapshot.snapshot_id)).collect();
        self.add_manifests(&entries, snapshot.snapshot_id, snapshot.sequence_number)
    }

    /// Adds a manifest list for `snapshot`, with `offsets` in its header, and returns its URI.
    fn add_list_of(
        &mut self,
        snapshot: &Snapshot,
        manifests: &[ManifestFile],
        offsets: &BTreeMap<String, String>,
    ) -> String {
        let path = layout::manifest_list(&self.addition.location, snapshot.snapshot_id, &self.addition.uuid);
        let bytes = manifest::write_list(
            manifests,
            snapshot.snapshot_id,
            snapshot.parent_snapshot_id,
            snapshot.sequence_number,
            self.next_sync_marker(),
            offsets,
        );
        self.add_object(path, bytes)
    }

    /// Adds a root's manifests and manifest list to the objects, and those of its child snapshot if that gets other files.
    /// Returns `None` if the table's state at the cut is unknown.
    pub(super) fn add_root(&mut self, plan: &RootPlan, base: &CommitBase) -> Option<ChainStart> {
        let at_cut = plan.at_cut.as_ref()?;
        let cut_snapshot = base.table.snapshot_by_id(plan.cut.snapshot_id)?;
        let child = find_child(plan, base, cut_snapshot);

        // The child adds its own rows, so the root's files and offsets exclude them.
        let child_files = child.iter().flat_map(|child| &child.content.files);
        let child_paths: BTreeSet<&str> = child_files.map(|file| file.path.as_str()).collect();
        let files: Vec<&DataFile> =
            at_cut.files.iter().filter(|file| !child_paths.contains(file.path.as_str())).collect();
        let offsets = child.map_or(&at_cut.offsets, |child| &child.content.parent_offsets);

        // Times and numbers never go back along the chain, so a root with a child starts from the child's.
        let template = child.map_or(cut_snapshot, |child| child.snapshot);
        // Give the root the time of its rows. With a later one, a stream that starts in between would take them all for new.
        let same_rows_id = child.map_or(plan.cut.last_append_id, |child| child.snapshot.parent_snapshot_id);
        let same_rows = same_rows_id.and_then(|id| base.table.snapshot_by_id(id));
        let mut root = Snapshot {
            timestamp_ms: same_rows.unwrap_or(template).timestamp_ms,
            snapshot_id: root_snapshot_id(&self.addition.uuid),
            parent_snapshot_id: None,
            summary: root_summary(&files, &at_cut.twins, plan.cut.snapshot_id),
            ..template.clone()
        };

        let mut manifests = self.add_manifests_of(&root, files);
        manifests.extend(at_cut.twins.iter().map(|twin| ManifestFile {
            added_snapshot_id: root.snapshot_id,
            sequence_number: root.sequence_number,
            min_sequence_number: root.sequence_number,
            ..twin.manifest.clone()
        }));

        let mut header = offsets.clone();
        header.extend(twins::header_pair(&at_cut.twins));
        root.manifest_list = self.add_list_of(&root, &manifests, &header);
        let child = child.map(|child| self.relist_child(child, root.snapshot_id, base));
        Some(ChainStart { root, child })
    }

    /// The snapshot of a root's child, with a new manifest list if any of its files was replaced.
    fn relist_child(&mut self, child: RootChild<'_>, root_id: i64, base: &CommitBase) -> Snapshot {
        let RootChild { snapshot, content } = child;
        if is_untouched(base, snapshot) {
            return snapshot.clone();
        }

        let mut manifests = self.add_manifests_of(snapshot, &content.files);
        manifests.extend_from_slice(&content.other_manifests);

        // Only the list names the root as parent yet: expiry still needs the former parent.
        let reparented = Snapshot { parent_snapshot_id: Some(root_id), ..snapshot.clone() };
        let manifest_list = self.add_list_of(&reparented, &manifests, &content.offsets);
        Snapshot { manifest_list, ..snapshot.clone() }
    }
}

/// The offsets in a manifest list's header or, for an older list without them, in its snapshot's summary.
pub fn offsets_of(list: &[u8], snapshot: &Snapshot) -> Result<BTreeMap<String, String>, AvroError> {
    let mut offsets = manifest::read_list_header(list)?;
    offsets.retain(|key, _| key == OFFSETS || key == STARTS);

    if !offsets.contains_key(OFFSETS) {
        for key in [OFFSETS, STARTS] {
            if let Some(value) = snapshot.summary.get(key) {
                offsets.insert(key.to_string(), value.clone());
            }
        }
    }
    Ok(offsets)
}

#[cfg(test)]
#[path = "root_test.rs"]
mod tests;
