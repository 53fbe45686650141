//! The pauses of commits that other brokers have asked this one for. A broker asks when its own commit to a table keeps
//! losing the race.

use lipno_broker::broker::Broker;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A pause that is not renewed ends after this time.
const LASTS_MS: i64 = 3_000;
const POLL_EVERY: Duration = Duration::from_millis(20);

/// The pauses that other brokers have asked for, each with its end on the monotonic clock.
#[derive(Default)]
pub struct RequestedPauses(Mutex<BTreeMap<(TopicId, u64), i64>>);

impl RequestedPauses {
    /// Begins, renews or ends a pause. The broker that asks chooses `id`, so that it ends only its own pause.
    pub fn set(&self, topic: TopicId, id: u64, is_over: bool, now_ms: i64) {
        let mut ends = self.0.lock();
        ends.insert((topic, id), if is_over { now_ms } else { now_ms + LASTS_MS });
        ends.retain(|_, end_ms| *end_ms > now_ms);
    }

    fn is_paused(&self, topic: TopicId, now_ms: i64) -> bool {
        self.0.lock().range((topic, 0)..=(topic, u64::MAX)).any(|(_, end_ms)| *end_ms > now_ms)
    }

    /// Waits until no broker asks for a pause of this table.
    pub async fn wait(&self, broker: &Broker, topic: TopicId) {
        while self.is_paused(topic, broker.clock.now().mono_ms) {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::Uuid;

    #[test]
    fn a_pause_lasts_until_its_own_end_or_until_it_is_not_renewed() {
        let pauses = RequestedPauses::default();
        let [a, b] = [1, 2].map(|n| TopicId(Uuid([n; 16])));
        pauses.set(a, 1, false, 0);
        pauses.set(a, 2, false, 10);
        pauses.set(a, 1, true, 20);
        assert!(pauses.is_paused(a, 20) && !pauses.is_paused(b, 20));
        assert!(!pauses.is_paused(a, 10 + LASTS_MS));
        pauses.set(a, 2, true, 30);
        assert!(pauses.0.lock().is_empty());
    }
}
