//! Copies of table versions for readers without a catalog: `v<N>.metadata.json` and `version-hint.text`.
//!
//! In a *shared* lake, several brokers commit to a table. Old copies are removed only with *evidence* that the store has this
//! cluster's lake. A table's *dead letters* are a second table, with the rows of bad records.
//!
//! Invariants:
//! - The copies are best effort, and no commit depends on them. A job lets appends go on before it writes them, because Google
//!   takes only one write a second to a name.
//! - A table's hint never goes back while this broker runs, however the copies of two commits overlap.
//! - A hint that another broker's commit has overtaken is written again.
//!
//! Called after each commit, by the lake write task, maintenance and rebuilds.

use crate::table::commit::StoredSideVersion;
use crate::table::lake::Lake;
use crate::table::removal::evidence;
use crate::table::role;
use lipno_broker::broker::Broker;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::sync::Arc;
use tiering::store::Store;
use tiering::{layout, read};

/// The most attempts of `mend`. A table that gets a commit during each of them will get a new hint soon anyway.
const MENDS_MAX: usize = 3;

/// Copies a newly committed version, and that of the dead letters if the commit changed them. A failure is counted.
pub async fn publish(
    broker: &Broker,
    lake: &Lake,
    store: &Store,
    topic: TopicId,
    record: &LakeTable,
    bytes: bytes::Bytes,
    dead: Option<StoredSideVersion>,
) {
    // If the cluster saves its metadata in the lake, a version is copied only once it is saved, because a restore takes later
    // ones back.
    if broker.metadata.image().saves.is_on {
        return;
    }

    let dead = dead.map(|version| (version.record.location, version.metadata));
    for (location, bytes) in dead.into_iter().chain([(record.location.clone(), bytes)]) {
        let evidence = evidence::recent(broker, lake);
        if let Err(e) = lake.copies.copy(store, &location, record.version, bytes, evidence).await {
            let table = &record.table;
            let why = format!("table {table}: copying its metadata for readers without a catalog: {e}");
            broker.metrics.lake.failed(&why);
        }
    }

    // This hint may have replaced that of another broker's later commit.
    let image = broker.metadata.image();
    if image.shared_lake.is_some()
        && image.lake.get(&topic).is_some_and(|table| table.version > record.version)
    {
        mend(broker, lake, store, topic).await;
    }
}

/// Copies the version that a save has just made fit for outside readers. It reads nothing if this broker has stored that
/// version and copied an earlier one.
pub async fn publish_saved(broker: &Broker, lake: &Lake, store: &Store, topic: TopicId) {
    let table = broker.metadata.image().published_table(topic);
    let is_alone = |table: &Arc<LakeTable>| !table.dropped && table.beside().next().is_none();

    if let Some(table) = table.filter(is_alone)
        && lake.copies.is_known_behind(&table.location, table.version).await
        && let Some(json) = lake.versions.get(topic, &table.metadata).and_then(|known| known.json())
        && lake.copies.copy(store, &table.location, table.version, json, evidence::recent(broker, lake)).await.is_ok()
        // The next owner may have copied a later version meanwhile.
        && role::owns(broker, topic)
    {
        return;
    }
    mend(broker, lake, store, topic).await;
}

/// Repairs copies that failed, were interrupted by a kill, or whose hint a slower broker has replaced, because readers without a
/// catalog would otherwise lag until the next commit. Returns false on a failure, which is counted.
/// Also returns false if a new commit overtakes each attempt.
pub async fn mend(broker: &Broker, lake: &Lake, store: &Store, topic: TopicId) -> bool {
    // The version that outside readers may get: the last saved one if there are saves, else the current one.
    let record = || {
        broker
            .metadata
            .image()
            .published_table(topic)
            .filter(|table| !table.metadata.is_empty() && !table.dropped)
    };
    let catch_up = async |location: &str, metadata: &str, version: u64| {
        let uri = store.uri(metadata);
        let bytes = async || read::fetch(store, &uri).await;
        // Reads the stored hint, and writes the copy and the hint only if they are not current.
        let copied =
            lake.copies.catch_up(store, location, version, bytes, evidence::recent(broker, lake)).await;
        if let Err(why) = &copied {
            broker.metrics.lake.failed(&format!("copying the metadata of the table at {location}: {why}"));
        }
        copied.is_ok()
    };

    for _ in 0..MENDS_MAX {
        let Some(table) = record() else { return true };
        let mut is_copied = catch_up(&table.location, &table.metadata, table.version).await;
        // The topic's other tables: `<table>_dlq`, `<table>_log` and `<table>_latest`.
        for (_, location, metadata) in table.beside() {
            // Use its own version: most commits leave it unchanged, so with the table's each pass would copy it.
            let version = layout::parse_metadata_file(metadata).unwrap_or(table.version);
            is_copied &= catch_up(location, metadata, version).await;
        }

        let is_overtaken = record().is_some_and(|now| now.version != table.version);
        if !is_copied || !is_overtaken || broker.metadata.image().shared_lake.is_none() {
            return is_copied;
        }
    }
    false
}
