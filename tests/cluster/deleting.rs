//! Topics that are deleted while their tables are behind.

use crate::bad_days::offer;
use crate::clients::{create, holds, write};
use crate::coordinators::Txn;
use crate::lake::{gets_rows, lake};
use crate::rig::{ALL, Rig, eventually, lipno};
use lipno_tests::harness::router::To;
use protocol::ErrorCode;
use serde_json::Value;

const LAZY: &str = "lake.commit.interval.ms=3600000";

/// The table that topic t has left, once its log is gone.
#[track_caller]
fn left(rig: &Rig, id: i32) -> Value {
    let table = || {
        let all = lake(rig, id, &["status"]).1["tables"].take();
        all.as_array().into_iter().flatten().find(|t| t["topic"].is_null()).cloned().unwrap_or_default()
    };
    eventually("its log is gone", table, |t| t.is_object() && t["waits_for"].is_null())
}

/// Folders of partitions on a broker.
fn folders(rig: &Rig, id: i32) -> usize {
    let all = std::fs::read_dir(rig[id].spec.data.join("logs")).unwrap();
    all.map(|f| f.unwrap().path()).filter(|f| f.is_dir() && f.to_string_lossy().ends_with("-0")).count()
}

#[test]
fn a_deleted_topic_keeps_its_log_across_kills_until_its_table_has_every_record() {
    let mut rig = Rig::three(&[LAZY]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    gets_rows(&rig, 1, 10);
    // It alone writes the lake.
    rig.kill(&[1]).unwrap();
    write(&mut r, "t", 10..25);
    let second = To::At(rig[2].ports.kafka);
    r.insist(&second, |c| c.delete_topic("t")).unwrap();
    assert_eq!(
        (offer(&rig, 2, "t", -1, 25), rig.metadata(2).unwrap().topics.len()),
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, 0)
    );
    let notes = rig.status(2).unwrap()["notes"].to_string();
    assert!(notes.contains("until their tables have their last records: t"), "{notes}");
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..3);

    rig.kill(&[2, 3]).unwrap();
    rig.heal();
    let old = left(&rig, 3);
    assert_eq!((&old["rows"], &old["gaps"]), (&25.into(), &0.into()), "{old}");
    assert_eq!(gets_rows(&rig, 3, 3)["table"], "t");
    holds(&mut r, "t", 3);
    eventually("one log on each", || ALL.map(|id| folders(&rig, id)), |all| *all == [1; 3]);
    rig.equal_metadata().unwrap();
}

#[test]
fn open_transactions_of_a_deleted_topic_count_as_aborted() {
    let mut rig = Rig::planned(1, &[LAZY]);
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[1], &[]);
    let [open, committed] = ["open", "committed"].map(|id| Txn::begin(&mut r, id, true));
    open.write(&mut r, "t", 0);
    committed.write(&mut r, "t", 1);
    write(&mut r, "t", 2..5);
    committed.end(&mut r, true);
    r.insist(&To::Any, |c| c.delete_topic("t")).unwrap();
    open.end(&mut r, true);
    assert_eq!(left(&rig, 1)["rows"], 4);
}

#[test]
fn a_commit_whose_marker_is_late_still_reaches_the_table() {
    let mut rig = Rig::three(&[LAZY]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 1], &[("min.insync.replicas", "2")]);
    let txn = Txn::begin(&mut r, "id", true);
    txn.write(&mut r, "t", 0);
    // The partition takes no marker without it.
    rig.kill(&[1]).unwrap();
    rig.until(2, "it is fenced", |s| s["partitions"]["under_min_isr"] == 1).unwrap();
    txn.end(&mut r, true);
    r.insist(&To::At(rig[2].ports.kafka), |c| c.delete_topic("t")).unwrap();
    rig.heal();
    assert_eq!(left(&rig, 2)["rows"], 1);
}

/// A topic whose table stops after 10 of 15 records, at a value that is no JSON.
fn stuck(sets: &[&str]) -> Rig {
    let mut rig = Rig::planned(1, &[&["lake.commit.interval.ms=100"], sets].concat());
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[1], &[("lake.value.format", "json"), ("lake.bad.records", "suspend")]);
    write(&mut r, "t", 0..10);
    gets_rows(&rig, 1, 10);
    r.insist(&To::Any, |c| c.write_one("t", b"no JSON")).unwrap();
    write(&mut r, "t", 11..15);
    r.insist(&To::Any, |c| c.delete_topic("t")).unwrap();
    rig
}

#[test]
fn a_command_gives_the_log_up_and_the_table_shows_the_gap() {
    let rig = stuck(&["lake.retention.hold.free.percent=0"]);
    let http = rig[1].ports.http.to_string();
    let status = || lipno(&["lake", "status", "--http", &http]).1;
    eventually("the cause", status, |said| {
        said.contains("offset 10") && said.contains("topic t is deleted, and its log stays")
    });
    let give_up = || lipno(&["cluster", "give-up", "t", "--http", &http]);
    assert_eq!(give_up().0, 0);
    let old = left(&rig, 1);
    assert_eq!((&old["rows"], &old["gaps"]), (&10.into(), &1.into()), "{old}");
    eventually("no log", || folders(&rig, 1), |n| *n == 0);
    assert!(matches!(give_up(), (2, said) if said.contains("no deleted topic")));
}

#[test]
fn a_disk_that_is_nearly_full_gives_the_log_up() {
    let mut rig = stuck(&["lake.retention.hold.free.percent=100"]);
    assert_eq!(left(&rig, 1)["gaps"], 1);
    crate::bad_days::logs(&mut rig, 1, "the table of deleted topic t lacks its last records");
}
