//! Takes a census again and again while a console is in use, and keeps the last one and the history.
//!
//! Invariants:
//! - Nothing runs until the first call. After an hour without one, the task ends and its memory is freed.
//! - A call after a change through this console waits for a census that began after the change.
//! - A large cluster is counted less often, so that counting takes little of its CPU.

use super::census::{self, Census};
use super::history::{self, History, Key, Values};
use lipno_broker::broker::Broker;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// More changes than any census has seen.
const ALWAYS: u64 = u64::MAX;

#[derive(Default)]
pub struct Watch {
    /// When the last call came; `None` while no task runs.
    asked_ms: Mutex<Option<i64>>,
    changes: AtomicU64,
    /// The last census, and `changes` when it began.
    last: Mutex<Option<(u64, Arc<Census>)>>,
    /// Held while a census is taken.
    taking: tokio::sync::Mutex<()>,
    pub history: Mutex<History>,
}

impl Watch {
    /// Something was changed through the console.
    pub fn changed(&self) {
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    fn since(&self, changes: u64) -> Option<Arc<Census>> {
        self.last.lock().as_ref().filter(|(seen, _)| *seen >= changes).map(|(_, census)| census.clone())
    }

    /// Takes one, unless another caller has meanwhile taken one that began after so many changes.
    async fn take(&self, broker: &Arc<Broker>, changes: u64) -> Arc<Census> {
        let _alone = self.taking.lock().await;
        if let Some(census) = self.since(changes) {
            return census;
        }
        let is_sample = changes == ALWAYS || self.last.lock().is_none();
        let changes = self.changes.load(Ordering::Acquire);
        let mut census = census::take(broker).await;
        // A census after a change is no sample, because rates over moments would jump.
        if is_sample {
            let image = broker.metadata.image();
            self.history.lock().add(broker.clock.mono_ms(), &census, |id| image.topics.get(&id).is_some());
        }
        census.flows.clear();
        let census = Arc::new(census);
        *self.last.lock() = Some((changes, census.clone()));
        census
    }

    /// The last census, which is some seconds old at most.
    pub async fn census(self: &Arc<Self>, broker: &Arc<Broker>) -> Arc<Census> {
        if self.asked_ms.lock().replace(broker.clock.mono_ms()).is_none() {
            tokio::spawn(self.clone().run(broker.clone()));
        }
        let changes = self.changes.load(Ordering::Acquire);
        match self.since(changes) {
            Some(census) => census,
            None => self.take(broker, changes).await,
        }
    }

    /// Runs on the HTTP port's runtime, and so ends with the port at the latest.
    async fn run(self: Arc<Self>, broker: Arc<Broker>) {
        let mut pause_ms = history::PAUSE_MS.0;
        loop {
            tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
            let began_ms = broker.clock.mono_ms();
            self.take(&broker, ALWAYS).await;
            let (now_ms, mut asked_ms) = (broker.clock.mono_ms(), self.asked_ms.lock());
            pause_ms = match history::pause_ms(now_ms - began_ms, now_ms - asked_ms.unwrap_or(now_ms)) {
                Some(ms) => ms,
                None => {
                    (*asked_ms, *self.last.lock(), *self.history.lock()) = Default::default();
                    return;
                }
            };
        }
    }

    /// The points of a series, which is kept from now on.
    pub fn points(&self, broker: &Broker, key: &Key) -> Vec<(i64, Values)> {
        let mut history = self.history.lock();
        history.want(key, broker.clock.mono_ms());
        history.points(key)
    }
}

/// Points as rows of JSON: the time in milliseconds since 1970, and the first `count` values.
pub fn rows(broker: &Broker, points: impl IntoIterator<Item = (i64, Values)>, count: usize) -> Value {
    let now = broker.clock.now();
    let row = |(ms, values): (i64, Values)| {
        let values = values.into_iter().take(count).map(|v| json!((v * 100.0).round() / 100.0));
        Value::from_iter([json!(now.wall_ms - (now.mono_ms - ms))].into_iter().chain(values))
    };
    points.into_iter().map(row).collect()
}
