//! `lipno`: args -> config -> run until SIGTERM or SIGINT.

use clap::Parser;
use lipno::cli::{Args, Command};
use lipno::signals::Signals;
use lipno::{limits, run, service};
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use tiering::steps;
use tracing_subscriber::EnvFilter;

/// Raft's own remarks are noise as long as nothing is wrong. Who wants them says `openraft=info`, which counts more.
const QUIET: &str = "openraft=error";

/// A name in `RUST_LOG`, and a target outside of it that it stands for, too. Later rows count more.
const LOG_ALIASES: &[(&str, &str)] = &[
    ("lipno", "replica"),
    ("lipno::coordinator", "replica::load"),
    ("lipno::coordinator", "lipno::groups"),
    ("lipno::coordinator", "lipno::transactions"),
    ("lipno::coordinator::transactions", "lipno::transactions"),
];

fn main() -> ExitCode {
    let mut args = Args::parse();
    match args.command.take() {
        Some(Command::Lake(lake)) => return ask(lake.run(args)),
        Some(Command::Health(health)) => return ask(health.run(args)),
        Some(Command::Reference { page }) => {
            print!("{}", page.text());
            return ExitCode::SUCCESS;
        }
        None => {}
    }
    match logging().and_then(|()| serve(&args)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("lipno: {e}");
            ExitCode::FAILURE
        }
    }
}

/// A command that asks a running broker, and gives its exit code.
fn ask(question: impl Future<Output = u8>) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => ExitCode::from(runtime.block_on(question)),
        Err(e) => {
            eprintln!("lipno: {e}");
            ExitCode::from(2)
        }
    }
}

/// The filter for a value of `RUST_LOG`. What that says itself comes last, and so counts most.
fn log_filter(text: &str) -> String {
    let mut filter = QUIET.to_string();
    for (name, target) in LOG_ALIASES {
        let rests = text.split(',').filter_map(|directive| directive.strip_prefix(*name));
        for level in rests.filter(|rest| rest.is_empty() || rest.starts_with('=')) {
            filter.push_str(&format!(",{target}{level}"));
        }
    }
    format!("{filter},{text}")
}

fn logging() -> Result<(), String> {
    let filter = match std::env::var("RUST_LOG") {
        Ok(text) if !text.is_empty() => {
            EnvFilter::try_new(log_filter(&text)).map_err(|e| format!("RUST_LOG={text}: {e}"))?
        }
        _ => EnvFilter::new(format!("{QUIET},info")),
    };
    let colours = std::io::stderr().is_terminal();
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(colours)
        .with_target(false)
        .init();
    Ok(())
}

fn serve(args: &Args) -> Result<(), String> {
    if let Ok(order) = std::env::var(steps::ORDER) {
        steps::crash_at(&order)?;
    }
    // Before the config, whose bounds on connections follow from it.
    limits::raise_files_max();
    let config = args.config(std::env::vars_os()).map_err(|e| e.to_string())?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|e| e.to_string())?;
    runtime.block_on(run_until_told(config))
}

async fn run_until_told(config: lipno::config::BrokerConfig) -> Result<(), String> {
    let mut signals = Signals::new().map_err(|e| e.to_string())?;
    let data = config.data_dir.display().to_string();
    let running = run::start(config).await.map_err(|e| e.to_string())?;
    let kafka: Vec<String> = running.addresses.iter().map(ToString::to_string).collect();
    let line = format!("lipno is ready: kafka {} http {} data {data}", kafka.join(","), running.http);
    // An error means that stdout is closed, which is fine.
    drop(writeln!(std::io::stdout(), "{line}"));
    service::tell(service::READY);
    signals.told().await;
    service::tell(service::STOPPING);
    tracing::info!("stopping: requests in flight are finished first");
    tokio::select! {
        () = running.stop() => Ok(()),
        () = signals.told() => Err("stopped at once, as asked twice".into()),
    }
}
