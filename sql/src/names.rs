//! The names of relations in schemas.
//!
//! A relation's *key* is its name if it is in `public`, and else `schema.name`. The key is also the name of its topic, and so the
//! name that ACLs go by.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const PUBLIC: &str = "public";
/// The schema of a session's temporary tables and views.
pub const TEMPORARY: &str = "pg_temp";

pub fn key(schema: &str, name: &str) -> String {
    if schema == PUBLIC { name.into() } else { format!("{schema}.{name}") }
}

/// A key may go on with `@` and a time, in which a dot means nothing.
pub fn schema_of(key: &str) -> &str {
    key.split_once('.').map(|(schema, _)| schema).filter(|schema| !schema.contains('@')).unwrap_or(PUBLIC)
}

pub fn name_of(key: &str) -> &str {
    key.split_once('.').filter(|(schema, _)| !schema.contains('@')).map_or(key, |(_, name)| name)
}

pub fn is_temporary(key: &str) -> bool {
    schema_of(key) == TEMPORARY
}

/// As a statement must write it.
pub fn in_sql(key: &str) -> String {
    [schema_of(key), name_of(key)].map(|part| format!("\"{}\"", part.replace('"', "\"\""))).join(".")
}

/// What the names of a query can mean. A view keeps it, so that no later table or column changes their meaning.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NameScope {
    pub search_path: Vec<String>,
    /// By key, the relations that the query has named, with the columns that they had then. Empty for a query that is not
    /// stored, and for the views of older releases.
    pub relations: BTreeMap<String, BTreeSet<String>>,
}

impl NameScope {
    /// The keys that a name can stand for, in the order in which they are tried. `public` is searched in any case.
    pub fn keys(&self, schema: Option<&str>, name: &str) -> Vec<String> {
        if let Some(schema) = schema {
            return vec![key(schema, name)];
        }

        let mut keys =
            Vec::from_iter(self.search_path.iter().map(|schema| key(schema, name)).chain([name.into()]));
        match keys.iter().position(|key| self.relations.contains_key(key)) {
            Some(known) => vec![keys.swap_remove(known)],
            None => keys,
        }
    }
}
