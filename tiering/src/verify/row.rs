//! Compares one row of a file with its record: the frozen columns directly, and the typed ones by decoding the value again.
//!
//! Called by `verify`.

use super::found::{Batch, DataFileRows};
use super::wanted::Wanted;
use crate::columns::{Kind, Records};
use crate::write::cast::as_type;
use crate::write::rows::{KEY_WAS_NULL, VALUE_WAS_NULL};
use arrow_array::{Array, ArrayRef};
use schemas::frame::Tag;
use std::collections::{BTreeMap, BTreeSet};

/// Typed columns as the log's values give them.
pub struct Derived {
    columns: Vec<ArrayRef>,
    /// `problems`: rows whose values do not parse. `notes`: rows in which a column lacks the written value.
    problems: BTreeSet<usize>,
    notes: BTreeMap<usize, Note>,
    schema_ids: BTreeMap<usize, Tag>,
    by_schema: BTreeMap<usize, bool>,
}

/// Whether a row must have a reason in `kafka_error`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Note {
    Needed,
    /// It is only about keys without a column, which a topic with named columns does not look at.
    Optional,
}

/// The result of decoding one value.
#[derive(Clone, Copy, Default)]
pub struct Verdict {
    pub is_problem: bool,
    pub note: Option<Note>,
    pub schema_id: Option<Tag>,
    /// A schema has decoded it, so its row may have kept its bytes beside the columns.
    pub may_keep: bool,
}

impl Derived {
    pub fn verdict(&self, row: usize) -> Verdict {
        Verdict {
            is_problem: self.problems.contains(&row),
            note: self.notes.get(&row).copied(),
            schema_id: self.schema_ids.get(&row).copied(),
            may_keep: self.by_schema.contains_key(&row),
        }
    }
}

pub fn derive(records: &Records<'_>, file: &mut DataFileRows) -> Option<Derived> {
    let decoder = file.decoder.as_mut()?;
    decoder.decode_records(records, |_| true);
    let decoded = decoder.finish().ok()?;
    let mut columns = decoded.columns;
    if let (Some((at, _)), Some(rest)) = (file.columns.rest(), decoded.rest)
        && let Some(column) = columns.get_mut(at)
    {
        *column = rest;
    }
    let is_optional = |part: &str| part.starts_with("and ") || file.columns.is_about_other_key(part);
    let note = |text: &str| if text.split("; ").all(is_optional) { Note::Optional } else { Note::Needed };
    Some(Derived {
        columns,
        problems: decoded.problems.into_iter().map(|(row, _)| row).collect(),
        notes: decoded.notes.into_iter().map(|(row, text)| (row, note(&text))).collect(),
        schema_ids: decoded.schema_ids.into_iter().collect(),
        by_schema: decoded.by_schema.into_iter().collect(),
    })
}

/// What is different in the frozen columns.
pub fn difference(b: &Batch, row: usize, want: &Wanted, v: Verdict, replaces: bool) -> Option<&'static str> {
    let is_bad_time = matches!(want.timestamp, Some(Err(_)));
    let has_bad_name = want.headers.iter().any(|(name, _)| str::from_utf8(name).is_err());
    let is_undecodable = want.undecodable_to.is_some();
    // Typed columns stand for the value.
    let is_kept = v.is_problem || is_undecodable || (v.may_keep && b.value(row).is_some());
    let replaced = replaces && !is_kept;
    let has_note = v.note.is_some_and(|note| note == Note::Needed || b.has_error(row));
    let has_error = v.is_problem || has_note || is_bad_time || has_bad_name || is_undecodable;
    let schema_id = v.schema_id.map(|id| id.to_string());
    let mut attributes = want.attributes;
    if replaces {
        attributes |= if want.value.is_none() { VALUE_WAS_NULL } else { 0 };
        attributes |= if want.key.is_none() { KEY_WAS_NULL } else { 0 };
    }
    let value = want.value.as_deref().filter(|_| !replaced);
    match () {
        () if b.timestamp(row) != want.timestamp => Some("kafka_timestamp differs"),
        () if b.leader_epoch(row) != Some(want.leader_epoch) => Some("kafka_leader_epoch differs"),
        () if b.attributes(row) != Some(attributes) => Some("kafka_attributes differs"),
        () if b.base_offset(row) != Some(want.base_offset) => Some("kafka_batch_base_offset differs"),
        () if b.producer(row) != want.producer => Some("the producer's id, epoch or sequence differs"),
        () if b.key(row) != want.key.as_deref() => Some("kafka_key differs"),
        () if b.value(row) != value => Some("kafka_value differs"),
        () if has_bad_name && !b.parsed_error(row).has_header_names() => {
            Some("the row lacks the bytes of a header's name that is not UTF-8; a rebuild adds them")
        }
        () if b.headers(row).as_ref() != Some(&want.headers) => Some("kafka_headers differs"),
        () if b.has_error(row) != has_error => Some("kafka_error differs"),
        () if b.schema_id(row) != schema_id.as_deref() => Some("kafka_schema_id differs"),
        () => None,
    }
}

/// Pairs of a file's typed column and its expected values, for the columns that are not entirely equal.
pub fn suspects(b: &Batch, d: &Derived, file: &DataFileRows) -> Vec<(ArrayRef, ArrayRef)> {
    let mut out = Vec::new();
    for (column, want) in file.columns.roots().zip(&d.columns) {
        let Some(found) = b.typed(column.id) else { continue };
        // Skip text derived from numbers or times, which may be formatted differently, and `value_rest`, which is not updated
        // when columns are added.
        let is_rest = column.path.is_empty() && !file.provenance.derived.is_empty();
        let has_text = column.kind == Kind::String || column.kind.is_container();
        if is_rest || (file.provenance.derived.contains(&column.id) && has_text) {
            continue;
        }
        // The names in a container may have moved, too.
        let renamed = column.kind.is_container().then(|| as_type(found, want.data_type()).ok()).flatten();
        let found = renamed.as_ref().unwrap_or(found);
        if found.data_type() != want.data_type() || found.to_data() != want.to_data() {
            out.push((found.clone(), want.clone()));
        }
    }
    out
}

/// `is_old`: by the rules of format version 1 a value went into one column of several.
pub fn typed_difference(row: usize, suspects: &[(ArrayRef, ArrayRef)], is_old: bool) -> Option<&'static str> {
    let is_same = |(found, want): &(ArrayRef, ArrayRef)| {
        let is_elsewhere = is_old && (found.is_null(row) || want.is_null(row));
        found.data_type() == want.data_type()
            && (is_elsewhere || found.slice(row, 1).to_data() == want.slice(row, 1).to_data())
    };
    if suspects.iter().all(is_same) { None } else { Some("a typed column differs") }
}
