//! The steps by which statements change the catalog, and the records that they come to.
//!
//! A transaction's edits are applied anew to the newest state whenever it reads or commits. Each names the serial of what it has
//! found, so it fails if another session has put something else there.

use super::definition::{Away, Definition, SchemaDefinition};
use super::log::{LooseTopic, ViewsState};
use crate::error::{Error, Result, code, fail};
use crate::limits::OBJECTS_MAX;
use crate::names::{self, PUBLIC, TEMPORARY};
use crate::syntax::change::Kind;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Follows a scheduled table's name, for all its runs.
pub const HISTORY: &str = "_history";
/// The size of a definition as JSON.
const RECORD_BYTES_MAX: usize = 512 << 10;

/// A relation as a statement has found it.
#[derive(Clone, Debug)]
pub struct Found {
    pub key: String,
    pub serial: String,
}

#[derive(Clone, Debug)]
pub enum Edit {
    Create {
        key: String,
        definition: Arc<Definition>,
    },
    Drop(Found),
    Rename {
        from: Found,
        to: String,
    },
    /// The relation's own comment has the empty `column`.
    Comment {
        on: Found,
        column: String,
        text: Option<String>,
    },
    /// Without a `definition` it is dropped. `found` is `None` for a new one.
    Schema {
        name: String,
        found: Option<SchemaDefinition>,
        definition: Option<SchemaDefinition>,
    },
}

/// A record of `_lipno_sql`. Without a value it removes its key.
pub struct KeyValue {
    pub key: Option<String>,
    pub value: Option<String>,
}

impl Edit {
    /// The relations that it changes. A schema's key ends with its dot.
    pub fn keys(&self) -> Vec<String> {
        match self {
            Edit::Create { key, .. } => vec![key.clone()],
            Edit::Drop(found) | Edit::Comment { on: found, .. } => vec![found.key.clone()],
            Edit::Rename { from, to } => vec![from.key.clone(), to.clone()],
            Edit::Schema { name, .. } => vec![names::key(name, "")],
        }
    }
}

pub fn conflict(key: &str) -> Error {
    Error::new(code::TRY_AGAIN, format!("another session has changed \"{key}\" meanwhile"))
}

fn differences<T: PartialEq + Serialize>(
    kind: &str,
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
) -> Result<Vec<KeyValue>> {
    let mut records = Vec::new();
    for name in BTreeSet::from_iter(before.keys().chain(after.keys()))
        .into_iter()
        .filter(|name| before.get(*name) != after.get(*name))
    {
        let value = after.get(name).map(serde_json::to_string).transpose().map_err(Error::internal)?;
        if value.as_ref().is_some_and(|json| json.len() > RECORD_BYTES_MAX) {
            fail!(TOO_LARGE, "a definition has at most {} KiB with its comments", RECORD_BYTES_MAX >> 10);
        }
        records.push(KeyValue { key: Some(format!("{kind}/{name}")), value });
    }
    Ok(records)
}

impl ViewsState {
    pub fn has_schema(&self, name: &str) -> bool {
        name == PUBLIC || self.schemas.contains_key(name)
    }

    pub fn is_scheduled(&self, key: &str) -> bool {
        self.definitions.get(key).is_some_and(|found| found.kind() == Kind::Materialized)
    }

    /// A key without what follows its `@`. For the history of a scheduled table, that table's key.
    pub fn base_key<'k>(&self, key: &'k str) -> &'k str {
        let key = key.split('@').next().unwrap_or(key);
        key.strip_suffix(HISTORY)
            .filter(|table| !self.definitions.contains_key(key) && self.is_scheduled(table))
            .unwrap_or(key)
    }

    /// All that a relation reads, also through others.
    pub fn upstream<'a>(
        &'a self,
        key: &'a str,
        is_followed: impl Fn(&Definition) -> bool,
    ) -> BTreeSet<&'a str> {
        let mut found = BTreeSet::new();
        let mut pending = Vec::from_iter(self.definitions.get(key));
        while let Some(next) = pending.pop() {
            let new = next
                .sources
                .iter()
                .map(|source| self.base_key(source))
                .filter(|source| found.insert(*source));
            pending.extend(
                new.filter_map(|source| self.definitions.get(source)).filter(|source| is_followed(source)),
            );
        }
        found
    }

    /// What reads one of these, itself or through plain views.
    pub fn dependents(&self, keys: &BTreeSet<String>) -> Vec<&str> {
        let reads_one = |key: &&String| {
            self.upstream(key, |source| source.kind() == Kind::View)
                .iter()
                .any(|source| keys.contains(*source))
        };
        self.definitions
            .keys()
            .filter(|key| !keys.contains(*key))
            .filter(reads_one)
            .map(String::as_str)
            .collect()
    }

    /// Fails unless a relation of this kind can get this key.
    pub fn check_free(&self, key: &str, kind: Kind) -> Result<()> {
        let schema = names::schema_of(key);
        if schema != TEMPORARY && !self.has_schema(schema) {
            fail!(NO_SCHEMA, "schema \"{schema}\" does not exist");
        }
        if self.definitions.contains_key(key) {
            fail!(TABLE_EXISTS, "relation \"{key}\" already exists");
        }
        if self.base_key(key) != key
            || (kind == Kind::Materialized && self.definitions.contains_key(&format!("{key}{HISTORY}")))
        {
            fail!(TABLE_EXISTS, "relation \"{key}\" or its history already exists");
        }

        // Kafka and the lake do not tell dots from underscores.
        let table = key.replace('.', "_");
        if (kind != Kind::View || schema == PUBLIC)
            && self
                .definitions
                .keys()
                .any(|other| self.schedule(other).is_some() && other.replace('.', "_") == table)
        {
            fail!(TABLE_EXISTS, "the table \"{table}\" already exists in the lake");
        }
        Ok(())
    }

    /// The views, tables and schemas of one user, or of all.
    fn count_objects(&self, principal: Option<&str>) -> usize {
        let lasting = self.definitions.iter().filter(|(key, _)| !names::is_temporary(key));
        let creators =
            lasting.map(|(_, view)| &view.creator).chain(self.schemas.values().map(|schema| &schema.creator));
        creators.filter(|creator| principal.is_none_or(|principal| creator.principal == principal)).count()
    }

    /// Applies a user's edits. Fails if they add to what is over the cluster's limit or the user's `share` then.
    pub fn edit_within(
        &mut self,
        edits: &[&Edit],
        principal: &str,
        share: Option<usize>,
        now_ms: i64,
    ) -> Result<()> {
        let all_before = self.count_objects(None);
        let own_before = self.count_objects(Some(principal));
        edits.iter().try_for_each(|edit| self.edit(edit, now_ms))?;

        if self.count_objects(None) > OBJECTS_MAX.max(all_before) {
            fail!(TOO_LARGE, "a cluster has at most {OBJECTS_MAX} views, tables and schemas");
        }
        if let Some(share) =
            share.filter(|share| self.count_objects(Some(principal)) > own_before.max(*share))
        {
            fail!(
                TOO_LARGE,
                "{principal} has {own_before} views, tables and schemas, and sql.objects.per.user allows {share}"
            );
        }
        Ok(())
    }

    fn take(&mut self, Found { key, serial }: &Found) -> Result<Definition> {
        self.definitions.remove(key).filter(|found| found.serial == *serial).ok_or_else(|| conflict(key))
    }

    /// After an error, the state must not be used.
    pub fn edit(&mut self, edit: &Edit, now_ms: i64) -> Result<()> {
        match edit {
            Edit::Create { key, definition } => {
                self.check_free(key, definition.kind())?;
                self.definitions.insert(key.clone(), (**definition).clone());
            }
            Edit::Drop(found) => {
                self.give_up_topic(&found.key, now_ms);
                self.take(found)?;
            }
            Edit::Rename { from, to } => {
                let topic = self.topic_of(&from.key).to_string();
                let mut definition = self.take(from)?;
                self.check_free(to, definition.kind())?;

                if let Some(schedule) =
                    definition.schedule.as_mut().filter(|schedule| !schedule.id.is_empty())
                {
                    schedule.away = (topic != *to).then_some(Away { topic, since_ms: now_ms });
                }
                self.definitions.insert(to.clone(), definition);
                if self.upstream(to, |source| source.kind() == Kind::View).contains(to.as_str()) {
                    fail!(UNSUPPORTED, "the view {to} would read itself");
                }
            }
            Edit::Comment { on, column, text } => {
                let mut definition = self.take(on)?;
                definition.comments.remove(column);
                definition.comments.extend(text.clone().map(|text| (column.clone(), text)));
                self.definitions.insert(on.key.clone(), definition);
            }
            Edit::Schema { name, found: None, .. } if self.has_schema(name) => {}
            Edit::Schema { name, found, .. } if self.schemas.get(name) != found.as_ref() => {
                return Err(conflict(name));
            }
            Edit::Schema { name, definition: Some(definition), .. } => {
                drop(self.schemas.insert(name.clone(), definition.clone()))
            }
            Edit::Schema { name, definition: None, .. } => {
                if self.definitions.keys().any(|key| names::schema_of(key) == name) {
                    let message = format!("cannot drop schema {name} because other objects depend on it");
                    return Err(
                        Error::new(code::HAS_DEPENDENTS, message).with_hint("CASCADE drops them too.")
                    );
                }
                self.schemas.remove(name);
            }
        }
        Ok(())
    }

    /// Has the topic of a stored table deleted.
    fn give_up_topic(&mut self, key: &str, now_ms: i64) {
        if let Some(schedule) = self.schedule(key).filter(|schedule| !schedule.id.is_empty()) {
            let loose = LooseTopic { id: Some(schedule.id.clone()), claim: None, since_ms: now_ms };
            self.loose.insert(self.topic_of(key).into(), loose);
        }
    }

    /// Makes a claimed topic that of a table, in place of the one that it has.
    pub fn hand_over(&mut self, topic: &str, claim: &str, key: &str, now_ms: i64) -> Result<()> {
        let claimed = self.loose.remove(topic).filter(|loose| loose.claim.as_deref() == Some(claim));
        let id = claimed.and_then(|loose| loose.id).ok_or_else(|| conflict(key))?;
        self.give_up_topic(key, now_ms);

        let schedule = self
            .definitions
            .get_mut(key)
            .and_then(|table| table.schedule.as_mut())
            .ok_or_else(|| conflict(key))?;
        schedule.id = id;
        schedule.away = (topic != key).then(|| Away { topic: topic.into(), since_ms: now_ms });
        Ok(())
    }

    /// The records that make `after` of this state.
    pub fn records_for(&self, after: &ViewsState) -> Result<Vec<KeyValue>> {
        let mut records = differences("view", &self.definitions, &after.definitions)?;
        records.extend(differences("schema", &self.schemas, &after.schemas)?);
        records.extend(differences("topic", &self.loose, &after.loose)?);

        let kept = after.own_topics();
        for gone in self.loose.keys().filter(|topic| !kept.contains(topic.as_str())) {
            records.extend(
                ["run", "attempt"].map(|kind| KeyValue { key: Some(format!("{kind}/{gone}")), value: None }),
            );
        }
        Ok(records)
    }

    /// Whether `after` differs only in plain views and schemas.
    pub fn has_same_topics(&self, after: &ViewsState) -> bool {
        let is_stored = |(_, definition): &(&String, &Definition)| definition.schedule.is_some();
        self.loose == after.loose
            && self.definitions.iter().filter(is_stored).eq(after.definitions.iter().filter(is_stored))
    }
}
