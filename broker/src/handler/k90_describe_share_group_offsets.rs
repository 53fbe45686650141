//! DescribeShareGroupOffsets (90), versions 0-1. Where share groups are in their partitions, and from version 1 their lag.

use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure, ShareCall, ShareOffset};
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::{Access, Op};
use crate::share_groups::link;
use crate::topics::TopicEntry;
use protocol::ids::TopicId;
use protocol::message::k90_describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup as AskedGroup;
use protocol::message::k90_describe_share_group_offsets::response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use protocol::message::k90_describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use protocol::{ErrorCode, Str};
use rules::groups::share::Place;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Offsets = BTreeMap<Place, ShareOffset>;

fn unknown(partition_index: i32, code: ErrorCode) -> Partition {
    Partition {
        partition_index,
        start_offset: -1,
        leader_epoch: 0,
        lag: -1,
        error_code: code.0,
        error_message: None,
    }
}

fn described(topic: &TopicEntry, partitions: impl Iterator<Item = i32>, offsets: &Offsets) -> Topic {
    let one = |partition| match offsets.get(&Place { topic: topic.id.0, partition }) {
        Some(offset) => Partition {
            start_offset: offset.start,
            leader_epoch: offset.leader_epoch.max(0),
            ..unknown(partition, ErrorCode::NONE)
        },
        None => unknown(partition, ErrorCode::NONE),
    };
    Topic {
        topic_name: Str::from(&*topic.name),
        topic_id: topic.id.0,
        partitions: partitions.map(one).collect(),
    }
}

fn topics(access: Access<'_>, asked: &AskedGroup, offsets: &Offsets) -> Vec<Topic> {
    let Some(named) = &asked.topics else {
        let all = Vec::from_iter(offsets.keys());
        let visible = all.chunk_by(|left, right| left.topic == right.topic).filter_map(|places| {
            let topic = access.quiet().topic_by_id(Op::Describe, TopicId(places.first()?.topic)).ok()?;
            Some(described(&topic, places.iter().map(|place| place.partition), offsets))
        });
        return visible.collect();
    };

    let one = named.iter().map(|asked| match access.topic(Op::Describe, &asked.topic_name) {
        Ok(topic) => described(&topic, asked.partitions.iter().copied(), offsets),
        Err(code) => {
            // As in Kafka, a topic that does not exist has no offsets, and no error.
            let code = if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION { ErrorCode::NONE } else { code };
            let partitions = asked.partitions.iter().map(|index| unknown(*index, code)).collect();
            Topic { topic_name: asked.topic_name.clone(), partitions, ..Default::default() }
        }
    });
    one.collect()
}

async fn add_lags(broker: &Broker, topics: &mut [Topic], offsets: &Offsets) {
    let mut started = Vec::new();
    for topic in topics {
        let partitions = topic.partitions.iter_mut().filter(|partition| partition.start_offset >= 0);
        started.extend(partitions.map(|partition| {
            (Place { topic: topic.topic_id, partition: partition.partition_index }, partition)
        }));
    }

    let ends = link::ends(broker, started.iter().map(|(place, _)| *place).collect()).await;
    for (place, partition) in started {
        // The lag stays unknown while the partition has no leader.
        if let Some((end, offset)) = ends.get(&place).zip(offsets.get(&place)) {
            partition.lag = (end - offset.start - offset.finished).max(0);
        }
    }
}

async fn describe(broker: &Broker, head: &Head, asked: &AskedGroup) -> Result<Vec<Topic>, Failure> {
    let access = head.access(broker);
    access.group(Op::Describe, &asked.group_id)?;
    let offsets = match journaled::read(broker, head, &asked.group_id, Call::Share(ShareCall::Offsets)).await
    {
        Ok(Answer::ShareOffsets(all)) => all.into_iter().map(|offset| (offset.place, offset)).collect(),
        Ok(other) => return journaled::unexpected(other),
        // As in Kafka.
        Err(Failure { code: ErrorCode::GROUP_ID_NOT_FOUND, .. }) => Offsets::new(),
        Err(failure) => return Err(failure),
    };

    let mut topics = topics(access, asked, &offsets);
    if head.version >= 1 {
        add_lags(broker, &mut topics, &offsets).await;
    }
    Ok(topics)
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeShareGroupOffsetsRequest,
) -> Report<DescribeShareGroupOffsetsResponse> {
    let named: usize = q
        .groups
        .iter()
        .flat_map(|group| group.topics.iter().flatten())
        .map(|topic| topic.partitions.len())
        .sum();
    head.need(named * size_of::<Partition>())?;

    let mut groups = Items::new(&head);
    let mut seen = BTreeSet::new();
    for asked in q.groups.iter().filter(|asked| seen.insert(&asked.group_id)) {
        let group_id = asked.group_id.clone();
        groups.push(&match journaled::checked(&head, describe(&broker, &head, asked).await)? {
            Ok(topics) => Group { group_id, topics, ..Default::default() },
            Err(Failure { code, message }) => {
                Group { group_id, topics: Vec::new(), error_code: code.0, error_message: message }
            }
        })?;
    }
    Ok(groups.within(DescribeShareGroupOffsetsResponse::default()))
}
