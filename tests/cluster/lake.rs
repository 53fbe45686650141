//! A lake that is not shared, whose sole writer is broker 1: what the other brokers answer, and who removes files.

use crate::clients::{batch, create, write};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json};
use lipno_tests::client::Client;
use lipno_tests::harness::cluster::get;
use protocol::records::{BatchBuilder, Codec};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// `lipno lake`, through one broker.
pub fn lake(rig: &Rig, id: i32, args: &[&str]) -> (i32, Value) {
    lipno_json(&[&["lake"], args, &["--http", &rig[id].ports.http.to_string()]].concat())
}

#[track_caller]
pub fn gets_rows(rig: &Rig, id: i32, rows: i64) -> Value {
    eventually("the rows", || lake(rig, id, &["status", "t"]).1["tables"][0].take(), |t| t["rows"] == rows)
}

/// Stores a file with rows of topic t that no commit names yet.
pub fn upload(lake: &Path) -> PathBuf {
    let folder = lake.join("lipno/t/data/dt=2020-01-01/kp=00000");
    std::fs::create_dir_all(&folder).unwrap();
    let file = folder.join(format!("{:020}-{:020}-0-0badf00d.parquet", 1_000, 2_000));
    std::fs::write(&file, "rows").unwrap();
    file
}

#[test]
fn other_brokers_point_to_the_sole_writer_and_let_it_write_the_last_rows() {
    let mut rig = Rig::three(&["lake.commit.interval.ms=3600000", "level.max=3"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 3, 1], &[]);
    write(&mut r, "t", 0..10);
    gets_rows(&rig, 2, 10);
    assert_eq!([lake(&rig, 2, &["rebuild", "t"]).0, lake(&rig, 3, &["verify", "t"]).0], [0, 0]);
    let catalog = |rig: &Rig, id: i32| get(rig[id].ports.http, "/v1/namespaces/lipno/tables/t").unwrap().0;
    assert_eq!(ALL.map(|id| catalog(&rig, id)), [200, 307, 307]);
    write(&mut r, "t", 10..20);
    Client::connect(rig[3].ports.kafka).delete_topic("t").unwrap();
    assert_eq!(lake(&rig, 3, &["status"]).1["tables"][0]["rows"], 20);

    Client::connect(rig[1].ports.kafka).ensure_topic("away", 2, &[2, 3], &[]).unwrap();
    for command in ["status", "verify", "rebuild"] {
        let (_, said) = lipno(&["lake", command, "away", "--http", &rig[2].ports.http.to_string()]);
        assert!(said.contains("no replica of partitions 0, 1"), "{command}: {said}");
    }
    rig.kill(&[1]).unwrap();
    eventually("nobody is sent to the dead", || catalog(&rig, 2), |code| *code == 503);
}

#[test]
fn only_the_sole_writer_removes_files_and_after_a_recovery_only_of_verified_tables() {
    let shared = tempfile::tempdir().unwrap();
    let mut rig = Rig::three(&[&format!("lake.url={}", shared.path().display())]);
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &[]);
    write(&mut r, "t", 0..10);
    gets_rows(&rig, 1, 10);
    let file = upload(shared.path());
    rig.kill(&[2]).unwrap();
    rig[2].spec = rig[2].spec.clone().set("lake.upkeep.interval.ms=100").set("lake.orphan.age.ms=1");
    rig.heal();
    write(&mut r, "t", 10..20);
    gets_rows(&rig, 1, 20);
    assert!(file.exists(), "the sole writer may be about to commit it");

    rig.kill(&ALL).unwrap();
    let data = rig[2].spec.data.display().to_string();
    let told = lipno(&["cluster", "recover", "--data-dir", &data, "--set", "node.id=2", "--yes"]);
    assert!(told.0 == 0 && told.1.contains("Copy the lake now"), "{told:?}");
    rig[2].spec.join = None;
    rig.start(&[2]).unwrap();
    write(&mut r, "t", 20..30);
    assert!(gets_rows(&rig, 2, 30)["warning"].as_str().unwrap().contains("lipno lake verify"));
    assert!(file.exists(), "a commit that this broker missed may name it");
    assert_eq!(lake(&rig, 2, &["verify", "t"]).0, 0);

    // It is there if broker 2 had not heard of the last commit.
    let marker = shared.path().join("lipno/t/metadata/_lipno-keep-files");
    if marker.exists() {
        std::fs::remove_file(marker).unwrap();
    }
    eventually("it is swept", || file.exists(), |exists| !exists);
}

#[test]
fn a_commit_outlasts_the_loss_of_the_quorum() {
    let mut rig = Rig::three(&["lake.upkeep.interval.ms=100", "lake.orphan.age.ms=1000"]);
    let mut r = rig.router();
    create(&mut r, "t", &[1], &[]);
    write(&mut r, "t", 0..10);
    gets_rows(&rig, 1, 10);
    rig.kill(&[2, 3]).unwrap();
    let more = batch(BatchBuilder::new(Codec::None), 10..20);
    Client::connect(rig[1].ports.kafka).produce("t", 0, more).unwrap();
    let log = || std::fs::read_to_string(&rig[1].spec.log).unwrap();
    eventually("the outcome is unknown", log, |log| log.contains("a commit waits"));
    rig.heal();
    gets_rows(&rig, 1, 20);
    assert_eq!(lake(&rig, 1, &["verify", "t"]).0, 0);
}

#[test]
fn after_an_unclean_election_new_records_follow_the_rows_that_the_log_lost() {
    let mut rig = Rig::three(&["unclean.leader.election.enable=true"]);
    let mut r = rig.router();
    create(&mut r, "t", &[1, 2], &[]);
    write(&mut r, "t", 0..10);
    rig.kill(&[2]).unwrap();
    write(&mut r, "t", 10..20);
    gets_rows(&rig, 1, 20);
    rig.kill(&[1]).unwrap();
    rig.start(&[2]).unwrap();
    write(&mut r, "t", 20..25);
    rig.heal();
    gets_rows(&rig, 1, 25);
    let (code, verdict) = lake(&rig, 1, &["verify", "t"]);
    let found = &verdict["partitions"][0];
    assert!(code == 1 && found["missing"] == 0 && found["different"] == 10, "{verdict}");
    let (code, rebuilt) = lake(&rig, 1, &["rebuild", "t"]);
    assert!(code == 0 && rebuilt["rows"] == 25, "{rebuilt}");
    gets_rows(&rig, 1, 25);
}
