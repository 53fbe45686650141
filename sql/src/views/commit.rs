//! Makes a session's draft true.
//!
//! The rows of new tables are written first, to topics that nobody reads yet. Then one change of the catalog brings in all edits
//! together. Rows for tables that exist are committed last, table by table.

use super::encode::JsonRowEncoder;
use super::kafka::FENCED;
use super::machine::edit::{Edit, conflict};
use super::machine::log::Run;
use super::rights::Need;
use super::topics::{self, Claim};
use super::write::{RunWriter, until_seen};
use super::{Definition, Draft, Rights, ViewsState, catalog};
use crate::engine::Engine;
use crate::engine::held::HeldRows;
use crate::error::{Error, Result, code};
use crate::plan::ResultColumn;
use crate::session::Session;
use crate::{clock, names};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often rows are written again after another process has fenced them.
const TRIES_MAX: usize = 30;

/// A table with the rows that a transaction has for it.
struct NewRows<'a> {
    key: &'a str,
    table: &'a Definition,
    parts: &'a [Arc<HeldRows>],
}

impl NewRows<'_> {
    async fn write(&self, engine: &Engine, writer: &mut RunWriter<'_>, id: &str) -> Result<Run> {
        let at_ms = clock::now_ms();
        let columns =
            Vec::from_iter(self.table.columns().map(|(name, ty)| ResultColumn { name: name.into(), ty }));
        let encoder = Arc::new(JsonRowEncoder::new(self.table, &columns, at_ms)?);

        for part in self.parts {
            for batch in part.read()? {
                writer.write(&encoder, batch?).await?;
            }
        }
        Ok(Run {
            id: id.into(),
            owner: engine.views.owner.clone(),
            at_ms,
            offsets: writer.flush().await?,
            ..Run::default()
        })
    }

    /// Adds them to a table that has a topic.
    async fn append_once(&self, session: &Session) -> Result<()> {
        let Session { engine, login, .. } = session;
        topics::settle(engine, self.key, login).await?;

        // Whoever moves the table fences this writer first, so it is enough that it is home once this has begun.
        let mut writer = RunWriter::begin(engine, self.key).await?;
        let state = catalog::read_newest(engine, |_| true).await?;
        let table = state
            .definitions
            .get(self.key)
            .filter(|table| table.serial == self.table.serial && !state.is_away(self.key));
        let id = &table.and_then(|table| table.schedule.as_ref()).ok_or_else(|| conflict(self.key))?.id;
        if Rights::of(&engine.lake.broker, login, None, self.key).await?.topic_id.as_ref() != Some(id) {
            return Err(topics::topic_is_gone(self.key));
        }

        let run = self.write(engine, &mut writer, id).await;
        until_seen(engine, writer.end(run).await?).await
    }

    async fn append(&self, session: &Session) -> Result<()> {
        let _lock = session.engine.views.lock_of(self.key).lock_owned().await;
        for tries in 0..TRIES_MAX {
            match self.append_once(session).await {
                Err(error) if error.code == FENCED => catalog::give_way(tries).await,
                done => return done,
            }
        }
        Err(conflict(self.key))
    }
}

/// Checks the rights of this moment, and then records the change in the user's name.
pub(super) async fn authorize(session: &Session, needs: &BTreeSet<Need>) -> Result<()> {
    let broker = &session.engine.lake.broker;
    for need in needs {
        need.check(broker, &session.login).await?;
    }
    for need in needs {
        need.record(broker, &session.login).await?;
    }
    Ok(())
}

/// Writes the new tables, and changes the catalog. `claims` gets their topics, in their order.
async fn publish(
    session: &Session,
    before: &ViewsState,
    edits: &[&Edit],
    tables: &[NewRows<'_>],
    claims: &mut Vec<Claim>,
) -> Result<()> {
    let Session { engine, login, .. } = session;
    for rows in tables {
        // Until the catalog changes, the name may still be another relation's.
        let is_taken = before.own_topics().contains(rows.key) || before.definitions.contains_key(rows.key);
        let claim = match is_taken {
            true => Claim::new(engine, &engine.views.login, &topics::staging_topic()?, rows.table).await?,
            false => Claim::new(engine, login, rows.key, rows.table).await?,
        };
        let claim = claims.push_mut(claim);

        let mut writer = RunWriter::begin(engine, &claim.topic).await?;
        let run = rows.write(engine, &mut writer, &claim.id).await;
        until_seen(engine, writer.end(run).await?).await?;
    }

    let change = |state: &mut ViewsState| {
        edits.iter().try_for_each(|edit| state.edit(edit, clock::now_ms()))?;
        tables.iter().zip(&*claims).try_for_each(|(rows, claim)| claim.hand_over(state, rows.key))
    };
    catalog::update(engine, change).await.map(drop)
}

/// Deletes and moves the topics that these edits have left. They are committed, so a failure is only a warning.
async fn tidy(session: &Session, before: &ViewsState, edits: &[&Edit]) {
    let Session { engine, login, .. } = session;
    let keys = BTreeSet::from_iter(
        edits.iter().filter(|edit| !matches!(edit, Edit::Comment { .. })).flat_map(|edit| edit.keys()),
    );

    for name in BTreeSet::from_iter(keys.iter().flat_map(|key| [key, before.topic_of(key)])) {
        let settled = match engine.views.read(&engine.lake.broker).await {
            Ok(state) if state.is_urgent(name) => topics::settle(engine, name, login).await,
            other => other,
        };
        if let Err(error) = settled {
            session.warn(Error::warning(format!(
                "the change is made, but consumers and other engines will see it later: {error}"
            )));
        }
    }
}

/// Returns what is left of the draft: its temporary tables.
pub async fn commit(session: &Session, draft: &Draft) -> Result<Draft> {
    let engine = &session.engine;
    let before = engine.views.read(&engine.lake.broker).await?;
    let after = draft.over(before.clone())?;

    let mut left = Draft::default();
    let mut new_tables = Vec::new();
    let mut grown_tables = Vec::new();
    for (key, table) in &after.definitions {
        let parts = draft.rows.get(&table.serial).map_or(&[][..], Vec::as_slice);
        match &table.schedule {
            _ if names::is_temporary(key) => {
                left.temporary.insert(key.clone(), table.clone().into());
                left.rows.insert(table.serial.clone(), parts.into());
            }
            Some(schedule) if schedule.id.is_empty() => new_tables.push(NewRows { key, table, parts }),
            _ if !parts.is_empty() => grown_tables.push(NewRows { key, table, parts }),
            _ => {}
        }
    }

    // Rows must not vanish with a table that another session has dropped, nor follow it to a name without the right.
    let is_placed = |serial: &String| {
        after.definitions.iter().any(|(key, table)| table.serial == *serial && draft.has_changed(key))
    };
    if !draft.rows.keys().all(is_placed) {
        return Err(Error::new(
            code::TRY_AGAIN,
            "another session has dropped or renamed a table into which this one has inserted",
        ));
    }
    authorize(session, &draft.needs).await?;

    let edits = Vec::from_iter(
        draft.edits.iter().filter(|edit| !edit.keys().iter().any(|key| names::is_temporary(key))),
    );
    let mut claims = Vec::new();
    if let Err(error) = publish(session, &before, &edits, &new_tables, &mut claims).await {
        for claim in claims {
            claim.abandon(engine).await;
        }
        return Err(error);
    }
    drop(claims);

    for (index, rows) in grown_tables.iter().enumerate() {
        rows.append(session).await.map_err(|error| match index + edits.len() {
            0 => error,
            _ => Error::new(
                code::UNKNOWN_OUTCOME,
                format!(
                    "a part of the transaction is committed, but its INSERT into {} has failed: {error}",
                    rows.key
                ),
            ),
        })?;
    }
    tidy(session, &before, &edits).await;
    Ok(left)
}
