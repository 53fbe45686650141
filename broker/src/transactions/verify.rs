//! Asks a transaction's coordinator whether partitions are part of it, or to add them (KIP-890).
//!
//! Invariant: each question gets an answer in bounded time, wherever the coordinator is. Called before the first batch of a
//! transaction in a partition: by produce and by transactional offset commits.

use super::{Added, Identity, Part, by_topic, codes_of};
use crate::broker::Broker;
use crate::coordinator::until;
use crate::limits;
use crate::replicas::Replica;
use metadata::Image;
use protocol::message::k24_add_partitions_to_txn::request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::message::k24_add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, Str};
use rules::coordinator::route::{TRANSACTIONS_TOPIC, coordinator_of};
use rules::transaction::verify::{Generation, is_unanswered};
use std::sync::Arc;
use std::time::Duration;

/// AddPartitionsToTxn, in the version that knows `TRANSACTION_ABORTABLE`.
const KEY: i16 = 24;
const VERSION: i16 = 5;
/// For how long, and how often, a coordinator that is moving is retried. The broker does this, because some producers try a batch
/// only three times, 100 ms apart.
const SEARCH_MS: i64 = 5_000;
const SEARCH_PAUSE: Duration = Duration::from_millis(50);

/// A partition with the number of its question.
pub type Asked = (Part, Arc<Replica>, u64);

/// Verifies all partitions at once and gives each its result, which wakes its waiters. Spawn it, because other requests may wait
/// for the same result.
pub async fn ask(broker: Arc<Broker>, id: String, who: Identity, asked: Vec<Asked>, g: Generation) {
    let parts: Vec<Part> = asked.iter().map(|(p, ..)| p.clone()).collect();
    let codes = if g.adds || broker.live.load().verify_partitions {
        search(&broker, &id, who, &parts, if g.adds { Added::Implicit } else { Added::Verify }).await
    } else {
        vec![ErrorCode::NONE; parts.len()]
    };
    let now = broker.clock.now();
    for ((_, replica, number), code) in asked.iter().zip(codes) {
        replica.verified(now, who.0, *number, g.told(code));
    }
}

async fn search(broker: &Broker, id: &str, who: Identity, parts: &[Part], how: Added) -> Vec<ErrorCode> {
    let until_ms = broker.clock.mono_ms() + SEARCH_MS;
    loop {
        let codes = attempt(broker, id, who, parts, how).await;
        let may_move = !broker.metadata.is_alone() && broker.clock.mono_ms() < until_ms;
        if !may_move || !codes.iter().any(|code| is_unanswered(*code)) {
            return codes;
        }
        tokio::time::sleep(SEARCH_PAUSE).await;
    }
}

async fn attempt(broker: &Broker, id: &str, who: Identity, parts: &[Part], how: Added) -> Vec<ErrorCode> {
    let place = |image: &Image| coordinator_of(image, TRANSACTIONS_TOPIC, id).map(|(_, broker)| broker);
    let followed = broker.metadata.images().borrow().clone();
    let Some(to) = place(&followed).filter(|to| *to != broker.me) else {
        return super::add(broker, id.to_string(), who, parts.to_vec(), how).await;
    };
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: Str::from(id.to_string()),
        producer_id: who.0,
        producer_epoch: who.1,
        verify_only: how == Added::Verify,
        topics: by_topic(parts)
            .map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions })
            .collect(),
    };
    let q = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let wait = Duration::from_millis(limits::COORDINATOR_CALL_MS);
    let answer = tokio::select! {
        answer = broker.calls.call::<_, AddPartitionsToTxnResponse>(to, KEY, VERSION, &q, wait) => {
            answer.inspect_err(|e| tracing::debug!("broker {} did not verify a transaction: {e}", to.0)).ok()
        }
        () = until(broker, |image| place(image) != Some(to)) => None,
    };
    let topics = answer.iter().flat_map(|a| &a.results_by_transaction).flat_map(|t| &t.topic_results);
    let told = topics.flat_map(|t| {
        t.results_by_partition.iter().map(|p| (&t.name, p.partition_index, p.partition_error_code))
    });
    codes_of(parts, told, ErrorCode::COORDINATOR_NOT_AVAILABLE)
}
