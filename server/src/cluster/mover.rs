//! Drives `rules::cluster::moves`: on the controller, adds replicas to topics and drains brokers.
//!
//! Invariants:
//! - Every command is a compare-and-set, so a controller that was replaced does no harm.
//! - A cluster with nothing to move sets no timer.
//!
//! Spawned by `run`. `left` tells when this broker is decommissioned.

use lipno_broker::broker::Broker;
use lipno_broker::moves;
use metadata::Command;
use std::sync::Arc;
use std::time::Duration;

/// Between two plans, each of which walks all partitions.
const PAUSE: Duration = Duration::from_millis(250);
/// A decommissioned broker keeps serving this long, so that clients and the operator's command learn that it is done.
const SERVE_AFTER_REMOVAL: Duration = Duration::from_secs(2);

fn tell(command: &Command) {
    match command {
        Command::MoveReplicas { moves, .. } => {
            tracing::info!("controller: moving replicas of {} partitions", moves.len())
        }
        Command::RemoveBroker { id, .. } => tracing::info!("controller: broker {} is decommissioned", id.0),
        _ => {}
    }
}

/// Runs until Raft ends.
pub async fn run(broker: Arc<Broker>) {
    let (metadata, raises) = (&broker.metadata, broker.config.cluster.raises_replication);
    let mut images = metadata.images();
    // The version of the last image for which no move was due.
    let mut idle = None;
    loop {
        let image = images.borrow_and_update().clone();
        let mut due =
            Vec::from_iter(rules::cluster::boot::remainder(&image, broker.me, broker.epoch, raises));
        let has_work = rules::cluster::moves::has_work(&image);
        if has_work && idle != Some(image.version) && metadata.leads().is_some() {
            due.extend(moves::due(&broker, &image));
            idle = due.is_empty().then_some(image.version);
        }
        let is_quiet = due.is_empty() && !has_work;
        for command in due {
            match metadata.propose(command.clone()).await {
                Ok(outcome) if outcome.refusal().is_none() => tell(&command),
                failed => tracing::debug!("moves are planned again: {failed:?}"),
            }
        }
        if !is_quiet {
            tokio::time::sleep(PAUSE).await;
        } else if images.changed().await.is_err() {
            return;
        }
    }
}

/// Returns when the broker was decommissioned, and nobody needs it any more.
pub async fn left(broker: &Broker) {
    let mut changes = broker.metadata.changes();
    while !broker.metadata.has_left() {
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
    tokio::time::sleep(SERVE_AFTER_REMOVAL).await;
}
