//! The slow work of a log: creating, renaming and sealing segment files, and reserving blocks.
//!
//! Invariants:
//! - An upkeep is planned and finished under the partition's lock, and runs outside it on one thread at a time.
//! - A step that fails on a full disk is postponed, unless an append depends on it.
//! - Every step is idempotent.
//!
//! Called by the partition on a thread of the log dir.

use crate::cuts::Cuts;
use crate::disk::{Disk, DiskFile, replace_file, write_all_at};
use crate::error::LogError;
use crate::files::FileCache;
use crate::log::Log;
use crate::machine::roll;
use crate::segment::{NEXT_FILE, Segment, SegmentState, file_name, log_path, producers_path};
use bytes::Bytes;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Slow work for a log, done outside the partition's lock.
pub struct Upkeep<D: Disk> {
    files: Arc<FileCache<D>>,
    dir: Arc<Path>,
    /// Base and generation of a file that the next append needs.
    make_active: Option<(i64, u32)>,
    /// The producer state at that base.
    producers: Bytes,
    sync_folder: bool,
    /// To be written before that file.
    cuts: Option<Cuts>,
    name: Option<Arc<Segment<D>>>,
    seal: Vec<Arc<Segment<D>>>,
    bases: Vec<(Arc<Segment<D>>, Bytes)>,
    make_next: bool,
    /// The active segment is to be closed when this ends: the next file is opened for it here.
    roll: bool,
    reserve: Option<(Arc<Segment<D>>, u64, u64)>,
    skips_reserve: bool,
}

/// What an upkeep achieved.
pub struct UpkeepDone<D: Disk> {
    active: Option<Arc<Segment<D>>>,
    next: bool,
    /// The next file, open, if a roll is due.
    opened: Option<io::Result<D::File>>,
    /// The disk had no space for the next file.
    next_refused: bool,
    reserved: Option<(Arc<Segment<D>>, u64)>,
    unindexed: Vec<Arc<Segment<D>>>,
}

impl<D: Disk> Log<D> {
    /// A seal syncs its whole segment, which in a burst of cached writes stalls producers as a checkpoint would. So it may wait,
    /// but never beyond the next segment's file: a crash finds no more unsealed segments than after a slow sync.
    pub fn defer_seals(&mut self, is_in_burst: bool) {
        self.defers_seals = is_in_burst;
    }

    pub(crate) fn has_deferred_seal(&self) -> bool {
        self.defers_seals && !self.unsealed.is_empty()
    }

    /// Slow work that is due now, if none is running. `need` asks for a file to append to.
    pub fn plan_upkeep(&mut self, need: bool) -> Option<Upkeep<D>> {
        if self.upkeep_running || self.truncating {
            return None;
        }
        let make_active = (need && self.active.is_none()).then(|| (self.end, self.generation()));
        let size = self.active.as_ref().map(|a| u64::from(a.state.read().size));
        let reserve = self.active.as_ref().zip(size).and_then(|(a, size)| {
            let to = roll::reserve_to(size, self.reserved, self.config.segment_bytes)?;
            Some((a.clone(), self.reserved.max(size), to))
        });
        // Naming comes first in an upkeep, so the next file may take the name right after it.
        let is_refused = std::mem::take(&mut self.next_refused);
        let is_short_lived = self.config.segment_ms <= roll::SHORT_LIFE_MS;
        let make_next =
            !self.has_next && !is_refused && size.is_some_and(|s| is_short_lived || self.wants_next(s));
        // Plan no roll that would be refused, because a caller that runs upkeeps until none is due would never stop.
        let roll =
            (self.has_next || make_next) && !self.has_debris && size.is_some_and(|s| self.is_roll_due(s));
        let seals = !self.has_deferred_seal() || make_next || roll || make_active.is_some();
        let up = Upkeep {
            files: self.files.clone(),
            dir: self.dir.clone(),
            make_active,
            producers: Bytes::new(),
            sync_folder: !self.folder_synced,
            cuts: self.has_unsaved_cuts.then(|| self.cuts.clone()),
            name: self.active.clone().filter(|a| a.is_unnamed()),
            seal: if seals { std::mem::take(&mut self.unsealed) } else { Vec::new() },
            bases: if seals { std::mem::take(&mut self.bases) } else { Vec::new() },
            make_next,
            roll,
            reserve,
            skips_reserve: false,
        };
        let idle = up.make_active.is_none()
            && up.name.is_none()
            && up.seal.is_empty()
            && up.bases.is_empty()
            && !up.make_next
            && up.reserve.is_none()
            && !up.roll;
        self.upkeep_running = !idle;
        (!idle).then_some(up)
    }

    fn wants_next(&self, size: u64) -> bool {
        let is_due = if self.has_deferred_seal() { roll::needs_next } else { roll::wants_next };
        self.wants_roll || self.must_roll || is_due(size, self.config.segment_bytes)
    }

    /// True if a roll was requested, or the segment outgrew its size because the next file was late. The roll does not wait for
    /// an append, because none may come, and the active segment is neither compacted nor deleted.
    fn is_roll_due(&self, size: u64) -> bool {
        self.must_roll || size > self.config.segment_bytes
    }

    /// True when `plan_upkeep` has something to do; cheap, asked after every append.
    pub fn wants_upkeep(&self) -> bool {
        let Some(active) = self.active.as_ref().filter(|_| !self.upkeep_running) else { return false };
        if active.is_unnamed() || (!self.unsealed.is_empty() && !self.defers_seals) || self.must_roll {
            return true;
        }
        let size = u64::from(active.state.read().size);
        roll::reserve_to(size, self.reserved, self.config.segment_bytes).is_some()
            || (!self.has_next && self.wants_next(size))
    }

    /// Applies the result of an upkeep; an error leaves the log as it was, for a retry. Returns whether the log rolled: then pass
    /// the producer state to `note_base_producers`.
    pub fn finish_upkeep(
        &mut self,
        done: Result<UpkeepDone<D>, Box<(LogError, Upkeep<D>)>>,
    ) -> Result<bool, LogError> {
        self.upkeep_running = false;
        let done = match done {
            Ok(done) => done,
            Err(failed) => {
                let (e, up) = *failed;
                self.unsealed.splice(0..0, up.seal);
                self.bases.splice(0..0, up.bases);
                return Err(e);
            }
        };
        if let Some(active) = done.active {
            (self.folder_synced, self.has_unsaved_cuts) = (true, false);
            self.list.write().segments.push(active.clone());
            self.active = Some(active);
            self.reserved = 0;
        }
        self.has_next |= done.next;
        self.next_refused = done.next_refused;
        self.unindexed.extend(done.unindexed);
        if let Some((segment, to)) = done.reserved
            && self.active.as_ref().is_some_and(|a| Arc::ptr_eq(a, &segment))
        {
            self.reserved = to;
        }
        // If an append took the next file meanwhile, the roll is done.
        match done.opened.filter(|_| self.has_next) {
            Some(Ok(file)) => Ok(self.roll_into(file)),
            Some(Err(e)) => {
                self.lose_next(&e);
                Ok(false)
            }
            None => Ok(false),
        }
    }
}

/// A full disk is a reason to try later, everything else an error.
fn unless_full<T>(r: Result<T, LogError>, what: &str, dir: &Path) -> Result<Option<T>, LogError> {
    match r {
        Ok(t) => Ok(Some(t)),
        Err(LogError::Full) => {
            tracing::warn!("{}: no space for {what}", dir.display());
            Ok(None)
        }
        Err(e) => Err(e),
    }
}

impl<D: Disk> Upkeep<D> {
    /// If it makes the file for the next append, `state` gives the producer state at the log's end, which is saved before it.
    pub fn with_producers(mut self, state: impl FnOnce() -> Bytes) -> Upkeep<D> {
        if self.make_active.is_some() {
            self.producers = state();
        }
        self
    }

    /// Reserves no blocks if the disk `is_backlogged`, because `fallocate` may have to read from it, and appends wait meanwhile.
    pub fn with_backlog(self, is_backlogged: bool) -> Upkeep<D> {
        Upkeep { skips_reserve: is_backlogged, ..self }
    }

    /// Does the work. On error the plan comes back so that nothing is forgotten.
    pub fn run(self) -> Result<UpkeepDone<D>, Box<(LogError, Upkeep<D>)>> {
        match self.try_run() {
            Ok(done) => Ok(done),
            Err(e) => Err(Box::new((e, self))),
        }
    }

    fn try_run(&self) -> Result<UpkeepDone<D>, LogError> {
        let disk = self.files.disk();
        let mut done = UpkeepDone {
            active: None,
            next: false,
            opened: None,
            next_refused: false,
            reserved: None,
            unindexed: Vec::new(),
        };
        if let Some(s) = &self.name {
            let to = log_path(&self.dir, s.base, s.generation);
            // A repeat after a failed step finds the file renamed already.
            if !disk.exists(&to)? {
                disk.rename(&self.dir.join(NEXT_FILE), &to).map_err(LogError::of_write)?;
            }
            disk.sync_dir(&self.dir).map_err(LogError::of_dir_sync)?;
            s.set_unnamed(false);
        }
        for s in &self.seal {
            let size = s.state.read().size;
            let file = s.file()?;
            // Gives reserved blocks back; nothing past the size was ever published.
            file.set_len(size.into())?;
            s.note_write();
            s.sync()?;
            s.try_save_aborted()?;
            if s.try_save_index(true)?.is_none() {
                done.unindexed.push(s.clone());
            }
        }
        for (s, producers) in &self.bases {
            unless_full(self.save_producers(s.base, s.generation, producers), "producer state", &self.dir)?;
        }
        if let Some((base, generation)) = self.make_active {
            done.active = Some(self.make_active(base, generation)?);
        }
        if self.make_next {
            let next = unless_full(self.make(&self.dir.join(NEXT_FILE)), "the next segment", &self.dir)?;
            done.next = next.is_some();
            done.next_refused = next.is_none();
            done.opened = next.filter(|_| self.roll).map(Ok);
        } else if self.roll {
            done.opened = Some(self.files.open(&self.dir.join(NEXT_FILE)));
        }
        if let Some((segment, from, to)) = &self.reserve {
            // Blocks ahead only make appends cheaper: a full disk shows at the append that needs them.
            if !self.skips_reserve
                && let Err(e) = segment.file()?.allocate(*from, to - from)
            {
                tracing::debug!("no blocks reserved ahead in {}: {e}", self.dir.display());
            }
            done.reserved = Some((segment.clone(), *to));
        }
        Ok(done)
    }

    fn make_active(&self, base: i64, generation: u32) -> Result<Arc<Segment<D>>, LogError> {
        let disk = self.files.disk();
        disk.create_dir(&self.dir).map_err(LogError::of_write)?;
        if let Some(cuts) = &self.cuts {
            cuts.write(&**disk, &self.dir)?;
        }
        if !self.producers.is_empty() {
            self.save_producers(base, generation, &self.producers)?;
        }
        let file = Arc::new(self.make(&log_path(&self.dir, base, generation))?);
        disk.sync_dir(&self.dir).map_err(LogError::of_dir_sync)?;
        if let Some(parent) = self.dir.parent().filter(|_| self.sync_folder) {
            disk.sync_dir(parent).map_err(LogError::of_dir_sync)?;
        }
        let state = SegmentState::empty(base);
        Ok(Segment::new(&self.files, &self.dir, (base, generation), state, Some(file)))
    }

    fn make(&self, path: &Path) -> Result<D::File, LogError> {
        let disk = self.files.disk();
        match disk.create(path) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                disk.remove_file(path)?;
                disk.create(path)
            }
            r => r,
        }
        .map_err(LogError::of_write)
    }

    fn save_producers(&self, base: i64, generation: u32, producers: &[u8]) -> Result<(), LogError> {
        let disk = &**self.files.disk();
        let file = match disk.create(&producers_path(&self.dir, base, generation)) {
            // A truncation may have put the only copy there.
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                return replace_producers(disk, &self.dir, (base, generation), producers);
            }
            made => made.map_err(LogError::of_write)?,
        };
        let crc = crc32c::crc32c(producers).to_be_bytes();
        write_all_at(&file, &[&crc, producers], 0).map_err(LogError::of_write)?;
        file.sync_data().map_err(LogError::Sync)
    }
}

/// Stores the producer state at a segment's base, so that a crash leaves either it or the state before.
pub(crate) fn replace_producers<D: Disk>(
    disk: &D,
    dir: &Path,
    (base, generation): (i64, u32),
    state: &[u8],
) -> Result<(), LogError> {
    let content = [&crc32c::crc32c(state).to_be_bytes(), state].concat();
    let name = file_name(base, generation, "producers");
    replace_file(disk, dir, &name, &content).map(drop).map_err(LogError::of_write)
}

/// Reads back what `save_producers` wrote; `None` if it is not there whole.
pub(crate) fn read_producers<D: Disk>(
    disk: &D,
    dir: &Path,
    base: i64,
    generation: u32,
) -> Result<Option<Bytes>, LogError> {
    let Some(raw) = crate::disk::read_file(disk, &producers_path(dir, base, generation), 1 << 30)? else {
        return Ok(None);
    };
    let Some((crc, body)) = raw.split_first_chunk::<4>() else { return Ok(None) };
    Ok((crc32c::crc32c(body).to_be_bytes() == *crc).then(|| Bytes::copy_from_slice(body)))
}
