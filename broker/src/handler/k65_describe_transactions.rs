//! DescribeTransactions (65), version 0. State and partitions of transactional ids (KIP-664).

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::transactions::TxnView;
use protocol::message::k65_describe_transactions::response::{TopicData, TransactionState};
use protocol::message::k65_describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use protocol::{ErrorCode, Str};
use std::collections::BTreeMap;
use std::sync::Arc;

fn state(id: &Str, found: Result<TxnView, ErrorCode>) -> TransactionState {
    let txn = match found {
        Ok(v) => v.txn,
        Err(e) => {
            return TransactionState { error_code: e.0, transactional_id: id.clone(), ..Default::default() };
        }
    };
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &txn.partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    TransactionState {
        error_code: 0,
        transactional_id: id.clone(),
        transaction_state: Str::from_static(txn.state.name()),
        transaction_timeout_ms: txn.timeout_ms,
        transaction_start_time_ms: txn.start_ms,
        producer_id: txn.producer_id,
        producer_epoch: txn.epoch,
        topics: topics
            .into_iter()
            .map(|(topic, partitions)| TopicData { topic: Str::from(topic.to_string()), partitions })
            .collect(),
    }
}

fn known(id: &Str, found: Result<TxnView, ErrorCode>) -> TransactionState {
    state(id, if id.is_empty() { Err(ErrorCode::INVALID_REQUEST) } else { found })
}

pub async fn handle(
    broker: Arc<Broker>,
    _head: Head,
    q: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let ids = q.transactional_ids.iter().map(|id| id.to_string()).collect();
    let found = broker.txns.describe(ids).await;
    DescribeTransactionsResponse {
        transaction_states: q.transactional_ids.iter().zip(found).map(|(id, f)| known(id, f)).collect(),
        ..Default::default()
    }
}
