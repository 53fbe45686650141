//! Reads the partitions that a fetch wants, and builds its response.

use crate::broker::Broker;
use crate::error_of::of_log;
use crate::fetch::cold::Asker;
use crate::fetch::rack::{Rack, Source};
use crate::fetch::wanted::Key;
use crate::metrics::racks::PeerRack;
use crate::net::out::Slices;
use crate::replicas::Replica;
use crate::request::Head;
use crate::request::leader_hint::Hints;
use crate::security::{Access, Op};
use crate::topics::TopicEntry;
use crate::{flow, metrics};
use metadata::quota::QuotaKey;
use protocol::ids::TopicId;
use protocol::message::k01_fetch::FetchResponse;
use protocol::message::k01_fetch::response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use protocol::{ErrorCode, Records, Str, Uuid};
use rules::cold::windows::Read;
use rules::error_of::of_refuse;
use rules::fetch_session::{AllWanted, Mode, Wanted};
use rules::partition::Ends;
use std::sync::Arc;
use storage::read::ConsumerSlice;
use storage::{AbortedTxn, Slice};

pub(crate) struct Plan {
    pub mode: Mode,
    pub wanted: AllWanted<Key>,
    pub max_bytes: u32,
    pub min_bytes: u64,
    pub read_committed: bool,
    pub rack: Option<Rack>,
    /// For the metrics.
    pub peer_rack: PeerRack,
    /// Lets a leader that is cut off serve a fetch at the end of its log, which it otherwise refuses.
    pub sees_end: bool,
    /// No part of a batch is sent then, because the client would pay for it twice.
    pub has_quota: bool,
    /// The client must first wait for its quota, so it gets not even one batch.
    pub is_put_off: bool,
}

impl Plan {
    pub fn bound(&self, e: &Ends) -> i64 {
        if self.read_committed { e.last_stable } else { e.high_watermark }
    }

    /// Checks one partition and reads what is there, at most `left` bytes.
    fn read(
        &self,
        topic: &TopicEntry,
        key: &Key,
        w: &Wanted,
        left: u32,
        (first, asker): (bool, Asker<'_>),
        r: &mut Reading,
    ) -> Result<PartitionData, ErrorCode> {
        let lent = match self.rack.as_ref().and_then(|rack| rack.source(topic, key.partition, w)) {
            Some(Source::Broker(id)) => {
                r.urgent = true;
                let data = failed(key.partition, ErrorCode::NONE);
                return Ok(PartitionData { preferred_read_replica: id.0, ..data });
            }
            Some(Source::Follower(lent)) => Some(lent),
            None => None,
        };
        let replica = topic.replica(key.partition)?;
        let Some(lent) = lent else {
            let is_cut_off = replica.check_reader(w.leader_epoch).map_err(|e| of_refuse(&e))?;
            let ends = replica.ends();
            if is_cut_off && !self.sees_end && w.fetch_offset >= self.bound(&ends) {
                r.is_sent_away = true;
                return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
            return self.read_log((replica, ends), key, w, left, (first, asker), r);
        };
        let data = self.read_log((replica, lent.ends), key, w, left, (first, asker), r)?;
        let is_uncut = replica.reader().generation() == lent.generation;
        is_uncut.then_some(data).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    /// Reads a replica that may serve up to these ends.
    fn read_log(
        &self,
        (replica, ends): (&Replica, Ends),
        key: &Key,
        w: &Wanted,
        left: u32,
        (first, asker): (bool, Asker<'_>),
        r: &mut Reading,
    ) -> Result<PartitionData, ErrorCode> {
        flow!("fetch.5");
        let log_start = replica.cold_first().unwrap_or(ends.log_start);
        let diverging = diverging(replica, w, &Ends { log_start, ..ends })?;
        let mut data = PartitionData {
            partition_index: key.partition,
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable,
            log_start_offset: log_start,
            aborted_transactions: self.read_committed.then(Vec::new),
            records: Some(Records::default()),
            ..PartitionData::default()
        };
        if let Some(at) = diverging {
            data.diverging_epoch = at;
            r.urgent = true;
            return Ok(data);
        }
        let max = u32::try_from(w.max_bytes).unwrap_or(0).min(left);
        if max == 0 && !first {
            return Ok(data);
        }
        flow!("fetch.6");
        let (offset, mut log_from) = (w.fetch_offset, asker.log_from(replica, w.fetch_offset));
        if log_from.is_none() {
            let read = self.slice(replica, &ends, offset, max, first);
            log_from = asker
                .log_from(replica, offset)
                .or_else(|| read.as_ref().err().and_then(|_| asker.sound_from(replica, offset)));
            if log_from.is_none() {
                let (ConsumerSlice { slice, from }, aborted) = read?;
                if from != offset && !slice.is_empty() {
                    r.counted_apart.get_or_insert_default().push((r.slices.len() as u32, Count::From(from)));
                }
                data.aborted_transactions = aborted;
                // Do not wait at the end of an older segment, because the next segment has more records already.
                r.urgent |= !slice.is_empty()
                    && r.bytes + (slice.len() as u64) < self.min_bytes
                    && replica.reader().active_base().is_some_and(|b| from < b);
                r.add(&mut data, slice);
            }
        }
        if let Some(log_from) = log_from {
            r.read_table(&mut data, asker.read(replica, offset..log_from, max, first))?;
        }
        Ok(data)
    }

    /// Batches of the log, and for `read_committed` the aborted transactions among them.
    #[inline]
    fn slice(
        &self,
        replica: &Replica,
        ends: &Ends,
        offset: i64,
        max: u32,
        first: bool,
    ) -> Result<(ConsumerSlice, Option<Vec<AbortedTransaction>>), ErrorCode> {
        let reader = replica.reader();
        let slice = || {
            let read = match self.has_quota {
                true => reader.whole_batches_for_consumer(offset, self.bound(ends), max, first),
                false => reader.slice_for_consumer(offset, self.bound(ends), max, first),
            };
            read.map_err(|e| of_log(&e))
        };
        if !self.read_committed {
            return Ok((slice()?, None));
        }
        reader.steadily(|| {
            let read = slice()?;
            let len = read.slice.len();
            let aborted = if len == 0 { Vec::new() } else { aborted(replica, read.from, ends, len)? };
            Ok((read, Some(aborted)))
        })
    }

    pub fn read_all(&self, access: Access<'_>, asker: Asker<'_>) -> Reading {
        let mut r = Reading {
            partitions: Vec::with_capacity(self.wanted.len()),
            slices: Slices::new(),
            bytes: 0,
            urgent: false,
            is_sent_away: false,
            has_asked_table: false,
            counted_apart: None,
        };
        let mut topics = Topics::new(access);
        for (key, w) in &self.wanted {
            let left = u64::from(self.max_bytes).saturating_sub(r.bytes) as u32;
            let first = r.slices.is_empty() && !self.is_put_off;
            let data =
                topics.of(key).and_then(|topic| self.read(topic, key, w, left, (first, asker), &mut r));
            let data = data.unwrap_or_else(|e| {
                r.urgent = true;
                failed(key.partition, e)
            });
            r.partitions.push(data);
        }
        if r.has_asked_table {
            asker.broker.cold.begin_loads(asker.broker);
        }
        r
    }

    pub fn is_enough(&self, r: &Reading) -> bool {
        r.urgent
            || r.bytes >= self.min_bytes
            || (self.has_quota && 2 * r.bytes >= u64::from(self.max_bytes.max(1)))
    }

    /// Copies the topic names, because a fetch may wait for long and must not hold its frame. A session's names are copies
    /// already.
    pub fn own_names(&mut self) {
        let mut last = Str::default();
        for (key, _) in self.wanted.iter_mut().filter(|_| self.mode == Mode::Sessionless) {
            if key.name != last {
                last = key.name.to_owned_str();
            }
            key.name = last.clone();
        }
    }

    /// The first key, if all partitions belong to one topic.
    fn only_topic(&self) -> Option<&Key> {
        let (key, _) = self.wanted.first()?;
        self.wanted.iter().all(|(k, _)| k.is_of_same_topic(key)).then_some(key)
    }

    /// Adds the records that are sent to their topics' counters. A read that is discarded because the fetch waits on is not
    /// counted.
    fn count(&self, broker: &Broker, access: Access<'_>, r: &Reading) {
        let mut topics = Topics::new(access);
        for ((key, w), data) in self.wanted.iter().zip(&r.partitions) {
            let Some(Records::External { len, slot }) = &data.records else { continue };
            broker.metrics.fetched_bytes.add(self.peer_rack, *len as usize);
            // A topic that went away meanwhile takes its counters with it.
            let Ok(topic) = topics.of(key) else { continue };
            let Some(replica) = topic.local(key.partition) else { continue };
            let bound = if self.read_committed { data.last_stable_offset } else { data.high_watermark };
            metrics::add(&topic.counters.bytes_out, u64::from(*len));
            let from = match r.counted_apart.iter().flatten().find(|(at, _)| at == slot) {
                None => w.fetch_offset,
                Some((_, Count::From(offset))) => *offset,
                Some((_, Count::Records(records))) => {
                    metrics::add(&topic.counters.records_out, *records);
                    continue;
                }
            };
            match replica.reader().offsets_in(from, bound, *len as usize) {
                Ok(n) => metrics::add(&topic.counters.records_out, n as u64),
                Err(e) => tracing::debug!("{}-{}: records out not counted: {e}", topic.name, key.partition),
            }
        }
    }

    /// Builds the response. An incremental one leaves out unchanged partitions.
    pub fn respond(&self, broker: &Broker, head: &Head, r: &mut Reading) -> FetchResponse {
        self.count(broker, head.access(broker).quiet(), r);
        if self.has_quota {
            head.charge(QuotaKey::ConsumerByteRate, r.bytes as usize);
        }
        let session = match self.mode {
            Mode::Sessionless => 0,
            Mode::New(id) | Mode::Incremental(id) => id,
        };
        let incremental = matches!(self.mode, Mode::Incremental(_));
        let mut responses: Vec<FetchableTopicResponse> = Vec::new();
        let mut sessions = (session != 0).then(|| broker.fetch_sessions.lock());
        if sessions.is_none()
            && let Some(key) = self.only_topic()
        {
            // One topic and no session, the common case of small clients: move the list as it is.
            let (topic, topic_id) = (key.name.clone(), key.id);
            let partitions = std::mem::take(&mut r.partitions);
            responses.push(FetchableTopicResponse { topic, topic_id, partitions });
        }
        for ((key, w), data) in self.wanted.iter().zip(r.partitions.drain(..)) {
            let has_data = data.records.as_ref().is_some_and(|x| !x.is_empty());
            let news = has_data
                || data.error_code != 0
                || data.preferred_read_replica >= 0
                || data.diverging_epoch != EpochEndOffset::default()
                || data.high_watermark != w.told_high_watermark
                || data.log_start_offset != w.told_log_start;
            if incremental && !news {
                continue;
            }
            if let Some(s) = &mut sessions {
                s.told(session, key, data.high_watermark, data.log_start_offset, has_data);
            }
            match responses.last_mut() {
                Some(t) if t.topic == key.name && t.topic_id == key.id => t.partitions.push(data),
                _ => responses.push(FetchableTopicResponse {
                    topic: key.name.clone(),
                    topic_id: key.id,
                    partitions: vec![data],
                }),
            }
        }
        drop(sessions);
        let mut response = FetchResponse { session_id: session, responses, ..FetchResponse::default() };
        if r.urgent && head.version >= 16 {
            name_leaders(broker, head, &mut response);
        }
        response
    }
}

/// The result of reading all partitions once.
pub(crate) struct Reading {
    pub partitions: Vec<PartitionData>,
    pub slices: Slices,
    bytes: u64,
    /// The response must be sent now, for example because of an error, a diverging epoch or a preferred read replica.
    urgent: bool,
    /// A leader that is cut off has refused a partition.
    pub is_sent_away: bool,
    has_asked_table: bool,
    /// The slots of the slices that do not begin at their fetch offset in a log.
    counted_apart: Option<Vec<(u32, Count)>>,
}

/// How the records of a slice are counted.
enum Count {
    /// It came from a table, with so many.
    Records(u64),
    /// It begins at this offset of the log, after empty batches.
    From(i64),
}

impl Reading {
    #[inline]
    fn add(&mut self, data: &mut PartitionData, slice: Slice) {
        if !slice.is_empty() {
            self.bytes += slice.len() as u64;
            data.records =
                Some(Records::External { len: slice.len() as u32, slot: self.slices.len() as u32 });
            self.slices.push(slice);
        }
    }

    fn read_table(&mut self, data: &mut PartitionData, read: Read) -> Result<(), ErrorCode> {
        self.has_asked_table = true;
        match read {
            Read::Batches { bytes, records } if !bytes.is_empty() => {
                self.counted_apart
                    .get_or_insert_default()
                    .push((self.slices.len() as u32, Count::Records(records)));
                // Waiting would not bring more, because the next window is a read of its own.
                self.urgent = true;
                self.add(data, Slice::Bytes(bytes));
            }
            Read::Batches { .. } | Read::Wait => {}
            Read::Failed(code) => return Err(code),
        }
        Ok(())
    }
}

pub(crate) fn topic_of(access: Access<'_>, name: &Str, id: Uuid) -> Result<Arc<TopicEntry>, ErrorCode> {
    // Versions with ids leave the name out.
    if id != Uuid::ZERO || name.is_empty() {
        return access.topic_by_id(Op::Read, TopicId(id));
    }
    access.topic(Op::Read, name)
}

/// Looks up the topics of a list of partitions. A topic is authorized once for each run of consecutive partitions.
pub(crate) struct Topics<'a> {
    access: Access<'a>,
    last: Option<(&'a Key, Result<Arc<TopicEntry>, ErrorCode>)>,
}

impl<'a> Topics<'a> {
    pub fn new(access: Access<'a>) -> Topics<'a> {
        Topics { access, last: None }
    }

    #[inline]
    pub fn of(&mut self, key: &'a Key) -> Result<&TopicEntry, ErrorCode> {
        self.last.take_if(|(last, _)| !last.is_of_same_topic(key));
        let (_, topic) = self.last.get_or_insert_with(|| (key, topic_of(self.access, &key.name, key.id)));
        topic.as_deref().map_err(|code| *code)
    }
}

/// Adds the current leader to each partition for which the client's leader or epoch is out of date.
#[cold]
fn name_leaders(broker: &Broker, head: &Head, response: &mut FetchResponse) {
    let mut hints = Hints::new(broker);
    for t in &mut response.responses {
        let Ok(topic) = topic_of(head.access(broker).quiet(), &t.topic, t.topic_id) else { continue };
        for p in &mut t.partitions {
            if let ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH =
                ErrorCode(p.error_code)
            {
                let (leader_id, leader_epoch) = hints.leader(topic.id, p.partition_index);
                p.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
        }
    }
    let endpoint = |(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack };
    response.node_endpoints = hints.endpoints(broker, head.listener).map(endpoint).collect();
}

/// Where the client's log diverges from this one, if it does (KIP-595). An offset beyond the log end is then no error: the client
/// has read records that an unclean election lost, and is told where they begin.
fn diverging(replica: &Replica, w: &Wanted, ends: &Ends) -> Result<Option<EpochEndOffset>, ErrorCode> {
    if w.fetch_offset < ends.log_start {
        return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
    }
    if w.last_fetched_epoch >= 0 {
        // An epoch that this replica does not know cannot show where the logs diverge.
        let known = replica.epoch_end(w.last_fetched_epoch);
        let (epoch, end_offset) = known.ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)?;
        if epoch < w.last_fetched_epoch || end_offset < w.fetch_offset {
            return Ok(Some(EpochEndOffset { epoch, end_offset }));
        }
    }
    if w.fetch_offset > ends.log_end { Err(ErrorCode::OFFSET_OUT_OF_RANGE) } else { Ok(None) }
}

pub(crate) fn failed(partition: i32, error: ErrorCode) -> PartitionData {
    let is_unread = matches!(
        error,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
    );
    PartitionData {
        partition_index: partition,
        error_code: error.0,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        // As in Kafka, which says nothing of transactions when a read failed.
        aborted_transactions: is_unread.then(Vec::new),
        records: Some(Records::default()),
        ..PartitionData::default()
    }
}

/// Aborted transactions in `len` bytes from `from`, as the client skips them (KIP-98).
fn aborted(
    replica: &Replica,
    from: i64,
    ends: &Ends,
    len: usize,
) -> Result<Vec<AbortedTransaction>, ErrorCode> {
    let reader = replica.reader();
    if !reader.has_aborted() {
        return Ok(Vec::new());
    }
    // Leave out transactions that begin after the records sent, to save bytes. A partly sent batch is fetched again.
    let end = from + reader.offsets_in(from, ends.last_stable, len).map_err(|e| of_log(&e))?;
    let all = reader.aborted(from, end.max(from + 1)).map_err(|e| of_log(&e))?;
    let of = |a: &AbortedTxn| AbortedTransaction { producer_id: a.producer_id, first_offset: a.first_offset };
    Ok(all.iter().map(of).collect())
}
