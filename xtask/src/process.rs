//! Running other programs: where the project is, cargo calls, exit codes as errors. Used by every task.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread::JoinHandle;

/// The project's root.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// Where tasks keep what they install: `LIPNO_CACHE`, or `target/cache`.
pub fn cache() -> PathBuf {
    std::env::var_os("LIPNO_CACHE").map_or_else(|| root().join("target/cache"), PathBuf::from)
}

/// True where a missing toolchain is a failure instead of a skip.
pub fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|v| v == "true" || v == "1")
}

/// True if `program` is on the PATH.
pub fn has(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|d| d.join(program).is_file())
}

/// Takes away what cargo told this program about itself. Build scripts look at it, and would run again, with all that needs
/// them, whenever a build from here follows one from a shell.
fn as_from_a_shell(command: &mut Command) -> &mut Command {
    let is_ours = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_ours)) {
        command.env_remove(name);
    }
    command.current_dir(root()).stdin(Stdio::null())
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

/// The same, with each line of its output also given to `each`. Both of its streams come in the order of writing.
pub fn check_lines(command: &mut Command, mut each: impl FnMut(&str)) -> Result<(), String> {
    let shown = format!("{command:?}");
    let failed = |e: std::io::Error| format!("{shown}: {e}");
    let (reader, writer) = std::io::pipe().map_err(failed)?;
    command.stdout(writer.try_clone().map_err(failed)?).stderr(writer);
    let mut child = as_from_a_shell(command).spawn().map_err(failed)?;
    // The command holds the pipe's other end, and its end is the end of the output only once ours is closed.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    for line in BufReader::new(reader).split(b'\n') {
        let line = line.map_err(failed)?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        each(&line);
    }
    let status = child.wait().map_err(failed)?;
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

/// A command that gets only the processor time which nothing else wants.
pub struct Background(JoinHandle<std::io::Result<Output>>);

impl Background {
    /// Without `chrt`, the command has the usual priority.
    pub fn start(program: &str, args: &[&str]) -> Background {
        let mut command = Command::new(if has("chrt") { "chrt" } else { program });
        if has("chrt") {
            command.args(["--idle", "0", program]);
        }
        as_from_a_shell(command.args(args));
        Background(std::thread::spawn(move || command.output()))
    }

    /// Waits for its end, and shows what it wrote. A non-zero exit is an error.
    pub fn finish(self) -> Result<(), String> {
        let out = self.0.join().map_err(|_| "its thread panicked")?.map_err(|e| e.to_string())?;
        print!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
        if out.status.success() { Ok(()) } else { Err(out.status.to_string()) }
    }
}

/// The standard output of a command.
pub fn output(program: &str, args: &[&str]) -> Result<String, String> {
    let out = as_from_a_shell(Command::new(program).args(args))
        .stderr(Stdio::inherit())
        .output()
        .map_err(|e| format!("{program}: {e}"))?;
    if !out.status.success() {
        return Err(format!("{program} {}: {}", args.join(" "), out.status));
    }
    String::from_utf8(out.stdout).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_the_background_fails_as_any_other() {
        assert_eq!(Background::start("sh", &["-c", "exit 0"]).finish(), Ok(()));
        assert_eq!(Background::start("sh", &["-c", "exit 3"]).finish(), Err("exit status: 3".into()));
    }
}
