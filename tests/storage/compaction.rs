//! Compaction on a disk that loses power at any of its calls: the newest record of each key is there after every start, with
//! its offset, and nothing newer than what was compacted has changed.

use crate::keeper::CONFIG;
use bytes::Bytes;
use lipno_sim::disk::{Op, SimDisk, Verdict};
use protocol::records::{BatchBuilder, BatchHeader, Codec, HEADER_LEN, NewRecord, RecordIter};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::checkpoint::LogCheckpoint;
use storage::journal::Runs;
use storage::machine::clean::{CleanConfig, CleanInput};
use storage::read::Reader;
use storage::{Disk, FileCache, Log, LogError, open_log};
use wrong::Rule;

const C: CleanConfig =
    CleanConfig { min_dirty_permille: 0, min_lag_ms: 0, max_lag_ms: i64::MAX, delete_retention_ms: 1 << 40 };

/// Offset -> key and value.
type Rows = BTreeMap<i64, (u8, u8)>;

fn folder() -> PathBuf {
    PathBuf::from("/logs/log")
}

struct World {
    disk: Arc<SimDisk>,
    log: Log<SimDisk>,
    point: Option<LogCheckpoint>,
}

fn upkeep(log: &mut Log<SimDisk>) -> Result<(), LogError> {
    while let Some(plan) = log.plan_upkeep(true) {
        log.finish_upkeep(plan.run())?;
    }
    Ok(())
}

fn open(disk: SimDisk, point: Option<LogCheckpoint>) -> World {
    let disk = Arc::new(disk);
    let files = FileCache::new(disk.clone(), 8);
    let (log, _) = open_log(files, folder(), CONFIG, point.as_ref(), &Runs::none(), 1, &mut |_| {}).unwrap();
    World { disk, log, point }
}

impl World {
    fn new(seed: u64) -> World {
        let disk = Arc::new(SimDisk::new(seed));
        disk.create_dir(Path::new("/logs")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let mut log = Log::empty(FileCache::new(disk.clone(), 8), folder(), CONFIG, 0);
        upkeep(&mut log).unwrap();
        World { disk, log, point: None }
    }

    fn append(&mut self, first: u8, keys: u8, n: u8) {
        for i in 0..n {
            let mut b = BatchBuilder::new(if i % 3 == 0 { Codec::Lz4 } else { Codec::None });
            for key in [first + i % keys, first + i.wrapping_mul(7) % keys] {
                let value = [i; 40];
                b.push(NewRecord { timestamp: 1, key: Some(&[key]), value: Some(&value), headers: &[] });
            }
            let b = b.finish().unwrap();
            if self.log.append(&b, &BatchHeader::read(&b).unwrap(), 0, 1).unwrap().rolled {
                self.log.note_base_producers(Bytes::new());
            }
            upkeep(&mut self.log).unwrap();
        }
    }

    fn checkpoint(&mut self) -> Result<(), LogError> {
        upkeep(&mut self.log)?;
        self.point = Some(self.log.plan_checkpoint(self.log.end(), Bytes::new()).unwrap().run()?);
        Ok(())
    }

    fn clean(&mut self) -> Result<i64, LogError> {
        self.checkpoint()?;
        let i = CleanInput { now_ms: 1, below: self.log.end(), cleaned_to: 0, log_start: 0 };
        let Some(mut c) = self.log.plan_clean(&i, &C, BTreeMap::new, 1 << 20) else { return Ok(0) };
        let go_on = || true;
        c.read_keys(&go_on)?;
        while let Some(e) = c.next_exchange(&go_on)? {
            self.log.exchange(&e);
            e.settle()?;
        }
        let done = c.finish()?;
        self.log.end_clean(Some(&done));
        Ok(done.to)
    }

    fn rows(&self) -> Rows {
        let reader = Reader::new(self.log.reader(), CONFIG.segment_bytes);
        let (mut out, mut at) = (Rows::new(), self.log.log_start());
        while let Some(b) = reader.batch_at(at, self.log.end()).unwrap() {
            assert_eq!(b.header.base_offset, at, "a gap");
            let codec = Codec::from_bits(b.header.codec_bits()).unwrap();
            let plain = codec.decompress(&b.bytes[HEADER_LEN..], 1 << 20).unwrap();
            for r in RecordIter::new(&plain, b.header.records_count) {
                let r = r.unwrap();
                out.insert(at + i64::from(r.offset_delta), (r.key.unwrap()[0], r.value.unwrap()[0]));
            }
            at = b.header.next_offset();
        }
        assert_eq!(at, self.log.end());
        out
    }
}

fn newest(rows: &Rows) -> BTreeMap<u8, i64> {
    rows.iter().map(|(offset, (key, _))| (*key, *offset)).collect()
}

/// Compacts twice, with more records between, and loses power at call `at` of the disk. `None`: there was no such call.
fn one(seed: u64, at: u64) -> Option<()> {
    let mut w = World::new(seed);
    w.append(0, 5, 60);
    w.clean().unwrap();
    w.append(3, 9, 40);
    if seed > 3 {
        // As on a follower whose leader changed: a file with a dead end is among those that are compacted.
        let plan = w.log.plan_truncation(w.log.end() - 2 * seed as i64).unwrap().unwrap();
        w.log.finish_truncation(plan.run(&mut |_| {})).unwrap();
        w.append(1, 4, 30);
    }
    w.checkpoint().unwrap();
    let before = w.rows();
    let first = w.disk.calls();
    w.disk.set_crash_at(Some(first + at));
    let done = w.clean();
    if !w.disk.is_crashed() {
        assert!(done.unwrap() > 0);
        return None;
    }
    let mut w = open(w.disk.crash(seed), w.point);
    let after = w.rows();
    assert_eq!(newest(&after), newest(&before), "seed {seed}, call {at}");
    assert!(
        after.iter().all(|(offset, row)| before.get(offset) == Some(row)),
        "seed {seed}, call {at}: other records"
    );
    // It goes on where it was, and a last start finds the same.
    w.append(20, 3, 20);
    let all = w.rows();
    w.clean().unwrap();
    let done = w.rows();
    assert_eq!(newest(&done), newest(&all), "seed {seed}, call {at}");
    w.checkpoint().unwrap();
    let again = open(w.disk.kill(), w.point);
    assert_eq!(again.rows(), done, "seed {seed}, call {at}");
    Some(())
}

#[test]
fn no_power_cut_loses_a_newest_record() {
    let mut calls = 0;
    for seed in 1..6 {
        calls += (1..).take_while(|at| one(seed, *at).is_some()).count();
    }
    assert!(calls > 300, "only {calls}");
}

/// Mistake: the new file's name is not synced before the list is written. A list alone says that the merge is done.
#[test]
fn a_list_of_merged_segments_never_outlasts_the_new_file() {
    let mut lists = 0;
    for seed in 0..60 {
        let mut w = World::new(seed);
        w.append(0, 5, 60);
        w.clean().unwrap();
        w.append(3, 9, 40);
        let (before, mut is_listed) = (w.rows(), false);
        w.disk.set_hook(move |c| {
            let lists = c.op == Op::Rename && c.path.to_string_lossy().contains(".merged");
            if std::mem::replace(&mut is_listed, lists) { Verdict::Crash } else { Verdict::Go }
        });
        w.clean().unwrap_err();
        let disk = w.disk.crash(seed);
        lists += disk.list(&folder()).unwrap().iter().filter(|n| n.ends_with(".merged")).count();
        assert_eq!(newest(&open(disk, w.point).rows()), newest(&before), "seed {seed}");
    }
    assert!(lists > 10, "only {lists} lists outlasted the power cut");
}

#[test]
fn a_reset_that_loses_power_leaves_the_old_log_or_nothing_of_it() {
    for at in 1.. {
        let mut w = World::new(at);
        w.append(0, 5, 60);
        w.clean().unwrap();
        let before = w.rows();
        w.disk.set_crash_at(Some(w.disk.calls() + at));
        let done = w.log.plan_reset(40, 50).unwrap().run();
        let is_reset = w.log.finish_reset(done).is_ok();
        let is_over = is_reset && upkeep(&mut w.log).is_ok();
        let mut w = open(w.disk.crash(at), w.point);
        assert!(w.rows().is_empty() || (!is_reset && w.rows() == before), "call {at}");
        upkeep(&mut w.log).unwrap();
        w.append(20, 3, 20);
        let rows = w.rows();
        assert_eq!(open(w.disk.kill(), w.point).rows(), rows, "call {at}");
        if is_over {
            assert!(at > 15 && rows.keys().next() == Some(&40), "call {at}");
            return;
        }
    }
}

/// From now on the disk has no room for new files whose paths contain `name`.
fn refuse(w: &World, name: &str) {
    let error = std::io::ErrorKind::StorageFull;
    w.disk.add_fault(lipno_sim::disk::Fault {
        op: Op::Create,
        path: name.into(),
        skip: 0,
        times: u32::MAX,
        error,
    });
}

#[test]
fn a_reset_that_stopped_half_way_can_be_repeated_while_the_disk_is_full() {
    let mut w = World::new(1);
    w.append(0, 5, 60);
    for name in ["cleaned", "cuts"] {
        refuse(&w, name);
        let done = w.log.plan_reset(40, 50).unwrap().run();
        assert!(w.log.finish_reset(done).is_err_and(|e| e.is_full()), "without room for {name}");
    }
    w.disk.clear_faults();
    let done = w.log.plan_reset(40, 50).unwrap().run();
    w.log.finish_reset(done).unwrap();
}

#[test]
fn a_truncation_that_is_durable_does_not_fail_as_if_the_log_were_whole() {
    let mut w = World::new(1);
    w.append(0, 5, 60);
    w.clean().unwrap();
    refuse(&w, "cleaned");
    let done = w.log.plan_truncation(0).unwrap().unwrap().run(&mut |_| {});
    assert!(w.log.finish_truncation(done).is_err_and(|e| e.is_fatal()));
    w.disk.clear_faults();
    assert!(open(w.disk.kill(), w.point).rows().is_empty(), "a start would have dropped later appends too");
}

/// The comparison finds what it is there for.
#[test]
fn records_that_a_wrong_rule_drops_are_missed() {
    let mut w = World::new(1);
    w.append(0, 5, 60);
    w.append(20, 3, 30);
    let before = newest(&w.rows());
    wrong::set(Some(Rule::NewestCleaned), None);
    w.clean().unwrap();
    wrong::set(None, None);
    assert_ne!(newest(&w.rows()), before);
}
