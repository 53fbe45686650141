//! `xtask bench`, `compare`, `bench-lake` and `figures`: measure the broker of `cargo build --release`, or that of LIPNO_BINARY.
//!
//! `benches/macro` has the load generator and its options. Kafka needs Java 17 and, the first time, Maven.

use crate::process::{check, root, run as call, target};
use crate::{conform, sql};
use std::path::PathBuf;
use std::process::Command;

/// The files of benches/results. The load generator measures all but the last two.
const SUITES: [&str; 7] = ["broker", "scale", "cluster", "security", "background", "lake", "faults"];

/// The suites that only print their figures, because the manual puts those into words.
const PRINTED: [&str; 9] =
    ["convert", "schemas", "latest", "registry", "console", "cold", "arranged", "sql", "commands"];

/// Builds the broker alone, because together with the load generator its dependencies would get other features.
fn broker() -> Result<PathBuf, String> {
    match std::env::var_os("LIPNO_BINARY") {
        Some(given) => Ok(given.into()),
        None => call("cargo", &["build", "--release", "--locked"]).map(|()| target().join("release/lipno")),
    }
}

/// Runs the load generator. `typed` is the command that its results name.
fn load(typed: &str, args: &[String]) -> Result<(), String> {
    let broker = broker()?;
    call("cargo", &["build", "--release", "--locked", "--package", "lipno-benches"])?;
    let mut command = Command::new(target().join("release/load"));
    check(
        command
            .args(args)
            .env("LIPNO_BINARY", broker)
            .env("LIPNO_COMMAND", format!("cargo xtask {typed}").trim()),
    )
}

pub fn run(args: &[String]) -> Result<(), String> {
    load(&format!("bench {}", args.join(" ")), args)
}

/// The benchmark's rows on Apache Kafka and on Lipno in turn.
pub fn compare(args: &[String]) -> Result<(), String> {
    let args = [&["compare".to_string()], args].concat();
    load(&args.join(" "), &args)
}

/// The benchmarks of the lake that have a flag of their own. Each is the script `lake_<name>` of the client suite.
const LAKE_SCRIPTS: [&str; 5] = ["beside", "convert", "mix", "quiet", "scale"];

/// Measures the lake with the clients and engines of the client suite.
pub fn lake(args: &[String]) -> Result<(), String> {
    let script_of =
        |flag: &String| LAKE_SCRIPTS.into_iter().find(|name| flag.strip_prefix("--") == Some(name));
    let script = args.iter().find_map(script_of).unwrap_or("speed");

    let mut command = conform::module(&format!("cases.scripts.lake_{script}"))?;
    command.arg("--broker").arg(broker()?);
    if script == "scale" {
        // With the features of the whole workspace, which the tests' build has already.
        call("cargo", &["build", "--workspace", "--locked", "--example", "age"])?;
        command.arg("--age").arg(target().join("debug/examples/age"));
    }
    if matches!(script, "mix" | "quiet" | "scale") {
        command.arg("--minio").arg(conform::of_conda(&root().join("tests/conform"), "minio")?);
    }
    check(command.args(args.iter().filter(|flag| script_of(flag).is_none())))
}

fn suite(name: &str) -> Result<(), String> {
    match name {
        "convert" => lake(&["--convert".into()]),
        "sql" => conform::measure(&sql::released_broker()?, "sql: figures", &[]),
        _ if PRINTED.contains(&name) => conform::measure(&broker()?, &format!("{name}: figures"), &[]),
        _ => write_results(name),
    }
}

fn write_results(name: &str) -> Result<(), String> {
    let file = target().join("figures.json");
    let shown = file.to_string_lossy();
    std::fs::create_dir_all(target())
        .and_then(|()| std::fs::write(&file, "[]"))
        .map_err(|e| format!("{shown}: {e}"))?;
    if name == "lake" {
        lake(&["--beside", "--full", "--out", &shown].map(String::from))?;
        lake(&["--full", "--out", &shown].map(String::from))?;
    }
    if name == "faults" {
        // The case needs the tests' build too, because its history is judged by the program `crash`.
        conform::build()?;
        let env = [("FIGURES_FILE", file.as_path()), ("FIGURES_BROKER", &broker()?)];
        conform::measure(&conform::broker(), "the published pauses", &env)?;
    }
    load(&format!("figures {name}"), &["figures", "--suite", name, "--file", &shown].map(String::from))
}

/// Measures these suites, or all. One that fails does not stop the others.
pub fn figures(names: &[String]) -> Result<(), String> {
    let all = [&SUITES[..], &PRINTED].concat();
    if !names.iter().all(|name| all.contains(&name.as_str())) {
        return Err(format!("usage: cargo xtask figures [{}]...", all.join(" | ")));
    }
    if std::env::var_os("LIPNO_BINARY").is_some() {
        return Err("published figures name this checkout's commit, so LIPNO_BINARY must not be set".into());
    }
    let chosen = all.into_iter().filter(|suite| names.is_empty() || names.iter().any(|name| name == suite));
    let failed: Vec<String> =
        chosen.filter_map(|name| Some(format!("{name}: {}", suite(name).err()?))).collect();
    println!("`cargo xtask gen` writes the pages from the files in benches/results");
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}
