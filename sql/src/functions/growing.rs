//! An aggregate over a window's frame that begins with the partition.
//!
//! To save a sort, DataFusion would compute it from the other end, by subtracting rows. That cannot take a NaN or a large float
//! out of a sum again, and it reverses arrays.

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, ReversedUDAF, Signature};
use std::sync::Arc;

/// The same aggregate, but always computed in the window's own order.
pub fn over(aggregate: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(Growing(aggregate).into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Growing(Arc<AggregateUDF>);

impl AggregateUDFImpl for Growing {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(arguments)
    }

    fn is_nullable(&self) -> bool {
        self.0.is_nullable()
    }

    fn default_value(&self, result: &DataType) -> Result<ScalarValue> {
        self.0.default_value(result)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::NotSupported
    }
}
