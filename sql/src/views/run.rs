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

use super::encode::JsonRowEncoder;
use super::kafka::{FENCED, KafkaClient};
use super::machine::edit::KeyValue;
use super::machine::log::{Attempt, Position, Run};
use super::write::{RunWriter, heartbeat, record_attempt, until_seen};
use super::{Definition, Rights, ViewsState, topics};
use crate::engine::{Engine, PreparedQuery, QueryRequest, Rows, Tables};
use crate::error::{Error, Result, code, fail};
use crate::session::Session;
use crate::values::time::Zone;
use crate::values::{Ty, Value, text};
use crate::{clock, names, syntax};
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::schema::{APPEND_TIME, OFFSET, PARTITION};
use tokio_util::sync::CancellationToken;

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

fn replaced() -> Error {
    Error::new(code::TRY_AGAIN, "the first table is being replaced")
}

/// The table whose new rows a run in the mode `append` reads.
struct DrivingTable {
    key: String,
    topic_id: String,
}

impl DrivingTable {
    /// By partition, the offsets after its last rows.
    fn ends_in(&self, tables: &Tables) -> Result<BTreeMap<i32, i64>> {
        Ok(tables
            .get(&self.key)
            .filter(|table| table.topic_id == self.topic_id)
            .ok_or_else(replaced)?
            .ends
            .clone())
    }
}

struct RunJob<'a> {
    session: &'a Session,
    name: &'a str,
    view: &'a Definition,
    run: Run,
}

impl RunJob<'_> {
    /// The query runs with this process's login, so the creator's rights are checked here, for each run.
    async fn authorize(&self, rows: &Rows) -> Result<()> {
        let Session { engine, login, .. } = self.session;
        let creator = &self.view.creator;
        let rights = |topic| Rights::of(&engine.lake.broker, login, Some(creator), topic);

        let topics = rows.topics_for(&creator.principal);
        for topic in &topics {
            // Without the name, which the creator may have no right to know.
            rights(topic).await?.require("Read", "of one of its tables")?;
        }

        let on_topic = rights(self.name).await?;
        if on_topic.topic_id.as_ref() != Some(&self.run.id) {
            return Err(topics::topic_is_gone(self.name));
        }
        on_topic.require("Write", self.name)
    }

    /// By partition, the offset of the first row that came less than `wait_ms` before the run.
    async fn first_young_rows(&self, driving: &DrivingTable, wait_ms: i64) -> Result<BTreeMap<i32, i64>> {
        let limit = text::of(
            &(self.run.at_ms.saturating_sub(wait_ms).max(0) * 1_000).into(),
            Ty::Timestamptz,
            Zone::UTC,
        );
        let table = names::in_sql(&driving.key);
        let sql = format!(
            "SELECT {PARTITION}, min({OFFSET}) FROM {table} WHERE {APPEND_TIME} > '{limit}' GROUP BY 1"
        );
        let mut rows = self.session.rows_as_stored(&sql).await?;

        let mut young = Vec::new();
        while let Some(row) = rows.next(1).await? {
            let [partition, offset] = [0, 1].map(|index| Value::at(row.column(index), 0).int());
            young.extend(partition.map(|partition| partition as i32).zip(offset));
        }

        let mut firsts = driving.ends_in(&rows.progress.lock().tables)?;
        firsts.extend(young);
        Ok(firsts)
    }

    /// Makes the request read its first table from where the last run has stopped, and only as far as `wait` allows.
    async fn narrow(&self, request: &mut QueryRequest, prepared: &PreparedQuery) -> Result<DrivingTable> {
        let key = prepared.planned.driving_table.clone().unwrap_or_default();
        // A table that is away is about to get another topic, with other offsets.
        let table = prepared.tables.get(&key).filter(|table| !table.is_away).ok_or_else(replaced)?;
        let driving = DrivingTable { key, topic_id: table.topic_id.clone() };

        // Read after the table, so that it knows of the copy that has made the table's topic.
        let engine = &self.session.engine;
        let state = engine.views.read(&engine.lake.broker).await?;
        if state.schedule(state.base_key(&driving.key)).is_some_and(|source| source.id != driving.topic_id) {
            return Err(replaced());
        }
        request.new_rows.since = state.unread_from(self.name, &driving.key, &driving.topic_id)?;
        if let Some(wait_ms) = self.view.schedule.as_ref().and_then(|schedule| schedule.wait_ms) {
            request.new_rows.until = Some(self.first_young_rows(&driving, wait_ms).await?);
        }
        Ok(driving)
    }

    /// Widens the table's columns where those of its query have become wider.
    async fn widened(&self, rows: &mut Rows) -> Result<Definition> {
        let mut wide = self.view.clone();
        wide.reshape(JsonRowEncoder::new(self.view, &rows.columns, self.run.at_ms)?.given_types());
        if wide != *self.view {
            // That may need a query of its own.
            rows.release_turn();
            topics::redefine(&self.session.engine, self.name, self.view, &wide, Vec::new()).await?;
        }
        Ok(wide)
    }

    /// Runs the query into the writer, and returns what was written and how far was read.
    async fn write_rows(mut self, writer: &mut RunWriter<'_>) -> Result<Run> {
        let engine = &self.session.engine;
        let sql = self.view.sql.clone();
        let query = engine.run_blocking(move || syntax::parse_query(&sql)).await?;
        let mut request =
            QueryRequest { scope: self.view.scope.clone(), ..self.session.request(&query, Vec::new()) };
        let creator = &self.view.creator.principal;
        // Functions such as `pg_terminate_backend` act as the creator.
        request.env.user = creator.strip_prefix("User:").unwrap_or(creator).into();

        let is_append = self.view.schedule.as_ref().is_some_and(|schedule| schedule.is_append);
        let mut prepared = engine.prepare(&request).await?;
        check(&prepared, is_append)?;
        let mut driving = None;
        if is_append {
            let table = driving.insert(self.narrow(&mut request, &prepared).await?);
            prepared = engine.prepare(&request).await?;
            prepared.planned.driving_table.as_ref().filter(|key| **key == table.key).ok_or_else(replaced)?;
        }

        let new_rows = request.new_rows.clone();
        let mut rows = Rows::new(engine, request, prepared, None);
        self.authorize(&rows).await?;
        let mut next = rows.next(usize::MAX).await?;
        // The tables were loaded again if a file was gone before the first row.
        self.authorize(&rows).await?;

        // A table that cannot be widened goes on for as long as the values fit.
        let wide = self.widened(&mut rows).await;
        let encoder =
            Arc::new(JsonRowEncoder::new(wide.as_ref().unwrap_or(self.view), &rows.columns, self.run.at_ms)?);
        let with_cause = |error: Error| match &wide {
            Err(why) if error.code == code::OUT_OF_RANGE => {
                Error::new(error.code, format!("{error}. It was not widened: {why}"))
            }
            _ => error,
        };
        while let Some(batch) = next {
            writer.write(&encoder, batch).await.map_err(with_cause)?;
            next = rows.next(usize::MAX).await?;
        }

        if let Some(driving) = driving {
            let offsets = new_rows.reached(driving.ends_in(&rows.progress.lock().tables)?);
            self.run.position = Some(Position { topic_id: driving.topic_id, offsets });
        }
        Ok(Run { offsets: writer.flush().await?, ..self.run })
    }
}

/// Takes back the failure of a query that the table no longer has.
pub async fn forget_attempt(engine: &Engine, name: &str) -> Result<()> {
    KafkaClient::of(engine)
        .put(KeyValue { key: Some(format!("attempt/{name}")), value: None })
        .await
        .map(drop)
}

/// Writes down why an attempt has failed, unless another process has taken over. Returns the error for a user.
async fn record_failure(engine: &Engine, name: &str, attempt: Attempt, error: Error) -> Error {
    if error.code == FENCED {
        return Error::new(FENCED, format!("another process is running {name}"));
    }

    // The run's own error says more than that of this record.
    drop(
        record_attempt(
            engine,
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
    let gone = || Error::new(code::NO_TABLE, format!("the scheduled table {name} was dropped or renamed"));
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
    let mut writer = RunWriter::begin(engine, name).await?;
    let offset = record_attempt(engine, name, &attempt).await?;
    // Waits until that record is read, and no run's record of this table is undecided or unreadable.
    let state = views.read_past(broker, offset, |state| !state.is_run_unknown(name)).await?;
    let view = state
        .definitions
        .get(name)
        .filter(|_| state.schedule(name).is_some_and(|schedule| schedule.id == id && schedule.away.is_none()))
        .ok_or_else(gone)?;

    let last = state.run(name);
    let run = Run {
        id,
        owner: views.owner.clone(),
        at_ms: began_ms.max(last.map_or(0, |last| last.at_ms + 1)),
        columns: view.columns().map(|(name, _)| name.into()).collect(),
        ..Run::default()
    };
    let session = Session::of_process(engine)?;
    let job = RunJob { session: &session, name, view, run };

    let work = async {
        tokio::select! {
            run = job.write_rows(&mut writer) => run,
            lost = heartbeat(engine, name, &attempt) => Err(lost),
            () = cancel.cancelled() => Err(Error::new(code::CANCELLED, "the run was cancelled")),
        }
    };
    let run = session.entry.run_interruptible(&view.sql, session.timeout(), work).await;

    match writer.end(run).await {
        Ok(offset) if is_asked => until_seen(engine, offset).await,
        Ok(_) => Ok(()),
        Err(error) => Err(record_failure(engine, name, attempt, error).await),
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
