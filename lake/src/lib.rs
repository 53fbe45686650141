//! A broker's lake: the tasks that keep its topics' tables current, and the state that they share.
//!
//! - `write` takes records from the logs to the tables, and `publish` makes the new versions known.
//! - `live` adds the newest records to a table for an engine that asks for them.
//! - `keys` gives an engine a key that reads one table.
//! - `maintain` merges, widens and removes files, and `rebuild` writes a table again.
//! - `repair` makes a table's metadata again from its data files.
//! - `arrange` partitions and sorts a table by its user's columns.
//! - `schemas` gets the schemas that records name, and `latest` keeps state tables.
//! - `cold` serves consumers from tables, and `saves` keeps the cluster's metadata in the lake.
//! - `evidence` finds out whether anything may be removed or released.
//! - `cluster` says which broker does what.
//! - `status`, `snapshots` and `verify` answer questions about tables.
//!
//! Invariants:
//! - Nothing is written into a namespace before it is known to be this cluster's.
//! - In a folder that is not shared, nothing is written into a table while it has files at or past its committed offsets.

pub mod arrange;
pub mod cluster;
pub mod cold;
pub mod columns;
pub mod evidence;
pub mod keys;
pub mod latest;
pub mod live;
pub mod maintain;
pub mod publish;
pub mod rebuild;
pub mod record;
pub mod repair;
pub mod saves;
pub mod schemas;
pub mod snapshots;
pub mod status;
pub mod verify;
pub mod write;

pub use lipno_broker::lake::wants;

use lipno_broker::broker::Broker;
use lipno_broker::config::source::Values;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::lake::space;
use metadata::{Command, Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tiering::LakeError::{self, Refused, Retry};
use tiering::claim::claim;
use tiering::layout::{self, FileName};
use tiering::orphans::seen::Seen;
use tiering::pool::{Pool, Tasks};
use tiering::store::{Bucket, S3Config, Store, StoreError, bucket_of, folder_of};
use tiering::write::shared;
use tokio::sync::{Notify, RwLock};

/// Where the lake is.
enum Location {
    Folder(PathBuf),
    S3(Bucket, S3Config),
}

impl Location {
    fn of(c: &BrokerConfig) -> Result<Location, LakeError> {
        let Some(url) = &c.lake.url else { return Ok(Location::Folder(c.data_dir.join("lake"))) };
        match bucket_of(url) {
            Some(bucket) => Ok(Location::S3(bucket?, c.lake.s3.clone())),
            None => Ok(Location::Folder(folder_of(url)?)),
        }
    }

    fn open(&self) -> Result<Store, StoreError> {
        match self {
            Location::Folder(folder) => Store::open(folder),
            Location::S3(bucket, config) => Store::open_s3(bucket, config),
        }
    }
}

/// The store of these configs, for a command that runs without a broker. `None` if its folder does not exist.
pub fn open_store(config: &BrokerConfig) -> Result<Option<Store>, LakeError> {
    match Location::of(config)? {
        Location::Folder(folder) if !folder.exists() => Ok(None),
        place => Ok(Some(place.open()?)),
    }
}

const FULL: &str = "no more rows are written, because the disk of the lake's folder is nearly full";

/// How long startup waits for a store that may be unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The lake of this broker.
pub struct Lake {
    place: Location,
    pub namespace: String,
    /// Writes to the lake's folder pause while less than this percentage of its disk is free.
    pause_percent: u64,
    store: OnceLock<Arc<Store>>,
    /// Set once the store has proved that it refuses to replace an object.
    probed: OnceLock<()>,
    /// Namespaces that were found to be this cluster's.
    claimed: parking_lot::Mutex<BTreeSet<String>>,
    pub(crate) held: maintain::held::Held,
    pub(crate) copies: publish::version_hint::Copies,
    /// What earlier sweeps for orphan files have read, by table location.
    pub(crate) seen: parking_lot::Mutex<BTreeMap<String, Seen>>,
    /// One lock per table. Maintenance that lost a race against appends takes it for writing, which makes appends wait.
    turns: parking_lot::Mutex<BTreeMap<TopicId, Arc<RwLock<()>>>>,
    /// The counterpart of `turns` between brokers.
    pub(crate) pauses: cluster::pauses::Pauses,
    /// Held for reading while files are removed on the assumption that no other broker writes the lake, and for writing while the
    /// sole writer makes the lake shared.
    pub(crate) alone: RwLock<()>,
    /// The main thread's runtime, which talks to other brokers.
    pub runtime: tokio::runtime::Handle,
    pub(crate) pool: Pool,
    /// Runs the work that commits do between two responses of the store.
    pub(crate) tasks: Tasks,
    /// Runs `lipno lake verify`, one proof at a time, alongside the conversions.
    pub audits: Arc<Pool>,
    /// Runs rebuilds, one at a time.
    pub rebuilds: Arc<Pool>,
    /// Runs the console's searches, one at a time.
    pub searches: Arc<Pool>,
    /// Adds missing columns to older files, one table at a time, while new rows wait for them.
    pub(crate) fills: Pool,
    /// Like `fills`, for tables where no rows wait.
    pub(crate) widens: Pool,
    /// Computes state tables, one at a time.
    pub(crate) latests: Pool,
    pub(crate) latest: latest::Behind,
    /// Of the arranged tables that this broker owns.
    pub(crate) arranged: parking_lot::Mutex<BTreeMap<TopicId, arrange::status::Status>>,
    /// Prove the older files of cold tables, and scan their files, one table at a time.
    pub(crate) proofs: Pool,
    pub(crate) scans: Pool,
    pub cold: cold::Cold,
    pub saves: saves::Saves,
    pub findings: evidence::LakeFindings,
    /// The lake is another cluster's, and is only read.
    pub is_drill: bool,
    pub(crate) tallies: columns::Tallies,
    pub schemas: schemas::Cache,
    pub live: live::Live,
    pub(crate) outers: Vec<publish::Outer>,
    /// With `lake.catalog.client.config=vended`.
    pub vendor: OnceLock<keys::Vendor>,
    pub failures: status::failures::Failures,
    pub lost: status::lost::Lost,
    pub(crate) stopping: Notify,
    /// Held by the lake write task while any of its work is in progress.
    pub(crate) running: tokio::sync::Mutex<()>,
}

impl Lake {
    pub(crate) fn is_in_s3(&self) -> bool {
        matches!(self.place, Location::S3(..))
    }

    /// Whether the disk of the lake's folder is nearly full.
    pub(crate) fn must_pause(&self) -> bool {
        match &self.place {
            Location::Folder(folder) => space::must_pause(folder, self.pause_percent),
            Location::S3(..) => false,
        }
    }

    /// The URI of the lake's root, even if its folder does not exist yet.
    pub fn uri(&self) -> String {
        match (self.store.get(), &self.place) {
            (Some(store), _) => store.uri(""),
            (None, Location::Folder(folder)) => format!("file://{}", folder.display()),
            (None, Location::S3(bucket, _)) => bucket.uri(),
        }
    }

    /// The store. The first call opens it and creates its folder.
    pub fn store(&self) -> Result<Arc<Store>, LakeError> {
        if let Some(s) = self.store.get() {
            return Ok(s.clone());
        }
        let opened = self.place.open().map_err(|e| LakeError::at("lake.url", e))?;
        let opened = if self.is_drill { opened.read_only() } else { opened };
        Ok(self.store.get_or_init(|| Arc::new(opened)).clone())
    }

    /// The store, once the namespace in it is known to be this cluster's.
    pub(crate) async fn store_of(&self, image: &Image, namespace: &str) -> Result<Arc<Store>, LakeError> {
        if self.is_drill || self.claimed.lock().contains(namespace) {
            return self.store();
        }
        let store = self.failures.asked_store(self.claim(image, namespace).await)?;
        self.claimed.lock().insert(namespace.to_string());
        Ok(store)
    }

    async fn claim(&self, image: &Image, namespace: &str) -> Result<Arc<Store>, LakeError> {
        let store = self.store()?;
        self.probe(&store, namespace).await.map_err(|e| LakeError::at("lake.url", e))?;
        let is_here = |t: &&Arc<LakeTable>| layout::namespace(&t.location) == namespace;
        let has_rows = image.lake.values().filter(is_here).any(|t| !t.offsets.is_empty());
        // A takeover knows only the namespaces that have tables or saves.
        let former = &image.saves.former_clusters;
        let may_inherit = !former.is_empty() && !has_rows && !image.is_replaced();
        if may_inherit
            && tiering::claim::owner(&store, namespace).await?.is_some_and(|id| former.contains(&id))
        {
            tiering::claim::take_over(&store, namespace, &image.cluster_id).await?;
        }
        let claimed = claim(&store, namespace, &image.cluster_id, has_rows).await;
        claimed.map(|()| store).map_err(|e| LakeError::at("lake.url", e))
    }

    /// Counts and logs that work on a table failed, unless nothing is wrong: the table was dropped, or the broker stops.
    pub(crate) fn report(&self, broker: &Broker, topic: TopicId, why: &str) {
        let image = broker.metadata.image();
        let is_dropped = image.lake.get(&topic).map_or(!image.topics.contains_key(&topic), |t| t.dropped);
        match is_dropped || self.pool.stop_flag().is_set() {
            true => tracing::info!("lake: work that is no longer wanted has ended: {why}"),
            false => broker.metrics.lake.failed(why),
        }
    }

    /// Counts and logs a table's failure that will be retried, and keeps it for the table's status.
    pub(crate) fn failed(&self, broker: &Broker, topic: TopicId, why: &str) {
        let image = broker.metadata.image();
        self.failures.keep(&image, topic, why);
        self.report(broker, topic, &format!("table of {}: {why}", name_of(&image, topic)));
    }

    /// Like `failed`, for a `LakeError::Suspended`.
    pub(crate) fn suspended(&self, broker: &Broker, topic: TopicId, why: &str) {
        let image = broker.metadata.image();
        self.failures.keep_suspended(&image, topic, why);
        self.report(broker, topic, &format!("table of {}: {why}", name_of(&image, topic)));
    }

    /// The store failure or full disk that affects all tables, if any.
    pub fn trouble(&self) -> Option<String> {
        let full = || self.must_pause().then(|| FULL.to_string());
        self.findings.doubt().or_else(|| self.failures.of_store()).or_else(full)
    }

    /// Checks that the store refuses to replace an object, which the lake relies on. A success is remembered.
    async fn probe(&self, store: &Store, namespace: &str) -> Result<(), StoreError> {
        if self.probed.get().is_none() {
            store.probe(namespace, &uuid::Uuid::new_v4().to_string()).await?;
            self.probed.get_or_init(|| ());
        }
        Ok(())
    }

    /// A table's commit lock. An append briefly takes it for reading before it begins, and so waits for maintenance that holds
    /// it.
    pub(crate) fn turn(&self, topic: TopicId) -> Arc<RwLock<()>> {
        let mut turns = self.turns.lock();
        turns.retain(|id, turn| *id == topic || Arc::strong_count(turn) > 1);
        turns.entry(topic).or_default().clone()
    }

    /// Stops all work and returns when none is in progress. Files that it leaves behind are removed at the next start.
    pub async fn stop(&self) {
        self.stopping.notify_one();
        self.pool.stop().await;
        self.audits.stop().await;
        self.rebuilds.stop().await;
        self.searches.stop().await;
        self.fills.stop().await;
        self.widens.stop().await;
        self.latests.stop().await;
        self.proofs.stop().await;
        self.scans.stop().await;
        self.live.pool.stop().await;
        drop(self.running.lock().await);
    }
}

/// Offset ranges that a table lacks because the log lost them first, including the one that the next commit will record.
pub(crate) fn gaps(table: &LakeTable, partition: i32, log_start: i64) -> Vec<(i64, i64)> {
    let mut gaps = table.gaps.get(&partition).cloned().unwrap_or_default();
    let committed = table.offsets.get(&partition).copied().unwrap_or(0);
    if committed < log_start {
        gaps.push((committed, log_start));
    }
    gaps
}

/// A number for the name of a new file.
pub(crate) fn random(broker: &Broker) -> u64 {
    let id = u128::from_be_bytes(broker.fresh_uuid().0);
    (id >> 64) as u64 ^ id as u64
}

/// The name for messages: that of the topic, or of its table if the topic was deleted.
fn name_of(image: &Image, topic: TopicId) -> String {
    let table = || image.lake.get(&topic).map(|t| format!("deleted topic {}", t.table));
    let name = image.topics.get(&topic).map(|t| format!("topic {}", t.name));
    name.or_else(table).unwrap_or_else(|| format!("topic {topic}"))
}

/// A warning if `lake.s3.*` is set although the lake is in a folder, because those settings are ignored.
fn without_bucket(set: &Values, folder: &Path) -> Option<String> {
    let is_idle = |(k, v): &(&String, &String)| k.starts_with("lake.s3.") && !v.trim().is_empty();
    let idle: Vec<&str> = set.iter().filter(is_idle).map(|(k, _)| k.as_str()).collect();
    (!idle.is_empty()).then(|| {
        format!(
            "ignored: {}, because lake.url does not name a bucket (s3://bucket/prefix). The lake is in the folder {}",
            idle.join(", "),
            folder.display()
        )
    })
}

/// A warning if the folder's path has `#` or `?`, where some engines end a URL's path. Escaping them is no remedy, because other
/// engines take the paths in a table literally.
fn odd_path(folder: &Path) -> Option<String> {
    let folder = folder.display().to_string();
    folder.contains(['#', '?']).then(|| {
        format!(
            "the lake is in {folder}: PyIceberg and others cannot open tables there, because # and ? end the path of a \
             URL. Set lake.url to another folder"
        )
    })
}

/// Checks the lake's configs and removes files that were never committed. Call it before serving requests, and after the broker's
/// registration, which voids late commits of the previous run.
pub async fn prepare(broker: &Arc<Broker>, secret: &Secret) -> Result<Arc<Lake>, LakeError> {
    let c = &broker.config;
    let place = Location::of(c)?;
    if !layout::is_plain(&c.lake.namespace) {
        return Err(Refused(format!(
            "lake.namespace '{}': only lower-case letters, digits and _ are allowed",
            c.lake.namespace
        )));
    }
    let cores = std::thread::available_parallelism().map_or(1, |n| n.get());
    let pool = Pool::new((cores / 4).clamp(1, 4) as u32);
    let lake = Arc::new(Lake {
        place,
        probed: OnceLock::new(),
        namespace: c.lake.namespace.clone(),
        pause_percent: c.lake.pause_free_percent,
        store: OnceLock::new(),
        claimed: parking_lot::Mutex::default(),
        held: maintain::held::Held::default(),
        copies: publish::version_hint::Copies::default(),
        seen: parking_lot::Mutex::default(),
        turns: parking_lot::Mutex::default(),
        pauses: cluster::pauses::Pauses::default(),
        alone: RwLock::new(()),
        runtime: tokio::runtime::Handle::current(),
        tasks: Tasks::default(),
        audits: Arc::new(pool.beside()),
        rebuilds: Arc::new(pool.beside()),
        searches: Arc::new(pool.beside()),
        fills: Pool::awaited(1),
        live: live::Live::new(cores),
        outers: publish::Outer::all(&c.lake),
        vendor: OnceLock::new(),
        widens: pool.beside(),
        latests: pool.beside(),
        latest: Default::default(),
        arranged: Default::default(),
        proofs: pool.beside(),
        scans: pool.beside(),
        cold: Default::default(),
        findings: Default::default(),
        is_drill: broker.metadata.image().is_drill(),
        saves: saves::Saves::new(secret.clone()),
        pool,
        tallies: columns::Tallies::default(),
        schemas: schemas::Cache::default(),
        failures: status::failures::Failures::default(),
        lost: status::lost::Lost::default(),
        stopping: Notify::new(),
        running: tokio::sync::Mutex::new(()),
    });
    match lake.is_drill {
        // Only an open store has the absolute path of a folder.
        true => drop(lake.store()?),
        false => first_look(broker, &lake).await?,
    }
    Ok(lake)
}

/// Checks the store, and whose lake it is, so that an old copy of a data folder takes no record.
async fn first_look(broker: &Broker, lake: &Lake) -> Result<(), LakeError> {
    match &lake.place {
        Location::S3(..) => ask_bucket(broker, lake).await?,
        Location::Folder(folder) => {
            let remarks = [without_bucket(&broker.config.set, folder), odd_path(folder)];
            remarks.iter().flatten().for_each(|remark| tracing::warn!("{remark}"));
        }
    }

    // The writers of a shared lake look once they have joined it.
    let image = broker.metadata.image();
    if !metadata::lake::owners::may_remove_files(&image, broker.me)
        || image.lake.is_empty()
        || lake.failures.of_store().is_some()
    {
        return Ok(());
    }
    let look = tokio::time::timeout(PROBE_TIMEOUT, evidence::check_before_write(broker, lake)).await;
    // With saves, cleaning waits for the first write, because it needs a save, and none is made before the broker is ready.
    if look != Ok(Ok(())) || lake.is_in_s3() || image.saves.is_on {
        return Ok(());
    }

    for (topic, table) in image.lake.iter() {
        // A table that cannot be cleaned now is cleaned before the first write into it.
        if let Err(e) = clean(broker, lake, &image, *topic, table).await {
            lake.failed(broker, *topic, &format!("looking for files that were never committed failed: {e}"));
        }
    }
    Ok(())
}

/// Starts the lake's loops on the current runtime. `Lake::stop` ends their work, and then the caller aborts them.
pub fn start(broker: &Arc<Broker>, lake: &Arc<Lake>) -> Vec<tokio::task::JoinHandle<()>> {
    cold::reads::listen(broker, lake);
    if lake.is_drill {
        return Vec::new();
    }

    vec![
        tokio::spawn(cold::release::run(broker.clone(), lake.clone())),
        tokio::spawn(cold::task::run(broker.clone(), lake.clone())),
        tokio::spawn(saves::task::run(broker.clone(), lake.clone())),
        tokio::spawn(publish::task::run(broker.clone(), lake.clone())),
        tokio::spawn(keys::try_out(broker.clone(), lake.clone())),
        tokio::spawn(write::task::run(broker.clone(), lake.clone())),
        tokio::spawn(write::deleted_topics::run(broker.clone())),
        tokio::spawn(status::lost::run(broker.clone(), lake.clone())),
        tokio::spawn(cluster::sharing::run(broker.clone(), lake.clone())),
        tokio::spawn(futures::FutureExt::map(latest::keep(broker.clone(), lake.clone()), drop)),
        tokio::spawn(maintain::task::run(broker.clone(), lake.clone())),
    ]
}

/// Checks that the bucket refuses to replace an object. An error aborts startup.
async fn ask_bucket(broker: &Broker, lake: &Lake) -> Result<(), LakeError> {
    let store = lake.store()?;
    if let (Some(config), Some(calls)) = (&broker.config.lake.vending, store.calls()) {
        let vendor = keys::Vendor::new(config, calls)?;
        lake.vendor.get_or_init(|| vendor);
    }
    if let (Some(config), Some(calls)) = (&broker.config.lake.glue, store.calls()) {
        publish::glue::endpoint(&calls, config)?;
    }
    let asked = match tokio::time::timeout(PROBE_TIMEOUT, lake.probe(&store, &lake.namespace)).await {
        Ok(Err(e @ (StoreError::NoConditionalPut(_) | StoreError::Url(..)))) => {
            return Err(Refused(format!("lake.url: {e}")));
        }
        Ok(asked) => asked.map_err(|e| LakeError::at("lake.url", e)),
        Err(_) => Err(Retry("lake.url: the store does not answer".into())),
    };
    // An unreachable store does not keep the broker from serving; it is probed again before the first write.
    if let Err(why) = lake.failures.asked_store(asked) {
        broker.metrics.lake.failed(&why.to_string());
    }
    Ok(())
}

/// Removes a table's files that reach past their partition's committed offset, and leftovers of interrupted puts.
///
/// This is done only in a folder, where readers may use globs. In S3, listing all files would delay the first commit, and in a
/// shared folder the files may be another broker's; there the sweep for orphan files removes them later.
async fn clean(
    broker: &Broker,
    lake: &Lake,
    image: &Image,
    topic: TopicId,
    table: &LakeTable,
) -> Result<(), LakeError> {
    let store = lake.store_of(image, layout::namespace(&table.location)).await?;
    if table.is_unverified || !store.is_folder() {
        return Ok(());
    }
    let Some(_alone) = cluster::role::alone(broker, lake).await else { return Ok(()) };
    let mut beyond = Vec::new();
    for day in store.list(&layout::data_prefix(&table.location)).await?.folders {
        for folder in store.list(&day).await?.folders {
            // With saves they may be those of a cluster that has taken over. The sweep removes them by their age.
            if !image.saves.is_on {
                store.sweep_staging(&folder).await?;
            }
            for object in store.list_all(&folder).await? {
                beyond.extend(is_beyond(&store, table, &object.path).await.then_some(object));
            }
        }
    }
    if beyond.is_empty() {
        return Ok(());
    }

    let Some(removal) = evidence::tables::TableRemoval::ask(broker, lake, topic, false).await? else {
        return Ok(());
    };
    beyond
        .iter()
        .for_each(|object| tracing::info!("lake: removing {}, which was never committed", object.path));
    removal.remove(beyond, &Default::default()).await
}

/// Whether an object is a data file that reaches past a committed offset. One whose ranges cannot be read is not.
pub async fn is_beyond(store: &Store, table: &LakeTable, object: &str) -> bool {
    let is_above = |partition: i32, end: i64| table.offsets.get(&partition).is_none_or(|c| end > *c);
    match FileName::parse(object) {
        _ if repair::is_kept(table, object) => false,
        Some(name) if name.is_shared() => shared::spans(store, object)
            .await
            .is_ok_and(|spans| spans.iter().any(|s| is_above(s.partition, s.end))),
        name => name.is_some_and(|name| is_above(name.partition, name.end)),
    }
}

/// Creates a topic's table, or cleans the existing one, so that it may be written. An error names the topic.
pub async fn ready_table(broker: &Broker, lake: &Lake, topic: TopicId) -> Result<(), LakeError> {
    let Err(why) = make_or_clean(broker, lake, topic).await else {
        lake.failures.forget(topic);
        let image = broker.metadata.image();
        image.lake.get(&topic).filter(|_| image.shared_lake.is_some()).inspect(|t| lake.copies.forget(t));
        return Ok(());
    };
    let image = broker.metadata.image();
    lake.failures.keep(&image, topic, &why.to_string());
    Err(LakeError::at(name_of(&image, topic), why))
}

async fn make_or_clean(broker: &Broker, lake: &Lake, topic: TopicId) -> Result<(), LakeError> {
    evidence::check_before_write(broker, lake).await?;
    let image = broker.metadata.image();
    if image.shared_lake.is_some() {
        // Another broker may have removed a dropped table from the same place.
        lake.store()?.forget_folders();
    }
    if let Some(table) = image.lake.get(&topic) {
        return clean(broker, lake, &image, topic, table).await;
    }
    let Some(state) = image.topics.get(&topic) else { return Err(Refused("the topic was deleted".into())) };
    let closed = image.closed.get(&topic);
    let table = layout::table_name(closed.map_or(&state.name, |c| &c.name));
    let mut location = layout::location(&lake.namespace, &table);
    // If the location has files that belong to no known table, use another one so that they are never mixed in.
    let store = lake.store_of(&image, &lake.namespace).await?;
    let found = store.list(&location).await?;
    if closed.is_some()
        || !found.folders.is_empty()
        || found.objects.iter().any(|path| *path != layout::restore_note(&location))
    {
        location = layout::location_apart(&location, &topic.to_string());
    }
    record::accepted(broker.metadata.propose(Command::CreateLakeTable { topic, table, location }).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_that_urls_end_at_are_named() {
        let is_odd = |path: &str| odd_path(Path::new(path)).is_some_and(|why| why.contains(path));
        assert!(is_odd("/data/C#/lake") && is_odd("/data/why?/lake"));
        assert!(!is_odd("/data/a b%20ü'+&[x]/lake"));
    }

    #[test]
    fn settings_of_a_bucket_that_nobody_names_are_told() {
        let set = |keys: &[(&str, &str)]| keys.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let told = |values: Values| without_bucket(&values, Path::new("/data/lake"));
        assert_eq!(told(set(&[("lake.s3.region", ""), ("node.id", "1")])), None);
        let why = told(set(&[("lake.s3.region", "eu"), ("lake.s3.endpoint", "http://a"), ("node.id", "1")]))
            .unwrap();
        assert!(
            why.starts_with("ignored: lake.s3.endpoint, lake.s3.region,") && why.contains("/data/lake"),
            "{why}"
        );
    }
}
