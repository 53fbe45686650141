//! The audit log's decisions: which events become rows, and which partition takes them.
//!
//! Invariants: the counts of all rows add up to the number of events, because what finds no room is counted in a row of its own;
//! changes are never folded, and other events cannot take their room; memory is bounded. Used by the broker's `security::audit`.

pub mod place;

use crate::clock::Now;
use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The topic of the audit log, and the name of its table.
pub const TOPIC: &str = "_lipno_audit";
/// Rows that may wait to be written. Changes are counted apart, and above this number their senders wait.
pub const ROWS_MAX: usize = 8_192;
/// One request may remove every ACL that a cluster can have.
const CHANGES_MAX: usize = 16 * ROWS_MAX;
/// Repeats of an event within this time become one row.
pub const FOLD_MS: i64 = 10_000;
const FOLDS_MAX: usize = 4 * ROWS_MAX;
/// Different refusals of one principal that are told apart within `FOLD_MS`. Without a bound, a user without any right could
/// fill the disk by asking for ever new names.
const REFUSALS_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Login,
    /// A decision on a right.
    #[default]
    Access,
    /// Something that an administrator did.
    Change,
    /// Of certificates.
    Reload,
    /// Events for which there was no room.
    Dropped,
}

impl Kind {
    /// As the column `kind` has it.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Login => "login",
            Kind::Access => "access",
            Kind::Change => "change",
            Kind::Reload => "reload",
            Kind::Dropped => "dropped",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    #[default]
    Allowed,
    Denied,
    /// It passed only because of the dry run.
    WouldDeny,
    Failed,
    Unknown,
}

impl Outcome {
    /// As the column `result` has it.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Allowed => "allowed",
            Outcome::Denied => "denied",
            Outcome::WouldDeny => "would_deny",
            Outcome::Failed => "failed",
            Outcome::Unknown => "unknown",
        }
    }

    fn is_refusal(self) -> bool {
        matches!(self, Outcome::Denied | Outcome::Failed)
    }
}

/// What happened. An empty text does not apply, and no text may hold a secret.
#[derive(Clone, Copy, Debug, Default)]
pub struct Event<'a> {
    pub kind: Kind,
    pub outcome: Outcome,
    /// With its type, as in `User:alice`.
    pub principal: &'a str,
    pub address: Option<IpAddr>,
    pub listener: &'a str,
    pub api: &'a str,
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource: &'a str,
    pub detail: &'a str,
}

/// An event that owns its texts, each cut to 1 KiB.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kept {
    kind: Kind,
    outcome: Outcome,
    address: Option<IpAddr>,
    texts: [Box<str>; 7],
}

impl Kept {
    pub fn of(e: &Event<'_>) -> Kept {
        let cut = |text: &str| match text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX)) {
            (whole, "") => Box::from(whole),
            (start, _) => format!("{start}...").into(),
        };
        let texts = [e.resource, e.principal, e.listener, e.api, e.operation, e.resource_type, e.detail];
        let address = e.address.map(|a| a.to_canonical());
        Kept { kind: e.kind, outcome: e.outcome, address, texts: texts.map(cut) }
    }

    pub fn event(&self) -> Event<'_> {
        let Kept { kind, outcome, address, .. } = *self;
        let [resource, principal, listener, api, operation, resource_type, detail] = &self.texts;
        Event { kind, outcome, principal, address, listener, api, operation, resource_type, resource, detail }
    }
}

/// `count` equal events, of which the last was at `wall_ms`.
#[derive(Debug)]
pub struct Row {
    pub what: Arc<Kept>,
    pub wall_ms: i64,
    pub count: u64,
}

#[derive(Default)]
struct Tally {
    count: u64,
    wall_ms: i64,
}

impl Tally {
    fn add(&mut self, now: Now) {
        *self = Tally { count: self.count + 1, wall_ms: now.wall_ms };
    }

    fn row(self, what: Arc<Kept>) -> Option<Row> {
        (self.count > 0).then_some(Row { what, wall_ms: self.wall_ms, count: self.count })
    }
}

/// Events on their way to the writer. The first of its kind is a row at once, so that a crash can only cost repeats.
#[derive(Default)]
pub struct Queue {
    rows: Vec<Row>,
    /// How many of `rows` are changes.
    changes: usize,
    repeats: BTreeMap<Arc<Kept>, Tally>,
    /// When each of `repeats` ends on the monotonic clock, the earliest first.
    ends: VecDeque<(i64, Arc<Kept>)>,
    /// How many of `repeats` are refusals, by principal.
    refusals: BTreeMap<Box<str>, usize>,
    dropped: Tally,
}

impl Queue {
    /// True if the writer has something new to take.
    pub fn push(&mut self, now: Now, what: Kept) -> bool {
        let e = what.event();
        let is_change = e.kind == Kind::Change && e.outcome != Outcome::Denied;
        if !is_change && let Some(tally) = self.repeats.get_mut(&what) {
            tally.add(now);
            return false;
        }
        const MANY: &str = "too many different refusals to name each";
        let is_refusal = !is_change && e.outcome.is_refusal();
        if is_refusal && e.detail != MANY && self.refusals.get(e.principal) >= Some(&REFUSALS_MAX) {
            return self.push(now, Kept::of(&Event { address: None, resource: "", detail: MANY, ..e }));
        }
        let others = self.rows.len() - self.changes;
        let has_room = if is_change { self.changes < CHANGES_MAX } else { others < ROWS_MAX };
        if !has_room {
            self.dropped.add(now);
            return false;
        }
        let what = Arc::new(what);
        if is_change {
            self.changes += 1;
        } else if self.repeats.len() < FOLDS_MAX {
            if is_refusal {
                *self.refusals.entry(what.event().principal.into()).or_default() += 1;
            }
            self.repeats.insert(what.clone(), Tally::default());
            self.ends.push_back((now.mono_ms + FOLD_MS, what.clone()));
        }
        self.rows.push(Row { what, wall_ms: now.wall_ms, count: 1 });
        true
    }

    /// False while administrators must wait with their next change.
    pub fn has_room(&self) -> bool {
        self.changes < ROWS_MAX
    }

    /// When `take` is due although nothing is pushed, on the monotonic clock.
    pub fn due_ms(&self) -> Option<i64> {
        self.ends.front().map(|(end_ms, _)| *end_ms)
    }

    /// All rows that are complete at this monotonic time; `i64::MAX` leaves nothing behind.
    pub fn take(&mut self, mono_ms: i64) -> Vec<Row> {
        let mut rows = std::mem::take(&mut self.rows);
        self.changes = 0;
        while let Some((_, what)) = self.ends.pop_front_if(|(end_ms, _)| *end_ms <= mono_ms) {
            let e = what.event();
            if e.outcome.is_refusal()
                && let Some((principal, n @ 2..)) = self.refusals.remove_entry(e.principal)
            {
                self.refusals.insert(principal, n - 1);
            }
            rows.extend(self.repeats.remove(&what).and_then(|tally| tally.row(what)));
        }
        rows.extend(std::mem::take(&mut self.dropped).row(dropped("the queue was full")));
        rows
    }
}

/// What stands for events that are missing for this reason.
pub fn dropped(detail: &str) -> Arc<Kept> {
    Arc::new(Kept::of(&Event { kind: Kind::Dropped, outcome: Outcome::Unknown, detail, ..Event::default() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(q: &mut Queue, ms: i64, e: Event<'_>) -> bool {
        q.push(Now { mono_ms: ms, wall_ms: 1_000_000 + ms }, Kept::of(&e))
    }

    fn read(resource: &str) -> Event<'_> {
        Event { principal: "User:a", resource, ..Event::default() }
    }

    fn counts(rows: Vec<Row>) -> Vec<(i64, u64)> {
        rows.iter().map(|r| (r.wall_ms - 1_000_000, r.count)).collect()
    }

    #[test]
    fn the_first_event_is_a_row_at_once_and_its_repeats_are_one_later() {
        let mut q = Queue::default();
        assert_eq!([0, 5, 9].map(|ms| push(&mut q, ms, read("t"))), [true, false, false]);
        assert!(push(&mut q, 10, read("u")));
        assert_eq!(counts(q.take(FOLD_MS - 1)), [(0, 1), (10, 1)]);
        assert_eq!(q.due_ms(), Some(FOLD_MS));
        assert_eq!(counts(q.take(FOLD_MS + 10)), [(9, 2)]);
        assert_eq!(q.due_ms(), None, "an idle writer sleeps");
        assert!(push(&mut q, FOLD_MS + 11, read("t")));
    }

    #[test]
    fn a_full_queue_counts_reads_and_keeps_every_change() {
        let mut q = Queue::default();
        for n in 0..ROWS_MAX + 7 {
            assert_eq!(push(&mut q, 0, read(&n.to_string())), n < ROWS_MAX);
        }
        for n in 0..ROWS_MAX + 3 {
            assert_eq!(q.has_room(), n < ROWS_MAX);
            assert!(push(&mut q, 0, Event { kind: Kind::Change, ..read("t") }));
        }
        let rows = q.take(0);
        let of = |kind| rows.iter().filter(|r| r.what.kind == kind).map(|r| r.count as usize).sum::<usize>();
        assert_eq!([Kind::Access, Kind::Change, Kind::Dropped].map(of), [ROWS_MAX, ROWS_MAX + 3, 7]);
        assert!(q.has_room() && q.take(i64::MAX).is_empty());
    }

    #[test]
    fn one_principals_refusals_crowd_nothing_out() {
        let mut q = Queue::default();
        for n in 0..2 * ROWS_MAX {
            push(&mut q, 0, Event { outcome: Outcome::Denied, ..read(&n.to_string()) });
        }
        assert!(push(&mut q, 0, read("payments")));
        assert!(push(&mut q, 0, Event { outcome: Outcome::Denied, principal: "User:b", ..read("payments") }));
        let rows = q.take(FOLD_MS);
        assert_eq!(rows.len(), REFUSALS_MAX + 4);
        assert_eq!(rows.iter().filter(|r| r.what.event().resource == "payments").count(), 2);
        assert_eq!(rows.iter().map(|r| r.count as usize).sum::<usize>(), 2 * ROWS_MAX + 2);
        assert!(q.refusals.is_empty() && q.repeats.is_empty());
    }

    #[test]
    fn texts_are_cut_between_characters_and_addresses_have_one_form() {
        let kept =
            Kept::of(&Event { address: "::ffff:127.0.0.1".parse().ok(), ..read(&"€".repeat(9_000)) });
        assert_eq!(kept.event().resource, format!("{}...", "€".repeat(341)));
        assert_eq!(kept.event().address, "127.0.0.1".parse().ok());
    }
}
