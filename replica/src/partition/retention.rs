//! Moves a partition's log start: by DeleteRecords, by retention, and by the release of a cold partition's segments.

use super::{Partition, State, Wake};
use crate::config::PartitionConfig;
use protocol::ids::LeaderEpoch;
use rules::partition::FilesSeen;
use rules::partition::producer::Aborted;
use std::ops::Range;
use storage::disk::Disk;
use storage::error::LogError;
use storage::log::retention::keep_producers;
use storage::log::unlink;
use storage::machine::retention::Plan;

impl<D: Disk, W: Wake> State<D, W> {
    /// What a cold partition's local retention deletes below `limit`. On a full disk that is all that it may.
    fn plan_release(&self, config: &PartitionConfig, now_wall_ms: i64, is_full: bool, limit: i64) -> Plan {
        let is_lifted = is_full && wrong::is(wrong::Rule::FullDiskReleases);
        let releasable =
            if is_lifted { i64::MAX } else { self.machine.cold().map_or(0, |cold| cold.releasable()) };
        let floor = limit.min(releasable).min(self.machine.ends().high_watermark);
        let bytes = if is_full { 0 } else { config.local_retention_bytes };

        self.log.plan_release(now_wall_ms, config.local_retention_ms, bytes, floor)
    }

    /// The first offset of this log that consumers may read.
    fn first_wanted(&self) -> i64 {
        self.machine.first().max(self.log.log_start())
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// DeleteRecords: moves the log start up to `offset` (-1: the high watermark). `None` if that is out of range, or
    /// if this replica does not lead. For an open cold partition it only returns the new start, which must go through Raft.
    pub fn delete_records(&self, offset: i64) -> Option<i64> {
        let mut s = self.state.lock();
        let ends = s.machine.ends();
        let to = if offset == -1 { ends.high_watermark } else { offset };
        if to < 0 || to > ends.high_watermark || s.machine.check_epoch(-1).is_err() {
            return None;
        }
        if let Some(cold) = s.machine.cold() {
            return Some(to.max(cold.first));
        }
        s.log.advance_start(to);
        let is_more = s.machine.set_log_start(to);
        self.announce(s, is_more);
        Some(to.max(ends.log_start))
    }

    /// An unreadable segment or a deleted topic must not fail the log dir; readers report the damage.
    fn know_ages(&self, now_wall_ms: i64, retention_ms: i64, is_by_append: bool) -> Result<(), LogError> {
        if retention_ms < 0 {
            return Ok(());
        }
        self.reader.know_ages(now_wall_ms, retention_ms, is_by_append).map_err(|e| match e {
            LogError::Sync(_) => e,
            e => LogError::Corrupt(format!("ages of segments are not known: {e}")),
        })
    }

    /// On the leader of a cold partition: its epoch, and an offset that `first` must move up to. That is a log start which
    /// retention had moved before the partition was opened, and with `is_full` also the end of the segments past `retention.ms`.
    pub fn overdue(&self, now_wall_ms: i64, is_full: bool) -> Option<(LeaderEpoch, i64)> {
        let s = self.state.lock();
        let (cold, ends) =
            (s.machine.cold().filter(|_| s.machine.check_epoch(-1).is_ok())?, s.machine.ends());
        let retention_ms = if is_full { self.config.load().retention_ms } else { -1 };
        let to = s.log.plan_retention(now_wall_ms, retention_ms, -1, ends.high_watermark).log_start;
        (to > cold.first.max(cold.committed)).then_some((LeaderEpoch(s.machine.leader_epoch()), to))
    }

    /// The offsets that a cold partition would release now, if their files were seen.
    pub fn due_for_release(&self, now_wall_ms: i64, is_full: bool) -> Option<Range<i64>> {
        let state = self.state.lock();
        state.machine.cold().filter(|_| !state.machine.is_offline())?;

        let plan = state.plan_release(&self.config.load(), now_wall_ms, is_full, i64::MAX);
        Some(state.first_wanted()..plan.log_start).filter(|due| !due.is_empty())
    }

    /// Moves the log start up to `offset`, if the table may be the only copy of what is below. Returns whether it may.
    pub fn release_to(&self, offset: i64, seen: &FilesSeen) -> bool {
        let mut s = self.state.lock();
        let is_free =
            !s.machine.is_repairing() && s.copy.repair.is_none() && offset <= s.machine.ends().high_watermark;
        let is_seen = offset <= seen.reach_from(s.first_wanted());
        let may = is_free && is_seen && s.machine.cold().is_some_and(|c| offset <= c.releasable());
        if may {
            s.log.advance_start(offset);
            let is_more = s.machine.set_log_start(offset);
            self.announce(s, is_more);
        }
        may
    }

    /// Deletes whole segments that retention allows; `below` is what the lake still needs, or `i64::MAX` on a full disk. Runs on
    /// the dir's thread: the new log start is on disk before anything is unlinked.
    pub fn enforce_retention(&self, now_wall_ms: i64, below: i64) -> Result<usize, LogError> {
        self.release(now_wall_ms, below, &FilesSeen::NONE)
    }

    /// The same, and a cold partition also releases the segments that are due and whose files were seen.
    pub fn release(&self, now_wall_ms: i64, below: i64, seen: &FilesSeen) -> Result<usize, LogError> {
        let c = self.config.load();
        if self.state.lock().machine.is_offline() {
            return Ok(0);
        }
        let is_cold = self.cold_first().is_some();
        self.know_ages(now_wall_ms, if is_cold { c.local_retention_ms } else { c.retention_ms }, is_cold)?;
        let (plan, needs_upkeep) = {
            let mut s = self.state.lock();
            if s.machine.is_offline() || s.machine.is_repairing() || s.copy.repair.is_some() {
                return Ok(0);
            }
            let floor = below.min(s.machine.ends().high_watermark);
            let plan = match s.machine.cold().filter(|_| !s.machine.is_yielding()) {
                Some(cold) => {
                    let is_full = below == i64::MAX;
                    let start = cold.first.min(s.machine.ends().high_watermark);
                    s.log.advance_start(start);

                    // Closing a segment needs no evidence, and only a closed one becomes due.
                    let roll = s.plan_release(&c, now_wall_ms, is_full, floor).roll;
                    let limit = floor.min(seen.reach_from(s.first_wanted()));
                    Plan { roll, ..s.plan_release(&c, now_wall_ms, is_full, limit) }
                }
                None if s.machine.is_yielding() => return Ok(0),
                None => s.log.plan_retention(now_wall_ms, c.retention_ms, c.retention_bytes, floor),
            };
            if plan.roll {
                s.log.request_roll();
            }
            s.log.advance_start(plan.log_start);
            let is_more = s.machine.set_log_start(plan.log_start);
            // A start after a crash finds segments that are not sealed, and an idle log gets no other upkeep before a checkpoint.
            let needs_upkeep = plan.roll || s.log.has_unsealed();
            self.announce(s, is_more);
            (plan, needs_upkeep)
        };
        if let Some(me) = self.me().filter(|_| needs_upkeep) {
            self.dir.queue.upkeep(&me);
        }
        if plan.delete == 0 {
            return Ok(0);
        }
        if let Some(me) = self.me() {
            self.dir.checkpoint_logs(&[me])?;
        }
        let (gone, folder, keep) = {
            // Wait for a running upkeep, because `detach` would otherwise leave the segments for the next time.
            let _alone = self.marks.serve_alone();
            let mut s = self.state.lock();
            (s.log.detach(plan.delete), s.log.dir().to_path_buf(), self.keep_released_producers(&s))
        };
        match keep() {
            // Only the deletion makes room. A truncation tries again.
            Err(LogError::Full) => {}
            done => done?,
        }
        unlink(&*self.dir.disk, &folder, &gone)?;
        Ok(gone.len())
    }

    /// Returns the work that stores the producers of the batches before a cold partition's first segment, to be done outside the
    /// lock. Those segments go within moments, while their producers may still retry.
    pub(super) fn keep_released_producers<'a>(
        &'a self,
        s: &State<D, W>,
    ) -> impl FnOnce() -> Result<(), LogError> + use<'a, D, W> {
        let first = s.log.first_segment().filter(|(base, _)| *base > 0 && s.machine.cold().is_some());
        let kept =
            first.map(|first| (first, s.machine.producers.before(first.0).encode(&Aborted::default())));
        let folder = s.log.dir().to_path_buf();
        move || kept.map_or(Ok(()), |(first, state)| keep_producers(&*self.dir.disk, &folder, first, &state))
    }
}
