//! Histories as readers of changes see them: from the start, after a pause, and when older rows get more values.

use super::super::commit::{CommitBase, CommitInput, PreparedCommit, append, manifests_to_merge};
use super::super::expire::{AppliedCut, SnapshotRetention};
use super::super::metadata::{COMPLETED, TableMetadata};
use super::*;
use crate::iceberg::manifest::EntryStatus;
use bytes::Bytes;

/// A table whose files are named after the commits that their rows came with.
struct Table {
    base: CommitBase,
    stored: BTreeMap<String, Bytes>,
    roots: usize,
    is_overwrite: bool,
    /// Manifests that name no removed file stay as they are.
    keeps_manifests: bool,
}

const KEEP: SnapshotRetention =
    SnapshotRetention { all_ms: 40, min_snapshots: 3, hourly_ms: 0, metadata_bytes_max: 1_000_000 };

fn file(commits: &[i64]) -> DataFile {
    let names: Vec<String> = commits.iter().map(i64::to_string).collect();
    DataFile {
        path: format!("file:///t/{}", names.join("+")),
        rows: commits.len() as i64,
        ..DataFile::default()
    }
}

impl Table {
    fn new(table: TableMetadata) -> Table {
        let base = CommitBase { table, metadata_uri: None, manifests: vec![] };
        Table { base, stored: BTreeMap::new(), roots: 0, is_overwrite: false, keeps_manifests: false }
    }

    fn entries(&self, path: &str) -> Vec<ManifestEntry> {
        manifest::read(&self.stored[path]).unwrap()
    }

    fn live(&self, snapshot: &Snapshot) -> Vec<DataFile> {
        let list = manifest::read_list(&self.stored[&snapshot.manifest_list]).unwrap();
        let entries = list.iter().flat_map(|manifest| self.entries(&manifest.path));
        entries.filter(|entry| entry.status != EntryStatus::Deleted).map(|entry| entry.file).collect()
    }

    /// What a snapshot added, as it is today: files are named after the commits of their rows.
    fn last(&self, id: i64, today: &[DataFile]) -> Option<LastAppend> {
        let snapshot = self.base.table.snapshots.iter().find(|snapshot| snapshot.snapshot_id == id)?;
        let list = manifest::read_list(&self.stored[&snapshot.manifest_list]).unwrap();
        let (own, others): (Vec<_>, Vec<_>) = list.into_iter().partition(|manifest| {
            manifest.added_snapshot_id == id
                && self.entries(&manifest.path).iter().any(|entry| entry.status == EntryStatus::Added)
        });
        let added = own.iter().flat_map(|manifest| self.entries(&manifest.path));
        let find =
            |entry: ManifestEntry| today.iter().find(|f| f.path.trim_end_matches("+full") == entry.file.path);
        let files: Option<Vec<DataFile>> = added.map(|entry| find(entry).cloned()).collect();
        let says = |snapshot: &Snapshot| offsets_of(&self.stored[&snapshot.manifest_list], snapshot).unwrap();
        let before =
            self.base.table.snapshots.iter().find(|b| Some(b.snapshot_id) == snapshot.parent_snapshot_id);
        let before = before.map(says).unwrap_or_default();
        Some(LastAppend {
            files: files?,
            other_manifests: others,
            offsets: says(snapshot),
            parent_offsets: before,
        })
    }

    fn commit(&mut self, n: i64, files: Vec<DataFile>, removed: &[DataFile]) {
        self.commit_as(n, files, removed, false);
    }

    /// A rebuild.
    fn overwrite(&mut self, n: i64, removed: &[DataFile], files: Vec<DataFile>) {
        self.is_overwrite = true;
        self.commit_as(n, files, removed, true);
        self.is_overwrite = false;
    }

    fn commit_as(&mut self, n: i64, files: Vec<DataFile>, removed: &[DataFile], completes: bool) {
        let all = self.base.manifests.iter().map(|manifest| manifest.path.clone());
        let is_removed = |entry: &ManifestEntry| removed.iter().any(|f| f.path == entry.file.path);
        let all =
            all.filter(|manifest| !self.keeps_manifests || self.entries(manifest).iter().any(is_removed));
        let touched =
            if removed.is_empty() { manifests_to_merge(&self.base.manifests) } else { all.collect() };
        let removed = removed.iter().map(|f| f.path.clone()).collect();
        let mut a = CommitInput {
            location: "t".into(),
            location_uri: "file:///t".into(),
            uuid: format!("0a1b2c3d-0000-4000-8000-{n:012}"),
            snapshot_id: n,
            now_ms: n,
            merged: touched.into_iter().map(|manifest| (manifest.clone(), self.entries(&manifest))).collect(),
            offsets: [(0, n)].into(),
            retention: KEEP,
            files,
            removed,
            completes,
            is_overwrite: self.is_overwrite,
            ..CommitInput::default()
        };

        let mut built: PreparedCommit = append(&self.base, &a).unwrap();
        if let Some(cut) = built.cut {
            let old = self
                .base
                .table
                .snapshots
                .iter()
                .find(|snapshot| snapshot.snapshot_id == cut.snapshot_id)
                .unwrap();
            let offsets = offsets_of(&self.stored[&old.manifest_list], old).unwrap();
            assert_eq!(offsets[OFFSETS], format!("0:{}", cut.snapshot_id));
            let files = self.live(old);
            let last = cut.last_append_id.and_then(|id| self.last(id, &files));
            a.root = Some(RootPlan {
                cut,
                at_cut: Some(TableAtCut { files, twins: Vec::new(), offsets, last_append: last }),
            });
            built = append(&self.base, &a).unwrap();
            self.roots += 1;
        }

        let objects = built.objects.into_iter().map(|o| (format!("file:///{}", o.path), o.bytes));
        self.stored.extend(objects);
        self.base = built.next;
    }

    /// The rows of an incremental scan from the start. Unlike a stream, it looks for an append's manifests in the lists of
    /// all appends.
    fn scanned(&self) -> i64 {
        let mut appends = self.base.table.chain();
        appends.retain(|snapshot| snapshot.summary["operation"] == "append");
        let ids: BTreeSet<i64> = appends.iter().map(|snapshot| snapshot.snapshot_id).collect();
        let listed = appends
            .iter()
            .flat_map(|snapshot| manifest::read_list(&self.stored[&snapshot.manifest_list]).unwrap());
        let paths: BTreeSet<String> = listed
            .filter(|manifest| ids.contains(&manifest.added_snapshot_id))
            .map(|manifest| manifest.path)
            .collect();
        let entries = paths.iter().flat_map(|path| self.entries(path));
        entries.filter(|entry| entry.status == EntryStatus::Added).map(|entry| entry.file.rows).sum()
    }

    /// A commit that gives the files of these commits the values that they lack.
    fn fill(&mut self, n: i64, commits: &[i64]) {
        let old: Vec<DataFile> = commits.iter().map(|c| file(&[*c])).collect();
        let full = |f: &DataFile| DataFile { path: format!("{}+full", f.path), ..f.clone() };
        self.commit_as(n, old.iter().map(full).collect(), &old, true);
    }

    /// What Iceberg's readers of changes take after `from`, or from the start: what each append of the chain added.
    fn changes(&self, from: Option<i64>) -> Option<Vec<String>> {
        let chain = self.base.table.chain();
        let begin = match from {
            Some(id) => chain.iter().position(|snapshot| snapshot.snapshot_id == id)? + 1,
            None => 0,
        };
        let mut out = Vec::new();
        for snapshot in chain[begin..].iter().filter(|snapshot| snapshot.summary["operation"] == "append") {
            let list = manifest::read_list(&self.stored[&snapshot.manifest_list]).unwrap();
            let own = list.iter().filter(|manifest| manifest.added_snapshot_id == snapshot.snapshot_id);
            let entries: Vec<ManifestEntry> = own.flat_map(|manifest| self.entries(&manifest.path)).collect();
            let added = entries.iter().filter(|entry| entry.status == EntryStatus::Added);
            let files: Vec<&str> =
                added.map(|entry| entry.file.path.trim_start_matches("file:///t/")).collect();
            assert_eq!(files.len().to_string(), snapshot.summary["added-data-files"]);
            out.extend(files.iter().flat_map(|f| f.split('+')).map(String::from));
        }
        out.sort_by_key(|n| n.parse::<i64>().unwrap_or_default());
        Some(out)
    }
}

#[test]
fn readers_of_changes_get_each_row_once_from_the_start_and_after_a_pause() {
    let table = TableMetadata::new("u", "file:///t", 0, "t", "id");
    let mut table = Table::new(table);
    let mut rows: Vec<String> = Vec::new();
    let mut small: Vec<i64> = Vec::new();
    for n in 1..=500 {
        if small.len() == 8 {
            let parts: Vec<DataFile> = small.iter().map(|n| file(&[*n])).collect();
            table.commit(n, vec![file(&small)], &parts);
            small.clear();
        } else {
            table.commit(n, vec![file(&[n])], &[]);
            small.push(n);
            rows.push(n.to_string());
        }
        assert_eq!(table.changes(None).as_ref(), Some(&rows), "{n}: from the start");
        // Whoever stopped at any snapshot of the retention goes on behind it.
        for held in (n - KEEP.all_ms).max(1)..=n {
            let later: Vec<String> =
                rows.iter().filter(|r| r.parse::<i64>().unwrap() > held).cloned().collect();
            assert_eq!(table.changes(Some(held)), Some(later), "{n}: after {held}");
        }
    }
    assert!((10..=100).contains(&table.roots), "{}", table.roots);

    // What time travel sees is what was there.
    for snapshot in &table.base.table.snapshots {
        let rows: i64 = table.live(snapshot).iter().map(|f| f.rows).sum();
        assert_eq!(rows.to_string(), snapshot.summary["total-records"], "{}", snapshot.snapshot_id);
    }
}

#[test]
fn readers_of_changes_never_get_rows_that_were_completed_later_as_they_were() {
    let table = TableMetadata::new("u", "file:///t", 0, "t", "id");
    let mut table = Table::new(table);
    for n in 1..=10 {
        table.commit(n, vec![file(&[n])], &[]);
    }
    let all: Vec<DataFile> = (1..=10).map(|n| file(&[n])).collect();
    let full = |n: i64| DataFile { path: format!("{}+full", file(&[n]).path), ..file(&[n]) };
    table.commit_as(11, (1..=10).map(full).collect(), &all, true);
    table.commit(12, vec![file(&[12])], &[]);
    let is_full = |table: &Table, from| {
        let all = table.changes(from)?;
        Some((all.iter().filter(|r| *r == "full").count(), all.len()))
    };
    assert_eq!(is_full(&table, None), Some((10, 21)), "ten rows that are full, and one more");
    assert_eq!(is_full(&table, Some(8)), None, "the ninth row would lack a value");

    // One that is among the files of the tenth gets them as they are now.
    assert_eq!(is_full(&table, Some(9)), None);
    assert_eq!(table.base.table.chain()[1].snapshot_id, 10);
    for caught_up in [10, 11] {
        assert_eq!(table.changes(Some(caught_up)), Some(vec!["12".to_string()]));
    }

    // Nothing is forgotten for time travel, also when it happens again, by a commit that has rows of its own.
    table.commit_as(13, vec![file(&[13])], &[], true);
    table.commit(14, vec![file(&[14])], &[]);
    let log: Vec<i64> = table.base.table.snapshot_log.iter().map(|l| l.snapshot_id).collect();
    assert_eq!(log, (1..=14).collect::<Vec<_>>());
    assert_eq!(
        (table.roots, table.changes(Some(11)), table.changes(Some(12)).map(|r| r.len())),
        (2, None, Some(2))
    );
    assert_eq!(is_full(&table, None), Some((10, 23)));

    // Rows that were changed: nobody goes on, and whoever starts anew gets them once.
    table.overwrite(15, &[file(&[14])], vec![file(&[14])]);
    table.commit(16, vec![], &[]);
    assert_eq!((table.changes(Some(14)), table.changes(None).map(|r| r.len())), (None, Some(23)));
    for snapshot in table.base.table.snapshots.iter().filter(|snapshot| !snapshot.is_root()) {
        let rows: i64 = table.live(snapshot).iter().map(|f| f.rows).sum();
        assert_eq!(rows.to_string(), snapshot.summary["total-records"], "{}", snapshot.snapshot_id);
    }

    // In the end they go as all others do.
    for n in 17..=200 {
        table.commit(n, vec![file(&[n])], &[]);
    }
    assert!(
        table.base.table.snapshots.iter().all(|snapshot| snapshot.snapshot_id > 100),
        "{:?}",
        table.base.table.snapshot_log
    );
}

#[test]
fn without_the_files_of_then_the_next_commit_makes_the_root() {
    let table = TableMetadata::new("u", "file:///t", 0, "t", "id");
    let mut table = Table::new(table);
    for n in 1..=60 {
        table.commit(n, vec![file(&[n])], &[]);
    }
    let oldest = table.base.table.chain()[3].snapshot_id;
    let cut = ChainCut::new(oldest, i64::MIN);
    table.base.table.expire(60, &KEEP, Some(&AppliedCut { cut, start: None }));
    assert!(table.base.table.chain()[0].parent_snapshot_id.is_some());
    table.commit(61, vec![file(&[61])], &[]);
    assert_eq!(table.changes(None).map(|rows| rows.len()), Some(61));
}

#[test]
fn a_root_says_no_offsets_of_rows_that_the_snapshot_behind_it_adds() {
    let mut table = Table::new(TableMetadata::new("u", "file:///t", 0, "t", "id"));
    for n in 1..=10 {
        table.commit(n, vec![file(&[n])], &[]);
    }
    let all: Vec<DataFile> = (1..=10).map(|n| file(&[n])).collect();
    let full = |n: i64| DataFile { path: format!("{}+full", file(&[n]).path), ..file(&[n]) };
    table.commit_as(11, (1..=10).map(full).collect(), &all, true);
    table.commit(12, vec![file(&[12])], &[]);
    let chain = table.base.table.chain();
    let root = chain[0];
    let behind = chain[1];
    assert!(root.is_root() && behind.snapshot_id == 10);
    let says = |snapshot: &Snapshot| {
        offsets_of(&table.stored[&snapshot.manifest_list], snapshot).unwrap()[OFFSETS].clone()
    };

    // `lake snapshot --offset 9` is to name snapshot 10, and a group that is set to the root's end is to get that row.
    assert_eq!((says(root).as_str(), says(behind).as_str()), ("0:9", "0:10"));
}

/// A table with one row from each of the commits 10, 20 and 30.
fn three_rows() -> Table {
    let mut table = Table::new(TableMetadata::new("u", "file:///t", 0, "t", "id"));
    for n in [10, 20, 30] {
        table.commit(n, vec![file(&[n])], &[]);
    }
    table
}

#[test]
fn a_scan_gets_rows_once_if_the_last_files_were_complete() {
    let mut table = three_rows();
    table.commit_as(31, vec![file(&[31])], &[], true);
    table.commit(32, vec![file(&[32])], &[]);
    assert_eq!((table.roots, table.scanned()), (1, 5));
    assert_eq!(table.changes(Some(30)).map(|rows| rows.len()), Some(2));
}

#[test]
fn a_scan_gets_rows_once_after_a_commit_without_rows() {
    let mut table = three_rows();
    table.commit(31, vec![], &[]);
    table.fill(32, &[10, 20, 30]);
    table.commit(33, vec![file(&[33])], &[]);
    assert_eq!((table.roots, table.scanned()), (1, 4));
    for caught_up in [30, 31, 32] {
        assert_eq!(table.changes(Some(caught_up)), Some(vec!["33".to_string()]));
    }
}

#[test]
fn a_scan_gets_rows_once_if_the_root_comes_late() {
    let mut table = three_rows();
    table.commit(31, vec![file(&[31])], &[]);
    table.commit(32, vec![file(&[10, 20])], &[file(&[10]), file(&[20])]);

    // As if commit 32 had to cut the chain for its size first.
    table.base.table.snapshots[3].summary.insert(COMPLETED.into(), "true".into());
    table.commit(33, vec![file(&[33])], &[]);
    assert_eq!((table.roots, table.scanned()), (1, 5));
}

#[test]
fn a_stream_from_a_time_gets_no_older_rows_from_a_root() {
    // Spark begins with the oldest snapshot of the chain that is not before the time.
    let rows_from =
        |table: &Table, ms: i64| -> i64 {
            let read =
                table.base.table.chain().into_iter().filter(|snapshot| {
                    snapshot.timestamp_ms >= ms && snapshot.summary["operation"] == "append"
                });
            read.map(|snapshot| snapshot.summary["added-records"].parse::<i64>().unwrap()).sum()
        };
    let mut table = three_rows();
    table.fill(35, &[10, 20, 30]);
    table.commit(36, vec![file(&[36])], &[]);
    assert_eq!((rows_from(&table, 0), rows_from(&table, 25)), (4, 2));

    // The last rows were merged, so the root has them, too.
    let mut table = three_rows();
    table.commit_as(35, vec![file(&[20, 30])], &[file(&[20]), file(&[30])], true);
    table.commit(36, vec![file(&[36])], &[]);
    assert_eq!((rows_from(&table, 0), rows_from(&table, 33)), (4, 1));
}

/// A file with so many MiB of statistics: it stands for many files of a wide table.
fn wide(n: i64, mib: usize) -> DataFile {
    DataFile { lower: [(1, vec![0; mib << 20])].into(), ..file(&[n]) }
}

#[test]
fn manifests_of_added_files_of_merges_and_of_roots_are_bounded() {
    let mut table = Table::new(TableMetadata::new("u", "file:///t", 0, "t", "id"));
    table.commit(10, vec![wide(8, 3), wide(9, 3), wide(10, 3)], &[]);
    let first = table.base.manifests[0].clone();
    table.commit(20, vec![file(&[20])], &[]);
    table.commit_as(21, vec![file(&[10, 20])], &[file(&[10]), file(&[20])], false);
    table.commit(22, vec![wide(22, 3)], &[]);
    table.commit(23, vec![file(&[23])], &[]);
    table.fill(24, &[23]);
    table.commit(25, vec![file(&[25])], &[]);
    assert_eq!((table.roots, table.scanned()), (1, 7));
    for (path, bytes) in &table.stored {
        assert!(super::super::avro::read_file(bytes).unwrap().records.len() <= 8 << 20, "{path}");
        assert!(layout::is_manifest(path), "a sweep knows {path}");
    }
    assert!(manifests_to_merge(&vec![first; 100]).is_empty(), "full ones stay, however well they are packed");
}

#[test]
fn rows_are_complete_and_come_once_if_only_some_manifests_of_an_append_are_replaced() {
    let mut table = three_rows();
    table.keeps_manifests = true;
    table.commit(32, vec![wide(31, 5), wide(32, 5)], &[]);
    table.fill(33, &[32]);
    table.commit(34, vec![file(&[34])], &[]);
    assert_eq!((table.roots, table.scanned()), (1, 6));
    assert!(table.changes(None).unwrap().contains(&"full".to_string()));
}
