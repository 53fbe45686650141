//! ListGroups (16), versions 0-5. With filters on state (4) and type (5), both ignoring case as Kafka does.
//!
//! Each broker lists the groups that it coordinates; clients ask all of them.

use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::groups::{Reply, Request};
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use protocol::Str;
use protocol::message::k16_list_groups::response::ListedGroup;
use protocol::message::k16_list_groups::{ListGroupsRequest, ListGroupsResponse};
use std::collections::BTreeSet;
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: ListGroupsRequest) -> Report<ListGroupsResponse> {
    let folded = |f: &[Str]| f.iter().map(|s| s.to_ascii_lowercase()).collect::<BTreeSet<String>>();
    let (states, types) = (folded(&q.states_filter), folded(&q.types_filter));
    let passes = |filter: &BTreeSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    let access = head.access(&broker).quiet().or_cluster(Op::Describe);
    let (mut groups, mut after) = (Items::new(&head), None);
    loop {
        let reply = broker.groups.ask_within(Request::List { after }, head.reply_room()).await;
        let answer = reply.and_then(|reply| match reply {
            Reply::Listed(page) => Ok(page),
            other => mismatch(other),
        });
        let page = match head.checked(answer)? {
            Ok(page) => page,
            Err(e) => return Ok(ListGroupsResponse { error_code: e.0, ..Default::default() }.into()),
        };
        for g in page.items.into_iter().filter(|g| passes(&states, g.state) && passes(&types, g.kind)) {
            if access.group(Op::Describe, &g.group).is_ok() {
                groups.push(&ListedGroup {
                    group_id: Str::from(g.group),
                    protocol_type: Str::from(g.protocol_type),
                    group_state: Str::from_static(g.state),
                    group_type: Str::from_static(g.kind),
                })?;
            }
        }
        after = page.last;
        if after.is_none() {
            return Ok(groups.within(ListGroupsResponse::default()));
        }
    }
}
