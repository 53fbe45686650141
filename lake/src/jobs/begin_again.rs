//! Begins a lost table again from its topic's log, on an operator's request.
//!
//! A table is *lost* if its metadata or data files are missing. A cold topic *releases* records: it deletes them from the disks,
//! and serves them from its table. `image.closed` has the deleted topics that still keep their logs.
//!
//! Invariants:
//! - An intact table is left alone, and so is one whose records were released.
//! - The new table is at an empty location.
//! - No file of the lost table is removed, then or later.
//! - Rows that were converted for the lost table are never committed to the new one.
//!
//! Called by the HTTP API.

use crate::table::lake::Lake;
use crate::table::logs;
use crate::table::loss::{self, TableLoss};
use crate::table::names::uuid_text;
use crate::table::no_answer::TableRequestError;
use lipno_broker::broker::Broker;
use lipno_broker::log_text::logged;
use lipno_broker::topics::TopicEntry;
use metadata::{Command, Outcome};
use serde::Serialize;
use std::sync::Arc;
use tiering::claim::claim;
use tiering::layout;

/// What the log of a partition no longer has.
#[derive(Debug, Serialize)]
pub struct MissingRecords {
    pub partition: i32,
    /// The offsets below this one are gone.
    pub below: i64,
    /// From `below` up to this offset, compaction has removed records.
    pub compacted_below: i64,
}

/// The consequences of beginning a table again.
#[derive(Debug, Serialize)]
pub struct BeginAgainPlan {
    pub table: String,
    /// The first thing that was found to be wrong with the table.
    pub lost: String,
    /// Rows in the files that remain; `None` if the metadata is lost. A rebuild keeps these rows, and a new table does not.
    pub intact_rows: Option<i64>,
    /// URI of the lost table.
    pub old_location: String,
    /// URI of the new one, once it has begun.
    pub location: Option<String>,
    /// Only the partitions that lack records.
    pub missing: Vec<MissingRecords>,
    #[serde(skip)]
    /// How often the table had begun again when the plan was made, so that the plan applies only once.
    generation: u32,
}

/// The plan for the topic of this name, or else for a deleted one that had it and still keeps its log. Changes nothing.
pub async fn plan_for(
    broker: &Arc<Broker>,
    lake: &Lake,
    name: &str,
) -> Result<(Arc<TopicEntry>, BeginAgainPlan), TableRequestError> {
    let image = broker.metadata.image();
    let deleted = image
        .closed
        .iter()
        .filter(|(_, closed)| closed.name == name)
        .filter_map(|(id, _)| broker.topics.by_id(*id));
    let topics: Vec<_> =
        broker.topics.by_name(name).filter(|entry| !entry.is_closed).into_iter().chain(deleted).collect();

    let mut refusal = None;
    for topic in topics {
        match plan(broker, lake, &topic).await {
            Ok(plan) => return Ok((topic, plan)),
            Err(error @ TableRequestError::Unavailable(_)) => return Err(error),
            Err(error) => refusal = refusal.or(Some(error)),
        }
    }
    Err(refusal.unwrap_or_else(|| TableRequestError::NotFound(format!("there is no topic {}", logged(name)))))
}

/// Makes the plan for one topic. Refuses if its table is intact, or has the only copy of released records.
async fn plan(
    broker: &Arc<Broker>,
    lake: &Lake,
    topic: &TopicEntry,
) -> Result<BeginAgainPlan, TableRequestError> {
    let no_table = || TableRequestError::NotFound(format!("topic {} has no table", topic.name));
    let table = broker.metadata.image().lake.get(&topic.id).cloned().ok_or_else(no_table)?;
    let store = lake.store()?;
    let Some(TableLoss { why: lost, intact_rows, .. }) = loss::find_loss(&store, &table).await? else {
        return Err(TableRequestError::Refused(format!(
            "table {} is not lost: all of its files are there. If its rows are wrong, run `lipno lake rebuild {}`",
            table.table, topic.name
        )));
    };

    let logs =
        logs::all(broker, lake, topic).await.map_err(|error| TableRequestError::Unavailable(error.into()))?;
    let image = broker.metadata.image();
    // Consumers of a cold topic may read from `first` on, so only the table has what lies between that and the log's start.
    if let Some(log) =
        logs.iter().find(|log| image.open_cold(log.id).is_some_and(|cold| cold.first < log.reach().log_start))
    {
        return Err(TableRequestError::Refused(format!(
            "topic {} is cold, and only table {} has the records of partition {} below offset {}. Put its files back, or run \
             `lipno lake repair {0}`. To give all those records up, set remote.storage.enable=false and remote.log.delete.on.disable=true first",
            topic.name,
            table.table,
            log.partition(),
            log.reach().log_start
        )));
    }

    Ok(BeginAgainPlan {
        table: table.table.clone(),
        lost,
        intact_rows,
        old_location: store.uri(&table.location),
        location: None,
        missing: logs.iter().filter_map(missing_records).collect(),
        generation: table.generation,
    })
}

/// The records that retention or compaction has removed from a log, if any.
fn missing_records(log: &logs::SourceLog) -> Option<MissingRecords> {
    let reach = log.reach();
    // From `whole_from` on, neither of them has removed a record.
    let compacted_below = reach.whole_from.max(reach.log_start);
    (compacted_below > 0).then_some(MissingRecords {
        partition: log.partition(),
        below: reach.log_start,
        compacted_below,
    })
}

/// Carries a plan out. After `Unavailable` the table may have begun all the same.
pub async fn begin(
    broker: &Broker,
    lake: &Lake,
    topic: &TopicEntry,
    plan: BeginAgainPlan,
) -> Result<BeginAgainPlan, TableRequestError> {
    let store = lake.store()?;
    // The folders may be lost too, and so may the marker that claims the namespace for this cluster. `false` (no rows there) lets
    // `claim` write a missing marker anew.
    store.forget_folders();
    let claimed = claim(&store, &lake.namespace, &broker.metadata.image().cluster_id, false).await;
    // `asked_store` records or clears the store's failure for all tables, and passes the result through.
    lake.failures.asked_store(claimed.map_err(|error| tiering::LakeError::at("lake.url", error)))?;

    // The new location has a random part, because files of this topic's earlier tables may reappear.
    let name = broker
        .metadata
        .image()
        .closed
        .get(&topic.id)
        .map_or_else(|| topic.name.to_string(), |closed| closed.name.clone());
    let usual = layout::location(&lake.namespace, &layout::table_name(&name));
    let location = layout::location_apart(&usual, &uuid_text(broker));

    let command = Command::BeginLakeTableAgain { topic: topic.id, generation: plan.generation, location };
    let outcome = broker
        .metadata
        .propose(command)
        .await
        .map_err(|error| TableRequestError::Unavailable(error.to_string()))?;
    if let Outcome::Refused(why) = outcome {
        return Err(TableRequestError::Refused(why.to_string()));
    }

    let location = broker.metadata.image().lake.get(&topic.id).map(|entry| store.uri(&entry.location));
    let at = location.as_deref().unwrap_or_default();
    tracing::warn!("lake: table {} begins again at {at}, because {}", plan.table, plan.lost);
    Ok(BeginAgainPlan { location, ..plan })
}
