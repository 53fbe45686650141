//! Moves a partition's log start: by DeleteRecords and by retention.

use super::{Partition, Wake};
use storage::disk::Disk;
use storage::error::LogError;
use storage::log::unlink;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// DeleteRecords: moves the log start up to `offset` (-1: the high watermark). `None` if that is out of range, or
    /// if this replica does not lead.
    pub fn delete_records(&self, offset: i64) -> Option<i64> {
        let mut s = self.state.lock();
        let ends = s.machine.ends();
        let to = if offset == -1 { ends.high_watermark } else { offset };
        if to < 0 || to > ends.high_watermark || s.machine.check_epoch(-1).is_err() {
            return None;
        }
        s.log.advance_start(to);
        let is_more = s.machine.set_log_start(to);
        self.announce(s, is_more);
        Some(to.max(ends.log_start))
    }

    /// Deletes whole segments that retention allows; `below` is what the lake still needs. Runs on the dir's
    /// thread: the new log start is on disk before anything is unlinked.
    pub fn enforce_retention(&self, now_wall_ms: i64, below: i64) -> Result<usize, LogError> {
        let c = self.config.load();
        if self.state.lock().machine.is_offline() {
            return Ok(0);
        }
        if c.retention_ms >= 0 {
            // An unreadable segment or a deleted topic must not fail the log dir; readers report the damage.
            self.reader.know_ages(now_wall_ms, c.retention_ms).map_err(|e| match e {
                LogError::Sync(_) => e,
                e => LogError::Corrupt(format!("ages of segments are not known: {e}")),
            })?;
        }
        let plan = {
            let mut s = self.state.lock();
            if s.machine.is_offline() || s.machine.is_repairing() || s.copy.repair.is_some() {
                return Ok(0);
            }
            let floor = below.min(s.machine.ends().high_watermark);
            let plan = s.log.plan_retention(now_wall_ms, c.retention_ms, c.retention_bytes, floor);
            if plan.roll {
                s.log.request_roll();
            }
            s.log.advance_start(plan.log_start);
            let is_more = s.machine.set_log_start(plan.log_start);
            self.announce(s, is_more);
            plan
        };
        if let Some(me) = self.me().filter(|_| plan.roll) {
            self.dir.queue.upkeep(&me);
        }
        if plan.delete == 0 {
            return Ok(0);
        }
        if let Some(me) = self.me() {
            self.dir.checkpoint_logs(&[me])?;
        }
        let (gone, folder) = {
            // Wait for a running upkeep, because `detach` would otherwise leave the segments for the next time.
            let _alone = self.marks.serve_alone();
            let mut s = self.state.lock();
            (s.log.detach(plan.delete), s.log.dir().to_path_buf())
        };
        unlink(&*self.dir.disk, &folder, &gone)?;
        Ok(gone.len())
    }
}
