//! ShareAcknowledge (79), versions 1-2. A member of a share group accepts, releases or rejects records, or renews their locks.

use crate::broker::Broker;
use crate::groups::journaled::Failure;
use crate::request::leader_hint::Hints;
use crate::request::{Head, Peer};
use crate::room::Report;
use crate::security::Op;
use crate::share_groups::acknowledge::{ByPlace, Taken};
use crate::share_groups::session::{self, Visit};
use protocol::ErrorCode;
use protocol::ids::TopicId;
use protocol::message::k79_share_acknowledge::response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use protocol::message::k79_share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use rules::groups::share::Place;
use rules::groups::share::partition::Acknowledgement;
use rules::groups::share::sessions::{OPENS, Turn};
use std::sync::Arc;

struct Begun {
    taken: Taken,
    lock_ms: i32,
}

fn begin(
    broker: &Arc<Broker>,
    peer: &Peer,
    head: &Head,
    q: ShareAcknowledgeRequest,
) -> Result<Begun, Failure> {
    let group = q.group_id.as_ref().ok_or_else(|| Failure::invalid("The request names no group."))?;
    head.access(broker).group(Op::Read, group)?;
    let key = session::key_of(head, group, q.member_id.as_ref())?;
    if q.share_session_epoch == OPENS {
        return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH.into());
    }
    let mut visit =
        Visit::begin(broker, peer, key, Turn { epoch: q.share_session_epoch, ..Turn::default() })?;

    let mut all = ByPlace::<Vec<_>>::new();
    for topic in q.topics {
        for partition in topic.partitions {
            let batches = partition.acknowledgement_batches.into_iter();
            let batches = batches.map(|batch| Acknowledgement {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types,
            });
            all.entry(Place { topic: topic.topic_id, partition: partition.partition_index })
                .or_default()
                .extend(batches);
        }
    }

    let taken = visit.acknowledge(broker, head.access(broker), all, q.is_renew_ack);
    visit.close_if_last();
    Ok(Begun { taken, lock_ms: visit.lock_ms(broker) })
}

async fn respond(broker: &Broker, head: &Head, begun: Begun) -> ShareAcknowledgeResponse {
    let mut hints = None;
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (place, outcome) in begun.taken.stored().await {
        let Failure { code, message } = outcome.err().unwrap_or_else(|| ErrorCode::NONE.into());
        let mut data = PartitionData {
            partition_index: place.partition,
            error_code: code.0,
            error_message: message,
            ..Default::default()
        };
        if code == ErrorCode::NOT_LEADER_OR_FOLLOWER {
            let (leader_id, leader_epoch) =
                hints.get_or_insert_with(|| Hints::new(broker)).leader(TopicId(place.topic), place.partition);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }

        match responses.last_mut().filter(|last| last.topic_id == place.topic) {
            Some(last) => last.partitions.push(data),
            None => responses
                .push(ShareAcknowledgeTopicResponse { topic_id: place.topic, partitions: vec![data] }),
        }
    }

    let endpoints = hints.iter().flat_map(|hints| hints.endpoints(broker, head.listener));
    let node_endpoints =
        endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack }).collect();
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: begun.lock_ms,
        responses,
        node_endpoints,
        ..Default::default()
    }
}

pub fn handle(
    broker: Arc<Broker>,
    peer: &Peer,
    head: Head,
    q: ShareAcknowledgeRequest,
) -> impl Future<Output = Report<ShareAcknowledgeResponse>> + use<> {
    let begun = begin(&broker, peer, &head, q);
    async move {
        let response = match begun {
            Ok(begun) => respond(&broker, &head, begun).await,
            Err(Failure { code, message }) => {
                ShareAcknowledgeResponse { error_code: code.0, error_message: message, ..Default::default() }
            }
        };
        Ok(response.into())
    }
}
