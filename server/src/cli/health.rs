//! `lipno health`: asks the broker of the same configuration whether it is ready. For the probes of containers, and for people.
//!
//! Invariants:
//! - The result is one line.
//! - Exit code 0: ready; 1: not ready, or no answer within `ANSWER`.
//!
//! Called by `program`.

use crate::cli::client::{Client, whole};
use crate::cli::{Args, SameConfigs};
use crate::cluster::notes::Addresses;
use crate::cluster::status::Status;
use crate::identity;
use lipno_broker::config::{BrokerConfig, ListenerAddress};
use lipno_broker::open_files;
use reqwest::StatusCode;
use std::path::Path;
use std::time::Duration;
use storage::RealDisk;
use storage::dir::Meta;

/// The timeout, connecting included. A probe with a shorter timeout kills this process itself.
const ANSWER: Duration = Duration::from_secs(4);
/// Bounded because another program may listen on the port and send anything.
const ANSWER_BYTES_MAX: usize = 4096;

/// Asks the broker of the same flags, file and environment whether it is ready; exit code 0: it is, 1: it is not
#[derive(Debug, clap::Args)]
pub struct HealthArgs {
    #[command(flatten)]
    configs: SameConfigs,
}

impl HealthArgs {
    /// Asks the broker, prints the result and returns the exit code. `before` are the flags that stood before the subcommand.
    pub async fn run(self, before: Args) -> u8 {
        let answer = match own(&self.configs.after(before)).await {
            Ok(client) => ask(&client).await,
            Err(e) => Err(e),
        };
        match answer {
            Ok(()) => {
                println!("ready");
                0
            }
            Err(why) => {
                eprintln!("lipno: {why}");
                1
            }
        }
    }
}

/// The configs that a broker with the same flags, file and environment has.
pub(crate) fn config(args: &Args) -> Result<BrokerConfig, String> {
    // Raised as the broker does, because the connection limits are derived from it.
    open_files::raise_files_max();
    args.config(std::env::vars_os()).map_err(|e| e.to_string())
}

/// A client for the HTTP port of that broker.
pub(crate) async fn own(args: &Args) -> Result<Client, String> {
    let config = config(args)?;
    let asked = config.http_listeners.port;
    let may_move = asked == 0 || !config.set.contains_key("http.listeners");
    let (noted, is_named) =
        (Addresses::read(&config.metadata_log_dir), identity::named_folder(&config).is_some());
    let moved = noted.http_port.instead_of(asked).filter(|_| may_move);
    // The broker may have been given its address by a flag that this command lacks.
    let url = match is_named && !config.set.contains_key("http.listeners") && !noted.http_url.is_empty() {
        true => noted.http_url,
        false => url_of(&ListenerAddress { port: moved.unwrap_or(asked), ..config.http_listeners.clone() })?,
    };
    let client = Client::new(url, Some(&config));
    if may_move && is_named {
        refuse_stranger(&client, &config.metadata_log_dir).await?;
    }
    Ok(client)
}

/// A mistyped folder must not send a command that changes a cluster to whoever has the usual port.
pub(crate) fn refuse_empty_folder(args: &Args) -> Result<(), String> {
    let config = config(args)?;
    let is_guess = !config.set.contains_key("http.listeners");
    match identity::named_folder(&config).filter(|_| is_guess) {
        Some(dir) if matches!(Meta::read(&RealDisk, &config.metadata_log_dir), Ok(None)) => {
            Err(format!("{} is no broker's data folder; --http=HOST:PORT names a broker, too", dir.display()))
        }
        _ => Ok(()),
    }
}

/// Fails if another broker took the port while the broker with the metadata in `dir` was stopped. If the folder or the port does
/// not identify its broker, the command goes on.
async fn refuse_stranger(client: &Client, dir: &Path) -> Result<(), String> {
    let Ok(Some(own)) = Meta::read(&RealDisk, dir) else { return Ok(()) };
    let url = &client.url;
    let answer = match client.probe("/cluster/v1/status", ANSWER).await {
        Ok(answer) if answer.status() == StatusCode::UNAUTHORIZED && client.is_owner() => {
            let dir = dir.display();
            return Err(format!(
                "the broker of {dir} does not run at {url}: one with another secret has that port now"
            ));
        }
        Ok(answer) => whole(answer).await,
        Err(e) if e.is_timeout() => return Err(format!("no answer from {url}: operation timed out")),
        Err(_) => return Ok(()),
    };
    match answer.ok().and_then(|value| serde_json::from_value::<Status>(value).ok()) {
        Some(s) if s.cluster_id != own.cluster_id || s.node_id != own.node_id => Err(format!(
            "the broker of {} does not run at {url}: node {} of cluster {} has that port now",
            dir.display(),
            s.node_id,
            s.cluster_id
        )),
        _ => Ok(()),
    }
}

fn url_of(address: &ListenerAddress) -> Result<String, String> {
    let why = || format!("http.listeners={}:0 does not say at which port to ask", address.host);
    address.url().ok_or_else(why)
}

async fn ask(client: &Client) -> Result<(), String> {
    let url = format!("{}/readyz", client.url);
    let failed = |e: reqwest::Error| format!("no answer from {url}: {}", cause(&e));
    let mut answer = client.probe("/readyz", ANSWER).await.map_err(failed)?;
    let mut body = Vec::new();
    while let Some(bytes) = answer.chunk().await.map_err(failed)? {
        body.extend_from_slice(&bytes);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(format!("what answers at {url} is not Lipno"));
        }
    }
    let text = String::from_utf8_lossy(&body);
    // Further lines name other brokers that are missing.
    match text.lines().next() {
        Some("ready") if answer.status().is_success() => Ok(()),
        _ => Err(format!("not ready: {} ({url}: {})", text.trim().replace('\n', "; "), answer.status())),
    }
}

/// The innermost reason: those around it only say that a request failed.
fn cause(e: &dyn std::error::Error) -> String {
    e.source().map_or_else(|| e.to_string(), cause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// What is said of a server that answers so.
    async fn said(status: &str, body: &str) -> Result<(), String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let asker = Client::new(format!("http://{}", listener.local_addr().unwrap()), None);
        let answer = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{body}");
        let server = async {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let n = client.read(&mut request).await.unwrap();
            assert!(request[..n].starts_with(b"GET /readyz HTTP/1.1\r\n"));
            // The client may have heard enough.
            drop(client.write_all(answer.as_bytes()).await);
        };
        tokio::join!(ask(&asker), server).0
    }

    #[tokio::test]
    async fn only_a_ready_broker_is_healthy() {
        assert_eq!(said("200 OK", "ready\n").await, Ok(()));
        assert_eq!(said("200 OK", "ready\nbroker 3 is missing\n").await, Ok(()));
        let why = said("503 Service Unavailable", "log dir /data failed\n").await.unwrap_err();
        assert!(why.starts_with("not ready: log dir /data failed (http://127.0.0.1:"), "{why}");
        let other = said("200 OK", "<html>").await.unwrap_err();
        assert!(other.starts_with("not ready: <html>"), "{other}");
        let long = said("200 OK", &"x".repeat(100_000)).await.unwrap_err();
        assert!(long.ends_with("is not Lipno"), "{long}");
    }

    #[tokio::test]
    async fn nobody_there() {
        let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
        let why = ask(&Client::new(format!("http://{address}"), None)).await.unwrap_err();
        assert_eq!(why, format!("no answer from http://{address}/readyz: Connection refused (os error 111)"));
        let any = ListenerAddress { name: "PLAINTEXT".into(), host: "127.0.0.1".into(), port: 0 };
        assert!(url_of(&any).unwrap_err().contains("at which port"));
    }
}
