//! Tests of a transactional id's transitions: both generations, repeats, delays, epochs that run out.

use super::*;

const TV1: i16 = 0;
const TV2: i16 = MOVES_EPOCH;
const A: fn() -> Vec<Part> = || vec![("a".into(), 0)];

fn write(n: Result<Next, ErrorCode>) -> Txn {
    match n {
        Ok(Next::Write(t)) => t,
        other => panic!("{other:?}"),
    }
}

/// A producer that has just begun: id 7, epoch 0.
fn begun() -> Txn {
    write(Txn::new(7, 60_000, 0).init(60_000, None, None, 1))
}

fn ongoing(client_version: i16) -> Txn {
    write(begun().add((7, 0), &A(), client_version, 5))
}

#[test]
fn the_old_flow() {
    let t = begun();
    assert_eq!((t.identity(), t.state, t.start_ms), ((7, 0), TxnState::Empty, -1));
    assert_eq!(t.end((7, 0), true, TV1, None, 2), Err(ErrorCode::INVALID_TXN_STATE), "commit without begin");
    let t = ongoing(TV1);
    assert_eq!((t.state, t.start_ms, t.partitions.len()), (TxnState::Ongoing, 5, 1));
    assert_eq!(t.add((7, 0), &A(), TV1, 6), Ok(Next::Same));
    assert_eq!(t.add((8, 0), &A(), TV1, 6), Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    assert_eq!(t.add((7, 1), &A(), TV1, 6), Err(ErrorCode::PRODUCER_FENCED));
    let b = ("b".to_string(), 1);
    assert_eq!(
        t.verify((7, 0), &[A().remove(0), b]).unwrap(),
        [ErrorCode::NONE, ErrorCode::TRANSACTION_ABORTABLE]
    );
    let prepared = write(t.end((7, 0), true, TV1, None, 9));
    assert_eq!((prepared.state, prepared.epoch), (TxnState::PrepareCommit, 0), "the epoch stays");
    assert_eq!(prepared.end((7, 0), true, TV1, None, 9), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    assert_eq!(prepared.end((7, 0), false, TV1, None, 9), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(prepared.add((7, 0), &A(), TV1, 9), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    assert_eq!(prepared.init(1, None, None, 9), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    let done = prepared.completed(10);
    assert_eq!((done.state, done.partitions.len()), (TxnState::CompleteCommit, 0));
    assert_eq!(done.end((7, 0), true, TV1, None, 11), Ok(Next::Same), "a repeat");
    assert_eq!(done.end((7, 0), false, TV1, None, 11), Err(ErrorCode::INVALID_TXN_STATE));
    let again = write(done.add((7, 0), &[("b".into(), 0)], TV1, 20));
    assert_eq!((again.start_ms, again.partitions.len()), (20, 1));
}

#[test]
fn a_delayed_end_never_touches_a_later_transaction() {
    let done = write(ongoing(TV2).end((7, 0), true, TV2, None, 9)).completed(10);
    assert_eq!(done.identity(), (7, 1), "every end moves the epoch");
    assert_eq!(done.end((7, 0), true, TV2, None, 11), Ok(Next::Same), "a repeat of that end");
    assert_eq!(done.end((7, 0), false, TV2, None, 11), Err(ErrorCode::INVALID_TXN_STATE));
    let next = write(done.add((7, 1), &A(), TV2, 12));
    for is_commit in [true, false] {
        assert_eq!(next.end((7, 0), is_commit, TV2, None, 13), Err(ErrorCode::PRODUCER_FENCED));
    }
    wrong::set(Some(Rule::DelayedEndAccepted), None);
    let ended = next.end((7, 0), false, TV2, None, 13);
    wrong::set(None, None);
    assert!(matches!(ended, Ok(Next::Write(_))), "nothing but this rule keeps it off: {ended:?}");
    assert_eq!(next.add((7, 0), &A(), TV2, 13), Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn an_end_that_is_repeated_with_epochs_that_move() {
    let prepared = write(ongoing(TV2).end((7, 0), false, TV2, None, 9));
    assert_eq!((prepared.state, prepared.identity_after()), (TxnState::PrepareAbort, (7, 1)));
    assert_eq!(prepared.end((7, 0), false, TV2, None, 9), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    assert_eq!(prepared.end((7, 0), true, TV2, None, 9), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(prepared.end((7, 1), false, TV2, None, 9), Err(ErrorCode::PRODUCER_FENCED));
    let done = prepared.completed(10);
    // The next transaction may be aborted before anything was added; it cannot be committed.
    assert_eq!(done.end((7, 1), true, TV2, None, 11), Err(ErrorCode::INVALID_TXN_STATE));
    let empty = write(done.end((7, 1), false, TV2, None, 11));
    assert_eq!((empty.state, empty.epoch, empty.partitions.len()), (TxnState::PrepareAbort, 2, 0));
    let fresh = begun();
    assert_eq!(fresh.end((7, 0), true, TV2, None, 3), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(write(fresh.end((7, 0), false, TV2, None, 3)).epoch, 1);
    assert_eq!(fresh.end((7, -1), false, TV2, None, 3), Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn epochs_that_run_out_change_the_producer_id() {
    let mut t = ongoing(TV2);
    t.epoch = EPOCH_LAST;
    assert_eq!(t.end((7, EPOCH_LAST), true, TV2, None, 9), Ok(Next::NeedsId));
    let prepared = write(t.end((7, EPOCH_LAST), true, TV2, Some(8), 9));
    assert_eq!((prepared.identity(), prepared.identity_after()), ((7, i16::MAX), (8, 0)));
    let done = prepared.completed(10);
    assert_eq!((done.identity(), done.previous_producer_id, done.next_producer_id), ((8, 0), 7, -1));
    assert_eq!(done.end((7, EPOCH_LAST), true, TV2, None, 11), Ok(Next::Same), "its answer was lost");
    assert_eq!(done.end((7, 5), true, TV2, None, 11), Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    // By InitProducerId, too.
    let mut t = begun();
    t.epoch = EPOCH_LAST;
    assert_eq!(t.init(1, None, None, 9), Ok(Next::NeedsId));
    let fresh = write(t.init(1, Some((7, EPOCH_LAST)), Some(9), 9));
    assert_eq!((fresh.identity(), fresh.previous_producer_id), ((9, 0), 7));
    let repeated = write(fresh.init(1, Some((7, EPOCH_LAST)), None, 10));
    assert_eq!(repeated.identity(), (9, 0), "the bump's answer was lost");
}

/// A time-out took the last epoch: a client that had it could never end a transaction, since no marker is newer.
#[test]
fn the_epoch_behind_the_last_is_nobodys() {
    let mut last = ongoing(TV2);
    last.epoch = EPOCH_LAST;
    let fenced = last.fence(9).unwrap().completed(10);
    assert_eq!(fenced.identity(), (7, i16::MAX));
    let abort = |t: &Txn, fresh| t.end((7, EPOCH_LAST), false, TV2, fresh, 11);
    assert_eq!(abort(&fenced, None), Ok(Next::NeedsId));
    let fresh = write(abort(&fenced, Some(8)));
    assert_eq!((fresh.identity_after(), fresh.state), ((8, 0), TxnState::CompleteAbort));
    assert_eq!(abort(&fresh, None), Ok(Next::Same), "its answer was lost");
    let init = |t: &Txn, fresh| t.init(1, Some((7, EPOCH_LAST)), fresh, 11);
    assert_eq!(init(&fenced, None), Ok(Next::NeedsId));
    let fresh = write(init(&fenced, Some(9)));
    assert_eq!(fresh.identity(), (9, 0));
    assert_eq!(write(init(&fresh, None)).identity(), (9, 0), "its answer was lost");
}

#[test]
fn a_new_producer_fences_the_old_one() {
    let t = ongoing(TV1);
    assert_eq!(t.init(1, None, None, 9), Ok(Next::AbortFirst));
    let fenced = t.fence(9).unwrap();
    assert_eq!((fenced.state, fenced.epoch), (TxnState::PrepareAbort, 1));
    let done = fenced.completed(10);
    assert_eq!(done.end((7, 0), true, TV1, None, 11), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(write(done.init(1, None, None, 11)).epoch, 2);
    assert_eq!(begun().fence(1), None);
    let mut last = ongoing(TV1);
    last.epoch = EPOCH_LAST;
    let done = last.fence(9).unwrap().completed(10);
    assert_eq!((done.epoch, done.init(1, None, None, 11)), (i16::MAX, Ok(Next::NeedsId)));
}

#[test]
fn a_producer_that_knows_itself_bumps_its_epoch() {
    let t = begun();
    let bumped = write(t.init(1, Some((7, 0)), None, 9));
    assert_eq!((bumped.epoch, bumped.last_epoch), (1, 0));
    assert_eq!(write(bumped.init(1, Some((7, 0)), None, 9)).epoch, 1, "a repeat");
    let twice = write(bumped.init(1, Some((7, 1)), None, 9));
    assert_eq!(twice.epoch, 2);
    assert_eq!(twice.init(1, Some((7, 0)), None, 9), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(twice.init(1, Some((6, 2)), None, 9), Err(ErrorCode::PRODUCER_FENCED));
    let open = write(twice.add((7, 2), &A(), TV2, 10));
    assert_eq!(open.init(1, Some((7, 0)), None, 11), Err(ErrorCode::PRODUCER_FENCED), "not its to end");
    assert_eq!(open.init(1, Some((7, 2)), None, 11), Ok(Next::AbortFirst));
    assert!(TxnState::ALL.iter().all(|s| TxnState::of_id(s.id()) == Some(*s)));
}

/// An end that left the epoch as it was is not repeated with the epoch before it: who has that one was fenced.
#[test]
fn a_fenced_producer_never_gets_its_successors_epoch() {
    // The first producer, epoch 0, was idle when one with an older client took its id over.
    let second = write(begun().init(60_000, None, None, 9));
    assert_eq!(second.identity(), (7, 1));
    for is_commit in [true, false] {
        let open = write(second.add((7, 1), &A(), TV1, 10));
        let done = write(open.end((7, 1), is_commit, TV1, None, 11)).completed(12);
        assert_eq!(done.identity(), (7, 1));
        assert_eq!(done.end((7, 0), is_commit, TV2, None, 13), Err(ErrorCode::PRODUCER_FENCED));
    }
}

/// The same across a change of the producer id.
#[test]
fn a_fenced_producer_never_gets_its_successors_id() {
    let mut last = begun();
    last.epoch = EPOCH_LAST;
    let second = write(last.init(60_000, None, Some(9), 9));
    assert_eq!((second.identity(), second.previous_producer_id), ((9, 0), 7));
    let open = write(second.add((9, 0), &A(), TV1, 10));
    let done = write(open.end((9, 0), false, TV1, None, 11)).completed(12);
    let late = done.end((7, EPOCH_LAST), false, TV2, None, 13);
    assert_eq!(late, Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
}

/// Kafka Streams gives up on INVALID_TXN_STATE, and goes on after PRODUCER_FENCED (KAFKA-20785).
#[test]
fn a_commit_that_comes_after_the_time_out_is_fenced() {
    let aborted = ongoing(TV2).fence(9).unwrap().completed(10);
    assert_eq!(aborted.end((7, 0), true, TV2, None, 11), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(aborted.end((7, 0), false, TV2, None, 11), Ok(Next::Same), "an abort has what it wants");
}
