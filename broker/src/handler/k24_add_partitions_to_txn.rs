//! AddPartitionsToTxn (24), versions 0-5. Adds the partitions that a transaction will write to.
//!
//! Clients send versions 0-3 (before transaction.version 2). Brokers send 4 and 5, and can ask for verification only.
//! Like Kafka: if one partition does not exist, none is added, and the others get OPERATION_NOT_ATTEMPTED (55).

use crate::broker::Broker;
use crate::coordinator::catch_up;
use crate::request::Head;
use crate::request::repeats::distinct;
use crate::security::Op;
use crate::topics::is_internal;
use crate::transactions::{self, Added};
use metadata::Image;
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k24_add_partitions_to_txn::response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::message::k24_add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, Str};
use rules::coordinator::route::exists;
use std::sync::Arc;

type Topics = Vec<AddPartitionsToTxnTopicResult>;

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
    head: &Head,
    id: &Str,
    who: (i64, i16),
    topics: &[AddPartitionsToTxnTopic],
    how: Added,
    fenced: ErrorCode,
) -> Topics {
    let access = head.access(broker);
    // A broker that sends this request has already authorized its client.
    let is_client = how == Added::Client;
    if is_client && let Err(e) = access.transactional_id(Op::Write, id) {
        return results(topics, |_, _| e);
    }
    if id.is_empty() {
        return results(topics, |_, _| ErrorCode::INVALID_REQUEST);
    }
    if how != Added::Verify {
        let denied = |t: &AddPartitionsToTxnTopic| match is_client {
            // Refuse internal topics, because a right on all topics must not replace the right on a group.
            true if is_internal(&t.name) && broker.replicas.authorizer.is_on() => {
                Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            }
            true => access.topic_name(Op::Write, &t.name).err(),
            false => None,
        };
        let denials: Vec<_> = topics.iter().map(denied).collect();
        let refusals = |image: &Image| -> Vec<Option<ErrorCode>> {
            let mut all = Vec::new();
            for (t, denial) in topics.iter().zip(&denials) {
                let name = t.name.as_str();
                let unknown =
                    |p| (!exists(image, broker.me, name, p)).then_some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                all.extend(t.partitions.iter().map(|p| denial.or_else(|| unknown(*p))));
            }
            all
        };
        catch_up(broker, |image| !refusals(image).contains(&Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)))
            .await;
        // Do not add a partition that this image lacks, because its topic would be taken for deleted, and it would get no marker.
        let refusals = refusals(&broker.metadata.image());
        if refusals.iter().any(Option::is_some) {
            let mut refusals = refusals.into_iter();
            return results(topics, |_, _| {
                refusals.next().flatten().unwrap_or(ErrorCode::OPERATION_NOT_ATTEMPTED)
            });
        }
    }
    let (parts, places) = distinct(topics.iter().map(|t| (&t.name, &t.partitions[..])));
    let codes = transactions::add(broker, id.to_string(), who, parts, how).await;
    let mut codes = places.into_iter().map(|at| codes.get(at).copied());
    results(topics, |_, _| match codes.next().flatten() {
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
        // Clients before KIP-588 know only the older error code.
        let fenced =
            if head.version < 2 { ErrorCode::INVALID_PRODUCER_EPOCH } else { ErrorCode::PRODUCER_FENCED };
        let who = (q.v3_and_below_producer_id, q.v3_and_below_producer_epoch);
        let (id, topics) = (&q.v3_and_below_transactional_id, &q.v3_and_below_topics);
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add(&broker, &head, id, who, topics, Added::Client, fenced).await,
            ..Default::default()
        };
    }
    if let Err(e) = head.access(&broker).cluster(Op::ClusterAction) {
        return AddPartitionsToTxnResponse { error_code: e.0, ..Default::default() };
    }
    let mut all = Vec::with_capacity(q.transactions.len());
    for t in &q.transactions {
        let who = (t.producer_id, t.producer_epoch);
        let how = if t.verify_only { Added::Verify } else { Added::Implicit };
        all.push(AddPartitionsToTxnResult {
            transactional_id: t.transactional_id.clone(),
            topic_results: add(
                &broker,
                &head,
                &t.transactional_id,
                who,
                &t.topics,
                how,
                ErrorCode::PRODUCER_FENCED,
            )
            .await,
        });
    }
    AddPartitionsToTxnResponse { results_by_transaction: all, ..Default::default() }
}
