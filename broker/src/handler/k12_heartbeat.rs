//! Heartbeat (12), versions 0-4. Keeps a member's session alive and tells it of rebalances.

use crate::broker::Broker;
use crate::groups::{self, Request};
use crate::request::Head;
use crate::security::Op;
use protocol::ErrorCode;
use protocol::message::k12_heartbeat::{HeartbeatRequest, HeartbeatResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: HeartbeatRequest) -> HeartbeatResponse {
    if let Err(e) = head.access(&broker).group(Op::Read, &q.group_id) {
        return HeartbeatResponse { error_code: e.0, ..Default::default() };
    }
    if q.group_id.is_empty() {
        return HeartbeatResponse { error_code: ErrorCode::INVALID_GROUP_ID.0, ..Default::default() };
    }
    let request = Request::Heartbeat {
        group: q.group_id.to_string(),
        member: q.member_id.to_string(),
        instance: q.group_instance_id.as_ref().map(|i| i.to_string()),
        generation: q.generation_id,
    };
    let code = groups::code(&broker, request).await;
    HeartbeatResponse { error_code: code.0, ..Default::default() }
}
