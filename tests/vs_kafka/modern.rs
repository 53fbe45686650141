//! Consumer groups of the new protocol (KIP-848), OffsetDelete, and the config APIs that came with them.

use crate::admin::topic;
use crate::both::{Both, Side, rest};
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::message::k33_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k33_alter_configs::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::message::k47_offset_delete::request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::message::k47_offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use protocol::message::k68_consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use protocol::message::k69_consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use protocol::message::k74_list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};

const G: &str = "modern";
const M: &str = "4Yz0X9yNR0eKAY0eTB5pyA";
const N: &str = "7Yz0X9yNR0eKAY0eTB5pyB";

type H = ConsumerGroupHeartbeatResponse;

fn beat(group: &str, member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

pub fn join(group: &str, member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.iter().map(|t| (*t).into()).collect()),
        topic_partitions: Some(vec![]),
        ..beat(group, member, 0)
    }
}

pub fn run(b: &mut Both) {
    topic(b, "read", 4, &[]);
    for group in [G, "unheard", "static-modern"] {
        b.settle::<_, H>(68, 1, "until the group is loaded", |_, _| beat(group, "m", 5), |_, _| {});
    }
    heartbeats(b);
    statics(b);
    describe(b);
    offsets(b);
    configs(b);
}

fn heartbeats(b: &mut Both) {
    b.ask::<_, H>(68, &[0, 1], "an unknown group", |_, _| beat("unheard", M, 1));
    b.ask::<_, H>(68, &[0, 1], "an empty group", |_, _| join("", M, &["read"]));
    b.ask::<_, H>(68, &[1], "no member id", |_, _| join(G, "", &["read"]));
    b.ask::<_, H>(68, &[0, 1], "no rebalance timeout", |_, _| ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: -1,
        ..join(G, M, &["read"])
    });
    b.ask::<_, H>(68, &[0, 1], "no subscription", |_, _| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        ..join(G, M, &[])
    });
    b.ask::<_, H>(68, &[0, 1], "partitions of a member that joins", |s, _| ConsumerGroupHeartbeatRequest {
        topic_partitions: Some(vec![
            protocol::message::k68_consumer_group_heartbeat::request::TopicPartitions {
                topic_id: s.id("read"),
                partitions: vec![0],
            },
        ]),
        ..join(G, M, &["read"])
    });
    b.ask::<_, H>(68, &[0, 1], "an unknown assignor", |_, _| ConsumerGroupHeartbeatRequest {
        server_assignor: Some("mine".into()),
        ..join(G, M, &["read"])
    });
    b.ask::<_, H>(68, &[1], "a pattern that is none", |_, _| ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("(".into()),
        ..join(G, M, &[])
    });
    b.ask::<_, H>(68, &[1], "an epoch that cannot be", |_, _| beat(G, M, -7));
    b.keep::<_, H>(
        68,
        &[1],
        "it joins",
        |_, _| join(G, M, &["read"]),
        |s, a| {
            s.numbers.insert("member epoch", a.member_epoch.into());
        },
    );
    let e = |s: &Side| s.number("member epoch") as i32;
    b.ask::<_, H>(68, &[0, 1], "it is there", |s, _| beat(G, M, e(s)));
    b.ask::<_, H>(68, &[1], "it says everything again", |s, _| ConsumerGroupHeartbeatRequest {
        member_epoch: e(s),
        topic_partitions: Some(vec![
            protocol::message::k68_consumer_group_heartbeat::request::TopicPartitions {
                topic_id: s.id("read"),
                partitions: vec![0, 1, 2, 3],
            },
        ]),
        ..join(G, M, &["read"])
    });
    b.ask::<_, H>(68, &[0, 1], "an epoch to come", |_, _| beat(G, M, 9));
    b.ask::<_, H>(68, &[0, 1], "an unknown member", |s, _| beat(G, N, e(s)));
    // Kafka makes at most one assignment a second (group.consumer.assignment.interval.ms).
    rest(1500);
    b.ask::<_, H>(68, &[1], "another joins", |_, _| join(G, N, &["read"]));
    b.ask::<_, H>(68, &[1], "the first is to let go", |s, _| ConsumerGroupHeartbeatRequest {
        topic_partitions: Some(vec![
            protocol::message::k68_consumer_group_heartbeat::request::TopicPartitions {
                topic_id: s.id("read"),
                partitions: vec![0, 1, 2, 3],
            },
        ]),
        ..beat(G, M, e(s))
    });
    b.ask::<_, ConsumerGroupDescribeResponse>(69, &[1], "while one lets go", |_, _| {
        ConsumerGroupDescribeRequest { group_ids: vec![G.into()], ..Default::default() }
    });
    b.ask::<_, H>(68, &[1], "the other waits", |s, _| beat(G, N, e(s) + 1));
    b.ask::<_, H>(68, &[1], "an unknown member leaves", |_, _| beat(G, "nobody", -1));
    b.ask::<_, H>(68, &[1], "leaves for now without an instance", |_, _| beat(G, N, -2));
    b.ask::<_, H>(68, &[1], "it has left", |s, _| beat(G, N, e(s) + 1));
}

fn statics(b: &mut Both) {
    let group = "static-modern";
    let named = |q: ConsumerGroupHeartbeatRequest| ConsumerGroupHeartbeatRequest {
        instance_id: Some("one".into()),
        ..q
    };
    b.ask::<_, H>(68, &[1], "an unknown instance", |_, _| named(beat(group, M, 3)));
    b.ask::<_, H>(68, &[1], "a static member", |_, _| named(join(group, M, &["read"])));
    b.ask::<_, H>(68, &[1], "another with its name", |_, _| named(join(group, N, &["read"])));
    b.ask::<_, H>(68, &[1], "a member with that name", |_, _| named(beat(group, N, 2)));
    b.ask::<_, H>(68, &[1], "it leaves for now", |_, _| named(beat(group, M, -2)));
    b.ask::<_, H>(68, &[1], "it comes back as another", |_, _| named(join(group, N, &["read"])));
    b.ask::<_, H>(68, &[1], "the one before", |_, _| named(beat(group, M, 2)));
    b.ask::<_, H>(68, &[1], "it leaves for good", |_, _| named(beat(group, N, -1)));
}

fn describe(b: &mut Both) {
    type D = ConsumerGroupDescribeResponse;
    let of = |groups: &[&str]| ConsumerGroupDescribeRequest {
        group_ids: groups.iter().map(|g| (*g).into()).collect(),
        ..Default::default()
    };
    b.ask::<_, D>(69, &[0, 1], "with a member", |_, _| of(&[G]));
    b.ask::<_, D>(69, &[0, 1], "an empty one", |_, _| of(&["static-modern"]));
    b.ask::<_, D>(69, &[0, 1], "an unknown one", |_, _| of(&["unheard"]));
    b.ask::<_, D>(69, &[1], "an empty name", |_, _| of(&[""]));
    b.ask::<_, D>(69, &[1], "a classic one", |_, _| of(&["full"]));
    b.ask::<_, D>(69, &[1], "two", |_, _| of(&[G, "unheard"]));
}

fn commit(_: &Side, member: &str, epoch: i32) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: G.into(),
        generation_id_or_member_epoch: epoch,
        member_id: member.into(),
        retention_time_ms: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "read".into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: 3,
                committed_leader_epoch: -1,
                committed_metadata: None,
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn offsets(b: &mut Both) {
    type C = OffsetCommitResponse;
    b.ask::<_, C>(8, &[8, 9], "of a member of the new protocol", |s, _| {
        commit(s, M, s.number("member epoch") as i32)
    });
    b.ask::<_, C>(8, &[9], "with a stale epoch", |s, _| commit(s, M, 0));
    b.ask::<_, C>(8, &[9], "of an unknown member", |s, _| commit(s, "nobody", 1));
    type D = OffsetDeleteResponse;
    let delete = |group: &str, topic: &str, partition_index| OffsetDeleteRequest {
        group_id: group.into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: topic.into(),
            partitions: vec![OffsetDeleteRequestPartition { partition_index }],
        }],
    };
    b.ask::<_, D>(47, &[0], "in use", |_, _| delete(G, "read", 0));
    b.ask::<_, D>(47, &[0], "an unknown topic", |_, _| delete(G, "nowhere", 0));
    b.ask::<_, D>(47, &[0], "an unknown partition", |_, _| delete(G, "read", 77));
    b.ask::<_, D>(47, &[0], "an unknown group", |_, _| delete("unheard", "read", 0));
    b.ask::<_, D>(47, &[0], "an empty group", |_, _| delete("", "read", 0));
    b.ask::<_, H>(68, &[1], "the last leaves", |_, _| beat(G, M, -1));
    b.ask::<_, D>(47, &[0], "not in use any more", |_, _| delete(G, "read", 0));
    b.ask::<_, D>(47, &[0], "again", |_, _| delete(G, "read", 0));
    b.ask::<_, D>(47, &[0], "nothing", |_, _| OffsetDeleteRequest { group_id: G.into(), topics: vec![] });
}

fn configs(b: &mut Both) {
    type A = AlterConfigsResponse;
    let alter = |kind, name: &str, configs: &[(&str, Option<&str>)]| AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: configs
                .iter()
                .map(|(k, v)| AlterableConfig { name: (*k).into(), value: v.map(Into::into) })
                .collect(),
        }],
        ..Default::default()
    };
    b.ask::<_, A>(33, &[0, 1, 2], "set", |_, _| alter(2, "read", &[("retention.ms", Some("90000"))]));
    b.ask::<_, A>(33, &[2], "an unknown topic", |_, _| alter(2, "nowhere", &[("retention.ms", Some("1"))]));
    b.ask::<_, A>(33, &[2], "a bad value", |_, _| alter(2, "read", &[("retention.ms", Some("soon"))]));
    b.ask::<_, A>(33, &[2], "no value", |_, _| alter(2, "read", &[("retention.ms", None)]));
    b.ask::<_, A>(33, &[2], "an unknown key", |_, _| alter(2, "read", &[("no.such", Some("1"))]));
    b.ask::<_, A>(33, &[2], "an unknown kind", |_, _| alter(77, "read", &[]));
    b.ask::<_, A>(33, &[2], "of a group", |_, _| {
        alter(32, G, &[("consumer.heartbeat.interval.ms", Some("6000"))])
    });
    b.ask::<_, A>(33, &[2], "of a group, out of range", |_, _| {
        alter(32, G, &[("consumer.heartbeat.interval.ms", Some("1"))])
    });
    type L = ListConfigResourcesResponse;
    for kind in [2, 4, 32] {
        b.ask::<_, L>(74, &[1], "of one kind", |_, _| ListConfigResourcesRequest {
            resource_types: vec![kind],
        });
    }
    b.ask::<_, L>(74, &[0], "client metrics", |_, _| ListConfigResourcesRequest::default());
    b.ask::<_, L>(74, &[1], "an unknown kind", |_, _| ListConfigResourcesRequest {
        resource_types: vec![77],
    });
    for kinds in [vec![-1], vec![0], vec![2, 77], vec![2, 4]] {
        b.ask::<_, L>(74, &[1], &format!("of the kinds {kinds:?}"), |_, _| ListConfigResourcesRequest {
            resource_types: kinds.clone(),
        });
    }
}
