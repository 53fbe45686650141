//! Partitions and tables while brokers are lost, and what an operator is shown meanwhile.

use crate::clients::{batch, create, holds, leader, write};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json, member};
use lipno_tests::client::Client;
use lipno_tests::harness::cluster::get;
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, Codec};
use std::process::Command;

/// Why one broker does not take a record with `acks=all`.
fn refusal_of(rig: &Rig, id: i32, topic: &str) -> Option<ErrorCode> {
    let record = batch(BatchBuilder::new(Codec::None), -1..0);
    Client::connect(rig[id].ports.kafka).produce(topic, 0, record).err()?.code()
}

#[test]
fn a_new_leader_has_every_record_and_knows_a_repeated_batch() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    let sent = write(&mut r, "t", 0..10);
    let refusal = eventually(
        "3 knows the topic",
        || refusal_of(&rig, 3, "t"),
        |e| *e != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    );
    assert_eq!(refusal, Some(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    rig.kill(&[2]).unwrap();
    assert_eq!(r.insist(&leader("t"), |c| c.produce("t", 0, sent.clone())), Ok(0));
    write(&mut r, "t", 10..20);
    holds(&mut r, "t", 20);
    rig.heal();
    assert_eq!(rig.equal_replicas(), Ok(2));
}

#[test]
fn acks_all_needs_min_isr_replicas_which_are_two_of_three_by_default() {
    let mut rig = Rig::planned(4, &[]);
    rig.start(&ALL).unwrap();
    rig.until(1, "three voters", |s| s["voters"] == 3).unwrap();
    rig.start(&[4]).unwrap();
    let mut r = rig.router();
    create(&mut r, "default", &[1, 3, 4], &[]);
    create(&mut r, "one", &[1, 3, 4], &[("min.insync.replicas", "1")]);
    create(&mut r, "three", &[1, 3, 4], &[("min.insync.replicas", "3")]);
    write(&mut r, "three", 0..1);

    rig.kill(&[4]).unwrap();
    write(&mut r, "default", 0..1);
    rig.until(1, "one partition is short", |s| s["partitions"]["under_min_isr"] == 1).unwrap();
    // A change of the metadata is answered when the partitions have heard of all before it.
    let settle =
        |rig: &Rig, name| Client::connect(rig[1].ports.kafka).ensure_topic(name, 1, &[1], &[]).unwrap();
    settle(&rig, "a");
    assert_eq!(refusal_of(&rig, 1, "three"), Some(ErrorCode::NOT_ENOUGH_REPLICAS));

    rig.kill(&[3]).unwrap();
    write(&mut r, "one", 0..1);
    settle(&rig, "b");
    assert_eq!(refusal_of(&rig, 1, "default"), Some(ErrorCode::NOT_ENOUGH_REPLICAS));
    holds(&mut r, "default", 1);

    // It is not the one that was in sync last.
    rig.start(&[4]).unwrap();
    write(&mut r, "default", 1..2);
    rig.heal();
    write(&mut r, "three", 1..2);
    rig.equal_replicas().unwrap();
}

#[test]
fn status_readyz_and_metrics_say_who_is_missing() {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[]);
    create(&mut r, "only", &[3], &[]);
    write(&mut r, "t", 0..10);
    let http = rig[1].ports.http;
    let (address, readyz) = (http.to_string(), || get(http, "/readyz").unwrap());
    let status = ["cluster", "status", "--http", &address];
    let shows = |rig: &Rig, name: &str, n| {
        eventually(name, || rig.metric(1, &format!("lipno_{name}")), |m| *m == Some(n))
    };
    let lag = r#"follower_lag{topic="t",partition="0",follower="3"}"#;
    eventually("all is well", || (lipno(&status).0, readyz().0), |s| *s == (0, 200));
    let controllers = || ALL.iter().map(|id| rig.metric(*id, "lipno_controller")).sum::<Option<u64>>();
    eventually("one controller", controllers, |n| *n == Some(1));

    rig.kill(&[3]).unwrap();
    write(&mut r, "t", 10..15);
    let (code, s) = lipno_json(&status);
    assert!(code == 1 && member(&s, 3)["state"] == "fenced" && s["troubled"][0]["topic"] == "only", "{s}");
    let missing = format!("broker 3 ({}) is missing", rig[3].ports.kafka);
    assert!(lipno(&status).1.contains(&missing));
    eventually("it is ready without", readyz, |(code, text)| *code == 200 && text.contains(&missing));
    let wanted = [
        ("partitions_under_replicated", 2),
        ("partitions_offline", 1),
        ("brokers_missing", 1),
        ("isr_shrinks_total", 1),
        (lag, 5),
    ];
    for (name, n) in wanted {
        shows(&rig, name, n);
    }
    rig.heal();
    for (name, n) in
        [("partitions_under_replicated", 0), ("partitions_offline", 0), ("isr_expands_total", 1), (lag, 0)]
    {
        shows(&rig, name, n);
    }

    rig.kill(&[2, 3]).unwrap();
    eventually("no quorum", readyz, |(code, text)| {
        *code == 503 && text.contains("broker 2") && text.contains(&missing)
    });
    shows(&rig, "metadata_quorum", 0);
    assert_eq!(lipno_json(&status).1["is_current"], false);
    rig.take(1).unwrap().terminate().unwrap();
    assert_eq!(lipno(&status).0, 2);

    rig.spawn(1).unwrap();
    let is_waiting = |text: &str| [2, 3].iter().all(|id| text.contains(&rig[*id].ports.peer.to_string()));
    eventually(
        "a start waits",
        || get(http, "/readyz").ok(),
        |a| matches!(a, Some((503, text)) if is_waiting(text)),
    );
    assert_eq!(get(http, "/healthz").unwrap().0, 200);
    rig.take(1).unwrap().terminate().unwrap();
}

#[test]
fn a_table_gets_each_row_once_while_its_leader_and_its_sole_writer_are_killed() {
    let mut rig = Rig::three(&["log.retention.check.interval.ms=100"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    // Its records are old enough to be deleted as soon as the table has them.
    create(&mut r, "brief", &[2, 3, 1], &[("retention.ms", "1"), ("segment.ms", "1")]);
    let writer = rig[1].ports.http.to_string();
    let mut end = 0;
    let mut more = || {
        for topic in ["t", "brief"] {
            write(&mut r, topic, end..end + 100);
        }
        end += 100;
        end
    };
    for victim in [2, 1, 3] {
        more();
        rig.kill(&[victim]).unwrap();
        more();
        let rows = more();
        rig.heal();
        for table in ["t", "brief"] {
            let status = || lipno_json(&["lake", "status", table, "--http", &writer]).1;
            eventually("every row", status, |s| s["tables"][0]["rows"] == rows);
        }
    }
    for table in ["t", "brief"] {
        let (code, verdict) = lipno_json(&["lake", "verify", table, "--http", &writer]);
        assert!(code == 0 && verdict["ok"] == true, "{verdict}");
    }
    assert!([2, 3].iter().all(|id| !rig[*id].spec.data.join("lake/lipno/t").exists()));
}

/// Broker 3 comes back after a kill of all with its logs as they were after `kept` of 200 records.
fn comes_back_with(kept: i64) {
    let mut rig = Rig::three(&[]);
    let mut r = rig.router();
    create(&mut r, "t", &[3, 1, 2], &[]);
    if kept > 0 {
        write(&mut r, "t", 0..kept);
    }
    let (logs, copy) = (rig[3].spec.data.join("logs"), rig.dir.path().join("copy"));
    rig.kill(&[3]).unwrap();
    assert!(Command::new("cp").arg("-R").arg(&logs).arg(&copy).status().unwrap().success());
    rig.heal();
    write(&mut r, "t", kept..200);
    rig.kill(&ALL).unwrap();
    std::fs::remove_dir_all(&logs).unwrap();
    std::fs::rename(&copy, &logs).unwrap();
    // Broker 1 led, so broker 3 is the next to be elected.
    rig.start(&[3, 2]).unwrap();
    write(&mut r, "t", 200..210);
    rig.heal();
    holds(&mut r, "t", 210);
    rig.equal_replicas().unwrap();
}

#[test]
fn a_log_that_is_gone_without_a_trace_empties_no_other() {
    comes_back_with(0);
}

#[test]
fn an_older_copy_of_a_log_shortens_no_other() {
    comes_back_with(100);
}
