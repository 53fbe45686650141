//! One partition's log: its segments in order, the last one active.
//!
//! Invariants:
//! - `append` writes and publishes, but never creates, preallocates or syncs a file.
//! - Bytes that a reader can see are never rewritten.
//! - The log end moves only after the bytes are written.
//! - Bytes that a failed append left past the end are removed before the next append.
//! - Slow work is planned under the partition's lock, runs outside it and is finished under it (`upkeep`, `truncate`).
//!
//! Owned by the partition, which calls `append` under its lock.

mod aborted;
pub mod copy;
pub mod reset;
pub mod retention;
mod roll;
pub mod truncate;
pub mod upkeep;

use crate::checkpoint::{LogCheckpoint, SealedSum};
use crate::clean::merge::Point;
use crate::cuts::Cuts;
use crate::damage::{Epochs, Suspicion};
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};
use crate::error::LogError;
use crate::files::FileCache;
use crate::journal::{Group, RUN_MAX};
use crate::machine::roll::append_time;
use crate::segment::Segment;
use bytes::Bytes;
use parking_lot::RwLock;
use protocol::ids::TopicPartition;
use protocol::records::{BatchHeader, Placement};
use smallvec::SmallVec;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wrong::Rule;

/// The configs of a topic that its logs need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub index_interval_bytes: u32,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig { segment_bytes: 1 << 30, segment_ms: 7 * 24 * 3600 * 1000, index_interval_bytes: 4096 }
    }
}

pub type Segments<D> = Vec<Arc<Segment<D>>>;

/// What readers see. Read plans carry the generation: it grows with every truncation.
pub struct SegmentList<D: Disk> {
    pub generation: u32,
    pub segments: Segments<D>,
    /// The log has an aborted transaction, so `read_committed` fetches must look up which.
    pub has_aborted: bool,
    /// Segments below this offset were taken out by retention, with what they knew of aborted transactions.
    pub(crate) gone_below: i64,
    /// How often segments were exchanged for compacted ones.
    pub(crate) exchanged: u64,
    pub(crate) suspicions: Vec<Suspicion>,
    /// A scan has found damage at some time.
    pub(crate) was_damaged: bool,
    /// Some batch has a wrong leader epoch on every replica. Lake writes then ignore epochs, because no repair will come.
    pub(crate) has_lost_epochs: bool,
}

pub struct Log<D: Disk> {
    pub(crate) files: Arc<FileCache<D>>,
    pub(crate) dir: Arc<Path>,
    pub(crate) config: LogConfig,
    pub(crate) list: Arc<RwLock<SegmentList<D>>>,
    /// The last segment, unless the log must make a file before it can go on.
    pub(crate) active: Option<Arc<Segment<D>>>,
    /// Sealed in memory, not yet on disk: to be cut, indexed and synced.
    pub(crate) unsealed: Vec<Arc<Segment<D>>>,
    /// Their seals wait for the end of a burst, or for the next file.
    pub(crate) defers_seals: bool,
    /// Sealed and synced, but their index did not fit on the disk. Retried at the next roll or checkpoint.
    pub(crate) unindexed: Vec<Arc<Segment<D>>>,
    /// The producer state at the base of segments, not yet on disk.
    pub(crate) bases: Vec<(Arc<Segment<D>>, Bytes)>,
    /// The next segment's file exists. A roll needs it and clears this flag, `wants_roll` and `must_roll`.
    pub(crate) has_next: bool,
    /// The last upkeep had no space for the next file. The following one skips it, or upkeeps would never end.
    pub(crate) next_refused: bool,
    /// A roll is near, or was not possible. Makes upkeep create the next file; a later append then rolls.
    pub(crate) wants_roll: bool,
    /// An append rolled and then failed, so the next successful append reports the roll.
    pub(crate) has_rolled: bool,
    /// Retention or age asked for a roll. Unlike with `wants_roll`, upkeep itself rolls, without waiting for an append.
    pub(crate) must_roll: bool,
    /// The folder's entry in the log dir is durable.
    pub(crate) folder_synced: bool,
    pub(crate) upkeep_running: bool,
    pub(crate) truncating: bool,
    /// A compaction is running, so no segment may be deleted. It starts only if neither `upkeep_running` nor `truncating` is set,
    /// but an upkeep may start during it. A truncation or reset (`truncating`) excludes both, and appends too.
    pub(crate) cleaning: bool,
    pub(crate) compacted: Point,
    /// Bytes of a failed append lie past the end. They block a roll until the next append removes them.
    pub(crate) has_debris: bool,
    /// The log end at the last failed append. The disk may have its bytes until the file is synced with a later append.
    pub(crate) failed_at: Option<i64>,
    /// The log end at which the active file last held bytes for a direct write.
    pub(crate) held_at: Option<i64>,
    /// Blocks reserved in the active file.
    pub(crate) reserved: u64,
    /// (leader epoch, first offset), ascending in both.
    pub(crate) epochs: Vec<(i32, i64)>,
    pub(crate) cuts: Cuts,
    /// `cuts` is not on disk yet; it is written when the folder is created.
    pub(crate) has_unsaved_cuts: bool,
    /// A truncation newer than the checkpoint record has synced the aborted transactions below this offset to their files.
    pub(crate) aborted_saved_below: i64,
    pub(crate) log_start: i64,
    pub(crate) end: i64,
    pub(crate) last_append_ms: i64,
    pub(crate) appended_since_checkpoint: u64,
    pub(crate) appended: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    /// The log's new end.
    pub end_offset: i64,
    /// The batch begins a new segment: pass the producer state before it to `note_base_producers`.
    pub rolled: bool,
}

/// What a sync round must sync for a log, captured before the first sync.
pub struct Capture<D: Disk> {
    pub end: i64,
    segments: SmallVec<Arc<Segment<D>>, 2>,
}

impl<D: Disk> Capture<D> {
    /// Syncs the files; afterwards everything below `end` is durable.
    pub fn sync(&self) -> Result<(), LogError> {
        self.segments.iter().try_for_each(|s| s.sync())
    }

    /// After `sync`: drops each file's new bytes from the page cache, except the last `kept` and up to 2 MiB more.
    pub fn uncache(&self, kept: u32) -> Result<(), LogError> {
        self.segments.iter().try_for_each(|s| {
            let end = s.state.read().size.saturating_sub(kept);
            Ok(s.file()?.uncache(end.into())?)
        })
    }
}

/// What a log has past its durable end, captured before a round of the journal.
pub struct Tail<D: Disk> {
    segment: Arc<Segment<D>>,
    from: i64,
    end: i64,
    size: u32,
}

impl<D: Disk> Tail<D> {
    /// Adds the batches to the round; `None` if they are too many for it. Returns the end that is durable after it.
    pub fn add_to(&self, tp: &TopicPartition, group: &mut Group) -> Result<Option<i64>, LogError> {
        if self.from >= self.end {
            return Ok(Some(self.end));
        }
        let at = self.segment.position_of(self.from)?;
        let len = self.size.saturating_sub(at);
        if len >= RUN_MAX {
            return Ok(None);
        }
        let file = self.segment.file()?;
        let read = |to: &mut [u8]| read_exact_at(&*file, to, at.into());
        let is_in = group.add(tp, self.segment.generation, self.from..self.end, len, read)?;
        Ok(is_in.then_some(self.end))
    }
}

/// A checkpoint record in the making.
pub struct Checkpointing<D: Disk> {
    capture: Capture<D>,
    record: LogCheckpoint,
    active: Option<Arc<Segment<D>>>,
}

impl<D: Disk> Checkpointing<D> {
    /// Syncs the data that the record describes and returns the record. Runs outside the lock.
    pub fn run(mut self) -> Result<LogCheckpoint, LogError> {
        if wrong::is(Rule::IndexTrusted)
            && let Some(active) = &self.active
        {
            active.save_index(false)?;
        }
        self.capture.sync()?;
        if let (Some(active), Some(tail)) = (&self.active, &mut self.record.tail) {
            active.try_save_aborted()?;
            let saved = match active.try_save_index(false)? {
                Some(n) => n,
                None => active.state.read().index_saved(),
            };
            tail.index_entries = tail.index_entries.min(saved as u32);
        }
        Ok(self.record)
    }
}

impl<D: Disk> Log<D> {
    /// A log without any data or folder yet.
    pub fn empty(files: Arc<FileCache<D>>, dir: PathBuf, config: LogConfig, start: i64) -> Log<D> {
        Log {
            files,
            dir: Arc::from(dir),
            config,
            list: Arc::new(RwLock::new(SegmentList {
                generation: 0,
                segments: Vec::new(),
                has_aborted: false,
                gone_below: 0,
                exchanged: 0,
                suspicions: Vec::new(),
                was_damaged: false,
                has_lost_epochs: false,
            })),
            active: None,
            unsealed: Vec::new(),
            defers_seals: false,
            unindexed: Vec::new(),
            bases: Vec::new(),
            has_next: false,
            next_refused: false,
            wants_roll: false,
            has_rolled: false,
            must_roll: false,
            folder_synced: false,
            upkeep_running: false,
            truncating: false,
            cleaning: false,
            compacted: Point::default(),
            has_debris: false,
            failed_at: None,
            held_at: None,
            reserved: 0,
            epochs: Vec::new(),
            cuts: Cuts::default(),
            has_unsaved_cuts: false,
            aborted_saved_below: 0,
            log_start: start,
            end: start,
            last_append_ms: -1,
            appended_since_checkpoint: 0,
            appended: 0,
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }
    pub fn end(&self) -> i64 {
        self.end
    }
    pub fn log_start(&self) -> i64 {
        self.log_start
    }
    /// True if compaction may have removed the record, which invalidates older metadata about it.
    pub(crate) fn is_compacted(&self, offset: i64) -> bool {
        offset < self.compacted.whole_from
    }
    /// First offset from which on every record is there: before it compaction may have taken some.
    pub fn whole_from(&self) -> i64 {
        self.log_start.max(self.compacted.whole_from.min(self.end))
    }
    /// Below this offset compaction may have taken records; `None` if the note of it is damaged.
    pub fn compacted_to(&self) -> Option<i64> {
        (self.compacted != Point::UNKNOWN).then_some(self.compacted.whole_from)
    }
    /// The lowest offset to which the log was truncated since it had `generation`; negative after a reset.
    pub fn cut_since(&self, generation: u32) -> Option<i64> {
        self.cuts.lowest_since(generation)
    }
    pub fn generation(&self) -> u32 {
        self.cuts.generation()
    }
    pub fn config(&self) -> LogConfig {
        self.config
    }
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }
    pub fn is_ready(&self) -> bool {
        self.active.is_some()
    }
    pub fn reader(&self) -> Arc<RwLock<SegmentList<D>>> {
        self.list.clone()
    }
    pub fn size(&self) -> u64 {
        self.list.read().segments.iter().map(|s| u64::from(s.state.read().size)).sum()
    }
    /// Bytes of all appends since it was opened or reset.
    pub fn appended(&self) -> u64 {
        self.appended
    }
    pub fn appended_since_checkpoint(&self) -> u64 {
        self.appended_since_checkpoint
    }

    /// Appends one validated batch at the log's end. On error nothing changed.
    pub fn append(
        &mut self,
        batch: &[u8],
        h: &BatchHeader,
        epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        if self.truncating {
            return Err(LogError::NotReady);
        }
        let len = batch.len() as u64;
        let (rolled, at) = self.roll_if_due(len, now_ms)?;
        self.has_rolled |= rolled;
        let base_offset = self.end;
        let head = Placement::new(base_offset, h.batch_length, epoch);
        let rest = batch.get(Placement::LEN..).unwrap_or_default();
        self.write_at_end(&[&head.0, rest], at, len)?;
        let Some(active) = &self.active else { return Err(LogError::NotReady) };
        let placed = BatchHeader { base_offset, leader_epoch: epoch, ..*h };
        let append_ms = append_time(now_ms, self.last_append_ms);
        active.state.write().push(&placed, len as u32, append_ms, self.config.index_interval_bytes);
        self.last_append_ms = append_ms;
        self.note_epoch(epoch, base_offset);
        self.end = placed.next_offset();
        self.appended_since_checkpoint += len;
        self.appended += len;
        let rolled = std::mem::take(&mut self.has_rolled);
        Ok(Appended { base_offset, end_offset: self.end, rolled })
    }

    /// Writes `len` bytes at `at`, the active segment's size, without publishing them.
    #[inline]
    pub(crate) fn write_at_end(&mut self, parts: &[&[u8]], at: u32, len: u64) -> Result<(), LogError> {
        let Some(active) = &self.active else { return Err(LogError::NotReady) };
        if u64::from(at) + len > u64::from(u32::MAX) {
            return Err(LogError::NotReady);
        }
        let file = active.file()?;
        if self.has_debris {
            file.set_len(at.into()).map_err(LogError::of_write)?;
            self.has_debris = false;
        }
        active.begin_write();
        let written = write_all_at(&*file, parts, at.into());
        if written.is_err() {
            // What a part of the batch left must not outlive it: a later, shorter batch would not cover it.
            self.has_debris = file.set_len(at.into()).is_err();
            (self.reserved, self.failed_at) = (at.into(), Some(self.end));
        }
        active.end_write();
        written.map_err(LogError::of_write)
    }

    pub(crate) fn note_epoch(&mut self, epoch: i32, start: i64) {
        if self.epochs.last().is_none_or(|(e, _)| *e < epoch) {
            self.epochs.push((epoch, start));
        }
    }

    /// The largest epoch not above `epoch` and where it ends (the start of the next one, or the log's end).
    pub fn epoch_end(&self, epoch: i32) -> Option<(i32, i64)> {
        let i = self.epochs.partition_point(|(e, _)| *e <= epoch);
        let (found, _) = *self.epochs.get(i.checked_sub(1)?)?;
        Some((found, self.epochs.get(i).map_or(self.end, |(_, start)| *start)))
    }

    /// Where the first epoch that is known begins; the end if none is.
    pub fn first_epoch_start(&self) -> i64 {
        self.epochs.first().map_or(self.end, |(_, start)| *start)
    }

    pub fn epochs(&self) -> Epochs {
        Epochs { starts: self.epochs.clone(), end: self.end }
    }

    /// The leader epoch of the batch at `offset`, if the log has it.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let later = self.epochs.partition_point(|(_, start)| *start <= offset);
        self.epochs.get(later.checked_sub(1)?).filter(|_| offset < self.end).map(|(epoch, _)| *epoch)
    }

    pub fn last_epoch(&self) -> Option<i32> {
        self.epochs.last().map(|(e, _)| *e)
    }

    /// What must be synced to make everything up to `end` durable. The end is taken before any sync starts. `None` during an
    /// upkeep or a truncation, or while a segment lacks its final name: run the upkeep first.
    pub fn capture(&self) -> Option<Capture<D>> {
        if self.upkeep_running || self.truncating || self.active.as_ref().is_some_and(|a| a.is_unnamed()) {
            return None;
        }
        let segments = self.unsealed.iter().chain(&self.active).cloned().collect();
        Some(Capture { end: self.end, segments })
    }

    /// The bytes past the durable offset `from`, for the journal. `None` if they need a sync of the log itself:
    /// - They are not all in the newest segment, or that lacks its final name.
    /// - An append failed there: recovery trusts a segment over the journal, and could find the failed batch.
    /// - Some are held: these are too many for the journal, and reading them would bring them into the page cache.
    pub fn tail(&self, from: i64) -> Option<Tail<D>> {
        if self.failed_at.max(self.held_at).is_some_and(|end| from <= end) {
            return None;
        }
        let segment =
            self.active.clone().filter(|a| !self.truncating && !a.is_unnamed() && a.base <= from)?;
        let size = segment.state.read().size;
        Some(Tail { segment, from, end: self.end, size })
    }

    /// The checkpoint record for the log as it is now. Taken under one lock with the producer state, so that this is never ahead
    /// of the log. `None` as for `capture`, and while a seal is deferred.
    pub fn plan_checkpoint(&mut self, high_watermark: i64, producers: Bytes) -> Option<Checkpointing<D>> {
        let capture = self.capture().filter(|_| !self.has_deferred_seal())?;
        self.appended_since_checkpoint = 0;
        self.unsealed.append(&mut self.unindexed);
        let mut sum = SealedSum::default();
        let list = self.list.read();
        let sealed = list.segments.len().saturating_sub(usize::from(self.active.is_some()));
        for s in list.segments.iter().take(sealed) {
            let st = s.state.read();
            if st.end_offset > self.log_start {
                sum.add(s.base, s.generation, st.size, st.end_offset);
            }
        }
        let record = LogCheckpoint {
            recovery_point: self.end,
            log_start: self.log_start,
            high_watermark: high_watermark.min(self.end),
            // A later generation would tell the next start that there must be a folder.
            generation: if self.has_unsaved_cuts { 0 } else { self.generation() },
            sealed: sum.value(),
            epochs: self.epochs.clone(),
            tail: self.active.as_ref().map(|a| a.state.read().point(a.base, a.generation)),
            producers,
        };
        Some(Checkpointing { capture, record, active: self.active.clone() })
    }

    /// The record that `plan_checkpoint` began did not get to the disk.
    pub fn checkpoint_failed(&mut self) {
        self.appended_since_checkpoint = self.appended_since_checkpoint.max(1);
    }

    /// Moves the log start up (DeleteRecords, retention); never back.
    pub fn advance_start(&mut self, offset: i64) {
        self.log_start = self.log_start.max(offset.min(self.end));
        // The last epoch that starts at or below the log start stays, to answer for what follows.
        let keep = self.epochs.partition_point(|(_, s)| *s <= self.log_start).saturating_sub(1);
        self.epochs.drain(..keep);
        if let Some((_, first)) = self.epochs.first_mut() {
            *first = (*first).max(self.log_start);
        }
    }

    /// Takes the first `n` sealed segments out; the caller unlinks them once the new log start is on disk.
    pub fn detach(&mut self, n: usize) -> Segments<D> {
        let mut list = self.list.write();
        // Segments being sealed or compacted wait for the next time. One merged since the plan goes only if all of it may.
        let is_busy = self.cleaning || self.upkeep_running;
        let n = if is_busy { 0 } else { n.min(list.segments.len().saturating_sub(1)) };
        let is_over = |s: &&Arc<Segment<D>>| s.state.read().end_offset <= self.log_start;
        let n = list.segments.iter().take(n).take_while(is_over).count();
        let out: Segments<D> = list.segments.drain(..n).collect();
        list.gone_below = out.last().map_or(list.gone_below, |s| s.state.read().end_offset);
        drop(list);
        let is_out = |s: &Arc<Segment<D>>| out.iter().any(|o| Arc::ptr_eq(o, s));
        self.unsealed.retain(|u| !is_out(u));
        self.unindexed.retain(|u| !is_out(u));
        self.bases.retain(|(u, _)| !is_out(u));
        out
    }
}

/// Unlinks detached segments. Readers that still hold their bytes keep them until they let go.
pub fn unlink<D: Disk>(disk: &D, dir: &Path, segments: &Segments<D>) -> Result<(), LogError> {
    for s in segments {
        for path in crate::segment::paths(dir, s.base, s.generation) {
            if disk.exists(&path)? {
                disk.remove_large_file(&path)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
