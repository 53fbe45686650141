//! InitProducerId (22), versions 0-5. Issues an id to an idempotent producer, or an id and epoch to a transactional one.
//!
//! Ids come from blocks of 1,000 that the cluster allocates once. With a transactional id (KIP-98) the previous producer is
//! fenced and its open transaction aborted; until then the response is CONCURRENT_TRANSACTIONS (51). With an id and epoch
//! (KIP-360) the epoch is bumped.

use crate::broker::Broker;
use crate::log_text;
use crate::request::Head;
use crate::security::Op;
use crate::{limits, transactions};
use protocol::ErrorCode;
use protocol::message::k22_init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use std::sync::Arc;

fn failed(e: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse { error_code: e.0, producer_id: -1, producer_epoch: -1, ..Default::default() }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: InitProducerIdRequest) -> InitProducerIdResponse {
    let access = head.access(&broker);
    let allowed = match &q.transactional_id {
        Some(id) => access.transactional_id(Op::Write, id),
        None if access.has_some_topic(Op::Write) => Ok(()),
        None => access.cluster(Op::IdempotentWrite),
    };
    if let Err(e) = allowed {
        return failed(e);
    }
    let expected = match (q.producer_id, q.producer_epoch) {
        (-1, -1) => None,
        (id, epoch) if id >= 0 && epoch >= 0 => Some((id, epoch)),
        _ => return failed(ErrorCode::INVALID_REQUEST),
    };
    let Some(id) = &q.transactional_id else {
        return match transactions::producer_id(&broker).await {
            Ok(id) => InitProducerIdResponse { producer_id: id, producer_epoch: 0, ..Default::default() },
            Err(e) => failed(e),
        };
    };
    // The response has no field for a message, so the reason is logged.
    let refused = |e: ErrorCode, why: &str| {
        tracing::info!("transactional id {} is refused: {why}", log_text::logged(id));
        failed(e)
    };
    if id.is_empty() {
        return failed(ErrorCode::INVALID_REQUEST);
    }
    if id.len() > limits::TRANSACTIONAL_ID_MAX {
        return refused(ErrorCode::INVALID_REQUEST, "it is too long");
    }
    if !(1..=broker.config.transactions.max_timeout_ms).contains(&q.transaction_timeout_ms) {
        let why = "its timeout is not above 0, or longer than transaction.max.timeout.ms";
        return refused(ErrorCode::INVALID_TRANSACTION_TIMEOUT, why);
    }
    match transactions::init(&broker, id.to_string(), q.transaction_timeout_ms, expected, head.who.owner())
        .await
    {
        Ok((producer_id, producer_epoch)) => {
            InitProducerIdResponse { producer_id, producer_epoch, ..Default::default() }
        }
        // Clients before KIP-588 know only the older error code.
        Err(ErrorCode::PRODUCER_FENCED) if head.version < 4 => failed(ErrorCode::INVALID_PRODUCER_EPOCH),
        Err(e) => failed(e),
    }
}
