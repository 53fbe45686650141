//! What people bring along from Apache Kafka starts as it is: the keys and values of its shipped file and of its images' compose
//! examples.

use crate::cli::Args;
use lipno_broker::config::listeners::advertised_for;
use lipno_broker::config::{BrokerConfig, ConfigError};
use std::ffi::OsString;
use std::path::Path;

/// Keys and values of `server.properties` as Kafka 4.3 ships it.
const SHIPPED: &str = "\
    process.roles=broker,controller\n\
    node.id=1\n\
    controller.quorum.bootstrap.servers=localhost:9093\n\
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
    inter.broker.listener.name=PLAINTEXT\n\
    advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
    controller.listener.names=CONTROLLER\n\
    listener.security.protocol.map=\
    CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
    num.network.threads=3\n\
    num.io.threads=8\n\
    socket.send.buffer.bytes=102400\n\
    socket.receive.buffer.bytes=102400\n\
    socket.request.max.bytes=104857600\n\
    log.dirs=/tmp/kraft-combined-logs\n\
    num.partitions=1\n\
    num.recovery.threads.per.data.dir=1\n\
    offsets.topic.replication.factor=1\n\
    share.coordinator.state.topic.replication.factor=1\n\
    share.coordinator.state.topic.min.isr=1\n\
    transaction.state.log.replication.factor=1\n\
    transaction.state.log.min.isr=1\n\
    log.retention.hours=168\n\
    log.segment.bytes=1073741824\n\
    log.retention.check.interval.ms=300000\n";

/// Variables of a broker with a listener inside and one outside of the containers' network.
const TWO_LISTENERS: [(&str, &str); 13] = [
    ("KAFKA_NODE_ID", "1"),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    ),
    ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@broker:29093"),
    ("KAFKA_LISTENERS", "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092"),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
    ("KAFKA_LOG_DIRS", "/tmp/kraft-combined-logs"),
];

fn config(file: Option<(&str, &str)>, vars: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let path = file.map(|(name, text)| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    });
    let args = Args { config: path, ..Args::default() };
    args.config(vars.iter().map(|(k, v)| (OsString::from(k), OsString::from(v))))
}

#[test]
fn the_shipped_file() {
    for text in [SHIPPED.to_string(), format!("\u{feff}{}", SHIPPED.replace('\n', "\r\n"))] {
        let c = config(Some(("server.properties", &text)), &[]).unwrap();
        let names: Vec<String> = c.listeners.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["PLAINTEXT://:9092"]);
        assert_eq!(c.advertised_listeners[0].host, "localhost");
        let dir = Path::new("/tmp/kraft-combined-logs");
        assert_eq!((c.log_dirs, c.metadata_log_dir), (vec![dir.to_path_buf()], dir.join("raft")));
        assert_eq!(c.data_dir, dir, "the lake lies there, too");
        assert_eq!(c.topic_defaults.0["retention.ms"], "604800000");
        assert_eq!(c.remarks.len(), 1, "{:?}", c.remarks);
        assert!(
            c.remarks[0].ends_with(": num.io.threads, num.recovery.threads.per.data.dir"),
            "{:?}",
            c.remarks
        );
    }
}

#[test]
fn the_images_variables() {
    let c = config(None, &TWO_LISTENERS).unwrap();
    assert_eq!((c.cluster_id.as_deref(), c.remarks.len()), (Some("4L6g3nShT-eMCtK--X86sw"), 0));
    let told =
        |i: usize| advertised_for(&c.listeners, &c.advertised_listeners, &c.listeners[i]).unwrap().port;
    assert_eq!((c.listeners.len(), c.listeners[0].port, told(0), told(1)), (2, 9092, 9092, 19092));
    let alone = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://broker:9092")];
    assert_eq!(config(None, &alone).unwrap().listeners[0].to_string(), "PLAINTEXT://0.0.0.0:9092");
}

#[test]
fn variables_win_over_kafkas_file_and_lose_to_lipnos() {
    let vars = [("KAFKA_NUM_PARTITIONS", "2")];
    assert_eq!(config(Some(("server.properties", SHIPPED)), &vars).unwrap().num_partitions, 2);
    assert_eq!(config(Some(("lipno.toml", "num.partitions = 3")), &vars).unwrap().num_partitions, 3);
}

#[test]
fn spellings_that_kafka_takes() {
    let text = "auto.create.topics.enable=False\nconnections.max.idle.ms=-1\nmax.connections=2147483647\n\
                group.max.size=2147483647\nlisteners=PLAINTEXT://localhost:9092";
    let c = config(Some(("server.properties", text)), &[]).unwrap();
    assert!(!c.auto_create_topics);
    assert_eq!(c.net.idle_ms, lipno_broker::limits::INTERVAL_MS_MAX);
    assert_eq!(c.net.connections_max, lipno_broker::config::NetConfig::default().connections_max);
}

#[test]
fn what_cannot_be_done_is_said_at_once() {
    let text = "listeners=SASL_SSL://:9092\nadvertised.listeners=SASL_SSL://h:9092\ndefault.replication.factor=0\n\
                controller.quorum.voters=1@a:1,b:1\nauthorizer.class.name=a.B\nsasl.enabled.mechanisms=PLAIN";
    let message = config(Some(("server.properties", text)), &[]).unwrap_err().to_string();
    for key in [
        "ssl.keystore.location",
        "default.replication.factor=0",
        "controller.quorum.voters=",
        "authorizer.class",
    ] {
        assert!(message.contains(&format!("\n  {key}")), "{key} in {message}");
    }
}

#[test]
fn the_compose_file_of_three_brokers() {
    let text = include_str!("../../examples/compose/cluster.yaml");
    let pairs = text.lines().filter_map(|line| line.trim().split_once(": "));
    // Of variables that each broker has, the last broker's count.
    let mut vars: Vec<(&str, &str)> = pairs.filter(|(name, _)| name.starts_with("KAFKA_")).collect();
    vars.extend([
        ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "3"),
        ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "2"),
        ("KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR", "3"),
    ]);
    let c = config(None, &vars).unwrap();
    assert_eq!((c.node_id, c.listeners.len(), c.cluster.voters.len(), c.remarks), (3, 2, 3, vec![]));
    assert_eq!((c.cluster.offsets_replication_factor, c.cluster.transactions_min_isr), (Some(3), Some(2)));
    assert_eq!(c.cluster.advertised_peer.unwrap().authority(), "lipno-3:9093");
}
