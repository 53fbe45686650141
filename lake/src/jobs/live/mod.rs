//! Live tables: a committed version plus the records that came since, converted when an engine loads the table.
//!
//! `load` answers one load on the broker that was asked, `round` brings a table's live files up to date, `writer` is the part of
//! the brokers that have the logs, and `expire` deletes old objects. `machine` decides.
//!
//! Invariants:
//! - A load has every record that a `read_committed` consumer could read when it arrived, or it fails.
//! - Nothing is stored while nobody asks or nothing is new, and a load that needs no new column makes no Raft entry.
//! - All state is in the memory of the broker that was asked; losing it only costs another conversion.

pub(crate) mod expire;
mod machine;
mod round;
pub(crate) mod writer;

pub use tiering::iceberg::live::State;

use crate::table::lake::Lake;
use crate::table::names::name_of;
use lipno_broker::broker::Broker;
use machine::REUSE_MS;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use round::{Round, Table};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Retry};
use tiering::pool::Pool;
use tokio::time::Instant;

/// The first and the longest wait before a load tries again.
const AGAIN: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));
/// The most tables whose state is kept between loads.
const TABLES_MAX: usize = 256;

/// One of a topic's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rows {
    Records,
    /// These get no live files, so a load commits what is new.
    DeadLetters,
    /// These two have no live table.
    Latest,
    Log,
}

impl Rows {
    pub fn is_live(self) -> bool {
        matches!(self, Rows::Records | Rows::DeadLetters)
    }
}

struct Entry {
    used_ms: i64,
    table: Arc<tokio::sync::Mutex<Table>>,
    /// Why the last load failed, if it did.
    error: Option<String>,
}

/// The live tables that this broker was asked for.
pub struct Live {
    lake: Arc<Lake>,
    tables: Mutex<BTreeMap<(TopicId, Rows), Entry>>,
    pub(crate) pool: Arc<Pool>,
}

impl Live {
    pub(crate) fn new(lake: &Arc<Lake>, cores: usize) -> Live {
        Live { lake: lake.clone(), tables: Mutex::default(), pool: Arc::new(Pool::awaited(cores as u32 / 2)) }
    }

    fn table(&self, id: (TopicId, Rows), now_ms: i64) -> Arc<tokio::sync::Mutex<Table>> {
        let mut all = self.tables.lock();
        if all.len() >= TABLES_MAX && !all.contains_key(&id) {
            let idle = all.iter().filter(|(_, e)| Arc::strong_count(&e.table) == 1);
            let oldest = idle.min_by_key(|(_, e)| e.used_ms).map(|(id, _)| *id);
            oldest.and_then(|id| all.remove(&id));
        }
        let entry = all.entry(id).or_insert_with(|| Entry { used_ms: 0, table: Arc::default(), error: None });
        entry.used_ms = now_ms;
        entry.table.clone()
    }

    /// Drops the state of tables that nobody has asked for lately.
    pub(crate) fn forget_idle(&self, now_ms: i64) {
        self.tables.lock().retain(|_, e| now_ms - e.used_ms < REUSE_MS);
    }

    /// Why this broker's last load of a topic's live table failed, if it did.
    pub fn error(&self, topic: TopicId) -> Option<String> {
        self.tables.lock().get(&(topic, Rows::Records))?.error.clone()
    }
}

/// The namespace of the live tables of `namespace`.
pub fn namespace(namespace: &str) -> String {
    format!("{namespace}_live")
}

/// The live table of a topic as it is now. Waits for `lake.live.wait.ms` at most; an error says what it waited for.
pub async fn load(broker: &Arc<Broker>, live: &Live, topic: TopicId, rows: Rows) -> Result<State, LakeError> {
    let (began, wait_ms) = (Instant::now(), broker.config.lake.live_wait_ms);
    let until = began + Duration::from_millis(wait_ms);
    let table = live.table((topic, rows), broker.clock.mono_ms());
    let awaited = Arc::new(Mutex::new(String::new()));
    let round = Round {
        broker: broker.clone(),
        lake: live.lake.clone(),
        pool: live.pool.clone(),
        topic,
        rows,
        until,
        awaited: awaited.clone(),
    };
    // In a task of its own, so that other loads get its files even if this client leaves.
    let work = tokio::spawn(tokio::time::timeout_at(until, keep_trying(round, table)));
    let late = |_| Err(Retry(format!("waited {wait_ms} ms (lake.live.wait.ms): {}", awaited.lock())));
    let loaded = work.await.map_or(Err(LakeError::Stopped), |in_time| in_time.unwrap_or_else(late));
    broker.metrics.lake.loaded_live(loaded.is_ok(), began.elapsed());
    let error = loaded.as_ref().err().map(LakeError::to_string);
    let before = live.tables.lock().get_mut(&(topic, rows)).map(|e| std::mem::replace(&mut e.error, error));
    if let (Err(why), Some(None)) = (&loaded, before) {
        tracing::warn!(
            "lake: the live table of {} cannot be loaded: {why}",
            name_of(&broker.metadata.image(), topic)
        );
    }
    loaded
}

async fn keep_trying(round: Round, table: Arc<tokio::sync::Mutex<Table>>) -> Result<State, LakeError> {
    let mut pause = AGAIN.0;
    loop {
        match round.run(&table).await {
            Err(Retry(why) | Conflict(why)) => round.fails(why),
            done => return done,
        }
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(AGAIN.1);
    }
}
