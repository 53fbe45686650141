//! Makes an expression of DataFusion's out of a closure.
//!
//! Invariants:
//! - A call whose arguments are constants is a constant at once, so that files can be chosen by it.
//! - A function of rows makes at most `VALUE_BYTES_MAX` for a batch beyond what it was given.

use crate::error::{Result, fail};
use crate::limits::VALUE_BYTES_MAX;
use crate::memory;
use crate::values::{Ty, Value, array_of};
use datafusion::arrow::array::{Array, ArrayRef, Datum};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result as EngineResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::fmt;
use std::hash::{Hash, Hasher};

/// From this size on, a result is worth a look at the process's memory.
const LARGE_BYTES: usize = 2 << 20;

/// A column of a batch, or one value for all its rows.
pub struct Arg {
    pub array: ArrayRef,
    pub is_scalar: bool,
}

impl Arg {
    pub fn index(&self, row: usize) -> usize {
        if self.is_scalar { 0 } else { row }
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

pub struct Udf {
    name: String,
    /// With the name, all that the closure depends on within one statement.
    detail: String,
    result: DataType,
    signature: Signature,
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
        Udf { name: name.into(), detail: format!("{detail:?}"), result, signature, run: Box::new(run) }
    }

    pub fn call(self, args: Vec<Expr>) -> Expr {
        self.call_with(args, CallTraits { takes_nulls: true, is_volatile: false })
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

        let constant = |arg: &Expr| Some(Arg { array: arg.as_literal()?.to_array().ok()?, is_scalar: true });
        let is_constant = !traits.is_volatile && args.iter().all(|arg| arg.as_literal().is_some());
        let constants = is_constant.then(|| args.iter().map(constant).collect::<Option<Vec<_>>>()).flatten();
        // A call that fails is kept, because a CASE may never reach it.
        if let Some(constants) = constants
            && let Ok(computed) = (self.run)(&constants, 1)
            && let Ok(folded) = ScalarValue::try_from_array(&computed, 0)
        {
            return Expr::Literal(folded, None);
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
    if bytes > VALUE_BYTES_MAX {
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

        // Fails if the whole process has too much memory. DataFusion's pool does not count what functions make.
        memory::check_throttled()?;
        let args = call.args.into_iter().map(arg).collect::<EngineResult<Vec<_>>>()?;

        // A call of constants is computed once for the batch.
        if self.signature.volatility == Volatility::Volatile || args.iter().any(|arg| !arg.is_scalar) {
            return Ok(ColumnarValue::Array((self.run)(&args, call.number_rows)?));
        }
        ScalarValue::try_from_array(&(self.run)(&args, 1)?, 0).map(ColumnarValue::Scalar)
    }
}
