//! Whether one JSON Schema accepts all that another does. As in Confluent's registry, the answer is no where that cannot be
//! shown: an object without `additionalProperties` may have any value under any other key, so it cannot get a typed property.
//!
//! A `Subschema` is a schema at any level, with the document in which its `$ref`s start. A *sum* is an `anyOf` or a `oneOf`.
//! `Json::items` is empty for all but an array, and `Json::members` for all but an object.
//! Work is counted in *steps*, and the comparison gives up beyond `STEPS_MAX`, so that no schema can keep it busy for long.

use super::{JsonSchema, STEPS_MAX, Subschema, TYPE_NAMES};
use crate::json::Json;
use crate::{DEPTH_MAX, PROBLEMS_MAX};
use std::collections::{BTreeMap, BTreeSet};

static ANY: Json<'static> = Json::Bool(true);

// The cost in the steps of `STEPS_MAX`: of a pair of schemas, of one keyword or value, and of compiling a pattern.
const PAIR_STEPS: usize = 500;
const MEMBER_STEPS: usize = 100;
const REGEX_STEPS: usize = 400 * PAIR_STEPS;
const REGEX_BYTES_MAX: usize = 1 << 18;

/// A keyword that restricts the values of one type.
struct Constraint {
    type_name: &'static str,
    keyword: &'static str,
    kind: ConstraintKind,
}

enum ConstraintKind {
    UpperBound,
    LowerBound,
    /// The reader may have it only as the writer has it.
    Exact,
}

const CONSTRAINTS: [Constraint; 13] = [
    Constraint { type_name: "string", keyword: "maxLength", kind: ConstraintKind::UpperBound },
    Constraint { type_name: "string", keyword: "minLength", kind: ConstraintKind::LowerBound },
    Constraint { type_name: "number", keyword: "maximum", kind: ConstraintKind::UpperBound },
    Constraint { type_name: "number", keyword: "minimum", kind: ConstraintKind::LowerBound },
    Constraint { type_name: "number", keyword: "exclusiveMaximum", kind: ConstraintKind::UpperBound },
    Constraint { type_name: "number", keyword: "exclusiveMinimum", kind: ConstraintKind::LowerBound },
    Constraint { type_name: "array", keyword: "maxItems", kind: ConstraintKind::UpperBound },
    Constraint { type_name: "array", keyword: "minItems", kind: ConstraintKind::LowerBound },
    Constraint { type_name: "object", keyword: "maxProperties", kind: ConstraintKind::UpperBound },
    Constraint { type_name: "object", keyword: "minProperties", kind: ConstraintKind::LowerBound },
    Constraint { type_name: "string", keyword: "pattern", kind: ConstraintKind::Exact },
    Constraint { type_name: "array", keyword: "uniqueItems", kind: ConstraintKind::Exact },
    Constraint { type_name: "array", keyword: "contains", kind: ConstraintKind::Exact },
];

const SUM_KEYWORDS: [&str; 2] = ["anyOf", "oneOf"];
const DEPENDENCY_KEYWORDS: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
/// The other keywords that restrict values. Those in none of these lists are ignored.
const OTHER_KEYWORDS: [&str; 17] = [
    "type",
    "enum",
    "const",
    "anyOf",
    "oneOf",
    "allOf",
    "not",
    "properties",
    "required",
    "additionalProperties",
    "items",
    "patternProperties",
    "prefixItems",
    "multipleOf",
    "unevaluatedProperties",
    "$ref",
    "additionalItems",
];

/// Confluent's `compatibilityPolicy`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    Strict,
    /// Writers are trusted to send only the properties that they name, and readers to ignore others.
    Lenient,
}

/// Two schemas by their addresses, which are the same whichever reference leads to them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SchemaPair {
    reader: usize,
    writer: usize,
}

/// The pairs that were found to fit. That may rest on a pair that is still assumed to, so the newest can be taken back.
#[derive(Default)]
struct FittingPairs {
    in_order: Vec<SchemaPair>,
    set: BTreeSet<SchemaPair>,
}

impl FittingPairs {
    fn insert(&mut self, pair: SchemaPair) {
        if self.set.insert(pair) {
            self.in_order.push(pair);
        }
    }

    fn truncate(&mut self, len: usize) {
        for pair in self.in_order.drain(len..) {
            self.set.remove(&pair);
        }
    }
}

/// Its checks are joined with `&` instead of `&&` where all problems should be noted, not only the first.
struct Comparison<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    policy: Policy,
    /// The pairs that are being compared. They count as fitting, so that recursive schemas end.
    assumed: BTreeSet<SchemaPair>,
    fitting: FittingPairs,
    /// The properties on the way to the schemas that are compared.
    path: Vec<&'a str>,
    problems: Vec<String>,
    steps: usize,
}

/// Why `reader` may refuse values of `writer`; empty if it accepts all.
pub fn problems(reader: &JsonSchema, writer: &JsonSchema, policy: Policy) -> Vec<String> {
    let mut comparison = Comparison {
        reader,
        writer,
        policy,
        assumed: BTreeSet::new(),
        fitting: FittingPairs::default(),
        path: Vec::new(),
        problems: Vec::new(),
        steps: 0,
    };
    let fits = comparison.accepts(reader.root(), writer.root());

    if comparison.steps > STEPS_MAX {
        return vec!["the schemas are too large or too deep to be compared".into()];
    }
    if fits { Vec::new() } else { comparison.problems }
}

impl<'a> Subschema<'a> {
    fn address(self) -> usize {
        std::ptr::from_ref(self.json).addr()
    }

    fn allows_nothing(self) -> bool {
        *self.json == Json::Bool(false)
    }

    fn allows_anything(self) -> bool {
        let restricts = |key: &str| {
            OTHER_KEYWORDS.contains(&key)
                || DEPENDENCY_KEYWORDS.contains(&key)
                || CONSTRAINTS.iter().any(|constraint| constraint.keyword == key)
        };
        !self.allows_nothing() && !self.json.members().iter().any(|(key, _)| restricts(key))
    }

    fn listed_values(self) -> Option<&'a [Json<'static>]> {
        self.keyword("const").map(std::slice::from_ref).or_else(|| self.keyword("enum").map(Json::items))
    }

    /// The types of its values: those that it declares, or else those that its other keywords suggest.
    fn type_names(self) -> Vec<&'a str> {
        if let Some(declared) = self.keyword("type") {
            declared.text().into_iter().chain(declared.items().iter().filter_map(Json::text)).collect()
        } else if let Some(values) = self.listed_values() {
            BTreeSet::from_iter(values.iter().map(type_name_of)).into_iter().collect()
        } else if self.keyword("properties").is_some() {
            vec!["object"]
        } else {
            TYPE_NAMES.to_vec()
        }
    }

    /// The schemas under the first of these keywords that it has.
    fn branches(self, keywords: &[&str]) -> Option<Vec<Subschema<'a>>> {
        let branches = keywords.iter().find_map(|keyword| self.keyword(keyword))?;
        Some(branches.items().iter().map(|branch| self.child(branch)).collect())
    }

    /// The members of the object under a keyword such as `properties`.
    fn named_children(self, keyword: &str) -> BTreeMap<&'a str, Subschema<'a>> {
        self.keyword(keyword)
            .into_iter()
            .flat_map(Json::members)
            .map(|(name, child)| (&**name, self.child(child)))
            .collect()
    }

    /// The first single schema under one of these keywords; without one, anything is allowed.
    fn child_or_any(self, keywords: &[&str]) -> Subschema<'a> {
        let mut candidates = keywords.iter().filter_map(|keyword| self.keyword(keyword));
        self.child(candidates.find(|json| !matches!(json, Json::Array(_))).unwrap_or(&ANY))
    }

    fn additional_properties(self) -> Subschema<'a> {
        self.child_or_any(&["additionalProperties", "unevaluatedProperties"])
    }

    /// The schemas of an array's first items, which older drafts have under `items`.
    fn prefix_items(self) -> &'a [Json<'static>] {
        self.keyword("prefixItems").or_else(|| self.keyword("items")).map(Json::items).unwrap_or_default()
    }

    fn item(self, index: usize) -> Subschema<'a> {
        match self.prefix_items().get(index) {
            Some(item) => self.child(item),
            None => self.child_or_any(&["items", "additionalItems"]),
        }
    }

    /// What each property demands if it is there: an array of other properties, or a schema.
    fn dependencies(self) -> BTreeMap<&'a str, Subschema<'a>> {
        DEPENDENCY_KEYWORDS.iter().flat_map(|keyword| self.named_children(keyword)).collect()
    }
}

fn type_name_of(value: &Json<'_>) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) if value.number::<i128>().is_some() => "integer",
        Json::Number(_) => "number",
        Json::Text(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

fn string_set<'a>(array: Option<&'a Json<'static>>) -> BTreeSet<&'a str> {
    array.into_iter().flat_map(Json::items).filter_map(Json::text).collect()
}

/// A number above zero, exactly: digits that do not end in 0, times a power of ten.
struct ExactDecimal {
    digits: u128,
    exponent: i64,
}

impl ExactDecimal {
    fn parse(json: &Json<'_>) -> Option<ExactDecimal> {
        let Json::Number(text) = json else { return None };
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

        let digits = format!("{whole}{fraction}");
        let significant = digits.trim_end_matches('0');
        let shift = whole.len() as i64 - significant.len() as i64;
        Some(ExactDecimal {
            digits: significant.parse().ok()?,
            exponent: i64::from(exponent.parse::<i32>().ok()?) + shift,
        })
    }
}

/// In floating point, 0.1 would not divide 0.3. `None` unless both are above zero and short enough to tell.
fn divides(divisor: &Json<'_>, dividend: &Json<'_>) -> Option<bool> {
    let divisor = ExactDecimal::parse(divisor)?;
    let dividend = ExactDecimal::parse(dividend)?;
    let tens = dividend.exponent - divisor.exponent;

    // More tens than the divisor has bits add no factor that it could need.
    let mut remainder = dividend.digits.checked_rem(divisor.digits)?;
    for _ in 0..tens.min(u128::BITS.into()) {
        remainder = remainder.checked_mul(10)? % divisor.digits;
    }
    Some(tens >= 0 && remainder == 0)
}

impl<'a> Comparison<'a> {
    /// Notes a problem, and returns false.
    fn reject(&mut self, code: &str, why: &str) -> bool {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("{code} at /{}: {why}", self.path.join("/")));
        }
        false
    }

    /// The verdict of `check`, without its problems.
    fn quietly(&mut self, check: impl FnOnce(&mut Self) -> bool) -> bool {
        let problem_count = self.problems.len();
        let fits = check(self);
        self.problems.truncate(problem_count);
        fits
    }

    /// The verdict of `check`, whose problems have `name` in their path.
    fn under(&mut self, name: &'a str, check: impl FnOnce(&mut Self) -> bool) -> bool {
        self.path.push(name);
        let fits = check(self);
        self.path.pop();
        fits
    }

    fn accepts(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        self.accepts_as(reader, writer, None)
    }

    /// With `only_type`, just the writer's values of that type count.
    fn accepts_as(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        only_type: Option<&'a str>,
    ) -> bool {
        // Too much depth uses up all steps, which ends the whole comparison.
        self.steps += if self.assumed.len() > DEPTH_MAX { STEPS_MAX + 1 } else { PAIR_STEPS };
        // This follows `$ref`s to their end, and gives `None` if they break off or run in a circle.
        let reader = self.reader.resolve(reader, &mut self.steps);
        let writer = self.writer.resolve(writer, &mut self.steps);

        match (reader, writer) {
            (Some(reader), Some(writer)) if self.steps <= STEPS_MAX => {
                self.accepts_resolved(reader, writer, only_type)
            }
            _ => self.reject("TYPE_CHANGED", "a reference leads nowhere"),
        }
    }

    /// Compares two schemas that are no references, unless their fit is plain, known or assumed.
    fn accepts_resolved(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        only_type: Option<&'a str>,
    ) -> bool {
        let pair = SchemaPair { reader: reader.address(), writer: writer.address() };
        if reader.allows_anything()
            || writer.allows_nothing()
            || self.fitting.set.contains(&pair)
            || self.assumed.contains(&pair)
        {
            return true;
        }

        self.steps += MEMBER_STEPS * (reader.json.members().len() + writer.json.members().len());
        let fitting_before = self.fitting.in_order.len();
        self.assumed.insert(pair);
        let fits = self.check_keywords(reader, writer, only_type);
        self.assumed.remove(&pair);

        if !fits {
            // What was found meanwhile may rest on the assumption that this pair fits.
            self.fitting.truncate(fitting_before);
        } else if only_type.is_none() {
            self.fitting.insert(pair);
        }
        fits
    }

    /// Checks the reader's keywords that hold for values of any type, and then those of each type that the writer has.
    fn check_keywords(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        only_type: Option<&'a str>,
    ) -> bool {
        if reader.allows_nothing() {
            return self.reject("TYPE_NARROWED", "the reader allows no value here");
        }
        let written_types = only_type.map_or_else(|| writer.type_names(), |only| vec![only]);

        let reader_parts = reader.branches(&["allOf"]).unwrap_or_default();
        let mut fits = reader_parts.into_iter().all(|part| self.accepts_as(part, writer, only_type));

        // The writer's branches, and what is beside them, each restrict its values, so either may show the fit.
        if fits && self.holds_by_branches(writer, |this, branch| this.accepts(reader, branch)) {
            return true;
        }

        fits &= self.check_sum(reader, writer, &written_types);
        fits &= self.check_not(reader, writer);
        fits &= self.check_listed_values(reader, writer);
        for type_name in written_types {
            fits &= self.check_type(reader, writer, type_name);
        }
        fits
    }

    /// Whether `check` holds for all of the writer's alternatives, or for one part of its `allOf`. Either covers all its values.
    fn holds_by_branches(
        &mut self,
        writer: Subschema<'a>,
        check: impl Fn(&mut Self, Subschema<'a>) -> bool,
    ) -> bool {
        let mut holds = |branch| self.quietly(|this| check(this, branch));
        writer.branches(&SUM_KEYWORDS).is_some_and(|branches| branches.into_iter().all(&mut holds))
            || writer.branches(&["allOf"]).is_some_and(|parts| parts.into_iter().any(&mut holds))
    }

    /// The writer's values are split by its branches, or else by their types. Each share needs one branch of the reader.
    fn check_sum(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, written_types: &[&'a str]) -> bool {
        let Some(branches) = reader.branches(&SUM_KEYWORDS) else { return true };
        let has_branch_for = |this: &mut Self, share: Subschema<'a>, only_type| {
            branches.iter().any(|branch| this.quietly(|this| this.accepts_as(*branch, share, only_type)))
        };

        self.holds_by_branches(writer, |this, share| has_branch_for(this, share, None))
            || written_types.iter().all(|type_name| has_branch_for(self, writer, Some(type_name)))
            || self
                .reject("SUM_TYPE_NARROWED", "no branch of the reader's accepts all of the writer's values")
    }

    /// The reader may have a `not` only as the writer has it, apart from the order of keys.
    fn check_not(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let Some(excluded) = reader.keyword("not") else { return true };
        // `true` sorts the keys of every object in the copy.
        let sorted = |json: &Json<'_>| json.copy(true);

        writer.keyword("not").map(sorted) == Some(sorted(excluded))
            || self.reject("NOT_TYPE_EXTENDED", "the reader excludes other values")
    }

    fn check_listed_values(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let Some(allowed) = reader.listed_values() else { return true };
        self.steps += MEMBER_STEPS * allowed.len();
        let allowed = BTreeSet::from_iter(allowed);

        writer.listed_values().is_some_and(|written| written.iter().all(|value| allowed.contains(value)))
            || self.reject("ENUM_ARRAY_NARROWED", "the reader lacks some of the writer's values")
    }

    /// Whether the reader accepts the writer's values of one type.
    fn check_type(&mut self, reader: Subschema<'a>, writer: Subschema<'a>, type_name: &str) -> bool {
        let general_type = if type_name == "integer" { "number" } else { type_name };
        let accepted = reader.type_names();
        if !accepted.contains(&type_name) && !accepted.contains(&general_type) {
            return self.reject("TYPE_CHANGED", &format!("the reader accepts no {type_name}"));
        }

        let mut fits = true;
        for constraint in CONSTRAINTS.iter().filter(|constraint| constraint.type_name == general_type) {
            fits &= self.check_constraint(reader, writer, constraint);
        }

        fits & match general_type {
            "number" => self.check_multiple_of(reader, writer),
            "array" => self.check_items(reader, writer),
            "object" => {
                self.check_properties(reader, writer)
                    & self.check_other_properties(reader, writer)
                    & self.check_required(reader, writer)
                    & self.check_dependencies(reader, writer)
            }
            _ => true,
        }
    }

    fn check_constraint(
        &mut self,
        reader: Subschema<'a>,
        writer: Subschema<'a>,
        constraint: &Constraint,
    ) -> bool {
        let keyword = constraint.keyword;
        let Some(demanded) = reader.keyword(keyword) else { return true };
        let promised = writer.keyword(keyword);

        if matches!(constraint.kind, ConstraintKind::Exact) {
            // `"uniqueItems": false` demands nothing.
            if *demanded == Json::Bool(false) || promised == Some(demanded) {
                return true;
            }
            let why = format!("the writer does not have the reader's {keyword}");
            return self.reject("CONSTRAINT_CHANGED", &why);
        }

        let Some(reader_bound) = demanded.number::<f64>() else { return true };
        let is_upper = matches!(constraint.kind, ConstraintKind::UpperBound);
        let is_within = |bound: f64| if is_upper { bound <= reader_bound } else { bound >= reader_bound };
        promised.and_then(Json::number).is_some_and(is_within)
            || self.reject("BOUND_NARROWED", &format!("the reader's {keyword} is stricter"))
    }

    fn check_multiple_of(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let Some(divisor) = reader.keyword("multipleOf") else { return true };

        writer
            .keyword("multipleOf")
            .is_some_and(|written| written == divisor || divides(divisor, written) == Some(true))
            || self.reject("MULTIPLE_OF_CHANGED", "the reader's is stricter")
    }

    fn check_items(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        // The index after the longer prefix stands for all further items.
        let prefix_len = reader.prefix_items().len().max(writer.prefix_items().len());
        (0..=prefix_len)
            .all(|index| self.under("items", |this| this.accepts(reader.item(index), writer.item(index))))
    }

    /// The schema of a key that is not among the `properties`.
    fn undeclared_property(&mut self, object: Subschema<'a>, key: &str) -> Subschema<'a> {
        for (pattern, property) in object.named_children("patternProperties") {
            self.steps += REGEX_STEPS;
            if self.steps <= STEPS_MAX
                && let Ok(regex) = regex::RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build()
                && regex.is_match(key)
            {
                return property;
            }
        }
        object.additional_properties()
    }

    /// Checks each property that either side names.
    fn check_properties(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let reader_properties = reader.named_children("properties");
        let writer_properties = writer.named_children("properties");
        let keys = BTreeSet::from_iter(reader_properties.keys().chain(writer_properties.keys()).copied());

        let mut fits = true;
        for key in keys {
            let read =
                reader_properties.get(key).copied().unwrap_or_else(|| self.undeclared_property(reader, key));
            let written =
                writer_properties.get(key).copied().unwrap_or_else(|| self.undeclared_property(writer, key));

            let is_added_to_open = !writer_properties.contains_key(key) && written.allows_anything();
            let is_removed_from_closed = !reader_properties.contains_key(key) && read.allows_nothing();
            if self.policy == Policy::Lenient && (is_added_to_open || is_removed_from_closed) {
                continue;
            }

            self.path.push(key);
            fits &= if is_added_to_open && !read.allows_anything() {
                self.reject(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    "the writer may have any value here, because it lacks \"additionalProperties\": false",
                )
            } else if is_removed_from_closed && !written.allows_nothing() {
                self.reject("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader forbids this property")
            } else {
                self.accepts(read, written)
            };
            self.path.pop();
        }
        fits
    }

    /// Checks the properties that neither side names: those of a pattern that both have, and the additional ones.
    fn check_other_properties(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let mut fits = true;
        let writer_patterns = writer.named_children("patternProperties");
        for (pattern, read) in reader.named_children("patternProperties") {
            if let Some(written) = writer_patterns.get(pattern) {
                fits &= self.under(pattern, |this| this.accepts(read, *written));
            }
        }

        let read = reader.additional_properties();
        let written = writer.additional_properties();
        if self.policy == Policy::Lenient && (written.allows_anything() || read.allows_nothing()) {
            return fits;
        }
        fits & self.under("additionalProperties", |this| this.accepts(read, written))
    }

    fn check_required(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let properties = reader.named_children("properties");
        let demanded = string_set(reader.keyword("required"));
        let promised = string_set(writer.keyword("required"));

        let mut fits = true;
        for key in demanded.difference(&promised) {
            let has_default =
                properties.get(key).is_some_and(|property| property.keyword("default").is_some());
            if !has_default {
                fits &= self.under(key, |this| {
                    this.reject("REQUIRED_ATTRIBUTE_ADDED", "the writer may lack it, and it has no default")
                });
            }
        }
        fits
    }

    fn check_dependencies(&mut self, reader: Subschema<'a>, writer: Subschema<'a>) -> bool {
        let writer_dependencies = writer.dependencies();

        let mut fits = true;
        for (key, demanded) in reader.dependencies() {
            let promised = writer_dependencies.get(key).copied();
            let promised_keys = || string_set(promised.map(|promised| promised.json));
            fits &= match (demanded.json, promised) {
                (Json::Array(_), _) if string_set(Some(demanded.json)).is_subset(&promised_keys()) => true,
                (Json::Object(_) | Json::Bool(_), Some(promised)) => self.accepts(demanded, promised),
                _ => self.under(key, |this| {
                    this.reject("DEPENDENCY_ADDED", "the writer does not have this dependency")
                }),
            };
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use crate::{Format, Schema, Source};

    /// The code of the first problem, or nothing.
    fn verdict(reader: &str, writer: &str) -> String {
        let parse = |text: &str| Schema::parse(&Source::new(Format::Json, text.replace('\'', "\""))).unwrap();
        assert_eq!(parse(reader).problems_reading(&parse(reader)), [""; 0], "{reader} reads itself");
        parse(reader).problems_reading(&parse(writer)).concat().split(' ').next().unwrap().to_string()
    }

    #[test]
    fn a_reader_must_accept_all_that_the_writer_does() {
        let object = |more: &str, closed: bool| {
            format!(
                "{{'type':'object','additionalProperties':{},'properties':{{'a':{{'type':'string'}}{more}}}}}",
                !closed
            )
        };
        let b = ",'b':{'type':'integer'}";
        assert_eq!(verdict(&object(b, false), &object("", false)), "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL");
        assert_eq!(verdict(&object(b, true), &object("", true)), "");
        assert_eq!(verdict(&object("", false), &object(b, false)), "");
        assert_eq!(
            verdict(&object("", true), &object(b, true)),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"
        );
        let tree = "{'properties':{'v':{'type':'T'},'next':{'$ref':'#'}}}";
        for (reader, writer, code) in [
            ("{'type':'number'}", "{'type':'integer','maximum':3}", ""),
            ("{'type':'integer'}", "{'type':'number'}", "TYPE_CHANGED"),
            ("{'type':'string','maxLength':2}", "{'type':'string','maxLength':3}", "BOUND_NARROWED"),
            ("{'oneOf':[{'type':'null'},{'type':'string'}]}", "{'type':['string','null']}", ""),
            ("{'type':['string','null']}", "{'anyOf':[{'type':'null'},{'enum':['a']}]}", ""),
            (
                "{'oneOf':[{'type':'null'}]}",
                "{'oneOf':[{'type':'null'},{'type':'string'}]}",
                "SUM_TYPE_NARROWED",
            ),
            ("{'multipleOf':0.1}", "{'multipleOf':0.3}", ""),
            ("{'multipleOf':25e-2}", "{'multipleOf':10}", ""),
            ("{'multipleOf':0.2}", "{'multipleOf':0.3}", "MULTIPLE_OF_CHANGED"),
            ("{'multipleOf':10}", "{'multipleOf':1.0}", "MULTIPLE_OF_CHANGED"),
            ("{'enum':[1]}", "{'enum':[1,2]}", "ENUM_ARRAY_NARROWED"),
            ("{'type':'object','required':['a']}", "{'type':'object'}", "REQUIRED_ATTRIBUTE_ADDED"),
            ("{'allOf':[{'type':'string'},{'minLength':1}]}", "{'type':'string','minLength':2}", ""),
            ("{'type':'array','items':{'type':'string'}}", "{'type':'array'}", "TYPE_CHANGED"),
            (&tree.replace('T', "number"), &tree.replace('T', "integer"), ""),
            (&tree.replace('T', "integer"), &tree.replace('T', "number"), "TYPE_CHANGED"),
        ] {
            assert_eq!(verdict(reader, writer), code, "{reader} of {writer}");
        }
    }
}
