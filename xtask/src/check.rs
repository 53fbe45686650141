//! `xtask check`: the whole gate. It changes no file; `xtask fix` does.
//!
//! - All steps run, so that one failure does not hide another.
//! - Everything is built once, in the dev profile with the same flags.
//! - After the build, steps that mostly wait run two at a time, and steps that only compute take the processor time that is left.
//!   The real clients come last and have only the latter beside them, because they fill both cores.
//! - `lipno-sql` is built in the time that is left from the start, because only the real clients need it.
//! - `--release` runs the steps of `release` instead. `--full` runs the gate, those and `soak`. Both go on where they were stopped.
//! - `--quick` is for the desk: format, house rules, and the unit tests of the crates that changed.

use crate::gate::{Gate, Job, Step};
use crate::kept::Kept;
use crate::{
    changed, conform, crash, generated, licences, lint, process, programs, release, soak, sql, times, tools,
};
use std::panic::resume_unwind;
use std::process::Command;
use std::thread::JoinHandle;

/// Crates of which a second copy must not come into the build.
const SINGLE: &[&str] = &["arrow-array", "arrow-schema", "parquet", "object_store", "rustls"];

pub fn fix() -> Result<(), String> {
    process::run("cargo", &["fmt", "--all"])?;
    process::run("cargo", &["fmt", "--manifest-path", sql::MANIFEST])?;
    lint::fix()?;
    generated::run(false)
}

const USAGE: &str = "usage: cargo xtask check [--quick | --release | --full [--seed S]] [--only STEP]";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Extent {
    Quick,
    #[default]
    Usual,
    Release,
    Full,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    extent: Extent,
    /// Only the steps whose names contain this run.
    only: String,
    /// For the random suites of `--full`.
    seed: Option<u64>,
}

impl Options {
    fn parse(args: &[String]) -> Option<Options> {
        let (mut o, mut words) = (Options::default(), args.iter());
        while let Some(word) = words.next() {
            match (word.as_str(), o.extent) {
                ("--quick", Extent::Usual) => o.extent = Extent::Quick,
                ("--release", Extent::Usual) => o.extent = Extent::Release,
                ("--full", Extent::Usual) => o.extent = Extent::Full,
                ("--only", _) => o.only = words.next()?.clone(),
                ("--seed", _) => o.seed = Some(words.next()?.parse::<u32>().ok()?.into()),
                _ => return None,
            }
        }
        (o.seed.is_none() || o.extent == Extent::Full).then_some(o)
    }
}

fn single_copies() -> Result<(), String> {
    let tree = process::output(
        "cargo",
        &[
            "tree",
            "--workspace",
            "--locked",
            "--edges",
            "normal,build,dev",
            "--prefix",
            "none",
            "--format",
            "{p}",
        ],
    )?;
    let mut twice = Vec::new();
    for name in SINGLE {
        let mut versions: Vec<&str> =
            tree.lines().filter_map(|l| l.strip_prefix(name)?.strip_prefix(' ')).collect();
        versions.sort_unstable();
        versions.dedup_by_key(|v| v.split(' ').next().unwrap_or_default());
        if versions.len() > 1 {
            twice.push(format!("{name}: {}", versions.join(", ")));
        }
    }
    if twice.is_empty() { Ok(()) } else { Err(format!("two versions in one build: {}", twice.join("; "))) }
}

fn cargo(args: &[&str]) -> Result<(), String> {
    process::check(Command::new("cargo").args(args))
}

/// Installs what the real clients need while cargo builds.
type Tools = Option<JoinHandle<()>>;

/// The suite of real clients, with the time of each case. It says itself what could not be installed.
fn real_clients(step: &mut Step, tools: Tools) -> Result<(), String> {
    let _ = tools.map(JoinHandle::join);
    let result = conform::run_built(&[], &[]);
    step.parts = times::read(&conform::times());
    result
}

/// The short forms of the crash tests: name and arguments.
const CRASHES: [(&str, &[&str]); 4] = [
    ("crashes: 10 kills, 5 power cuts", &["--kills", "10", "--power-cuts", "5"]),
    ("histories: 60 s", &["--history", "60"]),
    ("three brokers: every fault once", &["--cluster", "11"]),
    ("a cluster that changes: every change once", &["--changes", "1"]),
];

/// Clippy was the compiler of a whole gate's build, so cargo only has to show its warnings again.
fn warnings_of_build() -> Result<(), String> {
    process::check(Command::new("cargo").args(programs::BUILD).env("CARGO_BUILD_WARNINGS", "deny"))
}

/// Checks what `warnings_of_build` has not: in a whole gate, that is only the micro benchmarks.
fn clippy(gate: &Gate) -> Job {
    let packages = if gate.only().is_empty() { "--package=lipno-benches" } else { "--workspace" };
    let mut command = process::in_idle_time("cargo");
    command.args([
        "clippy",
        packages,
        "--all-targets",
        "--all-features",
        "--locked",
        "--",
        "--deny",
        "warnings",
    ]);
    Job { name: "clippy".into(), needs: &["cargo-clippy"], command }
}

/// Builds the programs and the tests, unless only a linter is chosen. Returns the tests that wait and those that compute.
fn build(gate: &Gate) -> (Vec<Job>, Vec<Job>) {
    let mut tests = (Vec::new(), Vec::new());
    // The names of the test programs are known only after the build, so any other text may mean one.
    if !["format", "lint", "licences", "clippy"].contains(&gate.only()) {
        gate.needed_step("build", &[], |_| programs::build().map(|built| tests = built));
    }
    tests
}

/// Builds `lipno-sql` in idle time, if a chosen step needs it. Returns the job of its tests.
fn build_sql(gate: &Gate) -> Option<Job> {
    let mut tests = None;
    if ["real clients", "tests: lipno-sql", "clippy"].iter().any(|step| gate.wants(step)) {
        gate.needed_step("build and clippy of lipno-sql", &[], |_| {
            sql::build(process::in_idle_time("cargo")).map(|job| tests = Some(job))
        });
    }
    tests
}

/// The builds, the test programs, and the short forms of the crash tests and of the real clients.
fn usual_parts(gate: &Gate, tools: Tools) {
    std::thread::scope(|s| {
        let building_sql = s.spawn(|| build_sql(gate));
        let (mut waiting, computing) = build(gate);
        if gate.only().is_empty() {
            gate.step("clippy: warnings of the build", &["clippy-driver"], |_| warnings_of_build());
        }
        gate.step("generated code is up to date", &["rustfmt"], |_| generated::run(true));
        let crashes = CRASHES.map(|(name, args)| Job {
            name: name.into(),
            needs: &[],
            command: crash::beside_others(args),
        });
        // After the longest test program, so that the two lanes end together.
        waiting.splice(waiting.len().min(1)..waiting.len().min(1), crashes);
        let testing = s.spawn(|| gate.jobs(2, waiting));
        let of_sql = building_sql.join().unwrap_or_else(|panic| resume_unwind(panic));
        s.spawn(|| gate.jobs(1, computing.into_iter().chain(of_sql).chain([clippy(gate)]).collect()));
        testing.join().unwrap_or_else(|panic| resume_unwind(panic));
        gate.step("real clients", &["python3"], |step| real_clients(step, tools));
    });
}

pub fn run(args: &[String]) -> Result<(), String> {
    let options = Options::parse(args).ok_or(USAGE)?;
    let is_long = matches!(options.extent, Extent::Release | Extent::Full);
    let is_resumed = is_long && options.only.is_empty() && options.seed.is_none();
    let kept = if is_resumed { Kept::open()? } else { Kept::nothing() };
    let gate = Gate::new(kept, options.only);

    if is_long {
        tools::announce_for_release()?;
    } else if options.extent != Extent::Quick {
        tools::announce()?;
    }
    match options.extent {
        Extent::Quick => quick_parts(&gate)?,
        Extent::Usual => whole_gate(&gate)?,
        Extent::Release => release::steps(&gate),
        Extent::Full => {
            whole_gate(&gate)?;
            release::steps(&gate);
            soak::steps(&gate, soak::USUAL_MINUTES, options.seed)?;
        }
    }
    gate.end()
}

fn format(gate: &Gate) {
    gate.step("format", &["rustfmt"], |_| {
        cargo(&["fmt", "--all", "--check"]).and(cargo(&["fmt", "--check", "--manifest-path", sql::MANIFEST]))
    });
}

fn whole_gate(gate: &Gate) -> Result<(), String> {
    format(gate);
    // This and the linters come before the other tools are installed, because two runs of micromamba would wait for each other's locks.
    gate.step("licences", &["micromamba"], |_| licences::check());
    if gate.only().is_empty() {
        process::build_for_one_run();
    }

    gate.step("lint: Python, shell, Go, JavaScript", &["python3"], |_| lint::run());
    let tools = gate.only().is_empty().then(|| std::thread::spawn(|| drop(conform::prepare())));
    gate.step("one copy of arrow, parquet, object_store, rustls", &[], |_| single_copies());
    usual_parts(gate, tools);
    soak::repeat_failed(gate)
}

/// One package at a time, because cargo builds the dependencies again for each new set of packages.
fn quick_parts(gate: &Gate) -> Result<(), String> {
    format(gate);
    gate.step("house rules", &[], |_| cargo(&["test", "--quiet", "--package", "lipno-tidy"]));

    let files = changed::files()?;
    if files.lines().any(|file| file.starts_with("sql/")) {
        gate.step("unit tests of lipno-sql", &[], |_| {
            process::check(&mut sql::build(Command::new("cargo"))?.command)
        });
    }
    for package in changed::packages(&files) {
        gate.step(&format!("unit tests of {package}"), &[], |_| {
            cargo(&["test", "--quiet", "--lib", "--package", &package])
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Options> {
        Options::parse(&line.split_whitespace().map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn options_that_contradict_each_other_are_refused() {
        let wanted = Options { extent: Extent::Full, only: "simulator".into(), seed: Some(7) };
        assert_eq!(parse("--seed 7 --only simulator --full"), Some(wanted));
        assert_eq!(parse(""), Some(Options::default()));
        for line in ["--quick --full", "--seed 7", "--only", "--full --seed x", "tests"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
