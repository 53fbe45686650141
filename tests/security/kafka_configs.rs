//! Every broker config of Kafka's, on a running broker and at the start: none is called unknown.

use lipno_tests::client::Client;
use lipno_tests::secure::Secured;
use protocol::message::k32_describe_configs::request::DescribeConfigsResource;
use protocol::message::k32_describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::message::k33_alter_configs::{AlterConfigsRequest, AlterConfigsResponse, request as whole};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, request as incremental,
};

const BROKER: i8 = 4;

fn names() -> Vec<&'static str> {
    let lines = include_str!("../../broker/src/config/source/kafka_names.txt").lines();
    let names: Vec<&str> = lines.filter(|line| !line.starts_with('#')).collect();
    assert!(names.len() > 350, "{}", names.len());
    names
}

/// The message of both APIs, which must be the same; empty if the config is taken.
fn set(c: &mut Client, name: &str, value: &str, validate_only: bool) -> String {
    let configs = vec![whole::AlterableConfig { name: name.into(), value: Some(value.into()) }];
    let resources =
        vec![whole::AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs }];
    let old: AlterConfigsResponse = c.call(33, 2, &AlterConfigsRequest { resources, validate_only: true });
    let configs = vec![incremental::AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    }];
    let resources =
        vec![incremental::AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs }];
    let new: IncrementalAlterConfigsResponse =
        c.call(44, 1, &IncrementalAlterConfigsRequest { resources, validate_only });
    let (old, new) = (&old.responses[0], &new.responses[0]);
    assert_eq!((old.error_code, &old.error_message), (new.error_code, &new.error_message), "{name}");
    let message = new.error_message.as_ref().map(|text| text.to_string()).unwrap_or_default();
    assert_eq!(new.error_code == 0, message.is_empty(), "{name}");
    message
}

#[test]
fn a_running_broker_keeps_a_config_or_says_why_not() {
    let s = Secured::start(&["node.id=1"]);
    let c = &mut s.admin();
    for name in names() {
        for key in ["", "listener.name.clients.", "listener.name.clear.plain."]
            .map(|prefix| format!("{prefix}{name}"))
        {
            let why = set(c, &key, "1048576", true);
            assert!(!why.contains("unknown") && !why.contains("did you mean"), "{why}");
        }
    }
    for (key, words) in [
        ("listener.name.clients.ssl.keystore.location", "reads them again"),
        ("listener.name.clear.plain.sasl.jaas.config", "lipno user"),
        ("listener.name.clients.max.connections", "set max.connections"),
        ("sasl.kerberos.kinit.cmd", "no Kerberos"),
        ("metric.reporters", "no JVM"),
        ("ssl.protocol", "no JVM"),
        ("sasl.mechanism.inter.broker.protocol", "secret"),
        ("max.connections.per.ip.overrides", "every address"),
        ("queued.max.requests", "no counterpart"),
        ("broker.id", "at the start only"),
        ("remote.log.reader.thread", "did you mean 'remote.log.reader.threads'"),
    ] {
        let why = set(c, key, "hunter2", true);
        assert!(why.contains(words) && !why.contains("hunter2"), "{why}");
    }
    assert!(set(c, "remote.log.reader.threads", "0", true).contains("between 1 and"));
    for key in ["group.consumer.assignment.interval.ms", "remote.log.manager.copy.max.bytes.per.second"] {
        assert_eq!(set(c, key, "1000", false), "");
        let asked = DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: "1".into(),
            configuration_keys: Some(vec![key.into()]),
        };
        let told: DescribeConfigsResponse =
            c.call(32, 4, &DescribeConfigsRequest { resources: vec![asked], ..Default::default() });
        assert_eq!(told.results[0].configs[0].value, Some("1000".into()));
    }
}

/// A start names all that it refuses in one message, so one start judges all names.
#[test]
fn a_start_calls_none_unknown() {
    let mut all = names();
    all.extend(["leader.replication.throttled.rate", "follower.replication.throttled.rate"]);
    for protocol in ["PLAINTEXT", "SASL_PLAINTEXT"] {
        let mut s = Secured::planned(&[]);
        s.spec.sets = all.iter().map(|name| format!("{name}=")).collect();
        s.spec.sets.extend([format!("listeners={protocol}://127.0.0.1:0"), "no.such.config=1".into()]);
        s.spec.sets.extend(
            all.iter().filter(|n| n.starts_with("sasl.") || n.starts_with("ssl.")).map(|n| format!("{n}=x")),
        );
        s.run().unwrap_err();
        let log = s.log();
        let unknown: Vec<&str> = log.lines().filter(|line| line.contains("unknown config")).collect();
        assert!(matches!(unknown[..], [only] if only.contains("no.such.config")), "{unknown:?}");
    }
}
