//! Finds what the names of one statement stand for. `listing` says what its user may know of.
//!
//! A *scheduled table* is a materialized view. Each *run* of its query writes rows to a topic of its name, which has one
//! partition. `NAME` is the newest run, or all runs in the mode `append`, and `NAME_history` is all runs. `TABLE@..` asks for a
//! committed snapshot.
//!
//! Invariant: one name is one relation. If a producer's table gets the name of a view, a query of that name fails.

use super::held::HeldTable;
use super::{Engine, QueryRequest, Tables};
use crate::error::{Error, Result, code, fail};
use crate::lake::broker::Login;
use crate::lake::{Listing, Table};
use crate::plan::{Source, ViewSource};
use crate::syntax::change::Kind;
use crate::values::Ty;
use crate::views::{Definition, RUN_AT, StoredColumn, ViewsState};
use crate::{limits, names, syntax};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::catalog::TableProvider;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often a stored table is loaded until it has its newest run. The run's commit reaches the topic of the definitions and
/// that of the rows one after the other.
const LOADS_MAX: usize = 100;
const LOAD_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct SourceLoader<'a> {
    pub engine: &'a Arc<Engine>,
    pub request: &'a QueryRequest,
    /// This and the next are read once for the statement, at first need.
    views: Option<Result<Arc<ViewsState>>>,
    all_tables: Option<Listing>,
    /// The tables that the user may know of, each with whether it may read it.
    pub visible_tables: Option<BTreeMap<String, bool>>,
    pub tables: Tables,
    /// The views without a table that it reads, each with its creator.
    pub constant_views: BTreeMap<String, String>,
    pub warnings: Vec<Error>,
}

fn missing(key: &str) -> Error {
    Error::new(code::NO_TABLE, format!("relation \"{key}\" does not exist"))
}

/// The columns of a stored table, or of its history.
pub fn shown_columns(views: &ViewsState, key: &str, is_history: bool) -> Vec<StoredColumn> {
    let Some(table) = views.definitions.get(key) else { return Vec::new() };
    let run_at = || StoredColumn { name: RUN_AT.into(), stored_name: RUN_AT.into(), ty: Ty::Timestamptz };
    let all = table.all_stored_columns();

    match (&table.schedule, views.run(key)) {
        _ if is_history => [all, vec![run_at()]].concat(),
        (Some(schedule), _) if schedule.is_append && !schedule.is_table => {
            [table.stored_columns(), vec![run_at()]].concat()
        }
        // Until a replaced query has run, the table is as the old one has left it.
        (_, Some(run)) if !run.columns.is_empty() => run
            .columns
            .iter()
            .filter_map(|name| all.iter().find(|column| column.name == *name).cloned())
            .collect(),
        _ => table.stored_columns(),
    }
}

/// What whoever reads a scheduled table must know.
fn warning_about(views: &ViewsState, key: &str) -> Option<Error> {
    let why = match views.error(key) {
        Some(_) => "its last run has failed",
        None => views
            .upstream(key, |_| true)
            .iter()
            .find_map(|source| views.error(source))
            .map(|_| "it is built on one whose last run has failed")?,
    };
    Some(
        Error::warning(format!("the scheduled table {key} may be out of date, because {why}"))
            .with_hint("SELECT * FROM lipno_schedules shows why."),
    )
}

impl ViewSource {
    pub fn of(view: &Definition) -> Result<Source> {
        Ok(Source::View(Arc::new(ViewSource {
            query: syntax::parse_query(&view.sql)?,
            names: view.names.clone(),
            scope: view.scope.clone(),
        })))
    }
}

impl<'a> SourceLoader<'a> {
    pub fn new(engine: &'a Arc<Engine>, request: &'a QueryRequest) -> SourceLoader<'a> {
        SourceLoader {
            engine,
            request,
            views: None,
            all_tables: None,
            visible_tables: None,
            tables: Tables::new(),
            constant_views: BTreeMap::new(),
            warnings: Vec::new(),
        }
    }

    pub async fn views(&mut self) -> Result<Arc<ViewsState>> {
        let views = match self.views.take() {
            Some(known) => known,
            None => self
                .engine
                .views
                .read(&self.engine.lake.broker)
                .await
                .and_then(|state| self.request.draft.over(state)),
        };
        self.views.insert(views).clone()
    }

    /// Whether the catalog has changed since this statement has read it.
    pub async fn is_outdated(&self) -> bool {
        let Some(Ok(known)) = &self.views else { return false };
        self.engine
            .views
            .read(&self.engine.lake.broker)
            .await
            .is_ok_and(|newest| newest.changed_at != known.changed_at)
    }

    /// Also those that the user may not know of.
    async fn all_tables(&mut self) -> Result<&Listing> {
        let all = match self.all_tables.take() {
            Some(known) => known,
            None => self.engine.lake.list(&self.engine.views.login, false).await?,
        };
        Ok(self.all_tables.insert(all))
    }

    pub async fn load(&self, login: &Login, name: &str) -> Result<Table> {
        self.engine.lake.load(login, name, self.request.env.clock).await
    }

    /// Loads a table. A transaction with repeatable reads gets it as it first saw it (`pinned`), but it is loaded all the same,
    /// because that checks the right to read it.
    async fn table(&mut self, name: &str) -> Result<Arc<Table>> {
        let mut table = Arc::new(self.load(&self.request.login, name).await?);
        if let Some(pinned) = &self.request.pinned {
            table = pinned.lock().entry(name.into()).or_insert(table).clone();
        }
        self.tables.insert(name.into(), table.clone());
        Ok(table)
    }

    /// Loads the table of a stored table's topic, and waits until it has the newest run. `when` is empty or begins with `@`.
    async fn table_of_runs(&mut self, key: &str, when: &str, views: &ViewsState) -> Result<Table> {
        let topic = views.topic_of(key);
        let is_away = topic != key;
        // The rights are those of its name, wherever its rows are. Until a rename is committed, the old name counts too.
        for name in Vec::from_iter(self.request.draft.old_names().chain([key]).filter(|_| is_away)) {
            if self.access_by_name(name).await? != Some(true) {
                fail!(FORBIDDEN, "permission denied for table {name}");
            }
        }
        let login = if is_away { &self.engine.views.login } else { &self.request.login };

        let id = views.schedule(key).map(|schedule| &schedule.id);
        let end = views.run(key).map_or(0, |run| run.offsets.end);
        let mut name = tiering::layout::table_name(topic);
        for attempt in 0..LOADS_MAX {
            match self.load(login, &format!("{name}{when}")).await {
                Ok(mut table) if Some(&table.topic_id) == id => {
                    if !when.is_empty() || table.ends.get(&0).copied().unwrap_or(0) >= end {
                        table.topic = key.into();
                        table.is_away = is_away;
                        return Ok(table);
                    }
                    tokio::time::sleep(LOAD_PAUSE).await;
                }
                // The table has another name if its own was taken.
                _ if attempt == 0 => {
                    let listed = self
                        .all_tables()
                        .await?
                        .tables
                        .iter()
                        .find(|table| table.topic.as_deref() == Some(topic));
                    name = listed.map_or(name, |table| table.name.clone());
                }
                Ok(_) => fail!(NO_TABLE, "the topic of the table {key} was deleted: DROP removes the rest"),
                Err(error) => return Err(error),
            }
        }
        fail!(UNAVAILABLE, "the table of {key} lacks its newest run")
    }

    /// The rows of a stored table that are in its topic. `written` may ask for the history or for an earlier state.
    async fn runs(&mut self, written: &str, views: &ViewsState) -> Result<Source> {
        let key = views.base_key(written);
        let (name, when) = written.split_at(written.find('@').unwrap_or(written.len()));
        let is_history = name != key;
        let schedule = views.schedule(key).cloned().unwrap_or_default();
        let is_newest = !is_history && !schedule.is_append;

        // The user must have the right before it learns that the name is a scheduled table's.
        let mut table = Arc::new(self.table_of_runs(key, if is_newest { "" } else { when }, views).await?);
        if let Some(pinned) = self.request.pinned.as_ref().filter(|_| schedule.is_table) {
            let first_seen = pinned.lock().entry(written.into()).or_insert(table.clone()).clone();
            if first_seen.topic_id != table.topic_id {
                fail!(TRY_AGAIN, "the table {key} was replaced during the transaction");
            }
            table = first_seen;
        }
        self.tables.insert(written.into(), table.clone());
        if self.request.is_as_stored {
            return Ok(Source::Table(table));
        }
        if is_newest && !when.is_empty() {
            return Err(Error::unsupported("time travel in a scheduled table")
                .with_hint(format!("Its history has the column {RUN_AT}.")));
        }

        // `starts` has the first offset that retention has left.
        let offsets = views.run(key).map(|run| run.offsets.clone());
        let is_expired = |offsets: &std::ops::Range<i64>| {
            !offsets.is_empty() && table.starts.get(&0).is_some_and(|start| *start > offsets.start)
        };
        if schedule.is_table && offsets.is_none() {
            fail!(WRONG_STATE, "the rows of the table {key} were lost in a restore: create it anew");
        }
        if is_newest && offsets.as_ref().is_none_or(is_expired) || schedule.starts_empty && offsets.is_none()
        {
            let hint = if schedule.starts_empty {
                "REFRESH MATERIALIZED VIEW runs it."
            } else {
                "SELECT * FROM lipno_schedules shows why."
            };
            return Err(Error::new(code::WRONG_STATE, format!("the scheduled table {key} has no run"))
                .with_hint(hint));
        }

        self.warnings.extend(warning_about(views, key));
        Ok(Source::Runs(table, shown_columns(views, key, is_history), offsets.filter(|_| is_newest)))
    }

    /// A stored table, with the rows that only this session has.
    async fn stored(&mut self, written: &str, table: &Definition, views: &ViewsState) -> Result<Source> {
        let has_topic = table.schedule.as_ref().is_some_and(|schedule| !schedule.id.is_empty());
        let parts = self
            .request
            .draft
            .rows
            .get(&table.serial)
            .filter(|_| !written.contains('@'))
            .cloned()
            .unwrap_or_default();
        if has_topic && parts.is_empty() {
            return self.runs(written, views).await;
        }

        let committed = if has_topic { Some(Box::new(self.runs(written, views).await?)) } else { None };
        let schema =
            Schema::new(Vec::from_iter(table.columns().map(|(name, ty)| Field::new(name, ty.arrow(), true))));
        Ok(Source::Held {
            rows: HeldTable::of_rows(schema.into(), parts),
            types: table.columns().map(|(_, ty)| ty).collect(),
            committed,
        })
    }

    /// What SQL has made under this name. `None` also if the user may not know of it.
    async fn defined(&mut self, written: &str, views: &ViewsState) -> Result<Option<Source>> {
        let key = views.base_key(written);
        let Some(definition) = views.definitions.get(key) else { return Ok(None) };

        let source = if definition.kind() != Kind::View {
            match self.stored(written, definition, views).await {
                Err(error) if error.code == code::FORBIDDEN && self.access(key, views).await?.is_none() => {
                    return Ok(None);
                }
                source => source?,
            }
        } else {
            match self.access(key, views).await?.filter(|_| !written.contains('@')) {
                None => return Ok(None),
                Some(false) if definition.sources.is_empty() => {
                    fail!(FORBIDDEN, "permission denied for view {key}")
                }
                Some(_) => {}
            }
            if definition.sources.is_empty() {
                self.constant_views.insert(key.into(), definition.creator.principal.clone());
            }
            let view = definition.clone();
            self.engine.run_blocking(move || ViewSource::of(&view)).await?
        };

        // A table that is home has its name in the lake, too, so no other can get it.
        let may_clash = names::schema_of(key) == names::PUBLIC && views.holder(written) != Some(written);
        if may_clash && self.all_tables().await?.has_foreign(written, &views.own_topics()) {
            let message = format!("\"{written}\" is both a topic's table and a {}", definition.kind().word());
            let hint = format!(
                "ALTER TABLE {key} RENAME TO .. gives the latter another name. \"{written}@lake\" is the topic's table."
            );
            return Err(Error::new(code::AMBIGUOUS_TABLE, message).with_hint(hint));
        }
        Ok(Some(source))
    }

    /// What a key stands for.
    pub async fn source(&mut self, key: &str) -> Result<Source> {
        if self.tables.len() >= limits::RELATIONS_MAX {
            return Err(syntax::too_complex());
        }

        let views = self.views().await;
        match &views {
            Ok(views) if let Some(source) = self.defined(key, views).await? => return Ok(source),
            Err(error)
                if self.request.draft.is_pending()
                    || error.code == code::UNAVAILABLE && names::schema_of(key) != names::PUBLIC =>
            {
                return Err(error.clone());
            }
            _ => {}
        }

        // Tables can be read even if the views cannot.
        match (self.table(key).await, views) {
            // It may be a scheduled table, whose rows are those of all its runs.
            (Ok(table), Err(error)) if table.schema().column_with_name(RUN_AT).is_some() => {
                Err(Error::new(error.code, format!("{key} may be a scheduled table, and {error}")))
            }
            // The topic is still being filled, or has the rows of a table that has another name by now.
            (Ok(table), Ok(views)) if views.is_between_names(&table.topic, &table.topic_id) => {
                Err(missing(key))
            }
            // By its name in the lake, a table of another schema would show all its runs.
            (Ok(table), Ok(views)) if table.topic.contains('.') && views.holder(&table.topic).is_some() => {
                Err(missing(key))
            }
            (Ok(table), _) if table.ends.values().all(|end| *end == 0) && self.is_outdated().await => {
                fail!(TRY_AGAIN, "the catalog has changed during the query")
            }
            (Ok(table), _) => Ok(Source::Table(table)),
            (Err(error), Err(why)) if error.code == code::NO_TABLE => {
                Err(error.with_hint(format!("If it is a view: {why}.")))
            }
            (Err(error), _) => Err(error),
        }
    }
}
