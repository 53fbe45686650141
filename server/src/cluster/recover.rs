//! `lipno cluster recover`: makes a stopped broker a cluster of its own, when a majority of the voters is lost for good.
//!
//! Invariants:
//! - Nothing changes without `--yes`, or while a broker holds the folder.
//! - Where there are saves, the tables go on from the newest one, and a takeover fences the old cluster off.
//! - The secret changes before the metadata does, so that no broker of the old cluster can talk to the new one.
//!
//! Called by `cli::cluster`.

use super::entry::configured_secret;
use super::notes;
use crate::identity;
use crate::restore::{move_beyond, until_won};
use lake::jobs::saves::newest::SaveReader;
use lipno_broker::clock::Clock;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::topics::is_internal;
use metadata::Image;
use metadata::lake::restore;
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use raft::Survivor;
use serde::Serialize;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::dir::Meta;
use storage::set_aside::{self, KeptOffsets};
use storage::{LogError, RealDisk};
use tiering::LakeError;
use tiering::store::Store;

/// How long the saves may take to read, and how long a lake is asked for some that this broker has not heard of.
const READ_WAIT: Duration = Duration::from_secs(120);
const LOOK_WAIT: Duration = Duration::from_secs(10);

/// What a recovery did. Partitions are named `topic-number`.
#[derive(Debug, Serialize)]
pub struct Report {
    pub node_id: i32,
    /// Brokers whose disks are no members any more.
    pub removed: Vec<i32>,
    /// In sync here as far as this broker knew.
    pub in_sync: Vec<String>,
    /// Here, but known to be behind.
    pub behind: Vec<String>,
    /// Without a replica here.
    pub lost: Vec<String>,
    /// The file with the new secret; `None` if the configs have the secret.
    pub secret_file: Option<String>,
    /// The number of the save that the tables go on from; `None` without saves.
    pub save: Option<u64>,
    pub warnings: Vec<String>,
}

/// Recovers the folder of these configs. The error says why nothing, or not all, was done; it can be run again then.
pub async fn run(config: &BrokerConfig, is_confirmed: bool, is_lake_lost: bool) -> Result<Report, String> {
    let dir = &config.metadata_log_dir;
    let meta = Meta::read(&RealDisk, dir).map_err(|e| e.to_string())?;
    let meta = meta.ok_or_else(|| {
        format!("{} has no metadata: name the broker's folder with --data-dir", dir.display())
    })?;
    let _locks = identity::hold(config).map_err(|e| e.to_string())?;
    if !is_confirmed {
        return Err(format!(
            "this would make node {} the only broker of cluster {}. Records and topics that only the others had would be \
             lost, and the others could come back only with empty folders. If they are gone for good, copy {} and the lake, and \
             repeat with --yes",
            meta.node_id,
            meta.cluster_id,
            config.data_dir.display()
        ));
    }
    let (me, configured) = (BrokerId(meta.node_id), configured_secret(config)?);
    let survivor = Survivor::open(Arc::new(RealDisk), dir, raft::raft_node(meta.directory_id))
        .await
        .map_err(|e| e.to_string())?;
    let (before, fresh) = (survivor.image().clone(), Secret::random());
    if before.is_drill() {
        return Err("this folder is a drill, which never writes the lake. To replace the live cluster, use `lipno restore --yes`".into());
    }
    let mut after = before.clone();
    metadata::machine::recover(&mut after, me);
    let mut reader = if is_lake_lost { None } else { saves(config, &before).await? };
    let old = configured.clone().or(notes::read_secret(&dir.join(notes::SECRET)).unwrap_or_default());
    notes::write_secret(dir, &fresh)?;
    let (mut save, mut warnings) = (None, Vec::new());
    match &mut reader {
        Some(reader) => {
            let secrets = (old.as_ref(), configured.as_ref().unwrap_or(&fresh));
            let take = async || join(reader, (&before, &after), me, secrets, &mut warnings).await;
            (after, save) = until_won(take).await.map(|(image, number)| (image, Some(number)))?;
        }
        None => {
            let saves = Arc::make_mut(&mut after.saves);
            (saves.replaced_by, saves.pending) = (None, None);
        }
    }
    warnings.extend(set_deleted_aside(config, &before, &after).map_err(|e| e.to_string())?);
    warnings.extend(rows_beyond_logs(config, &after));
    let removed = survivor.go_on_alone(me, after).await.map_err(|e| e.to_string())?;
    Ok(Report {
        node_id: me.0,
        removed: removed.iter().map(|id| id.0).collect(),
        in_sync: names(&before, |p| p.isr.contains(&me)),
        behind: names(&before, |p| p.replicas.contains(&me) && !p.isr.contains(&me)),
        lost: names(&before, |p| !p.replicas.contains(&me)),
        secret_file: configured.is_none().then(|| dir.join(notes::SECRET).display().to_string()),
        save,
        warnings,
    })
}

/// Sets the logs of topics aside that were deleted in the lake's history, because this broker may have taken records since.
/// Returns a warning for each.
fn set_deleted_aside(config: &BrokerConfig, before: &Image, after: &Image) -> Result<Vec<String>, LogError> {
    let mut warnings = Vec::new();
    for topic in before.topics.values().filter(|topic| !after.topics.contains_key(&topic.id)) {
        for index in (0..).take(topic.partitions.len()) {
            let id = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
            let Some(dir) = config.log_dirs.iter().find(|dir| dir.join(id.to_string()).exists()) else {
                continue;
            };
            let Some(Range { start, end }) = set_aside::read::offsets_in(&dir.join(id.to_string()))? else {
                continue;
            };

            set_aside::keep(&RealDisk, dir, id, KeptOffsets { start, cut_from: start, end })?;
            warnings.push(format!(
                "The newest save has deleted topic {} ({}). The log of its partition {index} is set aside: see `lipno cluster set-aside`.",
                topic.name, topic.id
            ));
        }
    }
    Ok(warnings)
}

/// A warning for each topic that is not cold and whose table reaches further than this broker's logs.
fn rows_beyond_logs(config: &BrokerConfig, image: &Image) -> Vec<String> {
    let mut warnings = Vec::new();
    for topic in image.topics.values().filter(|topic| !topic.is_closed()) {
        let Some(table) = image.lake.get(&topic.id) else { continue };

        let mut skipped = 0;
        for (&index, committed) in &table.offsets {
            let id = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
            if image.open_cold(id).is_none() {
                // A log that is missing or unreadable has nothing for consumers.
                let ends = config
                    .log_dirs
                    .iter()
                    .filter_map(|dir| set_aside::read::end_of(&dir.join(id.to_string())).ok());
                skipped += (committed - ends.max().unwrap_or(0)).max(0);
            }
        }

        if skipped > 0 {
            warnings.push(format!(
                "Consumers of {0} skip up to {skipped} offsets that only its table has. `lipno lake repair {0} --live --as NEW` makes a \
                 topic that has them.",
                topic.name
            ));
        }
    }
    warnings
}

/// The saves of the lake in the configs; `None` if it has none. That is an error if the broker knows of some.
async fn saves(config: &BrokerConfig, image: &Image) -> Result<Option<SaveReader>, String> {
    let namespace = image.shared_lake.as_ref().map_or(&config.lake.namespace, |shared| &shared.namespace);
    let look = async {
        let Some(store) = lake::table::lake::open_store(config)? else { return Ok(None) };
        let line = lake::table::removal::look::find_line(&store, image, namespace).await?;
        let mut reader = SaveReader::new(Arc::new(store), &line.namespace);
        let newest = reader.newest().await?;
        // The saves of another cluster are none of this one's business, unless that was restored from this one.
        let is_ours = |i: &Image| {
            i.cluster_id == image.cluster_id
                || i.saves.former_clusters.contains(&image.cluster_id)
                || image.saves.former_clusters.contains(&i.cluster_id)
        };
        Ok::<_, LakeError>(newest.filter(|newest| is_ours(&newest.image)).map(|_| reader))
    };
    let wait = if image.saves.is_on { READ_WAIT } else { LOOK_WAIT };
    let why = match tokio::time::timeout(wait, look).await {
        Ok(Ok(Some(reader))) => return Ok(Some(reader)),
        Ok(Ok(None)) if image.saves.number == 0 => return Ok(None),
        _ if !image.saves.is_on => return Ok(None),
        Ok(Ok(None)) => "the lake of these configs has none".into(),
        Ok(Err(why)) => why.to_string(),
        Err(_) => "the lake's store does not answer".into(),
    };
    Err(format!(
        "the cluster's tables must go on from its newest save, but {why}. Give this command the broker's lake.url and keys. Only if \
         the lake is lost for good, add --lake-is-lost"
    ))
}

/// Joins the recovered image with the newest save, and stores the takeover. Returns the image and that save's number.
async fn join(
    reader: &mut SaveReader,
    (before, recovered): (&Image, &Image),
    me: BrokerId,
    (old, new): (Option<&Secret>, &Secret),
    warnings: &mut Vec<String>,
) -> Result<(Image, u64), LakeError> {
    let mut newest = reader.newest().await?.ok_or_else(|| LakeError::Damaged("the saves are gone".into()))?;
    let (is_open, mut image) = (old.is_some_and(|secret| newest.unlock(secret)), recovered.clone());
    let is_newer = restore::is_newer(&newest.image, &newest.head, before);
    // Replicas have released records by a later save, which only this folder remembers.
    let knows_more = newest.image.cluster_id == before.cluster_id && before.saves.number > newest.head.number;
    let (is_newer, damage) = (is_newer && !knows_more, newest.damage());
    *warnings = Vec::from_iter(damage.clone().filter(|_| !knows_more));
    if is_newer && is_open {
        image.security = newest.image.security.clone();
        restore::keep_wish(&mut image, me);
    } else if is_newer && newest.notes.is_secured {
        warnings.push("The newest save was made with another secret, so users and ACLs are those that this broker knew.".into());
    }
    if !knows_more {
        restore::join(&mut image, &newest.image, me, is_newer);
    }
    if damage.is_some() {
        restore::doubt_tables(&mut image);
    }
    if newest.image.cluster_id != before.cluster_id {
        warnings.extend(keep_other_rows(&reader.store, before, &image).await?);
    }
    let save_id = identity::random_uuid();
    let now_ms = Clock::new().now().wall_ms;
    newest.notes.is_stopped = false;
    reader.take_over(newest.top, &mut image, &newest.notes, new, save_id, now_ms).await?;
    if newest.image.cluster_id != before.cluster_id {
        warnings.push(format!(
            "Cluster {} had taken the lake over, and its records stay. Where this broker has others at the same offsets of a cold \
             topic, its start sets them aside: see `lipno cluster set-aside`.",
            newest.image.cluster_id
        ));
    }
    // They may have records that only the lost brokers had.
    move_beyond(reader, &image, newest.top + 1, newest.head.at_ms, &[]).await?;
    Ok((image, newest.head.number))
}

/// Marks the tables to which another cluster has added rows, and returns a warning for each. The log of a topic that is not cold
/// stays as it is, so a rebuild would replace those rows with this broker's records.
async fn keep_other_rows(store: &Store, before: &Image, after: &Image) -> Result<Vec<String>, LakeError> {
    let mut warnings = Vec::new();
    for (topic, table) in &after.lake {
        let has_grown =
            table.offsets != before.lake.get(topic).map(|old| old.offsets.clone()).unwrap_or_default();
        if !has_grown || table.dropped || after.cold.contains_key(topic) || !before.topics.contains_key(topic)
        {
            continue;
        }

        let marker = lake::table::removal::fork::mark_fork(store, &table.location).await?;
        warnings.push(format!(
            "Table {0} has rows of another cluster, which consumers do not get, and `lipno lake rebuild` may replace. Their files stay \
             until you delete {1}. Before a rebuild, `lipno lake repair {2} --live --as NEW` makes a topic that has them.",
            table.table,
            store.uri(&marker),
            after.topics.get(topic).map_or(&table.table, |topic| &topic.name)
        ));
    }
    Ok(warnings)
}

fn names(image: &Image, is_meant: impl Fn(&metadata::Partition) -> bool) -> Vec<String> {
    let mut topics = Vec::from_iter(image.names.values().filter_map(|id| image.topics.get(id)));
    topics.sort_by_key(|topic| is_internal(&topic.name));

    let mut out = Vec::new();
    for topic in topics {
        let meant = topic.partitions.iter().enumerate().filter(|(_, p)| is_meant(p));
        out.extend(meant.map(|(index, _)| format!("{}-{index}", topic.name)));
    }
    out
}
