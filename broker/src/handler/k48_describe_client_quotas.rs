//! DescribeClientQuotas (48), versions 0-1. There are no quotas in this version, so there is none to describe.

use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use protocol::message::k48_describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use std::sync::Arc;

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    _q: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if let Err(e) = head.access(&broker).cluster(Op::DescribeConfigs) {
        return DescribeClientQuotasResponse { error_code: e.0, entries: None, ..Default::default() };
    }
    DescribeClientQuotasResponse { error_message: None, ..Default::default() }
}
