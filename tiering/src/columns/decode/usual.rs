//! The short way through an object's members, for as long as they are the usual ones.
//!
//! A member is usual if its key followed the previous one last time, too, has one column, and has a plain value that this column
//! takes as it is. Nearly all members are.
//!
//! A *node* is a path of keys in the decoder's tree. Its `lead` is the text `"key":`, and `only` is the *slot* (the builder) of
//! its column if it has just one. A *stamp* tells one record or element from all others.
//!
//! Invariant: a usual member has the same effects as in `object`, which goes on at the first one that is not.

use super::json::{RecordDecoder, RowEvent};
use super::scan::{JsonNumber, JsonScanner, TextSpan};
use crate::columns::slots::ColumnSlot;
use crate::columns::tree::NONE;
use crate::columns::value::ScannedValue;

/// Where the fast path left the scanner.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FastPathStop {
    /// The next member is not a usual one.
    BeforeKey,
    /// No comma directly follows the last member, as at the end of the object.
    AfterValue,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum UsualValue {
    Set,
    Null,
}

/// Reads the next value into the slot. `None` if it needs the slow path; the scanner's position is then meaningless.
#[inline(always)]
fn set_usual_value(scanner: &mut JsonScanner<'_>, slot: &mut ColumnSlot, row: usize) -> Option<UsualValue> {
    // A slot's `plainly` setters return false if the value needs more than to be stored, as one of another type does.
    let from = scanner.at;
    let is_set = match scanner.peek() {
        b'"' => {
            // A plain string has no escapes. It is the first `len` bytes of `rest`. The first setter is for text
            // columns, and the second parses dates and times.
            let (rest, len) = scanner.read_plain_string()?;
            let inside_quotes = TextSpan { from: from + 1, to: scanner.at - 1 };
            slot.set_text_plainly(row, rest, len)
                || slot.set_plainly(row, ScannedValue::Plain(scanner.text_of(inside_quotes)))
        }
        b'-' | b'0'..=b'9' => match scanner.try_number()? {
            // `set_plainly` does not look at an integer's text.
            JsonNumber::Int(int) => slot.set_plainly(row, ScannedValue::Int(int, &[])),
            JsonNumber::Float(float) => {
                slot.set_plainly(row, ScannedValue::Float(float, scanner.bytes_since(from)))
            }
            JsonNumber::Huge => false,
        },
        b'n' => return scanner.consume_word(b"null").then_some(UsualValue::Null),
        b't' => scanner.consume_word(b"true") && slot.set_plainly(row, ScannedValue::Bool(true, "true")),
        _ => scanner.consume_word(b"false") && slot.set_plainly(row, ScannedValue::Bool(false, "false")),
    };
    is_set.then_some(UsualValue::Set)
}

impl RecordDecoder {
    /// The node of the key that followed `previous` in `object` last time, or came first if `previous` is `NONE`.
    #[inline(always)]
    pub(super) fn expected_key(&self, object: u32, previous: u32) -> u32 {
        if previous == NONE {
            self.tree.get(object).map_or(NONE, |node| node.first)
        } else {
            self.tree.get(previous).map_or(NONE, |node| node.next)
        }
    }

    /// Decodes usual members of `object`, from the opening quote of the key that follows `previous`, and moves `previous` on.
    #[inline(never)]
    pub(super) fn decode_usual_members(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        object: u32,
        previous: &mut u32,
    ) -> FastPathStop {
        let row = self.row;
        let stamp = self.stamp;
        let mut expected = self.expected_key(object, *previous);
        // A copy can stay in registers, and `scanner` moves only past members that are complete.
        let mut ahead = scanner.clone();

        // A node that has this stamp already is a duplicate key, whose first value the slow path must undo.
        while let Some(node) = self.tree.get_mut(expected)
            && node.row != stamp
            && let Some(slot) = self.slots.get_mut(node.only as usize)
            && ahead.consume_member_prefix(&node.lead)
            && let Some(value) = set_usual_value(&mut ahead, slot, row)
        {
            let log_from = self.undo_log.len() as u32;
            if value == UsualValue::Set {
                self.undo_log.push(RowEvent::Set { slot: node.only, row: row as u32 });
            }
            // A duplicate of this key would have to undo these events. `kept` is a member's place among the row's
            // values that no column took, so this one has none.
            node.row = stamp;
            node.kept = NONE;
            node.log = log_from..self.undo_log.len() as u32;

            *previous = expected;
            expected = node.next;

            if ahead.peek() != b',' {
                scanner.at = ahead.at;
                return FastPathStop::AfterValue;
            }
            ahead.at += 1;
            ahead.at += usize::from(ahead.peek() == b' ');
            scanner.at = ahead.at;
        }
        FastPathStop::BeforeKey
    }
}
