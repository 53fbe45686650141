//! What all CREATE statements share, and those of views and schemas.

use super::{Changer, Existing, to_create};
use crate::engine::PreparedQuery;
use crate::error::{Error, Result, code, fail};
use crate::limits::{COLUMNS_MAX, TEMPORARY_MAX};
use crate::names;
use crate::plan::ResultColumn;
use crate::syntax::change::{Kind, NewRelation};
use crate::values::Ty;
use crate::views::machine::definition::SchemaDefinition;
use crate::views::machine::edit::Edit;
use crate::views::{Definition, HISTORY, RUN_AT, random_mark};
use std::collections::BTreeSet;

const KEY_BYTES_MAX: usize = 200;
const QUERY_BYTES_MAX: usize = 256 << 10;

/// Only such names are the same in SQL, in Kafka and in the lake.
pub(super) fn check_name(name: &str, key: &str, kind: Kind) -> Result<()> {
    let is_plain =
        name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    // Kafka's and Lipno's own topics begin with an underscore.
    let has_start = key.starts_with(|first: char| first.is_ascii_lowercase())
        && !name.is_empty()
        && !name.starts_with("pg_");
    let is_own = names::is_temporary(key) && kind != Kind::Schema && !name.contains(['.', '@']);

    if key.len() > KEY_BYTES_MAX
        || !(is_own || is_plain && has_start)
        || crate::system::table(None, key).is_some()
    {
        return Err(Error::new(code::BAD_NAME, format!("\"{name}\" cannot be a {}'s name", kind.word()))
            .with_hint("It begins with a letter, has only a-z, 0-9 and _, and does not begin with pg_."));
    }
    Ok(())
}

/// The columns under the names that the statement gives them, once they are checked.
pub(super) fn columns_of(
    new: &NewRelation,
    kind: Kind,
    mut columns: Vec<ResultColumn>,
) -> Result<Vec<ResultColumn>> {
    if new.columns.len() > columns.len() {
        fail!(SYNTAX, "there are {} columns, but {} names for them", columns.len(), new.columns.len());
    }
    if columns.len() > COLUMNS_MAX {
        fail!(TOO_LARGE, "a table has at most {COLUMNS_MAX} columns");
    }
    columns.iter_mut().zip(&new.columns).for_each(|(column, given)| column.name.clone_from(&given.name));

    // A scheduled table gets this column in any case.
    let mut seen = BTreeSet::from_iter((kind == Kind::Materialized).then_some(RUN_AT));
    for ResultColumn { name, ty } in &columns {
        if !seen.insert(name) {
            return Err(Error::new(
                code::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            )
            .with_hint("Give it another name with AS."));
        }
        if kind != Kind::View && matches!(ty.element().unwrap_or(*ty), Ty::Record | Ty::Reg(_) | Ty::Unknown)
        {
            return Err(Error::unsupported(format!("storing the column \"{name}\" of the type {ty}"))
                .with_hint("to_jsonb(..) can be stored."));
        }
    }
    Ok(columns)
}

pub(super) fn shape_of(columns: &[ResultColumn]) -> impl Iterator<Item = (&str, Ty)> {
    columns.iter().map(|column| (column.name.as_str(), column.ty))
}

/// What a CREATE finds under its name.
pub(super) enum Place {
    Free(String),
    Replaced(Box<Existing>),
    /// It is there, and the statement has IF NOT EXISTS.
    Taken,
}

impl Changer<'_> {
    /// Fails if there is no room for one more, before its query has run in vain.
    fn check_room(&self, key: &str) -> Result<()> {
        let temporary = self.state.definitions.keys().filter(|key| names::is_temporary(key));
        if names::is_temporary(key) && temporary.count() >= TEMPORARY_MAX {
            fail!(TOO_LARGE, "a session has at most {TEMPORARY_MAX} temporary tables and views");
        }

        let trial = Edit::Create { key: key.into(), definition: self.blank_definition()?.into() };
        self.user.edit(&mut (*self.state).clone(), &[&trial])
    }

    /// Fails unless a relation of this kind can get this key, also beside the producers' topics.
    pub(super) async fn check_free(&self, key: &str, kind: Kind) -> Result<()> {
        self.state.check_free(key, kind)?;
        if names::is_temporary(key) {
            return Ok(());
        }

        let engine = &self.session.engine;
        let is_stored = kind != Kind::View;
        if self.is_foreign_table(&if is_stored { key.replace('.', "_") } else { key.into() }).await? {
            fail!(TABLE_EXISTS, "relation \"{}\" already exists", key.replace('.', "_"));
        }
        if kind == Kind::Materialized && self.is_foreign_table(&format!("{key}{HISTORY}")).await? {
            fail!(TABLE_EXISTS, "relation \"{key}\" or its history already exists");
        }
        if is_stored
            && !self.state.own_topics().contains(key)
            && crate::views::topics::id_of(engine, key).await?.is_some()
        {
            fail!(TABLE_EXISTS, "the topic {key} already exists");
        }
        Ok(())
    }

    pub(super) async fn need_to_create(&mut self, key: &str, kind: Kind) -> Result<()> {
        for operation in to_create(kind) {
            self.need(key, operation, &[]).await?;
        }
        Ok(())
    }

    /// Checks the name and the rights of a new relation.
    pub(super) async fn place_for(&mut self, new: &NewRelation) -> Result<Place> {
        let kind = self.change.kind;
        let key = self.new_key(&new.name);
        check_name(&new.name.name, &key, kind)?;
        self.need_to_create(&key, kind).await?;

        let definition = self.state.definitions.get(&key).cloned();
        match definition {
            Some(definition) if new.replaces => {
                self.need_to_own(&key, &definition).await?;
                let old = Existing { key, definition };
                self.check_kind(&old).map(|()| Place::Replaced(old.into()))
            }
            _ if new.if_not_exists && (definition.is_some() || self.is_foreign_table(&key).await?) => {
                Ok(Place::Taken)
            }
            _ => {
                self.check_free(&key, kind).await?;
                self.check_room(&key).map(|()| Place::Free(key))
            }
        }
    }

    pub(super) fn blank_definition(&self) -> Result<Definition> {
        Ok(Definition { creator: self.user.who.clone(), serial: random_mark()?, ..Definition::default() })
    }

    /// Plans the statement's query, and gives it to `view`, which then is this user's.
    pub(super) async fn give_query(
        &self,
        view: &mut Definition,
        key: &str,
        new: &NewRelation,
    ) -> Result<PreparedQuery> {
        let query = new.query.as_ref().ok_or_else(|| Error::internal("a view has no query"))?;
        if new.sql.len() > QUERY_BYTES_MAX {
            fail!(TOO_LARGE, "a view has at most {} KiB", QUERY_BYTES_MAX >> 10);
        }

        let prepared = self.session.prepare(&self.session.request(query, Vec::new())).await?;
        if prepared
            .planned
            .keys
            .iter()
            .any(|source| self.state.base_key(source) == key && !source.contains('@'))
        {
            fail!(UNSUPPORTED, "the view {key} would read itself");
        }
        if !names::is_temporary(key) && prepared.planned.keys.iter().any(|source| names::is_temporary(source))
        {
            fail!(UNSUPPORTED, "only a temporary view can read a temporary table");
        }

        view.reshape(shape_of(&columns_of(new, self.change.kind, prepared.planned.columns.clone())?));
        view.sql.clone_from(&new.sql);
        view.names = new.columns.iter().map(|column| column.name.clone()).collect();
        view.scope.clone_from(&prepared.planned.scope);
        view.sources = view.scope.relations.keys().cloned().collect();
        view.creator.clone_from(&self.user.who);
        Ok(prepared)
    }

    pub(super) async fn create_view(&mut self, new: &NewRelation) -> Result<()> {
        let mut view = self.blank_definition()?;
        let key = match self.place_for(new).await? {
            Place::Taken => return Ok(()),
            Place::Free(key) => key,
            Place::Replaced(old) => {
                self.edit(Edit::Drop(old.found()))?;
                // Two sessions of one user may replace it at once, and then the last one wins.
                if old.definition.is_created_by(&self.user.who.principal) {
                    view.serial = old.definition.serial;
                }
                view.comments = old.definition.comments;
                old.key
            }
        };

        self.give_query(&mut view, &key, new).await?;
        self.edit(Edit::Create { key, definition: view.into() })
    }

    pub(super) async fn create_schema(&mut self, name: &str, if_not_exists: bool) -> Result<()> {
        let is_built_in = crate::system::SCHEMAS.iter().any(|(_, known)| *known == name);
        let key = names::key(name, "");
        if !is_built_in {
            check_name(name, &key, Kind::Schema)?;
            self.need(&key, "Create", &[]).await?;
        }

        match is_built_in || self.state.has_schema(name) {
            true if if_not_exists => Ok(()),
            true => fail!(SCHEMA_EXISTS, "schema \"{name}\" already exists"),
            false => self.edit(Edit::Schema {
                found: None,
                name: name.into(),
                definition: Some(SchemaDefinition { creator: self.user.who.clone(), comment: None }),
            }),
        }
    }
}
