//! Builds the workspace and makes a job of each test program, so that `check` can run several at once, which cargo cannot.

use crate::gate::Job;
use crate::process;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Cargo's arguments for all programs, tests and examples.
pub const BUILD: [&str; 6] = ["build", "--workspace", "--bins", "--tests", "--examples", "--locked"];
/// The jobs' names begin with this.
const PREFIX: &str = "tests: ";
/// Programs in which no test has a time limit, so that they cannot fail for lack of processor time.
const COMPUTING: [&str; 7] =
    ["golden", "fuzz", "loom", "tidy", "lipno-rules", "lipno-protocol", "lipno-metadata"];
/// These start first, so that none of them is left for the end.
const LONGEST: [&str; 9] =
    ["cluster", "wire", "lake", "security", "bounds", "lipno-tiering", "lipno-lake", "sim", "lipno-raft"];

/// A test program's name, its package's folder and its file, if this message of cargo announces one. Unit tests of a library
/// have the name of their package.
fn program(message: &Value) -> Option<(String, &Path, &str)> {
    let file = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    let target = message["target"]["name"].as_str()?;
    // "path+file:///a/raft#lipno-raft@0.1.0", or "...#0.1.0" if the package has its folder's name.
    let package = message["package_id"].as_str()?.rsplit_once('#')?.1.split_once('@').map(|(name, _)| name);
    let name = match message["target"]["kind"][0].as_str()? {
        "lib" => package.unwrap_or(target).to_string(),
        "bin" => format!("the program {target}"),
        _ => target.to_string(),
    };
    Some((name, folder, file))
}

/// Returns the programs that wait, the longest first, and those that only compute, in the idle scheduling class.
pub fn build() -> Result<(Vec<Job>, Vec<Job>), String> {
    let messages = process::output_of(
        Command::new("cargo").args(BUILD).arg("--message-format=json-render-diagnostics"),
    )?;
    let messages: Vec<Value> = messages
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()
        .map_err(|e| format!("cargo: {e}"))?;
    let mut found: Vec<_> = messages.iter().filter_map(program).collect();
    if let Some(name) = COMPUTING.iter().chain(&LONGEST).find(|name| !found.iter().any(|p| p.0 == **name)) {
        return Err(format!("cargo built no test program '{name}'"));
    }
    found.sort_by_key(|(name, ..)| {
        (LONGEST.iter().position(|long| long == name).unwrap_or(LONGEST.len()), name.clone())
    });
    let (mut waiting, mut computing) = (Vec::new(), Vec::new());
    for (name, folder, file) in found {
        let (jobs, mut command) = match COMPUTING.contains(&name.as_str()) {
            true => (&mut computing, process::in_idle_time(file)),
            false => (&mut waiting, Command::new(file)),
        };
        command.current_dir(folder);
        jobs.push(Job { name: format!("{PREFIX}{name}"), needs: &[], command });
    }
    Ok((waiting, computing))
}
