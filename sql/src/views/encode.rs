//! A scheduled table's rows as JSON, and the `lake.columns` that make the same values of it again.
//!
//! Invariant: a value that the table could not hold fails the run, and never becomes null. Only a `numeric` without a scale is rounded.

use super::RUN_AT;
use crate::error::{Result, fail};
use crate::values::time::Zone;
use crate::values::{Ty, Value, json, numeric, text};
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

pub fn row(batch: &RecordBatch, row: usize, columns: &[(String, String, Ty)], run_ms: i64) -> Result<String> {
    let mut out = String::from("{");
    for (array, (name, stored, ty)) in batch.columns().iter().zip(columns) {
        let v = Value::at(array, row);
        let Some(json) = value(&v, *ty) else {
            fail!(
                OUT_OF_RANGE,
                "the column {name} of the type {} cannot hold {}",
                lake_type(*ty),
                text::of(&v, *ty, Zone::UTC)
            );
        };
        out.extend(["\"", stored, "\":", &json, ","]);
    }
    out.extend([
        "\"",
        RUN_AT,
        "\":",
        &value(&(run_ms * 1_000).into(), Ty::Timestamptz).unwrap_or_default(),
        "}",
    ]);
    Ok(out)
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
