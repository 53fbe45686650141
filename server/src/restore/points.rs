//! Notes in each table's folder where the new cluster's records begin, so that no sweep takes a late file of the old one.

use super::inventory::unless_lost;
use super::plan::{Plan, TopicPlan};
use super::{Job, at_once};
use lipno_broker::clock::Clock;
use lipno_broker::config::topic::LakeMode;
use metadata::{LakeTable, Topic};
use std::sync::Arc;
use tiering::orphans::abandoned::{RestorePoint, RestorePoints};
use tiering::store::Store;
use tiering::{LakeError, layout};

pub async fn write(job: &Job<'_>, store: &Store, plan: &Plan) -> Result<(), LakeError> {
    let writes = plan.topics.iter().filter_map(|topic| {
        let saved = plan.saved.topics.get(&topic.id)?;
        let restored = plan.image.topics.get(&topic.id)?;
        let table = plan.saved.lake.get(&topic.id).cloned().or_else(|| coming_table(job, plan, topic))?;

        // A folder that is forbidden must not stop the other topics.
        Some(async move { unless_lost(write_one(store, &table, saved, restored).await) })
    });
    at_once(writes).await.map(drop)
}

/// The empty table that a topic will get. The old cluster may have begun one at the same place after the save.
fn coming_table(job: &Job<'_>, plan: &Plan, topic: &TopicPlan) -> Option<Arc<LakeTable>> {
    let location = layout::location(&job.config.lake.namespace, &layout::table_name(&topic.report.name));
    let is_free = plan.saved.lake.values().all(|table| table.location != location);

    (is_free && topic.config.lake_mode == LakeMode::Copy)
        .then(|| Arc::new(LakeTable { location, ..LakeTable::default() }))
}

async fn write_one(
    store: &Store,
    table: &LakeTable,
    saved: &Topic,
    restored: &Topic,
) -> Result<(), LakeError> {
    let earlier = unless_lost(RestorePoints::read(store, &table.location, saved.id).await)?;
    let earlier = earlier.map(|note| note.points).unwrap_or_default();
    let mut note = RestorePoints { at_ms: Clock::new().now().wall_ms, ..RestorePoints::empty(saved.id) };

    for ((partition, before), after) in (0..).zip(&saved.partitions).zip(&restored.partitions) {
        // A restore that the save does not descend from is undone, and the records that it abandoned count again.
        let is_ancestor = |epoch: i32| before.unclean_epoch.is_some_and(|unclean| epoch <= unclean.0);
        let own = earlier.iter().filter(|point| point.partition == partition);
        note.points.extend(own.clone().filter(|point| is_ancestor(point.leader_epoch)));

        let epochs = own.flat_map(|point| point.undone_epoch.into_iter().chain([point.leader_epoch]));
        note.points.push(RestorePoint {
            partition,
            offset: table.offsets.get(&partition).copied().unwrap_or(0),
            leader_epoch: after.leader_epoch.0,
            undone_epoch: epochs.filter(|epoch| !is_ancestor(*epoch)).min(),
        });
    }
    note.write(store, &table.location).await
}
