//! Finds what the names of one statement stand for, and what its user may know of.
//!
//! A *scheduled table* is a materialized view, whose definition has a `schedule`. Each *run* of its query writes rows to a
//! topic of its name, which has one partition. `NAME` is the newest run, or all runs in the mode `append`, and `NAME_history`
//! is all runs. `TABLE@..` asks for a committed snapshot. A user *may know of* a table if it has Describe on its topic.
//!
//! Invariant: a view exists for a user only if the user has made it, or may know of all that it reads.

use super::{Engine, QueryRequest, Tables};
use crate::error::{Error, Result, code, fail};
use crate::lake::{self, Listing, Table};
use crate::plan::Source;
use crate::system::{Attribute, Catalog, CatalogRelation, row};
use crate::values::interval::Interval;
use crate::values::{Ty, Value};
use crate::views::{Definition, HISTORY, RUN_AT, StoredColumn, ViewsState};
use crate::{limits, syntax};
use datafusion::catalog::TableProvider;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most tables without a commit that are loaded before columns are listed, so that a first record is
/// enough to see their columns.
const NEW_MAX: usize = 16;
const NEW_WAIT: Duration = Duration::from_secs(2);
/// How often a scheduled table is loaded until it has its newest run. The run's commit reaches the topic of the definitions and
/// that of the rows one after the other.
const LOADS_MAX: usize = 100;
const LOAD_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct SourceLoader<'a> {
    engine: &'a Engine,
    request: &'a QueryRequest,
    /// Read once for the statement, at first need.
    views: Option<Result<Arc<ViewsState>>>,
    /// The tables that the user may know of, each with whether it may read it.
    visible_tables: Option<BTreeMap<String, bool>>,
    pub tables: Tables,
}

/// A name without what follows its `@`. For the history of a scheduled table, that table's name.
fn base_name<'n>(name: &'n str, views: &ViewsState) -> &'n str {
    let name = name.split('@').next().unwrap_or(name);
    name.strip_suffix(HISTORY)
        .filter(|table| !views.definitions.contains_key(name) && views.schedule(table).is_some())
        .unwrap_or(name)
}

/// Whether the user may read all that the definition reads; `None` if it may not even know of it all.
fn source_access(
    definition: &Definition,
    views: &ViewsState,
    visible_tables: &BTreeMap<String, bool>,
) -> Option<bool> {
    let mut pending = Vec::from_iter(&definition.sources);
    let mut visited = std::collections::BTreeSet::new();
    let mut may_read = true;

    while let Some(name) = pending.pop().map(|name| base_name(name, views)) {
        // Only plain views are followed, because a scheduled table has the rights of its own topic.
        match views.definitions.get(name).filter(|view| view.schedule.is_none()) {
            Some(view) if visited.insert(name) => pending.extend(&view.sources),
            Some(_) => {}
            None => may_read &= *visible_tables.get(name)?,
        }
    }
    Some(may_read)
}

/// The comment of a table whose name is not its topic's.
fn topic_comment(topic: &str) -> String {
    format!("The topic {topic}")
}

fn read_rights(listing: &Listing) -> BTreeMap<String, bool> {
    listing.tables.iter().map(|table| (table.name.clone(), table.may_read)).collect()
}

struct ScheduleStatus {
    /// Its row of the system table `lipno_schedules`, after the name: mode, period, time and rows of the last run, and error.
    row: Vec<Value<'static>>,
    comment: String,
}

fn schedule_status(
    name: &str,
    views: &ViewsState,
    may_read: bool,
    sees_errors: bool,
) -> Result<ScheduleStatus> {
    let schedule = views.schedule(name).cloned().unwrap_or_default();
    let run = views.run(name).filter(|_| may_read);
    let every = schedule.every_ms.map(|ms| Interval::of_micros(i128::from(ms) * 1_000)).transpose()?;
    let when = every.map_or("at REFRESH".into(), |every| format!("every {every}"));

    let error = views.error(name).map(|error| {
        if sees_errors {
            error
        } else {
            "its last run has failed, and the reason needs Read on all that it reads"
        }
    });

    let mode = if schedule.is_append { "append" } else { "replace" };
    let row = row![
        mode,
        every,
        run.map(|run| run.at_ms * 1_000),
        run.map(|run| run.offsets.end - run.offsets.start),
        error
    ];
    Ok(ScheduleStatus { row, comment: format!("A scheduled table, which runs {when}") })
}

impl<'a> SourceLoader<'a> {
    pub fn new(engine: &'a Engine, request: &'a QueryRequest) -> SourceLoader<'a> {
        SourceLoader { engine, request, views: None, visible_tables: None, tables: Tables::new() }
    }

    async fn views(&mut self) -> Result<Arc<ViewsState>> {
        let views = match self.views.take() {
            Some(known) => known,
            None => self.engine.views.read(&self.engine.lake.broker).await,
        };
        self.views.insert(views).clone()
    }

    async fn visible_tables(&mut self) -> Result<&BTreeMap<String, bool>> {
        let visible_tables = match self.visible_tables.take() {
            Some(known) => known,
            // `false`: without the tables' columns.
            None => read_rights(&self.engine.lake.list(&self.request.login, false).await?),
        };
        Ok(self.visible_tables.insert(visible_tables))
    }

    /// Whether the view exists for this user. On a broker without logins and ACLs, everybody sees everything.
    async fn is_visible(&mut self, view: &Definition, views: &ViewsState) -> Result<bool> {
        if !self.engine.lake.broker.has_logins().await? || view.is_created_by(&self.request.login) {
            return Ok(true);
        }
        Ok(source_access(view, views, self.visible_tables().await?).is_some())
    }

    async fn load(&self, name: &str) -> Result<Arc<Table>> {
        Ok(Arc::new(self.engine.lake.load(&self.request.login, name, self.request.env.clock).await?))
    }

    /// Loads a table. A transaction with repeatable reads gets it as it first saw it (`pinned`), but it is loaded all the same,
    /// because that checks the right to read it.
    async fn table(&mut self, name: &str) -> Result<Arc<Table>> {
        let mut table = self.load(name).await?;
        if let Some(pinned) = &self.request.pinned {
            table = pinned.lock().entry(name.into()).or_insert(table).clone();
        }
        self.tables.insert(name.into(), table.clone());
        Ok(table)
    }

    /// The table of a scheduled table's topic has another name while that of a dropped one is still being removed.
    async fn table_name(&self, topic: &str) -> Result<String> {
        let listing = self.engine.lake.list(&self.request.login, false).await?;
        Ok(listing
            .tables
            .into_iter()
            .find(|table| table.topic.as_deref() == Some(topic))
            .map_or(topic.into(), |table| table.name))
    }

    /// Loads the table of a scheduled table's topic, and waits until it has the newest run. `full_name` is the
    /// name in the query, which may ask for the history or for an earlier state.
    async fn runs(
        &mut self,
        full_name: &str,
        topic: &str,
        view: &Definition,
        views: &ViewsState,
    ) -> Result<Source> {
        let mut columns = view.stored_columns();
        let run = views.run(topic);
        let is_append = view.schedule.as_ref().is_some_and(|own| own.is_append);
        let mut name = topic.to_string();
        let is_history = full_name != topic;
        if is_history || is_append {
            columns.push(StoredColumn {
                name: RUN_AT.into(),
                stored_name: RUN_AT.into(),
                ty: Ty::Timestamptz,
            });
        }

        let when = full_name.find('@').and_then(|at| full_name.get(at..)).unwrap_or_default();
        let offsets = run.map_or(0..0, |run| run.offsets.clone());

        for attempt in 0..LOADS_MAX {
            let table = match self.load(&format!("{name}{when}")).await {
                Err(error) if error.code == code::NO_TABLE && attempt == 0 => {
                    name = self.table_name(topic).await?;
                    continue;
                }
                table => table?,
            };
            // A schedule's id is that of the topic that was made for it.
            if view.schedule.as_ref().is_some_and(|schedule| schedule.id != table.topic_id) {
                fail!(
                    NO_TABLE,
                    "the topic of the scheduled table {topic} was deleted: DROP MATERIALIZED VIEW removes the rest"
                );
            }

            // `ends` and `starts` bound the offsets that the table has, by partition. Retention moves the start.
            if !when.is_empty() || table.ends.get(&0).copied().unwrap_or(0) >= offsets.end {
                let is_newest = !is_history && !is_append;
                let has_expired =
                    !offsets.is_empty() && table.starts.get(&0).is_some_and(|start| *start > offsets.start);
                if is_newest && (run.is_none() || has_expired) {
                    return Err(Error::new(
                        code::WRONG_STATE,
                        format!("the scheduled table {topic} has no run"),
                    )
                    .with_hint("SELECT * FROM lipno_schedules shows why."));
                }

                self.tables.insert(full_name.into(), table.clone());
                // With offsets, only the rows of that one run are read.
                return Ok(Source::Runs(table, columns, is_newest.then_some(offsets)));
            }
            tokio::time::sleep(LOAD_PAUSE).await;
        }
        fail!(UNAVAILABLE, "the table of {topic} lacks its newest run")
    }

    /// What a name stands for. A view that the user may not know of is treated as if there were none.
    pub async fn source(&mut self, name: &str) -> Result<Source> {
        if self.tables.len() >= limits::RELATIONS_MAX {
            return Err(syntax::too_complex());
        }

        let views = self.views().await;
        if let Ok(views) = &views
            && let Some(view) = views.definitions.get(base_name(name, views))
        {
            match &view.schedule {
                Some(schedule) if name.contains('@') && !schedule.is_append && !name.contains(HISTORY) => {
                    // The user must have the right before it learns that the name is a scheduled table's.
                    self.load(base_name(name, views)).await?;
                    return Err(Error::unsupported("time travel in a scheduled table")
                        .with_hint(format!("Its history has the column {RUN_AT}.")));
                }
                Some(_) => match self.runs(name, base_name(name, views), view, views).await {
                    // Go on as for a plain table, so that the refusal does not reveal that this is a scheduled one.
                    Err(error) if error.code == code::FORBIDDEN => {}
                    found => return found,
                },
                None if !name.contains('@') && self.is_visible(view, views).await? => {
                    let sql = view.sql.clone();
                    let query = self.engine.run_blocking(move || syntax::parse_query(&sql)).await?;
                    // `names` are the column names that CREATE VIEW gave in brackets.
                    return Ok(Source::View(query, view.names.clone()));
                }
                None => {}
            }
        }

        // Tables can be read even if the views cannot.
        match (self.table(name).await, views) {
            // It may be a scheduled table, whose rows are those of all its runs.
            (Ok(table), Err(error)) if table.schema().column_with_name(RUN_AT).is_some() => {
                Err(Error::new(error.code, format!("{name} may be a scheduled table, and {error}")))
            }
            (Ok(table), _) => Ok(Source::Table(table)),
            (Err(error), Err(why)) if error.code == code::NO_TABLE => {
                Err(self.with_near_name(error.with_hint(format!("If it is a view: {why}.")), name).await)
            }
            (Err(error), _) if error.code == code::NO_TABLE && error.hint.is_none() => {
                Err(self.with_near_name(error, name).await)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Adds a hint at the table that was probably meant.
    async fn with_near_name(&mut self, error: Error, name: &str) -> Error {
        let relations = self.listed(false).await.unwrap_or_default();
        let name = name.split('@').next().unwrap_or(name);
        match relations.values().find(|table| table.comment == Some(topic_comment(name))) {
            Some(table) => error.with_hint(format!("The table of that topic is \"{}\".", table.name)),
            None => error.suggest(name, relations.keys().map(String::as_str).filter(|other| *other != name)),
        }
    }

    /// The broker's list of tables. New ones are loaded first, because that gives them their columns.
    async fn listing(&self, with_columns: bool) -> Result<Listing> {
        let listing = self.engine.lake.list(&self.request.login, with_columns).await?;
        let new_tables = Vec::from_iter(
            listing.tables.iter().filter(|table| with_columns && table.is_new && table.may_read),
        );
        if new_tables.is_empty() || new_tables.len() > NEW_MAX {
            return Ok(listing);
        }

        // A table that cannot be loaded is listed as it is.
        let loads = futures::future::join_all(new_tables.iter().map(|table| self.load(&table.name)));
        drop(tokio::time::timeout(NEW_WAIT, loads).await);
        self.engine.lake.list(&self.request.login, true).await
    }

    /// All tables and views that the user may know of, by name.
    async fn listed(&mut self, with_columns: bool) -> Result<BTreeMap<String, CatalogRelation>> {
        let listing = self.listing(with_columns).await?;
        let views = self.views().await.unwrap_or_default();
        let visible_tables = read_rights(&listing);
        let has_no_logins = !self.engine.lake.broker.has_logins().await?;
        let mut relations = BTreeMap::new();

        for table in &listing.tables {
            let name = table
                .topic
                .clone()
                .filter(|topic| views.schedule(topic).is_some())
                .unwrap_or(table.name.clone());
            // A table has the `fixed` columns and then its own. Only `TABLE_latest`, with the newest row of each key,
            // has `all_fields` instead.
            let fields = table.all_fields.as_ref().unwrap_or(&listing.fixed).iter().chain(&table.fields);
            let columns = lake::attributes(fields.filter(|_| with_columns && table.may_read));
            let comment = table.topic.as_deref().filter(|topic| *topic != name).map(topic_comment);
            relations.insert(
                name.clone(),
                CatalogRelation {
                    name,
                    may_read: table.may_read,
                    columns,
                    comment,
                    ..CatalogRelation::default()
                },
            );
        }

        for (name, view) in &views.definitions {
            let is_creator = view.is_created_by(&self.request.login);
            let source_access =
                if has_no_logins { Some(true) } else { source_access(view, &views, &visible_tables) };
            // An error may quote rows, so not even the creator sees it without the right to read them.
            let sees_errors = source_access == Some(true);
            let source_access = if is_creator { Some(true) } else { source_access };

            // A scheduled table is listed even if its topic was deleted, because somebody must see why it
            // fails.
            let table = relations
                .get(name)
                .map(|table| table.may_read)
                .or((has_no_logins || is_creator).then_some(false));
            let access = if view.schedule.is_some() { table } else { source_access };
            let Some(may_read) = access else { continue };

            let attribute = |(name, ty): (&str, Ty)| Attribute {
                name: name.into(),
                ty,
                is_required: false,
                comment: None,
            };
            let mut columns = Vec::from_iter(view.columns().filter(|_| may_read).map(attribute));
            let definition = source_access.filter(|may_read| *may_read).map(|_| view.sql.clone());
            let mut listed = CatalogRelation {
                name: name.clone(),
                is_view: view.schedule.is_none(),
                may_read,
                columns: columns.clone(),
                definition,
                ..CatalogRelation::default()
            };

            if let Some(schedule) = &view.schedule {
                let status = schedule_status(name, &views, may_read, sees_errors)?;
                listed.schedule = status.row;
                listed.comment = Some(status.comment);

                columns.extend(may_read.then(|| attribute((RUN_AT, Ty::Timestamptz))));
                if schedule.is_append {
                    listed.columns = columns;
                } else {
                    let name = format!("{name}{HISTORY}");
                    relations.insert(
                        name.clone(),
                        CatalogRelation { name, may_read, columns, ..CatalogRelation::default() },
                    );
                }
            }
            relations.insert(name.clone(), listed);
        }
        Ok(relations)
    }

    /// What `pg_catalog` and `information_schema` show to this user.
    pub async fn catalog(&mut self, with_columns: bool) -> Result<Catalog> {
        Ok(Catalog::new(self.listed(with_columns).await?.into_values(), with_columns))
    }
}
