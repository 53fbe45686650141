//! Carries out a table's commits: reads its state, stores manifests, manifest list and metadata, and proposes the new version.
//!
//! Invariants:
//! - An object is stored after those that it refers to, and the proposal comes last.
//! - An object of one attempt is never used by another attempt and, once it was proposed, never removed here.
//! - A cached table state is used only while the Raft record names it.
//!
//! Called by the lake write task, whose commit machines decide, and by maintenance and rebuilds.

pub(crate) mod answer;
pub(crate) mod objects;
mod others;
pub(crate) mod propose;

use crate::table::lake::Lake;
use crate::table::names::{snapshot_id, uuid_text};
use crate::table::pauses::Pause;
use crate::table::removal::{door, evidence};
use crate::table::{checks, columns, configs, fill};
use lipno_broker::broker::Broker;
use metadata::{Checked, DeadLetters, LakeArranged};
use objects::{find_removed, load, store_all};
use others::Others;
use propose::Beside;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Refused};
use tiering::columns::Columns;
use tiering::iceberg::commit::{Addition, Base, to_merge};
use tiering::iceberg::manifest::{DataFile, Status};
use tiering::iceberg::metadata::TableMetadata;
use tiering::iceberg::schema::ids_in;
use tiering::import::committed_files;
use tiering::read;
use tiering::store::Store;
use tiering::write::convert::Attempts;

/// Why a version is not stored whose data files went into a place that was not the lake. Its rows are converted again.
pub(crate) const FILES_GONE: &str = "its new data files are not in the lake";

/// A table's state as of a version.
#[derive(Clone)]
pub struct Known {
    pub metadata: String,
    pub base: Arc<Base>,
}

/// The input for storing a new version of a table.
pub struct Write {
    pub broker: Arc<Broker>,
    pub store: Arc<Store>,
    /// Receives each object's name before the object is stored.
    pub attempts: Attempts,
    pub topic: TopicId,
    pub name: Arc<str>,
    /// The state after the last commit, if it is cached.
    pub known: Option<Known>,
    /// The next offset of each partition that gets new rows.
    pub ends: BTreeMap<i32, i64>,
    /// Those in the folder of `<table>_log` go into that table. The same holds for `removed`.
    pub files: Vec<DataFile>,
    /// Files for the table of dead letters.
    pub dead: Vec<DataFile>,
    /// URIs of data files to remove, all of which must still be in the table. `starts` has the partitions' first offsets then.
    pub removed: BTreeSet<String>,
    /// Like `removed`, for the table of dead letters.
    pub dead_removed: BTreeSet<String>,
    pub starts: BTreeMap<i32, i64>,
    /// Show columns even if some files still lack them.
    pub shows_open: bool,
    /// The new files differ in content from those that they replace: a rebuild, not a merge.
    pub is_overwrite: bool,
    /// Set if the caller has read the new files back, as a cold table needs it.
    pub checked: Option<Checked>,
}

/// A version that is stored and can be proposed.
pub struct Stored {
    pub base: u64,
    pub metadata: String,
    pub next: Base,
    /// The metadata file's bytes, for its copy.
    pub bytes: bytes::Bytes,
    /// The new state of the dead letters, and the bytes of its metadata file.
    pub dead_letters: Option<(DeadLetters, bytes::Bytes)>,
    /// Columns that no file lacks any more.
    pub settled: Vec<i32>,
    /// Other brokers wait for this version.
    pub pause: Option<Pause>,
    pub checked: Option<Checked>,
    pub arranged: Option<LakeArranged>,
}

impl Stored {
    pub fn beside(&self) -> Beside {
        let dead_letters = self.dead_letters.as_ref().map(|(d, _)| d.clone());
        Beside {
            dead_letters,
            settled: self.settled.clone(),
            checked: self.checked.clone(),
            arranged: self.arranged.clone(),
        }
    }
}

/// Builds and stores a version on top of the record as it is now.
pub async fn write(lake: &Arc<Lake>, w: Write) -> Result<Stored, LakeError> {
    let broker = w.broker.clone();
    // A rebuild may be what ends a doubt.
    let is_guarded = !w.is_overwrite;
    if is_guarded {
        evidence::check_before_write(&broker, lake).await?;
    }
    door::note_fork_once(&broker, lake, w.topic).await?;

    if !lake.is_in_s3() || lake.findings.has_doubted() {
        for path in
            Vec::from_iter(w.files.iter().chain(&w.dead).filter_map(|file| w.store.path_of(&file.path)))
        {
            w.store.size_of(&path).await?.ok_or_else(|| Conflict(FILES_GONE.into()))?;
        }
    }

    let stored = store_version(lake, w).await?;
    // A folder that was unmounted meanwhile takes the objects all the same.
    if is_guarded && !lake.is_in_s3() {
        evidence::check_before_write(&broker, lake).await?;
    }
    Ok(stored)
}

async fn store_version(lake: &Arc<Lake>, w: Write) -> Result<Stored, LakeError> {
    let image = w.broker.metadata.image();
    let table = image.lake.get(&w.topic).ok_or_else(|| Refused("the table was deleted".into()))?;
    let base = match w.known {
        // Check that the metadata file still exists, or retention would delete records whose rows are in an unreadable table.
        Some(k) if k.metadata == table.metadata && !w.store.is_gone(&k.metadata).await.unwrap_or(true) => {
            k.base
        }
        _ => Arc::new(load(&w.store, &w.broker, w.topic, &w.name, table).await?),
    };
    let tables = Others { broker: &w.broker, store: &w.store, attempts: &w.attempts, topic: w.topic, table };
    let (mut files, mut removed) = (w.files, w.removed);
    let copies = tables.take_copies(&mut files, &mut removed);
    if table.metadata.is_empty() && !table.offsets.is_empty() {
        let before = committed_files(&w.store, &table.location, &table.offsets).await;
        files.extend(before.map_err(|e| LakeError::at("reading the table's older files", e))?);
    }
    let checked = w.checked.filter(|_| image.cold.contains_key(&w.topic));
    let unfilled = checked.as_ref().map(|_| files.clone()).unwrap_or_default();
    let files = fill::complete((&w.broker, lake), &w.store, w.topic, table, files, &w.attempts).await?;
    checks::successors(&w.store, &unfilled, &files).await?;
    let mut merged = read::entries(&w.store, to_merge(&base.manifests)).await?;
    find_removed(&w.store, &base, &removed, &mut merged).await?;
    let all = columns::of_table(table);
    let mut full = settled(&w.store, &base, &all, &removed, &files).await?;
    // These columns stay open, because future rows will lack them.
    let left_out = columns::format_of(&w.broker, w.topic).leaves_out(&all);
    full.retain(|id| !left_out.contains(id));
    let settled = all.in_turn(&full);
    let mut offsets = table.offsets.clone();
    offsets.extend(w.ends);
    let keep = w.broker.topics.by_id(w.topic).map(|t| t.config.load().lake_snapshots);
    let addition = Addition {
        location: table.location.clone(),
        location_uri: w.store.uri(&table.location),
        version: table.version + 1,
        uuid: uuid_text(&w.broker),
        snapshot_id: snapshot_id(&w.broker),
        now_ms: w.broker.clock.now().wall_ms,
        files,
        removed,
        starts: w.starts,
        offsets,
        columns: shown(&all.settled(&settled), &base.table, w.shows_open),
        keep: keep.unwrap_or_default().of_one(image.lake.len()),
        merged,
        is_overwrite: w.is_overwrite,
        completes: !base.manifests.is_empty() && (w.is_overwrite || !settled.is_empty()),
        layout: configs::layout_to_commit(&w.broker, w.topic, &all.settled(&settled)),
        root: None,
    };
    let dead_letters = tables.dead_letters((w.dead, w.dead_removed), &addition).await?;
    let log = tables.log(copies, &addition).await?;
    let (metadata, next) = store_all(&w.store, &w.attempts, base, addition).await?;
    let arranged = tables.arranged(&next.table, log).await?;
    let (base, bytes) = (table.version, metadata.bytes);
    Ok(Stored {
        base,
        metadata: metadata.path,
        next,
        bytes,
        dead_letters,
        settled,
        pause: None,
        checked,
        arranged,
    })
}

/// The columns in the table's schema. A column that some files lack is included only if it was before, or with `shows_open`.
pub(crate) fn shown(all: &Columns, before: &TableMetadata, shows_open: bool) -> Columns {
    let had: BTreeSet<i64> = before.current_schema().map(ids_in).into_iter().flatten().collect();
    all.only(|c| !c.is_retired && (!c.is_open || shows_open || had.contains(&c.id.into())))
}

/// The columns that no file lacks once `removed` are gone and `added` are there.
async fn settled(
    store: &Store,
    base: &Base,
    all: &Columns,
    removed: &BTreeSet<String>,
    added: &[DataFile],
) -> Result<Vec<i32>, LakeError> {
    let mut open: Vec<i32> = all.living().filter(|c| c.is_open).map(|c| c.id).collect();
    let mut keep = |f: &DataFile| {
        let lacks = fill::lacking(all, f);
        open.retain(|id| lacks.iter().all(|c| c.id != *id));
        !open.is_empty()
    };
    if !added.iter().all(&mut keep) || base.manifests.is_empty() {
        return Ok(open);
    }
    for m in &base.manifests {
        let entries = read::entries(store, vec![m.path.clone()]).await?;
        let live = entries.values().flatten().filter(|e| e.status != Status::Deleted);
        if !live.filter(|e| !removed.contains(&e.file.path)).all(|e| keep(&e.file)) {
            break;
        }
    }
    Ok(open)
}
