//! docs/internals/flows.md against the code: one produce and one fetch are sent, the marks that they pass are the page's steps.

use bytes::Bytes;
use lipno_tests::broker::config;
use lipno_tests::client::Client;
use protocol::Records;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k01_fetch::request::{FetchPartition, FetchTopic};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k03_metadata::request::MetadataRequestTopic;
use protocol::message::k03_metadata::{MetadataRequest, MetadataResponse};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::collections::BTreeSet;

/// Steps that the page lists: lines that start with `**produce.N**`.
fn steps_of_page() -> BTreeSet<String> {
    let text =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/internals/flows.md")).unwrap();
    text.lines()
        .filter_map(|l| l.strip_prefix("**")?.split_once("**"))
        .map(|(step, _)| step.to_string())
        .filter(|s| s.starts_with("produce.") || s.starts_with("fetch."))
        .collect()
}

fn batch() -> Bytes {
    let mut b = BatchBuilder::new(Codec::None);
    b.push(NewRecord { value: Some(b"x"), ..NewRecord::default() });
    b.finish().unwrap()
}

fn produce() -> ProduceRequest {
    let partition = PartitionProduceData { index: 0, records: Some(Records::Bytes(batch())) };
    ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: "flows".into(),
            partition_data: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn fetch(offset: i64) -> FetchRequest {
    let p = FetchPartition {
        partition: 0,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic { topic: "flows".into(), partitions: vec![p], ..Default::default() }],
        ..Default::default()
    }
}

#[test]
fn the_page_is_what_happens() {
    let dir = tempfile::tempdir().unwrap();
    let rt = tokio::runtime::Runtime::new().unwrap();
    let broker = rt.block_on(lipno::run::start(config(dir.path(), &[]))).unwrap();
    let mut c = Client::connect(broker.addresses[0]);
    let topic = MetadataRequestTopic { name: Some("flows".into()), ..Default::default() };
    let q =
        MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: true, ..Default::default() };
    let m: MetadataResponse = c.call(3, 9, &q);
    assert_eq!(m.topics[0].error_code, 0);
    lipno_broker::flow::watch();
    let p: ProduceResponse = c.call(0, 9, &produce());
    assert_eq!(p.responses[0].partition_responses[0].error_code, 0);
    let f: FetchResponse = c.call(1, 12, &fetch(0));
    assert!(f.responses[0].partitions[0].records.as_ref().is_some_and(|r| !r.is_empty()));
    // The end of the log: this one is parked until its time is over.
    let f: FetchResponse = c.call(1, 12, &fetch(1));
    assert!(f.responses[0].partitions[0].records.as_ref().is_some_and(|r| r.is_empty()));
    let seen: BTreeSet<String> = lipno_broker::flow::seen().into_iter().map(String::from).collect();
    assert_eq!(seen, steps_of_page(), "docs/internals/flows.md and the flow! marks differ");
    rt.block_on(broker.stop());
}
