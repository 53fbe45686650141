//! DescribeAcls (29), versions 1-3. The ACLs that a filter matches, by resource.
//!
//! Like Kafka: 54 while ACLs are off.
//! Differs: a filter with unknown numbers gets INVALID_REQUEST (42), where Kafka closes the connection.

use crate::broker::Broker;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::topic_admin::{self, Failed};
use metadata::Acl;
use protocol::message::k29_describe_acls::response::{AclDescription, DescribeAclsResource};
use protocol::message::k29_describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::{ErrorCode, Str};
use rules::security::access::{Filter, pattern_code, permission_code};
use std::sync::Arc;

/// The approximate cost of scanning all ACLs, in bytes.
pub fn scan_bytes(broker: &Broker) -> usize {
    broker.replicas.authorizer.security().acls.len() * 64
}

/// Fails unless the client has the right and ACLs are enabled.
pub fn admit(broker: &Broker, right: Result<(), ErrorCode>) -> Result<(), Failed> {
    right.map_err(topic_admin::refused)?;
    match broker.replicas.authorizer.is_on() {
        true => Ok(()),
        false => Err((ErrorCode::SECURITY_DISABLED, "No Authorizer is configured.".into())),
    }
}

fn resource(acls: &[&Acl]) -> Option<DescribeAclsResource> {
    let first = acls.first()?;
    let described = acls.iter().map(|acl| AclDescription {
        principal: Str::from(&acl.principal),
        host: Str::from(&acl.host),
        operation: acl.op.code(),
        permission_type: permission_code(acl),
    });
    Some(DescribeAclsResource {
        resource_type: first.kind.code(),
        resource_name: Str::from(&first.name),
        pattern_type: pattern_code(first),
        acls: described.collect(),
    })
}

async fn prepare(broker: &Broker, head: &Head, filter: &Filter<'_>) -> Result<(), Failed> {
    admit(broker, head.access(broker).cluster(Op::Describe))?;
    filter.check().map_err(|why| (ErrorCode::INVALID_REQUEST, why))?;
    // Catch up, because tools list what they just changed through another broker. Without a quorum, list the ACLs in force here.
    if broker.metadata.quorum().has_quorum {
        topic_admin::catch_up(broker).await?;
    }
    Ok(())
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DescribeAclsRequest) -> Report<DescribeAclsResponse> {
    let filter = Filter {
        kind: q.resource_type_filter,
        name: q.resource_name_filter.as_deref(),
        pattern: q.pattern_type_filter,
        principal: q.principal_filter.as_deref(),
        host: q.host_filter.as_deref(),
        op: q.operation,
        permission: q.permission_type,
    };
    if let Err((code, why)) = prepare(&broker, &head, &filter).await {
        let (error_code, error_message) = (code.0, Some(Str::from(why)));
        return Ok(DescribeAclsResponse { error_code, error_message, ..Default::default() }.into());
    }
    head.need(scan_bytes(&broker))?;
    let security = broker.replicas.authorizer.security();
    let found: Vec<&Acl> = security.acls.keys().filter(|acl| filter.matches(acl)).collect();
    let by_resource = found.chunk_by(|a, b| (a.kind, &a.name, a.is_prefix) == (b.kind, &b.name, b.is_prefix));
    let mut resources = Items::new(&head);
    for acls in by_resource {
        head.need(acls.iter().map(|acl| acl.bytes()).sum())?;
        resource(acls).map_or(Ok(()), |resource| resources.push(&resource))?;
    }
    Ok(resources.within(DescribeAclsResponse::default()))
}
