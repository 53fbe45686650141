//! Gives a decoded value to the columns of its path, and records what they made of it.
//!
//! Invariants:
//! - Everything that a row causes is in its undo log, so a duplicate key or a later fault takes it back.
//! - By the rules of version 4, a number column or a container that does not hold a value gives the row a reason.
//!
//! Called by the decoders of JSON and CSV.

use super::json::{Decoder, Event};
use crate::columns::observed::Sort;
use crate::columns::slots::{Fit, Slot};
use crate::columns::tree::NONE;
use crate::columns::value::Value;

/// Reasons that one row reports; further ones are only counted, unless they are about a column that partitions.
const NOTES_MAX: usize = 3;

/// What the columns of a path made of a value.
#[derive(Clone, Copy, Default)]
pub(super) struct Placed {
    /// Some column has it exactly.
    pub is_taken: bool,
    /// The path needs no other column for it.
    is_whole: bool,
}

impl Decoder {
    pub(super) fn note(&mut self, node: u32, sort: Sort) {
        self.log.push(Event::Unfit(node, sort));
        self.unfit += 1;
    }

    pub(super) fn sort(&self, value: Value<'_>) -> Sort {
        if self.is_inexact { value.sort() } else { value.exact_sort(self.dialect) }
    }

    /// Gives a value to the columns of its path that hold it.
    #[inline]
    pub(super) fn place(&mut self, node: u32, value: Value<'_>, is_covered: bool) -> bool {
        let Some(n) = self.tree.get(node) else {
            self.untracked += u64::from(!is_covered);
            return is_covered;
        };
        // Nearly all paths have one column, and it holds their values.
        if let Some(s) = self.slots.get_mut(n.only as usize)
            && s.set_plainly(self.row, value)
        {
            self.log.push(Event::Set(n.only, self.row as u32));
            return true;
        }
        self.place_apart(node, value, is_covered)
    }

    /// Like `place`, for a path with several columns or none, and for a value that needs a closer look.
    #[inline(never)]
    fn place_apart(&mut self, node: u32, value: Value<'_>, is_covered: bool) -> bool {
        let has_plain = self.tree.get(node).is_some_and(|n| n.plain != NONE);
        // Keep the column complete, even though a column above it now has the whole object.
        let Placed { is_taken, is_whole } = self.set_all(node, value);
        if !is_whole && (!is_covered || has_plain) {
            self.note(node, self.sort(value));
        }
        is_covered || (is_taken && (self.rest.is_none() || !value.is_rounded()))
    }

    pub(super) fn set_all(&mut self, node: u32, value: Value<'_>) -> Placed {
        let Some(n) = self.tree.get(node) else { return Placed::default() };
        let (plain, text, whole, count, level) = (n.plain, n.text, n.whole, n.slots.len(), n.level);
        let (mut out, mut refused) = (Placed { is_taken: false, is_whole: n.is_asked }, NONE);
        let (is_word, mut is_near) = (matches!(value, Value::Word(_)), false);
        for at in 0..count {
            let slot = self.tree.get(node).and_then(|n| n.slots.get(at)).copied().unwrap_or(NONE);
            let Some(s) = self.slots.get_mut(slot as usize) else { continue };
            let (fit, kind) = (s.set(self.row, value), s.target.kind);
            // Other columns become text, unless the value has no say in that, or they partition and so got text beside them.
            let stays =
                || kind.is_number() || kind.is_container() || value.no_value().is_some() || text != NONE;
            let is_strict = fit == Fit::No && slot == plain && !s.is_inexact && stays();
            match fit {
                Fit::Exact | Fit::Near => self.log.push(Event::Set(slot, self.row as u32)),
                Fit::No
                    if !s.is_replaced && (s.is_asked() || is_strict || (is_word && !kind.is_container())) =>
                {
                    refused = slot;
                }
                Fit::No | Fit::Null => {}
            }
            if fit == Fit::Near && !s.is_replaced {
                let why = s.target.doubt(value);
                self.explain(slot, &why);
                is_near = true;
            }
            self.watch(slot, value);
            out.is_taken |= fit == Fit::Exact;
            // A wider type may hold a number, even if the text column beside a narrow one took it.
            out.is_whole |= fit != Fit::No && (slot == plain || (slot == text && !self.may_widen(value)));
        }
        out.is_taken &= !is_near;
        if refused != NONE || (is_word && count == 0 && level == 0) {
            self.refuse(refused, node, value);
        } else if count == 0 && self.slots.get(whole as usize).is_some_and(Slot::is_asked) {
            self.add_reason(format!("{}: it is not an object", self.tree.path(node).join(".")));
        }
        out
    }

    fn may_widen(&self, value: Value<'_>) -> bool {
        let never = [Sort::Text, Sort::Json, Sort::Code, Sort::Bool, Sort::Int, Sort::Date, Sort::Time];
        !never.contains(&self.sort(value))
    }

    /// Counts the value if its column has not had one of its sort.
    pub(super) fn watch(&mut self, slot: u32, value: Value<'_>) {
        if let Some(sort) = self.slots.get(slot as usize).and_then(|s| s.news(value)) {
            self.log.push(Event::Taken(slot, sort));
            self.unfit += 1;
        }
    }

    /// Records why a column refused the value, or, for a key without a column, why no column could take it.
    #[cold]
    fn refuse(&mut self, slot: u32, node: u32, value: Value<'_>) {
        let Some(c) = self.columns.list().get(slot as usize) else {
            // The reason must stay in one piece for those who split a row's error.
            let name = self.tree.path(node).join(".").replace(crate::row_error::AND, ", ");
            return self.add_reason(format!("{name}: {}", value.refusal(None)));
        };
        let kind = Some(c.kind).filter(|_| c.is_asked || !matches!(value, Value::Word(_)));
        self.explain(slot, &value.refusal(kind));
    }

    /// Gives the row a reason about this column.
    #[cold]
    pub(super) fn explain(&mut self, slot: u32, why: &str) {
        let Some(c) = self.columns.list().get(slot as usize) else { return };
        // Use the path for a column that is about to be renamed, because its name will be stale when this is read.
        let name = if c.takes_name && c.parent.is_none() {
            crate::columns::path::shown(&c.path)
        } else {
            self.columns.full_name(c)
        };
        self.add_reason(format!("{name}: {why}"));
    }

    fn add_reason(&mut self, reason: String) {
        self.log.push(Event::Noted(self.reasons.len() as u32));
        self.reasons.push(reason);
    }

    /// Undoes a range of the row's undo log.
    pub(super) fn undo(&mut self, log: std::ops::Range<usize>) {
        for event in self.log.get_mut(log).unwrap_or_default() {
            match std::mem::replace(event, Event::Undone) {
                Event::Set(slot, row) => {
                    if let Some(s) = self.slots.get_mut(slot as usize) {
                        s.undo(row as usize);
                    }
                }
                Event::Noted(at) => {
                    if let Some(reason) = self.reasons.get_mut(at as usize) {
                        reason.clear();
                    }
                }
                Event::Unfit(..) | Event::Taken(..) | Event::Undone => {}
            }
        }
    }

    /// Accepts the current row, which decoded.
    pub(super) fn accept(&mut self) {
        self.objects += 1;
        if !self.reasons.is_empty() {
            self.tell();
        }
        for event in self.log.iter().take(if self.unfit > 0 { usize::MAX } else { 0 }) {
            match *event {
                Event::Unfit(node, sort) => self.tree.count(node, sort),
                Event::Taken(slot, sort) => {
                    if let Some(s) = self.slots.get_mut(slot as usize) {
                        s.taken.add(sort, 1);
                    }
                }
                _ => {}
            }
        }
    }

    /// Returns how many it has dropped. Those of partition columns stay, because `lake status` counts rows by them.
    fn cut_reasons(&mut self) -> usize {
        let kept = Vec::from_iter(self.columns.list().iter().filter(|c| c.keeps_type));
        let goes = |why: &mut String| {
            !kept.iter().any(|c| why.strip_prefix(&c.name).is_some_and(|rest| rest.starts_with(": ")))
        };
        self.reasons.extract_if(NOTES_MAX.., goes).count()
    }

    /// Joins the row's reasons into one note.
    #[cold]
    pub(super) fn tell(&mut self) {
        self.reasons.retain(|why| !why.is_empty());
        let more = if self.reasons.len() > NOTES_MAX { self.cut_reasons() } else { 0 };
        if !self.reasons.is_empty() {
            let more = if more > 0 { format!("; and {more} more") } else { String::new() };
            // The row's key may have given reasons already.
            let before = self.notes.pop_if(|(row, _)| *row == self.row).map(|(_, text)| text + "; ");
            self.notes.push((self.row, before.unwrap_or_default() + &self.reasons.join("; ") + &more));
        }
    }
}
