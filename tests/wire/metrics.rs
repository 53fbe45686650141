//! What /metrics tells of topics and groups that come, are read and go.

use crate::disk::metrics;
use crate::requests::{batch, commit, fetch, make_topic, produce};
use crate::server::{Case, Server, alone, assert_no_panics};
use lipno_tests::client::Client;
use protocol::message::k00_produce::ProduceResponse;
use protocol::message::k01_fetch::FetchResponse;
use protocol::message::k08_offset_commit::OffsetCommitResponse;
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::message::k42_delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The value of one series.
fn value(text: &str, series: &str) -> Option<u64> {
    text.lines().find_map(|l| l.strip_prefix(series)?.strip_prefix(' ')).map(|n| n.parse().unwrap())
}

#[test]
fn what_is_read_counts_once_and_what_is_deleted_is_gone() {
    let case = Case::new(&[]);
    let mut c = Client::connect(case.address());
    make_topic(&mut c, "m", 1);
    // Waits until 1,000 bytes are there, and looks at the log with each record that comes.
    let mut waiting = Client::connect(case.address());
    let mut q = fetch("m", 0);
    (q.min_bytes, q.max_wait_ms) = (1_000, 10_000);
    waiting.send_request(1, 12, &q);
    let mut sent = 0;
    while sent < 1_000 {
        let records = batch(&[&[7; 60], &[8; 60]]);
        sent += records.len();
        let a: ProduceResponse = c.call(0, 9, &produce("m", 0, records, -1));
        assert_eq!(a.responses[0].partition_responses[0].error_code, 0);
    }
    let got: FetchResponse = waiting.read_answer(1, 12).unwrap();
    let bytes = got.responses[0].partitions[0].records.as_ref().unwrap().len() as u64;
    assert_eq!(bytes, sent as u64);
    let text = metrics(case.server.http);
    let batches = sent as u64 / batch(&[&[7; 60], &[8; 60]]).len() as u64;
    for (name, want) in [("bytes", bytes), ("records", 2 * batches)] {
        for way in ["in", "out"] {
            let series = format!("lipno_topic_{name}_{way}_total{{topic=\"m\"}}");
            assert_eq!(value(&text, &series), Some(want), "{series}");
        }
    }
    // A batch that comes in part is no record yet.
    let one = bytes / batches;
    let mut q = fetch("m", 1);
    q.topics[0].partitions[0].partition_max_bytes = (3 * one + 10) as i32;
    let _: FetchResponse = c.call(1, 12, &q);
    let after = value(&metrics(case.server.http), "lipno_topic_records_out_total{topic=\"m\"}").unwrap();
    assert_eq!(after, 2 * batches + 5, "three batches, from the second record of the first");

    let f = FindCoordinatorRequest { coordinator_keys: vec!["g\"1".into()], ..Default::default() };
    lipno_tests::wait::until("the coordinator is there", || {
        let a: FindCoordinatorResponse = c.call(10, 4, &f);
        a.coordinators[0].error_code == 0
    });
    let a: OffsetCommitResponse = c.call(8, 8, &commit("g\"1", "m", 1));
    assert_eq!(a.topics[0].partitions[0].error_code, 0);
    let lag = "lipno_consumer_lag{group=\"g\\\"1\",topic=\"m\",partition=\"0\"}";
    assert_eq!(value(&metrics(case.server.http), lag), Some(2 * batches - 1));
    let d: DeleteGroupsResponse = c.call(42, 2, &DeleteGroupsRequest { groups_names: vec!["g\"1".into()] });
    assert_eq!(d.results[0].error_code, 0);
    assert_eq!(value(&metrics(case.server.http), lag), None);
    let q = DeleteTopicsRequest { topic_names: vec!["m".into()], timeout_ms: 10_000, ..Default::default() };
    let _: DeleteTopicsResponse = c.call(20, 5, &q);
    assert!(!metrics(case.server.http).contains("topic=\"m\""), "nothing is left of it");
    drop((c, waiting));
    case.finish();
}

/// Every series of every gauge but those that only grow: the clock, the metadata's version, and the logs of internal topics. The
/// space of the file system is left out, too, because others write to it.
fn gauges(http: SocketAddr) -> BTreeMap<String, String> {
    let text = metrics(http);
    let names: Vec<&str> =
        text.lines().filter_map(|l| l.strip_prefix("# TYPE ")?.strip_suffix(" gauge")).collect();
    assert!(names.contains(&"lipno_connections") && names.contains(&"lipno_log_size_bytes"), "{names:?}");
    let of = |series: &str| names.contains(&series.split('{').next().unwrap_or_default());
    let series = text.lines().filter(|l| !l.starts_with('#')).filter_map(|l| l.rsplit_once(' '));
    let is_space = |name: &str| name.starts_with("lipno_log_dir_") && name.contains("_bytes");
    let ours = series
        .filter(|(name, _)| !is_space(name) && *name != "lipno_clock_seconds")
        .filter(|(name, _)| of(name) && *name != "lipno_metadata_version" && !name.contains("topic=\"__"));
    ours.map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

#[test]
fn every_gauge_is_back_where_it_was_once_all_have_gone() {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[("max.connections", "5")]).unwrap();
    let mut first = Client::connect(server.address);
    make_topic(&mut first, "stays", 1);
    assert_eq!(gauges(server.http)["lipno_connections"], "1");
    drop(first);
    lipno_tests::wait::until("it has left", || gauges(server.http)["lipno_connections"] == "0");
    let mut before = gauges(server.http);

    let mut c = Client::connect(server.address);
    make_topic(&mut c, "m", 2);
    let a: ProduceResponse = c.call(0, 9, &produce("m", 0, batch(&[&[7; 60]]), -1));
    assert_eq!(a.responses[0].partition_responses[0].error_code, 0);
    lipno_tests::wait::until("the coordinator is there", || {
        let a: OffsetCommitResponse = c.call(8, 8, &commit("g", "m", 1));
        a.topics[0].partitions[0].error_code == 0
    });
    // Four that wait for records, or say nonsense, and some for whom there is no place.
    let mut others: Vec<Client> = (0..9).map(|_| Client::connect(server.address)).collect();
    others.iter_mut().step_by(2).for_each(|o| o.send_request(1, 12, &fetch("m", 1)));
    others.iter_mut().skip(1).step_by(2).for_each(|o| o.send(&[255; 9]));
    let busy = gauges(server.http);
    let size = batch(&[&[7; 60]]).len().to_string();
    assert_eq!(busy["lipno_log_size_bytes{topic=\"m\",partition=\"0\"}"], size);
    assert_eq!(busy["lipno_log_size_bytes{topic=\"m\",partition=\"1\"}"], "0");
    assert_eq!(busy["lipno_consumer_lag{group=\"g\",topic=\"m\",partition=\"0\"}"], "0");

    let q = DeleteTopicsRequest { topic_names: vec!["m".into()], timeout_ms: 10_000, ..Default::default() };
    let _: DeleteTopicsResponse = c.call(20, 5, &q);
    drop((c, others));
    // The commit has made the offsets topic, whose two partitions stay.
    assert_eq!(before.insert("lipno_partitions_led".into(), "3".into()).unwrap(), "1");
    lipno_tests::wait::until("all is as it was", || gauges(server.http) == before);
    server.stop();
    assert_no_panics();
}
