//! Proposes the replicas' ISR changes to the cluster.
//!
//! Invariants:
//! - A replica learns the outcome of a proposal only from the image.
//! - A proposal that hangs does not delay the replicas' ticks.
//! - A broker without replicated partitions sets no timer.

use crate::broker::Broker;
use crate::request::old_metadata;
use crate::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::Command;
use replica::replicas::TICK_MS;
use std::collections::BTreeSet;
use std::time::Duration;

/// Proposals in flight. Further ones are dropped, because replicas repeat a proposal until the image shows its outcome.
const PROPOSALS_MAX: usize = 64;

/// Runs until the metadata stops.
pub async fn run(broker: &Broker) {
    let set = broker.replicas.set();
    let mut images = broker.metadata.images();
    let mut proposals = FuturesUnordered::new();
    loop {
        let needs_ticks = set.needs_ticks();
        if needs_ticks {
            let now = broker.clock.now();
            let silent_ms = i64::try_from(broker.metadata.controller_silent_ms()).ok();
            let commands = set.tick(now, silent_ms.map(|ms| now.mono_ms - ms));
            broker.groups.set_cut_off(cut_off(broker, OFFSETS_TOPIC));
            broker.txns.set_cut_off(cut_off(broker, TRANSACTIONS_TOPIC));
            broker.registry.handle.set_cut_off(cut_off(broker, crate::registry::TOPIC));
            let room = PROPOSALS_MAX - proposals.len();
            proposals.extend(commands.into_iter().take(room).map(|c| propose(broker, c)));
        }
        tokio::select! {
            changed = images.changed() => if changed.is_err() {
                return;
            },
            () = tokio::time::sleep(Duration::from_millis(TICK_MS as u64)), if needs_ticks => {}
            Some(()) = proposals.next() => {}
        }
    }
}

/// The partitions of a topic whose leader is here and cut off.
fn cut_off(broker: &Broker, topic: &str) -> BTreeSet<i32> {
    let topic = old_metadata::is_old(broker).then(|| broker.topics.by_name(topic)).flatten();
    topic.iter().flat_map(|t| t.locals()).filter(|r| r.is_cut_off()).map(|r| r.id.partition.0).collect()
}

async fn propose(broker: &Broker, command: Command) {
    if let Err(e) = broker.metadata.propose(command).await {
        tracing::debug!("a change of in-sync replicas is proposed again unless the image shows it: {e}");
    }
}
