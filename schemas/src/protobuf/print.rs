//! Writes a descriptor as the text of a `.proto` file, without comments.
//!
//! Invariants:
//! - Compiling the text in its given form gives the descriptor again, with its messages in their order, because values name them by place.
//! - Types of other messages have their full names.

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, Syntax, Value,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form<'a> {
    /// In the order of the descriptor. The entries of maps with these full names stay messages, because they have places.
    Given(&'a BTreeSet<String>),
    /// Fields are in the order of their numbers, and imports in that of their names.
    Normal,
    /// Without the differences that a way through Confluent's text or a descriptor makes.
    Identity,
}

struct Printer<'a> {
    out: String,
    level: usize,
    is_proto3: bool,
    form: Form<'a>,
}

fn quoted(bytes: &[u8]) -> String {
    let byte = |b: &u8| match b {
        b'"' | b'\\' => format!("\\{}", char::from(*b)),
        b' '..=b'~' => char::from(*b).to_string(),
        _ => format!("\\{b:03o}"),
    };
    format!("\"{}\"", bytes.iter().map(byte).collect::<String>())
}

/// Each set field's name and values. The name of an extension is between `around`.
fn members(message: &DynamicMessage, around: [&str; 2]) -> Vec<(String, String)> {
    let own = message.fields().map(|(f, value)| (f.name().to_string(), f.kind(), value));
    let more = message.extensions().map(|(e, value)| (around.join(e.full_name()), e.kind(), value));
    let all = own.chain(more);
    all.flat_map(|(name, kind, value)| values(&kind, value).into_iter().map(move |text| (name.clone(), text)))
        .collect()
}

fn values(kind: &Kind, value: &Value) -> Vec<String> {
    let float = |text: String| text.replace("NaN", "nan");
    vec![match value {
        Value::List(all) => return all.iter().flat_map(|value| values(kind, value)).collect(),
        Value::Map(all) => {
            let inner = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let entry = |(key, value): (&prost_reflect::MapKey, _)| {
                format!(
                    "{{ key: {} value: {} }}",
                    values(&inner, &key.clone().into()).concat(),
                    values(&inner, value).concat()
                )
            };
            return Vec::from_iter(all.iter().map(entry).collect::<BTreeSet<_>>());
        }
        Value::Message(m) => format!(
            "{{ {}}}",
            members(m, ["[", "]"]).iter().map(|(k, v)| format!("{k}: {v} ")).collect::<String>()
        ),
        Value::EnumNumber(n) => {
            kind.as_enum().and_then(|e| e.get_value(*n)).map_or_else(|| n.to_string(), |v| v.name().into())
        }
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::Bool(v) => v.to_string(),
        Value::I32(v) => v.to_string(),
        Value::I64(v) => v.to_string(),
        Value::U32(v) => v.to_string(),
        Value::U64(v) => v.to_string(),
        Value::F32(v) => float(format!("{v:?}")),
        Value::F64(v) => float(format!("{v:?}")),
    }]
}

/// The options after a field or a value.
fn brackets(first: Vec<(String, String)>, options: &DynamicMessage) -> String {
    let all = Vec::from_iter(
        first
            .into_iter()
            .chain(members(options, ["(", ")"]))
            .map(|(name, value)| format!("{name} = {value}")),
    );
    if all.is_empty() { String::new() } else { format!(" [{}]", all.join(", ")) }
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(m) => format!(".{}", m.full_name()),
        Kind::Enum(e) => format!(".{}", e.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn usual_json_name(name: &str) -> String {
    let capital = |part: &str| {
        part.split_at_checked(1).map(|(first, rest)| first.to_ascii_uppercase() + rest).unwrap_or_default()
    };
    name.split('_').enumerate().map(|(n, part)| if n == 0 { part.into() } else { capital(part) }).collect()
}

fn range(first: i64, last: i64, max: i64) -> String {
    match () {
        () if first == last => first.to_string(),
        () if last >= max => format!("{first} to max"),
        () => format!("{first} to {last}"),
    }
}

impl Printer<'_> {
    /// The message that a field's own text declares: that of a group, or the entry of a `map<>`.
    fn implied(&self, f: &FieldDescriptor) -> Option<MessageDescriptor> {
        let is_usual = |m: &MessageDescriptor| {
            m.parent_message().as_ref() == Some(f.parent_message())
                && m.name() == usual_json_name(&format!("_{}", f.name())) + "Entry"
                && !matches!(self.form, Form::Given(entries) if entries.contains(m.full_name()))
        };
        f.kind().as_message().filter(|m| f.is_group() || (f.is_map() && is_usual(m))).cloned()
    }

    fn line(&mut self, text: &str) {
        self.out.extend([&"  ".repeat(self.level), text, "\n"]);
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Printer)) {
        self.line(&format!("{head} {{"));
        self.level += 1;
        body(self);
        self.level -= 1;
        self.line("}");
    }

    fn options(&mut self, options: &DynamicMessage) {
        members(options, ["(", ")"])
            .iter()
            .for_each(|(name, value)| self.line(&format!("option {name} = {value};")));
    }

    fn field(&mut self, f: &FieldDescriptorProto, kind: &Kind, options: &DynamicMessage, is_implied: bool) {
        let default = f.default_value.as_ref().map(|text| match f.r#type() {
            Type::String => quoted(text.as_bytes()),
            Type::Bytes => format!("\"{text}\""),
            _ => text.clone(),
        });
        let json = f
            .json_name
            .as_ref()
            .filter(|name| **name != usual_json_name(f.name()))
            .map(|name| quoted(name.as_bytes()));
        let first = [("default", default), ("json_name", json)]
            .into_iter()
            .filter_map(|(name, value)| Some((name.into(), value?)));
        let end = format!(" = {}{}", f.number(), brackets(first.collect(), options));
        let label = match f.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if f.proto3_optional() || (!self.is_proto3 && f.oneof_index.is_none()) => {
                "optional "
            }
            Label::Optional => "",
        };
        match kind {
            Kind::Message(m) if f.r#type() == Type::Group => {
                self.block(&format!("{label}group {}{end}", m.name()), |p| p.body(m))
            }
            Kind::Message(m) if is_implied => {
                let [key, value] =
                    [m.map_entry_key_field(), m.map_entry_value_field()].map(|f| type_name(&f.kind()));
                self.line(&format!("map<{key}, {value}> {}{end};", f.name()));
            }
            kind => self.line(&format!("{label}{} {}{end};", type_name(kind), f.name())),
        }
    }

    fn reserved<'a>(&mut self, ranges: impl Iterator<Item = String>, names: impl Iterator<Item = &'a str>) {
        ranges
            .chain(names.map(|name| quoted(name.as_bytes())))
            .for_each(|text| self.line(&format!("reserved {text};")));
    }

    fn message(&mut self, m: &MessageDescriptor) {
        self.block(&format!("message {}", m.name()), |p| p.body(m));
    }

    fn body(&mut self, m: &MessageDescriptor) {
        const MAX: i64 = (1 << 29) - 1;
        let ranged = |r: std::ops::Range<u32>| range(r.start.into(), i64::from(r.end) - 1, MAX);
        self.options(&m.options());
        self.reserved(m.reserved_ranges().map(ranged), m.reserved_names());
        m.extension_ranges().for_each(|r| self.line(&format!("extensions {};", ranged(r))));
        let mut fields = Vec::from_iter(m.fields());
        match self.form {
            Form::Given(_) => fields.sort_by_key(|f| f.path().last().copied()),
            Form::Normal => {}
            // Confluent writes the plain fields first, and then each `oneof`.
            Form::Identity => fields.sort_by_key(|f| {
                (f.containing_oneof().is_some_and(|o| !o.is_synthetic()), f.path().last().copied())
            }),
        }
        let (groups, mut done) = (groups(m.child_extensions()), BTreeSet::new());
        let of_fields = BTreeSet::from_iter(
            fields.iter().filter_map(|f| self.implied(f)).map(|m| m.full_name().to_string()),
        );
        let own = m
            .child_messages()
            .filter(|c| !of_fields.contains(c.full_name()) && !groups.contains(c.full_name()));
        let mut children = own.peekable();
        for f in &fields {
            let oneof = f.containing_oneof().filter(|o| !o.is_synthetic());
            if oneof.as_ref().is_some_and(|o| !done.insert(o.name().to_string())) {
                continue;
            }
            let mut all = oneof.as_ref().map_or_else(|| vec![f.clone()], |o| o.fields().collect());
            if self.form == Form::Normal {
                all.sort_by_key(FieldDescriptor::number);
            }
            // Only the given form keeps the entries of maps in their places among the other messages.
            let placed = all.iter().filter(|f| f.is_group() || matches!(self.form, Form::Given(_)));
            let last =
                placed.filter_map(|f| Some(self.implied(f)?.path().to_vec())).max().unwrap_or_default();
            while let Some(child) = children.next_if(|c| c.path() < last.as_slice()) {
                self.message(&child);
            }
            let print = |p: &mut Printer| {
                all.iter().for_each(|f| {
                    p.field(f.field_descriptor_proto(), &f.kind(), &f.options(), p.implied(f).is_some())
                })
            };
            match oneof {
                Some(o) => self.block(&format!("oneof {}", o.name()), |p| {
                    p.options(&o.options());
                    print(p);
                }),
                None => print(self),
            }
        }
        children.for_each(|child| self.message(&child));
        m.child_enums().for_each(|e| self.enumeration(&e));
        self.extensions(m.child_extensions());
    }

    fn enumeration(&mut self, e: &EnumDescriptor) {
        self.block(&format!("enum {}", e.name()), |p| {
            p.options(&e.options());
            p.reserved(
                e.reserved_ranges().map(|r| range((*r.start()).into(), (*r.end()).into(), i32::MAX.into())),
                e.reserved_names(),
            );
            for v in BTreeMap::from_iter(e.values().map(|v| (v.path().to_vec(), v))).values() {
                p.line(&format!("{} = {}{};", v.name(), v.number(), brackets(Vec::new(), &v.options())));
            }
        });
    }

    fn extensions(&mut self, all: impl Iterator<Item = ExtensionDescriptor>) {
        for e in all {
            let head = format!("extend .{}", e.containing_message().full_name());
            self.block(&head, |p| p.field(e.field_descriptor_proto(), &e.kind(), &e.options(), false));
        }
    }
}

/// The names of the messages that these extensions declare.
fn groups(all: impl Iterator<Item = ExtensionDescriptor>) -> BTreeSet<String> {
    all.filter(ExtensionDescriptor::is_group)
        .filter_map(|e| Some(e.kind().as_message()?.full_name().to_string()))
        .collect()
}

pub fn file(file: &FileDescriptor, form: Form<'_>) -> String {
    let (proto, is_proto3) = (file.file_descriptor_proto(), file.syntax() == Syntax::Proto3);
    let mut p = Printer { out: String::new(), level: 0, is_proto3, form };
    p.line(&format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
    proto.package.iter().filter(|name| !name.is_empty()).for_each(|name| p.line(&format!("package {name};")));
    let mut imports = Vec::from_iter(proto.dependency.iter().zip(0..));
    if form == Form::Normal {
        imports.sort();
    }
    for (name, n) in imports {
        let how = if proto.public_dependency.contains(&n) { "public " } else { "" };
        p.line(&format!("import {how}{};", quoted(name.as_bytes())));
    }
    p.options(&file.options());
    let groups = groups(file.extensions());
    for m in file.messages().filter(|m| !groups.contains(m.full_name())) {
        p.line("");
        p.message(&m);
    }
    file.enums().for_each(|e| p.enumeration(&e));
    p.extensions(file.extensions());
    for s in file.services() {
        p.block(&format!("service {}", s.name()), |p| {
            p.options(&s.options());
            for m in s.methods() {
                let side = |is_stream, m: MessageDescriptor| {
                    format!("({}.{})", if is_stream { "stream " } else { "" }, m.full_name())
                };
                let (takes, gives) =
                    (side(m.is_client_streaming(), m.input()), side(m.is_server_streaming(), m.output()));
                match members(&m.options(), ["(", ")"]).is_empty() {
                    true => p.line(&format!("rpc {}{takes} returns {gives};", m.name())),
                    false => p.block(&format!("rpc {}{takes} returns {gives}", m.name()), |p| {
                        p.options(&m.options())
                    }),
                }
            }
        });
    }
    p.out
}
