//! A partition's role, and the leader's side of replication: follower fetches in, records and ISR proposals out.
//!
//! Invariants:
//! - A fetch counts only if it is in this leader epoch and the follower's log does not diverge.
//! - Records are sent only if the epoch is still the same after they were read.
//! - A follower is attached under the same lock that handles its fetch, so that it misses no append.

use super::follower::GIVES_UP;
use super::open::behind_lake;
use super::{Awake, Partition, Readable, Released, State, Wake, inherit};
use crate::session::{SessionInbox, is_prompt};
use bytes::Bytes;
use metadata::IsrChange;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch};
use protocol::message::k01_fetch::request::FetchPartition;
use protocol::message::k01_fetch::response::{EpochEndOffset, PartitionData, SnapshotId};
use protocol::records::BatchHeader;
use protocol::records::rewrite::filler;
use rules::clock::Now;
use rules::cluster::moves::throttle;
use rules::error_of::of_refuse;
use rules::partition::producer::Aborted;
use rules::partition::{Agreement, Ends, FAR_BYTES, Fetched, FollowerState, Refuse, Role, View};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::{Disk, LogError, Slice};
use wrong::Rule;

/// A leader at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leading {
    pub epoch: i32,
    pub ends: Ends,
    /// The log end when this leadership began.
    pub epoch_start: i64,
    /// The partition has other replicas.
    pub is_replicated: bool,
    /// All other members of the ISR followed in this epoch after this monotonic time; `i64::MAX` if there are none.
    pub heard_ms: Option<i64>,
}

/// A metadata change that a partition proposes.
pub(crate) enum Wish {
    /// In the name of the partition's leader, with its broker epoch.
    Isr((BrokerId, i64), IsrChange),
    /// Leave the ISR of this partition epoch: the replica is offline, and the ISR has other members.
    Leave(i32),
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Applies a metadata image; idempotent. `in_lake` is the offset up to which the lake has the partition.
    pub fn follow(&self, now: Now, view: View, in_lake: Option<i64>) {
        let end = self.ends().log_end;
        let is_checked = view.role == Role::Leader || wrong::is(Rule::FollowerBehindLakeOffline);
        let lacking = in_lake.filter(|rows| is_checked && *rows > end);
        let was_unclean = view.unclean_epoch.is_some();
        if let Some(rows) = lacking.filter(|_| !was_unclean) {
            self.set_damaged(&behind_lake(rows, end));
        }
        let mut moved: Released<W> = SmallVec::new();
        let mut wake: Readable<W> = SmallVec::new();
        let mut state = self.state.lock();
        let s = &mut *state;
        let (before, was_caching) = (s.machine.ends(), s.machine.write_caching());
        let is_closed = view.is_closed;
        let is_new = s.machine.follow(view, now.mono_ms, |t, a| moved.push((t, a)));
        s.in_lake = in_lake.unwrap_or(0);
        let (yields, first) = (s.follow_cold(), s.machine.cold().map_or(-1, |c| c.first));
        if self.published.cold_first.swap(first, Ordering::AcqRel) != first {
            self.call_followers(s, &mut wake);
        }
        if is_new {
            self.call_followers(s, &mut wake);
            s.inboxes.clear();
            s.copy.begin_epoch(s.machine.view().role, before.high_watermark);
            wake.extend(s.unready.drain(..).chain(s.unverified.drain(..)));
        }
        // On a leader, wake waiters for the low watermark, because the member that they waited for may have left the ISR.
        let is_more = is_new || is_closed || s.machine.isr().is_some() || s.machine.ends() != before;
        // It has got its first follower, so what is in the page cache must be synced.
        let sync = was_caching && !s.machine.write_caching() && before.durable_end < before.log_end;
        self.announce(state, is_more);
        self.after_append(sync, false);
        if yields {
            self.submit_yield(now);
        }
        moved.into_iter().for_each(|(t, a)| W::acked(t, a));
        wake.iter().for_each(W::readable);
    }

    /// After an unclean election the table can have rows that the log lacks. Their offsets stay empty, because the table would
    /// never get new records there.
    #[cold]
    pub(super) fn skip_lost(&self, s: &mut State<D, W>, now: Now) -> Result<(), LogError> {
        let (from, to) = (s.log.end(), s.in_lake);
        while s.log.end() < to {
            let empty = filler(0, (to - s.log.end() - 1).min(i64::from(i32::MAX - 1)) as i32, 0);
            let h = BatchHeader::read(&empty).ok_or(LogError::NotReady)?;
            let done = s.log.append(&empty, &h, s.machine.leader_epoch(), now.wall_ms)?;
            if done.rolled {
                s.log.note_base_producers(s.machine.producers.encode(&Aborted::default()));
            }
            s.machine.commit(&h, done.base_offset, done.end_offset, now.mono_ms);
            // The append that follows may fail.
            s.inboxes.iter().for_each(|(inbox, _)| inbox.note(self.id));
            self.request_sync();
        }
        let (topic, partition) = (&self.topic, self.id.partition.0);
        tracing::warn!(
            "{topic}-{partition}: after an unclean election only the table has the offsets {from} to {}",
            to - 1
        );
        Ok(())
    }

    /// Marks the log as unverified, because after a restart the broker cannot know whether it lost records.
    pub(crate) fn mark_unverified(&self) {
        self.state.lock().machine.set_unverified(true);
    }

    /// The role that the image gives it, and the leader epoch.
    pub fn role(&self) -> (Role, i32) {
        let s = self.state.lock();
        (s.machine.view().role, s.machine.leader_epoch())
    }

    /// `None` if it does not lead, is offline, or a truncation or write from its time as a follower still runs.
    pub fn leading(&self) -> Option<Leading> {
        let s = self.state.lock();
        s.machine.check_epoch(-1).ok()?;
        Some(Leading {
            epoch: s.machine.leader_epoch(),
            ends: s.machine.ends(),
            epoch_start: s.machine.epoch_start(),
            is_replicated: s.machine.isr().is_some(),
            heard_ms: s.members_heard_ms(),
        })
    }

    /// The leader epoch, and `PartitionMachine::final_ends`.
    pub fn final_ends(&self) -> Option<(LeaderEpoch, Ends)> {
        let s = self.state.lock();
        s.machine.final_ends().map(|ends| (LeaderEpoch(s.machine.leader_epoch()), ends))
    }

    /// True if it leads by this broker's metadata, but may have a successor, and can commit nothing.
    pub fn is_cut_off(&self) -> bool {
        self.state.lock().machine.is_cut_off()
    }

    /// `check_epoch` and `is_cut_off` in one lock hold.
    #[inline]
    pub fn check_reader(&self, asked: i32) -> Result<bool, Refuse> {
        let s = self.state.lock();
        s.machine.check_epoch(asked).map(|()| s.machine.is_cut_off())
    }

    /// False while an earlier leader may have shown a higher high watermark than this one has (KIP-207).
    pub fn is_latest_known(&self) -> bool {
        self.leading().is_some_and(|l| l.ends.high_watermark >= l.epoch_start)
    }

    /// The lowest log start among this leader and the disks of the followers that could be elected; -1 while one of them
    /// has not told its own. `None` if it does not lead.
    pub fn low_watermark(&self) -> Option<i64> {
        let s = self.state.lock();
        s.machine.check_epoch(-1).ok().map(|()| s.low_watermark())
    }

    /// Whether this broker's throttle for leaders applies to what it sends to a follower.
    pub(crate) fn is_throttled(&self, me: BrokerId, follower: BrokerId) -> bool {
        self.config.load().throttled.leaders.has(self.id.partition.0, me) && !self.is_member(follower)
    }

    /// Whether acknowledgements wait for this follower.
    pub(crate) fn is_member(&self, follower: BrokerId) -> bool {
        self.state.lock().machine.is_member(follower)
    }

    /// Empty unless it leads.
    pub fn followers(&self) -> Vec<FollowerState> {
        self.state.lock().machine.isr().map(|isr| isr.states().collect()).unwrap_or_default()
    }

    /// Has the followers' parked fetches look at this partition; their tokens are added to `wake`.
    #[inline]
    pub(super) fn call_followers(&self, s: &State<D, W>, wake: &mut Readable<W>) {
        self.stir(s);
        for (inbox, token) in &s.inboxes {
            if inbox.call(self.id) {
                wake.push(token.clone());
            }
        }
    }

    /// Records a follower's fetch. If the logs agree, `inbox` is notified of every change from now on.
    pub(crate) fn fetched(
        &self,
        now: Now,
        (inbox, token): (&Arc<SessionInbox>, &W::Fetch),
        broker_epoch: i64,
        q: &FetchPartition,
    ) -> Result<Agreement, ErrorCode> {
        let by = inbox.follower;
        let mut s = self.state.lock();
        self.stir(&s);
        if q.current_leader_epoch < q.last_fetched_epoch.max(0) || q.fetch_offset < GIVES_UP {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        s.machine.check_lead(q.current_leader_epoch).map_err(|r| of_refuse(&r))?;
        if !s.machine.isr().is_some_and(|isr| isr.accepts(by, broker_epoch)) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if q.fetch_offset == GIVES_UP {
            s.machine.follower_left(by);
            let must_wait = s.machine.is_member(by) && !wrong::is(Rule::MemberEmptiesItsLog);
            return Err(if must_wait {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            } else {
                ErrorCode::OFFSET_OUT_OF_RANGE
            });
        }
        let found = s.log.epoch_end(q.last_fetched_epoch);
        let agreement = s.machine.compare(by, q.fetch_offset, q.last_fetched_epoch, found);
        if agreement != Agreement::Agrees {
            let own_epoch = s.log.last_epoch().unwrap_or(-1);
            if s.machine.spares(by, (q.last_fetched_epoch, q.fetch_offset), own_epoch) {
                return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
        }
        if agreement != Agreement::Agrees && !wrong::is(Rule::DivergingMovesHighWatermark) {
            s.machine.follower_left(by);
            return Ok(agreement);
        }
        if !s.inboxes.iter().any(|(l, _)| Arc::ptr_eq(l, inbox)) {
            s.inboxes.retain(|(l, _)| l.follower != by);
            s.inboxes.push((inbox.clone(), token.clone()));
        }
        s.prompt.retain(|id| *id != by);
        s.prompt.extend(is_prompt(q).then_some(by));
        let low = s.low_watermark();
        let fetched = Fetched { by, broker_epoch, end: q.fetch_offset, log_start: q.log_start_offset };
        let is_more = s.machine.fetched(fetched, now.mono_ms) || s.low_watermark() > low;
        self.announce(s, is_more);
        Ok(agreement)
    }

    /// The follower's session does not ask for the partition any more.
    pub(crate) fn detach(&self, inbox: &Arc<SessionInbox>) {
        let mut s = self.state.lock();
        if let Some(at) = s.inboxes.iter().position(|(l, _)| Arc::ptr_eq(l, inbox)) {
            s.inboxes.swap_remove(at);
            s.machine.follower_left(inbox.follower);
            self.stir(&s);
        }
    }

    /// The response to a follower, and its records: `None` if it lacks none or must wait, empty if they do not fit into `max`
    /// bytes. With OFFSET_OUT_OF_RANGE and OFFSET_MOVED_TO_TIERED_STORAGE they hold the
    /// producer state at the offset where the follower is to begin.
    pub(crate) fn offer(
        &self,
        to: BrokerId,
        q: &FetchPartition,
        agreement: Agreement,
        max: u32,
        whole_first: bool,
    ) -> Result<(PartitionData, Option<Slice>), ErrorCode> {
        let leads = |s: &State<D, W>| s.machine.check_lead(q.current_leader_epoch).map_err(|r| of_refuse(&r));
        let (ends, first, is_writing, appended, is_behind_table) = {
            let s = self.state.lock();
            leads(&s)?;
            let is_behind = s.machine.cold().is_some_and(|c| q.fetch_offset < c.saved);
            (
                s.machine.ends(),
                s.machine.first_for_followers(),
                s.machine.is_writing(),
                s.log.appended(),
                is_behind,
            )
        };
        let fresh_start = if is_behind_table { self.fresh_start(to, q.fetch_offset) } else { None };
        let mut data = PartitionData {
            partition_index: q.partition,
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable,
            log_start_offset: first,
            // Followers have no other use for this field.
            preferred_read_replica: throttle::counter(appended),
            ..PartitionData::default()
        };
        let mut slice = None;
        match agreement {
            _ if fresh_start.is_some() => {
                data.error_code = ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE.0;
                data.log_start_offset = fresh_start.unwrap_or(first);
            }
            Agreement::Diverges { epoch, end } => {
                data.diverging_epoch = EpochEndOffset { epoch, end_offset: end };
                return Ok((data, None));
            }
            Agreement::Agrees if q.fetch_offset >= ends.log_end || is_writing => return Ok((data, None)),
            Agreement::Unknown if is_writing => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Agreement::Agrees
                if q.fetch_offset >= ends.log_start || q.fetch_offset == self.first_batch(&ends)? =>
            {
                let read = self.reader.slice(q.fetch_offset, ends.log_end, max, whole_first);
                slice = Some(read.map_err(|e| self.unreadable(&e))?);
            }
            Agreement::Agrees | Agreement::Unknown => {
                data.error_code = ErrorCode::OFFSET_OUT_OF_RANGE.0;
                data.log_start_offset = self.first_batch(&ends)?;
            }
        }
        let s = self.state.lock();
        leads(&s)?;
        let from = if slice.is_some() { q.fetch_offset } else { data.log_start_offset };
        if from < s.compacted_to() && !s.machine.is_member(to) {
            data.snapshot_id = SnapshotId { end_offset: s.compacted_to(), epoch: s.cleanings };
        }
        if slice.is_none() && from > 0 && !(fresh_start.is_some() && wrong::is(Rule::ProducersNotInherited)) {
            if !whole_first && inherit::len_max(&s.machine.producers) > max as usize {
                return Ok((data, Some(Slice::Bytes(Bytes::new()))));
            }
            let producers = s.machine.producers.before(from);
            drop(s);
            slice = inherit::pack(&producers).map(Slice::Bytes);
        }
        Ok((data, slice))
    }

    /// See `PartitionMachine::fresh_start`. The bytes are counted without the lock, because that may read an index.
    #[cold]
    fn fresh_start(&self, follower: BrokerId, offset: i64) -> Option<i64> {
        let ask = |is_far| self.state.lock().machine.fresh_start(follower, offset, |_| is_far);
        let is_far =
            |to: &i64| self.reader.available(offset, *to, FAR_BYTES).is_ok_and(|bytes| bytes >= FAR_BYTES);
        ask(false).or_else(|| ask(true).filter(is_far))
    }

    /// Where a copy of the log begins: DeleteRecords can put the log start into the middle of a batch.
    fn first_batch(&self, ends: &Ends) -> Result<i64, ErrorCode> {
        let found = self.reader.batch_at(ends.log_start, ends.log_end).map_err(|e| self.unreadable(&e))?;
        Ok(found.map_or(ends.log_start, |b| b.header.base_offset))
    }

    fn unreadable(&self, e: &LogError) -> ErrorCode {
        if !matches!(e, LogError::Stale) {
            tracing::error!("{}-{} cannot be read for a follower: {e}", self.topic, self.id.partition.0);
        }
        ErrorCode::KAFKA_STORAGE_ERROR
    }

    /// Runs the time-based checks. `me` is this broker with its epoch. The partition adds itself to `awake` if it needs the next
    /// tick.
    pub(crate) fn tick(
        &self,
        now: Now,
        me: (BrokerId, i64),
        controller_heard_ms: Option<i64>,
        cut_off_ms: i64,
        awake: &Arc<Awake>,
    ) -> Option<Wish> {
        let mut s = self.state.lock();
        s.resting.set(Some(awake.clone()));
        let view = s.machine.view();
        let (leader_epoch, partition_epoch) = (LeaderEpoch(view.leader_epoch), view.partition_epoch);
        if s.machine.is_offline() || self.dir.is_failed() {
            let may_leave = view.is_in_isr && view.others.iter().any(|p| p.is_in_isr);
            if may_leave {
                // It does not mend itself, because another member may have more than an empty log.
                self.stir(&s);
                return Some(Wish::Leave(partition_epoch));
            }
            drop(s);
            self.retry_yield(now);
            self.lead_on_if_alone(now);
            return None;
        }
        let change = |by, isr, successor| {
            Wish::Isr(by, IsrChange { partition: self.id, leader_epoch, partition_epoch, isr, successor })
        };
        if s.machine.isr().is_none() {
            // Withdraw only after the leader has agreed with this log, because otherwise the leader may have fewer records.
            self.dir.health.trouble().filter(|_| s.copy.is_confirmed())?;
            return s.machine.withdraw(now.mono_ms).map(|(leader, isr)| change(leader, isr, None));
        }
        let (heard_ms, since_ms) =
            (s.members_heard_ms().max(controller_heard_ms), now.mono_ms.saturating_sub(cut_off_ms));
        let State { inboxes, machine, .. } = &mut *s;
        inboxes
            .iter()
            .filter_map(|(l, _)| Some((l.follower, l.heard_ms()?)))
            .for_each(|(id, ms)| machine.follower_heard(id, ms));
        let mut sent_away: Released<W> = SmallVec::new();
        // If the leader is now cut off, parked fetches are woken and refused too.
        let is_news = s.machine.check_contact(heard_ms, since_ms, |t, a| sent_away.push((t, a)));
        let is_more = s.machine.review(now.mono_ms) || is_news;
        let successor = s.machine.successor(now.mono_ms);
        let followers = s.machine.proposal(now.mono_ms);
        let ails = successor.is_none() && self.dir.health.trouble().is_some();
        let heirs = if ails { s.machine.resign(now.mono_ms) } else { None };
        if !s.machine.rests() {
            self.stir(&s);
        }
        if is_more {
            self.announce(s, true);
            sent_away.into_iter().for_each(|(t, a)| W::acked(t, a));
        }
        if let Some((next, isr)) = heirs {
            return Some(change(me, isr, Some(next)));
        }
        let isr = match successor {
            Some(BrokerId(next)) => {
                let (topic, partition) = (&self.topic, self.id.partition.0);
                tracing::info!(
                    "{topic}-{partition}: broker {next} has more than this start found, and is to lead"
                );
                Vec::new()
            }
            None => std::iter::once(me).chain(followers?).collect(),
        };
        Some(change(me, isr, successor))
    }
}

impl<D: Disk, W: Wake> State<D, W> {
    /// See `Leading::heard_ms`.
    fn members_heard_ms(&self) -> Option<i64> {
        let heard = |m: &Fetched| self.inboxes.iter().find(|(l, _)| l.follower == m.by)?.0.heard_ms();
        self.machine.isr().and_then(|isr| isr.members().map(heard).min()).unwrap_or(Some(i64::MAX))
    }

    fn low_watermark(&self) -> i64 {
        let members = self.machine.isr().into_iter().flat_map(|isr| isr.members());
        members.map(|m| m.log_start).fold(self.machine.first(), i64::min)
    }

    /// Below this offset compaction may have taken records.
    pub(super) fn compacted_to(&self) -> i64 {
        let to = self.log.compacted_to().unwrap_or(self.machine.epoch_start());
        to.min(self.machine.ends().high_watermark.max(self.machine.epoch_start()))
    }
}
