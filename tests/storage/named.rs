//! Faults that have a name: each of them once, on purpose.

use crate::keeper::{CONFIG, Keeper, id, open};
use crate::model::batch;
use lipno_sim::disk::{Fault, Op, SimDisk, Verdict};
use replica::partition::open as opening;
use rules::clock::Now;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::dir::{CheckpointTimer, LogDir};
use storage::disk::Disk;
use storage::flush::FlushTarget;
use storage::journal::Settings;
use storage::{DiskFile, LogError};

struct Box1 {
    disk: SimDisk,
    dir: Arc<LogDir<SimDisk>>,
    log: Arc<Keeper<SimDisk>>,
}

fn start(disk: SimDisk) -> Box1 {
    let dir = Arc::new(LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    let log = open(&dir, 0, 1000).unwrap();
    log.upkeep().unwrap();
    Box1 { disk, dir, log }
}

impl Box1 {
    fn new() -> Box1 {
        start(SimDisk::new(5))
    }

    fn append(&self) -> Result<i64, LogError> {
        Ok(self.log.append(&batch(2, 100, 50), 0, 1000)?.end_offset)
    }

    fn end(&self) -> i64 {
        self.log.state.lock().log.end()
    }

    fn sync(&self) {
        let end = self.log.sync().unwrap();
        self.log.durable(end);
    }
}

/// The failed one may be on the disk, and after a power cut a start would take it before the journal's.
#[test]
fn what_overwrites_a_failed_append_is_synced_in_its_segment() {
    let b = Box1::new();
    let is_for_journal = |from| b.log.state.lock().log.tail(from).is_some();
    b.append().unwrap();
    assert!(is_for_journal(0));
    b.disk.set_capacity(Some(b.disk.used() + 100));
    while b.append().is_ok() {}
    let failed_at = b.end();
    b.disk.set_capacity(None);
    let end = b.append().unwrap();
    assert!(!is_for_journal(failed_at));
    b.sync();
    b.append().unwrap();
    assert!(is_for_journal(end));
}

#[test]
fn a_full_disk_refuses_appends_takes_checkpoints_and_heals() {
    let b = Box1::new();
    b.append().unwrap();
    b.dir.checkpoint().unwrap();
    b.disk.set_capacity(Some(b.disk.used() + 300));
    let mut last = b.end();
    let refused = loop {
        match b.append() {
            Ok(end) => last = end,
            Err(e) => break e,
        }
    };
    assert!(matches!(refused, LogError::Full), "{refused}");
    assert_eq!(b.end(), last);
    b.sync();
    for _ in 0..50 {
        b.log.delete_records(last - 1).unwrap();
    }
    assert!(matches!(b.append(), Err(LogError::Full)));
    assert!(!b.dir.is_failed());
    b.disk.set_capacity(None);
    assert_eq!(b.append().unwrap(), last + 2);
    b.sync();
    let b = start(b.disk.crash(1));
    assert_eq!((b.end(), b.log.state.lock().log.log_start()), (last + 2, last - 1));
}

#[test]
fn a_torn_append_is_cut_off_before_a_shorter_one_follows() {
    let b = Box1::new();
    b.append().unwrap();
    // Half of the batch gets out, then EIO.
    b.disk.set_short_writes(1000);
    b.disk.add_fault(Fault {
        op: Op::Write,
        path: ".log".into(),
        skip: 2,
        times: 1,
        error: io::ErrorKind::Other,
    });
    let big = batch(4, 1000, 50);
    assert!(b.log.append(&big, 0, 1000).is_err());
    b.disk.set_short_writes(0);
    assert_eq!(b.end(), 2);
    b.append().unwrap();
    let len = batch(2, 100, 50).len() as u64 * 2;
    let files = b.disk.files();
    let log = files.iter().find(|(p, _)| p.to_string_lossy().ends_with("0-0.log")).unwrap();
    assert_eq!(log.1, len, "nothing of the failed batch is left");
    let b = start(b.disk.kill());
    assert_eq!(b.end(), 4);
}

#[test]
fn what_only_the_page_cache_had_after_a_failed_sync_is_not_served() {
    let b = Box1::new();
    b.append().unwrap();
    b.sync();
    b.append().unwrap();
    b.disk.fail_sync_then_lie(".log");
    b.dir.queue.dirty(&b.log.target());
    b.dir.serve(&b.dir.queue.take().targets[0]);
    assert!(b.dir.is_failed() && b.log.state.lock().offline);
    assert_eq!(b.log.state.lock().durable, 2);
    // The process starts again on the same machine: the cache still shows the lost batch, and a sync "succeeds".
    let b = start(b.disk.kill());
    assert_eq!(b.end(), 2, "nobody was told of the second batch");
    b.append().unwrap();
    b.sync();
    let b = start(b.disk.crash(3));
    assert_eq!(b.end(), 4, "acknowledged after the restart");
}

#[test]
fn a_listed_log_without_its_folder_is_offline_never_empty() {
    let b = Box1::new();
    b.append().unwrap();
    b.dir.checkpoint().unwrap();
    let disk = b.disk.kill();
    disk.remove_dir(&b.dir.folder(&id(0))).unwrap();
    let dir = Arc::new(LogDir::open(Arc::new(disk), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    assert!(matches!(open(&dir, 0, 1000), Err(LogError::Offline(_))));
}

#[test]
fn a_folder_that_was_never_synced_goes_with_all_that_was_never_acknowledged() {
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let dir = Arc::new(LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}).unwrap());
        disk.sync_dir(Path::new("/")).unwrap();
        let log = open(&dir, 0, 1000).unwrap();
        // The folder's sync fails: nothing may be appended, nothing is acknowledged.
        let fault =
            Fault { op: Op::SyncDir, path: "/logs".into(), skip: 0, times: 1, error: io::ErrorKind::Other };
        disk.add_fault(fault);
        assert!(log.upkeep().unwrap_err().is_fatal());
        assert!(matches!(log.append(&batch(1, 1, 1), 0, 1), Err(LogError::NotReady)));
        let b = start(disk.crash(seed));
        assert_eq!(b.end(), 0);
        b.append().unwrap();
        b.sync();
        assert_eq!(start(b.disk.crash(seed + 1)).end(), 2);
    }
}

#[test]
fn a_fresh_dir_keeps_its_name_through_a_power_cut() {
    for seed in 0..20 {
        let b = Box1::new();
        b.append().unwrap();
        b.sync();
        assert_eq!(start(b.disk.crash(seed)).end(), 2, "seed {seed}");
    }
}

#[test]
fn recovery_removes_nothing_on_the_word_of_a_checkpoint_that_a_power_cut_can_take() {
    for seed in 0..20 {
        let b = Box1::new();
        let is_other =
            |path: &Path| path.ends_with("next.log") || path.extension().is_none_or(|e| e != "log");
        while b.disk.files().iter().filter(|(path, _)| !is_other(path)).count() < 3 {
            b.append().unwrap();
            b.log.upkeep().unwrap();
        }
        b.sync();
        b.dir.checkpoint().unwrap();
        // The process is killed between the write of the new record and its sync.
        b.disk.set_hook(|c| match c.op {
            Op::Sync if c.path.ends_with("checkpoint") => Verdict::Crash,
            _ => Verdict::Go,
        });
        let end = b.end();
        assert!(b.log.delete_records(end).is_err());
        let disk = b.disk.kill();
        disk.set_hook(|_| Verdict::Go);
        let again = start(disk);
        assert_eq!(again.end(), end);
        assert_eq!(start(again.disk.crash(seed)).end(), end, "seed {seed}");
    }
}

/// Many small appends: one write and one sync of the journal, and a power cut finds them all there.
#[test]
fn a_round_of_many_logs_is_one_sync_and_outlives_the_power() {
    const LOGS: usize = 40;
    let disk = SimDisk::new(11);
    let dir = Arc::new(LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    dir.set_journal(Settings { file: 1 << 20, ahead: 0, salt: 5 });
    let logs: Vec<_> = (0..LOGS).map(|n| open(&dir, n, 1000).unwrap()).collect();
    let step = || dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
    step();
    for round in 0..3 {
        for l in &logs {
            l.upkeep().unwrap();
            l.append(&batch(2, 100 + round, 50), 0, 1000).unwrap();
            dir.queue.dirty(&l.target());
        }
        let before = disk.syncs();
        step();
        assert_eq!(disk.syncs() - before, 1, "round {round}");
    }
    assert!(logs.iter().all(|l| l.state.lock().durable == 6));
    let disk = disk.crash(8);
    let dir = Arc::new(LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    for n in 0..LOGS {
        let log = open(&dir, n, 1000).unwrap();
        let found = log.state.lock();
        assert_eq!((found.log.end(), found.producers.as_slice()), (6, [0, 2, 4].as_slice()));
    }
    // A folder that is gone was not empty.
    let disk = disk.crash(9);
    disk.remove_dir(&dir.folder(&id(7))).unwrap();
    let dir = Arc::new(LogDir::open(Arc::new(disk), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    assert!(matches!(open(&dir, 7, 1000), Err(LogError::Offline(_))));
}

#[test]
fn a_disk_without_room_for_one_more_file_does_not_keep_its_thread_busy() {
    let b = Box1::new();
    let tries = Arc::new(AtomicUsize::new(0));
    let seen = tries.clone();
    b.disk.set_hook(move |c| match c.op == Op::Create && c.path.ends_with("next.log") {
        true if seen.fetch_add(1, Ordering::Relaxed) < 100 => Verdict::Fail(io::ErrorKind::StorageFull),
        _ => Verdict::Go,
    });
    (0..20).for_each(|_| _ = b.append().unwrap());
    for round in 1..4 {
        b.log.upkeep().unwrap();
        assert!(tries.load(Ordering::Relaxed) <= round, "{tries:?} tries in {round} rounds");
    }
    tries.store(100, Ordering::Relaxed);
    b.log.upkeep().unwrap();
    assert_eq!(b.log.state.lock().log.reader().read().segments.len(), 2, "there is room again");
}

impl Box1 {
    fn segments(&self) -> usize {
        self.log.state.lock().log.reader().read().segments.len()
    }

    fn has(&self, name: &str) -> bool {
        self.disk.files().iter().any(|(path, _)| path.ends_with(name))
    }

    /// Appends, with the upkeep that is due, until the next segment's file is there.
    fn fill(&self) {
        while !self.has("next.log") {
            self.append().unwrap();
            self.log.upkeep().unwrap();
        }
    }
}

/// Each would keep up to 32 MiB of blocks that it never uses.
#[test]
fn a_closed_segment_gives_back_what_was_reserved_for_it() {
    let b = Box1::new();
    while b.segments() < 7 {
        b.append().unwrap();
        b.log.upkeep().unwrap();
    }
    let written: u64 = b.disk.files().iter().map(|(_, len)| len).sum();
    let ahead = b.disk.used().saturating_sub(written);
    assert!(
        ahead <= 4096,
        "{ahead} bytes are taken beside what was written; only the newest segment reserves"
    );
}

/// Else what was acknowledged in it is lost with the power.
#[test]
fn a_segment_whose_upkeep_failed_is_synced_all_the_same() {
    for seed in 0..40 {
        let b = Box1::new();
        while b.segments() < 2 {
            b.fill();
            b.append().unwrap();
        }
        let full = io::ErrorKind::StorageFull;
        b.disk.add_fault(Fault { op: Op::SetLen, path: ".log".into(), skip: 0, times: 1, error: full });
        assert!(!b.log.upkeep().unwrap_err().is_fatal());
        b.sync();
        let end = b.end();
        assert_eq!(start(b.disk.crash(seed)).end(), end, "seed {seed}");
    }
}

/// Without the sync of the folder the next segment's file is there in the old name's place.
#[test]
fn a_segments_name_is_on_disk_before_its_records_count() {
    for seed in 0..60 {
        let b = Box1::new();
        b.append().unwrap();
        // Else the first segment's index would be new when that is sealed, and sync the folder.
        b.dir.checkpoint().unwrap();
        while b.segments() < 2 {
            b.fill();
            b.append().unwrap();
        }
        b.log.upkeep().unwrap();
        b.fill();
        b.sync();
        let end = b.end();
        assert_eq!(start(b.disk.crash(seed)).end(), end, "seed {seed}");
    }
}

#[test]
fn a_name_that_a_killed_process_gave_is_synced_at_the_next_start() {
    for seed in 0..60 {
        let b = Box1::new();
        b.append().unwrap();
        b.dir.checkpoint().unwrap();
        // It dies between the rename of the new segment and the sync of the folder.
        let folder = b.dir.folder(&id(0));
        b.disk.set_hook(move |c| match c.op {
            Op::SyncDir if c.path == folder => Verdict::Crash,
            _ => Verdict::Go,
        });
        while b.append().and_then(|_| b.log.upkeep()).is_ok() {}
        let disk = b.disk.kill();
        disk.set_hook(|_| Verdict::Go);
        let b = start(disk);
        assert!(b.segments() == 2 && !b.has("next.log"));
        b.fill();
        b.sync();
        let end = b.end();
        assert_eq!(start(b.disk.crash(seed)).end(), end, "seed {seed}");
    }
}

/// The new file may have its name in the page cache only.
#[test]
fn a_checkpoint_that_a_killed_process_wrote_anew_keeps_its_name() {
    for seed in 0..20 {
        let b = Box1::new();
        b.append().unwrap();
        b.dir.checkpoint().unwrap();
        b.disk.set_hook(|c| match c.op {
            Op::SyncDir if c.path == Path::new("/logs") => Verdict::Crash,
            _ => Verdict::Go,
        });
        // Each adds a record, until so many are stale that the file is written anew.
        while b.log.delete_records(1).is_ok() {}
        let disk = b.disk.kill();
        disk.set_hook(|_| Verdict::Go);
        let b = start(disk);
        b.append().unwrap();
        b.log.delete_records(2).unwrap();
        let b = start(b.disk.crash(seed));
        assert_eq!(b.log.state.lock().log.log_start(), 2, "seed {seed}");
    }
}

#[test]
fn a_journal_that_goes_on_behind_the_log_tells_that_records_are_gone() {
    let disk = SimDisk::new(3);
    let open_dir = |disk| Arc::new(LogDir::open(Arc::new(disk), Path::new("/logs"), |_| {}, |_| {}).unwrap());
    let dir = open_dir(disk.clone());
    dir.set_journal(Settings { file: 1 << 20, ahead: 0, salt: 5 });
    let log = open(&dir, 0, 1000).unwrap();
    let step = || dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
    step();
    log.upkeep().unwrap();
    // The first batch is synced by itself, the second one rides the journal.
    log.append(&batch(2, 100, 50), 0, 1000).unwrap();
    let end = log.sync().unwrap();
    log.durable(end);
    log.append(&batch(2, 100, 50), 0, 1000).unwrap();
    dir.queue.dirty(&log.target());
    step();
    assert_eq!(log.state.lock().durable, 4);
    let disk = disk.kill();
    let file = dir.folder(&id(0)).join("00000000000000000000-0.log");
    disk.open(&file).unwrap().set_len(0).unwrap();
    assert!(matches!(open(&open_dir(disk), 0, 1000), Err(LogError::Offline(_))), "an empty log is served");
}

#[test]
fn a_log_that_ends_below_its_table_is_offline() {
    let b = Box1::new();
    b.append().unwrap();
    b.sync();
    let dir = LogDir::open(Arc::new(b.disk.kill()), Path::new("/logs"), |_| {}, |_| {}).unwrap();
    let dirs = [Arc::new(dir)];
    let folders = opening::folders(&dirs).unwrap();
    let at = opening::place(&dirs, &folders, &id(0)).unwrap();
    let now = Now { mono_ms: 0, wall_ms: 1000 };
    let is_offline = |rows| opening::open(&at, &id(0), CONFIG, Some(rows), now).why_offline.is_some();
    assert_eq!([1, 2, 3].map(is_offline), [false, false, true], "the log ends at 2");
}

/// A truncation that begins there, or before, needs them.
#[test]
fn a_segment_whose_first_write_failed_gets_its_producers() {
    let b = Box1::new();
    b.fill();
    let full = io::ErrorKind::StorageFull;
    b.disk.add_fault(Fault { op: Op::Write, path: "next.log".into(), skip: 0, times: 1, error: full });
    while b.append().is_ok() {}
    let base = b.end();
    assert_eq!(b.segments(), 2);
    b.append().unwrap();
    b.log.upkeep().unwrap();
    assert!(b.has(&format!("{base:020}-0.producers")), "{:?}", b.disk.files());
}
