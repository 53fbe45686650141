//! A cluster that grows from one broker, is rebalanced, and lets brokers go.

use crate::admin::{BROKER, TOPIC};
use crate::clients::{committed, create, holds, leader, write};
use crate::rig::{Rig, eventually, lipno, lipno_json, member, refused};
use lipno_tests::client::Client;
use lipno_tests::harness::router::To;
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::message::k45_alter_partition_reassignments::request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use protocol::message::k46_list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use serde_json::Value;
use std::time::Duration;

const NO_LAKE: &[(&str, &str)] = &[("lake.mode", "off")];

impl Rig {
    pub fn client_of(&self, id: i32) -> Client {
        Client::open(self[id].ports.kafka, Duration::from_secs(30)).unwrap()
    }

    /// Of a topic's first partition, ascending.
    fn replicas_of(&self, at: i32, topic: &str) -> Vec<i32> {
        let all = self.metadata(at).unwrap().topics;
        let found = all.iter().find(|t| t.name.as_deref() == Some(topic));
        let mut ids = found.map(|t| t.partitions[0].replica_nodes.clone()).unwrap_or_default();
        ids.sort_unstable();
        ids
    }

    /// `lipno cluster ... --json` at one broker.
    fn operate(&self, at: i32, words: &str) -> (i32, Value) {
        let http = format!("--http={}", self[at].ports.http);
        lipno_json(
            &["cluster"].into_iter().chain(words.split(' ')).chain([http.as_str()]).collect::<Vec<_>>(),
        )
    }

    #[track_caller]
    pub fn must(&self, at: i32, words: &str) -> Value {
        let (code, said) = self.operate(at, words);
        assert_eq!(code, 0, "{words}: {said}");
        said
    }

    fn folders_of_logs(&self, id: i32) -> usize {
        let names = std::fs::read_dir(self[id].spec.data.join("logs")).unwrap();
        names.flatten().filter(|entry| entry.path().is_dir()).count()
    }

    /// So many brokers, all of which serve.
    pub fn formed(brokers: i32, sets: &[&str]) -> Rig {
        let mut rig = Rig::planned(brokers, sets);
        rig.start(&[1]).unwrap();
        rig.start(&Vec::from_iter(1..=brokers)).unwrap();
        let voters = if brokers >= 5 { 5 } else { 3 };
        for id in 1..=brokers {
            rig.until(id, "all are there", |s| {
                s["voters"] == voters
                    && s["is_healthy"] == true
                    && (1..=brokers).all(|b| member(s, b)["state"] == "live")
            })
            .unwrap();
        }
        rig
    }
}

/// The error code for the first partition of `t`; `None` cancels.
pub fn reassign(c: &mut Client, replicas: Option<&[i32]>) -> i16 {
    let partitions =
        vec![ReassignablePartition { partition_index: 0, replicas: replicas.map(<[i32]>::to_vec) }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let answer: AlterPartitionReassignmentsResponse =
        c.call(45, 1, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    answer.responses[0].partitions[0].error_code
}

/// The replicas that are being added and removed.
pub fn ongoing(c: &mut Client) -> Vec<(Vec<i32>, Vec<i32>)> {
    let answer: ListPartitionReassignmentsResponse =
        c.call(46, 0, &ListPartitionReassignmentsRequest { topics: None, ..Default::default() });
    let all = answer.topics.into_iter().flat_map(|t| t.partitions);
    all.map(|p| (p.adding_replicas, p.removing_replicas)).collect()
}

/// A config of a resource, by its type and name; `None` deletes it.
pub fn configure(c: &mut Client, (resource_type, name): (i8, &str), key: &str, value: Option<&str>) {
    let config = AlterableConfig {
        name: key.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
    };
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] }];
    let answer: IncrementalAlterConfigsResponse =
        c.call(44, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

#[test]
fn one_broker_grows_to_three_and_can_then_be_lost() {
    let mut rig = Rig::planned(3, &["offsets.topic.num.partitions=3"]);
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "alone", &[1], &[("write.caching", "true")]);
    write(&mut r, "alone", 0..100);
    assert_eq!(committed(&mut r, "g", "alone"), -1);
    rig.start(&[2]).unwrap();
    rig.until(1, "the second broker", |s| member(s, 2)["state"] == "live").unwrap();
    let first = To::At(rig[1].ports.kafka);
    r.insist(&first, |c| c.ensure_topic("usual", 1, &[], &[])).unwrap();
    create(&mut r, "given", &[2], NO_LAKE);
    assert_eq!(rig.replicas_of(1, "alone"), [1], "two are not enough");
    rig.heal();
    for (topic, replicas) in [("alone", 3), ("usual", 3), ("__consumer_offsets", 3), ("given", 1)] {
        assert_eq!(rig.replicas_of(2, topic).len(), replicas, "{topic}");
    }
    rig.equal_metadata().unwrap();
    rig.kill(&[1]).unwrap();
    write(&mut r, "alone", 100..110);
    holds(&mut r, "alone", 110);
    assert_eq!(committed(&mut r, "g", "alone"), -1, "the group has a coordinator");
}

#[test]
fn growth_waits_while_one_broker_forbids_it() {
    let mut rig = Rig::planned(3, &[]);
    let usual = rig[2].spec.clone();
    rig[2].spec = usual.clone().set("raise.replication=false");
    rig.start(&[1]).unwrap();
    create(&mut rig.router(), "t", &[], &[]);
    rig.heal();
    assert_eq!(rig.replicas_of(1, "t"), [1]);
    rig.kill(&[2]).unwrap();
    rig[2].spec = usual;
    rig.heal();
    eventually("three replicas", || rig.replicas_of(1, "t"), |ids| ids.len() == 3);
}

#[test]
fn a_throttled_reassignment_is_listed_cancelled_and_completed() {
    let rig = Rig::three(&[]);
    let (mut r, mut c) = (rig.router(), rig.client_of(3));
    create(&mut r, "t", &[1], NO_LAKE);
    (0..5).for_each(|n| drop(write(&mut r, "t", n * 10..n * 10 + 10)));
    configure(&mut c, (TOPIC, "t"), "follower.replication.throttled.replicas", Some("0:2"));
    configure(&mut c, (BROKER, ""), "follower.replication.throttled.rate", Some("1"));
    assert_eq!(
        [None, Some(&[1, 1][..]), Some(&[7]), Some(&[])].map(|to| reassign(&mut c, to)),
        [85, 39, 39, 39]
    );
    for cancels in [true, false] {
        assert_eq!(reassign(&mut c, Some(&[2])), 0);
        assert_eq!(ongoing(&mut rig.client_of(1)), [(vec![2], vec![1])]);
        assert_eq!(rig.metric(3, "lipno_partitions_moving"), Some(1));
        let notes = &rig.must(3, "rebalance --plan")["notes"];
        assert_eq!(notes[0], "1 partitions move already, and count where they go");
        if cancels {
            eventually("the first batch is copied", || rig.folders_of_logs(2), |n| *n == 1);
            assert_eq!((reassign(&mut c, None), ongoing(&mut c)), (0, vec![]));
            eventually("the copy is removed", || rig.folders_of_logs(2), |n| *n == 0);
        }
    }
    write(&mut r, "t", 50..60);
    configure(&mut c, (BROKER, ""), "follower.replication.throttled.rate", None);
    eventually("the move ends", || ongoing(&mut c), Vec::is_empty);
    eventually("the old log is removed", || rig.folders_of_logs(1), |n| *n == 0);
    holds(&mut r, "t", 60);
    assert_eq!(r.id_of(&leader("t")), Ok(2));
}

#[test]
fn a_broker_gets_its_share_is_drained_and_leaves() {
    let mut rig = Rig::formed(4, &["lake.mode=off"]);
    let mut r = rig.router();
    let topics = ["a", "b", "c", "d"];
    for topic in topics {
        create(&mut r, topic, &[1, 2, 3], &[]);
        write(&mut r, topic, 0..10);
    }
    let shares = |said: &Value| {
        Vec::from_iter(said["brokers"].as_array().unwrap().iter().map(|b| b["replicas"].as_u64().unwrap()))
    };
    assert_eq!(shares(&rig.must(2, "rebalance --plan")), [3; 4]);
    assert_eq!(member(&rig.status(2).unwrap(), 4)["replicas"], 0, "a plan changes nothing");
    assert_eq!(shares(&rig.must(2, "rebalance")), [3; 4]);
    // By its folder alone, although a flag has chosen its address.
    let text = lipno(&["cluster", "rebalance", "--data-dir", rig[2].spec.data.to_str().unwrap()]);
    assert!(text.0 == 0 && text.1.starts_with("nothing to move"), "{text:?}");
    let text =
        lipno(&["cluster", "drain", "2", "--data-dir", rig.dir.path().join("mistyped").to_str().unwrap()]);
    assert!(text.0 == 2 && text.1.contains("is no broker's data folder"), "{text:?}");
    assert_eq!(shares(&rig.must(3, "drain 2")), [4, 0, 4, 4]);
    eventually("its logs are removed", || rig.folders_of_logs(2), |n| *n == 0);
    let (code, said) = rig.operate(3, "drain 1");
    assert!(code == 2 && said["error"].as_str().unwrap().contains("only 2 brokers would remain"), "{said}");
    rig.must(3, "drain 2 --cancel");
    // The controller is the hardest to let go, and it is asked itself.
    let leaving = rig.controller().unwrap();
    assert_eq!(shares(&rig.must(leaving, &format!("decommission {leaving}"))), [4; 3]);
    // It answers for a moment more, unless this machine is slow.
    assert!(
        rig.metadata(leaving).map_or(true, |m| m.brokers.len() == 3),
        "its clients are told of the others"
    );
    assert_eq!(rig.take(leaving).unwrap().wait_exit().unwrap().code(), Some(0));
    for id in rig.up() {
        rig.until(id, "three are whole", |s| {
            s["is_healthy"] == true && s["voters"] == 3 && member(s, leaving).is_null()
        })
        .unwrap();
    }
    rig.spawn(leaving).unwrap();
    let words = refused(rig.take(leaving).unwrap());
    assert!(words.contains("empty its data folder"), "{words}");
    let victim = rig.controller().unwrap();
    rig.kill(&[victim]).unwrap();
    for topic in topics {
        write(&mut r, topic, 10..20);
        holds(&mut r, topic, 20);
    }
}

#[test]
fn a_dead_broker_is_decommissioned_and_the_voters_become_fewer() {
    let mut rig = Rig::formed(5, &[]);
    let mut r = rig.router();
    create(&mut r, "t", &[5, 1, 4], &[]);
    write(&mut r, "t", 0..10);
    let (code, said) = rig.operate(2, "drain 1");
    assert!(code == 2 && said["error"].as_str().unwrap().contains("lake"), "{said}");
    assert_eq!(rig.operate(2, "decommission 9").0, 2);
    create(&mut r, "beyond", &[3], &[]);
    rig.until(2, "a table without rows is named", |s| s["notes"].to_string().contains("a rebalance: beyond"))
        .unwrap();
    rig.kill(&[5]).unwrap();
    let plan = || rig.operate(2, "rebalance --plan").1["notes"].to_string();
    eventually("a plan names the dead broker", plan, |notes| notes.contains("broker 5 is not live"));
    rig.must(2, "decommission 5");
    rig.must(3, "decommission 5");
    rig.until(2, "four brokers, of which three vote", |s| s["is_healthy"] == true && s["voters"] == 3)
        .unwrap();
    assert_eq!(rig.replicas_of(2, "t"), [1, 2, 4]);
    holds(&mut r, "t", 10);
    rig.spawn(5).unwrap();
    assert!(refused(rig.take(5).unwrap()).contains("empty its data folder"));
    rig.wipe(5);
    let usual = rig[5].spec.clone();
    rig[5].spec = usual.clone().set("level.max=2");
    rig.spawn(5).unwrap();
    assert!(refused(rig.take(5).unwrap()).contains("remove level.max"));
    assert_eq!(rig.status(2).unwrap()["problems"], serde_json::json!([]), "it has not become a member");
    rig[5].spec = usual;
    rig.start(&[5]).unwrap();
    rig.until(2, "its id is free for a new broker", |s| s["is_healthy"] == true && s["voters"] == 5).unwrap();
}

#[test]
fn a_drained_first_broker_without_tables_hands_the_lake_on() {
    let rig = Rig::three(&[]);
    rig.must(2, "drain 1");
    let mut r = rig.router();
    r.insist(&To::At(rig[2].ports.kafka), |c| c.ensure_topic("t", 1, &[], &[])).unwrap();
    write(&mut r, "t", 0..10);
    assert_eq!(rig.replicas_of(2, "t"), [2, 3]);
    crate::lake::gets_rows(&rig, 3, 10);
}
