//! A follower's log: copied batches lie as on the leader, and nothing of a former life comes back after a reset.

use super::*;
use crate::rig::{Rig, batch};
use protocol::records::Placement;

/// Batches of two records from offset `from` on, an epoch for every eight offsets.
fn of_leader(from: i64, count: i64) -> Vec<u8> {
    let one = |offset: i64| {
        let mut b = batch(2, offset).to_vec();
        let head = Placement::new(offset, BatchHeader::read(&b).unwrap().batch_length, offset as i32 / 8);
        b[..Placement::LEN].copy_from_slice(&head.0);
        b
    };
    (0..count).flat_map(|i| one(from + 2 * i)).collect()
}

fn copy(r: &mut Rig, bytes: &[u8]) -> Result<(), LogError> {
    let mut rest = Batches::check(bytes)?;
    while !rest.is_empty() {
        rest = r.log.append_run(rest, None, r.now_ms)?.rest;
        r.upkeep();
    }
    Ok(())
}

fn content(r: &Rig) -> Vec<u8> {
    r.bases().iter().flat_map(|at| r.reader().batch_at(*at, i64::MAX).unwrap().unwrap().bytes).collect()
}

fn reset(r: &mut Rig, to: i64, whole_from: i64) {
    let done = r.log.plan_reset(to, whole_from).unwrap().run();
    r.log.finish_reset(done).unwrap();
}

#[test]
fn batches_stay_unchanged_over_rolls_and_a_restart() {
    for each in [1, 2, 4, 12] {
        let mut r = Rig::new();
        for i in 0..12 / each {
            copy(&mut r, &of_leader(2 * i * each, each)).unwrap();
        }
        assert!(r.reader().active_base() > Some(0), "{each} at a time");
        for _ in 0..2 {
            assert_eq!(content(&r), of_leader(0, 12));
            assert_eq!((r.log.epoch_end(1), r.log.last_epoch()), (Some((1, 16)), Some(2)));
            r.reopen(None);
        }
    }
}

#[test]
fn only_whole_batches_in_order_are_taken() {
    let two = of_leader(0, 2);
    for len in 0..two.len() {
        assert_eq!(Batches::check(&two[..len]).unwrap().iter().count(), len / (two.len() / 2));
    }
    let mut rotten = two.clone();
    rotten[100] ^= 1;
    assert!(Batches::check(&rotten).is_err());
    assert!(Batches::check(&[two, of_leader(6, 1)].concat()).is_err(), "a gap");
    let mut r = Rig::new();
    copy(&mut r, &of_leader(0, 5)).unwrap();
    for wrong in [of_leader(8, 2), of_leader(9, 1), of_leader(12, 1), filler(10, 0, 0).to_vec()] {
        assert!(matches!(copy(&mut r, &wrong), Err(LogError::OutOfRange { .. })));
    }
    assert_eq!(content(&r), of_leader(0, 5));
}

#[test]
fn a_gap_of_compaction_is_taken_from_where_the_log_ends() {
    let mut r = Rig::new();
    copy(&mut r, &of_leader(0, 2)).unwrap();
    copy(&mut r, &[filler(2, 5, 0).to_vec(), of_leader(8, 1)].concat()).unwrap();
    r.reopen(None);
    assert_eq!((r.bases(), r.log.end()), (vec![0, 2, 4, 8], 10));
}

#[test]
fn a_reset_voids_the_checkpoint_of_the_former_life() {
    for to in [0, 6, 100] {
        let mut r = Rig::new();
        copy(&mut r, &of_leader(0, 12)).unwrap();
        r.log.advance_start(10);
        let former = r.checkpoint();
        reset(&mut r, to, 0);
        r.reopen(Some(&former));
        assert_eq!((r.log.log_start(), r.log.end(), r.log.last_epoch()), (0, 0, None));
        reset(&mut r, to, to + 2);
        let empty = r.checkpoint();
        r.upkeep();
        copy(&mut r, &of_leader(to, 2)).unwrap();
        for from in [&former, &empty] {
            r.reopen(Some(from));
            assert_eq!((r.log.log_start(), r.log.whole_from()), (to, to + 2));
            assert_eq!(content(&r), of_leader(to, 2));
        }
    }
}

#[test]
fn a_cut_at_the_first_segment_keeps_what_producers_did_before() {
    let mut r = Rig::new();
    for _ in 0..9 {
        r.append(2, 0);
    }
    r.log.advance_start(12);
    crate::log::unlink(&crate::RealDisk, &r.folder(), &r.log.detach(2)).unwrap();
    assert_eq!((r.truncate(12), r.producers), (12, vec![0, 2, 4, 6, 8, 10]));
}

#[test]
fn held_bytes_are_not_offered_to_the_journal() {
    let mut r = Rig::new();
    r.log.config.segment_bytes = 1 << 30;
    let all = of_leader(0, 2_000);
    let mut buffer = r.log.buffer(all.len()).unwrap();
    buffer.as_mut().copy_from_slice(&all);
    let bytes = Bytes::from_owner(buffer);
    let done = r.log.append_run(Batches::check(&bytes).unwrap(), Some((&bytes, Steps::ONE)), 0).unwrap();
    assert_eq!(r.log.tail(0).is_none(), done.is_held);
    r.sync();
    copy(&mut r, &of_leader(4_000, 1)).unwrap();
    assert!(r.log.tail(4_000).is_some());
}
