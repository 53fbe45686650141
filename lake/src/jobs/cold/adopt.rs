//! Proves a table's older files, from the newest backwards: for a topic that becomes cold, after a restore, and for
//! `lipno lake history`.
//!
//! Invariants:
//! - A file is compared with the log wherever that still has its records.
//! - A file without checksums, or before a hole, is copied under a new footer.
//! - A round ends with one entry in Raft, so that any owner goes on from there.

use super::{ColdTables, Known, is_expired};
use crate::table::files::{self, bound, named};
use crate::table::job::{Change, TableJob};
use crate::table::logs::{self, Log};
use crate::table::record;
use lipno_broker::topics::TopicEntry;
use metadata::{ColdChange, ColdPartition, ColdTopic, Command, First, LakeTable, Proven};
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::cold::{self, Compared, Entry, Files, Piece};
use tiering::write::shared::Span;
use tiering::{arrange, schema};

/// About the bytes of files that one round proves.
const ROUND_BYTES: u64 = 512 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// The log still has all that consumers may read, and the table must have it, too.
    Opening,
    /// Consumers read the table already. What its files lack is given up.
    Restored,
    History,
}

struct Round<'a> {
    job: &'a TableJob<'a>,
    known: Arc<Known>,
    files: Files,
    /// Below these offsets the table lacks records.
    floors: BTreeMap<i32, i64>,
    /// By path: the files to prove, with their new ranges if they need a new footer.
    chosen: BTreeMap<String, (Arc<Entry>, Option<Vec<Span>>)>,
    bytes: u64,
}

/// Does one round. Returns whether there is more to do.
pub(super) async fn round(
    job: &TableJob<'_>,
    tables: &ColdTables,
    topic: &TopicEntry,
) -> Result<bool, LakeError> {
    let logs = logs::all(job.broker, job.lake, topic).await?;
    let (image, now_ms) = (job.broker.metadata.image(), job.broker.clock.mono_ms());
    let (Some(cold), true) = (image.cold.get(&topic.id), image.lake.contains_key(&topic.id)) else {
        return Ok(false);
    };
    let known = tables.index(&job.store, (&image, topic.id), now_ms, |_| false).await?;
    if known.table.metadata.is_empty() && !known.table.offsets.is_empty() {
        return Err(Retry("its table has no version yet".into()));
    }
    let starts = Vec::from_iter(logs.iter().map(|log| (log.partition(), log.reach().log_start)));
    if order_for_proof(job, &known.table, cold, &starts).await? {
        return Ok(true);
    }
    let floors = floors(job, &known, cold).await?;
    let mut round = Round { job, known, files: Files::default(), floors, chosen: BTreeMap::new(), bytes: 0 };
    let (mut steps, mut is_done, mut refusal) = (Vec::new(), true, None);
    for log in &logs {
        let Some(p) = cold.partition(log.partition()) else { continue };
        match round.plan(topic, log, p, cold.wants_history).await {
            Ok(None) => {}
            Ok(Some((step, is_last))) => {
                is_done &= is_last;
                steps.push((log, step));
            }
            // The other partitions go on.
            Err(why @ Refused(_)) => refusal = Some(why),
            Err(why) => return Err(why),
        }
    }
    round.prove(tables, &mut steps).await?;
    let (steps, ends_history) =
        (steps.into_iter().map(|(_, step)| step).collect::<Vec<_>>(), cold.wants_history && is_done);
    if !steps.is_empty() || ends_history {
        let change = ColdChange::Prove { since: cold.since, steps, ends_history };
        record::accepted(job.broker.metadata.propose(Command::Cold { topic: topic.id, change }).await)?;
    }
    refusal.filter(|_| is_done).map_or(Ok(!is_done), Err)
}

/// For each partition the offset below which rows have expired, were lost, or are dead letters.
async fn floors(
    job: &TableJob<'_>,
    known: &Known,
    cold: &ColdTopic,
) -> Result<BTreeMap<i32, i64>, LakeError> {
    let (table, mut all) = (&known.table, BTreeMap::<i32, i64>::new());
    let mut ends: Vec<(i32, i64)> =
        (0..).zip(&cold.partitions).map(|(index, p)| (index, p.expired_to)).collect();
    ends.extend(table.gaps.keys().filter_map(|index| Some((*index, table.gaps_of_log(*index).last()?.1))));
    if !table.metadata.is_empty() {
        ends.extend(record::metadata(&job.store, table).await?.starts());
    }
    if let Some(dead) = &table.dead_letters {
        ends.extend(
            named(&job.store, &record::as_table(dead))
                .await?
                .iter()
                .map(|(name, _)| (name.partition, name.end)),
        );
    }
    for (index, end) in ends {
        all.entry(index).and_modify(|floor| *floor = end.max(*floor)).or_insert(end);
    }
    Ok(all)
}

fn lacks(topic: &TopicEntry, partition: i32, offset: i64) -> LakeError {
    Refused(format!(
        "the table lacks the bytes of records of partition {partition} below offset {offset}, which the log still has. Run \
         `lipno lake rebuild {}`. If lake.retention.ms has removed them, delete those records or wait until they expire",
        topic.name
    ))
}

impl Round<'_> {
    /// The next step of a partition, if it needs one, and whether that is its last.
    async fn plan(
        &mut self,
        topic: &TopicEntry,
        log: &Log,
        p: &ColdPartition,
        wants_history: bool,
    ) -> Result<Option<(Proven, bool)>, LakeError> {
        let (partition, job) = (log.partition(), self.job);
        let has_first =
            self.known.table.offsets.get(&partition).is_some_and(|committed| *committed >= p.first);
        let (purpose, floor) = match p.is_open {
            false => (Purpose::Opening, 0),
            true if p.proven_from > p.first => (Purpose::Restored, p.first),
            true if wants_history && has_first => (Purpose::History, 0),
            true => return Ok(None),
        };
        let floor = self.floors.get(&partition).copied().unwrap_or(0).max(floor);
        let pieces = self.known.index.pieces(&job.store, &self.files, partition, &|_| true).await?;
        let target = match purpose {
            Purpose::Opening => log.reach().log_start.max(p.first),
            Purpose::Restored => floor,
            Purpose::History => {
                let (retention_ms, now_ms) =
                    (topic.config.load().retention_ms, job.broker.agreed_now().wall_ms);
                let kept = pieces.iter().find(|piece| !is_expired(&piece.entry, retention_ms, now_ms));
                kept.map_or(p.first, |piece| piece.span.base).max(floor)
            }
        };
        if purpose == Purpose::Opening && floor > target {
            return Err(lacks(topic, partition, floor));
        }
        let is_in_log = log.whole_from() <= target;
        let (mut step, is_blocked) = self.walk_back(partition, p, &pieces, target, is_in_log).await?;
        let is_last = step.from <= target || is_blocked;
        step.first = match purpose {
            Purpose::Opening if is_blocked => return Err(lacks(topic, partition, step.from)),
            Purpose::Opening | Purpose::Restored => is_last.then_some(First::OpenAt(target.max(step.from))),
            Purpose::History => Some(First::BackTo(target.max(step.from))),
        };
        // History is opened only in a later round, once the partition's own offsets are proven.
        Ok(Some((step, is_last && (purpose == Purpose::History || !wants_history))))
    }

    /// Chooses files from `proven_from` down towards `target`. Also returns whether no earlier file can ever be proven.
    async fn walk_back(
        &mut self,
        partition: i32,
        p: &ColdPartition,
        pieces: &[Piece],
        target: i64,
        is_in_log: bool,
    ) -> Result<(Proven, bool), LakeError> {
        let mut step = Proven {
            partition,
            was: p.proven_from,
            from: p.proven_from,
            blank_to: None,
            first: None,
            last_epoch: None,
        };
        let (mut upper, mut older) = (
            p.proven_from.max(p.blank_to),
            pieces.iter().rev().filter(|piece| piece.span.base < p.proven_from),
        );
        while step.from > target && self.bytes < ROUND_BYTES {
            let next = older.next();
            let Some(piece) = next.filter(|piece| piece.span.end > target) else {
                // Before the first file, only the log can tell offsets without rows from those that the table never had.
                if next.is_some() || is_in_log {
                    (step.from, step.blank_to) = (target, Some(upper));
                }
                return Ok((step, step.from > target));
            };
            let file = self.files.open(&self.job.store, &piece.entry).await?;
            if !file.has_values() {
                return Ok((step, true));
            }
            let (_, spans) = self.chosen.entry(piece.entry.path.clone()).or_insert_with(|| {
                self.bytes += piece.entry.bytes;
                (piece.entry.clone(), None)
            });
            if piece.span.end < upper || !file.is_sealed() {
                let own = spans
                    .get_or_insert_with(|| file.spans().to_vec())
                    .iter_mut()
                    .filter(|span| **span == piece.span);
                own.for_each(|span| span.end = span.end.max(upper));
            }
            (step.from, upper) =
                (piece.span.base.max(self.floors.get(&partition).copied().unwrap_or(0)), piece.span.base);
        }
        Ok((step, false))
    }

    /// Gives the chosen files their new footers, reads them back, and compares them with the logs.
    async fn prove(&mut self, tables: &ColdTables, steps: &mut [(&Log, Proven)]) -> Result<(), LakeError> {
        let (job, store, mut change) = (self.job, &*self.job.store, Change::default());
        for (entry, spans) in self.chosen.values() {
            let Some(spans) = spans else {
                cold::check_sums(store, entry, job.stop).await?;
                continue;
            };
            let random = u32::from_be_bytes(*job.broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
            change.add.push(
                cold::reseal(
                    store,
                    tiering::layout::location_of(&entry.path),
                    entry,
                    spans,
                    random,
                    (&job.attempts, job.stop),
                )
                .await?,
            );
            change.remove.insert(store.uri(&entry.path));
        }
        if !change.remove.is_empty() && !job.commit(change).await? {
            return Err(Conflict("other commits were faster each time".into()));
        }
        let image = job.broker.metadata.image();
        let known = tables.index(store, (&image, job.topic), job.broker.clock.mono_ms(), |_| false).await?;
        for (log, step) in steps {
            let offsets = step.from.max(log.whole_from())..step.was;
            let committed =
                known.table.offsets.get(&step.partition).copied().unwrap_or(0).min(log.reach().end);
            if offsets.start >= offsets.end.min(committed) {
                continue;
            }
            let mut pieces = known.index.pieces(store, &self.files, step.partition, &|_| true).await?;
            pieces.retain(|piece| piece.span.base < offsets.end && offsets.start < piece.span.end);
            let read = |from| log.chunk_at(from, committed);
            let log =
                Compared { offsets: offsets.start..offsets.end.min(committed), read: &read, has_lost: true };
            let proven = cold::prove(store, &self.files, &pieces, log, job.stop).await;
            let proven = proven.map_err(|e| match e {
                LakeError::Damaged(_) => e.map_text(|why| format!("{why}. Run lipno lake rebuild")),
                e => e,
            });
            let epochs =
                proven.map_err(|e| LakeError::at(format_args!("partition {}", step.partition), e))?;
            let is_end = known.table.offsets.get(&step.partition) == Some(&step.was) && step.was == committed;
            step.last_epoch = epochs.last().filter(|_| is_end).map(|(epoch, _)| *epoch);
        }
        Ok(())
    }
}

/// Restores the order of one day that a cold topic's owner is about to prove. Returns false if there is none. `starts` has the
/// first offset of each partition's log.
async fn order_for_proof(
    job: &TableJob<'_>,
    table: &LakeTable,
    cold: &ColdTopic,
    starts: &[(i32, i64)],
) -> Result<bool, LakeError> {
    if table.arranged.is_none() {
        return Ok(false);
    }
    let from = |(index, start): &(i32, i64)| match cold.partition(*index)? {
        _ if cold.wants_history => Some((*index, 0)),
        p if !p.is_open => Some((*index, p.first.max(*start))),
        p => (p.proven_from > p.first).then_some((*index, p.first)),
    };
    let (wanted, files) =
        (Vec::from_iter(starts.iter().filter_map(from)), files::by_kind(&job.store, table).await?);
    let lowest = wanted.iter().map(|(_, from)| *from).min().unwrap_or(i64::MAX);
    for day in files.unlogged_days().into_iter().rev() {
        let mut near = files.arranged_on(day);
        near.retain(|file| bound(&file.upper, schema::OFFSET).is_none_or(|last| last >= lowest));
        let ranges = arrange::ranges(&job.store, &near).await?;
        if ranges.iter().any(|s| wanted.iter().any(|(index, from)| s.partition == *index && s.end > *from)) {
            return job.restore_order(table, &files, day).await.map(|()| true);
        }
    }
    Ok(false)
}
