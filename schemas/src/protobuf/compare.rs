//! Whether one Protobuf schema reads the values of another. Fields are matched by number, and messages by name.

use super::Protobuf;
use crate::PROBLEMS_MAX;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
struct Comparison {
    /// The reader's and the writer's messages that wait to be compared, and the names of all that did.
    open: Vec<(MessageDescriptor, MessageDescriptor)>,
    seen: BTreeSet<(String, String)>,
    problems: Vec<String>,
}

/// Types of one class have the same encoding.
fn class(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => "an integer",
        Kind::Sint32 | Kind::Sint64 => "a sint",
        Kind::Fixed32 | Kind::Sfixed32 => "a fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "a fixed64",
        Kind::Float => "a float",
        Kind::Double => "a double",
        Kind::String | Kind::Bytes => "a string",
        Kind::Message(m) if m.is_map_entry() => "a map",
        Kind::Message(_) => "a message",
    }
}

fn local_name(m: &MessageDescriptor) -> &str {
    m.full_name().strip_prefix(m.package_name()).unwrap_or_default().trim_start_matches('.')
}

fn oneof(f: &FieldDescriptor) -> Option<String> {
    f.containing_oneof().filter(|o| !o.is_synthetic()).map(|o| o.name().to_string())
}

/// Whether its text has `optional`, `required` or `repeated`. Confluent's registry compares only such labels.
fn has_label(f: &FieldDescriptor) -> bool {
    f.is_list() || (f.supports_presence() && oneof(f).is_none())
}

pub fn problems(reader: &Protobuf, writer: &Protobuf) -> Vec<String> {
    let (mut c, packages) = (Comparison::default(), [reader, writer].map(|p| p.file.package_name()));
    if packages[0] != packages[1] {
        c.note(
            "PACKAGE_CHANGED",
            "/",
            &format!("the reader has '{}', the writer '{}'", packages[0], packages[1]),
        );
    }
    let messages = |p: &Protobuf| {
        let all = p.by_name.iter().filter_map(|(name, _)| p.file.parent_pool().get_message_by_name(name));
        BTreeMap::from_iter(all.filter(|m| !m.is_map_entry()).map(|m| (local_name(&m).to_string(), m)))
    };
    let own = messages(reader);
    for (name, written) in messages(writer) {
        match own.get(&name) {
            Some(own) => c.open.push((own.clone(), written)),
            None => c.note("MESSAGE_REMOVED", &name, "the reader lacks this message"),
        }
    }
    while let Some((own, written)) = c.open.pop() {
        if c.seen.insert((own.full_name().into(), written.full_name().into())) {
            c.messages(&own, &written);
        }
    }
    c.problems
}

impl Comparison {
    fn note(&mut self, code: &str, at: &str, why: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("{code} at {at}: {why}"));
        }
    }

    fn messages(&mut self, own: &MessageDescriptor, written: &MessageDescriptor) {
        let living =
            written.fields().filter(|f| own.get_field(f.number()).is_some()).filter_map(|f| oneof(&f));
        let living = BTreeSet::from_iter(living.chain(own.oneofs().map(|o| o.name().to_string())));
        for f in written.fields().filter(|f| own.get_field(f.number()).is_none()) {
            if f.is_required() {
                self.note("REQUIRED_FIELD_REMOVED", f.full_name(), "the reader lacks this field");
            } else if oneof(&f).is_some_and(|name| living.contains(&name)) {
                self.note("ONEOF_FIELD_REMOVED", f.full_name(), "the reader's oneof lacks this field");
            }
        }
        for f in own.fields() {
            match written.get_field(f.number()) {
                Some(was) => self.fields(&f, &was),
                None if f.is_required() => {
                    self.note("REQUIRED_FIELD_ADDED", f.full_name(), "the writer lacks this field")
                }
                None => {}
            }
        }
        for o in own.oneofs() {
            let origins =
                o.fields().filter_map(|f| written.get_field(f.number())).map(|f| oneof(&f).ok_or(f.number()));
            if origins.collect::<BTreeSet<_>>().len() > 1 {
                self.note(
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                    o.full_name(),
                    "the writer may set several of its fields",
                );
            }
        }
    }

    fn fields(&mut self, own: &FieldDescriptor, written: &FieldDescriptor) {
        let (at, kinds) = (own.full_name(), (own.kind(), written.kind()));
        let (is, was) = (class(&kinds.0), class(&kinds.1));
        match kinds {
            (Kind::Message(_), _) | (_, Kind::Message(_)) if is != was => {
                self.note("FIELD_KIND_CHANGED", at, &format!("{is} does not read {was}"));
            }
            (Kind::Message(r), Kind::Message(w)) if r.is_map_entry() || local_name(&r) == local_name(&w) => {
                self.open.push((r, w))
            }
            (Kind::Message(r), Kind::Message(w)) => {
                self.note(
                    "FIELD_NAMED_TYPE_CHANGED",
                    at,
                    &format!("{} does not read {}", r.full_name(), w.full_name()),
                );
            }
            _ if is != was => {
                self.note("FIELD_SCALAR_KIND_CHANGED", at, &format!("{is} does not read {was}"))
            }
            (Kind::String | Kind::Bytes, _) => {}
            _ if has_label(own) && has_label(written) && own.cardinality() != written.cardinality() => {
                self.note(
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    at,
                    "only one of the fields is repeated or required",
                );
            }
            _ => {}
        }
    }
}
