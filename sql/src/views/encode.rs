//! A scheduled table's rows as JSON, and the `lake.columns` that make the same values of it again.
//!
//! A *scheduled table* is a materialized view. Each *run* of its query writes the rows to a topic, with the run's time in
//! `run_at`. That topic's config `lake.columns` declares the Iceberg columns that the broker fills from the JSON.
//!
//! Invariant: a value that the table could not hold fails the run, and never becomes null. Only a `numeric` without a scale is rounded.

use super::{Definition, RUN_AT, StoredColumn};
use crate::error::{Result, fail};
use crate::plan::ResultColumn;
use crate::values::text::Clock;
use crate::values::time::{DAY, Zone};
use crate::values::{Ty, Value, array_of, cast, json, numeric, text};
use base64::Engine;
use chrono::{DateTime, Datelike};
use datafusion::arrow::record_batch::RecordBatch;

/// The precision and scale of the column for a `numeric` whose values have scales of their own.
pub const NUMERIC_PRECISION: u8 = 38;
pub const NUMERIC_SCALE: u8 = 16;

fn lake_type(ty: Ty) -> String {
    match ty {
        Ty::Array(element) => format!("list<{}>", lake_type(*element)),
        Ty::Decimal(precision, scale) => format!("decimal({precision},{scale})"),
        Ty::Numeric => lake_type(Ty::Decimal(NUMERIC_PRECISION, NUMERIC_SCALE)),
        Ty::Bool => "boolean".into(),
        Ty::Int2 | Ty::Int4 => "int".into(),
        Ty::Int8 => "long".into(),
        Ty::Float4 => "float".into(),
        Ty::Float8 => "double".into(),
        Ty::Bytea => "binary".into(),
        // These have the same names in `lake.columns` as in their rows of `pg_type`.
        Ty::Date | Ty::Timestamp | Ty::Timestamptz => ty.row().name.into(),
        _ => "string".into(),
    }
}

pub fn lake_columns(columns: &[StoredColumn]) -> String {
    let declared = columns.iter().map(|column| format!("{} {}, ", column.stored_name, lake_type(column.ty)));
    declared.collect::<String>() + RUN_AT + " timestamptz"
}

/// A time as a JSON string. `None` unless its year has four digits at most.
fn time(micros: Option<i64>, form: &str) -> Option<String> {
    let time = DateTime::from_timestamp_micros(micros?).filter(|time| (1..=9999).contains(&time.year()))?;
    Some(format!("\"{}\"", time.format(form)))
}

/// A value as JSON. `None` if the table cannot hold it.
fn to_json(value: &Value<'_>, ty: Ty) -> Option<String> {
    Some(match (value, ty) {
        (Value::Null, _) => "null".into(),
        (Value::Array(elements), Ty::Array(element)) => {
            format!(
                "[{}]",
                elements.iter().map(|value| to_json(value, *element)).collect::<Option<Vec<_>>>()?.join(",")
            )
        }
        (Value::Bool(value), _) => value.to_string(),
        (Value::Float(value), _) if !value.is_finite() => return None,
        // Without a point it would be read as an integer, and lose its sign.
        (Value::Float(zero @ 0.0), _) => format!("{zero:.1}"),
        (Value::Numeric(value), Ty::Numeric) => {
            // Only a check that the rounded number fits the column's precision.
            numeric::unscaled(value, NUMERIC_PRECISION, NUMERIC_SCALE)?;
            numeric::rounded(value, NUMERIC_SCALE.into()).normalized().to_plain_string()
        }
        (Value::Bytes(value), _) => json::quoted(&base64::prelude::BASE64_STANDARD.encode(value)),
        (Value::Int(days), Ty::Date) => time(days.checked_mul(DAY), "%Y-%m-%d")?,
        (Value::Int(micros), Ty::Timestamp) => time(Some(*micros), "%Y-%m-%dT%H:%M:%S%.f")?,
        (Value::Int(micros), Ty::Timestamptz) => time(Some(*micros), "%Y-%m-%dT%H:%M:%S%.fZ")?,
        _ if ty.is_number() => text::of(value, ty, Zone::UTC),
        _ => json::quoted(&text::of(value, ty, Zone::UTC)),
    })
}

/// A stored column, with its place and its type in the query's result.
struct MappedColumn {
    stored: StoredColumn,
    place: usize,
    result_ty: Ty,
}

/// Makes the rows of one run.
pub struct JsonRowEncoder {
    columns: Vec<MappedColumn>,
    clock: Clock,
    /// False for rows that have their `run_at` already.
    adds_time: bool,
}

impl JsonRowEncoder {
    /// `result_columns` are the query's columns now. A `*` may have brought new ones, and a table's may have become wider.
    pub fn new(view: &Definition, result_columns: &[ResultColumn], run_ms: i64) -> Result<JsonRowEncoder> {
        let map_column = |(index, column): (usize, StoredColumn)| {
            // `view.names` is the definition's column list in brackets, which renames the first columns. Those are
            // found by their place, and any other by its name.
            let is_meant = |(place, candidate): &(usize, &ResultColumn)| {
                if index < view.names.len() {
                    *place == index
                } else {
                    *place >= view.names.len() && candidate.name == column.name
                }
            };
            match result_columns.iter().enumerate().find(is_meant) {
                Some((place, result)) => Ok(MappedColumn { stored: column, place, result_ty: result.ty }),
                None => fail!(NO_COLUMN, "the query has no column {} any more", column.name),
            }
        };

        let columns = view.stored_columns().into_iter().enumerate().map(map_column).collect::<Result<_>>()?;
        Ok(JsonRowEncoder { columns, clock: Clock { zone: Zone::UTC, now: run_ms * 1_000 }, adds_time: true })
    }

    /// For rows that are read from a topic's table, and written to another as they are.
    pub fn for_copy(columns: &[ResultColumn]) -> JsonRowEncoder {
        let as_it_is = |(place, ResultColumn { name, ty }): (usize, &ResultColumn)| MappedColumn {
            stored: StoredColumn { name: name.clone(), stored_name: name.clone(), ty: *ty },
            place,
            result_ty: *ty,
        };
        JsonRowEncoder {
            columns: columns.iter().enumerate().map(as_it_is).collect(),
            clock: Clock { zone: Zone::UTC, now: 0 },
            adds_time: false,
        }
    }

    /// The table's columns with the types that its query gives them now.
    pub fn given_types(&self) -> impl Iterator<Item = (&str, Ty)> {
        self.columns.iter().map(|column| (column.stored.name.as_str(), column.result_ty))
    }

    /// `None` unless it is the same value in the other type.
    fn cast_losslessly(&self, value: &Value<'_>, from: Ty, to: Ty) -> Option<Value<'static>> {
        let converted =
            cast::is_possible(from, to).then(|| cast::cast(value, from, to, self.clock).ok())??;
        // A decimal is rounded to its type's scale only when it is put into an Arrow array.
        let converted = Value::at(&array_of(to, &[converted]).ok()?, 0).into_owned();
        // A float is as near as the source's own column would be.
        (to == Ty::Float8 || cast::cast(&converted, to, from, self.clock).ok()? == *value)
            .then_some(converted)
    }

    pub fn row(&self, batch: &RecordBatch, row: usize) -> Result<String> {
        let mut out = String::from("{");
        for MappedColumn { stored: StoredColumn { name, stored_name, ty }, place, result_ty } in &self.columns
        {
            let value = Value::at(batch.column(*place), row);
            let json = if result_ty == ty || value.is_null() {
                to_json(&value, *ty)
            } else {
                self.cast_losslessly(&value, *result_ty, *ty).and_then(|value| to_json(&value, *ty))
            };
            let Some(json) = json else {
                let cure = if result_ty == ty {
                    String::new()
                } else {
                    format!(
                        ", because it is {result_ty} now: give it another name with CREATE OR REPLACE MATERIALIZED VIEW"
                    )
                };
                fail!(
                    OUT_OF_RANGE,
                    "the column {name} of the type {ty} cannot hold {}{cure}",
                    text::of(&value, *result_ty, Zone::UTC)
                );
            };
            out.extend(["\"", stored_name, "\":", &json, ","]);
        }

        if !self.adds_time {
            return Ok(format!("{}}}", out.trim_end_matches(',')));
        }
        let Some(run_at) = to_json(&self.clock.now.into(), Ty::Timestamptz) else {
            fail!(INTERNAL, "the time of the run is out of range")
        };
        out.extend(["\"", RUN_AT, "\":", &run_at, "}"]);
        Ok(out)
    }
}
