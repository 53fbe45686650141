//! Lets a test end early on a machine that lacks its programs. `cargo xtask check` counts these, and fails for them in CI.

use crate::harness::process::has;
use std::io::Write as _;

/// Whether one of the programs is not on the PATH, which is then said in the test's name.
pub fn lacks(programs: &[&str]) -> bool {
    let Some(absent) = programs.iter().find(|program| !has(program)) else { return false };

    // Not `eprintln!`, whose output is hidden when a test passes.
    let line = format!("SKIPPED {}: no {absent}\n", std::thread::current().name().unwrap_or_default());
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    true
}
