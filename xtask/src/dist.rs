//! `xtask dist`: what a release consists of, in `target/packages`: a tar ball, a package for Debian, a container image, a
//! wheel and the Helm chart.
//!
//! Made without root, Docker or Debian's packaging tools; the same commit and binary give the same bytes. One file per
//! package. `--try` installs and runs them, in `trial`. Needs tar, gzip, strip, ldd and sha256sum, which come with a compiler.

mod binary;
mod chart;
mod deb;
mod image;
mod tarball;
mod tree;
mod trial;
mod wheel;

use crate::process;
use binary::Binary;
pub use binary::build_broker;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tree::Tree;
pub use trial::{check_trial_needs, try_cargo_install};

const USAGE: &str = "usage: cargo xtask dist [--binary FILE] [--version VERSION] [--try]
  without options: builds the binary with the profile `dist` and writes the packages to target/packages
  --binary FILE   packs this binary, and the lipno-sql beside it if there is one
  --version       calls the packages so; default: the workspace's version
  --try           installs, upgrades and removes the Debian package, runs the image's root and the examples' settings,
                  and follows the tutorial with each package, all in file systems and networks that end with it; needs root,
                  apt, systemd, kcat and python3";

const LICENSE: &str = include_str!("../../LICENSE");
const UNIT: &str = include_str!("../dist/lipno.service");
const CONFIG: &str = include_str!("../dist/lipno.toml");
/// The folders whose files of these kinds are packed. The other examples need a checkout to run.
const DOCUMENTS: [&str; 4] = ["docs", "examples/compose", "examples/kubernetes", "examples/monitoring"];
const DOCUMENT_KINDS: [&str; 5] = ["md", "png", "yaml", "yml", "json"];

/// What all packages are made of.
pub struct Release {
    version: String,
    /// As Debian and container engines call it.
    architecture: &'static str,
    binary: Binary,
    /// The licences of the libraries in the programs.
    notices: String,
    /// Those of Rust's standard library, in HTML.
    notices_of_rust: String,
    /// Those of the system's files in the image, by their paths in it.
    notices_of_system: BTreeMap<String, Vec<u8>>,
    /// The authorities that the image trusts, in PEM.
    certificates: Vec<u8>,
    /// The commit, and its time in both spellings.
    revision: String,
    seconds: u64,
    created: String,
}

#[derive(Default)]
struct Options {
    binary: Option<PathBuf>,
    version: Option<String>,
    is_tried: bool,
}

fn options(args: &[String]) -> Result<Options, String> {
    let mut out = Options::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{arg} takes a value\n{USAGE}"));
        match arg.as_str() {
            "--binary" => out.binary = Some(std::path::absolute(value()?).map_err(|e| e.to_string())?),
            "--version" => out.version = Some(value()?.clone()),
            "--try" => out.is_tried = true,
            _ => return Err(USAGE.into()),
        }
    }
    Ok(out)
}

pub fn run(args: &[String]) -> Result<(), String> {
    if args.iter().any(|a| a == "--help" || a == "-h") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = options(args)?;
    if options.is_tried {
        check_trial_needs()?;
    }

    let folder = crate::process::target().join("packages");
    std::fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let version = options.version.unwrap_or_else(|| env!("CARGO_PKG_VERSION").into());
    let mut release = release(version, binary::make(options.binary.as_deref(), &folder)?)?;
    println!("{:>11} {}", release.binary.bytes.len(), folder.join("lipno").display());
    let mut sums = String::new();
    let mut written = Vec::new();
    for make in [tarball::make, deb::make, image::make, wheel::make, chart::make] {
        let (name, bytes) = make(&release)?;
        let path = write(&folder, &name, &bytes)?;
        println!("{:>11} {}", bytes.len(), path.display());
        sums += &format!("{}  {name}\n", sha256(&bytes)?);
        written.push(path);
    }
    write(&folder, "SHA256SUMS", sums.as_bytes())?;
    if !options.is_tried {
        return Ok(());
    }
    // What a later version would be.
    release.version += "+1";
    let (name, bytes) = deb::make(&release)?;
    let later = write(&folder, &name, &bytes)?;
    let result = trial::run(&written, &later);
    std::fs::remove_file(&later).map_err(|e| format!("{}: {e}", later.display()))?;
    result
}

fn release(version: String, binary: Binary) -> Result<Release, String> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => return Err(format!("no name for packages of {other}")),
    };
    let git = |format: &str| {
        process::output("git", &["show", "--no-patch", format, "HEAD"]).map(|text| text.trim().to_string())
    };
    let seconds: u64 = git("--format=%ct")?.parse().map_err(|e| format!("git's time of the commit: {e}"))?;
    let created = process::output("date", &["--utc", "+%FT%TZ", &format!("--date=@{seconds}")])?;
    let (revision, created) = (git("--format=%H")?, created.trim().to_string());
    Ok(Release {
        version,
        architecture,
        binary,
        notices: crate::licences::notices()?,
        notices_of_rust: crate::licences::notices_of_rust()?,
        notices_of_system: image::notices_of_system()?,
        certificates: image::certificates()?,
        revision,
        seconds,
        created,
    })
}

fn add_notices(tree: &mut Tree, before: &str, release: &Release) {
    tree.file(&format!("{before}THIRD-PARTY-NOTICES"), 0o644, release.notices.as_str());
    tree.file(&format!("{before}THIRD-PARTY-NOTICES-RUST.html"), 0o644, release.notices_of_rust.as_str());
}

/// What people read, and the examples for containers and monitoring, laid out as in the project, so that links lead somewhere.
fn add_documents(tree: &mut Tree, before: &str) -> Result<(), String> {
    let root = process::root();
    for name in ["README.md", "SECURITY.md", "CONTRIBUTING.md"] {
        tree.file(&format!("{before}{name}"), 0o644, read(&root.join(name))?);
    }
    for path in files_below(&DOCUMENTS)? {
        if path.extension().is_some_and(|e| DOCUMENT_KINDS.iter().any(|kind| e == *kind)) {
            tree.file(&format!("{before}{}", path.display()), 0o644, read(&root.join(&path))?);
        }
    }
    Ok(())
}

/// The files in these folders of the project, at any depth, by their paths from its root.
fn files_below(folders: &[&str]) -> Result<Vec<PathBuf>, String> {
    let root = process::root();
    let mut folders = Vec::from_iter(folders.iter().map(PathBuf::from));
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        let failed = |e: std::io::Error| format!("{}: {e}", folder.display());
        for entry in std::fs::read_dir(root.join(&folder)).map_err(failed)? {
            let path = folder.join(entry.map_err(failed)?.file_name());
            if root.join(&path).is_dir() {
                folders.push(path);
            } else {
                files.push(path);
            }
        }
    }
    Ok(files)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|e| format!("{}: {e}", path.display()))
}

fn write(folder: &Path, name: &str, bytes: &[u8]) -> Result<PathBuf, String> {
    let path = folder.join(name);
    std::fs::write(&path, bytes).map_err(|e| format!("{}: {e}", path.display()))?;
    Ok(path)
}

fn gzip(bytes: &[u8]) -> Result<Vec<u8>, String> {
    piped("gzip", &["-9", "--no-name"], bytes)
}

fn sha256(bytes: &[u8]) -> Result<String, String> {
    let line = piped("sha256sum", &[], bytes)?;
    Ok(String::from_utf8_lossy(&line).chars().take_while(char::is_ascii_hexdigit).collect())
}

/// What a program makes of its standard input.
fn piped(program: &str, args: &[&str], input: &[u8]) -> Result<Vec<u8>, String> {
    let failed = |e: std::io::Error| format!("{program}: {e}");
    let mut child = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let stdin = child.stdin.take();
    let output = std::thread::scope(|s| {
        // It may have seen enough, as `tar` at the end of an archive has.
        s.spawn(move || stdin.map(|mut to| to.write_all(input)));
        child.wait_with_output()
    });
    let output = output.map_err(failed)?;
    if output.status.success() { Ok(output.stdout) } else { Err(format!("{program}: {}", output.status)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub fn release() -> Release {
        Release {
            version: "1.2.3".into(),
            architecture: "amd64",
            binary: Binary {
                bytes: vec![7; 1000],
                sql: vec![8; 10],
                libraries: Vec::new(),
                glibc: "2.34".into(),
            },
            notices: "zstd".into(),
            notices_of_rust: "std".into(),
            notices_of_system: BTreeMap::new(),
            certificates: Vec::new(),
            revision: "abc".into(),
            seconds: 1_000_000_000,
            created: "2001-09-09T01:46:40Z".into(),
        }
    }

    #[test]
    fn programs_take_more_than_a_pipe_holds() {
        let bytes = vec![7; 1 << 20];
        assert_eq!(piped("gzip", &["-dc"], &gzip(&bytes).unwrap()).unwrap(), bytes);
        assert!(sha256(b"abc").unwrap().starts_with("ba7816bf8f01cfea"));
        assert!(piped("false", &[], &[]).is_err());
    }

    #[test]
    fn options_are_known() {
        let of = |args: &[&str]| options(&args.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert!(of(&["--try"]).unwrap().is_tried);
        assert_eq!(of(&["--binary", "/a"]).unwrap().binary, Some("/a".into()));
        assert!(of(&["--binary"]).is_err() && of(&["--trial"]).is_err());
    }
}
