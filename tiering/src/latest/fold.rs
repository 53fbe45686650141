//! Applies changes to rows. Pure.
//!
//! The rows are the newest of each key, by the key's *rank*: the bytes that identify it. A *position* tells when a change was
//! made: by the source's time and log position, or else by the append time. A *run* applies some events and ends in one commit.
//!
//! Debezium sends a changed key as a *pair* of events, often in two partitions: one *half* deletes the old key, and the other
//! creates the new one.
//!
//! An event `is_debezium` if its value came in Debezium's envelope. A *tombstone* is a delete without that envelope.
//!
//! Invariants:
//! - Within a partition the offset decides, and between partitions the position.
//! - Both halves of a changed key are applied in one run, unless one has waited `PAIR_WAIT_MS` for the other.
//! - Events that are sent again end in the same state.

use super::event::{ChangeEvent, ChangeOp};
use super::placeholder::Placeholders;
use super::{ChangePosition, FoldMemory, KeyRank, StateRow};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use wrong::Rule;

pub(super) const PAIR_WAIT_MS: i64 = 600_000;
const PAIRS_KEPT: usize = 256;

/// The next events of one partition.
#[derive(Clone, Default)]
pub(super) struct PartitionEvents {
    pub events: Vec<ChangeEvent>,
    /// The topic's table has more records of the partition.
    pub has_more: bool,
}

/// The rows of the keys that a run touches; `None` for a key without a row.
pub(super) type TouchedRows = BTreeMap<KeyRank, Option<StateRow>>;

/// One of the two events of a changed key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PairHalf {
    pair: i64,
    is_delete: bool,
}

impl PairHalf {
    fn of(event: &ChangeEvent) -> Option<PairHalf> {
        Some(PairHalf { pair: event.pair?, is_delete: event.op == ChangeOp::Delete })
    }

    fn other(self) -> PairHalf {
        PairHalf { is_delete: !self.is_delete, ..self }
    }
}

fn halves<'a>(events: impl Iterator<Item = &'a ChangeEvent>) -> BTreeSet<PairHalf> {
    events.filter_map(PairHalf::of).collect()
}

impl PartitionEvents {
    /// The offset at which reading goes on; `None` if the partition was read to its end.
    pub fn resume_offset(&self) -> Option<i64> {
        let last = self.events.last()?;
        self.has_more.then(|| last.row.offset + 1)
    }

    /// The position up to which the partition was read; `None` if it was read to its end.
    fn watermark(&self) -> Option<ChangePosition> {
        if !self.has_more {
            return None;
        }
        let last = self.events.iter().rfind(|event| event.is_debezium).or(self.events.last())?;
        Some(last.row.position)
    }
}

/// How many events of each partition can be applied now. `lone_since_ms` has when each half without its other was first read.
pub(super) fn ready(
    partitions: &[PartitionEvents],
    memory: &FoldMemory,
    lone_since_ms: &mut BTreeMap<i64, i64>,
    now_ms: i64,
) -> Vec<usize> {
    note_lone_halves(partitions, lone_since_ms, now_ms);
    let is_awaited = |pair: i64| {
        let may_come = lone_since_ms.get(&pair).is_none_or(|since_ms| now_ms - since_ms < PAIR_WAIT_MS);
        // A pair in `memory.pairs` was applied before, so its half is only repeated.
        // `wrong::is` holds only in a test that plants the bug.
        may_come && !memory.pairs.contains(&pair) && !wrong::is(Rule::HalfAKeyChange)
    };

    // No partition goes ahead of one that was not read to its end, because a key may have moved between them.
    if let Some(watermark) = partitions.iter().filter_map(PartitionEvents::watermark).min() {
        let counts = keep_pairs_whole(partitions, counts_up_to(partitions, watermark), is_awaited);
        if counts.iter().any(|count| *count > 0) {
            return counts;
        }
    }

    // A watermark that lets nothing through is ignored. Positions go back when events are repeated, so partitions could wait
    // for each other's next events for ever.
    let counts = partitions.iter().map(|partition| partition.events.len()).collect();
    keep_pairs_whole(partitions, counts, is_awaited)
}

/// Starts the clock for each half whose other was not read, and forgets all other pairs.
fn note_lone_halves(partitions: &[PartitionEvents], lone_since_ms: &mut BTreeMap<i64, i64>, now_ms: i64) {
    let read = halves(partitions.iter().flat_map(|partition| &partition.events));
    let earlier = std::mem::take(lone_since_ms);

    for half in read.iter().filter(|half| !read.contains(&half.other())) {
        lone_since_ms.insert(half.pair, earlier.get(&half.pair).copied().unwrap_or(now_ms));
    }
}

/// How many events of each partition come before its first one past the watermark. Whoever sets the watermark keeps all.
fn counts_up_to(partitions: &[PartitionEvents], watermark: ChangePosition) -> Vec<usize> {
    let has_debezium =
        partitions.iter().flat_map(|partition| &partition.events).any(|event| event.is_debezium);
    let is_past = |event: &ChangeEvent| {
        // A tombstone of Debezium's has no time of the source's, so its position cannot be compared.
        let is_comparable = !(has_debezium && event.is_tombstone());
        is_comparable && event.row.position > watermark
    };

    let mut counts = Vec::with_capacity(partitions.len());
    for partition in partitions {
        let sets_watermark = partition.watermark() == Some(watermark);
        let first_past = if sets_watermark { None } else { partition.events.iter().position(is_past) };
        counts.push(first_past.unwrap_or(partition.events.len()));
    }
    counts
}

/// Lowers the counts of events until they take no half without its other, as long as its pair `is_awaited`.
fn keep_pairs_whole(
    partitions: &[PartitionEvents],
    mut counts: Vec<usize>,
    is_awaited: impl Fn(i64) -> bool,
) -> Vec<usize> {
    // A half that waits holds back the events behind it, which may split further pairs.
    loop {
        let taken_events = partitions
            .iter()
            .zip(&counts)
            .flat_map(|(partition, count)| partition.events.iter().take(*count));
        let taken = halves(taken_events);
        let must_wait = |event: &ChangeEvent| {
            PairHalf::of(event).is_some_and(|half| !taken.contains(&half.other()) && is_awaited(half.pair))
        };

        let mut has_changed = false;
        for (partition, count) in partitions.iter().zip(&mut counts) {
            if let Some(first_waiting) = partition.events.iter().take(*count).position(must_wait) {
                *count = first_waiting;
                has_changed = true;
            }
        }
        if !has_changed {
            return counts;
        }
    }
}

/// The events of all partitions in the order of their positions, with each changed key's delete before its create.
struct MergedEvents {
    /// The remaining events of each partition.
    queues: Vec<VecDeque<ChangeEvent>>,
    /// The number of each queue that may go on, by the position of its first event.
    heads: BinaryHeap<Reverse<(ChangePosition, usize)>>,
    /// The pairs whose deletes are still to come.
    pending_deletes: BTreeSet<i64>,
    /// For each pair, the queues that begin with its create and wait for its delete.
    blocked: BTreeMap<i64, Vec<usize>>,
}

impl MergedEvents {
    fn new(partitions: Vec<Vec<ChangeEvent>>) -> MergedEvents {
        let deletes = partitions.iter().flatten().filter(|event| event.op == ChangeOp::Delete);
        let pending_deletes = deletes.filter_map(|event| event.pair).collect();
        let queues = partitions.into_iter().map(VecDeque::from).collect();

        let mut merged =
            MergedEvents { queues, heads: BinaryHeap::new(), pending_deletes, blocked: BTreeMap::new() };
        for number in 0..merged.queues.len() {
            merged.schedule(number);
        }
        merged
    }

    /// Lets the queue with this number go on, unless it is empty.
    fn schedule(&mut self, number: usize) {
        if let Some(event) = self.queues.get(number).and_then(VecDeque::front) {
            self.heads.push(Reverse((event.row.position, number)));
        }
    }

    /// Ends the wait for a pair's delete.
    fn unblock(&mut self, pair: i64) {
        self.pending_deletes.remove(&pair);
        for number in self.blocked.remove(&pair).unwrap_or_default() {
            self.schedule(number);
        }
    }
}

impl Iterator for MergedEvents {
    type Item = ChangeEvent;

    fn next(&mut self) -> Option<ChangeEvent> {
        loop {
            let Some(Reverse((_, number))) = self.heads.pop() else {
                // All remaining queues are blocked. Only a repeated delete can be behind the create that waits for it.
                let pair = *self.blocked.keys().next()?;
                self.unblock(pair);
                continue;
            };

            let queue = self.queues.get_mut(number)?;
            let first = queue.front()?;
            if let Some(pair) = first.pair
                && first.op == ChangeOp::Upsert
                && self.pending_deletes.contains(&pair)
            {
                self.blocked.entry(pair).or_default().push(number);
                continue;
            }

            let event = queue.pop_front()?;
            self.schedule(number);
            if let Some(pair) = event.pair
                && event.op == ChangeOp::Delete
            {
                self.unblock(pair);
            }
            return Some(event);
        }
    }
}

/// Notes the pair that an event creates the new key of, and keeps only the last `PAIRS_KEPT`.
fn remember_pair(pairs: &mut VecDeque<i64>, event: &ChangeEvent) {
    if let Some(pair) = event.pair
        && event.op == ChangeOp::Upsert
        && !pairs.contains(&pair)
    {
        pairs.push_back(pair);
    }
    while pairs.len() > PAIRS_KEPT {
        pairs.pop_front();
    }
}

/// Whether a key's current row is newer than a change that arrives after it.
fn is_newer(current: &StateRow, change: &StateRow) -> bool {
    let is_later_elsewhere = current.partition != change.partition && current.position > change.position;
    // A change was sent again if it has a lower position in the source's log, and no later time.
    is_later_elsewhere || change.position.is_repeated_after(current.position)
}

/// Applies the events of all partitions. `rows` must have the current row of each event's key. Rows from before
/// the last truncate (`memory.floor`) are left for the caller to remove.
pub(super) fn apply(
    rows: &mut TouchedRows,
    partitions: Vec<Vec<ChangeEvent>>,
    memory: &mut FoldMemory,
    placeholders: &Placeholders,
) {
    // The row that each pair has deleted. It has the large values that the pair's create lacks.
    let mut moved_rows: BTreeMap<i64, StateRow> = BTreeMap::new();

    for mut event in MergedEvents::new(partitions) {
        // The tombstone right after an ignored delete must be ignored, too. `spared` has that delete's key, by partition.
        let spared_key = memory.spared.remove(&event.row.partition);
        let is_spared = event.is_tombstone() && spared_key.is_some_and(|key| *key == *event.rank);

        match event.op {
            ChangeOp::Truncate => memory.floor = memory.floor.max(Some(event.row.position)),
            ChangeOp::Keyless => memory.keyless += 1,
            ChangeOp::Upsert | ChangeOp::Delete => remember_pair(&mut memory.pairs, &event),
            ChangeOp::Other => {}
        }
        // Only upserts and deletes go on. `Keyless` is a record without a key, and `Other` is about no row.
        if !event.changes_one_row() {
            continue;
        }

        let current = rows.entry(event.rank.clone()).or_default();
        let is_truncated = memory.floor.is_some_and(|floor| event.row.position < floor);
        let is_outdated = current.as_ref().is_some_and(|current| is_newer(current, &event.row));
        if is_spared || is_truncated || is_outdated {
            if event.op == ChangeOp::Delete && event.is_debezium {
                memory.spared.insert(event.row.partition, event.rank.to_vec());
            }
            continue;
        }

        if event.op == ChangeOp::Delete {
            let deleted = current.take();
            if let (Some(pair), Some(deleted)) = (event.pair, deleted) {
                moved_rows.insert(pair, deleted);
            }
        } else {
            let moved = event.pair.and_then(|pair| moved_rows.get(&pair));
            // Debezium sends a placeholder for a large value that did not change, so that value comes from an older row.
            placeholders.replace(&mut event.row, [moved, current.as_ref()]);
            *current = Some(event.row);
        }
    }
}
