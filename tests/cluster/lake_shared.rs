//! A lake in a folder that all brokers write: who converts and owns, what each broker answers, and brokers that do not reach it.

use crate::lake::{gets_rows, lake, upload};
use crate::rig::{ALL, Rig, eventually, lipno};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, TimestampMicrosecondType};
use lipno_tests::client::Client;
use lipno_tests::harness::cluster::get;
use lipno_tests::harness::router::{Router, To};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Topics without a number of replicas are spread over the brokers, one copy each.
const ONE_COPY: [&str; 1] = ["default.replication.factor=1"];
/// Whatever no table needs is removed at once.
const EAGER: [&str; 2] = ["lake.upkeep.interval.ms=50", "lake.orphan.age.ms=1"];

/// A file is looked for without pauses, so often at most.
const LOOKS_MAX: usize = 1_000_000;

pub fn folder(rig: &Rig) -> PathBuf {
    rig.dir.path().join("lake")
}

pub fn planned(brokers: i32, sets: &[&str]) -> Rig {
    let mut rig = Rig::planned(brokers, sets);
    let url = format!("lake.url={}", folder(&rig).display());
    for id in 1..=brokers {
        rig[id].spec = rig[id].spec.clone().set(&url).set("lake.shared=true");
    }
    rig
}

#[track_caller]
fn written_by(rig: &Rig, ids: &[i32]) {
    for id in ids {
        eventually("the writers", || lake(rig, *id, &["status"]).1, |s| s["writers"] == json!(ids));
    }
}

fn shared(brokers: i32, sets: &[&str]) -> Rig {
    started(planned(brokers, sets))
}

/// Starts all brokers, and waits until each writes the lake.
pub fn started(mut rig: Rig) -> Rig {
    let brokers = rig.seeds().len() as i32;
    let ids = Vec::from_iter(1..=brokers);
    rig.start(&[1]).unwrap();
    rig.start(&ids).unwrap();
    rig.until(1, "all vote", |s| s["voters"] == brokers && s["is_healthy"] == true).unwrap();
    written_by(&rig, &ids);
    rig
}

#[track_caller]
fn create(r: &mut Router, partitions: i32, configs: &[(&str, &str)]) {
    r.insist(&To::Any, |c| c.ensure_topic("t", partitions, &[], configs)).unwrap();
}

/// Writes one record to each of these partitions of topic t, once.
#[track_caller]
fn write(r: &mut Router, partitions: Range<i32>, value: &Value) {
    let (id, epoch) = r.insist(&To::Any, |c| c.init_producer_id()).unwrap();
    let (mut b, text) = (BatchBuilder::new(Codec::None).producer(id, epoch, 0), value.to_string());
    b.push(NewRecord { timestamp: 1_750_000_000_000, value: Some(text.as_bytes()), ..Default::default() });
    let batch = b.finish().unwrap();
    for p in partitions {
        r.insist(&To::Leader("t".into(), p), |c| c.produce("t", p, batch.clone())).unwrap();
    }
}

/// The table equals the log in so many partitions.
#[track_caller]
fn is_verified(rig: &Rig, id: i32, partitions: usize) {
    // It cannot tell while a partition has no leader.
    let (code, verdict) = eventually("a verdict", || lake(rig, id, &["verify", "t"]), |(code, _)| *code != 2);
    assert!(code == 0 && verdict["partitions"].as_array().unwrap().len() == partitions, "{verdict}");
}

/// The table's metadata as the catalog of a broker gives it, without a redirect.
fn loaded(rig: &Rig, id: i32) -> Value {
    let (code, body) = get(rig[id].ports.http, "/v1/namespaces/lipno/tables/t").unwrap();
    assert_eq!(code, 200, "{body}");
    serde_json::from_str::<Value>(&body).unwrap()["metadata"].take()
}

fn type_of(metadata: &Value, column: &str) -> Value {
    let schemas = metadata["schemas"].as_array().unwrap();
    let current = schemas.iter().find(|s| s["schema-id"] == metadata["current-schema-id"]).unwrap();
    let found = current["fields"].as_array().unwrap().iter().find(|f| f["name"] == column);
    found.map_or(Value::Null, |f| f["type"].clone())
}

pub fn data_files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|e| e.path());
    let below =
        |p: PathBuf| if p.extension().is_some_and(|e| e == "parquet") { vec![p] } else { data_files(&p) };
    paths.flat_map(below).collect()
}

/// The latest append time, in microseconds, that any file gives to a row of offset 0.
fn first_rows_appended_by(folder: &Path) -> i64 {
    let mut latest = 0;
    for path in data_files(folder) {
        let file = ParquetRecordBatchReaderBuilder::try_new(std::fs::File::open(path).unwrap()).unwrap();
        for batch in file.build().unwrap().map(Result::unwrap) {
            let offsets = batch["kafka_offset"].as_primitive::<Int64Type>().values();
            let times = batch["kafka_append_time"].as_primitive::<TimestampMicrosecondType>().values();
            let first = offsets.iter().zip(times).filter(|(offset, _)| **offset == 0);
            latest = first.fold(latest, |latest, (_, us)| latest.max(*us));
        }
    }
    latest
}

#[test]
fn partitions_with_one_copy_anywhere_get_rows_and_every_broker_answers_for_them() {
    let rig = shared(3, &[&ONE_COPY[..], &EAGER].concat());
    let mut r = rig.router();
    create(&mut r, 30, &[]);
    write(&mut r, 0..30, &json!({"price": 1}));
    gets_rows(&rig, 1, 30);
    // Only now is broker 1 sure to know the topic, which another one may have created.
    let metadata = rig.metadata(1).unwrap();
    let leaders = metadata.topics.iter().flat_map(|t| &t.partitions).map(|p| p.leader_id);
    assert_eq!(leaders.collect::<std::collections::BTreeSet<_>>(), ALL.into(), "no broker is pinned");
    assert_eq!(type_of(&loaded(&rig, 1), "price"), "long");
    // Brokers that do not own the table need the wider column, too.
    write(&mut r, 1..30, &json!({"price": 1.5}));
    for id in ALL {
        let status = gets_rows(&rig, id, 59);
        assert_eq!((&status["lag_offsets"], &status["columns_incomplete"]), (&json!(0), &json!({})));
        assert_eq!(type_of(&loaded(&rig, id), "price"), "double");
        let (code, rebuilt) = lake(&rig, id, &["rebuild", "t"]);
        assert!(code == 0 && rebuilt["rows"] == 59, "{rebuilt}");
        is_verified(&rig, id, 30);
        let (code, found) = lake(&rig, id, &["snapshot", "t", "--partition", "1", "--time", "0"]);
        assert!(code == 0 && found["offset"] == 0, "{found}");
    }
    write(&mut r, 0..30, &json!({"price": 2}));
    gets_rows(&rig, 2, 89);
    is_verified(&rig, 2, 30);
}

#[test]
fn a_deleted_topic_gets_its_last_rows_from_all_brokers_and_a_dropped_one_leaves_nothing() {
    ["level.max=3", "level.max=4"].into_iter().for_each(deletes_with_all_rows);
}

fn deletes_with_all_rows(level: &str) {
    let rig = shared(3, &[&ONE_COPY[..], &EAGER, &["lake.commit.interval.ms=3600000", level]].concat());
    let mut r = rig.router();
    create(&mut r, 3, &[("lake.on.topic.delete", "drop"), ("lake.commit.interval.ms", "100")]);
    write(&mut r, 0..3, &json!({"n": 1}));
    gets_rows(&rig, 1, 3);
    Client::connect(rig[2].ports.kafka).delete_topic("t").unwrap();
    for id in ALL {
        eventually("it is forgotten", || lake(&rig, id, &["status"]).1, |s| s["tables"] == json!([]));
    }
    assert!(!folder(&rig).join("lipno/t").exists());

    create(&mut r, 3, &[]);
    write(&mut r, 0..1, &json!({"n": 1}));
    gets_rows(&rig, 1, 1);
    write(&mut r, 0..3, &json!({"n": 2}));
    for id in ALL {
        eventually("the lag of all", || gets_rows(&rig, id, 1), |t| t["lag_offsets"] == 3);
    }
    Client::connect(rig[3].ports.kafka).delete_topic("t").unwrap();
    let table = || lake(&rig, 3, &["status"]).1["tables"][0].take();
    assert_eq!(eventually("its log is gone", table, |t| t["waits_for"].is_null())["rows"], 4);
}

#[test]
fn rows_merges_and_sweeps_go_on_without_any_one_broker() {
    let mut rig = shared(3, &EAGER);
    let (mut r, mut rows) = (rig.router(), 0);
    create(&mut r, 3, &[]);
    for dead in ALL {
        let other = dead % 3 + 1;
        rig.kill(&[dead]).unwrap();
        for n in 0..8 {
            write(&mut r, 0..3, &json!({"n": n}));
            rows += 3;
            gets_rows(&rig, other, rows);
        }
        let is_merged = |t: &Value| t["files"].as_i64() < Some(3 * 8) && t["owner"] != dead;
        eventually("the new owner merges", || gets_rows(&rig, other, rows), is_merged);
        let orphan = upload(&folder(&rig));
        write(&mut r, 0..1, &json!({"n": 0}));
        rows += 1;
        eventually("the new owner sweeps", || orphan.exists(), |exists| !exists);
        is_verified(&rig, other, 3);
        rig.heal();
        written_by(&rig, &ALL);
    }
}

#[test]
fn a_sweep_spares_what_a_broker_holds_and_voids_what_a_frozen_one_held() {
    let mut rig = shared(3, &[&ONE_COPY[..], &EAGER].concat());
    let mut r = rig.router();
    create(&mut r, 3, &[]);
    // Each file is old enough for a sweep before it is committed.
    for n in 1..=5 {
        write(&mut r, 0..3, &json!({"n": n}));
        gets_rows(&rig, 1, 3 * n);
    }
    is_verified(&rig, 1, 3);
    let owner = gets_rows(&rig, 1, 15)["owner"].as_i64().unwrap() as i32;
    let metadata = rig.metadata(owner).unwrap();
    let frozen = metadata.topics[0].partitions.iter().find(|p| p.leader_id != owner).unwrap();
    let (frozen, partition) = (frozen.leader_id, frozen.partition_index);
    let files = folder(&rig).join("lipno/t/data");
    // It is frozen as soon as it has stored a file, which is mostly before the commit.
    let before = data_files(&files);
    write(&mut r, partition..partition + 1, &json!({"n": 0}));
    let is_stored = || data_files(&files).iter().any(|f| !before.contains(f));
    let looks = (0..LOOKS_MAX).take_while(|_| !is_stored()).count();
    assert!(looks < LOOKS_MAX, "no file was stored");
    rig.process(frozen).unwrap().signal(Signal::STOP).unwrap();
    let orphan = upload(&folder(&rig));
    eventually("the sweep does without it", || orphan.exists(), |exists| !exists);
    rig.process(frozen).unwrap().signal(Signal::CONT).unwrap();
    written_by(&rig, &ALL);
    gets_rows(&rig, frozen, 16);
    is_verified(&rig, frozen, 3);
}

#[test]
fn a_broker_with_another_lake_writes_nothing_and_says_so() {
    let mut rig = planned(3, &[]);
    let (right, other) = (rig[3].spec.clone(), rig.dir.path().join("other"));
    rig[3].spec = right.clone().set(format!("lake.url={}", other.display()));
    rig.start(&[1]).unwrap();
    rig.heal();
    written_by(&rig, &[1, 2]);
    let told = |rig: &Rig, words: &str| {
        let has_them = |s: &Value| s["store_error"].as_str().is_some_and(|why| why.contains(words));
        eventually("the reason", || lake(rig, 3, &["status"]).1, has_them);
        let log = || std::fs::read_to_string(&rig[3].spec.log).unwrap();
        eventually("the reason in its log", log, |log| log.contains(words));
    };
    told(&rig, "Give all brokers the same lake.url");
    let mut r = rig.router();
    create(&mut r, 3, &[]);
    write(&mut r, 0..3, &json!({"n": 1}));
    gets_rows(&rig, 3, 3);
    is_verified(&rig, 3, 3);
    assert_eq!(std::fs::read_dir(&other).unwrap().count(), 0);

    // So it looks to a broker on whose machine the folder is not mounted.
    rig.kill(&[3]).unwrap();
    let claim = folder(&rig).join("lipno/_lipno-cluster.json");
    std::fs::rename(&claim, other.join("claim")).unwrap();
    rig[3].spec = right;
    // The others may miss the claim as well, so the cluster need not be healthy.
    rig.start(&[3]).unwrap();
    for words in ["is not the same folder as that of the other brokers", "If no broker has"] {
        rig.until(3, words, |status| status.to_string().contains(words)).unwrap();
    }
    assert!(!claim.exists());
    std::fs::rename(other.join("claim"), &claim).unwrap();
    written_by(&rig, &ALL);
    eventually("no error", || lake(&rig, 3, &["status"]).1, |s| s.get("store_error") == Some(&Value::Null));
}

#[test]
fn a_cluster_whose_lake_is_mounted_nowhere_is_not_healthy() {
    let mut rig = shared(3, &[]);
    let mut r = rig.router();
    create(&mut r, 3, &[]);
    write(&mut r, 0..3, &json!({"n": 1}));
    gets_rows(&rig, 1, 3);
    rig.kill(&ALL).unwrap();
    std::fs::rename(folder(&rig), rig.dir.path().join("away")).unwrap();
    rig.start(&ALL).unwrap();
    crate::bad_days::complains(&rig, 2, "the lake cannot be written by broker");
}

#[test]
fn rows_go_on_while_the_first_of_five_brokers_is_decommissioned() {
    let mut rig = shared(5, &[]);
    let mut r = rig.router();
    create(&mut r, 10, &[]);
    write(&mut r, 0..10, &json!({"n": 0}));
    gets_rows(&rig, 5, 10);
    let files = folder(&rig).join("lipno/t/data");
    let before_us = first_rows_appended_by(&files);
    let (http, mut rows) = (rig[2].ports.http.to_string(), 10);
    std::thread::scope(|threads| {
        let leaving = threads.spawn(|| lipno(&["cluster", "decommission", "1", "--http", &http]));
        while !leaving.is_finished() {
            write(&mut r, 0..10, &json!({"n": rows}));
            rows += 10;
        }
        let (code, said) = leaving.join().unwrap();
        assert_eq!(code, 0, "{said}");
    });
    assert_eq!(rig.take(1).unwrap().wait_exit().unwrap().code(), Some(0));
    written_by(&rig, &[2, 3, 4, 5]);
    write(&mut r, 0..10, &json!({"n": rows}));
    gets_rows(&rig, 5, rows + 10);
    // The owner may still change, as leaders are balanced.
    eventually("a rebuild", || lake(&rig, 3, &["rebuild", "t"]), |(code, _)| *code == 0);
    assert_eq!(first_rows_appended_by(&files), before_us, "the new replicas have the times of their copies");
    (2..=5).for_each(|id| is_verified(&rig, id, 10));
}
