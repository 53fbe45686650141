//! An operator's mistakes with the lake and with data folders, none of which may cost the last copy of a record.

use crate::clients::{committed, create, leader};
use crate::cold::{COLD, QUICK, fill, gives, is_saved, offset, releases};
use crate::lake::{gets_rows, lake};
use crate::lake_shared::{data_files, folder, planned, started};
use crate::moves::reassign;
use crate::restore::{restore, restored, successor};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json};
use lipno_tests::client::{Client, by_topic};
use lipno_tests::harness::router::{Router, To};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

const EARLIEST_LOCAL: i64 = -4;
/// No sample or sweep finds a lost file before a release does, and no merge replaces one.
const NO_MAINTENANCE: &str = "lake.upkeep.interval.ms=3600000";
const RARE_COMMITS: (&str, &str) = ("lake.commit.interval.ms", "3600000");

fn copy_folder(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("--archive").args([from, to]).status().unwrap().success());
}

fn set(router: &mut Router, topic: &str, (key, value): (&str, &str)) {
    router.insist(&To::Any, |client| client.set_topic_config(topic, key, value)).unwrap();
}

#[track_caller]
fn status_says(rig: &Rig, words: &str) {
    rig.until(1, words, |status| status.to_string().contains(words)).unwrap();
}

fn restart_with(rig: &mut Rig, config: &str) {
    rig.kill(&[1]).unwrap();
    rig[1].spec = rig[1].spec.clone().set(config);
    rig.start(&[1]).unwrap();
}

/// Runs `change` while the broker stands still, so that it finds no state in between.
fn unnoticed(rig: &mut Rig, change: impl FnOnce()) {
    let process = rig.process(1).unwrap();
    process.signal(rustix::process::Signal::STOP).unwrap();
    change();
    process.signal(rustix::process::Signal::CONT).unwrap();
}

/// A cluster whose cold topic t has 300 saved records, all of them still on the disk of broker 1.
fn with_saved_records(brokers: i32) -> Rig {
    let rig = started(planned(brokers, &[&QUICK[..], &[NO_MAINTENANCE]].concat()));
    let mut router = rig.router();
    create(&mut router, "t", &[1], &[COLD[0], ("retention.ms", "-1")]);
    fill(&mut router, "t", 0..300);
    is_saved(&rig, 1, "t", 300);
    rig
}

fn recover(rig: &Rig, flags: &[&str]) -> (i32, String) {
    let data = rig[1].spec.data.display().to_string();
    let url = format!("lake.url={}", folder(rig).display());
    lipno(&[&["cluster", "recover", "--data-dir", &data, "--yes", "--set", &url], flags].concat())
}

#[track_caller]
fn set_aside(rig: &Rig, id: i32, words: &[&str]) -> Value {
    let http = rig[id].ports.http.to_string();
    let (code, answer) = lipno_json(&[&["cluster", "set-aside", "--http", &http], words].concat());
    assert_eq!(code, 0, "{answer}");
    answer
}

/// The numbers in the values of a small topic.
fn numbers(router: &mut Router, topic: &str) -> Vec<i64> {
    let values = router.insist(&leader(topic), |client| client.read_all(topic)).unwrap();
    values
        .iter()
        .map(|value| serde_json::from_slice::<Value>(value).unwrap()["n"].as_i64().unwrap())
        .collect()
}

#[test]
fn records_stay_on_the_disk_while_their_table_is_gone() {
    let mut rig = with_saved_records(1);
    let mut router = rig.router();
    let manifests = Vec::from_iter(
        all_files(&folder(&rig)).into_iter().filter(|path| path.to_string_lossy().ends_with("-m0.avro")),
    );
    manifests.iter().for_each(|path| fs::rename(path, path.with_extension("away")).unwrap());

    set(&mut router, "t", COLD[1]);
    status_says(&rig, "tables lack files");
    assert_eq!(offset(&mut router, "t", EARLIEST_LOCAL), 0);

    unnoticed(&mut rig, || {
        manifests.iter().for_each(|path| fs::rename(path.with_extension("away"), path).unwrap())
    });
    releases(&mut router, "t", 300);
    gives(&mut router, "t", 0..300);
}

#[test]
fn a_lost_file_is_written_again_before_its_records_are_released() {
    let rig = with_saved_records(1);
    let mut router = rig.router();
    let first = data_files(&folder(&rig)).into_iter().min().unwrap();
    fs::remove_file(first).unwrap();

    set(&mut router, "t", COLD[1]);
    releases(&mut router, "t", 300);
    gives(&mut router, "t", 0..300);
}

#[test]
fn a_replica_that_moves_away_keeps_its_log_until_the_files_are_seen() {
    let rig = with_saved_records(3);
    let mut router = rig.router();
    let table = folder(&rig).join("lipno/t/data");
    let away = rig.dir.path().join("away");
    fs::rename(&table, &away).unwrap();

    assert_eq!(reassign(&mut Client::connect(rig[1].ports.kafka), Some(&[2])), 0);
    status_says(&rig, "offsets 0 to 299 of t-0");
    assert_eq!(set_aside(&rig, 1, &["t", "--as", "back"])["records"], 300);
    gives(&mut router, "back", 0..300);

    fs::rename(&away, &table).unwrap();
    eventually("the log goes", || set_aside(&rig, 1, &[]), |listing| listing["set_aside"] == json!([]));
}

#[test]
fn nothing_goes_into_an_empty_mount_point_or_a_copy_of_the_lake() {
    let mut rig = with_saved_records(1);
    let mut router = rig.router();
    let mount = folder(&rig);
    let volume = rig.dir.path().join("volume");

    unnoticed(&mut rig, || fs::rename(&mount, &volume).and_then(|()| fs::create_dir_all(&mount)).unwrap());
    create(&mut router, "new", &[], &COLD);
    fill(&mut router, "new", 0..300);
    status_says(&rig, "lacks this cluster's last save");
    assert!(!mount.join("lipno/new").exists());

    restart_with(&mut rig, &format!("lake.url={}", volume.display()));
    status_says(&rig, "the lake was moved");
    assert!(!volume.join("lipno/new").exists());
    assert_eq!(offset(&mut router, "new", EARLIEST_LOCAL), 0);

    unnoticed(&mut rig, || fs::remove_dir_all(&mount).and_then(|()| fs::rename(&volume, &mount)).unwrap());
    restart_with(&mut rig, &format!("lake.url={}", mount.display()));
    releases(&mut router, "new", 300);
    gives(&mut router, "new", 0..300);
}

#[test]
fn rows_that_were_converted_into_an_empty_mount_point_are_converted_again() {
    let mut rig = started(planned(1, &[NO_MAINTENANCE]));
    let mut router = rig.router();
    create(&mut router, "t", &[], &[("lake.commit.interval.ms", "100")]);
    fill(&mut router, "t", 0..20);
    gets_rows(&rig, 1, 20);
    let mount = folder(&rig);
    let volume = rig.dir.path().join("volume");
    let hidden = rig.dir.path().join("hidden");

    unnoticed(&mut rig, || fs::rename(&mount, &volume).and_then(|()| fs::create_dir_all(&mount)).unwrap());
    fill(&mut router, "t", 20..40);
    rig.until(1, "it notices", |status| status["is_healthy"] == false).unwrap();
    unnoticed(&mut rig, || fs::rename(&mount, hidden).and_then(|()| fs::rename(&volume, &mount)).unwrap());

    gets_rows(&rig, 1, 40);
    assert_eq!(lake(&rig, 1, &["verify", "t"]).0, 0);
}

#[test]
fn saves_go_on_in_one_line_after_a_new_namespace_and_after_their_loss() {
    let mut rig = with_saved_records(1);
    let mut router = rig.router();
    let saves = folder(&rig).join("_lipno-saves");
    let away = rig.dir.path().join("away");

    unnoticed(&mut rig, || fs::rename(&saves, away).unwrap());
    fill(&mut router, "t", 300..320);
    is_saved(&rig, 1, "t", 320);

    restart_with(&mut rig, "lake.namespace=shop");
    fill(&mut router, "t", 320..340);
    is_saved(&rig, 1, "t", 340);
    rig.kill(&[1]).unwrap();
    assert!(!saves.join("shop").exists());

    let (_new, mut router) = restored(&rig, 1, &["--set", "lake.namespace=shop"]);
    gives(&mut router, "t", 0..340);
}

#[test]
fn an_old_folder_without_saves_keeps_the_files_of_the_newer_one() {
    let mut rig = started(planned(1, &[&QUICK[..], &[NO_MAINTENANCE]].concat()));
    let mut router = rig.router();
    create(&mut router, "t", &[], &[]);
    fill(&mut router, "t", 0..20);
    gets_rows(&rig, 1, 20);
    rig.kill(&[1]).unwrap();
    let backup = rig.dir.path().join("backup");
    copy_folder(&rig[1].spec.data, &backup);

    rig.start(&[1]).unwrap();
    fill(&mut router, "t", 20..40);
    let version = gets_rows(&rig, 1, 40)["version"].to_string();
    let metadata = folder(&rig).join("lipno/t/metadata");
    eventually(
        "the hint",
        || fs::read_to_string(metadata.join("version-hint.text")).unwrap(),
        |hint| *hint == version,
    );
    rig.kill(&[1]).unwrap();
    let newest = data_files(&folder(&rig)).into_iter().max().unwrap();

    rig.wipe(1);
    fs::rename(backup, &rig[1].spec.data).unwrap();
    rig[1].spec = rig[1].spec.clone().set("lake.upkeep.interval.ms=100");
    rig.start(&[1]).unwrap();
    fill(&mut router, "t", 20..30);
    gets_rows(&rig, 1, 30);
    assert!(newest.exists());
    status_says(&rig, "two copies of this cluster have written table t");

    fs::remove_file(metadata.join("_lipno-keep-files")).unwrap();
    eventually("the sweep", || newest.exists(), |exists| !exists);
}

/// Waits until the version hint of table t names a version with so many rows. With saves, that version is saved then.
#[track_caller]
fn is_hinted(writer: &Rig, lake_owner: &Rig, rows: i64) {
    let version = gets_rows(writer, 1, rows)["version"].as_u64();
    let hint = folder(lake_owner).join("lipno/t/metadata/version-hint.text");
    let read = || fs::read_to_string(&hint).ok()?.parse::<u64>().ok();
    eventually("the hint", read, |hinted| *hinted >= version);
}

/// Waits until a sweep has spared the files of table t, or has taken `file`.
#[track_caller]
fn outlasts_sweeps(rig: &mut Rig, file: &Path) {
    restart_with(rig, "lake.upkeep.interval.ms=100");
    rig.until(1, "a sweep", |status| status.to_string().contains("_lipno-keep-files") || !file.exists())
        .unwrap();
    assert!(file.exists());
}

#[test]
fn an_old_folder_that_is_recovered_without_its_saves_keeps_the_later_files() {
    let mut rig = with_saved_records(1);
    let backup = rig.dir.path().join("backup");
    rig.kill(&[1]).unwrap();
    copy_folder(&rig[1].spec.data, &backup);

    rig.start(&[1]).unwrap();
    fill(&mut rig.router(), "t", 300..320);
    is_hinted(&rig, &rig, 320);
    rig.kill(&[1]).unwrap();
    let newest = data_files(&folder(&rig)).into_iter().max().unwrap();

    rig.wipe(1);
    fs::rename(backup, &rig[1].spec.data).unwrap();
    fs::remove_dir_all(folder(&rig).join("_lipno-saves")).unwrap();
    assert_eq!(recover(&rig, &["--lake-is-lost"]).0, 0);
    rig.start(&[1]).unwrap();
    fill(&mut rig.router(), "t", 300..310);
    is_saved(&rig, 1, "t", 310);
    assert_eq!(lake(&rig, 1, &["verify", "t"]).0, 0);

    outlasts_sweeps(&mut rig, &newest);
}

#[test]
fn a_file_that_arrives_after_a_restore_is_kept() {
    let mut old = with_saved_records(1);
    fill(&mut old.router(), "t", 300..301);
    is_saved(&old, 1, "t", 301);
    old.kill(&[1]).unwrap();
    let late = data_files(&folder(&old)).into_iter().max().unwrap();
    let away = old.dir.path().join("away");
    fs::rename(&late, &away).unwrap();

    let (mut new, _) = restored(&old, 1, &[]);
    gets_rows(&new, 1, 300);
    fs::rename(away, &late).unwrap();

    outlasts_sweeps(&mut new, &late);
}

#[test]
fn a_rebuild_after_a_recovery_keeps_the_files_of_the_other_cluster() {
    let one_snapshot =
        ["lake.snapshot.retention.ms=1", "lake.snapshot.hourly.days=0", "lake.snapshots.min=1"];
    let mut old =
        started(planned(1, &[&QUICK[..], &one_snapshot, &[NO_MAINTENANCE, "lake.saves=true"]].concat()));
    let mut router = old.router();
    create(&mut router, "t", &[], &[("lake.format", "typed")]);
    fill(&mut router, "t", 0..20);
    is_hinted(&old, &old, 20);
    set(&mut router, "t", RARE_COMMITS);
    fill(&mut router, "t", 20..21);
    old.kill(&[1]).unwrap();

    let (mut new, mut router) = restored(&old, 1, &[]);
    set(&mut router, "t", ("lake.commit.interval.ms", "100"));
    fill(&mut router, "t", 20..21);
    is_hinted(&new, &old, 21);
    new.take(1).unwrap().terminate().unwrap();
    let theirs = data_files(&folder(&old)).into_iter().max().unwrap();

    let (code, told) = recover(&old, &[]);
    assert!(code == 0 && told.contains("Table t has rows of another cluster"), "{told}");
    old.start(&[1]).unwrap();
    gets_rows(&old, 1, 21);
    assert_eq!(lake(&old, 1, &["rebuild", "t"]).0, 0);
    fill(&mut old.router(), "t", 21..22);
    gets_rows(&old, 1, 22);

    outlasts_sweeps(&mut old, &theirs);
}

/// The old cluster has 40 records that no table has when a restore takes its lake over. It is recovered afterwards.
fn recovered_after_a_restore(flags: &[&str], meanwhile: impl FnOnce(&Rig, &mut Router)) -> Rig {
    let mut old = with_saved_records(1);
    let mut router = old.router();
    set(&mut router, "t", RARE_COMMITS);
    fill(&mut router, "t", 300..340);
    old.kill(&[1]).unwrap();

    let (mut new, mut router) = restored(&old, 1, flags);
    meanwhile(&new, &mut router);
    new.take(1).unwrap().terminate().unwrap();

    assert_eq!(recover(&old, &[]).0, 0);
    old.start(&[1]).unwrap();
    status_says(&old, "records are set aside");
    old
}

#[test]
fn what_a_recovery_cuts_comes_back_as_a_new_topic() {
    let rig = recovered_after_a_restore(&[], |new, router| {
        set(router, "t", ("lake.commit.interval.ms", "100"));
        fill(router, "t", 300..310);
        is_saved(new, 1, "t", 310);
    });
    let mut router = rig.router();
    gives(&mut router, "t", 0..310);

    assert_eq!(set_aside(&rig, 1, &["t", "--as", "back"])["records"], 40);
    assert_eq!(numbers(&mut router, "back"), Vec::from_iter(300..340));
    set_aside(&rig, 1, &["t", "--as", "whole", "--all"]);
    gives(&mut router, "whole", 0..340);

    set_aside(&rig, 1, &["t", "--discard", "--yes"]);
    rig.until(1, "the note goes", |status| !status.to_string().contains("set aside")).unwrap();
}

#[test]
fn records_at_offsets_that_a_restore_has_skipped_are_set_aside() {
    let rig = recovered_after_a_restore(&["--skip-offsets", "10"], |_, _| {});

    assert_eq!(set_aside(&rig, 1, &[])["set_aside"][0]["offsets"], json!({ "start": 300, "end": 340 }));
}

#[test]
fn a_topic_that_the_other_cluster_has_deleted_is_set_aside() {
    let rig = recovered_after_a_restore(&[], |new, router| {
        router.insist(&To::Any, |client| client.delete_topic("t")).unwrap();
        create(router, "later", &[], &COLD);
        fill(router, "later", 0..1);
        is_saved(new, 1, "later", 1);
    });

    set_aside(&rig, 1, &["t", "--as", "back"]);
    gives(&mut rig.router(), "back", 0..340);
}

/// Broker 2 is down with the offsets 20 to 59 of t, and broker 3 has gone on without them.
fn after_an_unclean_election() -> Rig {
    let mut rig = Rig::three(&["unclean.leader.election.enable=true"]);
    let mut router = rig.router();
    create(&mut router, "t", &[2, 3], &[("lake.mode", "off"), ("min.insync.replicas", "1")]);
    fill(&mut router, "t", 0..20);
    rig.kill(&[3]).unwrap();
    fill(&mut router, "t", 20..60);
    rig.kill(&[2]).unwrap();
    rig.start(&[3]).unwrap();
    fill(&mut router, "t", 20..25);
    rig
}

#[test]
fn an_old_leader_that_was_moved_away_meanwhile_sets_its_log_aside() {
    let mut rig = after_an_unclean_election();
    let mut client = Client::connect(rig[1].ports.kafka);
    assert_eq!(reassign(&mut client, Some(&[3])), 0);
    eventually("it has moved", || crate::moves::ongoing(&mut client), Vec::is_empty);
    rig.heal();

    set_aside(&rig, 2, &["t", "--as", "back"]);
    gives(&mut rig.router(), "back", 0..60);
}

#[test]
fn what_an_unclean_election_cuts_from_the_old_leader_is_set_aside() {
    let mut rig = after_an_unclean_election();
    let mut router = rig.router();
    rig.heal();

    status_says(&rig, "offsets 20 to 59 of t-0");
    set_aside(&rig, 2, &["t", "--as", "back"]);
    assert_eq!(numbers(&mut router, "back"), Vec::from_iter(20..60));
}

#[test]
fn a_restore_after_a_clean_stop_has_every_record_and_group() {
    for brokers in [&ALL[..1], &ALL[..]] {
        let mut old = started(planned(brokers.len() as i32, &["lake.saves.stop.wait.ms=20000"]));
        let mut router = old.router();
        create(
            &mut router,
            "t",
            &brokers[brokers.len() - 1..],
            &[COLD[0], RARE_COMMITS, ("retention.ms", "-1")],
        );
        fill(&mut router, "t", 0..20);
        gets_rows(&old, 1, 20);
        fill(&mut router, "t", 20..60);
        router
            .insist(&To::Group("g".into()), |client| {
                client.commit("g", None, &by_topic([("t".into(), 0, 50)]))
            })
            .unwrap();

        old.take(brokers[brokers.len() / 2]).unwrap().terminate().unwrap();
        let others = old.up();
        old.kill(&others).unwrap();

        let (_new, mut router) = restored(&old, 1, &[]);
        gives(&mut router, "t", 0..60);
        assert_eq!(committed(&mut router, "g", "t"), 50);
    }
}

fn all_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut all =
        Vec::from_iter(paths.flat_map(|path| if path.is_dir() { all_files(&path) } else { vec![path] }));
    all.sort();
    all
}

#[test]
fn a_drill_serves_the_lake_and_changes_nothing_in_it() {
    let mut live = with_saved_records(1);
    live.kill(&[1]).unwrap();
    let contents = |lake: &Path| {
        Vec::from_iter(all_files(lake).into_iter().map(|path| (fs::read(&path).unwrap(), path)))
    };
    let before = contents(&folder(&live));

    let mut drill = successor(&live, 1);
    let (code, report) = restore(&live, &drill, &["--drill"], &[]);
    assert_eq!(code, Some(0), "{report}");
    drill.start(&[1]).unwrap();
    let mut router = drill.router();
    fill(&mut router, "t", 300..310);
    gives(&mut router, "t", 0..310);
    status_says(&drill, "this cluster is a drill");
    router.insist(&To::Any, |client| client.delete_topic("t")).unwrap();
    drill.take(1).unwrap().terminate().unwrap();
    assert!(recover(&drill, &[]).1.contains("is a drill"));
    assert!(contents(&folder(&live)) == before);

    live.start(&[1]).unwrap();
    fill(&mut live.router(), "t", 300..320);
    is_saved(&live, 1, "t", 320);
    assert_eq!(lake(&live, 1, &["verify", "t"]).0, 0);
}
