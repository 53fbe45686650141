//! Turns rows into bytes that sort as the rows are to be sorted.
//!
//! ```text
//! | slot: 2 bytes | the partition values, if the slot is REST | sort keys | Kafka partition | offset |
//! ```
//!
//! A slot is the number of a partition that gets files of its own.

use crate::LakeError::{self, Damaged};
use crate::columns::Kind;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{id_by_name, id_of};
use crate::iceberg::spec::{Field, SortKey, Spec};
use crate::iceberg::transform::{Transform, Value};
use crate::schema;
use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use arrow_array::{Array, RecordBatch};
use arrow_buffer::{BooleanBuffer, NullBuffer};
use arrow_schema::{DataType, TimeUnit};
use std::collections::HashMap;
use std::sync::Arc;

/// The slot of the rows that go into rest files.
pub const REST: u16 = u16::MAX;
/// A longer partition value gets no files of its own, because manifests and their lists hold it whole.
const VALUE_BYTES_MAX: usize = 256;

enum Values<'a> {
    Absent,
    Bools(&'a BooleanBuffer),
    Ints(&'a [i32]),
    Longs(&'a [i64]),
    Decimals(&'a [i128]),
    Floats(&'a [f32]),
    Doubles(&'a [f64]),
    Bytes(&'a [i32], &'a [u8]),
}

/// The values of a column that is no container.
pub struct Cells<'a>(Values<'a>, Option<&'a NullBuffer>);

/// A number that sorts like the float. NaN is the largest, as in Iceberg.
#[inline]
fn ordered(n: f64) -> i128 {
    let bits = if n.is_nan() { i64::MAX } else { n.to_bits().cast_signed() };
    (bits ^ ((bits >> 63) & i64::MAX)).into()
}

impl<'a> Cells<'a> {
    pub fn of(array: &'a dyn Array) -> Result<Cells<'a>, LakeError> {
        let values = match array.data_type() {
            DataType::Boolean => Values::Bools(array.as_boolean().values()),
            DataType::Int32 => Values::Ints(array.as_primitive::<Int32Type>().values()),
            DataType::Date32 => Values::Ints(array.as_primitive::<Date32Type>().values()),
            DataType::Int64 => Values::Longs(array.as_primitive::<Int64Type>().values()),
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                Values::Longs(array.as_primitive::<TimestampMicrosecondType>().values())
            }
            DataType::Decimal128(..) => Values::Decimals(array.as_primitive::<Decimal128Type>().values()),
            DataType::Float32 => Values::Floats(array.as_primitive::<Float32Type>().values()),
            DataType::Float64 => Values::Doubles(array.as_primitive::<Float64Type>().values()),
            DataType::Utf8 => {
                let all = array.as_string::<i32>();
                Values::Bytes(all.value_offsets(), all.value_data())
            }
            DataType::Binary => {
                let all = array.as_binary::<i32>();
                Values::Bytes(all.value_offsets(), all.value_data())
            }
            other => return Err(Damaged(format!("it has a column of {other}"))),
        };
        Ok(Cells(values, array.nulls()))
    }

    /// A column that the batch lacks has only nulls, as it has for readers.
    pub fn by_id(batch: &'a RecordBatch, id: i32) -> Result<Cells<'a>, LakeError> {
        let at = batch.schema_ref().fields().iter().position(|field| id_of(field) == id);
        at.map_or(Ok(Cells(Values::Absent, None)), |at| Cells::of(batch.column(at)))
    }

    #[inline(always)]
    pub fn get(&self, row: usize) -> Value<'a> {
        if self.1.is_some_and(|nulls| nulls.is_null(row)) {
            return Value::Null;
        }
        let number = match self.0 {
            Values::Absent => None,
            Values::Bools(all) => Some(all.value(row).into()),
            Values::Ints(all) => all.get(row).map(|n| (*n).into()),
            Values::Longs(all) => all.get(row).map(|n| (*n).into()),
            Values::Decimals(all) => all.get(row).copied(),
            Values::Floats(all) => all.get(row).map(|n| ordered((*n).into())),
            Values::Doubles(all) => all.get(row).map(|n| ordered(*n)),
            Values::Bytes(ends, bytes) => {
                let Some([start, end, ..]) = ends.get(row..) else { return Value::Null };
                return Value::Bytes(bytes.get(*start as usize..*end as usize).unwrap_or_default().into());
            }
        };
        number.map_or(Value::Null, Value::Number)
    }
}

/// Appends bytes that sort like the value, and that no other value's bytes begin with.
#[inline]
pub fn encode(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Null => out.push(0),
        Value::Number(n) => {
            let len = 16 - ((n ^ (n >> 127)).leading_zeros() / 8) as u8;
            out.push(if *n < 0 { 0x7f - len } else { 0x80 + len });
            // All 16 bytes are written and then cut, because a copy of a fixed size needs no call.
            let end = out.len() + usize::from(len);
            out.extend_from_slice(&n.unbounded_shl(128 - 8 * u32::from(len)).to_be_bytes());
            out.truncate(end);
        }
        Value::Bytes(bytes) => {
            out.push(1);
            for part in bytes.split_inclusive(|byte| *byte == 0) {
                out.extend_from_slice(part);
                out.extend(part.ends_with(&[0]).then_some(0xff));
            }
            out.extend_from_slice(&[0, 0]);
        }
    }
}

pub fn encoded(values: &[Value<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    values.iter().for_each(|value| encode(&mut out, value));
    out
}

#[inline]
fn may_have_files(field: &Field, value: &Value<'_>) -> bool {
    match value {
        Value::Bytes(bytes) => bytes.len() <= VALUE_BYTES_MAX,
        // DuckDB 1.5 truncates only the low 64 bits of a decimal in a query, and then skips the wrong partitions.
        _ if matches!((field.transform, field.kind), (Transform::Truncate(_), Kind::Decimal(19.., _))) => {
            false
        }
        // DuckDB 1.5 rounds such a time of a query towards 1970, and so skips the partition that has its rows.
        Value::Number(..0) if field.kind != Kind::Date => {
            !matches!(field.transform, Transform::Month | Transform::Day | Transform::Hour)
        }
        _ => true,
    }
}

/// DuckDB 1.5 truncates the text of a query by grapheme clusters, and Iceberg by code points. They agree on text that is not
/// cut, and on scripts whose characters never join.
fn is_cut_alike(value: &Value<'_>, width: usize) -> bool {
    let Value::Bytes(bytes) = value else { return true };
    let stands_alone = |c: char| {
        c != '\r'
            && matches!(u32::from(c), ..0x300 | 0x370..0x483 | 0x1e00..0x2000 | 0x3041..0x3097 | 0x30a1..0xa000 | 0xac00..0xd7a4)
    };
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    text.chars().nth(width).is_none() || text.chars().take(width + 1).all(stands_alone)
}

/// The partition values of a batch's rows.
pub struct Partitioner<'a>(Vec<(&'a Field, Cells<'a>)>);

impl<'a> Partitioner<'a> {
    pub fn of(spec: Option<&'a Spec>, batch: &'a RecordBatch) -> Result<Partitioner<'a>, LakeError> {
        let fields = spec.iter().flat_map(|spec| &spec.fields);
        fields.map(|f| Ok((f, Cells::by_id(batch, f.source)?))).collect::<Result<_, _>>().map(Partitioner)
    }

    /// Appends the row's values. Returns false if they cannot have files of their own.
    #[inline]
    pub fn encode(&self, row: usize, out: &mut Vec<u8>) -> bool {
        let mut fits = !self.0.is_empty();
        for (field, cells) in &self.0 {
            let value = field.transform.apply(field.kind, cells.get(row));
            fits &= value.as_ref().is_some_and(|value| may_have_files(field, value));
            if let (Transform::Truncate(width), Kind::String) = (field.transform, field.kind) {
                fits &= is_cut_alike(&cells.get(row), width as usize);
            }
            encode(out, &value.unwrap_or(Value::Null));
        }
        fits
    }

    pub fn values(&self, row: usize) -> Option<Vec<Value<'static>>> {
        self.0
            .iter()
            .map(|(f, cells)| Some(f.transform.apply(f.kind, cells.get(row))?.into_owned()))
            .collect()
    }
}

/// The default sorts by Kafka partition and offset alone.
#[derive(Default)]
pub struct Keyer {
    pub spec: Option<Arc<Spec>>,
    /// By the encoded partition values.
    pub slots: HashMap<Vec<u8>, u16>,
    pub keys: Vec<SortKey>,
}

/// The keys of a batch's rows.
pub struct Keys {
    bytes: Vec<u8>,
    /// Where each begins, and where the last one ends.
    starts: Vec<usize>,
}

impl Keys {
    #[inline]
    pub fn get(&self, row: usize) -> &[u8] {
        let Some([start, end, ..]) = self.starts.get(row..) else { return &[] };
        self.bytes.get(*start..*end).unwrap_or_default()
    }

    pub fn memory(&self) -> usize {
        self.bytes.capacity() + size_of_val(&self.starts[..])
    }
}

#[inline]
pub fn slot(key: &[u8]) -> u16 {
    key.first_chunk().map_or(REST, |slot| u16::from_be_bytes(*slot))
}

impl Keyer {
    pub fn keys(&self, batch: &RecordBatch) -> Result<Keys, LakeError> {
        let partitioner = Partitioner::of(self.spec.as_deref(), batch)?;
        let last = [schema::PARTITION, schema::OFFSET]
            .map(|name| SortKey { source: id_by_name(name), is_descending: false });
        let sorted = self
            .keys
            .iter()
            .chain(&last)
            .map(|key| Ok((Cells::by_id(batch, key.source)?, key.is_descending)));
        let (sorted, rows) = (sorted.collect::<Result<Vec<_>, LakeError>>()?, batch.num_rows());
        let (mut bytes, mut starts) = (Vec::with_capacity(rows * 24), Vec::with_capacity(rows + 1));
        for row in 0..rows {
            let start = bytes.len();
            starts.push(start);
            bytes.extend_from_slice(&REST.to_be_bytes());
            if partitioner.encode(row, &mut bytes)
                && let Some(slot) = bytes.get(start + 2..).and_then(|values| self.slots.get(values))
            {
                bytes.truncate(start);
                bytes.extend_from_slice(&slot.to_be_bytes());
            }
            for (cells, is_descending) in &sorted {
                let from = bytes.len();
                encode(&mut bytes, &cells.get(row));
                if *is_descending {
                    bytes.iter_mut().skip(from).for_each(|byte| *byte = !*byte);
                }
            }
        }
        starts.push(bytes.len());
        Ok(Keys { bytes, starts })
    }
}

/// For each file, whether its partition allows one of `values` in the column with this id. Values of another type than the
/// column's rule nothing out.
pub fn may_have<'a>(files: impl Iterator<Item = &'a DataFile>, column: i32, values: &dyn Array) -> Vec<bool> {
    let (cells, mut results) = (Cells::of(values).ok(), HashMap::<i32, Option<Vec<Value<'_>>>>::new());
    let of_field = |field: &Field| {
        let is_same = |kind: Kind| kind.data_type().is_some_and(|own| own == *values.data_type());
        let cells = cells.as_ref().filter(|_| is_same(field.kind))?;
        Some((0..values.len()).filter_map(|row| field.transform.apply(field.kind, cells.get(row))).collect())
    };
    let one = |file: &DataFile| {
        let mut own = file.partition.iter().flat_map(|p| p.spec.fields.iter().zip(&p.values));
        own.all(|(field, value)| {
            field.source != column
                || results
                    .entry(field.id)
                    .or_insert_with(|| of_field(field))
                    .as_ref()
                    .is_none_or(|all| all.contains(value))
        })
    };
    files.map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pair(
        of: impl Strategy<Value = Value<'static>> + Clone,
    ) -> impl Strategy<Value = [[Value<'static>; 2]; 2]> {
        prop::array::uniform2(prop::array::uniform2(prop_oneof![1 => Just(Value::Null), 5 => of]))
    }

    proptest! {
        #[test]
        fn numbers_sort_as_their_bytes([a, b] in pair((any::<i128>(), 0..128u32).prop_map(|(n, by)| Value::Number(n >> by)))) {
            prop_assert_eq!(encoded(&a).cmp(&encoded(&b)), a.cmp(&b));
        }

        #[test]
        fn texts_sort_as_their_bytes(
            [a, b] in pair(prop::collection::vec(prop::sample::select(vec![0u8, 1, 255]), 0..4).prop_map(|b| Value::Bytes(b.into())))
        ) {
            prop_assert_eq!(encoded(&a).cmp(&encoded(&b)), a.cmp(&b));
        }
    }

    #[test]
    fn floats_sort_as_in_iceberg() {
        let all = [f64::NEG_INFINITY, -1.5, -0.0, 0.0, 1e-300, f64::INFINITY, -f64::NAN];
        assert!(all.map(ordered).is_sorted_by(|a, b| a < b));
    }
}
