//! Rebuilds one JSON object per row from the typed columns of a file that has no raw values.
//!
//! The columns that the file lacks are then decoded from these objects. A column's *path* is the JSON keys that lead to its
//! values. One key may have several columns of different types, of which the newer has the higher id.
//!
//! Invariants:
//! - Only the keys that the wanted columns need are written.
//! - Numbers are written as numbers, and text, times and dates as strings, so that a decoder treats them like new values.
//! - Text that looks like a number is written as one only if a numeric column has it too, or none could have held it.
//!
//! Called by `fill`.

use super::json::{self, quoted};
use crate::columns::path::spellings;
use crate::columns::{Column, ColumnKind, Columns, EVERY_KEY, EXACT_MAX, JsonNumber, strict_number};
use crate::write::cast::as_text;
use arrow_array::builder::BinaryBuilder;
use arrow_array::{Array, ArrayRef, BinaryArray, StringArray};
use arrow_schema::ArrowError;
use std::collections::BTreeSet;

/// The position in `JsonRebuilder::keys` that stands for the outermost object.
const ROOT_KEY: usize = 0;

/// A JSON key on the way to columns.
#[derive(Default)]
struct KeyNode {
    quoted_name: String,
    /// The keys of the object under this key, as positions in `JsonRebuilder::keys`.
    children: Vec<usize>,
    /// The columns that hold this key's values, the most faithful one first.
    sources: Vec<SourceColumn>,
    /// A wanted column for this key is a struct, list or map.
    is_container: bool,
}

/// A column of the file that holds values of a key.
#[derive(Clone, Copy)]
struct SourceColumn {
    id: i32,
    kind: ColumnKind,
    /// Its values are whole objects.
    is_map: bool,
}

/// The values of a source column in one batch, as text.
struct SourceTexts {
    column: SourceColumn,
    texts: StringArray,
}

/// Writes a file's typed columns back as JSON objects.
pub struct JsonRebuilder {
    keys: Vec<KeyNode>,
    /// The file is of Lipno's format version 1, where a value went only into the first column that could take it.
    pub is_format_1: bool,
    /// Text is that of CSV fields, which the decoder reads as such.
    pub is_csv: bool,
    table: Columns,
}

/// The keys that lead to a column's values, without the `*` that ends the path of a column for a whole object.
fn path_of(column: &Column) -> &[String] {
    column.path.strip_suffix(&[EVERY_KEY.to_string()]).unwrap_or(&column.path)
}

/// Whether a column lies at or below `wanted_path`, or lies above it and can hold whole objects.
fn may_hold(column: &Column, wanted_path: &[String]) -> bool {
    let path = path_of(column);
    let holds_objects = column.kind == ColumnKind::String || column.kind.is_container();
    path.starts_with(wanted_path) || (wanted_path.starts_with(path) && holds_objects)
}

/// Whether a text is an array or an object, and no container that the file has says that it was a string.
fn was_container(text: &str, row: usize, sources: &[SourceTexts]) -> bool {
    let would_take_it =
        |kind: ColumnKind| kind.is_container() && (kind == ColumnKind::List) == text.starts_with('[');
    text.starts_with(['[', '{'])
        && sources.iter().all(|source| !would_take_it(source.column.kind) || source.texts.is_valid(row))
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Objects with the members of both arrays. Those of `rest` come last, so the text of a CSV field wins over what a column made of it.
/// `rest` is from the column `value_rest`, which has what no typed column took.
pub fn overlaid(rebuilt: &BinaryArray, rest: &BinaryArray) -> BinaryArray {
    rebuilt.iter().zip(rest).map(|(rebuilt, rest)| join_objects(rebuilt, rest)).collect()
}

/// Joins `{a}` and `{b}` to `{a,b}`. If that cannot be done, it returns the first of them that is there.
fn join_objects(first: Option<&[u8]>, second: Option<&[u8]>) -> Option<Vec<u8>> {
    match (first, second) {
        (Some([head @ .., b'}']), Some([b'{', tail @ ..])) if tail != b"}" => {
            Some([head, b",", tail].concat())
        }
        _ => first.or(second).map(<[u8]>::to_vec),
    }
}

impl JsonRebuilder {
    /// Plans to rebuild the keys that the `wanted` columns need, from the columns of `table` that the file has.
    pub fn new(wanted: &Columns, table: &Columns, ids_in_file: &BTreeSet<i32>) -> JsonRebuilder {
        let mut rebuilder = JsonRebuilder {
            keys: vec![KeyNode::default()],
            is_format_1: false,
            is_csv: false,
            table: table.clone(),
        };

        // The roots are the columns that are in no struct, list or map.
        let mut wanted_paths = Vec::new();
        for column in wanted.roots() {
            wanted_paths.push(path_of(column).to_vec());
            if column.is_asked {
                // The user has named this column, and a user's `log.level` may mean one key with a dot, or two keys.
                wanted_paths.extend(spellings(&column.path));
            }
            if column.kind.is_container()
                && let Some(key) = rebuilder.add_path(&column.path)
            {
                key.is_container = true;
            }
        }

        for column in table.roots() {
            // The column with the empty path is `value_rest`, which has what no other took. The caller reads that itself.
            let is_source = !column.path.is_empty()
                && ids_in_file.contains(&column.id)
                && wanted_paths.iter().any(|path| may_hold(column, path));
            if is_source && let Some(key) = rebuilder.add_path(path_of(column)) {
                let is_map = column.path.last().is_some_and(|name| name == EVERY_KEY);
                key.sources.push(SourceColumn { id: column.id, kind: column.kind, is_map });
            }
        }

        // String columns first, because they keep the original text; then the newest, because it holds the most.
        for key in &mut rebuilder.keys {
            key.sources.sort_by_key(|source| {
                if source.kind == ColumnKind::String { (0, source.id) } else { (1, -source.id) }
            });
        }
        rebuilder
    }

    /// Returns the key at the end of a path, and adds the keys on it that are new.
    fn add_path(&mut self, path: &[String]) -> Option<&mut KeyNode> {
        let mut position = ROOT_KEY;
        for name in path {
            position = self.add_child(position, name)?;
        }
        self.keys.get_mut(position)
    }

    /// Returns the position of the key `name` under `parent`, and adds it if it is new.
    fn add_child(&mut self, parent: usize, name: &str) -> Option<usize> {
        let quoted_name = quoted(name);
        for &child in &self.keys.get(parent)?.children {
            if self.keys.get(child)?.quoted_name == quoted_name {
                return Some(child);
            }
        }

        let child = self.keys.len();
        self.keys.push(KeyNode { quoted_name, ..KeyNode::default() });
        self.keys.get_mut(parent)?.children.push(child);
        Some(child)
    }

    /// Whether the file's column with this id is read.
    pub fn needs(&self, id: i32) -> bool {
        self.keys.iter().flat_map(|key| &key.sources).any(|source| source.id == id)
    }

    /// Rebuilds an object for each row of a batch. A row in which no source column has a value is null.
    pub fn rows(
        &self,
        row_count: usize,
        column_by_id: impl Fn(i32) -> Option<ArrayRef>,
    ) -> Result<BinaryArray, ArrowError> {
        let mut texts_by_key = Vec::new();
        for key in &self.keys {
            texts_by_key.push(self.source_texts(key, &column_by_id)?);
        }

        let mut objects = BinaryBuilder::new();
        let mut object = Vec::new();
        for row in 0..row_count {
            object.clear();
            if self.write_value(ROOT_KEY, row, &texts_by_key, &mut object) {
                objects.append_value(&object);
            } else {
                objects.append_null();
            }
        }
        Ok(objects.finish())
    }

    /// Turns the source columns of one key into text, containers as JSON.
    fn source_texts(
        &self,
        key: &KeyNode,
        column_by_id: impl Fn(i32) -> Option<ArrayRef>,
    ) -> Result<Vec<SourceTexts>, ArrowError> {
        let mut sources = Vec::new();
        for &column in &key.sources {
            let Some(array) = column_by_id(column.id) else { continue };
            let texts = match self.table.by_id(column.id) {
                Some(container) if container.kind.is_container() => {
                    json::texts(&self.table, container, &array)?
                }
                _ => as_text(&array)?,
            };
            sources.push(SourceTexts { column, texts });
        }
        Ok(sources)
    }

    /// Appends the value that the key at `position` has in this row; false if it has none.
    fn write_value(
        &self,
        position: usize,
        row: usize,
        texts_by_key: &[Vec<SourceTexts>],
        out: &mut Vec<u8>,
    ) -> bool {
        let Some(key) = self.keys.get(position) else { return false };
        let Some(sources) = texts_by_key.get(position) else { return false };
        let Some(SourceTexts { column, texts }) = sources.iter().find(|source| source.texts.is_valid(row))
        else {
            return self.write_object(key, row, texts_by_key, out);
        };

        let text = texts.value(row);
        let is_json_already = match column.kind {
            ColumnKind::Timestamp | ColumnKind::Timestamptz | ColumnKind::Date | ColumnKind::Binary => false,
            ColumnKind::String if self.is_csv => false,
            // A string column can also hold a whole object or an array.
            ColumnKind::String => {
                (text.starts_with('{') && (column.is_map || !key.children.is_empty()))
                    || (key.is_container && was_container(text, row, sources))
                    || self.was_number(column.id, text, row, sources)
            }
            _ => true,
        };

        if is_json_already {
            out.extend_from_slice(text.as_bytes());
        } else {
            out.extend_from_slice(quoted(text).as_bytes());
        }
        true
    }

    /// Appends an object of the key's children that have a value in this row. If none has, it appends nothing and returns false.
    fn write_object(
        &self,
        key: &KeyNode,
        row: usize,
        texts_by_key: &[Vec<SourceTexts>],
        out: &mut Vec<u8>,
    ) -> bool {
        let mut has_members = false;
        for &position in &key.children {
            let Some(child) = self.keys.get(position) else { continue };
            let member_start = out.len();
            out.push(if has_members { b',' } else { b'{' });
            out.extend_from_slice(child.quoted_name.as_bytes());
            out.push(b':');

            if self.write_value(position, row, texts_by_key, out) {
                has_members = true;
            } else {
                out.truncate(member_start);
            }
        }

        if has_members {
            out.push(b'}');
        }
        has_members
    }

    /// Whether a text in the string column `text_column_id` was written as a number.
    fn was_number(&self, text_column_id: i32, text: &str, row: usize, sources: &[SourceTexts]) -> bool {
        let Some(number) = strict_number(text) else { return false };
        if sources.iter().any(|source| source.column.kind.is_number() && source.texts.is_valid(row)) {
            return true;
        }

        // No numeric column has it. If one would have held such a number, it must have been a string.
        let was_offered_to = |kind: ColumnKind| {
            sources.iter().any(|source| {
                source.column.kind == kind && (!self.is_format_1 || source.column.id < text_column_id)
            })
        };
        // `EXACT_MAX` is 2^53. `Huge` is an integer beyond 64 bits, or a number beyond all doubles.
        let would_be_held = match number {
            JsonNumber::Int(integer) => {
                was_offered_to(ColumnKind::Long)
                    || (was_offered_to(ColumnKind::Double) && integer.unsigned_abs() <= EXACT_MAX)
            }
            JsonNumber::Float(_) if self.is_format_1 => was_offered_to(ColumnKind::Double),
            // A fraction in a `long` column's path gets a double column before its rows are written.
            JsonNumber::Float(_) => was_offered_to(ColumnKind::Long) || was_offered_to(ColumnKind::Double),
            JsonNumber::Huge => false,
        };
        !would_be_held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn text_of_format_version_1_is_no_number_if_an_earlier_column_would_have_taken_it() {
        let again = |kinds: &[ColumnKind], text: &str| {
            let column = |(id, kind): (i32, &ColumnKind)| Column {
                id,
                path: vec!["n".into()],
                kind: *kind,
                ..Column::default()
            };
            let all = Columns::new((100..).zip(kinds).map(column).collect());
            let has: BTreeSet<i32> = all.list().iter().map(|c| c.id).collect();
            let by_id = |id: i32| -> Option<ArrayRef> {
                match all.by_id(id)?.kind {
                    ColumnKind::String => Some(Arc::new(StringArray::from(vec![text]))),
                    kind => Some(arrow_array::new_null_array(&kind.data_type()?, 1)),
                }
            };

            let rebuilder = JsonRebuilder { is_format_1: true, ..JsonRebuilder::new(&all, &all, &has) };
            let rows = rebuilder.rows(1, by_id).unwrap();
            String::from_utf8(rows.value(0).to_vec()).unwrap()
        };
        assert_eq!(
            again(&[ColumnKind::Long, ColumnKind::Double, ColumnKind::String], "12.50"),
            r#"{"n":"12.50"}"#
        );
        assert_eq!(again(&[ColumnKind::Long, ColumnKind::String], "7"), r#"{"n":"7"}"#);
        assert_eq!(
            again(&[ColumnKind::Long, ColumnKind::String, ColumnKind::Double], "12.50"),
            r#"{"n":12.50}"#
        );
    }
}
