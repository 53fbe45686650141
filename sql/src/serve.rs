//! The process as a server: its port, its certificate and the scheduler, until a signal comes or its broker is gone.
//!
//! Invariant: a port that other machines can reach is served only with a certificate.

use crate::child::{self, BrokerLines, Certificate};
use crate::cli::read;
use crate::engine::Engine;
use crate::error::{Error, Result, code, fail};
use crate::views::scheduler;
use crate::wire::{self, tls::Tls};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// The exit code if the port is in use.
const PORT_TAKEN: u8 = 3;
/// Between two readings of the certificate's files.
const RELOAD_EVERY: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct Args {
    /// Address to serve. Any but a loopback address needs --tls-cert
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:5433")]
    pub listen: String,
    /// The certificate chain as PEM, with its key unless --tls-key has that. Changes of the files are taken up
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// The certificate's key as PEM, without a password
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
}

impl Args {
    /// The files of the certificate and its key, joined. Empty without a certificate.
    fn pem(&self) -> Result<Vec<u8>> {
        let files = [("--tls-cert", &self.tls_cert), ("--tls-key", &self.tls_key)];
        Ok(files
            .iter()
            .filter_map(|(flag, file)| Some(read(flag, file.as_ref()?)))
            .collect::<Result<Vec<_>>>()?
            .join(&b'\n'))
    }

    /// Serves a new certificate whenever the files differ from `last`. Never returns.
    async fn reload(&self, tls: &Tls, mut last: Vec<u8>) {
        loop {
            tokio::time::sleep(RELOAD_EVERY).await;
            let Some(pem) = self.pem().ok().filter(|pem| *pem != last) else { continue };
            match tls.set_pem(&pem) {
                Ok(()) => tracing::info!("the new certificate is served"),
                Err(error) => tracing::warn!("the old certificate stays: {error}"),
            }
            last = pem;
        }
    }

    /// `certificate` and `broker_lines` are from the broker that has started this process.
    pub async fn run(
        self,
        engine: Arc<Engine>,
        certificate: Option<Certificate>,
        broker_lines: Option<BrokerLines>,
    ) -> Result<ExitCode> {
        let tls = Arc::new(Tls::default());
        let pem = self.pem()?;
        let address = &self.listen;
        if let Some(certificate) = certificate {
            certificate.set(&tls)?;
        }
        if self.tls_cert.is_some() {
            tls.set_pem(&pem)?;
        }

        let with_host = if address.starts_with(':') { format!("0.0.0.0{address}") } else { address.clone() };
        let listener = match TcpListener::bind(with_host).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                // A broker learns it from the exit code.
                if broker_lines.is_none() {
                    eprintln!("lipno-sql: {address} is in use: choose another address with --listen");
                }
                return Ok(PORT_TAKEN.into());
            }
            bound => bound.map_err(|error| {
                Error::new(code::BAD_ARGUMENT, format!("{address} cannot be served: {error}"))
            })?,
        };

        let address = listener.local_addr()?;
        let is_child = broker_lines.is_some();
        if !address.ip().to_canonical().is_loopback() && tls.acceptor().is_none() {
            fail!(
                BAD_ARGUMENT,
                "other machines can reach {address}, so it needs TLS: give --tls-cert and --tls-key"
            );
        }

        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        if is_child {
            // If memory runs out, the kernel is to end this process and not the broker. Without /proc it chooses by size.
            drop(std::fs::write("/proc/self/oom_score_adj", "1000"));
            child::tell_broker(&serde_json::json!({ "ready": address }));
        } else {
            // Asked only to see whether the broker answers. A failure is just a warning, because it may come later.
            if let Err(error) = engine.lake.broker.has_logins().await {
                tracing::warn!("{error}");
            }
            // An error means that stdout is closed, which is fine.
            drop(writeln!(std::io::stdout(), "lipno-sql is ready: postgres {address}"));
        }

        // The scheduler runs materialized views, and names those whose last run has failed. The broker
        // shows them in its status.
        let report = |failing: Vec<String>| {
            if is_child {
                child::tell_broker(&serde_json::json!({ "failing": failing }))
            }
        };
        // A broker sends new certificates and its console's queries on standard input. Without one, the files are watched.
        let control = async {
            match broker_lines {
                Some(broker_lines) => child::serve_broker(&engine, &tls, broker_lines).await,
                None => self.reload(&tls, pem).await,
            }
        };

        tokio::select! {
            () = wire::listen(engine.clone(), listener, tls.clone()) => {}
            () = scheduler::serve(engine.clone(), report) => {}
            () = control => {}
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        Ok(ExitCode::SUCCESS)
    }
}
