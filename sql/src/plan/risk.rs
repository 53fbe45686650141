//! Which expressions fail on dirty data, and the marks that keep DataFusion from computing them for rows that are excluded.
//!
//! An expression is *risky* if ordinary values make it fail, as a word does in a cast to a number. A *fence* is a filter that
//! passes all rows, and below which no risky condition is moved. `engine::guards` gives the marks their effect.

use super::nodes;
use crate::error::{Error, Result};
use crate::functions::udf::{Arg, CallTraits, Udf};
use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::sync::Arc;

pub const FENCE: &str = "fence";
pub const OR_NULL: &str = "or_null";
pub const SUBQUERY: &str = "subquery";
/// The starts of the risky functions' names.
const RISKY: [&str; 22] = [
    "cast",
    "ln",
    "log",
    "sqrt",
    "pow",
    "exp",
    "div",
    "asin",
    "acos",
    "chr",
    "get_byte",
    "decode",
    "convert_from",
    "to_date",
    "to_timestamp",
    "to_number",
    "make_",
    "json_array",
    "jsonb_array",
    "jsonb_set",
    "only",
    SUBQUERY,
];

pub fn is_call_of(expr: &Expr, name: &str) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == name)
}

pub fn is_risky(expr: &Expr) -> bool {
    nodes::has(expr, |node| match node {
        Expr::ScalarFunction(call) if ["/", "%"].contains(&call.name()) => {
            call.args.get(1).is_some_and(|divisor| divisor.as_literal().is_none())
        }
        Expr::ScalarFunction(call) => RISKY.iter().any(|start| call.name().starts_with(start)),
        _ => false,
    })
}

/// Wider than `is_risky`: any function may, if only by an overflow.
pub fn may_fail(expr: &Expr) -> bool {
    nodes::has(expr, |node| Udf::of(node).is_some() && !is_call_of(node, "float_key"))
}

pub fn has_risk(plan: &LogicalPlan) -> bool {
    nodes::has_node(plan, |node| node.expressions().iter().any(is_risky))
}

pub fn has_join(plan: &LogicalPlan) -> bool {
    nodes::has_node(plan, |node| matches!(node, LogicalPlan::Join(_)))
}

/// The condition of a fence, which seems to need these columns.
pub fn fence(columns: Vec<Expr>) -> Expr {
    let all = |_: &[Arg], rows| Ok(Arc::new(BooleanArray::from(vec![true; rows])) as _);
    Udf::new(FENCE, (), DataType::Boolean, all).call_with(columns, CallTraits::VOLATILE)
}

pub fn fenced(plan: LogicalPlan) -> Result<LogicalPlan> {
    nodes::filter(plan, vec![fence(Vec::new())])
}

/// A call that gives its argument. It is never replaced by a constant, and differs from all with another `detail`.
pub fn marked(name: &str, detail: usize, data_type: DataType, expr: Expr) -> Expr {
    let same =
        |args: &[Arg], _| Ok(args.first().ok_or_else(|| Error::internal("no argument"))?.array.clone());
    datafusion::logical_expr::ScalarUDF::from(Udf::new(name, detail, data_type, same)).call(vec![expr])
}
