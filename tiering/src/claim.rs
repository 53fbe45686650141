//! Records which cluster owns a namespace of the lake, in a marker object inside that namespace.
//!
//! ```text
//! <lake.url>/<namespace>/_lipno-cluster.json   {"cluster.id":"…"}
//! ```
//!
//! Invariants:
//! - The marker exists before the first table does.
//! - If Raft says that this cluster has rows in a namespace but the marker is missing, nothing is written there, because it is
//!   the wrong place (an unmounted file system, a mistyped folder).
//! - Two clusters never write into one namespace.
//! - No table can have the marker's name.
//!
//! Called by the crate `lake` before it touches a table.

use crate::store::{PutError, Store, StoreError};
use bytes::Bytes;
use std::sync::Arc;

pub(crate) const NAME: &str = "_lipno-cluster.json";
/// Size limit of the marker object.
const BYTES_MAX: u64 = 4096;

#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("storing {0}: {1}")]
    Put(String, #[source] PutError),
    #[error(
        "{path} belongs to cluster {theirs}, this is cluster {ours}: choose another lake.url or lake.namespace. To get that \
         cluster back instead, run `lipno restore` with an empty data folder"
    )]
    Foreign { path: String, theirs: String, ours: String },
    #[error(
        "{path} is missing, although this cluster has tables there: is the lake's file system mounted, and is lake.url \
         still right? If this is all that is left of the lake, create that file with the text {content} and run \
         `lipno lake repair TOPIC` for each table that lacks files"
    )]
    Missing { path: String, content: String },
    #[error("{0} does not name a cluster: it is damaged, or another program wrote it")]
    Unreadable(String),
}

/// The text of a cluster's marker.
pub fn content(cluster_id: &str) -> String {
    format!("{{\"cluster.id\":\"{cluster_id}\"}}")
}

fn parse_cluster_id(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok()?;
    let (_, rest) = text.split_once("\"cluster.id\"")?;
    let value = rest.trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?;
    value.split_once('"').map(|(id, _)| id.to_string())
}

/// The path of a namespace's marker.
pub fn marker(namespace: &str) -> String {
    format!("{namespace}/{NAME}")
}

/// Gives the namespace to a cluster that was restored from this lake, and so replaces the one that the marker names.
pub async fn take_over(store: &Store, namespace: &str, cluster_id: &str) -> Result<(), ClaimError> {
    let object = marker(namespace);
    store.put_over(&object, Bytes::from(content(cluster_id))).await?;
    sync_marker(store, &object).await
}

async fn sync_marker(store: &Store, object: &str) -> Result<(), ClaimError> {
    store.make_durable(&[object]).await.map_err(|e| ClaimError::Put(store.uri(object), e))
}

/// The cluster that a namespace's marker names; `None` if the marker is missing or names none.
pub async fn owner(store: &Store, namespace: &str) -> Result<Option<String>, StoreError> {
    Ok(store.get(&marker(namespace), BYTES_MAX).await?.and_then(|bytes| parse_cluster_id(&bytes)))
}

/// Whether any cluster has marked the namespace.
pub async fn is_claimed(store: &Store, namespace: &str) -> Result<bool, StoreError> {
    Ok(store.get(&marker(namespace), BYTES_MAX).await?.is_some())
}

/// Checks that this cluster owns the namespace. Claims it if it has no marker and this cluster has no rows in it.
pub async fn claim(
    store: &Arc<Store>,
    namespace: &str,
    cluster_id: &str,
    has_rows: bool,
) -> Result<(), ClaimError> {
    let object = marker(namespace);
    let path = store.uri(&object);

    if let Some(bytes) = store.get(&object, BYTES_MAX).await? {
        match parse_cluster_id(&bytes) {
            Some(id) if id == cluster_id => {}
            Some(theirs) => return Err(ClaimError::Foreign { path, theirs, ours: cluster_id.to_string() }),
            // A power cut before the sync can keep a file's name without its bytes.
            None if store.is_folder() && bytes.iter().all(|byte| *byte == 0) => {
                store.put_over(&object, Bytes::from(content(cluster_id))).await?;
            }
            None => return Err(ClaimError::Unreadable(path)),
        }
        // Sync it, because its writer may have been killed before the sync.
        return sync_marker(store, &object).await;
    }

    let content = content(cluster_id);
    if has_rows {
        return Err(ClaimError::Missing { path, content });
    }
    // Unlike `put_over`, `put` syncs the object and never replaces one, so only one cluster can win.
    let Err(put_error) = store.put(&object, vec![Bytes::from(content)]).await else { return Ok(()) };

    // Another table of this cluster was quicker, or the put's outcome is unknown: read the marker to find out.
    match store.get(&object, BYTES_MAX).await? {
        Some(bytes) if parse_cluster_id(&bytes).as_deref() == Some(cluster_id) => {
            sync_marker(store, &object).await
        }
        _ => Err(ClaimError::Put(path, put_error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn tables_that_claim_at_once_all_succeed() {
        for _ in 0..20 {
            let dir = tempfile::tempdir().unwrap();
            let store = Arc::new(Store::open(dir.path()).unwrap());
            let claim_once = |store: Arc<Store>| async move { claim(&store, "ns", "c1", false).await };
            let all: Vec<_> = (0..8).map(|_| tokio::spawn(claim_once(store.clone()))).collect();
            for task in all {
                task.await.unwrap().unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_claim_that_a_power_cut_emptied_is_written_again() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let file = dir.path().join("ns").join(NAME);
        claim(&store, "ns", "c1", false).await.unwrap();
        for (zeros, has_rows) in [(0, false), (0, true), (19, false)] {
            std::fs::write(&file, vec![0; zeros]).unwrap();
            claim(&store, "ns", "c1", has_rows).await.unwrap();
            assert_eq!(std::fs::read_to_string(&file).unwrap(), content("c1"));
        }
    }

    #[tokio::test]
    async fn a_namespace_has_one_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let file = dir.path().join("ns").join(NAME);
        let missing = claim(&store, "ns", "c1", true).await.unwrap_err();
        let text = missing.to_string();
        assert!(matches!(missing, ClaimError::Missing { .. }) && !file.exists(), "{text}");
        claim(&store, "ns", "c1", false).await.unwrap();
        claim(&store, "ns", "c1", true).await.unwrap();
        assert!(text.contains(&std::fs::read_to_string(&file).unwrap()), "the way out is what is written");

        claim(&store, "other", "c2", false).await.unwrap();
        for has_rows in [false, true] {
            let foreign = claim(&store, "ns", "c2", has_rows).await.unwrap_err();
            assert!(matches!(&foreign, ClaimError::Foreign { theirs, .. } if theirs == "c1"), "{foreign}");
        }

        for other in ["x", "{}", "{\"cluster.id\": 1}"] {
            std::fs::write(&file, other).unwrap();
            assert!(
                matches!(claim(&store, "ns", "c1", true).await, Err(ClaimError::Unreadable(_))),
                "{other}"
            );
        }
        std::fs::write(&file, vec![b' '; 5000]).unwrap();
        assert!(matches!(claim(&store, "ns", "c1", true).await, Err(ClaimError::Store(_))), "bounded");
    }
}
