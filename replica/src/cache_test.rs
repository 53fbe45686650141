//! What replicas leave in the page cache.

use crate::rig_test::Cluster;
use bytes::Bytes;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use storage::dir::{BACKLOG_BYTES, CHECKPOINT_BYTES, CheckpointTimer};
use storage::disk::direct::Buffer;
use storage::disk::{Steps, write_all_at};
use storage::{Disk, DiskFile, LogConfig, RealDisk};

/// Too many bytes for the journal, and too few for a direct write.
const MEDIUM: usize = 192 << 10;
const LARGE: usize = 3 << 20;

pub fn one_record(len: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(NewRecord { key: Some(b"k"), value: Some(&vec![0; len]), ..NewRecord::default() });
    batch.finish().unwrap()
}

/// One record of 3 MiB.
pub fn large() -> Bytes {
    one_record(LARGE)
}

impl Cluster {
    /// Whether a batch was left in the page cache.
    pub fn is_cached(&self, n: i32, offset: i64) -> bool {
        self.at(n).reader().slice(offset, offset + 1, 1, true).unwrap().was_left_in_cache()
    }

    /// True on a tmpfs, which has nothing but its cache.
    pub fn caches_everything(&self) -> bool {
        let probe = RealDisk.create(&self.folder(3).join("probe")).unwrap();
        write_all_at(&probe, &[&large()], 0).and_then(|()| probe.sync_data()).unwrap();
        probe.forget_clean_pages().unwrap();
        probe.slice(0, 1, 1).unwrap().is_resident()
    }

    /// True on ext4 and XFS.
    pub fn writes_directly(&self) -> bool {
        let bytes = Bytes::from_owner(Buffer::new(0, LARGE).unwrap());
        RealDisk.create(&self.folder(3).join("direct")).unwrap().hold(bytes, 0, Steps::ONE)
    }
}

/// After `prepare`, broker 3 copies 24 MiB into one segment, from offset 1 on and in pieces of `len` bytes.
fn copied(len: usize, is_compacted: bool, prepare: impl FnOnce(&Cluster)) -> Cluster {
    let mut c = Cluster::new();
    c.reconfigure(3, |config| {
        (config.log, config.clean) = (LogConfig::default(), config.clean.filter(|_| is_compacted));
    });
    prepare(&c);
    let count = (24 << 20) / len;
    for _ in 0..count {
        c.produce(1, &one_record(len));
        c.catch_up(3, 1);
    }
    assert_eq!(c.at(3).ends().durable_end, 1 + count as i64);
    c
}

#[test]
fn a_follower_that_nobody_reads_keeps_its_last_16_mib() {
    let c = copied(MEDIUM, false, |c| c.at(3).note_conversion(c.now.mono_ms - 60_000));
    assert!((44..=128).all(|offset| c.is_cached(3, offset)) && c.is_cached(1, 1));
    assert_eq!(c.is_cached(3, 1), c.caches_everything());
}

#[test]
fn a_follower_that_nobody_reads_writes_large_pieces_past_the_cache() {
    let c = copied(LARGE, false, |_| {});
    assert_eq!([c.is_cached(3, 5), c.is_cached(3, 8)], [!c.writes_directly(); 2]);
    let batch = |n, offset| c.at(n).reader().batch_at(offset, i64::MAX).unwrap().unwrap().bytes;
    assert!((1..=8).all(|offset| batch(3, offset) == batch(1, offset)));
}

#[test]
fn a_follower_keeps_all_for_consumers_the_lake_and_compaction() {
    let consumed = copied(LARGE, false, |c| assert!(c.at(3).lend(c.now.mono_ms, -1, 0).is_some()));
    let converted = copied(LARGE, false, |c| c.at(3).note_conversion(c.now.mono_ms));
    assert_eq!([consumed, converted, copied(LARGE, true, |_| {})].map(|c| c.is_cached(3, 1)), [true; 3]);
}

#[test]
fn only_a_burst_of_cached_writes_defers_the_checkpoint() {
    for write_caching in [true, false] {
        let (c, mut timer) = (Cluster::of(1), CheckpointTimer::default());
        c.reconfigure(1, |config| (config.write_caching, config.log) = (write_caching, LogConfig::default()));
        c.produce(1, &one_record(CHECKPOINT_BYTES as usize));
        let dir = &c.nodes[&1].dirs()[0];
        let mut is_written_at = |seconds| {
            dir.step(&mut timer, &|| Duration::from_secs(seconds), dir.queue.take());
            dir.is_listed(&crate::rig_test::ID)
        };
        assert_eq!([is_written_at(0), is_written_at(1)], [!write_caching, true]);
    }
}

#[test]
fn a_log_that_goes_offline_in_a_burst_still_gets_its_checkpoint() {
    let c = Cluster::of(1);
    c.produce(1, &one_record(CHECKPOINT_BYTES as usize));
    for _ in 0..3 {
        c.produce(1, &one_record(2_000));
    }
    c.disk(1);
    c.at(1).set_damaged("a bit has flipped");

    c.checkpoint(1);

    let saved = c.nodes[&1].dirs()[0].checkpoint_of(&crate::rig_test::ID).unwrap();
    assert_eq!(saved.map(|record| record.recovery_point), Some(c.at(1).ends().log_end));
}

#[test]
fn no_blocks_are_reserved_until_a_backlog_is_synced() {
    let c = Cluster::of(1);
    c.reconfigure(1, |config| config.log = LogConfig::default());
    let dir = &c.nodes[&1].dirs()[0];
    let reserves_ahead = || {
        c.produce(1, &large());
        dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
        let files = std::fs::read_dir(dir.folder(&crate::rig_test::ID)).unwrap();
        files.map(|f| f.unwrap().metadata().unwrap()).any(|m| m.blocks() * 512 > m.len() + (1 << 20))
    };
    dir.note_cached(BACKLOG_BYTES);
    assert!(!reserves_ahead());
    dir.checkpoint().unwrap();
    assert!(reserves_ahead());
}
