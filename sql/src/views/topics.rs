//! Makes, copies and deletes the topics of stored tables. `machine::chores` decides when.
//!
//! Invariants:
//! - A topic is in the catalog, as a loose one or as a table's, from before it is made until after it is deleted.
//! - A topic is deleted by its id, and only after the catalog has given it up.
//! - A table that is away takes no rows, so a copy has all.

use super::encode::{self, JsonRowEncoder, NUMERIC_PRECISION, NUMERIC_SCALE};
use super::kafka::KafkaClient;
use super::machine::chores::Chore;
use super::machine::definition::{Bookmarks, StoredColumn};
use super::machine::edit::conflict;
use super::machine::log::{Attempt, LooseTopic, Run};
use super::write::{RunWriter, heartbeat};
use super::{Definition, PAUSES_MAX, RUN_AT, Rights, ViewsState, catalog, pause, random_mark};
use crate::engine::{Engine, Rows};
use crate::error::{Error, Result, code, fail};
use crate::lake::broker::Login;
use crate::session::Session;
use crate::values::Ty;
use crate::{clock, names};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use datafusion::catalog::TableProvider;
use std::sync::Arc;
use tiering::schema::OFFSET;
use tokio_util::task::AbortOnDropHandle;

/// The broker opens topics with this prefix only to those who may use `_lipno_sql`.
const STAGED_PREFIX: &str = "_lipno_sql_staged_";
/// How often a chore is begun again after another process has come between.
const CONFLICTS_MAX: usize = 10;

pub fn staging_topic() -> Result<String> {
    Ok(format!("{STAGED_PREFIX}{}", random_mark()?))
}

pub fn columns_config(table: &Definition) -> (&'static str, String) {
    ("lake.columns", encode::lake_columns(&table.all_stored_columns()))
}

pub fn retention_config(table: &Definition) -> (&'static str, String) {
    (
        "lake.retention.ms",
        table.schedule.as_ref().and_then(|schedule| schedule.keep_ms).unwrap_or(-1).to_string(),
    )
}

pub async fn id_of(engine: &Engine, topic: &str) -> Result<Option<String>> {
    Ok(Rights::of(&engine.lake.broker, &engine.views.login, None, topic).await?.topic_id)
}

/// A new topic that this process is filling. Once it is dropped without being handed over, the topic will be swept.
pub struct Claim {
    pub topic: String,
    pub id: String,
    mark: String,
    _heartbeat: AbortOnDropHandle<Error>,
}

impl Claim {
    /// Creates the topic with `login`.
    pub async fn new(engine: &Arc<Engine>, login: &Login, topic: &str, table: &Definition) -> Result<Claim> {
        let mark = random_mark()?;
        let exists = id_of(engine, topic).await?.is_some();
        catalog::update(engine, |state| {
            if state.own_topics().contains(topic) {
                return Err(conflict(topic));
            }
            if exists {
                fail!(TABLE_EXISTS, "the topic {topic} already exists");
            }
            state.loose.insert(
                topic.into(),
                LooseTopic { id: None, claim: Some(mark.clone()), since_ms: clock::now_ms() },
            );
            Ok(())
        })
        .await?;

        let beat = {
            let engine = engine.clone();
            let topic = topic.to_string();
            async move { heartbeat(&engine, &topic, &Attempt::default()).await }
        };
        let mut claim = Claim {
            topic: topic.into(),
            id: String::new(),
            mark,
            _heartbeat: AbortOnDropHandle::new(tokio::spawn(beat)),
        };
        match claim.create(engine, login, table).await {
            Ok(()) => Ok(claim),
            Err(error) => {
                claim.abandon(engine).await;
                Err(error)
            }
        }
    }

    fn record_in<'s>(&self, state: &'s mut ViewsState) -> Result<&'s mut LooseTopic> {
        state
            .loose
            .get_mut(&self.topic)
            .filter(|loose| loose.claim.as_ref() == Some(&self.mark))
            .ok_or_else(|| conflict(&self.topic))
    }

    async fn create(&mut self, engine: &Engine, login: &Login, table: &Definition) -> Result<()> {
        let fixed = [
            ("lake.mode", "copy"),
            ("lake.value.format", "json"),
            ("lake.on.topic.delete", "drop"),
            ("cleanup.policy", "delete"),
        ];
        let mut configs = Vec::from(fixed.map(|(name, value)| (name, value.to_string())));
        configs.extend([columns_config(table), retention_config(table)]);
        self.id =
            KafkaClient { broker: &engine.lake.broker, login }.create_topic(&self.topic, &configs).await?;

        catalog::update(engine, |state| self.record_in(state).map(|loose| loose.id = Some(self.id.clone())))
            .await
            .map(drop)
    }

    pub fn hand_over(&self, state: &mut ViewsState, key: &str) -> Result<()> {
        state.hand_over(&self.topic, &self.mark, key, clock::now_ms())
    }

    /// Deletes the topic at once, unless it has been handed over after all. If this fails, the scheduler does it later.
    pub async fn abandon(self, engine: &Arc<Engine>) {
        let given_up =
            catalog::update(engine, |state| self.record_in(state).map(|loose| loose.claim = None)).await;
        if given_up.is_ok()
            && let Err(error) = sweep(engine, &self.topic, &engine.views.login).await
        {
            tracing::debug!("the topic {} is deleted later: {error}", self.topic);
        }
    }
}

/// The id of a topic whose maker has stopped before it could note that. Such a topic has no record, and has our columns.
async fn id_of_unfinished(engine: &Arc<Engine>, topic: &str) -> Result<Option<String>> {
    let tables = engine.lake.list(&engine.views.login, false).await?.tables;
    let Some(listed) = tables.iter().find(|table| table.topic.as_deref() == Some(topic)) else {
        return Ok(None);
    };

    let table =
        engine.lake.load(&engine.views.login, &listed.name, Session::of_process(engine)?.clock()).await?;
    let is_ours =
        table.ends.values().all(|end| *end == 0) && table.schema().column_with_name(RUN_AT).is_some();
    Ok(is_ours.then_some(table.topic_id))
}

/// Deletes a loose topic that nobody is filling, as `user` if this process may not.
async fn sweep(engine: &Arc<Engine>, topic: &str, user: &Login) -> Result<()> {
    let give_up = |state: &mut ViewsState| {
        if !state.is_being_filled(topic, clock::now_ms()) {
            state.loose.entry(topic.into()).and_modify(|loose| loose.claim = None);
        }
        Ok(())
    };
    let state = catalog::update(engine, give_up).await?;
    let Some(loose) = state.loose.get(topic).filter(|loose| loose.claim.is_none()) else { return Ok(()) };

    let id = if loose.id.is_some() { loose.id.clone() } else { id_of_unfinished(engine, topic).await? };
    // Another process may have swept it meanwhile, and made a new one.
    if catalog::read_newest(engine, |_| true).await?.loose.get(topic) != Some(loose) {
        return Ok(());
    }
    if let Some(id) = id {
        // Fences a run that is under way.
        RunWriter::begin(engine, topic).await?;
        let as_process = KafkaClient::of(engine);
        match as_process.delete_topic(&id).await {
            Err(error) if error.code == code::FORBIDDEN => {
                KafkaClient { login: user, ..as_process }.delete_topic(&id).await?
            }
            deleted => deleted?,
        }
    }

    let forget = |state: &mut ViewsState| {
        state.loose.retain(|name, other| name != topic || other != loose);
        Ok(())
    };
    catalog::update(engine, forget).await.map(drop)
}

/// Writes all rows of a table in their order, and returns its last run as the copy has it. Moves the bookmarks to the copy too.
async fn copy_rows(
    engine: &Arc<Engine>,
    key: &str,
    table: &Definition,
    last: &Run,
    bookmarks: &mut Bookmarks,
    writer: &mut RunWriter<'_>,
) -> Result<Run> {
    let session = Session::of_process(engine)?;
    let source = names::in_sql(key);
    let stored = table.all_stored_columns();
    let mut columns = session.rows_as_stored(&format!("SELECT * FROM {source}")).await?.columns.to_vec();
    columns.retain(|column| column.name == RUN_AT || stored.iter().any(|own| own.stored_name == column.name));

    let list = String::from_iter(columns.iter().map(|column| format!("\"{}\", ", column.name)));
    let mut rows: Rows =
        session.rows_as_stored(&format!("SELECT {list}{OFFSET} FROM {source} ORDER BY {OFFSET}")).await?;
    let encoder = Arc::new(JsonRowEncoder::for_copy(&columns));

    // Aborted rows and markers are not copied, so the run's offsets change. It stays behind as many rows.
    let mut places = 0..0;
    let mut marks = Vec::from_iter(bookmarks.values_mut().flat_map(|places| places.values_mut()));
    let old_marks = Vec::from_iter(marks.iter_mut().map(|mark| std::mem::take(&mut **mark)));
    while let Some(batch) = rows.next(usize::MAX).await? {
        let offsets = batch.column(columns.len()).as_primitive::<Int64Type>().values();
        let rows_before = |place: i64| offsets.partition_point(|offset| *offset < place) as i64;
        places.start += rows_before(last.offsets.start);
        places.end += rows_before(last.offsets.end);
        marks.iter_mut().zip(&old_marks).for_each(|(mark, old)| **mark += rows_before(*old));
        writer.write(&encoder, batch).await?;
    }

    let all = writer.flush().await?;
    marks.into_iter().for_each(|mark| *mark += all.start);
    let is_append = table.schedule.as_ref().is_some_and(|schedule| schedule.is_append);
    if !is_append && places.end - places.start != last.offsets.end - last.offsets.start {
        fail!(WRONG_STATE, "the newest run of {key} has expired: rename it back, and refresh it first");
    }
    // Queries wait until the table has these offsets.
    let offsets = if is_append { all } else { all.start + places.start..all.start + places.end };
    Ok(Run { offsets, ..last.clone() })
}

/// Copies a table that is away to a new topic, and deletes its old one.
async fn move_table(engine: &Arc<Engine>, known: &ViewsState, key: &str, to: &str) -> Result<()> {
    let table = known.definitions.get(key).ok_or_else(|| conflict(key))?;
    let from = known.topic_of(key);
    let check_unchanged = |state: &ViewsState| {
        if state.schedule(key) == table.schedule.as_ref() { Ok(()) } else { Err(conflict(key)) }
    };
    let claim = Claim::new(engine, &engine.views.login, to, table).await?;

    let copy = async {
        // A run that began before the rename ends here, and each later one sees that the table is away.
        RunWriter::begin(engine, from).await?;
        let state = catalog::read_newest(engine, |state| !state.is_run_unknown(key)).await?;
        check_unchanged(&state)?;

        let mut bookmarks = state.bookmarks(key);
        if let Some(last) = state.run(key) {
            let mut writer = RunWriter::begin(engine, to).await?;
            let run = copy_rows(engine, key, table, last, &mut bookmarks, &mut writer).await;
            super::write::until_seen(
                engine,
                writer.end(run.map(|run| Run { id: claim.id.clone(), ..run })).await?,
            )
            .await?;
        }

        catalog::update(engine, |state| {
            check_unchanged(state)?;
            if let Some(schedule) = state.definitions.get_mut(key).and_then(|table| table.schedule.as_mut()) {
                schedule.bookmarks.clone_from(&bookmarks);
            }
            claim.hand_over(state, key)
        })
        .await
    };

    if let Err(error) = copy.await {
        claim.abandon(engine).await;
        // The table may have been dropped under the copy.
        check_unchanged(&*engine.views.read(&engine.lake.broker).await?)?;
        return Err(error);
    }
    drop(claim);
    sweep(engine, from, &engine.views.login).await
}

/// Does the chores until the topic of this name has the table of this name, or does not exist. Returns the state then.
pub async fn settle(engine: &Arc<Engine>, name: &str, user: &Login) -> Result<Arc<ViewsState>> {
    let mut conflicts = 0;
    loop {
        let state = engine.views.read(&engine.lake.broker).await?;
        let done = match state.next_chore(name, clock::now_ms()) {
            None => return Ok(state),
            Some(Chore::Sweep(topic)) => sweep(engine, &topic, user).await,
            Some(Chore::BringHome(key)) => move_table(engine, &state, &key, &key).await,
            Some(Chore::Park(key)) => move_table(engine, &state, &key, &staging_topic()?).await,
            Some(Chore::Wait) => {
                pause(PAUSES_MAX).await;
                continue;
            }
        };

        match done {
            Err(error)
                if [code::TRY_AGAIN, super::kafka::FENCED].contains(&error.code)
                    && conflicts < CONFLICTS_MAX =>
            {
                conflicts += 1
            }
            done => done?,
        }
    }
}

/// A `numeric` without a scale is stored with fewer digits than some with one, and the broker would make nulls of the rest.
async fn check_history_fits(
    engine: &Arc<Engine>,
    key: &str,
    old: &Definition,
    new: &Definition,
) -> Result<()> {
    for StoredColumn { name, stored_name, ty } in old.all_stored_columns() {
        let becomes_numeric = |(other, wide): (&str, Ty)| {
            other == name && wide != ty && wide.element().unwrap_or(wide) == Ty::Numeric
        };
        if !new.columns().any(becomes_numeric) {
            continue;
        }

        let unpack = if ty.element().is_some() { "unnest" } else { "" };
        let values = format!("SELECT {unpack}(\"{stored_name}\") AS n FROM {}", names::in_sql(key));
        let whole_digits = NUMERIC_PRECISION - NUMERIC_SCALE;
        let sql = format!(
            "SELECT 1 FROM ({values}) t WHERE abs(n) >= 1e{whole_digits} OR n <> round(n, {NUMERIC_SCALE})"
        );
        if Session::of_process(engine)?.rows_as_stored(&sql).await?.next(1).await?.is_some() {
            fail!(OUT_OF_RANGE, "earlier values of the column {name} do not fit a numeric without a scale");
        }
    }
    Ok(())
}

/// Gives a table that is home another definition. Its topic gets the `configs` first, so that it can take the next run's rows.
pub async fn redefine(
    engine: &Arc<Engine>,
    key: &str,
    old: &Definition,
    new: &Definition,
    mut configs: Vec<(&str, String)>,
) -> Result<Arc<ViewsState>> {
    check_history_fits(engine, key, old, new).await?;
    configs.extend(Some(columns_config(new)).filter(|columns| *columns != columns_config(old)));
    if !configs.is_empty() {
        if id_of(engine, key).await?.as_ref() != old.schedule.as_ref().map(|schedule| &schedule.id) {
            return Err(topic_is_gone(key));
        }
        KafkaClient::of(engine).set_configs(key, &configs).await.map_err(|error| match error.code {
            code::FORBIDDEN => {
                Error::new(error.code, format!("the user of lipno-sql lacks AlterConfigs on the topic {key}"))
            }
            _ => error,
        })?;
    }

    catalog::update(engine, |state| match state.definitions.insert(key.into(), new.clone()) {
        Some(replaced) if replaced == *old => Ok(()),
        _ => Err(conflict(key)),
    })
    .await
}

pub fn topic_is_gone(key: &str) -> Error {
    Error::new(
        code::UNAVAILABLE,
        format!("the topic {key} is gone, or is not the one that was made for this table: drop the table"),
    )
}
