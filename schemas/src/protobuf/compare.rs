//! Whether one Protobuf schema reads the values of another. Fields are matched by number, and messages by name.

use super::ProtobufSchema;
use crate::PROBLEMS_MAX;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use std::collections::{BTreeMap, BTreeSet};

struct MessagePair {
    reader: MessageDescriptor,
    writer: MessageDescriptor,
}

#[derive(Default)]
struct Comparison {
    /// A list instead of recursion, because a chain of messages can be longer than the stack is deep.
    to_compare: Vec<MessagePair>,
    problems: Vec<String>,
}

/// Types of one class have the same encoding.
fn encoding_class(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => "an integer",
        Kind::Sint32 | Kind::Sint64 => "a sint",
        Kind::Fixed32 | Kind::Sfixed32 => "a fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "a fixed64",
        Kind::Float => "a float",
        Kind::Double => "a double",
        Kind::String | Kind::Bytes => "a string",
        Kind::Message(message) if message.is_map_entry() => "a map",
        Kind::Message(_) => "a message",
    }
}

/// Its full name without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name().strip_prefix(message.package_name()).unwrap_or_default().trim_start_matches('.')
}

/// The `oneof` that the compiler makes for an `optional` field does not count.
fn oneof_name(field: &FieldDescriptor) -> Option<String> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic()).map(|oneof| oneof.name().to_string())
}

/// Whether its text has `optional`, `required` or `repeated`. Confluent's registry compares only such labels.
fn has_label(field: &FieldDescriptor) -> bool {
    field.is_list() || (field.supports_presence() && oneof_name(field).is_none())
}

/// The messages of the schema's own file, without the entries of maps.
fn messages_by_local_name(schema: &ProtobufSchema) -> BTreeMap<String, MessageDescriptor> {
    let pool = schema.file.parent_pool();
    schema
        .by_name
        .iter()
        .filter_map(|named| pool.get_message_by_name(&named.full_name))
        .filter(|message| !message.is_map_entry())
        .map(|message| (local_name(&message).to_string(), message))
        .collect()
}

/// Why `reader` cannot read all values of `writer`; empty if it can.
pub fn problems(reader: &ProtobufSchema, writer: &ProtobufSchema) -> Vec<String> {
    let mut comparison = Comparison::default();

    let reader_package = reader.file.package_name();
    let writer_package = writer.file.package_name();
    if reader_package != writer_package {
        let why = format!("the reader has '{reader_package}', the writer '{writer_package}'");
        comparison.note("PACKAGE_CHANGED", "/", &why);
    }

    // A value can be any message of the writer's file.
    let reader_messages = messages_by_local_name(reader);
    for (name, writer) in messages_by_local_name(writer) {
        match reader_messages.get(&name) {
            Some(reader) => comparison.to_compare.push(MessagePair { reader: reader.clone(), writer }),
            None => comparison.note("MESSAGE_REMOVED", &name, "the reader lacks this message"),
        }
    }

    let mut compared = BTreeSet::new();
    while let Some(MessagePair { reader, writer }) = comparison.to_compare.pop() {
        if compared.insert((reader.full_name().to_string(), writer.full_name().to_string())) {
            comparison.check_removed_fields(&reader, &writer);
            comparison.check_reader_fields(&reader, &writer);
            comparison.check_oneofs(&reader, &writer);
        }
    }
    comparison.problems
}

impl Comparison {
    fn note(&mut self, code: &str, location: &str, why: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("{code} at {location}: {why}"));
        }
    }

    fn check_removed_fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let is_kept = |field: &FieldDescriptor| reader.get_field(field.number()).is_some();

        // A `oneof` may go as a whole. It stays if the reader has one of its fields, or its name.
        let mut kept_oneofs =
            BTreeSet::from_iter(writer.fields().filter(is_kept).filter_map(|field| oneof_name(&field)));
        kept_oneofs.extend(reader.oneofs().map(|oneof| oneof.name().to_string()));

        for field in writer.fields().filter(|field| !is_kept(field)) {
            if field.is_required() {
                self.note("REQUIRED_FIELD_REMOVED", field.full_name(), "the reader lacks this field");
            } else if oneof_name(&field).is_some_and(|name| kept_oneofs.contains(&name)) {
                self.note("ONEOF_FIELD_REMOVED", field.full_name(), "the reader's oneof lacks this field");
            }
        }
    }

    fn check_reader_fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for field in reader.fields() {
            if let Some(written) = writer.get_field(field.number()) {
                self.check_field(&field, &written);
            } else if field.is_required() {
                self.note("REQUIRED_FIELD_ADDED", field.full_name(), "the writer lacks this field");
            }
        }
    }

    /// A `oneof` keeps only one of its fields, so they must exclude each other for the writer too.
    fn check_oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for oneof in reader.oneofs() {
            let mut written = oneof.fields().filter_map(|field| writer.get_field(field.number()));
            let Some(first) = written.next() else { continue };

            let writer_oneof = oneof_name(&first);
            if written.any(|other| writer_oneof.is_none() || oneof_name(&other) != writer_oneof) {
                let why = "the writer may set several of its fields";
                self.note("MULTIPLE_FIELDS_MOVED_TO_ONEOF", oneof.full_name(), why);
            }
        }
    }

    fn check_field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let location = reader.full_name();
        let reader_class = encoding_class(&reader.kind());
        let writer_class = encoding_class(&writer.kind());
        if reader_class != writer_class {
            let has_message = reader.kind().as_message().is_some() || writer.kind().as_message().is_some();
            let code = if has_message { "FIELD_KIND_CHANGED" } else { "FIELD_SCALAR_KIND_CHANGED" };
            self.note(code, location, &format!("{reader_class} does not read {writer_class}"));
            return;
        }

        match (reader.kind(), writer.kind()) {
            (Kind::Message(reader), Kind::Message(writer)) => {
                // The entry of a map is named after its field, which may be renamed.
                if reader.is_map_entry() || local_name(&reader) == local_name(&writer) {
                    self.to_compare.push(MessagePair { reader, writer });
                } else {
                    let why = format!("{} does not read {}", reader.full_name(), writer.full_name());
                    self.note("FIELD_NAMED_TYPE_CHANGED", location, &why);
                }
            }
            // Unlike numbers these are never packed, so one is encoded like a list of one.
            (Kind::String | Kind::Bytes, _) => {}
            _ if has_label(reader) && has_label(writer) && reader.cardinality() != writer.cardinality() => {
                let why = "only one of the fields is repeated or required";
                self.note("FIELD_NUMERIC_LABEL_CHANGED", location, why);
            }
            _ => {}
        }
    }
}
