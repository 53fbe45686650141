//! DescribeUserScramCredentials (50), version 0. There are no users in this version: none are listed, and one that is named is unknown.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::Op;
use protocol::message::k50_describe_user_scram_credentials::request::UserName;
use protocol::message::k50_describe_user_scram_credentials::response::DescribeUserScramCredentialsResult;
use protocol::message::k50_describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if let Err(e) = head.access(&broker).cluster(Op::Describe) {
        return DescribeUserScramCredentialsResponse { error_code: e.0, ..Default::default() };
    }
    let unknown = |u: &UserName| {
        let why = format!("Attempt to describe a user credential that does not exist: {}", u.name);
        DescribeUserScramCredentialsResult {
            user: u.name.clone(),
            error_code: ErrorCode::RESOURCE_NOT_FOUND.0,
            error_message: Some(Str::from(why)),
            ..Default::default()
        }
    };
    let results = q.users.iter().flatten().map(unknown).collect();
    DescribeUserScramCredentialsResponse { error_message: None, results, ..Default::default() }
}
