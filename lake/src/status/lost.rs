//! Finds the tables that lack files, so that the status can say so.
//!
//! Invariants:
//! - A table's files are listed only after it has become a suspect.
//! - A finding counts only if the table's version stayed the same throughout the check.
//! - Only tables that still get rows are checked, so `lake.mode=off` clears a finding.
//!
//! Spawned by `crate::start`. Code that fails to read a table calls `suspect`.

use crate::cluster::role;
use crate::cold::{self, Harm};
use crate::{Lake, record, wants};
use lipno_broker::broker::Broker;
use metadata::LakeTable;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Retry};
use tiering::iceberg::manifest::DataFile;
use tiering::read;
use tiering::store::Store;

/// The shortest pause between two checks. The pause is `SLOWNESS` times as long as the last check, because a listing can be
/// large.
const PAUSE: Duration = Duration::from_secs(2);
/// Small, because a finding holds releases back until the next check, also if its file is back.
const SLOWNESS: u32 = 5;
/// In a folder, each check looks for the metadata files of this many tables, in rotation.
const GLANCES: usize = 8;

/// What is wrong with a table.
#[derive(Debug, PartialEq, Eq)]
pub struct Loss {
    /// The first problem that was found.
    pub why: String,
    /// Rows in files that are still there; `None` if the metadata cannot be read.
    pub intact_rows: Option<i64>,
    /// The data files that are missing or too short; empty if the metadata cannot be read.
    pub files: Vec<DataFile>,
}

/// What a table, its dead letters or its `<table>_log` lack. An error says that the store did not answer.
pub async fn of(store: &Store, table: &LakeTable) -> Result<Option<Loss>, LakeError> {
    let dead = Vec::from_iter(table.dead_letters.iter().chain(table.log()).map(record::as_table));
    let (mut first, mut intact_rows, mut lacking) = (None, 0, Vec::new());
    for t in [table].into_iter().chain(&dead).filter(|t| !t.metadata.is_empty()) {
        let files = async {
            match record::metadata(store, t).await?.current() {
                Some(snapshot) => read::live_files(store, snapshot).await,
                None => Ok(Vec::new()),
            }
        };
        let files = files.await;
        let there = store.list_all(&t.location).await?;
        let there: BTreeMap<String, u64> =
            there.iter().map(|found| (store.uri(&found.path), found.bytes)).collect();
        let lack = |f: &DataFile| match there.get(&f.path) {
            None => Some(format!("{} is missing", f.path)),
            Some(bytes) if *bytes < f.bytes.unsigned_abs() => {
                Some(format!("{} has only {bytes} of {} bytes", f.path, f.bytes))
            }
            Some(_) => None,
        };
        let files = match files {
            Ok(files) => files,
            Err(e @ Retry(_)) => return Err(e),
            Err(e) => return Ok(Some(Loss { why: e.to_string(), intact_rows: None, files: Vec::new() })),
        };
        first = first.or_else(|| files.iter().find_map(lack));
        intact_rows += files.iter().filter(|f| lack(f).is_none()).map(|f| f.rows).sum::<i64>();
        lacking.extend(files.into_iter().filter(|f| lack(f).is_some()));
    }
    Ok(first.map(|why| Loss { why, intact_rows: Some(intact_rows), files: lacking }))
}

/// The tables that are suspected, each with what it lacks once that is known.
#[derive(Default)]
pub struct Lost(Mutex<BTreeMap<TopicId, Option<Harm>>>);

impl Lost {
    /// Marks a table for the next check, because a part of it could not be read.
    pub fn suspect(&self, topic: TopicId) {
        self.0.lock().entry(topic).or_default();
    }

    /// Takes a finding back, because the table was repaired.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.0.lock().remove(&topic);
    }

    /// The topics whose tables are known to lack files.
    pub fn topics(&self) -> BTreeSet<TopicId> {
        self.0.lock().iter().filter(|(_, why)| why.is_some()).map(|(id, _)| *id).collect()
    }

    pub fn why(&self, topic: TopicId) -> Option<String> {
        self.0.lock().get(&topic)?.as_ref().map(|harm| harm.why.clone())
    }

    /// Whether a cold topic's logs may have the only copy of records that its table lacks.
    pub fn holds_logs(&self, topic: TopicId) -> bool {
        matches!(self.0.lock().get(&topic), Some(Some(Harm { is_given_up: false, .. })))
    }
}

fn table(broker: &Broker, topic: TopicId) -> Option<Arc<LakeTable>> {
    broker.topics.by_id(topic).filter(|t| wants(t))?;
    broker.metadata.image().lake.get(&topic).filter(|t| !t.metadata.is_empty()).cloned()
}

/// Suspects the next few tables after `last` if their metadata file is gone; returns the last of them.
async fn glance(broker: &Broker, lake: &Lake, store: &Store, last: Option<TopicId>) -> Option<TopicId> {
    let image = broker.metadata.image();
    let next: Vec<TopicId> = image.lake.keys().copied().filter(|id| Some(*id) > last).take(GLANCES).collect();
    drop(image);
    for (id, table) in next.iter().filter_map(|id| Some((*id, table(broker, *id)?))) {
        if role::owns(broker, id) && store.is_gone(&table.metadata).await.unwrap_or(true) {
            lake.lost.suspect(id);
        }
    }
    next.get(GLANCES - 1).copied()
}

async fn examine(broker: &Broker, lake: &Lake, store: &Store, topic: TopicId) {
    let Some(seen) = table(broker, topic) else { return drop(lake.lost.0.lock().remove(&topic)) };
    // An unreachable store is a separate problem, so the table's entry stays as it was.
    let Ok(loss) = of(store, &seen).await else { return };
    match loss {
        None => drop(lake.lost.0.lock().remove(&topic)),
        Some(Loss { why, files, .. })
            if table(broker, topic).is_some_and(|now| now.version == seen.version) =>
        {
            let image = broker.metadata.image();
            let why = crate::repair::with_advice(&image, topic, &why);
            let is_given_up = !files.is_empty() && files.iter().all(|f| cold::is_given_up(&image, topic, f));
            if lake
                .lost
                .0
                .lock()
                .insert(topic, Some(Harm { why: why.clone(), is_given_up }))
                .flatten()
                .is_none()
            {
                tracing::warn!("lake: table {} lacks files: {why}", seen.table);
            }
        }
        Some(_) => {}
    }
}

/// Sleeps for `pause`, or until a table that lacks files is repaired, which another broker may do.
async fn rest(broker: &Broker, lake: &Lake, pause: Duration) {
    let harmed = lake.lost.topics();
    let repairs = || Vec::from_iter(harmed.iter().map(|topic| Some(table(broker, *topic)?.repair.clone())));
    let before = repairs();

    let mut left = pause;
    while !left.is_zero() && repairs() == before {
        tokio::time::sleep(left.min(PAUSE)).await;
        left = left.saturating_sub(PAUSE);
    }
}

/// Runs until the broker stops.
pub async fn run(broker: Arc<Broker>, lake: Arc<Lake>) {
    if !role::until_writer(&broker).await {
        return;
    }
    // A restore may have found these damaged, which the status must say even if no record or reader comes.
    for (topic, _) in broker.metadata.image().lake.iter().filter(|(_, table)| table.is_unverified) {
        lake.lost.suspect(*topic);
    }

    let (mut last, mut pause) = (None, PAUSE);
    while role::until_writer(&broker).await {
        rest(&broker, &lake, pause).await;
        let (b, l, began_ms) = (broker.clone(), lake.clone(), broker.clock.mono_ms());
        let look = async move {
            let store = l.store().ok()?;
            let last = if store.is_folder() { glance(&b, &l, &store, last).await } else { None };
            let suspects: Vec<TopicId> = l.lost.0.lock().keys().copied().collect();
            for topic in suspects {
                examine(&b, &l, &store, topic).await;
            }
            last
        };
        // A broker without tables opens no store and starts no thread.
        if !broker.metadata.image().lake.is_empty() {
            last = lake.tasks.handle().spawn(look).await.unwrap_or_default();
        }
        let took_ms = u64::try_from(broker.clock.mono_ms() - began_ms).unwrap_or(0);
        pause = (SLOWNESS * Duration::from_millis(took_ms)).clamp(PAUSE, 150 * PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn metadata_that_is_missing_is_a_loss_and_a_read_that_fails_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let table = LakeTable { location: "ns/t".into(), metadata: "v1.json".into(), ..LakeTable::default() };
        assert!(of(&store, &table).await.unwrap().unwrap().why.ends_with("v1.json is missing"));
        // A link to itself fails every read, while the table's folder can still be listed.
        std::os::unix::fs::symlink("v1.json", dir.path().join("v1.json")).unwrap();
        assert!(matches!(of(&store, &table).await, Err(Retry(_))));
    }
}
