//! Topics, configs, metadata, the cluster: what administrators ask, and what must be refused.

use crate::both::{Both, Side};
use protocol::message::k03_metadata::request::MetadataRequestTopic;
use protocol::message::k03_metadata::{MetadataRequest, MetadataResponse};
use protocol::message::k18_api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::message::k19_create_topics::request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::message::k19_create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::message::k20_delete_topics::request::DeleteTopicState;
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::message::k32_describe_configs::request::DescribeConfigsResource;
use protocol::message::k32_describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::message::k37_create_partitions::request::CreatePartitionsTopic;
use protocol::message::k37_create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::message::k60_describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use protocol::message::k75_describe_topic_partitions::request::{Cursor, TopicRequest};
use protocol::message::k75_describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};

pub fn creatable(name: &str, partitions: i32, configs: &[(&str, &str)]) -> CreatableTopic {
    CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: -1,
        configs: configs
            .iter()
            .map(|(k, v)| CreatableTopicConfig { name: (*k).into(), value: Some((*v).into()) })
            .collect(),
        ..Default::default()
    }
}

pub fn create(topics: Vec<CreatableTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() }
}

pub fn metadata(name: &str) -> MetadataRequest {
    MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]),
        ..Default::default()
    }
}

/// Makes a topic on both sides, waits until it is served and keeps its id under its name.
pub fn topic(b: &mut Both, name: &'static str, partitions: i32, configs: &[(&str, &str)]) {
    b.ask::<_, CreateTopicsResponse>(19, &[7], "for a script", |_, _| {
        create(vec![creatable(name, partitions, configs)])
    });
    b.settle::<_, MetadataResponse>(
        3,
        13,
        "of a new topic",
        |_, _| metadata(name),
        |s, a| {
            if let Some(t) = a.topics.first() {
                s.ids.insert(name, t.topic_id);
            }
        },
    );
}

pub fn run(b: &mut Both) {
    topics(b);
    configs(b);
    broker_configs(b);
    views(b);
}

fn topics(b: &mut Both) {
    type C = CreateTopicsResponse;
    b.ask::<_, C>(19, &[2], "created, version 2", |_, _| create(vec![creatable("made2", 2, &[])]));
    b.ask::<_, C>(19, &[5], "created, version 5", |_, _| create(vec![creatable("made5", 2, &[])]));
    b.ask::<_, C>(19, &[2, 7], "there already", |_, _| create(vec![creatable("made2", 2, &[])]));
    b.ask::<_, C>(19, &[5, 7], "only validated", |_, _| CreateTopicsRequest {
        validate_only: true,
        ..create(vec![creatable("validated", 3, &[("retention.ms", "1000")])])
    });
    b.ask::<_, C>(19, &[7], "a bad name", |_, _| create(vec![creatable("not/good", 1, &[])]));
    b.ask::<_, C>(19, &[7], "an empty name", |_, _| create(vec![creatable("", 1, &[])]));
    b.ask::<_, C>(19, &[7], "dots", |_, _| create(vec![creatable("..", 1, &[])]));
    b.ask::<_, C>(19, &[7], "no partitions", |_, _| create(vec![creatable("none", 0, &[])]));
    b.ask::<_, C>(19, &[7], "negative partitions", |_, _| create(vec![creatable("none", -5, &[])]));
    b.ask::<_, C>(19, &[7], "two replicas", |_, _| {
        create(vec![CreatableTopic { replication_factor: 2, ..creatable("two", 1, &[]) }])
    });
    b.ask::<_, C>(19, &[7], "no replicas", |_, _| {
        create(vec![CreatableTopic { replication_factor: 0, ..creatable("zero", 1, &[]) }])
    });
    b.ask::<_, C>(19, &[7], "an unknown config", |_, _| {
        create(vec![creatable("odd", 1, &[("no.such", "1")])])
    });
    b.ask::<_, C>(19, &[7], "a bad value", |_, _| {
        create(vec![creatable("odd", 1, &[("retention.ms", "x")])])
    });
    b.ask::<_, C>(19, &[7], "a value out of range", |_, _| {
        create(vec![creatable("odd", 1, &[("retention.ms", "-7")])])
    });
    b.ask::<_, C>(19, &[7], "one twice", |_, _| {
        create(vec![creatable("twice", 1, &[]), creatable("twice", 1, &[])])
    });
    b.ask::<_, C>(19, &[7], "names that collide", |_, _| create(vec![creatable("made_5.x", 1, &[])]));
    b.ask::<_, C>(19, &[7], "and the other of them", |_, _| create(vec![creatable("made.5_x", 1, &[])]));
    b.ask::<_, C>(19, &[7], "assigned", |_, _| {
        let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![1] }];
        create(vec![CreatableTopic { num_partitions: -1, assignments, ..creatable("assigned", -1, &[]) }])
    });
    b.ask::<_, C>(19, &[7], "assigned to an unknown broker", |_, _| {
        let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![9] }];
        create(vec![CreatableTopic { num_partitions: -1, assignments, ..creatable("lost", -1, &[]) }])
    });
    b.ask::<_, C>(19, &[7], "none", |_, _| create(vec![]));
    type P = CreatePartitionsResponse;
    let grow = |name: &str, count| CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic { name: name.into(), count, ..Default::default() }],
        timeout_ms: 30_000,
        ..Default::default()
    };
    b.ask::<_, P>(37, &[0], "more", |_, _| grow("made2", 3));
    b.ask::<_, P>(37, &[3], "still more", |_, _| grow("made2", 4));
    b.ask::<_, P>(37, &[0, 3], "as many", |_, _| grow("made2", 4));
    b.ask::<_, P>(37, &[3], "fewer", |_, _| grow("made2", 1));
    b.ask::<_, P>(37, &[3], "a negative count", |_, _| grow("made2", -1));
    b.ask::<_, P>(37, &[0, 3], "an unknown topic", |_, _| grow("nowhere", 4));
    b.ask::<_, P>(37, &[3], "only validated", |_, _| CreatePartitionsRequest {
        validate_only: true,
        ..grow("made2", 9)
    });
    type D = DeleteTopicsResponse;
    let by_name = |names: &[&str]| DeleteTopicsRequest {
        topic_names: names.iter().map(|n| (*n).into()).collect(),
        topics: names
            .iter()
            .map(|n| DeleteTopicState { name: Some((*n).into()), ..Default::default() })
            .collect(),
        timeout_ms: 30_000,
    };
    let by_id = |s: &Side, name: &str| DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: None, topic_id: s.id(name) }],
        timeout_ms: 30_000,
        ..Default::default()
    };
    b.ask::<_, D>(20, &[1], "deleted", |_, _| by_name(&["made2"]));
    b.ask::<_, D>(20, &[1, 5, 6], "gone already", |_, _| by_name(&["made2"]));
    b.ask::<_, D>(20, &[6], "by an unknown id", |s, _| by_id(s, "no such name"));
    topic(b, "byid", 1, &[]);
    b.ask::<_, D>(20, &[6], "by id", |s, _| by_id(s, "byid"));
    b.ask::<_, D>(20, &[6], "by id, gone already", |s, _| by_id(s, "byid"));
    b.ask::<_, D>(20, &[6], "one of two", |_, _| by_name(&["made5", "nowhere"]));
    b.ask::<_, D>(20, &[6], "none", |_, _| by_name(&[]));
}

fn describe(kind: i8, name: &str, keys: &[&str], synonyms: bool) -> DescribeConfigsRequest {
    DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configuration_keys: Some(keys.iter().map(|k| (*k).into()).collect()),
        }],
        include_synonyms: synonyms,
        ..Default::default()
    }
}

fn alter(kind: i8, name: &str, changes: &[(&str, i8, Option<&str>)]) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: changes
                .iter()
                .map(|(k, op, v)| AlterableConfig {
                    name: (*k).into(),
                    config_operation: *op,
                    value: v.map(Into::into),
                })
                .collect(),
        }],
        ..Default::default()
    }
}

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn configs(b: &mut Both) {
    topic(b, "configured", 1, &[("retention.ms", "5000")]);
    type D = DescribeConfigsResponse;
    for key in
        ["retention.ms", "retention.bytes", "segment.bytes", "max.message.bytes", "min.insync.replicas"]
    {
        b.ask::<_, D>(32, &[1, 4], key, |_, _| describe(TOPIC, "configured", &[key], true));
    }
    b.ask::<_, D>(32, &[1, 4], "without synonyms", |_, _| {
        describe(TOPIC, "configured", &["retention.ms"], false)
    });
    b.ask::<_, D>(32, &[1, 4], "unknown key", |_, _| describe(TOPIC, "configured", &["no.such"], false));
    b.ask::<_, D>(32, &[1, 4], "unknown topic", |_, _| describe(TOPIC, "nowhere", &["retention.ms"], false));
    b.ask::<_, D>(32, &[4], "a bad topic name", |_, _| describe(TOPIC, "not/good", &["retention.ms"], false));
    b.ask::<_, D>(32, &[4], "an unknown kind", |_, _| describe(77, "configured", &["retention.ms"], false));
    b.ask::<_, D>(32, &[4], "a broker that is not one", |_, _| describe(BROKER, "x", &["node.id"], false));
    b.ask::<_, D>(32, &[4], "another broker", |_, _| describe(BROKER, "99", &["node.id"], false));
    b.ask::<_, D>(32, &[1, 4], "of the broker", |_, _| describe(BROKER, "1", &["num.partitions"], false));
    type A = IncrementalAlterConfigsResponse;
    b.ask::<_, A>(44, &[0, 1], "set", |_, _| {
        alter(TOPIC, "configured", &[("retention.ms", 0, Some("7000"))])
    });
    b.ask::<_, D>(32, &[4], "after it was set", |_, _| {
        describe(TOPIC, "configured", &["retention.ms"], true)
    });
    b.ask::<_, A>(44, &[0, 1], "delete", |_, _| alter(TOPIC, "configured", &[("retention.ms", 1, None)]));
    b.ask::<_, D>(32, &[4], "after it was deleted", |_, _| {
        describe(TOPIC, "configured", &["retention.ms"], true)
    });
    b.ask::<_, A>(44, &[1], "unknown key", |_, _| alter(TOPIC, "configured", &[("no.such", 0, Some("1"))]));
    b.ask::<_, A>(44, &[1], "a bad value", |_, _| {
        alter(TOPIC, "configured", &[("retention.ms", 0, Some("soon"))])
    });
    b.ask::<_, A>(44, &[1], "no value", |_, _| alter(TOPIC, "configured", &[("retention.ms", 0, None)]));
    b.ask::<_, A>(44, &[1], "append to what is no list", |_, _| {
        alter(TOPIC, "configured", &[("retention.ms", 2, Some("1"))])
    });
    b.ask::<_, A>(44, &[0, 1], "unknown topic", |_, _| {
        alter(TOPIC, "nowhere", &[("retention.ms", 0, Some("1"))])
    });
    b.ask::<_, A>(44, &[1], "one key twice", |_, _| {
        alter(TOPIC, "configured", &[("retention.ms", 0, Some("1")), ("retention.ms", 0, Some("2"))])
    });
    b.ask::<_, A>(44, &[1], "an unknown operation", |_, _| {
        alter(TOPIC, "configured", &[("retention.ms", 9, Some("1"))])
    });
    b.ask::<_, A>(44, &[1], "only validated", |_, _| IncrementalAlterConfigsRequest {
        validate_only: true,
        ..alter(TOPIC, "configured", &[("retention.ms", 0, Some("9"))])
    });
}

/// Configs of brokers, set while they run; in the end all is as it was.
fn broker_configs(b: &mut Both) {
    const KEY: &str = "log.cleaner.backoff.ms";
    type D = DescribeConfigsResponse;
    type A = IncrementalAlterConfigsResponse;
    let shown = |b: &mut Both, label: &str| {
        b.ask::<_, D>(32, &[4], label, |_, _| describe(BROKER, "1", &[KEY, "num.partitions"], true));
        b.ask::<_, D>(32, &[4], label, |_, _| describe(BROKER, "", &[KEY], true));
    };
    shown(b, "of a broker, never set");
    b.ask::<_, A>(44, &[0, 1], "for all brokers", |_, _| alter(BROKER, "", &[(KEY, 0, Some("20000"))]));
    shown(b, "of a broker, set for all");
    b.ask::<_, A>(44, &[1], "for one broker", |_, _| alter(BROKER, "1", &[(KEY, 0, Some("30000"))]));
    shown(b, "of a broker, set for it");
    for (label, name, change) in [
        ("another broker", "99", (KEY, 0, Some("1"))),
        ("no broker's number", "x", (KEY, 0, Some("1"))),
        ("read at the start only", "1", ("node.id", 0, Some("2"))),
        ("a broker's bad value", "1", (KEY, 0, Some("soon"))),
        ("a broker's value out of range", "1", (KEY, 0, Some("-5"))),
        ("a broker's config without a value", "1", (KEY, 0, None)),
        ("a broker's config that was not set", "1", ("log.retention.ms", 1, None)),
        ("append to a broker's number", "1", (KEY, 2, Some("1"))),
    ] {
        b.ask::<_, A>(44, &[1], label, |_, _| alter(BROKER, name, &[change]));
    }
    for name in ["1", ""] {
        b.ask::<_, A>(44, &[1], "a broker's, deleted", |_, _| alter(BROKER, name, &[(KEY, 1, None)]));
    }
    shown(b, "of a broker, deleted");
}

fn views(b: &mut Both) {
    type M = MetadataResponse;
    topic(b, "seen", 3, &[]);
    b.ask::<_, M>(3, &[0, 1, 5, 8, 9, 13], "of a topic", |_, _| metadata("seen"));
    b.ask::<_, M>(3, &[4, 9, 13], "of an unknown topic", |_, _| metadata("nowhere"));
    b.ask::<_, M>(3, &[4, 13], "of a bad name", |_, _| metadata("not/good"));
    b.ask::<_, M>(3, &[1, 13], "of no topics", |_, _| MetadataRequest {
        topics: Some(vec![]),
        ..Default::default()
    });
    b.ask::<_, M>(3, &[12, 13], "by id", |s, _| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id: s.id("seen"), name: None }]),
        ..Default::default()
    });
    b.ask::<_, M>(3, &[12, 13], "by an unknown id", |_, _| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id: protocol::Uuid([7; 16]), name: None }]),
        ..Default::default()
    });
    type T = DescribeTopicPartitionsResponse;
    let partitions = |names: &[&str], limit: i32| DescribeTopicPartitionsRequest {
        topics: names.iter().map(|n| TopicRequest { name: (*n).into() }).collect(),
        response_partition_limit: limit,
        ..Default::default()
    };
    b.ask::<_, T>(75, &[0], "of a topic", |_, _| partitions(&["seen"], 2000));
    b.ask::<_, T>(75, &[0], "some of them", |_, _| partitions(&["seen"], 2));
    b.ask::<_, T>(75, &[0], "of two", |_, _| partitions(&["seen", "configured"], 2000));
    b.ask::<_, T>(75, &[0], "of an unknown topic", |_, _| partitions(&["neverseen"], 2000));
    b.ask::<_, T>(75, &[0], "of a bad name", |_, _| partitions(&["not/good"], 2000));
    b.ask::<_, T>(75, &[0], "of known and unknown", |_, _| partitions(&["neverseen", "seen"], 2000));
    let on = |topic: &str, partition_index| DescribeTopicPartitionsRequest {
        cursor: Some(Cursor { topic_name: topic.into(), partition_index }),
        ..partitions(&["seen", "configured"], 2000)
    };
    b.ask::<_, T>(75, &[0], "on from a partition", |_, _| on("seen", 1));
    b.ask::<_, T>(75, &[0], "on from an unknown topic", |_, _| on("neverseen", 0));
    b.ask::<_, T>(75, &[0], "on from before the first partition", |_, _| on("seen", -1));
    type V = ApiVersionsResponse;
    let named = |name: &str, version: &str| ApiVersionsRequest {
        client_software_name: name.into(),
        client_software_version: version.into(),
    };
    b.ask::<_, V>(18, &[3, 4], "without a name", |_, _| named("", ""));
    b.ask::<_, V>(18, &[3, 4], "a bad name", |_, _| named("a b", "1"));
    b.ask::<_, V>(18, &[3, 4], "a bad version", |_, _| named("beside", "1 2"));
    b.ask::<_, V>(18, &[3, 4], "a name that begins with a dot", |_, _| named(".beside", "1"));
    type C = DescribeClusterResponse;
    b.ask::<_, C>(60, &[0, 1, 2], "brokers", |_, _| DescribeClusterRequest {
        endpoint_type: 1,
        ..Default::default()
    });
    b.ask::<_, C>(60, &[1], "controllers of a broker", |_, _| DescribeClusterRequest {
        endpoint_type: 2,
        ..Default::default()
    });
    b.ask::<_, C>(60, &[1, 2], "an unknown kind", |_, _| DescribeClusterRequest {
        endpoint_type: 9,
        ..Default::default()
    });
    b.ask::<_, C>(60, &[2], "fenced brokers, too", |_, _| DescribeClusterRequest {
        endpoint_type: 1,
        include_fenced_brokers: true,
        ..Default::default()
    });
    b.ask::<_, C>(60, &[2], "fenced controllers of a broker", |_, _| DescribeClusterRequest {
        endpoint_type: 2,
        include_fenced_brokers: true,
        ..Default::default()
    });
}
