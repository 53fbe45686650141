//! DescribeUserScramCredentials (50), version 0. The mechanisms and iterations of the users that are named, or of all.

use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::room::Report;
use crate::security::Op;
use crate::topic_admin::catch_up;
use metadata::machine::users::{Hash, User};
use protocol::message::k50_describe_user_scram_credentials::response::{
    CredentialInfo, DescribeUserScramCredentialsResult as Described,
};
use protocol::message::k50_describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use protocol::{ErrorCode, Str};
use std::collections::HashMap;
use std::sync::Arc;

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeUserScramCredentialsRequest,
) -> Report<DescribeUserScramCredentialsResponse> {
    let named = q.users.unwrap_or_default();
    let answer = |code: ErrorCode, results| {
        Ok(DescribeUserScramCredentialsResponse {
            error_code: code.0,
            error_message: None,
            results,
            ..Default::default()
        }
        .into())
    };
    let mut allowed = head.access(&broker).cluster(Op::Describe);
    // Catch up, because tools list what they just changed through another broker. Without a quorum, list the users known here.
    if allowed.is_ok() && broker.metadata.quorum().has_quorum {
        allowed = catch_up(&broker).await.map_err(|(code, _)| code);
    }
    if let Err(code) = allowed {
        // Kafka, too, leaves the names of these results empty.
        return answer(code, named.iter().map(|_| refused("", code, None)).collect());
    }
    let security = broker.replicas.authorizer.security();
    if named.is_empty() {
        head.need(security.users.iter().map(|(name, _)| name.len() + limits::ITEM_BYTES).sum())?;
        return answer(
            ErrorCode::NONE,
            security.users.iter().map(|(name, user)| described(name, user)).collect(),
        );
    }
    let mut times = HashMap::<&str, usize>::new();
    named.iter().for_each(|u| *times.entry(u.name.as_str()).or_default() += 1);
    let results = named.iter().map(|u| u.name.as_str()).filter_map(|name| {
        let (code, why) = match (times.remove(name)?, security.users.get(name)) {
            (1, Some(user)) => return Some(described(name, user)),
            (1, None) => {
                (ErrorCode::RESOURCE_NOT_FOUND, "Attempt to describe a user credential that does not exist")
            }
            _ => (ErrorCode::DUPLICATE_RESOURCE, "The request names this user more than once"),
        };
        Some(refused(name, code, Some(format!("{why}: {name}").into())))
    });
    answer(ErrorCode::NONE, results.collect())
}

fn described(name: &str, user: &User) -> Described {
    let info = |hash: Hash| {
        Some(CredentialInfo { mechanism: hash.code(), iterations: user.credential(hash)?.iterations as i32 })
    };
    let credential_infos = Hash::ALL.into_iter().filter_map(info).collect();
    Described { user: name.into(), credential_infos, ..Default::default() }
}

fn refused(name: &str, code: ErrorCode, error_message: Option<Str>) -> Described {
    Described { user: name.into(), error_code: code.0, error_message, credential_infos: Vec::new() }
}
