//! AddOffsetsToTxn (25), versions 0-4. A transaction will commit offsets of a group: its partition of the offsets
//! topic joins the transaction.

use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::security::Op;
use crate::topics::OFFSETS_TOPIC;
use crate::transactions::{self, Added};
use protocol::ErrorCode;
use protocol::message::k25_add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use rules::coordinator::partition_of;
use std::sync::Arc;

async fn add(broker: &Broker, head: &Head, q: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let access = head.access(broker);
    access.transactional_id(Op::Write, &q.transactional_id)?;
    access.group(Op::Read, &q.group_id)?;
    if q.transactional_id.is_empty() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    if q.group_id.len() > limits::GROUP_ID_MAX {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    let topic = broker.offsets_topic().await?;
    let part = (OFFSETS_TOPIC.to_string(), partition_of(&q.group_id, topic.count() as usize));
    let who = (q.producer_id, q.producer_epoch);
    let codes =
        transactions::add(broker, q.transactional_id.to_string(), who, vec![part], Added::Client).await;
    match codes.first() {
        Some(&ErrorCode::NONE) => Ok(()),
        Some(&e) => Err(e),
        None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let code = match add(&broker, &head, &q).await {
        Ok(()) => ErrorCode::NONE,
        // Clients before KIP-588 know only the older error code.
        Err(ErrorCode::PRODUCER_FENCED) if head.version < 2 => ErrorCode::INVALID_PRODUCER_EPOCH,
        Err(e) => e,
    };
    AddOffsetsToTxnResponse { error_code: code.0, ..Default::default() }
}
