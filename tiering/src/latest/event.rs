//! What a record means for its key's row: a plain value or tombstone, or an event of Debezium's.
//!
//! A *frame* is the schema id that a registry's serializer adds to a key or value. Bytes with a schema are decoded onto a *tape*:
//! a reused buffer of cells, in which cell 0 is the whole value and a struct's fields are neighbours.
//! A *state table* has the newest row of each key.
//!
//! Invariant: a value that cannot be decoded still replaces its key's row, so that no older row looks current.

use super::{ChangePosition, KeyBytes, KeyRank, StateRow, rank};
use crate::columns::framing::{RecordPart, SideSchemas};
use crate::columns::observed::UsedSchema;
use crate::columns::{Framing, RecordSide, SchemaName};
use crate::row_error::{AND, CHANGE_ERROR_PREFIX, UNDECODED_PREFIX};
use schemas::json::Json;
use schemas::tape::{Cell, Tape};
use schemas::types::{Type, TypeId, Types};
use schemas::{InlineDecoder, Schema};
use std::borrow::Cow;
use std::sync::Arc;

/// Debezium sends a changed key as a delete with the first header and a create with the second.
pub(super) const KEY_CHANGE_HEADERS: [&str; 2] = ["__debezium.newkey", "__debezium.oldkey"];
const JSON_BYTES_USUAL: usize = 120;

/// What an event does to the state table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ChangeOp {
    #[default]
    Upsert,
    Delete,
    Truncate,
    /// The record has no key, and so changes nothing.
    Keyless,
    /// The record is about no row, as Debezium's messages are.
    Other,
}

/// The change that one record stands for.
#[derive(Clone, Default)]
pub(super) struct ChangeEvent {
    pub op: ChangeOp,
    /// The bytes by which the state table identifies and orders the key.
    pub rank: KeyRank,
    pub row: StateRow,
    /// For a half of a changed key: what both halves have in common.
    pub pair: Option<i64>,
    /// The type of the row.
    pub schema: Option<UsedSchema>,
    /// The value came in Debezium's envelope.
    pub is_debezium: bool,
}

/// The parts of a record that an event is decoded from.
pub(super) struct RawRecord<'a> {
    pub key: Option<RecordPart<'a>>,
    pub value: Option<RecordPart<'a>>,
    /// The record has one of the headers `KEY_CHANGE_HEADERS`.
    pub is_key_change: bool,
}

/// A place in a decoded value, which is on a tape if it has a schema.
#[derive(Clone, Copy)]
enum Node<'a> {
    Tape { tape: &'a Tape, types: &'a Types, ty: TypeId, cell: Cell },
    Json(&'a Json<'a>),
}

struct JsonText {
    text: String,
    /// Why a part of the value was written as null, if one was.
    problem: Option<&'static str>,
}

impl<'a> Node<'a> {
    /// The whole value on a tape, which is of the type `ty` in `schema`.
    fn root(tape: &'a Tape, schema: &'a Schema, ty: TypeId) -> Node<'a> {
        Node::Tape { tape, types: schema.types(), ty, cell: tape.get(0) }
    }

    fn field(self, name: &str) -> Option<Node<'a>> {
        match self {
            Node::Tape { tape, types, cell: Cell::Struct(ty, first_cell), .. } => {
                let (field, index) =
                    types.fields(ty).iter().zip(first_cell..).find(|(field, _)| field.name == name)?;
                Some(Node::Tape { tape, types, ty: field.ty, cell: tape.get(index) })
            }
            Node::Tape { .. } => None,
            Node::Json(json) => json.get(name).map(Node::Json),
        }
    }

    /// The text of a string. The boolean true counts as "true", so that `__deleted` may be either.
    fn text(self) -> Option<&'a str> {
        match self {
            Node::Tape { tape, cell: Cell::Text(span), .. } => Some(tape.text(span)),
            Node::Tape { cell: Cell::Bool(true), .. } | Node::Json(Json::Bool(true)) => Some("true"),
            Node::Tape { .. } => None,
            Node::Json(json) => json.text(),
        }
    }

    fn number(self) -> Option<i64> {
        match self {
            Node::Tape { cell: Cell::Int(number), .. } => Some(number),
            Node::Tape { .. } => None,
            Node::Json(json) => json.number(),
        }
    }

    fn is_null(self) -> bool {
        matches!(self, Node::Tape { cell: Cell::Null, .. } | Node::Json(Json::Null))
    }

    /// Whether it is a struct on a tape whose only field is an integer.
    fn is_struct_of_one_integer(self) -> bool {
        let Node::Tape { tape, types, cell: Cell::Struct(ty, first_cell), .. } = self else { return false };
        types.fields(ty).len() == 1 && matches!(tape.get(first_cell), Cell::Int(_))
    }

    fn to_json(self) -> JsonText {
        match self {
            Node::Tape { tape, types, cell, .. } => {
                let mut text = String::with_capacity(JSON_BYTES_USUAL);
                let problem = tape.write_json(types, cell, &mut text).err();
                JsonText { text, problem }
            }
            Node::Json(json) => JsonText { text: json.to_string(), problem: None },
        }
    }
}

/// The fields of Debezium's envelope that a state table needs.
struct Envelope<'a> {
    op: &'a str,
    source: Node<'a>,
    after: Node<'a>,
}

impl<'a> Envelope<'a> {
    /// Returns `None` if the value does not look like an envelope.
    fn of(value: Node<'a>) -> Option<Envelope<'a>> {
        let op = value.field("op")?.text()?;
        let source = value.field("source")?;
        let after = value.field("after")?;

        let is_debezium =
            ["connector", "ts_ms", "ts_us", "lsn"].iter().any(|name| source.field(name).is_some());
        is_debezium.then_some(Envelope { op, source, after })
    }

    fn source_number(&self, name: &str) -> Option<i64> {
        self.source.field(name)?.number()
    }

    fn time_us(&self) -> Option<i64> {
        self.source_number("ts_us").or_else(|| self.source_number("ts_ms")?.checked_mul(1000))
    }

    /// The position in the source's log. That of a snapshot's row does not count, because a transaction with a lower one may
    /// commit after it.
    fn lsn(&self) -> Option<i64> {
        if self.op == "r" { None } else { self.source_number("lsn") }
    }

    /// What both halves of a changed key have in common: their position in the log, or else a hash of `source`.
    fn pair_id(&self) -> i64 {
        self.lsn().unwrap_or_else(|| {
            let source = self.source.to_json().text;
            source.bytes().fold(0_i64, |hash, byte| hash.wrapping_mul(1_000_003) ^ i64::from(byte))
        })
    }
}

pub(super) fn parse_json(bytes: &[u8]) -> Option<Json<'_>> {
    Json::parse(std::str::from_utf8(bytes).ok()?).ok()
}

/// Parses a value only if it may be more than a plain row.
fn parse_possible_event(bytes: &[u8]) -> Option<Json<'_>> {
    let text = std::str::from_utf8(bytes).ok()?;
    // Without schemas, `ExtractNewRecordState` turns a delete into the text `null`.
    let may_be_event = text == "null" || text.contains("\"source\"") || text.contains("\"__deleted\"");
    if may_be_event { Json::parse(text).ok() } else { None }
}

/// A JSON object with its members sorted and without the null ones. Other bytes stay as they are.
fn canonical_key(bytes: &[u8]) -> Vec<u8> {
    // `copy(true)` sorts the members.
    if bytes.trim_ascii_start().starts_with(b"{")
        && let Some(json) = parse_json(bytes)
        && let Json::Object(mut members) = json.copy(true)
    {
        // A new optional field does not make a new key.
        members.retain(|(_, value)| *value != Json::Null);
        return Json::Object(members).to_string().into();
    }
    bytes.to_vec()
}

impl ChangeEvent {
    pub fn changes_one_row(&self) -> bool {
        matches!(self.op, ChangeOp::Upsert | ChangeOp::Delete)
    }

    /// Whether it is a delete without Debezium's envelope, such as a record without a value.
    pub fn is_tombstone(&self) -> bool {
        self.op == ChangeOp::Delete && !self.is_debezium
    }

    /// Gives the row the bytes that could not be decoded, and the reason.
    fn set_undecoded(&mut self, why: &str, bytes: &[u8]) {
        // A semicolon separates the reasons in a row's error.
        self.row.error = Some(format!("{UNDECODED_PREFIX}{}", why.replace(AND, ", ")));
        self.row.value = bytes.to_vec().into();
    }

    /// Sets the operation, and what else Debezium's envelope tells. Returns the node of the new row if it is an upsert.
    fn interpret<'a>(&mut self, value: Node<'a>, is_key_change: bool) -> Option<Node<'a>> {
        let Some(envelope) = Envelope::of(value) else {
            let is_deleted = value.is_null() || value.field("__deleted").and_then(Node::text) == Some("true");
            self.op = if is_deleted { ChangeOp::Delete } else { ChangeOp::Upsert };
            return (!is_deleted).then_some(value);
        };

        self.is_debezium = true;
        // Without a time from the source database, the record's append time stays. An `lsn` of 0 means none.
        self.row.position = ChangePosition {
            time_us: envelope.time_us().unwrap_or(self.row.position.time_us),
            lsn: envelope.lsn().unwrap_or(0),
        };
        self.pair = is_key_change.then(|| envelope.pair_id());
        self.op = match envelope.op {
            // A create, a row that a snapshot has read, or an update.
            "c" | "r" | "u" => ChangeOp::Upsert,
            "d" => ChangeOp::Delete,
            "t" => ChangeOp::Truncate,
            _ => ChangeOp::Other,
        };
        (self.op == ChangeOp::Upsert).then_some(envelope.after)
    }

    /// Makes the JSON of a node the row's value.
    fn set_row(&mut self, row: Node<'_>, schema: Option<Arc<Schema>>) {
        if row.is_null() {
            self.set_undecoded("the event has no row in `after`", &[]);
            return;
        }

        let JsonText { mut text, problem } = row.to_json();
        if let (Node::Tape { types, ty: root, .. }, Some(schema)) = (row, schema) {
            // Columns are decoded from the members of an object, so any other type is wrapped in one.
            if !matches!(types.get(root), Type::Struct(_)) {
                text = format!("{{\"value\":{text}}}");
            }
            self.schema = Some(UsedSchema { side: RecordSide::Value, schema, root });
        }

        self.row.value = text.into();
        self.row.error = problem.map(|why| format!("{CHANGE_ERROR_PREFIX}a value is null, because {why}"));
    }

    /// Takes a value without a schema. It keeps its bytes, unless it is a delete or in Debezium's envelope.
    fn set_untyped(&mut self, bytes: &[u8], is_key_change: bool) {
        if let Some(json) = parse_possible_event(bytes) {
            let Some(row) = self.interpret(Node::Json(&json), is_key_change) else { return };
            if self.is_debezium {
                self.set_row(row, None);
                return;
            }
        }
        self.row.value = bytes.to_vec().into();
    }
}

/// A key or a value without its framing.
enum Payload<'a> {
    /// It was decoded onto the reader's tape, and is of this type of this schema.
    Typed(Arc<Schema>, TypeId),
    Bytes(Cow<'a, [u8]>),
}

/// Decodes records into events, and reuses its buffers between them.
#[derive(Default)]
pub(super) struct EventReader {
    tape: Tape,
    inline: InlineDecoder,
}

impl EventReader {
    /// Decodes a key or a value by its schema, if it has one. JSON stays text.
    fn decode<'a>(&mut self, schemas: &SideSchemas, part: RecordPart<'a>) -> Result<Payload<'a>, String> {
        // `plain` is what `lake.value.schema` or `lake.key.schema` named for the record's append time. With such a schema, what
        // looks like a registry's frame is part of the payload.
        let plain_name = schemas.plain.at(part.append_us);
        let framed = if plain_name.is_some() { None } else { part.framed };
        let name = plain_name.cloned().or(framed.map(|framed| SchemaName::Tag(framed.tag)));
        let Some(known) = name.and_then(|name| schemas.known.get(&name)) else {
            return Ok(self.decode_without_schema(RecordPart { framed, ..part }));
        };
        if let (schemas::Format::Json, Some(framed)) = (known.source.format, framed) {
            return framed.payload().map(Payload::Bytes);
        }

        let schema = known.schema()?;
        // `root` is the value's type in the schema. For Protobuf, the frame or else the config names the message.
        let (root, payload) = match framed {
            Some(framed) => schema.open(&framed)?,
            None => (schema.root(&schemas.plain.message)?, part.bytes.into()),
        };
        if schema.is_json() {
            return Ok(Payload::Bytes(payload));
        }

        schema.read(root, &payload, &mut self.tape)?;
        Ok(Payload::Typed(schema.clone(), root.ty))
    }

    /// Unwraps Kafka Connect's `{"schema": ..., "payload": ...}`, or JSON in a frame. Other bytes stay as they are.
    fn decode_without_schema<'a>(&mut self, part: RecordPart<'a>) -> Payload<'a> {
        // An envelope whose schema is null declares no types, so its payload is read as plain JSON.
        if let Some(payload) = InlineDecoder::untyped(part.bytes) {
            return Payload::Bytes(payload.into());
        }

        let members = part.bytes.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
        let may_have_schema = members.starts_with(b"\"schema\"") || members.starts_with(b"\"payload\"");
        if may_have_schema && let Ok(schema) = self.inline.envelope(part.bytes, &mut self.tape) {
            // In a schema of Connect's, the whole value has the type 0.
            return Payload::Typed(schema, 0);
        }

        if let Some(framed) = part.framed
            && framed.looks_like_json()
            && let Ok(json) = framed.payload()
        {
            return Payload::Bytes(json);
        }
        Payload::Bytes(part.bytes.into())
    }

    /// The bytes that identify a key. The same key has other bytes after its schema has changed, so keys are compared decoded.
    fn read_key(&mut self, schemas: &SideSchemas, part: RecordPart<'_>) -> Vec<u8> {
        // A new field of Protobuf's has a default in all keys that do not set it.
        self.tape.omits_defaults = true;
        let payload = self.decode(schemas, part);
        self.tape.omits_defaults = false;

        let node = match &payload {
            Ok(Payload::Typed(schema, ty)) => Node::root(&self.tape, schema, *ty),
            Ok(Payload::Bytes(bytes)) => return canonical_key(bytes),
            Err(_) => return part.bytes.into(),
        };
        if let Node::Tape { cell: Cell::Text(span), .. } = node {
            return self.tape.bytes(span).into();
        }

        let json = node.to_json();
        if json.problem.is_some() {
            // Keys that differ only in a part that was written as null must stay apart.
            part.bytes.into()
        } else if node.is_struct_of_one_integer() {
            // The usual key has nothing to sort.
            json.text.into()
        } else {
            canonical_key(json.text.as_bytes())
        }
    }

    fn read_value(
        &mut self,
        event: &mut ChangeEvent,
        schemas: &SideSchemas,
        value: RecordPart<'_>,
        is_key_change: bool,
    ) {
        match self.decode(schemas, value) {
            Ok(Payload::Typed(schema, ty)) => {
                if let Some(row) = event.interpret(Node::root(&self.tape, &schema, ty), is_key_change) {
                    event.set_row(row, Some(schema.clone()));
                }
            }
            Ok(Payload::Bytes(bytes)) => event.set_untyped(&bytes, is_key_change),
            Err(why) => event.set_undecoded(&why, value.bytes),
        }
    }

    /// Completes an event that has only its record's place and times so far.
    pub fn read(&mut self, event: &mut ChangeEvent, framing: &Framing, record: RawRecord<'_>) {
        match record.value {
            Some(value) => self.read_value(event, &framing.values, value, record.is_key_change),
            None => event.op = ChangeOp::Delete,
        }

        if !event.changes_one_row() {
            event.pair = None;
        } else if let Some(key) = record.key {
            event.row.key = KeyBytes::from_slice(&self.read_key(&framing.keys, key));
            event.rank = rank(&event.row.key);
        } else {
            event.op = ChangeOp::Keyless;
            event.pair = None;
        }
    }
}
