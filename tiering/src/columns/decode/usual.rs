//! The short way through an object's members, for as long as they are the usual ones.
//!
//! A member is usual if its key followed the previous one last time, too, has one column, and has a plain value that this column
//! takes as it is. Nearly all members are.
//!
//! Invariant: a usual member has the same effects as in `json`, which goes on at the first one that is not.

use super::json::{Decoder, Event};
use super::scan::{Number, Scanner, Span};
use crate::columns::slots::Slot;
use crate::columns::tree::NONE;
use crate::columns::value::Value;

/// Gives the value here to the slot. `None` if that takes more; otherwise whether it was set, which null is not.
#[inline(always)]
fn plain_value(s: &mut Scanner<'_>, slot: &mut Slot, row: usize) -> Option<bool> {
    let from = s.at;
    let is_set = match s.peek() {
        b'"' => {
            let (rest, len) = s.plain_string()?;
            slot.set_text_plainly(row, rest, len)
                || slot.set_plainly(row, Value::Plain(s.text(Span { from: from + 1, to: s.at - 1 })))
        }
        b'-' | b'0'..=b'9' => match s.number_or_word()? {
            Number::Int(v) => slot.set_plainly(row, Value::Int(v, &[])),
            Number::Float(v) => slot.set_plainly(row, Value::Float(v, s.get(Span { from, to: s.at }))),
            Number::Huge => false,
        },
        b'n' => return s.passes(b"null").then_some(false),
        b't' => s.passes(b"true") && slot.set_plainly(row, Value::Bool(true, "true")),
        _ => s.passes(b"false") && slot.set_plainly(row, Value::Bool(false, "false")),
    };
    is_set.then_some(true)
}

impl Decoder {
    /// Decodes usual members of the object `node`, from the opening quote of the key that follows `last`, and moves `last` on.
    /// True if it stopped after a member's value, false if before a key.
    #[inline(never)]
    pub(super) fn usual_members(&mut self, scanner: &mut Scanner<'_>, node: u32, last: &mut u32) -> bool {
        let (row, stamp) = (self.row, self.stamp);
        let next = if *last == NONE {
            self.tree.get(node).map(|n| n.first)
        } else {
            self.tree.get(*last).map(|n| n.next)
        };
        // A copy, which can stay in registers.
        let (mut s, mut at) = (scanner.clone(), next.unwrap_or(NONE));
        while let Some(n) = self.tree.get_mut(at).filter(|n| n.row != stamp)
            && let Some(slot) = self.slots.get_mut(n.only as usize)
            && s.passes_lead(&n.lead)
            && let Some(is_set) = plain_value(&mut s, slot, row)
        {
            let from = self.log.len() as u32;
            if is_set {
                self.log.push(Event::Set(n.only, row as u32));
            }
            (n.row, n.kept, n.log) = (stamp, NONE, (from, self.log.len() as u32));
            (*last, at) = (at, n.next);
            if s.peek() != b',' {
                scanner.at = s.at;
                return true;
            }
            s.at += 1;
            s.at += usize::from(s.peek() == b' ');
            scanner.at = s.at;
        }
        false
    }
}
