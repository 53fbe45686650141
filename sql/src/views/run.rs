//! One run of a scheduled table: its rows and its record, in one Kafka transaction.
//!
//! A *scheduled table* is a materialized view, whose rows go to a topic of its name. The `Run` record, in `_lipno_sql`
//! (`TOPIC`), has their offsets; its `id` is that of the rows' topic. `Attempt` records, outside of the transaction, tell other
//! processes who is running, or why that has failed. In the mode `append`, a run reads only the new rows of the query's first
//! table, the *driving table*: from the last run's `position`, which the query gets as `since`.
//!
//! Invariants:
//! - The last run is read only after the earlier transaction has ended and its producer is fenced, so no row is written twice.
//! - No row is written unless the creator may read all tables of the query, and write the topic.

use super::kafka::{FENCED, KafkaClient, KeyValue, Transaction};
use super::machine::log::{Attempt, Definition, Position, Run, ViewsState};
use super::machine::schedule::HEARTBEAT_MS;
use super::{Rights, TOPIC, encode};
use crate::engine::{Engine, PreparedQuery, QueryRequest, Rows, Tables};
use crate::error::{Error, Result, code, fail};
use crate::session::Session;
use crate::{clock, syntax};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The bytes of the rows in one request, and of one row. Together they stay below the megabyte that a request
/// may have.
const BATCH_BYTES: usize = 256 << 10;
const ROW_BYTES_MAX: usize = 512 << 10;
/// What a transaction has beyond its query's timeout.
const SPARE_MS: u64 = 60_000;

/// Fails for a query that cannot be a scheduled table's.
pub fn check(prepared: &PreparedQuery, is_append: bool) -> Result<()> {
    if prepared.reads_catalog {
        fail!(
            UNSUPPORTED,
            "a scheduled table cannot read the catalog, because that differs from user to user"
        );
    }
    // There is no driving table if a result row depends on several of its rows. `TABLE@..` is a committed snapshot, and not the
    // live table with the topic's newest records.
    if is_append && prepared.planned.driving_table.as_ref().is_none_or(|name| name.contains('@')) {
        let hint = "It reads only the new rows of its first table, so it can filter them, compute from them and join other tables to them.";
        return Err(Error::unsupported(
            "the mode append with groups, windows, DISTINCT, LIMIT, UNION or without a live table",
        )
        .with_hint(hint));
    }
    Ok(())
}

/// The table whose new rows a run in the mode `append` reads.
struct DrivingTable {
    name: String,
    topic_id: String,
}

struct RunJob<'a> {
    engine: &'a Arc<Engine>,
    client: KafkaClient<'a>,
    name: &'a str,
    view: &'a Definition,
    last: Option<&'a Run>,
    run: Run,
}

impl RunJob<'_> {
    /// The query runs with this process's login, so the creator's rights are checked here, for each run.
    async fn authorize(&self, tables: &Tables) -> Result<()> {
        let rights =
            |topic| Rights::of(self.client.broker, self.client.login, Some(&self.view.creator), topic);
        for table in tables.values() {
            // Without the name, which the creator may have no right to know.
            rights(&table.topic).await?.require("Read", "of one of its tables")?;
        }

        let on_topic = rights(self.name).await?;
        if on_topic.topic_id.as_ref() != Some(&self.run.id) {
            fail!(
                UNAVAILABLE,
                "the topic {} is gone, or is not the one that was made for this table: drop the table",
                self.name
            );
        }
        on_topic.require("Write", self.name)
    }

    /// Plans the query from where the last run has stopped.
    async fn prepare(
        &self,
        mut request: QueryRequest,
        is_append: bool,
    ) -> Result<(QueryRequest, PreparedQuery)> {
        let last = self.last.and_then(|run| run.position.clone()).unwrap_or_default();
        request.since = last.offsets;
        let mut prepared = self.engine.prepare(&request).await?;
        check(&prepared, is_append)?;

        let first = prepared.planned.driving_table.as_ref().and_then(|name| prepared.tables.get(name));
        // Its topic was deleted and made again, so all its rows are new.
        if !request.since.is_empty() && first.is_some_and(|table| table.topic_id != last.topic_id) {
            request.since.clear();
            prepared = self.engine.prepare(&request).await?;
        }
        Ok((request, prepared))
    }

    /// Sends and empties `rows`. A run is found by one range of offsets, so nothing may come between its
    /// rows.
    async fn send(&mut self, transaction: &mut Transaction<'_>, rows: &mut Vec<KeyValue>) -> Result<()> {
        if !rows.is_empty() {
            let first = transaction.send(self.name, rows).await?;
            let offsets = &mut self.run.offsets;
            if offsets.is_empty() {
                *offsets = first..first;
            } else if offsets.end != first {
                fail!(TRY_AGAIN, "another producer writes to the topic {}", self.name);
            }
            offsets.end += rows.drain(..).len() as i64;
        }
        Ok(())
    }

    /// Runs the query into the transaction, and notes in `run` what was written and how far was read.
    async fn write_rows(&mut self, session: &Session, transaction: &mut Transaction<'_>) -> Result<()> {
        let sql = self.view.sql.clone();
        let is_append = self.view.schedule.as_ref().is_some_and(|schedule| schedule.is_append);
        let query = self.engine.run_blocking(move || syntax::parse_query(&sql)).await?;
        let mut request = session.request(&query, Vec::new());
        let creator = &self.view.creator.principal;
        // Functions such as `pg_terminate_backend` act as the creator.
        request.env.user = creator.strip_prefix("User:").unwrap_or(creator).into();
        let (request, prepared) = self.prepare(request, is_append).await?;
        self.authorize(&prepared.tables).await?;

        let encoder =
            Arc::new(encode::JsonRowEncoder::new(self.view, &prepared.planned.columns, self.run.at_ms)?);
        let driving_table = prepared.planned.driving_table.as_ref().and_then(|name| {
            Some(DrivingTable { name: name.clone(), topic_id: prepared.tables.get(name)?.topic_id.clone() })
        });
        let driving_table = driving_table.filter(|_| is_append);
        let since = request.since.clone();

        // `None` asks for the query's rows, and not for an EXPLAIN.
        let mut rows = Rows::new(self.engine, request, prepared, None);
        let mut pending = Vec::new();
        let mut bytes = 0;
        let mut next = rows.next(usize::MAX).await?;

        // The tables were loaded again if a file was gone before the first row.
        let tables = rows.progress.lock().tables.clone();
        self.authorize(&tables).await?;

        while let Some(batch) = next {
            let encoder = encoder.clone();
            let encoded = self.engine.run_blocking(move || {
                (0..batch.num_rows()).map(|index| encoder.row(&batch, index)).collect::<Result<Vec<_>>>()
            });
            for row in encoded.await? {
                if row.len() > ROW_BYTES_MAX {
                    fail!(
                        TOO_LARGE,
                        "a row of a scheduled table has at most {} KiB as JSON",
                        ROW_BYTES_MAX >> 10
                    );
                }

                bytes = row.len() + if pending.is_empty() { 0 } else { bytes };
                pending.push(KeyValue { key: None, value: Some(row) });
                if bytes >= BATCH_BYTES {
                    self.send(transaction, &mut pending).await?;
                }
            }
            next = rows.next(usize::MAX).await?;
        }

        // The next run goes on from the ends of that table. They never go back, or rows would come twice.
        if let Some(DrivingTable { name, topic_id }) = driving_table {
            let table = tables.get(&name).filter(|table| table.topic_id == topic_id);
            let table = table
                .ok_or_else(|| Error::new(code::TRY_AGAIN, "the first table was replaced during the run"))?;
            let mut offsets = since;
            for (partition, end) in &table.ends {
                offsets.entry(*partition).and_modify(|offset| *offset = (*offset).max(*end)).or_insert(*end);
            }
            self.run.position = Some(Position { topic_id: table.topic_id.clone(), offsets });
        }

        self.send(transaction, &mut pending).await
    }

    async fn write_run(&self, transaction: &mut Transaction<'_>) -> Result<()> {
        let json = serde_json::to_string(&self.run).map_err(Error::internal)?;
        let record = KeyValue { key: Some(format!("run/{}", self.name)), value: Some(json) };
        transaction.send(TOPIC, &[record]).await.map(drop)
    }
}

/// Writes the attempt down with the time of now, and returns the record's offset.
async fn record_attempt(client: KafkaClient<'_>, name: &str, attempt: &Attempt) -> Result<i64> {
    let attempt = Attempt { seen_ms: clock::now_ms(), ..attempt.clone() };
    let json = serde_json::to_string(&attempt).map_err(Error::internal)?;
    client.put(format!("attempt/{name}"), Some(json)).await
}

/// Shows other processes that the run is alive. Returns only if that fails.
async fn heartbeat(client: KafkaClient<'_>, name: &str, attempt: &Attempt) -> Result<()> {
    loop {
        tokio::time::sleep(Duration::from_millis(HEARTBEAT_MS as u64)).await;
        record_attempt(client, name, attempt).await?;
    }
}

/// Writes down why an attempt has failed, unless another process has taken over. Returns the error for a user.
async fn record_failure(client: KafkaClient<'_>, name: &str, attempt: Attempt, error: Error) -> Error {
    if error.code == FENCED {
        return Error::new(FENCED, format!("another process is running {name}"));
    }

    // The run's own error says more than that of this record.
    drop(
        record_attempt(
            client,
            name,
            &Attempt { has_ended: true, error: Some(error.message.clone()), ..attempt },
        )
        .await,
    );
    // A hint may name what only this process may see.
    Error { place: None, hint: None, ..error }
}

/// Tries one run. If a user has asked for it (`is_asked`), it returns only once queries see it. `known` is what the
/// caller has read of `TOPIC`, and may be out of date.
async fn attempt(
    engine: &Arc<Engine>,
    name: &str,
    known: &ViewsState,
    is_asked: bool,
    cancel: CancellationToken,
) -> Result<()> {
    let views = &engine.views;
    let broker = &engine.lake.broker;
    let client = KafkaClient { broker, login: &views.login };
    let gone = || Error::new(code::NO_TABLE, format!("the scheduled table {name} was dropped"));
    let id = known.schedule(name).ok_or_else(gone)?.id.clone();
    // The last failure stays visible while this attempt runs.
    let error = known.error(name).map(String::from);

    // Each run is later than the last, even if a clock has gone back.
    let began_ms = clock::now_ms().max(known.run(name).map_or(0, |last| last.at_ms + 1));
    let attempt = Attempt {
        id: id.clone(),
        owner: views.owner.clone(),
        began_ms,
        seen_ms: began_ms,
        has_ended: false,
        error,
    };

    // Beginning fences any earlier run. Only after that is the last run in the topic final.
    let mut transaction = Transaction::begin(client, name, engine.bounds.timeout_ms + SPARE_MS).await?;
    let offset = record_attempt(client, name, &attempt).await?;
    // Waits until that record is read, and no run's record of this table is undecided or unreadable.
    let state = views.read_past(broker, offset, |state| !state.is_run_unknown(name)).await?;
    let view = state
        .definitions
        .get(name)
        .filter(|_| state.schedule(name).is_some_and(|schedule| schedule.id == id))
        .ok_or_else(gone)?;

    let last = state.run(name);
    let run = Run {
        id,
        owner: views.owner.clone(),
        at_ms: began_ms.max(last.map_or(0, |last| last.at_ms + 1)),
        ..Run::default()
    };
    let mut job = RunJob { engine, client, name, view, last, run };
    let session = Session::new(engine, views.login.clone(), &[])?;

    let work = async {
        tokio::select! {
            result = job.write_rows(&session, &mut transaction) => result,
            lost = heartbeat(client, name, &attempt) => lost,
            () = cancel.cancelled() => Err(Error::new(code::CANCELLED, "the run was cancelled")),
        }
    };
    let mut result = session.entry.run_interruptible(&view.sql, session.timeout(), work).await;

    // The run's record commits with its rows, so queries see both or neither.
    if result.is_ok() {
        result = job.write_run(&mut transaction).await;
    }
    let ended = transaction.end(result.is_ok()).await;

    match result.and(ended) {
        // Reads `TOPIC` until it shows this run, a later one or none; 0 waits for no particular record. If that fails,
        // the error is returned although the run is committed.
        Ok(()) if is_asked => views
            .read_past(broker, 0, |state| {
                state.run(name).is_none_or(|run| run.at_ms >= job.run.at_ms) && !state.is_run_unknown(name)
            })
            .await
            .map(drop),
        Ok(()) => Ok(()),
        Err(error) => Err(record_failure(client, name, attempt, error).await),
    }
}

/// The caller holds `Views::lock_of` for the name, so that two runs of this process do not fence each other. The run has a task
/// of its own, so that it ends its transaction even if the caller is dropped.
pub async fn run(engine: &Arc<Engine>, name: &str, known: Arc<ViewsState>, is_asked: bool) -> Result<()> {
    let engine = engine.clone();
    let name = name.to_string();
    let cancel = CancellationToken::new();
    let _stop = cancel.clone().drop_guard();
    tokio::spawn(async move { attempt(&engine, &name, &known, is_asked, cancel).await }).await?
}
