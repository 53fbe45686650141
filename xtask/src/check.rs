//! `xtask check`: the whole gate, read-only. `xtask fix` is its writing half.
//!
//! Steps run in order and all of them run, so that one failure does not hide another; the last lines tell the slowest
//! parts and count the steps. Everything is built once, in the dev profile with the same flags. Long parts stop by
//! themselves at a bound. A step whose toolchain is missing is skipped by name on a person's machine and fails when
//! `CI=true`. `--full` has the same steps with everything that takes hours, and goes on where it was stopped.

use crate::kept::Kept;
use crate::process::{self, Background, has, is_ci};
use crate::times::{self, TestPrograms, Times};
use crate::{conform, crash, generated, lint, sim};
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

struct Gate {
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
    fn new(kept: Kept) -> Gate {
        let (times, failed, skipped) = (Times::default(), Vec::new(), Vec::new());
        Gate { kept, times, began: now(), passed: 0, failed, skipped }
    }

    /// Runs a step, unless an earlier run of `--full` has it behind it or something is not installed.
    fn step(
        &mut self,
        name: &str,
        needs: &[&'static str],
        run: impl FnOnce(&mut Step<'_>) -> Result<(), String>,
    ) {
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
        let seconds = self.began.elapsed().as_secs();
        println!("\n{} min {} s; the slowest parts:\n{}", seconds / 60, seconds % 60, self.times.slowest());
        self.skipped.iter().for_each(|s| println!("skipped: {s}"));
        self.failed.iter().for_each(|s| println!("failed: {s}"));
        println!("{} passed, {} failed, {} skipped", self.passed, self.failed.len(), self.skipped.len());
        if self.failed.is_empty() { Ok(()) } else { Err("the gate is closed".into()) }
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

/// The ring of real clients, with the time of each case. It says itself what could not be installed.
fn real_clients(step: &mut Step<'_>, tools: JoinHandle<()>, args: &[String]) -> Result<(), String> {
    let _ = tools.join();
    let result = conform::run(args);
    step.parts = times::read(&conform::times());
    result
}

fn crashes(args: &[&str], resume: Vec<String>) -> Result<(), String> {
    crash::run(&args.iter().map(ToString::to_string).chain(resume).collect::<Vec<_>>())
}

pub fn run(args: &[String]) -> Result<(), String> {
    let full = match args {
        [] => false,
        [one] if one == "--full" => true,
        _ => return Err("usage: cargo xtask check [--full]".into()),
    };
    let mut gate = Gate::new(if full { Kept::open()? } else { Kept::nothing() });
    let tools = std::thread::spawn(move || drop(conform::prepare(full)));
    gate.step("format", &["rustfmt"], |_| cargo(&["fmt", "--all", "--check"]));
    gate.step("lint: Python, shell, Go, JavaScript", &["python3"], |_| lint::run());
    gate.step("one copy of arrow, parquet, object_store, rustls", &[], |_| single_copies());
    gate.step("build", &[], |_| cargo(&["build", "--workspace", "--all-targets", "--locked"]));
    gate.step("generated code is up to date", &["rustfmt"], |_| generated::run(true));
    let mut clippy = None;
    gate.step("tests", &[], |step| tests(step, &mut clippy));
    gate.step("clippy", &["cargo-clippy"], |_| clippy.unwrap_or_else(start_clippy).finish());
    if full {
        long_parts(&mut gate, tools);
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

/// What takes hours, the shorter parts first: each part goes on where an earlier run of the same commit was stopped.
fn long_parts(gate: &mut Gate, tools: JoinHandle<()>) {
    gate.step("crashes: 200 kills, 50 power cuts", &[], |step| {
        crashes(&["--kills", "200", "--power-cuts", "50"], step.kept.resume("crashes"))
    });
    gate.step("bounds: the worst requests of every API, and the limits that take minutes", &[], |_| {
        cargo(&["test", "--workspace", "--locked", "--test", "bounds", "--", "--ignored", "--nocapture"])
    });
    gate.step("histories find brokers that are wrong", &[], |_| crashes(&["--wrong"], Vec::new()));
    gate.step("simulator of one broker: 1,000 seeds", &[], |_| {
        sim::run(&["--world", "single", "--seeds", "1000"].map(String::from))
    });
    // In parts, so that a run that is stopped loses little.
    for from in (0..20_000).step_by(5_000).map(|from: u32| from.to_string()) {
        gate.step(&format!("simulator of clusters: 5,000 seeds from {from}"), &[], |_| {
            sim::run(&["--seeds", "5000", "--from", &from].map(String::from))
        });
    }
    gate.step("real clients, everything", &["python3"], |step| {
        let resume = step.kept.resume("real-clients");
        real_clients(step, tools, &[vec!["--full".to_string()], resume].concat())
    });
    gate.step("three brokers: 1,000 kills", &[], |step| {
        crashes(&["--cluster", "1000"], step.kept.resume("cluster"))
    });
    gate.step("clusters that change: 1,000 kills", &[], |step| {
        crashes(&["--changes", "1000"], step.kept.resume("changes"))
    });
    gate.step("histories: an hour", &[], |step| {
        crashes(&["--history", "3600"], step.kept.resume("histories"))
    });
}
