//! Measures this broker's latencies for its reports, and tracks whether the controller has found it too slow.
//!
//! Invariants:
//! - A broker that has stepped aside stays aside through a change of controller.
//! - It returns by itself once no controller reports it as too slow.
//!
//! The decision is made in `rules::cluster::controller`. Called by the network threads and by `housekeeping`.

use crate::broker::Broker;
use metadata::Latencies;
use parking_lot::Mutex;
use rules::cluster::controller::Recent;
use std::sync::Arc;
use std::time::Duration;

/// The interval between two samples of a network thread.
const TURN_EVERY_MS: i64 = 1_000;
/// How long a controller's verdict stays valid. It is longer than an election takes.
const TOLD_MS: i64 = 5_000;
/// Older reports are ignored, because their broker is missing.
const FRESH_MS: u64 = 2_000;

#[derive(Default)]
struct State {
    turns: Recent,
    told_ms: Option<i64>,
    latencies: Latencies,
}

#[derive(Default)]
pub struct Slowness(Mutex<State>);

fn in_words(latencies: Latencies) -> String {
    let [sync, turn] = [latencies.sync_ms, latencies.turn_ms].map(Option::unwrap_or_default);
    format!("syncs take {sync} ms, and requests wait {turn} ms for a thread")
}

impl Slowness {
    /// This broker's latencies in words, while it has stepped aside.
    pub fn why_aside(&self) -> Option<String> {
        Some(self.0.lock().latencies).filter(|p| p.is_aside).map(in_words)
    }
}

/// Measures how late timers fire on the thread that runs it. It never returns.
pub async fn time_turns(broker: Arc<Broker>) {
    loop {
        let due_ms = broker.clock.mono_ms() + TURN_EVERY_MS;
        tokio::time::sleep(Duration::from_millis(TURN_EVERY_MS as u64)).await;
        let now_ms = broker.clock.mono_ms();
        broker.slowness.0.lock().turns.add(now_ms, now_ms.abs_diff(due_ms));
    }
}

/// Reports this broker's latencies; returns whether it is to step aside. `sync_ms` is the median of its slowest log dir.
pub fn look(broker: &Broker, sync_ms: Option<u32>) -> bool {
    let mut heard = broker.metadata.liveness().into_iter().filter(|l| l.silent_ms < FRESH_MS);
    let is_told = heard.any(|l| l.report.is_some_and(|r| r.too_slow == Some(broker.me)));
    let (now_ms, mut s) = (broker.clock.mono_ms(), broker.slowness.0.lock());
    s.told_ms = if is_told { Some(now_ms) } else { s.told_ms.filter(|ms| now_ms - ms < TOLD_MS) };
    let latencies = Latencies { sync_ms, turn_ms: s.turns.median(now_ms), is_aside: s.told_ms.is_some() };
    let before = std::mem::replace(&mut s.latencies, latencies);
    drop(s);
    broker.metadata.report(|r| r.latencies = latencies);
    match (before.is_aside, latencies.is_aside) {
        (false, true) => tracing::warn!(
            "this broker is much slower than the others ({}): partitions with enough other replicas in sync go on without it",
            in_words(latencies)
        ),
        (true, false) => tracing::info!("this broker is as fast as the others again"),
        _ => {}
    }
    latencies.is_aside
}
