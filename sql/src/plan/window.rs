//! Window functions, and what stands after OVER.
//!
//! `self.frame()` and `add_to_frame` mean the query being read, and not a window's frame. `order_key` gives a form of a value
//! that Arrow orders as PostgreSQL does.

use super::call::no_function;
use super::{Planner, TypedExpr, nodes};
use crate::error::{Error, Result, fail};
use crate::functions::kernels;
use crate::functions::ranges::{self, RangeShape};
use crate::functions::udf::{self, CallTraits};
use crate::syntax::name;
use crate::values::time::Zone;
use crate::values::{Ty, Value};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::common::ScalarValue;
use datafusion::functions_window::all_default_window_functions;
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{
    Expr, SortExpr, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};
use sqlparser::ast::{self, NamedWindowExpr, WindowSpec, WindowType};

pub const NAMES: [&str; 11] = [
    "row_number",
    "rank",
    "dense_rank",
    "percent_rank",
    "cume_dist",
    "ntile",
    "lag",
    "lead",
    "first_value",
    "last_value",
    "nth_value",
];

pub struct OverClause {
    partition: Vec<Expr>,
    order: Vec<SortExpr>,
    frame: WindowFrame,
    /// Stands in for `frame` where DataFusion would get its bounds wrong.
    range: Option<ComputedRange>,
}

struct ComputedRange {
    shape: RangeShape,
    /// The order's key, and the first and the last key of the row's frame.
    keys: Vec<Expr>,
}

impl OverClause {
    /// Whether rows leave the frame again.
    pub(super) fn slides(&self) -> bool {
        self.range.is_some() || !self.frame.is_ever_expanding()
    }
}

impl<'a> Planner<'a> {
    pub(super) fn sort_key(&mut self, value: TypedExpr, by: &ast::OrderByExpr) -> Result<SortExpr> {
        let is_ascending = by.options.asc.unwrap_or(true);
        Ok(Self::order_key(&self.unknown_as_text(value)?)
            .sort(is_ascending, by.options.nulls_first.unwrap_or(!is_ascending)))
    }

    /// A window with those that it is based on, the nearest first.
    fn specs(&mut self, over: &'a WindowType) -> Result<Vec<&'a WindowSpec>> {
        let (mut chain, mut base) = match over {
            WindowType::WindowSpec(spec) => (vec![spec], spec.window_name.as_ref()),
            WindowType::NamedWindow(base) => (Vec::new(), Some(base)),
        };

        // The search goes on from the last hit, so a window sees only earlier ones and there can be no
        // circle.
        let mut named = self.frame()?.named_windows.iter().rev();
        while let Some(wanted) = base.map(name) {
            base = match named.find(|window| name(&window.0) == wanted).map(|window| &window.1) {
                Some(NamedWindowExpr::WindowSpec(spec)) => {
                    chain.push(spec);
                    spec.window_name.as_ref()
                }
                _ => fail!(NO_OBJECT, "window \"{wanted}\" does not exist"),
            };
        }
        Ok(chain)
    }

    /// `None` unless the frame has an offset in RANGE that DataFusion would add in another way than PostgreSQL. DataFusion's
    /// frames are preferred, because they need not hold a whole partition.
    fn computed_range(
        &mut self,
        written: &'a ast::WindowFrame,
        key: &TypedExpr,
        order: &SortExpr,
    ) -> Result<Option<ComputedRange>> {
        use ast::WindowFrameBound::{CurrentRow, Following, Preceding};
        let bounds = [&written.start_bound, written.end_bound.as_ref().unwrap_or(&CurrentRow)];
        let has_summer_time = key.ty == Ty::Timestamptz && self.context.env.clock.zone != Zone::UTC;
        let mut keys = vec![key.clone()];
        let mut differs = false;

        for bound in bounds {
            let (Preceding(Some(offset)) | Following(Some(offset))) = bound else {
                keys.push(key.clone());
                continue;
            };
            let mut offset = self.constant(offset, "a window's frame")?;
            if offset.ty == Ty::Unknown && !key.ty.is_number() {
                offset = self.cast(offset, Ty::Interval)?;
            }

            differs |= match offset.constant() {
                Some(Value::Interval(length)) if length.length() >= 0 => match key.ty {
                    Ty::Date => length.micros != 0,
                    ty => ty == Ty::Interval || (has_summer_time && (length.months, length.days) != (0, 0)),
                },
                Some(Value::Numeric(length)) if length < 0 => {
                    fail!(BAD_ARGUMENT, "a frame's offset must not be negative")
                }
                Some(Value::Numeric(_)) => {
                    key.ty.is_numeric() && Self::common_type([key, &offset], "RANGE")? != key.ty
                }
                Some(Value::Int(0..)) if key.ty.is_number() => {
                    Self::common_type([key, &offset], "RANGE")? != key.ty
                }
                _ => return Ok(None),
            };
            let is_lower = matches!(bound, Preceding(_)) == order.asc;
            keys.push(self.operator(if is_lower { "-" } else { "+" }, key.clone(), offset)?);
        }

        let [has_start, has_end] = bounds.map(|bound| !matches!(bound, Preceding(None) | Following(None)));
        let shape = RangeShape {
            order: SortOptions { descending: !order.asc, nulls_first: order.nulls_first },
            has_start,
            has_end,
        };
        let (keys, ty) = self.unify(keys, "RANGE")?;
        Ok(differs.then(|| ComputedRange {
            shape,
            keys: keys.into_iter().map(|expr| Self::order_key(&TypedExpr { expr, ty })).collect(),
        }))
    }

    /// The `n` of `n PRECEDING` or `n FOLLOWING`, and a null for UNBOUNDED. `order_type` is the type of the order's
    /// only key.
    fn offset(
        &mut self,
        written: &'a Option<Box<ast::Expr>>,
        units: WindowFrameUnits,
        order_type: Option<Ty>,
    ) -> Result<ScalarValue> {
        let Some(expr) = written else { return Ok(ScalarValue::UInt64(None)) };
        let ty = match order_type {
            _ if units != WindowFrameUnits::Range => Ty::Int8,
            Some(Ty::Date | Ty::Timestamp | Ty::Timestamptz) => Ty::Interval,
            Some(ty) if ty.is_number() => ty,
            _ => {
                return Err(Error::unsupported(
                    "RANGE with an offset, unless the order is by one number or time,",
                ));
            }
        };

        // `self.constant` plans an expression that sees no table; `value.constant` is its value if it is a literal.
        let value = self
            .constant(expr, "a window's frame")
            .and_then(|value| self.coerce(value, ty, "a window's frame"))?;
        match (value.constant(), value.expr) {
            (Some(Value::Int(rows @ 0..)), _) if units != WindowFrameUnits::Range => {
                Ok(ScalarValue::UInt64(Some(rows.min(1 << 60) as u64)))
            }
            (Some(Value::Interval(interval)), _) if interval.length() >= 0 => {
                Ok(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(
                    interval.months,
                    interval.days,
                    // Our intervals keep microseconds in this field, but DataFusion computes with this
                    // one, so it gets nanoseconds.
                    interval.micros.saturating_mul(1_000),
                ))))
            }
            (Some(Value::Int(0..) | Value::Float(0.0..) | Value::Numeric(_)), Expr::Literal(offset, _)) => {
                Ok(offset)
            }
            _ => fail!(BAD_ARGUMENT, "a frame's offset must be a constant that is not negative"),
        }
    }

    fn frame_of(&mut self, written: &'a ast::WindowFrame, order_type: Option<Ty>) -> Result<WindowFrame> {
        use ast::WindowFrameBound::{CurrentRow, Following, Preceding};
        let units = match written.units {
            ast::WindowFrameUnits::Rows => WindowFrameUnits::Rows,
            ast::WindowFrameUnits::Range => WindowFrameUnits::Range,
            ast::WindowFrameUnits::Groups => WindowFrameUnits::Groups,
        };

        let start = &written.start_bound;
        let end = written.end_bound.as_ref().unwrap_or(&CurrentRow);
        if matches!(
            (start, end),
            (Following(None), _)
                | (_, Preceding(None))
                | (CurrentRow, Preceding(_))
                | (Following(_), CurrentRow | Preceding(_))
        ) {
            fail!(SYNTAX, "a frame cannot end before it starts");
        }

        let mut bound = |bound: &'a ast::WindowFrameBound| match bound {
            CurrentRow => Ok(WindowFrameBound::CurrentRow),
            Preceding(offset) => self.offset(offset, units, order_type).map(WindowFrameBound::Preceding),
            Following(offset) => self.offset(offset, units, order_type).map(WindowFrameBound::Following),
        };
        Ok(WindowFrame::new_bounds(units, bound(start)?, bound(end)?))
    }

    pub(super) fn over(&mut self, over: &'a WindowType) -> Result<OverClause> {
        let specs = self.specs(over)?;
        let mut partition = Vec::new();
        let mut order = Vec::new();
        let mut values = Vec::new();
        for value in self.exprs(specs.iter().flat_map(|spec| &spec.partition_by))? {
            let key = Self::order_key(&self.unknown_as_text(value)?);
            if key.as_literal().is_none() {
                partition.push(key);
            }
        }

        for by in specs.iter().flat_map(|spec| &spec.order_by) {
            let value = self.expr(&by.expr)?;
            values.push(value.clone());
            let is_bytes = value.ty == Ty::Bytea || crate::values::order::needs_key(value.ty);
            let mut key = self.sort_key(value, by)?;
            // DataFusion refuses to find peers by bytes. Read as Latin-1 they keep their order.
            if is_bytes {
                key.expr =
                    udf::row_wise("latin1", (), Ty::Text, CallTraits::default(), vec![key.expr], |args| {
                        Ok(args
                            .first()
                            .and_then(Value::bytes)
                            .map(|bytes| String::from_iter(bytes.iter().map(|byte| char::from(*byte))))
                            .into())
                    });
            }
            order.push(key);
        }

        let written = specs.iter().find_map(|spec| spec.window_frame.as_ref());
        let only_key = values.first().filter(|_| values.len() == 1);
        let range = match (written, only_key.zip(order.first())) {
            (Some(written), Some((key, order))) if written.units == ast::WindowFrameUnits::Range => {
                self.computed_range(written, key, order)?
            }
            _ => None,
        };

        let frame = match written.filter(|_| range.is_none()) {
            Some(written) => self.frame_of(written, only_key.map(|key| key.ty))?,
            // By default, an ordered frame ends with the current row's peers, and another is the whole
            // partition.
            None => WindowFrame::new((!order.is_empty()).then_some(false)),
        };

        // DataFusion loses other windows' sorts beside an order by constants, in which all rows are peers anyway.
        let has_no_offset = [&frame.start_bound, &frame.end_bound]
            .iter()
            .all(|bound| bound.is_unbounded() || **bound == WindowFrameBound::CurrentRow);
        if has_no_offset && range.is_none() && order.iter().all(|key| key.expr.as_literal().is_some()) {
            let frame = if frame.units == WindowFrameUnits::Rows { frame } else { WindowFrame::new(None) };
            return Ok(OverClause { partition, order: Vec::new(), frame, range });
        }
        frame.regularize_order_bys(&mut order)?;
        Ok(OverClause { partition, order, frame, range })
    }

    /// Has the query compute a window function, and returns its column. Equal calls share one. Fails in a clause that
    /// allows no window functions, such as WHERE.
    pub(super) fn windowed(
        &mut self,
        mut fun: WindowFunctionDefinition,
        mut args: Vec<Expr>,
        filter: Option<Box<Expr>>,
        over: &OverClause,
        ty: Ty,
    ) -> Result<TypedExpr> {
        // Each window is a node of the plan, so it counts toward the limit on a query's relations.
        self.count_relation()?;
        let has_frame = !NAMES.contains(&fun.name()) || fun.name().ends_with("_value");
        if let (Some(range), WindowFunctionDefinition::WindowUDF(function)) =
            (over.range.as_ref().filter(|_| has_frame), &mut fun)
        {
            *function = ranges::over(function.clone(), range.shape);
            args.splice(..0, range.keys.clone());
        }

        let partition_by = over.partition.clone();
        let order_by = over.order.clone();
        let window_frame = over.frame.clone();
        let params = WindowFunctionParams {
            args,
            partition_by,
            order_by,
            window_frame,
            filter,
            null_treatment: None,
            distinct: false,
        };
        self.add_to_frame("window", TypedExpr { expr: WindowFunction { fun, params }.into(), ty }, |frame| {
            &mut frame.windows
        })
    }

    /// One of `NAMES`.
    pub(super) fn window_function(
        &mut self,
        name: &str,
        args: Vec<TypedExpr>,
        over: &OverClause,
    ) -> Result<TypedExpr> {
        let function = all_default_window_functions()
            .into_iter()
            .find(|function| function.name() == name)
            .ok_or_else(|| no_function(name, &args))?;

        // DataFusion takes only a constant default, so the same function of a constant tells whether there is such a row.
        if let ("lag" | "lead", [value, offset, default]) = (name, args.as_slice())
            && default.expr.as_literal().is_none()
        {
            let truth = TypedExpr::exactly(&true.into(), Ty::Bool)?;
            let is_there = self.window_function(name, vec![truth, offset.clone()], over)?.expr;
            let ty = Self::common_type([value, default], name)?;
            let value = self.cast(value.clone(), ty)?;
            let found = self.window_function(name, vec![value, offset.clone()], over)?.expr;
            return Ok(TypedExpr {
                expr: nodes::case(vec![(is_there, found)], self.cast(default.clone(), ty)?.expr),
                ty,
            });
        }

        // `unify` casts the value, and the default of `lag` or `lead`, to their common type, which the result has too.
        let (exprs, ty) = match (name, args.as_slice()) {
            ("row_number" | "rank" | "dense_rank", []) => (Vec::new(), Ty::Int8),
            ("percent_rank" | "cume_dist", []) => (Vec::new(), Ty::Float8),
            ("ntile", [count]) => (vec![self.coerce(count.clone(), Ty::Int8, name)?.expr], Ty::Int4),
            ("first_value" | "last_value", [value]) => self.unify(vec![value.clone()], name)?,
            ("lag" | "lead", [value] | [value, _] | [value, _, _]) | ("nth_value", [value, _]) => {
                let (mut exprs, ty) =
                    self.unify([value].into_iter().chain(args.get(2)).cloned().collect(), name)?;
                if let Some(offset) = args.get(1) {
                    exprs.insert(1, self.coerce(offset.clone(), Ty::Int8, name)?.expr);
                }
                (exprs, ty)
            }
            _ => return Err(no_function(name, &args)),
        };

        if exprs.iter().skip(usize::from(name != "ntile")).any(|arg| arg.as_literal().is_none()) {
            return Err(Error::unsupported(format!("{name}() with an offset that is no constant")));
        }

        if exprs
            .get(usize::from(name != "ntile"))
            .and_then(Expr::as_literal)
            .is_some_and(ScalarValue::is_null)
        {
            return Ok(TypedExpr::null(ty));
        }

        let column = self.windowed(function.into(), exprs, None, over, ty)?;
        if !["row_number", "rank", "dense_rank", "ntile"].contains(&name) {
            return Ok(column);
        }

        // DataFusion counts in unsigned integers, which PostgreSQL lacks. So the planner's note of the column's Arrow
        // type is corrected, and the result is cast.
        self.plan_columns
            .entry(nodes::name_of(&column.expr))
            .and_modify(|column| column.data_type = DataType::UInt64);
        Ok(TypedExpr { expr: kernels::convert(column.expr, ty.arrow()), ty })
    }
}
