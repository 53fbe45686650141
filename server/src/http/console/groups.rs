//! Shows and deletes groups of all types. A share group's offset is its oldest record that is not finished.
//!
//! Invariants:
//! - A group's lag counts only the topics that the caller may describe.
//! - Lag in offsets is what Kafka's `kafka-consumer-groups` shows: the high watermark less the committed offset.

use super::census::{Census, Group, Lag};
use super::history::Key;
use super::request::{Answer, Failure, Params, missing};
use super::{Console, kafka, questions, topics, watch};
use crate::http::auth::rights::Caller;
use crate::http::inside;
use axum::extract::State;
use axum::{Extension, Json};
use client::Client;
use lipno_broker::security::{Kind, Op};
use protocol::ids::BrokerId;
use protocol::message::k09_offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::message::k15_describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use protocol::message::k42_delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use protocol::message::k69_consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use protocol::{ErrorCode, Str};
use rules::coordinator::route::{OFFSETS_TOPIC, coordinator_of};
use rules::groups::consumer::embedded;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The topics that a row names, and the members that a group's page lists.
const TOPICS_MAX: usize = 5;
const MEMBERS_MAX: usize = 500;

pub struct Row<'a> {
    group: &'a Group,
    topics: Vec<&'a str>,
    lag: Lag,
}

impl<'a> Row<'a> {
    fn of(group: &'a Group, counts: impl Fn(&str) -> bool) -> Row<'a> {
        let lags = Vec::from_iter(group.lags.iter().filter(|(topic, _)| counts(topic)));
        let lag = lags.iter().fold(Lag::default(), |sum, (_, lag)| sum.and(*lag));
        Row { group, topics: lags.iter().map(|(topic, _)| topic.as_str()).collect(), lag }
    }

    /// The history is of all the group's topics, so it says nothing about some of them.
    fn is_whole(&self) -> bool {
        self.topics.len() == self.group.lags.len()
    }

    pub(super) fn json(&self, console: &Console) -> Value {
        let (g, has_lag) = (self.group, !self.topics.is_empty());
        json!({
            "name": g.name,
            "state": g.state,
            "kind": g.kind,
            "topics": Vec::from_iter(self.topics.iter().take(TOPICS_MAX)),
            "topic_count": self.topics.len(),
            "lag": has_lag.then_some(self.lag.offsets),
            "lag_ms": has_lag.then_some(self.lag.ms),
            "is_outside": self.lag.is_outside,
            "is_partial": self.lag.is_partial,
            "trend": console.watch.history.lock().trend(&g.name).filter(|_| has_lag && self.is_whole()),
        })
    }
}

fn sees_topic(caller: &Caller, topic: &str) -> bool {
    caller.access("").may(Op::Describe, Kind::Topic, topic)
}

/// The groups that the caller may list. With `topic`, only those with offsets in it, and only that lag.
pub fn rows<'a>(caller: &Caller, census: &'a Census, topic: Option<&str>) -> Vec<Row<'a>> {
    let access = caller.access("").quiet().or_cluster(Op::Describe);
    let shown = census.groups.iter().filter(|g| access.group(Op::Describe, &g.name).is_ok());
    // Describe on the cluster lists a group, but its offsets need a right on the group itself.
    let row = |g: &'a Group| {
        let sees_offsets = caller.access("").may(Op::Describe, Kind::Group, &g.name);
        Row::of(g, |name| sees_offsets && topic.is_none_or(|topic| topic == name) && sees_topic(caller, name))
    };
    shown.map(row).filter(|row| topic.is_none() || !row.topics.is_empty()).collect()
}

/// The rows come sorted by name.
pub fn sort(rows: &mut [Row<'_>], by: &str) {
    match by {
        "time" => rows.sort_by_key(|row| Reverse((row.lag.ms, row.lag.offsets))),
        "lag" => rows.sort_by_key(|row| Reverse(row.lag.offsets)),
        _ => {}
    }
}

pub(super) async fn list(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    q: Params,
) -> Answer {
    let (by, is_found) = (q.word("sort", &["time", "lag", "name"])?, q.search());
    let census = console.watch.census(&console.broker).await;
    let mut all = rows(&caller, &census, q.text("topic"));
    all.retain(|row| is_found(&row.group.name));
    sort(&mut all, by);
    let page = q.page(&all)?;
    let groups = page.with(page.items.iter().map(|row| row.json(&console)));
    Ok(Json(json!({ "groups": groups, "gaps": topics::gaps(&caller, &census) })))
}

/// The broker that coordinates a group.
pub fn coordinator(caller: &Caller, group: &str) -> Result<BrokerId, Failure> {
    let image = caller.broker.metadata.image();
    image.topic(OFFSETS_TOPIC).ok_or_else(|| missing("group", group))?;
    let found = coordinator_of(&image, OFFSETS_TOPIC, group);
    Ok(found.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?.1)
}

/// A client for requests about share and streams groups; `None` while there can be none, because an older broker would hang up.
fn newer_client(caller: &Caller) -> Option<Client<'static>> {
    (caller.broker.metadata.image().level >= metadata::GROUPS_LEVEL).then(|| inside::client(caller.clone()))
}

/// A client for the group, if it is a share group.
pub async fn share_client(caller: &Caller, group: &str) -> Result<Option<Client<'static>>, Failure> {
    let Some(client) = newer_client(caller) else { return Ok(None) };
    Ok(client.share_group(group).await?.map(|_| client))
}

/// A group's committed offsets, in the topics that the caller may describe.
pub async fn committed(caller: &Caller, group: &str) -> Result<BTreeMap<(String, i32), i64>, Failure> {
    if let Some(client) = share_client(caller, group).await? {
        let starts = client.share_starts(group).await?.into_iter();
        return Ok(starts.map(|(place, start)| ((place.topic, place.partition), start)).collect());
    }

    let request = OffsetFetchRequest { group_id: Str::from(group), topics: None, ..Default::default() };
    let answer: OffsetFetchResponse =
        kafka::call(caller, coordinator(caller, group)?, kafka::OFFSET_FETCH, request).await?;
    kafka::checked(answer.error_code, None)?;
    let all = answer.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
    let all = all.filter(|(_, p)| p.error_code == 0 && p.committed_offset >= 0);
    Ok(all.map(|(t, p)| ((t.name.to_string(), p.partition_index), p.committed_offset)).collect())
}

struct Member {
    id: Str,
    client_id: Str,
    host: Str,
    assigned: Vec<(String, Vec<i32>)>,
}

/// Like `describe`, for a share group or a streams group.
async fn describe_newer(caller: &Caller, name: &str) -> Result<(Str, Str, Vec<Member>), Failure> {
    let client = newer_client(caller).ok_or_else(|| missing("group", name))?;
    let group = client.share_or_streams_group(name).await?.ok_or_else(|| missing("group", name))?;

    let members = group.members.into_iter().map(|member| Member {
        id: member.id.into(),
        client_id: member.client_id.into(),
        host: member.host.into(),
        assigned: member.partitions.into_iter().map(|place| (place.topic, vec![place.partition])).collect(),
    });
    Ok((group.state.into(), Str::default(), members.collect()))
}

/// A group's state, its assignor, and its members.
async fn describe(caller: &Caller, group: &str) -> Result<(Str, Str, Vec<Member>), Failure> {
    let (at, ids) = (coordinator(caller, group)?, vec![Str::from(group)]);
    let request =
        ConsumerGroupDescribeRequest { group_ids: ids.clone(), include_authorized_operations: false };
    let answer: ConsumerGroupDescribeResponse =
        kafka::call(caller, at, kafka::DESCRIBE_CONSUMER_GROUPS, request).await?;
    let is_classic =
        |code| [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION].contains(&ErrorCode(code));
    if let Some(g) = answer.groups.into_iter().find(|g| !is_classic(g.error_code)) {
        kafka::checked(g.error_code, g.error_message.as_ref())?;
        let members = g.members.into_iter().map(|m| {
            let assigned =
                m.assignment.topic_partitions.into_iter().map(|t| (t.topic_name.to_string(), t.partitions));
            Member {
                id: m.member_id,
                client_id: m.client_id,
                host: m.client_host,
                assigned: assigned.collect(),
            }
        });
        return Ok((g.group_state, g.assignor_name, members.collect()));
    }
    let request = DescribeGroupsRequest { groups: ids, include_authorized_operations: false };
    let answer: DescribeGroupsResponse = kafka::call(caller, at, kafka::DESCRIBE_GROUPS, request).await?;
    let Some(g) = answer.groups.into_iter().find(|g| !is_classic(g.error_code)) else {
        return describe_newer(caller, group).await;
    };
    kafka::checked(g.error_code, g.error_message.as_ref())?;
    // Other kinds of groups, such as Connect's, have assignments of their own.
    let is_consumer = g.protocol_type == "consumer";
    let members = g.members.into_iter().map(|m| {
        let assigned =
            embedded::assigned_by_name(&m.member_assignment).filter(|_| is_consumer).unwrap_or_default();
        Member { id: m.member_id, client_id: m.client_id, host: m.client_host, assigned }
    });
    Ok((g.group_state, g.protocol_data, members.collect()))
}

/// One page of the partitions that a group has an offset in, or has given to a member.
async fn partitions(caller: &Caller, group: &str, members: &[Member], q: &Params) -> Result<Value, Failure> {
    let offsets = committed(caller, group).await?;
    let mut owners = BTreeMap::from_iter(offsets.keys().map(|key| (key.clone(), None)));
    for m in members {
        for (topic, own) in m.assigned.iter().filter(|(topic, _)| sees_topic(caller, topic)) {
            owners.extend(own.iter().map(|partition| ((topic.clone(), *partition), Some(m))));
        }
    }
    let (all, image) = (Vec::from_iter(owners), caller.broker.metadata.image());
    let page = q.page(&all)?;
    let asked = page.items.iter().map(|(key @ (topic, partition), _)| {
        (
            image.topic(topic).map(|t| t.id).unwrap_or_default(),
            *partition,
            offsets.get(key).copied().unwrap_or(i64::MAX),
        )
    });
    let places = questions::places(&caller.broker, &Vec::from_iter(asked), questions::QUICK).await;
    Ok(page.with(page.items.iter().zip(places).map(|((key, member), place)| {
        let both = offsets.get(key).zip(place);
        json!({
            "topic": key.0,
            "partition": key.1,
            "committed": offsets.get(key),
            "start": place.map(|p| p.start),
            "end": place.map(|p| p.end),
            "lag": both.map(|(offset, p)| (p.end - offset).max(0)),
            "lag_ms": both.and_then(|(_, p)| p.age_ms),
            "client_id": member.map(|m| m.client_id.as_str()),
        })
    })))
}

pub(super) async fn one(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    q: Params,
) -> Answer {
    let (name, broker) = (q.needed("group")?, &console.broker);
    let (state, assignor, members) = describe(&caller, name).await?;
    let partitions = partitions(&caller, name, &members, &q).await?;
    let census = console.watch.census(broker).await;
    let row =
        census.groups.iter().find(|g| g.name == name).map(|g| Row::of(g, |topic| sees_topic(&caller, topic)));
    let history = row
        .as_ref()
        .filter(|row| row.is_whole())
        .map(|_| console.watch.points(broker, &Key::Group(name.into())));
    let member = |m: &Member| {
        let partitions: usize = m.assigned.iter().map(|(_, all)| all.len()).sum();
        json!({ "id": m.id.as_str(), "client_id": m.client_id.as_str(), "host": m.host.as_str(), "partitions": partitions })
    };
    let may = |op| caller.access("").may(op, Kind::Group, name);
    Ok(Json(json!({
        "state": state.as_str(),
        "assignor": assignor.as_str(),
        "coordinator": coordinator(&caller, name)?,
        "member_count": members.len(),
        "members": Vec::from_iter(members.iter().take(MEMBERS_MAX).map(member)),
        "sums": row.as_ref().map(|row| row.json(&console)),
        "topics": row.map(|row| row.topics).unwrap_or_default(),
        "partitions": partitions,
        "history": watch::rows(broker, history.unwrap_or_default(), 2),
        "may": { "reset": may(Op::Read), "delete": may(Op::Delete) },
    })))
}

pub async fn delete(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let name = q.needed("group")?;
    q.confirms(name)?;
    let request = DeleteGroupsRequest { groups_names: vec![Str::from(name)] };
    let answer: DeleteGroupsResponse =
        kafka::call(&caller, coordinator(&caller, name)?, kafka::DELETE_GROUPS, request).await?;
    answer.results.iter().try_for_each(|g| kafka::checked(g.error_code, None))?;
    Ok(Json(json!({ "group": name })))
}
