//! What is inferred of counts: columns, maps and wider types, batch after batch.

use super::*;
use crate::columns::decode::json::RecordDecoder;
use crate::columns::version_1_repairs;

const OPTIONS: InferenceOptions = InferenceOptions {
    dates: true,
    columns_max: 256,
    nesting: Nesting::Flat,
    dialect: None,
    is_held_back: false,
    takes_rare: false,
};

/// A table to which batches are written.
#[derive(Default)]
struct Table {
    have: Columns,
    tally: PathTally,
    passed: PassedPaths,
    /// Columns of long that hold more than a double does.
    big: Vec<i32>,
}

impl Table {
    fn decode(&self, batch: &[&str]) -> crate::columns::DecodedBatch {
        let mut decoder = RecordDecoder::json(&self.have, false);
        for value in batch {
            decoder.push(Some(value.as_bytes()));
        }
        decoder.finish().unwrap()
    }

    fn infer(&self, decoded: &crate::columns::DecodedBatch, options: InferenceOptions) -> InferredChanges {
        let Table { have, tally, passed, big } = self;
        infer(
            &InferenceEvidence {
                existing: have,
                unfit: &decoded.unfit,
                objects: decoded.objects,
                tally,
                passed,
            },
            options,
            |id| !big.contains(&id),
        )
    }

    fn write(&mut self, batch: &[&str], options: InferenceOptions) {
        let decoded = self.decode(batch);
        self.tally.add(&decoded.unfit, decoded.objects);
        let inferred = self.infer(&decoded, options);
        self.have = self.have.with(&inferred.new, 100 + self.have.len() as i32);
        for path in &inferred.passed {
            self.passed.add(path);
        }
        let again = self.infer(&self.decode(batch), options);
        assert!(again.new.is_empty(), "{:?}", again.new);
    }

    /// `name:kind`, with `+` where older rows have values for it.
    fn names(&self) -> Vec<String> {
        let describe = |c: &Column| format!("{}{}:{}", c.name, if c.is_open { "+" } else { "" }, c.kind);
        self.have.living().map(describe).collect()
    }
}

fn after(batches: &[&[&str]]) -> Vec<String> {
    let mut table = Table::default();
    for batch in batches {
        table.write(batch, OPTIONS);
    }
    table.names()
}

#[test]
fn values_have_the_kinds_that_people_expect() {
    let inferred = after(&[&[
        r#"{"i":1,"d":1.5,"s":"x","b":true,"n":null,"o":{"x":1,"y":{"z":"q"}},"a":[1,2],"e":{}}"#,
        r#"{"i":2,"d":2,"day":"2013-01-01","at":"2013-01-01T05:00:00Z","big":9007199254740993}"#,
    ]]);
    assert_eq!(
        inferred,
        [
            "i:long",
            "d:double",
            "s:string",
            "b:boolean",
            "o_x:long",
            "o_y_z:string",
            "a:string",
            "day:date",
            "at:timestamptz",
            "big:long"
        ]
    );
}

#[test]
fn the_first_batch_decides_for_a_type_that_holds_all_or_for_numbers_with_text_beside_them() {
    for (values, want) in [
        (&["1", "\"x\"", "\"y\""][..], vec!["a:string"]),
        (&["1", "2", "\"x\""], vec!["a:long", "a__2:string"]),
        (&["1.5", "2", "\"x\""], vec!["a:double", "a__2:string"]),
        (&["1.5", "9007199254740993"], vec!["a:string"]),
        (&["1", "2", "18446744073709551615"], vec!["a:decimal(38,0)"]),
        (&["true", "1"], vec!["a:string"]),
        (&["\"2013-01-01\"", "\"2013-01-01T05:00:00Z\""], vec!["a:string"]),
        (&["\"2013-01-01\"", "null"], vec!["a:date"]),
        (&["NaN", "1"], vec!["a:long"]),
    ] {
        let values: Vec<String> = values.iter().map(|v| format!("{{\"a\":{v}}}")).collect();
        let batch: Vec<&str> = values.iter().map(String::as_str).collect();
        assert_eq!(after(&[&batch]), want, "{values:?}");
    }
}

#[test]
fn a_type_that_is_too_narrow_gets_a_wider_column() {
    assert_eq!(after(&[&[r#"{"a":1}"#], &[r#"{"a":1.5}"#]]), ["a:long", "a__2+:double"]);
    assert_eq!(after(&[&[r#"{"a":1}"#], &[r#"{"a":"x"}"#]]), ["a:long", "a__2+:string"]);
    assert_eq!(
        after(&[&[r#"{"a":1}"#], &[r#"{"a":"x"}"#], &[r#"{"a":2.5}"#]]),
        ["a:long", "a__2+:string", "a__3+:double"]
    );
    assert_eq!(after(&[&[r#"{"a":"x"}"#], &[r#"{"a":1}"#], &[r#"{"a":[true]}"#]]), ["a:string"]);
    assert_eq!(after(&[&[r#"{"a":"2013-01-01"}"#], &[r#"{"a":"soon"}"#]]), ["a:date", "a__2+:string"]);
    assert_eq!(after(&[&[r#"{"a":true}"#], &[r#"{"a":2}"#]]), ["a:boolean", "a__2+:string"]);
    assert_eq!(after(&[&[r#"{"a":1.5}"#], &[r#"{"a":9007199254740993}"#]]), ["a:double", "a__2+:string"]);
    assert_eq!(after(&[&[r#"{"a":{"b":1}}"#], &[r#"{"a":7}"#]]), ["a_b:long", "a+:long"]);
    assert_eq!(after(&[&[r#"{"a b":1,"a_b":2}"#]]), ["a_b:long", "a_b_2:long"]);
}

#[test]
fn whole_numbers_that_no_double_holds_stay_as_they_are() {
    let mut table = Table { big: vec![100], ..Table::default() };
    table.write(&[r#"{"a":9007199254740993}"#], OPTIONS);
    table.write(&[r#"{"a":1.5}"#], OPTIONS);
    assert_eq!(table.names(), ["a:long", "a__2+:string"]);
    table.write(&[r#"{"a":2.5}"#], OPTIONS);
    assert_eq!(table.have.len(), 2, "nothing better can be had");
}

#[test]
fn once_settled_a_column_goes_on_from_its_new_type() {
    let mut table = Table::default();
    table.write(&[r#"{"a":1}"#], OPTIONS);
    table.write(&[r#"{"a":1.5}"#], OPTIONS);
    table.have = table.have.settled(&[101]);
    assert_eq!(table.names(), ["a:double"]);
    table.write(&[r#"{"a":"x"}"#], OPTIONS);
    assert_eq!(table.names(), ["a:double", "a__3+:string"], "files may still have a column a__2");
}

#[test]
fn rare_keys_and_maps_make_no_columns() {
    let values: Vec<String> =
        (0..1_000).map(|i| format!(r#"{{"id":{i},"k{i}":1,"m":{{"u{i}":{i}}}}}"#)).collect();
    let batch: Vec<&str> = values.iter().map(String::as_str).collect();
    assert_eq!(after(&[&batch]), ["m:string", "id:long"]);
}

#[test]
fn keys_that_are_ids_are_a_map_at_first_sight() {
    let item = r#"{"qty":1,"name":"x"}"#;
    let mut table = Table::default();
    for id in ["0b9a0c52-1f0c-4f5e-9d5f-3f1d2c7b8a10", "2f6f4d1e-0a51-4c39-8f5e-aa0f1b2c3d4e"] {
        table.write(&[&format!(r#"{{"order":1,"items":{{"{id}":{item}}}}}"#)], OPTIONS);
    }
    table.write(&[r#"{"order":1,"items":{},"status":"new"}"#], OPTIONS);
    assert_eq!(table.names(), ["items:string", "order:long", "status:string"]);
    for key in
        ["5f9d88b9c2a1b0001c8e4d2a", "2026-11-01", "10293", "cus_N8s2Kd91Qa0", "01ARZ3NDEKTSV4RRFFQ69G5FAV"]
    {
        assert!(is_id(key), "{key}");
    }
    for key in [
        "h2o_co2_o2_n2",
        "bbox_x1_y1_x2_y2",
        "address_line_1",
        "2026",
        "q1",
        "sha256_checksum",
        "ipv4_address",
        "facade",
        "first-name",
    ] {
        assert!(!is_id(key), "{key}");
    }
}

#[test]
fn keys_become_a_map_over_many_batches_and_older_rows_have_some() {
    let mut table = Table::default();
    for i in 0..80 {
        table.write(
            &[&format!(
                r#"{{"votes":{{"user{}":{i}}}}}"#,
                char::from(b'a' + i % 26).to_string().repeat(1 + i as usize / 26)
            )],
            OPTIONS,
        );
    }
    let names = table.names();
    assert!(names.contains(&"votes+:string".to_string()) && names.len() <= 66, "{names:?}");
}

#[test]
fn keys_that_most_rows_have_get_columns_even_if_others_came_first() {
    let options = InferenceOptions { columns_max: 20, ..OPTIONS };
    let mut table = Table::default();
    for i in 0..30 {
        let own: Vec<String> = (0..5).map(|k| format!(r#""e{i}x{k}":1"#)).collect();
        table.write(&[&format!(r#"{{{},"sender":"x"}}"#, own.join(","))], options);
    }
    let names = table.names();
    assert!(names.iter().any(|n| n.starts_with("sender")), "{names:?}");
    // What all rows of a batch have comes before what one has.
    let mut table = Table::default();
    let few = [r#"{"a1":1,"a2":1,"all":1}"#, r#"{"b1":1,"b2":1,"all":2}"#];
    table.write(&few, InferenceOptions { columns_max: 2, ..OPTIONS });
    assert_eq!(table.names(), ["a1:long", "all:long"]);
    // One that had been passed over: older rows have it.
    let mut table = Table::default();
    let wide: Vec<String> = (0..20).map(|k| format!(r#""c{k}":1"#)).collect();
    table.write(&[&format!("{{{}}}", wide.join(","))], options);
    for _ in 0..40 {
        table.write(&[r#"{"late":"x"}"#], options);
    }
    assert_eq!(table.names().last().unwrap(), "late+:string");
    assert_eq!(table.have.len(), 21);
}

#[test]
fn tables_of_the_first_version_get_what_they_lack() {
    let column = |id, name: &str, kind, role| Column {
        id,
        name: name.into(),
        path: vec![name.trim_end_matches("__2").trim_end_matches("__3").into()],
        kind,
        role,
        ..Column::default()
    };
    let all = |list: Vec<Column>| {
        let have = Columns::new(list);
        let new = version_1_repairs(&have, |_| true);
        let more = have.with(&new, 200);
        let ids: Vec<i32> = more.list().iter().filter(|c| c.is_open).map(|c| c.id).collect();
        let then = more.settled(&ids);
        assert!(version_1_repairs(&then, |_| true).is_empty(), "{then:?}");
        then.living().map(|c| format!("{}:{}", c.name, c.kind)).collect::<Vec<_>>()
    };
    use ColumnRole::{Extra, Plain};
    assert_eq!(
        all(vec![column(100, "p", ColumnKind::Long, Plain), column(101, "p__2", ColumnKind::Double, Extra)]),
        ["p__2:double", "p:double"]
    );
    assert_eq!(
        all(vec![column(100, "d", ColumnKind::Date, Plain), column(101, "d__2", ColumnKind::String, Extra)]),
        ["d__2:string", "d:string"]
    );
    assert_eq!(
        all(vec![
            column(100, "p", ColumnKind::Long, Plain),
            column(101, "p__2", ColumnKind::Double, Extra),
            column(102, "p__3", ColumnKind::String, Extra)
        ]),
        ["p__2:double", "p__3:string", "p__4:string", "p:double"]
    );
    let fine = Columns::new(vec![
        column(100, "p", ColumnKind::Long, Plain),
        column(101, "other", ColumnKind::Double, Extra),
    ]);
    assert!(version_1_repairs(&fine, |_| true).is_empty());
}

#[test]
fn ids_that_one_record_has_as_keys_leave_room() {
    let mut table = Table::default();
    let id = |n: usize| format!("{:08x}-4000-8000-{:012x}", n * 2_654_435_761 % 4_294_967_291, n * 7_919);
    for batch in 0..60 {
        let more = if batch >= 35 { r#","important":1"# } else { "" };
        let rows: Vec<String> =
            (0..8).map(|n| format!(r#"{{"n":1,"{}":2{more}}}"#, id(batch * 8 + n))).collect();
        table.write(
            &rows.iter().map(String::as_str).collect::<Vec<_>>(),
            InferenceOptions { columns_max: 20, ..OPTIONS },
        );
    }
    assert_eq!(table.names(), ["n:long", "important:long"]);
}

#[test]
fn devices_as_keys_get_columns_once_they_come_back() {
    let mut table = Table::default();
    let row = |i: usize| format!(r#"{{"ts":{i},"4001234{}":21.5}}"#, i % 10);
    let rows: Vec<String> = (0..10).map(row).collect();
    table.write(&rows.iter().map(String::as_str).collect::<Vec<_>>(), OPTIONS);
    assert_eq!(table.names(), ["ts:long"]);
    let rows: Vec<String> = (0..50).map(row).collect();
    table.write(&rows.iter().map(String::as_str).collect::<Vec<_>>(), OPTIONS);
    assert_eq!(table.names().len(), 11, "{:?}", table.names());
}
