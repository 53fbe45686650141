//! Calls of functions: which of those with one name is meant, and the casts of its arguments.

use super::names::split;
use super::{Need, Planner, Typed, aggregate, nodes, window};
use crate::error::{Error, Result, code, fail};
use crate::functions::{Call, FUNCTIONS, Function, Slot, kernels, udf};
use crate::values::time::Unit;
use crate::values::{Ty, Value, cast};
use datafusion::logical_expr::Expr;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

const ARGUMENTS_MAX: usize = 100;
const INTERVAL_PARTS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

fn slots(function: &Function) -> impl Iterator<Item = Slot> {
    function.args.iter().chain(function.args.last().into_iter().cycle()).copied()
}

/// The type of `anyelement` in this call.
fn element(function: &Function, args: &[Typed]) -> Option<Ty> {
    let mut own = slots(function)
        .zip(args)
        .filter(|(slot, arg)| matches!(slot, Slot::AnyElement | Slot::AnyArray) && arg.ty != Ty::Unknown);
    let common = own.try_fold(Ty::Unknown, |common, (slot, arg)| match (slot, arg.ty.element()) {
        (Slot::AnyArray, element) => cast::common(common, element?),
        (_, element) => cast::common(common, arg.ty).filter(|_| element.is_none()),
    })?;
    Some(if common == Ty::Unknown { Ty::Text } else { common })
}

/// How far the arguments are from the function's, if it takes them.
fn distance(function: &Function, args: &[Typed], is_operator: bool) -> Option<u32> {
    element(function, args).filter(|_| {
        args.len() >= function.required && (function.is_variadic || args.len() <= function.args.len())
    })?;
    let one = |(slot, arg): (Slot, &Typed)| match (slot, arg.ty) {
        // A string beside a value is first taken for one of its type.
        (Slot::Is(ty), Ty::Unknown) if is_operator && args.iter().any(|other| other.ty == ty) => Some(0),
        (Slot::Is(Ty::Reg(_)), from) if from.is_text() => Some(1),
        (Slot::Is(ty), from) => cast::distance(from, ty),
        (Slot::AnyJson, from) => (from.is_text()
            || matches!(from, Ty::Unknown | Ty::Jsonb | Ty::Bytea | Ty::Array(_)))
        .then_some(0),
        _ => Some(1),
    };
    slots(function).zip(args).map(one).sum()
}

fn choose(name: &str, args: &[Typed]) -> Result<&'static Function> {
    let (all, is_operator) =
        (FUNCTIONS.get(name).map_or(&[][..], Vec::as_slice), !name.starts_with(char::is_alphabetic));
    let nearest = all
        .iter()
        .filter_map(|function| Some((distance(function, args, is_operator)?, function)))
        .min_by_key(|(distance, _)| *distance);
    nearest.map(|(_, function)| function).ok_or_else(|| no_function(name, args))
}

pub fn no_function(name: &str, args: &[Typed]) -> Error {
    let types = Vec::from_iter(args.iter().map(|arg| arg.ty.to_string()));
    let is_operator = !name.starts_with(char::is_alphabetic);
    let error = Error::new(
        code::NO_FUNCTION,
        match is_operator {
            true => format!(
                "operator does not exist: {}",
                if let [a, b] = types.as_slice() {
                    format!("{a} {name} {b}")
                } else {
                    format!("{name} {}", types.concat())
                }
            ),
            false => format!("function {name}({}) does not exist", types.join(", ")),
        },
    );
    let others = || aggregate::NAMES.into_iter().chain(window::NAMES).chain(["coalesce", "nullif"]);
    match is_operator || FUNCTIONS.contains_key(name) || others().any(|own| own == name) {
        true if types.iter().any(|ty| ty == "bytea") => {
            error.with_hint("convert_from(.., 'UTF8') gives the text of bytes.")
        }
        true => error.with_hint("You might need to add explicit type casts."),
        false => error.suggest(name, FUNCTIONS.keys().copied().chain(others())),
    }
}

impl<'a> Planner<'a> {
    /// A `*` is no argument.
    pub(super) fn arguments(&mut self, name: &str, written: &'a [FunctionArg]) -> Result<Vec<Typed>> {
        if written.len() > ARGUMENTS_MAX {
            fail!(TOO_LARGE, "cannot pass more than {ARGUMENTS_MAX} arguments to a function");
        }
        let mut args = Vec::new();
        for arg in written {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(e)) => args.push(self.expr(e)?),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if name == "count" && written.len() == 1 => {}
                FunctionArg::Named { name: part, arg: FunctionArgExpr::Expr(e), .. }
                    if name == "make_interval"
                        && let Some(n) =
                            INTERVAL_PARTS.iter().position(|own| *own == crate::syntax::name(part)) =>
                {
                    let value = self.expr(e)?;
                    args.resize(args.len().max(n + 1), Typed::exactly(&Value::Int(0), Ty::Int4)?);
                    args.get_mut(n).into_iter().for_each(|arg| *arg = value.clone());
                }
                _ => return Err(Error::unsupported(format!("a named argument or a * in {name}()"))),
            }
        }
        Ok(args)
    }

    pub(super) fn call(&mut self, call: &'a ast::Function) -> Result<Typed> {
        let (schema, name) = split(&call.name);
        let list = match &call.args {
            FunctionArguments::Subquery(query) => {
                return self.query(query).and_then(|rows| self.array_of_rows(rows));
            }
            FunctionArguments::List(list) => Some(list),
            FunctionArguments::None => None,
        };
        if schema.is_some_and(|schema| schema != "pg_catalog")
            || call.null_treatment.is_some()
            || call.parameters != FunctionArguments::None
        {
            return Err(Error::unsupported(format!("this call of {}", call.name)));
        }
        if let Some(list) = list.filter(|_| call.over.is_some() || aggregate::NAMES.contains(&name.as_str()))
        {
            return self.aggregate_call(&name, call, list);
        }
        let args = self.arguments(&name, list.map_or(&[], |list| &list.args))?;
        if call.filter.is_some()
            || !call.within_group.is_empty()
            || list.is_some_and(|list| list.duplicate_treatment.is_some() || !list.clauses.is_empty())
        {
            return Err(Error::unsupported(format!("{name}() as an aggregate function")));
        }
        if window::NAMES.contains(&name.as_str()) {
            fail!(WRONG_KIND, "window function {name} requires an OVER clause");
        }
        let (value, is_set) = self.function_or_set(&name, args)?;
        if !is_set {
            return Ok(value);
        }
        let element = value.ty.element().unwrap_or(value.ty);
        self.collect("set-returning", Typed { ty: element, ..value }, |frame| &mut frame.sets)
    }

    /// Has the frame compute something first, and returns its column. The same thing is computed once.
    pub(super) fn collect(
        &mut self,
        kind: &str,
        value: Typed,
        list: for<'f> fn(&'f mut super::Frame<'a>) -> &'f mut Vec<Expr>,
    ) -> Result<Typed> {
        let frame = self.frame()?;
        if let Some(clause) = frame.plain {
            fail!(GROUPING, "{kind} functions are not allowed in {clause}");
        }
        if let Some(same) =
            list(frame).iter().find(|alias| matches!(alias, Expr::Alias(alias) if *alias.expr == value.expr))
        {
            return Ok(Typed { expr: nodes::column(&nodes::name_of(same)), ty: value.ty });
        }
        if list(frame).len() > 2 * crate::limits::COLUMNS_MAX {
            return Err(crate::syntax::too_complex());
        }
        let (alias, column) = self.name_apart(kind, value);
        list(self.frame()?).push(alias);
        Ok(column)
    }

    pub(super) fn function(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        Ok(self.function_or_set(name, args)?.0)
    }

    /// The value, and whether it is an array that stands for a set of rows.
    pub(super) fn function_or_set(&mut self, name: &str, args: Vec<Typed>) -> Result<(Typed, bool)> {
        let value = match (name, args.as_slice(), Ty::named(name)) {
            ("coalesce", [_, ..], _) => {
                let (mut all, ty) = self.unify(args, "COALESCE")?;
                let last = all.pop().unwrap_or(Typed::null(ty).expr);
                Typed {
                    expr: nodes::case(
                        all.into_iter().map(|one| (one.clone().is_not_null(), one)).collect(),
                        last,
                    ),
                    ty,
                }
            }
            ("nullif", [a, b], _) => {
                let (is_equal, a) = (self.operator("=", a.clone(), b.clone())?.expr, self.known(a.clone())?);
                Typed { expr: nodes::case(vec![(is_equal, Typed::null(a.ty).expr)], a.expr), ty: a.ty }
            }
            ("mod", [a, b], _) => self.operator("%", a.clone(), b.clone())?,
            (_, [only], Some(ty)) if !FUNCTIONS.contains_key(name) => self.cast(only.clone(), ty)?,
            // As of a catalog table that has no rows.
            (_, [first, ..], _)
                if name.starts_with("pg_")
                    && !FUNCTIONS.contains_key(name)
                    && first.constant() == Some(Value::Null) =>
            {
                Typed::null(Ty::Unknown)
            }
            _ => {
                let function = choose(name, &args)?;
                return Ok((self.listed(name, function, args)?, function.returns_set()));
            }
        };
        Ok((value, false))
    }

    fn listed(&mut self, name: &str, function: &'static Function, args: Vec<Typed>) -> Result<Typed> {
        let env = self.cx.env.clone();
        if function.needs_catalog()
            && env.catalog.as_ref().is_none_or(|catalog| !catalog.has_columns && name == "col_description")
        {
            return Err(self.needs(Need::Catalog { with_columns: name == "col_description" }));
        }
        let element = element(function, &args).unwrap_or(Ty::Text);
        let fitted = |(slot, arg): (Slot, Typed)| match slot {
            Slot::Is(Ty::Numeric) => self.as_numeric(arg),
            Slot::Is(ty) => self.cast(arg, ty),
            Slot::AnyElement => self.cast(arg, element),
            Slot::AnyArray => self.cast(arg, element.array()),
            _ => self.known(arg),
        };
        let args = slots(function).zip(args).map(fitted).collect::<Result<Vec<_>>>()?;
        let (types, second) = (
            Vec::from_iter(args.iter().map(|arg| arg.ty)),
            args.get(1).map_or(Some(0), |arg| arg.constant()?.int()),
        );
        if let ("date_trunc" | "extract" | "date_part", [unit, time]) = (name, args.as_slice())
            && let (Some(Value::Text(unit)), Ty::Date | Ty::Timestamp | Ty::Timestamptz) =
                (unit.constant(), time.ty)
        {
            let (expr, ty) =
                kernels::of_time(name, Unit::parse(&unit)?, time.expr.clone(), time.ty, env.clock.zone);
            return Ok(Typed { expr, ty });
        }
        let ty = match (function.result, types.first().copied().unwrap_or(Ty::Text)) {
            (Slot::Is(ty), _) | (Slot::Same, ty) => ty,
            (Slot::Rounded, _) => second
                .filter(|scale| *scale <= 12)
                .map_or(Ty::Numeric, |scale| Ty::Decimal(38, scale.max(0) as u8)),
            (Slot::AnyArray, _) => element.array(),
            // `sqrt` and its kin keep the kind of number, but not its scale.
            (_, first)
                if !function.args.iter().any(|slot| matches!(slot, Slot::AnyArray | Slot::AnyElement)) =>
            {
                if first.is_numeric() {
                    Ty::Numeric
                } else {
                    first
                }
            }
            _ => element,
        };
        if ["repeat", "lpad", "rpad"].contains(&name) {
            self.row_bytes = self.row_bytes.saturating_add(
                second.map_or(1 << 20, |count| (count.max(0) as usize).saturating_mul(8)).min(1 << 30),
            );
        }
        let (rule, exprs) = (function.rule, args.into_iter().map(|arg| arg.expr).collect());
        let detail = types.clone();
        let expr = udf::row_wise(name, detail, (ty, function.traits()), exprs, move |args| {
            rule(&Call { args, types: &types, env: &env })
        });
        Ok(Typed { expr, ty })
    }
}
