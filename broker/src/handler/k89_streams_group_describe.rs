//! StreamsGroupDescribe (89), version 0. The topologies of streams groups, and their members with their tasks.

use super::authorized;
use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure};
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use protocol::Str;
use protocol::message::k89_streams_group_describe::response::{
    self, Assignment, DescribedGroup, KeyValue, TaskIds, TopicInfo,
};
use protocol::message::k89_streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use rules::groups::streams::{InternalTopic, Layout, StreamsMember, Subtopology, Tasks, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn pairs(all: &BTreeMap<String, String>) -> Vec<KeyValue> {
    all.iter().map(|(key, value)| KeyValue { key: key.into(), value: value.into() }).collect()
}

fn subtopology(layout: &Layout, part: &Subtopology) -> response::Subtopology {
    let internal = |topic: &InternalTopic| TopicInfo {
        name: Str::from(&topic.name),
        partitions: layout.partitions.get(&topic.name).copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: pairs(&topic.configs),
    };
    response::Subtopology {
        subtopology_id: Str::from(&part.id),
        source_topics: part.sources.iter().map(Str::from).collect(),
        repartition_sink_topics: part.repartition_sinks.iter().map(Str::from).collect(),
        state_changelog_topics: part.changelogs.iter().map(internal).collect(),
        repartition_source_topics: part.repartition_sources.iter().map(internal).collect(),
    }
}

fn assignment(topology: &Topology, tasks: &Tasks) -> Assignment {
    let ids = |tasks| {
        topology
            .by_subtopology(tasks)
            .map(|(part, partitions)| TaskIds { subtopology_id: Str::from(&part.id), partitions })
            .collect()
    };
    Assignment {
        active_tasks: ids(&tasks.active),
        standby_tasks: ids(&tasks.standby),
        warmup_tasks: Vec::new(),
    }
}

fn member(topology: &Topology, id: &str, member: &StreamsMember) -> response::Member {
    let facts = &member.facts;
    response::Member {
        member_id: id.into(),
        member_epoch: member.epoch,
        instance_id: facts.instance.as_ref().map(Str::from),
        rack_id: facts.rack.as_ref().map(Str::from),
        client_id: Str::from(&facts.client_id),
        client_host: Str::from(&facts.client_host),
        topology_epoch: facts.topology_epoch,
        process_id: Str::from(&facts.process),
        user_endpoint: facts
            .endpoint
            .as_ref()
            .map(|endpoint| response::Endpoint { host: Str::from(&endpoint.host), port: endpoint.port }),
        client_tags: pairs(&facts.tags),
        assignment: assignment(topology, &member.assigned),
        target_assignment: assignment(topology, &member.target),
        ..Default::default()
    }
}

async fn describe(broker: &Broker, head: &Head, name: &str) -> Result<DescribedGroup, Failure> {
    let access = head.access(broker);
    access.group(Op::Describe, name)?;
    let group = match journaled::read(broker, head, name, Call::DescribeStreams).await? {
        Answer::StreamsGroup(group) => group,
        other => return journaled::unexpected(other),
    };

    let parts = &group.topology.subtopologies;
    parts
        .iter()
        .flat_map(Subtopology::topics)
        .try_for_each(|topic| access.topic_name(Op::Describe, topic))?;
    let subtopologies = Some(parts.iter().map(|part| subtopology(&group.layout, part)).collect());
    Ok(DescribedGroup {
        group_state: Str::from_static(group.state),
        group_epoch: group.epochs.group,
        assignment_epoch: group.epochs.target,
        topology: Some(response::Topology { epoch: group.topology.epoch, subtopologies }),
        members: group.members.iter().map(|(id, one)| member(&group.topology, id, one)).collect(),
        ..Default::default()
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: StreamsGroupDescribeRequest,
) -> Report<StreamsGroupDescribeResponse> {
    let mut groups = Items::new(&head);
    let mut seen = BTreeSet::new();
    for name in q.group_ids.iter().filter(|name| seen.insert(*name)) {
        let group_id = name.clone();
        groups.push(&match journaled::checked(&head, describe(&broker, &head, name).await)? {
            Ok(group) => {
                let authorized_operations =
                    authorized::group(head.access(&broker), name, q.include_authorized_operations);
                DescribedGroup { group_id, authorized_operations, ..group }
            }
            Err(Failure { code, message }) => {
                DescribedGroup { group_id, error_code: code.0, error_message: message, ..Default::default() }
            }
        })?;
    }
    Ok(groups.within(StreamsGroupDescribeResponse::default()))
}
