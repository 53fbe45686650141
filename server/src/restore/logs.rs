//! Writes the logs of a restored broker: most are empty and begin at their table's end.

use super::Job;
use super::fill::PartitionFill;
use super::plan::{Plan, TopicPlan};
use super::report::Fate;
use lake::table::saves::format::{GroupOffset, GroupOffsetsPart};
use lipno_broker::clock::Clock;
use lipno_broker::lake::cold::keeps_bytes;
use lipno_broker::topics::OFFSETS_TOPIC;
use metadata::Image;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use protocol::records::rewrite::filler;
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use rules::coordinator::route::partition_of;
use rules::groups::coordinator::{journal_records, records};
use rules::groups::journal::{Record, RecordKey, RecordValue};
use rules::groups::offsets::{CommittedOffset, SHARE_EPOCH};
use rules::groups::share::{Place, ShareState};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use storage::seed::Seed;
use tiering::cold::ColdFileCache;
use tiering::store::Store;

/// A log that takes batches in the order of their offsets, and puts empty ones between them.
pub struct NewLog {
    seed: Seed,
    end: i64,
    epoch: i32,
}

impl NewLog {
    fn bridge(&mut self, to: i64) -> Result<(), String> {
        while self.end < to {
            let delta = (to - self.end - 1).min(i64::from(i32::MAX - 1));
            let empty = filler(self.end, delta as i32, self.epoch);
            self.end += delta + 1;
            self.seed.append(&empty, self.end).map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    pub fn append(&mut self, batch: &[u8]) -> Result<(), String> {
        let header = BatchHeader::read(batch).ok_or("a batch has no header")?;
        self.bridge(header.base_offset)?;
        self.end = header.next_offset();
        self.epoch = self.epoch.max(header.leader_epoch);
        self.seed.append(batch, self.end).map_err(|e| e.to_string())
    }

    fn append_record(
        &mut self,
        offset: i64,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let mut batch = BatchBuilder::new(Codec::None).placed(offset, 0);
        batch.push(NewRecord { timestamp, key, value, headers: &[] });
        self.append(&batch.finish().map_err(|e| e.to_string())?)
    }

    /// Ends a log whose batches are not those that producers sent.
    fn finish(mut self, end: i64) -> Result<(), String> {
        self.bridge(end)?;
        self.seed.mark_rewritten().map_err(|e| e.to_string())
    }
}

struct Logs<'a> {
    job: &'a Job<'a>,
    store: &'a Store,
    made: usize,
    warnings: &'a mut Vec<String>,
}

/// Reads all that `write` would, and adds what it finds to the plan.
pub async fn rehearse(job: &Job<'_>, store: &Store, plan: &mut Plan) -> Result<(), String> {
    let mut logs = Logs { job, store, made: 0, warnings: &mut plan.report.warnings };
    for topic in plan.topics.iter_mut().filter(|topic| topic.report.fate == Fate::Filled) {
        logs.topic(topic).await?;
    }
    Ok(())
}

pub async fn write(job: &Job<'_>, store: &Store, plan: &mut Plan) -> Result<(), String> {
    let mut logs = Logs { job, store, made: 0, warnings: &mut plan.report.warnings };
    for topic in &mut plan.topics {
        logs.topic(topic).await?;
    }
    logs.groups(&plan.image, &plan.offsets)
}

impl Logs<'_> {
    fn create(&mut self, topic: TopicId, partition: i32, start: i64) -> Result<NewLog, String> {
        let dirs = &self.job.config.log_dirs;
        let dir = dirs.get(self.made % dirs.len().max(1)).ok_or("there is no log dir")?;
        let folder = dir.join(TopicPartition { topic, partition: PartitionIndex(partition) }.to_string());
        self.made += 1;
        let seed = Seed::new(&folder, start).map_err(|e| format!("{}: {e}", folder.display()))?;
        Ok(NewLog { seed, end: start, epoch: 0 })
    }

    async fn topic(&mut self, topic: &mut TopicPlan) -> Result<(), String> {
        let name = topic.report.name.clone();
        (self.job.progress)(&format!("topic {name}"));
        let done = match topic.report.fate {
            Fate::Cold | Fate::Empty => self.empty(topic),
            Fate::Filled => self
                .filled(topic)
                .await
                .map_err(|why| format!("{why} (--leave-empty {name} restores the others)")),
            Fate::Saved => self.saved(topic),
        };
        done.map_err(|why| format!("topic {name}: {why}"))
    }

    fn empty(&mut self, topic: &TopicPlan) -> Result<(), String> {
        for partition in topic.partitions.iter().filter(|partition| partition.next > 0) {
            self.create(topic.id, partition.index, partition.next)?;
        }
        Ok(())
    }

    async fn filled(&mut self, topic: &mut TopicPlan) -> Result<(), String> {
        let job = self.job;
        let name = &topic.report.name;
        let files = ColdFileCache::taking_unsealed();
        let flaw = topic
            .records
            .flaw
            .or(topic
                .records
                .has_unordered
                .then_some("some rows are only in arranged files, and stay in the table"))
            .or((!keeps_bytes(&topic.config)).then_some("its table does not get every record's bytes"));
        let mut damaged = BTreeSet::new();
        let mut lost = 0;

        for partition in &topic.partitions {
            let fill = PartitionFill {
                store: self.store,
                files: &files,
                pieces: topic.records.pieces.get(&partition.index).map_or(&[], Vec::as_slice),
                start: partition.start,
                config: &topic.config,
                now_ms: Clock::new().now().wall_ms,
                progress: &|what| (job.progress)(&format!("topic {name}: {what}")),
            };
            let mut census = fill.count().await?;
            if job.options.is_confirmed || job.options.is_drill {
                let mut log = self.create(topic.id, partition.index, partition.start)?;
                fill.write(&census, &mut log).await?;
                log.finish(partition.next)?;
            }

            // In a flawless table, offsets without a row are markers and aborted records.
            if flaw.is_some() || !census.damaged.is_empty() {
                lost += (partition.end - partition.start - census.records).max(0);
            }
            topic.report.filled_bytes += census.kept_bytes();
            damaged.append(&mut census.damaged);
        }

        if lost > 0 {
            let why = match damaged.first() {
                Some(path) => format!("{} data files are damaged, such as {path}", damaged.len()),
                None => flaw.unwrap_or_default().to_string(),
            };
            let keys =
                if topic.config.clean.is_some() { ". Keys may be missing, or have older values" } else { "" };
            self.warnings.push(format!(
                "topic {name} gets no records for {lost} offsets, because {why}{keys}. Its log is filled only once; later, \
                 `lipno lake repair {name} --live --as NEW` makes a topic of what its table has then"
            ));
            topic.report.lost_offsets += lost;
        }
        Ok(())
    }

    fn saved(&mut self, topic: &TopicPlan) -> Result<(), String> {
        let mut log = self.create(topic.id, 0, 0)?;
        for record in topic.kept.iter().flat_map(|kept| &kept.records) {
            log.append_record(
                record.offset,
                record.timestamp,
                record.key.as_deref(),
                record.value.as_deref(),
            )?;
        }
        log.finish(topic.partitions.first().map_or(0, |partition| partition.next))
    }

    fn groups(&mut self, image: &Image, offsets: &GroupOffsetsPart) -> Result<(), String> {
        let Some(topic) = image.topic(OFFSETS_TOPIC) else { return Ok(()) };
        let now_ms = Clock::new().now().wall_ms;
        let mut logs = BTreeMap::new();
        for GroupOffset { group, topic: name, partition, offset, leader_epoch, metadata } in &offsets.groups {
            // A new time, because the group has no members whose presence would keep old offsets from expiring.
            let committed = CommittedOffset {
                offset: *offset,
                leader_epoch: *leader_epoch,
                metadata: metadata.clone(),
                commit_ms: now_ms,
                expire_ms: -1,
            };
            let pair = match image.topic(name).filter(|_| *leader_epoch == SHARE_EPOCH) {
                Some(read) => {
                    let key = RecordKey::ShareState(Place { topic: read.id.0, partition: *partition });
                    let value = Some(RecordValue::ShareState(ShareState::starting_at(*offset)));
                    journal_records::record(group, &Record { key, value }).map_err(|why| why.to_string())?
                }
                None => records::offset(group, name, *partition, Some(&committed)),
            };

            let home = partition_of(group, topic.partitions.len());
            let log = match logs.entry(home) {
                btree_map::Entry::Occupied(known) => known.into_mut(),
                btree_map::Entry::Vacant(new) => new.insert(self.create(topic.id, home, 0)?),
            };
            log.append_record(log.end, now_ms, Some(&pair.key), pair.value.as_deref())?;
        }
        Ok(())
    }
}
