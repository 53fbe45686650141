//! Appends, rolls, retention and what a failed write leaves behind.

use super::*;
use crate::rig::{CONFIG, Rig, batch};
use crate::segment::AbortedTxn;
use crate::segment::NEXT_FILE;
use std::os::unix::fs::FileExt;

#[test]
fn appends_roll_into_the_prepared_file_and_get_a_name() {
    let mut r = Rig::new();
    for i in 0..20 {
        assert_eq!(r.append(2, i).base_offset, i * 2);
    }
    assert_eq!(r.bases(), (0..20).map(|i| i * 2).collect::<Vec<_>>());
    // A batch has some 280 bytes: three in a segment of 1,000.
    let names: Vec<String> = r.log_files();
    assert_eq!(names.first().map(String::as_str), Some("00000000000000000000-0.log"));
    assert!(names.contains(&"00000000000000000006-0.log".to_string()), "{names:?}");
    assert_eq!(names.iter().filter(|n| n.as_str() != NEXT_FILE).count(), 7);
    assert!(r.log.unsealed.is_empty() && r.log.bases.is_empty());
    assert_eq!(r.log.size(), r.reader().size());
}

#[test]
fn in_a_burst_a_seal_waits_but_not_for_a_checkpoint_or_beyond_the_next_file() {
    let mut r = Rig::new();
    r.log.defer_seals(true);
    for i in 0..4 {
        r.append(2, i);
    }
    assert!(r.log.has_unsealed() && !r.log.wants_upkeep());
    assert_eq!(r.log.capture().map(|capture| capture.end), Some(8), "a sync does not wait");
    assert!(r.log.plan_checkpoint(8, Bytes::new()).is_none());

    for i in 4..30 {
        r.append(2, i);
        assert!(r.log.unsealed.len() <= 1);
    }
    r.log.defer_seals(false);
    r.upkeep();
    assert!(r.log.unsealed.is_empty() && r.log.bases.is_empty());
    assert_eq!(r.bases(), Vec::from_iter((0..30).map(|i| i * 2)));
}

#[test]
fn a_late_next_file_does_not_stop_appends() {
    let mut r = Rig::new();
    for i in 0..10 {
        r.try_append(2, i).unwrap();
    }
    assert_eq!(r.log.reader().read().segments.len(), 1, "ran on past segment.bytes");
    assert!(r.log.wants_upkeep());
    r.upkeep();
    assert_eq!(r.log.reader().read().segments.len(), 2, "closed without waiting for another append");
    assert!(!r.append(2, 0).rolled);
    assert_eq!(r.bases(), (0..11).map(|i| i * 2).collect::<Vec<_>>());
}

#[test]
fn a_capture_needs_names_and_takes_the_end_before_the_sync() {
    let mut r = Rig::new();
    while !r.try_append(2, 0).unwrap().rolled {
        let plan = r.log.plan_upkeep(false);
        if let Some(p) = plan {
            r.log.finish_upkeep(p.run()).unwrap();
        }
    }
    assert!(r.log.capture().is_none(), "the active segment is still called next.log");
    r.upkeep();
    let c = r.log.capture().unwrap();
    r.try_append(1, 0).unwrap();
    assert_eq!(c.end + 1, r.log.end());
    let active = r.log.active.clone().unwrap();
    c.sync().unwrap();
    assert!(!active.is_dirty(), "one sync covers all that was written when it began");
    r.try_append(1, 0).unwrap();
    assert!(active.is_dirty());
}

#[test]
fn append_times_never_go_down_even_across_segments() {
    let mut r = Rig::new();
    r.now_ms = 5000;
    for i in 0..12 {
        r.now_ms -= 100;
        r.append(2, i);
    }
    assert!(r.log_files().len() > 2, "the log has rolled: {:?}", r.log_files());
    let times: Vec<i64> = r.batches(0).iter().map(|b| b.1).collect();
    assert_eq!(times, [times[0]; 12]);
}

#[test]
fn what_a_failed_append_left_is_gone_before_the_next() {
    let mut r = Rig::new();
    r.append(3, 0);
    let active = r.log.active.clone().unwrap();
    let size = active.state.read().size;
    // A part of a batch, longer than the next batch, as a full disk leaves it.
    let path = r.folder().join("00000000000000000000-0.log");
    let f = std::fs::File::options().write(true).open(&path).unwrap();
    f.write_all_at(&batch(20, 0)[..1500], size.into()).unwrap();
    r.log.has_debris = true;
    r.append(1, 0);
    let want = u64::from(size) + batch(1, 0).len() as u64;
    assert_eq!(std::fs::metadata(&path).unwrap().len(), want);
    assert_eq!(r.bases(), [0, 3]);
}

#[test]
fn epochs_and_log_start() {
    let mut r = Rig::new();
    for epoch in [0, 2, 5] {
        r.epoch = epoch;
        r.append(2, 0);
    }
    assert_eq!(r.log.epoch_end(0), Some((0, 2)));
    assert_eq!((r.log.epoch_end(1), r.log.epoch_end(4)), (Some((0, 2)), Some((2, 4))));
    assert_eq!((r.log.epoch_end(9), r.log.epoch_end(-1)), (Some((5, 6)), None));
    r.log.advance_start(3);
    r.log.advance_start(1);
    assert_eq!((r.log.log_start(), r.log.epoch_end(0), r.log.epoch_end(2)), (3, None, Some((2, 4))));
}

#[test]
fn retention_closes_an_old_active_segment_and_deletes_it_later() {
    let mut r = Rig::new();
    for i in 0..7 {
        r.append(2, i);
    }
    let now = 1_000_000;
    let plan = r.log.plan_retention(now, 1000, -1, i64::MAX);
    assert_eq!((plan.delete, plan.roll), (2, true));
    assert_eq!(r.log.plan_retention(now, 1000, -1, 7).delete, 1, "what lies above the floor stays");
    r.log.request_roll();
    r.upkeep();
    let plan = r.log.plan_retention(now, 1000, -1, i64::MAX);
    assert_eq!((plan.delete, plan.roll, plan.log_start), (3, false, 14));
    r.log.advance_start(plan.log_start);
    let gone = r.log.detach(plan.delete);
    unlink(&**r.files.disk(), &r.folder(), &gone).unwrap();
    assert_eq!(r.log_files(), ["00000000000000000014-0.log"]);
    let c = r.checkpoint();
    r.reopen(Some(&c));
    assert_eq!((r.log.log_start(), r.log.end()), (14, 14));
    assert_eq!(r.append(1, 0).base_offset, 14);
}

#[test]
fn what_retention_leaves_is_there_to_the_last_batch() {
    let mut r = Rig::new();
    for i in 0..23 {
        r.append(1 + i % 5, i as i64);
    }
    let (all, size) = (r.bases(), r.log.size() as i64);
    for keep in [size, size - 100, 5_003, 2_777, 1] {
        let plan = r.log.plan_retention(0, -1, keep, i64::MAX);
        r.log.advance_start(plan.log_start);
        let gone = r.log.detach(plan.delete);
        assert_eq!(gone.len(), plan.delete);
        unlink(&**r.files.disk(), &r.folder(), &gone).unwrap();
        assert!(r.log.size() as i64 >= keep.min(size), "{} bytes are left of {keep}", r.log.size());
        let left = r.bases();
        assert_eq!((left.first(), all.ends_with(&left)), (Some(&r.log.log_start()), true), "{left:?}");
        let c = r.checkpoint();
        r.reopen(Some(&c));
        assert_eq!(r.bases(), left, "after a restart");
        r.upkeep();
    }
    assert!(r.bases().len() < 6, "only the active segment is left");
}

#[test]
fn a_roll_that_is_asked_for_happens_also_when_the_next_file_is_there() {
    let mut r = Rig::new();
    // More than half a segment: the next file was made with it.
    r.append(6, 0);
    assert!(r.log_files().contains(&"next.log".to_string()), "{:?}", r.log_files());
    assert!(!r.log.wants_upkeep());
    r.log.request_roll();
    assert!(r.log.wants_upkeep());
    // Only an append clears what a failed one left; until then there is nothing to be done again and again.
    r.log.has_debris = true;
    assert!(r.log.plan_upkeep(true).is_none());
    r.log.has_debris = false;
    r.upkeep();
    assert_eq!(r.log.plan_retention(1_000_000, 1000, -1, i64::MAX).delete, 1);
}

#[test]
fn files_close_when_idle_but_never_unsynced_and_open_again() {
    let mut r = Rig::new();
    for i in 0..10 {
        r.append(2, i);
    }
    let active = r.log.active.clone().unwrap();
    assert!(active.is_dirty());
    assert_eq!(r.bases().len(), 10);
    let open = r.files.open_files();
    assert!(open >= 4, "{open}");
    r.files.sweep();
    assert_eq!(r.files.open_files(), open, "all were used");
    r.files.sweep();
    assert_eq!(r.files.open_files(), 1, "all but the one with unsynced bytes");
    r.sync();
    r.files.sweep();
    r.files.sweep();
    assert_eq!(r.files.open_files(), 0);
    assert_eq!(r.bases().len(), 10);
    r.append(2, 0);
    assert_eq!(r.bases().len(), 11);
}

#[test]
fn the_cache_stays_near_its_limit() {
    let mut r = Rig::new();
    r.files = FileCache::new(r.files.disk().clone(), 3);
    r.log = Log::empty(r.files.clone(), r.temp.path().join("other"), CONFIG, 0);
    r.upkeep();
    for i in 0..60 {
        r.append(2, i);
        r.sync();
    }
    assert_eq!(r.bases().len(), 60);
    assert!(r.files.open_files() <= 5, "{}", r.files.open_files());
}

#[test]
fn a_clock_that_was_wrong_spoils_no_later_record() {
    const DAY: i64 = 86_400_000;
    let mut r = Rig::new();
    let right = r.now_ms;
    r.now_ms += 3_650 * DAY;
    r.append(1, 0);
    let wrong = r.now_ms;
    r.now_ms = right;
    r.append(1, 1);
    r.append(1, 2);
    assert_eq!(r.batches(0), [(0, wrong), (1, right + 1), (2, right + 2)]);
    assert_eq!(r.log.reader().read().segments.len(), 2, "the first has no age yet");
    r.sync();
    let c = r.checkpoint();
    r.reopen(Some(&c));
    r.append(1, 3);
    assert_eq!(r.batches(3), [(3, right + 3)], "nor after a restart");
}

/// The index of an old segment did not fit on the disk, so an upkeep has the segment in hand when retention wants it.
#[test]
fn retention_leaves_what_an_upkeep_is_at() {
    let mut r = Rig::new();
    // Where the first segment's index should be nothing can be written.
    std::fs::create_dir(r.folder().join("00000000000000000000-0.index")).unwrap();
    for i in 0..7 {
        r.append(2, i);
    }
    r.checkpoint();
    let upkeep = r.log.plan_upkeep(false).expect("the index is tried again");
    r.log.advance_start(6);
    assert!(r.log.detach(1).is_empty(), "its files would go while they are sealed");
    r.log.finish_upkeep(upkeep.run()).unwrap();
    assert_eq!(r.log.detach(1).len(), 1);
}

#[test]
fn an_index_that_did_not_fit_is_written_once_there_is_room() {
    let mut r = Rig::new();
    let index = r.folder().join("00000000000000000000-0.index");
    std::fs::create_dir(&index).unwrap();
    for i in 0..4 {
        r.append(2, i);
    }
    std::fs::remove_dir(&index).unwrap();
    r.checkpoint();
    r.upkeep();
    let seal = crate::segment::index::last(&crate::RealDisk, &index).unwrap();
    assert_eq!(seal.map(|s| s.offset), Some(6), "without it the next start reads the whole segment");
}

#[test]
fn nothing_of_a_deleted_segment_stays() {
    let mut r = Rig::new();
    for i in 0..7 {
        let offset = r.append(2, i).base_offset;
        let last_stable = offset + 2;
        r.log.note_aborted(AbortedTxn {
            producer_id: 1,
            first_offset: offset,
            last_offset: offset,
            last_stable,
        });
    }
    let of = |r: &Rig, base: i64| -> Vec<String> {
        let all = crate::RealDisk.list(&r.folder()).unwrap();
        all.into_iter().filter(|n| n.starts_with(&format!("{base:020}-"))).collect()
    };
    assert_eq!(of(&r, 6).len(), 4, "data, index, producers, aborted transactions: {:?}", of(&r, 6));
    r.log.advance_start(12);
    let gone = r.log.detach(2);
    unlink(&**r.files.disk(), &r.folder(), &gone).unwrap();
    assert_eq!((of(&r, 0).len(), of(&r, 6).len()), (0, 0), "{:?} {:?}", of(&r, 0), of(&r, 6));
}

/// What is being sealed seems closed and complete.
#[test]
fn retention_waits_for_what_is_being_sealed() {
    let mut r = Rig::new();
    while !r.try_append(2, 0).unwrap().rolled {
        r.upkeep();
    }
    let upkeep = r.log.plan_upkeep(false).expect("a segment was closed");
    assert_eq!(r.log.plan_retention(1_000_000, 1000, -1, i64::MAX).delete, 0);
    r.log.finish_upkeep(upkeep.run()).unwrap();
    assert_eq!(r.log.plan_retention(1_000_000, 1000, -1, i64::MAX).delete, 1);
}

/// A log with one batch, appended just now.
fn aging(segment_ms: i64) -> Rig {
    let mut rig = Rig::new();
    rig.log.set_config(LogConfig { segment_ms, ..CONFIG });
    rig.append(1, 0);
    rig
}

#[test]
fn the_append_that_finds_a_segment_too_old_begins_the_next() {
    let mut short = aging(100);
    for _ in 0..3 {
        short.now_ms += 100;
        assert!(short.append(1, 0).rolled);
    }

    let mut long = aging(60_000);
    assert!(!long.log.check_age(long.now_ms + 29_999, None));
    assert!(long.log.check_age(long.now_ms + 30_000, None));
    long.upkeep();
    long.now_ms += 60_000;
    assert!(!long.log.check_age(long.now_ms, Some(i64::MAX)), "segment.ms waits for an append");
    assert!(long.append(1, 0).rolled);
}

#[test]
fn a_segment_that_took_a_late_append_is_closed_without_another() {
    let mut rig = aging(60_000);
    rig.now_ms += 60_000;
    assert!(!rig.append(1, 0).rolled, "the next file is missing");

    assert!(rig.log.check_age(rig.now_ms, None));
    rig.upkeep();
    assert_eq!(rig.reader().active_base(), Some(2));
}

#[test]
fn the_compaction_lag_closes_a_quiet_segment_also_after_a_restart() {
    let mut rig = aging(i64::MAX);
    let checkpoint = rig.checkpoint();
    rig.reopen(Some(&checkpoint));

    assert!(!rig.log.check_age(rig.now_ms + 500, Some(500)));
    assert!(rig.log.check_age(rig.now_ms + 501, Some(500)));
    rig.upkeep();
    assert_eq!(rig.reader().active_base(), Some(1));
    assert!(!rig.log.check_age(rig.now_ms + 10_000, Some(500)), "an empty segment has no age");
}

#[test]
fn the_index_of_a_trickle_stays_small_in_memory_and_knows_all_times() {
    let mut rig = Rig::new();
    rig.log.set_config(LogConfig { segment_bytes: 1 << 30, ..CONFIG });
    let mut times = Vec::new();

    // For two hours, ten batches a minute. Each minute has a checkpoint, and a read of what is new, as by a table.
    for _ in 0..120 {
        let first_new = times.len();
        for _ in 0..10 {
            rig.now_ms += 6_000;
            rig.append(1, 0);
            times.push(rig.now_ms);
        }
        rig.checkpoint();
        rig.files.sweep();

        let entries = rig.log.active.as_ref().unwrap().state.read().entries_in_memory();
        assert!(entries <= 50, "{entries} entries after {} batches", times.len());
        rig.reader().append_ms_of(first_new as i64).unwrap();
    }

    // Beyond 1,024 entries, two batches share one.
    for (offset, appended_ms) in times.iter().enumerate().take(1_024) {
        assert_eq!(rig.reader().append_ms_of(offset as i64).unwrap(), Some(*appended_ms));
    }
    assert_eq!(rig.truncate(500), 500);
    assert_eq!(rig.batches(0), Vec::from_iter((0..500).zip(times)));
}
