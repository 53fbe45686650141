//! OffsetDelete (47), version 0. Forgets positions of a group in topics that none of its members reads.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::groups::{Call, Key};
use protocol::ErrorCode;
use protocol::message::k47_offset_delete::response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use protocol::message::k47_offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, _head: Head, q: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let is_there = |(topic, partition): &Key| broker.replicas.partition(topic, *partition).is_some();
    let asked = q.topics.iter().flat_map(|t| {
        t.partitions.iter().map(|p| (t.name.to_string(), p.partition_index)).collect::<Vec<Key>>()
    });
    let (known, unknown): (Vec<Key>, Vec<Key>) = asked.partition(is_there);
    let (group, keys) = (q.group_id.to_string(), known.clone());
    let answer = match q.group_id.is_empty() {
        true => Err(ErrorCode::INVALID_GROUP_ID),
        false => {
            broker.groups.ask(|reply| Call::DeleteOffsets { group, keys, reply }).await.unwrap_or_else(Err)
        }
    };
    let codes = match answer {
        Ok(codes) => codes,
        Err(e) => return OffsetDeleteResponse { error_code: e.0, ..Default::default() },
    };
    let missing = unknown.into_iter().map(|k| (k, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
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
