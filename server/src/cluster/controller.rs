//! Drives `rules::cluster::controller`: gives it the brokers' liveness, and proposes what it decides.
//!
//! Invariants:
//! - The loop runs on Raft's thread, also while the broker still opens its logs.
//! - A command is proposed in the term in which it was decided, or not at all.
//! - Only the Raft leader of a cluster with several brokers sets a timer.
//!
//! Spawned by `cluster::member`.

use lipno_broker::clock::Clock;
use lipno_broker::config::ClusterConfig;
use metadata::{Command, Outcome};
use protocol::ids::BrokerId;
use raft::{Liveness, Metadata};
use rules::cluster::controller::{Contact, Controller, Settings};
use std::time::Duration;
use tokio::task::JoinSet;

const TICK: Duration = Duration::from_millis(50);
/// The tick while there is nothing to do and no broker refuses connections.
const CALM_TICK: Duration = Duration::from_millis(250);
/// The most proposals in flight. Further ones are dropped, because the controller repeats what the image does not show.
const PROPOSED_MAX: usize = 64;

pub fn settings(config: &ClusterConfig) -> Settings {
    Settings {
        session_timeout_ms: config.session_timeout_ms as i64,
        balance_ms: config.balance_ms,
        slow_ms: config.slow_broker_ms,
        ..Settings::default()
    }
}

fn contact(all: &[Liveness], id: BrokerId, now_ms: i64) -> Contact {
    let ago = |ms: u64| now_ms.saturating_sub_unsigned(ms);
    all.iter().find(|l| l.broker == id).map_or_else(Contact::default, |l| Contact {
        heard: l.incarnation.map(|incarnation| (incarnation, ago(l.silent_ms))),
        refused_since_ms: l.refused_ms.map(ago),
        behind_at: l.behind_at,
        unreached: l.report.as_ref().map(|r| r.unreached.clone()).unwrap_or_default(),
        latencies: l.report.as_ref().map(|r| r.latencies).unwrap_or_default(),
    })
}

async fn propose(metadata: Metadata, term: u64, command: Command) {
    let what = match &command {
        Command::FenceBroker { id, .. } => {
            format!("fencing broker {}, which does not answer or follows no metadata", id.0)
        }
        Command::UnfenceBroker { id, .. } => format!("unfencing broker {}, which is heard again", id.0),
        Command::AlterPartitions { id, changes, .. } => {
            format!("taking {} partitions of broker {} off a link that fails", changes.len(), id.0)
        }
        _ => "giving partitions back to their preferred leaders".into(),
    };
    match metadata.propose_here(term, command).await {
        Ok(Outcome::Refused(why)) => tracing::debug!("controller: {what}: {why}"),
        Ok(_) => tracing::info!("controller: {what}"),
        Err(e) => tracing::debug!("controller: {what}: {e}"),
    }
}

/// Runs until Raft ends.
pub async fn run(metadata: Metadata, mut controller: Controller, clock: Clock) {
    let mut changes = metadata.changes();
    let (mut led, mut proposed) = (None, JoinSet::new());
    loop {
        let image = metadata.newest_image();
        let leads = metadata.leads().filter(|_| !image.is_alone());
        if std::mem::replace(&mut led, leads) != leads {
            controller.resign();
            metadata.report(|r| r.too_slow = None);
        }
        let Some(term) = leads else {
            match changes.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        };
        while proposed.try_join_next().is_some() {}
        let (all, now_ms) = (metadata.liveness(), clock.mono_ms());
        let commands = controller.tick(now_ms, &image, |id| contact(&all, id, now_ms));
        metadata.report(|r| r.too_slow = controller.too_slow());
        let is_calm = commands.is_empty() && all.iter().all(|l| l.refused_ms.is_none());
        for command in commands.into_iter().take(PROPOSED_MAX.saturating_sub(proposed.len())) {
            proposed.spawn(propose(metadata.clone(), term, command));
        }
        if is_calm && tokio::time::timeout(CALM_TICK, changes.changed()).await.is_err() {
            continue;
        }
        tokio::time::sleep(TICK).await;
    }
}
