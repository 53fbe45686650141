//! Carries out a table's commits: reads its state, stores manifests, manifest list and metadata, and proposes the new version.
//!
//! Invariants:
//! - An object is stored after those that it refers to, and the proposal comes last.
//! - An object of one attempt is never used by another attempt and, once it was proposed, never removed here.
//! - A cached table state is used only while the Raft record names it.
//!
//! Called by the lake write task, whose commit machines decide, and by maintenance and rebuilds.

pub use super::propose::{Ended, propose};

use super::others::Others;
use crate::cluster::pauses::{self, Pause};
use crate::cluster::role;
use crate::cold::checks;
use crate::evidence;
use crate::maintain::{begin_again, widen};
use crate::{Lake, columns, record};
use lipno_broker::broker::Broker;
use metadata::{Checked, DeadLetters, Image, LakeArranged, LakeMove, LakeRows, LakeTable};
use protocol::ids::{LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::columns::Columns;
use tiering::iceberg::commit::{Addition, Base, Object, Prepared, append, to_merge};
use tiering::iceberg::manifest::{self, DataFile, Entry, Status};
use tiering::iceberg::metadata::TableMetadata;
use tiering::iceberg::schema::ids_in;
use tiering::import::committed_files;
use tiering::machine::commit::{Answer, CommitMachine, Piece, Record};
use tiering::store::Store;
use tiering::write::convert::Attempts;
use tiering::{crash_points, read};
use tokio::sync::{RwLock, Semaphore};

/// Commits that a broker loses in a row before it asks the others to wait.
const LOST_MAX: u32 = 3;
/// Why a version is not stored whose data files went into a place that was not the lake. Its rows are converted again.
pub(super) const FILES_GONE: &str = "its new data files are not in the lake";

/// What a commit carries for a range besides its offsets.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The leader epoch and the writer term in which the range was cut.
    pub epoch: Option<LeaderEpoch>,
    pub term: u64,
    /// The table's generation at that time.
    pub generation: u32,
    /// Append time of the range's last row, if the lake is shared.
    pub append_ms: Option<i64>,
    pub rows: Option<LakeRows>,
}

/// What is proposed with a version besides its rows.
#[derive(Default)]
pub struct Beside {
    pub dead_letters: Option<DeadLetters>,
    /// Columns that no file lacks any more.
    pub settled: Vec<i32>,
    pub checked: Option<Checked>,
    pub arranged: Option<LakeArranged>,
}

/// What the Raft record says of a table, for its machine.
pub fn record(image: &Image, topic: TopicId) -> Option<Record> {
    let t = image.lake.get(&topic)?;
    Some(Record { version: t.version, metadata: t.metadata.clone(), offsets: t.offsets.clone() })
}

/// A table's state as of a version.
#[derive(Clone)]
pub struct Known {
    metadata: String,
    base: Arc<Base>,
}

/// One table's commit machine, with the files and metadata behind the machine's ranges and versions.
pub struct TableCommits {
    pub machine: CommitMachine,
    /// The topic's name.
    pub name: Arc<str>,
    /// When the table last had work, on the monotonic clock.
    pub busy_ms: i64,
    /// At least one range was added.
    pub had_rows: bool,
    known: Option<Known>,
    stored: Option<Stored>,
    /// Data files of each partition's range, and of its dead letters.
    files: BTreeMap<i32, (Vec<DataFile>, Vec<DataFile>)>,
    origins: BTreeMap<i32, Origin>,
    /// The writer term in which the oldest file of the pending version was stored.
    pub term: u64,
    /// Consecutive commits that ended in a conflict.
    lost: u32,
}

impl TableCommits {
    pub fn new(name: Arc<str>) -> TableCommits {
        TableCommits {
            machine: CommitMachine::default(),
            name,
            busy_ms: 0,
            had_rows: false,
            known: None,
            stored: None,
            files: BTreeMap::new(),
            origins: BTreeMap::new(),
            term: 0,
            lost: 0,
        }
    }

    /// Takes the files of a range that is about to be added.
    pub fn hold(&mut self, partition: i32, origin: Origin, files: Vec<DataFile>, dead: Vec<DataFile>) {
        self.files.insert(partition, (files, dead));
        self.origins.insert(partition, origin);
        self.had_rows = true;
    }

    pub fn release(&mut self, partition: i32) {
        self.files.remove(&partition);
        self.origins.remove(&partition);
        self.let_others_go_on();
    }

    /// Ends the pause that the last version asked other brokers for.
    pub fn let_others_go_on(&mut self) {
        self.stored.iter_mut().for_each(|s| s.pause = None);
    }

    /// Notes the result of a proposal.
    pub fn answered(&mut self, answer: Answer) {
        self.lost = if answer == Answer::Conflict { self.lost.saturating_add(1) } else { 0 };
    }

    /// Whether other brokers have won so often that they must pause for this broker's next version.
    pub fn is_starved(&self) -> bool {
        self.lost >= LOST_MAX
    }

    /// The oldest generation of the table that a held range was converted for.
    pub fn generation(&self) -> Option<u32> {
        self.origins.values().map(|o| o.generation).min()
    }

    /// Ranges that are held, as a commit names them.
    pub fn moves(&self, pieces: &[Piece]) -> Vec<LakeMove> {
        let one = |&Piece { partition, from, start, to, .. }: &Piece| {
            let Origin { epoch, append_ms, rows, .. } =
                self.origins.get(&partition).cloned().unwrap_or_default();
            LakeMove { partition, from, start, to, leader_epoch: epoch, append_ms, rows }
        };
        pieces.iter().map(one).collect()
    }

    pub fn write(
        &mut self,
        broker: &Arc<Broker>,
        store: Arc<Store>,
        attempts: Attempts,
        topic: TopicId,
        pieces: Vec<Piece>,
    ) -> Write {
        let terms = pieces.iter().filter_map(|p| self.origins.get(&p.partition)).map(|o| o.term);
        self.term = terms.min().unwrap_or_else(|| role::term(broker));
        let held = || pieces.iter().filter_map(|p| self.files.get(&p.partition));
        let files = held().flat_map(|(files, _)| files).cloned().collect();
        let dead = held().flat_map(|(_, dead)| dead).cloned().collect();
        let (name, known) = (self.name.clone(), self.known.clone());
        Write {
            broker: broker.clone(),
            store,
            attempts,
            topic,
            name,
            known,
            pieces,
            files,
            dead,
            removed: BTreeSet::new(),
            dead_removed: BTreeSet::new(),
            starts: BTreeMap::new(),
            shows_open: false,
            is_overwrite: false,
            checked: Some(Checked::default()),
        }
    }

    pub fn beside(&self, metadata: &str) -> Beside {
        self.stored.as_ref().filter(|s| s.metadata == metadata).map(Stored::beside).unwrap_or_default()
    }

    pub fn stored(&mut self, stored: Stored) {
        self.stored = Some(stored);
    }

    /// If the Raft record names the stored version, makes it the base of the next one. Returns its metadata bytes and those of
    /// the dead letters, for `version_hint`.
    pub fn committed(
        &mut self,
        metadata: &str,
    ) -> Option<(bytes::Bytes, Option<(DeadLetters, bytes::Bytes)>)> {
        let stored = self.stored.take_if(|s| s.metadata == metadata)?;
        self.known = Some(Known { metadata: stored.metadata, base: Arc::new(stored.next) });
        Some((stored.bytes, stored.dead_letters))
    }
}

/// Reads the state that the record names; a table without a commit begins empty.
pub(crate) async fn load(
    store: &Store,
    broker: &Broker,
    topic: TopicId,
    name: &str,
    t: &LakeTable,
) -> Result<Base, LakeError> {
    let location = store.uri(&t.location);
    if t.metadata.is_empty() {
        let uuid = uuid_text(broker);
        let now_ms = broker.clock.now().wall_ms;
        let table = TableMetadata::new(&uuid, &location, now_ms, name, &topic.to_string());
        return Ok(Base { table, at: None, manifests: Vec::new() });
    }
    let table = record::metadata(store, t).await?;
    let manifests = match table.current() {
        Some(s) => read::manifests(store, s).await?,
        None => Vec::new(),
    };
    Ok(Base { table, at: Some(store.uri(&t.metadata)), manifests })
}

pub(crate) fn uuid_text(broker: &Broker) -> String {
    uuid::Uuid::from_bytes(broker.fresh_uuid().0).to_string()
}

/// A random, positive snapshot id.
pub(crate) fn snapshot_id(broker: &Broker) -> i64 {
    (i64::from_be_bytes(*broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 8])) & i64::MAX).max(1)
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
    pub pieces: Vec<Piece>,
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
    checked: Option<Checked>,
    arranged: Option<LakeArranged>,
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

/// Stores a version with new rows, once the older files have the columns that these need. `generation` is the table's generation
/// that the rows were converted for.
pub async fn write_rows(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    turn: &RwLock<()>,
    writes: &Semaphore,
    (is_starved, generation): (bool, Option<u32>),
    mut w: Write,
) -> Result<Stored, LakeError> {
    let topic = w.topic;
    let check = || match begin_again::is_past(&broker.metadata.image(), topic, generation) {
        true => Err(Conflict(begin_again::BEGUN.into())),
        false => Ok(()),
    };
    check()?;
    w.shows_open = widen::before_rows(broker, lake, w.topic).await?;
    if !is_starved {
        lake.pauses.wait(broker, w.topic).await;
    }
    drop(turn.read().await);
    let pause = if is_starved { pauses::ask_for(broker, lake, w.topic).await } else { None };
    // The semaphore is never closed.
    let _one = writes.acquire().await;
    let attempts = w.attempts.clone();
    let stored = write(lake, w).await;
    if stored.is_err() {
        super::unproposed::remove(broker, lake, topic, attempts.lock().clone());
    }
    // Check again, because `write` read the record anew and the table may have begun again in between.
    check()?;
    Ok(Stored { pause, ..stored? })
}

/// Builds and stores a version on top of the record as it is now.
pub async fn write(lake: &Arc<Lake>, w: Write) -> Result<Stored, LakeError> {
    let broker = w.broker.clone();
    // A rebuild may be what ends a doubt.
    let is_guarded = !w.is_overwrite;
    if is_guarded {
        evidence::check_before_write(&broker, lake).await?;
    }
    evidence::tables::note_fork_once(&broker, lake, w.topic).await?;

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
    let files = widen::complete((&w.broker, lake), &w.store, w.topic, table, files, &w.attempts).await?;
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
    offsets.extend(w.pieces.iter().map(|p| (p.partition, p.to)));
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
        layout: crate::arrange::layout_to_commit(&w.broker, w.topic, &all.settled(&settled)),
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
        let lacks = widen::lacking(all, f);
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

/// Builds on a blocking thread, because a table with many snapshots takes milliseconds and clients should not wait for that.
async fn build(base: Arc<Base>, addition: Arc<Addition>) -> Result<Prepared, LakeError> {
    let built = tokio::task::spawn_blocking(move || append(&base, &addition)).await;
    built.map_err(|e| Retry(e.to_string()))?.map_err(|e| Damaged(e.to_string()))
}

/// Builds a version and stores its objects, each after those that it names.
pub(crate) async fn store_all(
    store: &Arc<Store>,
    attempts: &Attempts,
    base: Arc<Base>,
    addition: Addition,
) -> Result<(Object, Base), LakeError> {
    let addition = Arc::new(addition);
    let mut built = build(base.clone(), addition.clone()).await?;
    if let Some(cut) = built.cut {
        let root = Some(read::root(store, &base.table, cut).await);
        built = build(base, Arc::new(Addition { root, ..Arc::unwrap_or_clone(addition) })).await?;
    }
    let Prepared { objects, metadata, next, .. } = built;
    let mut paths = Vec::with_capacity(objects.len() + 1);
    for o in objects.into_iter().chain([metadata.clone()]) {
        attempts.lock().push(o.path.clone());
        let written = store.write(&o.path, vec![o.bytes]).await;
        written.map_err(|e| LakeError::at(format_args!("storing {}", o.path), e))?;
        crash_points::reached(step_of(&o.path));
        paths.push(o.path);
    }
    // In a folder the objects are synced together, before the version is proposed.
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    store.settle(&paths).await.map_err(|e| LakeError::at(format_args!("storing {}", metadata.path), e))?;
    Ok((metadata, next))
}

/// Adds to `merged` the manifests that name the files to remove. Fails if one of the files is no longer in the table.
pub(super) async fn find_removed(
    store: &Store,
    base: &Base,
    removed: &BTreeSet<String>,
    merged: &mut BTreeMap<String, Vec<Entry>>,
) -> Result<(), LakeError> {
    let is_removed = |e: &&Entry| e.status != Status::Deleted && removed.contains(&e.file.path);
    let mut left = removed.len();
    for m in base.manifests.iter().filter(|_| !removed.is_empty()) {
        let entries = match merged.get(&m.path) {
            Some(entries) => entries.clone(),
            None => {
                let bytes = read::fetch(store, &m.path).await?;
                manifest::read(&bytes).map_err(|e| Damaged(format!("{}: {e}", m.path)))?
            }
        };
        let found = entries.iter().filter(is_removed).count();
        left = left.saturating_sub(found);
        if found > 0 {
            merged.insert(m.path.clone(), entries);
        }
    }
    if left > 0 {
        Err(Conflict(format!("{left} of the files to replace are no longer in the table")))
    } else {
        Ok(())
    }
}

/// The crash point that follows storing this object of a commit.
fn step_of(path: &str) -> &'static str {
    match path.rsplit_once('/') {
        Some((_, name)) if name.ends_with(".json") => crash_points::METADATA,
        Some((_, name)) if name.starts_with("snap-") => crash_points::LIST,
        _ => crash_points::MANIFEST,
    }
}
