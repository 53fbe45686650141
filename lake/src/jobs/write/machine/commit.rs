//! The state machine that commits converted ranges of a table's partitions as new table versions, one at a time.
//!
//! A table's *record* is its entry in the cluster's Raft metadata, with its current metadata file and each partition's next
//! offset. A proposal is a compare-and-set on its version, `base`.
//!
//! Invariants:
//! - A version is proposed only on top of the one that it was built on.
//! - The next version is not built until the outcome of the last is known.
//! - An unknown outcome is resolved by reading the Raft record. If it names the proposed metadata, the commit succeeded. If it
//!   still names the base, the same proposal is repeated. Otherwise the ranges that it lacks are built again.
//! - Each range is answered once, and with `Done` only after the record has it.
//! - The objects of a version that lost are left to the removal of orphan files.
//!
//! Times are in milliseconds. Driven by the lake write task; one instance per table that has work to do.

use super::upload::ProposalOutcome;
use crate::table::commit::answer::CommitOutcome;
use std::collections::{BTreeMap, BTreeSet};

/// First and longest wait after a failure.
const RETRY_MS_MIN: i64 = 250;
const RETRY_MS_MAX: i64 = 60_000;

/// A range of one partition whose files are in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPiece {
    pub partition: i32,
    /// The offset that was committed last, as the range's owner knows it.
    pub from: Option<i64>,
    /// First offset of the range.
    pub start: i64,
    pub to: i64,
    /// The partition that holds the range's file. Ranges with the same value share a file and commit together or not at all.
    pub file_holder: i32,
}

/// The Raft record of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRecord {
    pub version: u64,
    pub metadata: String,
    pub offsets: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The table has no version yet: it gets one without rows, so that readers find it.
    Create,
    /// Ranges that came together.
    Add(Vec<CommitPiece>),
    /// Everything that the version needs is stored; its metadata file is here.
    Written {
        base: u64,
        metadata: String,
    },
    WriteFailed,
    Proposed(CommitOutcome),
    /// `None`: the table does not exist.
    Record(Option<TableRecord>),
    /// Some time has passed.
    Tick,
    /// The table was lost and has begun again, or the ranges' files are gone, so no version with them can be stored.
    Replaced,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Build and store a version with these ranges, on top of the record as it is now.
    Write(Vec<CommitPiece>),
    Propose {
        base: u64,
        metadata: String,
        pieces: Vec<CommitPiece>,
    },
    ReadRecord,
    Answer {
        piece: CommitPiece,
        outcome: ProposalOutcome,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredVersion {
    base: u64,
    metadata: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Writing,
    /// Storing failed; again at this time.
    Waiting {
        again_ms: i64,
    },
    Proposed(StoredVersion),
    /// The outcome is unknown; the record is read at this time.
    Unsure {
        version: StoredVersion,
        again_ms: i64,
    },
    /// Waits for the record. `None`: the last proposal was refused for sure, or never made.
    Reading(Option<StoredVersion>),
}

/// The commit state of one table. The module doc has its invariants.
#[derive(Clone, Debug)]
pub struct CommitMachine {
    state: State,
    /// Ranges of the version that is under way.
    pieces: Vec<CommitPiece>,
    /// Ranges that came meanwhile.
    queue: Vec<CommitPiece>,
    /// A proposal of `pieces` had an unknown outcome, so it may be committed even though later proposals were refused.
    is_unsure: bool,
    failures: u32,
}

impl Default for CommitMachine {
    fn default() -> Self {
        CommitMachine {
            state: State::Idle,
            pieces: Vec::new(),
            queue: Vec::new(),
            is_unsure: false,
            failures: 0,
        }
    }
}

impl CommitMachine {
    /// Nothing is under way.
    pub fn is_idle(&self) -> bool {
        self.state == State::Idle && self.queue.is_empty()
    }

    /// Counts a failure and returns when to try again. The wait doubles with each failure in a row.
    fn retry_ms(&mut self, now_ms: i64) -> i64 {
        let wait_ms = RETRY_MS_MIN.saturating_mul(1i64 << self.failures.min(20)).min(RETRY_MS_MAX);
        self.failures = self.failures.saturating_add(1);
        now_ms.saturating_add(wait_ms)
    }

    /// Applies an event, and appends what the caller must do to `actions`.
    pub fn on(&mut self, now_ms: i64, event: Event, actions: &mut Vec<Action>) {
        let state = std::mem::replace(&mut self.state, State::Idle);
        self.state = match (state, event) {
            (state, Event::Add(pieces)) => {
                self.queue.extend(pieces);
                if state == State::Idle { self.begin(actions) } else { state }
            }
            (State::Idle, Event::Create) => self.write(actions),
            (State::Writing, Event::Written { base, metadata }) => {
                self.propose(StoredVersion { base, metadata }, actions)
            }
            (State::Writing, Event::WriteFailed) => State::Waiting { again_ms: self.retry_ms(now_ms) },
            (State::Waiting { again_ms }, Event::Tick) if now_ms >= again_ms => {
                // The table may be gone.
                actions.push(Action::ReadRecord);
                State::Reading(None)
            }
            (State::Waiting { .. }, Event::Replaced) => {
                self.failures = 0;
                self.pieces.append(&mut self.queue);
                self.answer_all(ProposalOutcome::Refused, actions);
                self.begin(actions)
            }
            (State::Proposed(_), Event::Proposed(CommitOutcome::Done)) => self.done(actions),
            // It can never be accepted, as when the table is gone or this broker may no longer write it.
            (State::Proposed(_), Event::Proposed(CommitOutcome::Refused)) => {
                self.answer_all(ProposalOutcome::Refused, actions);
                self.begin(actions)
            }
            // The table has changed since the version was built. The record tells which ranges it still lacks.
            (State::Proposed(_), Event::Proposed(CommitOutcome::Conflict)) => {
                actions.push(Action::ReadRecord);
                State::Reading(None)
            }
            (State::Proposed(version), Event::Proposed(CommitOutcome::Unknown)) => {
                self.is_unsure = true;
                State::Unsure { version, again_ms: self.retry_ms(now_ms) }
            }
            (State::Unsure { version, again_ms }, Event::Tick) if now_ms >= again_ms => {
                actions.push(Action::ReadRecord);
                State::Reading(Some(version))
            }
            (State::Reading(version), Event::Record(record)) => self.compare(version, record, actions),
            // Ignore ticks while busy, `Create` while a version is under way, and answers to abandoned actions.
            (state, _) => state,
        };
    }

    /// Starts the next version with the unanswered and the queued ranges, if there are any.
    fn begin(&mut self, actions: &mut Vec<Action>) -> State {
        if self.pieces.is_empty() {
            self.is_unsure = false;
        }

        self.pieces.append(&mut self.queue);
        if self.pieces.is_empty() { State::Idle } else { self.write(actions) }
    }

    fn write(&mut self, actions: &mut Vec<Action>) -> State {
        self.pieces.append(&mut self.queue);
        actions.push(Action::Write(self.pieces.clone()));
        State::Writing
    }

    fn propose(&mut self, version: StoredVersion, actions: &mut Vec<Action>) -> State {
        let StoredVersion { base, metadata } = version.clone();
        actions.push(Action::Propose { base, metadata, pieces: self.pieces.clone() });
        State::Proposed(version)
    }

    fn done(&mut self, actions: &mut Vec<Action>) -> State {
        self.failures = 0;
        self.answer_all(ProposalOutcome::Done, actions);
        self.begin(actions)
    }

    fn answer_all(&mut self, outcome: ProposalOutcome, actions: &mut Vec<Action>) {
        for piece in std::mem::take(&mut self.pieces) {
            actions.push(Action::Answer { piece, outcome });
        }
    }

    /// Decides by the Raft record how to go on. `version` is the proposal whose outcome is unknown, if there is one.
    fn compare(
        &mut self,
        version: Option<StoredVersion>,
        record: Option<TableRecord>,
        actions: &mut Vec<Action>,
    ) -> State {
        let Some(record) = record else {
            self.answer_all(ProposalOutcome::Refused, actions);
            return self.begin(actions);
        };

        match version {
            Some(version) if version.metadata == record.metadata => self.done(actions),
            Some(version) if version.base == record.version => self.propose(version, actions),
            _ => {
                self.answer_moved(&record, actions);
                self.begin(actions)
            }
        }
    }

    /// Answers the ranges whose offset in the record has moved, with all that share a file with them, and keeps the rest.
    fn answer_moved(&mut self, record: &TableRecord, actions: &mut Vec<Action>) {
        let recorded_offset = |piece: &CommitPiece| record.offsets.get(&piece.partition).copied();
        let pieces = std::mem::take(&mut self.pieces);
        let moved: BTreeSet<i32> = pieces
            .iter()
            .filter(|piece| recorded_offset(piece) != piece.from)
            .map(|piece| piece.file_holder)
            .collect();

        for piece in pieces {
            let committed = recorded_offset(&piece);
            if !moved.contains(&piece.file_holder) {
                self.pieces.push(piece);
            } else if self.is_unsure && committed == Some(piece.to) {
                // The proposal was committed, and another version has followed it since.
                actions.push(Action::Answer { piece, outcome: ProposalOutcome::Done });
            } else {
                actions.push(Action::Answer { piece, outcome: ProposalOutcome::Conflict(committed) });
            }
        }
    }
}
