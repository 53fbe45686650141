//! The program's `main`: parses the arguments, then runs a subcommand, or the broker until SIGTERM or SIGINT.

use crate::cli::{Args, Command};
use crate::signals::Signals;
use crate::{run, service};
use clap::Parser;
use lipno_broker::open_files;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use tiering::crash_points;
use tracing_subscriber::EnvFilter;

/// Silences openraft, which logs each message to an absent broker as an error; Lipno itself logs fatal Raft errors.
/// `openraft=info` in `RUST_LOG` overrides this.
const QUIET: &str = "openraft=off";

/// A name in `RUST_LOG`, and a target outside of it that the name also covers. Later rows win.
const LOG_ALIASES: &[(&str, &str)] = &[
    ("lipno", "replica"),
    ("lipno", "lake"),
    ("lipno::lake", "lake"),
    ("lipno::tier_link", "lake::write::task"),
    ("lipno::net", "lipno::connection"),
    ("lipno::coordinator", "replica::load"),
    ("lipno::coordinator", "lipno::groups"),
    ("lipno::coordinator", "lipno::transactions"),
    ("lipno::coordinator::transactions", "lipno::transactions"),
];

/// Does what the command line says, and gives the exit code.
pub fn main() -> ExitCode {
    let mut args = Args::parse();
    match args.command.take() {
        Some(Command::Lake(lake)) => return ask(lake.run(args)),
        Some(Command::Cluster(cluster)) => return ask(cluster.run(args)),
        Some(Command::Health(health)) => return ask(health.run(args)),
        Some(Command::Secure(secure)) => return show(secure.run(args)).into(),
        Some(Command::User(user)) => return ask(async { show(user.run(args).await) }),
        Some(Command::Acl(acl)) => return ask(async { show(acl.run(args).await) }),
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

/// A command that runs no broker, and gives its exit code.
fn ask(question: impl Future<Output = u8>) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => ExitCode::from(runtime.block_on(question)),
        Err(e) => {
            eprintln!("lipno: {e}");
            ExitCode::from(2)
        }
    }
}

/// Prints what a command says, and gives its exit code.
fn show(said: Result<String, String>) -> u8 {
    let why = match said.map(|text| std::io::stdout().write_all(text.as_bytes())) {
        Ok(Err(e)) if e.kind() != std::io::ErrorKind::BrokenPipe => format!("done, but stdout failed: {e}"),
        Ok(_) => return 0,
        Err(why) => why,
    };
    eprintln!("lipno: {why}");
    2
}

/// The filter for a value of `RUST_LOG`. The value's own directives come last, so they win.
fn log_filter(text: &str) -> String {
    let mut filter = QUIET.to_string();
    for (name, target) in LOG_ALIASES {
        let rests = text.split(',').filter_map(|directive| directive.strip_prefix(*name));
        for level in rests.filter(|rest| rest.is_empty() || rest.starts_with('=')) {
            filter.push_str(&format!(",{target}{level}"));
        }
    }
    filter.split(',').chain(text.split(',')).map(for_both_crates).collect::<Vec<_>>().join(",")
}

/// `lipno::` names the modules of the broker's crate, too. `lipno` alone does anyway, because a target counts as a prefix.
fn for_both_crates(directive: &str) -> String {
    match directive.trim_start().strip_prefix("lipno::") {
        Some(rest) => format!("{directive},lipno_broker::{rest}"),
        None => directive.to_string(),
    }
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
    if let Ok(order) = std::env::var(crash_points::ORDER) {
        crash_points::crash_at(&order)?;
    }
    // Before the config is read, because its connection limits are derived from this.
    open_files::raise_files_max();
    lipno_broker::memory::fit_allocator();
    let config = args.config(std::env::vars_os()).map_err(|e| e.to_string())?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|e| e.to_string())?;
    runtime.block_on(run_until_told(config))
}

async fn run_until_told(config: lipno_broker::config::BrokerConfig) -> Result<(), String> {
    let mut signals = Signals::new(config.security.has_tls()).map_err(|e| e.to_string())?;
    let data = config.data_dir.display().to_string();
    let running = tokio::select! {
        biased;
        started = run::start(config) => started.map_err(|e| e.to_string())?,
        // A start may wait for other brokers without end. What it leaves behind is what a crash would.
        () = signals.told() => {
            tracing::info!("stopping before the broker was ready");
            return Ok(());
        }
    };
    let kafka: Vec<String> = running.addresses.iter().map(ToString::to_string).collect();
    let line = format!("lipno is ready: kafka {} http {} data {data}", kafka.join(","), running.http);
    // An error means that stdout is closed, which is fine.
    drop(writeln!(std::io::stdout(), "{line}"));
    service::tell(service::READY);
    tokio::select! {
        () = signals.told() => {}
        () = crate::cluster::mover::left(&running.broker) => {
            tracing::info!("this broker is decommissioned; its data folder is not needed any more");
        }
    }
    service::tell(service::STOPPING);
    tracing::info!("stopping: requests in flight are finished first");
    tokio::select! {
        () = running.stop() => Ok(()),
        () = signals.told() => Err("stopped at once, as asked twice".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_in_rust_log_stands_for_its_aliases() {
        assert_eq!(
            log_filter("lipno::net=debug,info"),
            "openraft=off,lipno::connection=debug,lipno_broker::connection=debug,lipno::net=debug,lipno_broker::net=debug,info"
        );
        assert_eq!(
            log_filter("lipno=debug,replica=warn"),
            "openraft=off,replica=debug,lake=debug,lipno=debug,replica=warn"
        );
    }

    /// Whether the network, the lake in each crate, groups and transactions log at the level `debug`.
    fn debugged(text: &str) -> [bool; 5] {
        use tracing::{Level, enabled};
        let filter = EnvFilter::try_new(log_filter(text)).unwrap();
        tracing::subscriber::with_default(tracing_subscriber::fmt().with_env_filter(filter).finish(), || {
            [
                enabled!(target: "lipno_broker::connection", Level::DEBUG),
                enabled!(target: "lipno_broker::lake::final_commit", Level::DEBUG),
                enabled!(target: "lake::write::commit", Level::DEBUG),
                enabled!(target: "lipno_broker::groups::forward", Level::DEBUG),
                enabled!(target: "lipno_broker::transactions", Level::DEBUG),
            ]
        })
    }

    #[test]
    fn rust_log_knows_both_crates_by_one_name() {
        assert!(std::any::type_name::<lipno_broker::net::admission::Net>().starts_with("lipno_broker::net"));
        assert_eq!(debugged("lipno=debug"), [true; 5]);
        assert_eq!(debugged("lipno::net=debug,info"), [true, false, false, false, false]);
        assert_eq!(debugged("lipno::lake"), [false, true, true, false, false]);
        assert_eq!(debugged("lipno::net=warn,lipno=debug"), [false, true, true, true, true]);
        assert_eq!(debugged("lipno::coordinator=debug"), [false, false, false, true, true]);
        let text = "lipno::coordinator::transactions=warn,lipno::coordinator=debug";
        assert_eq!(debugged(text), [false, false, false, true, false]);
    }
}
