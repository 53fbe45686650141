//! The schemas and fields of the rows that a run has read, from which the table gets its columns.
//!
//! Invariant: its size is bounded although each row may have a schema of its own, as flattened documents do.

use super::history::{NAME_BYTES_MAX, SHAPES_MAX, ShapeId, SourceHistory};
use super::stable_hash;
use crate::columns::observed::UsedSchema;
use crate::columns::{COLUMNS_MAX, COLUMNS_USUAL};
use schemas::json::Json;
use schemas::types::{Type, TypeId, Types};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const RECENT_MAX: usize = 16;

struct RecentSchema {
    used: UsedSchema,
    is_of_table: bool,
    shape: ShapeId,
}

#[derive(Default)]
pub(super) struct SchemasSeen {
    /// The schemas that have all columns of a source table.
    pub of_tables: BTreeMap<ShapeId, UsedSchema>,
    /// Each other schema that had a new field or type.
    pub others: Vec<UsedSchema>,
    /// The fields that were null in a database's rows without a schema.
    pub null_fields: BTreeSet<String>,
    /// Hashes of the paths and types of the fields in `others`.
    fields: BTreeSet<u64>,
    recent: Vec<RecentSchema>,
}

/// A hash of the path and the type of each value within `root`. A struct that comes again is not entered.
fn field_hashes(types: &Types, root: TypeId) -> Vec<u64> {
    let mut hashes = Vec::new();
    let mut entered = BTreeMap::new();
    let mut pending = vec![(0, root)];
    while let Some((path, ty)) = pending.pop() {
        let is_container = matches!(types.get(ty), Type::Struct(_) | Type::List(_) | Type::Map(_));
        let first_path: u64 = if is_container { *entered.entry(ty).or_insert(path) } else { path };
        match types.get(ty) {
            _ if first_path != path => hashes.push(stable_hash(path, &first_path.to_be_bytes())),
            Type::Struct(fields) => pending
                .extend(fields.iter().map(|field| (stable_hash(path, field.name.as_bytes()), field.ty))),
            Type::List(item) => pending.push((stable_hash(path, b"[]"), *item)),
            Type::Map(item) => pending.push((stable_hash(path, b"{}"), *item)),
            scalar => hashes.push(stable_hash(path, format!("{scalar:?}").as_bytes())),
        }
    }
    hashes
}

/// Makes sure that the history has the names of a shape; `None` if there is no room.
fn named<'a>(
    shape: ShapeId,
    names: impl Iterator<Item = &'a str>,
    history: &mut SourceHistory,
) -> Option<ShapeId> {
    if !history.shapes.contains_key(&shape) {
        if history.shapes.len() >= SHAPES_MAX {
            return None;
        }
        let names = names.filter(|name| name.len() <= NAME_BYTES_MAX).take(COLUMNS_MAX);
        history.shapes.insert(shape, names.map(String::from).collect());
    }
    Some(shape)
}

impl SchemasSeen {
    fn remember(&mut self, used: &UsedSchema, is_of_table: bool) -> ShapeId {
        let hashes = field_hashes(used.schema.types(), used.root);
        let shape = hashes.iter().fold(0, |shape, hash| stable_hash(shape, &hash.to_be_bytes()));

        if is_of_table && self.of_tables.len() < SHAPES_MAX {
            self.of_tables.insert(shape, used.clone());
        } else if self.others.len() < SHAPES_MAX && hashes.iter().any(|hash| !self.fields.contains(hash)) {
            self.fields.extend(hashes);
            self.others.push(used.clone());
        }

        self.recent.insert(0, RecentSchema { used: used.clone(), is_of_table, shape });
        self.recent.truncate(RECENT_MAX);
        shape
    }

    /// Notes a row with a schema, and returns its shape.
    pub fn add_typed(
        &mut self,
        used: &UsedSchema,
        is_of_table: bool,
        history: &mut SourceHistory,
    ) -> Option<ShapeId> {
        let is_same = |recent: &&RecentSchema| {
            Arc::ptr_eq(&recent.used.schema, &used.schema)
                && recent.used.root == used.root
                && recent.is_of_table == is_of_table
        };
        let shape = match self.recent.iter().find(is_same) {
            Some(recent) => recent.shape,
            None => self.remember(used, is_of_table),
        };
        named(shape, used.schema.types().fields(used.root).iter().map(|field| &*field.name), history)
    }

    /// Notes a database's row without a schema, and returns its shape.
    pub fn add_untyped(&mut self, row: &Json<'_>, history: &mut SourceHistory) -> Option<ShapeId> {
        let mut shape = 0;
        for (name, value) in row.members() {
            shape = stable_hash(shape, name.as_bytes());
            let has_room = self.null_fields.len() < COLUMNS_USUAL && name.len() <= NAME_BYTES_MAX;
            if matches!(value, Json::Null) && has_room && !self.null_fields.contains(&**name) {
                self.null_fields.insert(name.to_string());
            }
        }
        named(shape, row.members().iter().map(|(name, _)| &**name), history)
    }
}
