//! The program runs and names its version.
//!
//! Cargo builds a package's program for `cargo test` only if the package has an integration test. So this file is also why
//! `cargo test --workspace` gives the suites in `tests/` a `lipno` that is there and up to date.

use std::process::Command;

#[test]
fn the_program_names_its_version() {
    let out = Command::new(env!("CARGO_BIN_EXE_lipno")).arg("--version").output().unwrap();
    assert!(out.status.success(), "{out:?}");
    assert_eq!(String::from_utf8_lossy(&out.stdout), concat!("lipno ", env!("CARGO_PKG_VERSION"), "\n"));
}
