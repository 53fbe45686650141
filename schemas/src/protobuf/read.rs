//! Decodes Protobuf's encoding in two steps, because a message may come in several parts: `fields` notes what was sent, and
//! `settle` gives the other fields their defaults and the well-known messages their meaning.

use super::plan::{Count, Field, Meaning, Message, Plan, Wire};
use crate::DEPTH_MAX;
use crate::frame::{array, take, varint, zigzag};
use crate::logical::date;
use crate::tape::{Cell, Children, Fault, Span, Tape};
use chrono::NaiveDate;

const VARINT: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const SIZED: u64 = 2;
const GROUP: u64 = 3;
const GROUP_END: u64 = 4;
const FOUR_BYTES: u64 = 5;
const TOO_DEEP: Fault = "it is nested too deeply";

struct Reader<'a> {
    plan: &'a Plan,
    tape: &'a mut Tape,
}

pub fn value(plan: &Plan, message: u32, mut bytes: &[u8], tape: &mut Tape) -> Result<(), Fault> {
    let mut r = Reader { plan, tape };
    let sent = r.fields(message, Cell::Null, &mut bytes, None, 0)?;
    let omitted = match sent {
        Cell::Struct(_, first) if r.tape.omits_defaults => {
            let places = (first..).take(r.message(message)?.fields.len());
            Vec::from_iter(places.filter(|at| r.tape.get(*at) == Cell::Null))
        }
        _ => Vec::new(),
    };
    let cell = r.settle(sent)?;
    omitted.into_iter().for_each(|at| r.tape.set(at, Cell::Null));
    r.tape.set(0, cell);
    Ok(())
}

#[inline]
fn sized<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Fault> {
    let len = usize::try_from(varint(bytes)?).unwrap_or(usize::MAX);
    take(bytes, len)
}

fn unsigned(v: u64) -> Cell {
    Cell::Decimal(i128::from(v).to_ne_bytes(), 0)
}

#[inline]
pub(super) fn form(wire: Wire) -> u64 {
    match wire {
        Wire::Fixed64 | Wire::Sfixed64 | Wire::Double => EIGHT_BYTES,
        Wire::Fixed32 | Wire::Sfixed32 | Wire::Float => FOUR_BYTES,
        Wire::String | Wire::Bytes | Wire::Message(_) => SIZED,
        Wire::Group(_) => GROUP,
        _ => VARINT,
    }
}

/// Goes past a field that the schema does not have.
fn skip(bytes: &mut &[u8], key: u64, depth: usize) -> Result<(), Fault> {
    match key & 7 {
        _ if key >> 3 == 0 => Err("a field has the number 0"),
        VARINT => varint(bytes).map(drop),
        EIGHT_BYTES => take(bytes, 8).map(drop),
        SIZED => sized(bytes).map(drop),
        FOUR_BYTES => take(bytes, 4).map(drop),
        GROUP if depth > DEPTH_MAX => Err(TOO_DEEP),
        GROUP => loop {
            match varint(bytes)? {
                end if end == key + 1 => return Ok(()),
                inner => skip(bytes, inner, depth + 1)?,
            }
        },
        _ => Err("a field has an unknown encoding"),
    }
}

impl Message {
    /// The field with this number, and its index.
    #[inline]
    fn find(&self, number: u64) -> Option<(u32, &Field)> {
        let has_it = |(known, _): &&(u32, u32)| u64::from(*known) == number;
        // Most messages number their fields from 1 on.
        let found = self.by_number.get((number as usize).wrapping_sub(1)).filter(has_it).or_else(|| {
            self.by_number
                .get(self.by_number.partition_point(|(known, _)| u64::from(*known) < number))
                .filter(has_it)
        });
        found.and_then(|(_, index)| Some((*index, self.fields.get(*index as usize)?)))
    }
}

impl<'a> Reader<'a> {
    fn message(&self, id: u32) -> Result<&'a Message, Fault> {
        self.plan.messages.get(id as usize).ok_or("its schema has no such message")
    }

    /// Adds fields to what was sent of a message before. `end` is the key that ends a group.
    fn fields(
        &mut self,
        id: u32,
        before: Cell,
        bytes: &mut &[u8],
        end: Option<u64>,
        depth: usize,
    ) -> Result<Cell, Fault> {
        let m = self.message(id)?;
        let first = match before {
            _ if depth > DEPTH_MAX => return Err(TOO_DEEP),
            Cell::Struct(_, first) => first,
            _ => self.tape.reserve(m.fields.len())?,
        };
        while let Some(key) = self.simple_fields(m, first, bytes)? {
            let is_packed = |f: &Field| {
                f.count == Count::List && key & 7 == SIZED && !matches!(form(f.wire), SIZED | GROUP)
            };
            match m.find(key >> 3) {
                _ if Some(key) == end => return Ok(Cell::Struct(id, first)),
                Some((index, f)) if key & 7 == form(f.wire) => {
                    self.field(m, (first, index), f, bytes, depth)?
                }
                Some((index, f)) if is_packed(f) => {
                    let mut packed = sized(bytes)?;
                    while !packed.is_empty() {
                        self.field(m, (first, index), f, &mut packed, depth)?;
                    }
                }
                _ => {
                    self.tape.is_lossy = true;
                    skip(bytes, key, depth)?;
                }
            }
        }
        if end.is_some() { Err("it ends too early") } else { Ok(Cell::Struct(id, first)) }
    }

    /// Reads fields as long as they are simple, which nearly all are. Gives the key of the next one; `None` at the end.
    #[inline]
    fn simple_fields(&mut self, m: &Message, first: u32, rest: &mut &[u8]) -> Result<Option<u64>, Fault> {
        // A copy can stay in registers.
        let mut bytes = *rest;
        while !bytes.is_empty() {
            let key = varint(&mut bytes)?;
            let found = m.simple.get((key >> 3) as usize).and_then(Option::as_ref);
            let Some(f) = found.filter(|f| u64::from(f.key) == key) else {
                *rest = bytes;
                return Ok(Some(key));
            };
            self.scalar(f.wire, first + f.index, &mut bytes)?;
        }
        *rest = bytes;
        Ok(None)
    }

    fn field(
        &mut self,
        m: &Message,
        (first, index): (u32, u32),
        f: &Field,
        bytes: &mut &[u8],
        depth: usize,
    ) -> Result<(), Fault> {
        let at = first + index;
        let before = self.tape.get(at);
        let mut cell = match f.wire {
            Wire::Message(id) => self.fields(id, before, &mut sized(bytes)?, None, depth + 1)?,
            Wire::Group(id) => {
                self.fields(id, before, bytes, Some(u64::from(f.number) << 3 | GROUP_END), depth + 1)?
            }
            wire => self.scalar(wire, at, bytes).map(|()| self.tape.get(at))?,
        };
        match f.count {
            Count::List | Count::Map => {
                let mut all = if let Cell::List(all) = before { all } else { Children::default() };
                self.tape.append(&mut all, cell)?;
                cell = Cell::List(all);
            }
            Count::Optional(Some(oneof)) if before == Cell::Null => {
                m.oneofs
                    .get(&oneof)
                    .into_iter()
                    .flatten()
                    .for_each(|other| self.tape.set(first + other, Cell::Null));
            }
            Count::One | Count::Optional(_) => {}
        }
        self.tape.set(at, cell);
        Ok(())
    }

    /// Reads one value into its place. An enum stays a number until it is settled.
    #[inline(always)]
    fn scalar(&mut self, wire: Wire, at: u32, bytes: &mut &[u8]) -> Result<(), Fault> {
        let tape = &mut *self.tape;
        match wire {
            Wire::Bool => tape.set(at, Cell::Bool(varint(bytes)? != 0)),
            Wire::Int32 | Wire::Enum(_) => tape.set(at, Cell::Int((varint(bytes)? as i32).into())),
            Wire::Int64 => tape.set(at, Cell::Int(varint(bytes)?.cast_signed())),
            Wire::Uint32 => tape.set(at, Cell::Int((varint(bytes)? as u32).into())),
            Wire::Uint64 => tape.set(at, unsigned(varint(bytes)?)),
            Wire::Sint32 => tape.set(at, Cell::Int(zigzag((varint(bytes)? as u32).into()))),
            Wire::Sint64 => tape.set(at, Cell::Int(zigzag(varint(bytes)?))),
            Wire::Fixed32 => tape.set(at, Cell::Int(u32::from_le_bytes(array(bytes)?).into())),
            Wire::Fixed64 => tape.set(at, unsigned(u64::from_le_bytes(array(bytes)?))),
            Wire::Sfixed32 => tape.set(at, Cell::Int(i32::from_le_bytes(array(bytes)?).into())),
            Wire::Sfixed64 => tape.set(at, Cell::Int(i64::from_le_bytes(array(bytes)?))),
            Wire::Float => tape.set(at, Cell::Float(f32::from_le_bytes(array(bytes)?))),
            Wire::Double => tape.set(at, Cell::Double(f64::from_le_bytes(array(bytes)?))),
            Wire::String => tape.keep_utf8(sized(bytes)?).map(|cell| tape.set(at, cell))?,
            Wire::Bytes => tape.keep(sized(bytes)?).map(|span| tape.set(at, Cell::Bytes(span)))?,
            Wire::Message(_) | Wire::Group(_) => return Err("its schema takes a message for a value"),
        }
        Ok(())
    }

    /// The final form of one value. If it was not sent, it is zero or empty.
    #[inline]
    fn whole(&mut self, wire: Wire, sent: Cell) -> Result<Cell, Fault> {
        Ok(match (wire, sent) {
            (Wire::Enum(id), _) => {
                let number = if let Cell::Int(number) = sent { number as i32 } else { 0 };
                match self.plan.enums.get(id as usize).and_then(|names| names.get(&number)) {
                    Some(name) => self.tape.keep_text(name)?,
                    None => self.tape.keep_text(&number.to_string())?,
                }
            }
            (_, Cell::Struct(..)) => self.settle(sent)?,
            (Wire::Message(id) | Wire::Group(id), _) => {
                self.fields(id, Cell::Null, &mut &[][..], None, 0).and_then(|empty| self.settle(empty))?
            }
            (Wire::Bool, Cell::Null) => Cell::Bool(false),
            (Wire::Uint64 | Wire::Fixed64, Cell::Null) => unsigned(0),
            (Wire::Float, Cell::Null) => Cell::Float(0.0),
            (Wire::Double, Cell::Null) => Cell::Double(0.0),
            (Wire::String, Cell::Null) => Cell::Text(Span::default()),
            (Wire::Bytes, Cell::Null) => Cell::Bytes(Span::default()),
            (_, Cell::Null) => Cell::Int(0),
            _ => sent,
        })
    }

    fn settle(&mut self, sent: Cell) -> Result<Cell, Fault> {
        let Cell::Struct(id, first) = sent else { return Ok(sent) };
        let m = self.message(id)?;
        for (f, at) in
            m.unsettled.iter().filter_map(|index| Some((m.fields.get(*index as usize)?, first + index)))
        {
            let cell = match (f.count, self.tape.get(at)) {
                (Count::One, Cell::Int(_) | Cell::Text(_) | Cell::Double(_))
                    if !matches!(f.wire, Wire::Enum(_)) =>
                {
                    continue;
                }
                (Count::Optional(_), Cell::Null) => continue,
                (Count::One | Count::Optional(_), cell) => self.whole(f.wire, cell)?,
                (count, Cell::List(all)) => self.children(f.wire, count, all)?,
                (Count::List, _) => Cell::List(Children::default()),
                (Count::Map, _) => Cell::Map(Children::default()),
            };
            self.tape.set(at, cell);
        }
        match m.meaning {
            Meaning::Struct if m.fields.is_empty() => Ok(Cell::Bool(true)),
            Meaning::Struct => Ok(sent),
            _ => self.meant(m, first),
        }
    }

    fn children(&mut self, wire: Wire, count: Count, all: Children) -> Result<Cell, Fault> {
        let (mut at, mut entries) = (all.first(), Children::default());
        for _ in 0..all.count {
            match self.whole(wire, self.tape.get(at))? {
                Cell::Struct(_, first) if count == Count::Map => {
                    let mut key = self.tape.get(first);
                    if matches!(key, Cell::Int(_) | Cell::Bool(_) | Cell::Decimal(..)) {
                        let mut text = String::new();
                        self.tape.write_text(key, &mut text);
                        key = self.tape.keep_text(&text)?;
                    }
                    self.tape.append(&mut entries, key)?;
                    self.tape.append(&mut entries, self.tape.get(first + 1))?;
                }
                cell => self.tape.set(at, cell),
            }
            at = self.tape.next(at);
        }
        if count == Count::Map { self.tape.map(entries) } else { Ok(Cell::List(all)) }
    }

    fn meant(&mut self, m: &Message, first: u32) -> Result<Cell, Fault> {
        let numbers =
            [0, 1, 2, 3].map(|n| if let Cell::Int(v) = self.tape.get(first + n) { i128::from(v) } else { 0 });
        match (m.meaning, numbers) {
            (Meaning::Timestamp, [seconds, ns, ..]) => {
                Ok(self.tape.instant(seconds * 1_000_000_000 + ns, true))
            }
            (Meaning::TimeOfDay, [h, min, s, ns]) => {
                self.tape.time_of_day(((h * 60 + min) * 60 + s) * 1_000_000_000 + ns)
            }
            (Meaning::Date, [year, month, day, _]) => {
                let day = NaiveDate::from_ymd_opt(year as i32, month as u32, day as u32);
                Ok(day.map_or(Cell::Unfit("it is no whole date"), |day| {
                    date((day - NaiveDate::default()).num_days())
                }))
            }
            (Meaning::Decimal, _) => {
                self.tape.variable_decimal(self.tape.get(first + 2), self.tape.get(first))
            }
            (meaning, _) => {
                let from = first + u32::from(meaning == Meaning::JsonValue);
                let mut cells = (from..first + m.fields.len() as u32).map(|at| self.tape.get(at));
                Ok(cells.find(|cell| *cell != Cell::Null).unwrap_or_default())
            }
        }
    }
}
