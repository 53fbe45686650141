//! A segment's aborted transactions: those in memory, and their file (`txn_index`).

use super::Segment;
use super::names::txn_index_path;
use super::txn_index;
use super::txn_index::{AbortedTxn, TxnIndex};
use crate::disk::Disk;
use crate::error::LogError;
use std::path::PathBuf;

impl<D: Disk> Segment<D> {
    fn txn_index_path(&self) -> PathBuf {
        txn_index_path(&self.dir, self.base, self.generation)
    }

    /// Adopts an existing transaction index file. Unless `is_complete`, its entries from `end` on are truncated.
    pub(crate) fn recover_aborted(&self, end: i64, is_complete: bool) -> Result<(), LogError> {
        let mut aborted = self.aborted.lock();
        if is_complete {
            *aborted = TxnIndex::in_file();
            return Ok(());
        }
        aborted.recover(&**self.files.disk(), &self.txn_index_path(), end)
    }

    pub(crate) fn has_aborted(&self) -> bool {
        !self.aborted.lock().is_empty()
    }

    /// A transaction whose marker is in this segment was aborted.
    pub(crate) fn note_aborted(&self, a: AbortedTxn) {
        self.aborted.lock().push(a);
    }

    /// The same at a start, in order.
    pub(crate) fn replay_aborted(&self, a: AbortedTxn) -> Result<(), LogError> {
        self.aborted.lock().replay(&**self.files.disk(), &self.txn_index_path(), a)
    }

    /// Entries that the file of aborted transactions has.
    pub(crate) fn saved_aborted(&self) -> usize {
        self.aborted.lock().count()
    }

    pub(crate) fn unsaved_aborted(&self, out: &mut Vec<AbortedTxn>) {
        out.extend_from_slice(self.aborted.lock().unsaved());
    }

    pub(crate) fn cut_aborted(&self, end: i64) {
        let _one = self.indexing.lock();
        self.aborted.lock().cut(end);
    }

    /// Aborted transactions that overlap `range`; true if no later segment has one.
    pub(crate) fn aborted_in(&self, range: (i64, i64), out: &mut Vec<AbortedTxn>) -> Result<bool, LogError> {
        loop {
            {
                let aborted = self.aborted.lock();
                if !aborted.needs_file() {
                    return Ok(aborted.find(range, out));
                }
            }
            // Read the file outside the `aborted` lock, because appending a marker needs that lock.
            let _one = self.indexing.lock();
            if self.aborted.lock().needs_file() {
                let end = self.state.read().end_offset;
                let all = txn_index::read(&**self.files.disk(), &self.txn_index_path(), end)?;
                self.aborted.lock().loaded(all);
            }
        }
    }

    /// Saves the aborted transactions that the file lacks. If the disk is full it is retried later; until then the checkpoint
    /// record has them.
    pub(crate) fn try_save_aborted(&self) -> Result<(), LogError> {
        let _one = self.indexing.lock();
        let (count, new) = {
            let aborted = self.aborted.lock();
            (aborted.count(), aborted.unsaved().to_vec())
        };
        if new.is_empty() {
            return Ok(());
        }
        let (disk, path) = (self.files.disk(), self.txn_index_path());
        match txn_index::write(&**disk, &path, count, &new) {
            Ok(is_new) => {
                if is_new {
                    disk.sync_dir(&self.dir).map_err(LogError::of_dir_sync)?;
                }
                self.aborted.lock().was_saved(new.len());
                Ok(())
            }
            Err(e @ LogError::Sync(_)) => Err(e),
            Err(e) => {
                tracing::warn!("{}: not saved: {e}", path.display());
                Ok(())
            }
        }
    }
}
