//! `xtask check`: the whole gate. It changes no file; `xtask fix` does.
//!
//! - Steps run in order and all of them run, so that one failure does not hide another. The last lines name the slowest parts.
//! - Everything is built once, in the dev profile with the same flags.
//! - A step whose toolchain is missing is skipped by name on a person's machine, and fails when `CI=true`.
//! - `--full` adds what takes hours, with new seeds, and goes on where it was stopped.
//! - `--quick` is for the desk: format, house rules, and the unit tests of the crates that changed.

use crate::kept::Kept;
use crate::process::{self, Background, has, is_ci};
use crate::times::{self, TestPrograms, Times};
use crate::{changed, conform, crash, generated, lint, sim};
use std::process::Command;
use std::thread::JoinHandle;
use std::time::Instant;

/// Crates of which a second copy must not come into the build.
const SINGLE: &[&str] = &["arrow-array", "arrow-schema", "parquet", "object_store", "rustls"];

pub fn fix() -> Result<(), String> {
    process::run("cargo", &["fmt", "--all"])?;
    lint::fix()?;
    generated::run(false)
}

/// What a step needs besides cargo.
fn missing(needs: &[&'static str]) -> Vec<&'static str> {
    needs.iter().copied().filter(|p| !has(p)).collect()
}

const USAGE: &str = "usage: cargo xtask check [--quick | --full [--seed S]] [--only STEP]";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Extent {
    Quick,
    #[default]
    Usual,
    Full,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    extent: Extent,
    /// Only the steps whose names contain this run.
    only: String,
    /// Repeats a run of `--full`.
    seed: Option<u64>,
}

impl Options {
    fn parse(args: &[String]) -> Option<Options> {
        let (mut o, mut words) = (Options::default(), args.iter());
        while let Some(word) = words.next() {
            match (word.as_str(), o.extent) {
                ("--quick", Extent::Usual) => o.extent = Extent::Quick,
                ("--full", Extent::Usual) => o.extent = Extent::Full,
                ("--only", _) => o.only = words.next()?.clone(),
                ("--seed", _) => o.seed = Some(words.next()?.parse::<u32>().ok()?.into()),
                _ => return None,
            }
        }
        (o.seed.is_none() || o.extent == Extent::Full).then_some(o)
    }
}

struct Gate {
    only: String,
    /// The steps that `only` has left out.
    left_out: Vec<String>,
    kept: Kept,
    times: Times,
    began: Instant,
    passed: u32,
    failed: Vec<String>,
    skipped: Vec<String>,
}

/// What a step has at hand while it runs.
struct Step<'a> {
    kept: &'a Kept,
    /// Its own parts with their seconds; they are shown in its place.
    parts: Vec<(String, f64)>,
}

impl Gate {
    fn new(kept: Kept, only: String) -> Gate {
        let (times, failed, skipped) = (Times::default(), Vec::new(), Vec::new());
        Gate { only, left_out: Vec::new(), kept, times, began: now(), passed: 0, failed, skipped }
    }

    /// Runs a step, unless an earlier run of `--full` has it behind it or something is not installed.
    fn step(
        &mut self,
        name: &str,
        needs: &[&'static str],
        run: impl FnOnce(&mut Step<'_>) -> Result<(), String>,
    ) {
        if !name.contains(&self.only) {
            return self.left_out.push(name.to_string());
        }
        println!("\n== {name}");
        if let Some(seconds) = self.kept.seconds(name) {
            println!("== {name}: passed in an earlier run, {seconds} s");
            self.times.add(name, seconds as f64);
            self.passed += 1;
            return;
        }
        let absent = missing(needs);
        if !absent.is_empty() {
            let why = format!("{name}: not installed: {}", absent.join(", "));
            if is_ci() {
                eprintln!("FAILED {why}");
                self.failed.push(why);
            } else {
                println!("SKIPPED {why}");
                self.skipped.push(why);
            }
            return;
        }
        let (began, busy) = (now(), times::Processors::read());
        let mut step = Step { kept: &self.kept, parts: Vec::new() };
        let result = run(&mut step);
        let took = began.elapsed();
        let seconds = took.as_secs();
        let busy = times::Processors::read().busy_since(&busy);
        if step.parts.is_empty() {
            self.times.add(name, took.as_secs_f64());
        }
        step.parts.iter().for_each(|(part, s)| self.times.add(&format!("{name}: {part}"), *s));
        match result.and_then(|()| self.kept.add(name, seconds)) {
            Ok(()) => {
                println!("== {name}: ok, {seconds} s, processors {busy} % busy");
                self.passed += 1;
            }
            Err(e) => {
                eprintln!("FAILED {name} after {seconds} s, processors {busy} % busy: {e}");
                self.failed.push(name.to_string());
            }
        }
    }

    fn end(self) -> Result<(), String> {
        if self.passed == 0 && self.failed.is_empty() && self.skipped.is_empty() {
            return Err(format!("no step has '{}' in its name:\n{}", self.only, self.left_out.join("\n")));
        }
        let seconds = self.began.elapsed().as_secs();
        println!("\n{} min {} s; the slowest parts:\n{}", seconds / 60, seconds % 60, self.times.slowest());
        self.skipped.iter().for_each(|s| println!("skipped: {s}"));
        self.failed.iter().for_each(|s| println!("failed: {s}"));
        println!("{} passed, {} failed, {} skipped", self.passed, self.failed.len(), self.skipped.len());
        if self.failed.is_empty() { self.kept.forget() } else { Err("the gate is closed".into()) }
    }
}

#[expect(clippy::disallowed_methods, reason = "a report of how long each step took")]
fn now() -> Instant {
    Instant::now()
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

fn start_clippy() -> Background {
    Background::start(
        "cargo",
        &["clippy", "--workspace", "--all-targets", "--locked", "--", "--deny", "warnings"],
    )
}

/// `cargo test`, with the time of each test program. Clippy runs beside it, because tests wait half of their time.
fn tests(step: &mut Step<'_>, clippy: &mut Option<Background>) -> Result<(), String> {
    let mut programs = TestPrograms::default();
    let mut test = Command::new("cargo");
    test.args(["test", "--workspace", "--locked", "--no-fail-fast"]);
    process::check_lines(&mut test, |line| {
        // Not before the first test, because until then cargo has locked the target folder.
        if line.starts_with("running ") {
            clippy.get_or_insert_with(start_clippy);
        }
        step.parts.extend(programs.line(line));
    })
}

/// Installs what the real clients need while cargo builds.
type Tools = Option<JoinHandle<()>>;

/// The suite of real clients, with the time of each case. It says itself what could not be installed.
fn real_clients(step: &mut Step<'_>, tools: Tools, args: &[String]) -> Result<(), String> {
    let _ = tools.map(JoinHandle::join);
    let result = conform::run(args);
    step.parts = times::read(&conform::times());
    result
}

fn crashes(args: &[&str], resume: Vec<String>) -> Result<(), String> {
    crash::run(&args.iter().map(ToString::to_string).chain(resume).collect::<Vec<_>>())
}

pub fn run(args: &[String]) -> Result<(), String> {
    let options = Options::parse(args).ok_or(USAGE)?;
    let full = options.extent == Extent::Full;
    let is_resumed = full && options.only.is_empty() && options.seed.is_none();
    let mut gate = Gate::new(if is_resumed { Kept::open()? } else { Kept::nothing() }, options.only);
    gate.step("format", &["rustfmt"], |_| cargo(&["fmt", "--all", "--check"]));
    if options.extent == Extent::Quick {
        quick_parts(&mut gate)?;
        return gate.end();
    }
    let tools = gate.only.is_empty().then(|| std::thread::spawn(move || drop(conform::prepare(full))));
    gate.step("lint: Python, shell, Go, JavaScript", &["python3"], |_| lint::run());
    gate.step("one copy of arrow, parquet, object_store, rustls", &[], |_| single_copies());
    gate.step("build", &[], |_| cargo(&["build", "--workspace", "--all-targets", "--locked"]));
    gate.step("generated code is up to date", &["rustfmt"], |_| generated::run(true));
    let mut clippy = None;
    gate.step("tests", &[], |step| tests(step, &mut clippy));
    gate.step("clippy", &["cargo-clippy"], |_| clippy.unwrap_or_else(start_clippy).finish());
    if full {
        let seed = options.seed.map_or_else(|| gate.kept.seed(), Ok)?;
        let again =
            format!("the seeds begin at {seed}; `cargo xtask check --full --seed {seed}` repeats them");
        println!("\n{again}");
        long_parts(&mut gate, tools, seed);
        println!("\n{again}");
    } else {
        gate.step("crashes: 10 kills, 5 power cuts", &[], |_| {
            crashes(&["--kills", "10", "--power-cuts", "5"], Vec::new())
        });
        gate.step("histories: 60 s", &[], |_| crashes(&["--history", "60"], Vec::new()));
        gate.step("three brokers: every fault once", &[], |_| crashes(&["--cluster", "11"], Vec::new()));
        gate.step("a cluster that changes: every change once", &[], |_| {
            crashes(&["--changes", "1"], Vec::new())
        });
        gate.step("real clients", &["python3"], |step| real_clients(step, tools, &[]));
    }
    gate.end()
}

/// One package at a time, because cargo builds the dependencies again for each new set of packages.
fn quick_parts(gate: &mut Gate) -> Result<(), String> {
    gate.step("house rules", &[], |_| cargo(&["test", "--quiet", "--package", "lipno-tidy"]));
    for package in changed::packages()? {
        gate.step(&format!("unit tests of {package}"), &[], |_| {
            cargo(&["test", "--quiet", "--lib", "--package", &package])
        });
    }
    Ok(())
}

/// What takes hours, the shorter parts first: each part goes on where an earlier run of the same commit was stopped.
fn long_parts(gate: &mut Gate, tools: Tools, seed: u64) {
    let first = seed.to_string();
    let seeded =
        |step: &Step<'_>, part| [vec!["--seed".to_string(), first.clone()], step.kept.resume(part)].concat();
    gate.step("storage suite: new cases", &[], |_| {
        process::check(
            Command::new("cargo")
                .args(["test", "--workspace", "--locked", "--test", "storage"])
                .env("LIPNO_SEED", &first),
        )
    });
    gate.step("crashes: 200 kills, 50 power cuts", &[], |step| {
        crashes(&["--kills", "200", "--power-cuts", "50"], seeded(step, "crashes"))
    });
    gate.step("bounds: the worst requests of every API, and the limits that take minutes", &[], |_| {
        cargo(&["test", "--workspace", "--locked", "--test", "bounds", "--", "--ignored", "--nocapture"])
    });
    gate.step("histories find brokers that are wrong", &[], |_| crashes(&["--wrong"], Vec::new()));
    gate.step("simulator of one broker: 1,000 seeds", &[], |_| {
        sim::run(&["--world", "single", "--seeds", "1000", "--from", &first].map(String::from))
    });
    // In parts, so that a run that is stopped loses little.
    for from in (seed..seed + 20_000).step_by(5_000).map(|from| from.to_string()) {
        gate.step(&format!("simulator of clusters: 5,000 seeds from {from}"), &[], |_| {
            sim::run(&["--seeds", "5000", "--from", &from].map(String::from))
        });
    }
    gate.step("real clients, everything", &["python3"], |step| {
        let resume = step.kept.resume("real-clients");
        real_clients(step, tools, &[vec!["--full".to_string()], resume].concat())
    });
    gate.step("three brokers: 1,000 kills", &[], |step| {
        crashes(&["--cluster", "1000"], seeded(step, "cluster"))
    });
    gate.step("clusters that change: 1,000 kills", &[], |step| {
        crashes(&["--changes", "1000"], seeded(step, "changes"))
    });
    gate.step("histories: an hour", &[], |step| crashes(&["--history", "3600"], seeded(step, "histories")));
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

    #[test]
    fn only_runs_the_steps_that_it_names_and_fails_if_it_names_none() {
        let run = |only: &str| {
            let mut gate = Gate::new(Kept::nothing(), only.into());
            gate.step("a good step", &[], |_| Ok(()));
            gate.step("a bad step", &[], |_| Err("it is bad".into()));
            gate.end()
        };
        assert_eq!(run("good"), Ok(()));
        assert_eq!(run("step"), Err("the gate is closed".into()));
        assert_eq!(run("other"), Err("no step has 'other' in its name:\na good step\na bad step".into()));
    }
}
