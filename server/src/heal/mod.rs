//! Repairs damaged logs from the other replicas, as `rules::damage` decides.
//!
//! Invariants:
//! - One task at a time repairs a log, and only a few logs are repaired at once.
//! - No disk is read on the async runtime's threads.
//! - A log that is not suspected of damage costs nothing here.
//!
//! `scan` looks for damage, and `peers` asks and answers other brokers. Spawned by `run`.

pub mod peers;
mod scan;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use lake::jobs::cold::ColdTables;
use lipno_broker::broker::Broker;
use lipno_broker::metrics::table::LOG_DAMAGE;
use lipno_broker::replicas::{Replica, named};
use protocol::ids::{BrokerId, TopicPartition};
use rules::damage::{Heard, Search, Step};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::damage::{Damage, Suspicion};
use tokio::task::spawn_blocking;

const LOOK: Duration = Duration::from_millis(500);
const AT_ONCE: usize = 4;
/// The pause after a repair, and before lost records are tried again, because a replica may have been restored since.
const AGAIN_MS: i64 = 1_000;
const LOST_AGAIN_MS: i64 = 600_000;

/// A log that is suspected or damaged. Times are monotonic.
#[derive(Default)]
struct Case {
    /// `i64::MAX` while it is treated.
    due_ms: i64,
    lost_due_ms: i64,
}

pub async fn run(broker: Arc<Broker>, cold: Arc<ColdTables>) {
    ["released", "mended", "copied", "lost"]
        .into_iter()
        .for_each(|remedy| LOG_DAMAGE.counter(&[remedy]).increment(0));
    let scans = broker.replicas.dirs().iter().map(|dir| scan::slowly(&broker, dir));
    tokio::join!(watch(&broker, &cold), join_all(scans));
}

fn is_unwell(p: &Replica) -> bool {
    (p.reader().is_suspected() || !p.damage().is_empty()) && p.why_offline().is_none()
}

async fn watch(broker: &Arc<Broker>, cold: &ColdTables) {
    let (mut cases, mut work) = (BTreeMap::<TopicPartition, Case>::new(), FuturesUnordered::new());
    let mut news = None;
    loop {
        tokio::select! {
            Some(id) = work.next(), if !work.is_empty() => {
                cases.entry(id).or_default().due_ms = broker.clock.mono_ms() + AGAIN_MS;
            }
            () = tokio::time::sleep(LOOK) => {}
        }
        if news.replace(storage::damage::news()) != news {
            for p in broker.replicas.locals().iter().filter(|p| is_unwell(p)) {
                cases.entry(p.id).or_default();
            }
        }
        let now_ms = broker.clock.mono_ms();
        cases.retain(|id, case| {
            if case.due_ms > now_ms || work.len() >= AT_ONCE {
                return true;
            }
            let Some(p) = broker.replicas.set().get(*id).filter(|p| is_unwell(p)) else { return false };
            let with_lost = case.lost_due_ms <= now_ms;
            *case = Case {
                due_ms: i64::MAX,
                lost_due_ms: if with_lost { now_ms + LOST_AGAIN_MS } else { case.lost_due_ms },
            };
            work.push(treat(broker, cold, p, with_lost));
            true
        });
    }
}

/// Scans where the log is suspected, and repairs the known damage. Damage at one offset triggers a scan of its whole segment.
async fn treat(broker: &Arc<Broker>, cold: &ColdTables, p: Arc<Replica>, with_lost: bool) -> TopicPartition {
    for suspicion in p.reader().take_suspicions() {
        let further = match suspicion {
            Suspicion::At(offset) => match scan::near(&p, offset).await {
                true => None,
                false => p.reader().offsets_of_segment(offset),
            },
            Suspicion::Anywhere => Some(0..p.ends().log_end),
            Suspicion::OfLeader(offset) => {
                peers::warn_leader(broker, &p, offset).await;
                None
            }
        };
        if let Some(offsets) = further {
            heal_all(broker, cold, &p, false).await;
            scan::soon(&p, offsets).await;
        }
    }
    heal_all(broker, cold, &p, with_lost).await;
    p.id
}

async fn heal_all(broker: &Arc<Broker>, cold: &ColdTables, p: &Arc<Replica>, with_lost: bool) {
    for d in p.damage().into_iter().filter(|d| with_lost || !d.is_lost) {
        if heal(broker, cold, p, d).await == Step::CopyAnew {
            return;
        }
    }
}

async fn mend(p: &Replica, d: Damage, bytes: Result<Bytes, Heard>) -> Heard {
    let (tell, told) = tokio::sync::oneshot::channel();
    match bytes {
        Ok(bytes) => p.mend(d, bytes, move |has_fitted| tell.send(has_fitted).unwrap_or_default()),
        Err(heard) => return heard,
    }
    told.await.map_or(Heard::Nothing, |has_fitted| if has_fitted { Heard::Yes } else { Heard::Unfit })
}

/// The other replicas, each with whether it is a live member of the ISR.
fn others(broker: &Broker, p: &Replica) -> Option<Vec<(BrokerId, bool)>> {
    let image = broker.metadata.image();
    let state = image.partition(p.id)?;
    let all = state.replicas.iter().filter(|id| **id != broker.me);
    Some(all.map(|id| (*id, image.in_sync(state).any(|member| member == *id))).collect())
}

/// Tries the remedies for one damaged range; returns the final step.
async fn heal(broker: &Arc<Broker>, cold: &ColdTables, p: &Arc<Replica>, d: Damage) -> Step {
    let Some(replicas) = others(broker, p) else { return Step::Wait };
    let what = format!("offsets {} to {} are damaged in {}", d.from, d.to - 1, p.dir().path.display());
    if lake::jobs::cold::release::early(broker, cold, p, d.to).await {
        LOG_DAMAGE.counter(&["released"]).increment(1);
        tracing::warn!(
            "{}: {what}, and were released, because the table has them: check that disk",
            named(p)
        );
        return Step::Done;
    }
    let mut search = Search::new(&replicas);
    let reader = p.reader().clone();
    let cached = spawn_blocking(move || reader.cached_bytes(&d)).await.unwrap_or_default();
    let mut step =
        if mend(p, d, cached.ok_or(Heard::No)).await == Heard::Yes { Step::Done } else { search.step() };
    loop {
        match step {
            Step::Mend(from) => search.heard(mend(p, d, peers::batches(broker, from, p, d).await).await),
            Step::Vouch(by) => {
                let heard = peers::vouches(broker, by, p).await;
                let is_member = others(broker, p).is_some_and(|all| all.contains(&(by, true)));
                search.heard(if is_member { heard } else { Heard::Nothing });
            }
            Step::Done => {
                LOG_DAMAGE.counter(&["mended"]).increment(1);
                tracing::warn!("{}: {what}, and were mended with a sound copy: check that disk", named(p));
                return step;
            }
            Step::CopyAnew => {
                let why = format!("{what}, so the log is copied anew from a sound replica: check that disk");
                if !p.copy_anew(&why) {
                    return Step::Wait;
                }

                LOG_DAMAGE.counter(&["copied"]).increment(1);
                return step;
            }
            Step::GiveUp => {
                let reader = p.reader().clone();
                if spawn_blocking(move || reader.give_up(&d)).await.is_ok_and(|lost| !lost.is_empty())
                    && !d.is_lost
                {
                    LOG_DAMAGE.counter(&["lost"]).increment(1);
                    tracing::error!("{}: {what}, and no replica has a sound copy", named(p));
                }
                return step;
            }
            Step::Wait => return step,
        }
        step = search.step();
    }
}
