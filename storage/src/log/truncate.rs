//! Truncates a log to the offset where it diverges from another replica's, without rewriting a byte.
//!
//! Invariants:
//! - The new logical end is on disk (`cuts`) before the next append, so a crash never brings a truncated batch back.
//! - The truncated file keeps its bytes, its length and its index file.
//! - The data that stays is synced before the cut is recorded.
//! - Later files are renamed and unlinked whole; slices of them stay valid.
//! - A truncation runs outside the partition's lock. It is planned and finished under the lock, together with the epoch cache,
//!   the producer state and the tail index.

use crate::checkpoint::{LogCheckpoint, TailPoint};
use crate::clean::merge::{Point, save_point};
use crate::cuts::{Cut, Cuts};
use crate::disk::Disk;
use crate::error::LogError;
use crate::files::FileCache;
use crate::log::upkeep::{read_producers, replace_producers};
use crate::log::{Log, Segments};
use crate::segment::recover::{ScanFrom, scan};
use crate::segment::{Segment, SegmentState, log_path, paths};
use bytes::Bytes;
use protocol::records::BatchHeader;
use std::path::Path;
use std::sync::Arc;

/// The steps that rebuild producer state: first a snapshot, then the batches after it.
#[derive(Clone, Copy, Debug)]
pub enum Replay<'a> {
    From(&'a Bytes),
    /// Follows an empty `From` if the only snapshot left precedes compacted batches. The markers of its open transactions may be
    /// gone, but it alone knows the producers whose batches lie before the log start.
    BeforeCompacted(&'a Bytes),
    /// Damaged batches below the log start are left out here. They may have had the markers of the open transactions.
    Skipped,
    /// A batch's header, as it lies in the log, and its bytes.
    Batch(&'a BatchHeader, &'a [u8]),
}

/// A truncation in the making.
pub struct Truncation<D: Disk> {
    files: Arc<FileCache<D>>,
    dir: Arc<Path>,
    to: i64,
    log_start: i64,
    cuts: Cuts,
    compacted: Point,
    segments: Segments<D>,
    checkpoint: Option<LogCheckpoint>,
}

/// What a truncation did on disk.
pub struct Truncated<D: Disk> {
    cut: Cut,
    cuts: Cuts,
    active: Option<Arc<Segment<D>>>,
    /// The last file that stays. Holding it keeps other threads from evicting its index and reloading the untruncated one.
    held: Option<Arc<D::File>>,
}

impl<D: Disk> Truncated<D> {
    /// The log's new end: where the batch with the asked offset began.
    pub fn end(&self) -> i64 {
        self.cut.offset
    }
}

impl<D: Disk> Log<D> {
    /// Plans to drop every batch that ends at or past `to`. `None` if there is none; then only the epochs that start there are
    /// dropped. A log is not truncated below its start. Appends are refused until `finish_truncation`. `NotReady` while an upkeep
    /// is due.
    pub fn plan_truncation(&mut self, to: i64) -> Result<Option<Truncation<D>>, LogError> {
        if to >= self.end {
            self.epochs.retain(|(_, start)| *start < to);
            return Ok(None);
        }
        let is_unnamed = self.active.as_ref().is_some_and(|a| a.is_unnamed());
        if self.truncating || self.cleaning || self.upkeep_running || is_unnamed || !self.bases.is_empty() {
            return Err(LogError::NotReady);
        }
        self.truncating = true;
        Ok(Some(Truncation {
            files: self.files.clone(),
            dir: self.dir.clone(),
            to,
            log_start: self.log_start,
            cuts: self.cuts.clone(),
            compacted: self.compacted,
            segments: self.list.read().segments.clone(),
            checkpoint: None,
        }))
    }

    /// Publishes the truncation to readers and the next append. Returns the new end.
    pub fn finish_truncation(&mut self, done: Result<Truncated<D>, LogError>) -> Result<i64, LogError> {
        self.truncating = false;
        let Truncated { cut, cuts, active, held: _held } = done?;
        let end = cut.offset;
        {
            let mut list = self.list.write();
            list.generation = cut.generation;
            list.segments.retain(|s| s.base < end);
            if let (Some(point), Some(last)) = (&cut.point, list.segments.last()) {
                last.state.write().cut(point, end);
                last.cut_aborted(end);
            }
            list.segments.extend(active.clone());
            let is_in = |s: &Arc<Segment<D>>| list.segments.iter().any(|l| Arc::ptr_eq(l, s));
            let is_cut = |s: &Segment<D>| cut.point.is_some_and(|p| p.base == s.base);
            // The truncated file needs no seal, because `cuts` records its end.
            self.unsealed.retain(|s| is_in(s) && !is_cut(s));
            self.unindexed.retain(|s| is_in(s) && !is_cut(s));
        }
        self.cuts = cuts;
        self.compacted = self.compacted.up_to(end);
        self.active = active;
        self.end = end;
        self.reserved = 0;
        (self.has_debris, self.failed_at, self.held_at) = (false, None, None);
        self.has_rolled = false;
        self.wants_roll = false;
        self.must_roll = false;
        self.epochs.retain(|(_, start)| *start < end);
        self.appended_since_checkpoint = self.appended_since_checkpoint.max(1);
        Ok(end)
    }
}

impl<D: Disk> Truncation<D> {
    /// Supplies the checkpoint record, so that only the batches after it are replayed. This matters because a failover waits.
    pub fn knowing(self, checkpoint: Result<Option<LogCheckpoint>, LogError>) -> Truncation<D> {
        let checkpoint = checkpoint.unwrap_or_else(|e| {
            tracing::warn!("{}: it is cut without its checkpoint record: {e}", self.dir.display());
            None
        });
        Truncation { checkpoint: checkpoint.filter(|c| c.generation == self.cuts.generation()), ..self }
    }

    /// Does the work. `replay` receives the producer state at the new end: a snapshot, then the batches after it.
    pub fn run(self, replay: &mut dyn FnMut(Replay<'_>)) -> Result<Truncated<D>, LogError> {
        let disk = self.files.disk();
        // Sync all that stays, because earlier segments may be sealed only in memory.
        let stays: Vec<_> = self.segments.iter().filter(|s| s.base < self.to).collect();
        stays.iter().try_for_each(|s| s.sync())?;
        // Save the aborted transactions, because after the truncation a restart ignores the checkpoint record's unsaved ones.
        let mut unsaved = Vec::new();
        for s in &stays {
            s.try_save_aborted()?;
            s.unsaved_aborted(&mut unsaved);
        }
        if !unsaved.is_empty() {
            return Err(LogError::Full);
        }
        let held = stays.last().map(|s| s.file()).transpose()?;
        let (offset, point) = match stays.last() {
            None => (self.to, None),
            Some(s) => self.cut_in(s)?,
        };
        if offset < self.log_start {
            let end = self.segments.last().map_or(0, |s| s.state.read().end_offset);
            return Err(LogError::OutOfRange { offset: self.to, start: self.log_start, end });
        }
        self.replay_to(offset, point.as_ref(), replay)?;
        let cut = Cut { generation: self.cuts.generation() + 1, offset, point };
        let there = |base, generation| {
            self.segments.iter().any(|s| s.base == base && s.generation == generation && base < offset)
        };
        let cuts = self.cuts.with(cut, there);
        self.carry_producers(cut)?;
        // Until the old files are gone the old cuts still keep them out.
        let all = self.cuts.with(cut, |_, _| true);
        all.write(&**disk, &self.dir)?;
        // The truncation is durable now. If a later step fails, only a restart can make the log consistent again.
        let compacted = self.compacted.up_to(offset);
        let saved =
            if compacted == self.compacted { Ok(()) } else { save_point(&**disk, &self.dir, compacted) };
        let active = saved.and_then(|()| self.make_room(cut)).map_err(|e| match e {
            e if e.is_fatal() => e,
            e => LogError::Offline(format!("a truncation of {} stopped half-way: {e}", self.dir.display())),
        })?;
        if cuts == all {
            return Ok(Truncated { cut, cuts, active, held });
        }
        let cuts = match cuts.write(&**disk, &self.dir) {
            Err(e) if e.is_fatal() => return Err(e),
            // The file on disk is equivalent; it only has obsolete cuts as well.
            Err(_) => all,
            Ok(()) => cuts,
        };
        Ok(Truncated { cut, cuts, active, held })
    }

    /// If the first segment goes too, its successor gets its producer state, because no batch is left to replay that from.
    fn carry_producers(&self, cut: Cut) -> Result<(), LogError> {
        // A state from before compacted batches may have a transaction open whose marker is gone.
        let first =
            self.segments.first().filter(|s| s.base == cut.offset && s.base >= self.compacted.whole_from);
        let Some(first) = first else { return Ok(()) };
        let disk = &**self.files.disk();
        read_producers(disk, &self.dir, first.base, first.generation)?
            .map_or(Ok(()), |state| replace_producers(disk, &self.dir, (cut.offset, cut.generation), &state))
    }

    /// Moves the dropped files out of the way and makes the new one; `None` if there is no space for it.
    fn make_room(&self, cut: Cut) -> Result<Option<Arc<Segment<D>>>, LogError> {
        let disk = self.files.disk();
        for s in self.segments.iter().filter(|s| s.base >= cut.offset) {
            for path in paths(&self.dir, s.base, s.generation) {
                if disk.exists(&path)? {
                    let mut gone = path.clone().into_os_string();
                    gone.push(".deleted");
                    disk.rename(&path, Path::new(&gone))?;
                }
            }
        }
        let key = (cut.offset, cut.generation);
        let active = match disk.create(&log_path(&self.dir, key.0, key.1)) {
            Ok(file) => {
                let state = SegmentState::empty(cut.offset);
                Some(Segment::new(&self.files, &self.dir, key, state, Some(Arc::new(file))))
            }
            Err(e) => match LogError::of_write(e) {
                // The next append waits until an upkeep has made it.
                LogError::Full => None,
                e => return Err(e),
            },
        };
        disk.sync_dir(&self.dir).map_err(LogError::Sync)?;
        remove_deleted(&**disk, &self.dir)?;
        Ok(active)
    }

    /// Where the batch that holds `to` begins in `s`; `None` for the point if `s` ends before it.
    fn cut_in(&self, s: &Arc<Segment<D>>) -> Result<(i64, Option<TailPoint>), LogError> {
        s.load_index()?;
        match s.save_index(false) {
            Ok(_) | Err(LogError::Full) => {}
            Err(e) => return Err(e),
        }
        let (size, end) = {
            let st = s.state.read();
            (st.size, st.end_offset)
        };
        if self.to >= end {
            return Ok((end, None));
        }
        let position = s.position_of(self.to)?;
        let (start, mut point) = s.state.read().point_before(s.base, s.generation, position);
        // The entry before knows the newest timestamp of what is before it; the batches in between add theirs.
        let mut offset = None;
        s.walk(start, size, |l| {
            if l.position >= position {
                offset = Some(l.header.base_offset);
                return true;
            }
            if l.header.max_timestamp > point.max_timestamp {
                point.max_timestamp = l.header.max_timestamp;
                point.max_timestamp_batch = l.header.base_offset;
            }
            false
        })?;
        let offset = offset.ok_or_else(|| LogError::Corrupt(format!("no batch at {position}")))?;
        // A damaged length or count must not make the log shorter than was asked for.
        s.check_batch(position, size)?;
        // A file that would keep nothing goes whole.
        if offset == s.base {
            return Ok((offset, None));
        }
        Ok((offset, Some(point)))
    }

    /// Replays the producer state up to `end`, from the newest snapshot at or below it.
    fn replay_to(
        &self,
        end: i64,
        point: Option<&TailPoint>,
        replay: &mut dyn FnMut(Replay<'_>),
    ) -> Result<(), LogError> {
        let below: Vec<_> = self.segments.iter().filter(|s| s.base <= end).collect();
        let recorded = |s: &Segment<D>| {
            let c = self
                .checkpoint
                .as_ref()
                .filter(|c| c.recovery_point <= end && s.base >= self.compacted.whole_from)?;
            let tail = c.tail.filter(|t| (t.base, t.generation) == (s.base, s.generation))?;
            Some((c, u64::from(tail.position)))
        };
        let mut from = 0;
        let mut state = Bytes::new();
        // An older state may have a transaction open whose marker compaction took.
        for (i, s) in below.iter().enumerate().rev().filter(|(_, s)| s.base >= self.compacted.whole_from) {
            let saved = match recorded(s) {
                Some((c, _)) => Some(c.producers.clone()),
                None => read_producers(&**self.files.disk(), &self.dir, s.base, s.generation)?,
            };
            if let Some(saved) = saved {
                from = i;
                state = saved;
                break;
            }
        }
        replay(Replay::From(&state));
        if let Some(first) = below.first().filter(|s| from == 0 && s.base < self.compacted.whole_from) {
            let saved = read_producers(&**self.files.disk(), &self.dir, first.base, first.generation)?;
            saved.iter().for_each(|state| replay(Replay::BeforeCompacted(state)));
        }
        for s in below.iter().skip(from).filter(|s| s.base < end) {
            // What lies past the cut need not be whole.
            let cut = point.filter(|p| p.base == s.base).map(|p| p.position);
            let file_len = u64::from(cut.unwrap_or_else(|| s.state.read().size));
            let (position, next_offset) = recorded(s).map_or((0, s.base), |(c, at)| (at, c.recovery_point));
            self.replay_segment(s, ScanFrom { position, next_offset, epoch: -1, file_len }, end, replay)?;
        }
        Ok(())
    }

    /// Replays a segment's batches below `end`. After damage below the log start it goes on at the log start: nothing heals
    /// deleted records, and an error would make this replica give up its log, which may have the only sound copy of others.
    fn replay_segment(
        &self,
        s: &Segment<D>,
        from: ScanFrom,
        end: i64,
        replay: &mut dyn FnMut(Replay<'_>),
    ) -> Result<(), LogError> {
        let (file, file_len) = (s.file()?, from.file_len);
        let read = |from: ScanFrom, replay: &mut dyn FnMut(Replay<'_>)| {
            scan(&*file, from, &mut |h: &BatchHeader, _, batch: &[u8]| {
                if h.base_offset < end {
                    replay(Replay::Batch(h, batch));
                }
            })
        };
        let mut done = read(from, replay)?;
        if done.end_position != file_len && done.next_offset < self.log_start {
            replay(Replay::Skipped);
            let position = s.position_of(self.log_start)?;
            if u64::from(position) >= file_len {
                return Ok(());
            }
            let next_offset = s.header_at(&file, position, file_len as u32)?.header.base_offset;
            done = read(ScanFrom { position: position.into(), next_offset, epoch: -1, file_len }, replay)?;
        }
        if done.end_position == file_len { Ok(()) } else { Err(s.corrupt(done.end_position as u32)) }
    }
}

/// Unlinks what a truncation renamed.
pub(crate) fn remove_deleted<D: Disk>(disk: &D, dir: &Path) -> Result<(), LogError> {
    for name in disk.list(dir)?.iter().filter(|n| n.ends_with(".deleted")) {
        disk.remove_file(&dir.join(name))?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "truncate_test.rs"]
mod tests;
