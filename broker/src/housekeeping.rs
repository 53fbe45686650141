//! Periodic work: retention, `flush.ms`, expiry of idle producers, disk checks, and the watch over dead letters.
//!
//! Invariants:
//! - Deletion runs on the log dirs' threads, so nothing here waits for a disk.
//! - Every replica deletes by itself, below its own high watermark.
//! - Every replica keeps what the lake needs, because it may be elected and become the only source of those rows.
//! - A full disk lifts that rule, but not for a cold topic, whose table is the only copy.
//! - No record is released here, because that needs a look at the lake: see `lake::jobs::cold::release`.

use crate::broker::Broker;
use crate::config::topic::LakeMode;
use crate::disks::Watched;
use crate::lake::space;
use crate::topics::{TopicEntry, is_internal};
use metadata::{ColdChange, Command};
use protocol::ids::{LeaderEpoch, TopicId};
use rules::clock::Now;
use std::sync::Arc;
use std::time::Duration;

/// How often `flush.ms` and the disks are checked.
const FLUSH_CHECK: Duration = Duration::from_millis(500);
const METERS_CHECK: Duration = Duration::from_secs(10);

/// Runs until the returned task is aborted.
pub fn start(broker: Arc<Broker>) -> tokio::task::JoinHandle<()> {
    let letters = crate::share_groups::watch::run(broker.clone());
    tokio::spawn(async { tokio::join!(run(broker), letters).0 })
}

async fn run(broker: Arc<Broker>) {
    let every = Duration::from_millis(broker.config.log_retention_check_ms);
    let mut retention = tokio::time::interval_at(tokio::time::Instant::now() + every, every);
    let mut flush = tokio::time::interval(FLUSH_CHECK);
    let mut meters = tokio::time::interval(METERS_CHECK);
    let mut disks = Watched::all(&broker);
    let mut segment_ages = crate::segment_ages::SegmentAges::default();
    let mut producers = crate::producers::Watch::new(&broker);
    loop {
        tokio::select! {
            _ = retention.tick() => check_retention(&broker),
            () = broker.cold.end_of_pause(&broker.clock) => broker.cold.begin_loads(&broker),
            _ = meters.tick() => broker.replicas.quotas.sweep(&broker.clock),
            _ = flush.tick() => {
                broker.compare_clocks();
                check_flush(&broker);
                producers.look(&broker);
                segment_ages.look(&broker);
                broker.cold.tick(&broker);
                let sync_ms = disks.iter().filter_map(|disk| disk.sync_ms(broker.clock)).max();
                let is_too_slow = crate::slowness::look(&broker, sync_ms);
                disks.iter_mut().for_each(|disk| disk.look(broker.clock, is_too_slow));
            }
        }
    }
}

fn check_flush(broker: &Broker) {
    let now = broker.clock.now().mono_ms;
    for t in broker.topics.all() {
        let config = t.config.load();
        if config.write_caching && config.flush_ms < i64::MAX {
            t.locals().for_each(|p| p.sync_if_due(now));
        }
    }
}

/// Offsets at and above this are still needed by the lake.
pub fn needed_by_lake(broker: &Broker, t: &TopicEntry, partition: i32) -> i64 {
    if t.config.load().lake_mode == LakeMode::Off || is_internal(&t.name) {
        return i64::MAX;
    }
    let image = broker.metadata.image();
    let committed = image.lake.get(&t.id).and_then(|l| l.offsets.get(&partition).copied());
    committed.unwrap_or(0)
}

/// The outcome does not matter, because the next check finds the same partitions again.
fn raise_first(broker: &Arc<Broker>, topic: TopicId, below: Vec<(i32, LeaderEpoch, i64)>) {
    if !below.is_empty() {
        let (broker, change) = (broker.clone(), ColdChange::Delete { below, is_asked: false });
        tokio::spawn(async move { drop(broker.metadata.propose(Command::Cold { topic, change }).await) });
    }
}

fn check_retention(broker: &Arc<Broker>) {
    let Now { mono_ms, wall_ms: now } = broker.agreed_now();
    let hold = broker.config.lake.hold_free_percent;
    let producer_ms = broker.live.load().producer_id_expiration_ms;
    let full: Vec<_> = broker
        .replicas
        .dirs()
        .iter()
        .filter(|d| space::must_let_go(&d.path, hold))
        .map(|d| d.path.clone())
        .collect();
    for dir in &full {
        tracing::warn!("{}: less than {hold} % free: retention no longer waits for the lake", dir.display());
    }
    for t in broker.topics.all() {
        let overdue = t.locals().filter(|p| p.cold_first().is_some());
        let overdue = overdue.filter_map(|p| {
            p.overdue(now, full.contains(&p.dir().path)).map(|(epoch, to)| (p.id.partition.0, epoch, to))
        });
        raise_first(broker, t.id, overdue.collect());
        for p in t.locals() {
            p.expire_producers(mono_ms, producer_ms);
            if is_internal(&t.name) {
                // Internal topics have no retention, because they hold every group's last commit, however old.
                continue;
            }
            let below = match full.contains(&p.dir().path) {
                true => i64::MAX,
                false => needed_by_lake(broker, &t, p.id.partition.0),
            };
            let p = p.clone();
            p.dir().clone().submit(
                move |_| {
                    let n = p.enforce_retention(now, below)?;
                    if n > 0 {
                        tiering::crash_points::reached(tiering::crash_points::RELEASE);
                        tracing::info!("{}-{}: {n} old segments deleted", p.topic, p.id.partition.0);
                    }
                    Ok(())
                },
                |_| {},
            );
        }
    }
}
