//! The loop that keeps the entries of this broker's tables current, once for each outer catalog.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. A *pass* is
//! one attempt to bring an entry up to date. A *stray* is an entry without a table. A *sweep* removes a table's orphan files.
//!
//! Invariants:
//! - It runs on a thread of its own, because it parses whole metadata files.
//! - A file is noted for sweeps to keep in the same moment in which it is read from the image.
//!
//! Spawned by `service::start`.

use super::agreement::ConfigDisagreement;
use super::catalog::{self, Catalog, CatalogConnection, LoadedEntry, TargetVersion};
use super::glue::GlueCatalog;
use super::machine::{
    EntryChange, EntryOrigin, IDLE_MS, PassFailure, PassOutcome, PassStep, PublishPass, RaftRecord,
};
use super::names::{self, PublishedTable};
use super::rest::RestCatalog;
use super::{CatalogFailure, CatalogKind, OuterCatalog, strays};
use crate::table::lake::Lake;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use lipno_broker::broker::Broker;
use metadata::lake::owners;
use metadata::{Command, Image};
use protocol::ids::TopicId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::usage::LakeJob;
use tiering::{Reason, layout};
use tokio::sync::{Notify, oneshot};

/// The most tables that are published at once. So the calls keep their pace while the catalog or the store takes up to 3 s
/// to answer.
const AT_ONCE: usize = 16;
/// The least time between two looks at all tables.
const FOLLOW_PAUSE_MIN: Duration = Duration::from_millis(100);
const FOLLOW_PAUSE_PER_1000_TABLES: Duration = Duration::from_millis(500);
const FOLLOW_PAUSE_MAX: Duration = Duration::from_secs(5);
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// How often a pass begins again at once after a conflict.
const CONFLICTS_MAX: usize = 3;
const TAKEN: &str =
    "the name is taken by a table outside of this lake, which stays as it is: remove or rename that one";

/// Runs until it is aborted. Ends at once if no outer catalog is configured.
pub async fn run(broker: Arc<Broker>, lake: Arc<Lake>, outers: Arc<[OuterCatalog]>) {
    if outers.is_empty() {
        return;
    }

    // Aborting this task drops the sender, which ends the thread.
    let (_running, aborted) = oneshot::channel::<()>();
    let thread_broker = broker.clone();
    let thread_outers = outers.clone();
    let work = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let all = join_all(thread_outers.iter().map(|outer| serve(&thread_broker, &lake, outer)));
            drop(runtime.block_on(LakeJob::Publish.run(futures::future::select(all, aborted))));
        }
        Err(e) => cannot_start(&thread_broker, &thread_outers, &e),
    };

    match std::thread::Builder::new().name("lake-publish".into()).spawn(work) {
        Ok(_) => std::future::pending().await,
        Err(e) => cannot_start(&broker, &outers, &e),
    }
}

fn cannot_start(broker: &Broker, outers: &[OuterCatalog], error: &std::io::Error) {
    for outer in outers {
        outer.fail(broker, &Refused(format!("its thread cannot start: {error}").into()));
    }
}

async fn serve(broker: &Broker, lake: &Lake, outer: &OuterCatalog) {
    if let Err(why) = connect_and_publish(broker, lake, outer).await {
        outer.fail(broker, &why);
    }
}

/// Makes the client of one catalog, and runs its loop until the metadata stops.
async fn connect_and_publish(broker: &Broker, lake: &Lake, outer: &OuterCatalog) -> Result<(), LakeError> {
    let store = lake.store()?;
    let config = &broker.config.lake;
    // The client for Glue and REST catalogs shares the bucket's keys, so a lake in a folder has none.
    let calls = store.calls().ok_or_else(|| Refused("the lake is not in S3".into()))?;
    let connection = CatalogConnection::new(store, calls, &broker.metadata.image());
    connection.namespaces.borrow_mut().insert(lake.namespace.clone());

    match (outer.kind, &config.glue, &config.rest) {
        (CatalogKind::Glue, Some(glue), _) => {
            Publisher::run(broker, outer, &connection, GlueCatalog::new(&connection, glue)?).await
        }
        (CatalogKind::Rest, _, Some(rest)) => {
            Publisher::run(broker, outer, &connection, RestCatalog::new(broker, lake, &connection, rest))
                .await
        }
        _ => {}
    }
    Ok(())
}

impl OuterCatalog {
    /// Keeps a failure that is not one table's for the status, and logs it unless it is the same as before.
    pub(super) fn fail(&self, broker: &Broker, why: &LakeError) {
        let why = why.to_string();
        let mut failure = self.failure.lock();
        if failure.as_ref().is_none_or(|before| before.why != why) {
            tracing::warn!("lake: tables cannot be published in {}: {why}", self.place);
        }

        let since_ms = failure.take().map_or(broker.clock.mono_ms(), |before| before.since_ms);
        *failure = Some(CatalogFailure { why, since_ms });
    }
}

/// An entry after a pass that has succeeded.
struct SyncedEntry {
    /// The URI of the metadata file that the entry names.
    file: String,
    change: EntryChange,
}

/// The loop of one catalog.
pub(super) struct Publisher<'a, C> {
    pub broker: &'a Broker,
    pub outer: &'a OuterCatalog,
    pub catalog: C,
    connection: &'a CatalogConnection,
    /// The topics of all published tables of the cluster, by their entries' names, as of the last look.
    topics: RefCell<BTreeMap<String, TopicId>>,
    /// A table may have become due.
    followed: Notify,
    /// An entry may have lost its table, or this broker has become the one that removes such entries.
    pub has_strays: Notify,
}

pub(super) fn random(broker: &Broker) -> u64 {
    u64::from_be_bytes(*broker.fresh_uuid().0.last_chunk().unwrap_or(&[0; 8]))
}

impl<'a, C: Catalog> Publisher<'a, C> {
    async fn run(broker: &'a Broker, outer: &'a OuterCatalog, connection: &'a CatalogConnection, catalog: C) {
        let publisher = Publisher {
            broker,
            outer,
            catalog,
            connection,
            topics: RefCell::default(),
            followed: Notify::new(),
            has_strays: Notify::new(),
        };
        tokio::select! {
            biased;
            () = publisher.follow() => {}
            () = publisher.compare_configs() => {}
            () = strays::run(&publisher) => {}
            () = publisher.publish() => {}
        }
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.mono_ms()
    }

    /// Whether this broker removes the entries that have no table: it is the first writer of those that have the catalog.
    pub(super) fn removes_strays(&self, image: &Image) -> bool {
        let lacking = &self.outer.disagreement.lock().lacking;
        owners::writers(image).find(|id| !lacking.contains(id)) == Some(self.broker.me)
    }

    /// Finds now and then which other writers lack this catalog or have another `lake.publish`. A change wakes the
    /// removal of strays, because it may make this broker the one that removes them.
    async fn compare_configs(&self) {
        loop {
            let current = ConfigDisagreement::find(self.broker, self.outer).await;
            let before = std::mem::replace(&mut *self.outer.disagreement.lock(), current.clone());
            if before != current {
                self.has_strays.notify_one();
            }
            tokio::time::sleep(COMPARE_EVERY).await;
        }
    }

    /// Whether this broker maintains the table, and the cluster counts this very process as live (`gives_roles`).
    fn is_mine(&self, image: &Image, wanted: &PublishedTable) -> bool {
        let me = self.broker.me;
        owners::owner(image, wanted.topic) == Some(me) && image.gives_roles(me, self.broker.incarnation)
    }

    /// Gives the schedule those of the published tables that this broker owns.
    fn schedule_own(&self, image: &Image, tables: &BTreeMap<String, PublishedTable>) {
        let own = tables.values().filter(|table| self.is_mine(image, table));
        let files =
            own.map(|table| (table.name.clone(), self.connection.store.uri(&table.metadata))).collect();

        let mut schedule = self.outer.schedule.lock();
        let now_ms = self.now_ms();
        schedule.follow(now_ms, files);
        // A commit that a restore would take back is not published yet, but counts as lag.
        schedule.await_saves(now_ms, |name| tables.get(name).is_some_and(|table| table.is_unsaved));
    }

    /// Tells the schedule of each new image. Returns when the metadata has stopped.
    async fn follow(&self) {
        let mut images = self.broker.metadata.images();
        let mut was_remover = false;
        loop {
            let image = images.borrow_and_update().clone();
            let tables = names::all(self.broker, &image);
            // By these namespaces the connection knows whether an entry's file is in this cluster's part of the lake.
            let namespaces = image.lake.values().map(|table| layout::namespace(&table.location).to_string());
            self.connection.namespaces.borrow_mut().extend(namespaces);

            self.schedule_own(&image, &tables);

            let removes_strays = self.removes_strays(&image);
            let is_any_gone = self.topics.borrow().keys().any(|name| !tables.contains_key(name));
            if removes_strays && (is_any_gone || !was_remover) {
                self.has_strays.notify_one();
            }

            let table_count = u32::try_from(tables.len()).unwrap_or(u32::MAX);
            self.topics.replace(tables.into_iter().map(|(name, wanted)| (name, wanted.topic)).collect());
            self.followed.notify_one();
            was_remover = removes_strays;

            drop(image);
            let pause = FOLLOW_PAUSE_MIN + FOLLOW_PAUSE_PER_1000_TABLES * table_count / 1_000;
            tokio::time::sleep(pause.min(FOLLOW_PAUSE_MAX)).await;
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs the passes that are due.
    async fn publish(&self) {
        let mut running = FuturesUnordered::new();
        loop {
            let next = self.outer.schedule.lock().next().map(|(name, due_ms)| (name.to_string(), due_ms));
            let wait_ms = match next.filter(|_| running.len() < AT_ONCE) {
                Some((name, due_ms)) if due_ms <= self.now_ms() => {
                    self.outer.schedule.lock().begin(&name, self.now_ms());
                    running.push(self.publish_table(name));
                    continue;
                }
                Some((_, due_ms)) => (due_ms - self.now_ms()).max(0).unsigned_abs(),
                None => IDLE_MS.unsigned_abs(),
            };

            tokio::select! {
                Some(()) = running.next() => {}
                () = self.followed.notified() => {}
                () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
            }
        }
    }

    /// Publishes one table, and tells the schedule how that ended.
    async fn publish_table(&self, name: String) {
        let mut result = self.pass(&name).await;
        for _ in 0..CONFLICTS_MAX {
            if let Err(Conflict(_)) = result {
                result = self.pass(&name).await;
            }
        }

        let mut schedule = self.outer.schedule.lock();
        let now_ms = self.now_ms();
        let was_failing = schedule.progress(&name, now_ms).is_some_and(|progress| progress.failure.is_some());
        match result {
            Ok(Some(entry)) => {
                schedule.succeeded(&name, now_ms, &entry.file, entry.change);
                if was_failing {
                    tracing::info!("lake: table {name} is current in {} again", self.outer.place);
                }
            }
            // The table is no longer this broker's, so the schedule forgets it.
            Ok(None) => schedule.left(&name),
            Err(why) => {
                // `Retry` is taken for an outage, which may pause the other tables too. `random` is the pause's jitter.
                let failure = PassFailure { is_general: matches!(why, Retry(_)), why: why.to_string() };
                if !was_failing {
                    tracing::warn!("lake: table {name} cannot be published in {}: {why}", self.outer.place);
                }
                schedule.failed(&name, now_ms, &failure, random(self.broker));
            }
        }

        // A pass has found the database or namespace missing, so all other entries must be made again.
        if self.connection.was_emptied.take() {
            schedule.doubt_all(now_ms);
        }
    }

    /// Tells the schedule which of this lake's files an entry names, so that sweeps keep them.
    fn note_entry(&self, name: &str, found: Option<&LoadedEntry>) {
        let ours = found.filter(|found| found.entry.origin != EntryOrigin::Other);
        let file = ours.map(|found| found.entry.file.as_str());
        self.outer.schedule.lock().answered(name, self.now_ms(), file);

        // A catalog may have written a metadata file of its own, `location`, which must be kept as well.
        if let Some(found) = ours
            && found.location != found.entry.file
        {
            self.outer.schedule.lock().also_names(name, self.now_ms(), &found.location);
        }
    }

    /// Brings one entry in line with its table. `None` if the table is not this broker's.
    async fn pass(&self, name: &str) -> Result<Option<SyncedEntry>, LakeError> {
        // This state machine compares the entry with the table's record in Raft, and says what to read or write next.
        let mut pass = PublishPass::default();
        let mut found: Option<LoadedEntry> = None;
        loop {
            match (pass.step(), &found) {
                (PassStep::ReadEntry, _) => {
                    found = self.catalog.read(name).await?;
                    self.note_entry(name, found.as_ref());
                    pass.read_entry(found.as_ref().map(|found| found.entry.clone()));
                }
                (PassStep::ReadRecord { is_current }, _) => {
                    if is_current {
                        self.catch_up().await?;
                    }
                    pass.read_record(self.record(name), is_current);
                }
                (PassStep::Create { file }, _) => {
                    self.catalog.create(name, &self.target(&file).await?).await?;
                    return Ok(Some(SyncedEntry { file, change: EntryChange::Written }));
                }
                (PassStep::Update { file, is_foreign, .. }, Some(found)) => {
                    self.catalog.update(name, found, &self.target(&file).await?).await?;
                    if is_foreign {
                        self.report_undone_commit(name, found);
                    }
                    return Ok(Some(SyncedEntry { file, change: EntryChange::Written }));
                }
                (PassStep::Done(PassOutcome::InSync), Some(found)) => {
                    let file = found.entry.file.clone();
                    return Ok(Some(SyncedEntry { file, change: EntryChange::Unchanged }));
                }
                (PassStep::Done(PassOutcome::Taken), _) => return Err(Refused(TAKEN.into())),
                // Only `strays` deletes entries.
                (PassStep::Done(_) | PassStep::Delete | PassStep::Update { .. }, _) => return Ok(None),
            }
        }
    }

    fn report_undone_commit(&self, name: &str, found: &LoadedEntry) {
        self.broker.metrics.lake.undid_foreign_commit();
        let path = catalog::one_line_message(&found.location);
        tracing::warn!(
            "lake: table {name} in {} had a version that this cluster has not committed, which is now replaced: {path}. Only \
             brokers may write these tables",
            self.outer.place
        );
    }

    /// Returns once the image has all that was committed before the call.
    pub(super) async fn catch_up(&self) -> Result<(), LakeError> {
        // This command changes nothing, and even a refusal is answered only after it has reached the image.
        let result = self.broker.metadata.propose(Command::RaiseLevel { level: 0 }).await;
        result
            .map(drop)
            .map_err(|e| Retry(Reason::of(e).at("the cluster's metadata is not known to be current")))
    }

    /// Reads from the image which file the entry is to name, and notes it for sweeps to keep.
    fn record(&self, name: &str) -> RaftRecord {
        // The lock is taken first, so that no sweep asks between reading the file and noting it.
        let mut schedule = self.outer.schedule.lock();
        let image = self.broker.metadata.image();
        let Some(topic) = self.topics.borrow().get(name).copied() else { return RaftRecord::NotInCharge };
        let tables = names::of_topic(self.broker, &image, topic);
        let Some(table) = tables.iter().find(|table| table.name == name && self.is_mine(&image, table))
        else {
            return RaftRecord::NotInCharge;
        };

        let file = self.connection.store.uri(&table.metadata);
        schedule.may_send(name, self.now_ms(), &file);
        RaftRecord::File(file)
    }

    async fn target(&self, file: &str) -> Result<TargetVersion, LakeError> {
        let bytes = tiering::read::fetch(&self.connection.store, file).await?;
        let table = serde_json::from_slice(&bytes).map_err(|e| Damaged(Reason::of(e).at(file)))?;
        Ok(TargetVersion { file: file.into(), table })
    }
}
