//! One value, read from an Arrow array or on its way into one. Its `Ty` says what an integer or a text means.

use super::interval::Interval;
use super::{Ty, numeric};
use crate::error::{Error, Result, code};
use bigdecimal::BigDecimal;
use datafusion::arrow::array::*;
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::*;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value<'a> {
    #[default]
    Null,
    Bool(bool),
    /// Also object ids, dates and times.
    Int(i64),
    Float(f64),
    Numeric(BigDecimal),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Interval(Interval),
    Array(Vec<Value<'a>>),
}

impl<'a> Value<'a> {
    /// Null for the types that `check_readable` refuses, such as structs and maps, which only `json` reads.
    pub fn at(array: &'a dyn Array, row: usize) -> Value<'a> {
        if array.is_null(row) {
            return Value::Null;
        }
        match array.data_type() {
            DataType::Utf8View => Value::Text(array.as_string_view().value(row).into()),
            DataType::Int64 => Value::Int(array.as_primitive::<Int64Type>().value(row)),
            DataType::Int32 => Value::Int(array.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int16 => Value::Int(array.as_primitive::<Int16Type>().value(row).into()),
            DataType::Float64 => Value::Float(array.as_primitive::<Float64Type>().value(row)),
            DataType::Float32 => Value::Float(array.as_primitive::<Float32Type>().value(row).into()),
            DataType::Boolean => Value::Bool(array.as_boolean().value(row)),
            DataType::BinaryView => Value::Bytes(array.as_binary_view().value(row).into()),
            DataType::Date32 => Value::Int(array.as_primitive::<Date32Type>().value(row).into()),
            DataType::Time64(_) => Value::Int(array.as_primitive::<Time64MicrosecondType>().value(row)),
            DataType::Timestamp(..) => {
                Value::Int(array.as_primitive::<TimestampMicrosecondType>().value(row))
            }
            DataType::Decimal128(_, scale) => Value::Numeric(BigDecimal::new(
                array.as_primitive::<Decimal128Type>().value(row).into(),
                (*scale).into(),
            )),
            // A `numeric` without a scale, which is held with a fixed number of decimals and loses its last zeros here.
            DataType::Decimal256(..) => {
                Value::Numeric(numeric::of_wide(array.as_primitive::<Decimal256Type>().value(row)))
            }
            DataType::Interval(_) => {
                let value = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
                Value::Interval(Interval {
                    months: value.months,
                    days: value.days,
                    // `array_of` keeps microseconds in this field, to have PostgreSQL's range.
                    micros: value.nanoseconds,
                })
            }
            DataType::List(_) => {
                let list = array.as_list::<i32>();
                Value::Array(
                    Value::range(list.offsets(), row)
                        .map(|index| Value::at(list.values().as_ref(), index))
                        .collect(),
                )
            }
            _ => Value::Null,
        }
    }

    /// Fails if `at` would give null for a value that is there. It is apart, so that it runs once for a batch.
    pub fn check_readable(array: &dyn Array) -> Result<()> {
        use DataType::*;
        match array.data_type() {
            Boolean | Int16 | Int32 | Int64 | Float32 | Float64 | Decimal128(..) | Decimal256(..) => Ok(()),
            Utf8View | BinaryView | Date32 | Time64(_) | Timestamp(..) | Interval(_) => Ok(()),
            List(_) => Value::check_readable(array.as_list::<i32>().values()),
            _ if array.logical_null_count() == array.len() => Ok(()),
            other => Err(Error::internal(format!("a column has the unexpected type {other}"))),
        }
    }

    /// Where the elements of a list or a map are.
    pub fn range(offsets: &[i32], row: usize) -> std::ops::Range<usize> {
        let at = |index: usize| offsets.get(index).map_or(0, |offset| *offset as usize);
        at(row)..at(row + 1)
    }

    pub fn into_owned(self) -> Value<'static> {
        match self {
            Value::Null => Value::Null,
            Value::Bool(value) => Value::Bool(value),
            Value::Int(value) => Value::Int(value),
            Value::Float(value) => Value::Float(value),
            Value::Numeric(value) => Value::Numeric(value),
            Value::Text(value) => Value::Text(value.into_owned().into()),
            Value::Bytes(value) => Value::Bytes(value.into_owned().into()),
            Value::Interval(value) => Value::Interval(value),
            Value::Array(elements) => Value::Array(elements.into_iter().map(Value::into_owned).collect()),
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn int(&self) -> Option<i64> {
        if let Value::Int(value) = self { Some(*value) } else { None }
    }

    pub fn float(&self) -> Option<f64> {
        if let Value::Float(value) = self { Some(*value) } else { None }
    }

    pub fn text(&self) -> Option<&str> {
        if let Value::Text(value) = self { Some(value) } else { None }
    }

    pub fn bytes(&self) -> Option<&[u8]> {
        if let Value::Bytes(value) = self { Some(value) } else { self.text().map(str::as_bytes) }
    }

    /// Empty if it is no array.
    pub fn elements(&self) -> &[Value<'a>] {
        if let Value::Array(elements) = self { elements } else { &[] }
    }

    /// Its memory, in bytes.
    pub fn size(&self) -> usize {
        size_of::<Value>()
            + self.bytes().map_or(0, <[u8]>::len)
            + self.elements().iter().map(Value::size).sum::<usize>()
    }

    /// As PostgreSQL sorts two values of one type under the collation C: NaN after all numbers, and null last.
    pub fn compare(&self, other: &Value<'_>) -> Ordering {
        match (self, other) {
            (Value::Bool(left), Value::Bool(right)) => left.cmp(right),
            (Value::Int(left), Value::Int(right)) => left.cmp(right),
            (Value::Float(left), Value::Float(right)) => {
                left.partial_cmp(right).unwrap_or(left.is_nan().cmp(&right.is_nan()))
            }
            (Value::Numeric(left), Value::Numeric(right)) => left.cmp(right),
            // `length` is in microseconds, with months of 30 days.
            (Value::Interval(left), Value::Interval(right)) => left.length().cmp(&right.length()),
            (Value::Array(left), Value::Array(right)) => left
                .iter()
                .zip(right)
                .map(|(left, right)| left.compare(right))
                .find(|order| order.is_ne())
                .unwrap_or(left.len().cmp(&right.len())),
            _ => (self.is_null(), self.bytes()).cmp(&(other.is_null(), other.bytes())),
        }
    }
}

macro_rules! from {
    ($($from:ty => $variant:ident,)*) => {$(
        impl From<$from> for Value<'static> {
            fn from(value: $from) -> Value<'static> {
                Value::$variant(value.into())
            }
        }
    )*};
}

from! {
    bool => Bool, i16 => Int, i32 => Int, u32 => Int, i64 => Int, f64 => Float, BigDecimal => Numeric, String => Text,
    Vec<u8> => Bytes, Interval => Interval, Vec<Value<'static>> => Array,
}

impl From<&str> for Value<'static> {
    fn from(value: &str) -> Value<'static> {
        value.to_string().into()
    }
}

impl From<usize> for Value<'static> {
    fn from(value: usize) -> Value<'static> {
        Value::Int(value as i64)
    }
}

impl<T: Into<Value<'static>>> From<Option<T>> for Value<'static> {
    fn from(value: Option<T>) -> Value<'static> {
        value.map_or(Value::Null, Into::into)
    }
}

impl<T: Into<Value<'static>>> FromIterator<T> for Value<'static> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Value<'static> {
        Value::Array(elements.into_iter().map(Into::into).collect())
    }
}

/// An array of what `native` makes of each value. It gives `None` for one that is out of range.
fn primitives<T: ArrowPrimitiveType>(
    ty: Ty,
    values: &[Value<'_>],
    native: impl Fn(&Value<'_>) -> Option<T::Native>,
) -> Result<ArrayRef> {
    let mut builder = PrimitiveBuilder::<T>::with_capacity(values.len()).with_data_type(ty.arrow());
    let overflow =
        || if ty.is_numeric() { "numeric field overflow".into() } else { format!("{ty} out of range") };

    for value in values {
        match value {
            Value::Null => builder.append_null(),
            value => {
                builder.append_value(native(value).ok_or_else(|| Error::new(code::OUT_OF_RANGE, overflow()))?)
            }
        }
    }
    Ok(Arc::new(builder.finish()))
}

fn narrow<N: TryFrom<i64>>(value: &Value<'_>) -> Option<N> {
    value.int()?.try_into().ok()
}

/// Fails if a number is out of the type's range. Decimals are rounded to their scale.
pub fn array_of(ty: Ty, values: &[Value<'_>]) -> Result<ArrayRef> {
    match ty {
        Ty::Bool => Ok(Arc::new(BooleanArray::from_iter(
            values.iter().map(|value| (!value.is_null()).then_some(*value == Value::Bool(true))),
        ))),
        Ty::Int2 => primitives::<Int16Type>(ty, values, narrow),
        Ty::Int4 => primitives::<Int32Type>(ty, values, narrow),
        Ty::Int8 | Ty::Oid | Ty::Reg(_) => primitives::<Int64Type>(ty, values, narrow),
        Ty::Date => primitives::<Date32Type>(ty, values, narrow),
        Ty::Time => primitives::<Time64MicrosecondType>(ty, values, narrow),
        Ty::Timestamp | Ty::Timestamptz => primitives::<TimestampMicrosecondType>(ty, values, narrow),
        Ty::Float4 => primitives::<Float32Type>(ty, values, |value| {
            value
                .float()
                .filter(|value| !value.is_finite() || (*value as f32).is_finite())
                .map(|value| value as f32)
        }),
        Ty::Float8 => primitives::<Float64Type>(ty, values, |value| value.float()),
        Ty::Decimal(precision, scale) => primitives::<Decimal128Type>(ty, values, |value| match value {
            Value::Numeric(value) => numeric::unscaled(value, precision, scale),
            _ => None,
        }),
        // A `numeric` without a scale is rounded to a fixed number of decimals, and held as a 256-bit integer.
        Ty::Numeric => primitives::<Decimal256Type>(ty, values, |value| match value {
            Value::Numeric(value) => numeric::wide(value),
            _ => None,
        }),
        Ty::Interval => primitives::<IntervalMonthDayNanoType>(ty, values, |value| match value {
            Value::Interval(value) => Some(IntervalMonthDayNano::new(value.months, value.days, value.micros)),
            _ => None,
        }),
        Ty::Bytea | Ty::Record => Ok(Arc::new(BinaryViewArray::from_iter(values.iter().map(Value::bytes)))),
        Ty::Array(element) => {
            let elements = Vec::from_iter(values.iter().flat_map(|value| value.elements().iter().cloned()));
            let offsets = OffsetBuffer::from_lengths(values.iter().map(|value| value.elements().len()));
            let nulls = NullBuffer::from_iter(values.iter().map(|value| !value.is_null()));
            let field = Arc::new(Field::new_list_field(element.arrow(), true));
            Ok(Arc::new(ListArray::try_new(field, offsets, array_of(*element, &elements)?, Some(nulls))?))
        }
        Ty::Unknown | Ty::Char | Ty::Name | Ty::Varchar | Ty::Text | Ty::Jsonb | Ty::Uuid => {
            Ok(Arc::new(StringViewArray::from_iter(values.iter().map(Value::text))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_of_a_foreign_type_is_an_error_and_no_null() {
        for ty in crate::values::TYPES.iter().map(|row| row.ty).chain([Ty::Decimal(5, 2)]) {
            let array =
                datafusion::common::ScalarValue::new_default(&ty.arrow()).unwrap().to_array().unwrap();
            assert!(Value::check_readable(&array).is_ok() && !Value::at(&array, 0).is_null(), "{ty}");
        }

        assert!(Value::check_readable(&NullArray::new(1)).is_ok());
        assert_eq!(Value::check_readable(&UInt64Array::from(vec![1])).unwrap_err().code, code::INTERNAL);
    }
}
