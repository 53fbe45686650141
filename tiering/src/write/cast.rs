//! Converts Arrow arrays read from a file to the types of the table's columns.
//!
//! A column's type in the table never changes, but its representation may differ: another engine's file has wider integers,
//! dictionaries or times in nanoseconds. `arrow-cast` is not used, because it takes longer to compile than the rest of arrow.
//! Called where rows are read back from files.

use crate::iceberg::schema::id_of;
use arrow_array::cast::AsArray;
use arrow_array::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use arrow_array::types::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type,
    Int64Type, TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
    TimestampSecondType,
};
use arrow_array::{
    Array, ArrayRef, BinaryArray, Float64Array, Int32Array, Int64Array, ListArray, MapArray, PrimitiveArray,
    StringArray, StructArray, TimestampMicrosecondArray,
};
use arrow_schema::{ArrowError, DataType, FieldRef, TimeUnit};
use arrow_select::take::take;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::sync::Arc;

fn unfit(from: &DataType, to: &DataType) -> ArrowError {
    ArrowError::CastError(format!("a column of {from} where one of {to} should be"))
}

/// Converts an array to another representation of its type. Fails if the types really differ or a value does not fit.
pub fn as_type(from: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    if from.data_type() == to {
        return Ok(from.clone());
    }
    if let Some(d) = from.as_any_dictionary_opt() {
        return as_type(&take(d.values(), d.keys(), None)?, to);
    }
    match to {
        DataType::Int32 => {
            let wide = integers(from).ok_or_else(|| unfit(from.data_type(), to))?;
            let narrow = wide.try_unary::<_, Int32Type, ArrowError>(|v| {
                i32::try_from(v).map_err(|_| ArrowError::CastError(format!("{v} has no room in {to}")))
            })?;
            Ok(Arc::<Int32Array>::new(narrow))
        }
        DataType::Int64 => {
            Ok(Arc::<Int64Array>::new(integers(from).ok_or_else(|| unfit(from.data_type(), to))?))
        }
        DataType::Float64 => {
            let singles =
                from.as_primitive_opt::<Float32Type>().map(|a| a.unary::<_, Float64Type>(f64::from));
            Ok(Arc::<Float64Array>::new(singles.ok_or_else(|| unfit(from.data_type(), to))?))
        }
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            let times = microseconds(from)?.ok_or_else(|| unfit(from.data_type(), to))?;
            Ok(Arc::new(times.with_timezone_opt(zone.clone())))
        }
        DataType::Binary => match bytes(from) {
            Some(values) => Ok(Arc::new(BinaryArray::from_iter(values))),
            None => Err(unfit(from.data_type(), to)),
        },
        DataType::Utf8 => strings(from, to),
        DataType::List(field) => {
            let lists = from.as_list_opt::<i32>().ok_or_else(|| unfit(from.data_type(), to))?;
            let values = as_type(lists.values(), field.data_type())?;
            let (offsets, nulls) = (lists.offsets().clone(), lists.nulls().cloned());
            Ok(Arc::new(ListArray::try_new(field.clone(), offsets, values, nulls)?))
        }
        DataType::Map(entry, _) => {
            let maps = from.as_map_opt().ok_or_else(|| unfit(from.data_type(), to))?;
            let entries = as_type(&(Arc::new(maps.entries().clone()) as ArrayRef), entry.data_type())?;
            let entries = entries.as_struct_opt().ok_or_else(|| unfit(from.data_type(), to))?.clone();
            let (offsets, nulls) = (maps.offsets().clone(), maps.nulls().cloned());
            Ok(Arc::new(MapArray::try_new(entry.clone(), offsets, entries, nulls, false)?))
        }
        DataType::Struct(fields) => {
            let s = from.as_struct_opt().ok_or_else(|| unfit(from.data_type(), to))?;
            let one = |(at, f): (usize, &FieldRef)| {
                // By id, because names move and retired fields are left out. Another engine's file may have none.
                let has_ids = s.fields().iter().any(|f| id_of(f) != 0);
                let by_place = Some(at).filter(|_| s.num_columns() == fields.len());
                let at =
                    if has_ids { s.fields().iter().position(|o| id_of(o) == id_of(f)) } else { by_place };
                as_type(
                    at.and_then(|at| s.columns().get(at)).ok_or_else(|| unfit(from.data_type(), to))?,
                    f.data_type(),
                )
            };
            let columns = fields.iter().enumerate().map(one).collect::<Result<_, _>>()?;
            Ok(Arc::new(StructArray::try_new(fields.clone(), columns, s.nulls().cloned())?))
        }
        _ => Err(unfit(from.data_type(), to)),
    }
}

fn widened<T: ArrowPrimitiveType>(from: &ArrayRef) -> Option<Int64Array>
where
    i64: From<T::Native>,
{
    from.as_primitive_opt::<T>().map(|a| a.unary(i64::from))
}

fn integers(from: &ArrayRef) -> Option<Int64Array> {
    widened::<Int64Type>(from)
        .or_else(|| widened::<Int32Type>(from))
        .or_else(|| widened::<Int16Type>(from))
        .or_else(|| widened::<Int8Type>(from))
}

/// Converts times of any unit to microseconds, rounding down.
fn microseconds(from: &ArrayRef) -> Result<Option<TimestampMicrosecondArray>, ArrowError> {
    fn times<T: ArrowPrimitiveType<Native = i64>>(
        from: &PrimitiveArray<T>,
        factor: i64,
    ) -> Result<TimestampMicrosecondArray, ArrowError> {
        let far = |v: i64| ArrowError::CastError(format!("the time {v} has no room in microseconds"));
        from.try_unary(|v| v.checked_mul(factor).ok_or_else(|| far(v)))
    }
    if let Some(a) = from.as_primitive_opt::<TimestampMicrosecondType>() {
        return Ok(Some(a.clone()));
    }
    if let Some(a) = from.as_primitive_opt::<TimestampNanosecondType>() {
        return Ok(Some(a.unary(|v| v.div_euclid(1_000))));
    }
    if let Some(a) = from.as_primitive_opt::<TimestampMillisecondType>() {
        return times(a, 1_000).map(Some);
    }
    from.as_primitive_opt::<TimestampSecondType>().map(|a| times(a, 1_000_000)).transpose()
}

/// The values of any array of bytes or text.
fn bytes(from: &ArrayRef) -> Option<Vec<Option<&[u8]>>> {
    if let Some(a) = from.as_binary_opt::<i32>() {
        Some(a.iter().collect())
    } else if let Some(a) = from.as_binary_opt::<i64>() {
        Some(a.iter().collect())
    } else if let Some(a) = from.as_binary_view_opt() {
        Some(a.iter().collect())
    } else if let Some(a) = from.as_string_opt::<i32>() {
        Some(a.iter().map(|v| v.map(str::as_bytes)).collect())
    } else if let Some(a) = from.as_string_opt::<i64>() {
        Some(a.iter().map(|v| v.map(str::as_bytes)).collect())
    } else {
        from.as_string_view_opt().map(|a| a.iter().map(|v| v.map(str::as_bytes)).collect())
    }
}

fn strings(from: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let values = bytes(from).ok_or_else(|| unfit(from.data_type(), to))?;
    let text = |v: Option<_>| v.map(std::str::from_utf8).transpose();
    let all: Result<StringArray, _> = values.into_iter().map(text).collect();
    Ok(Arc::new(all.map_err(|e| ArrowError::CastError(format!("bytes where text should be: {e}")))?))
}

/// A typed column's values as people write them: `12`, `12.5`, `true`, `2026-11-01`, `2026-11-01T10:00:00.5Z`.
pub fn as_text(from: &ArrayRef) -> Result<StringArray, ArrowError> {
    if let Some(numbers) = from.as_primitive_opt::<Float64Type>() {
        let text =
            |v: f64| if v.fract() == 0.0 && v.abs() < 1e15 { format!("{v:.0}") } else { v.to_string() };
        return Ok(numbers.iter().map(|v| v.map(text)).collect());
    }
    if let Some(numbers) = from.as_primitive_opt::<Float32Type>() {
        return Ok(numbers.iter().map(|v| v.map(|v| v.to_string())).collect());
    }
    if let Some(numbers) = from.as_primitive_opt::<Decimal128Type>() {
        return Ok(numbers
            .iter()
            .enumerate()
            .map(|(at, v)| v.map(|_| numbers.value_as_string(at)))
            .collect());
    }
    if let Some(bytes) = from.as_binary_opt::<i32>() {
        return Ok(bytes.iter().map(|v| v.map(|v| BASE64_STANDARD.encode(v))).collect());
    }
    if let Some(numbers) = integers(from) {
        return Ok(numbers.iter().map(|v| v.map(|v| v.to_string())).collect());
    }
    if let Some(flags) = from.as_boolean_opt() {
        return Ok(flags.iter().map(|v| v.map(|v| v.to_string())).collect());
    }
    // Days and times beyond the calendar's end stay the numbers that they are.
    if let Some(days) = from.as_primitive_opt::<Date32Type>() {
        let text = |v| date32_to_datetime(v).map_or_else(|| v.to_string(), |t| format!("{:?}", t.date()));
        return Ok(days.iter().map(|v| v.map(text)).collect());
    }
    if let Some(times) = microseconds(from)? {
        let zone = if matches!(from.data_type(), DataType::Timestamp(_, None)) { "" } else { "Z" };
        let text = |v| timestamp_us_to_datetime(v).map_or_else(|| v.to_string(), |t| format!("{t:?}{zone}"));
        return Ok(times.iter().map(|v| v.map(text)).collect());
    }
    Ok(as_type(from, &DataType::Utf8)?.as_string::<i32>().clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema;
    use arrow_array::types::Int32Type;
    use arrow_array::{
        BooleanArray, Date32Array, DictionaryArray, LargeStringArray, TimestampNanosecondArray,
    };
    use arrow_schema::Field;

    #[test]
    fn another_engines_forms_are_read() {
        let words: DictionaryArray<Int32Type> = [Some("a"), None, Some("b"), Some("a")].into_iter().collect();
        let plain: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), None, Some("b"), Some("a")]));
        let to = |from: ArrayRef, t: &DataType| as_type(&from, t);
        assert_eq!(&to(Arc::new(words), &DataType::Utf8).unwrap(), &plain);
        let large = LargeStringArray::from(vec![Some("a"), None, Some("b"), Some("a")]);
        assert_eq!(&to(Arc::new(large), &DataType::Utf8).unwrap(), &plain);
        let bytes = to(plain.clone(), &DataType::Binary).unwrap();
        assert_eq!(&to(bytes, &DataType::Utf8).unwrap(), &plain);
        let fine = TimestampNanosecondArray::from(vec![Some(-1), None, Some(1_999)]);
        let cut = TimestampMicrosecondArray::from(vec![Some(-1), None, Some(1)]).with_timezone("UTC");
        assert_eq!(*to(Arc::new(fine), &schema::timestamp()).unwrap(), cut);
        let narrow = Int32Array::from(vec![Some(-7), None]);
        let wide: ArrayRef = Arc::new(Int64Array::from(vec![Some(-7), None]));
        assert_eq!(&to(Arc::new(narrow), &DataType::Int64).unwrap(), &wide);
        assert_eq!(*to(wide, &DataType::Int32).unwrap(), Int32Array::from(vec![Some(-7), None]));
    }

    #[test]
    fn lists_of_structs_take_the_tables_fields() {
        let bare = |f: &Field| Arc::new(Field::new("other", f.data_type().clone(), f.is_nullable()));
        let values: Vec<ArrayRef> =
            vec![Arc::new(StringArray::from(vec!["k"])), Arc::new(BinaryArray::from(vec![b"v".as_slice()]))];
        let fields = schema::HEADER_FIELDS.iter().map(|f| bare(f)).collect();
        let headers = StructArray::try_new(fields, values, None).unwrap();
        let field = Arc::new(Field::new("item", headers.data_type().clone(), true));
        let offsets = arrow_buffer::OffsetBuffer::from_lengths([0, 1]);
        let lists: ArrayRef = Arc::new(ListArray::try_new(field, offsets, Arc::new(headers), None).unwrap());
        let wanted = DataType::List(schema::HEADER.clone());
        let out = as_type(&lists, &wanted).unwrap();
        assert_eq!((out.data_type(), out.len()), (&wanted, 2));
        assert_eq!(out.as_list::<i32>().value(1).as_struct().column(0).as_string::<i32>().value(0), "k");
    }

    #[test]
    fn what_is_another_type_is_refused() {
        let to = |from: ArrayRef, t: &DataType| as_type(&from, t).unwrap_err().to_string();
        let large: ArrayRef = Arc::new(Int64Array::from(vec![1 << 40]));
        assert!(to(large.clone(), &DataType::Int32).contains("no room"));
        assert!(to(large, &DataType::Boolean).contains("a column of Int64"));
        let bytes: ArrayRef = Arc::new(BinaryArray::from(vec![[0xff].as_slice()]));
        assert!(to(bytes, &DataType::Utf8).contains("text"));
    }

    #[test]
    fn values_become_text_as_people_write_it() {
        let text = |from: ArrayRef| {
            let text = as_text(&from).unwrap();
            text.iter().map(|v| v.unwrap_or("-").to_string()).collect::<Vec<_>>()
        };
        let f = Float64Array::from(vec![Some(10.0), Some(10.5), None, Some(1e300)]);
        assert_eq!(text(Arc::new(f))[..3], ["10", "10.5", "-"]);
        assert_eq!(text(Arc::new(Int64Array::from(vec![i64::MIN]))), ["-9223372036854775808"]);
        assert_eq!(text(Arc::new(BooleanArray::from(vec![true, false]))), ["true", "false"]);
        assert_eq!(
            text(Arc::new(Date32Array::from(vec![0, 20_758, -1]))),
            ["1970-01-01", "2026-11-01", "1969-12-31"]
        );
        let times = vec![0, 1_500_000, 1, 1_793_527_200_000_000];
        let times = TimestampMicrosecondArray::from(times).with_timezone("UTC");
        let wanted = ["1970-01-01T00:00:00Z", "1970-01-01T00:00:01.500Z", "1970-01-01T00:00:00.000001Z"];
        assert_eq!(text(Arc::new(times))[..3], wanted);
        assert_eq!(text(Arc::new(StringArray::from(vec!["x"]))), ["x"]);
    }
}
