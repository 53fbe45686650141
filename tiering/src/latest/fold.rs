//! Applies changes to rows. Pure.
//!
//! Invariants:
//! - Within a partition the offset decides, and between partitions the position.
//! - Both halves of a changed key are applied in one run, unless one has waited `PAIR_WAIT_MS` for the other.
//! - Events that are sent again end in the same state.

use super::event::{Event, Op};
use super::placeholder::Placeholders;
use super::{Memory, Position, Rank, Row};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use wrong::Rule;

pub(super) const PAIR_WAIT_MS: i64 = 600_000;
const PAIRS_KEPT: usize = 256;

/// The next events of one partition.
#[derive(Clone, Default)]
pub(super) struct Next {
    pub events: Vec<Event>,
    /// The topic's table has more.
    pub has_more: bool,
}

/// The rows of the keys that a run touches; `None` for a key without a row.
pub(super) type Touched = BTreeMap<Rank, Option<Row>>;

fn halves<'a>(events: impl Iterator<Item = &'a Event>) -> BTreeSet<(i64, bool)> {
    events.filter_map(|e| Some((e.pair?, e.op == Op::Delete))).collect()
}

/// How many events of each partition can be applied now. `seen` has when each half without its other was first read.
pub(super) fn ready(all: &[Next], memory: &Memory, seen: &mut BTreeMap<i64, i64>, now_ms: i64) -> Vec<usize> {
    let read = halves(all.iter().flat_map(|next| &next.events));
    let lone = read.iter().filter(|(pair, is_delete)| !read.contains(&(*pair, !is_delete)));
    *seen = lone.map(|(pair, _)| (*pair, seen.get(pair).copied().unwrap_or(now_ms))).collect();
    // A tombstone of Debezium's has no time of the source's.
    let has_source = all.iter().flat_map(|next| &next.events).any(|e| e.is_debezium);
    let end = |next: &Next| {
        let last = next.events.iter().rfind(|e| e.is_debezium).or(next.events.last());
        last.filter(|_| next.has_more).map(|e| e.row.position)
    };
    let cut = |unread_from: Option<Position>| {
        // No partition goes ahead of one that was not read to its end, because a key may have moved between them.
        let first = |next: &Next| {
            let is_ahead =
                |e: &Event| end(next) != unread_from && unread_from.is_some_and(|from| from < e.row.position);
            next.events
                .iter()
                .position(|e| (e.is_debezium || e.op != Op::Delete || !has_source) && is_ahead(e))
                .unwrap_or(next.events.len())
        };
        let mut counts = Vec::from_iter(all.iter().map(first));
        loop {
            let taken = halves(all.iter().zip(&counts).flat_map(|(next, n)| next.events.iter().take(*n)));
            let waits = |e: &Event| {
                let Some(pair) = e.pair.filter(|pair| !taken.contains(&(*pair, e.op != Op::Delete))) else {
                    return false;
                };
                let may_come = seen.get(&pair).is_none_or(|since_ms| now_ms - since_ms < PAIR_WAIT_MS);
                may_come && !memory.pairs.contains(&pair) && !wrong::is(Rule::HalfAKeyChange)
            };
            let fewer = Vec::from_iter(
                all.iter()
                    .zip(&counts)
                    .map(|(next, n)| next.events.iter().take(*n).position(waits).unwrap_or(*n)),
            );
            if fewer == counts {
                return counts;
            }
            counts = fewer;
        }
    };
    // Positions go back when events are repeated, so partitions could wait for each other's next events for ever.
    Some(cut(all.iter().filter_map(end).min()))
        .filter(|counts| counts.iter().any(|n| *n > 0))
        .unwrap_or_else(|| cut(None))
}

/// The events of all partitions in the order of their positions, with each changed key's delete before its create.
fn in_order(all: Vec<Vec<Event>>) -> impl Iterator<Item = Event> {
    let mut deletes = BTreeSet::from_iter(
        halves(all.iter().flatten()).into_iter().filter(|half| half.1).map(|half| half.0),
    );
    let mut queues = Vec::from_iter(all.into_iter().map(VecDeque::from));
    let head =
        |queues: &[VecDeque<Event>], at: usize| Some(Reverse((queues.get(at)?.front()?.row.position, at)));
    let mut heads = BinaryHeap::from_iter((0..queues.len()).filter_map(|at| head(&queues, at)));
    let mut waiting = BTreeMap::<i64, Vec<usize>>::new();
    std::iter::from_fn(move || {
        loop {
            let mut freed = None;
            let event = match heads.pop() {
                Some(Reverse((_, at))) => {
                    let queue = queues.get_mut(at)?;
                    let e = queue.front()?;
                    if let Some(pair) = e.pair.filter(|pair| e.op == Op::Put && deletes.contains(pair)) {
                        waiting.entry(pair).or_default().push(at);
                        continue;
                    }
                    let e = queue.pop_front()?;
                    heads.extend(head(&queues, at));
                    freed = e.pair.filter(|_| e.op == Op::Delete).or(freed);
                    Some(e)
                }
                // Only a repeated delete can be behind the create that waits for it.
                None => {
                    freed = Some(*waiting.keys().next()?);
                    None
                }
            };
            if let Some(pair) = freed {
                deletes.remove(&pair);
                heads.extend(waiting.remove(&pair).into_iter().flatten().filter_map(|at| head(&queues, at)));
            }
            if event.is_some() {
                return event;
            }
        }
    })
}

/// `rows` must have the current row of each event's key. Rows from before `Memory::floor` are left for the caller to remove.
pub(super) fn apply(
    rows: &mut Touched,
    all: Vec<Vec<Event>>,
    memory: &mut Memory,
    placeholders: &Placeholders,
) {
    let mut moved = BTreeMap::<i64, Row>::new();
    for Event { op, rank, mut row, pair, is_debezium, .. } in in_order(all) {
        let is_spared = memory
            .spared
            .remove(&row.partition)
            .is_some_and(|key| *key == *rank && op == Op::Delete && !is_debezium);
        match op {
            Op::Truncate => memory.floor = memory.floor.max(Some(row.position)),
            Op::Keyless => memory.keyless += 1,
            Op::Other => {}
            Op::Put | Op::Delete => {
                memory.pairs.extend(pair.filter(|pair| op == Op::Put && !memory.pairs.contains(pair)));
                memory.pairs.drain(..memory.pairs.len().saturating_sub(PAIRS_KEPT));
                let place = rows.entry(rank.clone()).or_default();
                let is_newer = |old: &Row| {
                    (old.partition != row.partition && old.position > row.position)
                        || row.position.is_repeated_after(old.position)
                };
                if is_spared || Some(row.position) < memory.floor || place.as_ref().is_some_and(is_newer) {
                    memory
                        .spared
                        .extend((op == Op::Delete && is_debezium).then(|| (row.partition, rank.to_vec())));
                    continue;
                }
                if op == Op::Delete {
                    moved.extend(pair.zip(place.take()));
                    continue;
                }
                placeholders.replace(&mut row, [pair.and_then(|pair| moved.get(&pair)), place.as_ref()]);
                *place = Some(row);
            }
        }
    }
}
