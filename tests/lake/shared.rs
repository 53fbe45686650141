//! Quiet partitions share files: what readers, proofs, merges, wider columns, rebuilds, restarts and retention make of them.

use crate::sole_writer::*;
use lipno::run::Running;
use lipno_tests::client::Client;
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::message::k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::path::Path;

const PARTITIONS: i32 = 40;

fn is_shared(path: &Path) -> bool {
    path.to_string_lossy().contains("/kp=many/")
}

/// Gives each partition some records, of which every seventh has none; the ends. All in one request, so that they come into
/// one commit, or two.
fn fill(c: &mut Client, topic: &str, ends: &mut [i64]) {
    let mut batches = Vec::new();
    for (p, end) in ends.iter_mut().enumerate().filter(|(p, _)| p % 7 != 3) {
        let n = 1 + p as i64 % 3;
        batches.push((p as i32, batch(*end, n, Codec::Lz4)));
        *end += n;
    }
    c.produce_all(topic, batches).unwrap();
}

fn quiet_partitions_share_files_for_all_of_their_life(writer: SoleWriter) {
    let rare = [("lake.commit.interval.ms", "1000")];
    let broker = writer.start(&rare);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", PARTITIONS, &[]).unwrap();
    let folder = writer.lake().join("lipno/t");
    let mut ends = vec![0; PARTITIONS as usize];
    for round in 1..=9 {
        fill(&mut c, "t", &mut ends);
        wait_committed(&broker, "t", &ends);
        assert!(glob(&folder).len() <= 2 * round, "{:?}", glob(&folder));
    }
    assert!(glob(&folder).iter().any(|f| is_shared(f)));
    assert_eq!(rows(&folder), expected(&ends));
    assert_table_is(&broker, "t", &folder);
    assert_proved(&broker, "t");
    writer.stop(broker);

    // A kill may leave one that was stored and not committed: as if the broker had been killed before the last commit.
    let orphan = glob(&folder).into_iter().rfind(|f| is_shared(f)).unwrap();
    let stays = glob(&folder).len();
    let broker = writer.start(&rare);
    assert!(orphan.exists() && glob(&folder).len() == stays, "what is committed stays");
    writer.stop(broker);

    let often = [("lake.upkeep.interval.ms", "200"), ("lake.commit.interval.ms", "1000")];
    let broker = writer.start(&often);
    let mut c = Client::connect(broker.addresses[0]);
    until("they are merged", || live(&folder).len() <= 3);
    assert_eq!(live_rows(&folder), expected(&ends));
    assert_proved(&broker, "t");
    // One partition becomes busy, and has files of its own.
    let value = vec![b'x'; 400_000];
    let mut b = BatchBuilder::new(Codec::None);
    b.push(NewRecord { value: Some(&value), ..NewRecord::default() });
    c.produce("t", 5, b.finish().unwrap()).unwrap();
    let busy = ends[5];
    ends[5] += 1;
    fill(&mut c, "t", &mut ends);
    wait_committed(&broker, "t", &ends);
    assert_proved(&broker, "t");
    let answer = ask(&broker, "POST", "/lake/v1/topics/t/rebuild");
    let files =
        answer.split_once("\"files\":").and_then(|(_, rest)| rest.split(',').next()?.parse::<usize>().ok());
    // Two of each day, if this one ends just now.
    assert!(
        files.is_some_and(|n| (2..=4).contains(&n)),
        "the busy partition has its own, the others share: {answer}"
    );
    until("the newest version is copied", || {
        let found = live_rows(&folder);
        let mut want = expected(&ends);
        want.iter_mut().filter(|(p, o, _)| (*p, *o) == (5, busy)).for_each(|r| r.2 = "x".repeat(400_000));
        found == want
    });
    assert_proved(&broker, "t");
    writer.stop(broker);

    let broker = writer.start(&[&often[..], &[("lake.retention.ms", "1")]].concat());
    until("old rows are out", || {
        let (metadata, files) = table(&folder);
        files.is_empty() && metadata.starts().get(&39) == Some(&ends[39])
    });
    assert_proved(&broker, "t");
    writer.stop(broker);
}

fn columns_of_shared_files_become_wider_and_rows_outlive_the_log(writer: SoleWriter) {
    let more = [("lake.commit.interval.ms", "500"), ("lake.upkeep.interval.ms", "200")];
    for format in ["raw+typed", "typed"] {
        let topic = format.replace('+', "_");
        let broker = writer.start(&more);
        let mut c = Client::connect(broker.addresses[0]);
        c.create_topic(&topic, 20, &[("lake.format", format)]).unwrap();
        for (round, text) in [r#"{"price":10}"#, r#"{"price":10.5}"#, r#"{"price":3}"#].iter().enumerate() {
            for p in 0..20 {
                let mut b = BatchBuilder::new(Codec::None);
                b.push(NewRecord { value: Some(text.as_bytes()), ..NewRecord::default() });
                c.produce(&topic, p, b.finish().unwrap()).unwrap();
            }
            wait_committed(&broker, &topic, &[round as i64 + 1; 20]);
            assert_proved(&broker, &topic);
        }
        // The log forgets: what is rebuilt comes from the shared files.
        let partitions = (0..20).map(|partition_index| DeleteRecordsPartition { partition_index, offset: 3 });
        let all = DeleteRecordsTopic { name: topic.as_str().into(), partitions: partitions.collect() };
        let q = DeleteRecordsRequest { topics: vec![all], timeout_ms: 10_000 };
        let a: DeleteRecordsResponse = c.call(21, 2, &q);
        assert!(a.topics[0].partitions.iter().all(|p| p.error_code == 0));
        let answer = ask(&broker, "POST", &format!("/lake/v1/topics/{topic}/rebuild"));
        assert!(answer.contains("\"version\""), "{answer}");
        assert_proved(&broker, &topic);
        let folder = writer.lake().join("lipno").join(&topic);
        until("the newest version has all rows", || live_rows(&folder).len() == 60);
        writer.stop(broker);
    }
}

fn small_files_of_very_many_partitions_become_a_shared_one(writer: SoleWriter) {
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 70, &[]).unwrap();
    let folder = writer.lake().join("lipno/t");
    let mut ends = vec![0; 70];
    // The first partition has files at both ends of the order, and each commit has news of one.
    for p in std::iter::once(0).chain(0..70) {
        c.produce("t", p as i32, batch(ends[p], 1, Codec::None)).unwrap();
        ends[p] += 1;
        wait_committed(&broker, "t", &ends);
    }
    assert!(glob(&folder).iter().all(|f| !is_shared(f)));
    writer.stop(broker);
    let broker = writer.start(&[("lake.upkeep.interval.ms", "200")]);
    until("they are merged", || live(&folder).len() == 1);
    assert_eq!(live_rows(&folder), expected(&ends));
    assert_proved(&broker, "t");
    writer.stop(broker);
}

#[test]
fn many_topics_that_are_deleted_at_once_take_their_last_rows_along() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[("lake.commit.interval.ms", "3600000")]);
    fill_and_delete_many(&broker);
    until("the logs are gone", || broker.broker.metadata.image().closed.is_empty());
    assert_eq!(rows(&writer.lake()).len(), 360, "nothing that was acknowledged is gone with the logs");
    writer.stop(broker);
}

#[test]
fn until_all_brokers_know_of_closed_topics_a_deletion_answers_after_the_last_rows() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[("lake.commit.interval.ms", "3600000"), ("level.max", "3")]);
    fill_and_delete_many(&broker);
    assert_eq!(rows(&writer.lake()).len(), 360, "nothing that was acknowledged is gone with the logs");
    writer.stop(broker);
}

fn fill_and_delete_many(broker: &Running) {
    let mut c = Client::connect(broker.addresses[0]);
    let names: Vec<String> = (0..120).map(|n| format!("t{n}")).collect();
    for name in &names {
        c.create_topic(name, 1, &[]).unwrap();
        c.produce(name, 0, batch(0, 3, Codec::None)).unwrap();
    }
    let q = DeleteTopicsRequest {
        topic_names: names.iter().map(|n| n.as_str().into()).collect(),
        // Half of it is for the rows: not enough for one topic after the other.
        timeout_ms: 5_000,
        ..Default::default()
    };
    let a: DeleteTopicsResponse = c.call(20, 4, &q);
    assert!(a.responses.iter().all(|r| r.error_code == 0));
}

#[test]
fn a_deletion_that_waits_spares_a_newer_topic_of_the_name() {
    let writer = SoleWriter::new();
    // While this file is in the lake's way, the deletion waits for the rows of "slow".
    std::fs::create_dir_all(writer.lake()).unwrap();
    std::fs::write(writer.lake().join("lipno"), b"in the way").unwrap();
    let broker = writer.start(&[("level.max", "3")]);
    let id = |name: &str| broker.broker.metadata.image().topic(name).map(|t| t.id);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("slow", 1, &[]).unwrap();
    c.create_topic("t", 1, &[]).unwrap();
    c.produce("slow", 0, batch(0, 3, Codec::None)).unwrap();
    let slow = id("slow").unwrap();
    let q = DeleteTopicsRequest {
        topic_names: vec!["slow".into(), "t".into()],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let mut waiting = Client::connect(broker.addresses[0]);
    waiting.send_request(20, 4, &q);
    until("the deletion waits", || broker.broker.hurry.has(slow));
    c.delete_topic("t").unwrap();
    let newer = c.create_topic("t", 1, &[]).unwrap();
    std::fs::remove_file(writer.lake().join("lipno")).unwrap();
    let a: DeleteTopicsResponse = waiting.read_answer(20, 4).unwrap();
    assert_eq!(id("t").map(|t| t.0), Some(newer));
    assert_eq!(a.responses.iter().map(|r| r.error_code).collect::<Vec<_>>(), [0, 3]);
    writer.stop(broker);
}

in_every_way! {
    quiet_partitions_share_files_for_all_of_their_life,
    columns_of_shared_files_become_wider_and_rows_outlive_the_log,
    small_files_of_very_many_partitions_become_a_shared_one,
}
