//! The aggregates with WITHIN GROUP: percentiles and the mode. Each gets its group's values as a list without nulls.

use super::kernels::{binary, unary};
use crate::error::{Result, fail};
use crate::values::{Ty, Value, array_of, order};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryArray};
use datafusion::arrow::compute::{SortOptions, sort, sort_to_indices, take};
use datafusion::logical_expr::Expr;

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
