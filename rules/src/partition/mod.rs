//! One replica of a partition: its epochs, log ends, high watermark and waiting requests.
//!
//! Invariants:
//! - The high watermark decreases only by truncation after an unclean election.
//! - The high watermark is the lowest durable end of the in-sync replicas, or the log end for a sole replica with
//!   `write.caching`.
//! - An ack of acks=all, a refusal and a duplicate's old response are sent only when the records that they depend on are below
//!   the high watermark.
//! - The last stable offset never exceeds the high watermark, nor the first record of a transaction that is open or whose marker
//!   is not below the high watermark yet.
//! - `plan` changes nothing; `commit` follows a successful append in the same lock hold.
//!
//! `A` and `F` are the tokens of waiting producers and fetchers.

mod cold;
mod follower;
mod isr;
mod late_markers;
mod loss;
mod mirror;
mod nearest;
pub mod producer;
mod refusals;
mod role;
mod unhealthy_disk;
mod unverified_log;
pub mod verification;

pub use cold::{Cold, FAR_BYTES, FilesSeen};
pub use follower::{Agreement, LeaderLacksRecords, Repair};
pub use isr::{Fetched, FollowerState, Isr, REPEAT_MS};
pub use loss::LogLoss;
pub use mirror::{LogWriter, Mirroring};
pub use role::{Peer, Role, View};
pub use unhealthy_disk::Aside;

use producer::{Ended, MarkerOf, Origin, Producers, SequenceError, Verdict};
use protocol::ErrorCode;
use protocol::records::BatchHeader;
use std::collections::{BTreeMap, VecDeque};
use verification::{Verifications, Verify};
use wrong::Rule;

/// What the broker does with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    Append,
    /// Answer with the first append's offsets once they are below the high watermark.
    Duplicate {
        base_offset: i64,
        end_offset: i64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refuse {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("leader epoch {asked} is older than {current}")]
    FencedEpoch { asked: i32, current: i32 },
    #[error("leader epoch {asked} is newer than {current}")]
    UnknownEpoch { asked: i32, current: i32 },
    #[error("{0}")]
    Sequence(#[from] SequenceError),
    /// The batch may be sent again as it is: see `refusals`.
    #[error("the batch before this one was refused, and must be stored first")]
    BehindRefused,
    /// The transaction coordinator refuses the batch, or was not asked.
    #[error("the transaction coordinator does not allow it: {0}")]
    Unverified(ErrorCode),
    #[error("fewer replicas are in sync than min.insync.replicas asks for")]
    NotEnoughReplicas,
    #[error("the partition's log dir is offline")]
    Offline,
    #[error("a mirror copies this topic, so it takes no other records")]
    Mirrored,
}

/// The response that a producer gets once `target` is below the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    Stored {
        base_offset: i64,
    },
    Refused(Refuse),
    /// The log dir failed before the data was durable: the outcome is unknown.
    Lost,
    /// The leader epoch ended, or the leader was cut off, before the data was committed: the outcome is unknown.
    Moved,
}

/// What a response waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The records that it depends on are below the high watermark.
    Readable,
    /// The records are also on disk, even with `write.caching`.
    Durable,
}

#[derive(Debug)]
struct AckWaiter<A> {
    target: i64,
    ack: Ack,
    token: A,
}

/// A replica's offsets, as Fetch and ListOffsets read them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ends {
    pub log_start: i64,
    pub log_end: i64,
    pub durable_end: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
}

#[derive(Debug)]
pub struct PartitionMachine<A, F> {
    view: View,
    isr: Option<Box<Isr>>,
    /// How far the other replicas let the high watermark go.
    limit: i64,
    /// The log's end and the monotonic time when the role began.
    epoch_start: i64,
    epoch_ms: i64,
    /// Set only on a leader: see `check_contact`.
    is_cut_off: bool,
    /// `Some` while the log is unverified.
    unverified: Option<unverified_log::Unverified>,
    /// When this replica last proposed to step aside because its disk is unhealthy.
    resigned_ms: Option<i64>,
    /// The log is being truncated or reset. This flag, `is_writing` and `offline` each make `check_epoch` refuse.
    is_repairing: bool,
    /// The log gives way to the table, and its new start is not in the checkpoint yet.
    is_yielding: bool,
    /// The log's last records wait for a direct write, and whoever touches their file may wait with them.
    is_writing: bool,
    offline: bool,
    write_caching: bool,
    ends: Ends,
    pub producers: Producers,
    pub verifications: Verifications,
    refusals: refusals::Refusals,
    late_markers: late_markers::LateMarkers,
    /// Transactions whose marker is not below the high watermark yet: first offset -> the marker's.
    undecided: BTreeMap<i64, i64>,
    acks: VecDeque<AckWaiter<A>>,
    /// Responses that wait for the disk, whatever readers can see.
    durable_acks: VecDeque<AckWaiter<A>>,
    fetchers: slab::Slab<F>,
}

impl<A, F> PartitionMachine<A, F> {
    /// A replica whose log was opened: everything in it is synced. It leads alone until it is told otherwise.
    pub fn new(
        leader_epoch: i32,
        write_caching: bool,
        log_start: i64,
        log_end: i64,
        producers: Producers,
    ) -> Self {
        let last_stable = producers.first_open().map_or(log_end, |at| at.max(log_start).min(log_end));
        PartitionMachine {
            view: View::alone(leader_epoch),
            isr: None,
            limit: i64::MAX,
            epoch_start: log_end,
            epoch_ms: 0,
            is_cut_off: false,
            unverified: None,
            resigned_ms: None,
            is_repairing: false,
            is_yielding: false,
            is_writing: false,
            offline: false,
            write_caching,
            ends: Ends { log_start, log_end, durable_end: log_end, high_watermark: log_end, last_stable },
            producers,
            verifications: Verifications::default(),
            refusals: refusals::Refusals::default(),
            late_markers: late_markers::LateMarkers::default(),
            undecided: BTreeMap::new(),
            acks: VecDeque::new(),
            durable_acks: VecDeque::new(),
            fetchers: slab::Slab::new(),
        }
    }

    pub fn ends(&self) -> Ends {
        self.ends
    }
    pub fn leader_epoch(&self) -> i32 {
        self.view.leader_epoch
    }
    pub fn is_offline(&self) -> bool {
        self.offline
    }
    pub fn is_repairing(&self) -> bool {
        self.is_repairing
    }
    /// Write caching is off with other replicas, because a leader that lost committed records in a power cut could be re-elected.
    pub fn write_caching(&self) -> bool {
        self.write_caching && self.view.others.is_empty()
    }

    /// Checks a request's leader epoch (-1: not given) against ours. A request that passes may read and write the log.
    pub fn check_epoch(&self, asked: i32) -> Result<(), Refuse> {
        self.check_lead(asked)?;
        if self.is_writing { Err(Refuse::NotLeader) } else { Ok(()) }
    }

    /// As `check_epoch`, for work that touches no files, so that a leader can step aside if a direct write hangs.
    pub fn check_lead(&self, asked: i32) -> Result<(), Refuse> {
        if self.offline {
            return Err(Refuse::Offline);
        }
        let current = self.view.leader_epoch;
        match asked {
            e if e != -1 && e < current => Err(Refuse::FencedEpoch { asked, current }),
            e if e != -1 && e > current => Err(Refuse::UnknownEpoch { asked, current }),
            _ if self.view.role != Role::Leader || self.is_repairing || self.is_yielding => {
                Err(Refuse::NotLeader)
            }
            _ => Ok(()),
        }
    }

    /// Decides on a validated batch without changing anything.
    pub fn plan(&self, h: &BatchHeader, origin: Origin) -> Result<Plan, Refuse> {
        self.check_epoch(-1)?;
        match self.producers.check(h, origin).map_err(|e| self.refuse_sequence(h, e))? {
            Verdict::New => {
                if self.needs_permission(h) {
                    let said = self.verifications.permission(h.producer_id, h.producer_epoch);
                    said.map_err(Refuse::Unverified)?;
                }
                self.check_first(h)?;
                Ok(Plan::Append)
            }
            Verdict::Duplicate(b) => {
                Ok(Plan::Duplicate { base_offset: b.base_offset, end_offset: b.end_offset })
            }
        }
    }

    #[cold]
    fn refuse_sequence(&self, h: &BatchHeader, e: SequenceError) -> Refuse {
        match e {
            SequenceError::OutOfOrder { .. } if self.refusals.excuses(h) => Refuse::BehindRefused,
            _ => Refuse::Sequence(e),
        }
    }

    /// A producer that is new here may start with any sequence, but not after a batch that was refused or could not be written,
    /// because the retry of that batch could never be stored afterwards.
    fn check_first(&self, h: &BatchHeader) -> Result<(), Refuse> {
        if !h.has_producer() || self.producers.is_known(h.producer_id) {
            return Ok(());
        }
        if self.refusals.excuses(h) || (h.base_sequence > 0 && self.verifications.has_forgotten()) {
            return Err(Refuse::BehindRefused);
        }
        let lowest = self.verifications.lowest_sequence(h.producer_id, h.producer_epoch);
        match lowest.filter(|l| h.base_sequence > *l) {
            Some(expected) => Err(SequenceError::OutOfOrder { found: h.base_sequence, expected }.into()),
            None => Ok(()),
        }
    }

    fn needs_permission(&self, h: &BatchHeader) -> bool {
        h.is_transactional() && !self.producers.is_open(h.producer_id, h.producer_epoch)
    }

    /// Whether a batch needs the coordinator's verification before it is planned. A duplicate, or a batch that would be refused
    /// anyway, needs none.
    pub fn verify(&mut self, h: &BatchHeader, origin: Origin, now_ms: i64) -> Verify {
        if self.check_epoch(-1).is_err()
            || !self.needs_permission(h)
            || self.producers.check(h, origin) != Ok(Verdict::New)
        {
            return Verify::Go;
        }
        self.verifications.begin(h.producer_id, h.producer_epoch, h.base_sequence, now_ms)
    }

    /// A batch was not admitted, followed one that was not, or could not be written. The producer will retry it.
    #[cold]
    pub fn not_appended(&mut self, h: &BatchHeader, now_ms: i64) {
        if !h.has_producer() {
            return;
        }
        // Only producers that are counted elsewhere get an entry, because a client chooses its ids.
        let is_counted = self.producers.is_known(h.producer_id)
            || self.verifications.missed(h.producer_id, h.producer_epoch, h.base_sequence, now_ms);
        if is_counted {
            self.refusals.note(h, now_ms);
        }
    }

    /// A batch was refused on the coordinator's verdict, so the next batch asks again.
    pub fn forget_verdict(&mut self, producer_id: i64, epoch: i16) {
        self.verifications.used(producer_id, epoch);
    }

    /// The coordinator's answer to `Verify::Ask`.
    pub fn verified(&mut self, producer_id: i64, number: u64, result: Result<(), ErrorCode>, now_ms: i64) {
        self.verifications.answer(producer_id, number, result, now_ms);
    }

    /// Whether a transaction's marker may be appended.
    pub fn plan_marker(&self, m: &MarkerOf) -> Result<(), Refuse> {
        self.check_epoch(-1)?;
        self.producers.check_marker(m)?;
        self.late_markers.check(m, self.view.leader_epoch)
    }

    /// The marker is in the log at `offset`: its transaction is over. Returns the transaction, and whether readers can see
    /// more than before.
    pub fn commit_marker(
        &mut self,
        h: &BatchHeader,
        m: &MarkerOf,
        offset: i64,
        now_ms: i64,
    ) -> (Option<Ended>, bool) {
        self.verifications.end(h.producer_id);
        self.late_markers.note(m);
        let ended = self.producers.end(h, m.marker, offset, now_ms);
        if let Some(e) = &ended
            && !wrong::is(Rule::StableBeforeMarkerDurable)
        {
            self.undecided.insert(e.first_offset, e.last_offset);
        }
        self.ends.log_end = offset + 1;
        (ended, self.advance())
    }

    /// Forgets idle producers, and permissions that were not used.
    pub fn expire(&mut self, now_ms: i64, producer_expiration_ms: i64) {
        self.producers.expire(now_ms, producer_expiration_ms);
        self.verifications.expire(now_ms);
        self.refusals.expire(now_ms);
        self.late_markers.retain(|id| self.producers.is_known(id));
    }

    /// Applies a successful append. Returns whether readers can see more than before.
    pub fn commit(&mut self, h: &BatchHeader, base_offset: i64, end_offset: i64, now_ms: i64) -> bool {
        if !wrong::is(Rule::ProducerBeforeAppend) {
            self.producers.record(h, base_offset, now_ms);
        }
        if h.is_transactional() {
            self.verifications.end(h.producer_id);
        }
        self.ends.log_end = end_offset;
        self.advance()
    }

    /// Everything below `end` is on disk here. Returns whether readers can see more than before.
    pub fn on_durable(&mut self, end: i64) -> bool {
        self.ends.durable_end = self.ends.durable_end.max(end);
        self.is_writing &= self.ends.durable_end < self.ends.log_end;
        self.advance()
    }

    pub fn set_write_caching(&mut self, on: bool) -> bool {
        self.write_caching = on;
        self.advance()
    }

    /// Raises the log start. Returns whether readers can see more, because deleted records no longer hold the last stable offset
    /// back.
    pub fn set_log_start(&mut self, offset: i64) -> bool {
        self.ends.log_start = self.ends.log_start.max(offset);
        self.advance()
    }

    /// Moves the high watermark as far as this replica and the others allow, and the last stable offset behind it.
    fn advance(&mut self) -> bool {
        if self.is_repairing || self.is_yielding {
            // The replica may have been elected meanwhile, and the records that it would serve are being truncated.
            return false;
        }
        let caching = self.write_caching() || wrong::is(Rule::HighWatermarkFromLogEnd);
        let to = self.limit.min(if caching { self.ends.log_end } else { self.ends.durable_end });
        let moved = to > self.ends.high_watermark;
        if moved {
            self.ends.high_watermark = to;
        }
        let high_watermark = self.ends.high_watermark;
        if moved && !self.undecided.is_empty() {
            self.undecided.retain(|_, marker| *marker >= high_watermark);
        }
        let undecided = self.undecided.keys().next().copied();
        let first = self.producers.first_open().into_iter().chain(undecided).min();
        let stable = first.map_or(high_watermark, |at| at.max(self.ends.log_start).min(high_watermark));
        let freed = stable > self.ends.last_stable;
        self.ends.last_stable = self.ends.last_stable.max(stable);
        moved || freed
    }

    /// What acks=all waits for before it answers `ack`.
    pub fn ack_target(&self, plan: &Plan, end_offset: i64) -> i64 {
        match plan {
            _ if wrong::is(Rule::AckBeforeDurable) => 0,
            Plan::Duplicate { .. } if wrong::is(Rule::DuplicateBeforeDurable) => 0,
            Plan::Duplicate { end_offset, .. } => *end_offset,
            Plan::Append => end_offset,
        }
    }

    /// True if a response that depends on everything below `target` may be sent now.
    pub fn is_settled(&self, target: i64, until: Until) -> bool {
        target <= self.reached(until)
    }

    fn reached(&self, until: Until) -> i64 {
        match until {
            Until::Readable => self.ends.high_watermark,
            Until::Durable => self.ends.high_watermark.min(self.ends.durable_end),
        }
    }

    /// Registers a response that must wait; call it in the same lock hold as the decision.
    pub fn wait_for_ack(&mut self, target: i64, until: Until, ack: Ack, token: A) {
        let acks = match until {
            Until::Readable => &mut self.acks,
            Until::Durable => &mut self.durable_acks,
        };
        let at = acks.partition_point(|w| w.target <= target);
        acks.insert(at, AckWaiter { target, ack, token });
    }

    /// Gives out the responses that may be sent now, in order.
    pub fn released(&mut self, mut give: impl FnMut(A, Ack)) {
        let (readable, durable) = (self.reached(Until::Readable), self.reached(Until::Durable));
        for (acks, reached) in [(&mut self.acks, readable), (&mut self.durable_acks, durable)] {
            while acks.front().is_some_and(|w| w.target <= reached) {
                if let Some(w) = acks.pop_front() {
                    give(w.token, w.ack);
                }
            }
        }
    }

    /// The log dir failed: all waiting producers are told that the outcome is unknown.
    pub fn go_offline(&mut self, mut give: impl FnMut(A, Ack)) {
        self.offline = true;
        for w in self.acks.drain(..).chain(self.durable_acks.drain(..)) {
            give(w.token, Ack::Lost);
        }
    }

    /// The replica goes on with the log that it had when it went offline.
    pub fn go_online(&mut self) {
        self.offline = false;
    }

    pub fn park_fetch(&mut self, token: F) -> usize {
        self.fetchers.insert(token)
    }

    pub fn unpark_fetch(&mut self, key: usize) -> Option<F> {
        self.fetchers.try_remove(key)
    }

    /// Fetchers to wake because readers can see more; they stay parked until they leave by themselves.
    pub fn parked(&self) -> impl Iterator<Item = &F> {
        self.fetchers.iter().map(|(_, f)| f)
    }
}

#[cfg(test)]
#[path = "partition_test.rs"]
mod tests;
