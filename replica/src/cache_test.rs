//! What followers leave in the page cache.

use crate::rig_test::Cluster;
use bytes::Bytes;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use storage::disk::write_all_at;
use storage::{Disk, DiskFile, LogConfig, RealDisk};

/// One record of 3 MiB.
pub fn large() -> Bytes {
    let mut large = BatchBuilder::new(Codec::None);
    large.push(NewRecord { key: Some(b"k"), value: Some(&vec![0; 3 << 20]), ..NewRecord::default() });
    large.finish().unwrap()
}

impl Cluster {
    pub fn is_cached(&self, n: i32, offset: i64) -> bool {
        self.at(n).reader().slice(offset, offset + 1, 1, true).unwrap().is_resident()
    }

    /// True on a tmpfs, which has nothing but its cache.
    pub fn caches_everything(&self) -> bool {
        let probe = RealDisk.create(&self.folder(3).join("probe")).unwrap();
        write_all_at(&probe, &[&large()], 0).and_then(|()| probe.sync_data()).unwrap();
        probe.forget_clean_pages().unwrap();
        probe.slice(0, 1, 1).unwrap().is_resident()
    }
}

/// After `prepare`, broker 3 copies 24 MiB into one segment, at the offsets 1 to 8.
fn copied(is_compacted: bool, prepare: impl FnOnce(&Cluster)) -> Cluster {
    let mut c = Cluster::new();
    c.reconfigure(3, |config| {
        (config.log, config.clean) = (LogConfig::default(), config.clean.filter(|_| is_compacted));
    });
    prepare(&c);
    for _ in 0..8 {
        c.produce(1, &large());
        c.catch_up(3, 1);
    }
    assert_eq!(c.at(3).ends().durable_end, 9);
    c
}

#[test]
fn a_follower_that_nobody_reads_keeps_its_last_16_mib() {
    let c = copied(false, |c| c.at(3).note_conversion(c.now.mono_ms - 60_000));
    assert!((4..=8).all(|offset| c.is_cached(3, offset)) && c.is_cached(1, 1));
    assert_eq!(c.is_cached(3, 1), c.caches_everything());
}

#[test]
fn a_follower_keeps_all_for_consumers_the_lake_and_compaction() {
    let consumed = copied(false, |c| assert!(c.at(3).lend(c.now.mono_ms, -1, 0).is_some()));
    let converted = copied(false, |c| c.at(3).note_conversion(c.now.mono_ms));
    assert_eq!([consumed, converted, copied(true, |_| {})].map(|c| c.is_cached(3, 1)), [true; 3]);
}
