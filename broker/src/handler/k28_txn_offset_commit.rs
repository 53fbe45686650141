//! TxnOffsetCommit (28), versions 0-5. Stores a group's offsets, which take effect when the transaction commits (KIP-447).
//!
//! The group's partition of the offsets topic must be part of the transaction. From version 5 it is added automatically.

use super::commit_items::CommitItems;
use crate::broker::Broker;
use crate::coordinator::append::ready;
use crate::coordinator::catch_up;
use crate::groups::{self, CommitItem, CommitRequest, Request};
use crate::limits;
use crate::request::Head;
use crate::room::Report;
use crate::security::Op;
use crate::topics::OFFSETS_TOPIC;
use crate::transactions::verify;
use protocol::message::k28_txn_offset_commit::response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::message::k28_txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use protocol::{ErrorCode, Uuid};
use replica::partition::wake::Mailbox;
use rules::coordinator::partition_of;
use rules::coordinator::route::exists;
use rules::groups::coordinator::records::is_too_long;
use rules::groups::offsets::epoch_of_client;
use rules::partition::producer::Origin;
use rules::partition::verification::Verify;
use rules::transaction::verify::Generation;
use std::future::poll_fn;
use std::sync::Arc;

/// The header of a dummy batch in the producer's transaction, for `Replica::verify`.
fn header_of(q: &TxnOffsetCommitRequest) -> Option<BatchHeader> {
    let mut b = BatchBuilder::new(Codec::None).producer(q.producer_id, q.producer_epoch, -1).transactional();
    b.push(NewRecord::default());
    BatchHeader::read(&b.finish().ok()?)
}

/// Waits until the group's partition is part of the transaction, or is known not to be. The later append reports which.
async fn join(broker: &Arc<Broker>, version: i16, q: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    let topic = broker.offsets_topic().await?;
    let index = partition_of(&q.group_id, topic.count() as usize);
    let replica = topic.led(index).map_err(|_| ErrorCode::NOT_COORDINATOR)?;
    ready(replica).await;
    let h = header_of(q).ok_or(ErrorCode::INVALID_REQUEST)?;
    let mailbox = Arc::new(Mailbox::default());
    loop {
        match replica.verify(broker.clock.now(), &h, Origin::Coordinator, &mailbox) {
            Verify::Go => return Ok(()),
            Verify::Ask(number) => {
                let asked = vec![((OFFSETS_TOPIC.to_string(), index), replica.clone(), number)];
                let who = (q.producer_id, q.producer_epoch);
                let g = Generation::of_offset_commit(version);
                tokio::spawn(verify::ask(broker.clone(), q.transactional_id.to_string(), who, asked, g));
            }
            Verify::Wait => poll_fn(|cx| mailbox.poll_filled(cx)).await,
        }
    }
}

async fn commit(
    broker: &Arc<Broker>,
    head: &Head,
    q: &TxnOffsetCommitRequest,
    items: Vec<CommitItem>,
) -> ErrorCode {
    if q.transactional_id.is_empty() || q.producer_id < 0 || q.producer_epoch < 0 {
        return ErrorCode::INVALID_REQUEST;
    }
    if q.group_id.len() > limits::GROUP_ID_MAX {
        return ErrorCode::INVALID_GROUP_ID;
    }
    if items.is_empty() {
        return ErrorCode::NONE;
    }
    if let Err(e) = join(broker, head.version, q).await {
        return e;
    }
    let request = CommitRequest {
        knows_epochs: true,
        generation: q.generation_id,
        member_id: q.member_id.to_string(),
        instance_id: q.group_instance_id.as_ref().map(|i| i.to_string()),
        retention_ms: -1,
        items,
    };
    let (group, producer) = (q.group_id.to_string(), (q.producer_id, q.producer_epoch));
    groups::code(broker, Request::TxnCommit { group, request, producer }.by(head.who.owner())).await
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: TxnOffsetCommitRequest,
) -> Report<TxnOffsetCommitResponse> {
    let access = head.access(&broker);
    let allowed = access
        .transactional_id(Op::Write, &q.transactional_id)
        .and_then(|()| access.group(Op::Read, &q.group_id));
    catch_up(&broker, |image| {
        allowed.is_err()
            || q.topics
                .iter()
                .all(|t| t.partitions.iter().all(|p| exists(image, broker.me, &t.name, p.partition_index)))
    })
    .await;
    let image = broker.metadata.image();
    let mut items = CommitItems::new(&q.group_id);
    let mut topics: Vec<TxnOffsetCommitResponseTopic> = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let allowed = allowed.and_then(|()| access.topic_name(Op::Read, &t.name));
        let (topic, mut partitions) =
            (items.topic(&t.name, Uuid::ZERO), Vec::with_capacity(t.partitions.len()));
        for p in &t.partitions {
            let metadata = p.committed_metadata.as_ref().map(|m| m.to_string()).unwrap_or_default();
            let code = if let Err(e) = allowed {
                e
            } else if !exists(&image, broker.me, &t.name, p.partition_index) {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            } else if is_too_long(&metadata, broker.config.offset_metadata_max_bytes) {
                ErrorCode::OFFSET_METADATA_TOO_LARGE
            } else {
                items.add(
                    topic,
                    CommitItem {
                        topic: t.name.to_string(),
                        partition: p.partition_index,
                        offset: p.committed_offset,
                        leader_epoch: epoch_of_client(p.committed_leader_epoch),
                        metadata,
                    },
                );
                ErrorCode::NONE
            };
            partitions.push(TxnOffsetCommitResponsePartition {
                partition_index: p.partition_index,
                error_code: code.0,
            });
        }
        topics.push(TxnOffsetCommitResponseTopic { name: t.name.clone(), partitions });
    }
    let code = match items.finish(&head)? {
        Ok(items) => commit(&broker, &head, &q, items).await,
        Err(code) => code,
    };
    if !code.is_ok() {
        let all = topics.iter_mut().flat_map(|t| t.partitions.iter_mut());
        all.filter(|p| p.error_code == 0).for_each(|p| p.error_code = code.0);
    }
    Ok(TxnOffsetCommitResponse { topics, ..Default::default() }.into())
}
