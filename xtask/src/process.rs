//! Runs other programs: finds the project's root, calls cargo, and turns exit codes into errors.

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The project's root.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// Where cargo builds.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Where tasks keep what they install: `LIPNO_CACHE`, or `target/cache`.
pub fn cache() -> PathBuf {
    std::env::var_os("LIPNO_CACHE").map_or_else(|| root().join("target/cache"), PathBuf::from)
}

/// True where a missing toolchain is a failure instead of a skip.
pub fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|v| v == "true" || v == "1")
}

/// The PATH, and then the folders where Debian and Go install programs without adding them to it.
fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin".into());
    path.push(":/usr/sbin:/sbin:/usr/local/go/bin");
    path
}

/// True if the commands of this module would find `program`.
pub fn has(program: &str) -> bool {
    std::env::split_paths(&search_path()).any(|d| d.join(program).is_file())
}

const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

static IS_FOR_ONE_RUN: AtomicBool = AtomicBool::new(false);

/// From now on, cargo builds our crates in the way that is fastest from nothing. It keeps nothing for an incremental build and no
/// debug information, and compiles few parts, because each part optimises its own copy of the generic functions.
/// Unit tests that compute little are not optimised at all, and clippy is the compiler.
pub fn build_for_one_run() {
    IS_FOR_ONE_RUN.store(true, Ordering::Relaxed);
}

/// Takes away what cargo told this program about itself. Build scripts look at it, and would run again, with all that needs
/// them, whenever a build from here follows one from a shell.
fn as_from_a_shell(command: &mut Command) -> &mut Command {
    let is_ours = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_ours)) {
        command.env_remove(name);
    }
    if IS_FOR_ONE_RUN.load(Ordering::Relaxed) {
        command
            .env("CARGO_INCREMENTAL", "0")
            .env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "2")
            .env("CARGO_PROFILE_DEV_DEBUG", "false");
        if has("clippy-driver") && command.get_envs().all(|(name, _)| name != WRAPPER) {
            command.env(WRAPPER, root().join("xtask/clippy-for-one-run"));
        }
    }
    if command.get_current_dir().is_none() {
        command.current_dir(root());
    }
    command.env("PATH", search_path()).stdin(Stdio::null())
}

/// Runs a command in the project's root with its output shown.
pub fn run(program: &str, args: &[&str]) -> Result<(), String> {
    check(Command::new(program).args(args))
}

/// Runs a prepared command in the project's root; a non-zero exit is an error that names it.
pub fn check(command: &mut Command) -> Result<(), String> {
    let shown = format!("{command:?}");
    let status = as_from_a_shell(command).status().map_err(|e| format!("{shown}: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

/// Like `check`, for a test program, which may print that it has left something out.
pub fn check_noting_skips(command: &mut Command) -> Result<(), String> {
    check_by_lines(command, crate::skips::note_from)
}

/// Like `check_noting_skips`, for `cargo test` with a filter. Cargo succeeds also if a test was renamed and the filter finds none.
pub fn check_chosen_tests(command: &mut Command) -> Result<(), String> {
    let mut has_run = false;
    check_by_lines(command, |line| {
        crate::skips::note_from(line);
        has_run |=
            line.strip_prefix("test result: ok. ").is_some_and(|counts| !counts.starts_with("0 passed"));
    })?;

    if has_run { Ok(()) } else { Err(format!("{command:?}: no test has run")) }
}

/// Like `check`, and shows each line of the standard output to `read`.
fn check_by_lines(command: &mut Command, mut read: impl FnMut(&str)) -> Result<(), String> {
    let shown = format!("{command:?}");
    let failed = |e: std::io::Error| format!("{shown}: {e}");
    let mut child = as_from_a_shell(command).stdout(Stdio::piped()).spawn().map_err(failed)?;

    let output = BufReader::new(child.stdout.take().ok_or("the child has no standard output")?);
    for line in output.split(b'\n') {
        let line = line.map_err(failed)?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        read(&line);
    }

    let status = child.wait().map_err(failed)?;
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

/// Runs a command with both of its streams in a file. It is killed, and an error, if it has not ended after `seconds`.
pub fn logged(mut command: Command, log: &Path, seconds: u64) -> Result<(), String> {
    let shown = format!("{command:?}");
    let failed = |e: std::io::Error| format!("{shown}: {e}");
    let file = log
        .parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| File::create(log))
        .map_err(failed)?;
    command.stdout(file.try_clone().map_err(failed)?).stderr(file);
    let mut child = as_from_a_shell(&mut command).spawn().map_err(failed)?;
    for _ in 0..seconds * 10 {
        match child.try_wait().map_err(failed)? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(status.to_string()),
            #[expect(clippy::disallowed_methods, reason = "std cannot wait for a child with a timeout")]
            None => std::thread::sleep(Duration::from_millis(100)),
        }
    }
    child.kill().and_then(|()| child.wait()).map_err(failed)?;
    Err(format!("no end within {seconds} s"))
}

/// A command that gets only the processor time which nothing else wants. Without `chrt`, it has the usual priority.
pub fn in_idle_time(program: &str) -> Command {
    let mut command = Command::new(if has("chrt") { "chrt" } else { program });
    if has("chrt") {
        command.args(["--idle", "0", program]);
    }
    command
}

/// The standard output of a command.
pub fn output(program: &str, args: &[&str]) -> Result<String, String> {
    output_of(Command::new(program).args(args))
}

/// The same for a prepared command.
pub fn output_of(command: &mut Command) -> Result<String, String> {
    let shown = format!("{command:?}");
    let out =
        as_from_a_shell(command).stderr(Stdio::inherit()).output().map_err(|e| format!("{shown}: {e}"))?;
    if !out.status.success() {
        return Err(format!("{shown}: {}", out.status));
    }
    String::from_utf8(out.stdout).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_finds_no_test_is_a_failure() {
        let with_counts = |counts: &[&str]| {
            check_chosen_tests(Command::new("printf").arg("test result: ok. %s passed\\n").args(counts))
        };

        assert_eq!(with_counts(&["0", "10", "0"]), Ok(()));
        assert!(with_counts(&["0", "0"]).unwrap_err().ends_with("no test has run"));
    }
}
