//! Rebuilds one JSON object per row from the typed columns of a file that has no raw values.
//!
//! Invariants:
//! - Only the keys that the wanted columns need are written.
//! - Numbers are written as numbers, and text, times and dates as strings, so that a decoder treats them like new values.
//! - Text that looks like a number is written as one only if a numeric column has it too, or none could have held it.
//!
//! Called by `fill`.

use crate::columns::path::spellings;
use crate::columns::{Column, Columns, EVERY_KEY, EXACT_MAX, Kind, Number, strict_number};
use crate::write::cast::as_text;
use arrow_array::builder::BinaryBuilder;
use arrow_array::{Array, ArrayRef, BinaryArray, StringArray};
use arrow_schema::ArrowError;
use std::collections::BTreeSet;

/// A key on the way to columns; the first one stands for the outermost object.
#[derive(Default)]
struct Key {
    /// In quotes.
    text: String,
    below: Vec<usize>,
    /// The columns that hold this key's values, the most faithful one first.
    sources: Vec<Source>,
    /// A wanted column for this key is a struct, list or map.
    is_container: bool,
}

#[derive(Clone, Copy)]
struct Source {
    id: i32,
    kind: Kind,
    /// Its values are whole objects.
    is_map: bool,
}

type Texts = Vec<(Source, StringArray)>;

pub struct Written {
    keys: Vec<Key>,
    /// The file is of format version 1, where a value went only into the first column that could take it.
    is_old: bool,
    /// Text is that of CSV fields, which the decoder reads as such.
    pub is_csv: bool,
    table: Columns,
}

/// The keys that lead to a column's values.
fn path_of(c: &Column) -> &[String] {
    c.path.strip_suffix(&[EVERY_KEY.to_string()]).unwrap_or(&c.path)
}

/// Whether a text is an array or an object, and no container that the file has says that it was a string.
fn was_container(text: &str, row: usize, all: &Texts) -> bool {
    let is_alike = |s: &Source| s.kind.is_container() && (s.kind == Kind::List) == text.starts_with('[');
    text.starts_with(['[', '{'])
        && all.iter().all(|(s, array)| !is_alike(s) || array.is_valid(row))
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Objects with the members of both arrays. Those of `rest` come last, so the text of a CSV field wins over what a column made of it.
pub fn overlaid(written: &BinaryArray, rest: &BinaryArray) -> BinaryArray {
    let one = |(written, rest): (Option<&[u8]>, Option<&[u8]>)| match (written, rest) {
        (Some([first @ .., b'}']), Some([b'{', more @ ..])) if more != b"}" => {
            Some([first, b",", more].concat())
        }
        _ => written.or(rest).map(<[u8]>::to_vec),
    };
    written.iter().zip(rest).map(one).collect()
}

impl Written {
    /// For these wanted columns, of the table's columns that the file has.
    pub fn new(wanted: &Columns, table: &Columns, has: &BTreeSet<i32>, is_old: bool) -> Written {
        let mut out = Written { keys: vec![Key::default()], is_old, is_csv: false, table: table.clone() };
        let asked = wanted.roots().filter(|c| c.is_asked).flat_map(|c| spellings(&c.path));
        let paths: Vec<Vec<String>> = wanted.roots().map(|c| path_of(c).to_vec()).chain(asked).collect();
        let is_near = |o: &Column| {
            let (at, has_objects) = (path_of(o), o.kind == Kind::String || o.kind.is_container());
            paths.iter().any(|w| at.starts_with(w) || (w.starts_with(at) && has_objects))
        };
        for c in wanted.roots().filter(|c| c.kind.is_container()) {
            let at = c.path.iter().fold(0, |at, key| out.key(at, key));
            out.keys.iter_mut().skip(at).take(1).for_each(|key| key.is_container = true);
        }
        let sources = table.roots().filter(|o| !o.path.is_empty() && has.contains(&o.id) && is_near(o));
        for o in sources {
            let at = path_of(o).iter().fold(0, |at, key| out.key(at, key));
            if let Some(key) = out.keys.get_mut(at) {
                let is_map = o.path.last().is_some_and(|k| k == EVERY_KEY);
                key.sources.push(Source { id: o.id, kind: o.kind, is_map });
            }
        }
        for key in &mut out.keys {
            // String columns first, because they keep the original text; then the newest, because it holds the most.
            let order = |s: &Source| if s.kind == Kind::String { (false, s.id) } else { (true, -s.id) };
            key.sources.sort_by_key(order);
        }
        out
    }

    pub fn of_csv(self, is_csv: bool) -> Written {
        Written { is_csv, ..self }
    }

    fn key(&mut self, above: usize, text: &str) -> usize {
        let text = serde_json::Value::from(text).to_string();
        let below = self.keys.get(above).map(|k| k.below.clone()).unwrap_or_default();
        if let Some(at) = below.into_iter().find(|at| self.keys.get(*at).is_some_and(|k| k.text == text)) {
            return at;
        }
        let at = self.keys.len();
        self.keys.push(Key { text, ..Key::default() });
        if let Some(k) = self.keys.get_mut(above) {
            k.below.push(at);
        }
        at
    }

    pub fn needs(&self, id: i32) -> bool {
        self.keys.iter().flat_map(|k| &k.sources).any(|s| s.id == id)
    }

    /// `by_id` gives the file's columns; a row of which none has a value is null.
    pub fn rows(
        &self,
        rows: usize,
        by_id: impl Fn(i32) -> Option<ArrayRef>,
    ) -> Result<BinaryArray, ArrowError> {
        let texts = |key: &Key| -> Result<Texts, ArrowError> {
            let found = key.sources.iter().filter_map(|s| Some((*s, by_id(s.id)?)));
            let text =
                |id: i32, array: &ArrayRef| match self.table.by_id(id).filter(|c| c.kind.is_container()) {
                    Some(container) => super::json::texts(&self.table, container, array),
                    None => as_text(array),
                };
            found.map(|(source, array)| Ok((source, text(source.id, &array)?))).collect()
        };
        let texts = self.keys.iter().map(texts).collect::<Result<Vec<_>, _>>()?;
        let mut out = BinaryBuilder::new();
        let mut value = Vec::new();
        for row in 0..rows {
            value.clear();
            match self.write(0, row, &texts, &mut value) {
                true => out.append_value(&value),
                false => out.append_null(),
            }
        }
        Ok(out.finish())
    }

    /// Appends the key's value in this row; false if it has none.
    fn write(&self, at: usize, row: usize, texts: &[Texts], out: &mut Vec<u8>) -> bool {
        let (Some(key), Some(all)) = (self.keys.get(at), texts.get(at)) else { return false };
        let Some((source, array)) = all.iter().find(|(_, array)| array.is_valid(row)) else {
            return self.object(key, row, texts, out);
        };
        let text = array.value(row);
        let is_bare = match source.kind {
            Kind::Timestamp | Kind::Timestamptz | Kind::Date | Kind::Binary => false,
            Kind::String if self.is_csv => false,
            // A string column can also hold a whole object or an array.
            Kind::String => {
                (text.starts_with('{') && (source.is_map || !key.below.is_empty()))
                    || (key.is_container && was_container(text, row, all))
                    || self.is_number(source.id, text, row, all)
            }
            _ => true,
        };
        match is_bare {
            true => out.extend_from_slice(text.as_bytes()),
            false => out.extend_from_slice(serde_json::Value::from(text).to_string().as_bytes()),
        }
        true
    }

    fn object(&self, key: &Key, row: usize, texts: &[Texts], out: &mut Vec<u8>) -> bool {
        let start = out.len();
        out.push(b'{');
        for at in &key.below {
            let from = out.len();
            if from > start + 1 {
                out.push(b',');
            }
            out.extend_from_slice(self.keys.get(*at).map_or(&[], |k| k.text.as_bytes()));
            out.push(b':');
            if !self.write(*at, row, texts, out) {
                out.truncate(from);
            }
        }
        if out.len() == start + 1 {
            out.truncate(start);
            return false;
        }
        out.push(b'}');
        true
    }

    /// Whether a text in the column with this id was written as a number.
    fn is_number(&self, id: i32, text: &str, row: usize, all: &Texts) -> bool {
        let Some(n) = strict_number(text) else { return false };
        if all.iter().any(|(s, array)| s.kind.is_number() && array.is_valid(row)) {
            return true;
        }
        let has = |kind: Kind| all.iter().any(|(s, _)| s.kind == kind && (!self.is_old || s.id < id));
        let would_be_held = match n {
            Number::Int(v) => has(Kind::Long) || (has(Kind::Double) && v.unsigned_abs() <= EXACT_MAX),
            Number::Float(_) if self.is_old => has(Kind::Double),
            // A fraction in a `long` column's path gets a double column before its rows are written.
            Number::Float(_) => has(Kind::Long) || has(Kind::Double),
            Number::Huge => false,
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
        let again = |kinds: &[Kind], text: &str| {
            let column = |(id, kind): (i32, &Kind)| Column {
                id,
                path: vec!["n".into()],
                kind: *kind,
                ..Column::default()
            };
            let all = Columns::new((100..).zip(kinds).map(column).collect());
            let has: BTreeSet<i32> = all.list().iter().map(|c| c.id).collect();
            let by_id = |id: i32| -> Option<ArrayRef> {
                match all.by_id(id)?.kind {
                    Kind::String => Some(Arc::new(StringArray::from(vec![text]))),
                    kind => Some(arrow_array::new_null_array(&kind.data_type()?, 1)),
                }
            };
            let rows = Written::new(&all, &all, &has, true).rows(1, by_id).unwrap();
            String::from_utf8(rows.value(0).to_vec()).unwrap()
        };
        assert_eq!(again(&[Kind::Long, Kind::Double, Kind::String], "12.50"), r#"{"n":"12.50"}"#);
        assert_eq!(again(&[Kind::Long, Kind::String], "7"), r#"{"n":"7"}"#);
        assert_eq!(again(&[Kind::Long, Kind::String, Kind::Double], "12.50"), r#"{"n":12.50}"#);
    }
}
