//! Keeps checked blocks of files that several partitions share, so that their readers fetch each block once.
//!
//! Invariants:
//! - Only blocks whose checksums were right are kept.
//! - A block that one reader is fetching is not fetched by another. If that reader fails or leaves, the next one tries.

use super::seal::BLOCK;
use crate::LakeError;
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

const BLOCKS_MAX: usize = (32 << 20) / BLOCK as usize;

/// Locked while its block is being fetched.
type BlockSlot = Arc<tokio::sync::Mutex<Option<Bytes>>>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct BlockKey {
    path: Arc<str>,
    start: u64,
}

#[derive(Default)]
struct Blocks {
    slots: BTreeMap<BlockKey, BlockSlot>,
    oldest_first: VecDeque<BlockKey>,
}

/// A block that a reader has to fetch.
struct ClaimedBlock {
    start: u64,
    slot: OwnedMutexGuard<Option<Bytes>>,
}

#[derive(Default)]
pub(super) struct BlockCache(Mutex<Blocks>);

impl BlockCache {
    fn slot(&self, key: BlockKey) -> BlockSlot {
        let mut blocks = self.0.lock();
        if let Some(slot) = blocks.slots.get(&key) {
            return slot.clone();
        }

        if blocks.slots.len() >= BLOCKS_MAX
            && let Some(oldest) = blocks.oldest_first.pop_front()
        {
            blocks.slots.remove(&oldest);
        }
        blocks.oldest_first.push_back(key.clone());
        blocks.slots.entry(key).or_default().clone()
    }

    pub fn clear(&self) {
        *self.0.lock() = Blocks::default();
    }

    /// The bytes of a file in `range`, which begins with a block. `fetch` reads and checks those that are missing.
    pub async fn read<F: Future<Output = Result<Bytes, LakeError>>>(
        &self,
        path: &str,
        range: Range<u64>,
        fetch: impl Fn(Range<u64>) -> F,
    ) -> Result<Bytes, LakeError> {
        let path = Arc::<str>::from(path);
        let starts = Vec::from_iter(range.clone().step_by(BLOCK as usize));
        let slots =
            Vec::from_iter(starts.iter().map(|&start| self.slot(BlockKey { path: path.clone(), start })));
        let block_end = |start: u64| range.end.min(start + BLOCK);

        // First fetch what nobody else does, with one request for neighbours. Waiting first would put the readers in a row.
        let mut runs: Vec<Vec<ClaimedBlock>> = Vec::new();
        for (&start, slot) in starts.iter().zip(&slots) {
            let Some(slot) = slot.clone().try_lock_owned().ok().filter(|slot| slot.is_none()) else {
                continue;
            };
            match runs.last_mut() {
                Some(run) if run.last().is_some_and(|last| last.start + BLOCK == start) => {
                    run.push(ClaimedBlock { start, slot });
                }
                _ => runs.push(vec![ClaimedBlock { start, slot }]),
            }
        }

        let fetch_run = |mut run: Vec<ClaimedBlock>| {
            let first = run.first().map_or(range.start, |block| block.start);
            let fetched = fetch(first..block_end(run.last().map_or(first, |block| block.start)));
            async move {
                for (claimed, block) in run.iter_mut().zip(fetched.await?.chunks(BLOCK as usize)) {
                    // A slice would keep the whole response in memory.
                    *claimed.slot = Some(Bytes::copy_from_slice(block));
                }
                Ok::<(), LakeError>(())
            }
        };
        try_join_all(runs.into_iter().map(fetch_run)).await?;

        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        for (start, slot) in starts.into_iter().zip(slots) {
            let mut slot = slot.lock().await;
            let block = match &*slot {
                Some(block) => block,
                None => slot.insert(fetch(start..block_end(start)).await?),
            };
            bytes.extend_from_slice(block);
        }
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[tokio::test]
    async fn readers_side_by_side_fetch_each_block_once_and_a_failure_is_not_kept() {
        let file = Bytes::from_iter((0..5 * BLOCK + 7).map(|at| (at / 1_000) as u8));
        let fetched = AtomicU64::new(0);
        let fetch = async |range: Range<u64>| {
            fetched.fetch_add(range.end - range.start, Ordering::Relaxed);
            tokio::task::yield_now().await;
            Ok(file.slice(range.start as usize..range.end as usize))
        };
        let cache = BlockCache::default();
        assert!(cache.read("f", 0..BLOCK, async |_| Err(LakeError::Stopped)).await.is_err());

        let ranges = [0..3 * BLOCK, 2 * BLOCK..file.len() as u64, BLOCK..4 * BLOCK];
        let read =
            try_join_all(ranges.iter().map(|range| cache.read("f", range.clone(), &fetch))).await.unwrap();
        for (range, bytes) in ranges.iter().zip(read) {
            assert_eq!(bytes, file.slice(range.start as usize..range.end as usize));
        }
        assert_eq!(fetched.into_inner(), file.len() as u64);
    }
}
