//! What comes again after an abort: a copy of its marker, or a batch with a sequence of the aborted transaction.

use crate::clients::{Stable, create, leader, read};
use crate::coordinators::Txn;
use crate::rig::{Rig, eventually};
use lipno_tests::harness::router::Router;
use protocol::ErrorCode;
use protocol::message::k27_write_txn_markers::WriteTxnMarkersRequest;
use protocol::message::k27_write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};

/// An abort as the first coordinator of a new cluster sends it.
fn abort(r: &mut Router, txn: &Txn, topic: &str, (send_number, leader_epoch): (i64, i32)) -> ErrorCode {
    let marker = WritableTxnMarker {
        producer_id: txn.producer_id,
        producer_epoch: txn.producer_epoch,
        topics: vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![0] }],
        send_number,
        leader_epochs: vec![leader_epoch],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    let answer = r.insist(&leader(topic), |c| c.ask(&request)).unwrap();
    ErrorCode(answer.markers[0].topics[0].partitions[0].error_code)
}

/// One of the three topics is led by the coordinator's broker, whose markers take another way.
#[test]
fn a_late_copy_of_an_abort_does_not_end_the_next_transaction() {
    let rig = Rig::three(&["lake.mode=off"]);
    let mut r = rig.router();
    let txn = Txn::begin(&mut r, "id", false);
    for (topic, on) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
        create(&mut r, topic, &on, &[]);
        txn.add(&mut r, topic);
        txn.end(&mut r, false);
        txn.send(&mut r, topic, 0);
        assert_eq!(abort(&mut r, &txn, topic, (1, 0)), ErrorCode::NOT_LEADER_OR_FOLLOWER, "{topic}");
        assert_eq!(abort(&mut r, &txn, topic, (i64::MAX, 1)), ErrorCode::NOT_LEADER_OR_FOLLOWER, "{topic}");
        txn.end(&mut r, true);
        eventually(topic, || read(&mut r, topic).values, |found| *found == Stable::of(0..1).values);
        assert_eq!(abort(&mut r, &txn, topic, (i64::MAX, 0)), ErrorCode::NONE, "only the number was wrong");
    }
}

/// Java aborts on this answer only if it has the log start.
#[test]
fn a_sequence_from_before_an_abort_is_refused_with_the_log_start() {
    let mut rig = Rig::planned(1, &["lake.mode=off"]);
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[1], &[]);
    let txn = Txn::begin(&mut r, "id", false);
    txn.send(&mut r, "t", 0);
    txn.end(&mut r, false);
    txn.add(&mut r, "t");
    let request = txn.first_batch("t", 1);
    let answer = r.insist(&leader("t"), |c| c.ask_version(&request, 11)).unwrap();
    let p = &answer.responses[0].partition_responses[0];
    assert_eq!((ErrorCode(p.error_code), p.log_start_offset), (ErrorCode::UNKNOWN_PRODUCER_ID, 0));
}
