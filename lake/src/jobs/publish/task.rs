//! The loop that keeps the entries of this broker's tables current, once for each outer catalog.
//!
//! Invariants:
//! - It runs on a thread of its own, because it parses whole metadata files.
//! - A file is noted for sweeps to keep in the same moment in which it is read from the image.
//!
//! Spawned by `service::start`.

use super::agreement::Disagreement;
use super::catalog::{self, Catalog, Found, Line, Target};
use super::glue::Glue;
use super::machine::{Failure, IDLE_MS, Origin, Outcome, Pass, Record, Step};
use super::names::{self, Wanted};
use super::rest::Rest;
use super::{Kind, Outer, strays};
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
use tiering::layout;
use tokio::sync::{Notify, oneshot};

/// The most tables that are published at once. So the calls keep their pace while the catalog or the store takes up to 3 s
/// to answer.
const AT_ONCE: usize = 16;
/// The least time between two looks at all tables, and what 1,000 tables add to it.
const FOLLOW: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(500));
const COMPARE: Duration = Duration::from_secs(5);
/// How often a pass begins again at once after a conflict.
const CONFLICTS_MAX: usize = 3;
const TAKEN: &str =
    "the name is taken by a table outside of this lake, which stays as it is: remove or rename that one";

/// Runs until it is aborted. Ends at once if no outer catalog is configured.
pub async fn run(broker: Arc<Broker>, lake: Arc<Lake>, outers: Arc<[Outer]>) {
    if outers.is_empty() {
        return;
    }
    // Aborting this task drops the sender, which ends the thread.
    let (_running, aborted) = oneshot::channel::<()>();
    let b = broker.clone();
    let served = outers.clone();
    let work = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let all = join_all(served.iter().map(|outer| serve(&b, &lake, outer)));
            drop(runtime.block_on(futures::future::select(all, aborted)));
        }
        Err(e) => cannot_start(&b, &served, &e),
    };
    match std::thread::Builder::new().name("lake-publish".into()).spawn(work) {
        Ok(_) => std::future::pending().await,
        Err(e) => cannot_start(&broker, &outers, &e),
    }
}

fn cannot_start(broker: &Broker, outers: &[Outer], e: &std::io::Error) {
    outers.iter().for_each(|outer| outer.fail(broker, &Refused(format!("its thread cannot start: {e}"))));
}

async fn serve(broker: &Broker, lake: &Lake, outer: &Outer) {
    let work = async {
        let (store, config) = (lake.store()?, &broker.config.lake);
        let calls = store.calls().ok_or_else(|| Refused("the lake is not in S3".into()))?;
        let line = Line::new(store, calls, &broker.metadata.image());
        line.namespaces.borrow_mut().insert(lake.namespace.clone());
        match (outer.kind, &config.glue, &config.rest) {
            (Kind::Glue, Some(glue), _) => {
                Publisher::run(broker, outer, &line, Glue::new(&line, glue)?).await
            }
            (Kind::Rest, _, Some(rest)) => {
                Publisher::run(broker, outer, &line, Rest::new(broker, lake, &line, rest)).await
            }
            _ => {}
        }
        Ok(())
    };
    work.await.unwrap_or_else(|why| outer.fail(broker, &why));
}

impl Outer {
    /// Keeps a failure that is not one table's for the status, and logs it unless it is the same as before.
    pub(super) fn fail(&self, broker: &Broker, why: &LakeError) {
        let (why, mut failure) = (why.to_string(), self.failure.lock());
        if failure.as_ref().is_none_or(|(before, _)| *before != why) {
            tracing::warn!("lake: tables cannot be published in {}: {why}", self.place);
        }
        *failure = Some((why, failure.take().map_or(broker.clock.mono_ms(), |(_, since_ms)| since_ms)));
    }
}

/// The loop of one catalog.
pub(super) struct Publisher<'a, C> {
    pub broker: &'a Broker,
    pub outer: &'a Outer,
    pub catalog: C,
    line: &'a Line,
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
    async fn run(broker: &'a Broker, outer: &'a Outer, line: &'a Line, catalog: C) {
        let (topics, followed, has_strays) = Default::default();
        let p = Publisher { broker, outer, catalog, line, topics, followed, has_strays };
        tokio::select! {
            biased;
            () = p.follow() => {}
            () = p.compare() => {}
            () = strays::run(&p) => {}
            () = p.publish() => {}
        }
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.mono_ms()
    }

    /// Whether this broker removes the entries that have no table: it is the first writer of those that have the catalog.
    pub(super) fn is_first(&self, image: &Image) -> bool {
        let lacking = &self.outer.disagreement.lock().lacking;
        owners::writers(image).find(|id| !lacking.contains(id)) == Some(self.broker.me)
    }

    /// Compares the brokers' configs now and then.
    async fn compare(&self) {
        loop {
            let found = Disagreement::find(self.broker, self.outer).await;
            if std::mem::replace(&mut *self.outer.disagreement.lock(), found.clone()) != found {
                self.has_strays.notify_one();
            }
            tokio::time::sleep(COMPARE).await;
        }
    }

    fn is_mine(&self, image: &Image, wanted: &Wanted) -> bool {
        let me = self.broker.me;
        owners::owner(image, wanted.topic) == Some(me) && image.gives_roles(me, self.broker.incarnation)
    }

    /// Tells the schedule of each new image. Returns when the metadata has stopped.
    async fn follow(&self) {
        let (mut images, mut was_first) = (self.broker.metadata.images(), false);
        loop {
            let image = images.borrow_and_update().clone();
            let all = names::all(self.broker, &image);
            let namespaces = image.lake.values().map(|t| layout::namespace(&t.location).to_string());
            self.line.namespaces.borrow_mut().extend(namespaces);
            let mine = all.values().filter(|wanted| self.is_mine(&image, wanted));
            let mine =
                mine.map(|wanted| (wanted.name.clone(), self.line.store.uri(&wanted.metadata))).collect();
            {
                let (mut schedule, now_ms) = (self.outer.schedule.lock(), self.now_ms());
                schedule.follow(now_ms, mine);
                schedule.await_saves(now_ms, |name| all.get(name).is_some_and(|wanted| wanted.is_unsaved));
            }
            let is_first = self.is_first(&image);
            let is_any_gone = self.topics.borrow().keys().any(|name| !all.contains_key(name));
            if is_first && (is_any_gone || !was_first) {
                self.has_strays.notify_one();
            }
            let pause = FOLLOW.0 + FOLLOW.1 * u32::try_from(all.len()).unwrap_or(u32::MAX) / 1_000;
            self.topics.replace(all.into_iter().map(|(name, wanted)| (name, wanted.topic)).collect());
            self.followed.notify_one();
            was_first = is_first;
            drop(image);
            tokio::time::sleep(pause.min(10 * FOLLOW.1)).await;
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
                    running.push(self.one(name));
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
    async fn one(&self, name: String) {
        let mut done = self.pass(&name).await;
        for _ in 0..CONFLICTS_MAX {
            if let Err(Conflict(_)) = done {
                done = self.pass(&name).await;
            }
        }
        let (mut schedule, now_ms) = (self.outer.schedule.lock(), self.now_ms());
        let before = schedule.progress(&name, now_ms).and_then(|p| p.failure);
        match done {
            Ok(Some((file, is_written))) => {
                schedule.succeeded(&name, now_ms, &file, is_written);
                before.inspect(|_| {
                    tracing::info!("lake: table {name} is current in {} again", self.outer.place)
                });
            }
            Ok(None) => schedule.left(&name),
            Err(why) => {
                let failure = Failure { is_general: matches!(why, Retry(_)), why: why.to_string() };
                if before.is_none() {
                    tracing::warn!("lake: table {name} cannot be published in {}: {why}", self.outer.place);
                }
                schedule.failed(&name, now_ms, &failure, random(self.broker));
            }
        }
        self.line.was_emptied.take().then(|| schedule.doubt_all(now_ms));
    }

    /// Returns the file that the entry names afterwards, and whether it was written. `None` if the table is not this broker's.
    async fn pass(&self, name: &str) -> Result<Option<(String, bool)>, LakeError> {
        let (mut pass, mut found) = (Pass::default(), None::<Found>);
        loop {
            match (pass.step(), &found) {
                (Step::ReadEntry, _) => {
                    found = self.catalog.read(name).await?;
                    let entry = found.as_ref().map(|found| found.entry.clone());
                    let file = entry.as_ref().filter(|e| e.origin != Origin::Other).map(|e| e.file.as_str());
                    self.outer.schedule.lock().answered(name, self.now_ms(), file);
                    if let Some(own) = found
                        .as_ref()
                        .map(|found| &found.location)
                        .filter(|own| file.is_some_and(|f| f != *own))
                    {
                        self.outer.schedule.lock().also_names(name, self.now_ms(), own);
                    }
                    pass.read_entry(entry);
                }
                (Step::ReadRecord { is_current }, _) => {
                    if is_current {
                        self.catch_up().await?;
                    }
                    pass.read_record(self.record(name), is_current);
                }
                (Step::Create { file }, _) => {
                    self.catalog.create(name, &self.target(&file).await?).await?;
                    return Ok(Some((file, true)));
                }
                (Step::Update { file, is_foreign, .. }, Some(found)) => {
                    self.catalog.update(name, found, &self.target(&file).await?).await?;
                    is_foreign.then(|| self.undid(name, found));
                    return Ok(Some((file, true)));
                }
                (Step::Done(Outcome::InSync), Some(found)) => {
                    return Ok(Some((found.entry.file.clone(), false)));
                }
                (Step::Done(Outcome::Taken), _) => return Err(Refused(TAKEN.into())),
                (Step::Done(_) | Step::Delete | Step::Update { .. }, _) => return Ok(None),
            }
        }
    }

    fn undid(&self, name: &str, found: &Found) {
        self.broker.metrics.lake.undid_foreign_commit();
        let path = catalog::words(&found.location);
        tracing::warn!(
            "lake: table {name} in {} had a version that this cluster has not committed, which is now replaced: {path}. Only \
             brokers may write these tables",
            self.outer.place
        );
    }

    /// Returns once the image has all that was committed before the call.
    pub(super) async fn catch_up(&self) -> Result<(), LakeError> {
        // This command changes nothing, and even a refusal is answered only after it has reached the image.
        let done = self.broker.metadata.propose(Command::RaiseLevel { level: 0 }).await;
        done.map(drop).map_err(|e| Retry(format!("the cluster's metadata is not known to be current: {e}")))
    }

    fn record(&self, name: &str) -> Record {
        let mut schedule = self.outer.schedule.lock();
        let (image, topic) = (self.broker.metadata.image(), self.topics.borrow().get(name).copied());
        let all = topic.into_iter().flat_map(|topic| names::of_topic(self.broker, &image, topic));
        let wanted = all.into_iter().find(|wanted| wanted.name == name && self.is_mine(&image, wanted));
        let Some(file) = wanted.map(|wanted| self.line.store.uri(&wanted.metadata)) else {
            return Record::NotInCharge;
        };
        schedule.may_send(name, self.now_ms(), &file);
        Record::File(file)
    }

    async fn target(&self, file: &str) -> Result<Target, LakeError> {
        let bytes = tiering::read::fetch(&self.line.store, file).await?;
        let table = serde_json::from_slice(&bytes).map_err(|e| Damaged(format!("{file}: {e}")))?;
        Ok(Target { file: file.into(), table })
    }
}
