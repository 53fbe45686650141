//! Tests of the producer machine: sequences, transactions and markers, what a checkpoint keeps.

use super::*;
use protocol::records::{BatchBuilder, Codec, NewRecord};

fn batch(id: i64, epoch: i16, seq: i32, n: i32) -> BatchHeader {
    let mut b = BatchBuilder::new(Codec::None).producer(id, epoch, seq);
    for _ in 0..n {
        b.push(NewRecord::default());
    }
    BatchHeader::read(&b.finish().unwrap()).unwrap()
}

#[test]
fn kafkas_sequence_rules() {
    let mut p = Producers::default();
    let first = batch(1, 0, 100, 3);
    assert_eq!(p.check(&first, Origin::CLIENT), Ok(Verdict::New), "unknown producers start anywhere");
    p.record(&first, 50, 0);
    let dup = Remembered { first_sequence: 100, last_sequence: 102, base_offset: 50, end_offset: 53 };
    assert_eq!(p.check(&first, Origin::CLIENT), Ok(Verdict::Duplicate(dup)));
    assert_eq!(p.check(&batch(1, 0, 103, 1), Origin::CLIENT), Ok(Verdict::New));
    assert_eq!(
        p.check(&batch(1, 0, 104, 1), Origin::CLIENT),
        Err(SequenceError::OutOfOrder { found: 104, expected: 103 })
    );
    assert_eq!(
        p.check(&batch(1, 0, 100, 2), Origin::CLIENT),
        Err(SequenceError::OutOfOrder { found: 100, expected: 103 }),
        "same start, other length: not a repeat"
    );
    assert_eq!(p.check(&batch(1, 1, 0, 1), Origin::CLIENT), Ok(Verdict::New));
    assert_eq!(
        p.check(&batch(1, 1, 5, 1), Origin::CLIENT),
        Err(SequenceError::OutOfOrder { found: 5, expected: 0 })
    );
    p.record(&batch(1, 1, 0, 1), 53, 0);
    assert_eq!(p.check(&first, Origin::CLIENT), Err(SequenceError::OldEpoch { found: 0, current: 1 }));
}

#[test]
fn five_are_remembered_and_sequences_wrap() {
    let mut p = Producers::default();
    for i in 0..7 {
        p.record(&batch(1, 0, i, 1), i64::from(i), 0);
    }
    assert!(matches!(p.check(&batch(1, 0, 1, 1), Origin::CLIENT), Err(SequenceError::OutOfOrder { .. })));
    assert!(matches!(p.check(&batch(1, 0, 2, 1), Origin::CLIENT), Ok(Verdict::Duplicate(_))));
    p.record(&batch(2, 0, i32::MAX, 1), 9, 0);
    assert_eq!(p.check(&batch(2, 0, 0, 1), Origin::CLIENT), Ok(Verdict::New));
}

#[test]
fn producers_are_bounded() {
    let mut p = Producers::default();
    for i in 0..PRODUCERS_MAX as i64 {
        p.record(&batch(i, 0, 0, 1), i, i % 2 * PRODUCER_IDLE_MS);
    }
    let one_more = batch(-1 + (1 << 40), 0, 0, 1);
    assert_eq!(p.check(&one_more, Origin::CLIENT), Err(SequenceError::TooMany(PRODUCERS_MAX)));
    assert_eq!(p.check(&batch(5, 0, 1, 1), Origin::CLIENT), Ok(Verdict::New), "those that are known go on");
    p.expire(PRODUCER_IDLE_MS, i64::MAX);
    assert_eq!((p.len(), p.check(&one_more, Origin::CLIENT)), (PRODUCERS_MAX / 2, Ok(Verdict::New)));
}

#[test]
fn state_survives_a_checkpoint_and_expires() {
    let mut p = Producers::default();
    for i in 0..9 {
        p.record(&batch(i % 3, 2, i as i32, 1), i, 5);
    }
    assert_eq!(Producers::decode(&p.encode(&Aborted::default()), 5), Some((p.clone(), Aborted::default())));
    let whole = p.encode(&Aborted::default());
    assert!(Producers::decode(&whole[..whole.len() - 1], 5).is_none());
    let (mut later, _) = Producers::decode(&whole, 50).unwrap();
    later.record(&batch(1, 2, 10, 1), 9, 60);
    later.expire(150, 100);
    assert_eq!(later.len(), 1, "silent since the start, whatever the clock said before it");
    p.expire(104, 100);
    assert_eq!(p.len(), 3);
}

fn txn_batch(id: i64, epoch: i16, seq: i32) -> BatchHeader {
    BatchHeader { attributes: 0x10, ..batch(id, epoch, seq, 1) }
}

fn marker(id: i64, epoch: i16, is_commit: bool, coordinator_epoch: i32) -> (BatchHeader, Marker) {
    let marker = Marker { is_commit, coordinator_epoch };
    (BatchHeader::read(&marker.batch(id, epoch, 0).unwrap()).unwrap(), marker)
}

fn marker_of(id: i64, epoch: i16, coordinator_epoch: i32, moves_epoch: bool) -> MarkerOf {
    let marker = Marker { is_commit: true, coordinator_epoch };
    MarkerOf { producer_id: id, producer_epoch: epoch, marker, moves_epoch, sent: None }
}

#[test]
fn a_transaction_is_open_from_its_first_batch_to_its_marker() {
    let mut p = Producers::default();
    p.record(&txn_batch(1, 0, 0), 10, 0);
    p.record(&txn_batch(2, 0, 0), 11, 0);
    p.record(&txn_batch(1, 0, 1), 12, 0);
    assert_eq!((p.first_open(), p.is_open(1, 0), p.is_open(1, 1)), (Some(10), true, false));
    let (h, m) = marker(1, 0, true, 3);
    let ended = p.end(&h, m, 13, 0).unwrap();
    assert_eq!(ended, Ended { first_offset: 10, last_offset: 13, aborted: None });
    assert_eq!(p.first_open(), Some(11));
    let (h, m) = marker(2, 1, false, 3);
    p.record(&txn_batch(3, 0, 0), 14, 0);
    let ended = p.end(&h, m, 15, 0).unwrap();
    let aborted = AbortedTxn { producer_id: 2, first_offset: 11, last_offset: 15, last_stable: 14 };
    assert_eq!(ended.aborted, Some(aborted));
    assert_eq!(p.end(&h, m, 16, 0), None, "there is nothing left to end");
    assert_eq!(p.first_open(), Some(14));
    // The marker moved the epoch: its sequences begin anew, the old epoch is fenced.
    assert!(matches!(p.check(&txn_batch(2, 0, 1), Origin::CLIENT), Err(SequenceError::OldEpoch { .. })));
    assert!(matches!(p.check(&txn_batch(2, 1, 1), Origin::CLIENT), Err(SequenceError::OutOfOrder { .. })));
    assert_eq!(p.check(&txn_batch(2, 1, 0), Origin::CLIENT), Ok(Verdict::New));
    // The other's epoch stayed: so do its sequences.
    assert_eq!(p.check(&txn_batch(1, 0, 2), Origin::CLIENT), Ok(Verdict::New));
}

#[test]
fn batches_outside_an_open_transaction_are_refused() {
    let mut p = Producers::default();
    p.record(&txn_batch(1, 0, 0), 10, 0);
    assert_eq!(p.check(&batch(1, 0, 1, 1), Origin::CLIENT), Err(SequenceError::OutsideTransaction(1)));
    let first = txn_batch(9, 4, 7);
    assert_eq!(p.check(&first, Origin::CLIENT), Ok(Verdict::New), "its state may have expired");
    assert_eq!(
        p.check(&first, Origin::Client { moves_epoch: true }),
        Err(SequenceError::OutOfOrder { found: 7, expected: 0 })
    );
    assert_eq!(p.check(&txn_batch(9, 4, 0), Origin::Client { moves_epoch: true }), Ok(Verdict::New));
    let mut offsets = txn_batch(1, 0, 0);
    offsets.base_sequence = -1;
    assert_eq!(p.check(&offsets, Origin::Coordinator), Ok(Verdict::New));
    p.record(&offsets, 11, 0);
    assert_eq!(p.check(&txn_batch(1, 0, 1), Origin::CLIENT), Ok(Verdict::New), "sequences stay as they were");
}

#[test]
fn markers_are_fenced() {
    let mut p = Producers::default();
    assert_eq!(p.check_marker(&marker_of(1, 0, 0, true)), Ok(()), "an unknown producer's");
    p.record(&txn_batch(1, 5, 0), 10, 0);
    assert!(matches!(p.check_marker(&marker_of(1, 4, 0, false)), Err(SequenceError::OldEpoch { .. })));
    assert_eq!(p.check_marker(&marker_of(1, 5, 0, false)), Ok(()));
    assert_eq!(
        p.check_marker(&marker_of(1, 5, 0, true)),
        Err(SequenceError::MarkerEpoch { found: 5, current: 5 }),
        "a delayed marker of the transaction before must not end this one"
    );
    wrong::set(Some(Rule::MarkerEpochEqual), None);
    let ends_it = p.check_marker(&marker_of(1, 5, 0, true));
    wrong::set(None, None);
    assert_eq!(ends_it, Ok(()), "nothing but this rule keeps it off");
    assert_eq!(p.check_marker(&marker_of(1, 6, 0, true)), Ok(()));
    let (h, m) = marker(1, 6, true, 8);
    p.end(&h, m, 11, 0);
    assert_eq!(p.check_marker(&marker_of(1, 6, 8, true)), Ok(()), "the same marker again");
    assert_eq!(
        p.check_marker(&marker_of(1, 6, 7, true)),
        Err(SequenceError::OldCoordinator { found: 7, current: 8 })
    );
}

#[test]
fn open_transactions_survive_a_checkpoint_and_never_expire() {
    let mut p = Producers::default();
    p.record(&txn_batch(1, 0, 0), 10, 0);
    p.record(&txn_batch(2, 0, 0), 11, 0);
    let (h, m) = marker(1, 1, false, 3);
    let aborted = p.end(&h, m, 12, 0).unwrap().aborted.unwrap();
    let aborted = Aborted { saved: 3, unsaved: vec![aborted] };
    let whole = p.encode(&aborted);
    let (mut back, known) = Producers::decode(&whole, 0).unwrap();
    assert_eq!((&back, &known), (&p, &aborted));
    for n in 1..whole.len() {
        let cut = Producers::decode(&whole[..n], 0);
        assert!(cut.is_none_or(|(c, _)| c.len() < p.len()), "cut at {n}");
    }
    back.expire(1_000, 10);
    assert_eq!((back.len(), back.first_open()), (1, Some(11)));
    assert_eq!(back.views().map(|v| (v.producer_id, v.txn_start)).collect::<Vec<_>>(), [(2, 11)]);
}

#[test]
fn what_is_shown_of_a_producer() {
    let mut p = Producers::default();
    let newest = |max_timestamp, h| BatchHeader { max_timestamp, ..h };
    p.record(&newest(700, batch(1, 3, 5, 4)), 50, 0);
    let (id, epoch) = (1, 3);
    let view = |last_sequence, last_timestamp, coordinator_epoch, txn_start| ProducerView {
        producer_id: id,
        epoch,
        last_sequence,
        last_timestamp,
        coordinator_epoch,
        txn_start,
    };
    assert_eq!(p.views().collect::<Vec<_>>(), [view(8, 700, -1, -1)]);
    assert_eq!(p.last_offsets(), [(1, 53)].into());
    p.record(&newest(710, txn_batch(1, 3, 9)), 54, 0);
    assert_eq!(p.views().collect::<Vec<_>>(), [view(9, 710, -1, 54)]);
    let (h, m) = marker(1, 3, true, 6);
    p.end(&newest(720, h), m, 55, 0);
    let (back, _) = Producers::decode(&p.encode(&Aborted::default()), 0).unwrap();
    assert_eq!(back.views().collect::<Vec<_>>(), [view(9, 720, 6, -1)]);
}

#[test]
fn a_producer_is_heard_from_with_its_marker_and_forgotten_early_only_among_too_many() {
    let mut p = Producers::default();
    p.record(&txn_batch(1, 0, 0), 0, 0);
    let (h, m) = marker(1, 0, true, 0);
    p.end(&h, m, 1, 90);
    p.expire(189, 100);
    assert_eq!(p.len(), 1);
    p.expire(90 + PRODUCER_IDLE_MS, i64::MAX);
    assert_eq!(p.len(), 1, "there is room");
    p.expire(190, 100);
    assert!(p.is_empty());
}

/// What a data dir from before transactions has in its checkpoint.
#[test]
fn the_state_from_before_transactions_is_read() {
    let mut old = Vec::new();
    for id in [7i64, 8] {
        old.extend(id.to_be_bytes());
        old.extend([0, 2, 1]);
        old.extend([0, 0, 0, 5, 0, 0, 0, 6]);
        old.extend([40i64, 42].into_iter().flat_map(i64::to_be_bytes));
    }
    let (p, aborted) = Producers::decode(&old, 0).unwrap();
    assert_eq!((p.len(), aborted, p.first_open()), (2, Aborted::default(), None));
    let repeat = Remembered { first_sequence: 5, last_sequence: 6, base_offset: 40, end_offset: 42 };
    assert_eq!(p.check(&batch(8, 2, 5, 2), Origin::CLIENT), Ok(Verdict::Duplicate(repeat)));
    assert_eq!(p.check(&batch(8, 2, 7, 1), Origin::CLIENT), Ok(Verdict::New));
}

#[test]
fn the_state_before_an_offset_knows_repeats_below_it_and_expects_what_lies_above() {
    let mut p = Producers::default();
    for i in 0..7 {
        p.record(&batch(1, 0, i, 1), i64::from(i), 0);
    }
    let check = |start, sequence| p.before(start).check(&batch(1, 0, sequence, 1), Origin::CLIENT);
    assert!(matches!(check(4, 3), Ok(Verdict::Duplicate(Remembered { base_offset: 3, .. }))));
    assert_eq!(check(4, 4), Ok(Verdict::New));
    assert_eq!(check(4, 5), Err(SequenceError::OutOfOrder { found: 5, expected: 4 }));
    assert_eq!(check(2, 2), Ok(Verdict::New), "all five that are remembered lie above it");
    assert_eq!(check(2, 3), Err(SequenceError::OutOfOrder { found: 3, expected: 2 }));
}

#[test]
fn a_batch_before_an_abort_marker_has_no_repeat_also_after_a_checkpoint() {
    let of = |sequence, records| {
        let h = batch(1, 0, sequence, records);
        // The bit of a transaction's batch.
        BatchHeader { attributes: h.attributes | 0x10, ..h }
    };
    let ended = |is_commit| {
        let mut p = Producers::default();
        p.record(&of(7, 1), 0, 0);
        p.record(&of(8, 2), 1, 0);
        p.end(&of(-1, 1), Marker { is_commit, coordinator_epoch: 0 }, 3, 0);
        Producers::decode(&p.encode(&Aborted::default()), 0).unwrap().0
    };
    assert!(matches!(ended(true).check(&of(8, 2), Origin::CLIENT), Ok(Verdict::Duplicate(_))));
    let p = ended(false);
    for (sequence, records) in [(7, 1), (8, 2), (8, 5), (9, 1)] {
        assert_eq!(
            p.check(&of(sequence, records), Origin::CLIENT),
            Err(SequenceError::BeforeAbort(sequence))
        );
    }
    assert_eq!(p.check(&of(10, 1), Origin::CLIENT), Ok(Verdict::New));
    assert_eq!(
        p.check(&of(11, 1), Origin::CLIENT),
        Err(SequenceError::OutOfOrder { found: 11, expected: 10 })
    );
    assert_eq!(
        p.before(0).check(&of(7, 1), Origin::CLIENT),
        Ok(Verdict::New),
        "a copy that begins before them"
    );
}
