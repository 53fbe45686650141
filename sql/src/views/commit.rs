//! Makes a session's draft true.
//!
//! The rows of new tables are written first, to topics that nobody reads yet. Rows for tables that exist follow, table by table.
//! Then one change of the catalog brings in all edits together. So a failure never drops a table whose rows should have moved.

use super::encode::JsonRowEncoder;
use super::kafka::FENCED;
use super::machine::edit::{Edit, conflict};
use super::machine::log::Run;
use super::rights::Need;
use super::topics::{self, Claim};
use super::write::{RunWriter, encoded, until_seen};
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
/// A rival that inserts without a pause mostly wins, so this is enough for about two minutes.
const TRIES_MAX: usize = 200;

/// A table with the rows that a transaction has for it.
struct NewRows<'a> {
    key: &'a str,
    table: &'a Definition,
    parts: &'a [Arc<HeldRows>],
}

impl NewRows<'_> {
    fn encoder(&self, at_ms: i64) -> Result<Arc<JsonRowEncoder>> {
        let columns =
            Vec::from_iter(self.table.columns().map(|(name, ty)| ResultColumn { name: name.into(), ty }));
        JsonRowEncoder::new(self.table, &columns, at_ms).map(Arc::new)
    }

    /// Fails if the table cannot hold one of them.
    async fn check(&self, engine: &Engine) -> Result<()> {
        let encoder = self.encoder(clock::now_ms())?;
        for part in self.parts {
            for batch in part.read()? {
                encoded(engine, &encoder, batch?).await?;
            }
        }
        Ok(())
    }

    async fn write(&self, engine: &Engine, writer: &mut RunWriter<'_>, id: &str) -> Result<Run> {
        let at_ms = clock::now_ms();
        let encoder = self.encoder(at_ms)?;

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

/// Writes the new tables. `claims` gets their topics, in their order.
async fn stage(
    session: &Session,
    before: &ViewsState,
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

    Ok(())
}

/// Adds the rows of tables that exist, and then changes the catalog.
async fn publish(
    session: &Session,
    grown: &[NewRows<'_>],
    change: impl Fn(&mut ViewsState) -> Result<()>,
) -> Result<()> {
    let after = |done: usize, error: Error| match Vec::from_iter(grown.iter().take(done).map(|rows| rows.key))
        .join(", ")
    {
        none if none.is_empty() => error,
        keys => Error::new(
            code::UNKNOWN_OUTCOME,
            format!("the rows for {keys} are committed, but the rest of the transaction has failed: {error}"),
        ),
    };

    // A trial on a copy finds most conflicts while nothing is committed.
    let engine = &session.engine;
    if !grown.is_empty() {
        change(&mut (*engine.views.read(&engine.lake.broker).await?).clone())?;
    }

    for (done, rows) in grown.iter().enumerate() {
        rows.append(session).await.map_err(|error| after(done, error))?;
    }
    catalog::update(engine, change).await.map(drop).map_err(|error| after(grown.len(), error))
}

/// Deletes and moves the topics that these edits have left. They are committed, so a failure is only a warning, and a cancel
/// only ends the wait.
async fn tidy(session: &Session, before: &ViewsState, edits: &[&Edit]) {
    let keys = BTreeSet::from_iter(
        edits.iter().filter(|edit| !matches!(edit, Edit::Comment { .. })).flat_map(|edit| edit.keys()),
    );
    let topics =
        BTreeSet::from_iter(keys.iter().flat_map(|key| [key, before.topic_of(key)]).map(String::from));

    let engine = session.engine.clone();
    let login = session.login.clone();
    let chores = tokio::spawn(async move {
        for name in topics {
            if engine.views.read(&engine.lake.broker).await?.is_urgent(&name) {
                topics::settle(&engine, &name, &login).await?;
            }
        }
        Ok::<_, Error>(())
    });

    let why = match session.entry.interruption().run_until_cancelled(chores).await {
        Some(Ok(Ok(()))) => return,
        Some(Ok(Err(error))) => error.to_string(),
        _ => "its topics are still being moved".into(),
    };
    session.warn(Error::warning(format!(
        "the change is made, but consumers and other engines will see it later: {why}"
    )));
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
            _ if !parts.is_empty() => {
                // They are written before any rename.
                let old = before.definitions.iter().find(|(_, old)| old.serial == table.serial);
                grown_tables.push(NewRows { key: old.ok_or_else(|| conflict(key))?.0, table, parts })
            }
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
    let user = Rights::of_login(&engine.lake.broker, &session.login).await?;
    for later in grown_tables.iter().skip(1) {
        later.check(engine).await?;
    }
    let mut claims = Vec::new();
    let staged = stage(session, &before, &new_tables, &mut claims).await;

    let _shield = session.entry.committing.lock().await;
    let change = |state: &mut ViewsState| {
        user.edit(state, &edits)?;
        new_tables.iter().zip(&claims).try_for_each(|(rows, claim)| claim.hand_over(state, rows.key))
    };
    let published = if staged.is_ok() { publish(session, &grown_tables, change).await } else { staged };
    if let Err(error) = published {
        for claim in claims {
            claim.abandon(engine).await;
        }
        return Err(error);
    }
    drop(claims);

    tidy(session, &before, &edits).await;
    Ok(left)
}
