//! The maintenance task: for each changed table that this broker owns, removes orphan files, merges small files and expires rows.
//!
//! Invariants:
//! - The work runs on the lake's pool, one table at a time.
//! - A table with an unchanged version and no leftover work is skipped until `lake.orphan.age.ms` has passed, unless it has a
//!   retention.
//! - A failure of one table is counted and stops no other.
//!
//! Spawned by `service::start`.

use crate::jobs::arrange::task::Arranger;
use crate::jobs::merge::{Merged, merge_and_expire};
use crate::jobs::{live, publish, sweep, widen};
use crate::service::state::LakeService;
use crate::service::verify;
use crate::table::configs::LATEST_KEPT_MS;
use crate::table::lake::{Lake, on_the_pool};
use crate::table::machine::exclusion::Work;
use crate::table::marks::TableMarks;
use crate::table::removal::{door, evidence};
use crate::table::{fill, role, version_hint};
use lipno_broker::broker::Broker;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Stopped};
use tiering::orphans::sweep::{Ages, Swept};
use tiering::pool::StopFlag;
use tokio::task::JoinHandle;

/// Files that could not be merged are retried after this long, because an operator may have restored them.
const APART_MS: i64 = 86_400_000;

/// When a table is due again: at another version, or at `again_ms`, when its recent orphan files are old enough to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Looked {
    version: u64,
    again_ms: i64,
}

/// The result of maintaining a table once.
struct Look {
    swept: Swept,
    files: Merged,
    /// Nothing failed or is left to do; otherwise the next pass visits the table again.
    is_done: bool,
    /// The time until the next object of the live table or the state table is to be deleted.
    live_ms: Option<i64>,
}

/// Runs until the broker stops; it only waits while this broker does not write the lake.
pub async fn run(broker: Arc<Broker>, service: Arc<LakeService>) {
    if role::until_writer(&broker).await {
        look_after_all(broker, service).await;
    }
}

async fn look_after_all(broker: Arc<Broker>, service: Arc<LakeService>) {
    let every = Duration::from_millis(broker.config.lake.upkeep_interval_ms);
    let mut looked: BTreeMap<TopicId, Looked> = BTreeMap::new();
    // Dropped tables are removed in tasks of their own, because a table with many objects takes long.
    let mut removals: BTreeMap<TopicId, JoinHandle<()>> = BTreeMap::new();
    // The same goes for adding a column to the older files of a large table.
    let mut fillings: BTreeMap<TopicId, JoinHandle<()>> = BTreeMap::new();
    // Files that cannot be merged, and since when. They are remembered because they would use up the attempts of every pass.
    let mut apart: BTreeMap<TopicId, (i64, BTreeSet<String>)> = BTreeMap::new();
    let (mut is_unfinished, mut arranger) = (false, Arranger::new(&service.arranged));
    loop {
        let pause = if std::mem::take(&mut is_unfinished) { Duration::ZERO } else { every };
        if arranger.run_for(&broker, &service.shared, pause).await.is_err() {
            return;
        }
        let image = broker.metadata.image();
        let (term, owns) = (role::term(&broker), |id: &TopicId| role::owns(&broker, *id));
        looked.retain(|id, _| image.lake.contains_key(id) && owns(id));
        let oldest_ms = broker.clock.now().mono_ms.saturating_sub(APART_MS);
        apart.retain(|_, (since_ms, files)| *since_ms > oldest_ms && !files.is_empty());
        forget_gone(&service, &image);
        service.live.forget_idle(broker.clock.mono_ms());
        removals.retain(|_, r| !r.is_finished());
        fillings.retain(|_, r| !r.is_finished());
        let may_remove = |id| TableMarks::of(&broker, &service.shared, &image, id).allow(Work::RemoveDropped);
        let is_due = |id: &TopicId, t: &LakeTable| t.dropped && may_remove(*id) && !removals.contains_key(id);
        let due: Vec<_> = image.lake.iter().filter(|(id, t)| is_due(id, t) && owns(id)).collect();
        for (id, table) in due {
            removals.insert(
                *id,
                tokio::spawn(remove(broker.clone(), service.shared.clone(), *id, table.clone())),
            );
        }
        for (id, table) in
            image.lake.iter().filter(|(id, t)| !t.metadata.is_empty() && !t.dropped && owns(id))
        {
            let now_ms = broker.clock.now().mono_ms;
            let expires = broker.topics.by_id(*id).is_some_and(|t| t.config.load().lake_retention_ms >= 0);
            let is_due =
                expires || looked.get(id).is_none_or(|l| l.version != table.version || now_ms >= l.again_ms);
            // Even an unchanged table may need filling, because a config may now want columns that it left out before.
            if is_due || fill::is_due(&broker, *id, table) {
                let fill = || tokio::spawn(complete(broker.clone(), service.clone(), *id));
                fillings.entry(*id).or_insert_with(fill);
            }
            if !is_due {
                continue;
            }
            let (_, known) = apart.entry(*id).or_insert_with(|| (now_ms, BTreeSet::new()));
            match look_after(&broker, &service, *id, &table.location, known.clone()).await {
                Ok(Look { swept, files, is_done, live_ms }) => {
                    broker.metrics.lake.merged_and_expired(files.merged, files.expired);
                    count_swept(&broker, table, swept);
                    is_unfinished |= files.is_unfinished;
                    let orphan_ms = if is_done { broker.config.lake.orphan_age_ms } else { 0 };
                    let again_ms = now_ms.saturating_add(orphan_ms.min(live_ms.unwrap_or(i64::MAX)));
                    looked.insert(*id, Looked { version: table.version, again_ms });
                    *known = files.apart;
                }
                Err(Stopped) => return,
                Err(why) => {
                    service.shared.lost.suspect(*id);
                    failed(
                        &broker,
                        &service.shared,
                        *id,
                        term,
                        &format!("maintenance of table {}: {why}", table.table),
                    )
                }
            }
        }
        if !look_closely(&broker, &service.shared).await {
            return;
        }
    }
}

/// Drops the cached state of tables that no longer exist.
fn forget_gone(service: &LakeService, image: &metadata::Image) {
    let beside = image.lake.values().flat_map(|t| t.beside()).map(|(_, location, _)| location);
    let there: BTreeSet<String> = image.lake.values().map(|t| &t.location).chain(beside).cloned().collect();
    service.shared.copies.retain(|location| there.contains(location));
    service.sweeps.retain(|location| there.contains(location));
    service.shared.schemas.retain(|id| image.lake.contains_key(id));
    service.shared.tallies.retain(|id| image.lake.contains_key(id));
}

/// Counts and logs a failure, unless the table has got another owner since the work began in `term`.
fn failed(broker: &Broker, lake: &Lake, topic: TopicId, term: u64, why: &str) {
    match role::is_in_charge(broker, topic, term) {
        true => lake.report(broker, topic, why),
        false => tracing::info!("lake: the table's next owner goes on: {why}"),
    }
}

/// Counts and logs what a sweep removed.
fn count_swept(broker: &Broker, table: &LakeTable, swept: Swept) {
    if swept.objects > 0 {
        tracing::info!(
            "lake: table {}: removed {} files that nothing referenced",
            table.table,
            swept.objects
        );
    }
    broker.metrics.lake.swept(swept.objects, swept.bytes);
}

/// Verifies a few rows of one randomly chosen table. Returns false if the broker stops.
async fn look_closely(broker: &Arc<Broker>, lake: &Arc<Lake>) -> bool {
    let (rows, id) = (broker.config.lake.sample_rows, broker.fresh_uuid().0);
    let [a, b] = [id.first_chunk(), id.last_chunk()].map(|c| u64::from_be_bytes(*c.unwrap_or(&[0; 8])));
    let topics = broker.topics.all();
    let image = broker.metadata.image();
    let with_rows: Vec<_> =
        topics.iter().filter(|t| image.lake.get(&t.id).is_some_and(|l| !l.offsets.is_empty())).collect();
    let topic = a.checked_rem(with_rows.len() as u64).and_then(|at| with_rows.get(at as usize));
    let is_writer = metadata::lake::owners::writes(&image, broker.me);
    let Some(topic) = topic.filter(|_| rows > 0 && is_writer).map(|t| Arc::clone(t)) else { return true };
    let (stop, id, name) = (lake.pool.stop_flag(), topic.id, topic.name.clone());
    let job = {
        let (broker, lake, stop) = (broker.clone(), lake.clone(), stop.clone());
        async move || verify::sample(&broker, &lake, &topic, rows, b, || stop.is_set()).await
    };
    let found = on_the_pool(lake, job).await;
    if !found.as_ref().is_ok_and(|r| r.as_ref().is_none_or(|r| r.lost_files == 0)) {
        lake.lost.suspect(id);
    }
    match found {
        Ok(None) => {}
        Ok(Some(r)) => {
            broker.metrics.lake.sampled(r.rows, r.missing + r.duplicated + r.different + r.lost_files);
            if !r.is_ok() {
                let (p, what) = (r.partition, r.examples.join("; "));
                tracing::error!(
                    "lake: the table of topic {name} differs from its log: partition {p}: {what}. Run lipno lake verify {name}"
                );
            }
        }
        Err(_) if stop.is_set() => return false,
        Err(why) => {
            lake.report(broker, id, &format!("comparing rows of topic {name} with its log: {why}"));
        }
    }
    true
}

/// Adds the missing columns to a table's files.
async fn complete(broker: Arc<Broker>, service: Arc<LakeService>, topic: TopicId) {
    let is_due = || broker.metadata.image().lake.get(&topic).is_some_and(|t| fill::is_due(&broker, topic, t));
    let term = role::term(&broker);
    let repaired = widen::repair(&broker, &service.shared, topic).await;
    let done = match repaired {
        Ok(()) if is_due() => {
            widen::on_a_thread(&broker, &service.shared, &service.widener.background, topic).await.map(|_| ())
        }
        done => done,
    };
    if let Err(why) = done
        && why != Stopped
        && role::is_in_charge(&broker, topic, term)
    {
        service.shared.failed(&broker, topic, &format!("adding columns to its older files: {why}"));
    }
}

/// Removes a dropped table. A failure is reported, and the next pass tries again.
async fn remove(broker: Arc<Broker>, lake: Arc<Lake>, topic: TopicId, table: Arc<LakeTable>) {
    let term = role::term(&broker);
    if let Err(e) = sweep::dropped(&broker, &lake, topic, &table).await {
        let why = format!("deleting table {}, which is tried again: {e}", table.table);
        match role::is_in_charge(&broker, topic, term) && !lake.pool.stop_flag().is_set() {
            true => broker.metrics.lake.failed(&why),
            false => tracing::info!("lake: the next owner or start goes on: {why}"),
        }
    }
}

/// Runs `sweep_and_merge` for one table on the pool.
async fn look_after(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    topic: TopicId,
    location: &str,
    apart: BTreeSet<String>,
) -> Result<Look, LakeError> {
    let stop = service.shared.pool.stop_flag();
    let (broker, of, location) = (broker.clone(), service.clone(), location.to_string());
    on_the_pool(&service.shared, async move || {
        sweep_and_merge(&broker, &of, topic, &location, apart, &stop).await
    })
    .await
}

/// Removes a table's orphan files, then merges and expires. The sweep needs every object and snapshot, so it may fail where the
/// rest does not. Such a failure is counted and leaves `is_done` false.
async fn sweep_and_merge(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    topic: TopicId,
    location: &str,
    apart: BTreeSet<String>,
    stop: &StopFlag,
) -> Result<Look, LakeError> {
    let (store, term) = (service.shared.store()?, role::term(broker));
    evidence::check_before_write(broker, &service.shared).await?;
    door::note_fork(broker, &service.shared, topic).await?;
    let published =
        |location: &str, ages: &Ages| publish::kept(broker, &service.outers, (topic, location), ages);
    let swept =
        match sweep::table(broker, &service.shared, &service.sweeps, &published, topic, location, stop).await
        {
            Ok(swept) => swept,
            Err(Stopped) => return Err(Stopped),
            Err(why) => {
                service.shared.lost.suspect(topic);
                failed(
                    broker,
                    &service.shared,
                    topic,
                    term,
                    &format!("deleting unused files of the table at {location}: {why}"),
                );
                None
            }
        };
    let is_copied = version_hint::mend(broker, &service.shared, &store, topic).await;
    let files = merge_and_expire(broker, &service.shared, topic, apart, stop).await?;
    let is_done = swept.is_some() && is_copied && !files.is_unfinished;
    let live_ms = live::expire::old_objects(broker, &service.shared, location).await;
    let live_ms = live_ms.unwrap_or_else(|why| {
        failed(
            broker,
            &service.shared,
            topic,
            term,
            &format!("deleting old live files of the table at {location}: {why}"),
        );
        Some(0)
    });
    let has_latest = broker.metadata.image().lake.get(&topic).is_some_and(|t| t.latest.is_some());
    let live_ms = live_ms.into_iter().chain(has_latest.then_some(LATEST_KEPT_MS)).min();
    Ok(Look { swept: swept.unwrap_or_default(), files, is_done, live_ms })
}
