//! Starts `lipno-sql`, talks to it in lines of JSON, and starts it again when it ends.
//!
//! Invariant: the process ends when its input is closed, so it never outlives the broker, even after kill -9.

use super::{Sql, State};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use lipno_broker::config::sql::SqlConfig;
use lipno_broker::limits::HTTP_ANSWER_BYTES_MAX;
use lipno_broker::security::tls::Tls;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The program's exit code if its port is in use.
const PORT_TAKEN: i32 = 3;
/// The port is tried so often, because the process of a broker that was just killed may still have it.
const TAKEN_MAX: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Between two looks at the certificate.
const TICK: Duration = Duration::from_secs(1);
const ORDERS_MAX: usize = 256;

pub struct Process {
    pub sql: Arc<Sql>,
    pub program: PathBuf,
    pub address: String,
    pub config: SqlConfig,
    /// The first line, without the certificate.
    pub hello: Value,
    pub tls: Option<Arc<Tls>>,
}

/// What the process says, beside the answers to queries.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum News {
    Ready(SocketAddr),
    Failing(Vec<String>),
}

/// Kills the process when the broker stops.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // An error means that it has ended already.
        drop(self.0.kill());
    }
}

impl Process {
    fn certificate(&self) -> Option<Value> {
        let loaded = self.tls.as_ref()?.current();
        let chain = Vec::from_iter(loaded.key().cert.iter().map(|one| BASE64.encode(one)));
        Some(json!({ "chain": chain, "key": BASE64.encode(loaded.private_key()) }))
    }

    async fn talk(&self, mut to: OwnedWriteHalf, mut orders: mpsc::Receiver<String>) -> io::Result<()> {
        let (mut hello, mut certificate, mut ticks) =
            (self.hello.clone(), self.certificate(), tokio::time::interval(TICK));
        hello.as_object_mut().map(|all| all.insert("tls".into(), json!(certificate)));
        let mut line = Some(hello.to_string());
        loop {
            if let Some(line) = line {
                to.write_all((line + "\n").as_bytes()).await?;
            }
            line = tokio::select! {
                Some(order) = orders.recv() => Some(order),
                _ = ticks.tick() => {
                    let before = std::mem::replace(&mut certificate, self.certificate());
                    (before != certificate).then(|| json!({ "tls": certificate }).to_string())
                }
            };
        }
    }

    async fn listen(&self, from: OwnedReadHalf, orders: mpsc::Sender<String>) -> io::Result<()> {
        let (sql, mut from) = (&self.sql, BufReader::new(from));
        loop {
            let mut line = String::new();
            (&mut from).take(HTTP_ANSWER_BYTES_MAX as u64).read_line(&mut line).await?;
            if !line.ends_with('\n') {
                return Ok(());
            }
            if let Some((id, answer)) =
                line.split_once(' ').and_then(|(id, rest)| Some((id.parse().ok()?, rest)))
            {
                // Nobody waits for a query that was cancelled.
                drop(sql.waiting.lock().remove(&id).map(|tell| tell.send(answer.into())));
                continue;
            }
            match serde_json::from_str(&line)? {
                News::Failing(names) => *sql.failing.lock() = names,
                News::Ready(address) => {
                    tracing::info!("SQL is at postgresql://{address}/lipno");
                    *sql.orders.lock() = Some(orders.clone());
                    *sql.state.lock() = State::Up(address);
                }
            }
        }
    }

    /// Returns when the process has ended.
    async fn run(&self) -> io::Result<ExitStatus> {
        let (own, its) = std::os::unix::net::UnixStream::pair()?;
        // A group of its own, because Ctrl-C at a terminal is for the broker, which then stops it.
        let mut running = Command::new(&self.program)
            .args(["--child", "--listen", &self.address])
            .args(&self.config.flags)
            .stdin(OwnedFd::from(its.try_clone()?))
            .stdout(OwnedFd::from(its))
            .process_group(0)
            .spawn()
            .map(Running)?;
        own.set_nonblocking(true)?;
        let ((from, to), (tell, orders)) =
            (UnixStream::from_std(own)?.into_split(), mpsc::channel(ORDERS_MAX));
        let ended = tokio::select! {
            ended = self.listen(from, tell) => ended,
            ended = self.talk(to, orders) => ended,
        };
        ended.unwrap_or_else(|e| tracing::debug!("the talk with lipno-sql has ended: {e}"));
        *self.sql.orders.lock() = None;
        self.sql.waiting.lock().clear();
        self.sql.failing.lock().clear();
        tokio::task::spawn_blocking(move || running.0.kill().and_then(|()| running.0.wait())).await?
    }

    pub async fn watch(self) {
        let (mut pause, mut taken) = (PAUSE_MIN, 0);
        loop {
            let (began, ended) = (Instant::now(), self.run().await);
            let is_taken = ended.as_ref().is_ok_and(|status| status.code() == Some(PORT_TAKEN));
            let why = match ended {
                _ if is_taken => {
                    format!("the port {} is taken; set sql.listeners to another one", self.address)
                }
                Ok(status) => format!("lipno-sql has ended ({status})"),
                Err(e) => format!("{} cannot be run: {e}", self.program.display()),
            };
            if is_taken && self.sql.state() == State::Starting {
                taken += 1;
                // It is not tried later, because the port's owner may only be restarting.
                if taken == TAKEN_MAX {
                    tracing::info!("this broker goes on without SQL, because {why}");
                    *self.sql.state.lock() =
                        if self.config.is_said { State::Down(why) } else { State::Off(why) };
                    return;
                }
            } else {
                pause = if began.elapsed() > PAUSE_MAX { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
                tracing::warn!("{why}; it is started again in {pause:?}");
                self.sql.restarts.fetch_add(1, Ordering::Relaxed);
                *self.sql.state.lock() = State::Down(why);
            }
            tokio::time::sleep(pause).await;
        }
    }
}
