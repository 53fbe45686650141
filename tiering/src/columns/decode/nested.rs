//! Decodes arrays and objects into lists, maps and structs, and surveys those that have no such column yet.
//!
//! Invariants:
//! - Each container column reads its value by itself, and its children are decoded like the keys of a record.
//! - A survey only counts: it changes no cell and gives no reason, so `verify` needs no `lake.nesting`.
//! - A value makes at most `CELLS_A_BYTE` cells for each of its bytes, however many fields its structs have.
//!
//! Called by `json`.

use super::json::{Decoder, Event, json_text};
use super::scan::{self, Fault, Scanner};
use crate::columns::kind::{Kind, Nesting};
use crate::columns::list::DEPTH_MAX;
use crate::columns::observed::Sort;
use crate::columns::path::{self, ELEMENT, IN_ARRAY, IN_OBJECT, KEY, LEVELS_MAX, VALUE};
use crate::columns::tree::NONE;
use crate::columns::value::Value;
use std::collections::BTreeMap;

const CELLS_A_BYTE: usize = 16;
/// The first records of a decoder, in which objects that have a column as a whole are searched for keys that repeat.
const SAMPLED_RECORDS: u64 = 32;

/// Calls `each` at every element of the array, or at every key of the object, that begins here.
fn each<'a>(
    s: &mut Scanner<'a>,
    mut each: impl FnMut(&mut Scanner<'a>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let (end, no_comma) =
        if s.peek() == b'[' { (b']', scan::NO_COMMA_ARRAY) } else { (b'}', scan::NO_COMMA) };
    s.at += 1;
    while s.token() != end {
        each(s)?;
        match s.token() {
            b',' => s.at += 1,
            b if b == end => break,
            _ => return Err(no_comma),
        }
        if s.token() == end {
            return Err(scan::NO_VALUE);
        }
    }
    s.at += 1;
    Ok(())
}

/// Reads a key and its colon.
fn key(s: &mut Scanner<'_>) -> Result<String, Fault> {
    if s.peek() != b'"' {
        return Err(scan::NO_KEY);
    }
    s.at += 1;
    let (span, mut plain) = (s.string()?.span, Vec::new());
    scan::unescape(s.get(span), &mut plain);
    if s.token() != b':' {
        return Err(scan::NO_COLON);
    }
    s.at += 1;
    s.token();
    Ok(String::from_utf8(plain).unwrap_or_default())
}

/// Where the next children of a list or map go.
#[derive(Clone, Copy)]
struct Children {
    /// The node of the step into the container.
    inside: u32,
    first: usize,
    most: usize,
    depth: u32,
}

impl Decoder {
    /// Decodes an array or an object at a node that is in a container or has one, or that may be surveyed.
    pub(super) fn container(
        &mut self,
        s: &mut Scanner<'_>,
        node: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, Fault> {
        let (start, is_array) = (s.at, s.peek() == b'[');
        let (mut at, mut is_exact, mut has_plain) = (0, None, false);
        while let Some((n, &(slot, inside))) =
            self.tree.get(node).and_then(|n| Some((n, n.containers.get(at)?)))
        {
            let is_plain = n.plain == slot;
            if self.slots.get(slot as usize).is_some_and(|c| (c.target.kind == Kind::List) == is_array) {
                s.at = start;
                is_exact = Some(self.fill(s, slot, inside, depth)? || is_exact == Some(true));
                has_plain |= is_plain;
            }
            at += 1;
        }
        let Some(n) = self.tree.get(node) else { return s.skip(depth).map(|_| false) };
        let (is_inner, has_string, is_bare) = (n.level > 0, n.has_string, n.slots.is_empty());
        if is_exact.is_some() && n.slots.len() == 1 && !n.carries && n.whole == NONE {
            return Ok(is_covered || is_exact == Some(true));
        }
        let is_free = n.containers.is_empty() && !n.is_asked && n.level < LEVELS_MAX;
        let surveys = match self.nesting {
            _ if is_inner => n.may_nest,
            Nesting::Flat => false,
            Nesting::Lists => is_array && has_string,
            Nesting::Nested => depth == 1 && n.may_nest && n.whole == NONE,
        };
        if is_free && surveys {
            self.survey(s, node, depth)?;
            if is_inner && is_bare {
                return Ok(false);
            }
        }
        s.at = start;
        let is_taken = match is_inner || is_array || depth as usize >= DEPTH_MAX {
            true => json_text(s, depth).map(|value| self.place(node, value, is_covered))?,
            false => self.flat_object(s, node, depth, is_covered || has_plain)?,
        };
        Ok(is_covered || is_exact.map_or(is_taken, |is_exact| is_exact || has_string))
    }

    /// Counts what is in an array or an object that has no column.
    fn survey(&mut self, s: &mut Scanner<'_>, node: u32, depth: u32) -> Result<(), Fault> {
        let is_array = s.peek() == b'[';
        self.note(node, if is_array { Sort::Array } else { Sort::Struct });
        let inside = self.tree.child(node, if is_array { IN_ARRAY } else { IN_OBJECT });
        match is_array {
            _ if inside == NONE => s.skip(depth).map(drop),
            true => self.elements(s, Children { inside, first: 0, most: usize::MAX, depth }).map(drop),
            false => self.fields_of(s, inside, depth).map(drop),
        }
    }

    /// Gives the value to one container. True if it took all of it.
    fn fill(&mut self, s: &mut Scanner<'_>, slot: u32, inside: u32, depth: u32) -> Result<bool, Fault> {
        let (row, log_from) = (self.row, self.log.len());
        let Some(c) = self.slots.get_mut(slot as usize) else { return Err(scan::NO_VALUE) };
        let (kind, width, first) = (c.target.kind, c.width, c.spans().map_or(0, |spans| spans.begin(row)));
        // An element has at least two bytes with its comma, so narrow ones need no counting.
        let mut most = usize::MAX;
        if width > 2 * CELLS_A_BYTE && kind != Kind::Struct {
            let (span, _) = s.skip(depth)?;
            (most, s.at) = (2 + (span.to - span.from) * CELLS_A_BYTE / width, span.from);
        }
        let children = Children { inside, first, most, depth };
        let (mut count, is_exact) = match kind {
            Kind::List => self.elements(s, children)?,
            Kind::Map => self.entries(s, children)?,
            _ => (0, self.fields_of(s, inside, depth)?),
        };
        if kind == Kind::Struct && !is_exact {
            self.note_strangers(inside, log_from);
        }
        if count > most {
            self.undo(log_from..self.log.len());
            self.explain(slot, "it has too many elements that are nearly empty");
            count = usize::MAX;
        }
        if let Some(spans) =
            self.slots.get_mut(slot as usize).and_then(|c| c.spans()).filter(|_| count <= most)
        {
            spans.set(row, count);
            self.log.push(Event::Set(slot, row as u32));
            self.watch(slot, Value::Json(""));
        }
        Ok(is_exact && count <= most)
    }

    /// Counts an object that has keys for which its struct has no field, because a map may fit better.
    fn note_strangers(&mut self, inside: u32, log_from: usize) {
        let events = self.log.get(log_from..).unwrap_or_default();
        let is_stranger =
            |node| self.tree.get(node).is_some_and(|n| n.parent == inside && n.slots.is_empty());
        if events.iter().any(|e| matches!(e, Event::Unfit(node, _) if is_stranger(*node))) {
            let has_field = events.iter().any(|e| matches!(e, Event::Set(..)));
            self.note(inside, if has_field { Sort::Object } else { Sort::Struct });
        }
    }

    fn fields_of(&mut self, s: &mut Scanner<'_>, inside: u32, depth: u32) -> Result<bool, Fault> {
        let untracked = self.untracked;
        s.at += 1;
        let is_empty = s.token() == b'}';
        let is_exact = self.object(s, inside, depth, false)? || is_empty;
        // Only this struct has keys that were not counted.
        if std::mem::replace(&mut self.untracked, untracked) > untracked {
            self.note(inside, Sort::Text);
        }
        Ok(is_exact)
    }

    /// Decodes the value here as the child with this row, in which no key has been seen yet.
    fn child(&mut self, s: &mut Scanner<'_>, node: u32, row: usize, depth: u32) -> Result<bool, Fault> {
        if node == NONE {
            return s.skip(depth + 1).map(|_| false);
        }
        self.stamps += 1;
        let outer = (self.row, self.stamp);
        (self.row, self.stamp) = (row, self.stamps);
        let is_exact = self.value(s, node, depth + 1, false);
        (self.row, self.stamp) = outer;
        is_exact
    }

    /// Returns how many elements there are, and whether columns took all of them.
    fn elements(&mut self, s: &mut Scanner<'_>, c: Children) -> Result<(usize, bool), Fault> {
        let (element, mut count, mut is_exact) = (self.tree.child(c.inside, ELEMENT), 0, true);
        each(s, |s| {
            is_exact &=
                self.child(s, if count < c.most { element } else { NONE }, c.first + count, c.depth)?;
            count += 1;
            Ok(())
        })?;
        Ok((count, is_exact))
    }

    /// The same for a map. Of duplicate keys the last wins, because engines refuse a map that has a key twice.
    fn entries(&mut self, s: &mut Scanner<'_>, c: Children) -> Result<(usize, bool), Fault> {
        let mut places = BTreeMap::new();
        each(s, |s| {
            places.insert(key(s)?, s.at);
            s.skip(c.depth + 1).map(drop)
        })?;
        let (end, mut is_exact) = (s.at, true);
        let mut entries: Vec<(String, usize)> = places.into_iter().collect();
        entries.sort_unstable_by_key(|(_, at)| *at);
        let (keys, values) = (self.tree.child(c.inside, KEY), self.tree.child(c.inside, VALUE));
        for ((key, at), row) in entries.iter().take(c.most).zip(c.first..) {
            let outer = std::mem::replace(&mut self.row, row);
            self.place(keys, Value::Plain(key), false);
            (self.row, s.at) = (outer, *at);
            is_exact &= self.child(s, values, row, c.depth)?;
        }
        s.at = end;
        Ok((entries.len(), is_exact))
    }

    /// Counts the keys of an object that an inferred column takes as a whole, if this record is in the sample.
    pub(super) fn sample(&mut self, text: &str, slot: u32, node: u32, depth: u32) {
        let is_inferred = self.slots.get(slot as usize).is_some_and(|c| !c.is_asked());
        if self.samples && is_inferred && self.records <= SAMPLED_RECORDS {
            // The text was scanned before, so it has no fault.
            let _ = self.keys(&mut Scanner::new(text), node, depth);
        }
    }

    fn keys(&mut self, s: &mut Scanner<'_>, node: u32, depth: u32) -> Result<(), Fault> {
        self.note(node, Sort::Object);
        each(s, |s| {
            let key = key(s)?;
            let child = if path::is_step(&key) { NONE } else { self.tree.child_of(node, &key, true) };
            let is_new = self.tree.get(child).is_some_and(|n| n.slots.is_empty());
            let value = match s.peek() {
                b'{' if is_new && depth as usize + 1 < DEPTH_MAX => return self.keys(s, child, depth + 1),
                b'{' | b'[' => Some(json_text(s, depth + 1)?),
                _ => super::json::scalar(s)?,
            };
            if let Some(value) = value.filter(|_| is_new) {
                self.note(child, self.sort(value));
            }
            Ok(())
        })
    }
}
