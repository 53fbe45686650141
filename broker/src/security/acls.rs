//! Changes the cluster's ACLs, for CreateAcls, DeleteAcls and `lipno acl`. The caller has authorized the change.

use super::{Access, Op, Who};
use crate::broker::Broker;
use crate::error_of::of_refusal;
use crate::log_text::logged;
use crate::topic_admin::{self, Failed};
use metadata::{Acl, Command, SecurityChange};
use protocol::ErrorCode;
use rules::security::access;

/// The most ACLs that one request adds or removes, as in Kafka.
const CHANGES_MAX: usize = 10_000;

/// Commits a change, which is in force on this broker when this returns. After REQUEST_TIMED_OUT it may still take effect.
pub async fn propose(broker: &Broker, change: SecurityChange) -> Result<(), Failed> {
    metadata::machine::may_secure(&broker.metadata.image()).map_err(|r| (of_refusal(&r), r.to_string()))?;
    topic_admin::propose(broker, Command::Secure(change)).await.map(drop)
}

/// Removes and adds ACLs, all or none, also while ACLs are off. Each one goes to the audit log.
pub async fn alter(broker: &Broker, who: &Who, add: Vec<Acl>, remove: Vec<Acl>) -> Result<(), Failed> {
    add.iter().try_for_each(access::check).map_err(|why| (ErrorCode::INVALID_REQUEST, why))?;
    match add.len() + remove.len() {
        0 => return Ok(()),
        1..=CHANGES_MAX => {}
        n => {
            let code = if add.is_empty() { ErrorCode::INVALID_REQUEST } else { ErrorCode::POLICY_VIOLATION };
            return Err((code, format!("a request changes at most {CHANGES_MAX} ACLs, not {n}")));
        }
    }
    // One warning per request, however many of its ACLs are suspect.
    if let Some((acl, why)) = add.iter().find_map(|acl| Some((acl, access::warning_about(acl)?))) {
        tracing::warn!("the ACL {} may match nothing: {why}", logged(&acl.to_string()));
    }
    broker.audit.room().await;
    let result = propose(broker, SecurityChange::Acls { add: add.clone(), remove: remove.clone() }).await;
    for (api, acls) in [("DeleteAcls", remove), ("CreateAcls", add)] {
        let access = Access::new(broker, who, api);
        for acl in acls {
            access.changed(Op::Alter, acl.kind, &acl.name, &acl.to_string(), topic_admin::code_of(&result));
        }
    }
    result
}
