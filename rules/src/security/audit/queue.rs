//! Events on their way to the writer: which become rows, which are folded into one, and which are only counted.
//!
//! Invariants:
//! - The counts of all rows add up to the number of events.
//! - A use of a topic is in a row with its principal and topic, or is refused.
//! - Changes that were made are never folded.
//! - Memory is bounded in bytes, and one sender gets a quarter of a lane.

use super::share::{ANONYMOUS, Lane, Sender, Shares};
use super::{Event, Kept, Kind, Outcome, Row, Weight, dropped};
use crate::clock::Now;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Repeats of an event within this time become one row.
pub(super) const FOLD_MS: i64 = 10_000;
/// The same for counts and for brief uses. A flood keeps both coming, so they must be rare.
pub(super) const COUNT_FOLD_MS: i64 = 60_000;
pub(super) const BRIEF_FOLD_MS: i64 = 86_400_000;
/// Most bytes of events whose repeats are counted, for each of these fold times. Above it, the oldest folds end early.
pub(super) const FOLDS_BYTES_MAX: usize = 8 << 20;
/// Above this many bytes of waiting changes, the senders of further ones wait.
pub(super) const CHANGES_BYTES_USUAL: usize = 2 << 20;
/// Between two looks for senders that can be forgotten.
const FORGET_MS: i64 = 1_000;

/// Most bytes of a lane's rows that wait to be written.
pub(super) fn bytes_max(lane: Lane) -> usize {
    match lane {
        Lane::Count => 2 << 20,
        Lane::Other => 4 << 20,
        Lane::Use | Lane::Brief => 8 << 20,
        Lane::Change => 16 << 20,
        // One request may remove every ACL that a cluster can have.
        Lane::Administration => 64 << 20,
    }
}

fn lane_of(e: &Event<'_>) -> Lane {
    let is_made = e.kind == Kind::Change && matches!(e.outcome, Outcome::Allowed | Outcome::Unknown);
    match e.weight {
        Weight::Use => Lane::Use,
        _ if !is_made => Lane::Other,
        // Without an address it comes from the broker's own machine.
        Weight::Usual if e.address.is_some() => Lane::Change,
        _ => Lane::Administration,
    }
}

/// Why an event got no row of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    Share,
    /// The writer is behind.
    Room,
}

/// What became of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is a row, or is counted as a repeat of one.
    Kept,
    /// A use whose row has only principal, operation and topic.
    Shortened,
    /// It is counted in a `dropped` row of its sender.
    Dropped(Lack),
    /// A use that got no row, so it must not be served.
    Refused,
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

/// The repeats of events that are folded for one length of time.
#[derive(Default)]
struct Folds {
    repeats: BTreeMap<Arc<Kept>, Tally>,
    /// When each of `repeats` ends on the monotonic clock, the earliest first.
    ends: VecDeque<(i64, Arc<Kept>)>,
    bytes: usize,
}

impl Folds {
    fn begin(&mut self, end_ms: i64, what: &Arc<Kept>) {
        self.repeats.insert(what.clone(), Tally::default());
        self.ends.push_back((end_ms, what.clone()));
        self.bytes += what.bytes();
    }

    /// Ends the folds that are due, and those for which there is no room.
    fn end(&mut self, mono_ms: i64, rows: &mut Vec<Row>) {
        while let Some((_, what)) =
            self.ends.pop_front_if(|(end_ms, _)| *end_ms <= mono_ms || self.bytes > FOLDS_BYTES_MAX)
        {
            self.bytes -= what.bytes();
            rows.extend(self.repeats.remove(&what).and_then(|tally| tally.row(what)));
        }
    }
}

/// The first event of its kind is a row at once, so that a crash can only cost repeats.
pub struct Queue {
    rows: Vec<Row>,
    /// Bytes of `rows`, in all and by sender.
    waiting: BTreeMap<Lane, usize>,
    waiting_of: BTreeMap<(Sender, Lane), usize>,
    /// By the time for which they fold.
    folds: BTreeMap<i64, Folds>,
    shares: Shares,
    forget_at_ms: i64,
    /// Events for which not even a count with their sender found room.
    nameless: Tally,
    is_stuck: bool,
}

impl Queue {
    /// `file_bytes` is the size of each of the log's files, which decides the shares.
    pub fn new(file_bytes: u64) -> Queue {
        Queue {
            rows: Vec::new(),
            waiting: BTreeMap::new(),
            waiting_of: BTreeMap::new(),
            folds: BTreeMap::new(),
            shares: Shares::new(file_bytes),
            forget_at_ms: 0,
            nameless: Tally::default(),
            is_stuck: false,
        }
    }

    pub fn push(&mut self, now: Now, what: &Arc<Kept>) -> Fate {
        let e = what.event();
        let (sender, lane) = (Sender::of(&e), lane_of(&e));
        let Err(lack) = self.admit(now, &sender, lane, what) else { return Fate::Kept };
        let Event { kind, outcome, weight, principal, api, operation, resource_type, resource, .. } = e;
        if lane == Lane::Use {
            let detail = "shortened, because there were too many; repeats are counted for a day";
            let brief = Event {
                outcome,
                weight,
                principal,
                operation,
                resource_type,
                resource,
                detail,
                ..Event::default()
            };
            if self.admit(now, &Sender::of(&brief), Lane::Brief, &Kept::of(&brief).into()).is_ok() {
                return Fate::Shortened;
            }
            let detail = "reads or writes were refused, because the audit log had no room for them";
            self.count(
                now,
                sender,
                Event { outcome: Outcome::Failed, principal, detail, ..Event::default() },
            );
            return Fate::Refused;
        }
        let why =
            if lack == Lack::Share { "their sender had used up its share" } else { "the queue was full" };
        let detail = &format!("{} events: {why}", kind.word());
        let count = Event { kind: Kind::Dropped, outcome, principal, detail, ..Event::default() };
        let is_made = lane != Lane::Other;
        self.count(
            now,
            sender,
            if is_made { Event { api, operation, resource_type, ..count } } else { count },
        );
        Fate::Dropped(lack)
    }

    /// Makes the event a row or a repeat.
    fn admit(&mut self, now: Now, sender: &Sender, lane: Lane, what: &Arc<Kept>) -> Result<(), Lack> {
        let fold_ms = match lane {
            Lane::Use | Lane::Brief if self.is_stuck => return Err(Lack::Room),
            Lane::Other | Lane::Use => Some(FOLD_MS),
            Lane::Brief => Some(BRIEF_FOLD_MS),
            Lane::Count => Some(COUNT_FOLD_MS),
            Lane::Change | Lane::Administration => None,
        };
        let (folds, bytes) = (fold_ms.and_then(|ms| self.folds.get_mut(&ms)), what.bytes());
        if let Some(tally) = folds.and_then(|folds| folds.repeats.get_mut(what)) {
            tally.add(now);
            if tally.count == 1 {
                self.shares.spend(now.mono_ms, sender, lane, bytes);
            }
            return Ok(());
        }
        if !self.shares.allow(now.mono_ms, sender, lane, bytes) {
            return Err(Lack::Share);
        }
        let (own, most) = ((sender.clone(), lane), bytes_max(lane));
        let own_most = if lane == Lane::Administration { most } else { most / 4 };
        let all = self.waiting.entry(lane).or_default();
        if *all + bytes > most || self.waiting_of.get(&own).is_some_and(|own| own + bytes > own_most) {
            return Err(Lack::Room);
        }
        *all += bytes;
        *self.waiting_of.entry(own).or_default() += bytes;
        self.shares.spend(now.mono_ms, sender, lane, bytes);
        self.rows.push(Row { what: what.clone(), wall_ms: now.wall_ms, count: 1 });
        if let Some(ms) = fold_ms {
            let folds = self.folds.entry(ms).or_default();
            folds.begin(now.mono_ms + ms, what);
            folds.end(now.mono_ms, &mut self.rows);
        }
        Ok(())
    }

    /// Counts an event in a row that names its sender as closely as there is room for.
    fn count(&mut self, now: Now, sender: Sender, e: Event<'_>) {
        let mut is_counted =
            |sender: &Sender, e| self.admit(now, sender, Lane::Count, &Kept::of(&e).into()).is_ok();
        let is_named = match sender {
            Sender::Network(network) => {
                // The name in a failed login is not its sender's.
                let e = Event { principal: if e.principal == ANONYMOUS { ANONYMOUS } else { "" }, ..e };
                is_counted(&sender, Event { address: Some(network), ..e })
                    || is_counted(&Sender::Strangers, e)
            }
            _ => is_counted(&sender, e),
        };
        if !is_named {
            self.nameless.add(now);
        }
    }

    /// While neither the files nor the topic can take rows, uses are refused.
    pub fn set_stuck(&mut self, is_stuck: bool) {
        self.is_stuck = is_stuck;
    }

    /// Whether the writer has something to take at once.
    pub fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    /// False while administrators must wait with their next change.
    pub fn has_room(&self) -> bool {
        let changes = [Lane::Change, Lane::Administration].iter().filter_map(|lane| self.waiting.get(lane));
        changes.sum::<usize>() < CHANGES_BYTES_USUAL
    }

    /// When `take` is due although nothing is pushed, on the monotonic clock.
    pub fn due_ms(&self) -> Option<i64> {
        self.folds.values().filter_map(|folds| Some(folds.ends.front()?.0)).min()
    }

    /// All rows that are complete at this monotonic time.
    pub fn take(&mut self, mono_ms: i64) -> Vec<Row> {
        if mono_ms >= self.forget_at_ms {
            self.forget_at_ms = mono_ms + FORGET_MS;
            self.shares.forget_whole(mono_ms);
        }
        self.take_until(mono_ms)
    }

    /// All rows, and all repeats so far.
    pub fn take_all(&mut self) -> Vec<Row> {
        self.take_until(i64::MAX)
    }

    fn take_until(&mut self, mono_ms: i64) -> Vec<Row> {
        let mut rows = std::mem::take(&mut self.rows);
        self.waiting.clear();
        self.waiting_of.clear();
        self.folds.values_mut().for_each(|folds| folds.end(mono_ms, &mut rows));
        rows.extend(std::mem::take(&mut self.nameless).row(dropped("", "the queue was full")));
        rows
    }
}
