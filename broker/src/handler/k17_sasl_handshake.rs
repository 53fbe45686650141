//! SaslHandshake (17), versions 0-1. Only one that is out of turn comes here: `security::login` answers the others.
//!
//! The listener has no SASL, or the client has a session without an end. It is told at once, as by Kafka.

use crate::broker::Broker;
use crate::request::Head;
use protocol::ErrorCode;
use protocol::message::k17_sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use std::sync::Arc;

pub async fn handle(_broker: Arc<Broker>, _head: Head, _q: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE.0, ..Default::default() }
}
