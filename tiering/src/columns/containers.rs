//! A table's columns as a tree: structs, lists and maps with the columns in them.
//!
//! Invariants:
//! - A struct has at least one field, a list has its element, and a map has its key and its value.
//! - A file has a container if it has any column in it.
//!
//! Used wherever columns become an Arrow schema or are chosen for a file.

use super::kind::Kind;
use super::list::{Column, Columns, NewColumn};
use super::names::Names;
use super::path;
use arrow_schema::{DataType, Field, Fields};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

impl Column {
    /// The path of a column in this container.
    pub fn path_of(&self, key: &str) -> Vec<String> {
        path::joined(&self.path, &[&path::inside(self.id), key])
    }
}

impl Columns {
    /// The columns that are in no container.
    pub fn roots(&self) -> impl Iterator<Item = &Column> {
        self.list().iter().filter(|c| c.parent.is_none())
    }

    /// The roots that are not retired.
    pub fn outer(&self) -> impl Iterator<Item = &Column> {
        self.living().filter(|c| c.parent.is_none())
    }

    /// Places in `list` of the columns in a container.
    pub(super) fn places_in(&self, id: i32) -> &[usize] {
        self.children.get(&id).map_or(&[], Vec::as_slice)
    }

    pub fn children(&self, id: i32) -> impl Iterator<Item = &Column> {
        self.places_in(id).iter().filter_map(|at| self.list().get(*at))
    }

    pub fn parent(&self, c: &Column) -> Option<&Column> {
        self.by_id(c.parent?)
    }

    /// The column and the containers around it, from the inside.
    pub fn upwards<'a>(&'a self, c: &'a Column) -> impl Iterator<Item = &'a Column> {
        std::iter::successors(Some(c), |c| self.parent(c))
    }

    pub fn root<'a>(&'a self, c: &'a Column) -> &'a Column {
        self.upwards(c).last().unwrap_or(c)
    }

    /// The names that are taken in a struct, or among the roots. Retired columns keep theirs, because files may still have them.
    pub(super) fn names(&self, parent: Option<i32>) -> Names {
        Names::new(self.list().iter().filter(|c| c.parent == parent).map(|c| c.name.as_str()))
    }

    /// The name for messages, such as `items__list[].sku`.
    pub fn full_name(&self, c: &Column) -> String {
        match self.parent(c) {
            None => c.name.clone(),
            Some(parent) if parent.kind == Kind::Struct => format!("{}.{}", self.full_name(parent), c.name),
            Some(parent) => format!("{}[]", self.full_name(parent)),
        }
    }

    /// How many arrays get a row for each child of this container.
    pub(super) fn width(&self, c: &Column) -> usize {
        self.children(c.id).map(|c| if c.kind == Kind::Struct { 1 + self.width(c) } else { 1 }).sum()
    }

    /// The Arrow fields of the roots.
    pub fn fields(&self) -> Vec<Field> {
        self.roots().map(|c| self.field(c)).collect()
    }

    /// A column in an Arrow schema, with its id for Parquet. Only the key of a map cannot be null.
    pub fn field(&self, c: &Column) -> Field {
        let mut children = self.children(c.id).map(|c| self.field(c));
        let data_type = match (c.kind.data_type(), c.kind) {
            (Some(data_type), _) => data_type,
            (None, Kind::List) => children.next().map_or(DataType::Null, |f| DataType::List(Arc::new(f))),
            (None, Kind::Map) => {
                let pair: Fields =
                    children.zip([false, true]).map(|(f, null)| f.with_nullable(null)).collect();
                DataType::Map(Arc::new(Field::new("key_value", DataType::Struct(pair), false)), false)
            }
            (None, _) => DataType::Struct(children.collect()),
        };
        Field::new(&c.name, data_type, true)
            .with_metadata(HashMap::from([("PARQUET:field_id".to_string(), c.id.to_string())]))
    }

    /// Ids of the containers around the columns that `has` names.
    pub(super) fn containers_with(&self, has: impl Fn(i32) -> bool) -> BTreeSet<i32> {
        let mut out = BTreeSet::new();
        for c in self.list().iter().rev().filter(|c| c.parent.is_some()) {
            if has(c.id) || out.contains(&c.id) {
                out.extend(c.parent);
            }
        }
        out
    }

    /// The columns that `keeps` chooses, without containers that would be incomplete and without what is in the others.
    pub fn only(&self, keeps: impl Fn(&Column) -> bool) -> Columns {
        let mut kept = BTreeSet::new();
        for c in self.list().iter().rev().filter(|c| keeps(c)) {
            let needed = usize::from(c.kind.is_container()) + usize::from(c.kind == Kind::Map);
            if self.children(c.id).filter(|c| kept.contains(&c.id)).count() >= needed {
                kept.insert(c.id);
            }
        }
        for c in self.list() {
            if c.parent.is_some_and(|parent| !kept.contains(&parent)) {
                kept.remove(&c.id);
            }
        }
        Columns::new(self.list().iter().filter(|c| kept.contains(&c.id)).cloned().collect())
    }

    /// The living columns of a file. `has` is as for `lacking`.
    pub fn of_file(&self, has: impl Fn(i32) -> bool) -> Columns {
        self.only(|c| !c.is_retired && (c.kind.is_container() || has(c.id)))
    }

    /// The living columns of the roots that these columns are in, because a file gets a container only as a whole.
    pub fn trees_of(&self, some: &[Column]) -> Columns {
        let roots: BTreeSet<i32> = some.iter().map(|c| self.root(c).id).collect();
        self.only(|c| !c.is_retired && (c.parent.is_some() || roots.contains(&c.id)))
    }

    /// Whether a column has exactly the type, and the names in it, that `wanted` has.
    pub(super) fn has_type(&self, c: &Column, wanted: &NewColumn) -> bool {
        let children: Vec<&Column> =
            self.children(c.id).filter(|c| !c.is_retired && !self.is_replaced(c)).collect();
        let has = |w: &NewColumn| {
            let has_unit = |c: &Column| w.reading.unit.is_none() || w.reading.unit == c.reading.unit;
            children.iter().any(|c| c.path.last() == w.path.last() && has_unit(c) && self.has_type(c, w))
        };
        c.kind == wanted.kind && children.len() == wanted.children.len() && wanted.children.iter().all(has)
    }
}
