//! Builds and tests `lipno-sql`, which is a workspace of its own, so that DataFusion never reaches the broker's build.
//!
//! Clippy runs as the compiler of that one crate, because checking its dependencies apart would take minutes.

use crate::gate::Job;
use crate::process::{self, check};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;

const PROGRAM: &str = "lipno-sql";
pub const MANIFEST: &str = "sql/Cargo.toml";

fn target() -> PathBuf {
    process::target().join("sql")
}

fn for_sql(mut command: Command, args: &[&str]) -> Command {
    command.args(args).args(["--locked", "--manifest-path", MANIFEST, "--target-dir"]).arg(target());
    command
}

/// Builds the program and its tests in the dev profile, and fails at a warning. Returns the job of the tests.
///
/// `cargo` is that program without arguments, at the priority that the build is to have.
pub fn build(cargo: Command) -> Result<Job, String> {
    let mut command = for_sql(cargo, &["build", "--bins", "--tests", "--message-format=json"]);
    if process::has("clippy-driver") {
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    }
    let again = |e: String| format!("{e}\n`cargo build --manifest-path {MANIFEST}` shows why");
    let messages: Vec<Value> =
        process::output_of(&mut command).map_err(again)?.lines().flat_map(serde_json::from_str).collect();
    let warnings: String =
        messages.iter().filter_map(|message| message["message"]["rendered"].as_str()).collect();
    if !warnings.is_empty() {
        return Err(warnings);
    }
    let tests = messages
        .iter()
        .filter(|message| message["profile"]["test"] == true)
        .find_map(|message| message["executable"].as_str());
    Ok(Job {
        name: format!("tests: {PROGRAM}"),
        needs: &[],
        command: process::in_idle_time(tests.ok_or("cargo built no tests of lipno-sql")?),
    })
}

/// The optimised program.
pub fn release() -> Result<PathBuf, String> {
    check(&mut for_sql(Command::new("cargo"), &["build", "--release"]))
        .map(|()| target().join("release").join(PROGRAM))
}

/// A copy of the broker that has `lipno-sql` beside it. The broker itself has not, so that other tests start no second process.
pub fn broker_beside(broker: &std::path::Path) -> Result<PathBuf, String> {
    let copy = target().join("debug/lipno");
    check(Command::new("ln").arg("-f").arg(broker).arg(&copy)).map(|()| copy)
}

/// The broker and `lipno-sql` in one folder, both optimised, for the cases that give figures.
pub fn released_broker() -> Result<PathBuf, String> {
    process::run("cargo", &["build", "--release", "--locked"])?;
    beside_release(&process::target().join("release/lipno"))
}

/// A copy of a broker that has the optimised `lipno-sql` beside it.
pub fn beside_release(broker: &std::path::Path) -> Result<PathBuf, String> {
    let copy = release()?.with_file_name("lipno");
    check(Command::new("ln").arg("-f").arg(broker).arg(&copy)).map(|()| copy)
}
