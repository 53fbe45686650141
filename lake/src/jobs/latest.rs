//! Keeps the state tables (`lake.latest`) of the tables that this broker owns, and proves them. `tiering::latest` has the rules.
//!
//! A *state table* has the newest row of each key. It is computed from the *ordered* files of the topic's table, which are sorted
//! by partition and offset; a *shared* one has rows of several partitions. It is *stale* after that table was rebuilt or
//! repaired. Debezium sends a changed key as two *halves*, a delete and a create, which are applied together. A *sweep* removes a
//! table's orphan files.
//!
//! A *run* applies new records and commits one version. Its `StateCheckpoint`, kept in a table property, has the files,
//! columns and whatever else the next run needs. `LakeTable` and `LakeLatest` are Raft's records of the two tables:
//! `offsets` are each partition's next offset, and `metadata` is a path, empty before the first commit.
//!
//! Invariants:
//! - A version's files are held from before they are stored until its commit is answered, so no sweep removes them.
//! - Offsets are committed with the version that has their changes, by a compare-and-set.

mod backlog;

pub use backlog::StateTableBacklogs;

use crate::table::commit::objects::{self, store_all};
use crate::table::configs::{LATEST_KEPT_MS, wants_latest};
use crate::table::lake::Lake;
use crate::table::names::{name_of, snapshot_id, uuid_text};
use crate::table::record::{self, latest_as_table};
use crate::table::removal::evidence;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{columns, files, role, schemas};
use lipno_broker::broker::Broker;
use lipno_broker::config::topic::{TopicConfig, effective};
use metadata::{Command, Image, LakeLatest, LakeTable, SCHEMAS_LEVEL};
use parking_lot::Mutex;
use protocol::ids::TopicId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Refused, Stopped};
use tiering::columns::{KeyFormat, ValueFormat};
use tiering::iceberg::commit::{CommitBase, CommitInput};
use tiering::iceberg::expire::SnapshotRetention;
use tiering::iceberg::manifest::DataFile;
use tiering::latest::check::{self, StateTableReport, StateTableVersion};
use tiering::latest::run::{self, StateAfterRun, StateBeforeRun};
use tiering::latest::{ChangeSource, PROPERTY, StateCheckpoint};
use tiering::layout::{self, OrderedFileName};
use tiering::pool::{JobPool, StopFlag};
use tiering::store::Store;
use tiering::{Reason, read};

/// The wait after a failure, or while half of a changed key waits for the other.
const AGAIN_MS: i64 = 2_000;
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What this broker has for keeping state tables.
pub struct LatestKeeper {
    lake: Arc<Lake>,
    /// Computes one state table at a time.
    pub(crate) pool: JobPool,
    pub(crate) behind: StateTableBacklogs,
}

impl LatestKeeper {
    pub(crate) fn new(lake: &Arc<Lake>) -> LatestKeeper {
        LatestKeeper {
            lake: lake.clone(),
            pool: lake.pool.side_pool(),
            behind: StateTableBacklogs::default(),
        }
    }
}

/// For how long a topic's state table has lacked a commit of its table. `None` unless this broker keeps one for it.
pub fn lag_ms(broker: &Broker, keeper: &LatestKeeper, topic: TopicId) -> Option<i64> {
    let since_ms = keeper.behind.since_ms(topic);
    if !wants_latest(broker, topic) || !role::owns(broker, topic) {
        return None;
    }
    Some(since_ms.map_or(0, |since_ms| broker.clock.mono_ms() - since_ms))
}

/// What `lipno lake status` shows of a state table.
#[derive(Clone, Debug, Default, Serialize)]
pub struct StateTableStatus {
    pub table: String,
    pub rows: i64,
    /// Offsets in the topic's table whose changes it lacks.
    pub lag_offsets: i64,
    /// It waits to be computed again, after a rebuild or because older records decode otherwise.
    pub is_outdated: bool,
    /// Records that had no key.
    pub keyless: u64,
    /// Some records were gone, or had no bytes, before it read them.
    pub has_gaps: bool,
}

pub(crate) async fn status(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    table: &LakeTable,
    latest: &LakeLatest,
) -> Result<StateTableStatus, LakeError> {
    let metadata = record::metadata(store, &latest_as_table(latest)).await?;
    let lag = |(partition, end): (&i32, &i64)| (end - latest.offsets.get(partition).unwrap_or(&0)).max(0);
    let rows = metadata
        .current_snapshot()
        .and_then(|snapshot| snapshot.summary.get("total-records")?.parse().ok())
        .unwrap_or(0);
    let lag_offsets = table.offsets.iter().map(lag).sum();
    let saved = StateCheckpoint::of(&metadata)?;

    Ok(StateTableStatus {
        table: latest.table.clone(),
        rows,
        lag_offsets,
        is_outdated: has_records(table)
            && config_of(broker, topic).is_some_and(|config| is_outdated(latest, &config, table)),
        keyless: saved.keyless(),
        has_gaps: saved.has_gaps(),
    })
}

/// The topic's config, if it asks for a state table.
fn config_of(broker: &Broker, topic: TopicId) -> Option<Arc<TopicConfig>> {
    broker
        .topics
        .by_id(topic)
        .map(|topic| topic.config.load_full())
        .filter(|config| config.lake_latest.is_some())
}

fn has_records(table: &LakeTable) -> bool {
    table.offsets.values().any(|end| *end > 0)
}

/// A fingerprint of how records are decoded. It changes when older records decode otherwise: by a config, or because
/// their rows were filled from a schema.
fn basis(config: &TopicConfig, table: &LakeTable) -> String {
    let format = &config.lake_format;
    let uses_registry = [format.value == ValueFormat::Registry, format.key == KeyFormat::Registry];
    let configured_schemas =
        [&format.value_schema, &format.key_schema].map(|plain| (!plain.schemas.is_empty(), &plain.message));
    // The newest column that was declared when the table had rows, and that no file lacks any more (it is not `open`).
    let last_filled = table.columns.iter().rfind(|column| column.details.had_rows && !column.open);
    serde_json::json!([uses_registry, configured_schemas, last_filled.map(|column| column.id)]).to_string()
}

fn is_outdated(latest: &LakeLatest, config: &TopicConfig, table: &LakeTable) -> bool {
    latest.is_stale || latest.basis != basis(config, table)
}

/// Whether the topic's table has records beyond these offsets. One that was lost and has begun again can also have fewer.
fn has_more(table: &LakeTable, offsets: &BTreeMap<i32, i64>) -> bool {
    table.offsets.iter().any(|(partition, end)| offsets.get(partition) < Some(end))
}

/// Whether this broker is to compute a new version of the topic's state table. None is computed while the cluster has
/// brokers too old for the metadata format `SCHEMAS_LEVEL`.
fn is_due(broker: &Broker, image: &Image, topic: TopicId, tracked: &TrackedTable, table: &LakeTable) -> bool {
    let is_behind = || {
        table.latest.as_ref().is_none_or(|latest| {
            has_more(table, &latest.offsets) || is_outdated(latest, &tracked.config, table)
        })
    };
    has_records(table)
        && !table.metadata.is_empty()
        && !table.dropped
        && is_behind()
        && image.supports(SCHEMAS_LEVEL)
        && role::owns(broker, topic)
}

/// What the task remembers of a table.
#[derive(Clone)]
struct TrackedTable {
    /// The topic's config, which stays when the topic is deleted, so that the last records are applied.
    config: Arc<TopicConfig>,
    /// No run begins before this time on the monotonic clock.
    rests_until_ms: i64,
    /// The shared files of the topic's table whose records are all applied.
    done: Arc<BTreeSet<String>>,
    /// Since when halves of changed keys have waited for their other halves.
    seen: Arc<Mutex<BTreeMap<i64, i64>>>,
}

impl TrackedTable {
    fn new(config: Arc<TopicConfig>) -> TrackedTable {
        TrackedTable { config, rests_until_ms: 0, done: Arc::default(), seen: Arc::default() }
    }
}

/// Notes which tables want a state table.
fn refresh_tracked(tables: &mut BTreeMap<TopicId, TrackedTable>, broker: &Broker, image: &Image) {
    tables.retain(|id, _| {
        image.lake.contains_key(id) && (wants_latest(broker, *id) || !image.topics.contains_key(id))
    });

    for topic in
        image.lake.keys().filter(|id| wants_latest(broker, **id)).filter_map(|id| broker.topics.by_id(*id))
    {
        let config = topic.config.load_full();
        tables.entry(topic.id).or_insert_with(|| TrackedTable::new(config.clone())).config = config.clone();
    }

    // This broker may have started since a topic was deleted. Its last records are then applied by the configs that the
    // state table's record has kept.
    for (id, table) in &image.lake {
        if let Some(latest) = &table.latest
            && !image.topics.contains_key(id)
            && !tables.contains_key(id)
            && has_more(table, &latest.offsets)
        {
            let config = effective(&broker.live.load().topic_defaults, Some(&latest.configs));
            if config.lake_latest.is_some() {
                tables.insert(*id, TrackedTable::new(Arc::new(config)));
            }
        }
    }
}

/// Updates the state tables that are due, one at a time, until the broker stops.
pub(crate) async fn keep(broker: Arc<Broker>, keeper: Arc<LatestKeeper>) -> Option<()> {
    let mut tables = BTreeMap::<TopicId, TrackedTable>::new();
    let mut images = broker.metadata.images();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let image = images.borrow_and_update().clone();
        refresh_tracked(&mut tables, &broker, &image);

        let mut due = Vec::new();
        for (topic, tracked) in &tables {
            if image.lake.get(topic).is_some_and(|table| is_due(&broker, &image, *topic, tracked, table)) {
                due.push(*topic);
            }
        }
        // Starts the clock of the lag for tables that have just become due, and forgets the others.
        keeper.behind.keep_only(&due, broker.clock.mono_ms());
        if due.is_empty() {
            images.changed().await.ok()?;
        }

        for topic in due {
            run_if_rested(&broker, &keeper, &image, topic, tables.get_mut(&topic)?).await?;
        }
    }
}

/// Updates one state table on the keeper's pool, and notes how that ended. `None` if the broker stops.
async fn run_if_rested(
    broker: &Arc<Broker>,
    keeper: &LatestKeeper,
    image: &Image,
    topic: TopicId,
    tracked: &mut TrackedTable,
) -> Option<()> {
    let began_ms = broker.clock.mono_ms();
    // `must_pause`: the disk of the lake's folder is nearly full.
    if began_ms < tracked.rests_until_ms || keeper.lake.must_pause() {
        return Some(());
    }

    let job = {
        let broker = broker.clone();
        let lake = keeper.lake.clone();
        let tracked = tracked.clone();
        let stop = keeper.pool.stop_flag();
        async move || advance(&broker, &lake, topic, &tracked, &stop).await
    };
    let slot = keeper.pool.maintenance_slot().await?;
    let outcome = keeper.pool.result_of(slot, job).await;

    let now_ms = broker.clock.mono_ms();
    tracked.rests_until_ms = now_ms + rest_ms(&outcome, now_ms - began_ms);

    match outcome {
        Ok(outcome) => {
            keeper.behind.change(topic, |backlog| backlog.error = None);
            if let RunOutcome::Done(Some(done)) = outcome {
                keeper.behind.change(topic, |backlog| backlog.since_ms = began_ms);
                tracked.done = Arc::new(done);
            }
        }
        Err(Stopped) => return None,
        Err(LakeError::Conflict(why)) => {
            tracing::info!("lake: a run of a state table is repeated, because {why}")
        }
        Err(why) => {
            let why = format!("the state table of {}: {why}", name_of(image, topic));
            keeper.lake.report(broker, topic, &why);
            keeper.behind.change(topic, |backlog| backlog.error = Some(why));
        }
    }
    Some(())
}

/// How long a state table waits for its next run, after one that took `run_ms`.
fn rest_ms(outcome: &Result<RunOutcome, LakeError>, run_ms: i64) -> i64 {
    match outcome {
        Ok(RunOutcome::Waits) | Err(_) => AGAIN_MS,
        Ok(RunOutcome::HasMore) => 0,
        // A large table may take a third of a core, so that it is not minutes behind.
        Ok(RunOutcome::Done(_)) => (9 * run_ms).min(8_000 + 2 * run_ms),
    }
}

fn is_stale(broker: &Broker, topic: TopicId) -> bool {
    broker
        .metadata
        .image()
        .lake
        .get(&topic)
        .and_then(|table| table.latest.as_ref())
        .is_some_and(|latest| latest.is_stale)
}

enum RunOutcome {
    /// Nothing could be applied yet.
    Waits,
    /// A version was committed, and the next run can follow at once.
    HasMore,
    /// Nothing is left to do now. It has the shared files of the topic's table, if all their records are applied.
    Done(Option<BTreeSet<String>>),
}

/// What a run builds on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartFrom {
    CurrentVersion,
    /// The current version is damaged, so nothing of it is read.
    Scratch,
}

/// The ordered files of a topic's table.
struct SourceFiles {
    files: Vec<DataFile>,
    /// The first offsets that the table still has, by partition.
    starts: BTreeMap<i32, i64>,
}

/// Lists the files that a state table is computed from. `None` while some rows are only in files that are sorted by the user's
/// columns; the job `arrange` is restoring their order then.
async fn source_files(store: &Store, table: &LakeTable) -> Result<Option<SourceFiles>, LakeError> {
    let metadata = record::metadata(store, table).await?;
    let files = files::by_kind(store, table).await?;
    if !files.unlogged_days().is_empty() {
        return Ok(None);
    }

    let mut starts = metadata.starts();
    // A table that was lost and has begun again (`generation`) lacks what the log had lost by then: its gap from offset 0.
    for (partition, applied) in
        table.latest.iter().filter(|_| table.generation > 0).flat_map(|latest| &latest.offsets)
    {
        let lost = table.gaps.get(partition).and_then(|gaps| gaps.first()).filter(|(from, _)| *from == 0);
        let start =
            if table.offsets.contains_key(partition) { lost.map_or(0, |(_, to)| *to) } else { *applied };
        if start > starts.get(partition).copied().unwrap_or(0) {
            starts.insert(*partition, start);
        }
    }
    // `log` are the files of `<table>_log`: ordered copies of the rows that are sorted by the user's columns.
    Ok(Some(SourceFiles { files: [files.ordered, files.log].concat(), starts }))
}

/// The topic's table from which a state table is computed.
struct SourceTable<'a> {
    topic: TopicId,
    table: &'a LakeTable,
    config: &'a TopicConfig,
    files: Vec<DataFile>,
}

/// Gathers what is needed to decode the table's records. Fails if the topic's configs exclude each other. `lake_latest`
/// holds the text that Debezium sends in place of an unavailable value.
fn source<'a>(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    store: &'a Arc<Store>,
    input: SourceTable<'_>,
    stop: &'a StopFlag,
) -> Result<ChangeSource<'a>, LakeError> {
    let SourceTable { topic, table, config, files } = input;
    if let Some(why) = lipno_broker::lake::conflict(config) {
        return Err(Refused(why.into()));
    }

    let columns = columns::of_table(table);
    Ok(ChangeSource {
        store,
        files,
        offsets: table.offsets.clone(),
        // A file with the column `value_rest` has not kept its records' values.
        rest_id: columns.rest().map(|column| column.id),
        format: config.lake_format.clone(),
        has_columns: columns.has_values(),
        registry: Some(schemas::of_topic(broker, lake, topic)),
        placeholder: config.lake_latest.clone().unwrap_or_default(),
        stop,
    })
}

/// Loads the version of the state table that the next one follows, or makes an empty table.
async fn load_base(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    latest: &LakeLatest,
    start: StartFrom,
) -> Result<CommitBase, LakeError> {
    let mut current = latest_as_table(latest);
    let name = name_of(&broker.metadata.image(), topic);
    if start == StartFrom::Scratch {
        current.metadata.clear();
    }

    let mut base = objects::load(store, broker, topic, &name, &current).await?;
    if current.metadata.is_empty() {
        // Gives the empty table a state table's schema, without partitions or a sort order.
        base.table.make_latest();
    }
    Ok(base)
}

fn shared_paths(files: &[DataFile]) -> BTreeSet<String> {
    let is_shared = |path: &&String| OrderedFileName::parse(path).is_some_and(|name| name.is_shared());
    files.iter().map(|file| &file.path).filter(is_shared).cloned().collect()
}

/// Commits the next version. A state table that is both stale and damaged is computed from scratch.
async fn advance(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    tracked: &TrackedTable,
    stop: &StopFlag,
) -> Result<RunOutcome, LakeError> {
    match commit_next(broker, lake, topic, tracked, StartFrom::CurrentVersion, stop).await {
        Err(LakeError::Damaged(_)) if is_stale(broker, topic) => {
            commit_next(broker, lake, topic, tracked, StartFrom::Scratch, stop).await
        }
        outcome => outcome,
    }
}

/// Applies the changes that the state table lacks, stores the new version, and commits it in Raft.
async fn commit_next(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    tracked: &TrackedTable,
    start: StartFrom,
    stop: &StopFlag,
) -> Result<RunOutcome, LakeError> {
    // Fails while it is in doubt whether the lake is this cluster's.
    evidence::check_before_write(broker, lake).await?;

    let store = lake.store()?;
    let held = JobFiles::new(broker, lake, topic);
    // Taken before any file is stored. Raft refuses the commit if this broker's term as a writer has ended since.
    let term = role::term(broker);
    let image = broker.metadata.image();
    let Some(table) = image.lake.get(&topic).filter(|table| is_due(broker, &image, topic, tracked, table))
    else {
        return Ok(RunOutcome::Done(None));
    };

    let location = layout::state_table(&table.location, &topic.to_string());
    let latest = table.latest.clone().unwrap_or(LakeLatest { location, ..LakeLatest::default() });
    let mut base = load_base(broker, &store, topic, &latest, start).await?;
    let Some(SourceFiles { files, starts }) = source_files(&store, table).await? else {
        return Ok(RunOutcome::Waits);
    };
    let shared_paths = shared_paths(&files);
    let previous = StateCheckpoint::of(&base.table)?;

    let is_outdated = is_outdated(&latest, &tracked.config, table);
    // Once old rows have gone, only the state table has their changes.
    let recomputes = start == StartFrom::Scratch || (is_outdated && starts.is_empty());
    // `emptied` keeps only the last column id, so that no id is used twice.
    let saved = if recomputes { previous.emptied() } else { previous.clone() };
    let offsets = if recomputes { BTreeMap::new() } else { latest.offsets.clone() };
    let done = if recomputes { &BTreeSet::new() } else { &*tracked.done };
    if latest.is_stale {
        // Fails with `Damaged` if a file is lost, which makes `advance` start from scratch.
        saved.open_all(&store, &latest.location).await?;
    }

    let input = SourceTable { topic, table, config: &tracked.config, files };
    let source = source(broker, lake, &store, input, stop)?;
    let now_ms = broker.clock.now().wall_ms;
    let before = StateBeforeRun {
        location: &latest.location,
        saved,
        offsets,
        done,
        starts: &starts,
        seen: &tracked.seen,
        uuid: uuid_text(broker),
        attempts: held.names(),
        now_ms,
    };
    let offsets_before = before.offsets.clone();
    let after = run::run(&source, before).await?;
    if after.offsets == offsets_before && !is_outdated {
        return Ok(RunOutcome::Waits);
    }

    let done = if has_more(table, &after.offsets) { None } else { Some(shared_paths) };
    let outcome = if after.has_more { RunOutcome::HasMore } else { RunOutcome::Done(done) };
    let next = LakeLatest {
        version: latest.version + 1,
        offsets: after.offsets.clone(),
        is_stale: false,
        basis: basis(&tracked.config, table),
        ..latest.clone()
    };
    let addition = next_snapshot(broker, &store, topic, &next, &mut base, &previous, after).await?;
    let (metadata, _) = store_all(&store, held.names(), Arc::new(base), addition).await?;

    let next = LakeLatest { metadata: metadata.path, ..next };
    let command = Command::CommitLakeLatest { topic, generation: table.generation, next };
    // From here on the table may name the new files, so dropping `held` must not delete them.
    lake.held.mark_proposed(held.names());
    let answer = role::propose(broker, lake, term, command).await.map(|answer| answer.outcome);
    // An earlier copy of the command may have been accepted. The next run sees that.
    record::accepted(answer).map_err(|why| LakeError::Conflict(Reason::of(why)))?;

    // Copy the version for readers without a catalog. If the cluster saves its metadata in the lake, that waits for the next
    // save, because a restore takes unsaved versions back.
    if !broker.metadata.image().saves.is_on {
        // The check that the lake is still this cluster's. `copy` awaits it only before it deletes old copies.
        let evidence = evidence::recent(broker, lake);
        lake.copies.copy(&store, &latest.location, latest.version + 1, metadata.bytes, evidence).await?;
    }
    Ok(outcome)
}

/// Describes the snapshot that has the result of a run, and writes the run's state into the properties of `base`.
async fn next_snapshot(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    next: &LakeLatest,
    base: &mut CommitBase,
    previous: &StateCheckpoint,
    after: StateAfterRun,
) -> Result<CommitInput, LakeError> {
    let live_paths = BTreeSet::from_iter(after.saved.paths(&next.location));
    base.table
        .properties
        .insert(PROPERTY.into(), serde_json::to_string(&after.saved).map_err(LakeError::damaged)?);

    let keep = broker.topics.by_id(topic).map(|topic| topic.config.load().lake_snapshots).unwrap_or_default();
    let removed: BTreeSet<_> = previous
        .paths(&next.location)
        .filter(|path| !live_paths.contains(path))
        .map(|path| store.uri(&path))
        .collect();

    Ok(CommitInput {
        location: next.location.clone(),
        location_uri: store.uri(&next.location),
        version: next.version,
        uuid: uuid_text(broker),
        snapshot_id: snapshot_id(broker),
        now_ms: broker.clock.now().wall_ms,
        files: after.added,
        is_overwrite: !removed.is_empty(),
        removed,
        offsets: after.offsets,
        // Few snapshots stay, because each may be a copy of the whole table.
        retention: SnapshotRetention {
            all_ms: keep.all_ms.min(LATEST_KEPT_MS),
            min_snapshots: keep.min_snapshots.min(2),
            hourly_ms: 0,
            ..keep
        },
        columns: after.columns,
        merged: read::entries(store, base.manifests.iter().map(|manifest| manifest.path.clone()).collect())
            .await?,
        ..CommitInput::default()
    })
}

/// Compares a topic's state table with its table. `None` if it keeps none, or is about to compute it again.
pub(crate) async fn prove(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    stop: &StopFlag,
) -> Result<Option<StateTableReport>, LakeError> {
    let image = broker.metadata.image();
    let store = lake.store()?;
    let Some(table) = image.lake.get(&topic) else { return Ok(None) };
    let Some(latest) = &table.latest else { return Ok(None) };
    let Some(config) = config_of(broker, topic) else { return Ok(None) };
    if latest.basis != basis(&config, table) {
        return Ok(None);
    }
    let Some(SourceFiles { files, starts }) = source_files(&store, table).await? else { return Ok(None) };

    let metadata = record::metadata(&store, &latest_as_table(latest)).await?;
    let listed = match metadata.current_snapshot() {
        Some(snapshot) => read::live_files(&store, snapshot).await?,
        None => Vec::new(),
    };
    let state = StateTableVersion {
        location: &latest.location,
        saved: StateCheckpoint::of(&metadata)?,
        listed,
        offsets: &latest.offsets,
        starts,
    };

    let input = SourceTable { topic, table, config: &config, files };
    let report = check::check(&source(broker, lake, &store, input, stop)?, &state).await?;
    Ok(Some(StateTableReport { table: latest.table.clone(), ..report }))
}
