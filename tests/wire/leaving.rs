//! Clients that send with acks=0 and close at once: what reached the broker is stored.

use crate::requests;
use crate::server::Case;
use lipno_tests::client::{Client, encode, framed};
use lipno_tests::wait::until;
use protocol::message::k00_produce::ProduceResponse;
use protocol::message::k01_fetch::FetchRequest;

fn batch(partition: i32) -> Vec<u8> {
    framed(&encode(0, 9, 7, None, &requests::produce("t", partition, requests::batch(&[&[7; 700]]), 0)))
}

fn metadata() -> Vec<u8> {
    framed(&encode(3, 9, 7, None, &requests::metadata(&["t"], false)))
}

fn fetch(max_wait_ms: i32) -> Vec<u8> {
    framed(&encode(1, 12, 7, None, &FetchRequest { max_wait_ms, ..requests::fetch("t", 0) }))
}

/// The records in each partition of a new topic after a client sent `bytes` and closed.
fn stored(partitions: i32, bytes: &[u8]) -> Vec<i64> {
    let case = Case::new(&[]);
    let others = case.server.net.connections();
    let mut c = Client::connect(case.address());
    requests::make_topic(&mut c, "t", partitions);
    c.send(bytes);
    drop(c);
    until("the connection is gone", || case.server.net.connections() == others);
    let mut c = Client::connect(case.address());
    let end = |partition| {
        let a: ProduceResponse =
            c.call(0, 9, &requests::produce("t", partition, requests::batch(&[b"x"]), 1));
        a.responses[0].partition_responses[0].base_offset
    };
    let ends = (0..partitions).map(end).collect();
    drop(c);
    case.finish();
    ends
}

#[test]
fn batches_that_wait_for_a_first_segment_are_stored() {
    let bytes: Vec<u8> = (0..8).flat_map(batch).collect();
    assert_eq!(stored(8, &bytes), [1; 8]);
}

#[test]
fn batches_behind_a_parked_fetch_are_stored() {
    let half = batch(0)[..100].to_vec();
    assert_eq!(stored(1, &[fetch(600_000), batch(0), metadata(), batch(0), half].concat()), [2]);
}

#[test]
fn batches_behind_answers_that_cannot_leave_are_stored() {
    // More than is read ahead: a write fails before the end of the stream is seen.
    let behind = [metadata(), batch(0)].concat().repeat(100);
    assert_eq!(stored(1, &[fetch(2_000), behind].concat()), [100]);
}
