//! What docs/operate/troubleshoot.md says of bad days: what an operator sees, what clients get meanwhile, and that it heals.
//!
//! Lost disks, clones and the recovery of a quorum are in `members`.

use crate::clients::{batch, create, holds, leader, write};
use crate::rig::{ALL, Rig, eventually, member};
use lipno_tests::client::{Client, Membership, by_topic, fetch_request, produce_request, refusal, requests};
use lipno_tests::harness::cluster::get;
use lipno_tests::harness::proxy::{Proxy, Trouble};
use lipno_tests::harness::router::{PATIENCE, To};
use lipno_tests::harness::wait;
use protocol::message::k19_create_topics::request::CreatableTopic;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use protocol::{ErrorCode, Str};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Leaderships return, and late followers leave, within seconds.
const BRISK: [&str; 4] = [
    "leader.imbalance.check.interval.seconds=1",
    "replica.lag.time.max.ms=3000",
    "log.dir.slow.sync.ms=2000",
    "lake.mode=off",
];

/// Three brokers under `faults.c`; `None` where there is no C compiler.
fn faulty(sets: &[&str]) -> Option<Rig> {
    if lipno_tests::skip::lacks(&["cc"]) {
        return None;
    }
    let mut rig = Rig::planned(3, sets);
    let (source, library) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/faults.c"), rig.dir.path().join("faults.so"));
    let built =
        Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl").status();
    assert!(built.unwrap().success());
    for id in ALL {
        let folder = switch(&rig, id, "");
        std::fs::create_dir(&folder).unwrap();
        rig[id].spec.env.extend([("LD_PRELOAD", library.clone().into()), ("SHIM_DIR", folder.into())]);
    }
    rig.start(&[1]).unwrap();
    rig.heal();
    Some(rig)
}

/// The file that gives a broker a fault.
fn switch(rig: &Rig, id: i32, fault: &str) -> PathBuf {
    rig.dir.path().join(format!("faults-{id}")).join(fault)
}

#[track_caller]
pub fn shows(rig: &Rig, id: i32, metric: &str, n: u64) {
    eventually(metric, || rig.metric(id, &format!("lipno_{metric}")), |m| *m == Some(n));
}

fn of_dir(rig: &Rig, id: i32, metric: &str) -> String {
    format!("log_dir_{metric}{{dir=\"{}\"}}", rig[id].spec.data.join("logs").display())
}

#[track_caller]
pub fn logs(rig: &mut Rig, id: i32, words: &str) {
    eventually(words, || rig.process(id).unwrap().words().contains(words), |has| *has);
}

#[track_caller]
pub fn complains(rig: &Rig, id: i32, words: &str) {
    rig.until(id, words, |s| s["problems"].to_string().contains(words) && s["is_healthy"] == false).unwrap();
}

/// Leader, leader epoch and ISR of a topic, as one broker knows them.
pub fn state(rig: &Rig, id: i32, topic: &str) -> (i32, i32, Vec<i32>) {
    let all = rig.metadata(id).unwrap().topics;
    let p = &all.iter().find(|t| t.name.as_deref() == Some(topic)).unwrap().partitions[0];
    (p.leader_id, p.leader_epoch, p.isr_nodes.clone())
}

/// What one broker answers to a record without a sequence number.
pub fn offer(rig: &Rig, id: i32, topic: &str, acks: i16, n: i64) -> ErrorCode {
    let records = by_topic([(topic.into(), 0, batch(BatchBuilder::new(Codec::None), n..n + 1))]);
    let answer = Client::connect(rig[id].ports.kafka).ask(&produce_request(acks, 20_000, records)).unwrap();
    ErrorCode(answer.responses[0].partition_responses[0].error_code)
}

/// The high watermark of a fetch at one broker, which must bring records.
fn readable(rig: &Rig, id: i32, topic: &str) -> i64 {
    let request = fetch_request(0, 1 << 20, by_topic([(topic.into(), 0, 0)]));
    let answer = Client::connect(rig[id].ports.kafka).ask(&request).unwrap();
    let p = &answer.responses[0].partitions[0];
    assert!(p.error_code == 0 && p.records.as_ref().is_some_and(|r| !r.is_empty()), "{p:?}");
    p.high_watermark
}

/// Broker `sick` leads "t" and "idle" and follows in "other" until `fault` begins, and again after it. Slow syncs take `ms`.
fn steps_aside_and_returns(rig: &mut Rig, sick: i32, (fault, ms): (&str, usize), meanwhile: impl Fn(&Rig)) {
    let (next, third) = (sick % 3 + 1, (sick + 1) % 3 + 1);
    let mut r = rig.router();
    for (topic, first, second) in [("t", sick, next), ("idle", sick, next), ("other", next, sick)] {
        create(&mut r, topic, &[first, second, third], &[]);
        write(&mut r, topic, 0..10);
    }
    std::fs::write(switch(rig, sick, fault), vec![0; ms]).unwrap();
    write(&mut r, "t", 10..20);
    write(&mut r, "other", 10..20);
    let all = |rig: &Rig| ["t", "idle", "other"].map(|topic| state(rig, next, topic));
    let without = eventually("it is in no ISR", || all(rig), |all| all.iter().all(|s| !s.2.contains(&sick)));
    shows(rig, sick, &of_dir(rig, sick, fault), 1);
    complains(rig, sick, &format!("on this broker is {fault}"));
    // A broker whose metadata hangs is missing instead.
    if ms < 10_000 {
        complains(rig, next, &format!("a disk is {fault} on broker {sick} ({})", rig[sick].ports.kafka));
    }
    logs(rig, sick, &format!("is {fault}: partitions with enough other replicas in sync go on without it"));
    meanwhile(rig);
    // The balance looks several times.
    wait::pass(Duration::from_secs(3)).unwrap();
    write(&mut r, "t", 20..30);
    assert_eq!(all(rig), without);

    std::fs::remove_file(switch(rig, sick, fault)).unwrap();
    logs(rig, sick, "is well again");
    shows(rig, sick, &of_dir(rig, sick, fault), 0);
    eventually("it leads again", || all(rig), |all| all[0].0 == sick && all[1].0 == sick);
    write(&mut r, "t", 30..40);
    holds(&mut r, "t", 40);
    holds(&mut r, "other", 20);
    rig.whole().unwrap();
    rig.equal_replicas().unwrap();
}

#[test]
fn a_broker_with_a_full_disk_steps_aside_and_returns() {
    let Some(mut rig) = faulty(&BRISK) else { return };
    let mut r = rig.router();
    create(&mut r, "only", &[2], &[]);
    write(&mut r, "only", 0..1);
    steps_aside_and_returns(&mut rig, 2, ("full", 0), |rig| {
        assert_eq!(offer(rig, 2, "only", -1, 1), ErrorCode::KAFKA_STORAGE_ERROR);
        assert_eq!(readable(rig, 2, "only"), 1);
    });
    write(&mut r, "only", 1..2);
}

#[test]
fn a_broker_with_a_slow_disk_steps_aside_and_returns() {
    let Some(mut rig) = faulty(&BRISK) else { return };
    let other = rig.controller().unwrap() % 3 + 1;
    steps_aside_and_returns(&mut rig, other, ("slow", 3_500), |_| {});
}

#[test]
fn a_broker_that_is_much_slower_than_the_others_steps_aside_and_returns() {
    let sets = ["leader.imbalance.check.interval.seconds=1", "broker.slow.ms=2000", "lake.mode=off"];
    let Some(mut rig) = faulty(&sets) else { return };
    let sick = rig.controller().unwrap() % 3 + 1;
    let (next, third, mut r, mut end) = (sick % 3 + 1, (sick + 1) % 3 + 1, rig.router(), 0);
    create(&mut r, "t", &[sick, next, third], &[]);
    std::fs::write(switch(&rig, sick, "slow"), vec![0; 1_000]).unwrap();
    let mut after_a_write = || {
        write(&mut r, "t", end..end + 1);
        end += 1;
        state(&rig, next, "t")
    };
    eventually("it has left", &mut after_a_write, |s| s.0 != sick && !s.2.contains(&sick));
    complains(&rig, next, &format!("without the much slower broker {sick} ({})", rig[sick].ports.kafka));
    shows(&rig, sick, &of_dir(&rig, sick, "slow"), 0);
    std::fs::remove_file(switch(&rig, sick, "slow")).unwrap();
    eventually("it leads again", &mut after_a_write, |s| s.0 == sick);
    logs(&mut rig, sick, "is as fast as the others again");
    holds(&mut r, "t", end);
    rig.whole().unwrap();
}

#[test]
fn a_controller_whose_disk_hangs_steps_aside_and_returns() {
    let Some(mut rig) = faulty(&BRISK) else { return };
    let controller = rig.controller().unwrap();
    steps_aside_and_returns(&mut rig, controller, ("slow", 1_000_000), |_| {});
}

/// Right after a write to "t". The status has a new ISR before the replica acts on it, and Metadata only just after that.
#[track_caller]
fn was_acknowledged_without_3(rig: &Rig) {
    assert_eq!(rig.status(1).unwrap()["troubled"][0]["isr"], serde_json::json!([1, 2]));
    eventually("clients are told", || state(rig, 1, "t"), |s| *s == (1, 0, vec![1, 2]));
}

#[test]
fn a_follower_with_a_full_disk_leaves_the_isr_unless_it_is_needed() {
    let Some(mut rig) = faulty(&BRISK) else { return };
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[]);
    write(&mut r, "t", 0..10);
    std::fs::write(switch(&rig, 3, "full"), "").unwrap();
    write(&mut r, "t", 10..20);
    was_acknowledged_without_3(&rig);
    logs(&mut rig, 3, "cannot be copied from broker 1: no space left");

    // With two full disks nothing is gained by moving the lead.
    std::fs::write(switch(&rig, 1, "full"), "").unwrap();
    assert_eq!(offer(&rig, 1, "t", -1, 20), ErrorCode::KAFKA_STORAGE_ERROR);
    shows(&rig, 1, &of_dir(&rig, 1, "full"), 1);
    assert_eq!((readable(&rig, 1, "t"), state(&rig, 1, "t")), (20, (1, 0, vec![1, 2])));
    [1, 3].into_iter().for_each(|id| std::fs::remove_file(switch(&rig, id, "full")).unwrap());
    write(&mut r, "t", 20..30);
    rig.whole().unwrap();
    rig.equal_replicas().unwrap();
}

/// The disk reserves the blocks, and refuses the write that the follower has put off until its sync.
#[test]
fn a_follower_whose_disk_refuses_a_large_write_returns_without_a_restart() {
    let Some(mut rig) = faulty(&BRISK) else { return };
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[]);
    write(&mut r, "t", 0..20_000);
    std::fs::write(switch(&rig, 3, "full"), "").unwrap();
    write(&mut r, "t", 20_000..40_000);
    was_acknowledged_without_3(&rig);
    shows(&rig, 3, &of_dir(&rig, 3, "full"), 1);
    std::fs::remove_file(switch(&rig, 3, "full")).unwrap();
    write(&mut r, "t", 40_000..60_000);
    rig.whole().unwrap();
    rig.equal_replicas().unwrap();
    rig.kill(&[1]).unwrap();
    holds(&mut r, "t", 60_000);
}

#[test]
fn a_clock_that_jumps_by_a_day_moves_no_leader_and_ends_no_session() {
    // No busy machine reaches these times, and a day does.
    let patient = ["broker.session.timeout.ms=120000", "replica.lag.time.max.ms=120000"];
    let sets = [patient, ["lake.mode=off", "log.retention.check.interval.ms=100"]].concat();
    let Some(rig) = faulty(&sets) else { return };
    let (mut r, group) = (rig.router(), To::Group("g".into()));
    create(&mut r, "t", &ALL, &[]);
    create(&mut r, "timed", &[1], &[("retention.ms", "43200000")]);
    let deal = |members: &[Str]| members.iter().map(|m| (m.clone(), "all".into())).collect();
    let (me, _) = r.insist(&group, |c| c.join("g", &Membership::default(), 120_000, deal)).unwrap();
    let clock = |id: i32| {
        let page = get(rig[id].ports.http, "/metrics").unwrap().1;
        page.lines().find_map(|l| l.strip_prefix("lipno_clock_seconds ")?.parse::<f64>().ok()).unwrap()
    };
    let right = clock(1);
    for (n, (jump, days)) in (0..).zip([("ahead", 1.0), ("behind", -1.0)]) {
        for id in ALL {
            std::fs::write(switch(&rig, id, jump), "").unwrap();
            assert!((clock(id) - right - days * 86_400.0).abs() < 3_600.0);
            write(&mut r, "t", 3 * n + i64::from(id) - 1..3 * n + i64::from(id));
        }
        let mut b = BatchBuilder::new(Codec::None);
        b.push(NewRecord { timestamp: right as i64 * 1_000, ..Default::default() });
        let sent = Client::connect(rig[1].ports.kafka).produce("timed", 0, b.finish().unwrap());
        assert_eq!(sent.err().and_then(|e| e.code()), (days < 0.0).then_some(ErrorCode::INVALID_TIMESTAMP));
        // Half a day of retention is over at once.
        let start = |c: &mut Client| c.list_offsets(-2, 0, &by_topic([("timed".into(), 0, ())]));
        eventually("retention", || r.insist(&leader("timed"), start).unwrap()[0].1[0].1, |at| *at == 1);
        // Every timer of the cluster has its turn.
        wait::pass(Duration::from_millis(1_500)).unwrap();
        r.insist(&group, |c| c.heartbeat("g", &me)).unwrap();
        ALL.into_iter().for_each(|id| std::fs::remove_file(switch(&rig, id, jump)).unwrap());
    }
    assert_eq!(state(&rig, 1, "t"), (1, 0, ALL.to_vec()));
    assert_eq!(ALL.map(|id| rig.metric(id, "lipno_isr_shrinks_total")), [Some(0); 3]);
    holds(&mut r, "t", 6);
}

#[test]
fn one_clock_that_is_ahead_is_named_and_deletes_nothing() {
    let Some(mut rig) = faulty(&["lake.mode=off", "log.retention.check.interval.ms=100"]) else { return };
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[("retention.ms", "43200000"), ("message.timestamp.type", "LogAppendTime")]);
    write(&mut r, "t", 0..10);
    // Each has compared its clock with the others' by now.
    wait::pass(Duration::from_secs(2)).unwrap();
    std::fs::write(switch(&rig, 2, "ahead"), "").unwrap();
    complains(&rig, 1, &format!("the clock of broker 2 ({}) differs from the others'", rig[2].ports.kafka));
    shows(&rig, 2, "troubles{kind=\"clock\"}", 1);
    wait::pass(Duration::from_secs(1)).unwrap();
    std::fs::remove_file(switch(&rig, 2, "ahead")).unwrap();
    rig.whole().unwrap();
    rig.kill(&[1]).unwrap();
    holds(&mut r, "t", 10);
    assert_eq!(r.id_of(&leader("t")), Ok(2));
}

#[test]
fn a_table_that_is_lost_with_the_first_disk_was_warned_of_and_is_a_problem() {
    let mut rig = Rig::three(&["lake.commit.interval.ms=100"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    crate::lake::gets_rows(&rig, 1, 10);
    let is_warned =
        |s: &serde_json::Value| s["notes"].to_string().contains("its tables are lost with that disk");
    rig.until(3, "a note", |s| is_warned(s) && s["is_healthy"] == true).unwrap();
    rig.kill(&[1]).unwrap();
    rig.wipe(1);
    rig[1].spec.join = Some(rig[2].ports.peer.to_string());
    rig.start(&[1]).unwrap();
    write(&mut r, "t", 10..20);
    complains(&rig, 3, &format!("the lake cannot be written by broker 1 ({})", rig[1].ports.kafka));
}

#[test]
fn the_minority_side_refuses_writes_and_says_that_its_metadata_is_old() {
    let proxy = Proxy::default();
    let rig = Rig::behind(&proxy, &[]);
    let mut r = rig.router();
    create(&mut r, "t", &[3, 1, 2], &[]);
    create(&mut r, "probe", &[3, 1, 2], &[("lake.mode", "off")]);
    write(&mut r, "t", 0..10);
    write(&mut r, "probe", 0..1);
    for (from, to) in [(3, 1), (3, 2), (1, 3), (2, 3)] {
        proxy.trouble(from, to, Trouble::Cut);
    }
    eventually("a refusal", || offer(&rig, 3, "probe", 1, 1), |e| *e == ErrorCode::NOT_LEADER_OR_FOLLOWER);
    eventually("a refusal", || offer(&rig, 3, "t", -1, -1), |e| *e == ErrorCode::NOT_LEADER_OR_FOLLOWER);
    complains(&rig, 3, "the metadata quorum has no leader (1 of 3 voters are heard)");
    assert_eq!(rig.status(3).unwrap()["is_current"], false);
    assert_eq!(get(rig[3].ports.http, "/readyz").unwrap().0, 503);
    shows(&rig, 3, "metadata_quorum", 0);
    shows(&rig, 1, "metadata_quorum", 1);
    complains(&rig, 1, "is missing: the controller does not hear it");
    assert_eq!(offer(&rig, 1, "t", -1, 10), ErrorCode::NONE);
    assert_eq!([3, 1].map(|id| readable(&rig, id, "t")), [10, 11]);

    assert!(proxy.heal() > 0);
    rig.whole().unwrap();
    holds(&mut r, "t", 11);
    // What it took with acks=1 before it noticed is gone.
    holds(&mut r, "probe", 1);
    rig.equal_replicas().unwrap();
}

#[test]
fn without_a_quorum_leaders_that_have_their_followers_go_on() {
    let mut rig = Rig::planned(4, &["lake.mode=off"]);
    rig.start(&ALL).unwrap();
    rig.until(1, "three voters", |s| s["voters"] == 3).unwrap();
    rig.start(&[4]).unwrap();
    let mut r = rig.router();
    for (topic, on) in [("t", &[1, 4][..]), ("lonely", &ALL)] {
        create(&mut r, topic, on, &[]);
        write(&mut r, topic, 0..1);
    }
    rig.kill(&[2, 3]).unwrap();
    complains(&rig, 1, "the metadata quorum has no leader (1 of 3 voters are heard)");
    logs(&mut rig, 1, "cluster: the metadata quorum has no leader");
    shows(&rig, 1, "voters_heard", 1);
    shows(&rig, 1, "metadata_quorum", 0);
    eventually("a refusal", || offer(&rig, 1, "lonely", 1, 1), |e| *e == ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!((offer(&rig, 1, "t", -1, 1), readable(&rig, 1, "lonely")), (ErrorCode::NONE, 1));
    rig.heal();
    holds(&mut r, "t", 2);
}

#[test]
fn a_voter_that_stays_away_is_named_and_topics_may_count_on_it_but_not_on_a_fourth() {
    let mut rig = Rig::three(&["offsets.topic.replication.factor=4", "controller.quorum.voter.replace.ms=1"]);
    rig.kill(&[3]).unwrap();
    logs(&mut rig, 1, "2 of 3 voters are heard: one more loss stops elections");
    shows(&rig, 1, "voters_heard", 2);
    let status = rig.until(1, "it is fenced", |s| member(s, 3)["state"] == "fenced").unwrap();
    assert!(status["voters"] == 3 && rig.metric(1, "lipno_voters") == Some(3), "{status}");

    let mut r = rig.router();
    let mut made = |name: &str, replication_factor| {
        let request =
            requests::create(vec![CreatableTopic { replication_factor, ..requests::topic(name, 1) }]);
        r.insist(&To::At(rig[1].ports.kafka), |c| match c.ask(&request)?.topics.remove(0) {
            t if t.error_code == ErrorCode::REQUEST_TIMED_OUT.0 => refusal(t.error_code, None).map(|()| t),
            t => Ok(t),
        })
    };
    assert_eq!(ErrorCode(made("four", 4).unwrap().error_code), ErrorCode::INVALID_REPLICATION_FACTOR);
    assert_ne!(ErrorCode(made("three", 3).unwrap().error_code), ErrorCode::INVALID_REPLICATION_FACTOR);
    write(&mut r, "three", 0..1);
    complains(&rig, 1, "under-replicated: three-0");
    let found = Client::open(rig[1].ports.kafka, PATIENCE).unwrap().find_coordinator("g");
    assert_eq!(found.unwrap_err().code(), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    logs(&mut rig, 1, "__consumer_offsets could not be created, so its clients wait");
}

#[test]
fn a_wiped_first_broker_stops_when_its_peers_call_and_can_join_them() {
    let mut rig = Rig::three(&["lake.mode=off"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    let cluster_id = |rig: &Rig, id| rig.status(id).unwrap()["cluster_id"].as_str().unwrap().to_string();
    let old = cluster_id(&rig, 2);
    rig.kill(&[1]).unwrap();
    rig.wipe(1);
    rig.spawn(1).unwrap();
    let mut wiped = rig.take(1).unwrap();
    assert_eq!(wiped.wait_exit().unwrap().code(), Some(1));
    assert!(wiped.words().contains("expects broker 1 of its cluster here"), "{}", wiped.words());
    complains(&rig, 2, "is missing");
    assert!(!rig.process(2).unwrap().words().contains("empty"), "who has the data is not told to give it up");

    rig.wipe(1);
    rig[1].spec.join = Some(rig[2].ports.peer.to_string());
    rig.heal();
    assert_eq!((cluster_id(&rig, 1), r.id_of(&leader("t"))), (old, Ok(2)));
    rig.equal_replicas().unwrap();
}

#[test]
fn a_segment_that_is_emptied_under_a_running_broker_costs_only_its_partition() {
    let mut rig = Rig::planned(1, &["lake.mode=off"]);
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    for topic in ["cut", "whole"] {
        create(&mut r, topic, &[1], &[]);
        write(&mut r, topic, 0..1_000);
        // Its file is mapped from now on.
        holds(&mut r, topic, 1_000);
    }
    let id = r.insist(&To::Any, |c| c.metadata(Some(&["cut"]))).unwrap().topics[0].topic_id;
    let segment = rig[1].spec.data.join(format!("logs/{id}-0/00000000000000000000-0.log"));
    std::fs::File::options().write(true).open(segment).unwrap().set_len(0).unwrap();
    let request = fetch_request(0, 1 << 20, by_topic([("cut".into(), 0, 0)]));
    // Where the loss shows only while the answer is sent, the connection ends.
    if let Ok(answer) = Client::connect(rig[1].ports.kafka).ask(&request) {
        assert_eq!(ErrorCode(answer.responses[0].partitions[0].error_code), ErrorCode::KAFKA_STORAGE_ERROR);
    }
    write(&mut r, "whole", 1_000..1_001);
    holds(&mut r, "whole", 1_001);
}

#[test]
fn clients_that_take_every_connection_keep_out_neither_brokers_nor_probes() {
    let mut rig = Rig::three(&["max.connections=8", "max.connections.per.ip=8", "lake.mode=off"]);
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[]);
    write(&mut r, "t", 0..10);
    rig.kill(&[3]).unwrap();
    write(&mut r, "t", 10..20);
    let flood = |id: i32| (0..50).map(|_| Client::connect(rig[id].ports.kafka)).collect::<Vec<_>>();
    let crowd = [1, 2].map(flood);
    for id in [1, 2] {
        eventually("refusals", || rig.metric(id, "lipno_connections_refused_total"), |n| *n >= Some(42));
    }
    rig.heal();
    assert_eq!(get(rig[1].ports.http, "/readyz").unwrap().0, 200);
    drop(crowd);
    holds(&mut r, "t", 20);
}
