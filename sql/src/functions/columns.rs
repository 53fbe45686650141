//! Functions of text and JSON on whole columns, for calls whose other arguments are constants.
//!
//! Invariant: each gives what its rule for single rows would give. DataFusion's own are taken for the arguments with which
//! they do.

use super::kernels::{binary, unary};
use super::posix::Pattern;
use super::strings::recased;
use super::udf::{Arg, Udf, check_result_size};
use crate::error::{Error, Result, fail};
use crate::plan::TypedExpr;
use crate::values::{Ty, Value, json};
use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray, StringViewBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{Field, Float64Type, Int32Type, Int64Type};
use datafusion::functions::{string, unicode};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use std::str::FromStr;
use std::sync::Arc;

/// Positions up to this overflow nothing in DataFusion.
const POSITION_MAX: i64 = 1 << 30;

/// `None` if the call has no faster form than its rule. The arguments have the types of the function's signature.
pub fn call(name: &str, args: &[TypedExpr], result: Ty) -> Option<Expr> {
    if let ("||", [left, right], Ty::Text) = (name, args, result) {
        return (left.expr.any_column_refs() || right.expr.any_column_refs())
            .then(|| concatenation([left.expr.clone(), right.expr.clone()]));
    }

    let (first, others) = args.split_first().filter(|(first, _)| first.expr.as_literal().is_none())?;
    let constants = others
        .iter()
        .map(|arg| arg.constant().filter(|value| !value.is_null()))
        .collect::<Option<Vec<_>>>()?;
    if ["->", "->>", "#>", "#>>"].contains(&name) && first.ty.element().is_none() {
        return Some(JsonPath::of(first, constants.first()?).call(result));
    }
    if !first.ty.is_text() {
        return None;
    }

    let text = first.expr.clone();
    let function = match (name, constants.as_slice()) {
        ("lower", []) => {
            return Some(in_case(name, text, str::make_ascii_lowercase, |letter| {
                recased(letter, letter.to_lowercase())
            }));
        }
        ("upper", []) => {
            return Some(in_case(name, text, str::make_ascii_uppercase, |letter| {
                recased(letter, letter.to_uppercase())
            }));
        }
        ("~", [Value::Text(pattern)]) => return Some(matching(text, pattern.to_string(), "")),
        ("~*", [Value::Text(pattern)]) => return Some(matching(text, pattern.to_string(), "i")),
        ("length" | "char_length" | "character_length", []) => unicode::character_length(),
        ("strpos", [_]) => unicode::strpos(),
        ("starts_with" | "^@", [_]) => string::starts_with(),
        ("btrim" | "trim", _) => string::btrim(),
        ("ltrim", _) => string::ltrim(),
        ("rtrim", _) => string::rtrim(),
        ("left", [Value::Int(0..POSITION_MAX)]) => unicode::left(),
        ("right", [Value::Int(0..POSITION_MAX)]) => unicode::right(),
        (
            "substring" | "substr",
            [Value::Int(1..POSITION_MAX)] | [Value::Int(1..POSITION_MAX), Value::Int(0..POSITION_MAX)],
        ) => unicode::substr(),
        ("split_part", [Value::Text(separator), Value::Int(1..POSITION_MAX)]) if !separator.is_empty() => {
            string::split_part()
        }
        // Nothing would bound a result that grows much.
        ("replace", [Value::Text(from), Value::Text(to)]) if !from.is_empty() && to.len() <= from.len() => {
            string::replace()
        }
        _ => return None,
    };
    borrowed(function, args, result)
}

/// One of DataFusion's functions, with a result of our type, and out of the reach of its rewrites.
fn borrowed(function: Arc<ScalarUDF>, args: &[TypedExpr], result: Ty) -> Option<Expr> {
    let arg_fields = Vec::from_iter(args.iter().map(|arg| Arc::new(Field::new("", arg.ty.arrow(), true))));
    let scalars = Vec::from_iter(args.iter().map(|arg| arg.expr.as_literal()));
    let return_field = function
        .return_field_from_args(ReturnFieldArgs { arg_fields: &arg_fields, scalar_arguments: &scalars })
        .ok()?;
    let constants = Vec::from_iter(scalars.into_iter().flatten().cloned().map(ColumnarValue::Scalar));
    let config_options = Arc::<datafusion::config::ConfigOptions>::default();

    let name = function.name().to_string();
    Some(unary(&name, constants.clone(), result.arrow(), args.first()?.expr.clone(), move |texts| {
        let computed = function.invoke_with_args(ScalarFunctionArgs {
            args: [ColumnarValue::Array(texts.clone())]
                .into_iter()
                .chain(constants.iter().cloned())
                .collect(),
            arg_fields: arg_fields.clone(),
            number_rows: texts.len(),
            return_field: return_field.clone(),
            config_options: config_options.clone(),
        })?;
        Ok(cast(&computed.into_array(texts.len())?, &result.arrow())?)
    }))
}

/// DataFusion's `upper` and `lower` turn some letters into several, which PostgreSQL's do not.
fn in_case(name: &str, text: Expr, of_ascii: fn(&mut str), of_letter: fn(char) -> char) -> Expr {
    unary(name, (), Ty::Text.arrow(), text, move |texts| {
        let mut out = StringViewBuilder::with_capacity(texts.len());
        let mut changed = String::new();

        for text in texts.as_string_view() {
            changed.clear();
            match text {
                Some(text) if text.is_ascii() => {
                    changed.push_str(text);
                    of_ascii(&mut changed);
                }
                other => changed.extend(other.unwrap_or_default().chars().map(of_letter)),
            }
            out.append_option(text.map(|_| &changed));
        }
        Ok(Arc::new(out.finish()))
    })
}

fn matching(text: Expr, pattern: String, flags: &'static str) -> Expr {
    unary("~", [&pattern.clone(), flags], Ty::Bool.arrow(), text, move |texts| {
        Pattern::with(&pattern, flags, |pattern| {
            Ok(Arc::new(BooleanArray::from_unary(texts.as_string_view(), |text| pattern.is_match(text)))
                as ArrayRef)
        })
    })
}

fn concatenation(sides: [Expr; 2]) -> Expr {
    binary("||", Ty::Text, sides, |left, right, rows| {
        let texts = [left, right].map(|side| (side, side.array.as_string_view()));
        let input_bytes = left.array.get_buffer_memory_size() + right.array.get_buffer_memory_size();
        let mut out = StringViewBuilder::with_capacity(rows);
        let mut joined = String::new();
        let mut bytes = 0;

        for row in 0..rows {
            if texts.iter().any(|(side, texts)| texts.is_null(side.index(row))) {
                out.append_null();
                continue;
            }

            let parts = texts.map(|(side, texts)| texts.value(side.index(row)));
            let length: usize = parts.iter().map(|part| part.len()).sum();
            bytes += length;
            check_result_size(length.max(bytes.saturating_sub(input_bytes)))?;

            joined.clear();
            joined.extend(parts);
            out.append_value(&joined);
        }
        Ok(Arc::new(out.finish()))
    })
}

/// The cast of a column of text, for the types that have a faster form.
pub(super) fn parsed(text: &Expr, to: Ty) -> Option<Expr> {
    let parse = match to {
        Ty::Int4 => numbers::<Int32Type>,
        Ty::Int8 => numbers::<Int64Type>,
        Ty::Float8 => numbers::<Float64Type>,
        Ty::Jsonb => {
            return Some(JsonPath { document: text.clone(), must_be_json: true, steps: Vec::new() }.call(to));
        }
        _ => return None,
    };
    Some(unary("cast", to, to.arrow(), text.clone(), move |texts| parse(texts, to)))
}

fn numbers<T: ArrowPrimitiveType<Native: FromStr>>(texts: &ArrayRef, ty: Ty) -> Result<ArrayRef> {
    let parse = |text: &str| match text.trim().parse::<T::Native>() {
        Ok(number) => Ok(number),
        Err(_) if text.trim().parse::<i128>().is_ok() => fail!(OUT_OF_RANGE, "{ty} out of range"),
        Err(_) => fail!(BAD_TEXT, "invalid input syntax for type {ty}: \"{text}\""),
    };
    let parsed = texts.as_string_view().iter().map(|text| text.map(parse).transpose());
    Ok(Arc::new(parsed.collect::<Result<PrimitiveArray<T>>>()?))
}

#[derive(Clone, Debug)]
pub struct JsonStep {
    key: Value<'static>,
    /// As in a path, a text such as '0' may be an index into an array.
    takes_digits: bool,
}

/// A chain such as `doc::jsonb->'a'->>'b'` as one call, which brings only the last part into the form of `jsonb`.
struct JsonPath {
    document: Expr,
    /// It begins with a cast, which fails for what is not JSON.
    must_be_json: bool,
    steps: Vec<JsonStep>,
}

impl JsonPath {
    /// `key` is a key, an index or an array of them.
    fn of(document: &TypedExpr, key: &Value<'static>) -> JsonPath {
        let mut path = JsonPath::inside(&document.expr).unwrap_or(JsonPath {
            document: document.expr.clone(),
            must_be_json: false,
            steps: Vec::new(),
        });
        match key {
            Value::Array(keys) => {
                path.steps.extend(keys.iter().map(|key| JsonStep { key: key.clone(), takes_digits: true }))
            }
            key => path.steps.push(JsonStep { key: key.clone(), takes_digits: false }),
        }
        path
    }

    /// The chain that has made this `jsonb`.
    fn inside(expr: &Expr) -> Option<JsonPath> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let steps = Udf::of(expr)?.json_steps.clone()?;
        Some(JsonPath { document: call.args.first()?.clone(), must_be_json: call.name() == "cast", steps })
    }

    /// `result` is `jsonb` or text.
    fn call(self, result: Ty) -> Expr {
        let JsonPath { document, must_be_json, steps } = self;
        let known_steps = steps.clone();

        let run = move |args: &[Arg], _| {
            let documents = &args.first().ok_or_else(|| Error::internal("no argument"))?.array;
            let mut out = StringViewBuilder::with_capacity(documents.len());

            for document in texts_in(documents) {
                let whole =
                    document.map(str::trim_ascii).filter(|whole| !steps.is_empty() || json::is_valid(whole));
                let part =
                    steps.iter().fold(whole, |json, step| json::member(json?, &step.key, step.takes_digits));
                let shown = part.and_then(|part| {
                    if result == Ty::Jsonb {
                        json::canonical(part).map(Into::into)
                    } else {
                        json::unquoted_in_place(part)
                    }
                });

                // Nothing is shown of a missing member, but also of what is no JSON or too deep.
                if let Some(text) = document.filter(|_| must_be_json && shown.is_none())
                    && (part.is_some_and(|part| part != "null") || !json::is_valid(text))
                {
                    fail!(BAD_TEXT, "invalid input syntax for type jsonb: \"{text}\"");
                }
                out.append_option(shown);
            }
            Ok(Arc::new(out.finish()) as ArrayRef)
        };

        let mut function = Udf::new(
            if must_be_json { "cast" } else { "json_path" },
            (&known_steps, result),
            result.arrow(),
            run,
        );
        function.json_steps = (result == Ty::Jsonb).then_some(known_steps);
        function.call(vec![document])
    }
}

/// The values of a column of text or bytes. Bytes that are no text have no members, just as null.
fn texts_in(column: &ArrayRef) -> Box<dyn Iterator<Item = Option<&str>> + '_> {
    match column.as_string_view_opt() {
        Some(texts) => Box::new(texts.iter()),
        None => Box::new(column.as_binary_view().iter().map(|bytes| str::from_utf8(bytes?).ok())),
    }
}
