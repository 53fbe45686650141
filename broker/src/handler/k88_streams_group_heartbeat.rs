//! StreamsGroupHeartbeat (88), version 0. A member of a streams group joins, stays or leaves (KIP-1071).
//!
//! Internal topics are created as by CreateTopics, with the caller's rights and quota.
//!
//! Differs: task offsets are ignored, and no warm-up tasks are assigned.

use super::k19_create_topics::create_one;
use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure};
use crate::request::Head;
use crate::security::Op;
use crate::topics::is_internal;
use crate::{limits, log_text, topic_admin};
use protocol::message::k19_create_topics::request::{CreatableTopic, CreatableTopicConfig};
use protocol::message::k88_streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, request, response,
};
use protocol::{ErrorCode, Str};
use rules::groups::streams::{
    Copartitioned, Endpoint, EndpointTasks, InternalTopic, Owned, StatusCode, StreamsBeat, StreamsBeatAnswer,
    Subtopology, Task, Topology,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Kafka's defaults. Only warm-up tasks would need them.
const RECOVERY_LAG: i32 = 10_000;
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
/// What a member says of itself, beside its id.
const FACTS_BYTES_MAX: usize = 8 << 10;
const TOPOLOGY_BYTES_MAX: usize = 16 << 20;
/// The topics that one heartbeat creates, so that it is answered in time.
const CREATED_MAX: usize = 100;

fn check(q: &StreamsGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_blank = |text: &Option<Str>| text.as_ref().is_some_and(|text| text.trim().is_empty());
    let lists = [&q.active_tasks, &q.standby_tasks, &q.warmup_tasks];
    let joins = q.member_epoch == 0;

    let tags = q.client_tags.iter().flatten().flat_map(|tag| [&tag.key, &tag.value]);
    let host = q.user_endpoint.iter().map(|endpoint| &endpoint.host);
    let facts = [&q.instance_id, &q.rack_id, &q.process_id].into_iter().flatten().chain(host).chain(tags);
    let mut parts = q.topology.iter().flat_map(|topology| &topology.subtopologies);
    match () {
        () if q.member_id.trim().is_empty() => Err("MemberId can't be empty."),
        () if q.group_id.trim().is_empty() => Err("GroupId can't be empty."),
        () if is_blank(&q.instance_id) || is_blank(&q.rack_id) => {
            Err("InstanceId and RackId can't be empty.")
        }
        () if joins && q.rebalance_timeout_ms == -1 => {
            Err("A member that joins must give its rebalance timeout.")
        }
        () if joins && !lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty)) => {
            Err("A member that joins has three empty lists of tasks.")
        }
        () if joins != q.topology.is_some() => {
            Err("A member gives its topology when it joins, and only then.")
        }
        () if q.member_epoch == -2 && q.instance_id.is_none() => Err("InstanceId can't be null."),
        () if q.member_epoch < -2 => Err("MemberEpoch is invalid."),
        () if lists.iter().any(|list| list.is_some() != q.active_tasks.is_some()) => {
            Err("A member gives all three lists of tasks, or none.")
        }
        () if parts.any(|part| !part.source_topic_regex.is_empty()) => {
            Err("Streams groups cannot subscribe to patterns. Use group.protocol=classic.")
        }
        () if q.member_id.len() > limits::MEMBER_ID_MAX
            || facts.map(|text| text.len() + 1).sum::<usize>() > FACTS_BYTES_MAX =>
        {
            Err("A name in the request is too long.")
        }
        () => Ok(()),
    }
}

fn texts(names: &[Str]) -> Vec<String> {
    names.iter().map(|name| name.to_string()).collect()
}

fn pairs(all: &[request::KeyValue]) -> BTreeMap<String, String> {
    all.iter().map(|pair| (pair.key.to_string(), pair.value.to_string())).collect()
}

fn subtopology(sent: &request::Subtopology) -> Subtopology {
    let internal = |topic: &request::TopicInfo| InternalTopic {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: pairs(&topic.topic_configs),
    };
    let joined = |group: &request::CopartitionGroup| Copartitioned {
        sources: group.source_topics.clone(),
        repartition_sources: group.repartition_source_topics.clone(),
    };
    Subtopology {
        id: sent.subtopology_id.to_string(),
        sources: texts(&sent.source_topics),
        repartition_sources: sent.repartition_source_topics.iter().map(internal).collect(),
        repartition_sinks: texts(&sent.repartition_sink_topics),
        changelogs: sent.state_changelog_topics.iter().map(internal).collect(),
        copartitioned: sent.copartition_groups.iter().map(joined).collect(),
    }
}

fn beat_of(broker: &Broker, head: &Head, q: &StreamsGroupHeartbeatRequest) -> Result<StreamsBeat, Failure> {
    let access = head.access(broker);
    access.group(Op::Read, &q.group_id)?;

    let invalid = |message: String| Failure::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message);
    let parts =
        Vec::from_iter(q.topology.iter().flat_map(|topology| &topology.subtopologies).map(subtopology));
    let topics = BTreeSet::from_iter(parts.iter().flat_map(Subtopology::topics));
    if let Some(name) = topics.iter().find(|name| is_internal(name) || topic_admin::check_name(name).is_err())
    {
        return Err(invalid(format!("A topology cannot have the topic {}.", log_text::logged(name))));
    }
    topics.iter().try_for_each(|name| access.topic_name(Op::Describe, name))?;
    check(q).map_err(Failure::invalid)?;

    let topology =
        q.topology.as_ref().map(|sent| Topology::new(sent.epoch, parts)).transpose().map_err(invalid)?;
    if topology.as_ref().is_some_and(|topology| topology.bytes() > TOPOLOGY_BYTES_MAX) {
        return Err(invalid("The topology is too large.".into()));
    }
    let listed = |tasks: &[request::TaskIds]| {
        tasks.iter().map(|of| (of.subtopology_id.to_string(), of.partitions.clone())).collect()
    };
    let owned = q.active_tasks.as_ref().zip(q.standby_tasks.as_ref());

    Ok(StreamsBeat {
        member: q.member_id.to_string(),
        epoch: q.member_epoch,
        endpoints_epoch: q.endpoint_information_epoch,
        client_id: head.client_id.as_deref().unwrap_or_default().to_string(),
        client_host: format!("/{}", head.address.ip()),
        shuts_down: q.shutdown_application,
        instance: q.instance_id.as_deref().map(String::from),
        rack: q.rack_id.as_deref().map(String::from),
        rebalance_timeout_ms: Some(q.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topology: topology.map(Arc::new),
        owned: owned.map(|(active, standby)| Owned { active: listed(active), standby: listed(standby) }),
        process: q.process_id.as_deref().map(String::from),
        endpoint: q
            .user_endpoint
            .as_ref()
            .map(|sent| Endpoint { host: sent.host.to_string(), port: sent.port }),
        tags: q.client_tags.as_deref().map(pairs),
    })
}

/// Returns why a topic was not created.
async fn create_missing(broker: &Broker, head: &Head, missing: &[InternalTopic]) -> Option<String> {
    let creator = head.access(broker).or_cluster(Op::Create);
    let mut partitions_left = limits::CREATED_PARTITIONS_MAX;
    for topic in missing.iter().take(CREATED_MAX) {
        let configs = topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
        let wanted = CreatableTopic {
            name: Str::from(&topic.name),
            num_partitions: topic.partitions,
            replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
            configs: configs.collect(),
            ..Default::default()
        };
        match create_one(broker, head, creator, &wanted, &mut partitions_left).await {
            // Another member's heartbeat was faster.
            Ok(()) | Err((ErrorCode::TOPIC_ALREADY_EXISTS, _)) => {}
            Err((_, why)) => return Some(format!("The topic {} cannot be created: {why}", topic.name)),
        }
    }
    None
}

fn task_ids(topology: &Topology, tasks: &BTreeSet<Task>) -> Vec<response::TaskIds> {
    let ids = topology
        .by_subtopology(tasks)
        .map(|(part, partitions)| response::TaskIds { subtopology_id: Str::from(&part.id), partitions });
    ids.collect()
}

fn endpoint(answer: &StreamsBeatAnswer, of: &EndpointTasks) -> response::EndpointToPartitions {
    let partitions = |tasks| {
        let mut all = Vec::new();
        for (part, indexes) in answer.topology.by_subtopology(tasks) {
            for topic in part.inputs() {
                let count = answer.layout.partitions.get(topic).copied().unwrap_or(0);
                let partitions = Vec::from_iter(indexes.iter().copied().filter(|index| *index < count));
                all.extend(
                    (!partitions.is_empty())
                        .then(|| response::TopicPartition { topic: Str::from(topic), partitions }),
                );
            }
        }
        all
    };
    response::EndpointToPartitions {
        user_endpoint: response::Endpoint { host: Str::from(&of.endpoint.host), port: of.endpoint.port },
        active_partitions: partitions(&of.tasks.active),
        standby_partitions: partitions(&of.tasks.standby),
    }
}

async fn respond(
    broker: &Broker,
    head: &Head,
    q: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, Failure> {
    let beat = beat_of(broker, head, q)?;
    if beat.epoch == 0 {
        journaled::raise_level(broker).await?;
    }
    let answer = match journaled::change(broker, head, &q.group_id, Call::StreamsHeartbeat(beat)).await? {
        Answer::StreamsHeartbeat(answer) => answer,
        other => return journaled::unexpected(other),
    };

    let unmade = create_missing(broker, head, &answer.layout.missing).await;
    let statuses = answer.statuses.iter().map(|status| {
        let why = unmade.as_ref().filter(|_| status.code == StatusCode::MissingInternalTopics);
        let detail = why.map_or_else(|| status.detail.clone(), |why| format!("{}. {why}", status.detail));
        response::Status { status_code: status.code as i8, status_detail: Str::from(detail) }
    });

    let tasks = answer.tasks.as_ref();
    Ok(StreamsGroupHeartbeatResponse {
        member_id: q.member_id.clone(),
        member_epoch: answer.epoch,
        heartbeat_interval_ms: answer.interval_ms,
        acceptable_recovery_lag: RECOVERY_LAG,
        task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
        status: Some(statuses.collect()),
        active_tasks: tasks.map(|tasks| task_ids(&answer.topology, &tasks.active)),
        standby_tasks: tasks.map(|tasks| task_ids(&answer.topology, &tasks.standby)),
        warmup_tasks: tasks.map(|_| Vec::new()),
        endpoint_information_epoch: answer.endpoints_epoch,
        partitions_by_user_endpoint: answer
            .endpoints
            .as_ref()
            .map(|all| all.iter().map(|of| endpoint(&answer, of)).collect()),
        ..Default::default()
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let failed = |Failure { code, message }| StreamsGroupHeartbeatResponse {
        error_code: code.0,
        error_message: message,
        ..Default::default()
    };
    respond(&broker, &head, &q).await.unwrap_or_else(failed)
}
