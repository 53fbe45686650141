//! The one place where records of cold topics leave a disk: segments that are due, damaged ones, and logs that were set aside.
//!
//! Consumers of a *cold* topic get its old records from its table. To *release* a record is to delete it from a disk before
//! `retention.ms`. A cold partition is *open* once consumers read its table, and `first` is then the log start that they see. A
//! *gap* is offsets whose records the table lacks. Segments are *set aside*, in a folder of their own, when a log is about to
//! lose what may be a last copy.
//!
//! Invariants:
//! - A record goes only just after its file was seen in the lake that the cluster remembers. A full disk does not lift that.
//! - A round with nothing due sends no request.
//!
//! Spawned by `service::start`, on every broker.

use super::ColdTables;
use super::presence::{self, PartitionRange, RangePresence};
use crate::table::loss::with_advice;
use crate::table::names::name_of;
use crate::table::removal::evidence;
use futures::StreamExt;
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::replicas::{Dir, Replica, named};
use metadata::lake::owners;
use protocol::ids::TopicId;
use rules::partition::{Cold, FilesSeen};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::set_aside::{self, KeptLog, KeptOffsets};
use tiering::LakeError::{self, Damaged, Retry};
use tiering::usage::LakeJob;
use tokio::time::{Instant, sleep, timeout};

/// How soon a log that was set aside is looked at.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a round that has kept records, so that the status does not show a passing failure for long.
const RETRY: Duration = Duration::from_secs(15);
const TABLES_AT_ONCE: usize = 4;
/// How long a round waits for its evidence, and the healing of a log for the lake.
const LOOK_WAIT: Duration = Duration::from_secs(30);
const HEAL_WAIT: Duration = Duration::from_secs(5);

/// What has the records that are due.
enum RecordHolder {
    Log { replica: Arc<Replica>, is_disk_full: bool },
    SetAside { dir: Arc<Dir>, log: KeptLog },
}

struct DueRecords {
    range: PartitionRange,
    holder: RecordHolder,
}

/// Runs until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>, tables: Arc<ColdTables>) {
    let interval = Duration::from_millis(broker.config.log_retention_check_ms);
    let mut last_round = Instant::now();
    let mut seen_changes = None;

    loop {
        // A counter that rises when this process sets a log aside or discards one.
        let changes = Some(set_aside::changes());
        let set_aside_changed = changes != seen_changes;
        seen_changes = changes;

        // `troubles.release` is why the last round kept records of a topic.
        let has_failed = tables.troubles.lock().values().any(|troubles| troubles.release.is_some());
        let pause = if has_failed { interval.min(RETRY) } else { interval };
        let is_round_due = last_round.elapsed() >= pause;
        let mut due = Vec::new();

        // An operator may also have removed a folder by hand.
        if set_aside_changed || (is_round_due && !tables.set_aside.lock().is_empty()) {
            due = due_set_aside(&broker, &tables).await;
        }
        if is_round_due {
            last_round = Instant::now();
            due.extend(due_segments(&broker));
            for (topic, troubles) in tables.troubles.lock().iter_mut() {
                if due.iter().all(|due| due.range.id.topic != *topic) {
                    troubles.release = None;
                }
            }
        }

        if !due.is_empty() {
            // Not on this thread, because manifests take time to decode.
            let round = LakeJob::Release.run(round(broker.clone(), tables.clone(), due));
            drop(tables.lake.tasks.handle().spawn(round).await);
        }
        sleep(interval.min(TICK)).await;
    }
}

/// The offsets that each replica here could release: by its local retention, or earlier on a disk that is nearly full.
fn due_segments(broker: &Broker) -> Vec<DueRecords> {
    let image = broker.metadata.image();
    let now_ms = broker.agreed_now().wall_ms;
    let is_disk_full = |dir: &&Arc<Dir>| {
        !image.cold.is_empty() && space::must_let_go(&dir.path, broker.config.lake.hold_free_percent)
    };
    let full_dirs = Vec::from_iter(broker.replicas.dirs().iter().filter(is_disk_full));

    let due = |replica: Arc<Replica>| {
        let is_disk_full = full_dirs.iter().any(|dir| dir.path == replica.dir().path);
        let range =
            PartitionRange { id: replica.id, offsets: replica.due_for_release(now_ms, is_disk_full)? };
        Some(DueRecords { range, holder: RecordHolder::Log { replica, is_disk_full } })
    };
    image.cold.keys().flat_map(|topic| broker.replicas.set().of_topic(*topic)).filter_map(due).collect()
}

/// Lists the logs that are set aside. Returns those that wait only for their files, and discards those that nobody wants.
async fn due_set_aside(broker: &Broker, tables: &ColdTables) -> Vec<DueRecords> {
    let mut all = Vec::new();
    let mut due = Vec::new();

    for dir in broker.replicas.dirs() {
        let path = dir.path.clone();
        let logs = tokio::task::spawn_blocking(move || set_aside::list(&storage::RealDisk, &path)).await;
        let logs = logs.unwrap_or_else(|e| Err(e.into())).unwrap_or_else(|e| {
            tracing::warn!("{}: what is set aside there cannot be listed: {e}", dir.path.display());
            Vec::new()
        });

        let image = broker.metadata.image();
        // Records that were cut off a log may be in no table and on no replica, so they are left to the operator.
        for log in logs.iter().filter(|log| !log.offsets.has_cut_records()).cloned() {
            // Other replicas have the records after the table's end, `committed`. Only an open partition has a `Cold`.
            let wanted = Cold::of(&image, log.id)
                .map(|cold| log.offsets.start.max(cold.first)..log.offsets.end.min(cold.committed));
            match wanted.filter(|offsets| !offsets.is_empty()) {
                Some(offsets) => due.push(DueRecords {
                    range: PartitionRange { id: log.id, offsets },
                    holder: RecordHolder::SetAside { dir: dir.clone(), log },
                }),
                None if image.deleted.contains(&log.id.topic)
                    || (image.open_cold(log.id).is_some() && has_no_gap(&image, &log)) =>
                {
                    discard(dir, log)
                }
                // The table was given up, so these may be the only records left of it.
                None => {}
            }
        }
        all.extend(logs);
    }

    *tables.set_aside.lock() = all;
    due
}

/// Whether the topic's table has no gap among the offsets of a log.
fn has_no_gap(image: &metadata::Image, log: &KeptLog) -> bool {
    let gaps = image.lake.get(&log.id.topic).and_then(|table| table.gaps.get(&log.id.partition.0));
    let first = image.open_cold(log.id).map_or(0, |cold| cold.first);
    gaps.into_iter()
        .flatten()
        .all(|(start, end)| *end <= log.offsets.start.max(first) || log.offsets.end <= *start)
}

/// Deletes a log that was set aside, on the dir's thread, which is also the one that sets logs aside.
fn discard(dir: &Arc<Dir>, log: KeptLog) {
    let remove = move |dir: &Dir| {
        if let Err(e) = log.discard(&*dir.disk) {
            tracing::warn!("{} is not needed any more, but stays: {e}", log.folder.display());
        }
        Ok(())
    };
    dir.submit(remove, |_| {});
}

/// Checks that the lake is still this cluster's, and then releases the records whose files it has.
async fn round(broker: Arc<Broker>, tables: Arc<ColdTables>, due: Vec<DueRecords>) {
    let mut by_topic = BTreeMap::<TopicId, Vec<DueRecords>>::new();
    for records in due {
        by_topic.entry(records.range.id.topic).or_default().push(records);
    }

    // A broker without a writer term does not reach the lake; the one that it asks for the files does this check. `wrong::is` is
    // false outside of tests.
    let is_writer = owners::term(&broker.metadata.image(), broker.me).is_some();
    if is_writer && !wrong::is(wrong::Rule::ReleaseWithoutFiles) {
        let evidence = timeout(LOOK_WAIT, evidence::fresh(&broker, &tables.lake)).await;
        if let Err(why) = evidence.unwrap_or_else(|_| Err(Retry("the lake's store does not answer".into()))) {
            for topic in by_topic.into_keys() {
                note_outcome(&broker, &tables, topic, Some(&why));
            }
            return;
        }
    }

    let releases =
        Vec::from_iter(by_topic.into_iter().map(|(topic, due)| release_topic(&broker, &tables, topic, due)));
    futures::stream::iter(releases).buffer_unordered(TABLES_AT_ONCE).collect::<()>().await;
}

/// Whether the table is known to lack files, or to have damaged ones, whose length may be right.
/// Damage does not count if it `is_given_up`: no consumer may read those records any more.
fn is_harmed(tables: &ColdTables, topic: TopicId) -> bool {
    let is_damaged =
        tables.with_troubles(topic, |troubles| troubles.damaged.values().any(|harm| !harm.is_given_up));
    is_damaged || tables.lake.lost.holds_logs(topic)
}

/// Releases records as far as their files are seen. A harmed table releases nothing, because the logs may be needed to mend it.
async fn release_topic(broker: &Arc<Broker>, tables: &ColdTables, topic: TopicId, due: Vec<DueRecords>) {
    if is_harmed(tables, topic) {
        return;
    }

    let ranges = Vec::from_iter(due.iter().map(|due| due.range.clone()));
    // For each range: the `end` up to which the lake has its files, and in `lack` what is wrong there, if anything.
    let mut found = presence::check(broker, tables, topic, &ranges).await;
    let lacks_files = match &found {
        Ok(presences) => presences.iter().any(|presence| presence.lack.is_some()),
        Err(why) => matches!(why, Damaged(_)),
    };
    if lacks_files {
        // A merge may have replaced the file during the look.
        found = presence::check(broker, tables, topic, &ranges).await;
    }

    let mut failure = found.as_ref().err().cloned();
    for (DueRecords { range, holder }, RangePresence { end, lack }) in
        due.into_iter().zip(found.unwrap_or_default())
    {
        if failure.is_none()
            && let Some(why) = lack
        {
            failure =
                Some(Damaged(format!("partition {}, offset {end}: {why}", range.id.partition.0).into()));
        }

        match holder {
            RecordHolder::Log { replica, is_disk_full } => {
                release_segments(broker, replica, is_disk_full, range.offsets.start..end)
            }
            RecordHolder::SetAside { dir, log }
                if end >= range.offsets.end && has_no_gap(&broker.metadata.image(), &log) =>
            {
                discard(&dir, log)
            }
            RecordHolder::SetAside { .. } => {}
        }
    }
    note_outcome(broker, tables, topic, failure.as_ref());
}

/// The parts of `offsets` that a repair has given up. It has asked only one replica, so this one may have their last copy.
fn accepted_gaps(broker: &Broker, replica: &Replica, offsets: &Range<i64>) -> Vec<Range<i64>> {
    let table = broker.metadata.image().lake.get(&replica.id.topic).cloned().unwrap_or_default();
    let gaps = table.repair.gaps_of(replica.id.partition.0).iter();

    gaps.map(|(start, end)| offsets.start.max(*start)..offsets.end.min(*end))
        .filter(|gap| !gap.is_empty())
        .collect()
}

/// Deletes the due segments among the offsets `seen` in the lake, after setting aside the records of gaps.
fn release_segments(broker: &Broker, replica: Arc<Replica>, is_disk_full: bool, seen: Range<i64>) {
    let now_ms = broker.agreed_now().wall_ms;
    // `i64::MAX` tells the replica that its disk is full. It still stops at the high watermark and at the end of `seen`.
    let below = if is_disk_full { i64::MAX } else { replica.ends().high_watermark };
    let dir = replica.dir().clone();

    let gaps = accepted_gaps(broker, &replica, &seen);

    let release = move |dir: &Dir| {
        for Range { start, end } in gaps {
            // All of them count as cut off the log, so `due_set_aside` never discards them.
            let offsets = KeptOffsets { start, cut_from: start, end };
            if let Err(e) = set_aside::keep(&*dir.disk, &dir.path, replica.id, offsets) {
                tracing::warn!(
                    "{}: nothing is released, because records cannot be set aside: {e}",
                    named(&replica)
                );
                return Ok(());
            }
        }

        let segments = replica.release(now_ms, below, &FilesSeen::attest(seen))?;
        if segments > 0 {
            tiering::crash_points::reached(tiering::crash_points::RELEASE);
            tracing::info!("{}: {segments} old segments deleted", named(&replica));
        }
        Ok(())
    };
    dir.submit(release, |_| {});
}

/// Keeps the reason for the status, and logs it unless it is the same as before.
fn note_outcome(broker: &Broker, tables: &ColdTables, topic: TopicId, why: Option<&LakeError>) {
    let cause = why.map(|why| match why {
        Damaged(lack) => with_advice(&broker.metadata.image(), topic, lack.clone()),
        why => why.to_string(),
    });
    let text =
        cause.map(|cause| format!("records stay on the disk, because their files were not seen: {cause}"));
    let before =
        tables.with_troubles(topic, |troubles| std::mem::replace(&mut troubles.release, text.clone()));
    let Some(text) = text.filter(|text| before.as_ref() != Some(text)) else { return };

    let text = format!("table of {}: {text}", name_of(&broker.metadata.image(), topic));
    match why {
        Some(Damaged(_)) => tables.lake.report(broker, topic, &text),
        // What is wrong with the whole lake has its own warning.
        _ => tracing::info!("lake: {text}"),
    }
}

/// Releases a damaged log up to `offset` ahead of time, if the lake has those records. Returns whether it did.
pub async fn early(broker: &Arc<Broker>, tables: &ColdTables, replica: &Replica, offset: i64) -> bool {
    let id = replica.id;
    // No disk needs the records below `releasable`: they are deleted, or a restore from the lake would bring them back.
    let Some(cold) =
        replica.cold().filter(|cold| offset <= cold.releasable() && !is_harmed(tables, id.topic))
    else {
        return false;
    };

    let start = cold.first.max(replica.ends().log_start);
    if !accepted_gaps(broker, replica, &(start..offset)).is_empty() {
        return false;
    }

    let ranges = [PartitionRange { id, offsets: start..offset }];
    // Without an answer, the log is mended from other replicas instead.
    let Ok(Ok(found)) = timeout(HEAL_WAIT, presence::check(broker, tables, id.topic, &ranges)).await else {
        return false;
    };
    found.first().is_some_and(|presence| replica.release_to(offset, &FilesSeen::attest(start..presence.end)))
}
