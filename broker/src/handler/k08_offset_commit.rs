//! OffsetCommit (8), versions 2-10. Stores a group's offsets, and responds once they are durable.

use super::commit_items::CommitItems;
use crate::broker::Broker;
use crate::coordinator::catch_up;
use crate::groups::{self, CommitItem, CommitRequest, Request};
use crate::limits;
use crate::request::Head;
use crate::room::Report;
use crate::security::Op;
use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::TopicId;
use protocol::message::k08_offset_commit::response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use rules::coordinator::route::{exists, exists_by_id};
use rules::groups::coordinator::records::is_too_long;
use rules::groups::offsets::epoch_of_client;
use std::sync::Arc;

/// The error for a topic whose first use the audit log has no room to record.
const UNRECORDED: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;

/// Whether the image has every partition of the request. A topic is given by name or by id.
fn knows_all(broker: &Broker, image: &Image, q: &OffsetCommitRequest) -> bool {
    let mut all = q.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p.partition_index)));
    all.all(|(t, p)| exists(image, broker.me, &t.name, p) || exists_by_id(image, TopicId(t.topic_id), p))
}

/// If true, nothing is stored, because librdkafka retries a commit only if all of it was refused.
fn has_unrecorded(topics: &[OffsetCommitResponseTopic]) -> bool {
    topics.iter().flat_map(|t| &t.partitions).any(|p| p.error_code == UNRECORDED.0)
}

/// Gives the commit's code to the partitions that have no error of their own.
fn refuse_the_rest(topics: &mut [OffsetCommitResponseTopic], code: ErrorCode) {
    let all = topics.iter_mut().flat_map(|t| t.partitions.iter_mut());
    all.filter(|p| p.error_code == 0).for_each(|p| p.error_code = code.0);
}

/// Only a broker may commit as a mirror.
fn leader_epoch(head: &Head, asked: i32) -> i32 {
    if head.who.is_trusted() { asked } else { epoch_of_client(asked) }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: OffsetCommitRequest) -> Report<OffsetCommitResponse> {
    let access = head.access(&broker);
    let allowed = access.group(Op::Read, &q.group_id);
    catch_up(&broker, |image| allowed.is_err() || knows_all(&broker, image, &q)).await;
    let image = broker.metadata.image();
    let mut items = CommitItems::new(&q.group_id);
    let mut topics: Vec<OffsetCommitResponseTopic> = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let entry = if head.version >= 10 {
            allowed.and_then(|()| access.topic_by_id(Op::Read, TopicId(t.topic_id)))
        } else {
            allowed.and_then(|()| access.topic(Op::Read, &t.name))
        };
        let (topic, mut partitions) =
            (items.topic(&t.name, t.topic_id), Vec::with_capacity(t.partitions.len()));
        for p in &t.partitions {
            let metadata = p.committed_metadata.as_ref().map(|m| m.to_string()).unwrap_or_default();
            let code = match &entry {
                Err(e) => *e,
                Ok(e) if !exists(&image, broker.me, &e.name, p.partition_index) => {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
                Ok(_) if is_too_long(&metadata, broker.config.offset_metadata_max_bytes) => {
                    ErrorCode::OFFSET_METADATA_TOO_LARGE
                }
                Ok(e) => {
                    items.add(
                        topic,
                        CommitItem {
                            topic: e.name.to_string(),
                            partition: p.partition_index,
                            offset: p.committed_offset,
                            leader_epoch: leader_epoch(&head, p.committed_leader_epoch),
                            metadata,
                        },
                    );
                    ErrorCode::NONE
                }
            };
            partitions.push(OffsetCommitResponsePartition {
                partition_index: p.partition_index,
                error_code: code.0,
            });
        }
        topics.push(OffsetCommitResponseTopic { name: t.name.clone(), topic_id: t.topic_id, partitions });
    }
    let request = |items| CommitRequest {
        generation: q.generation_id_or_member_epoch,
        member_id: q.member_id.to_string(),
        instance_id: q.group_instance_id.as_ref().map(|i| i.to_string()),
        retention_ms: q.retention_time_ms,
        knows_epochs: head.version >= 9,
        items,
    };
    let group = q.group_id.to_string();
    let code = match allowed.and(items.finish(&head)?) {
        _ if allowed.is_ok() && group.len() > limits::GROUP_ID_MAX => ErrorCode::INVALID_GROUP_ID,
        Err(e) => e,
        Ok(_) if has_unrecorded(&topics) => UNRECORDED,
        Ok(items) => {
            groups::code(&broker, Request::Commit { group, request: request(items) }.by(head.who.owner()))
                .await
        }
    };
    refuse_the_rest(&mut topics, code);
    Ok(OffsetCommitResponse { topics, ..Default::default() }.into())
}
