//! OffsetDelete (47), version 0. Forgets positions of a group in topics that none of its members reads.

use crate::broker::Broker;
use crate::coordinator_log::mismatch;
use crate::dispatch::Head;
use crate::groups::{self, Key, Reply, Request};
use crate::security::{Kind, Op};
use protocol::ErrorCode;
use protocol::message::k47_offset_delete::response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use protocol::message::k47_offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use rules::seat::route::exists;
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let access = head.access(&broker);
    if let Err(e) = access.group(Op::Delete, &q.group_id) {
        return OffsetDeleteResponse { error_code: e.0, ..Default::default() };
    }
    let image = broker.metadata.image();
    let refusal = |(topic, partition): &Key| {
        let unknown =
            (!exists(&image, broker.me, topic, *partition)).then_some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        access.topic_name(Op::Read, topic).err().or(unknown)
    };
    let asked = q.topics.iter().flat_map(|t| {
        t.partitions.iter().map(|p| (t.name.to_string(), p.partition_index)).collect::<Vec<Key>>()
    });
    let (mut known, mut missing) = (Vec::new(), Vec::new());
    for key in asked {
        match refusal(&key) {
            None => known.push(key),
            Some(code) => missing.push((key, code)),
        }
    }
    let (group, keys) = (q.group_id.to_string(), known.clone());
    let answer = match q.group_id.is_empty() {
        true => Err(ErrorCode::INVALID_GROUP_ID),
        false => {
            groups::ask(&broker, Request::DeleteOffsets { group, keys }).await.and_then(|reply| match reply {
                Reply::Deleted(answer) => answer,
                other => mismatch(other),
            })
        }
    };
    for (at, (topic, _)) in known.iter().enumerate() {
        let code = answer.as_ref().map_or_else(|e| *e, |codes| codes.get(at).copied().unwrap_or_default());
        access.changed(Op::Delete, Kind::Group, &q.group_id, &format!("offsets of {topic}"), code);
    }
    let codes = match answer {
        Ok(codes) => codes,
        Err(e) => return OffsetDeleteResponse { error_code: e.0, ..Default::default() },
    };
    let mut topics: Vec<OffsetDeleteResponseTopic> = Vec::new();
    for ((name, partition_index), code) in known.into_iter().zip(codes).chain(missing) {
        let partition = OffsetDeleteResponsePartition { partition_index, error_code: code.0 };
        match topics.iter_mut().find(|t| *t.name == *name) {
            Some(t) => t.partitions.push(partition),
            None => topics.push(OffsetDeleteResponseTopic { name: name.into(), partitions: vec![partition] }),
        }
    }
    OffsetDeleteResponse { topics, ..Default::default() }
}
