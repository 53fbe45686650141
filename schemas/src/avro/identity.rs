//! A text that is the same wherever the named types of an Avro schema are defined: in it, or in its references.
//! The registry compares these texts to find out whether it has a schema already.
//!
//! Definitions are listed instead of nested, because a chain of references can be deeper than any stack.

use super::{AvroSchema, defined_name, full_name, namespace_of, primitive, spell};
use crate::json::Json;
use std::collections::BTreeMap;

/// A named type, in which other named types are only names.
#[derive(Default)]
struct Definition {
    json: Json<'static>,
    used_names: Vec<String>,
}

#[derive(Default)]
struct Definitions {
    by_full_name: BTreeMap<String, Definition>,
}

impl Definitions {
    /// Takes the definitions out of a whole schema, and returns what is left.
    fn add_schema(&mut self, json: &Json<'_>) -> Definition {
        // Spelling rewrites it as Avro's Java library would, starting in no namespace; `true` sorts aliases and custom
        // properties.
        let mut json = spell::schema(json, "", true);
        let mut used_names = Vec::new();
        self.flatten(&mut json, "", &mut used_names);
        Definition { json, used_names }
    }

    /// Replaces each named type of a spelled schema by its full name, and adds that to `used_names`.
    fn flatten(&mut self, json: &mut Json<'static>, namespace: &str, used_names: &mut Vec<String>) {
        let name = match (defined_name(json, namespace), &mut *json) {
            (Some(name), _) => {
                self.define(&name, std::mem::take(json));
                name
            }
            (None, Json::Text(name)) if primitive(name).is_none() => {
                // A name that its namespace lacks means a type in no namespace.
                let full = full_name(name, namespace);
                if self.by_full_name.contains_key(&full) { full } else { name.to_string() }
            }
            (None, Json::Array(branches)) => {
                for branch in branches {
                    self.flatten(branch, namespace, used_names);
                }
                return;
            }
            (None, unnamed) => {
                for child in members_mut(unnamed, &["items", "values"]) {
                    self.flatten(child, namespace, used_names);
                }
                return;
            }
        };

        *json = Json::Text(name.clone().into());
        used_names.push(name);
    }

    fn define(&mut self, name: &str, mut json: Json<'static>) {
        // Its fields may refer to it.
        self.by_full_name.insert(name.into(), Definition::default());

        let mut used_names = Vec::new();
        if let Some(Json::Array(fields)) = members_mut(&mut json, &["fields"]).next() {
            for field_type in fields.iter_mut().flat_map(|field| members_mut(field, &["type"])) {
                self.flatten(field_type, namespace_of(name), &mut used_names);
            }
        }

        // Whether the namespace is spelled out depends on the one around the definition.
        if let Json::Object(members) = &mut json {
            members.retain(|(key, _)| key != "namespace");
        }
        self.by_full_name.insert(name.into(), Definition { json, used_names });
    }
}

fn members_mut<'a>(
    json: &'a mut Json<'static>,
    keys: &'static [&str],
) -> impl Iterator<Item = &'a mut Json<'static>> {
    let members = if let Json::Object(members) = json { members.as_mut_slice() } else { &mut [] };
    members.iter_mut().filter(|(key, _)| keys.contains(&&**key)).map(|(_, value)| value)
}

/// The root, and then a line for each definition that it uses, directly or not.
pub fn text(schema: &AvroSchema) -> String {
    let mut definitions = Definitions::default();
    for import in &schema.imports {
        definitions.add_schema(import);
    }
    let root = definitions.add_schema(&schema.json);

    // A definition is removed as it is written, so it comes once and circles end.
    let mut out = root.json.to_string();
    let mut to_write = root.used_names;
    while let Some(name) = to_write.pop() {
        if let Some(definition) = definitions.by_full_name.remove(&name) {
            out.extend(["\n", &definition.json.to_string()]);
            to_write.extend(definition.used_names);
        }
    }
    out
}
