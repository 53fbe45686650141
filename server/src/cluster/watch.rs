//! Logs the cluster's problems, and counts changes of in-sync replicas and leaders.
//!
//! Invariants:
//! - A problem is logged when it begins and once a minute while it lasts.
//! - A broker without others counts nothing.
//!
//! Spawned by `run`.

use super::status::{Status, missing};
use super::troubles;
use lipno_broker::broker::Broker;
use lipno_broker::metrics::ClusterMetrics;
use metadata::Image;
use protocol::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const LOOK: Duration = Duration::from_secs(1);
const REPEAT_MS: i64 = 60 * 1000;

pub async fn run(broker: Arc<Broker>) {
    tokio::join!(watch_cluster(&broker), tell_troubles(&broker));
}

async fn watch_cluster(broker: &Broker) {
    let mut images = broker.metadata.images();
    if images.wait_for(|image| !image.is_alone()).await.is_err() {
        return;
    }
    let counting = async {
        let mut old = images.borrow_and_update().clone();
        while images.changed().await.is_ok() {
            let new = images.borrow_and_update().clone();
            count_changes(&broker.metrics.cluster, broker.me, &old, &new);
            old = new;
        }
    };
    tokio::join!(counting, tell_problems(broker));
}

async fn tell_troubles(broker: &Broker) {
    let (mut told, mut seen) = (BTreeMap::new(), BTreeSet::new());
    loop {
        tokio::time::sleep(LOOK).await;
        let now_ms = broker.clock.mono_ms();
        told.retain(|_, ms: &mut i64| now_ms - *ms < REPEAT_MS);
        let all = troubles::all(&broker.metadata.image(), &broker.metadata.liveness());
        // A trouble is logged only when seen twice in a row, because the brokers' reports may be half a second apart.
        let before = std::mem::replace(&mut seen, all.iter().map(|t| (t.broker, t.kind.clone())).collect());
        for t in all
            .into_iter()
            .filter(|t| !t.is(troubles::SUSPENDED) && before.contains(&(t.broker, t.kind.clone())))
        {
            told.entry((t.broker, t.kind)).or_insert_with(|| {
                tracing::warn!("cluster: {}", t.sentence);
                now_ms
            });
        }
    }
}

/// Each change counts at the partition's leader, so that the sum over all brokers is the cluster's.
fn count_changes(metrics: &ClusterMetrics, me: BrokerId, old: &Image, new: &Image) {
    for (id, topic) in new.topics.unshared(&old.topics) {
        let Some(before) = old.topics.get(id).filter(|before| !Arc::ptr_eq(before, topic)) else { continue };
        let pairs = before.partitions.iter().zip(&topic.partitions).enumerate();
        for (index, (was, is)) in pairs.filter(|(_, (_, is))| is.leader == me) {
            metrics.isr_shrinks.increment(was.isr.iter().filter(|id| !is.isr.contains(id)).count() as u64);
            metrics.isr_expands.increment(is.isr.iter().filter(|id| !was.isr.contains(id)).count() as u64);
            metrics.elections.increment(u64::from(was.leader != me));
            if was.unclean_epoch != is.unclean_epoch {
                metrics.unclean_elections.increment(1);
                tracing::warn!(
                    "{}-{index}: this broker leads by an unclean election, so acknowledged records may be lost",
                    topic.name
                );
            }
        }
    }
}

async fn tell_problems(broker: &Broker) {
    let (mut seen, mut told, mut repeat_ms) = (None, Vec::new(), 0);
    loop {
        tokio::time::sleep(LOOK).await;
        let (image, quorum) = (broker.metadata.image(), broker.metadata.quorum());
        let (now, now_ms) = (Some((image.version, missing(&image, &quorum))), broker.clock.mono_ms());
        let repeats = now_ms >= repeat_ms;
        if now == seen && !repeats {
            continue;
        }
        let problems = Status::of(broker.me, &image, &quorum).problems;
        problems
            .iter()
            .filter(|p| repeats || !told.contains(*p))
            .for_each(|p| tracing::warn!("cluster: {p}"));
        if problems.is_empty() && !told.is_empty() {
            tracing::info!("cluster: all brokers are there, and all replicas in sync");
        }
        if repeats {
            repeat_ms = now_ms + REPEAT_MS;
        }
        (seen, told) = (now, problems);
    }
}
