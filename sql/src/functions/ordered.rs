//! Sorts the values of a group: for an aggregate's ORDER BY, and for percentiles and the mode, which get lists without nulls.
//!
//! DataFusion's own ORDER BY in aggregates is not used, because it turns one round that stands beside an opposite order.

use super::kernels::{binary, unary};
use super::udf::{Arg, CallTraits, Udf};
use crate::error::{Result, fail};
use crate::values::{Ty, Value, array_of, order};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BinaryViewArray, ListArray, UInt32Array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{SortOptions, sort, sort_to_indices, take};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::logical_expr::{Expr, SortExpr};
use std::sync::Arc;

/// Bytes that sort as the rows do by these keys.
pub fn sort_key(keys: &[SortExpr]) -> Expr {
    let options = Vec::from_iter(keys.iter().map(|key| SortOptions::new(!key.asc, key.nulls_first)));
    let detail = options.clone();

    let encode = move |args: &[Arg], rows| {
        let columns = args.iter().map(|arg| arg.column(rows)).collect::<Result<Vec<_>>>()?;
        let fields = columns
            .iter()
            .zip(&options)
            .map(|(column, options)| SortField::new_with_options(column.data_type().clone(), *options));
        let encoded = RowConverter::new(fields.collect())?.convert_columns(&columns)?;
        Ok(Arc::new(BinaryViewArray::from(&encoded.try_into_binary()?)) as ArrayRef)
    };
    let traits = CallTraits { takes_nulls: true, is_volatile: false };
    Udf::new("sort_key", detail, Ty::Bytea.arrow(), encode)
        .call_with(keys.iter().map(|key| key.expr.clone()).collect(), traits)
}

/// Sorts each list of values by the list of their `sort_key`s. One aggregation must have gathered both, so that they are in step.
pub fn sorted_by_keys(ty: Ty, values_and_keys: [Expr; 2]) -> Expr {
    binary("sorted_by_keys", ty, values_and_keys, |values, keys, rows| {
        let (field, offsets, values, nulls) = values.column(rows)?.as_list::<i32>().clone().into_parts();
        let keys = keys.column(rows)?;

        let mut places = Vec::<u32>::new();
        let mut lengths = Vec::new();
        for (keys, start) in keys.as_list::<i32>().iter().zip(offsets.iter()) {
            lengths.push(keys.as_ref().map_or(0, Array::len));
            if let Some(keys) = keys {
                places.extend(
                    sort_to_indices(&keys, None, None)?.values().iter().map(|index| *start as u32 + index),
                );
            }
        }

        let sorted = take(&values, &UInt32Array::from(places), None)?;
        Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), sorted, nulls)?))
    })
}

/// What stands in WITHIN GROUP.
#[derive(Clone, Copy, Debug)]
pub struct GroupOrder {
    pub ty: Ty,
    pub is_descending: bool,
}

impl GroupOrder {
    /// One row's list in this order. `None` if its group has no values.
    fn sorted(self, lists: &ArrayRef, row: usize) -> Result<Option<ArrayRef>> {
        let values = lists.as_list::<i32>().value(row);
        let options = Some(SortOptions { descending: self.is_descending, nulls_first: false });
        if lists.is_null(row) || values.is_empty() {
            return Ok(None);
        }
        if !order::needs_key(self.ty) {
            return Ok(Some(sort(&values, options)?));
        }

        let keys = BinaryArray::from_iter_values(
            (0..values.len()).map(|index| order::key(&Value::at(&values, index), self.ty)),
        );
        Ok(Some(take(&values, &sort_to_indices(&keys, options, None)?, None)?))
    }

    /// `percentile_cont`, or else `percentile_disc`. An array of fractions gives an array.
    pub fn percentile(self, is_continuous: bool, result: Ty, list_and_fraction: [Expr; 2]) -> Expr {
        let kind = if is_continuous { "cont" } else { "disc" };
        let name = format!("percentile_{kind}{}", if self.is_descending { "_desc" } else { "" });

        binary(&name, result, list_and_fraction, move |lists, fractions, rows| {
            let of_row = |row| match self.sorted(&lists.array, lists.index(row))? {
                Some(sorted) => percentile_of(&sorted, &fractions.value(row), is_continuous),
                None => Ok(Value::Null),
            };
            array_of(result, &(0..rows).map(of_row).collect::<Result<Vec<_>>>()?)
        })
    }

    /// The most frequent value, and of several such the first.
    pub fn mode(self, list: Expr) -> Expr {
        unary("mode", self, self.ty.arrow(), list, move |lists| {
            let of_row = |row| {
                let Some(sorted) = self.sorted(lists, row)? else { return Ok(Value::Null) };
                let mut longest = 0..0;
                let mut start = 0;
                for index in 0..sorted.len() {
                    if order::compare(&Value::at(&sorted, start), &Value::at(&sorted, index), self.ty).is_ne()
                    {
                        start = index;
                    }
                    if index + 1 - start > longest.len() {
                        longest = start..index + 1;
                    }
                }
                Ok(Value::at(&sorted, longest.start).into_owned())
            };
            array_of(self.ty, &(0..lists.len()).map(of_row).collect::<Result<Vec<_>>>()?)
        })
    }
}

fn percentile_of(sorted: &ArrayRef, fraction: &Value<'_>, is_continuous: bool) -> Result<Value<'static>> {
    let fraction = match fraction {
        Value::Array(fractions) => {
            return fractions.iter().map(|fraction| percentile_of(sorted, fraction, is_continuous)).collect();
        }
        Value::Float(fraction @ 0.0..=1.0) => *fraction,
        Value::Float(other) => fail!(OUT_OF_RANGE, "percentile value {other} is not between 0 and 1"),
        _ => return Ok(Value::Null),
    };

    let at = |place: f64| Value::at(sorted, place as usize).into_owned();
    if !is_continuous {
        return Ok(at((fraction * sorted.len() as f64).ceil() - 1.0));
    }

    let place = fraction * (sorted.len() as f64 - 1.0);
    Ok(match (at(place.floor()), at(place.ceil())) {
        // An exact hit is not interpolated, because that would make NaN of an infinity.
        (exact, _) if place.fract() == 0.0 => exact,
        (Value::Float(low), Value::Float(high)) => (low + (high - low) * place.fract()).into(),
        (Value::Interval(low), Value::Interval(high)) => {
            high.plus(low, -1)?.scaled(|amount| amount * place.fract())?.plus(low, 1)?.into()
        }
        _ => fail!(INTERNAL, "a percentile has got a type that cannot be interpolated"),
    })
}
