//! Aggregate functions, made of DataFusion's so that they have PostgreSQL's types and no sum wraps.
//!
//! `self.frame()` is the query being read, and not a window's frame. It collects the aggregates to compute, and each call
//! stands for the column of its result. While its `scalar_clause` is set, aggregates are refused with that text in the error.

use super::call::no_function;
use super::window::OverClause;
use super::{GroupingCall, Planner, TypedExpr, nodes, risk, rows};
use crate::error::{Error, Result, fail};
use crate::functions::ordered::{self, GroupOrder};
use crate::functions::udf::{self, CallTraits};
use crate::functions::{growing, kernels, moments, sliding};
use crate::values::interval::Interval;
use crate::values::{Ty, Value, order, record};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::functions_aggregate::{self as builtin, array_agg, average, count, min_max, sum};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, SortExpr, lit};
use sqlparser::ast::{self, DuplicateTreatment, FunctionArgumentClause, FunctionArgumentList};
use std::sync::Arc;

pub const NAMES: [&str; 31] = [
    "any_value",
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "bool_and",
    "bool_or",
    "every",
    "array_agg",
    "string_agg",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
    "mode",
    "stddev",
    "stddev_samp",
    "stddev_pop",
    "variance",
    "var_samp",
    "var_pop",
    "corr",
    "covar_samp",
    "covar_pop",
    "regr_slope",
    "regr_intercept",
    "regr_r2",
    "percentile_cont",
    "percentile_disc",
    "grouping",
];

/// The digits that DataFusion adds to the precision of a decimal's sum, and those that are added here before.
const SUM_DIGITS: u8 = 10;
const SPARE_DIGITS: u8 = 2;

/// What stands around an aggregate's arguments.
pub struct AggregateClauses {
    pub is_distinct: bool,
    pub filter: Option<Expr>,
    pub order: Vec<SortExpr>,
    pub over: Option<OverClause>,
}

impl AggregateClauses {
    fn without_nulls_of(self, value: &TypedExpr) -> AggregateClauses {
        let terms = self.filter.into_iter().chain([value.expr.clone().is_not_null()]);
        AggregateClauses { filter: Some(nodes::all_of(terms.collect())), ..self }
    }
}

/// DataFusion's aggregate for a statistic such as `stddev` or `corr`.
fn statistic(name: &str) -> Option<Arc<AggregateUDF>> {
    let name = if name == "variance" { "var" } else { name };
    let mut known = builtin::all_default_aggregate_functions().into_iter();
    known.find(|function| function.name() == name || function.aliases().iter().any(|alias| alias == name))
}

/// A call of `rule` for each row. A null argument gives null.
fn row_function(
    name: &str,
    ty: Ty,
    args: Vec<Expr>,
    rule: fn(&[Value<'_>]) -> Result<Value<'static>>,
) -> TypedExpr {
    TypedExpr { expr: udf::row_wise(name, (), ty, CallTraits::default(), args, rule), ty }
}

impl<'a> Planner<'a> {
    /// Any call with OVER, or of an aggregate.
    pub(super) fn aggregate_call(
        &mut self,
        name: &str,
        call: &'a ast::Function,
        list: &'a FunctionArgumentList,
    ) -> Result<TypedExpr> {
        // Aggregates cannot nest, but a window function may have one in its arguments.
        let outer_clause = self.frame()?.scalar_clause;
        if call.over.is_none() {
            self.frame()?.scalar_clause.get_or_insert("the arguments of an aggregate function");
        }
        let parts = self.aggregate_parts(name, call, list);
        self.frame()?.scalar_clause = outer_clause;
        let (args, clauses) = parts?;

        // In SQL such an aggregate belongs to the outer query. Outer columns are the placeholders that have a
        // field.
        let is_outer_column =
            |expr: &Expr| Ok(matches!(expr, Expr::Placeholder(placeholder) if placeholder.field.is_some()));
        let inputs = || args.iter().map(|arg| &arg.expr).chain(&clauses.filter);
        let is_outer = !inputs().any(Expr::any_column_refs)
            && inputs().any(|input| input.exists(is_outer_column).unwrap_or(false));
        if clauses.over.is_none() && is_outer {
            return Err(Error::unsupported("an aggregate of an outer query's column"));
        }

        match &clauses.over {
            Some(over) if !NAMES.contains(&name) => self.window_function(name, args, over),
            _ if call.within_group.len() != usize::from(name.starts_with("percentile") || name == "mode") => {
                fail!(WRONG_KIND, "WITHIN GROUP belongs to percentiles and mode, and only to them")
            }
            _ => self.aggregate(name, args, clauses),
        }
    }

    /// The arguments, with the keys of WITHIN GROUP after them, and the clauses around them.
    fn aggregate_parts(
        &mut self,
        name: &str,
        call: &'a ast::Function,
        list: &'a FunctionArgumentList,
    ) -> Result<(Vec<TypedExpr>, AggregateClauses)> {
        let mut args = self.arguments(name, &list.args)?;
        let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);

        let written = match list.clauses.as_slice() {
            [] => &call.within_group,
            [FunctionArgumentClause::OrderBy(order)] if call.within_group.is_empty() => order,
            _ => return Err(Error::unsupported(format!("this clause in {name}()"))),
        };
        let keys = self.exprs(written.iter().map(|key| &key.expr))?;
        args.extend(keys.iter().take(call.within_group.len()).cloned());
        let mut order = keys
            .into_iter()
            .zip(written)
            .map(|(value, key)| self.sort_key(value, key))
            .collect::<Result<Vec<_>>>()?;

        let filter = call.filter.as_ref().map(|expr| self.condition(expr, "FILTER")).transpose()?;
        let over = call.over.as_ref().map(|over| self.over(over)).transpose()?;
        if over.is_some() && (is_distinct || !order.is_empty()) {
            return Err(Error::unsupported("DISTINCT or ORDER BY in a window function's arguments"));
        }

        let is_argument = |key: &SortExpr| args.iter().any(|arg| Self::order_key(arg) == key.expr);
        if is_distinct && !order.iter().all(is_argument) {
            fail!(
                BAD_COLUMN_REFERENCE,
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
            );
        }

        // DataFusion computes the arguments also for the rows that FILTER excludes.
        if let Some(filter) = &filter {
            let own_args =
                args.iter_mut().skip(usize::from(name.starts_with("percentile"))).map(|arg| &mut arg.expr);
            for expr in
                own_args.chain(order.iter_mut().map(|key| &mut key.expr)).filter(|expr| risk::may_fail(expr))
            {
                *expr = datafusion::logical_expr::when(filter.clone(), expr.clone()).end()?;
            }
        }

        // People expect `array_agg` to keep the order of a sorted subquery, as it does in PostgreSQL.
        if order.is_empty() && !is_distinct && over.is_none() {
            order = self.frame()?.order.clone();
        }
        Ok((args, AggregateClauses { is_distinct, filter, order, over }))
    }

    /// The column of one of DataFusion's aggregates, whose result has type `ty`.
    fn add_aggregate(
        &mut self,
        function: Arc<AggregateUDF>,
        args: Vec<Expr>,
        ty: Ty,
        clauses: &AggregateClauses,
    ) -> Result<TypedExpr> {
        let filter = clauses.filter.clone().map(Box::new);

        // In a window, DataFusion would subtract rows, which cannot take a NaN out of a sum again. Both wrappers only add:
        // `sliding` where rows leave the window's frame, and `growing` where none do.
        if let Some(over) = clauses.over.as_ref().filter(|over| over.slides()) {
            let function = sliding::over(function, filter.is_some());
            let args = args.into_iter().chain(filter.map(|expr| *expr)).collect();
            return self.windowed(function.into(), args, None, over, ty);
        }
        if let Some(over) = &clauses.over {
            return self.windowed(growing::over(function).into(), args, filter, over, ty);
        }

        let call = AggregateFunction::new_udf(function, args, clauses.is_distinct, filter, Vec::new(), None);
        let expr = Expr::AggregateFunction(call);
        self.add_to_frame("aggregate", TypedExpr { expr, ty }, |frame| &mut frame.aggregates)
    }

    /// Widens the value first, so that the sum has PostgreSQL's type and cannot wrap.
    fn sum(&mut self, value: TypedExpr, clauses: &AggregateClauses) -> Result<TypedExpr> {
        let (wide, ty) = match (value.ty, value.ty.digits()) {
            (Ty::Int2 | Ty::Int4, _) => (self.cast(value, Ty::Int8)?, Ty::Int8),
            // `digits` are the precision and scale of an integer or a decimal. With the added digits, 26 become
            // the 38 that 128 bits hold.
            (_, Some((precision @ ..=26, scale))) => (
                self.cast(value, Ty::Decimal(precision + SPARE_DIGITS, scale))?,
                Ty::Decimal(precision + SPARE_DIGITS + SUM_DIGITS, scale),
            ),
            // DataFusion's sums wrap, so they are made with twice the digits.
            (_, Some((_, scale))) => {
                let wide = kernels::convert(value.expr, DataType::Decimal256(76, scale as i8));
                let sum = self.add_aggregate(sum::sum_udaf(), vec![wide], Ty::Numeric, clauses)?.expr;
                let ty = Ty::Decimal(38, scale);
                // The planner's record of the column's Arrow type is corrected, because `Ty::Numeric` has another scale.
                self.plan_columns
                    .entry(nodes::name_of(&sum))
                    .and_modify(|column| column.data_type = DataType::Decimal256(76, scale as i8));
                return Ok(TypedExpr { expr: kernels::convert(sum, ty.arrow()), ty });
            }
            (Ty::Numeric, _) => (value, Ty::Numeric),
            (Ty::Interval, _) => return self.sum_of_intervals(value, clauses),
            (ty, _) => {
                let wide = self.cast(value, Ty::Float8)?.expr;
                let sum = self.add_aggregate(sum::sum_udaf(), vec![wide], Ty::Float8, clauses)?;
                return self.cast(sum, ty);
            }
        };
        self.add_aggregate(sum::sum_udaf(), vec![wide.expr], ty, clauses)
    }

    /// Sums months, days and microseconds apart, because DataFusion cannot sum intervals.
    fn sum_of_intervals(&mut self, value: TypedExpr, clauses: &AggregateClauses) -> Result<TypedExpr> {
        if clauses.is_distinct {
            return Err(Error::unsupported("the sum of distinct intervals"));
        }

        let mut sums = Vec::new();
        for part in 0..3 {
            let rule = move |args: &[Value<'_>]| match args {
                [Value::Interval(interval)] => {
                    Ok([interval.months.into(), interval.days.into(), interval.micros]
                        .get(part)
                        .copied()
                        .into())
                }
                _ => fail!(INTERNAL, "a sum of intervals has got another type"),
            };
            let expr =
                udf::row_wise("part", part, Ty::Int8, CallTraits::default(), vec![value.expr.clone()], rule);
            let sum = self.sum(TypedExpr { expr, ty: Ty::Int8 }, clauses)?;
            sums.push(self.cast(sum, Ty::Int8)?.expr);
        }

        Ok(row_function("interval", Ty::Interval, sums, |args| {
            let part = |index: usize| args.get(index).and_then(Value::int).unwrap_or(0).into();
            Interval::new(part(0), part(1), part(2)).map(Into::into)
        }))
    }

    /// `min` or `max`.
    fn extreme(
        &mut self,
        function: Arc<AggregateUDF>,
        value: TypedExpr,
        clauses: &AggregateClauses,
    ) -> Result<TypedExpr> {
        if value.ty.is_float() {
            // DataFusion's extremes of floats mind neither NaN nor infinity, and skip files by bounds that leave NaN out.
            // So they get its rank: a `bigint` that sorts as the float does in PostgreSQL.
            let rank = kernels::float_rank(self.cast(value.clone(), Ty::Float8)?.expr);
            let rank = self.add_aggregate(function, vec![rank], Ty::Int8, clauses)?.expr;
            return Ok(TypedExpr { expr: kernels::float_of_rank(rank, value.ty), ty: value.ty });
        }

        if !order::needs_key(value.ty) {
            return self.add_aggregate(function, vec![value.expr], value.ty, clauses);
        }

        // The value travels behind its key, and the key's length last.
        let ty = value.ty;
        let pack = move |args: &[Value<'_>]| {
            let value = args.first().unwrap_or(&Value::Null);
            let mut bytes = order::key(value, ty);
            let key_length = bytes.len();
            record::push_field(&mut bytes, "", ty, value);
            bytes.extend(key_length.to_be_bytes());
            Ok(bytes.into())
        };
        let packed = udf::row_wise("with_key", ty, Ty::Bytea, CallTraits::default(), vec![value.expr], pack);

        let best = self.add_aggregate(function, vec![packed], Ty::Bytea, clauses)?.expr;
        Ok(row_function("without_key", ty, vec![best], |args| {
            let unpack = || {
                let (bytes, key_length) = args.first()?.bytes()?.split_last_chunk()?;
                Some(record::fields(bytes.get(usize::from_be_bytes(*key_length)..)?).next()?.value)
            };
            unpack().ok_or_else(|| Error::internal("an extreme has lost its value"))
        }))
    }

    fn gather_into_array(&mut self, value: TypedExpr, clauses: &AggregateClauses) -> Result<TypedExpr> {
        if value.ty.element().is_some() {
            return Err(Error::unsupported("an array of arrays"));
        }
        let array =
            self.add_aggregate(array_agg::array_agg_udaf(), vec![value.expr], value.ty.array(), clauses)?;
        if !clauses.is_distinct && clauses.order.is_empty() {
            return Ok(array);
        }
        if !clauses.is_distinct {
            let key = ordered::sort_key(&clauses.order);
            let keys =
                self.add_aggregate(array_agg::array_agg_udaf(), vec![key], Ty::Bytea.array(), clauses)?;
            return Ok(TypedExpr {
                expr: ordered::sorted_by_keys(array.ty, [array.expr, keys.expr]),
                ty: array.ty,
            });
        }

        let direction = clauses.order.first().map_or([false; 2], |key| [!key.asc, key.nulls_first]);
        self.function(
            "sorted set",
            [array].into_iter().chain(direction.map(|flag| TypedExpr::boolean(lit(flag)))).collect(),
        )
    }

    /// `string_agg`. Each text but the first follows the separator of its own row.
    fn gather_into_text(
        &mut self,
        value: TypedExpr,
        separator: TypedExpr,
        clauses: AggregateClauses,
    ) -> Result<TypedExpr> {
        let clauses = clauses.without_nulls_of(&value);
        let texts = self.gather_into_array(value, &clauses)?;
        let separator = self.function("concat", vec![separator])?;
        if clauses.is_distinct || !separator.expr.any_column_refs() {
            return self.function("array_to_string", vec![texts, separator]);
        }

        let separators = self.gather_into_array(separator, &clauses)?;
        Ok(row_function("joined", Ty::Text, vec![separators.expr, texts.expr], |args| {
            let [Value::Array(separators), Value::Array(texts)] = args else { return Ok(Value::Null) };
            let parts = separators.iter().zip(texts).flat_map(|(separator, text)| [separator, text]);
            Ok(String::from_iter(parts.skip(1).filter_map(Value::text)).into())
        }))
    }

    /// A percentile, or without a `fraction` the mode. A kernel picks it from the array of the group's values.
    fn within_group(
        &mut self,
        name: &str,
        fraction: Option<TypedExpr>,
        value: TypedExpr,
        clauses: AggregateClauses,
    ) -> Result<TypedExpr> {
        let is_continuous = name == "percentile_cont";
        let value = if is_continuous && value.ty != Ty::Interval {
            self.coerce(value, Ty::Float8, name)?
        } else {
            value
        };
        let order = GroupOrder { ty: value.ty, is_descending: clauses.order.iter().any(|key| !key.asc) };

        // `group_key` gives floats one zero and one NaN, so that Arrow sorts them as PostgreSQL does.
        let value = TypedExpr { expr: Self::group_key(&value), ty: order.ty };
        let clauses = AggregateClauses { order: Vec::new(), ..clauses.without_nulls_of(&value) };
        let array = self.gather_into_array(value, &clauses)?.expr;
        let Some(fraction) = fraction else { return Ok(TypedExpr { expr: order.mode(array), ty: order.ty }) };

        let [fraction_ty, ty] =
            [Ty::Float8, order.ty].map(|ty| if fraction.ty.element().is_some() { ty.array() } else { ty });
        let fraction = self.coerce(fraction, fraction_ty, "a percentile")?.expr;
        Ok(TypedExpr { expr: order.percentile(is_continuous, ty, [array, fraction]), ty })
    }

    /// `jsonb_object_agg`, as the merge of an object for each row.
    fn gather_into_object(
        &mut self,
        key_and_value: Vec<TypedExpr>,
        clauses: &AggregateClauses,
    ) -> Result<TypedExpr> {
        let mut object = self.function("jsonb_build_object", key_and_value)?;
        // A null key is an error only in a row that counts.
        if let Some(filter) = &clauses.filter {
            object.expr = nodes::case(vec![(filter.clone(), object.expr)], TypedExpr::null(Ty::Jsonb).expr);
        }

        let objects = self.gather_into_array(object, clauses)?;
        self.function("merged objects", vec![objects])
    }

    fn aggregate(
        &mut self,
        name: &str,
        args: Vec<TypedExpr>,
        clauses: AggregateClauses,
    ) -> Result<TypedExpr> {
        // A percentile's fraction stays untyped, because it must become a number and not text.
        let mut args = args
            .into_iter()
            .enumerate()
            .map(|(index, arg)| {
                if index == 0 && name.starts_with("percentile") { Ok(arg) } else { self.unknown_as_text(arg) }
            })
            .collect::<Result<Vec<_>>>()?;
        if clauses.is_distinct {
            // So that both zeros of a float count as one value, and so do all NaNs.
            args.iter_mut().for_each(|arg| arg.expr = Self::group_key(arg));
        }

        let first = args.first().cloned().unwrap_or(TypedExpr::null(Ty::Unknown));
        let can_add = args.iter().all(|arg| arg.ty.is_number() || arg.ty == Ty::Interval);

        match (name, args.as_slice()) {
            ("count", []) => self.add_aggregate(count::count_udaf(), vec![lit(1_i64)], Ty::Int8, &clauses),
            ("count", [_]) => {
                let counted =
                    if clauses.is_distinct { Self::equality_key(&first) } else { rows::presence(first.expr) };
                self.add_aggregate(count::count_udaf(), vec![counted], Ty::Int8, &clauses)
            }
            ("sum", [_]) if can_add => self.sum(first, &clauses),
            ("avg", [_]) if first.ty.is_float() && clauses.over.is_none() => {
                let wide = self.cast(first, Ty::Float8)?.expr;
                self.add_aggregate(average::avg_udaf(), vec![wide], Ty::Float8, &clauses)
            }
            // As sum / count, so that it has PostgreSQL's digits. The count of no rows becomes null.
            ("avg", [_]) if can_add => {
                let count =
                    self.add_aggregate(count::count_udaf(), vec![first.expr.clone()], Ty::Int8, &clauses)?;
                let first = if first.ty.is_float() { self.cast(first, Ty::Float8)? } else { first };
                let sum = self.sum(first, &clauses)?;
                let sum = if sum.ty.is_integer() { self.as_numeric(sum)? } else { sum };
                let count =
                    self.function("nullif", vec![count, TypedExpr::exactly(&Value::Int(0), Ty::Int8)?])?;
                self.operator("/", sum, count)
            }
            ("min" | "any_value", [_]) => self.extreme(min_max::min_udaf(), first, &clauses),
            ("max", [_]) => self.extreme(min_max::max_udaf(), first, &clauses),
            ("bool_and" | "every", [_]) if first.ty == Ty::Bool => {
                self.extreme(min_max::min_udaf(), first, &clauses)
            }
            ("bool_or", [_]) if first.ty == Ty::Bool => self.extreme(min_max::max_udaf(), first, &clauses),
            ("array_agg", [_]) => self.gather_into_array(first, &clauses),
            ("json_agg" | "jsonb_agg", [_]) => {
                let is_nested = first.ty.element().is_some() && !clauses.is_distinct;
                let item = if is_nested { self.function("to_jsonb", vec![first])? } else { first };
                let array = self.gather_into_array(item, &clauses)?;
                self.function("to_jsonb", vec![array])
            }
            ("json_object_agg" | "jsonb_object_agg", [_, _]) => self.gather_into_object(args, &clauses),
            ("string_agg", [_, separator]) if first.ty.is_text() => {
                self.gather_into_text(first, separator.clone(), clauses)
            }
            ("percentile_cont" | "percentile_disc", [_, value]) => {
                self.within_group(name, Some(first), value.clone(), clauses)
            }
            ("mode", [_]) => self.within_group(name, None, first, clauses),
            // Only its name is reserved here, because its value differs in each grouping set.
            ("grouping", [_, ..]) if clauses.over.is_none() && self.frame()?.scalar_clause.is_none() => {
                let column = self.name_opaque(name, TypedExpr::null(Ty::Int4)).column;
                let keys = args.into_iter().map(|arg| arg.expr).collect();
                self.frame()?.groupings.push(GroupingCall { name: nodes::name_of(&column.expr), keys });
                Ok(column)
            }
            // A level line fits perfectly, but DataFusion gives it a null.
            ("regr_r2", _) => {
                let fit = self.statistic(name, args.clone(), &clauses)?.expr;
                let has_line = self.statistic("regr_slope", args, &clauses)?.expr.is_not_null();
                Ok(TypedExpr {
                    expr: nodes::case(vec![(has_line.and(fit.clone().is_null()), lit(1.0))], fit),
                    ty: Ty::Float8,
                })
            }
            _ => self.statistic(name, args, &clauses),
        }
    }

    /// As in PostgreSQL, the variance of exact numbers is exact, and all else is computed with doubles.
    fn statistic(
        &mut self,
        name: &str,
        args: Vec<TypedExpr>,
        clauses: &AggregateClauses,
    ) -> Result<TypedExpr> {
        let arity = [("stddev", 1), ("var", 1), ("co", 2), ("regr", 2)]
            .into_iter()
            .find(|(start, _)| name.starts_with(start))
            .map(|(_, arity)| arity);
        let fits = arity == Some(args.len()) && name != "count" && args.iter().all(|arg| arg.ty.is_number());
        let function = statistic(name).filter(|_| fits).ok_or_else(|| no_function(name, &args))?;

        let is_exact = arity == Some(1) && !args.iter().any(|arg| arg.ty.is_float());
        if is_exact && !clauses.is_distinct {
            let args = args.into_iter().map(|arg| Ok(self.as_numeric(arg)?.expr)).collect::<Result<_>>()?;
            return self.add_aggregate(moments::exact(name), args, Ty::Numeric, clauses);
        }

        let args = args.into_iter().map(|arg| Ok(self.cast(arg, Ty::Float8)?.expr)).collect::<Result<_>>()?;
        let result = self.add_aggregate(function, args, Ty::Float8, clauses)?;
        if is_exact { self.cast(result, Ty::Numeric) } else { Ok(result) }
    }
}
