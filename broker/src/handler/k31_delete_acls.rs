//! DeleteAcls (31), versions 1-3. Deletes all matching ACLs together, on this broker before the response.
//!
//! Like Kafka: an ACL is listed under each filter that matches it.
//! Differs: if one filter has unknown numbers, all filters get INVALID_REQUEST (42).

use super::k29_describe_acls::{admit, scan_bytes};
use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::room::{self, Items, NoRoom, Report};
use crate::security::{Op, acls};
use crate::topic_admin::{self, Failed};
use metadata::Acl;
use protocol::message::k31_delete_acls::request::DeleteAclsFilter;
use protocol::message::k31_delete_acls::response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::message::k31_delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
use protocol::{ErrorCode, Str};
use rules::security::access::{Filter, pattern_code, permission_code};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn filter(f: &DeleteAclsFilter) -> Result<Filter<'_>, Failed> {
    let filter = Filter {
        kind: f.resource_type_filter,
        name: f.resource_name_filter.as_deref(),
        pattern: f.pattern_type_filter,
        principal: f.principal_filter.as_deref(),
        host: f.host_filter.as_deref(),
        op: f.operation,
        permission: f.permission_type,
    };
    filter.check().map(|()| filter).map_err(|why| (ErrorCode::INVALID_REQUEST, why))
}

fn result(found: Vec<&Acl>) -> DeleteAclsFilterResult {
    let matching = found.into_iter().map(|acl| DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.kind.code(),
        resource_name: Str::from(&acl.name),
        pattern_type: pattern_code(acl),
        principal: Str::from(&acl.principal),
        host: Str::from(&acl.host),
        operation: acl.op.code(),
        permission_type: permission_code(acl),
    });
    DeleteAclsFilterResult { error_code: 0, error_message: None, matching_acls: matching.collect() }
}

/// The ACLs that the filters match, and the results to send once they are deleted.
type Found = (Vec<Acl>, Items<DeleteAclsFilterResult>);

async fn find(broker: &Broker, head: &Head, filters: &[Filter<'_>]) -> Result<Found, NoRoom> {
    head.need(scan_bytes(broker))?;
    let security = broker.replicas.authorizer.security();
    let mut by_name: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
    security.acls.keys().for_each(|acl| by_name.entry(&acl.name).or_default().push(acl));
    let (mut results, mut gone) = (Items::new(head), BTreeSet::new());
    for filter in filters {
        let found: Vec<&Acl> = match filter.only_name() {
            Some(name) => {
                by_name.get(name).into_iter().flatten().copied().filter(|a| filter.matches(a)).collect()
            }
            None => security.acls.keys().filter(|a| filter.matches(a)).collect(),
        };
        head.need(found.iter().map(|acl| acl.bytes()).sum())?;
        gone.extend(found.iter().copied());
        results.push(&result(found))?;
        // Yield, because a filter may scan all ACLs and this thread serves other clients too.
        tokio::task::yield_now().await;
    }
    Ok((gone.into_iter().cloned().collect(), results))
}

async fn prepare<'a>(
    broker: &Broker,
    head: &Head,
    q: &'a DeleteAclsRequest,
) -> Result<Vec<Filter<'a>>, Failed> {
    admit(broker, head.access(broker).cluster(Op::Alter))?;
    // Otherwise an ACL that another broker has just confirmed would stay.
    topic_admin::catch_up(broker).await?;
    q.filters.iter().map(filter).collect()
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteAclsRequest) -> Report<DeleteAclsResponse> {
    let deleted = match prepare(&broker, &head, &q).await {
        Err(failed) => Err(failed),
        Ok(filters) => match find(&broker, &head, &filters).await {
            Ok((gone, results)) => acls::alter(&broker, &head.who, Vec::new(), gone).await.map(|()| results),
            Err(more) if head.room < limits::ANSWER_BYTES_MAX => return Err(more),
            Err(_) => Err((ErrorCode::INVALID_REQUEST, room::TOO_MUCH.into())),
        },
    };
    Ok(match deleted {
        Ok(results) => results.within(DeleteAclsResponse::default()),
        Err((code, why)) => {
            let (error_code, error_message) = (code.0, Some(Str::from(why)));
            let failed = DeleteAclsFilterResult { error_code, error_message, matching_acls: Vec::new() };
            DeleteAclsResponse { filter_results: vec![failed; q.filters.len()], ..Default::default() }.into()
        }
    })
}
