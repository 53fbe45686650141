//! Spells a valid Avro schema in the one way in which Avro's Java library, and so Confluent's registry, writes it.

use super::{full, name_of, primitive, space_of};
use crate::json::Json;
use std::borrow::Cow;

type Members = Vec<(Cow<'static, str>, Json<'static>)>;

fn text(text: &str) -> Json<'static> {
    Json::Text(text.to_string().into())
}

/// A name as it is written inside the namespace `space`.
fn relative(name: &str, space: &str) -> Json<'static> {
    let name = full(name, space);
    text(if space_of(&name) == space { name.rsplit('.').next().unwrap_or_default() } else { &name })
}

/// The members with these keys, in their order.
fn these(json: &Json<'_>, keys: &[&'static str], sorts: bool) -> Members {
    let is_said = |key: &str, value: &Json<'_>| key == "default" || *value != Json::Null;
    keys.iter()
        .filter_map(|key| Some(((*key).into(), json.get(key).filter(|v| is_said(key, v))?.copy(sorts))))
        .collect()
}

/// The members that are the author's own.
fn properties(json: &Json<'_>, known: &[&str], sorts: bool) -> Members {
    let others = json.members().iter().filter(|(key, _)| !known.contains(&&**key));
    let mut all = Vec::from_iter(others.map(|(key, value)| (Cow::Owned(key.to_string()), value.copy(sorts))));
    if sorts {
        all.sort();
    }
    all
}

fn aliases(json: &Json<'_>, space: &str, sorts: bool) -> Option<(Cow<'static, str>, Json<'static>)> {
    let mut all = Vec::from_iter(
        json.get("aliases")?.items().iter().filter_map(Json::text).map(|a| relative(a, space)),
    );
    if sorts {
        all.sort();
    }
    (!all.is_empty()).then(|| ("aliases".into(), Json::Array(all)))
}

fn field(json: &Json<'_>, space: &str, sorts: bool) -> Json<'static> {
    let mut out = these(json, &["name"], sorts);
    out.extend(json.get("type").map(|ty| ("type".into(), schema(ty, space, sorts))));
    out.extend(these(json, &["doc", "default"], sorts));
    out.extend(
        these(json, &["order"], sorts).into_iter().filter(|(_, order)| order.text() != Some("ascending")),
    );
    out.extend(aliases(json, "", sorts));
    out.extend(properties(json, &["name", "type", "doc", "default", "order", "aliases"], sorts));
    Json::Object(out)
}

/// `space` is the namespace around it. With `sorts`, aliases and the author's own members are sorted.
pub fn schema(json: &Json<'_>, space: &str, sorts: bool) -> Json<'static> {
    const KNOWN: [&str; 10] =
        ["type", "name", "namespace", "doc", "fields", "items", "values", "symbols", "size", "aliases"];
    if let Json::Array(branches) = json {
        return Json::Array(branches.iter().map(|branch| schema(branch, space, sorts)).collect());
    }
    let (name, mut out) =
        (json.text().or_else(|| json.text_of("type")).unwrap_or_default(), these(json, &["type"], sorts));
    let mut own = properties(json, &KNOWN, sorts);
    match (name, name_of(json, space)) {
        ("record" | "error" | "enum" | "fixed", Some(full)) => {
            let inside = space_of(&full);
            out.push(("name".into(), relative(&full, inside)));
            out.extend((inside != space).then(|| ("namespace".into(), text(inside))));
            out.extend(these(json, &["doc", "symbols", "default", "size"], sorts));
            let fields =
                json.get("fields").map(|all| all.items().iter().map(|f| field(f, inside, sorts)).collect());
            out.extend(fields.map(|all| ("fields".into(), Json::Array(all))));
            own.retain(|(key, _)| key != "default");
            own.extend(aliases(json, inside, sorts));
        }
        ("array" | "map", _) if json.text().is_none() => {
            let key = if name == "array" { "items" } else { "values" };
            out.extend(json.get(key).map(|inner| (key.into(), schema(inner, space, sorts))));
        }
        _ if primitive(name).is_none() => return relative(name, space),
        _ if own.is_empty() => return text(name),
        _ => {}
    }
    Json::Object([out, own].concat())
}
