//! Whether one JSON Schema accepts all that another does. As in Confluent's registry, the answer is no where that cannot be
//! shown: an object without `additionalProperties` may have any value under any other key, so it cannot get a typed property.

use super::{At, JsonSchema, STEPS_MAX, TYPE_NAMES};
use crate::json::Json;
use crate::{DEPTH_MAX, PROBLEMS_MAX};
use std::collections::{BTreeMap, BTreeSet};

static ANY: Json<'static> = Json::Bool(true);
/// The cost of comparing two schemas, in the steps of `STEPS_MAX`.
const PAIR_STEPS: usize = 500;
const REGEX_BYTES_MAX: usize = 1 << 18;
/// Bounds: the type that each is for, its keyword, and whether it is an upper one.
const BOUNDS: [(&str, &str, bool); 10] = [
    ("string", "maxLength", true),
    ("string", "minLength", false),
    ("number", "maximum", true),
    ("number", "minimum", false),
    ("number", "exclusiveMaximum", true),
    ("number", "exclusiveMinimum", false),
    ("array", "maxItems", true),
    ("array", "minItems", false),
    ("object", "maxProperties", true),
    ("object", "minProperties", false),
];
/// Keywords that the reader may have only as the writer has them.
const EQUAL: [(&str, &str); 3] = [("string", "pattern"), ("array", "uniqueItems"), ("array", "contains")];
const DEPENDENCIES: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
const OTHERS: [&str; 17] = [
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

struct Comparison<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    /// The addresses of the pairs that are being compared. They count as fitting.
    open: BTreeSet<(usize, usize)>,
    /// Pairs that fit, in the order in which that was found. It may rest on an open pair, so they are forgotten if one fails.
    fitting: (Vec<(usize, usize)>, BTreeSet<(usize, usize)>),
    path: Vec<&'a str>,
    problems: Vec<String>,
    steps: usize,
    /// Writers are trusted to send only the properties that they name, and readers to ignore others.
    is_lenient: bool,
}

pub fn problems(reader: &JsonSchema, writer: &JsonSchema, is_lenient: bool) -> Vec<String> {
    let (open, fitting, path, problems, steps) = Default::default();
    let mut c = Comparison { reader, writer, open, fitting, path, problems, steps, is_lenient };
    match c.fits(reader.root(), writer.root()) {
        _ if c.steps > STEPS_MAX => vec!["the schemas are too large or too deep to be compared".into()],
        true => Vec::new(),
        false => c.problems,
    }
}

fn accepts_all(json: &Json<'_>) -> bool {
    let is_keyword = |key: &str| {
        OTHERS.contains(&key)
            || DEPENDENCIES.contains(&key)
            || BOUNDS.iter().any(|b| b.1 == key)
            || EQUAL.iter().any(|e| e.1 == key)
    };
    *json != Json::Bool(false) && !json.members().iter().any(|(key, _)| is_keyword(key))
}

fn values<'a>(json: &'a Json<'static>) -> Option<&'a [Json<'static>]> {
    json.get("const").map(std::slice::from_ref).or_else(|| json.get("enum").map(Json::items))
}

fn types<'a>(json: &'a Json<'static>) -> Vec<&'a str> {
    let of_value = |value: &Json<'_>| match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) if value.number::<i128>().is_some() => "integer",
        Json::Number(_) => "number",
        Json::Text(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    };
    match (json.get("type"), values(json)) {
        (Some(named), _) => {
            named.text().into_iter().chain(named.items().iter().filter_map(Json::text)).collect()
        }
        (None, Some(all)) => all.iter().map(of_value).collect::<BTreeSet<_>>().into_iter().collect(),
        (None, None) if json.get("properties").is_some() => vec!["object"],
        (None, None) => TYPE_NAMES.to_vec(),
    }
}

fn branches<'a>((json, document): At<'a>, keys: &[&str]) -> Option<Vec<At<'a>>> {
    Some(keys.iter().find_map(|key| json.get(key))?.items().iter().map(|branch| (branch, document)).collect())
}

fn names<'a>(json: Option<&'a Json<'static>>) -> BTreeSet<&'a str> {
    json.into_iter().flat_map(Json::items).filter_map(Json::text).collect()
}

fn members<'a>(json: &'a Json<'static>, key: &str) -> BTreeMap<&'a str, &'a Json<'static>> {
    json.get(key).into_iter().flat_map(Json::members).map(|(name, value)| (&**name, value)).collect()
}

/// The first of these keywords that the schema has; without one, anything is allowed.
fn first<'a>(json: &'a Json<'static>, keys: &[&str]) -> &'a Json<'static> {
    keys.iter().filter_map(|key| json.get(key)).find(|found| !matches!(found, Json::Array(_))).unwrap_or(&ANY)
}

fn others<'a>(json: &'a Json<'static>) -> &'a Json<'static> {
    first(json, &["additionalProperties", "unevaluatedProperties"])
}

/// A number above zero as digits that do not end in 0, and a power of ten.
fn decimal(json: &Json<'_>) -> Option<(u128, i64)> {
    let Json::Number(text) = json else { return None };
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all = format!("{whole}{fraction}");
    let kept = all.trim_end_matches('0');
    Some((
        kept.parse().ok()?,
        i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - kept.len() as i64,
    ))
}

/// In floating point, 0.1 would not divide 0.3.
fn divides(part: &Json<'_>, whole: &Json<'_>) -> Option<bool> {
    let ((part, low), (whole, high)) = (decimal(part)?, decimal(whole)?);
    // More tens than `part` has bits add no factor that it could need.
    let mut tens = 0..(high - low).min(u128::BITS.into());
    let rest = tens.try_fold(whole.checked_rem(part)?, |rest, _| Some(rest.checked_mul(10)? % part))?;
    Some(high >= low && rest == 0)
}

impl<'a> Comparison<'a> {
    /// Notes a problem, and returns false.
    fn fails(&mut self, code: &str, why: &str) -> bool {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("{code} at /{}: {why}", self.path.join("/")));
        }
        false
    }

    /// The verdict of `ask`, without its problems.
    fn quietly(&mut self, ask: impl FnOnce(&mut Self) -> bool) -> bool {
        let (had, fits) = (self.problems.len(), ask(self));
        self.problems.truncate(had);
        fits
    }

    fn fits(&mut self, r: At<'a>, w: At<'a>) -> bool {
        self.fits_as(r, w, None)
    }

    /// With `only`, just the writer's values of that type count.
    fn fits_as(&mut self, r: At<'a>, w: At<'a>, only: Option<&'a str>) -> bool {
        self.steps += if self.open.len() > DEPTH_MAX { STEPS_MAX + 1 } else { PAIR_STEPS };
        let both = self.reader.resolved(r, &mut self.steps).zip(self.writer.resolved(w, &mut self.steps));
        let Some((r, w)) = both.filter(|_| self.steps <= STEPS_MAX) else {
            return self.fails("TYPE_CHANGED", "a reference leads nowhere");
        };
        let pair = (std::ptr::from_ref(r.0).addr(), std::ptr::from_ref(w.0).addr());
        if accepts_all(r.0)
            || *w.0 == Json::Bool(false)
            || self.fitting.1.contains(&pair)
            || !self.open.insert(pair)
        {
            return true;
        }
        self.steps += 100 * (r.0.members().len() + w.0.members().len());
        let (known, fits) = (self.fitting.0.len(), self.combined(r, w, only));
        self.open.remove(&pair);
        let (order, all) = &mut self.fitting;
        if !fits {
            order.drain(known..).for_each(|pair| _ = all.remove(&pair));
        } else if only.is_none() && all.insert(pair) {
            order.push(pair);
        }
        fits
    }

    fn combined(&mut self, r: At<'a>, w: At<'a>, only: Option<&'a str>) -> bool {
        const SUMS: [&str; 2] = ["anyOf", "oneOf"];
        if *r.0 == Json::Bool(false) {
            return self.fails("TYPE_NARROWED", "the reader allows no value here");
        }
        let kinds = only.map_or_else(|| types(w.0), |only| vec![only]);
        let mut fits =
            branches(r, &["allOf"]).unwrap_or_default().into_iter().all(|part| self.fits_as(part, w, only));
        // The writer's branches, and what is beside them, each restrict its values, so either may show the fit.
        let by_parts = |c: &mut Self, ask: &dyn Fn(&mut Self, At<'a>) -> bool| {
            branches(w, &SUMS).is_some_and(|all| all.into_iter().all(|branch| c.quietly(|c| ask(c, branch))))
                || branches(w, &["allOf"])
                    .is_some_and(|all| all.into_iter().any(|part| c.quietly(|c| ask(c, part))))
        };
        if fits && by_parts(self, &|c, part| c.fits(r, part)) {
            return true;
        }
        if let Some(own) = branches(r, &SUMS) {
            let has = |c: &mut Self, w: At<'a>, kind| {
                own.iter().any(|branch| c.quietly(|c| c.fits_as(*branch, w, kind)))
            };
            fits &= by_parts(self, &|c, part| has(c, part, None))
                || kinds.iter().all(|kind| has(self, w, Some(kind)))
                || self.fails(
                    "SUM_TYPE_NARROWED",
                    "no branch of the reader's accepts all of the writer's values",
                );
        }
        if r.0
            .get("not")
            .is_some_and(|own| w.0.get("not").map(|json| json.copy(true)) != Some(own.copy(true)))
        {
            fits = self.fails("NOT_TYPE_EXTENDED", "the reader excludes other values");
        }
        if let Some(own) = values(r.0) {
            self.steps += 100 * own.len();
            let own = BTreeSet::from_iter(own);
            fits &= values(w.0).is_some_and(|all| all.iter().all(|value| own.contains(value)))
                || self.fails("ENUM_ARRAY_NARROWED", "the reader lacks some of the writer's values");
        }
        kinds.into_iter().filter(|kind| !self.of_type(r, w, kind)).count() == 0 && fits
    }

    fn of_type(&mut self, r: At<'a>, w: At<'a>, kind: &str) -> bool {
        let (own, class) = (types(r.0), if kind == "integer" { "number" } else { kind });
        if !own.contains(&kind) && !own.contains(&class) {
            return self.fails("TYPE_CHANGED", &format!("the reader accepts no {kind}"));
        }
        let (number, mut fits) = (|at: At<'_>, key| at.0.get(key).and_then(Json::number::<f64>), true);
        for (_, key, is_upper) in BOUNDS.into_iter().filter(|(of, ..)| *of == class) {
            let holds =
                |own: f64| number(w, key).is_some_and(|was| if is_upper { own >= was } else { own <= was });
            fits &= number(r, key).is_none_or(holds)
                || self.fails("BOUND_NARROWED", &format!("the reader's {key} is stricter"));
        }
        for (_, key) in EQUAL.into_iter().filter(|(of, _)| *of == class) {
            fits &= r.0.get(key).is_none_or(|own| *own == Json::Bool(false) || w.0.get(key) == Some(own))
                || self.fails("CONSTRAINT_CHANGED", &format!("the writer does not have the reader's {key}"));
        }
        fits & match class {
            "number" => {
                let step = |at: At<'a>| at.0.get("multipleOf");
                step(r).is_none_or(|own| {
                    step(w).is_some_and(|was| was == own || divides(own, was) == Some(true))
                }) || self.fails("MULTIPLE_OF_CHANGED", "the reader's is stricter")
            }
            "array" => self.arrays(r, w),
            "object" => self.properties(r, w) & self.demands(r, w),
            _ => true,
        }
    }

    fn below(&mut self, name: &'a str, ask: impl FnOnce(&mut Self) -> bool) -> bool {
        self.path.push(name);
        let fits = ask(self);
        self.path.pop();
        fits
    }

    fn arrays(&mut self, r: At<'a>, w: At<'a>) -> bool {
        let tuple =
            |at: At<'a>| at.0.get("prefixItems").or_else(|| at.0.get("items")).map_or(&[][..], Json::items);
        let item =
            |at: At<'a>, n| (tuple(at).get(n).unwrap_or(first(at.0, &["items", "additionalItems"])), at.1);
        (0..=tuple(r).len().max(tuple(w).len()))
            .all(|n| self.below("items", |c| c.fits(item(r, n), item(w, n))))
    }

    /// The schema of a key that is not among the `properties`.
    fn unnamed(&mut self, json: &'a Json<'static>, key: &str) -> &'a Json<'static> {
        let mut matches = |pattern: &str| {
            self.steps += 400 * PAIR_STEPS;
            let build = || regex::RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build();
            self.steps <= STEPS_MAX && build().is_ok_and(|pattern| pattern.is_match(key))
        };
        members(json, "patternProperties")
            .into_iter()
            .find(|(pattern, _)| matches(pattern))
            .map_or(others(json), |(_, found)| found)
    }

    fn properties(&mut self, r: At<'a>, w: At<'a>) -> bool {
        let (own, written, mut fits) = (members(r.0, "properties"), members(w.0, "properties"), true);
        for key in BTreeSet::from_iter(own.keys().chain(written.keys()).copied()) {
            let is = own.get(key).copied().unwrap_or_else(|| self.unnamed(r.0, key));
            let was = written.get(key).copied().unwrap_or_else(|| self.unnamed(w.0, key));
            fits &= self.below(key, |c| match () {
                () if c.is_lenient && !written.contains_key(key) && accepts_all(was) => true,
                () if c.is_lenient && !own.contains_key(key) && *is == Json::Bool(false) => true,
                () if !written.contains_key(key) && accepts_all(was) && !accepts_all(is) => c.fails(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    "the writer may have any value here, because it lacks \"additionalProperties\": false",
                ),
                () if !own.contains_key(key) && *is == Json::Bool(false) && *was != *is => {
                    c.fails("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader forbids this property")
                }
                () => c.fits((is, r.1), (was, w.1)),
            });
        }
        let patterns = members(w.0, "patternProperties");
        for (pattern, is) in members(r.0, "patternProperties") {
            fits &= patterns
                .get(pattern)
                .is_none_or(|was| self.below(pattern, |c| c.fits((is, r.1), (was, w.1))));
        }
        if self.is_lenient && (accepts_all(others(w.0)) || *others(r.0) == Json::Bool(false)) {
            return fits;
        }
        fits & self.below("additionalProperties", |c| c.fits((others(r.0), r.1), (others(w.0), w.1)))
    }

    fn demands(&mut self, r: At<'a>, w: At<'a>) -> bool {
        let (own, mut fits) = (members(r.0, "properties"), true);
        for key in names(r.0.get("required")).difference(&names(w.0.get("required"))) {
            let has_default = own.get(key).is_some_and(|json| json.get("default").is_some());
            fits &= has_default
                || self.below(key, |c| {
                    c.fails("REQUIRED_ATTRIBUTE_ADDED", "the writer may lack it, and it has no default")
                });
        }
        let all = |at: At<'a>| BTreeMap::from_iter(DEPENDENCIES.iter().flat_map(|key| members(at.0, key)));
        let written = all(w);
        for (key, is) in all(r) {
            fits &= match (is, written.get(key).copied()) {
                (Json::Array(_), was) if names(Some(is)).is_subset(&names(was)) => true,
                (Json::Object(_) | Json::Bool(_), Some(was)) => self.fits((is, r.1), (was, w.1)),
                _ => self
                    .below(key, |c| c.fails("DEPENDENCY_ADDED", "the writer does not have this dependency")),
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
