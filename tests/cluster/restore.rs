//! A cluster from its lake: `lipno restore`, `lipno cluster recover` with saves, and an old cluster that wakes up.

use crate::clients::{batch, committed, create, holds, leader, write};
use crate::cold::{COLD, QUICK, fill, gives, is_saved, offset, releases};
use crate::lake::lake;
use crate::lake_shared::{data_files, folder, planned, started};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json, lipno_with, refused};
use lipno_tests::client::{Client, by_topic};
use lipno_tests::harness::cluster::{SECRET, get};
use lipno_tests::harness::router::{Router, To};
use protocol::records::{BatchBuilder, Codec};
use rustix::process::Signal;
use serde_json::Value;

/// Brokers with empty folders for the lake of `old`; none is started.
pub fn successor(old: &Rig, brokers: i32) -> Rig {
    let url = format!("lake.url={}", folder(old).display());
    Rig::planned(brokers, &[&QUICK[..], &[&url, "lake.shared=true"]].concat())
}

/// `lipno restore --json` into the folder of the first new broker.
pub fn restore(old: &Rig, new: &Rig, flags: &[&str], env: &[(&str, &str)]) -> (Option<i32>, Value) {
    let (from, to) = (folder(old).display().to_string(), new[1].spec.data.display().to_string());
    let args = [&["restore", "--from", &from, "--data-dir", &to, "--json"], flags].concat();
    let (code, text) = lipno_with(&args, &[env, &[("LIPNO_CLUSTER_SECRET", SECRET)]].concat());
    (code, serde_json::from_str(&text).unwrap_or(Value::String(text)))
}

#[track_caller]
pub fn restored(old: &Rig, brokers: i32, flags: &[&str]) -> (Rig, Router) {
    let new = successor(old, brokers);
    let (code, report) = restore(old, &new, &[&["--yes"], flags].concat(), &[]);
    assert!(code == Some(0) && report["is_done"] == true, "{report}");
    let new = started(new);
    let router = new.router();
    (new, router)
}

fn topic<'a>(report: &'a Value, name: &str) -> &'a Value {
    report["topics"].as_array().into_iter().flatten().find(|t| t["name"] == name).unwrap_or(&Value::Null)
}

#[test]
fn the_lake_alone_gives_topics_records_and_groups_back() {
    let mut old = started(planned(3, &QUICK));
    let mut r = old.router();
    create(&mut r, "t", &ALL, &COLD);
    create(&mut r, "plain", &ALL, &[]);
    create(&mut r, "compacted", &ALL, &[("cleanup.policy", "compact"), ("lake.mode", "copy")]);
    create(&mut r, "off", &ALL, &[("lake.mode", "off")]);
    fill(&mut r, "t", 0..600);
    fill(&mut r, "compacted", 0..5);
    write(&mut r, "plain", 0..50);
    write(&mut r, "off", 0..10);
    r.insist(&To::Group("g".into()), |c| c.commit("g", None, &by_topic([("t".into(), 0, 123)]))).unwrap();
    releases(&mut r, "t", 600);
    let unused = successor(&old, 1);
    let report =
        eventually("the save", || restore(&old, &unused, &[], &[]).1, |report| report["groups"] == 1);
    let fates = ["t", "plain", "compacted", "off"].map(|name| topic(&report, name)["fate"].as_str().unwrap());
    assert_eq!(
        (fates, &topic(&report, "off")["lost_offsets"]),
        (["cold", "cold", "filled", "empty"], &10.into())
    );
    assert!(!unused[1].spec.data.exists(), "nothing changes without --yes");
    old.kill(&ALL).unwrap();
    ALL.into_iter().for_each(|id| old.wipe(id));

    let (mut new, mut r) = restored(&old, 3, &[]);
    assert_eq!(committed(&mut r, "g", "t"), 123);
    fill(&mut r, "t", 600..700);
    new.whole().unwrap();
    new.kill(&[1]).unwrap();
    gives(&mut r, "t", 0..700);
    gives(&mut r, "compacted", 0..5);
    holds(&mut r, "plain", 50);
    write(&mut r, "off", 10..11);
    crate::lake::gets_rows(&new, 2, 700);
    assert_eq!(lake(&new, 2, &["verify", "t"]).0, 0);
}

#[test]
fn an_old_cluster_that_wakes_up_takes_no_records_and_removes_no_files() {
    let mut old = started(planned(1, &QUICK));
    let mut r = old.router();
    create(&mut r, "t", &[], &COLD);
    fill(&mut r, "t", 0..400);
    is_saved(&old, 1, "t", 400);
    old.process(1).unwrap().signal(Signal::STOP).unwrap();
    let (new, mut n) = restored(&old, 1, &[]);
    fill(&mut n, "t", 400..900);
    releases(&mut n, "t", 900);
    old.process(1).unwrap().signal(Signal::CONT).unwrap();
    let status = old.until(1, "it knows", |s| s["is_healthy"] == false).unwrap();
    assert!(status.to_string().contains("nor takes records"), "{status}");
    let (code, why) = get(old[1].ports.http, "/readyz").unwrap();
    assert!(code == 503 && why.contains("nor takes records"), "{why}");
    let late = batch(BatchBuilder::new(Codec::None), 0..1);
    assert!(Client::connect(old[1].ports.kafka).produce("t", 0, late).is_err());
    // A start removes what its tables do not name, too.
    old.kill(&[1]).unwrap();
    old.start(&[1]).unwrap();
    old.until(1, "it still knows", |s| s["is_healthy"] == false).unwrap();
    fill(&mut n, "t", 900..1_000);
    is_saved(&new, 1, "t", 1_000);
    gives(&mut n, "t", 0..1_000);
    assert_eq!(lake(&new, 1, &["verify", "t"]).0, 0);
}

#[test]
fn a_folder_from_before_the_first_save_removes_no_file() {
    let mut rig = planned(1, &QUICK);
    rig[1].spec = rig[1].spec.clone().set("lake.shared=false");
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[], &[]);
    fill(&mut r, "t", 0..20);
    crate::lake::gets_rows(&rig, 1, 20);
    rig.kill(&[1]).unwrap();
    let (data, backup) = (rig[1].spec.data.clone(), rig.dir.path().join("backup"));
    assert!(
        std::process::Command::new("cp").arg("--archive").args([&data, &backup]).status().unwrap().success()
    );
    rig.start(&[1]).unwrap();
    COLD.iter().for_each(|(key, value)| r.insist(&To::Any, |c| c.set_topic_config("t", key, value)).unwrap());
    fill(&mut r, "t", 20..600);
    is_saved(&rig, 1, "t", 600);
    rig.kill(&[1]).unwrap();
    rig.wipe(1);
    std::fs::rename(backup, data).unwrap();
    rig.start(&[1]).unwrap();
    rig.until(1, "it knows", |s| s.to_string().contains("nor takes records")).unwrap();
    rig.kill(&[1]).unwrap();
    let (_new, mut r) = restored(&rig, 1, &[]);
    gives(&mut r, "t", 0..600);
}

#[test]
fn a_recovery_keeps_what_only_a_damaged_save_had_named() {
    let mut rig = started(planned(1, &QUICK));
    let mut r = rig.router();
    create(&mut r, "t", &[], &COLD);
    fill(&mut r, "t", 0..100);
    is_saved(&rig, 1, "t", 100);
    let early = lake(&rig, 1, &["status"]).1["saves"]["number"].as_u64().unwrap();
    fill(&mut r, "t", 100..700);
    releases(&mut r, "t", 700);
    rig.kill(&[1]).unwrap();
    for save in std::fs::read_dir(folder(&rig).join("_lipno-saves/lipno")).unwrap().flatten() {
        if save.file_name().to_string_lossy().parse().is_ok_and(|number: u64| number > early) {
            std::fs::write(save.path(), "damaged").unwrap();
        }
    }
    assert!(restore(&rig, &successor(&rig, 1), &[], &[]).1["warnings"].to_string().contains("are damaged"));
    let (data, url) =
        (rig[1].spec.data.display().to_string(), format!("lake.url={}", folder(&rig).display()));
    assert_eq!(lipno(&["cluster", "recover", "--data-dir", &data, "--yes", "--set", &url]).0, 0);
    rig.start(&[1]).unwrap();
    gives(&mut r, "t", 0..700);
}

#[test]
fn a_recovery_just_after_a_topic_became_cold_keeps_its_newest_records() {
    let mut rig = started(planned(1, &QUICK));
    let mut r = rig.router();
    create(&mut r, "t", &[], &[]);
    fill(&mut r, "t", 0..20);
    crate::lake::gets_rows(&rig, 1, 20);
    for (key, value) in [("lake.commit.interval.ms", "3600000"), COLD[0]] {
        r.insist(&To::Any, |c| c.set_topic_config("t", key, value)).unwrap();
    }
    is_saved(&rig, 1, "t", 20);
    fill(&mut r, "t", 20..25);
    rig.kill(&[1]).unwrap();
    let (data, url) =
        (rig[1].spec.data.display().to_string(), format!("lake.url={}", folder(&rig).display()));
    assert_eq!(lipno(&["cluster", "recover", "--data-dir", &data, "--yes", "--set", &url]).0, 0);
    rig.start(&[1]).unwrap();
    gives(&mut r, "t", 0..25);
}

#[test]
fn a_rebuild_after_a_recovery_keeps_the_rows_that_the_log_lacks() {
    let mut rig = started(planned(1, &[&QUICK[..], &["lake.saves=true"]].concat()));
    let mut r = rig.router();
    // A saved cold topic shows that the other table's commits are saved, too.
    let saved = |rig: &Rig, r: &mut Router, rows: i64, round: i64| {
        crate::lake::gets_rows(rig, 1, rows);
        fill(r, "cold", round..round + 1);
        is_saved(rig, 1, "cold", round + 1);
    };
    create(&mut r, "t", &[], &[]);
    create(&mut r, "cold", &[], &COLD);
    write(&mut r, "t", 0..100);
    saved(&rig, &mut r, 100, 0);
    rig.kill(&[1]).unwrap();
    let (data, backup) = (rig[1].spec.data.clone(), rig.dir.path().join("backup"));
    assert!(
        std::process::Command::new("cp").arg("--archive").args([&data, &backup]).status().unwrap().success()
    );
    rig.start(&[1]).unwrap();
    write(&mut r, "t", 100..120);
    saved(&rig, &mut r, 120, 1);
    rig.kill(&[1]).unwrap();
    rig.wipe(1);
    std::fs::rename(backup, &data).unwrap();
    let (data, url) = (data.display().to_string(), format!("lake.url={}", folder(&rig).display()));
    assert_eq!(lipno(&["cluster", "recover", "--data-dir", &data, "--yes", "--set", &url]).0, 0);
    rig.start(&[1]).unwrap();
    // At first the log ends below the table. With the next record, it has an empty batch there.
    for rows in [120, 130] {
        if rows > 120 {
            write(&mut r, "t", 120..rows);
        }
        crate::lake::gets_rows(&rig, 1, rows);
        let (code, rebuilt) = lake(&rig, 1, &["rebuild", "t"]);
        assert!(code == 0 && rebuilt["rows"] == rows, "{rebuilt}");
        crate::lake::gets_rows(&rig, 1, rows);
    }
}

#[test]
fn a_killed_restore_is_run_again_and_may_skip_offsets() {
    let mut old = started(planned(1, &QUICK));
    let mut r = old.router();
    create(&mut r, "t", &[], &COLD);
    fill(&mut r, "t", 0..300);
    is_saved(&old, 1, "t", 300);
    old.kill(&[1]).unwrap();
    let (mut new, late) = (successor(&old, 1), crate::lake::upload(&folder(&old)));
    let moved = old.dir.path().join("moved");
    std::fs::rename(folder(&old), &moved).unwrap();
    let (code, said) = lipno(&[
        "restore",
        "--from",
        &moved.display().to_string(),
        "--data-dir",
        &new[1].spec.data.display().to_string(),
    ]);
    assert!(code == 0 && said.contains("is a copy of"), "{said}");
    std::fs::rename(moved, folder(&old)).unwrap();
    for step in ["takeover", "seeded"] {
        assert_ne!(restore(&old, &new, &["--yes"], &[("LIPNO_CRASH_AT", step)]).0, Some(0));
        new.spawn(1).unwrap();
        assert!(refused(new.take(1).unwrap()).contains("run `lipno restore` again"));
    }
    let (code, report) = restore(&old, &new, &["--yes", "--skip-offsets", "700"], &[]);
    assert!(code == Some(0) && report["moved_files"] == 1 && !late.exists(), "{report}");
    assert!(restore(&old, &new, &["--yes"], &[]).1.to_string().contains("has a broker's data"));
    let spec = new[1].spec.clone();
    new[1].spec = spec.clone().set("lake.url=");
    new.spawn(1).unwrap();
    assert!(refused(new.take(1).unwrap()).contains("was restored from"));
    new[1].spec = spec;
    let new = started(new);
    let mut r = new.router();
    assert_eq!([offset(&mut r, "t", -2), offset(&mut r, "t", -1)], [0, 1_000]);
    fill(&mut r, "t", 1_000..1_500);
    releases(&mut r, "t", 1_500);
    crate::lake::gets_rows(&new, 1, 800);
    assert_eq!(lake(&new, 1, &["verify", "t"]).0, 0);
    let mut c = Client::connect(new[1].ports.kafka);
    eventually("the first records", || c.read_all("t").unwrap().len(), |records| *records > 0);
}

#[test]
fn a_recovery_from_a_stale_folder_keeps_the_tables_and_their_files() {
    let mut rig = started(planned(3, &QUICK));
    let mut r = rig.router();
    create(&mut r, "t", &ALL, &COLD);
    fill(&mut r, "t", 0..200);
    rig.kill(&[3]).unwrap();
    fill(&mut r, "t", 200..800);
    create(&mut r, "later", &[1, 2], &COLD);
    fill(&mut r, "later", 0..50);
    is_saved(&rig, 1, "t", 800);
    is_saved(&rig, 1, "later", 50);
    rig.kill(&[1, 2]).unwrap();
    let data = rig[3].spec.data.display().to_string();
    let recover = ["cluster", "recover", "--data-dir", &data, "--yes"];
    let (code, said) = lipno(&recover);
    assert!(code != 0 && said.contains("--lake-is-lost"), "{said}");
    let url = format!("lake.url={}", folder(&rig).display());
    let (code, report) = lipno_json(&[&recover[..], &["--set", &url]].concat());
    assert!(code == 0 && report["save"].is_u64(), "{report}");
    rig[3].spec.join = None;
    rig.start(&[3]).unwrap();
    fill(&mut r, "t", 800..900);
    is_saved(&rig, 3, "t", 900);
    gives(&mut r, "t", 0..900);
    gives(&mut r, "later", 0..50);
    assert_eq!(r.id_of(&leader("t")), Ok(3));
    assert_eq!(lake(&rig, 3, &["verify", "t"]).0, 0);
    assert!(data_files(&folder(&rig).join("lost+found")).is_empty());
}
