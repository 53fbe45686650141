//! Views, tables and schemas. Their definitions are records of a compacted topic, so every process sees the same.
//!
//! A *scheduled table* is a materialized view. Each *run* of its query writes rows to a topic of its name.
//!
//! Invariants:
//! - Each statement reads that topic to its end, so it sees what any process has acknowledged before.
//! - The topic is read and written with this process's own login, after the user's rights were checked.
//!
//! `change` turns statements into the edits of a session's `draft`, which `commit` makes true. `catalog` writes definitions,
//! `write` rows, and `topics` makes, moves and deletes topics. `run` is one run, and `scheduler` starts runs and chores.
//! Decisions are in `machine`.

mod catalog;
mod change;
mod commit;
mod draft;
mod encode;
mod kafka;
mod machine;
mod rights;
mod run;
pub mod scheduler;
mod topics;
mod write;

pub use change::{change, request_of};
pub use commit::commit;
pub use draft::Draft;
pub use machine::definition::{Definition, RUN_AT, StoredColumn};
pub use machine::edit::HISTORY;
pub use machine::log::ViewsState;
pub use rights::Rights;

use crate::error::{Error, Result, code, fail};
use crate::lake::broker::{Broker, Login};
use machine::log::Page;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "_lipno_sql";
const PAUSE: Duration = Duration::from_millis(50);
/// How often a wait for a record or for a leader pauses before it gives up.
const PAUSES_MAX: usize = 600;

/// The pause after so many tries. The first are short, because a commit mostly shows within milliseconds.
async fn pause(tries: usize) {
    tokio::time::sleep(PAUSE.min(Duration::from_millis(2 << tries.min(8)))).await;
}

fn random_mark() -> Result<String> {
    let bytes: [u8; 12] =
        ring::rand::generate(&ring::rand::SystemRandom::new()).map_err(Error::internal)?.expose();
    Ok(hex::encode(bytes))
}

pub struct Views {
    pub login: Arc<Login>,
    /// The name of this process in the records of runs.
    owner: String,
    state: Mutex<Arc<ViewsState>>,
    /// By a view's name, held while this process creates, replaces or runs it. DROP does not wait for it, but fences the run.
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl Views {
    pub fn new(login: Arc<Login>, owner: String) -> Views {
        Views { login, owner, state: Mutex::default(), locks: Mutex::default() }
    }

    /// The state at the topic's end. Only what is new since the last call is fetched.
    pub async fn read(&self, broker: &Broker) -> Result<Arc<ViewsState>> {
        for tries in 0..PAUSES_MAX {
            match self.read_to_end(broker).await? {
                state if state.is_torn() => pause(tries).await,
                state => return Ok(state),
            }
        }
        fail!(UNAVAILABLE, "the topic {TOPIC} has a change that is not decided")
    }

    async fn read_to_end(&self, broker: &Broker) -> Result<Arc<ViewsState>> {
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

        for tries in 0..PAUSES_MAX {
            match self.read(broker).await {
                Ok(state) if state.next > offset && is_enough(&state) => return Ok(state),
                Err(error) if error.code != code::UNAVAILABLE => return Err(error),
                other => last_error = other.err().unwrap_or(last_error),
            }
            pause(tries).await;
        }
        Err(last_error)
    }

    fn lock_of(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry(name.into()).or_default().clone()
    }
}
