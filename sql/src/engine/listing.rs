//! What a statement's user may know of, as `pg_catalog` and `information_schema` show it.
//!
//! A user's *access* to a relation is `None` if it may not know of it, and else whether it may read it.
//!
//! Invariant: a view exists for a user only if the user has made it, or may know of all that it reads. One that reads no table
//! holds data of its own, and so has the ACLs of its name.

use super::sources::{SourceLoader, shown_columns};
use crate::error::{Error, Result};
use crate::lake::{self, Listing};
use crate::names;
use crate::plan::{self, PlanContext, PlannedQuery, Source, ViewSource};
use crate::syntax::change::Kind;
use crate::system::{Attribute, Catalog, CatalogRelation, CatalogSchema, row};
use crate::values::interval::Interval;
use crate::values::{Ty, Value};
use crate::views::{Definition, HISTORY, Rights, ViewsState};
use datafusion::arrow::datatypes::Schema;
use datafusion::datasource::empty::EmptyTable;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most tables without a commit that are loaded before columns are listed, so that a first record is
/// enough to see their columns.
const NEW_MAX: usize = 16;
const NEW_WAIT: Duration = Duration::from_secs(2);

type Relations = BTreeMap<String, CatalogRelation>;

/// The comment of a table whose name is not its topic's.
fn topic_comment(topic: &str) -> String {
    format!("The topic {topic}")
}

/// By the names of the tables, and by those of their topics if these are keys in a schema.
fn read_rights(listing: &Listing) -> BTreeMap<String, bool> {
    let by_name = listing.tables.iter().map(|table| (table.name.clone(), table.may_read));
    let by_topic = listing
        .tables
        .iter()
        .filter_map(|table| Some((table.topic.clone().filter(|topic| topic.contains('.'))?, table.may_read)));
    by_name.chain(by_topic).collect()
}

fn attribute(of: &Definition, name: &str, ty: Ty) -> Attribute {
    let is_required =
        of.schedule.iter().flat_map(|schedule| &schedule.required).any(|required| required == name);
    Attribute { name: name.into(), ty, is_required, comment: of.comments.get(name).cloned() }
}

/// Gives a scheduled table its comment, and its row of `lipno_schedules`.
fn add_status(listed: &mut CatalogRelation, views: &ViewsState, sees_errors: bool) -> Result<()> {
    let schedule = views.schedule(&listed.key).cloned().unwrap_or_default();
    let run = views.run(&listed.key).filter(|_| listed.may_read);
    let interval = |ms: Option<i64>| ms.map(|ms| Interval::of_micros(i128::from(ms) * 1_000)).transpose();
    let every = interval(schedule.every_ms)?;
    let when = every.map_or("at REFRESH".into(), |every| format!("every {every}"));

    let hidden = "its last run has failed, and the reason needs Read on all that it reads";
    let error: Value = views.error(&listed.key).map(|error| if sees_errors { error } else { hidden }).into();
    let mode = if schedule.is_append { "append" } else { "replace" };

    listed.schedule = row![
        mode,
        every,
        run.map(|run| run.at_ms * 1_000),
        run.map(|run| run.offsets.end - run.offsets.start),
        error
    ];
    listed.is_empty = views.run(&listed.key).is_none();
    listed.comment.get_or_insert(format!("A scheduled table, which runs {when}"));
    Ok(())
}

/// Plans a view as it is now, with tables that have only their columns. `None` if that fails, as a query of it would.
fn plan_view(
    view: &Definition,
    context: &mut PlanContext,
    views: &ViewsState,
    listing: &Listing,
) -> Option<PlannedQuery> {
    const ITSELF: &str = "#view";
    let query = crate::syntax::parse_query(&format!("TABLE \"{ITSELF}\"")).ok()?;
    context.sources.insert(ITSELF.into(), ViewSource::of(view));

    loop {
        let written = match plan::plan(&query, context).ok()? {
            Ok(planned) => return Some(planned),
            Err(plan::MissingInput::Source(written)) => written,
            Err(_) => return None,
        };

        let key = views.base_key(&written);
        let source = match views.definitions.get(key) {
            Some(view) if view.kind() == Kind::View => ViewSource::of(view).ok()?,
            Some(_) => {
                let is_history = written.split('@').next() != Some(key);
                Source::Runs(
                    Arc::new(EmptyTable::new(Schema::empty().into())),
                    shown_columns(views, key, is_history),
                    None,
                )
            }
            None => Source::Table(
                listing.stand_in(listing.tables.iter().find(|table| table.name == key && table.may_read)?)?,
            ),
        };
        context.sources.insert(written, Ok(source));
    }
}

/// What planning a view has shown.
struct ViewNow {
    columns: Vec<plan::ResultColumn>,
    has_unused_cte: bool,
}

impl SourceLoader<'_> {
    /// By the ACLs of a topic with this name, which need not exist.
    pub async fn access_by_name(&self, key: &str) -> Result<Option<bool>> {
        let broker = &self.engine.lake.broker;
        if !broker.has_logins().await? {
            return Ok(Some(true));
        }

        let rights = Rights::of(broker, &self.request.login, None, key).await?;
        Ok((!rights.operations.is_empty()).then(|| rights.has("Read")))
    }

    /// The access to what holds rows itself.
    async fn own_access(&mut self, key: &str, views: &ViewsState) -> Result<Option<bool>> {
        match views.definitions.get(key) {
            _ if names::is_temporary(key) => return Ok(Some(true)),
            Some(view)
                if view.kind() == Kind::View
                    && (!view.sources.is_empty() || view.is_created_by(&self.request.login.principal())) =>
            {
                return Ok(Some(true));
            }
            Some(_)
                if views.is_away(key)
                    || views.schedule(key).is_none_or(|schedule| schedule.id.is_empty()) =>
            {
                return self.access_by_name(key).await;
            }
            _ => {}
        }

        let visible = match self.visible_tables.take() {
            Some(known) => known,
            None => read_rights(&self.engine.lake.list(&self.request.login, false).await?),
        };
        Ok(self.visible_tables.insert(visible).get(key).copied())
    }

    /// The access to all that a definition's query reads. A stored table has the rights of its own topic.
    async fn source_access(&mut self, key: &str, views: &ViewsState) -> Result<Option<bool>> {
        let mut access = Some(true);
        if self.engine.lake.broker.has_logins().await? {
            for source in views.upstream(key, |source| source.kind() == Kind::View) {
                access = access.min(self.own_access(source, views).await?);
            }
        }
        Ok(access)
    }

    /// The access to what SQL has made.
    pub async fn access(&mut self, key: &str, views: &ViewsState) -> Result<Option<bool>> {
        let Some(definition) = views.definitions.get(key) else { return Ok(None) };
        let is_creator = definition.is_created_by(&self.request.login.principal());

        Ok(match definition.kind() {
            _ if !self.engine.lake.broker.has_logins().await? => Some(true),
            Kind::View if is_creator => Some(true),
            Kind::View => self.own_access(key, views).await?.min(self.source_access(key, views).await?),
            // It is listed even if its topic was deleted, because somebody must see why it fails.
            _ => self.own_access(key, views).await?.or(is_creator.then_some(false)),
        })
    }

    /// Adds a hint at the table that was probably meant.
    pub async fn with_near_name(&mut self, error: Error) -> Error {
        let Some(key) = error.missing_key.clone() else { return error };
        let relations = self.listed(false).await.unwrap_or_default();
        let key = key.split('@').next().unwrap_or_default();

        if let Some(table) = relations.values().find(|table| table.comment == Some(topic_comment(key))) {
            return error.with_hint(format!("The table of that topic is \"{}\".", table.key));
        }
        match relations.keys().find(|other| *other != key && names::name_of(other) == names::name_of(key)) {
            Some(other) => error.with_hint(format!("It is in the schema {}.", names::schema_of(other))),
            None => error.suggest(key, relations.keys().map(String::as_str).filter(|other| *other != key)),
        }
    }

    /// The broker's list of tables. New ones are loaded first, because that gives them their columns.
    async fn listing(&self, with_columns: bool, views: &ViewsState) -> Result<Listing> {
        let login = &self.request.login;
        let listing = self.engine.lake.list(login, with_columns).await?;
        let own_topics = views.own_topics();
        let new_tables =
            Vec::from_iter(listing.tables.iter().filter(|table| {
                with_columns && table.is_new && table.may_read && table.is_foreign(&own_topics)
            }));
        if new_tables.is_empty() || new_tables.len() > NEW_MAX {
            return Ok(listing);
        }

        // A table that cannot be loaded is listed as it is.
        let loads = futures::future::join_all(new_tables.iter().map(|table| self.load(login, &table.name)));
        drop(tokio::time::timeout(NEW_WAIT, loads).await);
        self.engine.lake.list(login, true).await
    }

    /// Plans the queries of these definitions.
    async fn views_now(
        &self,
        keys: Vec<String>,
        views: Arc<ViewsState>,
        listing: Listing,
    ) -> Result<BTreeMap<String, ViewNow>> {
        let mut context = self.engine.context(self.request.env.clone(), Vec::new());
        let now_of = move |key: String| {
            let PlannedQuery { columns, has_unused_cte, .. } =
                plan_view(views.definitions.get(&key)?, &mut context, &views, &listing)?;
            Some((key, ViewNow { columns, has_unused_cte }))
        };
        self.engine.run_blocking(move || Ok(keys.into_iter().filter_map(now_of).collect())).await
    }

    /// Adds what SQL has made under a key, with the columns that its definition has.
    async fn add_defined(
        &mut self,
        relations: &mut Relations,
        key: &str,
        definition: &Definition,
        views: &ViewsState,
    ) -> Result<()> {
        let Some(may_read) = self.access(key, views).await? else { return Ok(()) };
        let kind = definition.kind();
        let stored_attributes = |is_history| {
            let columns = shown_columns(views, key, is_history);
            Vec::from_iter(
                columns
                    .iter()
                    .filter(|_| may_read)
                    .map(|column| attribute(definition, &column.name, column.ty)),
            )
        };

        // An error may quote rows, so not even the creator sees it without the right to read them.
        let reads_sources = self.source_access(key, views).await? == Some(true);
        let sees_text = definition.is_created_by(&self.request.login.principal())
            || (reads_sources && (may_read || !definition.sources.is_empty()));
        let mut listed = CatalogRelation {
            key: key.into(),
            is_view: kind == Kind::View,
            may_read,
            columns: stored_attributes(false),
            comment: definition.comments.get("").cloned(),
            definition: (sees_text && kind != Kind::Table).then(|| definition.sql.clone()),
            ..CatalogRelation::default()
        };

        match &definition.schedule {
            None => listed.columns.extend(
                definition.columns().filter(|_| may_read).map(|(name, ty)| attribute(definition, name, ty)),
            ),
            Some(schedule) if schedule.is_table => {}
            Some(schedule) => {
                add_status(&mut listed, views, reads_sources)?;
                if !schedule.is_append {
                    let key = format!("{key}{HISTORY}");
                    relations.insert(
                        key.clone(),
                        CatalogRelation {
                            key,
                            may_read,
                            columns: stored_attributes(true),
                            ..CatalogRelation::default()
                        },
                    );
                }
            }
        }
        relations.insert(key.into(), listed);
        Ok(())
    }

    /// All tables and views that the user may know of, by key.
    async fn listed(&mut self, with_columns: bool) -> Result<Relations> {
        let views = self.views_or_none().await?;
        // A CTE that is not used can name a table that the user may not know of. Only planning shows whether there is one.
        let is_guarded = self.engine.lake.broker.has_logins().await? && !self.request.env.is_super_user;
        let login = &self.request.login;
        let may_tell_more = |view: &Definition| {
            is_guarded
                && !view.is_created_by(&login.principal())
                && view.sql.to_ascii_lowercase().contains("with")
        };

        let listing =
            self.listing(with_columns || views.definitions.values().any(may_tell_more), &views).await?;
        self.visible_tables = Some(read_rights(&listing));
        let own_topics = views.own_topics();
        let mut relations = Relations::new();
        for table in listing.tables.iter().filter(|table| table.is_foreign(&own_topics)) {
            let columns =
                lake::attributes(listing.fields_of(table).filter(|_| with_columns && table.may_read));
            let comment = table.topic.as_deref().filter(|topic| *topic != table.name).map(topic_comment);
            let listed = CatalogRelation {
                key: table.name.clone(),
                may_read: table.may_read,
                columns,
                comment,
                ..CatalogRelation::default()
            };
            relations.insert(table.name.clone(), listed);
        }

        let mut to_plan = Vec::new();
        for (key, definition) in &views.definitions {
            self.add_defined(&mut relations, key, definition, &views).await?;
            let has_text = relations.get(key).is_some_and(|listed| listed.definition.is_some());
            if has_text && (may_tell_more(definition) || with_columns && definition.kind() == Kind::View) {
                to_plan.push(key.clone());
            }
        }

        let planned = self.views_now(to_plan, views.clone(), listing).await?;
        for (key, definition) in &views.definitions {
            let Some(listed) = relations.get_mut(key) else { continue };
            let now = planned.get(key);
            listed
                .definition
                .take_if(|_| may_tell_more(definition) && now.is_none_or(|now| now.has_unused_cte));
            if let Some(now) = now.filter(|_| listed.is_view) {
                listed.columns =
                    now.columns.iter().map(|column| attribute(definition, &column.name, column.ty)).collect();
            }
        }
        Ok(relations)
    }

    /// A process without a login for the definitions serves only tables. Any other failure must not pass for an empty list,
    /// on which a tool would act.
    async fn views_or_none(&mut self) -> Result<Arc<ViewsState>> {
        match self.views().await {
            Err(error) if self.request.draft.is_pending() => Err(error),
            Err(error) if error.code != crate::error::code::FORBIDDEN => {
                self.warnings
                    .push(Error::warning(format!("only the tables of topics are listed, because {error}")));
                Ok(Arc::default())
            }
            views => Ok(views.unwrap_or_default()),
        }
    }

    /// What `pg_catalog` and `information_schema` show to this user.
    pub async fn catalog(&mut self, with_columns: bool) -> Result<Catalog> {
        let relations = self.listed(with_columns).await?;
        let has_member = |schema: &str| relations.keys().any(|key| names::schema_of(key) == schema);

        let mut schemas = Vec::from_iter(
            has_member(names::TEMPORARY)
                .then(|| CatalogSchema { name: names::TEMPORARY.into(), comment: None }),
        );
        for (name, schema) in &self.views().await.unwrap_or_default().schemas {
            if has_member(name) || self.access_by_name(&names::key(name, "")).await?.is_some() {
                schemas.push(CatalogSchema { name: name.clone(), comment: schema.comment.clone() });
            }
        }
        Ok(Catalog::new(relations.into_values(), schemas, self.request.scope.clone(), with_columns))
    }
}
