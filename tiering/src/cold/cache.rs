//! Keeps the data files that were opened last, so that their footers are not fetched for each read.

use super::blocks::BlockCache;
use super::file::ColdFile;
use super::index::ColdFileEntry;
use crate::LakeError;
use crate::store::Store;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::OnceCell;

const CACHED_BYTES: usize = 32 << 20;
const CACHED_FILES: usize = 2_048;

#[derive(Default)]
struct CachedFile {
    /// Readers that come together share one request for the footer.
    file: Arc<OnceCell<Arc<ColdFile>>>,
    /// An estimate of the memory that it takes.
    bytes: usize,
}

#[derive(Default)]
struct CachedFiles {
    by_path: BTreeMap<String, CachedFile>,
    oldest_first: VecDeque<String>,
    bytes: usize,
}

impl CachedFiles {
    fn slot(&mut self, path: &str) -> Arc<OnceCell<Arc<ColdFile>>> {
        if let Some(cached) = self.by_path.get(path) {
            return cached.file.clone();
        }

        while (self.by_path.len() >= CACHED_FILES || self.bytes > CACHED_BYTES)
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.bytes -= self.by_path.remove(&oldest).map_or(0, |cached| cached.bytes);
        }
        self.oldest_first.push_back(path.into());
        self.by_path.entry(path.into()).or_default().file.clone()
    }

    /// Replaces what is counted for a file, if that is still here.
    fn count(&mut self, path: &str, bytes: usize) -> Option<&mut CachedFile> {
        let cached = self.by_path.get_mut(path)?;
        self.bytes = self.bytes - std::mem::replace(&mut cached.bytes, bytes) + bytes;
        Some(cached)
    }
}

/// The files that were opened last. The oldest goes first.
#[derive(Default)]
pub struct ColdFileCache {
    cache: Mutex<CachedFiles>,
    blocks: Option<Arc<BlockCache>>,
    /// For a restore: `open_for_consumers` also accepts files that lack checksums or records that could not be decoded.
    is_salvaging: bool,
}

impl ColdFileCache {
    /// A cache for a restore, which has no other copy. It also reads files without checksums, and those from which bad records
    /// were dropped.
    pub fn taking_unsealed() -> ColdFileCache {
        ColdFileCache { is_salvaging: true, ..ColdFileCache::for_readers() }
    }

    /// A cache for the readers of many partitions. It also keeps blocks of the shared files in a bucket, so it cannot show that
    /// a file is still intact.
    pub fn for_readers() -> ColdFileCache {
        ColdFileCache { blocks: Some(Arc::default()), ..ColdFileCache::default() }
    }

    pub fn clear(&self) {
        *self.cache.lock() = CachedFiles::default();
        self.blocks.iter().for_each(|blocks| blocks.clear());
    }

    pub async fn open(&self, store: &Store, entry: &ColdFileEntry) -> Result<Arc<ColdFile>, LakeError> {
        let slot = self.cache.lock().slot(&entry.path);
        let open = || async {
            let blocks = self.blocks.clone().filter(|_| entry.name.is_shared() && !store.is_folder());
            let file = ColdFile::open(store, entry).await?.with_blocks(blocks);
            self.cache.lock().count(&entry.path, file.memory());
            Ok(Arc::new(file))
        };
        slot.get_or_try_init(open).await.cloned()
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
        if let Some(cached) = self.cache.lock().count(&entry.path, 0) {
            cached.file = Arc::default();
        }
        let why = if file.has_values() { "it has no checksums" } else { "it lacks the bytes of records" };
        Err(entry.damaged(why))
    }
}
