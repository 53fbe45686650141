//! The process as a server: its port, its certificate and the scheduler, until a signal comes or its broker is gone.
//!
//! Invariant: a port that other machines can reach is served only with a certificate.

use crate::child::{self, Certificate, Orders};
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
const RELOAD: Duration = Duration::from_secs(10);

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
    /// Empty without a certificate.
    fn pem(&self) -> Result<Vec<u8>> {
        let files = [("--tls-cert", &self.tls_cert), ("--tls-key", &self.tls_key)];
        Ok(files
            .iter()
            .filter_map(|(flag, file)| Some(read(flag, file.as_ref()?)))
            .collect::<Result<Vec<_>>>()?
            .join(&b'\n'))
    }

    async fn reload(&self, tls: &Tls, mut last: Vec<u8>) {
        loop {
            tokio::time::sleep(RELOAD).await;
            let Some(pem) = self.pem().ok().filter(|pem| *pem != last) else { continue };
            match tls.set_pem(&pem) {
                Ok(()) => tracing::info!("the new certificate is served"),
                Err(e) => tracing::warn!("the old certificate stays: {e}"),
            }
            last = pem;
        }
    }

    /// `certificate` and `orders` are from the broker that has started this process.
    pub async fn run(
        self,
        engine: Arc<Engine>,
        certificate: Option<Certificate>,
        orders: Option<Orders>,
    ) -> Result<ExitCode> {
        let (tls, pem, address) = (Arc::new(Tls::default()), self.pem()?, &self.listen);
        certificate.into_iter().try_for_each(|own| own.set(&tls))?;
        self.tls_cert.iter().try_for_each(|_| tls.set_pem(&pem))?;
        let listener = match TcpListener::bind(if address.starts_with(':') {
            format!("0.0.0.0{address}")
        } else {
            address.clone()
        })
        .await
        {
            Err(e) if e.kind() == ErrorKind::AddrInUse => {
                orders.is_none().then(|| {
                    eprintln!("lipno-sql: {address} is in use: choose another address with --listen")
                });
                return Ok(PORT_TAKEN.into());
            }
            bound => bound
                .map_err(|e| Error::new(code::BAD_ARGUMENT, format!("{address} cannot be served: {e}")))?,
        };
        let (address, is_child) = (listener.local_addr()?, orders.is_some());
        if !address.ip().to_canonical().is_loopback() && tls.acceptor().is_none() {
            fail!(
                BAD_ARGUMENT,
                "other machines can reach {address}, so it needs TLS: give --tls-cert and --tls-key"
            );
        }
        let (mut term, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        if is_child {
            // If memory runs out, the kernel is to end this process and not the broker. Without /proc it chooses by size.
            drop(std::fs::write("/proc/self/oom_score_adj", "1000"));
            child::tell(&serde_json::json!({ "ready": address }));
        } else {
            engine.lake.broker.has_logins().await.err().inspect(|e| tracing::warn!("{e}"));
            // An error means that stdout is closed, which is fine.
            drop(writeln!(std::io::stdout(), "lipno-sql is ready: postgres {address}"));
        }
        let report = |failing: Vec<String>| {
            if is_child {
                child::tell(&serde_json::json!({ "failing": failing }))
            }
        };
        let obey = async {
            match orders {
                Some(orders) => child::obey(&engine, &tls, orders).await,
                None => self.reload(&tls, pem).await,
            }
        };
        tokio::select! {
            () = wire::listen(engine.clone(), listener, tls.clone()) => {}
            () = scheduler::serve(engine.clone(), report) => {}
            () = obey => {}
            _ = term.recv() => {}
            _ = interrupt.recv() => {}
        }
        Ok(ExitCode::SUCCESS)
    }
}
