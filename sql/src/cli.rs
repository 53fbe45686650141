//! The command line: which broker to ask, with which login, and whether to serve or to be a shell.

use crate::child::{self, Hello};
use crate::engine::{self, Bounds, Engine};
use crate::error::{Error, Result, code};
use crate::lake::Lake;
use crate::lake::broker::{Broker, Login, OWNER, Proof};
use crate::password::Password;
use crate::views::Views;
use crate::{serve, shell};
use clap::Parser;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use tracing_subscriber::EnvFilter;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("LIPNO_COMMIT"), ")");
const FILE_BYTES_MAX: u64 = 4 << 20;
/// The variable in which `lipno sql` says how to reach the broker and its lake. It may hold secrets, and arguments
/// would be shown to other users.
const HELLO: &str = "HELLO_FROM_LIPNO";

/// SQL over Lipno's live tables. Without a subcommand, serves PostgreSQL's protocol.
#[derive(Parser)]
#[command(name = "lipno-sql", version = VERSION)]
struct Args {
    /// Address of a broker's HTTP port, with https:// before it for TLS
    #[arg(long, global = true, value_name = "HOST:PORT", default_value = "127.0.0.1:8181")]
    http: String,
    /// Certificates to trust there, as PEM [default: the system's]
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// This process's own user, with which it reads views and runs scheduled tables. In the shell, also the user of the queries
    #[arg(long, global = true, value_name = "NAME", requires = "password_file")]
    user: Option<String>,
    /// File with that user's password, or - for standard input
    #[arg(long, global = true, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    serve: serve::Args,
    #[command(flatten)]
    bounds: Bounds,
    /// A broker has started this process, and talks to it on standard input and output
    #[arg(long, hide = true)]
    child: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    Shell(shell::Args),
}

/// Reads a file, or standard input for `-`. An error names the `flag` that gave the path.
pub fn read(flag: &str, path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let failed =
        |error: std::io::Error| Error::new(code::BAD_ARGUMENT, format!("{flag} {}: {error}", path.display()));

    let file: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(failed)?)
    };
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

impl Args {
    fn login(&self) -> Result<Option<Login>> {
        let Some((user, file)) = self.user.as_ref().zip(self.password_file.as_ref()) else { return Ok(None) };
        Ok(Some(Login {
            user: user.as_str().into(),
            address: None,
            // `None` is the place for the token that the broker gives for the password.
            proof: Proof::Password(Password::of_file(file)?, None.into()),
        }))
    }

    async fn run(self, workers: tokio::runtime::Handle) -> Result<ExitCode> {
        // A broker says where it is in the first line of the input, and `lipno sql` in the environment.
        let broker_lines = self.child.then(child::broker_lines);
        let hello = match &broker_lines {
            Some((hello, _)) => hello.clone(),
            None => std::env::var(HELLO).ok(),
        };
        let hello: Hello = hello
            .map(|json| serde_json::from_str(&json))
            .transpose()
            .map_err(Error::internal)?
            .unwrap_or_default();

        let trusted = self
            .ca_file
            .as_ref()
            .map(|file| read("--ca-file", file))
            .transpose()?
            .or(hello.trusted.map(String::into_bytes));
        let is_owner = hello.secret.is_some();
        let lake = Lake::new(
            Broker::new(hello.http.as_ref().unwrap_or(&self.http), trusted.as_deref(), hello.secret)?,
            hello.store,
        );

        // The definitions of views are read with the process's own login. With the secret of the broker's private port, that is
        // the principal `OWNER`, which needs no password. Without it, it is that of --user.
        let default_login = || {
            if is_owner {
                Login::of_principal(OWNER, None)
            } else {
                Login { user: "ANONYMOUS".into(), address: None, proof: Proof::None }
            }
        };
        let with_token = hello.login.map(|given| Login {
            user: given.user.into(),
            address: None,
            proof: Proof::Password(given.password.into(), None.into()),
        });
        let given_login = self.login()?.or(with_token).map(Arc::new);
        let process_login =
            given_login.clone().filter(|_| !is_owner).unwrap_or_else(|| Arc::new(default_login()));

        // By this name the process knows its own runs of materialized views, so it must be the same after a restart.
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let owner = if self.command.is_some() {
            format!("a shell on {machine}")
        } else {
            // Brokers of one machine may all ask for the port 0.
            let broker = hello.broker.map(|id| format!(" for broker {id}")).unwrap_or_default();
            format!("{} on {machine}{broker}", self.serve.listen)
        };
        let engine = Engine::new(lake, Views::new(process_login.clone(), owner), self.bounds, workers)?;

        let user = given_login.unwrap_or(process_login);
        engine.lake.broker.log_in(&user).await?;
        match self.command {
            Some(Command::Shell(shell)) => shell.run(&engine, user).await,
            None => self.serve.run(engine, hello.tls, broker_lines.map(|(_, rest)| rest)).await,
        }
    }
}

pub fn main() -> ExitCode {
    let args = Args::parse();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("error,lipno_sql=info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        .init();

    let run = || {
        let workers = engine::workers()?;
        let sockets = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let exit_code = sockets.block_on(args.run(workers.handle().clone()));

        // Nothing is waited for: a materialized view's run that is cut off leaves only a Kafka
        // transaction, which is aborted later.
        workers.shutdown_background();
        sockets.shutdown_background();
        exit_code
    };
    run().unwrap_or_else(|error| {
        eprintln!("lipno-sql: {error}");
        ExitCode::from(2)
    })
}
