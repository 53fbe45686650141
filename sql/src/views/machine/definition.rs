//! What is stored of a view, a table or a schema, and how a table's columns follow its query.
//!
//! A definition with a `Schedule` is *stored*: its rows are in a topic. That is either a *scheduled table*, which SQL calls a
//! materialized view, or a plain table. Members with a default are missing in the records of older releases.

use crate::names::NameScope;
use crate::syntax::change::Kind;
use crate::values::{Ty, cast};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The column with the time at which a row was written.
pub const RUN_AT: &str = "run_at";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Creator {
    pub principal: String,
    pub address: String,
}

/// Where a table's rows are until they have moved to the topic of its name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Away {
    pub topic: String,
    pub since_ms: i64,
}

pub type Bookmarks = BTreeMap<String, BTreeMap<i64, i64>>;

/// A column that only earlier runs have.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RetiredColumn {
    name: String,
    stored_name: String,
    ty: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedule {
    /// The id of its topic. Runs and attempts have it too, which tells them from those of a dropped table of the same name.
    /// Empty while only a session has its rows.
    pub id: String,
    pub created_ms: i64,
    /// `None` if it runs only at REFRESH.
    pub every_ms: Option<i64>,
    /// Each run adds to the earlier ones, instead of replacing them.
    pub is_append: bool,
    /// The names of its columns in the topic.
    pub stored: Vec<String>,
    /// How long runs stay. `None` is for ever, or in older records unknown.
    pub keep_ms: Option<i64>,
    /// How old a row of the first table must be before a run reads it.
    pub wait_ms: Option<i64>,
    /// Made WITH NO DATA, so its first run waits for a REFRESH.
    pub starts_empty: bool,
    /// Made by CREATE TABLE: it has no query, and each INSERT is a run.
    pub is_table: bool,
    /// The columns with NOT NULL.
    pub required: Vec<String>,
    /// By column, the `n` of `varchar(n)`.
    pub lengths: BTreeMap<String, u64>,
    pub retired: Vec<RetiredColumn>,
    pub away: Option<Away>,
    /// Where tables in the mode `append` had stopped reading its earlier topics: by topic id and offset, the offset in this one.
    pub bookmarks: Bookmarks,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    pub sql: String,
    /// The names of columns that were given in brackets.
    pub names: Vec<String>,
    /// The names and types of its columns. Those of a view may have changed since.
    pub shape: Vec<(String, String)>,
    /// The keys of the tables and views that it reads.
    pub sources: Vec<String>,
    pub creator: Creator,
    pub schedule: Option<Schedule>,
    /// Random. It stays through renames, and tells it from others that have had its name.
    #[serde(default)]
    pub serial: String,
    #[serde(default)]
    pub scope: NameScope,
    /// By column. Its own is under the empty name.
    #[serde(default)]
    pub comments: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SchemaDefinition {
    pub creator: Creator,
    pub comment: Option<String>,
}

/// A column of a stored table.
#[derive(Clone)]
pub struct StoredColumn {
    pub name: String,
    /// Its name in the topic's records and table.
    pub stored_name: String,
    pub ty: Ty,
}

fn type_named(name: &str) -> Ty {
    Ty::named(name).unwrap_or(Ty::Text)
}

/// A column's name in the topic: not `taken`, and so plain that the broker does not rename it for the table.
fn stored_name(name: &str, taken: &[StoredColumn]) -> String {
    let lower = name.to_lowercase();
    let words =
        lower.split(|character: char| !character.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let plain = Vec::from_iter(words).join("_");
    let first = match plain.chars().next() {
        None => "column".into(),
        Some('0'..='9') => format!("column_{plain}"),
        // That prefix is reserved for the columns that every table has, such as `kafka_offset`.
        _ if plain.starts_with("kafka_") => format!("source_{plain}"),
        _ => plain,
    };

    let mut choices = std::iter::once(first.clone()).chain((2..).map(|number| format!("{first}_{number}")));
    choices
        .find(|choice| choice != RUN_AT && taken.iter().all(|column| column.stored_name != *choice))
        .unwrap_or_default()
}

/// The type that holds the values of both, if the broker can convert the stored ones to it.
pub fn wider(stored: Ty, new: Ty) -> Option<Ty> {
    match (stored, new) {
        _ if stored == new => Some(stored),
        (Ty::Array(stored), Ty::Array(new)) => wider(*stored, *new).map(Ty::array),
        (Ty::Array(_) | Ty::Bytea, _) | (_, Ty::Array(_) | Ty::Bytea) => None,
        _ if stored.is_text() => Some(stored),
        _ if new.is_text() => Some(Ty::Text),
        _ if stored.is_number() => cast::common(stored, new)
            .filter(|ty| ty.is_number())
            .map(|ty| if ty.is_float() { Ty::Float8 } else { ty }),
        _ => cast::common(stored, new).filter(|ty| matches!(ty, Ty::Timestamp | Ty::Timestamptz)),
    }
}

impl Definition {
    pub fn kind(&self) -> Kind {
        match &self.schedule {
            None => Kind::View,
            Some(schedule) if schedule.is_table => Kind::Table,
            Some(_) => Kind::Materialized,
        }
    }

    pub fn columns(&self) -> impl Iterator<Item = (&str, Ty)> {
        self.shape.iter().map(|(name, ty)| (name.as_str(), type_named(ty)))
    }

    /// Empty for a view.
    pub fn stored_columns(&self) -> Vec<StoredColumn> {
        let stored = self.schedule.iter().flat_map(|schedule| &schedule.stored);
        self.columns()
            .zip(stored)
            .map(|((name, ty), stored)| StoredColumn { name: name.into(), stored_name: stored.clone(), ty })
            .collect()
    }

    /// With those that only earlier runs have.
    pub fn all_stored_columns(&self) -> Vec<StoredColumn> {
        let retired = self.schedule.iter().flat_map(|schedule| schedule.retired.clone());
        let as_column =
            |RetiredColumn { name, stored_name, ty }| StoredColumn { name, stored_name, ty: type_named(&ty) };
        self.stored_columns().into_iter().chain(retired.map(as_column)).collect()
    }

    /// Gives it these columns. A stored table loses no value by that: a column only becomes wider, and one that goes is retired.
    pub fn reshape<'a>(&mut self, columns: impl IntoIterator<Item = (&'a str, Ty)>) {
        let mut all = self.all_stored_columns();
        let mut current = Vec::new();
        for (name, ty) in columns {
            current.push(match all.iter().find(|known| known.name == name) {
                Some(known) => StoredColumn { ty: wider(known.ty, ty).unwrap_or(known.ty), ..known.clone() },
                None => {
                    let new = StoredColumn { name: name.into(), stored_name: stored_name(name, &all), ty };
                    all.push(new.clone());
                    new
                }
            });
        }

        self.shape = current.iter().map(|column| (column.name.clone(), column.ty.full_name())).collect();
        if let Some(schedule) = &mut self.schedule {
            all.retain(|column| current.iter().all(|kept| kept.name != column.name));
            schedule.retired = all
                .into_iter()
                .map(|StoredColumn { name, stored_name, ty }| RetiredColumn {
                    name,
                    stored_name,
                    ty: ty.full_name(),
                })
                .collect();
            schedule.stored = current.into_iter().map(|column| column.stored_name).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored() -> Definition {
        Definition { schedule: Some(Schedule::default()), ..Definition::default() }
    }

    #[test]
    fn each_column_gets_a_name_of_its_own() {
        let mut table = stored();
        table.reshape(
            ["Total Price", "total__price", "?column?", "城", "7 days", "kafka_offset", "Run At"]
                .map(|name| (name, Ty::Text)),
        );

        let wanted = [
            "total_price",
            "total_price_2",
            "column",
            "column_2",
            "column_7_days",
            "source_kafka_offset",
            "run_at_2",
        ];
        assert_eq!(table.schedule.unwrap().stored, wanted);
    }

    #[test]
    fn a_column_never_gets_narrower_and_comes_back_with_its_values() {
        let mut table = stored();
        table.reshape([("a b", Ty::Int8), ("price", Ty::Int8)]);
        table.reshape([("a_b", Ty::Bool), ("price", Ty::Float4)]);
        table.reshape([("price", Ty::Int4), ("a b", Ty::Int4)]);

        let all = Vec::from_iter(
            table
                .all_stored_columns()
                .into_iter()
                .map(|column| format!("{} {}", column.stored_name, column.ty)),
        );
        assert_eq!(all, ["price double precision", "a_b bigint", "a_b_2 boolean"]);
    }
}
