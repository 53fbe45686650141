//! DeleteAcls (31), versions 1-3. Refused as by Kafka without an authorizer, see DescribeAcls (29).

use super::k29_describe_acls::refusal;
use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::Op;
use protocol::message::k31_delete_acls::response::DeleteAclsFilterResult;
use protocol::message::k31_delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteAclsRequest) -> DeleteAclsResponse {
    let (error_code, error_message) = refusal(head.access(&broker).cluster(Op::Alter));
    let one = DeleteAclsFilterResult { error_code, error_message, ..Default::default() };
    DeleteAclsResponse { filter_results: vec![one; q.filters.len()], ..Default::default() }
}
