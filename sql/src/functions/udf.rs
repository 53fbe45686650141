//! Makes an expression of DataFusion's out of a closure.
//!
//! Invariants:
//! - A call whose arguments are constants is a constant at once, so that files can be chosen by it. A large result is
//!   left for the run, because plans are copied many times.
//! - A function of rows makes at most `VALUE_BYTES_MAX` for a batch beyond what it was given.

use crate::error::{Result, fail};
use crate::limits::VALUE_BYTES_MAX;
use crate::memory;
use crate::values::{Ty, Value, array_of};
use datafusion::arrow::array::{Array, ArrayRef, Datum, new_empty_array};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result as EngineResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::cell::Cell;
use std::fmt;
use std::hash::{Hash, Hasher};

/// From this size on, a result is worth a look at the process's memory.
const LARGE_BYTES: usize = 2 << 20;

/// A constant that is made while planning may have so many bytes, plus eight times those of its arguments, up to the most.
const FOLDED_BYTES_FREE: usize = 64 << 10;
const FOLDED_BYTES_MAX: usize = 4 << 20;

thread_local! {
    /// Lower while this thread computes a constant for a plan.
    static RESULT_BYTES_MAX: Cell<usize> = const { Cell::new(VALUE_BYTES_MAX) };
}

/// Puts `RESULT_BYTES_MAX` back, also after a panic.
struct LoweredLimit;

impl Drop for LoweredLimit {
    fn drop(&mut self) {
        RESULT_BYTES_MAX.set(VALUE_BYTES_MAX);
    }
}

/// A column of a batch, or one value for all its rows.
pub struct Arg {
    pub array: ArrayRef,
    pub is_scalar: bool,
}

impl Arg {
    pub fn index(&self, row: usize) -> usize {
        if self.is_scalar { 0 } else { row }
    }

    /// With a value for each row.
    pub fn column(&self, rows: usize) -> Result<ArrayRef> {
        if !self.is_scalar {
            return Ok(self.array.clone());
        }
        Ok(ScalarValue::try_from_array(&self.array, 0)?.to_array_of_size(rows)?)
    }

    pub fn value(&self, row: usize) -> Value<'_> {
        Value::at(&self.array, self.index(row))
    }
}

impl Datum for Arg {
    fn get(&self) -> (&dyn Array, bool) {
        (&self.array, self.is_scalar)
    }
}

#[derive(Clone, Copy, Default)]
pub struct CallTraits {
    /// Null arguments do not make the result null.
    pub takes_nulls: bool,
    /// It may give another result each time.
    pub is_volatile: bool,
}

impl CallTraits {
    pub const TAKES_NULLS: CallTraits = CallTraits { takes_nulls: true, is_volatile: false };
    pub const VOLATILE: CallTraits = CallTraits { takes_nulls: true, is_volatile: true };
}

pub struct Udf {
    name: String,
    /// With the name, all that the closure depends on within one statement.
    detail: String,
    result: DataType,
    signature: Signature,
    /// If its result is a part of a JSON document: the way there, which a later `->` can go on.
    pub json_steps: Option<Vec<super::columns::JsonStep>>,
    run: Box<dyn Fn(&[Arg], usize) -> Result<ArrayRef> + Send + Sync>,
}

impl Udf {
    /// `run` gets the arguments and the number of rows. DataFusion may compute two functions with the same `name`, `detail` and
    /// `result` only once, so `detail` must hold whatever else makes their closures differ.
    pub fn new(
        name: &str,
        detail: impl fmt::Debug,
        result: DataType,
        run: impl Fn(&[Arg], usize) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Udf {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Udf {
            name: name.into(),
            detail: format!("{detail:?}"),
            result,
            signature,
            json_steps: None,
            run: Box::new(run),
        }
    }

    /// The function that an expression calls, if it is one of these.
    pub fn of(expr: &Expr) -> Option<&Udf> {
        let Expr::ScalarFunction(call) = expr else { return None };
        (&**call.func.inner() as &dyn std::any::Any).downcast_ref()
    }

    /// The value of a call of constants. `None` also if it fails, because a CASE may never reach it.
    pub fn fold(&self, args: &[Expr]) -> Option<Expr> {
        let literals = args.iter().map(Expr::as_literal).collect::<Option<Vec<_>>>()?;
        let constant =
            |literal: &&ScalarValue| Some(Arg { array: literal.to_array().ok()?, is_scalar: true });
        let constants = literals.iter().map(constant).collect::<Option<Vec<_>>>()?;

        let given: usize = literals.iter().map(|literal| literal.size()).sum();
        let bytes_max = (FOLDED_BYTES_FREE + 8 * given).min(FOLDED_BYTES_MAX);
        RESULT_BYTES_MAX.set(bytes_max);
        let _limit = LoweredLimit;

        let folded = ScalarValue::try_from_array(&(self.run)(&constants, 1).ok()?, 0).ok()?;
        (folded.size() <= bytes_max).then_some(Expr::Literal(folded, None))
    }

    pub fn call(self, args: Vec<Expr>) -> Expr {
        self.call_with(args, CallTraits::TAKES_NULLS)
    }

    /// The call as an expression, or its value if that is known already.
    pub fn call_with(mut self, args: Vec<Expr>, traits: CallTraits) -> Expr {
        let is_null = |arg: &Expr| arg.as_literal().is_some_and(ScalarValue::is_null);
        if !traits.takes_nulls
            && args.iter().any(is_null)
            && let Ok(null) = ScalarValue::try_from(&self.result)
        {
            return Expr::Literal(null, None);
        }

        if !traits.is_volatile
            && let Some(folded) = self.fold(&args)
        {
            return folded;
        }

        let volatility = if traits.is_volatile { Volatility::Volatile } else { Volatility::Immutable };
        self.signature = if args.is_empty() {
            Signature::nullary(volatility)
        } else {
            Signature::variadic_any(volatility)
        };
        ScalarUDF::from(self).call(args)
    }
}

/// Refuses a value of this size before it is made.
pub fn check_result_size(bytes: usize) -> Result<()> {
    if bytes > RESULT_BYTES_MAX.get() {
        fail!(TOO_LARGE, "a function's result is larger than {} MiB", VALUE_BYTES_MAX >> 20);
    }
    Ok(())
}

/// An expression that calls `rule` for each row. `detail` tells it from others with its name.
pub fn row_wise(
    name: &str,
    detail: impl fmt::Debug,
    result: Ty,
    traits: CallTraits,
    args: Vec<Expr>,
    rule: impl Fn(&[Value<'_>]) -> Result<Value<'static>> + Send + Sync + 'static,
) -> Expr {
    let run = move |args: &[Arg], rows: usize| {
        // Refuses an Arrow type that `Value::at` does not know, and would read as null.
        args.iter().try_for_each(|arg| Value::check_readable(&arg.array))?;

        let input_bytes: usize = args.iter().map(|arg| arg.array.get_buffer_memory_size()).sum();
        let mut values = vec![Value::Null; args.len()];
        let mut results = Vec::with_capacity(rows);
        let mut bytes = 0_usize;

        for row in 0..rows {
            // A constant is read only for the first row.
            let changed = values.iter_mut().zip(args).filter(|(_, arg)| row == 0 || !arg.is_scalar);
            changed.for_each(|(value, arg)| *value = arg.value(row));
            let value = if traits.takes_nulls || !values.iter().any(Value::is_null) {
                rule(&values)?
            } else {
                Value::Null
            };

            // A recursive query could add level after level.
            if result == Ty::Jsonb && value.text().is_some_and(crate::values::json::is_too_deep) {
                fail!(TOO_COMPLEX, "the JSON value is too deeply nested");
            }

            bytes += value.size();
            check_result_size(bytes.saturating_sub(input_bytes))?;
            results.push(value);
        }

        if bytes > LARGE_BYTES {
            memory::check()?;
        }
        array_of(result, &results)
    };

    Udf::new(name, (detail, result), result.arrow(), run).call_with(args, traits)
}

impl fmt::Debug for Udf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Udf {
    fn eq(&self, other: &Udf) -> bool {
        (&self.name, &self.detail, &self.result) == (&other.name, &other.detail, &other.result)
    }
}

impl Eq for Udf {}

impl Hash for Udf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // DataFusion takes two calls for the same if their names and their hashes are.
        (&self.name, &self.detail, &self.result).hash(state);
    }
}

impl ScalarUDFImpl for Udf {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> EngineResult<DataType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> EngineResult<ColumnarValue> {
        let arg = |arg: ColumnarValue| match arg {
            ColumnarValue::Array(array) => Ok(Arg { array, is_scalar: false }),
            ColumnarValue::Scalar(single) => single.to_array().map(|array| Arg { array, is_scalar: true }),
        };

        // A call of constants must not fail if no row reaches it.
        if call.number_rows == 0 {
            return Ok(ColumnarValue::Array(new_empty_array(&self.result)));
        }

        // DataFusion's pool does not count what functions make. A query of few small rows is not the cause, and goes on.
        let args = call.args.into_iter().map(arg).collect::<EngineResult<Vec<_>>>()?;
        if call.number_rows > 1
            || args.iter().any(|arg| arg.array.get_buffer_memory_size() > FOLDED_BYTES_FREE)
        {
            memory::check_throttled()?;
        }

        // A call of constants is computed once for the batch.
        if self.signature.volatility == Volatility::Volatile || args.iter().any(|arg| !arg.is_scalar) {
            return Ok(ColumnarValue::Array((self.run)(&args, call.number_rows)?));
        }
        ScalarValue::try_from_array(&(self.run)(&args, 1)?, 0).map(ColumnarValue::Scalar)
    }
}
