//! Lets a commit that keeps losing to other brokers win, by asking them to pause their commits of rows to that table.
//!
//! Invariants:
//! - Only progress depends on a pause, never correctness, because every commit is a compare-and-set.
//! - A pause ends unless it is renewed, so a broker that dies does not block the others for long.
//!
//! Called by all code that commits to a shared lake.

use crate::Lake;
use crate::cluster::questions::{self, Question};
use lipno_broker::broker::Broker;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const RENEW: Duration = Duration::from_secs(1);
const LASTS_MS: i64 = 3_000;
/// Limits a pause to about this many seconds, whatever the commit waits for.
const RENEWALS_MAX: usize = 60;
const LOOK: Duration = Duration::from_millis(20);

/// The pauses that other brokers have asked for, each with its end on the monotonic clock.
#[derive(Default)]
pub struct Pauses(Mutex<BTreeMap<(TopicId, u64), i64>>);

impl Pauses {
    /// Begins, renews or ends a pause.
    pub fn set(&self, topic: TopicId, id: u64, is_over: bool, now_ms: i64) {
        let mut all = self.0.lock();
        all.insert((topic, id), if is_over { now_ms } else { now_ms + LASTS_MS });
        all.retain(|_, end_ms| *end_ms > now_ms);
    }

    fn has(&self, topic: TopicId, now_ms: i64) -> bool {
        self.0.lock().range((topic, 0)..=(topic, u64::MAX)).any(|(_, end_ms)| *end_ms > now_ms)
    }

    /// Waits until no broker asks for a pause of this table.
    pub async fn wait(&self, broker: &Broker, topic: TopicId) {
        while self.has(topic, broker.clock.now().mono_ms) {
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// The other writers wait until this is dropped.
pub struct Pause {
    _keep: oneshot::Sender<()>,
}

/// Asks the other writers for a pause; `None` if the lake is not shared.
pub async fn ask_for(broker: &Arc<Broker>, lake: &Lake, topic: TopicId) -> Option<Pause> {
    broker.metadata.image().shared_lake.as_ref()?;
    let id = u64::from_be_bytes(*broker.fresh_uuid().0.last_chunk().unwrap_or(&[0; 8]));
    tell(broker, Question::Pause { topic, id, is_over: false }).await;
    let (broker, (_keep, mut kept)) = (broker.clone(), oneshot::channel());
    lake.runtime.spawn(async move {
        for _ in 0..RENEWALS_MAX {
            let is_over = tokio::time::timeout(RENEW, &mut kept).await.is_ok();
            tell(&broker, Question::Pause { topic, id, is_over }).await;
            if is_over {
                return;
            }
        }
    });
    Some(Pause { _keep })
}

async fn tell(broker: &Broker, question: Question) {
    let answers = questions::writers::<()>(broker, &broker.metadata.image(), &question, RENEW).await;
    for why in answers.into_iter().filter_map(Result::err) {
        tracing::debug!("lake: a broker may go on committing: {why}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::Uuid;

    #[test]
    fn a_pause_lasts_until_its_own_end_or_until_it_is_not_renewed() {
        let (pauses, [a, b]) = (Pauses::default(), [1, 2].map(|n| TopicId(Uuid([n; 16]))));
        pauses.set(a, 1, false, 0);
        pauses.set(a, 2, false, 10);
        pauses.set(a, 1, true, 20);
        assert!(pauses.has(a, 20) && !pauses.has(b, 20));
        assert!(!pauses.has(a, 10 + LASTS_MS));
        pauses.set(a, 2, true, 30);
        assert!(pauses.0.lock().is_empty());
    }
}
