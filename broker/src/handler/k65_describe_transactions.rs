//! DescribeTransactions (65), version 0. State and partitions of transactional ids (KIP-664).

use crate::broker::Broker;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::transactions::{self, TxnView};
use protocol::message::k65_describe_transactions::response::{TopicData, TransactionState};
use protocol::message::k65_describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};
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

async fn describe(broker: &Broker, head: &Head, id: &str) -> Result<TxnView, ErrorCode> {
    let access = head.access(broker);
    access.transactional_id(Op::Describe, id)?;
    if id.is_empty() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let mut view = transactions::describe(broker, id.to_string(), head.reply_room()).await?;
    view.txn.partitions.retain(|(topic, _)| access.quiet().topic_name(Op::Describe, topic).is_ok());
    Ok(view)
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeTransactionsRequest,
) -> Report<DescribeTransactionsResponse> {
    let (mut states, mut seen) = (Items::new(&head), BTreeSet::new());
    for id in q.transactional_ids.iter().filter(|id| seen.insert(*id)) {
        states.push(&state(id, head.checked(describe(&broker, &head, id).await)?))?;
    }
    Ok(states.within(DescribeTransactionsResponse::default()))
}
