//! Writes the logs of a restored broker: most are empty and begin at their table's end.

use super::Progress;
use super::plan::{Fate, Plan};
use lake::saves::format;
use lake::saves::gather::SQL_TOPIC;
use lake::saves::newest::Reader;
use lipno_broker::clock::Clock;
use lipno_broker::config::BrokerConfig;
use lipno_broker::topics::OFFSETS_TOPIC;
use metadata::Topic;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::rewrite::filler;
use protocol::records::{BatchBuilder, BatchHeader, Codec, HEADER_LEN, NewRecord, RecordIter};
use rules::coordinator::route::partition_of;
use rules::groups::coordinator::records;
use rules::groups::offsets::CommittedOffset;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use storage::seed::Seed;
use tiering::cold::{self, Batches, Files};

/// What is read from a table at once.
const STEP_BYTES: usize = 8 << 20;

struct Logs<'a> {
    config: &'a BrokerConfig,
    reader: &'a Reader,
    plan: &'a Plan,
    progress: Progress<'a>,
    made: usize,
    warnings: Vec<String>,
}

/// A record of a topic that is in the save itself.
struct Kept {
    offset: i64,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

pub async fn write(
    config: &BrokerConfig,
    reader: &Reader,
    plan: &mut Plan,
    progress: Progress<'_>,
) -> Result<(), String> {
    let mut logs = Logs { config, reader, plan, progress, made: 0, warnings: Vec::new() };
    for (number, topic) in logs.plan.image.topics.values().enumerate() {
        progress(&format!("topic {} of {}: {}", number + 1, logs.plan.image.topics.len(), topic.name));
        let done = match logs.plan.fates.get(&topic.id) {
            None if topic.name == OFFSETS_TOPIC => logs.groups(topic),
            None => Ok(()),
            Some(Fate::Cold | Fate::Empty) => logs.empty(topic),
            Some(Fate::Filled) => logs.filled(topic).await,
            Some(Fate::Saved) => logs.saved(topic).await,
        };
        done.map_err(|why| format!("topic {}: {why}", topic.name))?;
    }
    let warnings = logs.warnings;
    plan.report.warnings.extend(warnings);
    Ok(())
}

/// Adds empty batches from `from` up to `to`.
fn bridge(seed: &mut Seed, mut from: i64, to: i64) -> Result<(), String> {
    while from < to {
        let delta = (to - from - 1).min(i64::from(i32::MAX - 1));
        seed.append(&filler(from, delta as i32, 0), from + delta + 1).map_err(|e| e.to_string())?;
        from += delta + 1;
    }
    Ok(())
}

impl Logs<'_> {
    fn seed(&mut self, topic: TopicId, partition: i32, start: i64) -> Result<Seed, String> {
        let dirs = &self.config.log_dirs;
        let dir = dirs.get(self.made % dirs.len().max(1)).ok_or("there is no log dir")?;
        let folder = dir.join(TopicPartition { topic, partition: PartitionIndex(partition) }.to_string());
        self.made += 1;
        Seed::new(&folder, start).map_err(|e| format!("{}: {e}", folder.display()))
    }

    fn empty(&mut self, topic: &Topic) -> Result<(), String> {
        for partition in (0..).take(topic.partitions.len()) {
            match self.plan.next_offset(topic.id, partition) {
                0 => {}
                next => drop(self.seed(topic.id, partition, next)?),
            }
        }
        Ok(())
    }

    async fn filled(&mut self, topic: &Topic) -> Result<(), String> {
        let (store, files) = (&*self.reader.store, Files::taking_unsealed());
        let table = self.plan.image.lake.get(&topic.id).ok_or("it has no table")?;
        let all = lake::arrange::files(store, table).await?;
        self.warnings.extend(all.unlogged_days().last().map(|day| {
            let day = tiering::layout::Day(*day);
            format!("{}: records up to {day} are only in arranged files, so they stay in the table and are left out of the topic", topic.name)
        }));
        let index = lake::cold::index_of(store, table, &[all.ordered, all.log].concat(), None);
        for partition in (0..).take(topic.partitions.len()) {
            let (pieces, end) = (
                index.pieces(store, &files, partition, &|_| true).await?,
                self.plan.next_offset(topic.id, partition),
            );
            // Records that were deleted before the last save of the log starts stay deleted.
            let deleted = self.plan.marks.get(&(topic.id, partition)).map_or(0, |(start, _)| *start);
            let start = pieces.first().map_or(end, |piece| piece.span.base).max(deleted).min(end);
            let (mut seed, mut out) = (self.seed(topic.id, partition, start)?, Batches::for_log(start, 0));
            for piece in &pieces {
                out.cover(piece.span.base);
                while out.end() < piece.span.end {
                    (self.progress)(&format!(
                        "topic {}: partition {partition}, offset {} of {end}",
                        topic.name,
                        out.end()
                    ));
                    cold::read(store, &files, piece, STEP_BYTES, &mut out).await?;
                    let (at, damaged) = (out.end(), out.damaged());
                    let next = Batches::for_log(at, out.log_epoch().unwrap_or(0));
                    seed.append(&std::mem::replace(&mut out, next).finish(), at)
                        .map_err(|e| e.to_string())?;
                    self.warnings.extend((damaged > 0).then(|| {
                        format!(
                            "{}-{partition}: {damaged} damaged batches below offset {at} are left out",
                            topic.name
                        )
                    }));
                }
            }
            out.cover(end);
            seed.append(&out.finish(), end).map_err(|e| e.to_string())?;
            seed.mark_rewritten().map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    async fn saved(&mut self, topic: &Topic) -> Result<(), String> {
        let name = self.plan.notes.records.get(&topic.name).ok_or("its records are not in the save")?;
        let all = kept(&format::part(&self.reader.store, &self.reader.namespace, name).await?)
            .ok_or("its saved records cannot be decoded")?;
        let all = if topic.name == SQL_TOPIC { self.with_restored_runs(all) } else { all };
        let (mut seed, mut next) = (self.seed(topic.id, 0, 0)?, 0);
        for r in all {
            bridge(&mut seed, next, r.offset)?;
            let mut batch = BatchBuilder::new(Codec::None).placed(r.offset, 0);
            batch.push(NewRecord {
                timestamp: r.timestamp,
                key: r.key.as_deref(),
                value: r.value.as_deref(),
                headers: &[],
            });
            next = r.offset + 1;
            seed.append(&batch.finish().map_err(|e| e.to_string())?, next).map_err(|e| e.to_string())?;
        }
        bridge(&mut seed, next, self.plan.next_offset(topic.id, 0))?;
        seed.mark_rewritten().map_err(|e| e.to_string())
    }

    /// Leaves out the runs of scheduled tables whose rows are lost, so that they are repeated, and takes the positions of the
    /// others back to the ends of their sources, where new records get the offsets of lost ones.
    fn with_restored_runs(&mut self, mut all: Vec<Kept>) -> Vec<Kept> {
        let (saved, mut repeated) = (&self.plan.saved, BTreeSet::new());
        let end = |topic: Option<TopicId>, partition: i32| {
            saved.lake.get(&topic?)?.offsets.get(&partition).copied()
        };
        all.retain_mut(|r| {
            let name = r.key.as_deref().and_then(|key| str::from_utf8(key).ok()?.strip_prefix("run/"));
            let run = r.value.as_deref().and_then(|value| serde_json::from_slice::<Value>(value).ok());
            let Some((name, mut run)) = name.zip(run) else { return true };
            let [from, to] = ["/offsets/start", "/offsets/end"]
                .map(|at| run.pointer(at).and_then(Value::as_i64).unwrap_or(0));
            if repeated.contains(name) || (from < to && end(saved.names.get(name).copied(), 0) < Some(to)) {
                repeated.insert(name.to_string());
                return false;
            }
            let source = run.pointer("/position/topic_id").and_then(Value::as_str);
            let source = saved.lake.keys().copied().find(|id| source == Some(&id.to_string()));
            for (partition, offset) in
                run.pointer_mut("/position/offsets").and_then(Value::as_object_mut).into_iter().flatten()
            {
                let end = partition.parse().ok().and_then(|partition| end(source, partition)).unwrap_or(0);
                *offset = offset.as_i64().map_or(end, |offset| offset.min(end)).into();
            }
            r.value = Some(run.to_string().into_bytes());
            true
        });
        self.warnings.extend(repeated.iter().map(|name| {
            format!("scheduled table {name} repeats its last runs, because their rows are lost")
        }));
        all
    }

    /// The offsets of topics that were deleted since are left out, and none is beyond its partition's end.
    fn groups(&mut self, topic: &Topic) -> Result<(), String> {
        let (plan, now_ms, mut logs) =
            (self.plan, Clock::new().now().wall_ms, BTreeMap::<i32, (Seed, i64)>::new());
        let known: BTreeSet<TopicId> = plan.offsets.marks.iter().map(|(id, ..)| *id).collect();
        for (group, name, partition, offset, leader_epoch, metadata) in &plan.offsets.groups {
            let Some(id) = plan.image.names.get(name).copied().filter(|id| known.contains(id)) else {
                continue;
            };
            let end = metadata::lake::restore::next_offset(&plan.saved, &plan.marks, id, *partition);
            // A new time, because the group has no members whose presence would keep old offsets from expiring.
            let committed = CommittedOffset {
                offset: end.min(*offset),
                leader_epoch: *leader_epoch,
                metadata: metadata.clone(),
                commit_ms: now_ms,
                expire_ms: -1,
            };
            let (pair, home) = (
                records::offset(group, name, *partition, Some(&committed)),
                partition_of(group, topic.partitions.len()),
            );
            let (seed, next) = match logs.entry(home) {
                btree_map::Entry::Occupied(known) => known.into_mut(),
                btree_map::Entry::Vacant(new) => new.insert((self.seed(topic.id, home, 0)?, 0)),
            };
            let mut batch = BatchBuilder::new(Codec::None).placed(*next, 0);
            batch.push(NewRecord {
                timestamp: now_ms,
                key: Some(&pair.key),
                value: pair.value.as_deref(),
                headers: &[],
            });
            *next += 1;
            seed.append(&batch.finish().map_err(|e| e.to_string())?, *next).map_err(|e| e.to_string())?;
        }
        Ok(())
    }
}

/// The records of batches, in the order of their offsets.
fn kept(mut rest: &[u8]) -> Option<Vec<Kept>> {
    let mut all: Vec<Kept> = Vec::new();
    while let Some(h) = BatchHeader::read(rest) {
        let (batch, more) = rest.split_at_checked(h.total_len()?)?;
        let plain = Codec::from_bits(h.codec_bits())
            .ok()?
            .decompress(batch.get(HEADER_LEN..)?, DECOMPRESSED_MAX)
            .ok()?;
        for r in RecordIter::new(&plain, h.records_count) {
            let r = r.ok()?;
            let (offset, timestamp) =
                (h.base_offset + i64::from(r.offset_delta), h.base_timestamp.wrapping_add(r.timestamp_delta));
            if all.last().is_none_or(|last| last.offset < offset) {
                all.push(Kept {
                    offset,
                    timestamp,
                    key: r.key.map(<[u8]>::to_vec),
                    value: r.value.map(<[u8]>::to_vec),
                });
            }
        }
        rest = more;
    }
    Some(all)
}
