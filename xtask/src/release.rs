//! `xtask check --release`: all tests that have a fixed answer and take too long for every change.
//!
//! Each step builds what it needs, so that `--only` can run it alone. The random suites are in `soak`.

use crate::gate::Gate;
use crate::process::{check, check_chosen_tests, check_noting_skips};
use crate::{conform, crash, dist, licences, skips, soak, sql};
use std::path::PathBuf;
use std::process::Command;

/// The commit of the release that upgrades begin with.
const LAST_RELEASE: &str = "b4b8c98a";
/// `cases/plugin/parts.py` gives each case to one of these, or to `upgrade`.
const CLIENT_PARTS: [&str; 8] =
    ["spark", "trino", "superset", "libraries", "hosts", "outage", "lake", "rest"];

pub fn steps(gate: &Gate) {
    gate.step("release: advisories", &["micromamba"], |_| licences::advisories());
    gate.step("release: upgrade", &["python3", "git"], |_| upgrade());
    gate.step("release: schedules of a table's writers", &[], |_| {
        check_chosen_tests(&mut ignored_tests(&["--lib", "more_schedules"]))
    });
    gate.step("release: bounds", &[], |_| {
        conform::build()?;
        check_chosen_tests(&mut ignored_tests(&["--test", "bounds"]))?;
        check_chosen_tests(&mut ignored_tests(&["--test", "security", "http_walk"]))
    });
    gate.step("release: histories find planted bugs", &[], |_| crash::run(&["--wrong".into()]));
    gate.step("release: cold reads", &["python3"], |_| conform::run(&["--cold".into()]));

    for part in CLIENT_PARTS {
        gate.step(&format!("release: {part}"), &["python3"], |_| conform::run(&part_arguments(part)));
    }

    // The packages need both builds, which together take more than an hour on two cores.
    gate.step("release: optimised broker", &[], |_| dist::build_broker());
    gate.step("release: optimised SQL", &[], |_| sql::release().map(drop));
    gate.step("release: packages", &[], |_| trial("packages", || dist::run(&["--try".into()])));
    gate.step("release: cargo install", &["git"], |_| trial("cargo install", dist::try_cargo_install));
}

fn trial(name: &str, run: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    if let Err(why) = dist::check_trial_needs() {
        skips::note(&format!("release: {name}: {why}"));
        return Ok(());
    }
    run()
}

fn ignored_tests(selection: &[&str]) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.args(["test", "--workspace", "--locked"]).args(selection).args(["--", "--ignored", "--nocapture"]);
    cargo
}

fn part_arguments(part: &str) -> Vec<String> {
    let soaked = soak::client_cases().flat_map(|text| ["--soaked", text]);
    let words = ["--full", "--part", part].into_iter().chain(soaked);
    words.map(String::from).collect()
}

fn upgrade() -> Result<(), String> {
    let older = older_program()?;

    conform::build_all()?;
    conform::run_built(&part_arguments("upgrade"), &[("OLDER_LIPNO", older.as_os_str())])?;
    check_chosen_tests(ignored_tests(&["--test", "security", "older_and_newer"]).env("OLDER_LIPNO", &older))?;

    // This seed chooses a rolling upgrade from the older program.
    check_noting_skips(crash::beside_others(&["--changes", "1", "--seed", "1"]).env("OLDER_LIPNO", &older))
}

/// The program that `OLDER_LIPNO` names, or else a build of the last release from git's history.
fn older_program() -> Result<PathBuf, String> {
    if let Some(given) = std::env::var_os("OLDER_LIPNO") {
        return std::path::absolute(given).map_err(|e| format!("OLDER_LIPNO: {e}"));
    }

    let folder = conform::prepared(&format!("lipno-{LAST_RELEASE}"), &[], |folder| {
        let archive = folder.join("source.tar");
        check(Command::new("git").args(["archive", LAST_RELEASE, "--output"]).arg(&archive))
            .map_err(|why| format!("{why}. A shallow clone needs `git fetch --unshallow`"))?;
        check(Command::new("tar").arg("-xf").arg(&archive).current_dir(folder))?;

        check(Command::new("cargo").args(["build", "--locked", "--target-dir", "target"]).current_dir(folder))
    })?;
    Ok(folder.join("target/debug/lipno"))
}
