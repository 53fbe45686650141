//! The partition specs and sort orders that users choose, and the form that partition values have in manifests.
//!
//! Spec 0 and sort order 1 are those of every table; `schema` has them.

use super::avro::{AvroDecoder, AvroEncoder, AvroError};
use super::schema::id_by_name;
use super::stats::{decode_decimal, encode_decimal};
use super::transform::{Datum, HOUR_US, Transform};
use crate::columns::ColumnKind;
use chrono::{DateTime, NaiveDate};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use wrong::Rule;

/// The id of the sort order that promises nothing.
pub const UNSORTED: i32 = 0;

/// One field of a partition spec: a transform of a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionField {
    pub id: i32,
    pub name: String,
    /// The id of the column that is transformed.
    pub source: i32,
    /// The type of the column that is transformed.
    pub kind: ColumnKind,
    pub transform: Transform,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSpec {
    pub id: i32,
    pub fields: Vec<PartitionField>,
}

/// A column to sort by, given by its id. Nulls count as the smallest values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    pub source: i32,
    pub is_descending: bool,
}

/// The order of the rows in a file. Rows with equal keys are in the order of (Kafka partition, offset).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortOrder {
    pub id: i32,
    pub keys: Vec<SortKey>,
}

/// The partition of a data file, with a value for each field of its spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePartition {
    pub spec: Arc<PartitionSpec>,
    pub values: Vec<Datum<'static>>,
}

/// What a manifest list says of one partition field in a manifest. Bounds are in Iceberg's binary form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSummary {
    pub has_nulls: bool,
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

impl FieldSummary {
    /// Summarises the values that the files of a manifest have for one partition field.
    pub fn of<'a, 'b: 'a>(
        kind: ColumnKind,
        values: impl Iterator<Item = &'a Datum<'b>> + Clone,
    ) -> FieldSummary {
        let has_nulls = values.clone().any(|value| *value == Datum::Null);
        let non_null = values.filter(|value| **value != Datum::Null);
        FieldSummary {
            // `wrong::is` holds only in a test that plants the bug.
            has_nulls: has_nulls && !wrong::is(Rule::SummaryWithoutNulls),
            lower: non_null.clone().min().and_then(|value| value.bound(kind)),
            upper: non_null.max().and_then(|value| value.bound(kind)),
        }
    }
}

/// The bytes that Avro's `fixed` needs for a decimal of so many digits.
fn decimal_bytes(precision: u8) -> usize {
    let largest = 10i128.saturating_pow(precision.into()) - 1;
    encode_decimal(largest).len()
}

/// A time in microseconds since 1970 as text; `None` if it is beyond the calendar.
fn show_time(time_us: i128) -> Option<String> {
    let time = DateTime::from_timestamp_micros(time_us.try_into().ok()?)?;
    Some(time.naive_utc().to_string())
}

/// A decimal as text, with `scale` digits after its point.
fn show_decimal(unscaled: i128, scale: u8) -> Option<String> {
    let unit = 10u128.checked_pow(scale.into())?;
    let sign = if unscaled < 0 { "-" } else { "" };
    let whole = unscaled.unsigned_abs() / unit;
    let fraction = unscaled.unsigned_abs() % unit;
    Some(format!("{sign}{whole}.{fraction:0width$}", width = usize::from(scale)))
}

impl PartitionField {
    /// The type of the field's partition values.
    pub fn result_kind(&self) -> ColumnKind {
        self.transform.result_kind(self.kind).unwrap_or(self.kind)
    }

    /// The field's name with only the characters that Avro allows.
    pub(super) fn avro_name(&self) -> String {
        let mut name = String::new();
        if self.name.starts_with(|first: char| first.is_ascii_digit()) {
            name.push('_');
        }

        for character in self.name.chars() {
            if character == '_' || character.is_ascii_alphanumeric() {
                name.push(character);
            } else {
                name.push_str(&format!("_x{:X}", u32::from(character)));
            }
        }
        name
    }

    /// The Avro type of the field's partition values.
    pub(super) fn avro_type(&self) -> serde_json::Value {
        match self.result_kind() {
            ColumnKind::Date => json!({ "type": "int", "logicalType": "date" }),
            kind @ (ColumnKind::Timestamp | ColumnKind::Timestamptz) => json!({
                "type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": kind == ColumnKind::Timestamptz,
            }),
            ColumnKind::Decimal(precision, scale) => json!({
                "type": "fixed", "name": format!("decimal_{}", self.id), "size": decimal_bytes(precision),
                "logicalType": "decimal", "precision": precision, "scale": scale,
            }),
            ColumnKind::Binary => json!("bytes"),
            kind => json!(kind.to_string()),
        }
    }

    /// Writes a partition value into a manifest entry.
    pub(super) fn write_value(&self, encoder: &mut AvroEncoder, value: &Datum<'_>) {
        let non_null = (*value != Datum::Null).then_some(value);
        encoder.optional(non_null, |encoder, value| match (value, self.result_kind()) {
            (Datum::Null, _) => {}
            (Datum::Bytes(bytes), _) => encoder.bytes(bytes),
            (Datum::Number(number), ColumnKind::Boolean) => encoder.bool(*number != 0),
            (Datum::Number(number), ColumnKind::Decimal(precision, _)) => {
                let unused_bytes = size_of::<i128>() - decimal_bytes(precision);
                encoder.buffer.extend(number.to_be_bytes().into_iter().skip(unused_bytes));
            }
            (Datum::Number(number), _) => encoder.long(*number as i64),
        });
    }

    /// Reads a partition value from a manifest entry.
    pub(super) fn read_value(&self, decoder: &mut AvroDecoder<'_>) -> Result<Datum<'static>, AvroError> {
        let value = decoder.optional(|decoder| match self.result_kind() {
            ColumnKind::String | ColumnKind::Binary => Ok(Datum::Bytes(decoder.owned_bytes()?.into())),
            ColumnKind::Boolean => Ok(Datum::Number(decoder.bool()?.into())),
            ColumnKind::Decimal(precision, _) => {
                let bytes = decoder.take(decimal_bytes(precision))?;
                let bad_size = || AvroError(format!("a decimal has {} bytes", bytes.len()));
                Ok(Datum::Number(decode_decimal(bytes).ok_or_else(bad_size)?))
            }
            _ => Ok(Datum::Number(decoder.long()?.into())),
        })?;
        Ok(value.unwrap_or(Datum::Null))
    }

    /// A partition value as people read it; `None` for null.
    pub fn show(&self, value: &Datum<'_>) -> Option<String> {
        match value {
            Datum::Null => None,
            Datum::Bytes(text) if self.kind == ColumnKind::String => {
                Some(String::from_utf8_lossy(text).into())
            }
            Datum::Bytes(bytes) => Some(hex::encode(bytes)),
            Datum::Number(number) => Some(self.show_number(*number)),
        }
    }

    /// Shows a number as the time, boolean or decimal that it stands for, or else as it is.
    fn show_number(&self, number: i128) -> String {
        let shown = match (self.transform, self.result_kind()) {
            (Transform::Year, _) => Some((1970 + number).to_string()),
            (Transform::Month, _) => {
                Some(format!("{}-{:02}", 1970 + number.div_euclid(12), number.rem_euclid(12) + 1))
            }
            (Transform::Hour, _) => show_time(number * i128::from(HOUR_US)),
            (_, ColumnKind::Date) => NaiveDate::from_epoch_days(number as i32).map(|date| date.to_string()),
            (_, ColumnKind::Timestamp | ColumnKind::Timestamptz) => show_time(number),
            (_, ColumnKind::Boolean) => Some((number != 0).to_string()),
            (_, ColumnKind::Decimal(_, scale @ 1..)) => show_decimal(number, scale),
            _ => None,
        };
        shown.unwrap_or_else(|| number.to_string())
    }

    fn json(&self) -> serde_json::Value {
        json!({
            "name": self.name,
            "transform": self.transform.to_string(),
            "source-id": self.source,
            "field-id": self.id,
        })
    }
}

impl PartitionSpec {
    /// The spec's fields in Iceberg's JSON.
    pub fn fields_json(&self) -> serde_json::Value {
        self.fields.iter().map(PartitionField::json).collect()
    }
}

impl SortKey {
    fn json(&self) -> serde_json::Value {
        json!({
            "transform": "identity",
            "source-id": self.source,
            "direction": if self.is_descending { "desc" } else { "asc" },
            "null-order": if self.is_descending { "nulls-last" } else { "nulls-first" },
        })
    }
}

impl SortOrder {
    /// The order in Iceberg's JSON, with Kafka partition and offset as the last keys.
    pub fn json(&self) -> serde_json::Value {
        let mut fields: Vec<serde_json::Value> = self.keys.iter().map(SortKey::json).collect();
        for tie_breaker in [crate::schema::PARTITION, crate::schema::OFFSET] {
            let source = id_by_name(tie_breaker);
            if self.keys.iter().all(|key| key.source != source) {
                fields.push(SortKey { source, is_descending: false }.json());
            }
        }
        json!({ "order-id": self.id, "fields": fields })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_back_and_shown() {
        let number = Datum::Number;
        for (kind, transform, value, shown) in [
            (ColumnKind::Decimal(9, 2), Transform::Identity, number(-5), "-0.05"),
            (
                ColumnKind::Decimal(38, 0),
                Transform::Truncate(10),
                number(-(10i128.pow(37))),
                &format!("-1{:037}", 0),
            ),
            (ColumnKind::Boolean, Transform::Identity, number(1), "true"),
            (ColumnKind::Timestamptz, Transform::Month, number(-1), "1969-12"),
            (ColumnKind::Timestamptz, Transform::Hour, number(-1), "1969-12-31 23:00:00"),
            (ColumnKind::Timestamp, Transform::Day, number(1), "1970-01-02"),
            (ColumnKind::String, Transform::Bucket(9), number(8), "8"),
            (ColumnKind::Binary, Transform::Identity, Datum::Bytes(vec![0, 255].into()), "00ff"),
        ] {
            let field = PartitionField { id: 1001, name: "1 x".into(), source: 100, kind, transform };
            let mut encoder = AvroEncoder::default();
            field.write_value(&mut encoder, &value);
            field.write_value(&mut encoder, &Datum::Null);

            let mut decoder = AvroDecoder::new(&encoder.buffer);
            assert_eq!(
                [field.read_value(&mut decoder).unwrap(), field.read_value(&mut decoder).unwrap()],
                [value.clone(), Datum::Null]
            );
            assert_eq!(
                (field.show(&value).unwrap().as_str(), field.avro_name().as_str()),
                (shown, "_1_x20x")
            );
        }
        assert_eq!([1, 2, 3, 9, 10, 18, 19, 38].map(decimal_bytes), [1, 1, 2, 4, 5, 8, 9, 16]);
    }

    #[test]
    fn a_summary_tells_of_nulls_and_bounds_the_rest() {
        let values = [Datum::Number(3), Datum::Null, Datum::Number(-1)];
        let due = FieldSummary { has_nulls: true, lower: Some(vec![255; 4]), upper: Some(vec![3, 0, 0, 0]) };
        assert_eq!(FieldSummary::of(ColumnKind::Int, values.iter()), due);
        assert_eq!(
            FieldSummary::of(ColumnKind::Int, [Datum::Null].iter()),
            FieldSummary { has_nulls: true, ..FieldSummary::default() }
        );
        wrong::set(Some(Rule::SummaryWithoutNulls), None);
        assert_ne!(FieldSummary::of(ColumnKind::Int, values.iter()), due);
    }
}
