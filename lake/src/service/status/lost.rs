//! Finds the tables that lack files, so that the status can say so.
//!
//! Invariants:
//! - A table's files are listed only after it has become a suspect.
//! - A finding counts only if the table's version stayed the same throughout the check.
//! - Only tables that still get rows are checked, so `lake.mode=off` clears a finding.
//!
//! Spawned by `service::start`. Code that fails to read a table calls `suspect`.

use crate::table::lake::Lake;
use crate::table::loss::{self, TableLoss, with_advice};
use crate::table::role;
use crate::table::state::lost::TableDamage;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::sync::Arc;
use std::time::Duration;
use tiering::store::Store;
use tiering::usage::LakeJob;

/// The shortest pause between two checks. The pause is `SLOWNESS` times as long as the last check, because a listing can be
/// large.
const PAUSE: Duration = Duration::from_secs(2);
/// Small, because a finding keeps tiered storage from freeing the disks until the next check, also if its file is back.
const SLOWNESS: u32 = 5;
/// In a folder, each check looks for the metadata files of this many tables, in rotation.
const PROBES_PER_CHECK: usize = 8;

/// A topic's table, if it has a version and still gets rows.
fn active_table(broker: &Broker, topic: TopicId) -> Option<Arc<LakeTable>> {
    broker.topics.by_id(topic).filter(|entry| wants(entry))?;
    broker.metadata.image().lake.get(&topic).filter(|table| !table.metadata.is_empty()).cloned()
}

/// Suspects the next few tables after `last` if their metadata file is gone. Returns the last of them, or `None` to begin again.
async fn probe_metadata_files(
    broker: &Broker,
    lake: &Lake,
    store: &Store,
    last: Option<TopicId>,
) -> Option<TopicId> {
    let image = broker.metadata.image();
    let next: Vec<TopicId> =
        image.lake.keys().copied().filter(|id| Some(*id) > last).take(PROBES_PER_CHECK).collect();
    drop(image);

    for (id, table) in next.iter().filter_map(|id| Some((*id, active_table(broker, *id)?))) {
        // Only the one broker that maintains a table probes it. A failed probe makes it a suspect, too.
        if role::owns(broker, id) && store.is_gone(&table.metadata).await.unwrap_or(true) {
            lake.lost.suspect(id);
        }
    }
    next.get(PROBES_PER_CHECK - 1).copied()
}

/// Looks for a suspect table's files, and confirms or clears the suspicion.
async fn examine(broker: &Broker, lake: &Lake, store: &Store, topic: TopicId) {
    let Some(seen) = active_table(broker, topic) else { return lake.lost.forget(topic) };
    // An unreachable store is a separate problem, so the table's entry stays as it was.
    let Ok(loss) = loss::find_loss(store, &seen).await else { return };

    match loss {
        None => lake.lost.forget(topic),
        Some(TableLoss { why, files, .. })
            if active_table(broker, topic).is_some_and(|now| now.version == seen.version) =>
        {
            let image = broker.metadata.image();
            let why = with_advice(&image, topic, why.into());
            // A file is given up if it has only records that consumers may no longer read. `files` is empty if the metadata is
            // unreadable.
            let is_given_up =
                !files.is_empty() && files.iter().all(|file| loss::is_given_up(&image, topic, file));
            // `confirm` is true only for a table that was not known to lack files, so the warning is not repeated.
            if lake.lost.confirm(topic, TableDamage { why: why.clone(), is_given_up }) {
                tracing::warn!("lake: table {} lacks files: {why}", seen.table);
            }
        }
        Some(_) => {}
    }
}

/// Sleeps for `pause`, or until a table that lacks files is repaired, which another broker may do.
async fn rest(broker: &Broker, lake: &Lake, pause: Duration) {
    // These tables are known to lack files. A repair shows as a change of `repair` in the table's Raft metadata.
    let harmed = lake.lost.topics();
    let repairs =
        || Vec::from_iter(harmed.iter().map(|topic| Some(active_table(broker, *topic)?.repair.clone())));
    let before = repairs();

    let mut left = pause;
    while !left.is_zero() && repairs() == before {
        tokio::time::sleep(left.min(PAUSE)).await;
        left = left.saturating_sub(PAUSE);
    }
}

/// Examines all suspects. In a folder, it first probes the tables after `last`, and returns where to go on next time.
async fn check_tables(broker: Arc<Broker>, lake: Arc<Lake>, last: Option<TopicId>) -> Option<TopicId> {
    let store = lake.store().ok()?;
    let last =
        if store.is_folder() { probe_metadata_files(&broker, &lake, &store, last).await } else { None };

    for topic in lake.lost.suspects() {
        examine(&broker, &lake, &store, topic).await;
    }
    last
}

/// Checks tables until the broker stops. `until_writer` waits while this broker may not write the lake, and is false
/// once the metadata service has stopped.
pub async fn run(broker: Arc<Broker>, lake: Arc<Lake>) {
    if !role::until_writer(&broker).await {
        return;
    }
    // A restore may have found these damaged, which the status must say even if no record or reader comes.
    for (topic, _) in broker.metadata.image().lake.iter().filter(|(_, table)| table.is_unverified) {
        lake.lost.suspect(*topic);
    }

    let mut last = None;
    let mut pause = PAUSE;
    while role::until_writer(&broker).await {
        rest(&broker, &lake, pause).await;

        let began_ms = broker.clock.mono_ms();
        // A broker without tables opens no store and starts no thread.
        if !broker.metadata.image().lake.is_empty() {
            let check = check_tables(broker.clone(), lake.clone(), last);
            last = lake.tasks.handle().spawn(LakeJob::Check.run(check)).await.unwrap_or_default();
        }

        let took_ms = u64::try_from(broker.clock.mono_ms() - began_ms).unwrap_or(0);
        pause = (SLOWNESS * Duration::from_millis(took_ms)).clamp(PAUSE, 150 * PAUSE);
    }
}
