//! A scheduled table's rows as JSON, and the `lake.columns` that make the same values of it again.
//!
//! Invariant: a value that the table could not hold fails the run, and never becomes null. Only a `numeric` without a scale is rounded.

use super::{Definition, RUN_AT};
use crate::error::{Result, fail};
use crate::values::text::Clock;
use crate::values::time::Zone;
use crate::values::{Ty, Value, array_of, cast, json, numeric, text};
use base64::Engine;
use chrono::{DateTime, Datelike};
use datafusion::arrow::record_batch::RecordBatch;

/// The precision and scale of the column for a `numeric` whose values have scales of their own.
const NUMERIC: (u8, u8) = (38, 16);

/// Names that the lake takes as they are.
pub fn stored_names<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for name in names {
        let lower = name.to_lowercase();
        let plain =
            Vec::from_iter(lower.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()))
                .join("_");
        let first = match plain.chars().next() {
            None => "column".into(),
            Some('0'..='9') => format!("column_{plain}"),
            _ if plain.starts_with("kafka_") => format!("source_{plain}"),
            _ => plain,
        };
        let choices = std::iter::once(first.clone()).chain((2..).map(|n| format!("{first}_{n}")));
        let free = choices.into_iter().find(|own| own != RUN_AT && !all.contains(own));
        all.extend(free);
    }
    all
}

fn lake_type(ty: Ty) -> String {
    match ty {
        Ty::Array(element) => format!("list<{}>", lake_type(*element)),
        Ty::Decimal(precision, scale) => format!("decimal({precision},{scale})"),
        Ty::Numeric => lake_type(Ty::Decimal(NUMERIC.0, NUMERIC.1)),
        Ty::Bool => "boolean".into(),
        Ty::Int2 | Ty::Int4 => "int".into(),
        Ty::Int8 => "long".into(),
        Ty::Float4 => "float".into(),
        Ty::Float8 => "double".into(),
        Ty::Bytea => "binary".into(),
        Ty::Date | Ty::Timestamp | Ty::Timestamptz => ty.row().name.into(),
        _ => "string".into(),
    }
}

pub fn lake_columns(columns: &[(String, String, Ty)]) -> String {
    columns.iter().map(|(_, stored, ty)| format!("{stored} {}, ", lake_type(*ty))).collect::<String>()
        + RUN_AT
        + " timestamptz"
}

fn time(micros: Option<i64>, form: &str) -> Option<String> {
    let time = DateTime::from_timestamp_micros(micros?).filter(|time| (1..=9999).contains(&time.year()))?;
    Some(format!("\"{}\"", time.format(form)))
}

/// `None` if the table cannot hold it.
fn value(v: &Value<'_>, ty: Ty) -> Option<String> {
    Some(match (v, ty) {
        (Value::Null, _) => "null".into(),
        (Value::Array(all), Ty::Array(element)) => {
            format!("[{}]", all.iter().map(|v| value(v, *element)).collect::<Option<Vec<_>>>()?.join(","))
        }
        (Value::Bool(v), _) => v.to_string(),
        (Value::Float(v), _) if !v.is_finite() => return None,
        (Value::Numeric(v), Ty::Numeric) => {
            numeric::unscaled(v, NUMERIC.0, NUMERIC.1)?;
            numeric::rounded(v, NUMERIC.1.into()).normalized().to_plain_string()
        }
        (Value::Bytes(v), _) => json::quoted(&base64::prelude::BASE64_STANDARD.encode(v)),
        (Value::Int(days), Ty::Date) => time(days.checked_mul(86_400_000_000), "%Y-%m-%d")?,
        (Value::Int(micros), Ty::Timestamp) => time(Some(*micros), "%Y-%m-%dT%H:%M:%S%.f")?,
        (Value::Int(micros), Ty::Timestamptz) => time(Some(*micros), "%Y-%m-%dT%H:%M:%S%.fZ")?,
        _ if ty.is_number() => text::of(v, ty, Zone::UTC),
        _ => json::quoted(&text::of(v, ty, Zone::UTC)),
    })
}

/// Makes the rows of one run.
pub struct Encoder {
    /// As in `Definition::stored`, each with its place and its type in the query's result.
    columns: Vec<((String, String, Ty), usize, Ty)>,
    clock: Clock,
}

impl Encoder {
    /// `found` are the query's columns now. A `*` may have brought new ones, and a table's may have become wider.
    pub fn new(view: &Definition, found: &[(String, Ty)], run_ms: i64) -> Result<Encoder> {
        let one = |(n, column): (usize, (String, String, Ty))| {
            let is_meant = |(place, (name, _)): &(usize, &(String, Ty))| {
                if n < view.names.len() {
                    *place == n
                } else {
                    *place >= view.names.len() && *name == column.0
                }
            };
            match found.iter().enumerate().find(is_meant) {
                Some((place, (_, ty))) => Ok((column, place, *ty)),
                None => fail!(NO_COLUMN, "the query has no column {} any more", column.0),
            }
        };
        let columns = view.stored().into_iter().enumerate().map(one).collect::<Result<_>>()?;
        Ok(Encoder { columns, clock: Clock { zone: Zone::UTC, now: run_ms * 1_000 } })
    }

    /// `None` unless it is the same value in the other type.
    fn exactly(&self, v: &Value<'_>, from: Ty, to: Ty) -> Option<Value<'static>> {
        let there = cast::is_possible(from, to).then(|| cast::cast(v, from, to, self.clock).ok())??;
        // Only an array rounds it to its type's scale.
        let there = Value::at(&array_of(to, &[there]).ok()?, 0).into_owned();
        (cast::cast(&there, to, from, self.clock).ok()? == *v).then_some(there)
    }

    pub fn row(&self, batch: &RecordBatch, row: usize) -> Result<String> {
        let mut out = String::from("{");
        for ((name, stored, ty), place, found) in &self.columns {
            let v = Value::at(batch.column(*place), row);
            let json = if found == ty || v.is_null() {
                value(&v, *ty)
            } else {
                self.exactly(&v, *found, *ty).and_then(|v| value(&v, *ty))
            };
            let Some(json) = json else {
                let cure = if found == ty {
                    String::new()
                } else {
                    format!(", because it is {found} now: drop the table and create it again")
                };
                fail!(
                    OUT_OF_RANGE,
                    "the column {name} of the type {ty} cannot hold {}{cure}",
                    text::of(&v, *found, Zone::UTC)
                );
            };
            out.extend(["\"", stored, "\":", &json, ","]);
        }
        out.extend([
            "\"",
            RUN_AT,
            "\":",
            &value(&self.clock.now.into(), Ty::Timestamptz).unwrap_or_default(),
            "}",
        ]);
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_gets_a_name_of_its_own() {
        let names = ["Total Price", "total__price", "?column?", "城", "7 days", "kafka_offset", "Run At"];
        assert_eq!(
            stored_names(names.into_iter()),
            [
                "total_price",
                "total_price_2",
                "column",
                "column_2",
                "column_7_days",
                "source_kafka_offset",
                "run_at_2"
            ]
        );
    }
}
