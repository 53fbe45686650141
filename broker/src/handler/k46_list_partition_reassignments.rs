//! ListPartitionReassignments (46), version 0. There never is one, because this version does not move replicas.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::Op;
use protocol::message::k46_list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use std::sync::Arc;

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    _q: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    if let Err(e) = head.access(&broker).cluster(Op::Describe) {
        return ListPartitionReassignmentsResponse { error_code: e.0, ..Default::default() };
    }
    ListPartitionReassignmentsResponse { error_message: None, ..Default::default() }
}
