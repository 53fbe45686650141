//! Tells by its version hint that a newer copy of the cluster has written a table, and marks such a table.
//!
//! Such a table is *forked*. That happens when the cluster starts from a backup, while the lake has later versions.

use crate::table::record::accepted;
use crate::table::state::copies;
use lipno_broker::broker::Broker;
use metadata::Command;
use protocol::ids::TopicId;
use tiering::store::Store;
use tiering::{LakeError, layout};

const FORK_MARKER_TEXT: &str = "Two copies of a Lipno cluster have written this table. While this file exists, no broker removes files here.\n";

/// Whether the lake has a version of the table that the cluster has not committed.
pub(super) async fn is_forked(broker: &Broker, store: &Store, topic: TopicId) -> Result<bool, LakeError> {
    let table = broker.metadata.image().lake.get(&topic).cloned();
    let Some(table) = table else { return Ok(false) };

    let hint = match copies::read_hint(store, &table.location).await {
        // A hint that is too large to be a number is no broker's, and the next commit replaces it.
        Err(LakeError::Damaged(_)) => None,
        hint => hint?,
    };
    let is_ahead = || broker.metadata.image().lake.get(&topic).is_some_and(|now| hint > Some(now.version));
    if !is_ahead() {
        return Ok(false);
    }

    // This broker may not have heard of another one's commit yet. An empty command brings its metadata up to date.
    accepted(broker.metadata.propose(Command::Many(Vec::new())).await)?;
    Ok(is_ahead())
}

/// Keeps all files of the table at `location`, until an operator deletes the marker. Returns the marker's path.
pub async fn mark_fork(store: &Store, location: &str) -> Result<String, LakeError> {
    let marker = layout::fork_marker(location);
    store.put_over(&marker, FORK_MARKER_TEXT.into()).await?;
    store.make_durable(&[&marker]).await?;
    Ok(marker)
}
