//! CreateAcls (30), versions 1-3. The valid ACLs of a request take effect together, on this broker before the response.
//!
//! Like Kafka: an ACL that exists already is no error.
//! Differs: an ACL with an unknown number or ANY gets INVALID_REQUEST (42), and the others are unaffected.

use super::k29_describe_acls::admit;
use crate::broker::Broker;
use crate::request::Head;
use crate::security::{Op, acls};
use crate::topic_admin::Failed;
use metadata::Acl;
use protocol::message::k30_create_acls::request::AclCreation;
use protocol::message::k30_create_acls::response::AclCreationResult;
use protocol::message::k30_create_acls::{CreateAclsRequest, CreateAclsResponse};
use protocol::{ErrorCode, Str};
use rules::security::access::Binding;
use std::sync::Arc;

fn acl(c: &AclCreation) -> Result<Acl, Failed> {
    let binding = Binding {
        kind: c.resource_type,
        name: c.resource_name.as_str(),
        pattern: c.resource_pattern_type,
        principal: c.principal.as_str(),
        host: c.host.as_str(),
        op: c.operation,
        permission: c.permission_type,
    };
    binding.acl().map_err(|why| (ErrorCode::INVALID_REQUEST, why))
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: CreateAclsRequest) -> CreateAclsResponse {
    let admitted = admit(&broker, head.access(&broker).cluster(Op::Alter));
    let asked: Vec<_> = q.creations.iter().map(|c| admitted.clone().and_then(|()| acl(c))).collect();
    let valid = asked.iter().flatten().cloned().collect();
    let done = acls::alter(&broker, &head.who, valid, Vec::new()).await;
    let results = asked.into_iter().map(|acl| match acl.and(done.clone()) {
        Ok(()) => AclCreationResult::default(),
        Err((code, why)) => AclCreationResult { error_code: code.0, error_message: Some(Str::from(why)) },
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}
