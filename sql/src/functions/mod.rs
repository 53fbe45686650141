//! PostgreSQL's functions and operators, each as its signature and a rule for one row.
//!
//! Invariant: a query can call only what these tables list, and nothing in them reaches a file or the network.
//!
//! `udf` makes DataFusion call them, and `kernels` and `columns` have faster forms of those that large tables meet most.

mod arrays;
pub mod columns;
pub mod growing;
mod json;
mod json_edits;
pub mod kernels;
mod math;
pub mod moments;
pub mod ordered;
mod posix;
pub mod ranges;
mod regexps;
pub mod sliding;
mod strings;
mod system;
mod time;
pub mod udf;

use crate::error::{Error, Result};
use crate::session::registry::Sessions;
use crate::session::settings::Settings;
use crate::system::Catalog;
use crate::values::interval::Interval;
use crate::values::text::Clock;
use crate::values::time::Zone;
use crate::values::{Ty, Value};
use bigdecimal::{BigDecimal, Zero};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tokio_util::sync::CancellationToken;

/// What functions know of the statement that calls them.
#[derive(Clone)]
pub struct StatementEnv {
    pub clock: Clock,
    pub user: Arc<str>,
    pub is_super_user: bool,
    pub pid: i32,
    pub settings: Arc<Mutex<Settings>>,
    pub sessions: Arc<Sessions>,
    /// Loaded if a function has `Function::needs_catalog`.
    pub catalog: Option<Arc<Catalog>>,
    /// Fires when nobody wants the statement's rows any more.
    pub cancel: CancellationToken,
}

/// The arguments of one row. They have the types of the signature, so the defaults of the methods are for optional ones.
pub struct Call<'a> {
    pub args: &'a [Value<'a>],
    pub types: &'a [Ty],
    pub env: &'a StatementEnv,
}

impl<'a> Call<'a> {
    fn value(&self, index: usize) -> &'a Value<'a> {
        self.args.get(index).unwrap_or(&Value::Null)
    }

    fn ty(&self, index: usize) -> Ty {
        self.types.get(index).copied().unwrap_or(Ty::Unknown)
    }

    fn int(&self, index: usize) -> i64 {
        self.value(index).int().unwrap_or(0)
    }

    fn float(&self, index: usize) -> f64 {
        self.value(index).float().unwrap_or(0.0)
    }

    fn text(&self, index: usize) -> &'a str {
        self.value(index).text().unwrap_or_default()
    }

    fn bytes(&self, index: usize) -> &'a [u8] {
        self.value(index).bytes().unwrap_or_default()
    }

    fn elements(&self, index: usize) -> &'a [Value<'a>] {
        self.value(index).elements()
    }

    /// Whether an element of the first argument, which is an array, equals a value. Two nulls are equal here.
    fn is_same(&self, element: &Value<'_>, other: &Value<'_>) -> bool {
        crate::values::order::compare(element, other, self.ty(0).element().unwrap_or(Ty::Text)).is_eq()
    }

    fn numeric(&self, index: usize) -> Cow<'a, BigDecimal> {
        if let Value::Numeric(value) = self.value(index) {
            Cow::Borrowed(value)
        } else {
            Cow::Owned(BigDecimal::zero())
        }
    }

    fn interval(&self, index: usize) -> Interval {
        if let Value::Interval(value) = self.value(index) { *value } else { Interval::default() }
    }

    /// The zone on whose clock an argument is read.
    fn zone(&self, index: usize) -> Zone {
        if self.ty(index) == Ty::Timestamptz { self.env.clock.zone } else { Zone::UTC }
    }

    /// An argument of any type as it is printed.
    fn printed(&self, index: usize) -> String {
        crate::values::text::of(self.value(index), self.ty(index), self.env.clock.zone)
    }

    fn catalog(&self) -> Result<&'a Catalog> {
        self.env.catalog.as_deref().ok_or_else(|| Error::internal("the catalog is not loaded"))
    }
}

type Rule = fn(&Call<'_>) -> Result<Value<'static>>;

/// A signature, as in `left(text, int8) text`, and its rule.
///
/// - `a|b(..)` gives several names, `int8|float8` in the first argument gives several signatures, and `text?` may be left out.
/// - `any...` is any number of arguments.
/// - After the result: `lax` if null arguments reach the rule, `volatile`, `catalog`, `clock`, and `set` if each element is a row.
type FunctionTable = &'static [(&'static str, Rule)];

fn ok(value: impl Into<Value<'static>>) -> Result<Value<'static>> {
    Ok(value.into())
}

/// An argument or a result in a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureType {
    Is(Ty),
    Any,
    /// `jsonb`, JSON in text or bytes, or an array.
    AnyJson,
    /// These two agree with each other in one call.
    AnyArray,
    AnyElement,
    /// A result with the type of the first argument.
    Same,
    /// A decimal with as many digits after the point as the second argument says.
    Rounded,
}

#[derive(Clone)]
pub struct Function {
    pub signature: &'static str,
    pub args: Vec<SignatureType>,
    pub required: usize,
    pub is_variadic: bool,
    pub result: SignatureType,
    pub rule: Rule,
}

impl Function {
    fn has(&self, word: &str) -> bool {
        self.signature.rsplit(' ').any(|flag| flag == word)
    }

    pub fn traits(&self) -> udf::CallTraits {
        udf::CallTraits { takes_nulls: self.has("lax"), is_volatile: self.has("volatile") }
    }

    pub fn needs_catalog(&self) -> bool {
        self.has("catalog")
    }

    pub fn reads_clock(&self) -> bool {
        self.has("clock")
    }

    pub fn returns_set(&self) -> bool {
        self.has("set")
    }
}

/// The type that one word of a signature names.
fn slot(word: &str) -> Option<SignatureType> {
    Some(match word.trim_end_matches(['?', '.']) {
        "any" => SignatureType::Any,
        "anyjson" => SignatureType::AnyJson,
        "anyarray" => SignatureType::AnyArray,
        "anyelement" => SignatureType::AnyElement,
        "same" => SignatureType::Same,
        "rounded" => SignatureType::Rounded,
        name => SignatureType::Is(Ty::named(name)?),
    })
}

/// The functions that one row of a table stands for: one for each name and each type of its first argument.
fn parse(signature: &'static str, rule: Rule) -> Option<Vec<(&'static str, Function)>> {
    let (names, rest) = signature.split_once('(')?;
    let (args, after) = rest.split_once(") ")?;
    let mut words = Vec::from_iter(args.split(", ").filter(|word| !word.is_empty()));
    let mut functions = Vec::new();
    let required = words.iter().filter(|word| !word.ends_with(['?', '.'])).count();
    let result = slot(after.split(' ').next()?)?;
    let is_variadic = args.ends_with('.');

    for first in words.first().copied().unwrap_or_default().split('|') {
        if let Some(word) = words.first_mut() {
            *word = first;
        }
        let args = words.iter().map(|word| slot(word)).collect::<Option<_>>()?;
        let function = Function { signature, args, required, is_variadic, result, rule };

        // An operator's name may have a bar in it.
        let names =
            if names.starts_with(char::is_alphabetic) { names.split('|').collect() } else { vec![names] };
        functions.extend(names.into_iter().map(|name| (name, function.clone())));
    }
    Some(functions)
}

const TABLES: [FunctionTable; 8] =
    [strings::ALL, regexps::ALL, math::ALL, time::ALL, json::ALL, arrays::ALL, json_edits::ALL, system::ALL];

/// By name, in the order of preference.
pub static FUNCTIONS: LazyLock<BTreeMap<&'static str, Vec<Function>>> = LazyLock::new(|| {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for (name, function) in
        TABLES.into_iter().flatten().filter_map(|(signature, rule)| parse(signature, *rule)).flatten()
    {
        by_name.entry(name).or_default().push(function);
    }
    by_name
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_signature_can_be_read() {
        for (signature, rule) in TABLES.into_iter().flatten() {
            assert!(parse(signature, *rule).is_some(), "{signature}");
        }
    }
}
