//! One partition of one share group at the partition's leader: which records are lent to whom, and which are finished.
//!
//! Invariants:
//! - The runs cover all offsets from the start to the last one that was lent or passed over, without gaps.
//! - The start moves only over finished records. The log's start finishes all below it, except those whose dead letters wait.
//! - A member's acknowledgements for the partition hold all or not at all, and only for records that are lent to it.
//! - `version` rises with every change that must be stored. Locks are not stored, so a new leader does not count such a delivery.

use super::{Cause, ShareSettings, ShareState, StoredFate, StoredRun};
use protocol::ErrorCode;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use wrong::Rule;

/// How far a whole batch may reach beyond the window. It bounds the stored state.
const OVERHANG: i64 = 10_000;

/// Who holds a lock.
pub type Borrower = Arc<str>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Fate {
    Available,
    Lent { to: Borrower, until_ms: i64 },
    Dead(Cause),
    Finished,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    end: i64,
    fate: Fate,
    deliveries: i16,
    /// How many records were first lent together with these. Those that keep failing are lent in ever smaller parts of it.
    lot: i64,
}

impl Run {
    fn fresh(end: i64) -> Run {
        Run { end, fate: Fate::Available, deliveries: 0, lot: 0 }
    }

    fn finish(&mut self) {
        *self = Run { fate: Fate::Finished, ..Run::fresh(self.end) };
    }

    fn give_up(&mut self, cause: Cause, settings: &ShareSettings) {
        match settings.dead_letter_topic {
            Some(_) => self.fate = Fate::Dead(cause),
            None => self.finish(),
        }
    }

    fn release(&mut self, settings: &ShareSettings) {
        self.fate = Fate::Available;
        if self.deliveries >= settings.config.deliveries_max {
            self.give_up(Cause::Exhausted, settings);
        }
    }

    fn is_lent_to(&self, borrower: &Borrower) -> bool {
        matches!(&self.fate, Fate::Lent { to, .. } if to == borrower || wrong::is(Rule::OtherMemberAcknowledges))
    }

    /// How many may be lent at once, if these records keep failing.
    fn ration(&self, deliveries_max: i16) -> Option<i64> {
        let halvings = self.deliveries + 1 - ((deliveries_max + 1) / 2).max(2);
        let is_last = deliveries_max > 2 && self.deliveries + 1 >= deliveries_max;
        (halvings > 0).then(|| if is_last { 1 } else { (self.lot >> halvings.min(62)).max(1) })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Records,
    /// A transaction's marker.
    Marker,
    Aborted,
    /// What compaction has left of a batch without records.
    Empty,
}

/// A batch of the log.
#[derive(Clone, Debug)]
pub struct Batch {
    pub offsets: Range<i64>,
    /// Its place in what was read.
    pub bytes: Range<usize>,
    pub content: Content,
}

/// What a fetch asks of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Borrowing<'a> {
    pub borrower: &'a Borrower,
    pub now_ms: i64,
    pub records_max: i64,
    /// Whether `records_max` also holds within a batch (KIP-1206).
    pub is_exact: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub offsets: Range<i64>,
    pub count: i16,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loan {
    pub deliveries: Vec<Delivery>,
    pub records: i64,
    /// Of the batches that have these records.
    pub bytes: Range<usize>,
    /// What is left of the ration, once the loan has records that keep failing.
    ration: Option<i64>,
    is_closed: bool,
}

impl Loan {
    fn add(&mut self, offsets: Range<i64>, count: i16) {
        self.records += offsets.end - offsets.start;
        match self
            .deliveries
            .last_mut()
            .filter(|last| last.offsets.end == offsets.start && last.count == count)
        {
            Some(last) => last.offsets.end = offsets.end,
            None => self.deliveries.push(Delivery { offsets, count }),
        }
    }

    /// How many records of a run it takes, at most `wanted`. Records that keep failing are lent apart from others.
    fn portion(&mut self, ration: Option<i64>, wanted: i64) -> i64 {
        let left = match (self.ration, ration) {
            (None, None) => return wanted,
            (None, Some(ration)) if self.records == 0 => ration,
            (Some(left), Some(ration)) => left.min(ration - self.records).max(0),
            _ => 0,
        };
        let taken = left.min(wanted);
        self.ration = Some(left - taken);
        self.is_closed = taken == left;
        taken
    }
}

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// What a member says of some records.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    pub first: i64,
    pub last: i64,
    /// One for all, or one for each offset. 0 says that there is no record.
    pub types: Vec<i8>,
}

impl Acknowledgement {
    /// Whether a partition's acknowledgements are well formed.
    pub fn are_sound(all: &[Acknowledgement], may_renew: bool) -> bool {
        let known = 0..=if may_renew { RENEW } else { REJECT };
        let is_sound = |ack: &Acknowledgement| {
            let is_for_each = ack.last.checked_sub(ack.first) == Some(ack.types.len() as i64 - 1);
            (-1..=ack.last).contains(&ack.first)
                && (ack.types.len() == 1 || is_for_each)
                && ack.types.iter().all(|kind| known.contains(kind))
        };
        all.iter().all(is_sound) && all.is_sorted_by(|earlier, later| earlier.last <= later.first)
    }

    /// Its stretches of one type.
    fn stretches(&self) -> impl Iterator<Item = (Range<i64>, i8)> {
        let mut next = self.first;
        self.types.chunk_by(|left, right| left == right).filter_map(move |same| {
            let first = next;
            next = if self.types.len() == 1 {
                self.last.saturating_add(1)
            } else {
                first.saturating_add(same.len() as i64)
            };
            Some((first..next, *same.first()?))
        })
    }
}

/// Records whose dead letters are to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadRun {
    pub offsets: Range<i64>,
    pub deliveries: i16,
    pub cause: Cause,
}

#[derive(Debug)]
pub struct SharePartition {
    start: i64,
    /// By their first offsets.
    runs: BTreeMap<i64, Run>,
    version: u64,
    /// The log's start, if that has passed `start`. Waiting letters keep `start` below it.
    deleted_below: i64,
}

impl SharePartition {
    /// `sound_end`: up to where the log is the one that the state was written for. An unclean election may have replaced the rest.
    pub fn loaded(state: &ShareState, sound_end: i64) -> SharePartition {
        let sound_end = if wrong::is(Rule::ShareStateOutlivesTruncation) { i64::MAX } else { sound_end };
        let version = u64::from(!wrong::is(Rule::FirstStartUnstored));
        let mut partition = SharePartition {
            start: state.start.min(sound_end),
            runs: BTreeMap::new(),
            version,
            deleted_below: 0,
        };

        for stored in &state.runs {
            let fate = match stored.fate {
                StoredFate::Available => Fate::Available,
                StoredFate::Dead(cause) => Fate::Dead(cause),
                StoredFate::Finished => Fate::Finished,
            };
            let lot = stored.end - stored.first;
            partition.change(stored.first..stored.end.min(sound_end), |run| {
                *run = Run { end: run.end, fate: fate.clone(), deliveries: stored.deliveries, lot };
            });
        }
        partition.tidy();
        partition
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    /// Has the state written again although it is the same, which shows whether it is still this leader's.
    pub fn touch(&mut self) {
        self.version += 1;
    }

    /// Without holder, number and leader epoch.
    pub fn state(&self) -> ShareState {
        let mut runs: Vec<StoredRun> = Vec::new();
        for (first, run) in &self.runs {
            let fate = match run.fate {
                Fate::Available | Fate::Lent { .. } => StoredFate::Available,
                Fate::Dead(cause) => StoredFate::Dead(cause),
                Fate::Finished => StoredFate::Finished,
            };
            let deliveries = run.deliveries - i16::from(matches!(run.fate, Fate::Lent { .. }));
            if fate == StoredFate::Available && deliveries == 0 {
                continue;
            }

            let is_same = |last: &&mut StoredRun| {
                last.end == *first && last.fate == fate && last.deliveries == deliveries
            };
            match runs.last_mut().filter(is_same) {
                Some(last) => last.end = run.end,
                None => runs.push(StoredRun { first: *first, end: run.end, fate, deliveries }),
            }
        }
        ShareState { runs, ..ShareState::starting_at(self.start) }
    }

    fn end(&self) -> i64 {
        self.runs.last_key_value().map_or(self.start, |(_, run)| run.end)
    }

    fn split_at(&mut self, offset: i64) {
        if let Some((_, run)) = self.runs.range_mut(..offset).next_back().filter(|(_, run)| run.end > offset)
        {
            let rest = run.clone();
            run.end = offset;
            self.runs.insert(offset, rest);
        }
    }

    /// Changes the runs of these offsets, as far as they are not below the start.
    fn change(&mut self, offsets: Range<i64>, change: impl FnMut(&mut Run)) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() {
            return;
        }

        if self.end() < offsets.end {
            self.runs.insert(self.end(), Run::fresh(offsets.end));
        }
        self.split_at(offsets.start);
        self.split_at(offsets.end);
        self.runs.range_mut(offsets).map(|(_, run)| run).for_each(change);
    }

    fn advance(&mut self) {
        let is_passed = |run: &Run| match run.fate {
            Fate::Lent { .. } => wrong::is(Rule::StartPassesLentRecord),
            _ => run.fate == Fate::Finished,
        };
        while let Some(first) = self.runs.first_entry().filter(|first| is_passed(first.get())) {
            self.start = first.remove().end;
        }
    }

    /// Moves the start, and joins neighbours that are alike.
    fn tidy(&mut self) {
        self.advance();

        let mut joined = Vec::new();
        let mut kept: Option<&mut Run> = None;
        for (first, run) in &mut self.runs {
            let is_alike = |kept: &&mut &mut Run| {
                kept.fate == run.fate && kept.deliveries == run.deliveries && kept.lot == run.lot
            };
            match kept.as_mut().filter(is_alike) {
                Some(kept) => {
                    kept.end = run.end;
                    joined.push(*first);
                }
                None => kept = Some(run),
            }
        }
        joined.iter().for_each(|first| drop(self.runs.remove(first)));
    }

    /// Gives up the offsets below the log's start, and returns how many of them were unfinished. A dead letter needs no record.
    pub fn follow_log_start(&mut self, log_start: i64) -> i64 {
        if log_start <= self.start {
            return 0;
        }

        self.deleted_below = log_start;
        let mut missed = 0;
        let mut first = self.start;
        self.change(self.start..log_start, |run| {
            if matches!(run.fate, Fate::Available | Fate::Lent { .. }) {
                missed += run.end - first;
                run.finish();
            }
            first = run.end;
        });
        self.version += u64::from(missed > 0);
        self.tidy();
        missed
    }

    /// The offset to read from; `None` while the window is full and nothing in it is available.
    pub fn next_offset(&self, settings: &ShareSettings) -> Option<i64> {
        let available =
            self.runs.iter().find(|(_, run)| run.fate == Fate::Available).map(|(first, _)| *first);
        available.or(Some(self.end()).filter(|end| end - self.start < settings.config.window))
    }

    /// Finishes offsets that have nothing to deliver.
    fn pass_over(&mut self, offsets: Range<i64>) {
        let mut has_changed = false;
        self.change(offsets, |run| {
            if run.fate == Fate::Available {
                run.finish();
                has_changed = true;
            }
        });
        self.version += u64::from(has_changed);
        self.advance();
    }

    /// Lends records of the batches that a read from `from` has given, lowest first.
    pub fn lend(
        &mut self,
        asked: Borrowing<'_>,
        settings: &ShareSettings,
        from: i64,
        batches: impl Iterator<Item = Batch>,
    ) -> Loan {
        let window = settings.config.window;
        let room = window - (self.end() - self.start);
        let known_end = if room > 0 { i64::MAX } else { self.end() };
        let asked =
            Borrowing { records_max: asked.records_max.min(if room > 0 { room } else { i64::MAX }), ..asked };

        let mut loan = Loan::default();
        let mut next = from;
        for batch in batches {
            self.pass_over(next..batch.offsets.start.min(known_end));
            let bound = known_end.min(self.start.saturating_add(window + OVERHANG));
            let offsets = batch.offsets.start.max(next).max(self.start)..batch.offsets.end.min(bound);
            // Some clients cannot read an empty batch, so none is sent.
            if offsets.start >= bound || (batch.content == Content::Empty && loan.records > 0) {
                break;
            }

            let before = loan.records;
            match batch.content {
                Content::Records => self.lend_within(asked, settings, offsets, &mut loan),
                Content::Aborted if wrong::is(Rule::AbortedRecordLent) => {
                    self.lend_within(asked, settings, offsets, &mut loan);
                }
                _ => self.pass_over(offsets),
            }
            if loan.records > before {
                loan.bytes = if before == 0 { batch.bytes } else { loan.bytes.start..batch.bytes.end };
            }

            next = next.max(batch.offsets.end);
            if loan.is_closed || loan.records >= asked.records_max {
                break;
            }
        }

        self.lock(asked, settings, &loan);
        loan
    }

    /// Adds the available records of one batch to the loan.
    fn lend_within(
        &self,
        asked: Borrowing<'_>,
        settings: &ShareSettings,
        offsets: Range<i64>,
        loan: &mut Loan,
    ) {
        let beyond = Run::fresh(i64::MAX);
        let mut next = offsets.start;
        while next < offsets.end && !loan.is_closed {
            let known = self.runs.range(..=next).next_back().map(|(_, run)| run).filter(|run| run.end > next);
            let run = known.unwrap_or(&beyond);
            let end = run.end.min(offsets.end);

            if run.fate == Fate::Available {
                let left = if asked.is_exact { asked.records_max - loan.records } else { i64::MAX };
                let taken = loan.portion(run.ration(settings.config.deliveries_max), (end - next).min(left));
                if taken > 0 {
                    loan.add(next..next + taken, run.deliveries.saturating_add(1));
                }
                loan.is_closed |= taken == left;
            }
            next = end;
        }
    }

    fn lock(&mut self, asked: Borrowing<'_>, settings: &ShareSettings, loan: &Loan) {
        let until_ms = asked.now_ms + i64::from(settings.config.lock_ms);
        let fresh = loan.deliveries.iter().filter(|delivery| delivery.count == 1);
        let lot = fresh.map(|delivery| delivery.offsets.end - delivery.offsets.start).sum();

        for delivery in &loan.deliveries {
            self.change(delivery.offsets.clone(), |run| {
                run.fate = Fate::Lent { to: asked.borrower.clone(), until_ms };
                run.deliveries = delivery.count;
                run.lot = if delivery.count == 1 { lot } else { run.lot };
            });
        }
        self.tidy();
    }

    fn check(
        &self,
        borrower: &Borrower,
        settings: &ShareSettings,
        all: &[Acknowledgement],
    ) -> Result<(), Unacknowledged> {
        let first = self.start.max(self.deleted_below);
        let mut last = None;
        for ack in all.iter().filter(|ack| ack.last >= first) {
            if self.runs.is_empty() || last.replace(ack.last) == Some(ack.first) {
                return Err(Unacknowledged::NotLent);
            }
            if ack.last >= self.end() {
                return Err(Unacknowledged::NeverLent);
            }

            let mut touched =
                self.runs.range(..=ack.last).rev().take_while(|(_, run)| run.end > ack.first.max(first));
            if !touched.all(|(_, run)| run.is_lent_to(borrower)) {
                return Err(Unacknowledged::NotLent);
            }
            if settings.refuses_renewal && ack.types.contains(&RENEW) {
                return Err(Unacknowledged::NoRenewal);
            }
        }
        Ok(())
    }

    /// Takes acknowledgements that `are_sound`. They are confirmed only once the version after this is stored.
    pub fn acknowledge(
        &mut self,
        now_ms: i64,
        borrower: &Borrower,
        settings: &ShareSettings,
        all: &[Acknowledgement],
    ) -> Result<(), Unacknowledged> {
        self.check(borrower, settings, all)?;

        let mut has_changed = false;
        for (offsets, kind) in all.iter().flat_map(Acknowledgement::stretches) {
            self.change(offsets.start.max(self.deleted_below)..offsets.end, |run| {
                has_changed |= kind != RENEW;
                match kind {
                    RELEASE => run.release(settings),
                    REJECT => run.give_up(Cause::Rejected, settings),
                    RENEW => {
                        let until_ms = now_ms + i64::from(settings.config.lock_ms);
                        run.fate = Fate::Lent { to: borrower.clone(), until_ms };
                    }
                    ..=ACCEPT | 5.. => run.finish(),
                }
            });
        }
        self.version += u64::from(has_changed);
        self.tidy();
        Ok(())
    }

    fn release_where(&mut self, settings: &ShareSettings, is_released: impl Fn(&Borrower, i64) -> bool) {
        let mut has_changed = false;
        for run in self.runs.values_mut() {
            if matches!(&run.fate, Fate::Lent { to, until_ms } if is_released(to, *until_ms)) {
                run.release(settings);
                has_changed = true;
            }
        }
        if has_changed {
            self.version += 1;
            self.tidy();
        }
    }

    /// The borrower's session has ended.
    pub fn release(&mut self, borrower: &Borrower, settings: &ShareSettings) {
        self.release_where(settings, |to, _| to == borrower);
    }

    pub fn expire(&mut self, now_ms: i64, settings: &ShareSettings) {
        self.release_where(settings, |_, until_ms| until_ms <= now_ms);
    }

    /// When the first lock ends; `None` if nothing is lent.
    pub fn next_expiry(&self) -> Option<i64> {
        let expiry =
            |run: &Run| if let Fate::Lent { until_ms, .. } = run.fate { Some(until_ms) } else { None };
        self.runs.values().filter_map(expiry).min()
    }

    pub fn dead(&self) -> impl Iterator<Item = DeadRun> {
        self.runs.iter().filter_map(|(first, run)| match run.fate {
            Fate::Dead(cause) => {
                Some(DeadRun { offsets: *first..run.end, deliveries: run.deliveries, cause })
            }
            _ => None,
        })
    }

    /// The dead letters of these offsets are written.
    pub fn bury(&mut self, written: &[Range<i64>]) {
        written.iter().for_each(|offsets| self.change(offsets.clone(), Run::finish));
        self.version += 1;
        self.tidy();
    }
}

/// Why acknowledgements are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unacknowledged {
    NotLent,
    NeverLent,
    NoRenewal,
}

impl Unacknowledged {
    pub fn code(self) -> ErrorCode {
        match self {
            Unacknowledged::NeverLent => ErrorCode::INVALID_REQUEST,
            _ => ErrorCode::INVALID_RECORD_STATE,
        }
    }

    pub fn message(self) -> &'static str {
        match self {
            Unacknowledged::NotLent => {
                "The member does not hold all of these records. Their locks may have expired."
            }
            Unacknowledged::NeverLent => "Some of these records were never delivered.",
            Unacknowledged::NoRenewal => "The group has share.renew.acknowledge.enable=false.",
        }
    }
}
