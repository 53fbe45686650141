//! What a table tells its readers about its columns: comments in the schema, and warnings in the status.
//!
//! A column's `reading` is its unit of time or its decimal mark. Its `sorts` are the classes of values that it has had, `FRESH`
//! if none yet: `PointOrGroup` is `1.200`, `Pair` is `2,4`, `Power` is `12E3`, and `Count` is a plausible count since 1970. It
//! `is_asked` if the user named its type, `is_open` while its backfill is pending, and `is_late` if any file may lack its values.
//! It is *living* until a column that replaces it has taken its name.
//!
//! Invariant: the texts depend on the columns alone, so every broker gives the same.

use super::kind::{ColumnKind, DecimalMark};
use super::list::{Column, ColumnRole, Columns};
use super::observed::{ValueSort, ValueSorts};
use crate::row_error::key_of_bare_word;
use std::collections::BTreeMap;

/// CSV fields whose meaning depends on the column's decimal mark.
pub(super) const AMBIGUOUS: [ValueSort; 3] =
    [ValueSort::PointOrGroup, ValueSort::CommaOrGroup, ValueSort::Pair];

/// Something about a column that its owner should check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDoubt {
    pub column: String,
    pub text: String,
    pub repair: DoubtRepair,
}

/// The setting that ends a doubt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DoubtRepair {
    /// The column with this id needs this type in `lake.columns`.
    Type(i32, String),
    /// `lake.csv.decimal`.
    Decimal(char),
    /// The user must correct the name in `lake.columns`.
    Name,
}

/// Whether the column's values leave room for another decimal mark.
fn is_mark_guessed(column: &Column) -> bool {
    // Values such as `1.5` (`FRACTIONS`) and `1,234,567` (`GROUPED`) show what a mark is for.
    let is_shown = column.sorts.has_any(&ValueSort::FRACTIONS) || column.sorts.has_any(&ValueSort::GROUPED);
    let is_disputed = column.reading.is_guess || column.reading.mark == Some(DecimalMark::Both);
    !is_shown || (is_disputed && column.sorts.has_any(&[ValueSort::PointOrGroup, ValueSort::CommaOrGroup]))
}

/// What was decided for a column, if its type does not say it.
fn describe_decision(column: &Column) -> Option<String> {
    let Column { sorts, reading, .. } = column;
    let guessed = |is_guess| if is_guess { " (guessed)" } else { "" };

    if let Some(unit) = reading.unit {
        return Some(format!("numbers are {} since 1970{}", unit.name(), guessed(reading.is_guess)));
    }
    if reading.mark == Some(DecimalMark::Both) {
        return Some("both decimal marks occur, so 1.200 and 1,200 are guessed".into());
    }

    // The mark is worth a note if it decides a value's meaning, or if values have a decimal comma.
    let mark_matters =
        sorts.has_any(&AMBIGUOUS) || sorts.has_any(&[ValueSort::CommaNumber, ValueSort::GroupedCommaNumber]);
    if mark_matters && let Some(mark) = reading.mark {
        return Some(format!("the decimal mark is a {}{}", mark.name(), guessed(is_mark_guessed(column))));
    }

    let is_text_by_guess =
        column.kind == ColumnKind::String && !column.is_asked && !sorts.has(ValueSort::Text);
    if is_text_by_guess && sorts.has(ValueSort::Power) {
        Some("values such as 12E3 are codes (guessed)".into())
    } else if is_text_by_guess && sorts.has_any(&AMBIGUOUS) {
        Some("values such as 2,4 and 1,200 are text (guessed)".into())
    } else {
        None
    }
}

/// The first thing about a column that its owner should check, if there is any.
fn doubt_about(column: &Column, all: &Columns) -> Option<ColumnDoubt> {
    let Column { id, sorts, reading, .. } = *column;
    let doubt =
        |text: String, repair: DoubtRepair| ColumnDoubt { column: all.full_name(column), text, repair };
    let name_unit = |unit: &str| DoubtRepair::Type(id, format!("{} {unit}", column.kind));

    if let Some(unit) = reading.unit {
        if !reading.is_guess {
            return None;
        }
        return Some(doubt(describe_decision(column)?, name_unit(unit.name())));
    }

    for (sort, unit) in
        [(ValueSort::Seconds, "seconds"), (ValueSort::Micros, "micros"), (ValueSort::Nanos, "nanos")]
    {
        if column.is_asked && sorts.has(sort) {
            let text = format!("numbers are read as millis since 1970, but some look like {unit}");
            return Some(doubt(text, name_unit(unit)));
        }
    }

    if column.is_asked && sorts == ValueSorts::FRESH && column.parent.is_none() && !column.is_open {
        return Some(doubt("no record has had this field".into(), DoubtRepair::Name));
    }

    if sorts.has(ValueSort::NoDays) && !sorts.has(ValueSort::Count) {
        let text = "numbers are read as days since 1970, but they look like years or a spreadsheet's days";
        return Some(doubt(text.into(), DoubtRepair::Type(id, ColumnKind::Long.to_string())));
    }

    if reading.mark.is_some() && !is_mark_guessed(column) {
        return None;
    }
    // The repair is the setting that would have decided the other way.
    let repair = match reading.mark {
        Some(DecimalMark::Comma) => DoubtRepair::Decimal('.'),
        None if sorts.has(ValueSort::Power) => DoubtRepair::Type(id, ColumnKind::Double.to_string()),
        _ => DoubtRepair::Decimal(','),
    };
    Some(doubt(describe_decision(column)?, repair))
}

/// The keys that a column's values come from, unless its name shows them.
fn describe_source(column: &Column) -> Option<String> {
    let last_key = column.path.last()?;
    let source = if column.parent.is_some() { last_key.clone() } else { super::path::shown(&column.path) };
    (source != column.name).then_some(source)
}

impl Columns {
    /// Whether `name` is the column's path or its full name.
    fn is_called(&self, column: &Column, name: &str) -> bool {
        column.path.join(".") == name || self.full_name(column) == name
    }

    /// Whether a part of `kafka_error` is about a bare word such as `NaN` under a key that none of these columns is for. Only a
    /// decoder that looks for new columns gives that reason.
    pub fn is_about_other_key(&self, reason: &str) -> bool {
        let Some(key) = key_of_bare_word(reason) else { return false };
        !self.list().iter().any(|column| self.is_called(column, key))
    }

    /// Whether a part of `kafka_error` is about a bare word such as `NaN` that one of these columns cannot hold.
    pub fn is_about_refused_word(&self, reason: &str) -> bool {
        let Some(key) = key_of_bare_word(reason) else { return false };
        self.living().any(|column| {
            let refuses_words = column.kind != ColumnKind::String && !column.kind.is_container();
            refuses_words && !self.is_replaced(column) && self.is_called(column, key)
        })
    }

    /// Tells a reader which values a column lacks, if any.
    pub fn describe_missing_values(&self, column: &Column) -> Option<String> {
        if column.is_open && column.is_late {
            return Some("some rows lack values that they should have".into());
        }
        if column.is_open {
            return Some("older rows are still being filled in".into());
        }

        // Until a wider column takes the name, this one lacks what does not fit it.
        let heir = self.living().find(|heir| {
            heir.is_open && heir.takes_name && heir.after == Some(column.id) && heir.path == column.path
        });
        if let Some(Column { name, .. }) = heir {
            return Some(format!(
                "newer values may be in {name} alone, which takes this name once it is complete"
            ));
        }

        // The `Plain` column has the path's name. A `Text` column beside it holds every value of that path as text.
        if column.role != ColumnRole::Plain || column.kind == ColumnKind::String {
            return None;
        }
        let text = self
            .living()
            .find(|text| text.role == ColumnRole::Text && text.path == column.path && text.id != column.id)?;
        let held = if column.kind.is_number() { "numbers".into() } else { format!("{}s", column.kind) };
        Some(format!("{held} only, all values are in {}", text.name))
    }

    /// Column docs for the schema, by id: the source path if the name does not show it, the decisions by which it reads values,
    /// and which values it lacks.
    pub fn notes(&self) -> BTreeMap<i32, String> {
        let mut notes = BTreeMap::new();
        for column in self.living() {
            let parts =
                [describe_source(column), describe_decision(column), self.describe_missing_values(column)];
            let parts: Vec<String> = parts.into_iter().flatten().collect();
            if !parts.is_empty() {
                notes.insert(column.id, parts.join("; "));
            }
        }
        notes
    }

    /// The guesses, and the columns that look wrong. The columns must have `is_asked` set (`Format::marked`).
    pub fn doubts(&self) -> Vec<ColumnDoubt> {
        self.living()
            .filter(|column| !self.is_replaced(column))
            .filter_map(|column| doubt_about(column, self))
            .collect()
    }
}
