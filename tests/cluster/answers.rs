//! What one broker answers about a partition that it does not lead, stops leading or has just begun to lead, and what
//! followers delete.

use crate::clients::{batch, create, holds, leader, write};
use crate::rig::{ALL, Rig, eventually};
use bytes::Bytes;
use lipno_tests::client::{Client, by_topic, fetch_request, produce_request};
use protocol::ErrorCode;
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::message::k23_offset_for_leader_epoch::request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::message::k23_offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use rustix::process::Signal;
use std::ops::Range;

const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
const LONG_MS: i32 = 100_000;

/// A partition's error, the leader and epoch that the answer names, and the id and port of each address in it.
type Redirect = (ErrorCode, i32, i32, Vec<(i32, i32)>);

fn redirect_to(rig: &Rig, id: i32, epoch: i32) -> Redirect {
    (NOT_LEADER, id, epoch, vec![(id, rig[id].ports.kafka.port().into())])
}

fn of_produce(a: ProduceResponse) -> Redirect {
    let (p, addresses) = (&a.responses[0].partition_responses[0], a.node_endpoints.iter());
    let addresses = addresses.map(|e| (e.node_id, e.port)).collect();
    (ErrorCode(p.error_code), p.current_leader.leader_id, p.current_leader.leader_epoch, addresses)
}

fn of_fetch(a: FetchResponse) -> Redirect {
    let (p, addresses) = (&a.responses[0].partitions[0], a.node_endpoints.iter());
    let addresses = addresses.map(|e| (e.node_id, e.port)).collect();
    (ErrorCode(p.error_code), p.current_leader.leader_id, p.current_leader.leader_epoch, addresses)
}

/// A connection to one broker, once that knows the topic "t".
fn at(rig: &Rig, id: i32) -> Client {
    let mut c = Client::connect(rig[id].ports.kafka);
    eventually(
        "it knows t",
        || offset(&mut c, -2).err(),
        |e| *e != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    );
    c
}

fn produce(numbers: Range<i64>, timeout_ms: i32) -> ProduceRequest {
    let records = batch(BatchBuilder::new(Codec::None), numbers);
    produce_request(-1, timeout_ms, by_topic([("t".into(), 0, records)]))
}

fn submit_fetch(c: &mut Client, from: i64) {
    let mut q = fetch_request(LONG_MS, 1 << 20, by_topic([("t".into(), 0, from)]));
    q.topics[0].topic_id = c.metadata(Some(&["t"])).unwrap().topics[0].topic_id;
    c.submit_version(&q, 16).unwrap();
}

fn offset(c: &mut Client, timestamp: i64) -> Result<i64, ErrorCode> {
    let found = c.list_offsets(timestamp, 0, &by_topic([("t".into(), 0, ())]));
    found.map(|all| all[0].1[0].1).map_err(|e| e.code().unwrap())
}

fn end_of_first_epoch(c: &mut Client) -> (ErrorCode, i64) {
    let partitions =
        vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch: 0 }];
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions }];
    let a: OffsetForLeaderEpochResponse =
        c.call(23, 4, &OffsetForLeaderEpochRequest { replica_id: -1, topics });
    (ErrorCode(a.topics[0].partitions[0].error_code), a.topics[0].partitions[0].end_offset)
}

fn delete_below(c: &mut Client, offset: i64, timeout_ms: i32) -> (ErrorCode, i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let a: DeleteRecordsResponse = c.call(21, 2, &DeleteRecordsRequest { topics, timeout_ms });
    (ErrorCode(a.topics[0].partitions[0].error_code), a.topics[0].partitions[0].low_watermark)
}

#[test]
fn a_follower_and_a_broker_without_a_replica_name_the_leader() {
    let rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3], &[]);
    write(&mut r, "t", 0..10);
    for id in [1, 3] {
        let mut c = at(&rig, id);
        assert_eq!(of_produce(c.ask(&produce(10..11, LONG_MS)).unwrap()), redirect_to(&rig, 2, 0));
        submit_fetch(&mut c, 0);
        assert_eq!(of_fetch(c.receive::<FetchRequest>().unwrap()), redirect_to(&rig, 2, 0));
        assert_eq!(offset(&mut c, -1), Err(NOT_LEADER));
        assert_eq!(end_of_first_epoch(&mut c), (NOT_LEADER, -1));
        assert_eq!(delete_below(&mut c, 5, LONG_MS), (NOT_LEADER, -1));
    }
    holds(&mut r, "t", 10);
}

#[test]
fn a_hint_has_the_leaders_rack_and_also_answers_an_old_epoch() {
    let mut rig = Rig::three(&["broker.rack=here"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    rig.take(2).unwrap().terminate().unwrap();
    let mut c = at(&rig, 1);
    let hinted = || c.ask_version(&produce(10..11, LONG_MS), 10).unwrap();
    let hinted = eventually("3 leads", hinted, |a| of_produce(a.clone()) == redirect_to(&rig, 3, 1));
    assert_eq!(hinted.node_endpoints[0].rack, Some("here".into()));
    let older = c.ask_version(&produce(10..11, LONG_MS), 9).unwrap();
    assert_eq!(of_produce(older), (NOT_LEADER, -1, -1, vec![]));

    let mut q = fetch_request(0, 1 << 20, by_topic([("t".into(), 0, 0)]));
    q.topics[0].topic_id = c.metadata(Some(&["t"])).unwrap().topics[0].topic_id;
    q.topics[0].partitions[0].current_leader_epoch = 0;
    let fenced = (ErrorCode::FENCED_LEADER_EPOCH, 3, 1, redirect_to(&rig, 3, 1).3);
    for id in [1, 3] {
        let mut c = at(&rig, id);
        let hinted =
            eventually("a hint", || c.ask_version(&q, 16).unwrap(), |a| of_fetch(a.clone()) == fenced);
        assert_eq!(hinted.node_endpoints[0].rack, Some("here".into()));
        assert_eq!(of_fetch(c.ask_version(&q, 15).unwrap()), (fenced.0, -1, -1, vec![]));
    }
}

#[test]
fn who_waits_at_the_old_leader_is_sent_on_and_the_new_one_shows_no_earlier_end() {
    // The frozen follower stays in the ISR, and so holds the high watermark.
    let mut rig = Rig::three(&["broker.session.timeout.ms=120000", "replica.lag.time.max.ms=120000"]);
    let new = rig.controller().unwrap();
    let (old, frozen) = (new % 3 + 1, (new + 1) % 3 + 1);
    let mut r = rig.router();
    create(&mut r, "t", &[old, new, frozen], &[]);
    write(&mut r, "t", 0..10);
    rig.process(frozen).unwrap().signal(Signal::STOP).unwrap();

    let (mut producer, mut consumer) = (at(&rig, old), at(&rig, old));
    submit_fetch(&mut consumer, 10);
    assert_eq!(of_produce(producer.ask(&produce(10..11, 50)).unwrap()).0, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(delete_below(&mut producer, 1, 50), (ErrorCode::REQUEST_TIMED_OUT, 0));
    producer.submit(&produce(11..12, LONG_MS)).unwrap();
    let lag =
        |id| rig.metric(old, &format!(r#"lipno_follower_lag{{topic="t",partition="0",follower="{id}"}}"#));
    eventually("one follower has both", || [frozen, new].map(lag), |lags| *lags == [Some(2), Some(0)]);

    rig.take(old).unwrap().terminate().unwrap();
    assert_eq!(of_produce(producer.receive::<ProduceRequest>().unwrap()), redirect_to(&rig, new, 1));
    assert_eq!(of_fetch(consumer.receive::<FetchRequest>().unwrap()), redirect_to(&rig, new, 1));
    let mut c = at(&rig, new);
    let latest = eventually("it leads", || offset(&mut c, -1), |o| *o != Err(NOT_LEADER));
    assert_eq!(latest, Err(ErrorCode::OFFSET_NOT_AVAILABLE));
    assert_eq!(end_of_first_epoch(&mut c), (ErrorCode::NONE, 12));

    rig.process(frozen).unwrap().signal(Signal::CONT).unwrap();
    assert_eq!(eventually("it has caught up", || offset(&mut c, -1), Result::is_ok), Ok(12));
}

#[test]
fn a_leader_that_was_frozen_and_replaced_tells_no_old_end() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    let (mut old, mut new) = (at(&rig, 2), at(&rig, 3));
    rig.process(2).unwrap().signal(Signal::STOP).unwrap();
    assert_eq!(eventually("another one leads", || offset(&mut new, -1), Result::is_ok), Ok(10));
    assert_eq!(of_produce(new.ask(&produce(10..11, LONG_MS)).unwrap()).0, ErrorCode::NONE);
    // Nobody is left who could tell it.
    rig.kill(&[1, 3]).unwrap();
    rig.process(2).unwrap().signal(Signal::CONT).unwrap();
    let latest = offset(&mut old, -1);
    assert!(matches!(latest, Err(ErrorCode::OFFSET_NOT_AVAILABLE | NOT_LEADER)), "{latest:?}");
}

#[test]
fn deleted_records_stay_deleted_when_all_are_killed_and_another_broker_leads() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[("lake.mode", "off")]);
    write(&mut r, "t", 0..10);
    assert_eq!(delete_below(&mut at(&rig, 2), 7, LONG_MS), (ErrorCode::NONE, 7));
    rig.kill(&ALL).unwrap();
    rig.start(&[1, 3]).unwrap();
    let earliest = r.insist(&leader("t"), |c| c.list_offsets(-2, 0, &by_topic([("t".into(), 0, ())])));
    assert_eq!(earliest.unwrap()[0].1[0].1, 7);
}

#[test]
fn a_first_batch_that_came_before_its_topic_is_not_overtaken() {
    let rig = Rig::three(&[]);
    let mut c = Client::connect(rig[2].ports.kafka);
    let (id, epoch) = c.init_producer_id().unwrap();
    let mut send = |n: i64| {
        let records = batch(BatchBuilder::new(Codec::None).producer(id, epoch, n as i32), n..n + 1);
        c.produce("t", 0, records).map_err(|e| e.code().unwrap())
    };
    assert_eq!([0, 1].map(&mut send), [Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION); 2]);
    Client::connect(rig[2].ports.kafka).ensure_topic("t", 1, &[2, 3, 1], &[]).unwrap();
    assert_eq!([2, 0, 1, 2].map(send), [Err(ErrorCode::NOT_ENOUGH_REPLICAS), Ok(0), Ok(1), Ok(2)]);
}

/// librdkafka takes the success of a batch for that of the ones before it, which would then be lost.
#[test]
fn no_first_batch_is_overtaken_if_hundreds_came_before_their_topic() {
    let rig = Rig::three(&[]);
    let mut c = Client::connect(rig[2].ports.kafka);
    let mut send = |id: i64, n: i64| {
        let records = batch(BatchBuilder::new(Codec::None).producer(id, 0, n as i32), n..n + 1);
        c.produce("t", 0, records).map(drop).map_err(|e| e.code().unwrap())
    };
    (0..300).for_each(|id| assert_eq!(send(id, 0), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)));
    Client::connect(rig[2].ports.kafka).ensure_topic("t", 1, &[2, 3, 1], &[]).unwrap();
    for id in [0, 299] {
        assert_eq!([1, 0, 1].map(|n| send(id, n)), [Err(ErrorCode::NOT_ENOUGH_REPLICAS), Ok(()), Ok(())]);
    }
}

/// After a sequence error librdkafka raises its epoch, and stores again what other partitions have not acknowledged yet.
#[test]
fn a_passing_refusal_is_no_sequence_error_for_the_batches_behind_it() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[("lake.mode", "off")]);
    let (mut old, mut new) = (Client::connect(rig[2].ports.kafka), Client::connect(rig[3].ports.kafka));
    let (id, epoch) = old.init_producer_id().unwrap();
    let send = |c: &mut Client, n: i64| {
        let records = batch(BatchBuilder::new(Codec::None).producer(id, epoch, n as i32), n..n + 1);
        c.produce("t", 0, records).map_err(|e| e.code().unwrap())
    };
    write(&mut r, "t", 0..1);
    assert_eq!(send(&mut old, 0), Ok(1));
    assert_eq!(send(&mut new, 1), Err(NOT_LEADER));
    rig.kill(&[2]).unwrap();
    write(&mut r, "t", 2..3);
    let (again, gap) = (Err(ErrorCode::NOT_ENOUGH_REPLICAS), Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!([2, 3, 2].map(|n| send(&mut new, n)), [again, again, gap]);
    assert_eq!([1, 2, 3].map(|n| send(&mut new, n)), [Ok(3), Ok(4), Ok(5)]);
}

/// One record that is larger than a segment, and than what a follower asks for at once.
fn large_record() -> Bytes {
    let (mut b, value) = (BatchBuilder::new(Codec::None), vec![b'x'; 1_200_000]);
    b.push(NewRecord {
        timestamp: 1_750_000_000_000,
        key: Some(b"k"),
        value: Some(&value),
        ..Default::default()
    });
    b.finish().unwrap()
}

#[test]
fn followers_delete_and_compact_their_own_logs() {
    let mut rig = Rig::three(&["log.retention.check.interval.ms=100", "log.cleaner.backoff.ms=100"]);
    let mut r = rig.router();
    for (topic, config, said) in [
        ("brief", ("retention.bytes", "1"), "old segments deleted"),
        ("keyed", ("cleanup.policy", "compact"), "keyed-0: compacted up to"),
    ] {
        create(&mut r, topic, &ALL, &[config, ("lake.mode", "off"), ("max.message.bytes", "2000000")]);
        for _ in 0..6 {
            r.insist(&leader(topic), |c| c.produce(topic, 0, large_record())).unwrap();
        }
        for id in ALL {
            eventually(said, || rig.process(id).unwrap().words().contains(said), |has| *has);
        }
    }
    rig.whole().unwrap();
}
