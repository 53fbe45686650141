//! What goes and what stays, on tables with many versions.

use super::*;
use crate::iceberg::commit::{CommitBase, CommitInput, append, manifests_to_merge};
use crate::iceberg::expire::SnapshotRetention;
use crate::iceberg::manifest::{self, DataFile};
use crate::layout::Day;
use crate::store::RemovalEvidence;
use bytes::Bytes;
use std::sync::Arc;

const AGES: SweepAges = SweepAges { orphan_ms: 1_000_000, former_ms: 100_000 };

struct TestTable {
    _dir: tempfile::TempDir,
    store: Arc<Store>,
    base: CommitBase,
    version: u64,
    keep: SnapshotRetention,
    seen: SweepCache,
    kept: Vec<String>,
}

impl TestTable {
    fn new() -> TestTable {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let table = TableMetadata::new("u", &store.uri("ns/t"), 0, "t", "id");
        let base = CommitBase { table, metadata_uri: None, manifests: vec![] };
        let keep =
            SnapshotRetention { all_ms: 0, min_snapshots: 2, hourly_ms: 0, ..SnapshotRetention::default() };
        TestTable { _dir: dir, store, base, version: 0, keep, seen: SweepCache::default(), kept: Vec::new() }
    }

    async fn put(&self, path: &str) {
        self.store.put(path, vec![Bytes::from_static(b"x")]).await.unwrap();
    }

    async fn commit(&mut self) -> String {
        self.version += 1;
        let n = self.version as i64;
        let name =
            OrderedFileName { day: Day(1), partition: 0, base: n - 1, end: n, leader_epoch: 0, random: 1 };
        let path = name.path("ns/t");
        self.put(&path).await;
        let file = DataFile { path: self.store.uri(&path), day: 1, rows: 1, bytes: 1, ..Default::default() };

        let mut merged = std::collections::BTreeMap::new();
        for uri in manifests_to_merge(&self.base.manifests) {
            let entries = manifest::read(&read(&self.store, &uri).await.unwrap()).unwrap();
            merged.insert(uri, entries);
        }
        let addition = CommitInput {
            merged,
            location: "ns/t".into(),
            location_uri: self.store.uri("ns/t"),
            version: self.version,
            uuid: format!("0a1b2c3d-0000-4000-8000-{n:012}"),
            snapshot_id: n,
            now_ms: n,
            files: vec![file],
            offsets: [(0, n)].into(),
            retention: self.keep,
            ..CommitInput::default()
        };

        let prepared = append(&self.base, &addition).unwrap();
        for object in prepared.objects.iter().chain([&prepared.metadata]) {
            self.store.put(&object.path, vec![object.bytes.clone()]).await.unwrap();
        }
        self.base = prepared.next;
        path
    }

    fn current(&self) -> Option<NeededVersions> {
        let metadata = self.store.path_of(self.base.metadata_uri.as_ref()?)?;
        Some(NeededVersions { version: self.version, metadata, kept: self.kept.clone() })
    }

    async fn sweep(&mut self, now_ms: i64, held: &[&str]) -> Result<SweepTotals, SweepError> {
        let held = held.iter().map(ToString::to_string).collect();
        let listed = self.store.list_all("ns/t").await?;
        let current = self.current();
        let mut swept = SweepTotals::default();
        for file in unused_objects(
            &self.store,
            listed,
            &held,
            current,
            now_ms,
            &AGES,
            &mut self.seen,
            &StopFlag::default(),
        )
        .await?
        {
            self.store.delete(&RemovalEvidence::attest(&self.store), &file.path).await?;
            swept = SweepTotals { objects: swept.objects + 1, bytes: swept.bytes + file.bytes };
        }
        Ok(swept)
    }

    async fn paths(&self) -> BTreeSet<String> {
        self.store.list_all("ns/t").await.unwrap().into_iter().map(|file| file.path).collect()
    }

    async fn newest_ms(&self) -> i64 {
        self.store.list_all("ns/t").await.unwrap().iter().map(|file| file.modified_ms).max().unwrap()
    }
}

#[tokio::test]
async fn only_old_things_of_ours_that_nothing_names_go() {
    let mut lake = TestTable::new();
    let mut data = Vec::new();
    for _ in 0..25 {
        data.push(lake.commit().await);
    }
    let orphan = "ns/t/data/dt=1970-01-02/kp=00000/\
                  00000000000000000000-00000000000000000009-0-0000beef.parquet";
    let held = "ns/t/data/dt=1970-01-02/kp=00000/\
                00000000000000000025-00000000000000000026-0-0000beef.parquet";
    let next = "ns/t/metadata/00026-0a1b2c3d-0000-4000-8000-000000000026.metadata.json";
    let foreign = ["ns/t/data/notes.parquet", "ns/t/metadata/v3.metadata.json", "ns/t/metadata/x.json"];
    for path in [orphan, held, next].iter().chain(&foreign) {
        lake.put(path).await;
    }
    let all = lake.paths().await;
    let now_ms = lake.newest_ms().await;

    // Everything is young.
    assert_eq!(lake.sweep(now_ms, &[]).await.unwrap(), SweepTotals::default());
    assert_eq!(lake.paths().await, all);

    // Old enough for a former version's metadata file, for nothing else.
    lake.sweep(now_ms + 500_000, &[]).await.unwrap();
    let left = lake.paths().await;
    let gone: Vec<&String> = all.difference(&left).collect();
    assert!(gone.iter().all(|path| path.ends_with(".metadata.json")), "{gone:?}");
    assert_eq!(gone.len(), 4, "those that the current version no longer logs");

    // Old enough for all: two snapshots and what they name stay.
    lake.sweep(now_ms + 2_000_000, &[held]).await.unwrap();
    let left = lake.paths().await;
    assert!(!left.contains(orphan) && !left.contains(next), "nobody will ever commit them");
    assert!(left.contains(held) && foreign.iter().all(|file| left.contains(*file)));
    assert!(data.iter().all(|path| left.contains(path)), "every row is live");
    assert_eq!(left.iter().filter(|path| path.contains("/snap-")).count(), 2);
    assert_eq!(lake.sweep(now_ms + 2_000_000, &[held]).await.unwrap(), SweepTotals::default());
}

#[tokio::test]
async fn what_is_committed_and_let_go_while_the_sweep_begins_stays() {
    let mut lake = TestTable::new();
    lake.commit().await;
    let before = lake.current();
    let committed_now = lake.commit().await;
    let now_ms = lake.newest_ms().await + 2_000_000;

    // The held names are collected before the version is read, so one of the two has the file.
    for (held, current) in [([committed_now.clone()].into(), before), (BTreeSet::new(), lake.current())] {
        let listed = lake.store.list_all("ns/t").await.unwrap();
        let found = unused_objects(
            &lake.store,
            listed,
            &held,
            current,
            now_ms,
            &AGES,
            &mut SweepCache::default(),
            &StopFlag::default(),
        )
        .await
        .unwrap();
        assert!(found.iter().all(|file| file.path != committed_now));
    }
}

#[tokio::test]
async fn a_table_that_cannot_be_read_loses_nothing() {
    let mut lake = TestTable::new();
    lake.commit().await;
    lake.commit().await;
    let now_ms = lake.newest_ms().await + 10_000_000;
    let list = lake.base.table.current_snapshot().unwrap().manifest_list.clone();
    lake.store
        .delete(&RemovalEvidence::attest(&lake.store), &lake.store.path_of(&list).unwrap())
        .await
        .unwrap();
    let all = lake.paths().await;
    let e = lake.sweep(now_ms, &[]).await.unwrap_err();
    assert!(e.to_string().contains(&list), "{e}");
    assert_eq!(lake.paths().await, all);
}

#[tokio::test]
async fn sweeps_one_after_the_other_keep_what_one_alone_would() {
    let mut lake = TestTable::new();
    let mut data = Vec::new();
    lake.keep.min_snapshots = 5;
    for _ in 0..80 {
        data.push(lake.commit().await);
        let now_ms = lake.newest_ms().await + 2_000_000;
        lake.sweep(now_ms, &[]).await.unwrap();
        let left = lake.paths().await;
        if data.len() % 16 == 0 {
            lake.seen = SweepCache::default();
        }
        assert_eq!(lake.sweep(now_ms, &[]).await.unwrap(), SweepTotals::default());
        assert!(data.iter().all(|path| left.contains(path)), "every row is live");
        let lists = left.iter().filter(|path| path.contains("/snap-")).count();
        assert_eq!(lists, data.len().min(5));
        // No manifest that only expired snapshots had.
        assert!(left.iter().filter(|path| path.contains("-m")).count() <= 40, "{left:?}");
    }
    assert!(lake.seen.bytes() < 20_000, "{}", lake.seen.bytes());
}

#[tokio::test]
async fn a_snapshot_that_got_another_list_keeps_what_that_one_names() {
    let mut lake = TestTable::new();
    lake.keep.min_snapshots = 5;
    lake.commit().await;
    lake.commit().await;

    // From here on the sweep knows both snapshots.
    let now_ms = lake.newest_ms().await + 2_000_000;
    lake.sweep(now_ms, &[]).await.unwrap();

    // What the beginning of a history with complete files does to the snapshot behind its root (`expire::begin_complete`).
    let uuid = "0a1b2c3d-0000-4000-8000-000000000099";
    let snapshot = lake.base.table.snapshots[0].clone();
    let listed =
        manifest::read_list(&read(&lake.store, &snapshot.manifest_list).await.unwrap()).unwrap().remove(0);
    let entries = manifest::read(&read(&lake.store, &listed.path).await.unwrap()).unwrap();
    let own = layout::manifest("ns/t", 0, uuid);
    let list = layout::manifest_list("ns/t", snapshot.snapshot_id, uuid);
    let bytes = manifest::write(&entries, lake.base.table.current_schema().unwrap(), [9; 16]);
    lake.store.put(&own, vec![bytes.into()]).await.unwrap();
    let listed = manifest::ManifestFile { path: lake.store.uri(&own), ..listed };
    let properties = std::collections::BTreeMap::new();
    let bytes = manifest::write_list(
        &[listed],
        snapshot.snapshot_id,
        None,
        snapshot.sequence_number,
        [8; 16],
        &properties,
    );
    lake.store.put(&list, vec![bytes.into()]).await.unwrap();
    lake.base.table.snapshots[0].manifest_list = lake.store.uri(&list);
    lake.commit().await;
    let now_ms = lake.newest_ms().await + 2_000_000;
    lake.sweep(now_ms, &[]).await.unwrap();
    let left = lake.paths().await;
    assert!(left.contains(&list) && left.contains(&own), "the snapshot can still be read");

    // As after a restart: nothing is known, and everything can be read.
    lake.seen = SweepCache::default();
    lake.sweep(now_ms, &[]).await.unwrap();
}

#[tokio::test]
async fn a_version_that_an_outer_catalog_names_stays_readable() {
    let mut lake = TestTable::new();
    lake.commit().await;
    let named = lake.base.metadata_uri.clone().unwrap();
    let list = lake.base.table.snapshots[0].manifest_list.clone();
    let manifest = lake.base.manifests[0].path.clone();
    let needed = [&named, &list, &manifest].map(|uri| lake.store.path_of(uri).unwrap());
    lake.put("ns/t/metadata/of-somebody.metadata.json").await;

    // Versions that are broken or foreign keep no sweep from working.
    let others = ["ns/t/metadata/gone.metadata.json", "ns/t/metadata/of-somebody.metadata.json", "ns/t/../x"];
    lake.kept =
        others.iter().map(|path| lake.store.uri(path)).chain([named, "s3://other/t".into()]).collect();
    for _ in 0..120 {
        lake.commit().await;
    }
    let now_ms = lake.newest_ms().await + 2_000_000;
    assert!(lake.sweep(now_ms, &[]).await.unwrap().objects > 100);
    let left = lake.paths().await;
    assert!(needed.iter().all(|path| left.contains(path)), "{left:?}");

    // Without its manifest the version is lost, and only its metadata file stays.
    lake.store.delete(&RemovalEvidence::attest(&lake.store), &needed[2]).await.unwrap();
    lake.seen = SweepCache::default();
    assert_eq!(lake.sweep(now_ms, &[]).await.unwrap().objects, 1);
    lake.kept.clear();
    assert_eq!(lake.sweep(now_ms, &[]).await.unwrap().objects, 1);
}
