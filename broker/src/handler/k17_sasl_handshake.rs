//! SaslHandshake (17), versions 0-1. Handles only unexpected handshakes; `security::login` handles the others.
//!
//! A handshake is unexpected if the listener has no SASL, or the client's session never expires. It gets ILLEGAL_SASL_STATE at
//! once, as in Kafka.

use crate::broker::Broker;
use crate::request::Head;
use protocol::ErrorCode;
use protocol::message::k17_sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use std::sync::Arc;

pub async fn handle(_broker: Arc<Broker>, _head: Head, _q: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE.0, ..Default::default() }
}
