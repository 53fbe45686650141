//! What a table tells its readers about its columns: comments in the schema, and warnings in the status.
//!
//! Invariant: the texts depend on the columns alone, so every broker gives the same.

use super::kind::{Kind, Mark};
use super::list::{Column, Columns, Role};
use super::observed::{Sort, Sorts};
use std::collections::BTreeMap;

/// CSV fields whose meaning depends on the column's decimal mark.
pub(super) const AMBIGUOUS: [Sort; 3] = [Sort::PointOrGroup, Sort::CommaOrGroup, Sort::Pair];

/// Something about a column that its owner should check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    pub column: String,
    pub text: String,
    pub repair: Repair,
}

/// The setting that ends a doubt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// The column with this id needs this type in `lake.columns`.
    Type(i32, String),
    /// `lake.csv.decimal`.
    Decimal(char),
    /// The user must correct the name in `lake.columns`.
    Name,
}

/// Whether the column's values leave room for another decimal mark.
fn is_mark_guessed(c: &Column) -> bool {
    let is_shown = c.sorts.has_any(&Sort::FRACTIONS) || c.sorts.has_any(&Sort::GROUPED);
    let is_disputed = c.reading.is_guess || c.reading.mark == Some(Mark::Both);
    !is_shown || (is_disputed && c.sorts.has_any(&[Sort::PointOrGroup, Sort::CommaOrGroup]))
}

/// What was decided for a column, if its type does not say it.
fn decision(c: &Column) -> Option<String> {
    let has_numbers =
        c.sorts.has_any(&AMBIGUOUS) || c.sorts.has_any(&[Sort::CommaNumber, Sort::GroupedCommaNumber]);
    let guessed = |is_guess| if is_guess { " (guessed)" } else { "" };
    match (c.reading.unit, c.reading.mark) {
        (Some(unit), _) => {
            Some(format!("numbers are {} since 1970{}", unit.name(), guessed(c.reading.is_guess)))
        }
        (_, Some(Mark::Both)) => Some("both decimal marks occur, so 1.200 and 1,200 are guessed".into()),
        (_, Some(mark)) if has_numbers => {
            Some(format!("the decimal mark is a {}{}", mark.name(), guessed(is_mark_guessed(c))))
        }
        _ if c.kind != Kind::String || c.is_asked || c.sorts.has(Sort::Text) => None,
        _ if c.sorts.has(Sort::Power) => Some("values such as 12E3 are codes (guessed)".into()),
        _ if c.sorts.has_any(&AMBIGUOUS) => Some("values such as 2,4 and 1,200 are text (guessed)".into()),
        _ => None,
    }
}

fn doubt(c: &Column) -> Option<(String, Repair)> {
    let named = |what: &str| Repair::Type(c.id, format!("{} {what}", c.kind));
    let units = [(Sort::Seconds, "seconds"), (Sort::Micros, "micros"), (Sort::Nanos, "nanos")];
    let likely = units.into_iter().find(|(sort, _)| c.sorts.has(*sort)).filter(|_| c.is_asked);
    match (c.reading.unit, likely) {
        (Some(unit), _) => return Some((decision(c).filter(|_| c.reading.is_guess)?, named(unit.name()))),
        (None, Some((_, unit))) => {
            return Some((
                format!("numbers are read as millis since 1970, but some look like {unit}"),
                named(unit),
            ));
        }
        (None, None) => {}
    }
    if c.is_asked && c.sorts == Sorts::FRESH && c.parent.is_none() && !c.is_open {
        return Some(("no record has had this field".into(), Repair::Name));
    }
    if c.sorts.has(Sort::NoDays) && !c.sorts.has(Sort::Count) {
        let text = "numbers are read as days since 1970, but they look like years or a spreadsheet's days";
        return Some((text.into(), Repair::Type(c.id, Kind::Long.to_string())));
    }
    let repair = match c.reading.mark {
        Some(Mark::Comma) => Repair::Decimal('.'),
        None if c.sorts.has(Sort::Power) => Repair::Type(c.id, Kind::Double.to_string()),
        _ => Repair::Decimal(','),
    };
    let is_guess = c.reading.mark.is_none() || is_mark_guessed(c);
    Some((decision(c).filter(|_| is_guess)?, repair))
}

impl Columns {
    /// Whether a part of `kafka_error` is about a bare word such as `NaN` under a key that none of these columns is for. Only a
    /// decoder that looks for new columns gives that reason.
    pub fn is_about_other_key(&self, reason: &str) -> bool {
        let name = reason.strip_suffix(super::value::NO_JSON).and_then(|rest| rest.rsplit_once(": "));
        name.is_some_and(|(name, _)| {
            self.list().iter().all(|c| c.path.join(".") != name && self.full_name(c) != name)
        })
    }

    /// Whether it is about a bare word that one of these columns cannot hold.
    pub fn is_about_refused_word(&self, reason: &str) -> bool {
        let name = reason.strip_suffix(super::value::NO_JSON).and_then(|rest| rest.rsplit_once(": "));
        let refuses = |c: &&Column| c.kind != Kind::String && !c.kind.is_container() && !self.is_replaced(c);
        name.is_some_and(|(name, _)| {
            self.living().filter(refuses).any(|c| c.path.join(".") == name || self.full_name(c) == name)
        })
    }

    /// Which values a column lacks.
    pub fn missing(&self, c: &Column) -> Option<String> {
        let text = self.living().find(|t| t.role == Role::Text && t.path == c.path && t.id != c.id);
        // Until a wider column takes the name, this one lacks what does not fit it.
        let heir =
            self.living().find(|h| h.is_open && h.takes_name && h.after == Some(c.id) && h.path == c.path);
        match (heir, text) {
            _ if c.is_open && c.is_late => Some("some rows lack values that they should have".into()),
            _ if c.is_open => Some("older rows are still being filled in".into()),
            (Some(Column { name, .. }), _) => Some(format!(
                "newer values may be in {name} alone, which takes this name once it is complete"
            )),
            (None, Some(text)) if c.role == Role::Plain && c.kind != Kind::String => {
                let held = if c.kind.is_number() { "numbers".into() } else { format!("{}s", c.kind) };
                Some(format!("{held} only, all values are in {}", text.name))
            }
            _ => None,
        }
    }

    /// Column docs for the schema, by id: the source path if the name does not show it, the decisions by which it reads values,
    /// and which values it lacks.
    pub fn notes(&self) -> BTreeMap<i32, String> {
        let one = |c: &Column| {
            let keys =
                if c.parent.is_some() { c.path.last().cloned() } else { Some(super::path::shown(&c.path)) };
            let source = keys.filter(|keys| !c.path.is_empty() && *keys != c.name);
            let parts: Vec<String> = [source, decision(c), self.missing(c)].into_iter().flatten().collect();
            (!parts.is_empty()).then(|| (c.id, parts.join("; ")))
        };
        self.living().filter_map(one).collect()
    }

    /// The guesses, and the columns that look wrong. The columns must be marked (`Format::marked`).
    pub fn doubts(&self) -> Vec<Doubt> {
        let one =
            |c: &Column| doubt(c).map(|(text, repair)| Doubt { column: self.full_name(c), text, repair });
        self.living().filter(|c| !self.is_replaced(c)).filter_map(one).collect()
    }
}
