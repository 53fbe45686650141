//! Members that move, lose their disks, stay away, or never come back.

use crate::clients::{committed, create, holds, leader, write};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json, member, refused};
use lipno_tests::client::{Client, by_topic};
use lipno_tests::harness::cluster::Ports;
use lipno_tests::harness::process::Spec;
use lipno_tests::harness::router::To;
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use std::process::Command;

#[test]
fn each_broker_comes_back_at_a_new_address() {
    let mut rig = Rig::three(&[]);
    create(&mut rig.router(), "t", &[], &[]);
    for (id, n) in ALL.into_iter().zip(0..) {
        rig.take(id).unwrap().terminate().unwrap();
        rig[id].ports = Ports::fresh().unwrap();
        write(&mut rig.router(), "t", n..n + 1);
        rig.heal();
        let Ports { kafka, peer, .. } = rig[id].ports;
        let shown = rig.until(id % 3 + 1, "the new addresses", |s| {
            member(s, id)["kafka"] == kafka.to_string() && member(s, id)["peer"] == peer.to_string()
        });
        shown.unwrap();
    }
    // No broker is where another one first met it.
    rig.kill(&ALL).unwrap();
    rig.heal();
    holds(&mut rig.router(), "t", 3);
    rig.equal_replicas().unwrap();
}

#[test]
fn a_wiped_disk_copies_its_replicas_again_and_never_leads_empty() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[3, 1, 2], &[]);
    create(&mut r, "only", &[3], &[]);
    write(&mut r, "t", 0..100);
    write(&mut r, "only", 0..1);
    rig.kill(&[3]).unwrap();
    let old = rig.spec("old");
    std::fs::rename(&rig[3].spec.data, &old.data).unwrap();
    rig.start(&[3]).unwrap();
    write(&mut r, "t", 100..110);
    let status = rig.until(3, "it votes and has caught up", |s| {
        member(s, 3)["role"] == "voter" && s["partitions"]["under_replicated"] == 1
    });
    let status = status.unwrap();
    assert!(
        status["troubled"][0]["topic"] == "only" && status["troubled"][0]["leader"].is_null(),
        "{status}"
    );
    assert!(status["problems"].to_string().contains("lost its data"), "{status}");
    rig.equal_replicas().unwrap();

    let said = refused(Spec { data: old.data, log: old.log, ..rig[3].spec.clone() }.start().unwrap().process);
    assert!(said.contains("this disk was removed"), "{said}");
    rig.kill(&[1]).unwrap();
    write(&mut r, "t", 110..120);
    eventually("3 leads", || r.id_of(&leader("t")), |id| *id == Ok(3)).unwrap();
    holds(&mut r, "t", 120);
}

#[test]
fn a_broker_with_an_offline_log_is_not_healthy() {
    let mut rig = Rig::planned(1, &[]);
    rig.start(&[1]).unwrap();
    create(&mut rig.router(), "t", &[1], &[]);
    write(&mut rig.router(), "t", 0..1);
    rig.take(1).unwrap().terminate().unwrap();
    let paths = std::fs::read_dir(rig[1].spec.data.join("logs")).unwrap().map(|f| f.unwrap().path());
    paths.filter(|path| path.is_dir()).for_each(|log| std::fs::remove_dir_all(log).unwrap());
    rig.start(&[1]).unwrap();
    let status = rig.until(1, "the log is named", |s| s["problems"].to_string().contains("are offline: t-0"));
    assert_eq!(status.unwrap()["is_healthy"].as_bool(), Some(false));
}

#[test]
fn a_cloned_disk_and_a_second_disk_with_the_same_id_are_refused() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[], &[]);
    write(&mut r, "t", 0..10);
    rig.take(3).unwrap().terminate().unwrap();
    let [clone, second] = ["clone", "second"].map(|name| {
        let Spec { data, log, .. } = rig.spec(name);
        Ports::fresh().unwrap().of(Spec { data, log, ..rig[3].spec.clone() })
    });
    assert!(Command::new("cp").arg("-a").args([&rig[3].spec.data, &clone.data]).status().unwrap().success());
    rig.heal();
    let epoch = |rig: &Rig| member(&rig.status(1).unwrap(), 3)["epoch"].as_i64().unwrap();
    let before = epoch(&rig);

    let [clone, second] = [clone, second].map(|spec| spec.start().unwrap().process).map(refused);
    assert!(clone.contains("is a clone of the one that broker 3"), "{clone}");
    assert!(second.contains("node.id=3 is in use"), "{second}");
    rig.whole().unwrap();
    assert_eq!(epoch(&rig), before);
    write(&mut r, "t", 10..20);
    rig.equal_replicas().unwrap();
}

#[test]
fn a_learner_replaces_a_voter_that_stays_away() {
    let mut rig = Rig::planned(4, &["controller.quorum.voter.replace.ms=3000"]);
    rig.start(&[1, 2]).unwrap();
    let two = rig.status(2).unwrap();
    assert!(two["voters"] == 1 && two["notes"].to_string().contains("one copy"), "{two}");
    rig.start(&[3]).unwrap();
    rig.until(1, "three voters", |s| s["voters"] == 3).unwrap();
    rig.start(&[4]).unwrap();
    assert_eq!(member(&rig.status(4).unwrap(), 4)["role"], "learner");

    rig.kill(&[1]).unwrap();
    for id in [3, 4] {
        rig.until(id, "the learner votes", |s| member(s, 4)["role"] != "learner" && s["voters"] == 3)
            .unwrap();
    }
    // Two of the first three voters are gone now.
    rig.kill(&[2]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[3, 4], &[]);
    write(&mut r, "t", 0..10);
    rig.heal();
    rig.equal_metadata().unwrap();
}

/// One large entry in Raft's log: a config of the topic `t` that has no effect.
fn large_change(client: &mut Client, n: u32) {
    let value = Some(format!("{}{n}:1", "0".repeat(30_000)).into());
    let configs = vec![AlterableConfig {
        name: "leader.replication.throttled.replicas".into(),
        config_operation: 0,
        value,
    }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
    let answer: IncrementalAlterConfigsResponse =
        client.call(44, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

#[test]
fn a_broker_that_was_away_gets_a_snapshot() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[], &[]);
    write(&mut r, "t", 0..10);
    let old = rig.metadata(r.id_of(&leader("t")).unwrap()).unwrap().topics[0].topic_id;
    let old = rig[3].spec.data.join(format!("logs/{old}-0"));
    assert!(old.exists());
    rig.kill(&[3]).unwrap();
    let first = To::At(rig[1].ports.kafka);
    r.insist(&first, |c| c.delete_topic("t")).unwrap();
    create(&mut r, "t", &[], &[]);
    let snapshot = |rig: &Rig, id: i32| std::fs::read(rig[id].spec.data.join("raft/snapshot")).ok();
    let mut client = Client::connect(rig[1].ports.kafka);
    let is_made = (0..5_000).any(|n| {
        large_change(&mut client, n);
        [1, 2].iter().all(|id| snapshot(&rig, *id).is_some())
    });
    assert!(is_made && snapshot(&rig, 3).is_none());
    write(&mut r, "t", 0..5);
    rig.heal();
    let said = rig.process(3).unwrap().words();
    assert!(said.contains("caught up by a snapshot"), "{said}");
    eventually("the deleted topic's log is removed", || old.exists(), |exists| !exists);

    rig.kill(&[3]).unwrap();
    rig.heal();
    rig.equal_metadata().unwrap();
    rig.equal_replicas().unwrap();
}

#[test]
fn one_broker_recovers_the_cluster_and_new_ones_join_it() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[], &[]);
    write(&mut r, "t", 0..10);
    r.insist(&To::Group("g".into()), |c| c.commit("g", None, &by_topic([("t".into(), 0, 7)]))).unwrap();
    let data = rig[2].spec.data.display().to_string();
    let recover = ["cluster", "recover", "--data-dir", &data, "--set", "node.id=2", "--yes"];
    assert_eq!(lipno(&recover).0, 2, "the broker runs");
    rig.kill(&ALL).unwrap();
    let (code, said) = lipno(&recover[..6]);
    assert!(code == 2 && said.contains("--yes"), "{said}");
    let (code, report) = lipno_json(&recover);
    assert!(code == 0 && report["in_sync"].to_string().contains("t-0"), "{report}");

    rig[2].spec.join = None;
    rig.start(&[2]).unwrap();
    write(&mut r, "t", 10..20);
    assert_eq!(committed(&mut r, "g", "t"), 7);
    assert!(r.find(&leader("t")).unwrap().epoch >= 1_000);
    assert!(r.insist(&To::Any, |c| c.init_producer_id()).unwrap().0 >= 1_000_000);
    for id in [1, 3] {
        rig.wipe(id);
        rig[id].spec.join = Some(rig[2].ports.peer.to_string());
    }
    rig.heal();
    rig.equal_replicas().unwrap();
    rig.kill(&[2]).unwrap();
    holds(&mut r, "t", 20);
}
