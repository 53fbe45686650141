//! The variance and the standard deviation of exact numbers, from their count, their sum and the sum of their squares.

use crate::error::{Error, Result};
use crate::values::{Ty, Value, array_of, numeric, powers};
use bigdecimal::BigDecimal;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef};
use datafusion::common::{Result as EngineResult, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Measure {
    is_of_sample: bool,
    is_root: bool,
}

/// The aggregate with a name such as `variance` or `stddev_pop`, for a `numeric`.
pub fn exact(name: &str) -> Arc<AggregateUDF> {
    let measure = Measure { is_of_sample: !name.ends_with("_pop"), is_root: name.starts_with("stddev") };
    Arc::new(
        ExactSpread {
            name: format!("exact_{name}"),
            measure,
            signature: Signature::any(1, Volatility::Immutable),
        }
        .into(),
    )
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactSpread {
    name: String,
    measure: Measure,
    signature: Signature,
}

impl AggregateUDFImpl for ExactSpread {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> EngineResult<DataType> {
        Ok(Ty::Numeric.arrow())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> EngineResult<Box<dyn Accumulator>> {
        Ok(Box::new(Moments { measure: self.measure, sums: Default::default() }))
    }

    /// The sums travel as text, because no type of Arrow holds the squares.
    fn state_fields(&self, args: StateFieldsArgs) -> EngineResult<Vec<FieldRef>> {
        Ok((0..3)
            .map(|power| Field::new(format!("{}[{power}]", args.name), DataType::Utf8, true).into())
            .collect())
    }
}

#[derive(Debug)]
struct Moments {
    measure: Measure,
    /// Of the values' powers 0, 1 and 2.
    sums: [BigDecimal; 3],
}

/// The sums of a column, if 128 bits hold them.
fn short_sums(column: &dyn Array) -> Option<[BigDecimal; 3]> {
    let decimals = column.as_primitive_opt::<Decimal128Type>()?;
    let mut sum = 0_i128;
    let mut squares = 0_i128;
    for digits in decimals.iter().flatten() {
        sum = sum.checked_add(digits)?;
        squares = squares.checked_add(digits.checked_mul(digits)?)?;
    }

    let count = (column.len() - column.null_count()) as u64;
    let scale = i64::from(decimals.scale());
    Some([count.into(), BigDecimal::new(sum.into(), scale), BigDecimal::new(squares.into(), 2 * scale)])
}

impl Moments {
    fn add(&mut self, more: [BigDecimal; 3]) {
        self.sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
    }

    fn spread(&self) -> Result<Option<BigDecimal>> {
        let [count, sum, squares] = &self.sums;
        let freedom = count - BigDecimal::from(u8::from(self.measure.is_of_sample));
        if freedom < 1 {
            return Ok(None);
        }

        let variance = numeric::divide(&(count * squares - sum * sum), &(count * freedom))?;
        if self.measure.is_root {
            return Ok(Some(numeric::rounded(
                &powers::precise_sqrt(&variance)?,
                variance.fractional_digit_count(),
            )));
        }
        Ok(Some(variance))
    }
}

impl Accumulator for Moments {
    fn update_batch(&mut self, values: &[ArrayRef]) -> EngineResult<()> {
        let column = values.first().ok_or_else(|| Error::internal("no argument"))?;
        if let Some(sums) = short_sums(column) {
            self.add(sums);
            return Ok(());
        }

        for row in 0..column.len() {
            if let Value::Numeric(number) = Value::at(column, row) {
                self.add([1.into(), number.clone(), number.square()]);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> EngineResult<()> {
        for (sum, texts) in self.sums.iter_mut().zip(states) {
            for text in texts.as_string::<i32>().iter().flatten() {
                *sum += numeric::parse(text)?;
            }
        }
        Ok(())
    }

    fn state(&mut self) -> EngineResult<Vec<ScalarValue>> {
        Ok(self.sums.iter().map(|sum| sum.to_plain_string().into()).collect())
    }

    fn evaluate(&mut self) -> EngineResult<ScalarValue> {
        ScalarValue::try_from_array(&array_of(Ty::Numeric, &[self.spread()?.into()])?, 0)
    }

    fn size(&self) -> usize {
        // The digits take about as much again.
        2 * size_of::<Moments>()
    }
}
