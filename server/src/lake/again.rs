//! Begins a lost table again from its topic's log, when somebody asks for it.
//!
//! Invariants: a table that is whole is left alone; the new one is at a location where nothing lies; no file of the lost one is
//! removed, then or later; rows that were converted for the lost one never count for the new one. Called by the HTTP API.

use super::snapshots::NoAnswer;
use super::{Lake, logs, read};
use crate::broker::Broker;
use crate::topics::TopicEntry;
use protocol::ids::TopicId;
use raft::{Command, Image, LakeTable, Outcome};
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::claim::claim;
use tiering::layout;
use tiering::store::Store;

/// Why a version with rows for the lost table is not stored. It is no failure, because the rows are converted again.
pub const BEGUN: &str = "the table has begun again";

/// Whether the topic's table has begun again since `generation`.
pub fn is_past(image: &Image, topic: TopicId, generation: Option<u32>) -> bool {
    image.lake.get(&topic).zip(generation).is_some_and(|(t, generation)| t.generation != generation)
}

/// What the log of a partition no longer has.
#[derive(Debug, Serialize)]
pub struct Missing {
    pub partition: i32,
    /// The offsets below this one are gone.
    pub below: i64,
    /// From `below` up to this offset, compaction has removed records.
    pub compacted_below: i64,
}

/// What it means to begin a table again.
#[derive(Debug, Serialize)]
pub struct Plan {
    pub table: String,
    /// The first thing that was found to be wrong with the table.
    pub lost: String,
    /// URI of the lost table.
    pub old_location: String,
    /// URI of the new one, once it has begun.
    pub location: Option<String>,
    /// Only the partitions that lack records.
    pub missing: Vec<Missing>,
    #[serde(skip)]
    generation: u32,
}

/// Why a table or its dead letters cannot be read. An error says that the store did not answer.
async fn why_lost(store: &Store, table: &LakeTable) -> Result<Option<String>, String> {
    let dead = table.dead_letters.as_ref().map(read::as_table);
    for t in [table].into_iter().chain(&dead).filter(|t| !t.metadata.is_empty()) {
        let files = async {
            match read::metadata(store, t).await?.current() {
                Some(snapshot) => read::live_files(store, snapshot).await,
                None => Ok(Vec::new()),
            }
        };
        let files = files.await;
        let there = store.list_all(&t.location).await.map_err(|e| e.to_string())?;
        let there: BTreeSet<String> = there.iter().map(|found| store.uri(&found.path)).collect();
        let gone = |files: Vec<_>| {
            let mut paths = files.into_iter().map(|f: tiering::iceberg::manifest::DataFile| f.path);
            paths.find(|path| !there.contains(path)).map(|path| format!("{path} is missing"))
        };
        if let Some(why) = files.map_or_else(Some, gone) {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// Changes nothing. It is refused for a table that is whole.
pub async fn plan(broker: &Arc<Broker>, lake: &Lake, topic: &TopicEntry) -> Result<Plan, NoAnswer> {
    let none = || NoAnswer::NotFound(format!("topic {} has no table", topic.name));
    let table = broker.metadata.image().lake.get(&topic.id).cloned().ok_or_else(none)?;
    let store = lake.store().map_err(NoAnswer::Unavailable)?;
    let Some(lost) = why_lost(&store, &table).await.map_err(NoAnswer::Unavailable)? else {
        return Err(NoAnswer::Refused(format!(
            "table {} is not lost: all of its files are there. If its rows are wrong, run `lipno lake rebuild {}`",
            table.table, topic.name
        )));
    };
    let of = |log: &logs::Log| {
        let reach = log.reach();
        let compacted_below = reach.whole_from.max(reach.log_start);
        (compacted_below > 0).then_some(Missing {
            partition: log.partition(),
            below: reach.log_start,
            compacted_below,
        })
    };
    let missing =
        logs::all(broker, lake, topic).await.map_err(NoAnswer::Unavailable)?.iter().filter_map(of).collect();
    let (old_location, generation) = (store.uri(&table.location), table.generation);
    Ok(Plan { table: table.table.clone(), lost, old_location, location: None, missing, generation })
}

/// Carries a plan out. After `Unavailable` the table may have begun all the same.
pub async fn begin(broker: &Broker, lake: &Lake, topic: &TopicEntry, plan: Plan) -> Result<Plan, NoAnswer> {
    let store = lake.store().map_err(NoAnswer::Unavailable)?;
    // The namespace's mark and folders may be lost, too.
    store.forget_folders();
    let claimed = claim(&store, &lake.namespace, &broker.metadata.image().cluster_id, false).await;
    lake.failures
        .asked_store(claimed.map_err(|e| format!("lake.url: {e}")))
        .map_err(NoAnswer::Unavailable)?;
    // With a random part, because files of earlier tables of this topic may come back.
    let usual = layout::location(&lake.namespace, &layout::table_name(&topic.name));
    let location = layout::location_apart(&usual, &super::commit::uuid_text(broker));
    let command = Command::BeginLakeTableAgain { topic: topic.id, generation: plan.generation, location };
    let outcome = broker.metadata.propose(command).await.map_err(|e| NoAnswer::Unavailable(e.to_string()))?;
    if let Outcome::Refused(why) = outcome {
        return Err(NoAnswer::Refused(why.to_string()));
    }
    let location = broker.metadata.image().lake.get(&topic.id).map(|t| store.uri(&t.location));
    let at = location.as_deref().unwrap_or_default();
    tracing::warn!("lake: table {} begins again at {at}, because {}", plan.table, plan.lost);
    Ok(Plan { location, ..plan })
}
