//! Tables that are lost, and begin again from the log.

use crate::sole_writer::*;
use lipno::run::Running;
use lipno_tests::client::Client;
use protocol::message::k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::records::Codec;
use serde_json::{Value, json};

/// The status and the body.
fn again(broker: &Running, method: &str, topic: &str) -> (u16, Value) {
    let said = ask(broker, method, &format!("/lake/v1/topics/{topic}/begin-again"));
    (said[9..12].parse().unwrap(), serde_json::from_str(said.split_once("\r\n\r\n").unwrap().1).unwrap())
}

#[test]
fn after_the_loss_of_the_lake_a_table_has_what_its_log_has_and_a_gap() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    for topic in ["t", "quiet", "empty"] {
        c.create_topic(topic, 2, &[]).unwrap();
    }
    for (topic, partition) in [("t", 0), ("t", 1), ("quiet", 0)] {
        c.produce(topic, partition, batch(0, 4, Codec::None)).unwrap();
        c.produce(topic, partition, batch(4, 6, Codec::None)).unwrap();
    }
    wait_committed(&broker, "t", &[10, 10]);
    wait_committed(&broker, "quiet", &[10]);
    assert_table_is(&broker, "empty", &writer.lake().join("lipno/empty"));
    let partitions = vec![DeleteRecordsPartition { partition_index: 1, offset: 4 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let _: DeleteRecordsResponse = c.call(21, 1, &DeleteRecordsRequest { topics, timeout_ms: 5_000 });
    assert_eq!((again(&broker, "GET", "t").0, again(&broker, "POST", "t").0), (409, 409), "it is whole");
    writer.stop(broker);

    std::fs::remove_dir_all(writer.lake()).unwrap();
    let broker = writer.start(&[]);
    Client::connect(broker.addresses[0]).produce("t", 0, batch(10, 5, Codec::None)).unwrap();
    let (status, plan) = again(&broker, "GET", "t");
    assert_eq!(
        (status, &plan["missing"]),
        (200, &json!([{"partition": 1, "below": 4, "compacted_below": 4}]))
    );
    assert_eq!((location(&broker, "t").as_str(), &plan["location"]), ("lipno/t", &Value::Null));
    for topic in ["t", "quiet", "empty"] {
        assert_eq!(again(&broker, "POST", topic).0, 200);
    }
    wait_committed(&broker, "t", &[15, 10]);
    wait_committed(&broker, "quiet", &[10]);
    let folder = |topic| writer.lake().join(location(&broker, topic));
    until("the empty table is there", || folder("empty").join("metadata/version-hint.text").exists());
    ["t", "quiet", "empty"].into_iter().for_each(|topic| assert_table_is(&broker, topic, &folder(topic)));
    let kept =
        expected(&[15, 10]).into_iter().filter(|(partition, offset, _)| *partition == 0 || *offset >= 4);
    assert_eq!(live_rows(&folder("t")), kept.collect::<Vec<_>>());
    let verdict = ask(&broker, "GET", "/lake/v1/topics/t/verify");
    assert!(verdict.contains("\"ok\":true") && verdict.contains("\"gaps\":[[0,4]]"), "{verdict}");
    assert_eq!(again(&broker, "POST", "t").0, 409, "it is whole again");
    writer.stop(broker);
}

#[test]
fn rows_that_wait_for_the_lost_table_are_converted_again_and_its_files_stay() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 2, &[]).unwrap();
    c.produce("t", 0, batch(0, 10, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[10]);
    writer.stop(broker);
    let old = writer.lake().join("lipno/t");
    std::fs::remove_dir_all(old.join("metadata")).unwrap();
    let sweeps = [("lake.upkeep.interval.ms", "100"), ("lake.orphan.age.ms", "1000")];
    let broker = writer.start(&sweeps);
    // The partition has no offset in either table, so the offsets cannot tell which one this range is for.
    Client::connect(broker.addresses[0]).produce("t", 1, batch(0, 5, Codec::None)).unwrap();
    until("its file waits for a commit", || glob(&old).len() == 2);
    assert_eq!(again(&broker, "POST", "t").1["missing"], json!([]));
    wait_committed(&broker, "t", &[10, 5]);
    let new = writer.lake().join(location(&broker, "t"));
    assert_table_is(&broker, "t", &new);
    assert_eq!(live_rows(&new), expected(&[10, 5]));
    writer.stop(broker);
    writer.stop(writer.start(&sweeps));
    assert_eq!(rows(&old), expected(&[10, 5]));
}

fn until_status_has(broker: &Running, words: &str) {
    until(words, || ask(broker, "GET", "/cluster/v1/status").contains(words));
}

const LACKS: &str = "tables lack files, as seen by broker";
const HEALTHY: &str = "\"is_healthy\":true";

#[test]
fn a_lost_file_is_told_also_when_the_log_no_longer_has_its_records() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 2, &[]).unwrap();
    c.produce("t", 1, batch(0, 4, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[0, 4]);
    let file = glob(&writer.lake().join("lipno/t")).remove(0);
    c.produce("t", 0, batch(0, 10, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[10, 4]);
    let partitions = vec![DeleteRecordsPartition { partition_index: 1, offset: 4 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let _: DeleteRecordsResponse = c.call(21, 1, &DeleteRecordsRequest { topics, timeout_ms: 5_000 });
    let bytes = std::fs::read(&file).unwrap();
    let is_told = |words: &str| {
        assert!(ask(&broker, "GET", "/lake/v1/topics/t/verify").contains("\"ok\":false"));
        until_status_has(&broker, LACKS);
        let (status, plan) = again(&broker, "GET", "t");
        assert!(
            status == 200 && plan["intact_rows"] == 10 && plan["lost"].to_string().contains(words),
            "{plan}"
        );
    };
    std::fs::write(&file, "").unwrap();
    is_told("has only 0 of");
    std::fs::remove_file(&file).unwrap();
    is_told("is missing");
    let said = ask(&broker, "POST", "/lake/v1/topics/t/rebuild");
    assert!(said.contains("is missing, and the rebuild needs such a file"), "{said}");
    std::fs::write(&file, bytes).unwrap();
    until_status_has(&broker, HEALTHY);
    assert_proved(&broker, "t");
    writer.stop(broker);
}

#[test]
fn a_table_whose_folder_goes_takes_no_more_rows_and_begins_again_although_its_topic_is_deleted() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    c.produce("t", 0, batch(0, 10, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[10]);
    let old = writer.lake().join("lipno/t");
    assert_table_is(&broker, "t", &old);
    std::fs::rename(&old, writer.dir.path().join("away")).unwrap();
    until_status_has(&broker, LACKS);
    c.produce("t", 0, batch(10, 5, Codec::None)).unwrap();
    c.delete_topic("t").unwrap();
    until_status_has(&broker, "tables stand still");
    let (status, plan) = again(&broker, "POST", "t");
    assert_eq!((status, &plan["missing"]), (200, &json!([])), "{plan}");
    until("the log has gone", || again(&broker, "GET", "t").0 == 404);
    let new = plan["location"].as_str().unwrap().strip_prefix("file://").unwrap();
    assert_eq!(rows(new.as_ref()), expected(&[15]));
    until_status_has(&broker, HEALTHY);
    writer.stop(broker);
}
