//! Decodes the members of JSON objects into the columns of their paths, and keeps those that no column took.
//!
//! Throughout, `depth` is the number of objects and arrays around a value, and `is_covered` says that a column already holds a
//! whole object around it.
//!
//! A *slot* builds one column, and a *node* is a path of keys in the decoder's tree; `NONE` stands for neither. `rest` builds
//! `value_rest`, the column for leftover members in a table without raw values. `note_unfit`, `note_new_sort` and `sample_keys`
//! only count, for the inference of columns. `undo_log` has all that the row has caused, so that it can be taken back.
//!
//! Called by `json`, which states the invariants, and by `nested` for the fields of structs.

use super::escapes;
use super::json::{RecordDecoder, RowEvent};
use super::scan::{self, JsonNumber, JsonScanner, SyntaxError, TextSpan};
use super::usual::FastPathStop;
use crate::columns::observed::ValueSort;
use crate::columns::path;
use crate::columns::slots::ValueFit;
use crate::columns::tree::{NONE, ROOT};
use crate::columns::value::ScannedValue;

/// A member of the outermost object that no column took, or not all of it.
#[derive(Clone, Copy)]
pub(super) struct LeftoverMember {
    /// The key's text between its quotes.
    key: TextSpan,
    value: TextSpan,
    /// A later member has the same key.
    is_undone: bool,
}

/// Reads the next value as JSON text.
pub(super) fn read_json_text<'a>(
    scanner: &mut JsonScanner<'a>,
    depth: u32,
) -> Result<ScannedValue<'a>, SyntaxError> {
    let (span, form) = scanner.skip_value(depth)?;
    Ok(ScannedValue::json(scanner.text_of(span), form))
}

/// Reads the next value, which is no array and no object; `None` for null.
#[inline]
pub(super) fn read_scalar<'a>(
    scanner: &mut JsonScanner<'a>,
) -> Result<Option<ScannedValue<'a>>, SyntaxError> {
    let from = scanner.at;
    let value = match scanner.peek() {
        b'"' => {
            scanner.at += 1;
            let string = scanner.read_string()?;
            let raw = scanner.text_of(string.span);
            if string.is_escaped { ScannedValue::Escaped(raw) } else { ScannedValue::Plain(raw) }
        }
        b'-' | b'0'..=b'9' => match scanner.try_number() {
            Some(JsonNumber::Int(int)) => ScannedValue::Int(int, scanner.bytes_since(from)),
            Some(JsonNumber::Float(float)) => ScannedValue::Float(float, scanner.bytes_since(from)),
            Some(JsonNumber::Huge) => ScannedValue::Huge(scanner.text_since(from)),
            None => ScannedValue::Word(scanner.read_bare_word()?),
        },
        b'n' if scanner.consume_word(b"null") => return Ok(None),
        b't' if scanner.consume_word(b"true") => ScannedValue::Bool(true, "true"),
        b'f' if scanner.consume_word(b"false") => ScannedValue::Bool(false, "false"),
        _ => ScannedValue::Word(scanner.read_bare_word()?),
    };
    Ok(Some(value))
}

impl RecordDecoder {
    /// Decodes a record's value into the current row, or says why it is no JSON object.
    pub(super) fn decode_json_record(&mut self, text: &str) -> Result<(), String> {
        let mut scanner = JsonScanner::new(text);
        match scanner.peek_token() {
            b'{' => {}
            b'[' => return Err("it is an array".into()),
            b'"' => return Err("it is a string".into()),
            _ => return Err("it does not begin with '{'".into()),
        }

        if let Err(error) = self.decode_outermost(&mut scanner) {
            return Err(format!("{error} at byte {}", scanner.at.min(text.len())));
        }
        self.write_json_leftovers(&scanner);
        Ok(())
    }

    /// Reads the record's object for the column of whole objects, if there is one, and then again member by member.
    fn decode_outermost(&mut self, scanner: &mut JsonScanner<'_>) -> Result<(), SyntaxError> {
        let opening_brace = scanner.at;
        let is_covered = self.set_whole_object(scanner, ROOT)?;

        scanner.at = opening_brace + 1;
        self.decode_members(scanner, ROOT, 0, is_covered)?;
        if scanner.is_at_end() { Ok(()) } else { Err("more text follows") }
    }

    /// If the path has a column for whole objects, reads the next object into it as JSON text. True if that column took it.
    fn set_whole_object(&mut self, scanner: &mut JsonScanner<'_>, node_id: u32) -> Result<bool, SyntaxError> {
        let Some(node) = self.tree.get(node_id).filter(|node| node.whole != NONE) else { return Ok(false) };
        let slot_id = node.whole;
        let depth = node.depth;

        let from = scanner.at;
        let value = read_json_text(scanner, depth)?;
        let Some(slot) = self.slots.get_mut(slot_id as usize) else { return Ok(false) };
        if slot.set(self.row, value) != ValueFit::Exact {
            return Ok(false);
        }

        self.undo_log.push(RowEvent::Set { slot: slot_id, row: self.row as u32 });
        self.note_new_sort(slot_id, value);
        self.sample_keys(scanner.text_since(from), slot_id, node_id, depth);
        Ok(true)
    }

    /// Decodes the members of the object at the node `object`, from just after its opening brace. True if columns took all of it.
    pub(super) fn decode_members(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        object: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, SyntaxError> {
        if scanner.peek_token() == b'}' {
            scanner.at += 1;
            return Ok(is_covered);
        }

        let keeps_leftovers = object == ROOT && self.rest.is_some();
        let mut is_all_taken = true;
        let mut previous = NONE;
        loop {
            // The fast path takes simple members that come in the same order as last time. The one at which it stops is read
            // here.
            if self.decode_usual_members(scanner, object, &mut previous) == FastPathStop::BeforeKey {
                scanner.expect_token(b'"', scan::NO_KEY)?;
                let (child, key) = self.resolve_key(scanner, object, previous)?;
                scanner.expect_token(b':', scan::NO_COLON)?;
                scanner.skip_spaces();

                let from = scanner.at;
                let is_taken = self.decode_member_value(scanner, child, depth + 1, is_covered)?;
                is_all_taken &= is_taken;
                if keeps_leftovers && !is_taken {
                    self.keep_leftover(child, key, TextSpan { from, to: scanner.at });
                }
                if child != NONE {
                    previous = child;
                }
            }

            match scanner.peek_token() {
                b',' => scanner.at += 1,
                b'}' => break,
                _ => return Err(scan::NO_COMMA),
            }
            scanner.skip_spaces();
        }

        scanner.at += 1;
        Ok(is_all_taken)
    }

    /// Reads the key that follows `previous` in `object`, from just after its opening quote. Returns its node, which is `NONE`
    /// if the tree does not take the key, and its raw text.
    #[inline]
    fn resolve_key(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        object: u32,
        previous: u32,
    ) -> Result<(u32, TextSpan), SyntaxError> {
        let from = scanner.at;
        // Try the key that came here last time. If it needs no escapes (`is_plain`), its bytes can be compared directly.
        let expected = self.expected_key(object, previous);
        if let Some(node) = self.tree.get(expected)
            && node.is_plain
            && scanner.consume_key(node.key.as_bytes())
        {
            return Ok((expected, TextSpan { from, to: scanner.at - 1 }));
        }

        let string = scanner.read_string()?;
        let mut key = scanner.text_of(string.span);
        if string.is_escaped {
            self.unescaped_key.clear();
            escapes::unescape(key.as_bytes(), &mut self.unescaped_key);
            key = std::str::from_utf8(&self.unescaped_key).unwrap_or_default();
        }

        // The tree marks the step into a container with reserved keys, whose nodes a record must not reach.
        let child = if path::is_step(key) { NONE } else { self.tree.child(object, key) };
        if child != NONE {
            self.remember_key_order(object, previous, child);
        }
        Ok((child, string.span))
    }

    /// Makes `child` the key that is expected after `previous` in the next such object.
    #[inline]
    fn remember_key_order(&mut self, object: u32, previous: u32, child: u32) {
        if previous == NONE {
            if let Some(node) = self.tree.get_mut(object) {
                node.first = child;
            }
        } else if let Some(node) = self.tree.get_mut(previous) {
            node.next = child;
        }
    }

    /// Decodes the value of a key, in place of an earlier value of the same key. True if columns took all of it.
    #[inline]
    fn decode_member_value(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, SyntaxError> {
        let Some(node) = self.tree.get_mut(node_id) else {
            // The tree did not take the key, so the batch only counts that it has missed a value.
            let is_null = scanner.peek() == b'n';
            scanner.skip_value(depth)?;
            self.untracked += u64::from(!is_covered && !is_null);
            return Ok(is_covered || is_null);
        };

        // Each record or element has its own stamp. A node keeps the stamp, the events and the leftover of its last occurrence.
        let is_duplicate = node.row == self.stamp;
        node.row = self.stamp;
        let earlier_leftover = std::mem::replace(&mut node.kept, NONE);
        if is_duplicate {
            let earlier_events = node.log.start as usize..node.log.end as usize;
            self.undo(earlier_events);
            if let Some(leftover) = self.leftovers.get_mut(earlier_leftover as usize) {
                leftover.is_undone = true;
            }
        }

        let log_from = self.undo_log.len() as u32;
        let is_taken = self.decode_value(scanner, node_id, depth, is_covered)?;
        if let Some(node) = self.tree.get_mut(node_id) {
            node.log = log_from..self.undo_log.len() as u32;
        }
        Ok(is_taken)
    }

    /// Decodes the next value into the columns of its path. True if it is null or columns took all of it.
    #[inline]
    pub(super) fn decode_value(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, SyntaxError> {
        if matches!(scanner.peek(), b'{' | b'[') {
            return self.decode_container(scanner, node_id, depth, is_covered);
        }
        match read_scalar(scanner)? {
            Some(value) => Ok(self.place(node_id, value, is_covered)),
            None => Ok(true),
        }
    }

    /// Decodes an object whose keys may have top-level columns of their own. It is read up to three times: for the column of
    /// whole objects, for string columns, and member by member. True if columns took all of it.
    pub(super) fn decode_flattened_object(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, SyntaxError> {
        let start = scanner.at;
        let node = self.tree.get(node_id);
        let has_columns = node.is_some_and(|node| !node.slots.is_empty());
        let has_columns_below = node.is_some_and(|node| node.carries);
        let has_string_column = node.is_some_and(|node| node.has_string);
        let is_declared = node.is_some_and(|node| node.is_asked);

        let is_covered = self.set_whole_object(scanner, node_id)? || is_covered;
        let is_past_object = scanner.at > start;
        if is_covered && !has_columns_below && !has_string_column && is_past_object {
            return Ok(true);
        }

        let mut is_taken_as_text = false;
        if has_string_column {
            scanner.at = start;
            let value = read_json_text(scanner, depth)?;
            is_taken_as_text = self.set_all_columns(node_id, value).is_taken;
        }
        // If the user declared the object a string, its keys need no columns.
        let is_covered = is_covered || (is_declared && is_taken_as_text);
        if is_covered && !has_columns_below && is_taken_as_text {
            return Ok(true);
        }

        scanner.at = start + 1;
        if !is_covered && !has_columns_below {
            self.note_unfit(node_id, ValueSort::Object);
        }
        let log_from = self.undo_log.len();
        let counted_before = self.events_to_count;
        let is_taken = self.decode_members(scanner, node_id, depth, is_covered)? || is_taken_as_text;
        if is_covered {
            return Ok(is_taken);
        }

        // Inference counts the objects that bring new keys. `events_to_count` has grown if a member fitted no column,
        // or was a new sort of value for one.
        if self.is_inferring && has_columns_below && self.events_to_count > counted_before {
            self.note_unfit(node_id, ValueSort::Object);
        }

        // The path's own columns get the chance to refuse the object, unless columns of nested keys have taken some of it.
        if has_columns && !has_string_column {
            let events = self.undo_log.get(log_from..).unwrap_or_default();
            let is_taken_below = has_columns_below && (is_taken || events.iter().any(RowEvent::is_set));
            if !is_taken_below {
                // A refusal goes into the row's error. `OddJson` is text that need not be strict JSON.
                self.set_all_columns(node_id, ScannedValue::OddJson(scanner.text_since(start)));
            }
        }
        Ok(is_taken)
    }

    /// Remembers a member that no column took. Its node learns where, so that a duplicate key can take it back.
    fn keep_leftover(&mut self, node_id: u32, key: TextSpan, value: TextSpan) {
        if let Some(node) = self.tree.get_mut(node_id) {
            node.kept = self.leftovers.len() as u32;
        }
        self.leftovers.push(LeftoverMember { key, value, is_undone: false });
    }

    /// Writes the members that no column took to the row's cell of `rest`, as a valid and compact JSON object.
    fn write_json_leftovers(&mut self, scanner: &JsonScanner<'_>) {
        let Some(rest) = &mut self.rest else { return };
        if self.leftovers.iter().all(|member| member.is_undone) {
            return;
        }

        let members = self.leftovers.iter().filter(|member| !member.is_undone);
        rest.set(self.row, |out| {
            for (index, member) in members.enumerate() {
                out.push(if index == 0 { b'{' } else { b',' });
                member.write(scanner, out);
            }
            out.push(b'}');
        });
    }
}

impl LeftoverMember {
    /// Appends `"key":value`, which is repaired if the scanner met anything in the record that is not JSON.
    fn write(&self, scanner: &JsonScanner<'_>, out: &mut Vec<u8>) {
        if scanner.deviations() > 0 {
            let quoted_key = TextSpan { from: self.key.from - 1, to: self.key.to + 1 };
            escapes::mend(scanner.text_of(quoted_key), out);
            out.push(b':');
            escapes::mend(scanner.text_of(self.value), out);
        } else {
            out.push(b'"');
            out.extend_from_slice(scanner.bytes_of(self.key));
            out.extend_from_slice(b"\":");
            escapes::compact(scanner.bytes_of(self.value), out);
        }
    }
}
