//! Removes the files that a job has stored and never proposed, so that a job which keeps failing leaves no pile.
//!
//! Invariants:
//! - Only names that the job itself has made up are removed, and only if no proposal was sent after they were stored. No version
//!   of any table can name such a file, so this holds in a shared lake, too.
//! - What cannot be removed now is left to the sweep for orphan files.

use super::evidence;
use crate::table::lake::Lake;
use crate::table::names::name_of;
use crate::table::state::held::HeldJobFiles;
use lipno_broker::broker::Broker;
use protocol::ids::TopicId;
use std::sync::Arc;
use tiering::LakeError;
use tiering::write::convert::AttemptedPaths;

/// Removes unproposed files in the background, because the store may be the reason why the job has failed.
pub(crate) fn remove(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId, paths: Vec<String>) {
    if paths.is_empty() {
        return;
    }
    let runtime = &lake.runtime;
    let broker = broker.clone();
    let lake = lake.clone();

    runtime.spawn(async move {
        let removal = async {
            let store = lake.store()?;
            // Every removal needs evidence that the store has this cluster's lake.
            let evidence = evidence::recent(&broker, &lake).await?;
            store.delete_all(&evidence, paths).await.map_err(LakeError::from)
        };
        if let Err(why) = removal.await {
            let table = name_of(&broker.metadata.image(), topic);
            tracing::info!("lake: table of {table}: the files of a failed attempt stay for now: {why}");
        }
    });
}

/// Keeps sweeps from the files of a job, and removes those that it has not proposed when it is dropped. The job must call
/// `HeldFiles::mark_proposed` before each proposal, as `TableJob` does.
pub(crate) struct JobFiles<'a> {
    broker: &'a Arc<Broker>,
    lake: &'a Arc<Lake>,
    topic: TopicId,
    held: HeldJobFiles<'a>,
}

impl<'a> JobFiles<'a> {
    /// Registers the job in `lake.held`, so that sweeps leave the files in its `names`.
    pub fn new(broker: &'a Arc<Broker>, lake: &'a Arc<Lake>, topic: TopicId) -> JobFiles<'a> {
        JobFiles { broker, lake, topic, held: lake.held.job(topic) }
    }

    /// The shared list in which the job notes each path before it stores a file there.
    pub fn names(&self) -> &AttemptedPaths {
        &self.held.names
    }
}

impl Drop for JobFiles<'_> {
    fn drop(&mut self) {
        remove(self.broker, self.lake, self.topic, self.held.unproposed());
    }
}
