//! One decoded value, in memory that the next value uses again.
//!
//! Invariants:
//! - Place 0 has the whole value. A struct's fields have neighbouring places, and the children of a list or map are linked.
//! - The places and the text of a value are bounded by its size, because a few bytes of Avro can mean a billion nulls.

use crate::types::{TypeId, Types};
use std::collections::BTreeMap;

// The budget of a value: so many places and bytes of text for each of its bytes, and in all.
const PLACES_PER_BYTE: usize = 32;
const PLACES_MAX: usize = 2 << 20;
const TEXT_PER_BYTE: usize = 128;
const TEXT_PER_FIELD: usize = 64;
const TEXT_MAX: usize = 128 << 20;
/// The most fields of a schema that raise the budget.
const COUNTED_FIELDS_MAX: usize = 4096;

const TOO_LARGE: DecodeError = "it unpacks to far more than its size";

/// Why a value cannot be decoded.
pub(crate) type DecodeError = &'static str;

/// Bytes in a tape.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Span {
    start: u32,
    end: u32,
}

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

#[derive(Clone, Copy, Default)]
struct Slot {
    cell: Cell,
    /// The place of the next child of the same list or map.
    next_sibling: u32,
}

/// A value as a flat array of cells. A place is an index into that array.
#[derive(Default)]
pub struct Tape {
    slots: Vec<Slot>,
    bytes: Vec<u8>,
    places_max: usize,
    pub(crate) text_max: usize,
    /// The cells do not say all that the bytes did.
    pub is_lossy: bool,
    /// Set by the caller: the fields of an outer Protobuf message that were not sent stay null.
    pub omits_defaults: bool,
}

impl Tape {
    /// Empties the tape, and sets how many places and bytes of text a value of `size` bytes may unpack to.
    pub(crate) fn begin(&mut self, types: &Types, size: usize) {
        self.slots.clear();
        self.slots.push(Slot::default());
        self.bytes.clear();
        self.is_lossy = false;

        // Two bytes can encode a struct whose unsent fields still take places, names and defaults. So each byte is allowed half
        // the fields of the schema's widest struct.
        let unsent_per_byte = types.widest_struct.min(COUNTED_FIELDS_MAX) / 2;
        let places_per_byte = PLACES_PER_BYTE + unsent_per_byte;
        let text_per_byte = TEXT_PER_BYTE + unsent_per_byte * TEXT_PER_FIELD;

        // Even a value of no bytes has all the fields of its schema.
        let base_places = 64 + 2 * types.field_count.min(COUNTED_FIELDS_MAX);
        let base_text = 1024 + (types.field_name_bytes + 16 * types.field_count).min(1 << 16);

        self.places_max = (base_places + size * places_per_byte).min(PLACES_MAX);
        self.text_max = (base_text + size * text_per_byte).min(TEXT_MAX);
    }

    /// Only a bug asks for a place that does not exist. Its row then gets an error, where a null would pass for data.
    #[inline]
    pub fn get(&self, place: u32) -> Cell {
        self.slots.get(place as usize).map_or(Cell::Unfit("the decoder has lost it"), |slot| slot.cell)
    }

    #[inline]
    pub fn bytes(&self, span: Span) -> &[u8] {
        self.bytes.get(span.start as usize..span.end as usize).unwrap_or_default()
    }

    /// For the span of a `Cell::Text`. Bytes that are not UTF-8 give an empty text.
    pub fn text(&self, span: Span) -> &str {
        std::str::from_utf8(self.bytes(span)).unwrap_or_default()
    }

    /// About how many bytes it would give to columns of text.
    pub fn text_bytes(&self) -> usize {
        self.bytes.len() + self.slots.len()
    }

    /// Whether it has no NaN and no infinity, which JSON cannot write as numbers.
    pub fn is_finite(&self) -> bool {
        self.slots.iter().all(|slot| match slot.cell {
            Cell::Float(number) => number.is_finite(),
            Cell::Double(number) => number.is_finite(),
            _ => true,
        })
    }

    /// The places of the children.
    pub fn places(&self, children: Children) -> impl Iterator<Item = u32> + '_ {
        std::iter::successors(Some(children.first), |place| Some(self.next_sibling(*place)))
            .take(children.count as usize)
    }

    /// The places of each key and its value.
    pub fn entries(&self, children: Children) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.places(children).step_by(2).map(|key| (key, self.next_sibling(key)))
    }

    pub(crate) fn next_sibling(&self, place: u32) -> u32 {
        self.slots.get(place as usize).map_or(0, |slot| slot.next_sibling)
    }

    #[inline]
    pub(crate) fn set(&mut self, place: u32, cell: Cell) {
        if let Some(slot) = self.slots.get_mut(place as usize) {
            slot.cell = cell;
        }
    }

    /// The first of `count` new places, which are null.
    #[inline]
    pub(crate) fn reserve(&mut self, count: usize) -> Result<u32, DecodeError> {
        let first = self.slots.len();
        if first + count > self.places_max {
            return Err(TOO_LARGE);
        }

        self.slots.resize(first + count, Slot::default());
        Ok(first as u32)
    }

    /// Children are linked, because the cells inside one child lie between it and the next.
    pub(crate) fn append_child(&mut self, children: &mut Children, cell: Cell) -> Result<(), DecodeError> {
        let place = self.reserve(1)?;
        self.set(place, cell);

        match self.slots.get_mut(children.last as usize) {
            Some(last) if children.count > 0 => last.next_sibling = place,
            _ => children.first = place,
        }
        children.last = place;
        children.count += 1;
        Ok(())
    }

    #[inline]
    pub(crate) fn store_bytes(&mut self, bytes: &[u8]) -> Result<Span, DecodeError> {
        let start = self.bytes.len();
        if start + bytes.len() > self.text_max {
            return Err(TOO_LARGE);
        }

        self.bytes.extend_from_slice(bytes);
        Ok(Span { start: start as u32, end: self.bytes.len() as u32 })
    }

    pub(crate) fn store_text(&mut self, text: &str) -> Result<Cell, DecodeError> {
        self.store_bytes(text.as_bytes()).map(Cell::Text)
    }

    /// For bytes that should be text. If they are not, only this cell is lost, not the whole value.
    #[inline]
    pub(crate) fn store_utf8(&mut self, bytes: &[u8]) -> Result<Cell, DecodeError> {
        if bytes.is_ascii() || std::str::from_utf8(bytes).is_ok() {
            self.store_bytes(bytes).map(Cell::Text)
        } else {
            Ok(Cell::Unfit("it is not UTF-8"))
        }
    }

    /// A map of these keys and values. Of equal keys the last wins, because engines refuse a map that has a key twice.
    pub(crate) fn finish_map(&mut self, children: Children) -> Result<Cell, DecodeError> {
        let mut last_by_key = BTreeMap::new();
        for (key, value) in self.entries(children) {
            let Cell::Text(span) = self.get(key) else { return Err("a key of a map is not text") };
            last_by_key.insert(self.bytes(span), (key, value));
        }
        if last_by_key.len() * 2 == children.count as usize {
            return Ok(Cell::Map(children));
        }

        // The order of their places is the one in which the entries were sent.
        let mut winners = Vec::from_iter(last_by_key.into_values());
        winners.sort_unstable();

        let mut distinct = Children::default();
        for (key, value) in winners {
            self.append_child(&mut distinct, self.get(key))?;
            self.append_child(&mut distinct, self.get(value))?;
        }
        Ok(Cell::Map(distinct))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_that_does_not_exist_is_no_null() {
        assert!(matches!(Tape::default().get(0), Cell::Unfit(_)));
    }
}
