//! The follower's side of a partition: what it fetches from its leader, and how it applies the response.
//!
//! Invariants:
//! - A follower fetches only from its durable end.
//! - A response applies only if the leader epoch and the log end are still those of the request.
//! - A response with a diverging epoch leads to a truncation and nothing else.
//! - If the leader's compaction has passed this log's end, the log is copied from the start, because a tombstone or marker may be
//!   gone whose records it still has.
//!
//! Called by `fetcher`.

use super::yielding::Beginning;
use super::{Partition, State, Wake, inherit};
use bytes::Bytes;
use parking_lot::MutexGuard;
use protocol::message::k01_fetch::request::FetchPartition;
use protocol::message::k01_fetch::response::{PartitionData, SnapshotId};
use protocol::{ErrorCode, Records};
use rules::clock::Now;
use rules::partition::producer::{Aborted, Producers};
use rules::partition::{Aside, Repair, Role};
use std::sync::Arc;
use storage::damage::Suspicion;
use storage::disk::Steps;
use storage::disk::direct::Buffer;
use storage::journal::RUN_MAX;
use storage::log::copy::Batches;
use storage::{Disk, LogError};
use wrong::Rule;

/// For so long after the lake had records to convert, a follower expects it to read the next ones.
const CONVERTED_MS: i64 = 60_000;
/// The delay before failed work on the log dir's thread is retried.
const RETRY_MS: i64 = 200;

/// The fetch offset with which a replica asks for permission to reset its log. Its own image cannot decide that, because the
/// leader may be about to add it back to the ISR based on its old log.
pub(super) const GIVES_UP: i64 = -1;

/// What a replica keeps as a follower.
#[derive(Debug, Default)]
pub(super) struct Copying {
    pub repair: Option<Repair>,
    /// The producers with which the planned reset begins.
    pub inherited: Producers,
    /// The replica is offline, and a fresh copy of the leader's log would fix that.
    pub is_damaged: bool,
    /// It is offline only because another replica has a better copy.
    pub is_usable: bool,
    /// The dir's thread has been asked for the repair, or to save the log start.
    pub is_submitted: bool,
    pub retry_ms: Option<i64>,
    /// A reset that failed. The replica stays offline until one works, which clears this.
    pub unfinished: Option<Beginning>,
    /// When this replica, as a leader, last began a reset that failed.
    pub yield_failed_ms: Option<i64>,
    /// The log start in the checkpoint; -1 after a reset.
    pub saved_start: i64,
    /// The leader has records and the log has no file for them.
    pub needs_file: bool,
    /// How many of the log's last bytes stay in the page cache after a sync; `None`: all.
    pub cached_bytes: Option<u32>,
    /// The leader's log start, once it has agreed with this log in this epoch.
    leader_start: Option<i64>,
    /// The leader's compaction state for which the log was last reset.
    compaction: Option<SnapshotId>,
}

impl Copying {
    pub fn new(saved_start: i64) -> Copying {
        Copying { saved_start, ..Copying::default() }
    }

    /// The leader of this epoch has agreed with the log, and no repair is due.
    pub fn is_confirmed(&self) -> bool {
        self.leader_start.is_some() && self.repair.is_none()
    }

    /// Forgets what the previous leader said.
    pub fn begin_epoch(&mut self, role: Role, high_watermark: i64) {
        (self.repair, self.leader_start, self.compaction, self.needs_file) = (None, None, None, false);
        (self.cached_bytes, self.inherited) = (None, Producers::default());
        if wrong::is(Rule::TruncateToHighWatermark) && matches!(role, Role::Follower(_)) {
            self.repair = Some(Repair::Cut(high_watermark));
        }
    }
}

/// A follower's relation to the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    InSync,
    /// It has been in the ISR.
    Behind,
    New,
}

/// Whether a follower can ask for more.
pub(crate) enum Ask {
    /// `again`: it has more to report soon, because its log start is being checkpointed.
    Ready { position: FetchPartition, again: bool, standing: Standing },
    /// It waits for its disk; the token is woken.
    Busy,
    /// It is offline, has stepped aside because its disk is unhealthy, or does not follow in this epoch.
    Away,
}

impl Ask {
    fn to_give_up(partition: i32, current_leader_epoch: i32) -> Ask {
        let position = FetchPartition {
            partition,
            current_leader_epoch,
            fetch_offset: GIVES_UP,
            ..FetchPartition::default()
        };
        Ask::Ready { position, again: false, standing: Standing::Behind }
    }
}

/// Why a response did not advance a follower.
#[derive(Debug)]
pub(crate) enum Stuck {
    /// The two brokers have different metadata images, which is temporary.
    Early,
    Failed(String),
}

impl<D: Disk, W: Wake> State<D, W> {
    fn follows_in(&self, epoch: i32) -> bool {
        matches!(self.machine.view().role, Role::Follower(_)) && self.machine.leader_epoch() == epoch
    }

    /// Whether the replica must reset its log and does not have the leader's permission yet.
    fn wants_to_give_up(&self) -> bool {
        if self.machine.is_offline() {
            return self.copy.is_damaged && self.copy.repair != Some(Repair::ANEW);
        }
        // This leader has agreed with the log, or has told it where to begin.
        let is_placed = self.copy.leader_start.is_some() || self.copy.compaction.is_some();
        let is_free = self.copy.repair.is_none() && !self.machine.is_repairing();
        !is_placed && is_free && self.machine.is_unproven(self.log.log_start()..self.log.end())
    }

    /// Takes the answer to `GIVES_UP`. A leader of an earlier release does not know the question, and is taken to agree.
    fn give_up(&mut self, epoch: i32, answer: ErrorCode) -> Result<(), Stuck> {
        let is_allowed = matches!(answer, ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::INVALID_REQUEST);
        if !is_allowed || !self.follows_in(epoch) || !self.wants_to_give_up() {
            return Err(Stuck::Early);
        }
        self.copy.begin_epoch(Role::Idle, 0);
        self.copy.repair = Some(Repair::ANEW);
        Ok(())
    }

    /// The leader has said where this log is to begin. `batches` has the producer state there.
    fn begin_as_told(&mut self, answer: &PartitionData, batches: Batches<'_>, now: Now) -> Result<(), Stuck> {
        let is_tables_end = answer.error_code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE.0;
        if !self.machine.may_begin_at(answer.log_start_offset, is_tables_end) {
            return Err(Stuck::Early);
        }
        let damaged = || Stuck::Failed("the leader's producer state does not parse".into());
        let producers = inherit::unpack(batches, now.mono_ms).ok_or_else(damaged)?;
        self.plan_reset(answer.log_start_offset, &answer.snapshot_id, producers)
    }

    fn plan_reset(&mut self, to: i64, compaction: &SnapshotId, producers: Producers) -> Result<(), Stuck> {
        if to < 0 || (self.machine.view().is_in_isr && to < self.log.end()) {
            return Err(Stuck::Early);
        }
        self.copy.repair = Some(Repair::Reset { to, whole_from: compaction.end_offset.max(0) });
        (self.copy.compaction, self.copy.leader_start) = (Some(compaction.clone()), None);
        self.copy.inherited = producers;
        Ok(())
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// The leader epoch in which this log is known to agree with the leader's; `None` on a follower before its leader has
    /// said so.
    pub fn confirmed_epoch(&self) -> Option<i32> {
        let s = self.state.lock();
        let agrees = s.machine.check_epoch(-1).is_ok() || s.copy.leader_start.is_some();
        (agrees && !s.machine.is_offline()).then(|| s.machine.leader_epoch())
    }

    /// What to fetch from the leader of `epoch`. Starts any work that must come first.
    pub(crate) fn ask(&self, now: Now, epoch: i32, token: &W::Fetch) -> Ask {
        let mut state = self.state.lock();
        let s = &mut *state;
        let aside = self.dir.health.trouble().and_then(|_| s.machine.step_aside());
        if !s.follows_in(epoch) || self.dir.is_failed() || aside == Some(Aside::Rests) {
            return Ask::Away;
        }
        if s.machine.is_offline() && (!s.copy.is_damaged || s.machine.view().is_in_isr) {
            return Ask::Away;
        }
        if s.wants_to_give_up() {
            return Ask::to_give_up(self.id.partition.0, epoch);
        }
        let ends = s.machine.ends();
        let start = s.copy.leader_start.unwrap_or(0).min(ends.high_watermark);
        if start > ends.log_start {
            s.log.advance_start(start);
            s.machine.set_log_start(start);
        }
        let again = s.copy.saved_start < s.log.log_start();
        let may_submit = !s.copy.is_submitted && s.copy.retry_ms.is_none_or(|ms| ms <= now.mono_ms);
        let submits = may_submit && (again || s.copy.repair.is_some());
        if submits {
            (s.copy.is_submitted, s.copy.retry_ms) = (true, Some(now.mono_ms + RETRY_MS));
        }
        let is_synced = ends.durable_end >= ends.log_end || wrong::is(Rule::UnsyncedReplicaCounted);
        // Wait for the checkpoint, because only it stores inherited producers: a restart would keep the records but lose them.
        let is_saved = s.copy.saved_start >= 0 || s.machine.producers.is_empty();
        let is_repaired = s.copy.repair.is_none() && !s.machine.is_repairing() && is_saved;
        // Create the folder with its generation first, or a restart would take a removed log's journal runs for lost records.
        let makes_file =
            is_repaired && s.log.has_unsaved_generation() && !std::mem::replace(&mut s.copy.needs_file, true);
        let ask = if is_synced && is_repaired && !s.copy.needs_file {
            let position = FetchPartition {
                partition: self.id.partition.0,
                current_leader_epoch: epoch,
                fetch_offset: ends.log_end,
                last_fetched_epoch: s.log.last_epoch().unwrap_or(-1),
                log_start_offset: if aside.is_some() { -1 } else { s.copy.saved_start },
                high_watermark: if s.has_readers(now.mono_ms) { ends.high_watermark } else { i64::MAX },
                ..FetchPartition::default()
            };
            let standing = match s.machine.view() {
                view if view.is_in_isr => Standing::InSync,
                view if view.is_new => Standing::New,
                _ => Standing::Behind,
            };
            Ask::Ready { position, again, standing }
        } else {
            s.fetcher = Some(token.clone());
            Ask::Busy
        };
        self.announce(state, start > ends.log_start);
        if submits {
            self.submit_repair(now);
        }
        if makes_file && let Some(me) = self.me() {
            self.dir.register(me);
            self.after_append(false, true);
        }
        ask
    }

    /// Bytes of the log's appends since it was opened or reset.
    pub(crate) fn appended(&self) -> u64 {
        self.state.lock().log.appended()
    }

    /// Memory to receive `len` bytes of records into, if nobody has read this log lately.
    pub(crate) fn buffer(&self, len: usize) -> Option<Buffer> {
        let s = self.state.lock();
        s.copy.cached_bytes.and_then(|_| s.log.buffer(len))
    }

    /// Applies the leader's response to `asked`: appends its records, or plans the truncation or reset that it calls for. If the
    /// partition adds itself to `unsynced`, the caller must request its sync, also after an error.
    pub(crate) fn replicate(
        &self,
        now: Now,
        asked: &FetchPartition,
        answer: &PartitionData,
        steps: Steps,
        unsynced: &mut Vec<Arc<Self>>,
    ) -> Result<(), Stuck> {
        if asked.fetch_offset == GIVES_UP {
            return self.state.lock().give_up(asked.current_leader_epoch, ErrorCode(answer.error_code));
        }
        let suspect = || self.reader.suspect(Suspicion::OfLeader(asked.fetch_offset));
        let batches = checked(asked, answer, suspect)?;
        let mut s = self.state.lock();
        let is_current = s.follows_in(asked.current_leader_epoch) || wrong::is(Rule::LateResponseApplied);
        let is_free = s.copy.repair.is_none() && !s.machine.is_repairing() && !s.machine.is_offline();
        if !is_current || !is_free || s.log.end() != asked.fetch_offset {
            return Err(Stuck::Early);
        }
        let (diverging, compaction) = (&answer.diverging_epoch, &answer.snapshot_id);
        let (end, is_empty) = (s.log.end(), s.log.end() == s.log.log_start());
        if answer.error_code != ErrorCode::NONE.0 {
            return s.begin_as_told(answer, batches, now);
        }
        if diverging.end_offset >= 0 {
            self.plan_cut(s, diverging.epoch, diverging.end_offset);
            return Ok(());
        }
        let compacted_to = (s.copy.compaction.as_ref() != Some(compaction)).then_some(compaction.end_offset);
        let own = s.log.log_start()..end;
        if let Some((to, producers)) = s.machine.plan_beginning(own, compacted_to) {
            return s.plan_reset(to, compaction, producers);
        }
        s.copy.needs_file = !batches.is_empty() && !s.log.is_ready();
        let needs_file = s.copy.needs_file;
        let is_read = self.is_read(&s, now);
        let unread =
            s.machine.cached_bytes(answer.high_watermark, is_read).and(records_of(answer)).zip(Some(steps));
        let copied = if needs_file { Ok(()) } else { self.copy(&mut s, now, batches, unread) };
        if is_empty && matches!(copied, Err(LogError::OutOfRange { offset, .. }) if offset < end) {
            // The empty log starts at an earlier leader's batch boundary, which is inside a batch of this leader.
            return s.plan_reset(0, compaction, Producers::default());
        }
        if let Err(LogError::OutOfRange { .. }) = copied {
            suspect();
        }
        s.copy.leader_start = Some(answer.log_start_offset);
        s.copy.cached_bytes = s.machine.cached_bytes(answer.high_watermark, is_read);
        let has_epoch = batches.is_empty() || s.log.last_epoch() == Some(asked.current_leader_epoch);
        // Outside the ISR the log need not stay unverified, because the replica joins only by catching up.
        if has_epoch || !s.machine.view().is_in_isr {
            s.machine.set_unverified(false);
        }
        let is_more = s.machine.told(answer.high_watermark);
        let (sync, upkeep) = (s.log.end() > end, needs_file || s.log.wants_upkeep());
        self.announce(s, is_more);
        if needs_file && let Some(me) = self.me() {
            self.dir.register(me);
        }
        // A log with upkeep due or with much to sync gets a thread of its own, which can begin now.
        if sync && !upkeep && batches.len() < RUN_MAX as usize {
            unsynced.extend(self.me.upgrade());
        } else {
            self.after_append(sync, upkeep);
        }
        self.dir.fail_if_fatal(copied).map_err(|e| Stuck::Failed(e.to_string()))
    }

    /// The leader's log differs from this one after `epoch`, which ends at `leader_end` there.
    fn plan_cut(&self, mut s: MutexGuard<'_, State<D, W>>, epoch: i32, leader_end: i64) {
        let own_end = s.log.epoch_end(epoch).map_or(s.log.log_start(), |(_, end)| end);
        let plan = s.machine.plan_repair(epoch, own_end.min(leader_end), s.log.whole_from());
        (s.copy.repair, s.copy.leader_start) = (plan.ok(), None);
        drop(s);
        if let Err(e) = plan {
            tracing::error!("{}-{} is offline: {e} ({})", self.topic, self.id.partition.0, self.id);
            self.set_offline(&e.to_string());
        }
    }

    /// This broker's lake is going to read the log's new records, so a follower keeps them in the page cache. It must be repeated
    /// within a minute. `now_ms` is monotonic.
    pub fn note_conversion(&self, now_ms: i64) {
        self.state.lock().converted_ms = Some(now_ms);
    }

    /// Whether consumers, the lake or compaction read this follower's log.
    fn is_read(&self, s: &State<D, W>, now: Now) -> bool {
        let is_converted = s.converted_ms.is_some_and(|ms| now.mono_ms.saturating_sub(ms) < CONVERTED_MS);
        is_converted || s.has_readers(now.mono_ms) || self.config.load().clean.is_some()
    }

    /// Appends the batches; after an error those before it stay.
    fn copy(
        &self,
        s: &mut State<D, W>,
        now: Now,
        mut batches: Batches<'_>,
        unread: Option<(&Bytes, Steps)>,
    ) -> Result<(), LogError> {
        while !batches.is_empty() {
            let done = s.log.append_run(batches, unread, now.wall_ms)?;
            if done.is_held {
                s.machine.begin_writing();
            }
            if done.rolled {
                s.log.note_base_producers(s.machine.producers.encode(&Aborted::default()));
            }
            for (h, batch) in done.taken.iter() {
                if let Some(aborted) = s.machine.copied(&h, batch, now.mono_ms) {
                    s.log.note_aborted(aborted);
                }
            }
            self.dir.note_appended(done.taken.len() as u64);
            batches = done.rest;
        }
        Ok(())
    }
}

pub(crate) fn records_of(answer: &PartitionData) -> Option<&Bytes> {
    match &answer.records {
        Some(Records::Bytes(bytes)) => Some(bytes),
        Some(Records::External { .. }) | None => None,
    }
}

/// The checked batches of a response that is not a refusal. `suspect` is called if they are damaged.
fn checked<'a>(
    asked: &FetchPartition,
    answer: &'a PartitionData,
    suspect: impl Fn(),
) -> Result<Batches<'a>, Stuck> {
    match ErrorCode(answer.error_code) {
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {}
        ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::UNKNOWN_LEADER_EPOCH => return Err(Stuck::Early),
        code => return Err(Stuck::Failed(format!("the leader answers {code}"))),
    }
    let bytes = records_of(answer).map_or(&[][..], |bytes| bytes);
    let batches =
        Batches::check(bytes).inspect_err(|_| suspect()).map_err(|e| Stuck::Failed(e.to_string()))?;
    // No checksum covers a batch's length and epoch.
    let is_ahead = batches.iter().last().is_some_and(|(h, _)| h.leader_epoch > asked.current_leader_epoch);
    if is_ahead || (batches.is_empty() && !bytes.is_empty()) {
        suspect();
        return Err(Stuck::Failed(format!(
            "the leader's batches from {} on are damaged",
            asked.fetch_offset
        )));
    }
    Ok(batches)
}
