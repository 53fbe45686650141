//! CreateAcls (30), versions 1-3. Refused as by Kafka without an authorizer, see DescribeAcls (29).

use super::k29_describe_acls::refusal;
use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::Op;
use protocol::message::k30_create_acls::response::AclCreationResult;
use protocol::message::k30_create_acls::{CreateAclsRequest, CreateAclsResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: CreateAclsRequest) -> CreateAclsResponse {
    let (error_code, error_message) = refusal(head.access(&broker).cluster(Op::Alter));
    let results = vec![AclCreationResult { error_code, error_message }; q.creations.len()];
    CreateAclsResponse { results, ..Default::default() }
}
