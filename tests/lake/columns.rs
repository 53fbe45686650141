//! Columns that get values which did not fit at first: sums have every row.

use crate::sole_writer::*;
use arrow_array::cast::AsArray;
use arrow_array::types::Float64Type;
use lipno_tests::client::Client;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::fs::File;
use std::path::Path;

/// The sum over a column, found by its name in the table's schema and by its id in the files; `None` if it is no `double`.
fn sum(folder: &Path, column: &str) -> Option<f64> {
    let (metadata, files) = table(folder);
    let fields = metadata.current_schema()?["fields"].as_array()?.clone();
    let id = fields.iter().find(|f| f["name"] == column)?["id"].to_string();
    let mut sum = 0.0;
    for path in files {
        for b in ParquetRecordBatchReaderBuilder::try_new(File::open(path).ok()?).ok()?.build().ok()? {
            let b = b.ok()?;
            let at =
                b.schema().fields().iter().position(|f| f.metadata().get("PARQUET:field_id") == Some(&id));
            let Some(at) = at else { continue };
            sum += b.column(at).as_primitive_opt::<Float64Type>()?.iter().flatten().sum::<f64>();
        }
    }
    Some(sum)
}

fn what_did_not_fit_or_was_passed_over_at_first_is_in_the_column_later(writer: SoleWriter) {
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    let ids = (0..100).map(|n| format!(r#"{{"u":{{"{}":1}}}}"#, 7_000_000_000i64 + n)).collect::<Vec<_>>();
    let many = |text: &str, n: usize| vec![text.to_string(); n];
    let rare = [many(r#"{"id":1,"fee":79.5}"#, 1), many(r#"{"id":1}"#, 150)].concat();
    let cases = [
        ("late", "fee", 119.5, vec![rare, many(r#"{"id":1,"fee":2}"#, 20)]),
        (
            "map",
            "u_n",
            30.0,
            vec![many(r#"{"u":{"name":"x","n":1}}"#, 5), ids, many(r#"{"u":{"name":"y","n":2.5}}"#, 10)],
        ),
        ("mixed", "a", 4.5, vec![vec!["hello".into(), r#"{"a":1}"#.into()], many(r#"{"a":3.5}"#, 1)]),
    ];
    for (topic, column, want, commits) in cases {
        c.create_topic(topic, 1, &[]).unwrap();
        let mut end = 0;
        for values in commits {
            let mut b = BatchBuilder::new(Codec::None);
            let one = |v: &String| b.push(NewRecord { value: Some(v.as_bytes()), ..NewRecord::default() });
            values.iter().for_each(one);
            end += values.len() as i64;
            c.produce(topic, 0, b.finish().unwrap()).unwrap();
            wait_committed(&broker, topic, &[end]);
        }
        let folder = writer.lake().join("lipno").join(topic);
        let mut found = None;
        until(&format!("{topic}: the newest version is copied"), || {
            found = sum(&folder, column);
            found == Some(want)
        });
        assert_proved(&broker, topic);
    }
    writer.stop(broker);
}

fn a_key_that_is_rare_in_one_partition_and_frequent_in_another_is_whole(writer: SoleWriter) {
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 2, &[]).unwrap();
    let of = |values: Vec<String>| {
        let mut b = BatchBuilder::new(Codec::None);
        values.iter().for_each(|v| b.push(NewRecord { value: Some(v.as_bytes()), ..NewRecord::default() }));
        b.finish().unwrap()
    };
    let plain = |n: usize| vec![r#"{"id":1}"#.to_string(); n];
    c.produce_all("t", vec![(0, of(plain(1))), (1, of(plain(1)))]).unwrap();
    wait_committed(&broker, "t", &[1, 1]);
    let (mut ends, folder) = ([1, 1], writer.lake().join("lipno/t"));
    for round in 0..5 {
        let fee = |amount: f64| format!(r#"{{"id":1,"fee_{round}x":{amount:?}}}"#);
        // In one request, so that both are converted for the same commit.
        let rare = [vec![fee(79.5)], plain(150)].concat();
        c.produce_all("t", vec![(0, of(rare)), (1, of(vec![fee(2.5); 20]))]).unwrap();
        ends = [ends[0] + 151, ends[1] + 20];
        wait_committed(&broker, "t", &ends);
        let mut found = None;
        until(&format!("round {round}: the sum has every row"), || {
            found = sum(&folder, &format!("fee_{round}x"));
            found == Some(129.5)
        });
    }
    writer.stop(broker);
}

#[test]
fn a_table_is_said_to_lack_columns_only_once_it_has_rows() {
    let writer = SoleWriter::new();
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    let status = || ask(&broker, "GET", "/lake/v1/topics/t");
    until("the empty table", || status().contains(r#""version":1"#));
    assert!(status().contains(r#""warning":null"#), "{}", status());
    c.write_one("t", b"hello").unwrap();
    until("the warning", || status().contains("not JSON objects"));
    writer.stop(broker);
}

in_every_way! {
    what_did_not_fit_or_was_passed_over_at_first_is_in_the_column_later,
    a_key_that_is_rare_in_one_partition_and_frequent_in_another_is_whole,
}
