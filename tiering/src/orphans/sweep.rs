//! Finds orphan files: objects that no readable version of a table refers to.
//!
//! These are leftovers of lost or interrupted attempts, manifests and lists of expired snapshots, replaced data files, and old
//! metadata files.
//!
//! Invariants:
//! - The objects are listed and the held ones collected before the current version is read, so that a concurrent commit is seen.
//! - No young object is removed, because some writer may be about to commit it.
//! - Nothing is removed that the current version or one of its snapshots refers to.
//! - Nor is a version that an outer catalog names (`kept`).
//! - Only names of the form that this crate writes are removed.
//! - If any part of the table cannot be read, nothing is removed.
//!
//! Called by table maintenance on a thread of the pool.

use crate::iceberg::metadata::TableMetadata;
use crate::layout::{self, ArrangedName, FileName};
use crate::orphans::seen::Seen;
use crate::pool::StopFlag;
use crate::store::{Found, Store, StoreError};
use std::collections::BTreeSet;

/// No manifest, list or metadata file is larger.
const OBJECT_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub enum SweepError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0}: {1}")]
    Unreadable(String, String),
    #[error("the broker is stopping")]
    Stopped,
}

/// Minimum ages of the objects that may be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ages {
    /// `lake.orphan.age.ms`: what nothing refers to.
    pub orphan_ms: i64,
    /// Metadata files of versions that were current once.
    pub former_ms: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    pub objects: u64,
    pub bytes: u64,
}

/// What a sweep goes by.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    /// The table's version and the path of its metadata file, from the Raft record.
    pub version: u64,
    pub metadata: String,
    /// The URIs of the metadata files that outer catalogs may name. Ask for them after reading the record.
    pub kept: Vec<String>,
}

/// True if an object that nothing refers to may be removed at `now_ms`. Pure.
pub fn may_go(found: &Found, now_ms: i64, ages: &Ages, current: u64) -> bool {
    let age_ms = now_ms.saturating_sub(found.modified_ms);
    if let Some(version) = layout::parse_metadata_file(&found.path) {
        // A version above the current one may be about to be proposed.
        return age_ms >= if version < current { ages.former_ms } else { ages.orphan_ms };
    }
    let is_data = FileName::parse(&found.path).is_some()
        || ArrangedName::parse(&found.path).is_some()
        || layout::is_latest_file(&found.path);
    age_ms >= ages.orphan_ms && (is_data || layout::is_manifest(&found.path))
}

pub(crate) async fn read(store: &Store, uri: &str) -> Result<bytes::Bytes, SweepError> {
    let missing = |why: &str| SweepError::Unreadable(uri.to_string(), why.to_string());
    let path = store.path_of(uri).ok_or_else(|| missing("is not below the lake"))?;
    store.get(&path, OBJECT_BYTES_MAX).await?.ok_or_else(|| missing("is missing"))
}

/// The `candidates` that are old enough, not held, and not needed by the version `current`. The caller must list them first,
/// collect `held` next, and read the version last.
pub async fn unused(
    store: &Store,
    mut candidates: Vec<Found>,
    held: &BTreeSet<String>,
    current: Option<Current>,
    (now_ms, ages): (i64, &Ages),
    (seen, stop): (&mut Seen, &StopFlag),
) -> Result<Vec<Found>, SweepError> {
    let Some(Current { version, metadata, kept }) = current else { return Ok(Vec::new()) };
    candidates.retain(|f| may_go(f, now_ms, ages, version));
    if candidates.is_empty() {
        return Ok(candidates);
    }
    let uri = store.uri(&metadata);
    let mut table: TableMetadata = serde_json::from_slice(&read(store, &uri).await?)
        .map_err(|e| SweepError::Unreadable(uri.clone(), e.to_string()))?;
    seen.add_kept(store, &mut table, &kept).await?;
    let live = seen.live(store, &table, stop).await?;
    candidates.retain(|f| f.path != metadata && !live.has(&store.uri(&f.path)) && !held.contains(&f.path));
    Ok(candidates)
}

#[cfg(test)]
#[path = "sweep_test.rs"]
mod tests;
