//! Truncation by generation: what is cut never comes back, what is kept is served as before.

use super::*;
use crate::cuts::FILE;
use crate::disk::Slice;
use crate::read::ReadPlan;
use crate::rig::Rig;

/// 14 batches of two records, three to a segment, an epoch for every four.
fn rig() -> Rig {
    let mut r = Rig::new();
    for i in 0..14 {
        r.epoch = i / 4;
        r.append(2, 100 + i64::from(i));
    }
    r
}

fn evens(to: i64) -> Vec<i64> {
    (0..to / 2).map(|i| i * 2).collect()
}

#[test]
fn every_cut_gives_the_prefix_and_survives_a_restart() {
    for to in 0..30 {
        let mut r = rig();
        let before = r.checkpoint();
        let end = r.truncate(to);
        assert_eq!(end, (to / 2 * 2).min(28), "whole batches only");
        assert_eq!(r.log.end(), end);
        assert_eq!(r.bases(), evens(end), "cut at {to}");
        assert_eq!(r.producers, evens(end).iter().map(|b| *b as u8).collect::<Vec<_>>());
        assert!(r.log.last_epoch().is_none_or(|e| i64::from(e) * 8 < end.max(1)));
        // The record of the longer log, as after a crash.
        r.reopen(Some(&before));
        assert_eq!((r.log.end(), r.bases()), (end, evens(end)), "cut at {to}, restarted");
        assert_eq!(r.producers, evens(end).iter().map(|b| *b as u8).collect::<Vec<_>>());
        r.upkeep();
        r.epoch = 9;
        assert_eq!(r.append(3, 500).base_offset, end);
        let after = r.checkpoint();
        let report = r.reopen(Some(&after));
        assert_eq!(report.scanned_bytes, 0, "cut at {to}: {report:?}");
        assert_eq!(r.bases(), [evens(end), vec![end]].concat());
        assert!(r.log_files().iter().all(|n| !n.ends_with(".deleted")));
    }
}

#[test]
fn damage_fails_a_cut_only_if_it_lies_above_the_log_start() {
    use std::os::unix::fs::FileExt;
    for log_start in [0, 2] {
        let mut r = Rig::new();
        for i in 0..3 {
            r.append(2, i);
        }
        r.log.advance_start(log_start);
        let file = std::fs::File::options().write(true).open(r.folder().join(&r.log_files()[0])).unwrap();
        file.write_all_at(b"damage", 100).unwrap();
        let mut replayed = Vec::new();
        let done = r.log.plan_truncation(4).unwrap().unwrap().run(&mut |step| match step {
            Replay::Batch(h, _) => replayed.push(Some(h.base_offset)),
            Replay::Skipped => replayed.push(None),
            _ => {}
        });
        let wanted = if log_start == 0 { (false, vec![]) } else { (true, vec![None, Some(2)]) };
        assert_eq!((done.is_ok(), replayed), wanted);
    }
}

/// Skipping the damage here would forget its producers in silence. An offline log is copied from the leader, with them.
#[test]
fn a_start_after_a_cut_past_damage_has_the_saved_producers_or_is_offline() {
    use std::os::unix::fs::FileExt;
    let mut r = Rig::new();
    for i in 0..3 {
        r.append(2, i);
    }
    r.log.advance_start(2);
    let longer = r.checkpoint();

    let file = std::fs::File::options().write(true).open(r.folder().join(&r.log_files()[0])).unwrap();
    file.write_all_at(b"damage", 100).unwrap();
    assert_eq!(r.truncate(4), 4);

    let found = r.try_reopen(Some(&longer));
    assert!(matches!(found, Err(LogError::Offline(_))), "{found:?}");

    r.log.note_base_producers(Bytes::from_static(&[0, 2]));
    r.upkeep();
    r.reopen(Some(&longer));
    assert_eq!(r.producers, [0, 2]);
    assert_eq!(r.log.end(), 4);
}

#[test]
fn cuts_upon_cuts() {
    let mut r = rig();
    r.truncate(21);
    for i in 0..4 {
        r.append(1, i);
    }
    r.truncate(23);
    r.append(1, 0);
    r.truncate(9);
    r.append(1, 0);
    r.truncate(20);
    let c = r.checkpoint();
    let want = [evens(8), vec![8]].concat();
    assert_eq!((r.log.end(), r.bases()), (9, want.clone()));
    for from in [None, Some(&c)] {
        r.reopen(from);
        assert_eq!((r.log.generation(), r.log.end(), r.bases()), (3, 9, want.clone()));
    }
}

#[test]
fn slices_stay_and_stale_plans_are_refused() {
    let mut r = rig();
    let reader = r.reader();
    let plan = ReadPlan {
        generation: reader.generation(),
        from: 18,
        bound: r.log.end(),
        max_bytes: 10_000,
        whole_first: true,
    };
    let taken = reader.read(&plan).unwrap();
    let bytes = |s: &Slice| s.for_writev(0).to_vec();
    let before = bytes(&taken);
    assert!(!before.is_empty());
    r.truncate(19);
    r.epoch = 9;
    r.append(5, 0);
    assert_eq!(bytes(&taken), before, "a published byte is never rewritten");
    assert!(matches!(reader.read(&plan), Err(LogError::Stale)));
    let now = ReadPlan { generation: reader.generation(), bound: r.log.end(), ..plan };
    let slice = reader.read(&now).unwrap();
    assert_ne!(bytes(&slice), before);
    assert_eq!(reader.batch_at(20, 99).unwrap().unwrap().header.base_offset, 18);
}

#[test]
fn look_ups_by_time_see_only_what_is_left() {
    let mut r = rig();
    r.truncate(15);
    let reader = r.reader();
    let at = |t| reader.batch_by_time(t, 0, 99).unwrap().map(|b| b.header.base_offset);
    assert_eq!((at(106), at(107), at(113)), (Some(12), None, None));
    assert_eq!(reader.batch_of_max_timestamp(0, 99).unwrap().unwrap().header.base_offset, 12);
    r.append(1, 108);
    assert_eq!(at(107), Some(14));
}

#[test]
fn a_damaged_cuts_file_is_never_an_empty_one() {
    let mut r = rig();
    r.truncate(15);
    let c = r.checkpoint();
    let path = r.folder().join(FILE);
    let mut raw = std::fs::read(&path).unwrap();
    raw[9] ^= 1;
    std::fs::write(&path, raw).unwrap();
    let found = r.try_reopen(Some(&c));
    assert!(matches!(found, Err(LogError::Offline(_))), "{found:?}");
}

#[test]
fn nothing_is_taken_while_a_truncation_runs() {
    let mut r = rig();
    let plan = r.log.plan_truncation(10).unwrap().unwrap();
    assert!(matches!(r.try_append(1, 0), Err(LogError::NotReady)));
    assert!(r.log.capture().is_none() && r.log.plan_upkeep(true).is_none());
    // The disk refused before anything changed: the log goes on as it was.
    drop(plan);
    r.log.finish_truncation(Err(LogError::Full)).unwrap_err();
    assert_eq!(r.append(1, 0).base_offset, 28);
}

#[test]
fn what_producers_did_in_deleted_segments_is_not_forgotten() {
    let mut r = rig();
    let all = r.producers.clone();
    r.log.advance_start(12);
    let gone = r.log.detach(2);
    crate::log::unlink(&crate::RealDisk, &r.folder(), &gone).unwrap();
    assert_eq!(r.truncate(19), 18);
    assert_eq!(r.producers, all[..9]);
}

#[test]
fn a_crash_after_a_cut_to_the_start_keeps_the_producers_of_deleted_segments() {
    for has_segment in [true, false] {
        let mut r = rig();
        let all = r.producers.clone();
        r.log.advance_start(12);
        let gone = r.log.detach(2);
        let before = r.checkpoint();
        crate::log::unlink(&crate::RealDisk, &r.folder(), &gone).unwrap();
        assert_eq!(r.truncate(12), 12);
        if !has_segment {
            std::fs::remove_file(log_path(&r.folder(), 12, 1)).unwrap();
        }
        r.reopen(Some(&before));
        assert_eq!(r.producers, all[..6]);
    }
}

/// A start that replays the cut file must not guess them. The next cut would save that guess over a part of the index.
#[test]
fn a_cut_file_keeps_its_append_times() {
    let mut r = Rig::new();
    for n in 0..3 {
        r.now_ms += 5_000;
        r.append(2, n);
    }
    let longer = r.checkpoint();
    r.truncate(4);
    let times = r.batches(0);

    r.reopen(Some(&longer));
    assert_eq!(r.batches(0), times);

    r.upkeep();
    r.append(2, 9);
    r.upkeep();
    r.truncate(4);
    let shorter = r.checkpoint();
    r.reopen(Some(&shorter));
    assert_eq!(r.batches(0), times);
}

#[test]
fn only_what_follows_the_checkpoint_is_read() {
    for (to, read) in [(29, vec![28]), (28, vec![]), (26, vec![24])] {
        let mut r = rig();
        let record = r.checkpoint();
        r.append(1, 0);
        r.append(1, 0);
        let (mut state, mut batches) = (Vec::new(), Vec::new());
        let plan = r.log.plan_truncation(to).unwrap().unwrap().knowing(Ok(Some(record)));
        let done = plan.run(&mut |r| match r {
            Replay::From(saved) => state = saved.iter().map(|base| i64::from(*base)).collect(),
            Replay::BeforeCompacted(_) | Replay::Skipped => {}
            Replay::Batch(h, _) => batches.push(h.base_offset),
        });
        r.log.finish_truncation(done).unwrap();
        assert_eq!(batches, read);
        assert_eq!([state, batches].concat(), r.bases());
    }
}

/// Any thread that opens a file may close idle ones, and a cut is idle while it waits for its syncs.
#[test]
fn the_index_of_the_cut_file_stays_in_memory_until_the_cut_is_finished() {
    let mut r = rig();
    let done = r.log.plan_truncation(21).unwrap().unwrap().run(&mut |_| {});
    let cut = r.log.list.read().segments.iter().rfind(|s| s.base < 21).unwrap().clone();
    r.files.sweep();
    r.files.sweep();
    assert!(cut.state.read().is_loaded());
    assert_eq!(r.log.finish_truncation(done).unwrap(), 20);
    r.files.sweep();
    r.files.sweep();
    assert!(!cut.state.read().is_loaded());
    assert_eq!(r.bases(), evens(20));
}

fn aborted_at(n: i64) -> crate::AbortedTxn {
    crate::AbortedTxn { producer_id: 1, first_offset: n, last_offset: n, last_stable: n + 1 }
}

/// The first start replays the batches below the cut. It saves the producer state at the cut, so the second one does not.
#[test]
fn two_starts_with_the_record_of_the_longer_log_keep_what_was_aborted_below_the_cut() {
    for to in 1..14 {
        let mut r = Rig::new();
        for n in 0..14 {
            r.append(1, n);
            r.log.note_aborted(aborted_at(n));
        }
        let before = r.checkpoint();
        let kept: Vec<_> = (0..r.truncate(to)).map(aborted_at).collect();
        for replayed in [&kept[..], &[]] {
            r.reopen(Some(&before));
            r.log.replay_aborted(replayed).unwrap();
            assert_eq!(r.reader().aborted(0, to).unwrap(), kept, "cut at {to}, {} replayed", replayed.len());
        }
    }
}

/// A replay of compacted batches can find a transaction that compaction has taken out of the file.
#[test]
fn a_replay_below_the_cut_only_adds_behind_what_the_file_has() {
    let [a, b, c] = [0, 1, 2].map(aborted_at);
    let mut r = Rig::new();
    (0..2).for_each(|n| assert_eq!(r.append(1, n).base_offset, n));
    r.log.note_aborted(b);
    (2..4).for_each(|n| assert_eq!(r.append(1, n).base_offset, n));
    let before = r.checkpoint();
    r.truncate(3);
    r.reopen(Some(&before));
    r.log.replay_aborted(&[a, b, c]).unwrap();
    assert_eq!((r.reader().aborted(0, 3).unwrap(), r.log.unsaved_aborted()), (vec![b, c], vec![c]));
}
