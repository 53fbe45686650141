//! OffsetFetch (9), versions 1-10. Returns a group's committed offsets; for several groups at once from version 8.
//!
//! Like Kafka: a partition without a commit gets offset -1 and no error; null topics mean all. With "require stable" (KIP-447),
//! an offset that an open transaction may still change gets UNSTABLE_OFFSET_COMMIT (88).

use crate::broker::Broker;
use crate::coordinator::{catch_up, mismatch};
use crate::groups::{self, Key, OffsetList, Reply, Request};
use crate::request::Head;
use crate::request::repeats::Seen;
use crate::room::{Items, NoRoom, Report};
use crate::security::{Access, Op};
use protocol::ids::TopicId;
use protocol::message::k09_offset_fetch::request::OffsetFetchRequestGroup;
use protocol::message::k09_offset_fetch::response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::message::k09_offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, Str, Uuid};
use rules::coordinator::route::exists_by_id;
use rules::groups::CommittedOffset;
use rules::groups::offsets::epoch_of_client;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn without_offset(index: i32, code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        error_code: code.0,
    }
}

/// Version 1 has error codes only for partitions, so each gets the error. Otherwise a client would assume that the group has no
/// offsets, and read everything again, or nothing.
fn failed(version: i16, g: &OffsetFetchRequestGroup, code: ErrorCode) -> OffsetFetchResponseGroup {
    let mut a = OffsetFetchResponseGroup { group_id: g.group_id.clone(), ..Default::default() };
    if version >= 2 {
        a.error_code = code.0;
        return a;
    }
    let topics = g.topics.iter().flatten().map(|t| OffsetFetchResponseTopics {
        name: t.name.clone(),
        topic_id: t.topic_id,
        partitions: t.partition_indexes.iter().map(|p| without_offset(*p, code)).collect(),
    });
    a.topics = topics.collect();
    a
}

/// Offsets of a group by topic and partition.
type Known<'a> = BTreeMap<(&'a str, i32), &'a CommittedOffset>;

fn partition(
    known: &Known<'_>,
    unstable: &BTreeSet<Key>,
    topic: &str,
    index: i32,
) -> OffsetFetchResponsePartitions {
    if !unstable.is_empty() && unstable.contains(&(topic.to_string(), index)) {
        return without_offset(index, ErrorCode::UNSTABLE_OFFSET_COMMIT);
    }
    let found = known.get(&(topic, index));
    OffsetFetchResponsePartitions {
        partition_index: index,
        committed_offset: found.map_or(-1, |o| o.offset),
        committed_leader_epoch: found.map_or(-1, |o| epoch_of_client(o.leader_epoch)),
        metadata: Some(found.map(|o| Str::from(&o.metadata)).unwrap_or_default()),
        error_code: 0,
    }
}

/// Topics of a list that the client may see, each once, with their partitions.
fn all(access: Access<'_>, list: &OffsetList) -> Vec<(String, Uuid, Vec<i32>)> {
    let mut out: Vec<(String, Uuid, Vec<i32>)> = Vec::new();
    for (t, p, _) in list {
        match out.last_mut() {
            Some((name, _, ps)) if name == t => ps.push(*p),
            _ if access.topic_name(Op::Describe, t).is_err() => {}
            _ => {
                let id = access.topic(Op::Describe, t).map_or(Uuid::ZERO, |e| e.id.0);
                out.push((t.clone(), id, vec![*p]));
            }
        }
    }
    out
}

/// The group's offsets, and those that an open transaction may still change.
async fn offsets(
    broker: &Broker,
    head: &Head,
    g: &OffsetFetchRequestGroup,
) -> Result<(OffsetList, BTreeSet<Key>), ErrorCode> {
    head.access(broker).group(Op::Describe, &g.group_id)?;
    if head.version >= 10 {
        catch_up(broker, |image| {
            g.topics.iter().flatten().all(|t| exists_by_id(image, TopicId(t.topic_id), 0))
        })
        .await;
    }
    // A member of the consumer protocol gets the offsets only if its member epoch is valid.
    let id = g.member_id.as_ref().map(|m| m.to_string());
    let member = id.filter(|id| !id.is_empty() || g.member_epoch >= 0).map(|id| (id, g.member_epoch));
    match groups::ask_within(
        broker,
        Request::Offsets { group: g.group_id.to_string(), member },
        head.reply_room(),
    )
    .await?
    {
        Reply::Offsets(answer) => answer,
        other => mismatch(other),
    }
}

async fn group(
    broker: &Broker,
    head: &Head,
    g: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> Result<OffsetFetchResponseGroup, NoRoom> {
    let (access, version) = (head.access(broker), head.version);
    let mut a = OffsetFetchResponseGroup { group_id: g.group_id.clone(), ..Default::default() };
    let (list, unstable) = match head.checked(offsets(broker, head, g).await)? {
        Ok((list, unstable)) => (list, if require_stable { unstable } else { BTreeSet::new() }),
        Err(e) => return Ok(failed(version, g, e)),
    };
    let mut seen = Seen::default();
    let known: Known<'_> = list.iter().map(|(t, p, o)| ((t.as_str(), *p), o)).collect();
    a.topics = match &g.topics {
        None => all(access.quiet(), &list)
            .into_iter()
            // Version 10 names topics by id, and a deleted topic has none.
            .filter(|(_, id, _)| version < 10 || !id.is_zero())
            .map(|(name, id, ps)| OffsetFetchResponseTopics {
                partitions: ps.iter().map(|p| partition(&known, &unstable, &name, *p)).collect(),
                name: Str::from(name),
                topic_id: id,
            })
            .collect(),
        Some(topics) => topics
            .iter()
            .map(|t| {
                let name = match version >= 10 {
                    true => access.topic_by_id(Op::Describe, TopicId(t.topic_id)).map(|e| e.name.to_string()),
                    false => access.topic_name(Op::Describe, &t.name).map(|()| t.name.to_string()),
                };
                // Return each partition once, because a short index in the request can yield long metadata in the response.
                let topic = seen.topic(&t.name, t.topic_id);
                let fresh = t.partition_indexes.iter().filter(|p| seen.is_first(topic, **p));
                let partitions = fresh.map(|p| match &name {
                    Ok(name) => partition(&known, &unstable, name, *p),
                    Err(e) => without_offset(*p, *e),
                });
                OffsetFetchResponseTopics {
                    name: t.name.clone(),
                    topic_id: t.topic_id,
                    partitions: partitions.collect(),
                }
            })
            .collect(),
    };
    Ok(a)
}

/// The form of versions 1-7: one group, its topics at the top.
fn single(g: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let topics = g
        .topics
        .into_iter()
        .map(|t| OffsetFetchResponseTopic {
            name: t.name,
            partitions: t
                .partitions
                .into_iter()
                .map(|p| OffsetFetchResponsePartition {
                    partition_index: p.partition_index,
                    committed_offset: p.committed_offset,
                    committed_leader_epoch: p.committed_leader_epoch,
                    metadata: p.metadata,
                    error_code: p.error_code,
                })
                .collect(),
        })
        .collect();
    OffsetFetchResponse { topics, error_code: g.error_code, ..Default::default() }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: OffsetFetchRequest) -> Report<OffsetFetchResponse> {
    if head.version >= 8 {
        let mut groups = Items::new(&head);
        let mut seen = BTreeSet::new();
        for g in q.groups.iter().filter(|g| seen.insert(&g.group_id)) {
            groups.push(&group(&broker, &head, g, q.require_stable).await?)?;
        }
        return Ok(groups.within(OffsetFetchResponse::default()));
    }
    use protocol::message::k09_offset_fetch::request::OffsetFetchRequestTopics;
    let topics = q.topics.map(|ts| {
        ts.into_iter()
            .map(|t| OffsetFetchRequestTopics {
                name: t.name,
                partition_indexes: t.partition_indexes,
                ..Default::default()
            })
            .collect()
    });
    let g = OffsetFetchRequestGroup { group_id: q.group_id, topics, ..Default::default() };
    Ok(single(group(&broker, &head, &g, q.require_stable).await?).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::message::k09_offset_fetch::request::OffsetFetchRequestTopics;

    /// Version 1 has no room for an error at the top: a client would take the empty answer for a group without commits.
    #[test]
    fn each_version_has_its_place_for_an_error() {
        let topic = OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0, 1],
            ..Default::default()
        };
        let g = OffsetFetchRequestGroup { topics: Some(vec![topic]), ..Default::default() };
        let code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
        let old = single(failed(1, &g, code));
        let told: Vec<_> = old.topics[0]
            .partitions
            .iter()
            .map(|p| (p.partition_index, p.committed_offset, p.error_code))
            .collect();
        assert_eq!((&*old.topics[0].name.to_string(), told), ("t", vec![(0, -1, code.0), (1, -1, code.0)]));
        let new = single(failed(2, &g, code));
        assert_eq!((new.topics.len(), new.error_code), (0, code.0));
    }
}
