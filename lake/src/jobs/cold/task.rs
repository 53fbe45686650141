//! The work of a cold table's owner: it proves older files, moves `first` by `retention.ms`, and looks for damage.
//!
//! Invariant: each kind of work runs for one table at a time, and a failure of one table stops no other.
//!
//! Spawned by `service::start`.

use super::{ColdTables, adopt, is_expired, mend, status};
use crate::table::job::TableJob;
use crate::table::machine::exclusion::Work;
use crate::table::marks::TableMarks;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{record, role};
use lipno_broker::broker::Broker;
use lipno_broker::metrics::table::{COLD_DISK_BYTES, COLD_UNSAVED_BYTES};
use lipno_broker::topics::TopicEntry;
use metadata::{ColdChange, Command};
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use rules::cold::place::{self, Place};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Stopped};
use tiering::pool::Pool;
use tokio::time::sleep;

const TICK: Duration = Duration::from_millis(250);
const MEASURE: Duration = Duration::from_secs(2);
/// The pause of a table's work after a failure, and between two looks at its damaged files.
const RETRY_MS: i64 = 5_000;

enum ColdWork {
    Adopt,
    /// Check the files with these paths, or all.
    Look(Option<BTreeSet<String>>),
}

/// Runs until the broker stops.
pub async fn run(broker: Arc<Broker>, tables: Arc<ColdTables>) {
    tokio::join!(
        measure(&broker, &tables),
        prove(&broker, &tables),
        expire(&broker, &tables),
        scan(&broker, &tables)
    );
}

/// The cold topics whose tables this broker owns, once there is any cold topic.
async fn owned(broker: &Broker) -> Vec<Arc<TopicEntry>> {
    drop(broker.metadata.images().wait_for(|image| !image.cold.is_empty()).await);
    let image = broker.metadata.image();
    let own = image.cold.keys().filter(|topic| {
        role::owns(broker, **topic) && role::is_in_charge(broker, **topic, role::term(broker))
    });
    own.filter_map(|topic| broker.topics.by_id(*topic)).collect()
}

async fn measure(broker: &Arc<Broker>, tables: &ColdTables) {
    [&COLD_DISK_BYTES, &COLD_UNSAVED_BYTES].into_iter().for_each(|metric| metric.gauge(&[]).set(0.0));
    loop {
        let (image, of) = (broker.metadata.image(), broker.clone());
        tables.forget_idle(&image, broker.clock.mono_ms());
        let unused = tables.buffers.unused();
        if !unused.is_empty() {
            drop(tokio::task::spawn_blocking(move || drop(unused)).await);
        }
        if image.saves.is_on {
            // On a blocking thread, because counting bytes may read an index.
            let count = move || {
                let replicas = image.cold.keys().flat_map(|topic| of.replicas.set().of_topic(*topic));
                let sum = replicas.fold(status::Share::default(), |sum, p| sum.and(status::Share::of(&p)));
                COLD_DISK_BYTES.gauge(&[]).set(sum.disk_bytes as f64);
                COLD_UNSAVED_BYTES.gauge(&[]).set(sum.unsaved_bytes as f64);
            };
            drop(tokio::task::spawn_blocking(count).await);
        }
        sleep(MEASURE).await;
    }
}

/// Does a table's work on a thread of `pool`. Returns whether there is more to do.
async fn work(
    broker: &Arc<Broker>,
    tables: &Arc<ColdTables>,
    pool: &Pool,
    topic: &Arc<TopicEntry>,
    work: ColdWork,
) -> Result<bool, LakeError> {
    let (slot, stop) = (pool.next_slot().await.ok_or(Stopped)?, pool.stop_flag());
    let (broker, tables, topic) = (broker.clone(), tables.clone(), topic.clone());
    let job = async move || {
        let (store, held, term) =
            (tables.lake.store()?, JobFiles::new(&broker, &tables.lake, topic.id), role::term(&broker));
        let job = TableJob {
            broker: &broker,
            lake: &tables.lake,
            store,
            topic: topic.id,
            term,
            attempts: held.names().clone(),
            stop: &stop,
        };
        match work {
            ColdWork::Adopt => adopt::round(&job, &tables, &topic).await,
            ColdWork::Look(paths) => mend::look(&job, &tables, &topic, paths).await.map(|()| false),
        }
    };
    pool.result_of(slot, job).await
}

/// Keeps a failure for the status, and logs it unless it is the same as before.
fn note(broker: &Broker, tables: &ColdTables, topic: &TopicEntry, what: &str, why: Option<&LakeError>) {
    let text = why.filter(|why| !matches!(why, Stopped | Conflict(_))).map(|why| format!("{what}: {why}"));
    let before = tables.trouble(topic.id, |t| std::mem::replace(&mut t.work, text.clone()));
    if let Some(text) = text.filter(|text| before.as_ref() != Some(text)) {
        tables.lake.report(broker, topic.id, &format!("table of topic {}: {text}", topic.name));
    }
}

/// Proves older files, and mends those that reads have failed on.
async fn prove(broker: &Arc<Broker>, tables: &Arc<ColdTables>) {
    let (mut paused, mut looked) = (BTreeMap::<TopicId, i64>::new(), BTreeMap::<TopicId, i64>::new());
    loop {
        let mut has_more = false;
        for topic in owned(broker).await {
            let now_ms = broker.clock.mono_ms();
            if broker.metadata.image().cold.get(&topic.id).is_some_and(|c| c.wants_history || !c.is_proven())
                && !paused.contains_key(&topic.id)
            {
                let done = work(broker, tables, &tables.proofs, &topic, ColdWork::Adopt).await;
                note(broker, tables, &topic, "proving its older files", done.as_ref().err());
                has_more |= done == Ok(true);
                paused
                    .extend(done.is_err_and(|why| !matches!(why, Conflict(_))).then_some((topic.id, now_ms)));
            }
            let take = |t: &mut super::Troubles| {
                std::mem::take(&mut t.suspects).into_iter().chain(t.damaged.keys().cloned()).collect()
            };
            let paths: Option<BTreeSet<String>> = tables
                .troubles
                .lock()
                .get_mut(&topic.id)
                .filter(|_| !looked.contains_key(&topic.id))
                .map(take);
            if paths.as_ref().is_some_and(|paths| !paths.is_empty()) {
                let done = work(broker, tables, &tables.proofs, &topic, ColdWork::Look(paths)).await;
                note(broker, tables, &topic, "checking a file", done.as_ref().err());
                looked.insert(topic.id, broker.clock.mono_ms());
            }
        }
        [&mut paused, &mut looked]
            .into_iter()
            .for_each(|all| all.retain(|_, ms| broker.clock.mono_ms() - *ms < RETRY_MS));
        sleep(if has_more { Duration::ZERO } else { TICK }).await;
    }
}

async fn scan(broker: &Arc<Broker>, tables: &Arc<ColdTables>) {
    let Some(interval_ms) = broker.config.cluster.scan_interval_ms.filter(|_| !tables.lake.is_in_s3()) else {
        return;
    };
    let mut after_ms = broker.clock.now().wall_ms;
    loop {
        sleep(MEASURE).await;
        let (topics, now_ms) = (owned(broker).await, broker.clock.now().wall_ms);
        for topic in topics {
            let id = TopicPartition { topic: topic.id, partition: PartitionIndex(-1) };
            if rules::damage::is_due(id, broker.me, interval_ms, after_ms, now_ms) {
                let done = work(broker, tables, &tables.scans, &topic, ColdWork::Look(None)).await;
                note(broker, tables, &topic, "scanning its files", done.as_ref().err());
            }
        }
        after_ms = now_ms;
    }
}

async fn expire(broker: &Broker, tables: &ColdTables) {
    loop {
        sleep(Duration::from_millis(broker.config.log_retention_check_ms)).await;
        for topic in owned(broker).await.iter().filter(|topic| topic.config.load().retention_ms >= 0) {
            if let Err(why) = raise_first(broker, tables, topic).await {
                let why = format!("table of topic {}: applying retention.ms: {why}", topic.name);
                tables.lake.report(broker, topic.id, &why);
            }
        }
    }
}

/// Moves `first` past the files whose records are all older than `retention.ms`.
async fn raise_first(broker: &Broker, tables: &ColdTables, topic: &TopicEntry) -> Result<(), LakeError> {
    let (image, store, now) = (broker.metadata.image(), tables.lake.store()?, broker.agreed_now());
    let may_expire = TableMarks::of(broker, &tables.lake, &image, topic.id).allow(Work::ExpireColdRecords);
    let Some(cold) = image.cold.get(&topic.id).filter(|_| may_expire && image.lake.contains_key(&topic.id))
    else {
        return Ok(());
    };
    let known = tables.index(&store, (&image, topic.id), now.mono_ms, |_| false).await?;
    let (retention_ms, mut below) = (topic.config.load().retention_ms, Vec::new());
    for ((partition, p), state) in
        (0..).zip(&cold.partitions).zip(&topic.state.partitions).filter(|((_, p), _)| p.is_open)
    {
        let (id, mut at, mut first) =
            (TopicPartition { topic: topic.id, partition: PartitionIndex(partition) }, p.first, p.first);
        loop {
            match place::of(&image, id, at) {
                Place::Later => break,
                Place::Blank { to } => (at, first) = (to, if first > p.first { to } else { first }),
                Place::File => match known.index.find(&store, &tables.files, partition, at).await? {
                    Some(piece) if is_expired(&piece.entry, retention_ms, now.wall_ms) => {
                        (at, first) = (piece.span.end, piece.span.end)
                    }
                    _ => break,
                },
            }
        }
        below.extend((first > p.first).then_some((partition, state.leader_epoch, first)));
    }
    if below.is_empty() {
        return Ok(());
    }
    let change = ColdChange::Delete { below, is_asked: false };
    record::accepted(broker.metadata.propose(Command::Cold { topic: topic.id, change }).await)
}
