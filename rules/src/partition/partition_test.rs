//! The partition machine: which ends move when, who is answered when, what is refused.

use super::*;
use protocol::records::{BatchBuilder, Codec, NewRecord};

fn batch(seq: i32) -> BatchHeader {
    let mut b = BatchBuilder::new(Codec::None).producer(1, 0, seq);
    b.push(NewRecord::default());
    BatchHeader::read(&b.finish().unwrap()).unwrap()
}

fn machine(caching: bool) -> PartitionMachine<u32, u32> {
    PartitionMachine::new(0, caching, 0, 0, Producers::default())
}

fn released(m: &mut PartitionMachine<u32, u32>) -> Vec<(u32, Ack)> {
    let mut out = Vec::new();
    m.released(|t, a| out.push((t, a)));
    out
}

#[test]
fn acks_wait_for_the_durable_end() {
    let mut m = machine(false);
    let h = batch(0);
    assert_eq!(m.plan(&h, Origin::CLIENT), Ok(Plan::Append));
    assert!(!m.commit(&h, 0, 1, 0), "readers see nothing yet");
    m.wait_for_ack(1, Until::Readable, Ack::Stored { base_offset: 0 }, 7);
    assert!(released(&mut m).is_empty());
    assert_eq!(m.plan(&h, Origin::CLIENT), Ok(Plan::Duplicate { base_offset: 0, end_offset: 1 }));
    let target = m.ack_target(&Plan::Duplicate { base_offset: 0, end_offset: 1 }, 0);
    assert!(!m.is_settled(target, Until::Readable));
    assert!(m.on_durable(1));
    assert_eq!(released(&mut m), [(7, Ack::Stored { base_offset: 0 })]);
    assert!(!m.on_durable(1), "nothing new");
}

#[test]
fn write_caching_moves_with_the_log_end_and_never_back() {
    let mut m = machine(true);
    assert!(m.commit(&batch(0), 0, 1, 0));
    m.set_write_caching(false);
    assert_eq!(m.ends().high_watermark, 1, "stands until the durable end passes it");
    assert!(!m.commit(&batch(1), 1, 2, 0));
    assert!(m.on_durable(2));
}

#[test]
fn between_a_batch_and_its_sync_only_the_log_end_moves() {
    let mut m = machine(false);
    m.commit(&batch(0), 0, 3, 0);
    m.on_durable(3);
    let before = Ends { log_start: 0, log_end: 3, durable_end: 3, high_watermark: 3, last_stable: 3 };
    assert_eq!(m.ends(), before);
    m.commit(&batch(1), 3, 8, 0);
    assert_eq!(m.ends(), Ends { log_end: 8, ..before });
    assert!(!m.is_settled(4, Until::Readable) && m.is_settled(3, Until::Readable));
    // A sync that began before the batch, and one that is heard of late.
    assert!(!m.on_durable(3) && !m.on_durable(2));
    assert_eq!(m.ends(), Ends { log_end: 8, ..before });
    assert!(m.on_durable(5));
    assert_eq!(m.ends(), Ends { log_end: 8, durable_end: 5, high_watermark: 5, last_stable: 5, ..before });
}

#[test]
fn an_open_transaction_holds_only_readers_of_committed_records_back() {
    let mut m = machine(false);
    m.commit(&batch(0), 0, 4, 0);
    m.commit(&BatchHeader { attributes: 0x10, producer_id: 2, ..batch(0) }, 4, 6, 0);
    m.commit(&batch(1), 6, 9, 0);
    assert!(m.on_durable(9), "other readers see more");
    assert_eq!((m.ends().high_watermark, m.ends().last_stable), (9, 4));
    let opened: PartitionMachine<u32, u32> = PartitionMachine::new(0, false, 0, 9, m.producers.clone());
    assert_eq!((opened.ends().high_watermark, opened.ends().last_stable), (9, 4), "after a restart");
}

#[test]
fn waiters_leave_in_offset_order() {
    let mut m = machine(false);
    for (target, token) in [(3, 3), (1, 1), (2, 2)] {
        m.wait_for_ack(target, Until::Readable, Ack::Stored { base_offset: 0 }, token);
    }
    for i in 0..3 {
        m.commit(&batch(i), i.into(), i64::from(i) + 1, 0);
    }
    m.on_durable(2);
    assert_eq!(released(&mut m).iter().map(|(t, _)| *t).collect::<Vec<_>>(), [1, 2]);
    let mut lost = Vec::new();
    m.go_offline(|t, a| lost.push((t, a)));
    assert_eq!(lost, [(3, Ack::Lost)]);
    assert_eq!(m.plan(&batch(9), Origin::CLIENT), Err(Refuse::Offline));
}

/// A transaction's marker: once its coordinator has gone on, nobody would write it again.
#[test]
fn some_answers_wait_for_the_disk_though_readers_do_not() {
    let mut m = machine(true);
    m.commit(&batch(0), 0, 1, 0);
    assert!(m.is_settled(1, Until::Readable) && !m.is_settled(1, Until::Durable));
    m.wait_for_ack(1, Until::Durable, Ack::Stored { base_offset: 0 }, 5);
    assert!(released(&mut m).is_empty());
    m.on_durable(1);
    assert_eq!(released(&mut m), [(5, Ack::Stored { base_offset: 0 })]);
}

#[test]
fn a_transaction_is_decided_when_its_marker_is_durable() {
    let stable_before = |rule| {
        let mut m = machine(false);
        let txn = BatchHeader { attributes: 0x10, ..batch(0) };
        m.commit(&txn, 0, 1, 0);
        m.on_durable(1);
        wrong::set(rule, None);
        let marker = protocol::records::Marker { is_commit: true, coordinator_epoch: 0 };
        let of = MarkerOf {
            producer_id: txn.producer_id,
            producer_epoch: 0,
            marker,
            moves_epoch: false,
            sent: None,
        };
        m.commit_marker(&BatchHeader { attributes: 0x30, ..batch(0) }, &of, 1, 0);
        wrong::set(None, None);
        let before = m.ends().last_stable;
        m.on_durable(2);
        (before, m.ends().last_stable)
    };
    assert_eq!(stable_before(None), (0, 2));
    assert_eq!(stable_before(Some(Rule::StableBeforeMarkerDurable)), (1, 2), "nothing else holds it back");
}

#[test]
fn what_was_deleted_holds_no_reader_back() {
    let mut m = machine(true);
    let txn = BatchHeader { attributes: 0x10, ..batch(0) };
    m.commit(&txn, 0, 1, 0);
    m.commit(&batch(1), 1, 2, 0);
    assert_eq!(m.ends().last_stable, 0);
    assert!(m.set_log_start(1));
    assert_eq!(m.ends().last_stable, 1, "never below the log start");
    assert!(!m.set_log_start(0));
    assert_eq!(m.ends().log_start, 1, "it never goes back");
}

#[test]
fn a_batch_behind_one_that_could_not_be_written_waits_for_it() {
    let mut m = machine(false);
    assert_eq!(m.plan(&batch(0), Origin::CLIENT), Ok(Plan::Append));
    m.not_appended(&batch(0), 0);
    assert_eq!(m.plan(&batch(1), Origin::CLIENT), Err(Refuse::BehindRefused));
    assert_eq!(m.plan(&batch(0), Origin::CLIENT), Ok(Plan::Append));
    m.commit(&batch(0), 0, 1, 0);
    assert_eq!(m.plan(&batch(1), Origin::CLIENT), Ok(Plan::Append));
    // One that is known has its own sequence to go by.
    m.not_appended(&batch(1), 0);
    assert_eq!(m.plan(&batch(1), Origin::CLIENT), Ok(Plan::Append));
}

#[test]
fn a_refusal_excuses_only_the_batch_right_behind_it_and_that_once() {
    let mut m = machine(false);
    let gap = |found| Err(Refuse::Sequence(SequenceError::OutOfOrder { found, expected: 1 }));
    m.commit(&batch(0), 0, 1, 0);
    assert_eq!(m.plan(&batch(2), Origin::CLIENT), gap(2));
    m.not_appended(&batch(1), 0);
    assert_eq!(m.plan(&batch(3), Origin::CLIENT), gap(3));
    let newer = BatchHeader { producer_epoch: 1, ..batch(2) };
    assert!(matches!(m.plan(&newer, Origin::CLIENT), Err(Refuse::Sequence(_))));
    for sequence in 2..5 {
        assert_eq!(m.plan(&batch(sequence), Origin::CLIENT), Err(Refuse::BehindRefused));
        m.not_appended(&batch(sequence), 0);
    }
    assert_eq!(m.plan(&batch(2), Origin::CLIENT), gap(2), "its producer gave up on the batch before");
    m.expire(59_999, i64::MAX);
    assert_eq!(m.plan(&batch(5), Origin::CLIENT), Err(Refuse::BehindRefused));
    m.expire(60_000, i64::MAX);
    assert_eq!(m.plan(&batch(5), Origin::CLIENT), gap(5));
}

#[test]
fn no_batch_overtakes_a_refused_one_whose_producer_is_not_remembered() {
    let mut m = machine(false);
    m.commit(&batch(0), 0, 1, 0);
    m.not_appended(&batch(1), 0);
    m.on_cut(0, Producers::default());
    assert_eq!(m.plan(&batch(2), Origin::CLIENT), Err(Refuse::BehindRefused));

    let mut m = machine(false);
    m.verifications.crowded_max = Some(0);
    m.not_appended(&batch(0), 0);
    assert_eq!(m.plan(&batch(1), Origin::CLIENT), Err(Refuse::BehindRefused));
    assert_eq!(m.plan(&batch(0), Origin::CLIENT), Ok(Plan::Append));
    m.not_appended(&batch(1), 50_000);
    m.expire(60_000, i64::MAX);
    assert_eq!(m.plan(&batch(1), Origin::CLIENT), Ok(Plan::Append));
}

#[test]
fn a_batch_behind_one_that_was_refused_waits_for_it() {
    let mut m = machine(false);
    let txn = |seq| BatchHeader { attributes: 0x10, ..batch(seq) };
    assert_eq!(m.verify(&txn(0), Origin::CLIENT, 0), Verify::Ask(1));
    m.verified(1, 1, Err(ErrorCode::NOT_ENOUGH_REPLICAS), 0);
    assert_eq!(m.plan(&txn(0), Origin::CLIENT), Err(Refuse::Unverified(ErrorCode::NOT_ENOUGH_REPLICAS)));
    m.forget_verdict(1, 0);
    assert_eq!(m.verify(&txn(1), Origin::CLIENT, 0), Verify::Ask(2));
    m.verified(1, 2, Ok(()), 0);
    let early = SequenceError::OutOfOrder { found: 1, expected: 0 };
    assert_eq!(m.plan(&txn(1), Origin::CLIENT), Err(Refuse::Sequence(early)));
    assert_eq!(m.plan(&txn(0), Origin::CLIENT), Ok(Plan::Append));
    m.commit(&txn(0), 0, 1, 0);
    assert_eq!(m.plan(&txn(1), Origin::CLIENT), Ok(Plan::Append));
}

#[test]
fn epochs_are_fenced_both_ways() {
    let mut m = machine(false);
    m.follow(View::alone(5), 0, |_, _| {});
    assert_eq!(m.check_epoch(4), Err(Refuse::FencedEpoch { asked: 4, current: 5 }));
    assert_eq!(m.check_epoch(6), Err(Refuse::UnknownEpoch { asked: 6, current: 5 }));
    assert_eq!((m.check_epoch(5), m.check_epoch(-1)), (Ok(()), Ok(())));
    m.follow(View::alone(4), 0, |_, _| {});
    assert_eq!(m.leader_epoch(), 5, "it never goes back");
}

fn txn(seq: i32) -> BatchHeader {
    BatchHeader { attributes: 0x10, ..batch(seq) }
}

/// Ends the transaction of producer 1 with a marker at `offset`.
fn end(m: &mut PartitionMachine<u32, u32>, offset: i64) {
    let marker = protocol::records::Marker { is_commit: true, coordinator_epoch: 0 };
    let of = MarkerOf { producer_id: 1, producer_epoch: 0, marker, moves_epoch: false, sent: None };
    assert_eq!(m.plan_marker(&of), Ok(()));
    m.commit_marker(&BatchHeader { attributes: 0x30, ..batch(0) }, &of, offset, 0);
}

#[test]
fn a_transaction_is_open_until_its_marker_itself_is_durable() {
    let mut m = machine(false);
    m.commit(&txn(0), 0, 3, 0);
    end(&mut m, 3);
    m.on_durable(3);
    assert_eq!((m.ends().high_watermark, m.ends().last_stable), (3, 0), "all but the marker");
    m.on_durable(4);
    assert_eq!(m.ends().last_stable, 4);
}

#[test]
fn each_transaction_needs_a_permission_of_its_own_and_a_repeat_none() {
    let mut m = machine(false);
    let unverified = Err(Refuse::Unverified(ErrorCode::NOT_ENOUGH_REPLICAS));
    assert_eq!(m.plan(&txn(0), Origin::CLIENT), unverified);
    assert_eq!(m.verify(&txn(0), Origin::CLIENT, 0), Verify::Ask(1));
    m.verified(1, 1, Ok(()), 0);
    assert_eq!(m.plan(&txn(0), Origin::CLIENT), Ok(Plan::Append));
    m.commit(&txn(0), 0, 1, 0);
    assert_eq!(m.verify(&txn(1), Origin::CLIENT, 0), Verify::Go, "it is open");
    end(&mut m, 1);
    assert_eq!(m.verify(&txn(0), Origin::CLIENT, 0), Verify::Go, "a repeat begins nothing");
    assert_eq!(m.plan(&txn(0), Origin::CLIENT), Ok(Plan::Duplicate { base_offset: 0, end_offset: 1 }));
    assert_eq!(m.plan(&txn(1), Origin::CLIENT), unverified);
    assert_eq!(m.verify(&txn(1), Origin::CLIENT, 0), Verify::Ask(2));
    // Its marker came first: the answer speaks of a transaction that is over.
    m.verified(1, 2, Ok(()), 0);
    end(&mut m, 2);
    assert_eq!(m.plan(&txn(1), Origin::CLIENT), unverified);
}

#[test]
fn the_silent_are_forgotten_producers_and_permissions_alike() {
    let mut m = machine(false);
    m.commit(&batch(0), 0, 1, 0);
    let other = BatchHeader { producer_id: 2, ..txn(0) };
    assert_eq!(m.verify(&other, Origin::CLIENT, 0), Verify::Ask(1));
    m.verified(2, 1, Ok(()), 0);
    m.expire(59_999, 60_000);
    assert_eq!((m.producers.len(), m.plan(&other, Origin::CLIENT)), (1, Ok(Plan::Append)));
    m.expire(60_000, 60_000);
    assert!(m.producers.is_empty() && m.plan(&other, Origin::CLIENT).is_err());
}

#[test]
fn a_dir_that_failed_takes_no_marker_and_answers_all_who_wait() {
    let mut m = machine(true);
    m.commit(&batch(0), 0, 1, 0);
    for (until, token) in [(Until::Readable, 1), (Until::Readable, 2), (Until::Durable, 3)] {
        m.wait_for_ack(2, until, Ack::Stored { base_offset: 1 }, token);
    }
    let mut lost = Vec::new();
    m.go_offline(|t, a| lost.push((t, a)));
    assert_eq!(lost, [(1, Ack::Lost), (2, Ack::Lost), (3, Ack::Lost)], "in the order of their requests");
    let marker = protocol::records::Marker { is_commit: true, coordinator_epoch: 0 };
    let of = MarkerOf { producer_id: 1, producer_epoch: 0, marker, moves_epoch: false, sent: None };
    assert_eq!(m.plan_marker(&of), Err(Refuse::Offline));
}

#[test]
fn who_becomes_the_only_replica_during_a_cut_shows_what_is_left_after_it() {
    let mut m: PartitionMachine<u32, u32> = PartitionMachine::new(0, false, 0, 7, Producers::default());
    m.on_open(2);
    m.set_repairing(true);
    m.follow(View::alone(1), 0, |_, _| {});
    assert_eq!(m.ends().high_watermark, 2);
    m.on_cut(4, Producers::default());
    m.set_repairing(false);
    m.review(0);
    assert_eq!(m.ends().high_watermark, 4);
}
