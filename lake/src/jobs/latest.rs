//! Keeps the state tables (`lake.latest`) of the tables that this broker owns, and proves them. `tiering::latest` has the rules.
//!
//! Invariants:
//! - A version's files are held from before they are stored until its commit is answered, so no sweep removes them.
//! - Offsets are committed with the version that has their changes, by a compare-and-set.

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
use tiering::iceberg::commit::{Addition, Base};
use tiering::iceberg::expire::Retention;
use tiering::iceberg::manifest::DataFile;
use tiering::latest::check::{self, Report, State};
use tiering::latest::run::{self, After, Before};
use tiering::latest::{PROPERTY, Saved, Source};
use tiering::layout::{self, FileName};
use tiering::pool::{Pool, StopFlag};
use tiering::read;
use tiering::store::Store;
/// The wait after a failure, or while half of a changed key waits for the other.
const AGAIN_MS: i64 = 2_000;
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What this broker has for keeping state tables.
pub struct LatestKeeper {
    lake: Arc<Lake>,
    /// Computes one state table at a time.
    pub(crate) pool: Pool,
    pub(crate) behind: Behind,
}

impl LatestKeeper {
    pub(crate) fn new(lake: &Arc<Lake>) -> LatestKeeper {
        LatestKeeper { lake: lake.clone(), pool: lake.pool.beside(), behind: Behind::default() }
    }
}

/// The state tables of this broker that lack changes.
#[derive(Default)]
pub struct Behind(Mutex<BTreeMap<TopicId, Lack>>);

struct Lack {
    /// On the monotonic clock: when the topic's table got the first change that the state table lacks, or a little earlier.
    since_ms: i64,
    /// Why the last run has failed.
    error: Option<String>,
}

impl Behind {
    pub(crate) fn error(&self, topic: TopicId) -> Option<String> {
        self.0.lock().get(&topic)?.error.clone()
    }

    fn keep_only(&self, due: &[TopicId], now_ms: i64) {
        let mut all = self.0.lock();
        all.retain(|id, _| due.contains(id));
        for id in due {
            all.entry(*id).or_insert(Lack { since_ms: now_ms, error: None });
        }
    }

    fn change(&self, topic: TopicId, change: impl FnOnce(&mut Lack)) {
        if let Some(lack) = self.0.lock().get_mut(&topic) {
            change(lack);
        }
    }
}

/// For how long a topic's state table has lacked a commit of its table. `None` unless this broker keeps one for it.
pub fn lag_ms(broker: &Broker, keeper: &LatestKeeper, topic: TopicId) -> Option<i64> {
    let since_ms = keeper.behind.0.lock().get(&topic).map(|lack| lack.since_ms);
    (wants_latest(broker, topic) && role::owns(broker, topic))
        .then(|| since_ms.map_or(0, |since_ms| broker.clock.mono_ms() - since_ms))
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Status {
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
    (topic, table): (TopicId, &LakeTable),
    latest: &LakeLatest,
) -> Result<Status, LakeError> {
    let metadata = record::metadata(store, &latest_as_table(latest)).await?;
    let lag = |(p, end): (&i32, &i64)| (end - latest.offsets.get(p).unwrap_or(&0)).max(0);
    let rows = metadata.current().and_then(|s| s.summary.get("total-records")?.parse().ok()).unwrap_or(0);
    let (lag_offsets, saved) = (table.offsets.iter().map(lag).sum(), Saved::of(&metadata)?);
    Ok(Status {
        table: latest.table.clone(),
        rows,
        lag_offsets,
        is_outdated: has_records(table)
            && config_of(broker, topic).is_some_and(|config| is_outdated(latest, &config, table)),
        keyless: saved.keyless(),
        has_gaps: saved.has_gaps(),
    })
}

/// `None` unless the topic wants a state table.
fn config_of(broker: &Broker, topic: TopicId) -> Option<Arc<TopicConfig>> {
    broker.topics.by_id(topic).map(|t| t.config.load_full()).filter(|c| c.lake_latest.is_some())
}

fn has_records(table: &LakeTable) -> bool {
    table.offsets.values().any(|end| *end > 0)
}

/// It changes when older records decode otherwise: by a config, or because their rows were filled from a schema.
fn basis(config: &TopicConfig, table: &LakeTable) -> String {
    let (format, filled) =
        (&config.lake_format, table.columns.iter().rfind(|c| c.details.had_rows && !c.open));
    let said = [format.value == ValueFormat::Registry, format.key == KeyFormat::Registry];
    let named =
        [&format.value_schema, &format.key_schema].map(|plain| (!plain.schemas.is_empty(), &plain.message));
    serde_json::json!([said, named, filled.map(|c| c.id)]).to_string()
}

fn is_outdated(latest: &LakeLatest, config: &TopicConfig, table: &LakeTable) -> bool {
    latest.is_stale || latest.basis != basis(config, table)
}

/// Whether the topic's table has records beyond these offsets. One that has begun again can also have fewer.
fn has_more(table: &LakeTable, offsets: &BTreeMap<i32, i64>) -> bool {
    table.offsets.iter().any(|(p, end)| offsets.get(p) < Some(end))
}

fn is_due(broker: &Broker, image: &Image, (topic, kept): (TopicId, &Kept), table: &LakeTable) -> bool {
    let is_behind = || {
        table
            .latest
            .as_ref()
            .is_none_or(|l| has_more(table, &l.offsets) || is_outdated(l, &kept.config, table))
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
struct Kept {
    /// It stays when the topic is deleted, so that the last records are applied.
    config: Arc<TopicConfig>,
    /// On the monotonic clock.
    rests_until_ms: i64,
    /// See `Before`.
    done: Arc<BTreeSet<String>>,
    seen: Arc<Mutex<BTreeMap<i64, i64>>>,
}

impl Kept {
    fn new(config: Arc<TopicConfig>) -> Kept {
        Kept { config, rests_until_ms: 0, done: Arc::default(), seen: Arc::default() }
    }
}

/// Notes which tables want a state table.
fn renew(all: &mut BTreeMap<TopicId, Kept>, broker: &Broker, image: &Image) {
    all.retain(|id, _| {
        image.lake.contains_key(id) && (wants_latest(broker, *id) || !image.topics.contains_key(id))
    });
    for topic in
        image.lake.keys().filter(|id| wants_latest(broker, **id)).filter_map(|id| broker.topics.by_id(*id))
    {
        let config = topic.config.load_full();
        all.entry(topic.id).or_insert_with(|| Kept::new(config.clone())).config = config.clone();
    }
    // This broker may have started since a topic was deleted.
    for (id, table) in &image.lake {
        if let Some(latest) = &table.latest
            && !image.topics.contains_key(id)
            && !all.contains_key(id)
            && has_more(table, &latest.offsets)
        {
            let config = effective(&broker.live.load().topic_defaults, Some(&latest.configs));
            all.extend(config.lake_latest.is_some().then(|| (*id, Kept::new(Arc::new(config)))));
        }
    }
}

/// Runs until the broker stops.
pub(crate) async fn keep(broker: Arc<Broker>, keeper: Arc<LatestKeeper>) -> Option<()> {
    let (mut all, mut images) = (BTreeMap::<TopicId, Kept>::new(), broker.metadata.images());
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let image = images.borrow_and_update().clone();
        renew(&mut all, &broker, &image);
        let is_one = |(id, kept): &(&TopicId, &Kept)| {
            image.lake.get(id).is_some_and(|table| is_due(&broker, &image, (**id, kept), table))
        };
        let due = Vec::from_iter(all.iter().filter(is_one).map(|(id, _)| *id));
        keeper.behind.keep_only(&due, broker.clock.mono_ms());
        if due.is_empty() {
            images.changed().await.ok()?;
        }
        for topic in due {
            let (kept, began_ms) = (all.get_mut(&topic)?, broker.clock.mono_ms());
            if began_ms < kept.rests_until_ms || keeper.lake.must_pause() {
                continue;
            }
            let (b, l, own, stop) =
                (broker.clone(), keeper.lake.clone(), kept.clone(), keeper.pool.stop_flag());
            let slot = keeper.pool.upkeep_slot().await?;
            let job = async move || match advance(&b, &l, (topic, &own), false, &stop).await {
                Err(LakeError::Damaged(_)) if is_stale(&b, topic) => {
                    advance(&b, &l, (topic, &own), true, &stop).await
                }
                ran => ran,
            };
            let ran = keeper.pool.result_of(slot, job).await;
            let now_ms = broker.clock.mono_ms();
            let rest_ms = match &ran {
                Ok(Ran::Waits) | Err(_) => AGAIN_MS,
                Ok(Ran::HasMore) => 0,
                // A large table may take a third of a core, so that it is not minutes behind.
                Ok(Ran::Done(_)) => (9 * (now_ms - began_ms)).min(8_000 + 2 * (now_ms - began_ms)),
            };
            kept.rests_until_ms = now_ms + rest_ms;
            match ran {
                Ok(ran) => {
                    keeper.behind.change(topic, |lack| lack.error = None);
                    if let Ran::Done(Some(done)) = ran {
                        keeper.behind.change(topic, |lack| lack.since_ms = began_ms);
                        kept.done = Arc::new(done);
                    }
                }
                Err(Stopped) => return None,
                Err(LakeError::Conflict(why)) => {
                    tracing::info!("lake: a run of a state table is repeated, because {why}")
                }
                Err(why) => {
                    let why = format!("the state table of {}: {why}", name_of(&image, topic));
                    keeper.lake.report(&broker, topic, &why);
                    keeper.behind.change(topic, |lack| lack.error = Some(why));
                }
            }
        }
    }
}

fn is_stale(broker: &Broker, topic: TopicId) -> bool {
    broker.metadata.image().lake.get(&topic).and_then(|t| t.latest.as_ref()).is_some_and(|l| l.is_stale)
}

enum Ran {
    Waits,
    HasMore,
    /// With the shared files of the topic's table, if all their records are applied.
    Done(Option<BTreeSet<String>>),
}

/// The ordered files of a topic's table, and the first offsets that it still has. `None` while some rows are only in arranged
/// files; the job `arrange` is restoring their order then.
async fn files_of(
    store: &Store,
    table: &LakeTable,
) -> Result<Option<(Vec<DataFile>, BTreeMap<i32, i64>)>, LakeError> {
    let (metadata, files) = (record::metadata(store, table).await?, files::by_kind(store, table).await?);
    if !files.unlogged_days().is_empty() {
        return Ok(None);
    }
    let mut starts = metadata.starts();
    // A table that has begun again lacks what the log had lost by then.
    for (p, applied) in table.latest.iter().filter(|_| table.generation > 0).flat_map(|l| &l.offsets) {
        let lost = table.gaps.get(p).and_then(|gaps| gaps.first()).filter(|(from, _)| *from == 0);
        let start = if table.offsets.contains_key(p) { lost.map_or(0, |(_, to)| *to) } else { *applied };
        if start > starts.get(p).copied().unwrap_or(0) {
            starts.insert(*p, start);
        }
    }
    Ok(Some(([files.ordered, files.log].concat(), starts)))
}

fn source<'a>(
    (broker, lake): (&Arc<Broker>, &Arc<Lake>),
    (topic, table, config): (TopicId, &LakeTable, &TopicConfig),
    (store, files): (&'a Arc<Store>, Vec<DataFile>),
    stop: &'a StopFlag,
) -> Result<Source<'a>, LakeError> {
    lipno_broker::lake::conflict(config).map_or(Ok(()), |why| Err(Refused(why.into())))?;
    let columns = columns::of_table(table);
    Ok(Source {
        store,
        files,
        offsets: table.offsets.clone(),
        rest_id: columns.rest().map(|(_, c)| c.id),
        format: config.lake_format.clone(),
        has_columns: columns.has_values(),
        registry: Some(schemas::of_topic(broker, lake, topic)),
        placeholder: config.lake_latest.clone().unwrap_or_default(),
        stop,
    })
}

async fn load(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    latest: &LakeLatest,
    is_lost: bool,
) -> Result<Base, LakeError> {
    let (mut current, name) = (latest_as_table(latest), name_of(&broker.metadata.image(), topic));
    if is_lost {
        current.metadata.clear();
    }
    let mut base = objects::load(store, broker, topic, &name, &current).await?;
    if current.metadata.is_empty() {
        base.table.make_latest();
    }
    Ok(base)
}

fn shared(files: &[DataFile]) -> BTreeSet<String> {
    let is_shared = |path: &&String| FileName::parse(path).is_some_and(|name| name.is_shared());
    files.iter().map(|f| &f.path).filter(is_shared).cloned().collect()
}

/// Commits the next version. With `is_lost` nothing of the current one is read.
async fn advance(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    table: (TopicId, &Kept),
    is_lost: bool,
    stop: &StopFlag,
) -> Result<Ran, LakeError> {
    evidence::check_before_write(broker, lake).await?;
    commit_next(broker, lake, table, is_lost, stop).await
}

async fn commit_next(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    (topic, kept): (TopicId, &Kept),
    is_lost: bool,
    stop: &StopFlag,
) -> Result<Ran, LakeError> {
    let (store, held, term, image) =
        (lake.store()?, JobFiles::new(broker, lake, topic), role::term(broker), broker.metadata.image());
    let Some(table) = image.lake.get(&topic).filter(|t| is_due(broker, &image, (topic, kept), t)) else {
        return Ok(Ran::Done(None));
    };
    let location = layout::latest(&table.location, &topic.to_string());
    let latest = table.latest.clone().unwrap_or(LakeLatest { location, ..LakeLatest::default() });
    let mut base = load(broker, &store, topic, &latest, is_lost).await?;
    let Some((files, starts)) = files_of(&store, table).await? else { return Ok(Ran::Waits) };
    let (shared, had, none) = (shared(&files), Saved::of(&base.table)?, BTreeSet::new());
    let is_outdated = is_outdated(&latest, &kept.config, table);
    // Once old rows have gone, only the state table has their changes.
    let (saved, offsets, done) = match is_lost || (is_outdated && starts.is_empty()) {
        true => (had.emptied(), BTreeMap::new(), &none),
        false => (had.clone(), latest.offsets.clone(), &*kept.done),
    };
    if latest.is_stale {
        saved.open_all(&store, &latest.location).await?;
    }
    let (source, now_ms) = (
        source((broker, lake), (topic, table, &kept.config), (&store, files), stop)?,
        broker.clock.now().wall_ms,
    );
    let before = Before {
        location: &latest.location,
        saved,
        offsets,
        done,
        starts: &starts,
        seen: &kept.seen,
        uuid: uuid_text(broker),
        attempts: held.names(),
        now_ms,
    };
    let was = before.offsets.clone();
    let after = run::run(&source, before).await?;
    if after.offsets == was && !is_outdated {
        return Ok(Ran::Waits);
    }
    let done = Some(shared).filter(|_| !has_more(table, &after.offsets));
    let ran = if after.has_more { Ran::HasMore } else { Ran::Done(done) };
    let next = LakeLatest {
        version: latest.version + 1,
        offsets: after.offsets.clone(),
        is_stale: false,
        basis: basis(&kept.config, table),
        ..latest.clone()
    };
    let addition = addition(broker, &store, (topic, &next), (&mut base, &had), after).await?;
    let (metadata, _) = store_all(&store, held.names(), Arc::new(base), addition).await?;
    let next = LakeLatest { metadata: metadata.path, ..next };
    let command = Command::CommitLakeLatest { topic, generation: table.generation, next };
    lake.held.mark_proposed(held.names());
    let answer = role::propose(broker, lake, term, command).await.map(|a| a.outcome);
    // An earlier copy of the command may have been accepted. The next run sees that.
    record::accepted(answer).map_err(|why| LakeError::Conflict(why.to_string()))?;
    // With saves, a version is copied once it is saved.
    if !broker.metadata.image().saves.is_on {
        let evidence = evidence::recent(broker, lake);
        lake.copies.copy(&store, &latest.location, latest.version + 1, metadata.bytes, evidence).await?;
    }
    Ok(ran)
}

async fn addition(
    broker: &Broker,
    store: &Store,
    (topic, next): (TopicId, &LakeLatest),
    (base, had): (&mut Base, &Saved),
    after: After,
) -> Result<Addition, LakeError> {
    let stay = BTreeSet::from_iter(after.saved.paths(&next.location));
    base.table.properties.insert(
        PROPERTY.into(),
        serde_json::to_string(&after.saved).map_err(|e| LakeError::Damaged(e.to_string()))?,
    );
    let keep = broker.topics.by_id(topic).map(|t| t.config.load().lake_snapshots).unwrap_or_default();
    let removed: BTreeSet<_> =
        had.paths(&next.location).filter(|path| !stay.contains(path)).map(|path| store.uri(&path)).collect();
    Ok(Addition {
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
        keep: Retention {
            all_ms: keep.all_ms.min(LATEST_KEPT_MS),
            min: keep.min.min(2),
            hourly_ms: 0,
            ..keep
        },
        columns: after.columns,
        merged: read::entries(store, base.manifests.iter().map(|m| m.path.clone()).collect()).await?,
        ..Addition::default()
    })
}

/// Compares a topic's state table with its table. `None` if it keeps none, or is about to compute it again.
pub(crate) async fn prove(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    stop: &StopFlag,
) -> Result<Option<Report>, LakeError> {
    let image = broker.metadata.image();
    let store = lake.store()?;
    let both = image.lake.get(&topic).and_then(|table| Some((table, table.latest.as_ref()?)));
    let config = config_of(broker, topic);
    let is_current = |((table, latest), config): &((&Arc<LakeTable>, &LakeLatest), Arc<TopicConfig>)| {
        latest.basis == basis(config, table)
    };
    let Some(((table, latest), config)) = both.zip(config).filter(is_current) else { return Ok(None) };
    let Some((files, starts)) = files_of(&store, table).await? else { return Ok(None) };
    let metadata = record::metadata(&store, &latest_as_table(latest)).await?;
    let listed = match metadata.current() {
        Some(s) => read::live_files(&store, s).await?,
        None => Vec::new(),
    };
    let state = State {
        location: &latest.location,
        saved: Saved::of(&metadata)?,
        listed,
        offsets: &latest.offsets,
        starts,
    };
    let report =
        check::check(&source((broker, lake), (topic, table, &config), (&store, files), stop)?, &state)
            .await?;
    Ok(Some(Report { table: latest.table.clone(), ..report }))
}
