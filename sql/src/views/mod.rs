//! Views and scheduled tables. Their definitions are records of a compacted topic, so every process sees the same.
//!
//! A *scheduled table* is a materialized view. Each *run* of its query writes rows to a topic of its name.
//!
//! Invariants:
//! - Each statement reads that topic to its end, so it sees what any process has acknowledged before.
//! - The topic is read and written with this process's own login, after the user's rights were checked.
//!
//! `change` has the statements, `run` one run, and `scheduler` starts runs. Decisions are in `machine`.

mod change;
mod encode;
mod kafka;
mod machine;
mod run;
pub mod scheduler;

pub use change::change;
pub use machine::log::{Definition, ViewsState};

use crate::error::{Error, Result, code, fail};
use crate::lake::broker::{Broker, Login};
use crate::values::Ty;
use machine::log::{Creator, Page};
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "_lipno_sql";
/// Follows a scheduled table's name, for all its runs.
pub const HISTORY: &str = "_history";
/// The column with the time of the run that has written a row.
pub const RUN_AT: &str = "run_at";
const PAUSE: Duration = Duration::from_millis(50);
/// How often a wait for a record or for a leader pauses before it gives up.
const PAUSES_MAX: usize = 600;

pub struct Views {
    login: Arc<Login>,
    /// The name of this process in the records of runs.
    owner: String,
    state: Mutex<Arc<ViewsState>>,
    /// By a view's name, held while this process creates, replaces or runs it. DROP does not wait for it, but fences the run.
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

/// A column of a scheduled table.
#[derive(Clone)]
pub struct StoredColumn {
    pub name: String,
    /// Its name in the topic's records and table.
    pub stored_name: String,
    pub ty: Ty,
}

/// What somebody may do with a topic.
#[derive(Deserialize)]
struct Rights {
    #[serde(flatten)]
    who: Creator,
    operations: Vec<String>,
    /// `None` if there is no such topic, or the asker may not describe it.
    topic_id: Option<String>,
}

impl Rights {
    /// Those of the login, or of somebody whom it may ask about.
    async fn of(broker: &Broker, login: &Login, other: Option<&Creator>, topic: &str) -> Result<Rights> {
        let (principal, address) =
            other.map(|who| (who.principal.as_str(), who.address.as_str())).unwrap_or_default();
        broker
            .get(login, "/sql/v1/rights", &[("topic", topic), ("principal", principal), ("address", address)])
            .await
    }

    fn require(&self, operation: &str, topic: &str) -> Result<()> {
        if !self.operations.iter().any(|granted| granted == operation) {
            fail!(
                FORBIDDEN,
                "permission denied: {} lacks {operation} on the topic {topic}",
                self.who.principal
            );
        }
        Ok(())
    }
}

impl Definition {
    pub fn is_created_by(&self, login: &Login) -> bool {
        self.creator.principal == login.principal()
    }

    /// The names and types that its query had at its creation.
    pub fn columns(&self) -> impl Iterator<Item = (&str, Ty)> {
        self.shape.iter().map(|(name, ty)| (name.as_str(), Ty::named(ty).unwrap_or(Ty::Text)))
    }

    /// Empty unless it is a scheduled table.
    pub fn stored_columns(&self) -> Vec<StoredColumn> {
        let stored = self.schedule.iter().flat_map(|schedule| &schedule.stored);
        self.columns()
            .zip(stored)
            .map(|((name, ty), stored)| StoredColumn { name: name.into(), stored_name: stored.clone(), ty })
            .collect()
    }
}

impl Views {
    pub fn new(login: Arc<Login>, owner: String) -> Views {
        Views { login, owner, state: Mutex::default(), locks: Mutex::default() }
    }

    /// The state at the topic's end. Only what is new since the last call is fetched.
    pub async fn read(&self, broker: &Broker) -> Result<Arc<ViewsState>> {
        let mut state = self.state.lock().clone();
        // From the first record whose transaction was still open, or else from the first unread one.
        let mut from = Some(state.cursor());
        while let Some(offset) = from {
            let page: Page = broker
                .get(&self.login, "/sql/v1/definitions", &[("offset", &offset.to_string())])
                .await
                .map_err(|error| match error.code {
                    code::FORBIDDEN | code::NO_LOGIN => Error::new(
                        code::FORBIDDEN,
                        format!("this process has no login that may read the topic {TOPIC}"),
                    ),
                    _ => Error::new(error.code, format!("the topic {TOPIC} cannot be read: {error}")),
                })?;
            if page.topic_id == state.topic_id && page.end <= offset {
                break;
            }
            // Gives the offset to go on from, or `None` at the topic's end.
            from = Arc::make_mut(&mut state).apply(offset, page);
        }

        // Another statement may have read further meanwhile.
        let mut shared = self.state.lock();
        if state.topic_id != shared.topic_id || state.next >= shared.next {
            *shared = state.clone();
        }
        Ok(state)
    }

    /// Reads until the state has the record at `offset` and `is_enough`, because a new leader shows the last records a moment later.
    async fn read_past(
        &self,
        broker: &Broker,
        offset: i64,
        is_enough: impl Fn(&ViewsState) -> bool,
    ) -> Result<Arc<ViewsState>> {
        let mut last_error = Error::new(
            code::UNAVAILABLE,
            format!("the topic {TOPIC} has a run that is not decided, or cannot be read"),
        );

        for _ in 0..PAUSES_MAX {
            match self.read(broker).await {
                Ok(state) if state.next > offset && is_enough(&state) => return Ok(state),
                Err(error) if error.code != code::UNAVAILABLE => return Err(error),
                other => last_error = other.err().unwrap_or(last_error),
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(last_error)
    }

    fn lock_of(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry(name.into()).or_default().clone()
    }
}
