//! ShareFetch (78), versions 1-2. Takes a member's acknowledgements, and lends it records as slices of the log (KIP-932).
//!
//! Differs:
//! - A partition gives about 1 MiB in one response.
//! - Over its quota, a client gets its records and the wait. Kafka's empty response would leave them locked.

use crate::broker::Broker;
use crate::groups::journaled::Failure;
use crate::limits;
use crate::net::out::Slices;
use crate::request::leader_hint::Hints;
use crate::request::{Head, Peer};
use crate::room::{Listed, Report};
use crate::security::Op;
use crate::share_groups::acknowledge::ByPlace;
use crate::share_groups::fetch::{Appetite, Lent};
use crate::share_groups::session::{self, Visit};
use metadata::quota::QuotaKey;
use protocol::ids::TopicId;
use protocol::message::k78_share_fetch::response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use protocol::message::k78_share_fetch::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ErrorCode, Records};
use rules::groups::share::Place;
use rules::groups::share::partition::{Acknowledgement, Delivery};
use rules::groups::share::sessions::{OPENS, Turn};
use std::sync::Arc;
use std::time::Duration;

/// The acquire mode in which MaxRecords holds within a batch.
const RECORD_LIMIT: i8 = 1;

struct Begun {
    visit: Visit,
    acknowledgements: ByPlace<Vec<Acknowledgement>>,
}

fn begin(
    broker: &Arc<Broker>,
    peer: &Peer,
    head: &Head,
    q: &mut ShareFetchRequest,
) -> Result<Begun, Failure> {
    let group = q.group_id.as_ref().ok_or_else(|| Failure::invalid("The request names no group."))?;
    head.access(broker).group(Op::Read, group)?;
    let key = session::key_of(head, group, q.member_id.as_ref())?;
    if q.is_renew_ack && [q.max_wait_ms, q.min_bytes, q.max_bytes, q.max_records] != [0; 4] {
        return Err(Failure::invalid(
            "A request that renews locks must not wait, nor ask for bytes or records.",
        ));
    }

    let mut named = Vec::new();
    let mut acknowledgements = ByPlace::<Vec<_>>::new();
    for topic in q.topics.drain(..) {
        for partition in topic.partitions {
            let place = Place { topic: topic.topic_id, partition: partition.partition_index };
            named.push(place);
            for batch in partition.acknowledgement_batches {
                let one = Acknowledgement {
                    first: batch.first_offset,
                    last: batch.last_offset,
                    types: batch.acknowledge_types,
                };
                acknowledgements.entry(place).or_default().push(one);
            }
        }
    }
    if q.share_session_epoch == OPENS && !acknowledgements.is_empty() {
        return Err(Failure::invalid("The first request of a session cannot acknowledge."));
    }

    let forgotten = q.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| {
        topic.partitions.iter().map(|index| Place { topic: topic.topic_id, partition: *index })
    });
    let turn = Turn { epoch: q.share_session_epoch, named: &named, forgotten: &Vec::from_iter(forgotten) };
    Ok(Begun { visit: Visit::begin(broker, peer, key, turn)?, acknowledgements })
}

fn appetite(broker: &Broker, head: &Head, q: &ShareFetchRequest) -> Appetite {
    let bytes_max = q.max_bytes.min(broker.config.fetch_max_bytes).max(0) as u32;
    let bytes_max = head.fetch_bytes_max().map_or(bytes_max, |most| most.min(bytes_max));
    Appetite {
        wait_ms: i64::from(q.max_wait_ms).clamp(0, limits::FETCH_WAIT_MS_MAX),
        bytes_min: (q.min_bytes.max(0) as u32).min(bytes_max).into(),
        bytes_max,
        records_max: if head.fetch_bytes_max() == Some(0) { 0 } else { q.max_records.into() },
        is_exact: q.share_acquire_mode == RECORD_LIMIT,
    }
}

/// The partitions of a response.
#[derive(Default)]
struct Told {
    partitions: ByPlace<PartitionData>,
    slices: Slices,
}

impl Told {
    fn at(&mut self, place: Place) -> &mut PartitionData {
        let blank = || PartitionData {
            partition_index: place.partition,
            records: Some(Records::default()),
            ..Default::default()
        };
        self.partitions.entry(place).or_insert_with(blank)
    }

    fn lend(&mut self, place: Place, lent: Lent) {
        let acquired = |delivery: &Delivery| AcquiredRecords {
            first_offset: delivery.offsets.start,
            last_offset: delivery.offsets.end - 1,
            delivery_count: delivery.count,
        };
        let records = Records::External { len: lent.slice.len() as u32, slot: self.slices.len() as u32 };
        self.slices.push(lent.slice);

        let data = self.at(place);
        data.records = Some(records);
        data.acquired_records = lent.deliveries.iter().map(acquired).collect();
    }

    fn response(
        self,
        broker: &Broker,
        head: &Head,
        acquisition_lock_timeout_ms: i32,
    ) -> Listed<ShareFetchResponse> {
        let mut hints = None;
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        for (place, mut data) in self.partitions {
            if [data.error_code, data.acknowledge_error_code].contains(&ErrorCode::NOT_LEADER_OR_FOLLOWER.0) {
                let (leader_id, leader_epoch) = hints
                    .get_or_insert_with(|| Hints::new(broker))
                    .leader(TopicId(place.topic), place.partition);
                data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
            match responses.last_mut().filter(|last| last.topic_id == place.topic) {
                Some(last) => last.partitions.push(data),
                None => responses
                    .push(ShareFetchableTopicResponse { topic_id: place.topic, partitions: vec![data] }),
            }
        }

        let endpoints = hints.iter().flat_map(|hints| hints.endpoints(broker, head.listener));
        let node_endpoints =
            endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack }).collect();
        let response = ShareFetchResponse {
            acquisition_lock_timeout_ms,
            responses,
            node_endpoints,
            ..Default::default()
        };
        Listed { slices: self.slices, ..response.into() }
    }
}

async fn serve(
    broker: Arc<Broker>,
    head: Head,
    begun: Begun,
    appetite: Appetite,
    may_renew: bool,
) -> Listed<ShareFetchResponse> {
    let Begun { mut visit, acknowledgements } = begun;
    let taken = visit.acknowledge(&broker, head.access(&broker), acknowledgements, may_renew);
    let found =
        if visit.close_if_last() { ByPlace::new() } else { visit.fetch(&broker, &head, appetite).await };

    let mut told = Told::default();
    for place in visit.places().iter().filter(|_| visit.epoch == OPENS) {
        told.at(*place);
    }
    for (place, outcome) in taken.stored().await {
        let data = told.at(place);
        if let Err(Failure { code, message }) = outcome {
            data.acknowledge_error_code = code.0;
            data.acknowledge_error_message = message;
        }
    }
    for (place, found) in found {
        match found {
            Ok(lent) => told.lend(place, lent),
            Err(Failure { code, message }) => {
                let data = told.at(place);
                data.error_code = code.0;
                data.error_message = message;
            }
        }
    }

    head.charge(QuotaKey::ConsumerByteRate, told.slices.iter().map(storage::Slice::len).sum());
    told.response(&broker, &head, visit.lock_ms(&broker))
}

/// The session's turn is taken at once, because it needs the connection.
pub fn handle(
    broker: Arc<Broker>,
    peer: &Peer,
    head: Head,
    mut q: ShareFetchRequest,
) -> impl Future<Output = Report<ShareFetchResponse>> + use<> {
    let begun = begin(&broker, peer, &head, &mut q);
    let appetite = appetite(&broker, &head, &q);
    let may_renew = q.is_renew_ack;

    async move {
        let Failure { code, message } = match begun {
            Ok(begun) => return Ok(serve(broker, head, begun, appetite, may_renew).await),
            Err(failure) => failure,
        };
        // Clients would ask again at once.
        if code == ErrorCode::SHARE_SESSION_LIMIT_REACHED {
            tokio::time::sleep(Duration::from_millis(appetite.wait_ms as u64)).await;
        }
        Ok(ShareFetchResponse { error_code: code.0, error_message: message, ..Default::default() }.into())
    }
}
