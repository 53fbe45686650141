//! The programs that the gate needs and cannot install itself, because they come with the system.

use crate::conform::{has_python, java_25};
use crate::process::{has, is_ci};
use std::os::unix::fs::MetadataExt as _;

struct SystemTool {
    programs: &'static [&'static str],
    source: &'static str,
    purpose: &'static str,
}

const fn tool(programs: &'static [&'static str], source: &'static str, purpose: &'static str) -> SystemTool {
    SystemTool { programs, source, purpose }
}

const TOOLS: &[SystemTool] = &[
    tool(&["rustfmt", "cargo-clippy"], "rustup component add rustfmt clippy", "format and lints"),
    tool(&["cc"], "apt install gcc", "the build, and injected faults"),
    tool(&["make"], "apt install make", "the build"),
    tool(&["git"], "apt install git", "lints"),
    tool(&["python3"], "apt install python3-venv, 3.11 or newer", "real clients and lints"),
    tool(&["python3.11"], "Python 3.11", "librdkafka 2.0.2, Superset and dbt"),
    tool(
        &["java", "javac", "keytool", "mvn"],
        "apt install default-jdk-headless maven",
        "Kafka's clients and tools",
    ),
    tool(&["go", "gofmt"], "Go 1.26", "franz-go and sarama"),
    tool(&["node", "npm"], "Node 20", "kafkajs and the console"),
    tool(&["micromamba"], "micromamba 2", "PostgreSQL, MinIO, Prometheus and cargo-deny"),
    tool(&["chromium"], "apt install chromium", "the console"),
    tool(&["kcat"], "apt install kcat", "real clients"),
    tool(&["curl"], "apt install curl", "the tutorial"),
    tool(&["openssl"], "apt install openssl", "certificates"),
    tool(&["promtool"], "apt install prometheus", "the alerts"),
    tool(&["mkfs.ext4", "mkfs.xfs"], "apt install e2fsprogs xfsprogs", "power cuts, as root"),
    tool(&["ip", "nft"], "apt install iproute2 nftables", "network faults, as root"),
];

fn is_installed(program: &str) -> bool {
    if program == "python3" { has_python() } else { has(program) }
}

/// Whether the tool that has this program is incomplete.
pub fn lacks(program: &str) -> bool {
    let own = TOOLS.iter().filter(|tool| tool.programs.contains(&program));
    own.flat_map(|tool| tool.programs).any(|program| !is_installed(program))
}

fn missing_tools() -> Vec<String> {
    let mut lines = Vec::new();
    for tool in TOOLS {
        let absent = Vec::from_iter(tool.programs.iter().copied().filter(|program| !is_installed(program)));
        if !absent.is_empty() {
            lines.push(format!("{} ({}), for {}", absent.join(", "), tool.source, tool.purpose));
        }
    }

    if std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() != 0) {
        lines.push("root's rights, for power cuts and network faults".into());
    }
    lines
}

/// Names all that is missing in one message. In CI that is an error, so that no hour is spent on a run that cannot pass.
pub fn announce() -> Result<(), String> {
    report(&missing_tools())
}

/// Like `announce`, and with what only `check --release` needs.
pub fn announce_for_release() -> Result<(), String> {
    let mut missing = missing_tools();
    if java_25().is_none() {
        missing.push("Java 25 (in JAVA_HOME, on the PATH or in /usr/lib/jvm), for Trino".into());
    }
    if !has("chromedriver") {
        missing.push("chromedriver (apt install chromium-driver), for Superset".into());
    }
    missing.extend(crate::dist::check_trial_needs().err());
    report(&missing)
}

fn report(missing: &[String]) -> Result<(), String> {
    if missing.is_empty() {
        return Ok(());
    }

    let message = format!("These are missing:\n  {}", missing.join("\n  "));
    if is_ci() {
        return Err(message);
    }
    println!("{message}\nThe tests that need them are skipped.");
    Ok(())
}
