//! DeleteGroups (42), versions 0-2. Deletes groups that have no members, together with their offsets.

use crate::broker::Broker;
use crate::groups::{self, Request};
use crate::request::Head;
use crate::security::{Kind, Op};
use protocol::message::k42_delete_groups::response::DeletableGroupResult;
use protocol::message::k42_delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::collections::BTreeSet;
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(q.groups_names.len());
    let mut seen = BTreeSet::new();
    for name in q.groups_names.iter().filter(|name| seen.insert(*name)) {
        let group = name.to_string();
        let code = match head.access(&broker).group(Op::Delete, name) {
            Ok(()) => groups::code(&broker, Request::Delete { group }).await,
            Err(e) => e,
        };
        head.access(&broker).changed(Op::Delete, Kind::Group, name, "", code);
        results.push(DeletableGroupResult { group_id: name.clone(), error_code: code.0 });
    }
    DeleteGroupsResponse { results, ..Default::default() }
}
