//! A table's columns as a tree: structs, lists and maps with the columns in them.
//!
//! A column is *being replaced* while a newer one, such as a wider one, is backfilled to take its place. Then it is *retired*: it
//! stays in the list, but no new file has it. All columns that are not retired are *living*.
//!
//! Invariants:
//! - A struct has at least one field, a list has its element, and a map has its key and its value.
//! - A file has a container if it has any column in it.
//!
//! Used wherever columns become an Arrow schema or are chosen for a file.

use super::kind::ColumnKind;
use super::list::{Column, Columns, NewColumn};
use super::names::ColumnNames;
use super::path;
use arrow_schema::{DataType, Field, Fields};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

impl Column {
    /// The path of a column in this container: the container's keys, a reserved key that names its id, and `key`.
    pub fn path_of(&self, key: &str) -> Vec<String> {
        path::joined(&self.path, &[&path::inside(self.id), key])
    }
}

impl Columns {
    /// The columns that are in no container.
    pub fn roots(&self) -> impl Iterator<Item = &Column> {
        self.list().iter().filter(|column| column.parent.is_none())
    }

    /// The roots that are not retired.
    pub fn living_roots(&self) -> impl Iterator<Item = &Column> {
        self.living().filter(|column| column.parent.is_none())
    }

    /// The indices in `list` of the columns in the container with this id.
    pub(super) fn child_indices(&self, id: i32) -> &[usize] {
        self.children.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The columns directly in the container with this id.
    pub fn children(&self, id: i32) -> impl Iterator<Item = &Column> {
        self.child_indices(id).iter().filter_map(|index| self.list().get(*index))
    }

    /// The columns directly in the container with this id that are neither retired nor being replaced.
    pub(super) fn current_children(&self, id: i32) -> impl Iterator<Item = &Column> {
        self.children(id).filter(|child| !child.is_retired && !self.is_replaced(child))
    }

    pub fn parent(&self, column: &Column) -> Option<&Column> {
        self.by_id(column.parent?)
    }

    /// The column and the containers around it, from the inside.
    pub fn upwards<'a>(&'a self, column: &'a Column) -> impl Iterator<Item = &'a Column> {
        std::iter::successors(Some(column), |column| self.parent(column))
    }

    /// The outermost container around a column, or else the column itself.
    pub fn root<'a>(&'a self, column: &'a Column) -> &'a Column {
        self.upwards(column).last().unwrap_or(column)
    }

    /// The names that are taken in a struct, or among the roots. Retired columns keep theirs, because files may still have them.
    pub(super) fn taken_names(&self, parent: Option<i32>) -> ColumnNames {
        ColumnNames::new(
            self.list().iter().filter(|column| column.parent == parent).map(|column| column.name.as_str()),
        )
    }

    /// The name for messages, such as `items__list[].sku`.
    pub fn full_name(&self, column: &Column) -> String {
        match self.parent(column) {
            None => column.name.clone(),
            Some(parent) if parent.kind == ColumnKind::Struct => {
                format!("{}.{}", self.full_name(parent), column.name)
            }
            Some(parent) => format!("{}[]", self.full_name(parent)),
        }
    }

    /// How many arrays get a row for each child of this container.
    pub(super) fn width(&self, container: &Column) -> usize {
        self.children(container.id)
            .map(|child| if child.kind == ColumnKind::Struct { 1 + self.width(child) } else { 1 })
            .sum()
    }

    /// The Arrow fields of the roots.
    pub fn fields(&self) -> Vec<Field> {
        self.roots().map(|column| self.field(column)).collect()
    }

    /// A column in an Arrow schema, with its id for Parquet. Only the key of a map cannot be null.
    pub fn field(&self, column: &Column) -> Field {
        let data_type = column.kind.data_type().unwrap_or_else(|| self.container_type(column));
        let metadata = HashMap::from([("PARQUET:field_id".to_string(), column.id.to_string())]);
        Field::new(&column.name, data_type, true).with_metadata(metadata)
    }

    /// The Arrow type of a struct, list or map.
    fn container_type(&self, container: &Column) -> DataType {
        let mut children = self.children(container.id).map(|child| self.field(child));
        match container.kind {
            ColumnKind::List => {
                children.next().map_or(DataType::Null, |element| DataType::List(Arc::new(element)))
            }
            ColumnKind::Map => {
                let key = children.next().map(|key| key.with_nullable(false));
                let value = children.next();
                let entry: Fields = key.into_iter().chain(value).collect();
                DataType::Map(Arc::new(Field::new("key_value", DataType::Struct(entry), false)), false)
            }
            _ => DataType::Struct(children.collect()),
        }
    }

    /// Ids of the containers around the columns that `has` names.
    pub(super) fn containers_with(&self, has: impl Fn(i32) -> bool) -> BTreeSet<i32> {
        let mut containers = BTreeSet::new();
        // Backwards, because a container comes before the columns in it.
        for column in self.list().iter().rev() {
            if let Some(parent) = column.parent
                && (has(column.id) || containers.contains(&column.id))
            {
                containers.insert(parent);
            }
        }
        containers
    }

    /// The columns that `keeps` chooses, without containers that would be incomplete and without what is in the others.
    pub fn only(&self, keeps: impl Fn(&Column) -> bool) -> Columns {
        let mut kept = BTreeSet::new();

        // From the inside out: a container stays only if enough of its children do.
        for column in self.list().iter().rev().filter(|column| keeps(column)) {
            let children_needed = match column.kind {
                ColumnKind::Map => 2,
                ColumnKind::Struct | ColumnKind::List => 1,
                _ => 0,
            };
            if self.children(column.id).filter(|child| kept.contains(&child.id)).count() >= children_needed {
                kept.insert(column.id);
            }
        }

        // From the outside in: a column goes with its container.
        for column in self.list() {
            if column.parent.is_some_and(|parent| !kept.contains(&parent)) {
                kept.remove(&column.id);
            }
        }

        Columns::new(self.list().iter().filter(|column| kept.contains(&column.id)).cloned().collect())
    }

    /// The living columns of a file. `has` tells which ids the file has; it is not asked about containers.
    pub fn of_file(&self, has: impl Fn(i32) -> bool) -> Columns {
        self.only(|column| !column.is_retired && (column.kind.is_container() || has(column.id)))
    }

    /// The living columns of the roots that these columns are in, because a file gets a container only as a whole.
    pub fn trees_of(&self, columns: &[Column]) -> Columns {
        let roots: BTreeSet<i32> = columns.iter().map(|column| self.root(column).id).collect();
        self.only(|column| !column.is_retired && (column.parent.is_some() || roots.contains(&column.id)))
    }

    /// Whether a column has exactly the type, and the names in it, that `wanted` has.
    pub(super) fn has_type(&self, column: &Column, wanted: &NewColumn) -> bool {
        let children: Vec<&Column> = self.current_children(column.id).collect();
        if column.kind != wanted.kind || children.len() != wanted.children.len() {
            return false;
        }

        wanted.children.iter().all(|wanted_child| {
            children.iter().any(|child| {
                child.path.last() == wanted_child.path.last() && self.has_type_and_unit(child, wanted_child)
            })
        })
    }

    /// Whether a column has the type of `wanted`, and also its unit of time if it names one.
    pub(super) fn has_type_and_unit(&self, column: &Column, wanted: &NewColumn) -> bool {
        let has_unit = wanted.reading.unit.is_none() || wanted.reading.unit == column.reading.unit;
        has_unit && self.has_type(column, wanted)
    }
}
