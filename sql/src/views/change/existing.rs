//! ALTER, COMMENT and DROP.
//!
//! A view names what it reads. So after a rename it reads whatever has the old name then, and it depends on that.

use super::create::check_name;
use super::{Changer, Existing};
use crate::error::{Error, Result, code, fail};
use crate::names;
use crate::syntax::change::{Alteration, Kind, WrittenName};
use crate::views::machine::definition::SchemaDefinition;
use crate::views::machine::edit::Edit;
use std::collections::BTreeSet;

const COMMENT_BYTES_MAX: usize = 64 << 10;

fn check_comment(text: Option<&String>) -> Result<()> {
    if text.is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
        fail!(TOO_LARGE, "a comment has at most {} KiB", COMMENT_BYTES_MAX >> 10);
    }
    Ok(())
}

fn no_schema(name: &str) -> Error {
    Error::new(code::NO_SCHEMA, format!("schema \"{name}\" does not exist"))
}

impl Changer<'_> {
    pub(super) async fn alter(
        &mut self,
        written: &WrittenName,
        if_exists: bool,
        alteration: &Alteration,
    ) -> Result<()> {
        let Some(old) = self.find(written, "Delete").await? else {
            return if if_exists { Ok(()) } else { Err(self.missing(written)) };
        };
        // As in PostgreSQL, ALTER TABLE renames any relation.
        if self.change.kind != Kind::Table {
            self.check_kind(&old)?;
        }

        match alteration {
            Alteration::Name(name) => self.rename(&old, names::schema_of(&old.key), name).await,
            Alteration::Schema(schema) => self.rename(&old, schema, names::name_of(&old.key)).await,
            Alteration::Options(options) => self.set_options(old, options).await,
        }
    }

    async fn rename(&mut self, old: &Existing, schema: &str, name: &str) -> Result<()> {
        let kind = old.definition.kind();
        let to = names::key(schema, name);
        check_name(name, &to, kind)?;
        if names::is_temporary(&to) != names::is_temporary(&old.key) {
            fail!(UNSUPPORTED, "cannot move objects into or out of temporary schemas");
        }

        // The rows come under the ACLs of the new name, so the user must have had them under the old one.
        self.need(&old.key, "Read", &[]).await?;
        self.need(&to, "Create", &[]).await?;
        if kind != Kind::View {
            self.need(&to, "Write", &["Create"]).await?;
        }
        self.check_free(&to, kind).await?;

        if kind == Kind::Materialized && !old.definition.is_created_by(&self.user.who.principal) {
            self.session.warn(Error::warning(format!("its runs fail unless its creator has Write on {to}")));
        }
        self.warn_of_appending_readers(&old.key);
        self.warn_of_unknown_keep(&old.definition);
        self.edit(Edit::Rename { from: old.found(), to })
    }

    /// A table that is built anew, as by dbt, mostly has the old rows again.
    pub(super) fn warn_of_appending_readers(&self, key: &str) {
        let Some(table) = self.state.schedule(key) else { return };
        let has_read = |reader: &&str| {
            let position = self.state.run(reader).and_then(|run| run.position.as_ref());
            position.is_some_and(|position| {
                position.topic_id == table.id || table.bookmarks.contains_key(&position.topic_id)
            })
        };

        if self.state.dependents(&[key.into()].into()).iter().any(has_read) {
            self.session.warn(Error::warning(format!("a materialized view in the mode append reads {key}, and will add all rows of the next table of that name")));
        }
    }

    pub(super) async fn comment(
        &mut self,
        written: &WrittenName,
        column: Option<String>,
        text: Option<String>,
    ) -> Result<()> {
        check_comment(text.as_ref())?;
        let on = self.find(written, "Delete").await?.ok_or_else(|| self.missing(written))?;

        match &column {
            None => self.check_kind(&on)?,
            Some(column) if on.definition.columns().any(|(name, _)| name == column) => {}
            Some(column) => fail!(NO_COLUMN, "column \"{column}\" of relation \"{}\" does not exist", on.key),
        }
        self.edit(Edit::Comment { on: on.found(), column: column.unwrap_or_default(), text })
    }

    /// The schema, once the user has the right to drop it.
    async fn own_schema(&mut self, name: &str) -> Result<Option<SchemaDefinition>> {
        if crate::system::SCHEMAS.iter().any(|(_, known)| *known == name) {
            fail!(FORBIDDEN, "the schema {name} cannot be changed");
        }

        let schema = self.state.schemas.get(name).cloned();
        let is_others =
            schema.as_ref().is_some_and(|schema| schema.creator.principal != self.user.who.principal);
        self.need(&names::key(name, ""), "Delete", if is_others { &[] } else { &["Create"] }).await?;
        Ok(schema)
    }

    pub(super) async fn comment_on_schema(&mut self, name: &str, comment: Option<String>) -> Result<()> {
        check_comment(comment.as_ref())?;
        let schema = self.own_schema(name).await?.ok_or_else(|| no_schema(name))?;
        self.edit(Edit::Schema {
            name: name.into(),
            found: Some(schema.clone()),
            definition: Some(SchemaDefinition { comment, ..schema }),
        })
    }

    pub(super) async fn drop_schemas(
        &mut self,
        written: &[WrittenName],
        if_exists: bool,
        cascades: bool,
    ) -> Result<()> {
        for WrittenName { name, .. } in written {
            let found = self.own_schema(name).await?;
            match found {
                None if if_exists => continue,
                None => return Err(no_schema(name)),
                Some(_) => {}
            }

            let members = self
                .state
                .definitions
                .keys()
                .filter(|key| cascades && names::schema_of(key) == name)
                .cloned()
                .collect();
            self.drop_all(members, true).await?;
            self.edit(Edit::Schema { name: name.clone(), found, definition: None })?;
        }
        Ok(())
    }

    pub(super) async fn drop(
        &mut self,
        written: &[WrittenName],
        if_exists: bool,
        cascades: bool,
    ) -> Result<()> {
        let mut keys = BTreeSet::new();
        for name in written {
            match self.find(name, "Delete").await? {
                Some(found) => self.check_kind(&found).map(|()| keys.insert(found.key))?,
                None if if_exists => continue,
                None => return Err(self.missing(name)),
            };
        }
        self.drop_all(keys, cascades).await
    }

    /// Drops these, and if it `cascades` the views that read them. A scheduled table that reads them stays, with its history.
    async fn drop_all(&mut self, mut keys: BTreeSet<String>, cascades: bool) -> Result<()> {
        let state = self.state.clone();
        let (dropped, left): (Vec<_>, Vec<_>) =
            state.dependents(&keys).into_iter().partition(|key| cascades && !state.is_scheduled(key));
        if !left.is_empty() && !cascades && self.change.kind == Kind::Table {
            return Err(Error::new(
                code::HAS_DEPENDENTS,
                "cannot drop the table because other objects depend on it",
            )
            .with_hint("CASCADE drops dependent views too."));
        }

        keys.extend(dropped.into_iter().map(String::from));
        for (key, definition) in state.definitions.iter().filter(|(key, _)| keys.contains(*key)) {
            // Without its name, which the user may have no right to know.
            self.need_to_own(key, definition).await.map_err(|error| match error.code {
                code::FORBIDDEN => Error::new(
                    error.code,
                    "permission denied: CASCADE would drop something that this user may not drop",
                ),
                _ => error,
            })?;
            self.warn_of_appending_readers(key);
            self.edit(Edit::Drop(Existing { key: key.clone(), definition: definition.clone() }.found()))?;
        }

        for (key, definition) in state.definitions.iter().filter(|(key, _)| left.contains(&key.as_str())) {
            let kind = definition.kind().word();
            let which = if definition.is_created_by(&self.user.who.principal) {
                format!("the {kind} {key}")
            } else {
                format!("another user's {kind}")
            };
            self.session.warn(Error::warning(format!(
                "{which} stays, and its query fails until what it reads exists again"
            )));
        }
        Ok(())
    }
}
