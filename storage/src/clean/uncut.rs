//! Before compaction, removes the bytes that a truncation left past a segment file's logical end.
//!
//! `cuts` records that end as a file position, which would be wrong for the compacted file.
//!
//! Invariants:
//! - The file is replaced by a copy, because a mapped file must never shrink.
//! - The position is removed from `cuts` only after that.

use super::{CHUNK, Cleaning, merge, of_read};
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};
use crate::error::LogError;
use crate::segment::Segment;

impl<D: Disk> Cleaning<D> {
    pub(super) fn uncut(&self, go_on: &dyn Fn() -> bool) -> Result<(), LogError> {
        let disk = &**self.files.disk();
        let mut cuts = self.cuts.clone();
        for s in self.groups.iter().flatten().filter(|s| self.cuts.end_of(s.base, s.generation).is_some()) {
            let key = (s.base, s.generation);
            if disk.file_len(&s.path())? > u64::from(s.state.read().size) {
                merge::resume(disk, &self.dir, key)?;
                let copied = self.replace_by_copy(s, go_on);
                if copied.as_ref().is_err_and(|e| !e.is_fatal()) {
                    merge::undo(disk, &self.dir, key)?;
                }
                copied?;
            }
            s.load_index().map_err(of_read)?;
            s.try_save_index(true)?;
            cuts.forget_end(s.base, s.generation);
        }
        if cuts == self.cuts {
            return Ok(());
        }
        disk.sync_dir(&self.dir).map_err(LogError::of_dir_sync)?;
        cuts.write(disk, &self.dir)
    }

    fn replace_by_copy(&self, s: &Segment<D>, go_on: &dyn Fn() -> bool) -> Result<(), LogError> {
        let (disk, path) = (self.files.disk(), merge::new_path(&self.dir, (s.base, s.generation)));
        let (old, size) = (s.file()?, s.state.read().size);
        let new = disk.create(&path).map_err(LogError::of_write)?;
        let mut buffer = Vec::new();
        for at in (0..size).step_by(CHUNK as usize) {
            if !go_on() {
                return Err(LogError::NotReady);
            }
            buffer.resize((size - at).min(CHUNK) as usize, 0);
            read_exact_at(&*old, &mut buffer, at.into()).map_err(|e| of_read(e.into()))?;
            write_all_at(&new, &[&buffer], at.into()).map_err(LogError::of_write)?;
        }
        new.sync_data().map_err(LogError::Sync)?;
        disk.rename(&path, &s.path()).map_err(LogError::of_write)
    }
}
