//! The decoder: turns record values into one Arrow array per column, in one pass over each value.
//!
//! Invariants:
//! - A row with correct braces and quotes decodes; a malformed part affects only its own columns.
//! - If a value does not decode, the cells that it had set are undone.
//! - A value goes into every column of its path whose type can hold it.
//! - Of duplicate keys the last wins, with everything below it. Null equals a missing key.
//! - Objects are flattened to `DEPTH_MAX` keys; deeper ones and arrays are JSON text. A string column also takes a whole object.
//! - A string with escapes can be a date or time, except by the rules before version 3 (`Provenance::earlier`).
//! - A record allocates nothing but what it adds to the columns.
//!
//! A batch takes memory for rows times used columns, so decode a few thousand rows at a time. Called by the writers of tables.

use super::csv::Csv;
use super::scan::{self, Fault, Number, Scanner, Span};
use crate::columns::list::{Columns, DEPTH_MAX};
use crate::columns::observed::Sort;
use crate::columns::slots::{Slot, Text, Value};
use crate::columns::text;
use crate::columns::tree::{NONE, ROOT, Tree};
use arrow_array::{Array, BinaryArray};
use arrow_schema::ArrowError;

/// Maximum bytes of values in one batch: the most that an Arrow string array can address.
const BATCH_BYTES_MAX: usize = i32::MAX as usize;
/// Prefix of the error of a row that could not be decoded.
pub(crate) const NO_RECORD: &str = "value is not a ";
/// Reasons that one row reports; further ones are only counted.
const NOTES_MAX: usize = 3;

pub use super::csv::{CsvFormat, HeaderError};
pub use crate::columns::observed::Decoded;

/// An entry in the undo log of the current row.
#[derive(Clone, Copy)]
enum Event {
    Set(u32),
    Unfit(u32, Sort),
    /// Index into the row's `reasons`.
    Noted(u32),
    /// Taken back.
    Undone,
}

/// A key of the outermost object that no column took, or not all of it.
#[derive(Clone, Copy)]
struct Kept {
    key: Span,
    value: Span,
    is_undone: bool,
}

/// Reads the next value as JSON text.
fn json_text<'a>(s: &mut Scanner<'a>, depth: u32) -> Result<Value<'a>, Fault> {
    let (span, form) = s.skip(depth)?;
    Ok(Value::json(s.text(span), form))
}

fn word<'a>(s: &mut Scanner<'a>) -> Result<&'a str, Fault> {
    let span = s.word()?;
    Ok(s.text(span))
}

pub struct Decoder {
    columns: Columns,
    /// The tree at the start of each batch, if it is not that of the columns.
    base: Option<Tree>,
    pub(crate) tree: Tree,
    pub(super) csv: Option<Csv>,
    pub(crate) slots: Vec<Slot>,
    row: usize,
    /// Numbers rows across batches.
    stamp: u64,
    log: Vec<Event>,
    has_unfit: bool,
    pub(super) rest: Option<Text>,
    kept: Vec<Kept>,
    scratch: Vec<u8>,
    bytes: usize,
    objects: u64,
    untracked: u64,
    problems: Vec<(usize, String)>,
    notes: Vec<(usize, String)>,
    /// Error reasons of the current row; undone ones are empty.
    pub(super) reasons: Vec<String>,
    schema_ids: Vec<(usize, u32)>,
}

/// The result of decoding a value.
enum Found {
    Record,
    /// Nothing at all, such as the empty line at the end of a file.
    Blank,
}

impl Decoder {
    /// For values that are JSON objects; with `rest` it keeps what no column took.
    pub fn json(columns: &Columns, rest: bool) -> Decoder {
        Decoder {
            base: None,
            tree: columns.tree().clone(),
            csv: None,
            slots: columns.list().iter().map(Slot::new).collect(),
            row: 0,
            stamp: 0,
            log: Vec::new(),
            has_unfit: false,
            rest: rest.then(Text::new),
            kept: Vec::new(),
            scratch: Vec::new(),
            bytes: 0,
            objects: 0,
            untracked: 0,
            problems: Vec::new(),
            notes: Vec::new(),
            reasons: Vec::new(),
            schema_ids: Vec::new(),
            columns: columns.clone(),
        }
    }

    /// Ignores keys that have no column, for callers that do not need to know them.
    pub fn closed(mut self) -> Decoder {
        self.tree.close();
        self.base = Some(self.tree.clone());
        self
    }

    /// For values that are one CSV record each, with fields named by the header.
    pub fn csv(columns: &Columns, rest: bool, format: &CsvFormat) -> Result<Decoder, HeaderError> {
        let mut d = Decoder::json(columns, rest);
        d.csv = Some(Csv::new(format, &mut d.tree)?);
        d.tree.fix();
        d.base = Some(d.tree.clone());
        Ok(d)
    }

    /// Adds a row of each value; null where there is none or it is not wanted.
    pub fn decode(&mut self, values: &BinaryArray, wanted: impl Fn(usize) -> bool) {
        for i in 0..values.len() {
            self.push((values.is_valid(i) && wanted(i)).then(|| values.value(i)));
        }
    }

    /// Adds a row.
    pub fn push(&mut self, value: Option<&[u8]>) {
        if let Some(value) = value {
            self.stamp += 1;
            let what = if self.csv.is_some() { "CSV record" } else { "JSON object" };
            match self.decode_row(value) {
                Ok(Found::Record) => self.accept(),
                Ok(Found::Blank) => {}
                Err(why) => {
                    self.undo(0..self.log.len());
                    self.problems.push((self.row, format!("{NO_RECORD}{what}: {why}")));
                }
            }
            self.log.clear();
            self.kept.clear();
            self.reasons.clear();
            self.has_unfit = false;
        }
        self.row += 1;
    }

    /// Returns the rows so far and resets the decoder.
    pub fn finish(&mut self) -> Result<Decoded, ArrowError> {
        let rows = std::mem::take(&mut self.row);
        let columns = self.slots.iter_mut().map(|s| s.finish(rows)).collect::<Result<_, _>>()?;
        let rest = self.rest.as_mut().map(|r| r.finish(rows)).transpose()?;
        let unfit = self.tree.observed(std::mem::take(&mut self.untracked));
        if self.tree.has_grown() {
            self.tree = self.base.as_ref().unwrap_or_else(|| self.columns.tree()).clone();
        } else if !unfit.seen.is_empty() {
            self.tree.reset_counts();
        }
        self.bytes = 0;
        let objects = std::mem::take(&mut self.objects);
        let [problems, notes] = [&mut self.problems, &mut self.notes].map(std::mem::take);
        let schema_ids = std::mem::take(&mut self.schema_ids);
        Ok(Decoded { rows, objects, columns, rest, problems, notes, schema_ids, unfit })
    }

    fn decode_row(&mut self, value: &[u8]) -> Result<Found, String> {
        let text::Text { text, schema_id, note } = text::read(value, self.csv.is_none());
        self.bytes = self.bytes.saturating_add(text.len());
        if self.bytes > BATCH_BYTES_MAX {
            return Err("the batch is full".into());
        }
        if text.trim_ascii().is_empty() {
            return Ok(Found::Blank);
        }
        match self.csv {
            Some(_) => self.record(&text)?,
            None => self.json_object(&text)?,
        }
        self.schema_ids.extend(schema_id.map(|id| (self.row, id)));
        self.reasons.extend(note);
        Ok(Found::Record)
    }

    fn json_object(&mut self, text: &str) -> Result<(), String> {
        let mut s = Scanner::new(text);
        match s.token() {
            b'{' => {}
            b'[' => return Err("it is an array".into()),
            b'"' => return Err("it is a string".into()),
            _ => return Err("it does not begin with '{'".into()),
        }
        let start = s.at;
        self.outermost(&mut s, start).map_err(|why| format!("{why} at byte {}", s.at.min(text.len())))?;
        self.keep_rest(&s);
        Ok(())
    }

    fn outermost(&mut self, s: &mut Scanner<'_>, start: usize) -> Result<(), Fault> {
        let is_covered = self.whole(s, ROOT)?;
        s.at = start + 1;
        self.object(s, ROOT, 0, is_covered)?;
        if s.is_at_end() { Ok(()) } else { Err("more text follows") }
    }

    /// Gives the object here to the column that takes it whole, if there is one.
    fn whole(&mut self, s: &mut Scanner<'_>, node: u32) -> Result<bool, Fault> {
        let Some(n) = self.tree.get(node).filter(|n| n.whole != NONE) else { return Ok(false) };
        let (slot, depth) = (n.whole, n.depth);
        let value = json_text(s, depth)?;
        let is_set = self.slots.get_mut(slot as usize).is_some_and(|c| c.set(self.row, value));
        if is_set {
            self.log.push(Event::Set(slot));
        }
        Ok(is_set)
    }

    /// Decodes an object's members, from just after its opening brace. True if columns took all of it.
    fn object(
        &mut self,
        s: &mut Scanner<'_>,
        node: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, Fault> {
        if s.token() == b'}' {
            s.at += 1;
            return Ok(is_covered);
        }
        let keeps = node == ROOT && self.rest.is_some();
        let (mut all_taken, mut last) = (true, NONE);
        loop {
            if s.token() != b'"' {
                return Err(scan::NO_KEY);
            }
            s.at += 1;
            let (child, key) = self.key(s, node, last)?;
            if s.token() != b':' {
                return Err(scan::NO_COLON);
            }
            s.at += 1;
            s.token();
            let from = s.at;
            let is_taken = self.member(s, child, depth + 1, is_covered)?;
            all_taken &= is_taken;
            if keeps && !is_taken {
                self.keep(child, key, Span { from, to: s.at });
            }
            if child != NONE {
                last = child;
            }
            match s.token() {
                b',' => s.at += 1,
                b'}' => break,
                _ => return Err(scan::NO_COMMA),
            }
        }
        s.at += 1;
        Ok(all_taken)
    }

    /// Reads the next key, which follows `last` in its object. Returns its node and its raw text.
    #[inline]
    fn key(&mut self, s: &mut Scanner<'_>, node: u32, last: u32) -> Result<(u32, Span), Fault> {
        let from = s.at;
        let expected = if last == NONE {
            self.tree.get(node).map_or(NONE, |n| n.first)
        } else {
            self.tree.get(last).map_or(NONE, |n| n.next)
        };
        if let Some(n) = self.tree.get(expected)
            && n.is_plain
            && s.passes_key(n.key.as_bytes())
        {
            return Ok((expected, Span { from, to: s.at - 1 }));
        }
        let quoted = s.string()?;
        let mut key = s.text(quoted.span);
        if quoted.is_escaped {
            self.scratch.clear();
            scan::unescape(key.as_bytes(), &mut self.scratch);
            key = std::str::from_utf8(&self.scratch).unwrap_or_default();
        }
        let child = self.tree.child(node, key);
        if child != NONE {
            let before = self.tree.get_mut(if last == NONE { node } else { last });
            match before {
                Some(n) if last == NONE => n.first = child,
                Some(n) => n.next = child,
                None => {}
            }
        }
        Ok((child, quoted.span))
    }

    /// Decodes the value of a key. True if columns took all of it.
    #[inline]
    fn member(
        &mut self,
        s: &mut Scanner<'_>,
        child: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, Fault> {
        let log_from = self.log.len() as u32;
        match self.tree.get_mut(child) {
            None => {
                let is_null = s.peek() == b'n';
                s.skip(depth)?;
                self.untracked += u64::from(!is_covered && !is_null);
                return Ok(is_covered || is_null);
            }
            Some(n) if n.row == self.stamp => {
                let (log, kept) = (n.log, n.kept);
                n.kept = NONE;
                self.undo(log.0 as usize..log.1 as usize);
                if let Some(k) = self.kept.get_mut(kept as usize) {
                    k.is_undone = true;
                }
            }
            Some(n) => (n.row, n.kept) = (self.stamp, NONE),
        }
        let is_taken = self.value(s, child, depth, is_covered)?;
        let log = (log_from, self.log.len() as u32);
        if let Some(n) = self.tree.get_mut(child) {
            n.log = log;
        }
        Ok(is_taken)
    }

    #[inline]
    fn value(&mut self, s: &mut Scanner<'_>, node: u32, depth: u32, is_covered: bool) -> Result<bool, Fault> {
        let from = s.at;
        let value = match s.peek() {
            b'"' => {
                s.at += 1;
                let q = s.string()?;
                let raw = s.text(q.span);
                if q.is_escaped { Value::Escaped(raw) } else { Value::Plain(raw) }
            }
            b'-' | b'0'..=b'9' => match s.number_or_word() {
                Some(n) => {
                    let span = Span { from, to: s.at };
                    match n {
                        Number::Int(v) => Value::Int(v, s.get(span)),
                        Number::Float(v) => Value::Float(v, s.get(span)),
                        Number::Huge => Value::Huge(s.text(span)),
                    }
                }
                None => Value::Word(word(s)?),
            },
            b'{' if (depth as usize) < DEPTH_MAX => return self.nested(s, node, depth, is_covered),
            b'{' | b'[' => json_text(s, depth)?,
            b'n' if s.passes(b"null") => return Ok(true),
            b't' if s.passes(b"true") => Value::Bool(true, "true"),
            b'f' if s.passes(b"false") => Value::Bool(false, "false"),
            _ => Value::Word(word(s)?),
        };
        Ok(self.place(node, value, is_covered))
    }

    fn nested(
        &mut self,
        s: &mut Scanner<'_>,
        node: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, Fault> {
        let start = s.at;
        let n = self.tree.get(node).map(|n| (n.carries, n.has_string, n.is_asked, n.slots.len()));
        let (carries, has_string, is_asked, columns) = n.unwrap_or_default();
        let is_covered = self.whole(s, node)? || is_covered;
        if is_covered && !carries && !has_string && s.at > start {
            return Ok(true);
        }
        // A string column can also hold an object.
        let mut is_text = false;
        if has_string {
            s.at = start;
            let value = json_text(s, depth)?;
            is_text = self.set_all(node, value).0;
        }
        // If the user declared the object a string, its keys need no columns.
        let is_covered = is_covered || (is_asked && is_text);
        if is_covered && !carries && is_text {
            return Ok(true);
        }
        s.at = start + 1;
        if !is_covered && !carries {
            self.note(node, Sort::Object);
        }
        let log_from = self.log.len();
        let is_taken = self.object(s, node, depth, is_covered)? || is_text;
        if columns > 0 && !has_string && !is_covered {
            let log = self.log.get(log_from..).unwrap_or_default();
            // Columns of nested keys may have taken what the user's own column cannot.
            if !(carries && (is_taken || log.iter().any(|e| matches!(e, Event::Set(_))))) {
                self.set_all(node, Value::OddJson(s.text(Span { from: start, to: s.at })));
            }
        }
        Ok(is_taken)
    }

    fn note(&mut self, node: u32, sort: Sort) {
        self.log.push(Event::Unfit(node, sort));
        self.has_unfit = true;
    }

    /// Gives a value to the columns of its path that hold it.
    #[inline]
    pub(super) fn place(&mut self, node: u32, value: Value<'_>, is_covered: bool) -> bool {
        let Some(n) = self.tree.get(node) else {
            self.untracked += u64::from(!is_covered);
            return is_covered;
        };
        // Nearly all paths have one column, and it holds their values.
        if n.only != NONE
            && let Some(s) = self.slots.get_mut(n.only as usize)
            && s.set(self.row, value)
        {
            self.log.push(Event::Set(n.only));
            return self.rest.is_none() || is_covered || !value.is_rounded();
        }
        self.place_apart(node, value, is_covered)
    }

    /// Like `place`, for a path with several columns or none, and for a value that its only column cannot hold.
    #[inline(never)]
    fn place_apart(&mut self, node: u32, value: Value<'_>, is_covered: bool) -> bool {
        let has_plain = self.tree.get(node).is_some_and(|n| n.plain != NONE);
        // Keep the column complete, even though a column above it now has the whole object.
        let (is_taken, is_whole) = self.set_all(node, value);
        if !is_whole && (!is_covered || has_plain) {
            self.note(node, value.sort());
        }
        is_covered || (is_taken && (self.rest.is_none() || !value.is_rounded()))
    }

    /// Returns whether any column of the path took the value, and whether the column that must hold all such values did.
    fn set_all(&mut self, node: u32, value: Value<'_>) -> (bool, bool) {
        let Some(n) = self.tree.get(node) else { return (false, false) };
        let (mut is_taken, mut is_whole, mut refused) = (false, n.is_asked, NONE);
        for slot in &n.slots {
            let Some(s) = self.slots.get_mut(*slot as usize) else { continue };
            if s.set(self.row, value) {
                self.log.push(Event::Set(*slot));
                is_taken = true;
                // A fraction needs a double column, even if the text column beside an integer column took it.
                is_whole |= *slot == n.plain || (*slot == n.text && !matches!(value, Value::Float(..)));
            } else if s.is_asked() || matches!(value, Value::Word(_)) {
                refused = *slot;
            }
        }
        let is_word = matches!(value, Value::Word(_));
        if refused != NONE || (is_word && n.slots.is_empty()) {
            self.refuse(refused, node, value);
        } else if n.slots.is_empty() && self.slots.get(n.whole as usize).is_some_and(Slot::is_asked) {
            self.log.push(Event::Noted(self.reasons.len() as u32));
            self.reasons.push(format!("{}: it is not an object", self.tree.path(node).join(".")));
        }
        (is_taken, is_whole)
    }

    /// Records why a column refused the value, or, for a key without a column, why no column could take it.
    #[cold]
    fn refuse(&mut self, slot: u32, node: u32, value: Value<'_>) {
        let column = self.columns.list().get(slot as usize);
        // Use the path for a column that is about to be renamed, because its name will be stale when this is read.
        let name = match column.filter(|c| !c.takes_name) {
            Some(c) => c.name.clone(),
            None => self.tree.path(node).join("."),
        };
        let why = value.refusal(column.filter(|c| c.is_asked).map(|c| c.kind));
        self.log.push(Event::Noted(self.reasons.len() as u32));
        self.reasons.push(format!("{name}: {why}"));
    }

    /// Undoes a range of the row's undo log.
    fn undo(&mut self, log: std::ops::Range<usize>) {
        for event in self.log.get_mut(log).unwrap_or_default() {
            match *event {
                Event::Set(slot) => {
                    if let Some(s) = self.slots.get_mut(slot as usize) {
                        s.undo(self.row);
                    }
                }
                Event::Noted(at) => {
                    if let Some(reason) = self.reasons.get_mut(at as usize) {
                        reason.clear();
                    }
                }
                Event::Unfit(..) | Event::Undone => {}
            }
            *event = Event::Undone;
        }
    }

    /// Accepts the current row, which decoded.
    fn accept(&mut self) {
        self.objects += 1;
        if !self.reasons.is_empty() {
            self.tell();
        }
        if self.has_unfit {
            for event in &self.log {
                if let Event::Unfit(node, sort) = *event {
                    self.tree.count(node, sort);
                }
            }
        }
    }

    /// Joins the row's reasons into one note.
    #[cold]
    fn tell(&mut self) {
        self.reasons.retain(|why| !why.is_empty());
        let more = self.reasons.len().saturating_sub(NOTES_MAX);
        self.reasons.truncate(NOTES_MAX);
        if !self.reasons.is_empty() {
            let more = if more > 0 { format!("; and {more} more") } else { String::new() };
            self.notes.push((self.row, self.reasons.join("; ") + &more));
        }
    }

    fn keep(&mut self, child: u32, key: Span, value: Span) {
        let at = self.kept.len() as u32;
        if let Some(n) = self.tree.get_mut(child) {
            n.kept = at;
        }
        self.kept.push(Kept { key, value, is_undone: false });
    }

    /// Writes what no column took.
    fn keep_rest(&mut self, s: &Scanner<'_>) {
        let Some(rest) = &mut self.rest else { return };
        let kept = self.kept.iter().filter(|k| !k.is_undone);
        if kept.clone().next().is_none() {
            return;
        }
        rest.set(self.row, |out| {
            for (i, k) in kept.enumerate() {
                out.push(if i == 0 { b'{' } else { b',' });
                if s.is_odd() {
                    let quoted = Span { from: k.key.from - 1, to: k.key.to + 1 };
                    scan::mend(s.text(quoted), out);
                    out.push(b':');
                    scan::mend(s.text(k.value), out);
                } else {
                    out.push(b'"');
                    out.extend_from_slice(s.get(k.key));
                    out.extend_from_slice(b"\":");
                    scan::compact(s.get(k.value), out);
                }
            }
            out.push(b'}');
        });
    }

    /// Writes the fields of a CSV record that no column took; false if there is no room.
    pub(super) fn keep_members(&mut self, members: &[u8]) -> bool {
        let Some(rest) = self.rest.as_mut().filter(|_| !members.is_empty()) else { return true };
        if rest.bytes() + members.len() + 2 > BATCH_BYTES_MAX {
            return false;
        }
        rest.set(self.row, |out| {
            out.push(b'{');
            out.extend_from_slice(members);
            out.push(b'}');
        })
    }
}
