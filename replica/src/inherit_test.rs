//! A replica that begins at its leader's log start knows the producers whose batches lie before it.

use crate::rig_test::{Cluster, ID, batch};
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, Codec};
use rules::partition::{Ack, Refuse};
use rules::producer::SequenceError;

fn numbered(sequence: i32) -> Bytes {
    batch(BatchBuilder::new(Codec::None).producer(9, 0, sequence), "n")
}

/// The batches 0 and 1 were at the offsets 1 and 2, and are deleted. Broker 3 was away meanwhile, and is back.
fn trimmed() -> Cluster {
    let mut c = Cluster::new();
    c.fence(3);
    c.produce(1, &numbered(0));
    c.produce(1, &numbered(1));
    c.settle();
    assert_eq!(c.at(1).delete_records(3), Some(3));
    c.settle();
    c.unfence(3);
    c
}

/// Has broker 3 lead.
#[track_caller]
fn third_knows_the_producer(c: &mut Cluster) {
    for n in [1, 2] {
        c.fence(n);
    }
    for n in [1, 2] {
        c.unfence(n);
    }
    c.settle();
    assert_eq!(c.image.partition(ID).unwrap().leader.0, 3);
    let end = c.at(3).ends().log_end;
    let (repeated, early) = (c.produce(3, &numbered(1)), c.produce(3, &numbered(3)));
    c.converges_at(end);
    assert_eq!(*repeated.lock(), Some(Ack::Stored { base_offset: 2 }));
    let refusal = Refuse::Sequence(SequenceError::OutOfOrder { found: 3, expected: 2 });
    assert_eq!(*early.lock(), Some(Ack::Refused(refusal)));
}

#[test]
fn a_batch_that_was_deleted_is_not_stored_again_by_a_replica_that_never_had_it() {
    let mut c = trimmed();
    c.converges_at(3);
    third_knows_the_producer(&mut c);
}

#[test]
fn inherited_producers_outlast_a_kill_at_any_step() {
    for steps in 0..8 {
        let mut c = trimmed();
        c.put(1, "b");
        c.disk(1);
        for _ in 0..steps {
            c.fetch(3, 1);
            c.disk(3);
        }
        c.start(3);
        c.converges_at(4);
        third_knows_the_producer(&mut c);
    }
}

#[test]
fn inherited_producers_outlast_a_cut() {
    for keeps_a_batch in [false, true] {
        let mut c = trimmed();
        if keeps_a_batch {
            c.put(1, "b");
        }
        c.settle();
        let end = c.at(3).ends().log_end;
        c.produce(1, &numbered(2));
        c.catch_up(3, 1);
        c.checkpoint(3);
        c.fence(1);
        c.unfence(1);
        c.put(2, "c");
        c.converges_at(end + 1);
        c.start(3);
        c.converges_at(end + 1);
        third_knows_the_producer(&mut c);
    }
}

#[test]
fn a_leader_of_an_earlier_release_sends_no_producers_and_is_followed() {
    let mut c = trimmed();
    let mut response = c.ask(3, 1).unwrap();
    let answer = &mut response.responses[0].partitions[0];
    assert_eq!(answer.error_code, ErrorCode::OFFSET_OUT_OF_RANGE.0);
    answer.records = None;
    c.deliver(3, 1, &response);
    c.converges_at(3);
    assert_eq!((c.at(1).producers().len(), c.at(3).producers().len()), (1, 0));
}
