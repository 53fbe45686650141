//! Calls of functions: which of those with one name is meant, and the casts of its arguments.
//!
//! A *slot* is an argument's type in a signature. `Ty::Unknown` is that of a string, a NULL or a parameter whose type depends
//! on where it stands. The *frame* is the query being read: it collects the aggregates, windows and set-returning calls that
//! must be computed before its expressions.

use super::names::schema_and_name;
use super::{MissingInput, NamedExpr, Planner, TypedExpr, aggregate, nodes, window};
use crate::error::{Error, Result, code, fail};
use crate::functions::{Call, FUNCTIONS, Function, SignatureType, columns, kernels, udf};
use crate::values::time::Unit;
use crate::values::{Ty, Value, cast};
use datafusion::logical_expr::Expr;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

const ARGUMENTS_MAX: usize = 100;
const INTERVAL_PARTS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// The types of a function's arguments. The last one repeats without end, for variadic functions.
fn slots(function: &Function) -> impl Iterator<Item = SignatureType> {
    function.args.iter().chain(function.args.last().into_iter().cycle()).copied()
}

/// The type of `anyelement` in this call: text if no argument tells it, and `None` if the arguments do not fit one.
fn element(function: &Function, args: &[TypedExpr]) -> Option<Ty> {
    let mut generic_args = slots(function).zip(args).filter(|(slot, arg)| {
        matches!(slot, SignatureType::AnyElement | SignatureType::AnyArray) && arg.ty != Ty::Unknown
    });
    let has_array =
        function.args.iter().chain([&function.result]).any(|slot| matches!(slot, SignatureType::AnyArray));
    let common =
        generic_args.try_fold(Ty::Unknown, |common, (slot, arg)| match (slot, arg.ty.element()) {
            (SignatureType::AnyArray, element) => cast::common(common, element?),
            (_, element) => cast::common(common, arg.ty).filter(|_| element.is_none() || !has_array),
        })?;
    Some(if common == Ty::Unknown { Ty::Text } else { common })
}

/// The cost of the implicit casts that the arguments need, 0 for none. `None` if the function cannot take them.
fn distance(function: &Function, args: &[TypedExpr], is_operator: bool) -> Option<u32> {
    element(function, args).filter(|_| {
        args.len() >= function.required && (function.is_variadic || args.len() <= function.args.len())
    })?;
    let distance_of = |(slot, arg): (SignatureType, &TypedExpr)| match (slot, arg.ty) {
        // A string beside a value is first taken for one of its type.
        (SignatureType::Is(ty), Ty::Unknown) if is_operator && args.iter().any(|other| other.ty == ty) => {
            Some(0)
        }
        // `regclass` and its kin also take an object's name.
        (SignatureType::Is(Ty::Reg(_)), from) if from.is_text() => Some(1),
        (SignatureType::Is(ty), from) => cast::distance(from, ty),
        (SignatureType::AnyJson, from) => (from.is_text()
            || matches!(from, Ty::Unknown | Ty::Jsonb | Ty::Bytea | Ty::Array(_)))
        .then_some(0),
        _ => Some(1),
    };
    slots(function).zip(args).map(distance_of).sum()
}

/// Overload resolution: the function of this name that needs the least casting. The first wins among equals.
fn choose_overload(name: &str, args: &[TypedExpr]) -> Result<&'static Function> {
    let overloads = FUNCTIONS.get(name).map_or(&[][..], Vec::as_slice);
    let is_operator = !name.starts_with(char::is_alphabetic);
    let nearest = overloads
        .iter()
        .filter_map(|function| Some((distance(function, args, is_operator)?, function)))
        .min_by_key(|(distance, _)| *distance);
    nearest.map(|(_, function)| function).ok_or_else(|| no_function(name, args))
}

/// The error for a call that fits no signature, with a hint at the likely cause.
pub fn no_function(name: &str, args: &[TypedExpr]) -> Error {
    let types = Vec::from_iter(args.iter().map(|arg| arg.ty.to_string()));
    let is_operator = !name.starts_with(char::is_alphabetic);
    let message = match types.as_slice() {
        _ if !is_operator => format!("function {name}({}) does not exist", types.join(", ")),
        [left, right] => format!("operator does not exist: {left} {name} {right}"),
        _ => format!("operator does not exist: {name} {}", types.concat()),
    };
    let error = Error::new(code::NO_FUNCTION, message);

    let other_names = || aggregate::NAMES.into_iter().chain(window::NAMES).chain(["coalesce", "nullif"]);
    match is_operator || FUNCTIONS.contains_key(name) || other_names().any(|known| known == name) {
        true if types.iter().any(|ty| ty == "bytea") => {
            error.with_hint("convert_from(.., 'UTF8') gives the text of bytes.")
        }
        true => error.with_hint("You might need to add explicit type casts."),
        false => error.suggest(name, FUNCTIONS.keys().copied().chain(other_names())),
    }
}

impl<'a> Planner<'a> {
    /// Plans a call's arguments. The `*` of `count(*)` is none, and only `make_interval` takes named ones.
    pub(super) fn arguments(&mut self, name: &str, written: &'a [FunctionArg]) -> Result<Vec<TypedExpr>> {
        if written.len() > ARGUMENTS_MAX {
            fail!(TOO_LARGE, "cannot pass more than {ARGUMENTS_MAX} arguments to a function");
        }

        let mut args = Vec::new();
        for arg in written {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => args.push(self.expr(expr)?),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if name == "count" && written.len() == 1 => {}
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) if name != "row" => {
                    args.push(self.row_named(&schema_and_name(table).1)?)
                }
                FunctionArg::Named { name: part, arg: FunctionArgExpr::Expr(expr), .. }
                    if name == "make_interval"
                        && let Some(index) =
                            INTERVAL_PARTS.iter().position(|known| *known == crate::syntax::name(part)) =>
                {
                    let value = self.expr(expr)?;
                    args.resize(args.len().max(index + 1), TypedExpr::exactly(&Value::Int(0), Ty::Int4)?);
                    args.get_mut(index).into_iter().for_each(|arg| *arg = value.clone());
                }
                _ => return Err(Error::unsupported(format!("a named argument or a * in {name}()"))),
            }
        }
        Ok(args)
    }

    /// Plans a call as it is written, of a scalar, aggregate, window or set-returning function.
    pub(super) fn call(&mut self, call: &'a ast::Function) -> Result<TypedExpr> {
        let (schema, name) = schema_and_name(&call.name);
        let list = match &call.args {
            // `ARRAY(SELECT ..)`.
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

        // The frame unnests the array, so the call stands for one element.
        let element = value.ty.element().unwrap_or(value.ty);
        let column =
            self.add_to_frame("set-returning", TypedExpr { ty: element, ..value }, |frame| &mut frame.sets)?;
        self.element_of_set(&name, column)
    }

    /// One unnested element as the function's result. `regexp_matches` has given its arrays as text.
    pub(super) fn element_of_set(&mut self, function: &str, element: TypedExpr) -> Result<TypedExpr> {
        if function == "regexp_matches" { self.cast(element, Ty::Text.array()) } else { Ok(element) }
    }

    /// Has the frame compute something first, and returns its column. The same thing is computed once.
    pub(super) fn add_to_frame(
        &mut self,
        kind: &str,
        value: TypedExpr,
        list: for<'f> fn(&'f mut super::QueryFrame<'a>) -> &'f mut Vec<Expr>,
    ) -> Result<TypedExpr> {
        let frame = self.frame()?;
        // Set while a clause such as WHERE is read, which allows no such function.
        if let Some(clause) = frame.scalar_clause {
            fail!(GROUPING, "{kind} functions are not allowed in {clause}");
        }

        if let Some(same) =
            list(frame).iter().find(|alias| matches!(alias, Expr::Alias(alias) if *alias.expr == value.expr))
        {
            return Ok(TypedExpr { expr: nodes::column(&nodes::name_of(same)), ty: value.ty });
        }

        if list(frame).len() > 2 * crate::limits::COLUMNS_MAX {
            return Err(crate::syntax::too_complex());
        }
        // `alias` is the expression under a generated name, and `column` refers to it by that name.
        let NamedExpr { alias, column } = self.name_opaque(kind, value);
        list(self.frame()?).push(alias);
        Ok(column)
    }

    /// Plans a call with planned arguments. A set-returning function gives its rows as one array.
    pub(super) fn function(&mut self, name: &str, args: Vec<TypedExpr>) -> Result<TypedExpr> {
        Ok(self.function_or_set(name, args)?.0)
    }

    /// The value, and whether it is an array that stands for a set of rows.
    pub(super) fn function_or_set(&mut self, name: &str, args: Vec<TypedExpr>) -> Result<(TypedExpr, bool)> {
        let value = match (name, args.as_slice(), Ty::named(name)) {
            ("coalesce", [_, ..], _) => {
                let (mut choices, ty) = self.unify(args, "COALESCE")?;
                let last = choices.pop().unwrap_or(TypedExpr::null(ty).expr);
                let arms = choices.into_iter().map(|choice| (choice.clone().is_not_null(), choice)).collect();
                TypedExpr { expr: nodes::case(arms, last), ty }
            }
            ("nullif", [left, right], _) => {
                let is_equal = self.operator("=", left.clone(), right.clone())?.expr;
                let left = self.unknown_as_text(left.clone())?;
                TypedExpr {
                    expr: nodes::case(vec![(is_equal, TypedExpr::null(left.ty).expr)], left.expr),
                    ty: left.ty,
                }
            }
            ("json_each" | "jsonb_each" | "json_each_text" | "jsonb_each_text", ..) => {
                return Err(Error::unsupported(format!("{name}() outside of FROM")));
            }
            ("mod", [left, right], _) => self.operator("%", left.clone(), right.clone())?,
            // A type's name as a function is a cast, as in `date(x)`.
            (_, [only], Some(ty)) if !FUNCTIONS.contains_key(name) => self.cast(only.clone(), ty)?,
            // Tools call many `pg_` functions on catalog tables that have no rows here, so those need not
            // exist.
            (_, [first, ..], _)
                if name.starts_with("pg_")
                    && !FUNCTIONS.contains_key(name)
                    && first.constant() == Some(Value::Null) =>
            {
                TypedExpr::null(Ty::Unknown)
            }
            _ => {
                let function = choose_overload(name, &args)?;
                return Ok((self.call_overload(name, function, args)?, function.returns_set()));
            }
        };
        Ok((value, false))
    }

    /// A call of one of `FUNCTIONS`: casts the arguments to its signature, and finds the result's type.
    fn call_overload(
        &mut self,
        name: &str,
        function: &'static Function,
        args: Vec<TypedExpr>,
    ) -> Result<TypedExpr> {
        let env = self.context.env.clone();
        let needs_schemas =
            name.starts_with("current_schema") && env.settings.lock().search_path() != [crate::names::PUBLIC];
        if (function.needs_catalog() || needs_schemas)
            && env.catalog.as_ref().is_none_or(|catalog| !catalog.has_columns && name == "col_description")
        {
            // This ends the planning. The engine loads the list of the user's tables, and plans again.
            return Err(self.needs(MissingInput::Catalog { with_columns: name == "col_description" }));
        }

        let element = element(function, &args).unwrap_or(Ty::Text);
        // `as_numeric` chooses the narrowest form of `numeric` that loses nothing.
        let cast_to_slot = |(slot, arg): (SignatureType, TypedExpr)| match slot {
            SignatureType::Is(Ty::Numeric) => self.as_numeric(arg),
            SignatureType::Is(ty) => self.cast(arg, ty),
            SignatureType::AnyElement => self.cast(arg, element),
            SignatureType::AnyArray => self.cast(arg, element.array()),
            _ => self.unknown_as_text(arg),
        };
        let args = slots(function).zip(args).map(cast_to_slot).collect::<Result<Vec<_>>>()?;

        let types = Vec::from_iter(args.iter().map(|arg| arg.ty));
        // It is 0 without a second argument, and `None` if that is no constant integer.
        let second_constant = args.get(1).map_or(Some(0), |arg| arg.constant()?.int());

        // With a constant unit, a kernel can work on the whole column.
        if let ("date_trunc" | "extract" | "date_part", [unit, time]) = (name, args.as_slice())
            && let (Some(Value::Text(unit)), Ty::Date | Ty::Timestamp | Ty::Timestamptz) =
                (unit.constant(), time.ty)
        {
            let (expr, ty) =
                kernels::of_time(name, Unit::parse(&unit)?, time.expr.clone(), time.ty, env.clock.zone);
            return Ok(TypedExpr { expr, ty });
        }

        let ty = match (function.result, types.first().copied().unwrap_or(Ty::Text)) {
            (SignatureType::Is(ty), _) | (SignatureType::Same, ty) => ty,
            // As in `round(x, 2)`, the second argument is the scale, if that leaves room for large numbers in 38 digits.
            (SignatureType::Rounded, _) => second_constant
                .filter(|scale| *scale <= 12)
                .map_or(Ty::Numeric, |scale| Ty::Decimal(38, scale.max(0) as u8)),
            (SignatureType::AnyArray, _) => element.array(),
            _ => element,
        };
        if let Some(expr) = columns::call(name, &args, ty) {
            return Ok(TypedExpr { expr, ty });
        }
        self.clock_calls += usize::from(function.reads_clock());
        self.volatile_calls += usize::from(function.traits().is_volatile);

        // These can make long text, for which batches must have fewer rows.
        if ["repeat", "lpad", "rpad"].contains(&name) {
            let guess = second_constant.map_or(1 << 20, |count| (count.max(0) as usize).saturating_mul(8));
            self.row_bytes = self.row_bytes.saturating_add(guess.min(1 << 30));
        }

        // The rule computes one row's value. `detail` tells this overload from others of its name, and the traits say
        // whether it takes nulls and is volatile.
        let rule = function.rule;
        let exprs = args.into_iter().map(|arg| arg.expr).collect();
        let detail = types.clone();
        let expr = udf::row_wise(name, detail, ty, function.traits(), exprs, move |args| {
            rule(&Call { args, types: &types, env: &env })
        });
        Ok(TypedExpr { expr, ty })
    }
}
