//! Decides when the owner takes the next step of a table that is arranged.
//!
//! To *arrange* is to rewrite a table's files by the user's partitions and sort order. A table's *owner* is the one broker that
//! maintains it, and its *record* is its entry in the Raft metadata. A *step* does the table's most urgent piece of
//! arranging, if it has any.
//!
//! Invariants:
//! - Steps run in the pool's slot for maintenance, so a broker has one at a time and none races a merge.
//! - A table is looked at when its record or its configs have changed, or when rows are due.
//!
//! Called by the maintenance task between its passes.

use super::status::ArrangeStatuses;
use super::step::{ArrangeMemory, ArrangeStep, DUE_AT_ONCE, StepOutcome};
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
const REST_FACTOR: i64 = 20;
const PAUSE_MS_MAX: i64 = 60_000;

/// All that a step goes by.
#[derive(Clone, PartialEq)]
struct StepBasis {
    table: Arc<LakeTable>,
    config: Arc<TopicConfig>,
    /// Set if consumers get the topic's old records from its table.
    cold: Option<Arc<ColdTopic>>,
    /// The cluster stores copies of its metadata in the lake.
    has_saves: bool,
}

/// When a table gets its next step.
#[derive(Default)]
struct TableSchedule {
    /// What the last step went by.
    basis: Option<StepBasis>,
    /// The wall time at which a step is due even if nothing changes.
    due_ms: i64,
    /// Until this time on the monotonic clock, a changed basis does not cause a step.
    rests_until_ms: i64,
    /// What one step leaves for the next, such as the files that cannot be arranged.
    memory: ArrangeMemory,
}

impl TableSchedule {
    /// Whether the table has changed since its last step, and has rested long enough for another.
    fn has_change_to_see(&self, basis: &StepBasis, mono_ms: i64) -> bool {
        // The end of a rebuild cuts the rest short, because whoever ran it looks at the status next.
        let had_rebuild = self.basis.as_ref().is_some_and(|last| last.table.rebuild.is_some());
        let is_rebuilt = had_rebuild && basis.table.rebuild.is_none();
        let has_rested = is_rebuilt || mono_ms >= self.rests_until_ms;

        self.basis.as_ref() != Some(basis) && has_rested
    }
}

/// Schedules the steps of all arranged tables that this broker owns.
pub(crate) struct Arranger<'a> {
    schedules: BTreeMap<TopicId, TableSchedule>,
    statuses: &'a ArrangeStatuses,
}

/// This broker's tables that are arranged, or whose configs ask for that.
fn tables_to_arrange(broker: &Broker, image: &Image) -> BTreeMap<TopicId, StepBasis> {
    let mut tables = BTreeMap::new();
    for (id, table) in image.lake.iter() {
        // A closed topic is deleted, and only keeps its logs until its table has all records.
        let Some(topic) = broker.topics.by_id(*id).filter(|topic| !topic.is_closed) else { continue };
        let config = topic.config.load_full();
        let has_layout = table.arranged.is_some() || !config.lake_layout.is_empty();

        // `metadata` is the path of the table's metadata file, and is empty before the first commit.
        if has_layout && !table.metadata.is_empty() && role::owns(broker, *id) {
            let cold = image.cold.get(id).cloned();
            tables
                .insert(*id, StepBasis { table: table.clone(), config, cold, has_saves: image.saves.is_on });
        }
    }
    tables
}

/// Runs one step on the lake's pool. `memory` moves there and back, and is left empty if the step cannot begin.
async fn step(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    image: Arc<Image>,
    topic: TopicId,
    basis: StepBasis,
    memory: &mut ArrangeMemory,
) -> Result<StepOutcome, LakeError> {
    let work = {
        let broker = broker.clone();
        let lake = lake.clone();
        let stop = lake.pool.stop_flag();
        let mut memory = std::mem::take(memory);

        async move || {
            // Fails while it is in doubt whether the lake is this cluster's.
            evidence::check_before_write(&broker, &lake).await?;
            let store = lake.store()?;
            // Keeps the job's new files from being removed as orphans. When it is dropped, it deletes those that were never
            // proposed.
            let held = JobFiles::new(&broker, &lake, topic);
            let job = TableJob {
                broker: &broker,
                lake: &lake,
                store,
                topic,
                term: role::term(&broker),
                attempts: held.names().clone(),
                stop: &stop,
            };

            let mut step = ArrangeStep {
                job: &job,
                image: &image,
                table: &basis.table,
                config: &basis.config,
                memory: &mut memory,
            };
            // A failure after the table has got another owner is only a conflict, which is not reported.
            let outcome = step.run().await.map_err(|why| match job.check_charge() {
                Ok(()) => why,
                Err(not_in_charge) => Conflict(not_in_charge.reason()),
            });
            Ok((outcome, memory))
        }
    };

    let (outcome, updated_memory) = on_the_pool(lake, work).await?;
    *memory = updated_memory;
    outcome
}

impl<'a> Arranger<'a> {
    pub fn new(statuses: &'a ArrangeStatuses) -> Arranger<'a> {
        Arranger { schedules: BTreeMap::new(), statuses }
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

            // The pause grows with the number of tables, because a round goes through all of them.
            let tick = Duration::from_millis(TICK_MS.max(2 * broker.metadata.image().lake.len() as u64));
            tokio::time::sleep_until(if has_more { now } else { until.min(now + tick) }).await;
        }
    }

    /// Takes one step of each table that is due. Returns whether one has more to do.
    async fn round(&mut self, broker: &Arc<Broker>, lake: &Arc<Lake>) -> Result<bool, LakeError> {
        let tables = tables_to_arrange(broker, &broker.metadata.image());
        self.schedules.retain(|id, _| tables.contains_key(id));
        self.statuses.lock().retain(|id, _| tables.contains_key(id));

        let mut has_more = false;
        for (id, basis) in tables {
            let schedule = self.schedules.entry(id).or_default();
            let began = broker.clock.now();
            let is_due =
                schedule.has_change_to_see(&basis, began.mono_ms) || began.wall_ms >= schedule.due_ms;
            if !is_due {
                continue;
            }

            // Take the newest record, because the steps of other tables may have taken long.
            let image = broker.metadata.image();
            let Some(table) = image.lake.get(&id) else { continue };
            let basis = StepBasis { table: table.clone(), cold: image.cold.get(&id).cloned(), ..basis };
            let outcome = step(broker, lake, image, id, basis.clone(), &mut schedule.memory).await;

            let now = broker.clock.now();
            let mut statuses = self.statuses.lock();
            let status = statuses.entry(id).or_default();
            let mut rest_ms = REST_FACTOR * (now.mono_ms - began.mono_ms);
            match outcome {
                Ok(outcome) => {
                    *status = outcome.status;
                    schedule.due_ms = outcome.due_ms;
                    // On a busy machine a look is slow too, and rows must not wait longer than the user allows.
                    rest_ms = rest_ms.min(basis.config.lake_layout.interval_ms);
                }
                Err(Stopped) => return Err(Stopped),
                Err(Conflict(why)) => {
                    tracing::debug!(
                        "lake: table {}: arranging is repeated, because {why}",
                        basis.table.table
                    );
                    schedule.due_ms = now.wall_ms + TICK_MS as i64;
                }
                Err(why) => {
                    let reason = Some(why.to_string());
                    if status.waits_because != reason {
                        status.waits_because = reason;
                        status.waits_for_rebuild = false;
                        // Have the table checked for lost files.
                        lake.lost.suspect(id);
                        lake.report(broker, id, &format!("arranging table {}: {why}", basis.table.table));
                    }
                    rest_ms = rest_ms.clamp(RETRY_MS, PAUSE_MS_MAX);
                    schedule.due_ms = now.wall_ms + rest_ms;
                }
            }

            has_more |= schedule.due_ms == DUE_AT_ONCE;
            schedule.basis = Some(basis);
            schedule.rests_until_ms = now.mono_ms + rest_ms.min(PAUSE_MS_MAX);
        }

        self.update_gauges();
        Ok(has_more)
    }

    fn update_gauges(&self) {
        let statuses = self.statuses.lock();
        let waiting_bytes: i64 = statuses.values().map(|status| status.waiting_bytes).sum();
        let waiting_tables = statuses.values().filter(|status| status.waits_because.is_some()).count();

        UNARRANGED_BYTES.gauge(&[]).set(waiting_bytes as f64);
        ARRANGING_WAITS.gauge(&[]).set(waiting_tables as f64);
    }
}
