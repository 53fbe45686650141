//! DescribeGroups (15), versions 0-6. A missing group is "Dead", from version 6 with error 69.

use super::authorized;
use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::groups::{self, GroupView, Reply, Request};
use crate::log_text;
use crate::request::Head;
use crate::room::{self, Items, Report};
use crate::security::Op;
use protocol::message::k15_describe_groups::response::{DescribedGroup, DescribedGroupMember};
use protocol::message::k15_describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use protocol::{ErrorCode, Str};
use std::collections::BTreeSet;
use std::sync::Arc;

async fn describe(broker: &Broker, head: &Head, group: &str) -> Result<Option<GroupView>, ErrorCode> {
    head.access(broker).group(Op::Describe, group)?;
    match groups::ask_within(broker, Request::Describe { group: group.to_string() }, head.reply_room())
        .await?
    {
        Reply::Described(view) => Ok(view),
        other => mismatch(other),
    }
}

fn too_much(name: &Str) -> DescribedGroup {
    let (error_code, error_message) = (ErrorCode::INVALID_REQUEST.0, Some(Str::from_static(room::TOO_MUCH)));
    DescribedGroup { group_id: name.clone(), error_code, error_message, ..Default::default() }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeGroupsRequest,
) -> Report<DescribeGroupsResponse> {
    let mut groups = Items::new(&head);
    let mut seen = BTreeSet::new();
    for name in q.groups.iter().filter(|g| seen.insert(*g)) {
        let mut a = DescribedGroup { group_id: name.clone(), ..Default::default() };
        if groups.is_full() {
            groups.push_anyway(&too_much(name));
            continue;
        }
        match head.checked(describe(&broker, &head, name).await)? {
            Err(e) => a.error_code = e.0,
            Ok(None) => {
                a.group_state = Str::from_static("Dead");
                if head.version >= 6 {
                    a.error_code = ErrorCode::GROUP_ID_NOT_FOUND.0;
                    a.error_message = Some(Str::from(format!("Group {} not found.", log_text::logged(name))));
                }
            }
            Ok(Some(g)) => {
                a.group_state = Str::from_static(g.state);
                a.protocol_type = Str::from(g.protocol_type);
                a.protocol_data = Str::from(g.protocol);
                a.members = g
                    .members
                    .into_iter()
                    .map(|m| DescribedGroupMember {
                        member_id: Str::from(m.member_id),
                        group_instance_id: m.instance_id.map(Str::from),
                        client_id: Str::from(m.client_id),
                        client_host: Str::from(m.client_host),
                        member_metadata: m.metadata,
                        member_assignment: m.assignment,
                    })
                    .collect();
            }
        }
        if a.error_code == 0 {
            a.authorized_operations =
                authorized::group(head.access(&broker), name, q.include_authorized_operations);
        }
        groups.push_or(&a, || too_much(name))?;
    }
    Ok(groups.within(DescribeGroupsResponse::default()))
}
