//! Cluster metadata on a disk that is full or loses its power: what was reserved takes commands, a snapshot waits for room.

use lipno_sim::disk::{Op, SimDisk, Verdict};
use metadata::{Command, Outcome, Resource};
use raft::{Metadata, Start};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::Disk;

const DIR: &str = "/raft";

async fn start(disk: &Arc<SimDisk>) -> Metadata {
    let dir = PathBuf::from(DIR);
    Metadata::start(Start {
        disk: disk.clone(),
        dir,
        raft_node: 7,
        listener: Arc::new(|_| {}),
        may_form: true,
    })
    .await
    .unwrap()
}

async fn allocate(m: &Metadata, n: i64) {
    for _ in 0..n {
        m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
    }
}

#[tokio::test]
async fn a_snapshot_that_does_not_fit_ends_nothing() {
    let disk = Arc::new(SimDisk::new(1));
    disk.create_dir(Path::new(DIR)).unwrap();
    let snapshot = Path::new(DIR).join("snapshot");
    let m = start(&disk).await;
    allocate(&m, 10).await;
    // Neither a first snapshot nor one that would take the place of another.
    let mut next = 10;
    for has_one in [false, true] {
        assert_eq!(disk.exists(&snapshot).unwrap(), has_one);
        let held = disk.content(&snapshot);
        disk.set_capacity(Some(disk.used()));
        allocate(&m, 2_500).await;
        assert_eq!(disk.content(&snapshot), held, "no room for it");
        // An attempt may be running at this moment.
        let is_removed = async {
            while disk.exists(&Path::new(DIR).join("snapshot.tmp")).unwrap() {
                tokio::task::yield_now().await;
            }
        };
        let patience = std::time::Duration::from_secs(30);
        assert!(tokio::time::timeout(patience, is_removed).await.is_ok(), "nor is half of it left");
        disk.set_capacity(None);
        allocate(&m, 2_500).await;
        next += 5_000;
    }
    m.stop().await;
    assert!(disk.exists(&snapshot).unwrap());
    let m = start(&disk).await;
    let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
    assert_eq!(got, Outcome::ProducerIds { first: next, count: 1 });
    m.stop().await;
}

#[tokio::test]
async fn a_snapshot_whose_name_may_be_lost_costs_the_log_nothing() {
    for seed in 0..10 {
        let disk = Arc::new(SimDisk::new(seed));
        disk.create_dir(Path::new(DIR)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let snapshot = Path::new(DIR).join("snapshot");
        let m = start(&disk).await;
        // The new snapshot has taken the old one's place when this fails.
        disk.set_hook(|c| match c.op {
            Op::SyncDir if c.path == Path::new(DIR) => Verdict::Fail(io::ErrorKind::StorageFull),
            _ => Verdict::Go,
        });
        let mut n = 200;
        while !disk.exists(&snapshot).unwrap() {
            allocate(&m, 50).await;
            n += 50;
        }
        allocate(&m, 200).await;
        let disk = Arc::new(disk.crash(seed));
        disk.set_hook(|_| Verdict::Go);
        drop(m);
        let m = start(&disk).await;
        let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
        assert_eq!(got, Outcome::ProducerIds { first: n, count: 1 }, "seed {seed}");
        m.stop().await;
    }
}

#[tokio::test]
async fn what_was_committed_outlives_the_power() {
    for seed in 0..10 {
        let disk = Arc::new(SimDisk::new(seed));
        disk.create_dir(Path::new(DIR)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let m = start(&disk).await;
        // With a snapshot, after which the log lets its oldest entries go.
        allocate(&m, 2_600).await;
        let disk = Arc::new(disk.crash(seed));
        drop(m);
        let m = start(&disk).await;
        let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
        assert_eq!(got, Outcome::ProducerIds { first: 2_600, count: 1 }, "seed {seed}");
        m.stop().await;
    }
}

/// Starts on what a killed start has left, commits, and cuts the power.
async fn assert_commits_last(left: impl Fn(&SimDisk)) {
    for seed in 0..20 {
        let disk = SimDisk::new(seed);
        left(&disk);
        let disk = Arc::new(disk.kill());
        let m = start(&disk).await;
        allocate(&m, 3).await;
        let disk = Arc::new(disk.crash(seed));
        drop(m);
        assert!(disk.exists(&Path::new(DIR).join("log")).unwrap(), "seed {seed}: the log is gone");
        let m = start(&disk).await;
        let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
        assert_eq!(got, Outcome::ProducerIds { first: 3, count: 1 }, "seed {seed}");
        m.stop().await;
    }
}

#[tokio::test]
async fn a_log_made_just_before_a_kill_outlives_the_power() {
    assert_commits_last(|disk| {
        disk.create_dir(Path::new(DIR)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.create(&Path::new(DIR).join("log")).unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_folder_made_just_before_a_kill_outlives_the_power() {
    assert_commits_last(|disk| disk.create_dir(Path::new(DIR)).unwrap()).await;
}

/// Writes `mib` entries of 1 MiB that leave nothing in the image, then `small` ones, and stops; the log's length in MiB.
async fn log_after_a_run(disk: &Arc<SimDisk>, mib: usize, small: i64) -> u64 {
    let m = start(disk).await;
    for _ in 0..mib {
        let (resource, changes) = (Resource::Group("g".into()), vec![("x".repeat(1 << 20), None)]);
        m.propose(Command::AlterConfigs { resource, topic: None, changes }).await.unwrap();
    }
    allocate(&m, small).await;
    m.stop().await;
    disk.file_len(&Path::new(DIR).join("log")).unwrap() >> 20
}

#[tokio::test]
async fn the_log_stays_small_across_restarts() {
    let disk = Arc::new(SimDisk::new(1));
    disk.create_dir(Path::new(DIR)).unwrap();
    // No run doubles the file, and each has entries enough for a snapshot.
    for mib in [6, 4, 4] {
        let len = log_after_a_run(&disk, mib, 2_600).await;
        assert!(len < 12, "{len} MiB");
    }
}

#[tokio::test]
async fn the_log_stays_small_with_few_large_entries() {
    let disk = Arc::new(SimDisk::new(1));
    disk.create_dir(Path::new(DIR)).unwrap();
    let len = log_after_a_run(&disk, 20, 10).await;
    assert!(len < 12, "{len} MiB");
    let m = start(&disk).await;
    let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
    assert_eq!(got, Outcome::ProducerIds { first: 10, count: 1 });
    m.stop().await;
}
