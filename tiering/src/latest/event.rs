//! What a record means for its key's row: a plain value or tombstone, or an event of Debezium's.
//!
//! Invariant: a value that cannot be decoded still replaces its key's row, so that no older row looks current.

use super::{OF_CHANGE, Position, Rank, Row, Short, UNREAD, rank};
use crate::columns::framing::{Part, Schemas};
use crate::columns::observed::Used;
use crate::columns::{Framing, Name, Side};
use schemas::json::Json;
use schemas::tape::{Cell, Tape};
use schemas::types::{Type, TypeId, Types};
use schemas::{InlineDecoder, Schema};
use std::borrow::Cow;
use std::sync::Arc;

/// Debezium sends a changed key as a delete with the first header and a create with the second.
pub(super) const HALVES: [&str; 2] = ["__debezium.newkey", "__debezium.oldkey"];
const JSON_BYTES_USUAL: usize = 120;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Op {
    #[default]
    Put,
    Delete,
    Truncate,
    /// It has no key.
    Keyless,
    /// It is about no row, as Debezium's messages are.
    Other,
}

#[derive(Clone, Default)]
pub(super) struct Event {
    pub op: Op,
    pub rank: Rank,
    pub row: Row,
    /// For a half of a changed key: what both halves have in common.
    pub pair: Option<i64>,
    /// The type of the row.
    pub schema: Option<Used>,
    pub is_debezium: bool,
}

/// A place in a decoded value.
#[derive(Clone, Copy)]
enum Node<'a> {
    Tape(&'a Tape, &'a Types, TypeId, Cell),
    Json(&'a Json<'a>),
}

impl<'a> Node<'a> {
    fn get(self, name: &str) -> Option<Node<'a>> {
        match self {
            Node::Tape(tape, types, _, Cell::Struct(ty, first)) => {
                let (field, at) = types.fields(ty).iter().zip(first..).find(|(f, _)| f.name == name)?;
                Some(Node::Tape(tape, types, field.ty, tape.get(at)))
            }
            Node::Tape(..) => None,
            Node::Json(json) => json.get(name).map(Node::Json),
        }
    }

    fn text(self) -> Option<&'a str> {
        match self {
            Node::Tape(tape, .., Cell::Text(span)) => Some(tape.text(span)),
            Node::Tape(.., Cell::Bool(true)) | Node::Json(Json::Bool(true)) => Some("true"),
            Node::Tape(..) => None,
            Node::Json(json) => json.text(),
        }
    }

    fn number(self) -> Option<i64> {
        match self {
            Node::Tape(.., Cell::Int(v)) => Some(v),
            Node::Tape(..) => None,
            Node::Json(json) => json.number(),
        }
    }

    fn is_null(self) -> bool {
        matches!(self, Node::Tape(.., Cell::Null) | Node::Json(Json::Null))
    }

    /// Its JSON, and why a part of that is null.
    fn json(self) -> (String, Option<&'static str>) {
        let mut out = String::with_capacity(JSON_BYTES_USUAL);
        match self {
            Node::Tape(tape, types, _, cell) => {
                let why = tape.write_json(types, cell, &mut out).err();
                (out, why)
            }
            Node::Json(json) => (json.to_string(), None),
        }
    }
}

enum Body<'a> {
    /// It is on the tape.
    Typed(Arc<Schema>, TypeId),
    Bytes(Cow<'a, [u8]>),
}

#[derive(Default)]
pub(super) struct Reader {
    tape: Tape,
    inline: InlineDecoder,
}

fn parsed(bytes: &[u8]) -> Option<Json<'_>> {
    Json::parse(std::str::from_utf8(bytes).ok()?).ok()
}

impl Event {
    pub fn unread(&mut self, why: &str, bytes: &[u8]) {
        (self.row.error, self.row.value) =
            (Some(format!("{UNREAD}{}", why.replace("; ", ", "))), bytes.to_vec().into());
    }

    /// Takes the operation and the position from Debezium's envelope, and returns the node of the row.
    fn unwrap<'a>(&mut self, value: Node<'a>, is_half: bool) -> Option<Node<'a>> {
        let is_source = |source: &Node<'_>| {
            ["connector", "ts_ms", "ts_us", "lsn"].iter().any(|name| source.get(name).is_some())
        };
        let envelope =
            || Some((value.get("op")?.text()?, value.get("source").filter(is_source)?, value.get("after")?));
        let Some((op, source, after)) = envelope() else {
            let is_deleted = value.is_null() || value.get("__deleted").and_then(Node::text) == Some("true");
            self.op = if is_deleted { Op::Delete } else { Op::Put };
            return Some(value).filter(|_| !is_deleted);
        };
        let number = |name| source.get(name)?.number();
        let time_us = number("ts_us").or_else(|| number("ts_ms")?.checked_mul(1000));
        // A transaction with a lower position than a snapshot's may commit after it.
        let lsn = number("lsn").filter(|_| op != "r");
        self.row.position =
            Position { time_us: time_us.unwrap_or(self.row.position.time_us), lsn: lsn.unwrap_or(0) };
        let hash = || source.json().0.bytes().fold(0_i64, |h, b| h.wrapping_mul(1_000_003) ^ i64::from(b));
        (self.is_debezium, self.pair) = (true, is_half.then(|| lsn.unwrap_or_else(hash)));
        self.op = match op {
            "c" | "r" | "u" => Op::Put,
            "d" => Op::Delete,
            "t" => Op::Truncate,
            _ => Op::Other,
        };
        Some(after).filter(|_| self.op == Op::Put)
    }

    fn take_row(&mut self, row: Node<'_>, schema: Option<Arc<Schema>>) {
        if row.is_null() {
            return self.unread("the event has no row in `after`", &[]);
        }
        let (mut json, why) = row.json();
        if let (Node::Tape(_, types, root, _), Some(schema)) = (row, schema) {
            if !matches!(types.get(root), Type::Struct(_)) {
                json = format!("{{\"value\":{json}}}");
            }
            self.schema = Some(Used { side: Side::Value, schema, root });
        }
        (self.row.value, self.row.error) =
            (json.into(), why.map(|why| format!("{OF_CHANGE}a value is null, because {why}")));
    }
}

impl Reader {
    fn open<'a>(&mut self, schemas: &Schemas, part: Part<'a>) -> Result<Body<'a>, String> {
        let named = schemas.plain.at(part.append_us);
        let tagged = part.framed.filter(|_| named.is_none());
        let known = named
            .cloned()
            .or(tagged.map(|framed| Name::Tag(framed.tag)))
            .and_then(|name| schemas.known.get(&name));
        let Some(known) = known else {
            if let Some(payload) = InlineDecoder::untyped(part.bytes) {
                return Ok(Body::Bytes(payload.into()));
            }
            let text =
                part.bytes.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
            let is_envelope = text.starts_with(b"\"schema\"") || text.starts_with(b"\"payload\"");
            let inline = is_envelope.then(|| self.inline.envelope(part.bytes, &mut self.tape).ok()).flatten();
            let json =
                tagged.filter(|framed| framed.looks_like_json()).and_then(|framed| framed.payload().ok());
            return Ok(inline
                .map_or(Body::Bytes(json.unwrap_or(part.bytes.into())), |schema| Body::Typed(schema, 0)));
        };
        if let (schemas::Format::Json, Some(framed)) = (known.source.format, tagged) {
            return framed.payload().map(Body::Bytes);
        }
        let schema = known.schema()?;
        let (root, payload) = match tagged {
            Some(framed) => schema.open(&framed)?,
            None => (schema.root(&schemas.plain.message)?, part.bytes.into()),
        };
        if schema.is_json() {
            return Ok(Body::Bytes(payload));
        }
        schema.read(root, &payload, &mut self.tape).map(|()| Body::Typed(schema.clone(), root.ty))
    }

    /// The same key has other bytes after its schema has changed, so keys are compared decoded.
    fn key(&mut self, schemas: &Schemas, part: Part<'_>) -> Vec<u8> {
        // A new field of Protobuf's has a default in all keys that do not set it.
        self.tape.omits_defaults = true;
        let body = self.open(schemas, part);
        self.tape.omits_defaults = false;
        let bytes = match body {
            Ok(Body::Typed(schema, ty)) => {
                let node = Node::Tape(&self.tape, schema.types(), ty, self.tape.get(0));
                match (node.json(), self.tape.get(0)) {
                    (_, Cell::Text(span)) => return self.tape.bytes(span).into(),
                    // The usual key is one number, which has nothing to sort.
                    ((json, None), Cell::Struct(ty, first))
                        if schema.types().fields(ty).len() == 1
                            && matches!(self.tape.get(first), Cell::Int(_)) =>
                    {
                        return json.into();
                    }
                    ((json, None), _) => Cow::Owned(json.into()),
                    // Keys that differ only in a part that is null must stay apart.
                    _ => return part.bytes.into(),
                }
            }
            Ok(Body::Bytes(bytes)) => bytes,
            Err(_) => return part.bytes.into(),
        };
        let object = bytes.trim_ascii_start().starts_with(b"{").then(|| parsed(&bytes)).flatten();
        let Some(Json::Object(mut members)) = object.map(|json| json.copy(true)) else {
            return bytes.to_vec();
        };
        // A new optional field does not make a new key.
        members.retain(|(_, value)| *value != Json::Null);
        Json::Object(members).to_string().into()
    }

    /// Completes an event that has its record's place and times. `is_half`: it has one of the headers `HALVES`.
    pub fn read(
        &mut self,
        e: &mut Event,
        framing: &Framing,
        [key, value]: [Option<Part<'_>>; 2],
        is_half: bool,
    ) {
        match value.map(|value| (self.open(&framing.values, value), value.bytes)) {
            None => e.op = Op::Delete,
            Some((Err(why), bytes)) => e.unread(&why, bytes),
            Some((Ok(Body::Typed(schema, ty)), _)) => {
                if let Some(row) =
                    e.unwrap(Node::Tape(&self.tape, schema.types(), ty, self.tape.get(0)), is_half)
                {
                    e.take_row(row, Some(schema.clone()));
                }
            }
            Some((Ok(Body::Bytes(bytes)), _)) => {
                // Without schemas, `ExtractNewRecordState` turns a delete into the text `null`.
                let may_be_event = |text: &&str| {
                    *text == "null" || text.contains("\"source\"") || text.contains("\"__deleted\"")
                };
                let json = std::str::from_utf8(&bytes)
                    .ok()
                    .filter(may_be_event)
                    .and_then(|text| Json::parse(text).ok());
                match json.as_ref().map(|json| e.unwrap(Node::Json(json), is_half)) {
                    Some(Some(row)) if e.is_debezium => e.take_row(row, None),
                    Some(None) => {}
                    _ => e.row.value = bytes.to_vec().into(),
                }
            }
        }
        match key.filter(|_| matches!(e.op, Op::Put | Op::Delete)) {
            Some(key) => {
                e.row.key = Short::from_slice(&self.key(&framing.keys, key));
                e.rank = rank(&e.row.key);
            }
            None if matches!(e.op, Op::Put | Op::Delete) => (e.op, e.pair) = (Op::Keyless, None),
            None => e.pair = None,
        }
    }
}
