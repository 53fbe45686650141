//! Keeps the data files that were opened last, so that their footers are not fetched for each read.

use super::file::ColdFile;
use super::index::ColdFileEntry;
use crate::LakeError;
use crate::store::Store;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

const CACHED_BYTES: usize = 32 << 20;
const CACHED_FILES: usize = 256;

struct CachedFile {
    file: Arc<ColdFile>,
    /// An estimate of the memory that it takes.
    bytes: usize,
}

fn is_over_limit(cache: &VecDeque<CachedFile>) -> bool {
    cache.len() > CACHED_FILES || cache.iter().map(|cached| cached.bytes).sum::<usize>() > CACHED_BYTES
}

/// The files that were opened last. The oldest goes first.
#[derive(Default)]
pub struct ColdFileCache {
    cache: Mutex<VecDeque<CachedFile>>,
    /// For a restore: `open_for_consumers` also accepts files that lack checksums or records that could not be decoded.
    is_salvaging: bool,
}

impl ColdFileCache {
    /// A cache for a restore, which has no other copy. It also reads files without checksums, and those from which bad records
    /// were dropped.
    pub fn taking_unsealed() -> ColdFileCache {
        ColdFileCache { is_salvaging: true, ..ColdFileCache::default() }
    }

    pub async fn open(&self, store: &Store, entry: &ColdFileEntry) -> Result<Arc<ColdFile>, LakeError> {
        if let Some(cached) = self.cache.lock().iter().rfind(|cached| cached.file.entry.path == entry.path) {
            return Ok(cached.file.clone());
        }
        let file = Arc::new(ColdFile::open(store, entry).await?);

        let mut cache = self.cache.lock();
        cache.push_back(CachedFile { file: file.clone(), bytes: file.memory() });
        while cache.len() > 1 && is_over_limit(&cache) {
            cache.pop_front();
        }
        Ok(file)
    }

    /// Opens a file whose records go to consumers. Fails with `Damaged` unless it has checksums and every value.
    pub(super) async fn open_for_consumers(
        &self,
        store: &Store,
        entry: &ColdFileEntry,
    ) -> Result<Arc<ColdFile>, LakeError> {
        let file = self.open(store, entry).await?;
        // `entry.has_values` says that the rows have kept their records' bytes, and `file.has_values()` also that no bad record
        // was left out.
        if (file.has_checksums() && file.has_values()) || (self.is_salvaging && entry.has_values) {
            return Ok(file);
        }

        // Forget the file, because an operator may put the right one back.
        self.cache.lock().retain(|cached| cached.file.entry.path != entry.path);
        let why = if file.has_values() { "it has no checksums" } else { "it lacks the bytes of records" };
        Err(entry.damaged(why))
    }
}
