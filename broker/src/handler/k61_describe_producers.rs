//! DescribeProducers (61), version 0. Producers that a partition remembers, with the start of their open transactions:
//! `kafka-transactions find-hanging` reads it (KIP-664). Followers answer, too, as in Kafka.

use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::request::repeats::Seen;
use crate::room::{self, NoRoom, Report};
use crate::security::Op;
use crate::topics::TopicEntry;
use protocol::message::k61_describe_producers::response::{PartitionResponse, ProducerState, TopicResponse};
use protocol::message::k61_describe_producers::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::{ErrorCode, Str, Uuid};
use rules::partition::producer::ProducerView;
use std::sync::Arc;

fn state(v: ProducerView) -> ProducerState {
    ProducerState {
        producer_id: v.producer_id,
        producer_epoch: i32::from(v.epoch),
        last_sequence: v.last_sequence,
        last_timestamp: v.last_timestamp,
        coordinator_epoch: v.coordinator_epoch,
        current_txn_start_offset: v.txn_start,
    }
}

/// The memory of one producer, as a struct plus in the response.
const PRODUCER_BYTES: usize = 2 * size_of::<ProducerState>();

/// `bytes`: what the producers in the response take so far.
fn partition(
    head: &Head,
    (topic, found): (&Str, &Result<Arc<TopicEntry>, ErrorCode>),
    index: i32,
    bytes: &mut usize,
) -> Result<PartitionResponse, NoRoom> {
    let mut a = PartitionResponse { partition_index: index, ..Default::default() };
    match found.as_ref().map_err(|code| *code).and_then(|t| t.replica(index)) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            let (code, why) = match crate::topic_admin::check_name(topic) {
                Ok(()) => (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic has no such partition".into()),
                Err(refused) => refused,
            };
            a.error_code = code.0;
            a.error_message = Some(Str::from(why));
        }
        Err(code) => a.error_code = code.0,
        Ok(replica) => match replica.why_offline() {
            Some(why) => {
                a.error_code = ErrorCode::KAFKA_STORAGE_ERROR.0;
                a.error_message = Some(Str::from(why));
            }
            None => {
                *bytes += replica.producer_count() * PRODUCER_BYTES;
                head.need(*bytes)?;
                if *bytes > limits::ANSWER_BYTES_MAX {
                    a.error_code = ErrorCode::INVALID_REQUEST.0;
                    a.error_message = Some(Str::from_static(room::TOO_MUCH));
                } else {
                    a.active_producers = replica.producers().into_iter().map(state).collect();
                }
            }
        },
    }
    Ok(a)
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeProducersRequest,
) -> Report<DescribeProducersResponse> {
    let (mut seen, mut topics, mut bytes) = (Seen::default(), Vec::with_capacity(q.topics.len()), 0);
    for t in &q.topics {
        let (topic, found) = (seen.topic(&t.name, Uuid::ZERO), head.access(&broker).topic(Op::Read, &t.name));
        let fresh = t.partition_indexes.iter().filter(|p| seen.is_first(topic, **p));
        let partitions = fresh.map(|p| partition(&head, (&t.name, &found), *p, &mut bytes));
        topics
            .push(TopicResponse { name: t.name.clone(), partitions: partitions.collect::<Result<_, _>>()? });
    }
    Ok(DescribeProducersResponse { topics, ..Default::default() }.into())
}
