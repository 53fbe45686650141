//! DescribeProducers (61), version 0. Producers that a partition remembers, with the start of their open transactions:
//! `kafka-transactions find-hanging` reads it (KIP-664). Followers answer, too, as in Kafka.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::{Access, Op};
use protocol::message::k61_describe_producers::response::{PartitionResponse, ProducerState, TopicResponse};
use protocol::message::k61_describe_producers::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::{ErrorCode, Str};
use rules::producer::ProducerView;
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

fn partition(access: Access<'_>, topic: &Str, index: i32) -> PartitionResponse {
    let mut a = PartitionResponse { partition_index: index, ..Default::default() };
    match access.topic(Op::Read, topic).and_then(|t| t.replica(index).cloned()) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            let (code, why) = match super::topic_admin::check_name(topic) {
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
            None => a.active_producers = replica.producers().into_iter().map(state).collect(),
        },
    }
    a
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let topics = q
        .topics
        .iter()
        .map(|t| TopicResponse {
            name: t.name.clone(),
            partitions: t
                .partition_indexes
                .iter()
                .map(|p| partition(head.access(&broker), &t.name, *p))
                .collect(),
        })
        .collect();
    DescribeProducersResponse { topics, ..Default::default() }
}
