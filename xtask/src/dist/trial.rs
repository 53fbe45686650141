//! Installs and runs the packages, and what `cargo install` builds, as their users would.
//!
//! Each trial has its own mounts, processes and network, all of which end with it. So nothing is installed on this machine, and
//! no other program shares the ports.

use crate::conform;
use crate::process::{check, has, output, root, target};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const NEEDED: [&str; 6] = ["unshare", "ip", "apt-get", "systemctl", "kcat", "python3"];

/// Says what the trials lack on this machine, so that nobody learns it only after the builds.
pub fn check_trial_needs() -> Result<(), String> {
    let missing: Vec<&str> = NEEDED.into_iter().filter(|p| !has(p)).collect();
    if !missing.is_empty() {
        return Err(format!("{} must be installed to try the packages", missing.join(", ")));
    }

    let may_try = check(apart("true").stderr(Stdio::null())).is_ok();
    may_try.then_some(()).ok_or_else(|| "only root can try the packages".into())
}

/// `written` are the packages, `later` is the Debian package of a later version.
pub fn run(written: &[PathBuf], later: &Path) -> Result<(), String> {
    let [tarball, deb, image, wheel, chart] = written else { return Err("packages are missing".into()) };
    let tries = root().join("xtask/dist/try");
    let suite = root().join("tests/conform");
    // The client suite's has PyYAML.
    let python = conform::python(&suite)?;

    check(Command::new(conform::of_conda(&suite, "helm")?).args(["lint", "--strict", "--quiet"]).arg(chart))?;
    check(apart(&python).arg(tries.join("programs.py")).args([wheel, tarball, deb]))?;
    check(apart("sh").arg(tries.join("service.sh")).args([deb, later, tarball]))?;
    check(
        apart(&python)
            .arg(tries.join("image.py"))
            .arg(image)
            .args(["examples/compose/compose.yaml", "examples/kubernetes/lipno.yaml"]),
    )
}

/// Installs both programs of the last commit from a git URL, and follows the tutorial with them.
pub fn try_cargo_install() -> Result<(), String> {
    let installed = target().join("installed");
    let url = format!("file://{}", root().display());
    let commit = output("git", &["rev-parse", "HEAD"])?;

    // Not the checkout's folder, where cargo would later take these crates for those of the working tree.
    let built_in = target().join("installing");
    for package in ["lipno", "lipno-sql"] {
        let mut cargo = Command::new("cargo");
        cargo.args(["install", "--locked", "--git", &url, "--rev", commit.trim(), package]);
        cargo.arg("--root").arg(&installed).arg("--target-dir").arg(&built_in);
        // Users have none of the checkout's settings for cargo.
        check(cargo.current_dir("/"))?;
    }

    let python = conform::python(&root().join("tests/conform"))?;
    check(apart(python).arg(root().join("xtask/dist/try/programs.py")).arg(installed))
}

/// A command that sees this machine's files, and changes nothing outside of what it mounts itself.
fn apart(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]).arg(program);
    command
}
