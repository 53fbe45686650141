//! Schemas and values that are made to cost much, and random damage to good ones.

use crate::tape::Tape;
use crate::{Format, InlineDecoder, Schema, Source};
use proptest::prelude::*;

const AVRO: &str = r#"{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"array","items":["null","R","bytes"]}},
    {"name":"m","type":{"type":"map","values":{"type":"bytes","logicalType":"decimal","precision":50,"scale":9}}},
    {"name":"t","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
const PROTOBUF: &str = r#"syntax = "proto2"; import "google/protobuf/struct.proto"; import "google/type/date.proto";
    message M { repeated M m = 1; map<sint32, M> map = 2; optional group G = 3 { repeated fixed32 n = 1; }
    oneof o { google.protobuf.Value v = 4; google.type.Date d = 5; } }"#;
const JSON: &str = r##"{"$defs":{"a":{"oneOf":[{"type":"null"},{"$ref":"#"}]}},"type":"object","properties":{"x":{"$ref":"#/$defs/a"}}}"##;

fn read(schema: &Schema, bytes: &[u8]) -> Result<String, String> {
    let (mut tape, mut out) = (Tape::default(), String::new());
    schema.read(schema.root("")?, bytes, &mut tape)?;
    tape.write_json(schema.types(), tape.get(0), &mut out)?;
    Ok(out)
}

fn parse(format: Format, text: &str) -> Result<Schema, String> {
    Schema::parse(&Source::new(format, text))
}

#[test]
fn a_few_bytes_cannot_mean_a_billion_values() {
    let nulls = parse(Format::Avro, r#"{"type":"array","items":"null"}"#).unwrap();
    assert_eq!(
        read(&nulls, &[0x80, 0xa8, 0xd6, 0xb9, 0x07, 0]).unwrap_err(),
        "it unpacks to far more than its size"
    );
    let double = |inner: String, n| {
        format!(
            r#"{{"type":"record","name":"R{n}","fields":[{{"name":"a","type":{inner}}},{{"name":"b","type":"R{}"}}]}}"#,
            n - 1
        )
    };
    let doubling =
        parse(Format::Avro, &(1..60).fold(r#"{"type":"record","name":"R0","fields":[]}"#.into(), double))
            .unwrap();
    assert!(read(&doubling, &[]).is_err() && doubling.problems_reading(&doubling).is_empty());
    let circle =
        parse(Format::Avro, r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#).unwrap();
    assert!(read(&circle, &[0; 100]).is_err());
    assert_eq!(
        read(&parse(Format::Protobuf, PROTOBUF).unwrap(), &[0x7b; 100_000]).unwrap_err(),
        "it is nested too deeply"
    );
}

#[test]
fn no_schema_exhausts_the_stack_or_the_time() {
    for (format, text) in [
        (Format::Avro, "[".repeat(500_000)),
        (Format::Json, r##"{"$ref":"#"}"##.into()),
        (Format::Protobuf, "message M {".repeat(50_000)),
        (Format::Protobuf, format!("option (a) = {};", "{a:".repeat(50_000))),
        (Format::Protobuf, format!("package {};", "a.".repeat(50_000) + "a")),
    ] {
        assert!(parse(format, &text).is_err(), "{text:.30}");
    }
    let one = |n| {
        format!(
            r##""d{n}":{{"type":"object","properties":{{"a":{{"$ref":"#/$defs/d{0}"}},"b":{{"$ref":"#/$defs/d{0}"}}}}}},"##,
            n + 1
        )
    };
    let text = format!(
        r##"{{"$ref":"#/$defs/d0","$defs":{{{}"d60":{{"type":"string"}}}}}}"##,
        (0..60).map(one).collect::<String>()
    );
    let doubling = parse(Format::Json, &text).unwrap();
    assert!(doubling.problems_reading(&doubling).is_empty());
}

#[test]
fn a_long_property_name_gets_no_type() {
    let text = r#"{"type":"object","properties":{"N":{"type":"string"},"a":{"type":"string"}}}"#;
    let schema = parse(Format::Json, &text.replace('N', &"n".repeat(1_025))).unwrap();
    assert_eq!(Vec::from_iter(schema.types().fields(0).iter().map(|f| &f.name)), ["a"]);
}

fn damaged(text: &str, at: usize, byte: u8) -> String {
    let mut bytes = Vec::from(text);
    bytes[at % text.len()] = byte;
    String::from_utf8_lossy(&bytes).into_owned()
}

proptest! {
    #[test]
    fn any_bytes_are_refused_or_give_json(values in prop::collection::vec(prop::collection::vec(prop_oneof![0..48_u8, any::<u8>()], 0..24), 50)) {
        for schema in [parse(Format::Avro, AVRO).unwrap(), parse(Format::Protobuf, PROTOBUF).unwrap()] {
            for json in values.iter().filter_map(|bytes| read(&schema, bytes).ok()) {
                prop_assert!(serde_json::from_str::<serde::de::IgnoredAny>(&json).is_ok(), "{json}");
            }
        }
    }

    #[test]
    fn a_damaged_schema_is_refused_or_reads_itself(at: usize, byte in 32..127_u8) {
        let descriptor = parse(Format::Protobuf, PROTOBUF).unwrap().descriptor().unwrap();
        for (format, text) in [(Format::Avro, AVRO), (Format::Protobuf, PROTOBUF), (Format::Protobuf, &descriptor), (Format::Json, JSON)] {
            if let Ok(schema) = parse(format, &damaged(text, at, byte)) {
                let again = parse(format, &schema.text(false)).unwrap();
                prop_assert_eq!(again.problems_reading(&again), [""; 0]);
            }
        }
        let envelope = r#"{"schema":{"type":"struct","fields":[{"type":"map","values":{"type":"bytes"},"field":"m"}]},"payload":{"m":[[1,"AA=="]]}}"#;
        drop(InlineDecoder::default().envelope(damaged(envelope, at, byte).as_bytes(), &mut Tape::default()));
    }
}
