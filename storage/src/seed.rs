//! Writes the folder of a log that no broker has open, for `lipno restore`. The next start recovers it like any unlisted log.
//!
//! Invariant: nothing is durable before the caller has synced the file system.

use crate::clean::merge::{Point, save_point};
use crate::disk::RealDisk;
use crate::error::LogError;
use crate::segment::log_path;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

/// A segment ends with the first append that takes it above this size.
const SEGMENT_BYTES: usize = 128 << 20;

pub struct Seed {
    folder: PathBuf,
    file: File,
    bytes: usize,
    end: i64,
}

impl Seed {
    /// An empty log that begins at `start`, in a folder that does not exist yet.
    pub fn new(folder: &Path, start: i64) -> Result<Seed, LogError> {
        std::fs::create_dir(folder)?;
        let file = File::create_new(log_path(folder, start, 0))?;
        Ok(Seed { folder: folder.to_path_buf(), file, bytes: 0, end: start })
    }

    /// Adds whole batches, which have the offsets from the log's end up to `end` without a gap.
    pub fn append(&mut self, batches: &[u8], end: i64) -> Result<(), LogError> {
        if self.bytes >= SEGMENT_BYTES && !batches.is_empty() {
            (self.file, self.bytes) = (File::create_new(log_path(&self.folder, self.end, 0))?, 0);
        }
        self.file.write_all(batches)?;
        (self.bytes, self.end) = (self.bytes + batches.len(), end);
        Ok(())
    }

    /// Notes that the batches so far are not those that were once appended, as after a compaction.
    pub fn mark_rewritten(&self) -> Result<(), LogError> {
        save_point(&RealDisk, &self.folder, Point { cleaned_to: 0, whole_from: self.end })
    }
}
