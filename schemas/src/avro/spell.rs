//! Spells a valid Avro schema in the one way in which Avro's Java library, and so Confluent's registry, writes it.
//!
//! With `normalize`, aliases, custom properties and the keys of objects inside values are sorted too.

use super::{defined_name, full_name, namespace_of, primitive, short_name};
use crate::json::Json;
use std::borrow::Cow;

// The attributes that Avro defines. All others are custom properties.
const TYPE_ATTRIBUTES: [&str; 10] =
    ["type", "name", "namespace", "doc", "fields", "items", "values", "symbols", "size", "aliases"];
const FIELD_ATTRIBUTES: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

/// A key of a JSON object and its value.
type Member = (Cow<'static, str>, Json<'static>);

fn json_string(text: &str) -> Json<'static> {
    Json::Text(text.to_string().into())
}

/// A name as it is written inside `namespace`.
fn relative_name(name: &str, namespace: &str) -> Json<'static> {
    let full = full_name(name, namespace);
    json_string(if namespace_of(&full) == namespace { short_name(&full) } else { &full })
}

/// The members with these keys, in their order. Null counts as absent, except as a default. With `normalize`, `copy`
/// sorts the keys of the objects in a value.
fn attributes(json: &Json<'_>, keys: &[&'static str], normalize: bool) -> Vec<Member> {
    let mut members = Vec::new();
    for &key in keys {
        if let Some(value) = json.get(key)
            && (key == "default" || *value != Json::Null)
        {
            members.push((key.into(), value.copy(normalize)));
        }
    }
    members
}

fn custom_properties(json: &Json<'_>, reserved: &[&str], normalize: bool) -> Vec<Member> {
    let mut properties: Vec<Member> = json
        .members()
        .iter()
        .filter(|(key, _)| !reserved.contains(&&**key))
        .map(|(key, value)| (Cow::Owned(key.to_string()), value.copy(normalize)))
        .collect();
    if normalize {
        properties.sort();
    }
    properties
}

fn aliases(json: &Json<'_>, namespace: &str, normalize: bool) -> Option<Member> {
    let given = json.get("aliases")?.items().iter().filter_map(Json::text);
    let mut names = Vec::from_iter(given.map(|alias| relative_name(alias, namespace)));
    if normalize {
        names.sort();
    }
    (!names.is_empty()).then(|| ("aliases".into(), Json::Array(names)))
}

fn record_field(json: &Json<'_>, namespace: &str, normalize: bool) -> Json<'static> {
    let mut members = attributes(json, &["name"], normalize);
    members.extend(json.get("type").map(|ty| ("type".into(), schema(ty, namespace, normalize))));
    members.extend(attributes(json, &["doc", "default"], normalize));

    // Java leaves the default order out.
    if json.text_of("order") != Some("ascending") {
        members.extend(attributes(json, &["order"], normalize));
    }

    // The aliases of a field have no namespace.
    members.extend(aliases(json, "", normalize));
    members.extend(custom_properties(json, &FIELD_ATTRIBUTES, normalize));
    Json::Object(members)
}

/// A record, an enum or a fixed with the full name `name`.
fn definition(json: &Json<'_>, name: &str, outer_namespace: &str, normalize: bool) -> Json<'static> {
    let namespace = namespace_of(name);
    let mut members = attributes(json, &["type"], normalize);
    members.push(("name".into(), relative_name(name, namespace)));
    if namespace != outer_namespace {
        members.push(("namespace".into(), json_string(namespace)));
    }

    members.extend(attributes(json, &["doc", "symbols", "default", "size"], normalize));
    if let Some(fields) = json.get("fields") {
        let fields = fields.items().iter().map(|field| record_field(field, namespace, normalize));
        members.push(("fields".into(), Json::Array(fields.collect())));
    }

    // Here `default` is an attribute, and was written above.
    let properties = custom_properties(json, &TYPE_ATTRIBUTES, normalize);
    members.extend(properties.into_iter().filter(|(key, _)| key != "default"));
    members.extend(aliases(json, namespace, normalize));
    Json::Object(members)
}

/// `namespace` is the one around it. With `normalize`, aliases and custom properties are sorted.
pub fn schema(json: &Json<'_>, namespace: &str, normalize: bool) -> Json<'static> {
    if let Json::Array(branches) = json {
        return Json::Array(branches.iter().map(|branch| schema(branch, namespace, normalize)).collect());
    }

    let type_name = json.text().or_else(|| json.text_of("type")).unwrap_or_default();
    if matches!(type_name, "record" | "error" | "enum" | "fixed")
        && let Some(name) = defined_name(json, namespace)
    {
        return definition(json, &name, namespace, normalize);
    }

    let mut members = attributes(json, &["type"], normalize);
    let properties = custom_properties(json, &TYPE_ATTRIBUTES, normalize);
    if matches!(type_name, "array" | "map") && json.text().is_none() {
        let key = if type_name == "array" { "items" } else { "values" };
        members.extend(json.get(key).map(|child| (key.into(), schema(child, namespace, normalize))));
    } else if primitive(type_name).is_none() {
        return relative_name(type_name, namespace);
    } else if properties.is_empty() {
        return json_string(type_name);
    }

    members.extend(properties);
    Json::Object(members)
}
