//! AlterUserScramCredentials (51), version 0. Sets and deletes credentials; one user's changes apply together or not at all.
//!
//! Unlike Kafka with KRaft, and as KIP-554 says, one request may set both mechanisms of a user, or delete both.

use crate::broker::Broker;
use crate::request::Head;
use crate::security::{Op, users};
use crate::topic_admin::catch_up;
use metadata::Kind;
use metadata::machine::users::{Hash, UserChange, Users};
use protocol::message::k51_alter_user_scram_credentials::request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::message::k51_alter_user_scram_credentials::response::AlterUserScramCredentialsResult;
use protocol::message::k51_alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use protocol::{ErrorCode, Str};
use rules::security::login::scram::{self, ITERATIONS_MAX, ITERATIONS_MIN};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size limit of a salt, and of a salted password.
const BYTES_MAX: usize = 256;
/// Limits the changes of a request, because they share one entry of the metadata log.
const CHANGES_MAX: usize = 10_000;

type Refusal = (ErrorCode, String);

/// What a request asks for one user.
#[derive(Default)]
struct Asked<'a> {
    deletions: Vec<&'a ScramCredentialDeletion>,
    upsertions: Vec<&'a ScramCredentialUpsertion>,
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut asked = BTreeMap::<&str, Asked>::new();
    q.deletions.iter().for_each(|d| asked.entry(d.name.as_str()).or_default().deletions.push(d));
    q.upsertions.iter().for_each(|u| asked.entry(u.name.as_str()).or_default().upsertions.push(u));
    let is_too_large = q.deletions.len() + q.upsertions.len() > CHANGES_MAX;
    let of_all = match head.access(&broker).cluster(Op::Alter) {
        Err(code) => Some((code, "changing users needs the right Alter on the cluster".to_string())),
        Ok(()) if is_too_large => {
            Some((ErrorCode::POLICY_VIOLATION, format!("a request has at most {CHANGES_MAX} changes")))
        }
        Ok(()) => catch_up(&broker).await.err(),
    };
    let results = match of_all {
        Some(refusal) => asked.keys().map(|name| result(name, Some(&refusal))).collect(),
        None => alter(&broker, &head, &asked).await,
    };
    AlterUserScramCredentialsResponse { throttle_time_ms: 0, results }
}

async fn alter(
    broker: &Broker,
    head: &Head,
    asked: &BTreeMap<&str, Asked<'_>>,
) -> Vec<AlterUserScramCredentialsResult> {
    let security = broker.replicas.authorizer.security();
    let plans: Vec<_> = asked.iter().map(|(name, asked)| plan(&security.users, name, asked)).collect();
    let changes: Vec<UserChange> = plans.iter().flatten().flatten().cloned().collect();
    let failure = users::alter(broker, changes.clone()).await.err();
    let outcome = failure.as_ref().map_or(ErrorCode::NONE, |(code, _)| *code);
    changes.iter().for_each(|change| record(broker, head, change, outcome));
    asked
        .keys()
        .zip(&plans)
        .map(|(name, plan)| result(name, plan.as_ref().err().or(failure.as_ref())))
        .collect()
}

fn plan(users: &Users, name: &str, asked: &Asked<'_>) -> Result<Vec<UserChange>, Refusal> {
    users::check_name(name)?;
    let deletions = asked.deletions.iter().map(|d| deletion(users, d));
    let changes: Vec<UserChange> =
        deletions.chain(asked.upsertions.iter().map(|u| upsertion(u))).collect::<Result<_, _>>()?;
    match (asked.deletions.as_slice(), asked.upsertions.as_slice()) {
        ([_], []) | ([], [_]) => Ok(changes),
        ([a, b], []) if a.mechanism != b.mechanism => Ok(changes),
        ([], [a, b]) if a.mechanism != b.mechanism => Ok(changes),
        _ => Err((
            ErrorCode::DUPLICATE_RESOURCE,
            "a request either sets or deletes a user's credentials, each once".into(),
        )),
    }
}

fn hash_of(mechanism: i8) -> Result<Hash, Refusal> {
    let hash = Hash::ALL.into_iter().find(|hash| hash.code() == mechanism);
    hash.ok_or_else(|| (ErrorCode::UNSUPPORTED_SASL_MECHANISM, format!("{mechanism} is no SCRAM mechanism")))
}

fn deletion(users: &Users, d: &ScramCredentialDeletion) -> Result<UserChange, Refusal> {
    let hash = hash_of(d.mechanism)?;
    match users.get(&d.name).and_then(|user| user.credential(hash)) {
        Some(_) => Ok(UserChange::Remove { name: d.name.to_string(), hash }),
        None => Err((
            ErrorCode::RESOURCE_NOT_FOUND,
            format!("the {} credential of '{}' does not exist", hash.name(), d.name),
        )),
    }
}

fn upsertion(u: &ScramCredentialUpsertion) -> Result<UserChange, Refusal> {
    let hash = hash_of(u.mechanism)?;
    let unacceptable = |why| Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, why));
    let Ok(iterations @ ITERATIONS_MIN..=ITERATIONS_MAX) = u32::try_from(u.iterations) else {
        return unacceptable(format!("iterations must be between {ITERATIONS_MIN} and {ITERATIONS_MAX}"));
    };
    if ![&u.salt, &u.salted_password].iter().all(|bytes| (1..=BYTES_MAX).contains(&bytes.len())) {
        return unacceptable(format!("the salt and the salted password have 1 to {BYTES_MAX} bytes each"));
    }
    let credential = scram::of_salted(hash, iterations, &u.salt, &u.salted_password);
    Ok(UserChange::Set { name: u.name.to_string(), credential })
}

fn record(broker: &Broker, head: &Head, change: &UserChange, outcome: ErrorCode) {
    let (operation, name, hash) = match change {
        UserChange::Set { name, credential } => (Op::Alter, name, credential.hash),
        UserChange::Remove { name, hash } => (Op::Delete, name, *hash),
        UserChange::Import { .. } => return,
    };
    head.access(broker).changed(operation, Kind::User, name, hash.name(), outcome);
}

fn result(name: &str, refusal: Option<&Refusal>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult {
        user: name.into(),
        error_code: refusal.map_or(0, |(code, _)| code.0),
        error_message: refusal.map(|(_, why)| Str::from(why)),
    }
}
