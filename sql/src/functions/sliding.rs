//! An aggregate over a window's frame whose start moves.
//!
//! DataFusion subtracts the rows that leave the frame. That cannot take a NaN or a large float out of a sum again, and it
//! forgets to subtract where a frame is empty. Here nothing is subtracted: a frame is a head, for which the aggregate's state
//! is kept from each row on, and a tail that only grows.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::filter;
use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::Column;
use std::ops::Range;
use std::sync::Arc;

/// Bounds the memory of the states. The rest of a long frame is added up again after so many rows.
const HEAD_ROWS_MAX: usize = 4_096;

/// A window function with the aggregate's arguments, and after them its FILTER if it has one.
pub fn over(aggregate: Arc<AggregateUDF>, has_filter: bool) -> Arc<WindowUDF> {
    Arc::new(
        Sliding { aggregate, has_filter, signature: Signature::variadic_any(Volatility::Immutable) }.into(),
    )
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Sliding {
    aggregate: Arc<AggregateUDF>,
    has_filter: bool,
    signature: Signature,
}

impl Sliding {
    fn arguments<'a>(&self, fields: &'a [FieldRef]) -> &'a [FieldRef] {
        fields.split_last().filter(|_| self.has_filter).map_or(fields, |(_, others)| others)
    }
}

impl WindowUDFImpl for Sliding {
    fn name(&self) -> &str {
        self.aggregate.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let result = self.aggregate.return_field(self.arguments(args.input_fields()))?;
        Ok(Arc::new(result.as_ref().clone().with_name(args.name())))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let fields = self.arguments(args.input_fields());
        let columns =
            fields.iter().enumerate().map(|(index, field)| Arc::new(Column::new(field.name(), index)) as _);
        let aggregate = AggregateExprBuilder::new(self.aggregate.clone(), columns.collect())
            .schema(Arc::new(Schema::new(fields.to_vec())))
            .alias(self.name())
            .build()?;

        let filter_at = self.has_filter.then_some(fields.len());
        Ok(Box::new(SlidingEvaluator { aggregate, filter_at, parts: None }))
    }
}

#[derive(Debug)]
struct FrameParts {
    /// The first argument. DataFusion numbers the rows anew when it brings another array.
    column: ArrayRef,
    /// The states of the head's last row, of its last two rows, and so on.
    head: Vec<Vec<ScalarValue>>,
    tail: Box<dyn Accumulator>,
    tail_rows: Range<usize>,
}

#[derive(Debug)]
struct SlidingEvaluator {
    aggregate: AggregateFunctionExpr,
    filter_at: Option<usize>,
    parts: Option<FrameParts>,
}

impl SlidingEvaluator {
    /// `values` are the aggregate's arguments, its FILTER, and the columns of the window's order.
    fn add(&self, accumulator: &mut dyn Accumulator, values: &[ArrayRef], rows: Range<usize>) -> Result<()> {
        let keeps = self
            .filter_at
            .and_then(|index| values.get(index))
            .map(|column| as_boolean_array(column))
            .transpose()?;
        let kept_rows = |column: &ArrayRef| {
            let part = column.slice(rows.start, rows.len());
            keeps.map_or(Ok(part.clone()), |keeps| filter(&part, &keeps.slice(rows.start, rows.len())))
        };

        let arguments = values.iter().take(self.aggregate.expressions().len());
        accumulator.update_batch(&arguments.map(kept_rows).collect::<Result<Vec<_>, _>>()?)
    }

    /// Splits a frame anew: its first rows are the head, which is added up from its end, and the tail is
    /// empty.
    fn begin(&self, column: &ArrayRef, values: &[ArrayRef], frame: &Range<usize>) -> Result<FrameParts> {
        let end = frame.end.min(frame.start + HEAD_ROWS_MAX);
        let mut so_far = self.aggregate.create_accumulator()?;
        let mut head = Vec::new();
        for row in (frame.start..end).rev() {
            self.add(&mut *so_far, values, row..row + 1)?;
            head.push(so_far.state()?);
        }

        Ok(FrameParts {
            column: column.clone(),
            head,
            tail: self.aggregate.create_accumulator()?,
            tail_rows: end..end,
        })
    }
}

/// The state of a statistic for the rows of two states; `None` for other aggregates, or if one state has no rows.
///
/// DataFusion's own merge rounds a mean even if both are equal. A constant column would get a variance, and so a correlation.
fn moments_of_both(name: &str, head: &[ScalarValue], tail: &[ScalarValue]) -> Option<Vec<ScalarValue>> {
    // After the count, a state has means and sums of products of deviations. These are each sum's place and those of its means.
    let products: &[[usize; 3]] = match name.split('_').next()? {
        "var" | "stddev" => &[[2, 1, 1]],
        "covar" => &[[3, 1, 2]],
        "corr" => &[[2, 1, 1], [4, 3, 3], [5, 1, 3]],
        "regr" => &[[3, 1, 1], [4, 2, 2], [5, 1, 2]],
        _ => return None,
    };

    let [ScalarValue::UInt64(Some(head_rows @ 1..)), ..] = head else { return None };
    let [ScalarValue::UInt64(Some(tail_rows @ 1..)), ..] = tail else { return None };
    let both = |index: usize| match (head.get(index)?, tail.get(index)?) {
        (ScalarValue::Float64(head), ScalarValue::Float64(tail)) => head.zip(*tail),
        _ => None,
    };

    // The pairwise update of Chan, Golub and LeVeque.
    let share = *tail_rows as f64 / (head_rows + tail_rows) as f64;
    let difference = |index| both(index).map(|(head, tail)| tail - head);
    let merged = |index| {
        let (head, tail) = both(index)?;
        Some(ScalarValue::from(match products.iter().find(|[place, ..]| *place == index) {
            Some([_, first_mean, second_mean]) => {
                head + tail + difference(*first_mean)? * difference(*second_mean)? * *head_rows as f64 * share
            }
            None => head + (tail - head) * share,
        }))
    };
    [Some((head_rows + tail_rows).into())].into_iter().chain((1..head.len()).map(merged)).collect()
}

impl PartitionEvaluator for SlidingEvaluator {
    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        let mut total = self.aggregate.create_accumulator()?;
        let Some(column) = values.first().filter(|_| !frame.is_empty()) else { return total.evaluate() };

        // An array has every row, in their order, so a state for each row would only cost memory.
        if self.aggregate.fun().name() == "array_agg" {
            self.add(&mut *total, values, frame.clone())?;
            return total.evaluate();
        }

        // The last frame's parts serve while this one starts in their head, and ends no earlier.
        let fits = |parts: &FrameParts| {
            let head_rows = parts.tail_rows.start - parts.head.len()..parts.tail_rows.start;
            Arc::ptr_eq(&parts.column, column)
                && head_rows.contains(&frame.start)
                && parts.tail_rows.end <= frame.end
        };
        let mut parts =
            self.parts.take().filter(fits).map_or_else(|| self.begin(column, values, frame), Ok)?;

        self.add(&mut *parts.tail, values, parts.tail_rows.end..frame.end)?;
        parts.tail_rows.end = frame.end;
        parts.head.truncate(parts.tail_rows.start - frame.start);

        let head = parts.head.last().map_or(&[][..], Vec::as_slice);
        let tail = parts.tail.state()?;
        let joined = moments_of_both(self.aggregate.fun().name(), head, &tail);
        for state in joined.as_deref().map_or_else(|| vec![head, &tail], |state| vec![state]) {
            total.merge_batch(&state.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?)?;
        }

        self.parts = Some(parts);
        total.evaluate()
    }

    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn uses_window_frame(&self) -> bool {
        true
    }
}
