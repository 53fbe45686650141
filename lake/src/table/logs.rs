//! A partition's log as `verify` and `rebuild` read it: from the local replica if that is in sync, else from the leader.
//!
//! Invariants:
//! - Only a member of the ISR is read, because it has all that the table has, unless an unclean election has lost some.
//! - A damaged batch is never trusted.
//!
//! Reads of another broker's log block, as disk reads do, so they belong on a thread of a pool.

use crate::table::lake::Lake;
use crate::table::progress::{append_ms_before, lacking};
use crate::table::role;
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::handler::k02_list_offsets;
use lipno_broker::peer::ask::{self, AskError, SOON, plain};
use lipno_broker::replicas::{Replica, sound_chunk_at};
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use parking_lot::Mutex;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use protocol::records::BatchHeader;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use storage::read::Chunk;
use storage::{AbortedTxn, LogError};
use tiering::LakeError::{self, Retry};
use tiering::write::shared::RANGE_BYTES_MAX;
use tokio::runtime::Handle;

/// The timeout for a read from another broker's disk.
const READ_WAIT: Duration = Duration::from_secs(30);

/// What is sent to another broker, which reads it as a `service::questions::Question`.
#[derive(Serialize)]
pub(crate) enum LogMessage {
    Log(TopicId, Question),
}

/// Which offsets a replica has.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Reach {
    pub log_start: i64,
    /// From this offset on, neither retention nor compaction has deleted a record.
    pub whole_from: i64,
    /// No record from here on was acknowledged.
    pub end: i64,
}

impl Reach {
    fn of(replica: &Replica) -> Reach {
        let (log_start, end) = lacking(replica, None);
        Reach { log_start, whole_from: replica.whole_from(), end }
    }
}

/// The append time before a range, and whether the range is small.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Glance {
    pub append_ms_before: i64,
    /// The range is small enough to share a file with other partitions.
    pub is_small: bool,
}

impl Glance {
    fn of(replica: &Replica, start: i64, to: i64) -> Glance {
        let bytes = replica.reader().available(start, to, RANGE_BYTES_MAX);
        let is_small = bytes.is_ok_and(|bytes| bytes < RANGE_BYTES_MAX);
        Glance { append_ms_before: append_ms_before(replica, start), is_small }
    }
}

/// A chunk without its bytes: the append times, and each aborted transaction's producer, first offset, marker and last stable
/// offset.
type ChunkHead = (Vec<(usize, i64)>, Vec<[i64; 4]>);

/// A question about another broker's log. Each variant's comment names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `Reach` of each of these partitions.
    Reach(Vec<i32>),
    /// `Glance`.
    Glance { partition: i32, start: i64, to: i64 },
    /// `Reach` after the read, and the read's result: a `ChunkHead` if bytes follow.
    Chunk { partition: i32, from: i64, to: i64 },
    /// What `offset_of_time` gives.
    Time { partition: i32, ms: i64 },
}

struct Remote {
    broker: Arc<Broker>,
    runtime: Handle,
    at: BrokerId,
    /// As of the last answer.
    reach: Mutex<Reach>,
}

impl Remote {
    fn ask<T: DeserializeOwned + Send + 'static>(
        &self,
        topic: TopicId,
        question: Question,
    ) -> Result<(T, Bytes), AskError> {
        let (broker, at, (tell, told)) = (self.broker.clone(), self.at, std::sync::mpsc::sync_channel(1));
        self.runtime.spawn(async move {
            let answer = ask::with_bytes(&broker, at, &LogMessage::Log(topic, question), READ_WAIT).await;
            drop(tell.send(answer));
        });
        told.recv().unwrap_or_else(|_| Err(AskError::NoAnswer("the broker is stopping".into())))
    }
}

enum Source {
    Here(Arc<Replica>),
    There(Remote),
}

pub struct Log {
    pub id: TopicPartition,
    place: Source,
    /// The end of the last offsets that a read has found without records, although they are not deleted.
    holes_end: AtomicI64,
}

/// Where the last batch without records ends.
fn holes_end(mut batches: &[u8]) -> Option<i64> {
    let mut end = None;
    while let Some(h) = BatchHeader::read(batches) {
        end = if h.records_count == 0 { Some(h.next_offset()) } else { end };
        batches = h.total_len().and_then(|len| batches.get(len..)).unwrap_or_default();
    }
    end
}

impl Log {
    fn new(id: TopicPartition, place: Source) -> Log {
        Log { id, place, holes_end: AtomicI64::new(0) }
    }

    pub fn partition(&self) -> i32 {
        self.id.partition.0
    }

    /// The offsets that the log has. For another broker's log, they are as of the last read.
    pub fn reach(&self) -> Reach {
        match &self.place {
            Source::Here(replica) => Reach::of(replica),
            Source::There(remote) => *remote.reach.lock(),
        }
    }

    /// The `whole_from` of `reach`, cheap enough to call for each row.
    pub fn whole_from(&self) -> i64 {
        match &self.place {
            Source::Here(replica) => replica.whole_from(),
            Source::There(remote) => remote.reach.lock().whole_from,
        }
    }

    /// The offset from which on the log can replace the table's rows. After an unclean election, the table has rows at offsets that
    /// the log leaves empty or has not reached. Only a read finds those, so ask again after reading.
    pub fn unbroken_from(&self) -> i64 {
        self.whole_from().max(self.known_holes_end())
    }

    /// Where the last offsets end that reads have found empty; 0 if there were none.
    pub fn known_holes_end(&self) -> i64 {
        self.holes_end.load(Relaxed)
    }

    /// Takes over what reads of the same partition have found.
    pub fn learn_from(&self, earlier: &Log) {
        self.holes_end.fetch_max(earlier.known_holes_end(), Relaxed);
    }

    /// The offset from which on this log is sure to have the append times that the table's rows got. Each replica has times of
    /// its own, and compaction moves them, so that is never the case for a partition with other replicas or with compaction.
    pub fn timed_from(&self, image: &Image) -> i64 {
        let is_alone = |p: &metadata::Partition| p.replicas.len() == 1 && p.removed_in.is_none();
        match &self.place {
            Source::Here(r)
                if image.partition(self.id).is_some_and(is_alone) && r.config.load().clean.is_none() =>
            {
                r.opened_end
            }
            _ => i64::MAX,
        }
    }

    /// The `Glance` of the offsets [start, to).
    pub fn glance(&self, start: i64, to: i64) -> Result<Glance, LakeError> {
        let question = Question::Glance { partition: self.partition(), start, to };
        match &self.place {
            Source::Here(replica) => Ok(Glance::of(replica, start, to)),
            Source::There(remote) => Ok(remote.ask(self.id.topic, question)?.0),
        }
    }

    /// The next whole batches of the offsets [from, to), which the table has committed.
    pub fn chunk_at(&self, from: i64, to: i64) -> Result<Option<Chunk>, LogError> {
        let chunk = self.read(from, to)?;
        let end = match &chunk {
            Some(chunk) => holes_end(&chunk.bytes),
            None => (from < to).then_some(to),
        };
        self.holes_end.fetch_max(end.unwrap_or(0), Relaxed);
        Ok(chunk)
    }

    fn read(&self, from: i64, to: i64) -> Result<Option<Chunk>, LogError> {
        let remote = match &self.place {
            Source::Here(replica) => return sound_chunk_at(replica, from, to),
            Source::There(remote) => remote,
        };
        let failed = |why: String| LogError::Io(std::io::Error::other(why));
        let question = Question::Chunk { partition: self.partition(), from, to };
        let ((reach, head), bytes): ((Reach, Result<Option<ChunkHead>, String>), _) =
            remote.ask(self.id.topic, question).map_err(|e| failed(e.to_string()))?;
        *remote.reach.lock() = reach;
        let txn = |[producer_id, first_offset, last_offset, last_stable]: [i64; 4]| AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable,
        };
        let whole = |(appended, aborted): ChunkHead| {
            Chunk::new(bytes, appended).with_aborted(aborted.into_iter().map(txn).collect())
        };
        Ok(head.map_err(failed)?.map(whole))
    }
}

fn in_sync<'a>(
    image: &Image,
    me: BrokerId,
    topic: &'a TopicEntry,
    partition: i32,
) -> Option<&'a Arc<Replica>> {
    topic.local(partition).filter(|r| image.partition(r.id).is_some_and(|p| p.isr.contains(&me)))
}

/// The leader to read a partition from when this broker has no in-sync replica of it.
fn leader(image: &Image, topic: &TopicEntry, partition: i32) -> Result<BrokerId, LakeError> {
    let p = image.topics.get(&topic.id).and_then(|t| t.partition(partition));
    p.and_then(metadata::Partition::led_by)
        .ok_or_else(|| Retry(format!("partition {partition} has no leader")))
}

/// The logs of a topic that are here and in sync, by ascending partition.
pub fn here(broker: &Broker, topic: &TopicEntry) -> Vec<Log> {
    let image = broker.metadata.image();
    let replicas = topic.locals().filter_map(|r| in_sync(&image, broker.me, topic, r.id.partition.0));
    replicas.map(|r| Log::new(r.id, Source::Here(r.clone()))).collect()
}

/// The logs of all partitions, in their order. An error says which cannot be read.
pub async fn all(broker: &Arc<Broker>, lake: &Lake, topic: &TopicEntry) -> Result<Vec<Log>, LakeError> {
    let image = broker.metadata.image();
    if image.shared_lake.is_none() {
        role::unread(&image, topic.id).map(Retry).map_or(Ok(()), Err)?;
        return Ok(topic.locals().map(|r| Log::new(r.id, Source::Here(r.clone()))).collect());
    }
    let (mut logs, mut elsewhere) = (Vec::new(), BTreeMap::<BrokerId, Vec<i32>>::new());
    for partition in 0..topic.count() {
        match in_sync(&image, broker.me, topic, partition) {
            Some(r) => logs.push(Log::new(r.id, Source::Here(r.clone()))),
            None => elsewhere.entry(leader(&image, topic, partition)?).or_default().push(partition),
        }
    }
    for (at, partitions) in elsewhere {
        let question = LogMessage::Log(topic.id, Question::Reach(partitions.clone()));
        let reaches: Vec<Reach> = ask::one(broker, at, &question, SOON).await?;
        if reaches.len() != partitions.len() {
            return Err(Retry(format!(
                "broker {} answered for other partitions than it was asked for",
                at.0
            )));
        }
        for (partition, reach) in partitions.into_iter().zip(reaches) {
            let remote =
                Remote { broker: broker.clone(), runtime: lake.runtime.clone(), at, reach: reach.into() };
            let id = TopicPartition { topic: topic.id, partition: PartitionIndex(partition) };
            logs.push(Log::new(id, Source::There(remote)));
        }
    }
    logs.sort_by_key(|log| log.id);
    Ok(logs)
}

/// The log start, and the offset of the first record at or after a time (ms since 1970).
pub async fn offset_of_time(
    broker: &Broker,
    topic: &TopicEntry,
    partition: i32,
    ms: i64,
) -> Result<(i64, Option<i64>), LakeError> {
    let image = broker.metadata.image();
    let own = in_sync(&image, broker.me, topic, partition);
    if let Some(replica) = own.or(topic.local(partition).filter(|_| image.shared_lake.is_none())) {
        return time_here(replica, ms).await;
    }
    let question = LogMessage::Log(topic.id, Question::Time { partition, ms });
    Ok(ask::one(broker, leader(&image, topic, partition)?, &question, 2 * SOON).await?)
}

async fn time_here(replica: &Arc<Replica>, ms: i64) -> Result<(i64, Option<i64>), LakeError> {
    let log_start = replica.ends().log_start;
    let found = k02_list_offsets::offset_of_time(replica, ms).await;
    Ok((log_start, found.map_err(|e| Retry(format!("Kafka error code {}", e.0)))?))
}

fn read_chunk(replica: &Replica, from: i64, to: i64) -> Result<(Value, Bytes), AskError> {
    let (head, bytes) = match sound_chunk_at(replica, from, to).map(|chunk| chunk.map(Chunk::into_parts)) {
        Ok(Some((bytes, appended, aborted))) => {
            let txn = |a: &AbortedTxn| [a.producer_id, a.first_offset, a.last_offset, a.last_stable];
            (Ok::<Option<ChunkHead>, String>(Some((appended, aborted.iter().map(txn).collect()))), bytes)
        }
        Ok(None) => (Ok(None), Bytes::new()),
        Err(e) => (Err(e.to_string()), Bytes::new()),
    };
    Ok((plain((Reach::of(replica), head))?.0, bytes))
}

/// Answers another broker.
pub async fn answer(broker: &Broker, topic: TopicId, question: Question) -> Result<(Value, Bytes), AskError> {
    let (image, entry) = (
        broker.metadata.image(),
        broker.topics.by_id(topic).ok_or_else(|| AskError::refused("the topic was deleted"))?,
    );
    let replica = |partition: i32| {
        let found = in_sync(&image, broker.me, &entry, partition).cloned();
        found.ok_or_else(|| {
            AskError::Refused(format!("it no longer has an in-sync replica of partition {partition}"))
        })
    };
    let read = match question {
        Question::Reach(all) => {
            let reaches = all.into_iter().map(|partition| replica(partition).map(|r| Reach::of(&r)));
            return plain(reaches.collect::<Result<Vec<_>, _>>()?);
        }
        Question::Time { partition, ms } => return plain(time_here(&replica(partition)?, ms).await?),
        Question::Glance { partition, start, to } => {
            let replica = replica(partition)?;
            tokio::task::spawn_blocking(move || plain(Glance::of(&replica, start, to)))
        }
        Question::Chunk { partition, from, to } => {
            let replica = replica(partition)?;
            tokio::task::spawn_blocking(move || read_chunk(&replica, from, to))
        }
    };
    read.await.map_err(AskError::refused)?
}
