//! What is stored of one partition for one share group, and its form in the log and between brokers.

use protocol::Uuid;
use protocol::message::share_log::ShareSnapshotValue;
use protocol::message::share_log::share_snapshot_value::StateBatch;

/// A partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub topic: Uuid,
    pub partition: i32,
}

/// Why a record is a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    Exhausted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredFate {
    Available,
    /// Its dead letter is not yet known to be written.
    Dead(Cause),
    Finished,
}

impl StoredFate {
    /// Kafka's numbers, which have none for a rejected record.
    fn id(self) -> i8 {
        match self {
            StoredFate::Available => 0,
            StoredFate::Finished => 2,
            StoredFate::Dead(Cause::Exhausted) => 3,
            StoredFate::Dead(Cause::Rejected) => 5,
        }
    }

    /// An unknown number loses no record.
    fn of_id(id: i8) -> StoredFate {
        let others =
            [StoredFate::Finished, StoredFate::Dead(Cause::Exhausted), StoredFate::Dead(Cause::Rejected)];
        others.into_iter().find(|fate| fate.id() == id).unwrap_or(StoredFate::Available)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRun {
    pub first: i64,
    /// The offset after the last.
    pub end: i64,
    pub fate: StoredFate,
    pub deliveries: i16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// Chosen at random by the leader that has loaded the state last; 0 until one has.
    pub holder: i32,
    /// Counts the holder's writes. It may wrap.
    pub number: i32,
    /// Of the leader that wrote this; -1 after a reset.
    pub leader_epoch: i32,
    /// All records below it are finished. It is -1 until the first leader has chosen it.
    pub start: i64,
    /// Ascending. Offsets that are in none were never delivered.
    pub runs: Vec<StoredRun>,
}

impl ShareState {
    pub fn starting_at(start: i64) -> ShareState {
        ShareState { holder: 0, number: 0, leader_epoch: -1, start, runs: Vec::new() }
    }

    /// Offsets from the start on that are finished.
    pub fn finished(&self) -> i64 {
        self.runs.iter().filter(|run| run.fate == StoredFate::Finished).map(|run| run.end - run.first).sum()
    }

    /// How many dead letters wait for offsets below `end`.
    pub fn letters_below(&self, end: i64) -> i64 {
        let dead = self.runs.iter().filter(|run| matches!(run.fate, StoredFate::Dead(_)));
        dead.map(|run| (run.end.min(end) - run.first).max(0)).sum()
    }

    pub fn bytes(&self) -> usize {
        size_of_val(self.runs.as_slice())
    }

    pub fn snapshot(&self) -> ShareSnapshotValue {
        let batch = |run: &StoredRun| StateBatch {
            first_offset: run.first,
            last_offset: run.end - 1,
            delivery_state: run.fate.id(),
            delivery_count: run.deliveries,
        };
        ShareSnapshotValue {
            snapshot_epoch: self.number,
            state_epoch: self.holder,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            state_batches: self.runs.iter().map(batch).collect(),
            ..Default::default()
        }
    }

    pub fn of_snapshot(snapshot: &ShareSnapshotValue) -> ShareState {
        let run = |batch: &StateBatch| StoredRun {
            first: batch.first_offset,
            end: batch.last_offset.saturating_add(1),
            fate: StoredFate::of_id(batch.delivery_state),
            deliveries: batch.delivery_count,
        };
        ShareState {
            holder: snapshot.state_epoch,
            number: snapshot.snapshot_epoch,
            leader_epoch: snapshot.leader_epoch,
            start: snapshot.start_offset,
            runs: snapshot.state_batches.iter().map(run).collect(),
        }
    }
}
