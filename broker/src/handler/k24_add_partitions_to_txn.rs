//! AddPartitionsToTxn (24), versions 0-5. Partitions that a transaction will write to.
//!
//! Versions 0-3 are clients' (before transaction.version 2); 4 and 5 are brokers', which may only verify. Like Kafka:
//! one partition that does not exist refuses all, the others with 55.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::transactions::{Added, Part};
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k24_add_partitions_to_txn::response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::message::k24_add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

type Topics = Vec<AddPartitionsToTxnTopicResult>;

/// How many partitions are asked for: the answer grows with them.
pub fn items(q: &AddPartitionsToTxnRequest) -> usize {
    let topics = q.transactions.iter().flat_map(|t| &t.topics).chain(&q.v3_and_below_topics);
    q.transactions.len() + topics.map(|t| 1 + t.partitions.len()).sum::<usize>()
}

fn results(topics: &[AddPartitionsToTxnTopic], mut code_of: impl FnMut(&Str, i32) -> ErrorCode) -> Topics {
    let of_topic = |t: &AddPartitionsToTxnTopic| AddPartitionsToTxnTopicResult {
        name: t.name.clone(),
        results_by_partition: t
            .partitions
            .iter()
            .map(|p| AddPartitionsToTxnPartitionResult {
                partition_index: *p,
                partition_error_code: code_of(&t.name, *p).0,
            })
            .collect(),
    };
    topics.iter().map(of_topic).collect()
}

async fn add(
    broker: &Broker,
    id: &Str,
    who: (i64, i16),
    topics: &[AddPartitionsToTxnTopic],
    how: Added,
    fenced: ErrorCode,
) -> Topics {
    if id.is_empty() {
        return results(topics, |_, _| ErrorCode::INVALID_REQUEST);
    }
    let is_there = |t: &Str, p: i32| broker.replicas.partition(t, p).is_some();
    let parts: Vec<Part> =
        topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name.to_string(), *p))).collect();
    if how != Added::Verify && !parts.iter().all(|(t, p)| is_there(&Str::from(t.as_str()), *p)) {
        return results(topics, |t, p| match is_there(t, p) {
            true => ErrorCode::OPERATION_NOT_ATTEMPTED,
            false => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        });
    }
    let codes = broker.txns.add(id.to_string(), who, parts, how).await;
    let mut codes = codes.into_iter();
    results(topics, |_, _| match codes.next() {
        Some(ErrorCode::PRODUCER_FENCED) => fenced,
        Some(code) => code,
        None => ErrorCode::UNKNOWN_SERVER_ERROR,
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if head.version < 4 {
        // Clients before KIP-588 know the older name.
        let fenced =
            if head.version < 2 { ErrorCode::INVALID_PRODUCER_EPOCH } else { ErrorCode::PRODUCER_FENCED };
        let who = (q.v3_and_below_producer_id, q.v3_and_below_producer_epoch);
        let (id, topics) = (&q.v3_and_below_transactional_id, &q.v3_and_below_topics);
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add(&broker, id, who, topics, Added::Client, fenced).await,
            ..Default::default()
        };
    }
    let mut all = Vec::with_capacity(q.transactions.len());
    for t in &q.transactions {
        let who = (t.producer_id, t.producer_epoch);
        let how = if t.verify_only { Added::Verify } else { Added::Implicit };
        all.push(AddPartitionsToTxnResult {
            transactional_id: t.transactional_id.clone(),
            topic_results: add(&broker, &t.transactional_id, who, &t.topics, how, ErrorCode::PRODUCER_FENCED)
                .await,
        });
    }
    AddPartitionsToTxnResponse { results_by_transaction: all, ..Default::default() }
}
