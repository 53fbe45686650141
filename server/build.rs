//! Tells `lipno` and `lipno-sql` the commit that they are built from, as `LIPNO_COMMIT`.

use std::path::Path;
use std::process::Command;

/// What git prints; `None` without git, or if it fails.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_string())
}

fn commit() -> Option<String> {
    // Sources that were unpacked inside another repository must not get its commit.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;

    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]).unwrap_or_else(|| "HEAD".into());
    for name in ["HEAD", "logs/HEAD", &branch] {
        // Cargo would build again each time for a file that is missing.
        if let Some(file) = git(&["rev-parse", "--git-path", name]).filter(|file| Path::new(file).exists()) {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "--short=10", "HEAD"])
}

fn main() {
    // If no file is named, cargo runs this again at each change of the package.
    println!("cargo::rerun-if-changed=Cargo.toml");
    println!("cargo::rustc-env=LIPNO_COMMIT={}", commit().as_deref().unwrap_or("unknown"));
}
