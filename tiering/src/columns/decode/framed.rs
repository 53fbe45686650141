//! Decodes the keys and values that have a schema, and leaves the other values to the decoders of text.
//!
//! Invariants:
//! - A value is decoded completely before any column gets a part of it.
//! - A bad key is a reason in its row, and never costs the value its columns.

use super::declared::{Placing, Step};
use super::json::{BATCH_BYTES_MAX, Decoder, NO_RECORD};
use crate::columns::format::ValueFormat;
use crate::columns::framing::{Framing, KeyFormat, Known, Name, Part, Records, Side};
use crate::columns::observed::Used;
use arrow_array::Array;
use schemas::frame::Tag;
use schemas::tape::Tape;
use schemas::{Format, InlineDecoder, Schema, Source};
use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

/// How the error of a value begins whose schema the registry does not have.
pub(crate) const NO_SCHEMA: &str = "value is not a record with a known schema";
/// The most schemas whose columns are remembered, and reported for one batch.
const PLANS_MAX: usize = 512;

/// A key that is text or a number is decoded as the Avro that it would be.
static TEXT: LazyLock<Arc<Known>> = LazyLock::new(|| Known::new(Source::new(Format::Avro, "\"string\"")));
static LONG: LazyLock<Arc<Known>> = LazyLock::new(|| Known::new(Source::new(Format::Avro, "\"long\"")));

/// What was found in a key or value.
enum Read<'a> {
    /// It is on the tape, and has the columns of the plan with this number.
    Tape(usize),
    /// JSON that follows a frame.
    Json(Cow<'a, [u8]>),
    /// It has no schema.
    Other,
}

pub(super) struct Framed {
    framing: Framing,
    format: ValueFormat,
    scratch: Scratch,
}

#[derive(Default)]
struct Scratch {
    tape: Tape,
    inline: InlineDecoder,
    text: String,
    /// Each schema with its columns, and whether a row of this batch has used it.
    plans: Vec<(Used, Step, bool)>,
}

impl Framed {
    /// The schemas that were used since the last call.
    pub fn take_used(&mut self) -> Vec<Used> {
        self.scratch
            .plans
            .iter_mut()
            .filter_map(|(used, _, is_used)| std::mem::take(is_used).then(|| used.clone()))
            .collect()
    }
}

fn varint(mut v: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while v >= 0x80 {
        out.push(v as u8 | 0x80);
        v >>= 7;
    }
    out.push(v as u8);
    out
}

fn is_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes)
        .is_ok_and(|text| !text.contains(|c: char| c.is_control() && !c.is_whitespace()))
}

impl Decoder {
    /// Decodes with these schemas what has one, in a topic of this format.
    pub fn framed(mut self, format: &ValueFormat, framing: &Framing) -> Decoder {
        let is_needed = !framing.is_empty()
            || matches!(format, ValueFormat::Registry | ValueFormat::Connect | ValueFormat::Bytes);
        let framed = || {
            Box::new(Framed { framing: framing.clone(), format: format.clone(), scratch: Scratch::default() })
        };
        self.framed = is_needed.then(framed);
        self
    }

    /// Adds a row of each record; null where it is not wanted.
    pub fn decode_records(&mut self, records: &Records<'_>, wanted: impl Fn(usize) -> bool) {
        let Some(mut f) = self.framed.take() else { return self.decode(records.values, wanted) };
        let reads_keys = !f.framing.keys.known.is_empty()
            || !matches!(f.framing.key_format, KeyFormat::Auto | KeyFormat::Bytes);
        for row in 0..records.values.len() {
            let part = |side| records.part(side, row).filter(|_| wanted(row));
            if let Some(key) = reads_keys.then(|| part(Side::Key)).flatten() {
                self.put_key(&mut f, key);
            }
            self.push_framed(&mut f, part(Side::Value));
        }
        self.framed = Some(f);
    }

    /// Adds a row for a value without key and headers.
    pub fn push(&mut self, value: Option<&[u8]>) {
        self.push_part(value.map(Part::alone));
    }

    /// Adds a row for a value without its key.
    pub fn push_part(&mut self, value: Option<Part<'_>>) {
        let Some(mut f) = self.framed.take() else { return self.push_text(value.map(|part| part.bytes)) };
        self.push_framed(&mut f, value);
        self.framed = Some(f);
    }

    /// The number of the plan for a schema.
    #[inline]
    fn planned(&self, s: &mut Scratch, side: Side, schema: &Arc<Schema>, root: u32) -> usize {
        let is_it = |(used, ..): &(Used, Step, bool)| {
            Arc::ptr_eq(&used.schema, schema) && used.root == root && used.side == side
        };
        let at = s.plans.iter().position(is_it).unwrap_or_else(|| {
            let used = Used { side, schema: schema.clone(), root };
            s.plans.truncate(PLANS_MAX - 1);
            s.plans.push((used.clone(), self.plan(&used), true));
            s.plans.len() - 1
        });
        s.plans.get_mut(at).into_iter().for_each(|(.., is_used)| *is_used = true);
        at
    }

    /// Decodes a key or value by the schema that the topic or the part itself names.
    #[inline]
    fn read<'a>(&self, f: &mut Framed, side: Side, part: Part<'a>) -> Result<Read<'a>, String> {
        let schemas = f.framing.side(side);
        let (schema, root, payload) = match (schemas.plain.at(part.append_us), part.framed) {
            (Some(name), _) => {
                let schema =
                    schemas.known.get(name).ok_or_else(|| format!("{name} is not known"))?.schema()?;
                (schema, schema.root(&schemas.plain.message)?, Cow::Borrowed(part.bytes))
            }
            (None, Some(framed)) => {
                let Some(known) = schemas.known.get(&Name::Tag(framed.tag)) else { return Ok(Read::Other) };
                // JSON needs no schema to be decoded.
                if known.source.format == Format::Json && known.schema().is_err() {
                    return Ok(Read::Json(framed.payload()?));
                }
                let (root, payload) = known.schema()?.open(&framed)?;
                (known.schema()?, root, payload)
            }
            (None, None) => return Ok(Read::Other),
        };
        if schema.is_json() {
            // The members of a key have the types of their values.
            (side == Side::Value).then(|| self.planned(&mut f.scratch, side, schema, root.ty));
            return Ok(Read::Json(payload));
        }
        schema.read(root, &payload, &mut f.scratch.tape)?;
        Ok(Read::Tape(self.planned(&mut f.scratch, side, schema, root.ty)))
    }

    fn read_inline(
        &self,
        s: &mut Scratch,
        side: Side,
        bytes: &[u8],
        is_envelope: bool,
    ) -> Result<usize, String> {
        let schema = if is_envelope {
            s.inline.envelope(bytes, &mut s.tape)
        } else {
            s.inline.object(bytes, &mut s.tape)
        }?;
        Ok(self.planned(s, side, &schema, 0))
    }

    fn read_as(&self, s: &mut Scratch, known: &Known, avro: &[u8]) -> Result<usize, String> {
        let (schema, root) = known.schema().and_then(|schema| Ok((schema, schema.root("")?)))?;
        schema.read(root, avro, &mut s.tape).map(|()| self.planned(s, Side::Key, schema, root.ty))
    }

    /// Gives the tape to the columns of a plan. True if they have all of it.
    #[inline]
    fn put_tape(&mut self, s: &mut Scratch, plan: usize, bytes: usize) -> bool {
        let Some((used, step, _)) = s.plans.get(plan) else { return false };
        let mut p = Placing::new(&s.tape, used.schema.types(), &mut s.text, bytes);
        self.put(&mut p, step, 0, self.row);
        p.is_exact && step.is_complete
    }

    fn put_key(&mut self, f: &mut Framed, key: Part<'_>) {
        let (format, bytes) = (f.framing.key_format, key.bytes);
        let plan = self.read(f, Side::Key, key).and_then(|read| {
            let text =
                |s: &mut Scratch| self.read_as(s, &TEXT, &[&varint(2 * bytes.len() as u64), bytes].concat());
            let s = &mut f.scratch;
            match (read, format) {
                (Read::Tape(plan), _) => Ok(plan),
                (Read::Json(json), _) => self.read_inline(s, Side::Key, &json, false),
                (_, KeyFormat::Connect) if let Some(json) = InlineDecoder::untyped(bytes) => {
                    self.read_inline(s, Side::Key, json, false)
                }
                (_, KeyFormat::Json | KeyFormat::Connect) => {
                    self.read_inline(s, Side::Key, bytes, format == KeyFormat::Connect)
                }
                (_, KeyFormat::String) => text(s),
                (_, KeyFormat::Long) => {
                    let v = i64::from_be_bytes(bytes.try_into().map_err(|_| "it does not have eight bytes")?);
                    self.read_as(s, &LONG, &varint((v << 1 ^ v >> 63).cast_unsigned()))
                }
                (_, KeyFormat::Guess) if is_text(bytes) => {
                    self.read_inline(s, Side::Key, bytes, false).or_else(|_| text(s))
                }
                (_, KeyFormat::Registry) => Err("it names no known schema".into()),
                _ => return Ok(None),
            }
            .map(Some)
        });
        match plan {
            Ok(plan) => drop(
                plan.filter(|_| self.has_room(&f.scratch))
                    .map(|plan| self.put_tape(&mut f.scratch, plan, bytes.len())),
            ),
            Err(why) => self.reasons.push(format!("key: {why}")),
        }
        self.tell();
        self.end_row();
    }

    /// Counts the tape's text against what a batch can hold.
    fn has_room(&mut self, s: &Scratch) -> bool {
        self.bytes = self.bytes.saturating_add(s.tape.text_bytes());
        self.bytes <= BATCH_BYTES_MAX / 2
    }

    #[inline]
    fn push_framed(&mut self, f: &mut Framed, value: Option<Part<'_>>) {
        let Some(value) = value.filter(|_| f.format != ValueFormat::Bytes) else {
            return self.push_text(None);
        };
        let tag = value.framed.map(|framed| framed.tag).filter(|_| f.framing.values.plain.schemas.is_empty());
        let (row, read) = match f.format {
            ValueFormat::Connect if let Some(json) = InlineDecoder::untyped(value.bytes) => {
                (self.row, Ok(Read::Json(json.into())))
            }
            ValueFormat::Connect => {
                (self.row, self.read_inline(&mut f.scratch, Side::Value, value.bytes, true).map(Read::Tape))
            }
            _ => (self.row, self.read(f, Side::Value, value)),
        };
        let expects_schemas = f.format == ValueFormat::Registry || !f.framing.values.known.is_empty();
        let is_text = || value.framed.is_none_or(|framed| framed.looks_like_json());
        let problem = match read {
            Ok(Read::Tape(plan)) if self.has_room(&f.scratch) => {
                let is_exact = self.put_tape(&mut f.scratch, plan, value.bytes.len());
                self.by_schema
                    .extend(self.rest.is_some().then(|| (row, is_exact && f.scratch.tape.is_finite())));
                self.schema_ids.extend(tag.map(|tag| (row, tag)));
                self.accept();
                self.end_row();
                return self.push_text(None);
            }
            Ok(Read::Tape(_)) => format!("{NO_RECORD}record of its schema: the batch is full"),
            Ok(Read::Json(json)) => {
                let objects = self.objects;
                self.push_text(Some(&json));
                self.schema_ids.pop_if(|(at, _)| *at == row);
                return self.schema_ids.extend(tag.filter(|_| self.objects > objects).map(|tag| (row, tag)));
            }
            Ok(Read::Other) if !expects_schemas || is_text() => return self.push_text(Some(value.bytes)),
            Ok(Read::Other) => format!("{NO_SCHEMA}: {}", Name::Tag(tag.unwrap_or(Tag::Id(0)))),
            Err(why) if f.format == ValueFormat::Connect => {
                format!("{NO_RECORD}record of Kafka Connect: {why}")
            }
            Err(why) => format!("{NO_RECORD}record of its schema: {why}"),
        };
        self.problems.push((row, problem));
        self.push_text(None);
    }
}
