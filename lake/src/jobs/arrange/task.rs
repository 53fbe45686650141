//! Decides when the owner takes the next step of a table that is arranged.
//!
//! Invariants:
//! - Steps run in the pool's slot for maintenance, so a broker has one at a time and none races a merge.
//! - A table is looked at when its record or its configs have changed, or when rows are due.
//!
//! Called by the maintenance task between its passes.

use super::status::{ArrangeStatuses, Status};
use super::step::{Memory, Step};
use crate::table::job::TableJob;
use crate::table::lake::{Lake, on_the_pool};
use crate::table::removal::evidence;
use crate::table::removal::unproposed::JobFiles;
use crate::table::role;
use lipno_broker::broker::Broker;
use lipno_broker::config::topic::TopicConfig;
use lipno_broker::metrics::table::{ARRANGING_WAITS, UNARRANGED_BYTES};
use metadata::{ColdTopic, Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Stopped};

const TICK_MS: u64 = 250;
const RETRY_MS: i64 = 5_000;
/// A look that finds nothing to do is followed by a pause this many times as long, because it reads all manifests.
const SLOWNESS: i64 = 20;
const PAUSE_MS_MAX: i64 = 60_000;

/// All that a step goes by.
#[derive(Clone, PartialEq)]
struct Basis {
    table: Arc<LakeTable>,
    config: Arc<TopicConfig>,
    cold: Option<Arc<ColdTopic>>,
    has_saves: bool,
}

#[derive(Default)]
struct Looked {
    basis: Option<Basis>,
    /// The wall time at which a step is due even if nothing changes.
    due_ms: i64,
    /// On the monotonic clock.
    rests_until_ms: i64,
    memory: Memory,
}

pub(crate) struct Arranger<'a> {
    looked: BTreeMap<TopicId, Looked>,
    statuses: &'a ArrangeStatuses,
}

fn bases(broker: &Broker, image: &Image) -> BTreeMap<TopicId, Basis> {
    let one = |(id, table): (&TopicId, &Arc<LakeTable>)| {
        let config = broker.topics.by_id(*id).filter(|topic| !topic.is_closed)?.config.load_full();
        let is_one =
            (table.arranged.is_some() || !config.lake_layout.is_empty()) && !table.metadata.is_empty();
        let basis = || Basis {
            table: table.clone(),
            config,
            cold: image.cold.get(id).cloned(),
            has_saves: image.saves.is_on,
        };
        (is_one && role::owns(broker, *id)).then(|| (*id, basis()))
    };
    image.lake.iter().filter_map(one).collect()
}

async fn step(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    image: Arc<Image>,
    (topic, basis): (TopicId, Basis),
    memory: &mut Memory,
) -> Result<(Status, i64), LakeError> {
    let (broker, of, stop, mut own) =
        (broker.clone(), lake.clone(), lake.pool.stop_flag(), std::mem::take(memory));
    let work = async move || {
        evidence::check_before_write(&broker, &of).await?;
        let (store, held, term) = (of.store()?, JobFiles::new(&broker, &of, topic), role::term(&broker));
        let job = TableJob {
            broker: &broker,
            lake: &of,
            store,
            topic,
            term,
            attempts: held.names().clone(),
            stop: &stop,
        };
        let done =
            Step { job: &job, image: &image, table: &basis.table, config: &basis.config, memory: &mut own }
                .run()
                .await;
        Ok((done.map_err(|why| job.check_charge().map_or_else(|e| Conflict(e.into()), |()| why)), own))
    };
    let done;
    (done, *memory) = on_the_pool(lake, work).await?;
    done
}

impl<'a> Arranger<'a> {
    pub fn new(statuses: &'a ArrangeStatuses) -> Arranger<'a> {
        Arranger { looked: BTreeMap::new(), statuses }
    }

    /// Takes steps for this long, and at least one round of them. Fails only with `Stopped`.
    pub async fn run_for(
        &mut self,
        broker: &Arc<Broker>,
        lake: &Arc<Lake>,
        time: Duration,
    ) -> Result<(), LakeError> {
        let until = tokio::time::Instant::now() + time;
        loop {
            let has_more = self.round(broker, lake).await?;
            let now = tokio::time::Instant::now();
            if now >= until {
                return Ok(());
            }
            // A round goes through all tables.
            let tick = Duration::from_millis(TICK_MS.max(2 * broker.metadata.image().lake.len() as u64));
            tokio::time::sleep_until(if has_more { now } else { until.min(now + tick) }).await;
        }
    }

    /// Takes one step of each table that is due. Returns whether one has more to do.
    async fn round(&mut self, broker: &Arc<Broker>, lake: &Arc<Lake>) -> Result<bool, LakeError> {
        let (all, mut has_more) = (bases(broker, &broker.metadata.image()), false);
        self.looked.retain(|id, _| all.contains_key(id));
        self.statuses.lock().retain(|id, _| all.contains_key(id));
        for (id, basis) in all {
            let (looked, began, image) =
                (self.looked.entry(id).or_default(), broker.clock.now(), broker.metadata.image());
            // Whoever ran a rebuild looks at the status next.
            let is_rebuilt = looked
                .basis
                .as_ref()
                .is_some_and(|b| b.table.rebuild.is_some() && basis.table.rebuild.is_none());
            let has_rested = is_rebuilt || began.mono_ms >= looked.rests_until_ms;
            let has_changed = looked.basis.as_ref() != Some(&basis) && has_rested;
            let Some(table) = image.lake.get(&id).filter(|_| has_changed || began.wall_ms >= looked.due_ms)
            else {
                continue;
            };
            // The steps of other tables may have taken long.
            let basis = Basis { table: table.clone(), cold: image.cold.get(&id).cloned(), ..basis };
            let done = step(broker, lake, image, (id, basis.clone()), &mut looked.memory).await;
            let (now, mut statuses) = (broker.clock.now(), self.statuses.lock());
            let (status, mut rest_ms) =
                (statuses.entry(id).or_default(), SLOWNESS * (now.mono_ms - began.mono_ms));
            match done {
                Ok(found) => {
                    (*status, looked.due_ms) = found;
                    // On a busy machine a look is slow too, and rows must not wait longer than the user allows.
                    rest_ms = rest_ms.min(basis.config.lake_layout.interval_ms);
                }
                Err(Stopped) => return Err(Stopped),
                Err(Conflict(why)) => {
                    tracing::debug!(
                        "lake: table {}: arranging is repeated, because {why}",
                        basis.table.table
                    );
                    looked.due_ms = now.wall_ms + TICK_MS as i64;
                }
                Err(why) => {
                    if status.waits_because.replace(why.to_string()).as_deref() != Some(&why.to_string()) {
                        lake.lost.suspect(id);
                        lake.report(broker, id, &format!("arranging table {}: {why}", basis.table.table));
                    }
                    rest_ms = rest_ms.clamp(RETRY_MS, PAUSE_MS_MAX);
                    looked.due_ms = now.wall_ms + rest_ms;
                }
            }
            has_more |= looked.due_ms == i64::MIN;
            (looked.basis, looked.rests_until_ms) = (Some(basis), now.mono_ms + rest_ms.min(PAUSE_MS_MAX));
        }
        let all = self.statuses.lock();
        UNARRANGED_BYTES.gauge(&[]).set(all.values().map(|s| s.waiting_bytes).sum::<i64>() as f64);
        ARRANGING_WAITS.gauge(&[]).set(all.values().filter(|s| s.waits_because.is_some()).count() as f64);
        Ok(has_more)
    }
}
