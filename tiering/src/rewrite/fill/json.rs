//! Writes the values of a struct, list or map as the JSON that they came from.
//!
//! Invariant: of the fields that a key has, a typed one is written rather than text, and a newer one rather than an older one.
//!
//! Called by `written`.

use crate::columns::{Column, Columns, Kind};
use crate::iceberg::schema::{children, id_of};
use crate::write::cast::as_text;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, StringArray};
use arrow_buffer::OffsetBuffer;
use arrow_schema::ArrowError;
use std::collections::BTreeSet;

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The JSON text of each row of `array`, which holds the column `c` of `table`.
pub fn texts(table: &Columns, c: &Column, array: &ArrayRef) -> Result<StringArray, ArrowError> {
    let (arrays, offsets): (&[ArrayRef], Option<&OffsetBuffer<i32>>) =
        match (array.as_struct_opt(), array.as_list_opt::<i32>(), array.as_map_opt()) {
            (Some(fields), ..) => (fields.columns(), None),
            (_, Some(lists), _) => (std::slice::from_ref(lists.values()), Some(lists.offsets())),
            (.., Some(maps)) => (maps.entries().columns(), Some(maps.offsets())),
            _ if c.kind.is_number() || c.kind == Kind::Boolean => return as_text(array),
            _ => return Ok(as_text(array)?.iter().map(|text| text.map(quoted)).collect()),
        };
    let mut parts: Vec<(&Column, StringArray)> = Vec::new();
    for (field, array) in children(array.data_type()).iter().zip(arrays) {
        let unknown =
            || ArrowError::SchemaError(format!("the table has no column with the id {}", id_of(field)));
        let child = table.by_id(id_of(field)).ok_or_else(unknown)?;
        parts.push((child, texts(table, child, array)?));
    }
    if c.kind == Kind::Struct {
        parts.sort_by_key(|(c, _)| (c.kind == Kind::String, -c.id));
    }
    let child = |at: i32| {
        let texts =
            parts.iter().map(|(_, a)| if a.is_valid(at as usize) { a.value(at as usize) } else { "null" });
        texts.collect::<Vec<_>>().join(":")
    };
    let one = |row: usize| {
        let members: Vec<String> = match offsets.and_then(|ends| ends.get(row..row + 2)) {
            Some(&[from, to]) => (from..to).map(child).collect(),
            _ => fields(&parts, row),
        };
        if c.kind == Kind::List {
            format!("[{}]", members.join(","))
        } else {
            format!("{{{}}}", members.join(","))
        }
    };
    Ok((0..array.len()).map(|row| array.is_valid(row).then(|| one(row))).collect())
}

fn fields(parts: &[(&Column, StringArray)], row: usize) -> Vec<String> {
    let mut keys = BTreeSet::new();
    let set = parts.iter().filter(|(_, texts)| texts.is_valid(row));
    let set = set.filter_map(|(c, texts)| Some((c.path.last()?, texts.value(row))));
    set.filter(|(key, _)| keys.insert(*key)).map(|(key, text)| format!("{}:{text}", quoted(key))).collect()
}
