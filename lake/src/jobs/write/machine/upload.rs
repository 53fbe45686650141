//! The state machine that moves one partition into the lake: pending -> uploaded -> proposed -> committed.
//!
//! A *range* is offsets that are converted to Parquet together; it is *cut* when its end is chosen. The *record* is the table's
//! entry in Raft, which has the partition's next offset. Below the *durable end*, the log is synced on this replica.
//!
//! Invariants:
//! - A range starts where the Raft record ends, or at the log start if that is later.
//! - A range never passes the high watermark, the last stable offset or the durable end.
//! - There is one range at a time, and no new one is cut while an uncommitted file of the last may exist.
//! - A range's files are removed only when its proposal can no longer be committed: it was refused, or never made.
//! - An unknown outcome is resolved by reading the record and repeating the same compare-and-set until one result is definite.
//!
//! Times are in milliseconds. Driven by the lake write task; one instance per partition that has work to do.

/// First and longest wait after a failure.
const RETRY_MS_MIN: i64 = 500;
const RETRY_MS_MAX: i64 = 60_000;

/// Where a partition stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionView {
    /// `lake.mode=copy`, and the topic exists.
    pub is_enabled: bool,
    pub log_start: i64,
    /// The lesser of high watermark and last stable offset.
    pub readable_end: i64,
    pub durable_end: i64,
    /// Everything below is in sealed segments.
    pub sealed_end: i64,
    /// Bytes of log that are not in the lake, counted up to `commit_bytes`.
    pub pending_bytes: u64,
    /// `lake.commit.interval.ms`.
    pub interval_ms: i64,
    /// `lake.commit.bytes`.
    pub commit_bytes: u64,
}

/// A range whose files are in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadedRange {
    pub start: i64,
    pub end: i64,
    pub files: Vec<String>,
    pub rows: u64,
}

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    Done,
    /// The record had this offset, not the one that the proposal expected.
    Conflict(Option<i64>),
    /// It can never be accepted: the table does not exist.
    Refused,
    /// It may have been committed, or may be later.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "the commit machine finds the outcome before it answers")
    )]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Some time has passed, or something has changed.
    Observe(PartitionView),
    Converted(UploadedRange),
    /// These names may exist in the store.
    ConvertFailed {
        leftovers: Vec<String>,
    },
    Proposed(ProposalOutcome),
    /// The partition's entry of the Raft record.
    Record(Option<i64>),
    /// Whether the files are gone for sure.
    Discarded(bool),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make what the log holds durable.
    Sync,
    /// Convert [start, to), or a first part of it.
    Convert {
        start: i64,
        to: i64,
    },
    Propose {
        from: Option<i64>,
        to: i64,
    },
    ReadRecord,
    Discard(Vec<String>),
    /// These rows and files are committed.
    Committed {
        rows: u64,
        files: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Idle,
    /// A sync was requested; the range is cut when the durable end reaches `to`.
    Syncing {
        to: i64,
    },
    /// The range is being converted.
    Pending,
    /// A proposal is on its way. `is_first`: none before it for this range had an unknown outcome.
    Uploaded {
        range: UploadedRange,
        is_first: bool,
    },
    /// The outcome of the proposal is unknown; the record is read at this time.
    Unsure {
        range: UploadedRange,
        again_ms: i64,
    },
    /// Waits for the record.
    Reading {
        range: UploadedRange,
    },
    Discarding {
        files: Vec<String>,
    },
    /// Removing the files failed; it is tried again at this time.
    Undiscarded {
        files: Vec<String>,
        again_ms: i64,
    },
}

/// The upload state of one partition. The module doc has its invariants.
#[derive(Clone, Debug)]
pub struct UploadMachine {
    committed: Option<i64>,
    state: State,
    pending_since_ms: Option<i64>,
    /// The cut range ends here, although it may be converted in parts.
    goal: i64,
    failures: u32,
    /// No new range before this time.
    not_before_ms: i64,
}

impl UploadMachine {
    /// `committed` is the partition's entry of the Raft record.
    pub fn new(committed: Option<i64>) -> UploadMachine {
        UploadMachine {
            committed,
            state: State::Idle,
            pending_since_ms: None,
            goal: i64::MIN,
            failures: 0,
            not_before_ms: i64::MIN,
        }
    }

    pub fn committed(&self) -> Option<i64> {
        self.committed
    }

    /// Nothing is on its way and no file is unaccounted for: the machine can be dropped and made again.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle | State::Syncing { .. })
    }

    /// Whether a range that was cut is not wholly committed yet, because it is large or has failed.
    pub fn has_rest(&self) -> bool {
        self.goal > self.committed.unwrap_or(i64::MIN)
    }

    pub fn is_converting(&self) -> bool {
        self.state == State::Pending
    }

    /// First offset that is not in the lake.
    pub fn next(&self, log_start: i64) -> i64 {
        self.committed.unwrap_or(log_start).max(log_start)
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
            (State::Idle, Event::Observe(view)) => self.cut(now_ms, &view, actions),
            (State::Syncing { to }, Event::Observe(view)) => self.synced(to, &view, actions),
            (State::Unsure { range, again_ms }, Event::Observe(_)) if now_ms >= again_ms => {
                actions.push(Action::ReadRecord);
                State::Reading { range }
            }
            (State::Undiscarded { files, again_ms }, Event::Observe(_)) if now_ms >= again_ms => {
                self.discard(files, actions)
            }
            (State::Pending, Event::Converted(range)) => self.propose(range, true, actions),
            (State::Pending, Event::ConvertFailed { leftovers }) => {
                self.not_before_ms = self.retry_ms(now_ms);
                self.discard(leftovers, actions)
            }
            (State::Uploaded { range, is_first }, Event::Proposed(outcome)) => {
                self.proposed(now_ms, range, is_first, outcome, actions)
            }
            (State::Reading { range }, Event::Record(recorded)) if recorded == Some(range.end) => {
                self.commit(range, actions)
            }
            (State::Reading { range }, Event::Record(recorded)) if recorded == self.committed => {
                self.propose(range, false, actions)
            }
            (State::Reading { range }, Event::Record(recorded)) => {
                self.lost(now_ms, range, recorded, actions)
            }
            (State::Discarding { .. }, Event::Discarded(true)) => State::Idle,
            (State::Discarding { files }, Event::Discarded(false)) => {
                State::Undiscarded { files, again_ms: self.retry_ms(now_ms) }
            }
            // Ignore observations while busy, and answers to abandoned actions.
            (state, _) => state,
        };
    }

    /// Decides whether a range is due.
    fn cut(&mut self, now_ms: i64, view: &PartitionView, actions: &mut Vec<Action>) -> State {
        let from = self.next(view.log_start);
        if !view.is_enabled || view.readable_end <= from {
            self.pending_since_ms = None;
            self.goal = i64::MIN;
            return State::Idle;
        }

        // The log's start has passed a range that failed. With a rest, the partition would take no part in the next round.
        if self.goal <= from {
            self.goal = i64::MIN;
        }

        let since_ms = *self.pending_since_ms.get_or_insert(now_ms);
        if now_ms < self.not_before_ms {
            return State::Idle;
        }

        // The rest of a range that was cut before comes first. Sealed segments are due whatever their size and age.
        let to = if self.goal > from {
            self.goal.min(view.readable_end)
        } else if view.pending_bytes >= view.commit_bytes
            || now_ms.saturating_sub(since_ms) >= view.interval_ms
        {
            view.readable_end
        } else if view.sealed_end > from {
            view.sealed_end.min(view.readable_end)
        } else {
            return State::Idle;
        };

        self.goal = to;
        if view.durable_end < to {
            actions.push(Action::Sync);
            return State::Syncing { to };
        }
        actions.push(Action::Convert { start: from, to });
        State::Pending
    }

    /// Starts the conversion of a cut range once the log is durable up to `to`.
    fn synced(&mut self, to: i64, view: &PartitionView, actions: &mut Vec<Action>) -> State {
        let from = self.next(view.log_start);
        if !view.is_enabled || to <= from {
            return State::Idle;
        }
        if view.durable_end < to {
            return State::Syncing { to };
        }
        actions.push(Action::Convert { start: from, to });
        State::Pending
    }

    fn propose(&mut self, range: UploadedRange, is_first: bool, actions: &mut Vec<Action>) -> State {
        actions.push(Action::Propose { from: self.committed, to: range.end });
        State::Uploaded { range, is_first }
    }

    fn proposed(
        &mut self,
        now_ms: i64,
        range: UploadedRange,
        is_first: bool,
        outcome: ProposalOutcome,
        actions: &mut Vec<Action>,
    ) -> State {
        match outcome {
            ProposalOutcome::Done => self.commit(range, actions),
            // An earlier proposal of this range was committed after all: nobody else commits for this partition.
            ProposalOutcome::Conflict(recorded) if !is_first && recorded == Some(range.end) => {
                self.commit(range, actions)
            }
            ProposalOutcome::Conflict(recorded) => self.lost(now_ms, range, recorded, actions),
            ProposalOutcome::Refused => {
                self.not_before_ms = self.retry_ms(now_ms);
                self.discard(range.files, actions)
            }
            ProposalOutcome::Unknown => State::Unsure { range, again_ms: self.retry_ms(now_ms) },
        }
    }

    fn commit(&mut self, range: UploadedRange, actions: &mut Vec<Action>) -> State {
        self.committed = Some(range.end);
        self.failures = 0;
        self.pending_since_ms = None;
        actions.push(Action::Committed { rows: range.rows, files: range.files.len() });
        State::Idle
    }

    /// The record moved to another offset, so these files will never be committed.
    fn lost(
        &mut self,
        now_ms: i64,
        range: UploadedRange,
        recorded: Option<i64>,
        actions: &mut Vec<Action>,
    ) -> State {
        self.committed = recorded;
        self.not_before_ms = self.retry_ms(now_ms);
        self.discard(range.files, actions)
    }

    fn discard(&mut self, files: Vec<String>, actions: &mut Vec<Action>) -> State {
        if files.is_empty() {
            return State::Idle;
        }
        actions.push(Action::Discard(files.clone()));
        State::Discarding { files }
    }
}
