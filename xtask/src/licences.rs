//! Checks the licences and advisories of dependencies with cargo-deny, and collects their notices for the packages.

use crate::process::{self, root};
use crate::{conform, sql};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// The manifests of the two programs that are shipped.
const PROGRAMS: [&str; 2] = ["server/Cargo.toml", sql::MANIFEST];
const NOTICE_NAMES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

fn cargo_deny() -> Result<Command, String> {
    conform::of_conda(&root().join("xtask"), "cargo-deny").map(Command::new)
}

fn deny(subject: &str) -> Result<(), String> {
    for manifest in PROGRAMS {
        process::check(cargo_deny()?.args(["--locked", "--manifest-path", manifest, "check", subject]))?;
    }
    Ok(())
}

pub fn check() -> Result<(), String> {
    deny("licenses")
}

/// The database of advisories is a git repository, which a machine with only a package mirror cannot reach.
pub fn advisories() -> Result<(), String> {
    if process::check(cargo_deny()?.args(["fetch", "db"])).is_err() {
        crate::skips::note("advisories: their database cannot be fetched");
        return Ok(());
    }
    deny("advisories")
}

/// The licence texts of all crates that are linked into the programs. Crates with the same text share it.
pub fn notices() -> Result<String, String> {
    let mut crates_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    for manifest in PROGRAMS {
        let packages = linked_packages(manifest)?;
        for package in &packages {
            let title = format!("{} ({})", name_and_version(package), text_of(package, "license"));
            let mut texts = packed_notices(package)?;
            if texts.is_empty() {
                texts = unpacked_notices(package, &packages)?;
            }

            for text in texts {
                crates_by_text.entry(text).or_default().insert(title.clone());
            }
        }
    }

    let of_console = include_str!("../../server/web/vendor/LICENSES.txt");
    crates_by_text.insert(of_console.into(), ["The console's libraries".into()].into());
    // The page of `notices_of_rust` lacks these.
    let of_backtraces = "addr2line, adler2, miniz_oxide and object in Rust's standard library (Apache-2.0)";
    crates_by_text.entry(include_str!("../../LICENSE").into()).or_default().insert(of_backtraces.into());

    let mut all = "Lipno's programs contain these libraries, under these terms.\n".to_string();
    for (text, crates) in crates_by_text {
        all += &format!("\n{}\n{}\n\n{text}\n", "=".repeat(80), Vec::from_iter(crates).join("\n"));
    }
    Ok(all)
}

/// The terms of Rust's standard library, as a page. It is linked into both programs, and no lock file lists it.
pub fn notices_of_rust() -> Result<String, String> {
    let sysroot = process::output("rustc", &["--print", "sysroot"])?;
    let page = Path::new(sysroot.trim()).join("share/doc/rust/COPYRIGHT-library.html");
    std::fs::read_to_string(&page)
        .map_err(|e| format!("{}: {e}; a toolchain from rustup has it", page.display()))
}

fn packed_notices(package: &Value) -> Result<Vec<String>, String> {
    let folder = Path::new(text_of(package, "manifest_path")).with_file_name("");
    let mut texts = Vec::new();
    collect_notices(&folder, &mut texts).map_err(|e| format!("{}: {e}", folder.display()))?;
    Ok(texts)
}

/// For a crate that was published without its licence: that of another crate from its repository, or else Apache's, which is the
/// same text for all authors.
fn unpacked_notices(package: &Value, all: &[Value]) -> Result<Vec<String>, String> {
    let is_sibling =
        |other: &&Value| ["repository", "license"].iter().all(|field| other[field] == package[field]);
    for sibling in all.iter().filter(is_sibling) {
        let texts = packed_notices(sibling)?;
        if !texts.is_empty() {
            return Ok(texts);
        }
    }

    if text_of(package, "license").split(" OR ").any(|licence| licence == "Apache-2.0") {
        return Ok(vec![include_str!("../../LICENSE").into()]);
    }
    Err(format!("{} comes without the text of its licence", name_and_version(package)))
}

fn text_of<'a>(package: &'a Value, field: &str) -> &'a str {
    package[field].as_str().unwrap_or_default()
}

fn name_and_version(package: &Value) -> String {
    format!("{} v{}", text_of(package, "name"), text_of(package, "version"))
}

/// `cargo metadata` has the facts, but only `cargo tree` leaves out what the chosen features do not use.
fn linked_packages(manifest: &str) -> Result<Vec<Value>, String> {
    let cargo = |args: &[&str]| {
        process::output("cargo", &[args, &["--locked", "--manifest-path", manifest]].concat())
    };
    let tree = cargo(&["tree", "--edges", "normal,no-proc-macro", "--prefix", "none"])?;
    let metadata = cargo(&["metadata", "--format-version", "1", "--filter-platform", "host-tuple"])?;
    let metadata: Value = serde_json::from_str(&metadata).map_err(|e| format!("cargo metadata: {e}"))?;

    // The lines of our own crates have a path after the version, and so match none.
    let linked: BTreeSet<&str> = tree.lines().collect();
    let packages = metadata["packages"].as_array().ok_or("cargo metadata names no packages")?;
    Ok(packages
        .iter()
        .filter(|package| linked.contains(name_and_version(package).as_str()))
        .cloned()
        .collect())
}

/// Also in subfolders, where a crate keeps the terms of C code that it bundles.
fn collect_notices(folder: &Path, texts: &mut Vec<String>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();

        if entry.file_type()?.is_dir() {
            collect_notices(&entry.path(), texts)?;
        } else if NOTICE_NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".RS") {
            texts.push(String::from_utf8_lossy(&std::fs::read(entry.path())?).trim().to_string());
        }
    }
    Ok(())
}
