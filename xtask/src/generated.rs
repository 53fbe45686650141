//! `xtask gen`: writes the messages of protocol/src/message from the facts in protocol/schema, and the pages of docs/reference
//! from the broker's tables and from benches/results. `--check` compares.

use crate::conform::broker;
use crate::process::{self, root};
use std::path::Path;
use std::process::{Command, Stdio};

fn rustfmt(text: &str) -> Result<String, String> {
    use std::io::Write as _;
    let mut child = Command::new("rustfmt")
        .args(["--edition", "2024", "--config-path"])
        .arg(root())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| format!("rustfmt: {e}"))?;
    let mut stdin = child.stdin.take().ok_or("no stdin")?;
    let owned = text.to_string();
    let writer = std::thread::spawn(move || stdin.write_all(owned.as_bytes()));
    let out = child.wait_with_output().map_err(|e| e.to_string())?;
    let _ = writer.join();
    if !out.status.success() {
        return Err("rustfmt refused the generated code".into());
    }
    String::from_utf8(out.stdout).map_err(|e| e.to_string())
}

/// The pages of docs/reference, as `lipno reference` names them.
const PAGES: [&str; 5] = ["configs", "metrics", "apis", "cli", "http"];
/// The pages whose tables are made from benches/results.
const WITH_FIGURES: [&str; 3] = ["README.md", "docs/reference/performance.md", "docs/operate/production.md"];

/// Writes what is generated, or with `check` compares it with what is committed.
pub fn run(check: bool) -> Result<(), String> {
    let mut stale = messages(check)?;
    // Only now: the broker is built from the messages.
    stale.extend(pages(check)?);
    match check && !stale.is_empty() {
        true => Err(format!("generated files are stale: {}; run `cargo xtask gen`", stale.join(", "))),
        false => Ok(()),
    }
}

/// Replaces a file that is not as wanted, or with `check` only tells so.
fn is_stale(path: &Path, wanted: &str, check: bool) -> Result<bool, String> {
    if std::fs::read_to_string(path).ok().as_deref() == Some(wanted) {
        return Ok(false);
    }
    if !check {
        std::fs::write(path, wanted).map_err(|e| format!("{}: {e}", path.display()))?;
    }
    Ok(true)
}

/// Prints each page with the broker's own command, so that this program need not be built with the broker. Returns the stale
/// ones.
fn pages(check: bool) -> Result<Vec<String>, String> {
    // With the features of the whole workspace, or its next build would compile all again.
    process::run("cargo", &["build", "--quiet", "--workspace", "--locked", "--bins"])?;
    let dir = root().join("docs/reference");
    std::fs::create_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let mut stale = Vec::new();
    for page in PAGES {
        let wanted = process::output(&broker().to_string_lossy(), &["reference", page])?;
        let name = format!("{page}.md");
        if is_stale(&dir.join(&name), &wanted, check)? {
            stale.push(format!("docs/reference/{name}"));
        }
    }
    let load = process::target().join("debug/load");
    for page in WITH_FIGURES {
        let wanted = process::output(&load.to_string_lossy(), &["page", "--file", page])?;
        if is_stale(&root().join(page), &wanted, check)? {
            stale.push(page.to_string());
        }
    }
    Ok(stale)
}

/// The generated messages. Returns the stale ones.
fn messages(check: bool) -> Result<Vec<String>, String> {
    let schema = root().join("protocol/schema/messages.kmn");
    let text = std::fs::read_to_string(&schema).map_err(|e| format!("{}: {e}", schema.display()))?;
    let messages = xtask::schema::parse(&text)?;
    let dir = root().join("protocol/src/message");
    let files = xtask::generate::generate(&messages);
    let mut stale = Vec::new();
    for (name, raw) in &files {
        let wanted = rustfmt(raw).map_err(|e| {
            let dump = std::env::temp_dir().join(name);
            let _ = std::fs::write(&dump, raw);
            format!("{name}: {e} (see {})", dump.display())
        })?;
        if is_stale(&dir.join(name), &wanted, check)? {
            stale.push(name.clone());
        }
    }
    for entry in std::fs::read_dir(&dir).map_err(|e| e.to_string())? {
        let entry = entry.map_err(|e| e.to_string())?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !files.contains_key(&name) {
            stale.push(format!("{name} (no longer generated)"));
            if !check {
                std::fs::remove_file(entry.path()).map_err(|e| e.to_string())?;
            }
        }
    }
    Ok(stale)
}
