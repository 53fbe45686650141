//! Carries out the statements that change something: finds their names, checks their rights, and makes edits of them.
//!
//! Renames, and all statements on plain tables, wait in the session's draft until its transaction commits. The others take effect
//! at once, unless they concern something that is waiting.
//!
//! Invariant: a refusal does not tell whether a name exists, unless the user could create it.

mod create;
mod existing;
mod scheduled;
mod tables;

use super::machine::edit::{Edit, Found};
use super::rights::Need;
use super::{Definition, Draft, Rights, ViewsState, commit};
use crate::engine::QueryRequest;
use crate::error::{Error, Result, code, fail};
use crate::limits::PENDING_EDITS_MAX;
use crate::names;
use crate::plan::TypedExpr;
use crate::session::Session;
use crate::syntax::change::{Action, Change, Kind, WrittenName};
use std::sync::Arc;

/// One statement on its way.
struct Changer<'a> {
    session: &'a mut Session,
    change: &'a Change,
    parameters: Vec<TypedExpr>,
    /// The catalog as the session sees it, with this statement's edits so far.
    state: Arc<ViewsState>,
    user: Rights,
    /// What this statement adds to the session's draft.
    own: Draft,
}

/// A relation that a statement has named.
struct Existing {
    key: String,
    definition: Definition,
}

impl Existing {
    fn found(&self) -> Found {
        Found { key: self.key.clone(), serial: self.definition.serial.clone() }
    }
}

/// The rights that creating takes.
fn to_create(kind: Kind) -> &'static [&'static str] {
    if matches!(kind, Kind::Table | Kind::Materialized) { &["Create", "Write"] } else { &["Create"] }
}

impl<'a> Changer<'a> {
    async fn new(
        session: &'a mut Session,
        change: &'a Change,
        parameters: Vec<TypedExpr>,
    ) -> Result<Changer<'a>> {
        let broker = &session.engine.lake.broker;
        let user = Rights::of_login(broker, &session.login).await?;
        let state = session.draft.over(session.engine.views.read(broker).await?)?;
        Ok(Changer { session, change, parameters, state, user, own: Draft::default() })
    }

    fn need_of(&self, key: &str, operation: &'static str, instead: &'static [&'static str]) -> Need {
        Need { key: key.into(), operation, instead, statement: self.change.tag.clone() }
    }

    /// Checks a right, and notes it for the commit. Temporary tables need none.
    async fn need(
        &mut self,
        key: &str,
        operation: &'static str,
        instead: &'static [&'static str],
    ) -> Result<()> {
        if !names::is_temporary(key) {
            let need = self.need_of(key, operation, instead);
            need.check(&self.session.engine.lake.broker, &self.session.login).await?;
            self.own.needs.insert(need);
        }
        Ok(())
    }

    /// The right to drop, which replacing, renaming and altering take too.
    async fn need_to_own(&mut self, key: &str, definition: &Definition) -> Result<()> {
        let instead = if definition.is_created_by(&self.user.who.principal) {
            to_create(definition.kind())
        } else {
            &[]
        };
        self.need(key, "Delete", instead).await
    }

    fn edit(&mut self, edit: Edit) -> Result<()> {
        Arc::make_mut(&mut self.state).edit(&edit, crate::clock::now_ms())?;
        self.own.edits.push(edit);
        Ok(())
    }

    /// Whether a producer's topic has a table of this name. Those that the user cannot see have taken their names too.
    async fn is_foreign_table(&self, name: &str) -> Result<bool> {
        let engine = &self.session.engine;
        Ok(engine.lake.list(&engine.views.login, false).await?.has_foreign(name, &self.state.own_topics()))
    }

    /// What a name stands for, once the user has the `operation` on it. Delete stands for the right to drop.
    async fn find(&mut self, written: &WrittenName, operation: &'static str) -> Result<Option<Existing>> {
        let scope = self.session.scope();
        let mut keys = scope.keys(written.schema.as_deref(), &written.name);
        // A query falls back on `public`. A script that rebuilds its own schema must not drop what is there.
        if written.schema.is_none() && scope.search_path.iter().any(|schema| self.state.has_schema(schema)) {
            keys.pop();
        }

        for key in keys.iter().filter(|_| !written.name.contains('.')) {
            if let Some(definition) = self.state.definitions.get(key).cloned() {
                // Further along the search path, a refusal would tell that it exists.
                let broker = &self.session.engine.lake.broker;
                let is_further = *key != self.new_key(written) && !names::is_temporary(key);
                if is_further
                    && Rights::of(broker, &self.session.login, None, key).await?.operations.is_empty()
                {
                    continue;
                }

                match operation {
                    "Delete" => self.need_to_own(key, &definition).await?,
                    _ => self.need(key, operation, &[]).await?,
                }
                return Ok(Some(Existing { key: key.clone(), definition }));
            }

            // A table that the user may know of ends the search, as it does for a query.
            if names::schema_of(key) == names::PUBLIC && self.change.kind == Kind::Table {
                let visible = self.session.engine.lake.list(&self.session.login, false).await?;
                if visible.has_foreign(key, &self.state.own_topics()) {
                    let message =
                        format!("cannot execute {}, because the table {key} is read-only", self.change.tag);
                    return Err(Error::new(code::READ_ONLY, message)
                        .with_hint("Only Kafka clients change the topics that they have made."));
                }
            }
        }

        let key = self.new_key(written);
        if !names::is_temporary(&key) {
            self.need_of(&key, operation, &["Create"])
                .check(&self.session.engine.lake.broker, &self.session.login)
                .await?;
        }
        Ok(None)
    }

    fn missing(&self, written: &WrittenName) -> Error {
        Error::new(code::NO_TABLE, format!("{} \"{}\" does not exist", self.change.kind.word(), written.name))
    }

    fn check_kind(&self, Existing { key, definition }: &Existing) -> Result<()> {
        if definition.kind() != self.change.kind {
            fail!(WRONG_KIND, "\"{key}\" is not a {}", self.change.kind.word());
        }
        Ok(())
    }

    /// As `find`, but it must exist and be of the statement's kind.
    async fn existing(&mut self, written: &WrittenName, operation: &'static str) -> Result<Existing> {
        let found = self.find(written, operation).await?.ok_or_else(|| self.missing(written))?;
        self.check_kind(&found).map(|()| found)
    }

    /// Without a schema, a new relation goes to the first of the search path that exists.
    fn new_key(&self, written: &WrittenName) -> String {
        let first = self.session.scope().search_path.into_iter().find(|schema| self.state.has_schema(schema));
        names::key(written.schema.as_deref().or(first.as_deref()).unwrap_or(names::PUBLIC), &written.name)
    }

    /// Returns the statement's tag, if that has a number of rows.
    async fn act(&mut self) -> Result<Option<String>> {
        let change = self.change;
        match (&change.action, change.kind) {
            (Action::Create(new), Kind::Table) => return self.create_table(new).await,
            (Action::Insert(insert), _) => return self.insert(insert).await.map(Some),
            (Action::Create(new), Kind::Materialized) => self.create_scheduled(new).await?,
            (Action::Create(new), _) => self.create_view(new).await?,
            (Action::CreateSchema { name, if_not_exists }, _) => {
                self.create_schema(name, *if_not_exists).await?
            }
            (Action::Truncate(names), _) => self.truncate(names).await?,
            (Action::Refresh(name), _) => self.refresh(name).await?,
            (Action::Alter { name, if_exists, alteration }, _) => {
                self.alter(name, *if_exists, alteration).await?
            }
            (Action::Comment { name, text, .. }, Kind::Schema) => {
                self.comment_on_schema(&name.name, text.clone()).await?
            }
            (Action::Comment { name, column, text }, _) => {
                self.comment(name, column.clone(), text.clone()).await?
            }
            (Action::Drop { names, if_exists, cascades }, Kind::Schema) => {
                self.drop_schemas(names, *if_exists, *cascades).await?
            }
            (Action::Drop { names, if_exists, cascades }, _) => {
                self.drop(names, *if_exists, *cascades).await?
            }
        }
        Ok(None)
    }

    fn must_wait(&self) -> bool {
        let draft = &self.session.draft;
        let follows_draft = |edit: &Edit| {
            edit.keys().iter().any(|key| draft.has_changed(key))
                || matches!(edit, Edit::Create { definition, .. } if definition.sources.iter().any(|key| draft.has_changed(key)))
        };

        match (&self.change.action, self.change.kind) {
            (Action::Alter { .. } | Action::Comment { .. }, _)
            | (_, Kind::Table)
            | (Action::Drop { .. }, Kind::Schema) => true,
            _ => self.own.edits.iter().any(follows_draft),
        }
    }

    /// Commits the statement's edits, or leaves them for the transaction's end.
    async fn finish(self) -> Result<()> {
        if self.own.edits.is_empty() && self.own.rows.is_empty() {
            return Ok(());
        }
        if !self.must_wait() {
            return commit(self.session, &self.own).await.map(drop);
        }

        let draft = Arc::make_mut(&mut self.session.draft);
        if draft.edits.len() > PENDING_EDITS_MAX {
            fail!(TOO_LARGE, "a transaction has at most {PENDING_EDITS_MAX} changes");
        }
        for edit in &self.own.edits {
            if let Edit::Drop(dropped) = edit {
                draft.rows.remove(&dropped.serial);
            }
        }
        for (serial, parts) in self.own.rows {
            draft.rows.entry(serial).or_default().extend(parts);
        }
        draft.edits.extend(self.own.edits);
        draft.needs.extend(self.own.needs);
        crate::memory::check_throttled()
    }
}

/// Returns the command's tag.
pub async fn change(session: &mut Session, change: &Change, parameters: Vec<TypedExpr>) -> Result<String> {
    let mut changer = Changer::new(session, change, parameters).await?;
    let tag = changer.act().await?;
    changer.finish().await?;
    Ok(tag.unwrap_or_else(|| change.tag.clone()))
}

/// The query of a statement that can have parameters, from which they get their types.
pub async fn request_of(
    session: &mut Session,
    change: &Change,
    parameters: Vec<TypedExpr>,
) -> Result<Option<QueryRequest>> {
    match &change.action {
        _ if parameters.is_empty() => Ok(None),
        Action::Create(new) => Ok(new.query.as_ref().map(|query| session.request(query, parameters))),
        Action::Insert(insert) => {
            let mut changer = Changer::new(session, change, parameters).await?;
            let table = changer.existing(&insert.table, "Write").await?;
            changer.insert_request(insert, &table.definition).map(Some)
        }
        _ => Ok(None),
    }
}
