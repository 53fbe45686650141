//! Empties a log and restarts it at any offset, for a follower that cannot continue from what it has.
//!
//! Invariants:
//! - One replacement of `cuts` invalidates all files, checkpoint records and journal runs of lower generations.
//! - Until the next checkpoint, a restart may find an empty log at offset 0.
//! - A reset is planned and finished under the partition's lock, and runs outside it.

use crate::clean::merge::{Point, save_point};
use crate::cuts::{self, Cuts};
use crate::disk::Disk;
use crate::error::LogError;
use crate::log::Log;
use crate::segment::parse_name;
use std::path::Path;
use std::sync::Arc;
use wrong::Rule;

/// A reset in the making.
pub struct Reset<D: Disk> {
    disk: Arc<D>,
    dir: Arc<Path>,
    to: i64,
    whole_from: i64,
    generation: u32,
    has_begun: bool,
}

impl<D: Disk> Log<D> {
    /// For the placeholder of a log that could not be opened: sets the highest generation that the log dir knows for it.
    pub fn set_former_generation(&mut self, generation: u32) {
        self.cuts = Cuts::of_reset(generation);
    }

    /// Starts a log without files after `generation`, to tell its records from those of a removed log of the same partition. The
    /// journal may still hold those, even if it was marked empty, because a torn write uncovers the groups behind it.
    pub fn begin_after(&mut self, generation: u32) {
        if !wrong::is(Rule::ReturnInSameGeneration) {
            self.cuts = Cuts::of_reset(generation.saturating_add(1));
            self.has_unsaved_cuts = true;
        }
        self.list.write().generation = generation.saturating_add(1);
    }

    /// True from `begin_after` until the log has a folder.
    pub fn has_unsaved_generation(&self) -> bool {
        self.has_unsaved_cuts
    }

    /// Lets go of the files before the folder is removed. Afterwards it is a log that never had a record, but for its generation.
    /// `NotReady` while other work runs in the folder.
    pub fn forget(&mut self) -> Result<(), LogError> {
        let reset = self.plan_reset(0, 0)?;
        let generation = self.generation().max(self.list.read().generation);
        self.finish_reset(Ok(reset))?;
        (self.cuts, self.folder_synced, self.appended_since_checkpoint) = (Cuts::default(), false, 0);
        self.begin_after(generation);
        Ok(())
    }

    /// Plans to drop everything and continue at `to`. Records that will be appended below `whole_from` are already compacted.
    /// Appends are refused until `finish_reset`. `NotReady` while other work runs in the folder.
    pub fn plan_reset(&mut self, to: i64, whole_from: i64) -> Result<Reset<D>, LogError> {
        if self.truncating || self.cleaning || self.upkeep_running {
            return Err(LogError::NotReady);
        }
        self.truncating = true;
        let (disk, dir) = (self.files.disk().clone(), self.dir.clone());
        Ok(Reset { disk, dir, to, whole_from, generation: self.generation(), has_begun: false })
    }

    /// Publishes the reset to readers. The next append needs an upkeep first, as in a new log.
    pub fn finish_reset(&mut self, done: Result<Reset<D>, LogError>) -> Result<(), LogError> {
        self.truncating = false;
        let done = done?;
        let mut fresh = Log::empty(self.files.clone(), self.dir.to_path_buf(), self.config, done.to);
        {
            let mut list = self.list.write();
            list.generation = done.generation;
            list.segments.clear();
            // A reader of records from before the reset must not look up their aborted transactions in the new log.
            list.exchanged += 1;
            list.gone_below = done.to;
        }
        fresh.list = self.list.clone();
        fresh.cuts = Cuts::of_reset(done.generation);
        fresh.compacted = done.point();
        fresh.folder_synced = true;
        fresh.appended_since_checkpoint = 1;
        *self = fresh;
        Ok(())
    }
}

impl<D: Disk> Reset<D> {
    fn point(&self) -> Point {
        Point { cleaned_to: 0, whole_from: self.whole_from }
    }

    /// The first step of `run`, which invalidates the files. After an error that is not fatal, the log is as it was.
    pub fn begin(&mut self) -> Result<(), LogError> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        disk.create_dir(dir).map_err(LogError::of_write)?;
        if let Some(parent) = dir.parent() {
            disk.sync_dir(parent).map_err(LogError::of_dir_sync)?;
        }
        let in_names = disk.list(dir)?.iter().filter_map(|n| parse_name(n)).map(|(_, g)| g).max();
        // An earlier attempt may have written `cuts`. The same content again would make a full disk look like a failed sync.
        // An unreadable one is no obstacle, because a reset is the cure for it.
        let in_cuts = Cuts::read(disk, dir).map_or(0, |there| there.generation());
        self.generation = self.generation.max(in_names.unwrap_or(0)).max(in_cuts).saturating_add(1);
        Cuts::of_reset(self.generation).write(disk, dir)?;
        self.has_begun = true;
        Ok(())
    }

    /// Does the work. After an error the files may be gone: the log must not be served until another reset has worked.
    pub fn run(mut self) -> Result<Reset<D>, LogError> {
        if !self.has_begun {
            self.begin()?;
        }
        let (disk, dir) = (&*self.disk, &*self.dir);
        for name in disk.list(dir)?.iter().filter(|n| *n != cuts::FILE) {
            disk.remove_file(&dir.join(name))?;
        }
        disk.sync_dir(dir).map_err(LogError::of_dir_sync)?;
        if self.whole_from > 0 {
            save_point(disk, dir, self.point())?;
        }
        Ok(self)
    }
}
