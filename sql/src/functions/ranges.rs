//! Window frames with `RANGE .. PRECEDING` or `FOLLOWING`, where DataFusion would compute other bounds than PostgreSQL: across
//! a change of summer time, for example.
//!
//! The planner computes each row's bounds with SQL's own operators. Here they only have to be found among the keys.

use crate::error::Error;
use datafusion::arrow::array::{ArrayRef, make_comparator};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
use std::sync::Arc;

/// The arguments before those of the function itself: the order's key, and the frame's first and last key.
const KEYS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RangeShape {
    pub order: SortOptions,
    /// False for UNBOUNDED.
    pub has_start: bool,
    pub has_end: bool,
}

pub fn over(function: Arc<WindowUDF>, shape: RangeShape) -> Arc<WindowUDF> {
    Arc::new(Ranged { function, shape, signature: Signature::variadic_any(Volatility::Immutable) }.into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Ranged {
    function: Arc<WindowUDF>,
    shape: RangeShape,
    signature: Signature,
}

fn after_keys<T>(arguments: &[T]) -> &[T] {
    arguments.get(KEYS..).unwrap_or_default()
}

impl WindowUDFImpl for Ranged {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        self.function.field(WindowUDFFieldArgs::new(after_keys(args.input_fields()), args.name()))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let own_args = PartitionEvaluatorArgs::new(
            after_keys(args.input_exprs()),
            after_keys(args.input_fields()),
            false,
            false,
        );
        Ok(Box::new(RangedEvaluator {
            function: self.function.partition_evaluator_factory(own_args)?,
            shape: self.shape,
        }))
    }
}

#[derive(Debug)]
struct RangedEvaluator {
    function: Box<dyn PartitionEvaluator>,
    shape: RangeShape,
}

impl PartitionEvaluator for RangedEvaluator {
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let [keys, firsts, lasts, arguments @ ..] = values else {
            return Err(Error::internal("a frame has no bounds").into());
        };
        let to_first = make_comparator(keys, firsts, self.shape.order)?;
        let to_last = make_comparator(keys, lasts, self.shape.order)?;

        // As in PostgreSQL, both ends only move forward.
        let mut start = 0;
        let mut end = if self.shape.has_end { 0 } else { rows };
        let mut results = Vec::with_capacity(rows);
        for row in 0..rows {
            while self.shape.has_start && start < rows && to_first(start, row).is_lt() {
                start += 1;
            }
            while end < rows && to_last(end, row).is_le() {
                end += 1;
            }
            results.push(self.function.evaluate(arguments, &(start..end.max(start)))?);
        }
        ScalarValue::iter_to_array(results)
    }
}
