//! The maintenance task: for each changed table that this broker owns, removes orphan files, merges small files and expires rows.
//!
//! Each table has one *owner* among the brokers. A *term* numbers a broker's right to write the lake; Raft refuses work that
//! began in an earlier one. To *fill* older files is to write them again with a column that they lack. `lost.suspect` has a table
//! checked for missing files in the background.
//!
//! Invariants:
//! - The work runs on the lake's pool, one table at a time.
//! - A table with a retention is visited in each pass. All else follows its `UpkeepPace`.
//! - A failure of one table is counted and stops no other.
//!
//! Spawned by `service::start`.

use crate::jobs::arrange::task::Arranger;
use crate::jobs::merge::{MergeOutcome, merge_and_expire};
use crate::jobs::{live, publish, sweep, widen};
use crate::service::state::LakeService;
use crate::service::verify;
use crate::table::configs::LATEST_KEPT_MS;
use crate::table::lake::{Lake, on_the_pool};
use crate::table::machine::exclusion::TableWork;
use crate::table::machine::upkeep::{SweepDepth, TableSize, UpkeepEnd, UpkeepPace, UpkeepView};
use crate::table::marks::TableMarks;
use crate::table::removal::{door, evidence};
use crate::table::{fill, record, role, version_hint};
use lipno_broker::broker::Broker;
use metadata::{Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Stopped};
use tiering::orphans::sweep::{SweepAges, SweepTotals};
use tiering::pool::StopFlag;
use tiering::usage::LakeJob;
use tokio::task::JoinHandle;

/// Files that could not be merged are retried after this long, because an operator may have restored them.
const UNMERGEABLE_RETRY_MS: i64 = 86_400_000;

/// What a pass has for its work on one table.
struct TableVisit {
    topic: TopicId,
    table: Arc<LakeTable>,
    pace: UpkeepPace,
    unmergeable: BTreeSet<String>,
}

/// The result of maintaining a table once.
struct MaintenanceOutcome {
    swept: SweepTotals,
    files: MergeOutcome,
    pace: UpkeepPace,
}

/// Runs until the broker stops; it only waits while this broker does not write the lake.
pub async fn run(broker: Arc<Broker>, service: Arc<LakeService>) {
    if !role::until_writer(&broker).await {
        return;
    }

    let interval = Duration::from_millis(broker.config.lake.upkeep_interval_ms);
    let mut arranger = Arranger::new(&service.arranged);
    let mut maintenance = Maintenance {
        broker: &broker,
        service: &service,
        paces: BTreeMap::new(),
        removals: BTreeMap::new(),
        fillings: BTreeMap::new(),
        unmergeable: BTreeMap::new(),
        has_merges_left: false,
    };

    loop {
        let pause = if maintenance.has_merges_left { Duration::ZERO } else { interval };
        // Between two passes, files are rewritten by the users' partitions and sort orders. That fails only if the broker stops.
        if LakeJob::Arrange.run(arranger.run_for(&broker, &service.shared, pause)).await.is_err() {
            return;
        }
        if maintenance.pass().await.is_break() {
            return;
        }
    }
}

/// Files of one table that cannot be merged. They are remembered because they would use up the attempts of every pass.
struct UnmergeableFiles {
    since_ms: i64,
    paths: BTreeSet<String>,
}

/// What the task remembers from one pass over the tables to the next.
struct Maintenance<'a> {
    broker: &'a Arc<Broker>,
    service: &'a Arc<LakeService>,
    paces: BTreeMap<TopicId, UpkeepPace>,
    /// Dropped tables are removed in tasks of their own, because a table with many objects takes long.
    removals: BTreeMap<TopicId, JoinHandle<()>>,
    /// The tasks that add columns to older files, which takes long in a large table.
    fillings: BTreeMap<TopicId, JoinHandle<()>>,
    unmergeable: BTreeMap<TopicId, UnmergeableFiles>,
    has_merges_left: bool,
}

impl Maintenance<'_> {
    /// Visits each table that this broker owns, and then verifies a sample. Breaks if the broker stops.
    async fn pass(&mut self) -> ControlFlow<()> {
        let image = self.broker.metadata.image();
        let term = role::term(self.broker);
        self.has_merges_left = false;
        self.forget_stale(&image);
        self.start_removals(&image);

        for (topic, table) in image.lake.iter() {
            if !table.metadata.is_empty() && !table.dropped && role::owns(self.broker, *topic) {
                self.visit(*topic, table, term).await?;
            }
        }

        LakeJob::Check.run(verify_sample(self.broker, &self.service.shared)).await
    }

    fn forget_stale(&mut self, image: &Image) {
        self.paces.retain(|topic, _| image.lake.contains_key(topic) && role::owns(self.broker, *topic));
        let oldest_ms = self.broker.clock.now().mono_ms.saturating_sub(UNMERGEABLE_RETRY_MS);
        self.unmergeable.retain(|_, files| files.since_ms > oldest_ms && !files.paths.is_empty());

        forget_gone(self.service, image);
        self.service.live.forget_idle(self.broker.clock.mono_ms());

        self.removals.retain(|_, task| !task.is_finished());
        self.fillings.retain(|_, task| !task.is_finished());
    }

    fn start_removals(&mut self, image: &Image) {
        let lake = &self.service.shared;
        for (&topic, table) in image.lake.iter() {
            // The marks forbid the removal while a job on this broker may still store objects of the table.
            let is_due = table.dropped
                && TableMarks::of(self.broker, lake, image, topic).allow(TableWork::RemoveDropped)
                && !self.removals.contains_key(&topic)
                && role::owns(self.broker, topic);
            if is_due {
                let removal = remove_dropped(self.broker.clone(), lake.clone(), topic, table.clone());
                self.removals.insert(topic, tokio::spawn(LakeJob::Sweep.run(removal)));
            }
        }
    }

    /// Maintains one table if it is due. Breaks if the broker stops.
    async fn visit(&mut self, topic: TopicId, table: &Arc<LakeTable>, term: u64) -> ControlFlow<()> {
        let broker = self.broker;
        let service = self.service;
        let now_ms = broker.clock.now().mono_ms;
        let pace = self.paces.get(&topic).cloned().unwrap_or_default();
        let is_due = has_retention(broker, topic) || pace.is_due(now_ms, table.version);

        // Even an unchanged table may need filling, because a config may now want columns that it left out before.
        if is_due || fill::is_due(broker, topic, table) {
            let fill =
                || tokio::spawn(LakeJob::Fill.run(fill_older_files(broker.clone(), service.clone(), topic)));
            self.fillings.entry(topic).or_insert_with(fill);
        }
        if !is_due {
            return Continue(());
        }

        let unmergeable = self
            .unmergeable
            .entry(topic)
            .or_insert_with(|| UnmergeableFiles { since_ms: now_ms, paths: BTreeSet::new() });
        let visit = TableVisit { topic, table: table.clone(), pace, unmergeable: unmergeable.paths.clone() };
        match maintain_on_pool(broker, service, visit).await {
            Ok(MaintenanceOutcome { swept, files, pace }) => {
                broker.metrics.lake.merged_and_expired(files.merged, files.expired);
                count_swept(broker, table, swept);
                self.has_merges_left |= files.is_unfinished;
                unmergeable.paths = files.unmergeable;
                self.paces.insert(topic, pace);
            }
            Err(Stopped) => return Break(()),
            Err(why) => {
                service.shared.lost.suspect(topic);
                let why = format!("maintenance of table {}: {why}", table.table);
                report_failure(broker, &service.shared, topic, term, &why);
            }
        }
        Continue(())
    }
}

fn has_retention(broker: &Broker, topic: TopicId) -> bool {
    broker.topics.by_id(topic).is_some_and(|entry| entry.config.load().lake_retention_ms >= 0)
}

/// Drops the cached state of tables that no longer exist.
fn forget_gone(service: &LakeService, image: &Image) {
    // The topics' other tables: `<table>_dlq`, `<table>_log` and `<table>_latest`.
    let beside = image.lake.values().flat_map(|table| table.beside()).map(|(_, location, _)| location);
    let locations: BTreeSet<String> =
        image.lake.values().map(|table| &table.location).chain(beside).cloned().collect();

    service.shared.copies.retain(|location| locations.contains(location));
    service.sweeps.retain(|location| locations.contains(location));
    service.shared.schemas.retain(|id| image.lake.contains_key(id));
    service.shared.tallies.retain(|id| image.lake.contains_key(id));
}

/// Counts and logs a failure, unless the table has got another owner since the work began in `term`.
fn report_failure(broker: &Broker, lake: &Lake, topic: TopicId, term: u64, why: &str) {
    if role::is_in_charge(broker, topic, term) {
        lake.report(broker, topic, why);
    } else {
        tracing::info!("lake: the table's next owner goes on: {why}");
    }
}

/// Counts and logs what a sweep removed.
fn count_swept(broker: &Broker, table: &LakeTable, swept: SweepTotals) {
    if swept.objects > 0 {
        tracing::info!(
            "lake: table {}: removed {} files that nothing referenced",
            table.table,
            swept.objects
        );
    }
    broker.metrics.lake.swept(swept.objects, swept.bytes);
}

/// Verifies a few rows of one randomly chosen table. Breaks if the broker stops.
async fn verify_sample(broker: &Arc<Broker>, lake: &Arc<Lake>) -> ControlFlow<()> {
    let rows = broker.config.lake.sample_rows;
    let random = u128::from_be_bytes(broker.fresh_uuid().0);
    let random_for_topic = (random >> 64) as u64;
    let random_for_rows = random as u64;

    let topics = broker.topics.all();
    let image = broker.metadata.image();
    let with_rows: Vec<_> = topics
        .iter()
        .filter(|topic| image.lake.get(&topic.id).is_some_and(|table| !table.offsets.is_empty()))
        .collect();
    let index = random_for_topic.checked_rem(with_rows.len() as u64);
    let Some(topic) = index.and_then(|index| with_rows.get(index as usize)) else { return Continue(()) };
    if rows == 0 || !metadata::lake::owners::writes(&image, broker.me) {
        return Continue(());
    }

    let stop = lake.pool.stop_flag();
    let id = topic.id;
    let name = &topic.name;
    let job = {
        let broker = broker.clone();
        let lake = lake.clone();
        let topic = Arc::clone(topic);
        let stop = stop.clone();
        async move || verify::sample(&broker, &lake, &topic, rows, random_for_rows, || stop.is_set()).await
    };
    let sampled = on_the_pool(lake, job).await;

    let may_lack_files = match &sampled {
        // There was nothing to compare.
        Ok(None) => false,
        Ok(Some(report)) => report.lost_files > 0,
        Err(_) => true,
    };
    if may_lack_files {
        lake.lost.suspect(id);
    }

    match sampled {
        Ok(None) => {}
        Ok(Some(report)) => {
            broker.metrics.lake.sampled(
                report.rows,
                report.missing + report.duplicated + report.different + report.lost_files,
            );
            if !report.is_ok() {
                let partition = report.partition;
                let what = report.examples.join("; ");
                tracing::error!(
                    "lake: the table of topic {name} differs from its log: partition {partition}: {what}. Run lipno lake verify {name}"
                );
            }
        }
        Err(_) if stop.is_set() => return Break(()),
        Err(why) => {
            lake.report(broker, id, &format!("comparing rows of topic {name} with its log: {why}"));
        }
    }
    Continue(())
}

/// Adds the missing columns to a table's files.
async fn fill_older_files(broker: Arc<Broker>, service: Arc<LakeService>, topic: TopicId) {
    let is_due =
        || broker.metadata.image().lake.get(&topic).is_some_and(|table| fill::is_due(&broker, topic, table));
    let term = role::term(&broker);

    // A table of Lipno's format version 1 (not Iceberg's) may first need further columns to show all of its values.
    let repaired = widen::repair(&broker, &service.shared, topic).await;
    let done = match repaired {
        Ok(()) if is_due() => widen::fill_on_pool(
            &broker,
            &service.shared,
            &service.widener.background,
            topic,
            widen::FillCause::Maintenance,
        )
        .await
        .map(|_| ()),
        done => done,
    };

    if let Err(why) = done
        && why != Stopped
        && role::is_in_charge(&broker, topic, term)
    {
        service.shared.failed(&broker, topic, why.reason().at("adding columns to its older files"));
    }
}

/// Removes a dropped table. A failure is reported, and the next pass tries again.
async fn remove_dropped(broker: Arc<Broker>, lake: Arc<Lake>, topic: TopicId, table: Arc<LakeTable>) {
    let term = role::term(&broker);
    if let Err(e) = sweep::dropped(&broker, &lake, topic, &table).await {
        let why = format!("deleting table {}, which is tried again: {e}", table.table);
        if role::is_in_charge(&broker, topic, term) && !lake.pool.stop_flag().is_set() {
            broker.metrics.lake.failed(&why);
        } else {
            tracing::info!("lake: the next owner or start goes on: {why}");
        }
    }
}

/// Runs `sweep_and_merge` for one table on the pool.
async fn maintain_on_pool(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    visit: TableVisit,
) -> Result<MaintenanceOutcome, LakeError> {
    let stop = service.shared.pool.stop_flag();
    let job = {
        let broker = broker.clone();
        let service = service.clone();
        async move || sweep_and_merge(&broker, &service, visit, &stop).await
    };

    on_the_pool(&service.shared, job).await
}

/// The size of a table's current version; `None` if that cannot be read, which the work on the table then reports.
async fn size_of(broker: &Broker, lake: &Lake, topic: TopicId) -> Option<TableSize> {
    let table = broker.metadata.image().lake.get(&topic)?.clone();
    let metadata = match lake.versions.get(topic, &table.metadata) {
        Some(known) => serde_json::from_slice(&known.json()?).ok()?,
        None => record::metadata(&*lake.store().ok()?, &table).await.ok()?,
    };
    Some(TableSize { files: metadata.total("total-data-files"), bytes: metadata.bytes() })
}

async fn upkeep_view(broker: &Broker, lake: &Lake, topic: TopicId, table: &LakeTable) -> UpkeepView {
    let now = broker.clock.now();
    let orphan_age_ms = broker.config.lake.orphan_age_ms;
    // Tables begin their cycles at different times.
    let phase_ms = i64::from(crc32c::crc32c(table.location.as_bytes()));

    UpkeepView {
        now_ms: now.mono_ms,
        version: table.version,
        size: size_of(broker, lake, topic).await,
        orphan_age_ms,
        orphan_cycle: now.wall_ms.saturating_add(phase_ms) / orphan_age_ms,
        is_in_bucket: lake.is_in_bucket(),
        has_state_table: table.latest.is_some(),
    }
}

/// What a sweep and the removal of old live files have done.
struct SweepOutcome {
    /// `None` if the sweep must be repeated.
    swept: Option<SweepTotals>,
    /// The time until the next object of the live table or the state table is to be deleted.
    next_delete_ms: Option<i64>,
}

/// Removes a table's orphan files and old live files. It needs every object and snapshot, so it may fail where merges do not.
/// Such a failure is only counted.
async fn remove_unused(
    broker: &Broker,
    service: &LakeService,
    TableVisit { topic, table, .. }: &TableVisit,
    depth: SweepDepth,
    stop: &StopFlag,
) -> Result<SweepOutcome, LakeError> {
    let lake = &service.shared;
    let location = &table.location;
    let term = role::term(broker);

    // The sweep keeps the versions that outer catalogs, such as Glue, still name.
    let published = |location: &str, ages: &SweepAges| {
        publish::files_to_keep(broker, &service.outers, *topic, location, ages)
    };
    let swept =
        match sweep::table(broker, lake, &service.sweeps, &published, *topic, location, depth, stop).await {
            Ok(swept) => swept,
            Err(Stopped) => return Err(Stopped),
            Err(why) => {
                lake.lost.suspect(*topic);
                let why = format!("deleting unused files of the table at {location}: {why}");
                report_failure(broker, lake, *topic, term, &why);
                None
            }
        };

    // Live files show queries the records that are not committed yet. The sweep does not know them.
    let next_delete_ms =
        live::expire::delete_old_objects(broker, lake, location).await.unwrap_or_else(|why| {
            let why = format!("deleting old live files of the table at {location}: {why}");
            report_failure(broker, lake, *topic, term, &why);
            Some(0)
        });
    // The replaced files of a state table, which has the newest row of each key, are due after a time of their own.
    let has_latest = broker.metadata.image().lake.get(topic).is_some_and(|table| table.latest.is_some());
    let next_delete_ms = next_delete_ms.into_iter().chain(has_latest.then_some(LATEST_KEPT_MS)).min();
    Ok(SweepOutcome { swept, next_delete_ms })
}

/// Does what is due of this: removes a table's orphan files, mends its version hint, and merges and expires.
async fn sweep_and_merge(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    visit: TableVisit,
    stop: &StopFlag,
) -> Result<MaintenanceOutcome, LakeError> {
    let lake = &service.shared;
    let store = lake.store()?;
    let topic = visit.topic;
    // Fails while it is in doubt whether the store has this cluster's lake.
    evidence::check_before_write(broker, lake).await?;
    // The version hint is overwritten below, and may be the only sign that a newer copy of the cluster wrote the table.
    // If one did, this stores a marker that says so.
    door::note_fork(broker, lake, topic).await?;

    let view = upkeep_view(broker, lake, topic, &visit.table).await;
    let plan = visit.pace.plan(&view);
    let SweepOutcome { swept, next_delete_ms } = match plan.sweep {
        Some(depth) => LakeJob::Sweep.run(remove_unused(broker, service, &visit, depth, stop)).await?,
        None => SweepOutcome { swept: Some(SweepTotals::default()), next_delete_ms: None },
    };

    let is_hint_current = LakeJob::Hint.run(version_hint::mend(broker, lake, &store, topic)).await;
    let TableVisit { mut pace, unmergeable, .. } = visit;
    let files = if plan.merges || has_retention(broker, topic) {
        merge_and_expire(broker, lake, topic, plan.merges, unmergeable, stop).await?
    } else {
        MergeOutcome { unmergeable, ..MergeOutcome::default() }
    };

    let is_done = swept.is_some() && is_hint_current && !files.is_unfinished;
    let size = if files.merged > 0 { size_of(broker, lake, topic).await } else { view.size };
    // Merges that have lost to appends leave the size unknown, so that the next pass tries again.
    pace.ended(&view, plan, UpkeepEnd { is_done, size: size.filter(|_| !files.has_lost), next_delete_ms });
    Ok(MaintenanceOutcome { swept: swept.unwrap_or_default(), files, pace })
}
