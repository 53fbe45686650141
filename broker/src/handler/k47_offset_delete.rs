//! OffsetDelete (47), version 0. Deletes a group's offsets in topics that none of its members reads.

use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::groups::{self, Key, Reply, Request};
use crate::request::Head;
use crate::request::repeats::Seen;
use crate::security::{Kind, Op};
use protocol::message::k47_offset_delete::response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use protocol::message::k47_offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use protocol::{ErrorCode, Uuid};
use rules::coordinator::route::exists;
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let access = head.access(&broker);
    if let Err(e) = access.group(Op::Delete, &q.group_id) {
        return OffsetDeleteResponse { error_code: e.0, ..Default::default() };
    }
    let image = broker.metadata.image();
    // List each topic and partition once. Those without an error become the keys to delete, in the same order.
    let (mut seen, mut topics) = (Seen::default(), Vec::<OffsetDeleteResponseTopic>::new());
    for t in &q.topics {
        let (topic, name) = (seen.topic(&t.name, Uuid::ZERO), t.name.as_str());
        if topic.0 == topics.len() {
            topics.push(OffsetDeleteResponseTopic { name: t.name.clone(), partitions: Vec::new() });
        }
        let denied = access.topic_name(Op::Read, name).err();
        let fresh = t.partitions.iter().map(|p| p.partition_index).filter(|p| seen.is_first(topic, *p));
        let partitions = fresh.map(|partition_index| {
            let unknown = || {
                (!exists(&image, broker.me, name, partition_index))
                    .then_some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            };
            OffsetDeleteResponsePartition {
                partition_index,
                error_code: denied.or_else(unknown).unwrap_or_default().0,
            }
        });
        if let Some(answer) = topics.get_mut(topic.0) {
            answer.partitions.extend(partitions);
        }
    }
    topics.retain(|t| !t.partitions.is_empty());
    let keys_of = |t: &OffsetDeleteResponseTopic| -> Vec<Key> {
        t.partitions
            .iter()
            .filter(|p| p.error_code == 0)
            .map(|p| (t.name.to_string(), p.partition_index))
            .collect()
    };
    let (group, keys) = (q.group_id.to_string(), topics.iter().flat_map(keys_of).collect());
    let answer = match q.group_id.is_empty() {
        true => Err(ErrorCode::INVALID_GROUP_ID),
        false => {
            groups::ask(&broker, Request::DeleteOffsets { group, keys }).await.and_then(|reply| match reply {
                Reply::Deleted(answer) => answer,
                other => mismatch(other),
            })
        }
    };
    let mut codes = answer.iter().flatten().copied();
    for t in &mut topics {
        let mut last = None;
        for p in t.partitions.iter_mut().filter(|p| p.error_code == 0) {
            let code = answer.as_ref().err().copied().or_else(|| codes.next()).unwrap_or_default();
            (p.error_code, last) = (code.0, Some(code));
        }
        // All partitions of a topic have the same outcome.
        if let Some(code) = last {
            access.changed(Op::Delete, Kind::Group, &q.group_id, &format!("offsets of {}", t.name), code);
        }
    }
    match &answer {
        Ok(_) => OffsetDeleteResponse { topics, ..Default::default() },
        Err(e) => OffsetDeleteResponse { error_code: e.0, ..Default::default() },
    }
}
