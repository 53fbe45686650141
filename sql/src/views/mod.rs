//! Views and scheduled tables. Their definitions are records of a compacted topic, so every process sees the same.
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
pub use machine::log::{Definition, State};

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
pub const RUN_AT: &str = "run_at";
const PAUSE: Duration = Duration::from_millis(50);
/// Of reading until a record shows.
const PAUSES_MAX: usize = 600;

pub struct Views {
    login: Arc<Login>,
    /// The name of this process in the records of runs.
    owner: String,
    state: Mutex<Arc<State>>,
    /// By a view's name, held while it is changed or run.
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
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

    fn need(&self, operation: &str, topic: &str) -> Result<()> {
        if !self.operations.iter().any(|own| own == operation) {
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
    pub fn is_by(&self, login: &Login) -> bool {
        self.creator.principal == login.principal()
    }

    pub fn columns(&self) -> impl Iterator<Item = (&str, Ty)> {
        self.shape.iter().map(|(name, ty)| (name.as_str(), Ty::named(ty).unwrap_or(Ty::Text)))
    }

    /// Of a scheduled table: each column's name, its name in the topic, and its type.
    pub fn stored(&self) -> Vec<(String, String, Ty)> {
        let stored = self.schedule.iter().flat_map(|schedule| &schedule.stored);
        self.columns().zip(stored).map(|((name, ty), stored)| (name.into(), stored.clone(), ty)).collect()
    }
}

impl Views {
    pub fn new(login: Arc<Login>, owner: String) -> Views {
        Views { login, owner, state: Mutex::default(), locks: Mutex::default() }
    }

    pub async fn read(&self, broker: &Broker) -> Result<Arc<State>> {
        let mut state = self.state.lock().clone();
        let mut from = Some(state.cursor());
        while let Some(offset) = from {
            let page: Page = broker
                .get(&self.login, "/sql/v1/definitions", &[("offset", &offset.to_string())])
                .await
                .map_err(|e| match e.code {
                    code::FORBIDDEN | code::NO_LOGIN => Error::new(
                        code::FORBIDDEN,
                        format!("this process has no login that may read the topic {TOPIC}"),
                    ),
                    _ => Error::new(e.code, format!("the topic {TOPIC} cannot be read: {e}")),
                })?;
            if page.topic_id == state.topic_id && page.end <= offset {
                break;
            }
            from = Arc::make_mut(&mut state).apply(offset, page);
        }
        let mut kept = self.state.lock();
        if state.topic_id != kept.topic_id || state.next >= kept.next {
            *kept = state.clone();
        }
        Ok(state)
    }

    /// Reads until the state has the record at `offset` and `is_enough`, because a new leader shows the last records a moment later.
    async fn read_past(
        &self,
        broker: &Broker,
        offset: i64,
        is_enough: impl Fn(&State) -> bool,
    ) -> Result<Arc<State>> {
        let mut why = Error::new(
            code::UNAVAILABLE,
            format!("the topic {TOPIC} has a run that is not decided, or cannot be read"),
        );
        for _ in 0..PAUSES_MAX {
            match self.read(broker).await {
                Ok(state) if state.next > offset && is_enough(&state) => return Ok(state),
                Err(e) if e.code != code::UNAVAILABLE => return Err(e),
                other => why = other.err().unwrap_or(why),
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(why)
    }

    fn lock_of(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = self.locks.lock();
        all.retain(|_, lock| Arc::strong_count(lock) > 1);
        all.entry(name.into()).or_default().clone()
    }
}
