//! CREATE, DROP and REFRESH.
//!
//! Definitions are records of the compacted topic `_lipno_sql` (`TOPIC`). A *scheduled table* is a materialized view, and only
//! its statement has `options`. Each *run* of its query writes rows to a topic of its name: they replace those of the last run
//! or, in the mode `append`, add to them. `NAME_history` shows all runs.
//!
//! A view's name has the ACLs of a topic with that name: making one takes Create, and changing another user's takes Delete.

use super::kafka::{FENCED, KafkaClient, Transaction};
use super::machine::log::{Definition, Schedule, ViewsState};
use super::{HISTORY, RUN_AT, Rights, TOPIC, encode, run};
use crate::clock;
use crate::engine::PreparedQuery;
use crate::error::{Error, Result, code, fail};
use crate::session::Session;
use crate::syntax::{Command, NewView};
use crate::values::interval::Interval;
use std::collections::BTreeSet;
use std::sync::Arc;

const NAME_BYTES_MAX: usize = 200;
/// The size of a definition as JSON.
const DEFINITION_BYTES_MAX: usize = 256 << 10;
const VIEWS_MAX: usize = 1_000;
const EVERY_MS_MIN: i64 = 1_000;
/// How long the runs of a table stay, unless its period is longer.
const KEEP_MS: i64 = 7 * 86_400_000;

/// What stands in WITH.
struct ScheduleOptions {
    every_ms: Option<i64>,
    is_append: bool,
    /// How long the rows of a run stay. `None` keeps them forever.
    keep_ms: Option<i64>,
}

fn options(given: &std::collections::BTreeMap<String, String>) -> Result<ScheduleOptions> {
    const KNOWN: [&str; 3] = ["every", "mode", "keep"];
    if let Some(other) = given.keys().find(|name| !KNOWN.contains(&name.as_str())) {
        return Err(Error::new(
            code::BAD_ARGUMENT,
            format!("unrecognized parameter \"{other}\": there are every, mode and keep"),
        )
        .suggest(other, KNOWN));
    }

    // A number without a unit is in seconds, and `length` is in microseconds.
    let ms = |name: &str| {
        given
            .get(name)
            .map(|text| Ok::<_, Error>((Interval::parse(text, "second")?.length() / 1_000) as i64))
            .transpose()
    };
    let every_ms = ms("every")?;
    let keep_ms = ms("keep")?;
    let mode = given.get("mode").map_or("replace".into(), |mode| mode.to_lowercase());
    let is_append = mode == "append";
    let least_ms = every_ms.map(|ms| ms.saturating_mul(3));

    if !is_append && mode != "replace" {
        fail!(BAD_ARGUMENT, "mode is replace or append, and not \"{mode}\"");
    }
    if every_ms.is_some_and(|ms| ms < EVERY_MS_MIN) {
        fail!(BAD_ARGUMENT, "every must be a second or more");
    }
    if keep_ms.is_some_and(|ms| ms < least_ms.unwrap_or(EVERY_MS_MIN)) {
        fail!(BAD_ARGUMENT, "keep must be three times as long as every, so that the newest run stays");
    }

    // Only runs that later ones are sure to replace expire by default.
    let default_keep_ms = least_ms.filter(|_| !is_append).map(|ms| ms.max(KEEP_MS));
    Ok(ScheduleOptions { every_ms, is_append, keep_ms: keep_ms.or(default_keep_ms) })
}

struct ViewChange<'a> {
    session: &'a Session,
    name: &'a str,
    state: Arc<ViewsState>,
    /// What the user may do with a topic of the view's name.
    rights: Rights,
    /// With this process's own login, because users need no rights on `TOPIC`.
    as_process: KafkaClient<'a>,
    as_user: KafkaClient<'a>,
}

impl<'a> ViewChange<'a> {
    async fn new(session: &'a Session, name: &'a str) -> Result<ViewChange<'a>> {
        let views = &session.engine.views;
        let broker = &session.engine.lake.broker;
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
                && !name.starts_with("pg_");
        if !is_plain
            || !name.starts_with(|first: char| first.is_ascii_lowercase())
            || name.len() > NAME_BYTES_MAX
        {
            return Err(Error::new(code::BAD_NAME, format!("\"{name}\" cannot be a view's name")).with_hint(
                "It begins with a letter, has only a-z, 0-9 and _, and does not begin with pg_.",
            ));
        }

        // `None`: the rights of the login itself, and not of another user.
        let rights = Rights::of(broker, &session.login, None, name).await?;
        let state = views.read(broker).await?;
        Ok(ViewChange {
            session,
            name,
            state,
            rights,
            as_process: KafkaClient { broker, login: &views.login },
            as_user: KafkaClient { broker, login: &session.login },
        })
    }

    /// The view, if it exists and the user may change it: its creator may, and others need `right`. The refusal of a user
    /// without Create does not tell whether it exists.
    fn existing(&self, right: &str, is_materialized: bool) -> Result<Option<&Definition>> {
        let found = self.state.definitions.get(self.name);
        if !found.is_some_and(|view| view.is_created_by(&self.session.login))
            && (found.is_some() || self.rights.require("Create", self.name).is_err())
        {
            self.rights.require(right, self.name)?;
        }

        match found {
            Some(view) if view.schedule.is_some() != is_materialized => fail!(
                WRONG_KIND,
                "\"{}\" is not a {}view",
                self.name,
                if is_materialized { "materialized " } else { "" }
            ),
            _ => Ok(found),
        }
    }

    /// Writes the view's definition, or for `None` its removal, and waits until that can be read.
    async fn put(&self, view: Option<&Definition>) -> Result<Arc<ViewsState>> {
        // `TOPIC` does not exist before the first view. Another process may be creating it too.
        if self.state.topic_id.is_empty() {
            // Small segments, because only closed ones are compacted, and each start reads all.
            let configs = [("cleanup.policy", "compact"), ("lake.mode", "off"), ("segment.bytes", "1048576")]
                .map(|(name, value)| (name, value.into()));
            self.as_process.create_topic(TOPIC, &configs).await.or_else(|error| {
                if error.code == code::TABLE_EXISTS { Ok(String::new()) } else { Err(error) }
            })?;
        }

        let unknown_outcome = |error: Error| {
            if error.code == code::UNAVAILABLE {
                Error::new(code::UNKNOWN_OUTCOME, format!("the change may be made or not: {error}"))
            } else {
                error
            }
        };

        let json = view.map(serde_json::to_string).transpose().map_err(Error::internal)?;
        let offset =
            self.as_process.put(format!("view/{}", self.name), json).await.map_err(unknown_outcome)?;
        self.session
            .engine
            .views
            .read_past(self.as_process.broker, offset, |_| true)
            .await
            .map_err(unknown_outcome)
    }

    /// The definition to store, once its columns, its size and its sources are checked. The sources (`prepared.names`)
    /// are all tables and views that the query reads.
    fn define(&self, new: &NewView, prepared: &PreparedQuery) -> Result<Definition> {
        let mut shape = Vec::from_iter(
            prepared.planned.columns.iter().map(|column| (column.name.clone(), column.ty.full_name())),
        );
        let mut seen = BTreeSet::new();
        if new.columns.len() > shape.len() {
            fail!(SYNTAX, "there are {} columns, but {} names for them", shape.len(), new.columns.len());
        }
        shape.iter_mut().zip(&new.columns).for_each(|((name, _), given)| name.clone_from(given));

        // A scheduled table gets this column in any case.
        seen.extend(new.options.as_ref().map(|_| RUN_AT));
        if let Some((twice, _)) = shape.iter().find(|(name, _)| !seen.insert(name)) {
            return Err(Error::new(
                code::DUPLICATE_COLUMN,
                format!("column \"{twice}\" specified more than once"),
            )
            .with_hint("Give it another name with AS."));
        }
        if prepared.names.iter().any(|name| name == self.name) {
            fail!(UNSUPPORTED, "the view {} would read itself", self.name);
        }

        let sql = new.sql.clone();
        let names = new.columns.clone();
        let sources = prepared.names.clone();
        let creator = self.rights.who.clone();
        let view = Definition { sql, names, shape, sources, creator, schedule: None };
        if serde_json::to_string(&view).map_err(Error::internal)?.len() > DEFINITION_BYTES_MAX {
            fail!(TOO_LARGE, "a view has at most {} KiB", DEFINITION_BYTES_MAX >> 10);
        }
        Ok(view)
    }

    /// Makes a scheduled table: its topic, then its definition, then its first run.
    async fn schedule(
        mut self,
        mut view: Definition,
        ScheduleOptions { every_ms, is_append, keep_ms }: ScheduleOptions,
    ) -> Result<()> {
        // The columns' names in the topic. The schedule's `id` is the topic's, and is filled in once that exists.
        let stored = encode::stored_names(view.shape.iter().map(|(name, _)| name.as_str()));
        view.schedule =
            Some(Schedule { id: String::new(), created_ms: clock::now_ms(), every_ms, is_append, stored });

        let fixed = [
            ("lake.mode", "copy"),
            ("lake.value.format", "json"),
            ("lake.on.topic.delete", "drop"),
            ("cleanup.policy", "delete"),
        ];
        let mut configs = Vec::from(fixed.map(|(name, value)| (name, value.to_string())));
        configs.extend([
            ("lake.columns", encode::lake_columns(&view.stored_columns())),
            ("lake.retention.ms", keep_ms.unwrap_or(-1).to_string()),
        ]);
        let id = self.as_user.create_topic(self.name, &configs).await?;
        if let Some(schedule) = &mut view.schedule {
            schedule.id.clone_from(&id);
        }

        let result = match self.put(Some(&view)).await {
            Ok(state) => {
                self.state = state.clone();
                // `true`: returns only once queries see the run.
                run::run(&self.session.engine, self.name, state, true).await
            }
            Err(error) => Err(error),
        };

        match result {
            // Another process has taken over the first run.
            Err(error) if error.code == FENCED => Ok(()),
            // As in PostgreSQL, a query that fails leaves nothing behind.
            Err(error) if ![code::UNKNOWN_OUTCOME, code::UNAVAILABLE].contains(&error.code) => {
                match self.remove(Some(&id)).await {
                    Ok(()) => Err(error),
                    Err(why) => {
                        Err(error.with_hint(format!("The topic {} is left behind: {why}.", self.name)))
                    }
                }
            }
            result => result,
        }
    }

    async fn create(self, new: &NewView) -> Result<()> {
        let name = self.name;
        let engine = &self.session.engine;
        let options = new.options.as_ref().map(options).transpose()?;
        self.rights.require("Create", name)?;
        if options.is_some() {
            self.rights.require("Write", name)?;
        }

        // Listed with the process's login, because a table that the user cannot see has taken its name too.
        let tables = engine.lake.list(&engine.views.login, false).await?.tables;
        // A table without a topic, as that of a dropped scheduled table until it is removed, is not in a
        // new scheduled table's way.
        let is_table = |name: &str| {
            tables.iter().any(|table| table.name == name && (table.topic.is_some() || options.is_none()))
        };
        let is_view = |name: &str| self.state.definitions.contains_key(name);
        let history = format!("{name}{HISTORY}");
        let clashes_with_history =
            name.strip_suffix(HISTORY).is_some_and(|table| self.state.schedule(table).is_some())
                || (options.is_some() && (is_table(&history) || is_view(&history)));

        if new.replaces && is_view(name) {
            self.existing("Delete", false)?;
        } else if new.if_not_exists && (is_view(name) || is_table(name)) {
            return Ok(());
        } else if is_view(name) || is_table(name) || clashes_with_history {
            fail!(
                TABLE_EXISTS,
                "relation \"{name}\"{} already exists",
                if clashes_with_history { " or its history" } else { "" }
            );
        } else if self.state.definitions.len() >= VIEWS_MAX {
            fail!(TOO_LARGE, "a cluster has at most {VIEWS_MAX} views");
        }

        let prepared = engine.prepare(&self.session.request(&new.query, Vec::new())).await?;
        let view = self.define(new, &prepared)?;
        let Some(options) = options else { return self.put(Some(&view)).await.map(drop) };
        // Refuses a query that reads the catalog, and in the mode `append` one that cannot run on new rows alone.
        run::check(&prepared, options.is_append)?;
        self.schedule(view, options).await
    }

    /// Removes the definition. For a scheduled table, whose topic has this `id`, also that topic and the
    /// records of its runs.
    async fn remove(&self, id: Option<&str>) -> Result<()> {
        self.put(None).await?;
        if let Some(id) = id {
            // All runs of a table have one transactional id, so this fences one that is under way. Nothing is written, so the
            // timeout of a second does not matter.
            Transaction::begin(self.as_process, self.name, 1_000).await?;

            // A creator may drop its table without the right Delete, and then this process deletes the topic.
            let client =
                if self.rights.require("Delete", self.name).is_ok() { self.as_user } else { self.as_process };
            // Somebody may have deleted the topic, and made another of that name.
            if Rights::of(self.as_process.broker, self.as_process.login, None, self.name)
                .await?
                .topic_id
                .as_deref()
                == Some(id)
            {
                client.delete_topic(self.name).await?;
            }

            // Tombstones for the records of its last run, and of its last attempt at one.
            for kind in ["run", "attempt"] {
                self.as_process.put(format!("{kind}/{}", self.name), None).await?;
            }
        }
        Ok(())
    }
}

/// Returns the command's tag.
pub async fn change(session: &Session, command: &Command) -> Result<&'static str> {
    let engine = &session.engine;
    let missing = |name: &str| Error::new(code::NO_TABLE, format!("view \"{name}\" does not exist"));

    match command {
        Command::CreateView(new) => {
            // Keeps this process's scheduler, and its other CREATEs and REFRESHes, from this name until the first run is done.
            let _lock = engine.views.lock_of(&new.name).lock_owned().await;
            ViewChange::new(session, &new.name).await?.create(new).await?;
            Ok(if new.options.is_some() { "CREATE MATERIALIZED VIEW" } else { "CREATE VIEW" })
        }
        Command::DropView { names, is_materialized, if_exists } => {
            // All are checked before any is dropped.
            let mut changes = Vec::new();
            for name in names {
                let change = ViewChange::new(session, name).await?;
                match change.existing("Delete", *is_materialized)? {
                    Some(_) => changes.push(change),
                    None if *if_exists => {}
                    None => return Err(missing(name)),
                }
            }

            for change in changes {
                change
                    .remove(change.state.schedule(change.name).map(|schedule| schedule.id.as_str()))
                    .await?;
            }
            Ok(if *is_materialized { "DROP MATERIALIZED VIEW" } else { "DROP VIEW" })
        }
        Command::Refresh(name) => {
            // Waits for a run of this table that this process has under way, which a second one would fence.
            let _lock = engine.views.lock_of(name).lock_owned().await;
            let change = ViewChange::new(session, name).await?;
            let is_creator =
                change.existing("Write", true)?.ok_or_else(|| missing(name))?.is_created_by(&session.login);

            // The error may quote rows that only the creator may read.
            let hidden = |error: Error| {
                if is_creator {
                    error
                } else {
                    Error::new(error.code, "the run has failed").with_hint("lipno_schedules has the reason.")
                }
            };
            // `true`: returns only once queries see the run.
            run::run(engine, name, change.state, true)
                .await
                .map(|()| "REFRESH MATERIALIZED VIEW")
                .map_err(hidden)
        }
        _ => Err(Error::internal("this command changes no view")),
    }
}
