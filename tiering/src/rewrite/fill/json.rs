//! Writes the values of a struct, list or map as the JSON that they came from.
//!
//! One JSON key may have several fields in a struct, if its values have had several types. A newer field has a higher id.
//!
//! Invariant: of the fields that a key has, a typed one is written rather than text, and a newer one rather than an older one.
//!
//! Called by `written`.

use crate::columns::{Column, ColumnKind, Columns};
use crate::iceberg::schema::{children, id_of};
use crate::write::cast::as_text;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, StringArray};
use arrow_buffer::OffsetBuffer;
use arrow_schema::ArrowError;
use std::collections::BTreeSet;

/// A text as a JSON string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A column directly in a container, with the JSON text of each of its values.
struct ChildTexts<'a> {
    column: &'a Column,
    texts: StringArray,
}

/// The JSON text of each row of `array`, which holds `column` of `table`.
/// Dates and times become strings in ISO 8601, and bytes become strings in Base64.
pub fn texts(table: &Columns, column: &Column, array: &ArrayRef) -> Result<StringArray, ArrowError> {
    if let Some(structs) = array.as_struct_opt() {
        container_texts(table, column, array, structs.columns(), None)
    } else if let Some(lists) = array.as_list_opt::<i32>() {
        container_texts(table, column, array, std::slice::from_ref(lists.values()), Some(lists.offsets()))
    } else if let Some(maps) = array.as_map_opt() {
        container_texts(table, column, array, maps.entries().columns(), Some(maps.offsets()))
    } else if column.kind.is_number() || column.kind == ColumnKind::Boolean {
        as_text(array)
    } else {
        Ok(as_text(array)?.iter().map(|text| text.map(quoted)).collect())
    }
}

/// The JSON text of each struct, list or map in `array`. Lists and maps have `offsets`: where each row begins in `child_arrays`.
fn container_texts(
    table: &Columns,
    column: &Column,
    array: &ArrayRef,
    child_arrays: &[ArrayRef],
    offsets: Option<&OffsetBuffer<i32>>,
) -> Result<StringArray, ArrowError> {
    let mut child_texts = Vec::new();
    for (field, child_array) in children(array.data_type()).iter().zip(child_arrays) {
        let id = id_of(field);
        let Some(child) = table.by_id(id) else {
            return Err(ArrowError::SchemaError(format!("the table has no column with the id {id}")));
        };
        child_texts.push(ChildTexts { column: child, texts: texts(table, child, child_array)? });
    }
    if column.kind == ColumnKind::Struct {
        // Of a key's fields the first with a value is written: a typed one before text, and a newer one before an older one.
        child_texts.sort_by_key(|child| (child.column.kind == ColumnKind::String, -child.column.id));
    }

    let row_text = |row: usize| {
        let members: Vec<String> = match offsets.and_then(|offsets| offsets.get(row..row + 2)) {
            Some(&[start, end]) => {
                (start..end).map(|entry| entry_text(&child_texts, entry as usize)).collect()
            }
            _ => struct_members(&child_texts, row),
        };
        let members = members.join(",");
        if column.kind == ColumnKind::List { format!("[{members}]") } else { format!("{{{members}}}") }
    };
    Ok((0..array.len()).map(|row| array.is_valid(row).then(|| row_text(row))).collect())
}

/// An element of a list, which has one child, or the `key:value` of a map, which has two.
fn entry_text(children: &[ChildTexts<'_>], entry: usize) -> String {
    let texts = children
        .iter()
        .map(|child| if child.texts.is_valid(entry) { child.texts.value(entry) } else { "null" });
    texts.collect::<Vec<_>>().join(":")
}

/// The `key:value` of each key of a struct, from the first of its fields that has a value in this row.
fn struct_members(fields: &[ChildTexts<'_>], row: usize) -> Vec<String> {
    let mut written_keys = BTreeSet::new();
    let mut members = Vec::new();
    for field in fields.iter().filter(|field| field.texts.is_valid(row)) {
        let Some(key) = field.column.path.last() else { continue };
        if written_keys.insert(key) {
            members.push(format!("{}:{}", quoted(key), field.texts.value(row)));
        }
    }
    members
}
