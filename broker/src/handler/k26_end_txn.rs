//! EndTxn (26), versions 0-5. Commits or aborts a transaction, and responds once the decision is durable.
//!
//! From version 5 (transaction.version 2) each commit or abort bumps the producer's epoch, and the response carries it (KIP-890).

use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use crate::transactions::{self, MOVES_EPOCH};
use protocol::ErrorCode;
use protocol::message::k26_end_txn::{EndTxnRequest, EndTxnResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: EndTxnRequest) -> EndTxnResponse {
    let moves_epoch = head.version >= 5;
    let failed = |e: ErrorCode| EndTxnResponse {
        error_code: e.0,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    if let Err(e) = head.access(&broker).transactional_id(Op::Write, &q.transactional_id) {
        return failed(e);
    }
    if q.transactional_id.is_empty() {
        return failed(ErrorCode::INVALID_REQUEST);
    }
    let who = (q.producer_id, q.producer_epoch);
    let client_version = if moves_epoch { MOVES_EPOCH } else { 0 };
    match transactions::end(&broker, q.transactional_id.to_string(), who, q.committed, client_version).await {
        Ok((producer_id, producer_epoch)) => {
            EndTxnResponse { producer_id, producer_epoch, ..Default::default() }
        }
        // Clients before KIP-588 know only the older error code.
        Err(ErrorCode::PRODUCER_FENCED) if head.version < 2 => failed(ErrorCode::INVALID_PRODUCER_EPOCH),
        Err(e) => failed(e),
    }
}
