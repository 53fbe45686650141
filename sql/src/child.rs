//! Talks to the broker that has started this process: lines of JSON on standard input and output.
//!
//! The queries are those of the broker's web console.
//!
//! Invariants:
//! - The process ends with its input, so it never outlives the broker.
//! - The broker has authenticated the user of a query. Its rights are checked as any user's are.

use crate::engine::Engine;
use crate::error::{Error, Result, fail};
use crate::lake::OwnStore;
use crate::lake::broker::Login;
use crate::session::Session;
use crate::session::portal::CommandOutcome;
use crate::syntax::Command;
use crate::values::{Value, text};
use crate::wire::tls::Tls;
use crate::{clock, log};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// The most bytes of values in one answer.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// DER in base64.
#[derive(Deserialize)]
pub struct Certificate {
    chain: Vec<String>,
    key: String,
}

/// The broker's first line: how to reach it and its lake.
#[derive(Default, Deserialize)]
pub struct Hello {
    pub http: Option<String>,
    /// Opens the broker's private port, a loopback port where a request may name its user. `http` is then that port.
    pub secret: Option<String>,
    /// The certificates to trust at `http`, as PEM.
    pub trusted: Option<String>,
    pub store: Option<OwnStore>,
    /// The id of the broker that runs this process.
    pub broker: Option<i32>,
    pub tls: Option<Certificate>,
    /// The shell's user, if `lipno sql` has got a token for it.
    pub login: Option<GivenLogin>,
}

#[derive(Deserialize)]
pub struct GivenLogin {
    pub user: String,
    pub password: String,
}

#[derive(Deserialize)]
struct Query {
    id: u64,
    sql: Arc<str>,
    principal: String,
    address: SocketAddr,
    /// Why views cannot be changed, if they cannot.
    read_only: Option<String>,
    rows_max: usize,
    timeout_ms: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    Tls(Certificate),
    Query(Query),
    Cancel(u64),
}

pub type BrokerLines = mpsc::Receiver<String>;

impl Certificate {
    /// Makes this the certificate that the SQL server shows its clients.
    pub fn set(self, tls: &Tls) -> Result<()> {
        let bytes = |text: &String| BASE64.decode(text).map_err(Error::internal);
        tls.set(self.chain.iter().map(bytes).collect::<Result<_>>()?, bytes(&self.key)?)
    }
}

/// The first line, and the later ones.
pub fn broker_lines() -> (Option<String>, BrokerLines) {
    let first = std::io::stdin().lines().next().and_then(Result::ok);
    let (sender, broker_lines) = mpsc::channel(16);

    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.blocking_send(line))
    });
    (first, broker_lines)
}

pub fn tell_broker(what: &impl std::fmt::Display) {
    // If the broker is gone, the input ends too.
    drop(std::io::stdout().write_all(format!("{what}\n").as_bytes()));
}

/// Runs one command, and gives its tag or its first rows as JSON for the console.
async fn run_command(session: &mut Session, command: &Command, query: &Query) -> Result<Json> {
    let (cursor, zone) = match session.execute(command, &query.sql, Vec::new()).await? {
        CommandOutcome::Done(tag) => return Ok(json!({ "tag": tag })),
        CommandOutcome::Copy(..) => fail!(UNSUPPORTED, "COPY is not supported here"),
        CommandOutcome::Rows(cursor) => (cursor, session.clock().zone),
    };

    let mut source = cursor.take()?;
    let mut rows = Vec::new();
    let mut bytes = 0;
    let mut is_cut = false;

    // One row more than is shown tells whether the result was cut.
    while !is_cut && let Some(batch) = source.next(query.rows_max + 1).await? {
        for row in 0..batch.num_rows() {
            let values = Vec::from_iter(batch.columns().iter().map(|column| Value::at(column, row)));
            bytes += values.iter().map(|value| 8 + value.size()).sum::<usize>();
            is_cut |= rows.len() == query.rows_max || bytes > ANSWER_BYTES_MAX;
            if !is_cut {
                let cells = values.iter().zip(&*cursor.columns);
                let texts =
                    cells.map(|(value, column)| (!value.is_null()).then(|| text::of(value, column.ty, zone)));
                rows.push(Vec::from_iter(texts));
            }
        }
    }

    let columns = Vec::from_iter(
        cursor.columns.iter().map(|column| json!({ "name": column.name, "type": column.ty.to_string() })),
    );
    Ok(json!({ "columns": columns, "rows": rows, "is_cut": is_cut }))
}

/// The result of the last statement.
async fn answer(engine: &Arc<Engine>, query: &Query) -> Result<Json> {
    let login = Arc::new(Login::of_principal(&query.principal, Some(query.address)));
    let mut session = Session::new(engine, login, &[("application_name".into(), "console".into())])?;
    session.read_only.clone_from(&query.read_only);

    // The session's entry in the process's list of sessions, through which another session can cancel the query.
    let entry = session.entry.clone();
    let timeout = session.timeout().min(Duration::from_millis(query.timeout_ms));
    let statements = async {
        let mut last = json!({ "tag": "" });
        for command in session.parse(&query.sql).await? {
            last = run_command(&mut session, &command, query).await?;
        }
        if session.draft.is_pending() {
            fail!(ACTIVE_TRANSACTION, "the transaction has no COMMIT, so it was rolled back");
        }

        let warnings = Vec::from_iter(session.take_warnings().into_iter().map(|warning| warning.message));
        if let Some(members) = last.as_object_mut().filter(|_| !warnings.is_empty()) {
            members.insert("warnings".into(), warnings.into());
        }
        Ok(last)
    };
    entry.run_interruptible(&query.sql, timeout, statements).await
}

/// Runs a query, and sends the broker its result or its failure with the time that it took.
async fn reply(engine: Arc<Engine>, query: Query) {
    let began_ms = clock::now_ms();
    let mut result = answer(&engine, &query).await.unwrap_or_else(|error| {
        log::failure(&error, &query.sql);
        let position = error.position(&query.sql);
        let failure =
            json!({ "code": error.code, "message": error.message, "hint": error.hint, "position": position });
        json!({ "failure": failure })
    });
    if let Some(members) = result.as_object_mut() {
        members.insert("ms".into(), (clock::now_ms() - began_ms).into());
    }

    // The id comes first, so that the broker need not parse the rest.
    tell_broker(&format_args!("{} {result}", query.id));
}

/// Returns when the broker is gone.
pub async fn serve_broker(engine: &Arc<Engine>, tls: &Tls, mut broker_lines: BrokerLines) {
    let mut running = BTreeMap::<u64, AbortOnDropHandle<()>>::new();
    while let Some(line) = broker_lines.recv().await {
        running.retain(|_, task| !task.is_finished());
        match serde_json::from_str(&line) {
            Ok(Order::Tls(certificate)) => certificate
                .set(tls)
                .unwrap_or_else(|error| tracing::warn!("the old certificate stays: {error}")),
            Ok(Order::Cancel(id)) => drop(running.remove(&id)),
            Ok(Order::Query(query)) => {
                let id = query.id;
                let task = tokio::spawn(reply(engine.clone(), query));
                running.insert(id, AbortOnDropHandle::new(task));
            }
            Err(error) => tracing::warn!("the broker is of another version: {error}"),
        }
    }
}
