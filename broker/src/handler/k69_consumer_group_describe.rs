//! ConsumerGroupDescribe (69), versions 0-1. Members of groups of the consumer protocol, with what they have and are to have.

use super::authorized;
use crate::broker::Broker;
use crate::dispatch::Head;
use crate::groups::Call;
use crate::limits;
use protocol::ids::TopicId;
use protocol::message::k69_consumer_group_describe::response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use protocol::message::k69_consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use protocol::{ErrorCode, Str};
use raft::Image;
use rules::group::consumer::{ConsumerMemberView, Parts};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Topics that are gone are left out.
fn assignment(image: &Image, parts: &Parts) -> Assignment {
    let of = |(id, partitions): (&protocol::Uuid, &Vec<i32>)| {
        let topic = image.topics.get(&TopicId(*id))?;
        let topic_name = Str::from(&topic.name);
        Some(TopicPartitions { topic_id: *id, topic_name, partitions: partitions.clone() })
    };
    Assignment { topic_partitions: parts.topics().filter_map(of).collect() }
}

fn member(image: &Image, m: ConsumerMemberView) -> Member {
    Member {
        member_id: Str::from(m.id),
        instance_id: m.facts.instance_id.map(Str::from),
        rack_id: m.facts.rack_id.map(Str::from),
        member_epoch: m.epoch,
        client_id: Str::from(m.facts.client_id),
        client_host: Str::from(m.facts.client_host),
        subscribed_topic_names: m.facts.topics.iter().map(Str::from).collect(),
        subscribed_topic_regex: Some(m.facts.regex.map_or_else(Str::default, Str::from)),
        assignment: assignment(image, &m.assigned),
        target_assignment: assignment(image, &m.target),
        member_type: i8::from(m.facts.classic.is_none()),
    }
}

pub async fn handle(
    broker: Arc<Broker>,
    _head: Head,
    q: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let image = broker.metadata.image();
    let (mut groups, mut seen) = (Vec::with_capacity(q.group_ids.len()), BTreeSet::new());
    for name in q.group_ids.iter().filter(|g| seen.insert(*g)) {
        let group = name.to_string();
        let mut a = DescribedGroup { group_id: name.clone(), ..Default::default() };
        match broker.groups.ask(|reply| Call::DescribeConsumer { group, reply }).await {
            _ if name.is_empty() => a.error_code = ErrorCode::INVALID_GROUP_ID.0,
            Err(e) => a.error_code = e.0,
            Ok(None) => {
                a.error_code = ErrorCode::GROUP_ID_NOT_FOUND.0;
                a.error_message = Some(Str::from(format!("Group {} not found.", limits::logged(name))));
            }
            Ok(Some(g)) => {
                a.group_state = Str::from_static(g.state.name());
                (a.group_epoch, a.assignment_epoch) = (g.epoch, g.target_epoch);
                a.assignor_name = Str::from_static(g.assignor);
                a.members = g.members.into_iter().map(|m| member(&image, m)).collect();
                a.authorized_operations =
                    authorized::if_asked(authorized::GROUP, q.include_authorized_operations);
            }
        }
        groups.push(a);
    }
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}
