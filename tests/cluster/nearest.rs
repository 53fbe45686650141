//! Consumers that name their rack, and the followers that serve them (KIP-392). Broker n is in the rack "rn".

use crate::clients::{batch, create, write};
use crate::coordinators::Txn;
use crate::moves::reassign;
use crate::rig::{ALL, Rig, eventually};
use lipno_tests::client::{Client, by_topic, each_record, fetch_request, produce_request};
use lipno_tests::harness::router::PATIENCE;
use protocol::ErrorCode;
use protocol::message::k01_fetch::FetchRequest;
use protocol::message::k01_fetch::response::PartitionData;
use protocol::records::{BatchBuilder, Codec};
use rustix::process::Signal;

const BY_RACK: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
/// A follower that does not ask for high watermarks learns them after 30 s, and one that is frozen stays in the ISR.
const PATIENT: [&str; 4] = [
    BY_RACK,
    "replica.fetch.wait.max.ms=30000",
    "replica.lag.time.max.ms=120000",
    "broker.session.timeout.ms=120000",
];

/// The topic "t" has ten records, and broker 1 leads it.
fn racks(sets: &[&str]) -> Rig {
    let mut rig = Rig::planned(3, sets);
    for id in ALL {
        rig[id].spec = rig[id].spec.clone().set(format!("broker.rack=r{id}"));
    }
    rig.start(&[1]).unwrap();
    rig.heal();
    create(&mut rig.router(), "t", &ALL, &[("lake.mode", "off")]);
    write(&mut rig.router(), "t", 0..10);
    rig
}

fn request(rack: &str, from: i64) -> FetchRequest {
    FetchRequest { rack_id: rack.into(), ..fetch_request(0, 1 << 20, by_topic([("t".into(), 0, from)])) }
}

fn connect(rig: &Rig, id: i32) -> Client {
    Client::open(rig[id].ports.kafka, PATIENCE).unwrap()
}

/// An error, the replica that is named instead, and the offsets of the records.
type Got = (ErrorCode, i32, Vec<i64>);

fn got(p: &PartitionData) -> Got {
    let mut offsets = Vec::new();
    each_record(&p.records.as_ref().unwrap().bytes(), |_, offset, _| offsets.push(offset)).unwrap();
    (ErrorCode(p.error_code), p.preferred_read_replica, offsets)
}

fn ask(rig: &Rig, id: i32, request: &FetchRequest) -> PartitionData {
    connect(rig, id).ask_version(request, 12).unwrap().responses.remove(0).partitions.remove(0)
}

fn sent_to(id: i32) -> Got {
    (ErrorCode::NONE, id, Vec::new())
}

fn served(offsets: std::ops::Range<i64>) -> Got {
    (ErrorCode::NONE, -1, offsets.collect())
}

#[track_caller]
fn comes_to(rig: &Rig, id: i32, request: &FetchRequest, wanted: &Got) {
    eventually("the answer", || got(&ask(rig, id, request)), |found| found == wanted);
}

#[test]
fn bytes_are_counted_by_whether_they_leave_the_rack() {
    let rig = racks(&[]);
    let counted = |id, traffic: &str, rack: &str| {
        rig.metric(id, &format!("lipno_rack_bytes_total{{traffic=\"{traffic}\",rack=\"{rack}\"}}")).unwrap()
    };
    let bytes = ask(&rig, 1, &request("r1", 0)).records.unwrap().len() as u64;
    for rack in ["r2", "elsewhere", ""] {
        ask(&rig, 1, &request(rack, 0));
    }

    assert_eq!(["same", "other", "unknown"].map(|rack| counted(1, "fetch", rack)), [bytes, 2 * bytes, bytes]);
    eventually("the follower's count", || counted(2, "replication", "other"), |count| *count >= bytes);
    assert_eq!(counted(2, "replication", "same"), 0);
}

#[test]
fn a_consumer_is_sent_to_its_rack_and_back_to_the_leader_for_what_a_follower_cannot_say() {
    let mut rig = racks(&[BY_RACK]);
    // It does not wait for records first.
    comes_to(&rig, 1, &FetchRequest { max_wait_ms: 100_000, ..request("r2", 0) }, &sent_to(2));
    comes_to(&rig, 1, &request("r3", 10), &sent_to(3));
    comes_to(&rig, 2, &request("r2", 0), &served(0..10));
    for rack in ["", "r1", "elsewhere"] {
        assert_eq!(got(&ask(&rig, 1, &request(rack, 0))), served(0..10));
        assert_eq!(got(&ask(&rig, 2, &request(rack, 0))).0, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    assert_eq!(got(&ask(&rig, 2, &request("r2", 11))), sent_to(1));
    assert_eq!(got(&ask(&rig, 1, &request("r2", 11))).0, ErrorCode::OFFSET_OUT_OF_RANGE);
    let mut ahead = request("r2", 0);
    ahead.topics[0].partitions[0].current_leader_epoch = 1;
    assert_eq!([1, 2].map(|id| got(&ask(&rig, id, &ahead)).0), [ErrorCode::UNKNOWN_LEADER_EPOCH; 2]);

    // A session leaves out partitions without news, and another replica is news.
    let mut c = connect(&rig, 1);
    let session_id =
        c.ask_version(&FetchRequest { session_epoch: 0, ..request("r2", 10) }, 12).unwrap().session_id;
    let again = FetchRequest { session_id, session_epoch: 1, topics: Vec::new(), ..request("r2", 10) };
    assert_eq!(got(&c.ask_version(&again, 12).unwrap().responses[0].partitions[0]), sent_to(2));

    rig.kill(&[2]).unwrap();
    comes_to(&rig, 1, &request("r2", 0), &served(0..10));
    // Whoever is cut off cannot know what it lacks.
    comes_to(&rig, 3, &request("r3", 0), &served(0..10));
    rig.kill(&[1]).unwrap();
    comes_to(&rig, 3, &request("r3", 0), &sent_to(1));
}

#[test]
fn a_broker_whose_replica_was_moved_away_sends_its_consumers_to_the_leader() {
    let rig = racks(&[BY_RACK]);
    comes_to(&rig, 2, &request("r2", 0), &served(0..10));
    eventually("the move is taken", || reassign(&mut connect(&rig, 1), Some(&[1, 3])), |code| *code == 0);
    comes_to(&rig, 2, &request("r2", 0), &sent_to(1));
    comes_to(&rig, 1, &request("r2", 0), &served(0..10));
}

#[test]
fn without_the_selector_the_leader_serves_every_rack() {
    let rig = racks(&["replica.selector.class=org.apache.kafka.common.replica.LeaderSelector"]);
    comes_to(&rig, 2, &request("r2", 0), &served(0..10));
    assert_eq!(got(&ask(&rig, 1, &request("r2", 0))), served(0..10));
}

#[test]
fn a_follower_shows_a_record_as_soon_as_it_is_committed_and_no_sooner() {
    let mut rig = racks(&PATIENT);
    let controller = rig.controller().unwrap();
    let (near, frozen) = if controller == 3 { (3, 2) } else { (2, 3) };
    let rack = format!("r{near}");
    comes_to(&rig, 1, &request(&rack, 10), &sent_to(near));
    comes_to(&rig, near, &request(&rack, 10), &served(0..0));
    let mut c = connect(&rig, near);
    let session_id =
        c.ask_version(&FetchRequest { session_epoch: 0, ..request(&rack, 10) }, 12).unwrap().session_id;
    for (session_epoch, n) in (1..).zip(10..13) {
        rig.process(frozen).unwrap().signal(Signal::STOP).unwrap();
        let records = by_topic([("t".into(), 0, batch(BatchBuilder::new(Codec::None), n..n + 1))]);
        connect(&rig, 1).ask(&produce_request(1, 20_000, records)).unwrap();
        // It has the record, or it would not serve the offset behind it.
        comes_to(&rig, near, &request(&rack, n + 1), &served(0..0));
        let early = ask(&rig, near, &request(&rack, n));
        assert_eq!((got(&early), early.high_watermark), (served(0..0), n));

        let waiting = FetchRequest { session_id, session_epoch, max_wait_ms: 20_000, ..request(&rack, n) };
        c.submit_version(&waiting, 12).unwrap();
        rig.process(frozen).unwrap().signal(Signal::CONT).unwrap();
        assert_eq!(got(&c.receive::<FetchRequest>().unwrap().responses[0].partitions[0]), served(n..n + 1));
    }
}

#[test]
fn a_follower_holds_open_transactions_back_and_names_aborted_ones() {
    let rig = racks(&[BY_RACK]);
    let mut r = rig.router();
    let committed = FetchRequest { isolation_level: 1, ..request("r2", 0) };
    let txn = Txn::begin(&mut r, "txn", true);
    txn.send(&mut r, "t", 10);
    comes_to(&rig, 2, &request("r2", 0), &served(0..11));
    let open = ask(&rig, 2, &committed);
    assert_eq!((got(&open), open.last_stable_offset, open.high_watermark), (served(0..10), 10, 11));
    txn.end(&mut r, false);
    let ended = eventually("the marker", || ask(&rig, 2, &committed), |p| p.last_stable_offset > 11);
    let aborted: Vec<i64> = ended.aborted_transactions.iter().flatten().map(|t| t.first_offset).collect();
    assert_eq!((aborted, got(&ended)), (vec![10], served(0..ended.last_stable_offset)));
}
