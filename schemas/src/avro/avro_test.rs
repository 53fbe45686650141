//! Avro's spelling, resolution and encoding, by examples. Random ones are compared with real libraries in `tests/conform`.

use crate::frame::Framed;
use crate::schema::ParsedSchema;
use crate::tape::{Cell, Tape};
use crate::{Format, Schema, Source};

fn avro(text: &str) -> Schema {
    Schema::parse(&Source::new(Format::Avro, text)).unwrap()
}

fn record(fields: &str) -> Schema {
    avro(&format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#))
}

fn json(schema: &Schema, bytes: &[u8]) -> Result<String, String> {
    let (mut tape, mut out) = (Tape::default(), String::new());
    schema.read(schema.root("")?, bytes, &mut tape)?;
    tape.write_json(schema.types(), tape.get(0), &mut out)?;
    Ok(out)
}

#[test]
fn one_schema_has_one_spelling() {
    assert_eq!(avro(r#"{ "type": "string" }"#).text(false), r#""string""#);
    let odd = r#"{"z":1,"a":2,"fields":[{"type":["null","a.R"],"order":"ascending","name":"next","default":null}],"name":"a.R","type":"record"}"#;
    let usual = r#"{"type":"record","name":"R","namespace":"a","fields":[{"name":"next","type":["null","R"],"default":null}]"#;
    assert_eq!(avro(odd).text(false), format!(r#"{usual},"z":1,"a":2}}"#));
    assert_eq!(avro(odd).text(true), format!(r#"{usual},"a":2,"z":1}}"#));
}

#[test]
fn mistakes_are_named() {
    for (text, why) in [
        (r#""Order""#, "'Order' is not defined"),
        (r#"["int","int"]"#, "another 'int'"),
        (r#"{"type":"record","name":"a-b","fields":[]}"#, "'a-b' is no name"),
        (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "'A' twice"),
        (r#"{"type":"array"}"#, "no 'items'"),
    ] {
        assert!(Schema::parse(&Source::new(Format::Avro, text)).err().unwrap().contains(why), "{text}");
    }
}

#[test]
fn a_reader_needs_defaults_and_wider_types() {
    let (old, new) = (
        record(r#"{"name":"a","type":"int"}"#),
        record(r#"{"name":"a","type":"long"},{"name":"b","type":"int"}"#),
    );
    assert!(new.problems_reading(&old)[0].starts_with("READER_FIELD_MISSING_DEFAULT_VALUE at /b"));
    assert_eq!(old.problems_reading(&new), ["TYPE_MISMATCH at /a: int does not read long"]);
    assert!(
        record(r#"{"name":"c","aliases":["a"],"type":["null","double"]}"#).problems_reading(&old).is_empty()
    );
}

#[test]
fn values_have_their_logical_types() {
    let s = record(
        r#"{"name":"p","type":{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}},
           {"name":"t","type":{"type":"long","logicalType":"timestamp-millis"}},
           {"name":"u","type":["null","int","string"]},{"name":"m","type":{"type":"map","values":"int"}}"#,
    );
    let bytes = [4, 0xfb, 0x1e, 1, 4, 2, b'x', 4, 2, b'k', 2, 2, b'k', 4, 0];
    let want = r#"{"p":-12.50,"t":"1969-12-31T23:59:59.999Z","u":{"int":null,"string":"x"},"m":{"k":2}}"#;
    assert_eq!(json(&s, &bytes).unwrap(), want);
    assert_eq!(json(&s, &[&bytes[..], &[0]].concat()).unwrap_err(), "bytes follow its end");
    assert_eq!(json(&s, &bytes[..6]).unwrap_err(), "it ends too early");
}

#[test]
fn a_big_decimal_is_exact_and_an_infinity_is_no_time() {
    let decimal = avro(r#"{"type":"bytes","logicalType":"big-decimal"}"#);
    assert_eq!(json(&decimal, &[8, 4, 4, 0xd2, 6]).unwrap(), r#""1.234""#);
    assert!(json(&decimal, &[4, 4, 4]).is_err());
    let time = avro(r#"{"type":"long","connect.name":"io.debezium.time.NanoTimestamp"}"#);
    assert!(json(&time, &[2]).unwrap().starts_with("\"1970"));
    for first in [0xfe, 0xff] {
        assert!(json(&time, &[&[first][..], &[0xff; 8], &[1]].concat()).unwrap_err().contains("years"));
    }
}

#[test]
fn full_names_are_short() {
    let parses = |space: usize, alias: usize| {
        let (space, alias) = ("n".repeat(space), "a".repeat(alias));
        let text =
            format!(r#"{{"type":"fixed","size":1,"name":"F","namespace":"{space}","aliases":["{alias}"]}}"#);
        Schema::parse(&Source::new(Format::Avro, text)).is_ok()
    };
    assert_eq!([parses(510, 1), parses(511, 1), parses(510, 2)], [true, false, false]);
}

#[test]
fn only_confluent_writes_bytes_without_their_length() {
    let (schema, mut tape) = (avro(r#""bytes""#), Tape::default());
    let guid = [&[1][..], &[7; 16]].concat();
    let glue = [&[3, 0][..], &[7; 16]].concat();
    for (prefix, want) in [(&[0, 0, 0, 0, 1][..], &b"\x02x"[..]), (&guid, b"\x02x"), (&glue, b"x")] {
        let value = [prefix, b"\x02x"].concat();
        let (root, payload) = schema.open(&Framed::of(&value, None).unwrap()).unwrap();
        schema.read(root, &payload, &mut tape).unwrap();
        assert!(matches!(tape.get(0), Cell::Bytes(span) if tape.bytes(span) == want));
    }
    assert_eq!(json(&schema, b"\x04x").unwrap_err(), "it ends too early");
}

#[test]
fn an_unknown_node_is_an_error_and_no_null() {
    let null = avro(r#""null""#);
    let foreign_root = avro(r#"["null","int"]"#).root("").unwrap();
    let read = null.read(foreign_root, &[], &mut Tape::default());
    assert_eq!(read.unwrap_err(), "its schema has no such type");

    let mut broken = avro(r#""int""#);
    let ParsedSchema::Avro(parsed) = &mut broken.parsed else { panic!() };
    parsed.nodes.clear();
    assert_eq!(null.problems_reading(&broken), ["INTERNAL_ERROR at /: the schema has no type number 0"]);
}
