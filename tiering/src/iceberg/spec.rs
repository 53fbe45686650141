//! The partition specs and sort orders that users choose, and the form that partition values have in manifests.
//!
//! Spec 0 and sort order 1 are those of every table; `schema` has them.

use super::avro::{AvroError, Decoder, Encoder};
use super::schema::id_by_name;
use super::transform::{Transform, Value};
use crate::columns::Kind;
use chrono::{DateTime, NaiveDate};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use wrong::Rule;

/// The id of the sort order that promises nothing.
pub const UNSORTED: i32 = 0;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub id: i32,
    pub name: String,
    /// The id of its column, and that column's type.
    pub source: i32,
    pub kind: Kind,
    pub transform: Transform,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spec {
    pub id: i32,
    pub fields: Vec<Field>,
}

/// Nulls count as the smallest values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    pub source: i32,
    pub is_descending: bool,
}

/// Rows with equal keys are in the order of (Kafka partition, offset).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortOrder {
    pub id: i32,
    pub keys: Vec<SortKey>,
}

/// The partition of a data file, with a value for each field of its spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub spec: Arc<Spec>,
    pub values: Vec<Value<'static>>,
}

/// What a manifest list says of one partition field in a manifest. Bounds are in Iceberg's binary form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub has_nulls: bool,
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

impl Summary {
    pub fn of<'a, 'b: 'a>(kind: Kind, values: impl Iterator<Item = &'a Value<'b>> + Clone) -> Summary {
        let others = values.clone().filter(|value| **value != Value::Null);
        Summary {
            has_nulls: values.count() > others.clone().count() && !wrong::is(Rule::SummaryWithoutNulls),
            lower: others.clone().min().and_then(|value| value.bound(kind)),
            upper: others.max().and_then(|value| value.bound(kind)),
        }
    }
}

/// The bytes that Avro's `fixed` needs for a decimal of so many digits.
fn decimal_bytes(precision: u8) -> usize {
    super::stats::shortest(10i128.saturating_pow(precision.into()) - 1).len()
}

impl Field {
    /// The type of its values.
    pub fn result(&self) -> Kind {
        self.transform.result(self.kind).unwrap_or(self.kind)
    }

    /// Its name with only the characters that Avro allows, and its Avro type.
    pub(super) fn avro(&self) -> (String, serde_json::Value) {
        let one = |(at, c): (usize, char)| match c {
            '_' | 'a'..='z' | 'A'..='Z' => c.to_string(),
            '0'..='9' => format!("{}{c}", if at == 0 { "_" } else { "" }),
            _ => format!("_x{:X}", u32::from(c)),
        };
        let of = match self.result() {
            Kind::Date => json!({ "type": "int", "logicalType": "date" }),
            kind @ (Kind::Timestamp | Kind::Timestamptz) => json!({
                "type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": kind == Kind::Timestamptz,
            }),
            Kind::Decimal(precision, scale) => json!({
                "type": "fixed", "name": format!("decimal_{}", self.id), "size": decimal_bytes(precision),
                "logicalType": "decimal", "precision": precision, "scale": scale,
            }),
            Kind::Binary => json!("bytes"),
            kind => json!(kind.to_string()),
        };
        (self.name.chars().enumerate().map(one).collect(), of)
    }

    pub(super) fn put(&self, e: &mut Encoder, value: &Value<'_>) {
        e.optional(Some(value).filter(|value| **value != Value::Null), |e, value| {
            match (value, self.result()) {
                (Value::Null, _) => {}
                (Value::Bytes(bytes), _) => e.bytes(bytes),
                (Value::Number(n), Kind::Boolean) => e.bool(*n != 0),
                (Value::Number(n), Kind::Decimal(precision, _)) => {
                    e.0.extend(n.to_be_bytes().into_iter().skip(16 - decimal_bytes(precision)))
                }
                (Value::Number(n), _) => e.long(*n as i64),
            }
        });
    }

    pub(super) fn take(&self, d: &mut Decoder<'_>) -> Result<Value<'static>, AvroError> {
        let value = d.optional(|d| match self.result() {
            Kind::String | Kind::Binary => Ok(Value::Bytes(d.bytes()?.to_vec().into())),
            Kind::Boolean => Ok(Value::Number(d.bool()?.into())),
            Kind::Decimal(precision, _) => {
                Ok(Value::Number(super::stats::unscaled(d.take(decimal_bytes(precision))?).unwrap_or(0)))
            }
            _ => Ok(Value::Number(d.long()?.into())),
        })?;
        Ok(value.unwrap_or(Value::Null))
    }

    /// A partition value as people read it; `None` for null.
    pub fn show(&self, value: &Value<'_>) -> Option<String> {
        let n = match value {
            Value::Null => return None,
            Value::Bytes(text) if self.kind == Kind::String => {
                return Some(String::from_utf8_lossy(text).into());
            }
            Value::Bytes(bytes) => return Some(bytes.iter().map(|byte| format!("{byte:02x}")).collect()),
            Value::Number(n) => *n,
        };
        let time =
            |us: i128| Some(DateTime::from_timestamp_micros(us.try_into().ok()?)?.naive_utc().to_string());
        let shown = match (self.transform, self.result()) {
            (Transform::Year, _) => Some((1970 + n).to_string()),
            (Transform::Month, _) => Some(format!("{}-{:02}", 1970 + n.div_euclid(12), n.rem_euclid(12) + 1)),
            (Transform::Hour, _) => time(n * 3_600_000_000),
            (_, Kind::Date) => NaiveDate::from_epoch_days(n as i32).map(|date| date.to_string()),
            (_, Kind::Timestamp | Kind::Timestamptz) => time(n),
            (_, Kind::Boolean) => Some((n != 0).to_string()),
            (_, Kind::Decimal(_, scale @ 1..)) => 10u128.checked_pow(scale.into()).map(|unit| {
                let (sign, digits) = (if n < 0 { "-" } else { "" }, n.unsigned_abs());
                format!("{sign}{}.{:02$}", digits / unit, digits % unit, scale.into())
            }),
            _ => None,
        };
        Some(shown.unwrap_or_else(|| n.to_string()))
    }
}

impl Spec {
    /// Its fields in Iceberg's JSON.
    pub fn fields_json(&self) -> serde_json::Value {
        let one = |f: &Field| json!({ "name": f.name, "transform": f.transform.to_string(), "source-id": f.source, "field-id": f.id });
        self.fields.iter().map(one).collect()
    }
}

impl SortOrder {
    /// In Iceberg's JSON.
    pub fn json(&self) -> serde_json::Value {
        let last = [crate::schema::PARTITION, crate::schema::OFFSET].map(id_by_name).into_iter();
        let last = last.filter(|id| self.keys.iter().all(|key| key.source != *id));
        let one = |key: SortKey| {
            let (direction, nulls) =
                if key.is_descending { ("desc", "nulls-last") } else { ("asc", "nulls-first") };
            json!({ "transform": "identity", "source-id": key.source, "direction": direction, "null-order": nulls })
        };
        let keys =
            self.keys.iter().copied().chain(last.map(|source| SortKey { source, is_descending: false }));
        json!({ "order-id": self.id, "fields": Vec::from_iter(keys.map(one)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_back_and_shown() {
        let number = Value::Number;
        for (kind, transform, value, shown) in [
            (Kind::Decimal(9, 2), Transform::Identity, number(-5), "-0.05"),
            (
                Kind::Decimal(38, 0),
                Transform::Truncate(10),
                number(-(10i128.pow(37))),
                &format!("-1{:037}", 0),
            ),
            (Kind::Boolean, Transform::Identity, number(1), "true"),
            (Kind::Timestamptz, Transform::Month, number(-1), "1969-12"),
            (Kind::Timestamptz, Transform::Hour, number(-1), "1969-12-31 23:00:00"),
            (Kind::Timestamp, Transform::Day, number(1), "1970-01-02"),
            (Kind::String, Transform::Bucket(9), number(8), "8"),
            (Kind::Binary, Transform::Identity, Value::Bytes(vec![0, 255].into()), "00ff"),
        ] {
            let (field, mut e) =
                (Field { id: 1001, name: "1 x".into(), source: 100, kind, transform }, Encoder::default());
            [&value, &Value::Null].into_iter().for_each(|value| field.put(&mut e, value));
            let mut d = Decoder(&e.0);
            assert_eq!(
                [field.take(&mut d).unwrap(), field.take(&mut d).unwrap()],
                [value.clone(), Value::Null]
            );
            assert_eq!((field.show(&value).unwrap().as_str(), field.avro().0.as_str()), (shown, "_1_x20x"));
        }
        assert_eq!([1, 2, 3, 9, 10, 18, 19, 38].map(decimal_bytes), [1, 1, 2, 4, 5, 8, 9, 16]);
    }

    #[test]
    fn a_summary_tells_of_nulls_and_bounds_the_rest() {
        let values = [Value::Number(3), Value::Null, Value::Number(-1)];
        let due = Summary { has_nulls: true, lower: Some(vec![255; 4]), upper: Some(vec![3, 0, 0, 0]) };
        assert_eq!(Summary::of(Kind::Int, values.iter()), due);
        assert_eq!(
            Summary::of(Kind::Int, [Value::Null].iter()),
            Summary { has_nulls: true, ..Summary::default() }
        );
        wrong::set(Some(Rule::SummaryWithoutNulls), None);
        assert_ne!(Summary::of(Kind::Int, values.iter()), due);
    }
}
