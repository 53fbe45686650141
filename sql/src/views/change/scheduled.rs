//! Creates, replaces, alters and refreshes scheduled tables. All this takes effect at once, because runs happen outside of the
//! session.

use super::create::{Place, columns_of};
use super::{Changer, Existing};
use crate::engine::PreparedQuery;
use crate::error::{Error, Result, code, fail};
use crate::syntax::change::{Kind, NewRelation, Options, WrittenName};
use crate::views::kafka::FENCED;
use crate::views::machine::definition::{Schedule, StoredColumn, wider};
use crate::views::machine::edit::{Edit, conflict};
use crate::views::topics::{self, Claim};
use crate::views::{Definition, ViewsState, catalog, commit, run};
use crate::{clock, names};
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// A table that is home, or a free name, while no other statement or run of this process uses it.
struct Locked {
    state: Arc<ViewsState>,
    _lock: OwnedMutexGuard<()>,
}

impl Locked {
    /// The table as it is now, which a run may have widened since it was found.
    fn table(&self, found: &Existing) -> Result<&Definition> {
        self.state
            .definitions
            .get(&found.key)
            .filter(|table| table.serial == found.definition.serial)
            .ok_or_else(|| conflict(&found.key))
    }
}

/// Whether a run has surely left nothing, and will leave nothing.
fn is_final(error: &Error) -> bool {
    ![code::UNKNOWN_OUTCOME, code::UNAVAILABLE, FENCED].contains(&error.code)
}

/// Gives a table these options, and returns the configs that its topic then needs.
fn apply_options(table: &mut Definition, options: &Options) -> Result<Vec<(&'static str, String)>> {
    let schedule = table.schedule.get_or_insert_default();
    let before = schedule.clone();
    schedule.set_options(options)?;

    // The retention of an older release's table is unknown, and enough for a period that does not grow.
    let is_rarer = schedule.every_ms.unwrap_or(i64::MAX) > before.every_ms.unwrap_or(i64::MAX);
    let has_changed = is_rarer || options.contains_key("keep") || schedule.keep_ms != before.keep_ms;
    Ok(Vec::from_iter(has_changed.then(|| topics::retention_config(table))))
}

impl Changer<'_> {
    /// A run cannot see what only this session has.
    async fn commit_first(&mut self, keys: Vec<&str>) -> Result<()> {
        let Some(key) = keys.into_iter().find(|key| self.session.draft.has_changed(key)) else {
            return Ok(());
        };
        if self.session.is_in_transaction() {
            fail!(
                ACTIVE_TRANSACTION,
                "{} takes effect at once, so commit the changes of \"{key}\" first",
                self.change.tag
            );
        }

        self.session.commit_draft().await?;
        self.session
            .warn(Error::warning(format!("{} has committed the statements before it", self.change.tag)));
        Ok(())
    }

    /// For a table whose topic gets its retention anew. Older releases, whose tables have no serial, did not record `keep`.
    pub(super) fn warn_of_unknown_keep(&self, table: &Definition) {
        if table.serial.is_empty()
            && table.schedule.as_ref().is_some_and(|schedule| schedule.keep_ms.is_none())
        {
            let warning = Error::warning("the runs of this table stay for ever from now on");
            self.session
                .warn(warning.with_hint("ALTER MATERIALIZED VIEW .. SET (keep = '7 days') limits them."));
        }
    }

    async fn lock(&mut self, key: &str) -> Result<Locked> {
        self.commit_first(vec![key]).await?;
        let engine = &self.session.engine;
        let _lock = engine.views.lock_of(key).lock_owned().await;
        Ok(Locked { state: topics::settle(engine, key, &self.session.login).await?, _lock })
    }

    /// Gives the table the statement's query, and warns if that would lose rows.
    async fn give_scheduled_query(
        &mut self,
        table: &mut Definition,
        key: &str,
        new: &NewRelation,
    ) -> Result<PreparedQuery> {
        let prepared = self.give_query(table, key, new).await?;
        let Schedule { is_append, wait_ms, .. } = table.schedule.clone().unwrap_or_default();
        run::check(&prepared, is_append)?;
        self.commit_first(prepared.planned.keys.iter().map(String::as_str).collect()).await?;

        let lost = match &prepared.planned {
            planned if planned.filters_by_clock => {
                Some("a row that a condition on the current time excludes in its run is never written")
            }
            planned if planned.scans > 1 && wait_ms.is_none() => {
                Some("a row whose partner in another table comes after its run never gets it")
            }
            _ => None,
        };
        if let Some(lost) = lost.filter(|_| is_append) {
            let warning = Error::warning(format!("the mode append reads each row once, so {lost}"));
            self.session
                .warn(warning.with_hint("With wait = '1 minute', a row is read only when it is that old."));
        }
        Ok(prepared)
    }

    /// Makes its topic, then its definition, then its first run.
    pub(super) async fn create_scheduled(&mut self, new: &NewRelation) -> Result<()> {
        let key = match self.place_for(new).await? {
            Place::Taken => return Ok(()),
            Place::Replaced(old) => return self.replace_scheduled(&old, new).await,
            Place::Free(key) if names::is_temporary(&key) => {
                return Err(Error::unsupported("a temporary materialized view"));
            }
            Place::Free(key) => key,
        };

        let schedule =
            Schedule { created_ms: clock::now_ms(), starts_empty: !new.has_data, ..Schedule::default() };
        let mut definition = Definition { schedule: Some(schedule), ..self.blank_definition()? };
        apply_options(&mut definition, &new.options)?;
        self.give_scheduled_query(&mut definition, &key, new).await?;
        let table = Existing { key, definition };

        let locked = self.lock(&table.key).await?;
        locked.state.check_free(&table.key, Kind::Materialized)?;
        commit::authorize(self.session, &self.own.needs).await?;
        let state = self.define(&table).await?;
        if !new.has_data {
            return Ok(());
        }

        match run::run(&self.session.engine, &table.key, state, true).await {
            // Another process has taken over the first run.
            Err(error) if error.code == FENCED => Ok(()),
            // As in PostgreSQL, a query that fails leaves nothing behind.
            Err(error) if is_final(&error) => match self.remove(&table).await {
                Ok(()) => Err(error),
                Err(why) => Err(error.with_hint(format!("The topic {} is left behind: {why}.", table.key))),
            },
            result => result,
        }
    }

    async fn define(&self, Existing { key, definition }: &Existing) -> Result<Arc<ViewsState>> {
        let engine = &self.session.engine;
        let claim = Claim::new(engine, &self.session.login, key, definition).await?;

        // Other processes leave the first run to this one for a moment, from now on.
        let mut definition = definition.clone();
        definition.schedule.get_or_insert_default().created_ms = clock::now_ms();
        let create = Edit::Create { key: key.clone(), definition: definition.into() };

        let defined = catalog::update(engine, |state| {
            self.user.edit(state, &[&create]).and_then(|()| claim.hand_over(state, key))
        })
        .await;
        if defined.is_err() {
            claim.abandon(engine).await;
        }
        defined
    }

    async fn remove(&self, table: &Existing) -> Result<()> {
        let engine = &self.session.engine;
        catalog::update(engine, |state| state.edit(&Edit::Drop(table.found()), clock::now_ms())).await?;
        topics::settle(engine, &table.key, &self.session.login).await.map(drop)
    }

    /// The table keeps its topic, its history, and in the mode `append` how far it has read.
    async fn replace_scheduled(&mut self, found: &Existing, new: &NewRelation) -> Result<()> {
        let key = &found.key;
        let locked = self.lock(key).await?;
        let old = locked.table(found)?;
        let mut table = old.clone();
        let configs = apply_options(&mut table, &new.options)?;
        if !configs.is_empty() {
            self.warn_of_unknown_keep(&table);
        }
        let prepared = self.give_scheduled_query(&mut table, key, new).await?;

        let first =
            prepared.planned.driving_table.as_ref().and_then(|name| prepared.tables.get_key_value(name));
        let has_read = locked
            .state
            .run(key)
            .and_then(|run| run.position.as_ref())
            .is_some_and(|last| !last.offsets.is_empty());
        if let Some((name, source)) = first.filter(|_| has_read)
            && locked.state.unread_from(key, name, &source.topic_id)?.is_empty()
        {
            self.session
                .warn(Error::warning(format!("{name} is another first table, so all its rows are added")));
        }

        let given = columns_of(new, Kind::Materialized, prepared.planned.columns)?;
        for (given, (name, ty)) in
            given.iter().zip(table.columns()).filter(|(given, (_, ty))| given.ty.oid() != ty.oid())
        {
            let message =
                format!("the column \"{name}\" stays {ty} for its history, and does not become {}", given.ty);
            let hint = "A column with another name can have another type.";
            if wider(ty, given.ty).is_none() {
                return Err(Error::new(code::WRONG_TYPE, message).with_hint(hint));
            }
            self.session.warn(Error::warning(message).with_hint(hint));
        }

        // A wider type cannot be taken back, so the query must show first that it runs.
        let widens =
            |column: &StoredColumn| table.columns().any(|(name, ty)| name == column.name && ty != column.ty);
        if let Some(query) =
            new.query.as_ref().filter(|_| new.has_data && old.all_stored_columns().iter().any(widens))
        {
            let mut trial = self.session.rows(self.session.request(query, Vec::new()), None).await?;
            while trial.next(usize::MAX).await?.is_some() {}
        }

        commit::authorize(self.session, &self.own.needs).await?;
        let engine = &self.session.engine;
        let state = topics::redefine(engine, key, old, &table, Vec::new()).await?;
        match if new.has_data { run::run(engine, key, state, true).await } else { Ok(()) } {
            Err(error) if is_final(&error) => {
                // The topic has got the new columns, so those stay known.
                let mut stored = table.clone();
                stored.reshape(old.columns());
                let schedule = old
                    .schedule
                    .clone()
                    .zip(stored.schedule)
                    .map(|(old, new)| Schedule { retired: new.retired, ..old });
                topics::redefine(
                    engine,
                    key,
                    &table,
                    &Definition { shape: stored.shape, schedule, ..old.clone() },
                    Vec::new(),
                )
                .await?;
                run::forget_attempt(engine, key).await?;
                Err(error)
            }
            // Only now, because a shorter retention cannot be taken back.
            ran => topics::redefine(engine, key, &table, &table, configs).await.and(ran),
        }
    }

    pub(super) async fn set_options(&mut self, found: Existing, options: &Options) -> Result<()> {
        let locked = self.lock(&found.key).await?;
        let old = locked.table(&found)?;
        let mut table = old.clone();
        let configs = apply_options(&mut table, options)?;
        if !configs.is_empty() {
            self.warn_of_unknown_keep(&table);
        }

        commit::authorize(self.session, &self.own.needs).await?;
        topics::redefine(&self.session.engine, &found.key, old, &table, configs).await.map(drop)
    }

    pub(super) async fn refresh(&mut self, written: &WrittenName) -> Result<()> {
        let found = self.existing(written, "Write").await?;
        let state = self.state.clone();
        self.commit_first(Vec::from_iter(state.upstream(&found.key, |source| source.kind() == Kind::View)))
            .await?;
        let locked = self.lock(&found.key).await?;
        let is_creator = locked.table(&found)?.is_created_by(&self.user.who.principal);
        commit::authorize(self.session, &self.own.needs).await?;

        // The error may quote rows that only the creator may read.
        run::run(&self.session.engine, &found.key, locked.state.clone(), true).await.map_err(|error| {
            match is_creator {
                true => error,
                false => {
                    Error::new(error.code, "the run has failed").with_hint("lipno_schedules has the reason.")
                }
            }
        })
    }
}
