//! SaslAuthenticate (36), versions 0-2. Handles only unexpected requests; see SaslHandshake (17).

use crate::broker::Broker;
use crate::request::Head;
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

pub async fn handle(
    _broker: Arc<Broker>,
    _head: Head,
    _q: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE.0,
        error_message: Some(Str::from_static("this listener has no SASL, or the login is done already")),
        ..Default::default()
    }
}
