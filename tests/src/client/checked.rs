//! Makes calls that return their outcome, for tests that kill brokers or need to know why a request was refused.
//!
//! Invariants:
//! - Responses are matched by correlation id and in order.
//! - A timeout or a lost connection is `Unknown` and never a failure, because the broker may or may not have carried out the
//!   request.
//! - Nothing is retried here.
//!
//! Topics are addressed by name, so the calls use the newest versions that allow that.

use super::{Client, Request, decode, encode, framed};
use bytes::Bytes;
use protocol::message::k00_produce::{self, ProduceRequest};
use protocol::message::k01_fetch::{self, FetchRequest};
use protocol::message::k02_list_offsets::{self, ListOffsetsRequest};
use protocol::message::k03_metadata::{self, MetadataRequest, MetadataResponse};
use protocol::message::k08_offset_commit::{self, OffsetCommitRequest};
use protocol::message::k09_offset_fetch::{self, OffsetFetchRequest};
use protocol::message::k10_find_coordinator::FindCoordinatorRequest;
use protocol::message::k11_join_group::{self, JoinGroupRequest};
use protocol::message::k12_heartbeat::HeartbeatRequest;
use protocol::message::k13_leave_group::{self, LeaveGroupRequest};
use protocol::message::k14_sync_group::{self, SyncGroupRequest};
use protocol::message::k19_create_topics::{self, CreateTopicsRequest};
use protocol::message::k20_delete_topics::{self, DeleteTopicsRequest};
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::message::k44_incremental_alter_configs::IncrementalAlterConfigsRequest;
use protocol::primitive::Records;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use protocol::{ErrorCode, Str, Uuid};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug)]
pub enum CallError {
    /// The connection failed or no answer came in time: the request may or may not have been carried out.
    Unknown(io::Error),
    /// The broker answered with an error code.
    Refused(ErrorCode, String),
    /// The answer is not what the protocol says.
    Broken(String),
}

impl CallError {
    /// True when the broker is reachable but did not answer in time.
    pub fn is_timeout(&self) -> bool {
        matches!(self, CallError::Unknown(e)
            if matches!(e.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock))
    }

    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            CallError::Refused(c, _) => Some(*c),
            _ => None,
        }
    }
}

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CallError::Unknown(e) => write!(f, "outcome unknown: {e}"),
            CallError::Refused(c, why) => write!(f, "refused with {}: {why}", c.0),
            CallError::Broken(why) => write!(f, "broken answer: {why}"),
        }
    }
}

impl std::error::Error for CallError {}

impl From<io::Error> for CallError {
    fn from(e: io::Error) -> CallError {
        match e.kind() {
            io::ErrorKind::InvalidData => CallError::Broken(e.to_string()),
            _ => CallError::Unknown(e),
        }
    }
}

/// Zero is fine, anything else a refusal.
pub fn refusal(code: i16, message: Option<&Str>) -> Result<(), CallError> {
    match code {
        0 => Ok(()),
        c => Err(CallError::Refused(ErrorCode(c), message.map(ToString::to_string).unwrap_or_default())),
    }
}

/// What a client has asked and not heard yet.
#[derive(Default)]
pub(super) struct Pipeline {
    correlation: i32,
    /// Key, version and correlation id of what was sent and not answered yet.
    pending: VecDeque<(i16, i16, i32)>,
    /// Once true, no answer counts any more.
    is_void: Option<Arc<AtomicBool>>,
}

impl Client {
    /// Responses that arrive once `is_void` is true are treated as lost.
    pub fn ignoring_answers_once(mut self, is_void: Arc<AtomicBool>) -> Client {
        self.pipeline.is_void = Some(is_void);
        self
    }

    /// Requests sent whose answers were not received.
    pub fn in_flight(&self) -> usize {
        self.pipeline.pending.len()
    }

    /// Sends a request of any version without waiting.
    pub fn submit_version<R: Request>(&mut self, request: &R, version: i16) -> Result<(), CallError> {
        let p = &mut self.pipeline;
        p.correlation = p.correlation.wrapping_add(1);
        let correlation = p.correlation;
        let body = encode(R::KEY, version, correlation, Some(&self.name), request);
        self.write_all(&framed(&body))?;
        self.pipeline.pending.push_back((R::KEY, version, correlation));
        Ok(())
    }

    pub fn submit<R: Request>(&mut self, request: &R) -> Result<(), CallError> {
        self.submit_version(request, R::VERSION)
    }

    /// The answer to the oldest request in flight, which must have been an `R`.
    pub fn receive<R: Request>(&mut self) -> Result<R::Response, CallError> {
        let Some((key, version, due)) = self.pipeline.pending.pop_front() else {
            return Err(CallError::Broken("nothing was asked".into()));
        };
        assert_eq!(key, R::KEY, "answers come in the order of the requests");
        let frame = self.frame()?;
        if self.pipeline.is_void.as_ref().is_some_and(|d| d.load(Ordering::Acquire)) {
            return Err(io::Error::other("answered when the power was gone").into());
        }
        match decode(&frame, key, version).map_err(CallError::Broken)? {
            (correlation, answer) if correlation == due => Ok(answer),
            (other, _) => Err(CallError::Broken(format!("answer {other} where {due} was due"))),
        }
    }

    pub fn ask<R: Request>(&mut self, request: &R) -> Result<R::Response, CallError> {
        self.ask_version(request, R::VERSION)
    }

    pub fn ask_version<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, CallError> {
        self.submit_version(request, version)?;
        self.receive::<R>()
    }
}

/// Topics and their partitions' values, as most requests take them.
pub type PerPartition<T> = Vec<(String, Vec<(i32, T)>)>;

/// Groups a flat list by topic, keeping its order.
pub fn by_topic<T>(flat: impl IntoIterator<Item = (String, i32, T)>) -> PerPartition<T> {
    let mut out: PerPartition<T> = Vec::new();
    for (topic, partition, value) in flat {
        match out.iter_mut().find(|(t, _)| *t == topic) {
            Some((_, ps)) => ps.push((partition, value)),
            None => out.push((topic, vec![(partition, value)])),
        }
    }
    out
}

pub fn produce_request(acks: i16, timeout_ms: i32, batches: PerPartition<Bytes>) -> ProduceRequest {
    use k00_produce::request::{PartitionProduceData, TopicProduceData};
    let topic_data = batches
        .into_iter()
        .map(|(name, ps)| TopicProduceData {
            name: Str::from(name),
            partition_data: ps
                .into_iter()
                .map(|(index, b)| PartitionProduceData { index, records: Some(Records::Bytes(b)) })
                .collect(),
            ..Default::default()
        })
        .collect();
    ProduceRequest { acks, timeout_ms, topic_data, ..Default::default() }
}

/// A fetch outside any session, from the given offsets.
pub fn fetch_request(max_wait_ms: i32, max_bytes: i32, from: PerPartition<i64>) -> FetchRequest {
    use k01_fetch::request::{FetchPartition, FetchTopic};
    let topics = from
        .into_iter()
        .map(|(name, ps)| FetchTopic {
            topic: Str::from(name),
            partitions: ps
                .into_iter()
                .map(|(partition, fetch_offset)| FetchPartition {
                    partition,
                    fetch_offset,
                    current_leader_epoch: -1,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        })
        .collect();
    FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes: 1,
        max_bytes,
        session_id: 0,
        session_epoch: -1,
        topics,
        ..Default::default()
    }
}

/// Walks the records of a fetched partition: header of the batch, offset, record. A cut last batch is left out.
pub fn each_record(
    records: &Bytes,
    mut on_record: impl FnMut(&BatchHeader, i64, &Record<'_>),
) -> Result<(), CallError> {
    let broken = |what: String| CallError::Broken(format!("fetched records: {what}"));
    let mut rest: &[u8] = records;
    while let Some(h) = BatchHeader::read(rest) {
        let total = h.total_len().ok_or_else(|| broken(format!("length {}", h.batch_length)))?;
        let Some((batch, after)) = rest.split_at_checked(total) else { break };
        if h.magic != 2 || !h.crc_matches(batch) {
            return Err(broken(format!("the batch at {} has magic {} or a bad CRC", h.base_offset, h.magic)));
        }
        let codec = Codec::from_bits(h.codec_bits()).map_err(|e| broken(e.to_string()))?;
        let body = &batch[HEADER_LEN..];
        let plain;
        let body = match codec {
            Codec::None => body,
            c => {
                plain = c.decompress(body, DECOMPRESSED_MAX).map_err(|e| broken(e.to_string()))?;
                &plain
            }
        };
        for r in RecordIter::new(body, h.records_count) {
            let r = r.map_err(|e| broken(format!("in the batch at {}: {e}", h.base_offset)))?;
            on_record(&h, h.base_offset + i64::from(r.offset_delta), &r);
        }
        rest = after;
    }
    Ok(())
}

/// A group's member, as JoinGroup and SyncGroup made it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub member_id: String,
    pub generation: i32,
}

impl Client {
    /// All topics, or the named ones; creates nothing.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, CallError> {
        use k03_metadata::request::MetadataRequestTopic;
        let topics = topics.map(|t| {
            let one = |n: &&str| MetadataRequestTopic { name: Some(Str::from(*n)), ..Default::default() };
            t.iter().map(one).collect()
        });
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        self.ask(&request)
    }

    pub fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<Uuid, CallError> {
        self.create_topic_on(name, partitions, &[], configs)
    }

    /// Creates a topic unless it exists, so that the call can be repeated. Each partition has its replicas `on` these
    /// brokers, or where the cluster likes if none is named.
    pub fn ensure_topic(
        &mut self,
        name: &str,
        partitions: i32,
        on: &[i32],
        configs: &[(&str, &str)],
    ) -> Result<(), CallError> {
        match self.create_topic_on(name, partitions, on, configs) {
            Err(e) if e.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => Err(e),
            _ => Ok(()),
        }
    }

    fn create_topic_on(
        &mut self,
        name: &str,
        partitions: i32,
        on: &[i32],
        configs: &[(&str, &str)],
    ) -> Result<Uuid, CallError> {
        use k19_create_topics::request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
        let placed =
            |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: on.to_vec() };
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: if on.is_empty() { partitions } else { -1 },
            assignments: if on.is_empty() { Vec::new() } else { (0..partitions).map(placed).collect() },
            replication_factor: -1,
            configs: configs
                .iter()
                .map(|(k, v)| CreatableTopicConfig { name: Str::from(*k), value: Some(Str::from(*v)) })
                .collect(),
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let answer = self.ask(&request)?;
        let t = answer.topics.first().ok_or_else(|| CallError::Broken("no topic in the answer".into()))?;
        refusal(t.error_code, t.error_message.as_ref())?;
        Ok(t.topic_id)
    }

    pub fn set_topic_config(&mut self, topic: &str, key: &str, value: &str) -> Result<(), CallError> {
        let resources = vec![super::requests::alter(topic, key, 0, Some(value))];
        let answer = self.ask(&IncrementalAlterConfigsRequest { resources, validate_only: false })?;
        let t = answer.responses.first().ok_or_else(|| CallError::Broken("no topic in the answer".into()))?;
        refusal(t.error_code, t.error_message.as_ref())
    }

    pub fn delete_topic(&mut self, name: &str) -> Result<(), CallError> {
        use k20_delete_topics::request::DeleteTopicState;
        let topic = DeleteTopicState { name: Some(Str::from(name)), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let answer = self.ask(&request)?;
        let t = answer.responses.first().ok_or_else(|| CallError::Broken("no topic in the answer".into()))?;
        refusal(t.error_code, t.error_message.as_ref())
    }

    /// Produces one batch with acks=all and returns its base offset.
    pub fn produce(&mut self, topic: &str, partition: i32, batch: Bytes) -> Result<i64, CallError> {
        let offsets = self.produce_all(topic, vec![(partition, batch)])?;
        offsets.first().copied().ok_or_else(|| CallError::Broken("no partition in the answer".into()))
    }

    /// Produces one batch for each partition in one request.
    pub fn produce_all(&mut self, topic: &str, batches: Vec<(i32, Bytes)>) -> Result<Vec<i64>, CallError> {
        let answer = self.ask(&produce_request(-1, 30_000, vec![(topic.to_string(), batches)]))?;
        let all = answer.responses.iter().flat_map(|t| &t.partition_responses);
        all.map(|p| refusal(p.error_code, p.error_message.as_ref()).map(|()| p.base_offset)).collect()
    }

    /// Appends one record to partition 0. Gives its offset.
    pub fn write_one(&mut self, topic: &str, value: &[u8]) -> Result<i64, CallError> {
        self.produce(topic, 0, super::requests::batch(&[value]))
    }

    /// The values in the first MiB of partition 0. It does not wait for any.
    pub fn read_all(&mut self, topic: &str) -> Result<Vec<Vec<u8>>, CallError> {
        let answer = self.ask(&fetch_request(0, 1 << 20, vec![(topic.to_string(), vec![(0, 0)])]))?;
        refusal(answer.error_code, None)?;
        let mut values = Vec::new();
        for p in answer.responses.iter().flat_map(|t| &t.partitions) {
            refusal(p.error_code, None)?;
            if let Some(Records::Bytes(records)) = &p.records {
                each_record(records, |_, _, r| values.push(r.value.unwrap_or_default().to_vec()))?;
            }
        }
        Ok(values)
    }

    /// Id and epoch for an idempotent producer.
    pub fn init_producer_id(&mut self) -> Result<(i64, i16), CallError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let answer = self.ask(&request)?;
        refusal(answer.error_code, None)?;
        Ok((answer.producer_id, answer.producer_epoch))
    }

    /// Offsets for a timestamp (-1 latest, -2 earliest) of many partitions. The latest one for readers who want only
    /// what is committed (`isolation_level` 1) is the last stable offset.
    pub fn list_offsets(
        &mut self,
        timestamp: i64,
        isolation_level: i8,
        partitions: &PerPartition<()>,
    ) -> Result<PerPartition<i64>, CallError> {
        let all =
            partitions.iter().map(|(name, ps)| (name.clone(), ps.iter().map(|(p, ())| (*p, -1)).collect()));
        self.list_offsets_in(timestamp, isolation_level, &all.collect())
    }

    /// The same, refused unless each partition is led in the given epoch; -1 is any.
    pub fn list_offsets_in(
        &mut self,
        timestamp: i64,
        isolation_level: i8,
        partitions: &PerPartition<i32>,
    ) -> Result<PerPartition<i64>, CallError> {
        use k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
        let topics = partitions
            .iter()
            .map(|(name, ps)| ListOffsetsTopic {
                name: Str::from(name),
                partitions: ps
                    .iter()
                    .map(|(partition_index, epoch)| ListOffsetsPartition {
                        partition_index: *partition_index,
                        current_leader_epoch: *epoch,
                        timestamp,
                    })
                    .collect(),
            })
            .collect();
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
        let answer = self.ask(&request)?;
        let mut out = Vec::new();
        for t in answer.topics {
            for p in &t.partitions {
                refusal(p.error_code, Some(&Str::from(format!("{}-{}", t.name, p.partition_index))))?;
            }
            out.push((
                t.name.to_string(),
                t.partitions.iter().map(|p| (p.partition_index, p.offset)).collect(),
            ));
        }
        Ok(out)
    }

    /// The node that coordinates a group.
    pub fn find_coordinator(&mut self, group: &str) -> Result<i32, CallError> {
        let request =
            FindCoordinatorRequest { coordinator_keys: vec![Str::from(group)], ..Default::default() };
        let answer = self.ask(&request)?;
        let c = answer.coordinators.first();
        let c = c.ok_or_else(|| CallError::Broken("no coordinator in the answer".into()))?;
        refusal(c.error_code, c.error_message.as_ref())?;
        Ok(c.node_id)
    }

    /// Joins as the group's only member (every partition is its own) and takes its assignment.
    pub fn join_alone(&mut self, group: &str, before: &Membership) -> Result<Membership, CallError> {
        let all = |members: &[Str]| members.iter().map(|m| (m.clone(), Bytes::from_static(b"all"))).collect();
        self.join(group, before, 6_000, all).map(|(me, _)| me)
    }

    /// Joins and takes the assignment that the leader made. If this member is the leader, `assign` is called with all members. A
    /// member that is silent for `timeout_ms`, or does not rejoin within it, is removed from the group.
    pub fn join(
        &mut self,
        group: &str,
        before: &Membership,
        timeout_ms: i32,
        assign: impl FnOnce(&[Str]) -> Vec<(Str, Bytes)>,
    ) -> Result<(Membership, Bytes), CallError> {
        use k11_join_group::request::JoinGroupRequestProtocol;
        use k14_sync_group::request::SyncGroupRequestAssignment;
        let join = |member_id: &str| JoinGroupRequest {
            group_id: Str::from(group),
            session_timeout_ms: timeout_ms,
            rebalance_timeout_ms: timeout_ms,
            member_id: Str::from(member_id),
            protocol_type: Str::from_static("consumer"),
            protocols: vec![JoinGroupRequestProtocol {
                name: Str::from_static("range"),
                metadata: Bytes::from_static(b"test"),
            }],
            ..Default::default()
        };
        let mut answer = self.ask(&join(&before.member_id))?;
        if answer.error_code == ErrorCode::MEMBER_ID_REQUIRED.0 {
            let id = answer.member_id.to_string();
            answer = self.ask(&join(&id))?;
        }
        refusal(answer.error_code, None)?;
        let me = Membership { member_id: answer.member_id.to_string(), generation: answer.generation_id };
        let members: Vec<Str> = answer.members.iter().map(|m| m.member_id.clone()).collect();
        let assignments = if members.is_empty() { Vec::new() } else { assign(&members) };
        let sync = SyncGroupRequest {
            group_id: Str::from(group),
            generation_id: me.generation,
            member_id: answer.member_id,
            protocol_type: Some(Str::from_static("consumer")),
            protocol_name: Some(Str::from_static("range")),
            assignments: assignments
                .into_iter()
                .map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment })
                .collect(),
            ..Default::default()
        };
        let synced = self.ask(&sync)?;
        refusal(synced.error_code, None)?;
        Ok((me, synced.assignment))
    }

    pub fn heartbeat(&mut self, group: &str, me: &Membership) -> Result<(), CallError> {
        let request = HeartbeatRequest {
            group_id: Str::from(group),
            generation_id: me.generation,
            member_id: Str::from(&me.member_id),
            ..Default::default()
        };
        refusal(self.ask(&request)?.error_code, None)
    }

    pub fn leave(&mut self, group: &str, me: &Membership) -> Result<(), CallError> {
        use k13_leave_group::request::MemberIdentity;
        let member = MemberIdentity { member_id: Str::from(&me.member_id), ..Default::default() };
        let request =
            LeaveGroupRequest { group_id: Str::from(group), members: vec![member], ..Default::default() };
        refusal(self.ask(&request)?.error_code, None)
    }

    /// Commits offsets; `None` commits without being a member.
    pub fn commit(
        &mut self,
        group: &str,
        me: Option<&Membership>,
        offsets: &PerPartition<i64>,
    ) -> Result<(), CallError> {
        use k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        let topics = offsets
            .iter()
            .map(|(name, ps)| OffsetCommitRequestTopic {
                name: Str::from(name),
                partitions: ps
                    .iter()
                    .map(|(partition_index, offset)| OffsetCommitRequestPartition {
                        partition_index: *partition_index,
                        committed_offset: *offset,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            })
            .collect();
        let request = OffsetCommitRequest {
            group_id: Str::from(group),
            generation_id_or_member_epoch: me.map_or(-1, |m| m.generation),
            member_id: me.map(|m| Str::from(&m.member_id)).unwrap_or_default(),
            topics,
            ..Default::default()
        };
        let answer = self.ask(&request)?;
        for p in answer.topics.iter().flat_map(|t| &t.partitions) {
            refusal(p.error_code, None)?;
        }
        Ok(())
    }

    /// Committed offsets of a group: of some partitions, or all that there are. An offset that an open transaction will
    /// commit is an error where it is asked for; the list of all lacks it if it is the partition's first, as in Kafka.
    pub fn committed(
        &mut self,
        group: &str,
        of: Option<&PerPartition<()>>,
    ) -> Result<PerPartition<i64>, CallError> {
        use k09_offset_fetch::request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
        let topic = |(name, ps): &(String, Vec<(i32, ())>)| OffsetFetchRequestTopics {
            name: Str::from(name),
            partition_indexes: ps.iter().map(|(p, ())| *p).collect(),
            ..Default::default()
        };
        let topics = of.map(|all| all.iter().map(topic).collect());
        let group = OffsetFetchRequestGroup { group_id: Str::from(group), topics, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let answer = self.ask(&request)?;
        let g = answer.groups.first().ok_or_else(|| CallError::Broken("no group in the answer".into()))?;
        refusal(g.error_code, None)?;
        let mut out = Vec::new();
        for t in &g.topics {
            for p in &t.partitions {
                refusal(p.error_code, None)?;
            }
            let ps = t.partitions.iter().map(|p| (p.partition_index, p.committed_offset)).collect();
            out.push((t.name.to_string(), ps));
        }
        Ok(out)
    }
}
