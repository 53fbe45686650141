//! Classic groups and offsets: joins, generations, leaves, commits; unknown members, old generations, wrong protocols.

use crate::admin::topic;
use crate::both::{Both, Side};
use bytes::Bytes;
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::message::k09_offset_fetch::request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use protocol::message::k09_offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::message::k11_join_group::request::JoinGroupRequestProtocol;
use protocol::message::k11_join_group::{JoinGroupRequest, JoinGroupResponse};
use protocol::message::k12_heartbeat::{HeartbeatRequest, HeartbeatResponse};
use protocol::message::k13_leave_group::request::MemberIdentity;
use protocol::message::k13_leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use protocol::message::k14_sync_group::request::SyncGroupRequestAssignment;
use protocol::message::k14_sync_group::{SyncGroupRequest, SyncGroupResponse};
use protocol::message::k15_describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use protocol::message::k16_list_groups::{ListGroupsRequest, ListGroupsResponse};
use protocol::message::k42_delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};

const G: &str = "classic";

pub fn join(group: &str, member: &str, protocols: &[&str]) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        member_id: member.into(),
        protocol_type: "consumer".into(),
        protocols: protocols
            .iter()
            .map(|p| JoinGroupRequestProtocol { name: (*p).into(), metadata: Bytes::from_static(b"meta") })
            .collect(),
        ..Default::default()
    }
}

pub fn heartbeat(group: &str, member: &str, generation: i32) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: group.into(),
        generation_id: generation,
        member_id: member.into(),
        ..Default::default()
    }
}

fn sync(v: i16, group: &str, member: &str, generation: i32, leads: bool) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: group.into(),
        generation_id: generation,
        member_id: member.into(),
        protocol_type: (v >= 5).then(|| "consumer".into()),
        protocol_name: (v >= 5).then(|| "range".into()),
        assignments: if leads {
            vec![SyncGroupRequestAssignment {
                member_id: member.into(),
                assignment: Bytes::from_static(b"all"),
            }]
        } else {
            vec![]
        },
        ..Default::default()
    }
}

fn leave(v: i16, group: &str, member: &str) -> LeaveGroupRequest {
    LeaveGroupRequest {
        group_id: group.into(),
        member_id: if v < 3 { member.into() } else { "".into() },
        members: if v < 3 {
            vec![]
        } else {
            vec![MemberIdentity { member_id: member.into(), ..Default::default() }]
        },
    }
}

fn keep_member(s: &mut Side, a: &JoinGroupResponse) {
    if !a.member_id.is_empty() {
        s.texts.insert("member", a.member_id.to_string());
    }
    s.numbers.insert("generation", a.generation_id.into());
}

pub fn run(b: &mut Both) {
    type FC = FindCoordinatorResponse;
    let find = |key: &str, kind: i8| FindCoordinatorRequest {
        key: key.into(),
        key_type: kind,
        coordinator_keys: vec![key.into()],
    };
    b.settle::<_, FC>(10, 4, "of a group", |_, _| find(G, 0), |_, _| {});
    b.ask::<_, FC>(10, &[0, 1, 2, 3, 4, 6], "of a group", |_, _| find(G, 0));
    b.ask::<_, FC>(10, &[1, 3, 6], "of an unknown kind", |_, _| find(G, 77));
    b.ask::<_, FC>(10, &[2, 6], "of an empty group", |_, _| find("", 0));
    // Each is in a partition of its own, which Kafka loads when it comes to it.
    for group in [G, "nobody", "nogroup", "static", "simple", "full"] {
        b.settle::<_, SyncGroupResponse>(
            14,
            5,
            "until it is loaded",
            |_, v| sync(v, group, "m", 1, false),
            |_, _| {},
        );
    }
    members(b);
    static_members(b);
    offsets(b);
    views(b);
}

fn members(b: &mut Both) {
    type J = JoinGroupResponse;
    type H = HeartbeatResponse;
    type S = SyncGroupResponse;
    b.ask::<_, H>(12, &[0, 3, 4], "an unknown group", |_, _| heartbeat("nobody", "m", 1));
    b.ask::<_, S>(14, &[0, 3, 5], "an unknown group", |_, v| sync(v, "nobody", "m", 1, true));
    b.ask::<_, LeaveGroupResponse>(13, &[0, 3, 5], "an unknown group", |_, v| leave(v, "nobody", "m"));
    b.ask::<_, J>(11, &[2, 9], "a session too short", |_, _| JoinGroupRequest {
        session_timeout_ms: 10,
        ..join(G, "", &["range"])
    });
    b.ask::<_, J>(11, &[2, 9], "a session too long", |_, _| JoinGroupRequest {
        session_timeout_ms: i32::MAX,
        ..join(G, "", &["range"])
    });
    b.ask::<_, J>(11, &[2, 9], "no protocols", |_, _| join(G, "", &[]));
    b.ask::<_, J>(11, &[2, 9], "no protocol type", |_, _| JoinGroupRequest {
        protocol_type: "".into(),
        ..join(G, "", &["range"])
    });
    b.ask::<_, J>(11, &[2, 9], "an empty group", |_, _| join("", "", &["range"]));
    b.ask::<_, J>(11, &[2, 9], "an unknown member", |_, _| join(G, "nobody", &["range"]));
    b.keep::<_, J>(11, &[4], "a first member is given an id", |_, _| join(G, "", &["range"]), keep_member);
    b.keep::<_, J>(11, &[9], "it joins", |s, _| join(G, &s.text("member"), &["range"]), keep_member);
    let g = |s: &Side| s.number("generation") as i32;
    b.ask::<_, H>(12, &[0, 4], "before the sync", |s, _| heartbeat(G, &s.text("member"), g(s)));
    b.ask::<_, S>(14, &[0, 5], "an old generation", |s, v| sync(v, G, &s.text("member"), g(s) - 1, true));
    b.ask::<_, S>(14, &[0, 5], "an unknown member", |s, v| sync(v, G, "nobody", g(s), true));
    b.ask::<_, S>(14, &[5], "another protocol", |s, v| SyncGroupRequest {
        protocol_name: Some("roundrobin".into()),
        ..sync(v, G, &s.text("member"), g(s), true)
    });
    b.ask::<_, S>(14, &[5], "no protocol", |s, v| SyncGroupRequest {
        protocol_name: None,
        ..sync(v, G, &s.text("member"), g(s), true)
    });
    b.ask::<_, S>(14, &[0, 3, 5], "the assignment", |s, v| sync(v, G, &s.text("member"), g(s), true));
    b.ask::<_, H>(12, &[0, 3, 4], "stable", |s, _| heartbeat(G, &s.text("member"), g(s)));
    b.ask::<_, H>(12, &[0, 4], "an old generation", |s, _| heartbeat(G, &s.text("member"), g(s) - 1));
    b.ask::<_, H>(12, &[0, 4], "a later generation", |s, _| heartbeat(G, &s.text("member"), g(s) + 1));
    b.ask::<_, H>(12, &[0, 4], "an unknown member", |s, _| heartbeat(G, "nobody", g(s)));
    b.ask::<_, H>(12, &[4], "an unknown instance", |s, _| HeartbeatRequest {
        group_instance_id: Some("ghost".into()),
        ..heartbeat(G, &s.text("member"), g(s))
    });
    b.ask::<_, J>(11, &[9], "another type", |_, _| JoinGroupRequest {
        protocol_type: "connect".into(),
        ..join(G, "", &["range"])
    });
    b.ask::<_, J>(11, &[3], "no protocol in common", |_, _| join(G, "", &["sticky"]));
    b.keep::<_, J>(
        11,
        &[5],
        "the leader joins again",
        |s, _| join(G, &s.text("member"), &["range"]),
        keep_member,
    );
    b.ask::<_, S>(14, &[3], "the assignment anew", |s, v| sync(v, G, &s.text("member"), g(s), true));
    b.ask::<_, LeaveGroupResponse>(13, &[0, 3], "an unknown member", |_, v| leave(v, G, "nobody"));
    b.ask::<_, LeaveGroupResponse>(13, &[5], "it leaves", |s, v| leave(v, G, &s.text("member")));
    b.ask::<_, LeaveGroupResponse>(13, &[2, 5], "it has left", |s, v| leave(v, G, &s.text("member")));
    b.ask::<_, LeaveGroupResponse>(13, &[3], "nobody leaves", |_, _| LeaveGroupRequest {
        group_id: G.into(),
        ..Default::default()
    });
    b.ask::<_, H>(12, &[0], "after it left", |s, _| heartbeat(G, &s.text("member"), g(s)));
}

fn static_members(b: &mut Both) {
    type J = JoinGroupResponse;
    let group = "static";
    let with = |member: &str| JoinGroupRequest {
        group_instance_id: Some("one".into()),
        ..join(group, member, &["range"])
    };
    b.keep::<_, J>(11, &[9], "a static member", |_, _| with(""), keep_member);
    let g = |s: &Side| s.number("generation") as i32;
    b.ask::<_, SyncGroupResponse>(14, &[5], "of a static member", |s, v| SyncGroupRequest {
        group_instance_id: Some("one".into()),
        ..sync(v, group, &s.text("member"), g(s), true)
    });
    for side in b.sides() {
        let m = side.text("member");
        side.texts.insert("old", m);
    }
    b.keep::<_, J>(11, &[9], "it starts anew", |_, _| with(""), keep_member);
    b.ask::<_, HeartbeatResponse>(12, &[3, 4], "the id before", |s, _| HeartbeatRequest {
        group_instance_id: Some("one".into()),
        ..heartbeat(group, &s.text("old"), g(s))
    });
    b.ask::<_, HeartbeatResponse>(12, &[3], "the id now", |s, _| HeartbeatRequest {
        group_instance_id: Some("one".into()),
        ..heartbeat(group, &s.text("member"), g(s))
    });
    b.ask::<_, J>(11, &[9], "the id before joins", |s, _| with(&s.text("old")));
    b.ask::<_, LeaveGroupResponse>(13, &[5], "removed by instance", |_, _| LeaveGroupRequest {
        group_id: group.into(),
        members: vec![MemberIdentity { group_instance_id: Some("one".into()), ..Default::default() }],
        ..Default::default()
    });
    b.ask::<_, LeaveGroupResponse>(13, &[5], "removed again", |_, _| LeaveGroupRequest {
        group_id: group.into(),
        members: vec![MemberIdentity { group_instance_id: Some("one".into()), ..Default::default() }],
        ..Default::default()
    });
}

fn commit(
    s: &Side,
    v: i16,
    group: &str,
    member: &str,
    generation: i32,
    p: i32,
    at: i64,
) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        retention_time_ms: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: if v >= 10 { "".into() } else { "offsets".into() },
            topic_id: if v >= 10 { s.id("offsets") } else { protocol::Uuid::ZERO },
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: p,
                committed_offset: at,
                committed_leader_epoch: -1,
                committed_metadata: Some("why".into()),
            }],
        }],
        ..Default::default()
    }
}

pub fn fetch(s: &Side, v: i16, group: &str, all: bool) -> OffsetFetchRequest {
    let partition_indexes = vec![0, 1, 7];
    if v < 8 {
        return OffsetFetchRequest {
            group_id: group.into(),
            topics: (!all)
                .then(|| vec![OffsetFetchRequestTopic { name: "offsets".into(), partition_indexes }]),
            ..Default::default()
        };
    }
    let topic = OffsetFetchRequestTopics {
        name: if v >= 10 { "".into() } else { "offsets".into() },
        topic_id: if v >= 10 { s.id("offsets") } else { protocol::Uuid::ZERO },
        partition_indexes,
    };
    let group = OffsetFetchRequestGroup {
        group_id: group.into(),
        member_epoch: -1,
        topics: (!all).then(|| vec![topic]),
        ..Default::default()
    };
    OffsetFetchRequest { groups: vec![group], ..Default::default() }
}

fn offsets(b: &mut Both) {
    type C = OffsetCommitResponse;
    type F = OffsetFetchResponse;
    topic(b, "offsets", 2, &[]);
    b.ask::<_, F>(9, &[1, 5, 7, 8, 10], "of an unknown group", |s, v| fetch(s, v, "nobody", false));
    b.ask::<_, C>(8, &[2, 5, 9, 10], "of nobody's group", |s, v| commit(s, v, "simple", "", -1, 0, 11));
    b.ask::<_, C>(8, &[2, 9], "an unknown partition", |s, v| commit(s, v, "simple", "", -1, 9, 11));
    b.ask::<_, C>(8, &[9], "an unknown topic", |s, v| {
        let mut q = commit(s, v, "simple", "", -1, 0, 11);
        q.topics[0].name = "nowhere".into();
        q
    });
    b.ask::<_, C>(8, &[10], "an unknown topic id", |s, v| {
        let mut q = commit(s, v, "simple", "", -1, 0, 11);
        q.topics[0].topic_id = protocol::Uuid([9; 16]);
        q
    });
    b.ask::<_, C>(8, &[2, 9], "a member of nobody's group", |s, v| commit(s, v, "simple", "m", 3, 0, 12));
    b.ask::<_, C>(8, &[9], "a member of an unknown group", |s, v| commit(s, v, "nogroup", "m", 3, 0, 12));
    b.ask::<_, C>(8, &[9], "metadata too long", |s, v| {
        let mut q = commit(s, v, "simple", "", -1, 0, 11);
        q.topics[0].partitions[0].committed_metadata = Some("x".repeat(5000).as_str().into());
        q
    });
    b.ask::<_, C>(8, &[9], "a negative offset", |s, v| commit(s, v, "negative", "", -1, 1, -5));
    b.ask::<_, F>(9, &[1, 2, 5, 7, 8, 9, 10], "after a commit", |s, v| fetch(s, v, "simple", false));
    b.ask::<_, F>(9, &[2, 7, 8, 9], "all of them", |s, v| fetch(s, v, "simple", true));
    b.ask::<_, F>(9, &[10], "an unknown topic id", |s, v| {
        let mut q = fetch(s, v, "simple", false);
        if let Some(t) = q.groups[0].topics.as_mut() {
            t[0].topic_id = protocol::Uuid([9; 16]);
        }
        q
    });
    b.ask::<_, F>(9, &[9], "as a member of no such group", |s, v| {
        let mut q = fetch(s, v, "simple", false);
        q.groups[0].member_id = Some("m".into());
        q.groups[0].member_epoch = 4;
        q
    });
}

fn views(b: &mut Both) {
    type D = DescribeGroupsResponse;
    let describe = |groups: &[&str]| DescribeGroupsRequest {
        groups: groups.iter().map(|g| (*g).into()).collect(),
        ..Default::default()
    };
    b.ask::<_, D>(15, &[0, 3, 5, 6], "a simple group", |_, _| describe(&["simple"]));
    b.ask::<_, D>(15, &[0, 5, 6], "an unknown group", |_, _| describe(&["nobody"]));
    b.ask::<_, D>(15, &[0, 6], "an empty one", |_, _| describe(&[G]));
    b.ask::<_, D>(15, &[6], "an empty name", |_, _| describe(&[""]));
    b.ask::<_, D>(15, &[6], "two", |_, _| describe(&[G, "nobody"]));
    type L = ListGroupsResponse;
    b.ask::<_, L>(16, &[4, 5], "in an unknown state", |_, _| ListGroupsRequest {
        states_filter: vec!["Nonsense".into()],
        ..Default::default()
    });
    b.ask::<_, L>(16, &[5], "of an unknown type", |_, _| ListGroupsRequest {
        types_filter: vec!["Nonsense".into()],
        ..Default::default()
    });
    for state in ["Stable", "Dead"] {
        b.ask::<_, L>(16, &[4, 5], "in one state", |_, _| ListGroupsRequest {
            states_filter: vec![state.into()],
            ..Default::default()
        });
    }
    type X = DeleteGroupsResponse;
    let delete =
        |groups: &[&str]| DeleteGroupsRequest { groups_names: groups.iter().map(|g| (*g).into()).collect() };
    b.ask::<_, X>(42, &[0, 2], "an unknown group", |_, _| delete(&["nobody"]));
    b.ask::<_, X>(42, &[2], "an empty name", |_, _| delete(&[""]));
    b.keep::<_, JoinGroupResponse>(
        11,
        &[3],
        "for a group that is not empty",
        |_, _| join("full", "", &["range"]),
        keep_member,
    );
    b.ask::<_, X>(42, &[0, 1, 2], "with members", |_, _| delete(&["full"]));
    b.ask::<_, D>(15, &[0, 6], "with a member", |_, _| describe(&["full"]));
    b.ask::<_, X>(42, &[2], "simple", |_, _| delete(&["simple"]));
    b.ask::<_, X>(42, &[2], "simple again", |_, _| delete(&["simple"]));
    b.ask::<_, X>(42, &[2], "none", |_, _| delete(&[]));
}
