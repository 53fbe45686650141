//! DescribeAcls (29), versions 1-3. There is no authorizer in this version, which tools pass over: Kafka answers the same without one.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::Op;
use protocol::message::k29_describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

/// What each request about ACLs is answered with.
pub fn refusal(right: Result<(), ErrorCode>) -> (i16, Option<Str>) {
    if let Err(e) = right {
        return (e.0, None);
    }
    (ErrorCode::SECURITY_DISABLED.0, Some(Str::from_static("No Authorizer is configured.")))
}

pub async fn handle(broker: Arc<Broker>, head: Head, _q: DescribeAclsRequest) -> DescribeAclsResponse {
    let (error_code, error_message) = refusal(head.access(&broker).cluster(Op::Describe));
    DescribeAclsResponse { error_code, error_message, ..Default::default() }
}
