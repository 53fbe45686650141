//! Reads records that have left the page cache, on threads that may block.

use super::plan::failed;
use crate::net::out::Slices;
use protocol::message::k01_fetch::response::PartitionData;
use protocol::{ErrorCode, Records};
use std::io;
use storage::Slice;
use storage::disk::Steps;
use tokio::sync::Semaphore;

/// Limits concurrent reads from disk, because more would only make each slower.
static DISK_READS: Semaphore = Semaphore::const_new(8);

/// Loads slices into the page cache before they are sent, so that the network thread and its other clients do not wait for the
/// disk. Finding the position in an old segment may still block that thread.
pub async fn warm(slices: &Slices) -> Loaded {
    let slices = slices.clone();
    let _one_of_few = DISK_READS.acquire().await;
    let load = move || slices.iter().map(Slice::populate).collect::<Vec<_>>();
    Loaded(tokio::task::spawn_blocking(load).await.unwrap_or_default())
}

/// Like `warm`, for records that only one follower needs. Returns a copy of them, or the error.
pub async fn read_once(slice: Slice, steps: Steps) -> io::Result<Slice> {
    let _one_of_few = DISK_READS.acquire().await;
    let read = tokio::task::spawn_blocking(move || slice.read_once(steps)).await;
    read.map_err(io::Error::other)?
}

/// The result of `warm` for each slice.
pub struct Loaded(Vec<io::Result<()>>);

impl Loaded {
    pub fn is_whole(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(Result::is_ok)
    }

    /// Gives each partition whose records could not be read an error.
    pub fn refuse_unread(&self, partitions: &mut [PartitionData]) {
        for p in partitions {
            let Some(Records::External { slot, .. }) = &p.records else { continue };
            let why = match self.0.get(*slot as usize) {
                Some(Ok(())) => continue,
                Some(Err(e)) => e.to_string(),
                None => "the read was given up".into(),
            };
            tracing::error!("partition {}: records cannot be read from disk: {why}", p.partition_index);
            *p = failed(p.partition_index, ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
}
