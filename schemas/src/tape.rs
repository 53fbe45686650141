//! One decoded value, in memory that the next value uses again.
//!
//! Invariants:
//! - Place 0 has the whole value. A struct's fields have neighbouring places, and the children of a list or map are linked.
//! - The places and the text of a value are bounded by its size, because a few bytes of Avro can mean a billion nulls.

use crate::types::{TypeId, Types};
use std::collections::BTreeMap;

const PLACES_A_BYTE: usize = 32;
const PLACES_MAX: usize = 2 << 20;
const TEXT_A_BYTE: usize = 128;
const TEXT_A_FIELD: usize = 64;
const TEXT_MAX: usize = 128 << 20;
const TOO_MUCH: Fault = "it unpacks to far more than its size";

/// Why a value cannot be decoded.
pub(crate) type Fault = &'static str;

/// Bytes in a tape.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Span(u32, u32);

/// The elements of a list, or the keys and values of a map in turn.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Children {
    first: u32,
    last: u32,
    pub count: u32,
}

impl Children {
    pub(crate) fn first(self) -> u32 {
        self.first
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Cell {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Float(f32),
    Double(f64),
    /// An `i128` in the machine's order, as bytes because it would align all cells to 16; and the scale.
    Decimal([u8; 16], u8),
    /// Valid UTF-8.
    Text(Span),
    Bytes(Span),
    /// Days since 1970, in the years 1 to 9999.
    Date(i32),
    /// Microseconds since 1970, in these years; and whether they are in UTC.
    Time(i64, bool),
    /// Its type, and the place of its first field.
    Struct(TypeId, u32),
    List(Children),
    Map(Children),
    /// A value that its type cannot hold, and why.
    Unfit(&'static str),
}

#[derive(Default)]
pub struct Tape {
    /// Each with the place of the next child of its list or map.
    cells: Vec<(Cell, u32)>,
    bytes: Vec<u8>,
    places_max: usize,
    pub(crate) text_max: usize,
    /// The cells do not say all that the bytes did.
    pub is_lossy: bool,
    /// Set by the caller: the fields of an outer Protobuf message that were not sent stay null.
    pub omits_defaults: bool,
}

impl Tape {
    /// Empties the tape for a value of `size` bytes.
    pub(crate) fn begin(&mut self, types: &Types, size: usize) {
        self.cells.clear();
        self.cells.push(Default::default());
        self.bytes.clear();
        // Two bytes can be a whole struct, whose other fields have their places, names and defaults nonetheless.
        let unsent = types.widest.min(4096) / 2;
        let (places_a_byte, text_a_byte) = (PLACES_A_BYTE + unsent, TEXT_A_BYTE + unsent * TEXT_A_FIELD);
        self.places_max = (64 + 2 * types.fields.min(4096) + size * places_a_byte).min(PLACES_MAX);
        self.text_max =
            (1024 + (types.name_bytes + 16 * types.fields).min(1 << 16) + size * text_a_byte).min(TEXT_MAX);
        self.is_lossy = false;
    }

    #[inline]
    pub fn get(&self, at: u32) -> Cell {
        self.cells.get(at as usize).map_or(Cell::Null, |(cell, _)| *cell)
    }

    #[inline]
    pub fn bytes(&self, Span(from, to): Span) -> &[u8] {
        self.bytes.get(from as usize..to as usize).unwrap_or_default()
    }

    /// Empty unless the bytes are those of a `Cell::Text`.
    pub fn text(&self, span: Span) -> &str {
        std::str::from_utf8(self.bytes(span)).unwrap_or_default()
    }

    /// About how many bytes it would give to columns of text.
    pub fn text_bytes(&self) -> usize {
        self.bytes.len() + self.cells.len()
    }

    /// Whether JSON has all of its numbers.
    pub fn is_finite(&self) -> bool {
        self.cells.iter().all(|(cell, _)| match cell {
            Cell::Float(v) => v.is_finite(),
            Cell::Double(v) => v.is_finite(),
            _ => true,
        })
    }

    /// The places of the children.
    pub fn places(&self, children: Children) -> impl Iterator<Item = u32> + '_ {
        std::iter::successors(Some(children.first), |at| Some(self.next(*at))).take(children.count as usize)
    }

    /// The places of each key and its value.
    pub fn entries(&self, children: Children) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.places(children).step_by(2).map(|key| (key, self.next(key)))
    }

    pub(crate) fn next(&self, at: u32) -> u32 {
        self.cells.get(at as usize).map_or(0, |(_, next)| *next)
    }

    #[inline]
    pub(crate) fn set(&mut self, at: u32, cell: Cell) {
        if let Some((place, _)) = self.cells.get_mut(at as usize) {
            *place = cell;
        }
    }

    /// The first of `count` new places, which are null.
    #[inline]
    pub(crate) fn reserve(&mut self, count: usize) -> Result<u32, Fault> {
        let first = self.cells.len();
        if first + count > self.places_max {
            return Err(TOO_MUCH);
        }
        self.cells.resize(first + count, Default::default());
        Ok(first as u32)
    }

    pub(crate) fn append(&mut self, children: &mut Children, cell: Cell) -> Result<(), Fault> {
        let at = self.reserve(1)?;
        self.set(at, cell);
        match self.cells.get_mut(children.last as usize).filter(|_| children.count > 0) {
            Some((_, next)) => *next = at,
            None => children.first = at,
        }
        (children.last, children.count) = (at, children.count + 1);
        Ok(())
    }

    #[inline]
    pub(crate) fn keep(&mut self, bytes: &[u8]) -> Result<Span, Fault> {
        let from = self.bytes.len();
        if from + bytes.len() > self.text_max {
            return Err(TOO_MUCH);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(Span(from as u32, self.bytes.len() as u32))
    }

    pub(crate) fn keep_text(&mut self, text: &str) -> Result<Cell, Fault> {
        self.keep(text.as_bytes()).map(Cell::Text)
    }

    /// For bytes that should be text.
    #[inline]
    pub(crate) fn keep_utf8(&mut self, bytes: &[u8]) -> Result<Cell, Fault> {
        match bytes.is_ascii() || std::str::from_utf8(bytes).is_ok() {
            true => self.keep(bytes).map(Cell::Text),
            false => Ok(Cell::Unfit("it is not UTF-8")),
        }
    }

    /// A map of these keys and values. Of equal keys the last wins, because engines refuse a map that has a key twice.
    pub(crate) fn map(&mut self, children: Children) -> Result<Cell, Fault> {
        let mut last = BTreeMap::new();
        for (key, value) in self.entries(children) {
            let Cell::Text(span) = self.get(key) else { return Err("a key of a map is not text") };
            last.insert(self.bytes(span), (key, value));
        }
        if last.len() * 2 == children.count as usize {
            return Ok(Cell::Map(children));
        }
        let (mut kept, mut single) = (Vec::from_iter(last.into_values()), Children::default());
        kept.sort_unstable();
        for at in kept.into_iter().flat_map(<[u32; 2]>::from) {
            self.append(&mut single, self.get(at))?;
        }
        Ok(Cell::Map(single))
    }
}
