//! The decoder beside serde_json: the same values in the same columns, the same values refused.

use super::observed::RowSchemaId;
use super::*;
use crate::row_error::RowReason;
use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int64Type};
use proptest::prelude::*;
use serde_json::Value;

fn columns(of: &[(&str, ColumnKind)]) -> Columns {
    let one = |(id, (path, kind)): (i32, &(&str, ColumnKind))| Column {
        id,
        name: path.replace('.', "_"),
        path: path.split('.').map(str::to_string).collect(),
        kind: *kind,
        ..Column::default()
    };
    Columns::new((100..).zip(of).map(one).collect())
}

/// As files from before version 4 of the rules have them.
fn inexact(columns: Columns) -> Columns {
    Columns::new(columns.list().iter().map(|c| Column { is_inexact: true, ..c.clone() }).collect())
}

fn note(row: usize, text: &str) -> RowReason {
    RowReason { row, text: text.to_string() }
}

fn decode(columns: &Columns, values: &[&[u8]]) -> DecodedBatch {
    let mut decoder = RecordDecoder::json(columns, true);
    for value in values {
        decoder.push(Some(value));
    }
    decoder.finish().unwrap()
}

#[test]
fn values_go_to_their_columns_and_the_rest_is_kept() {
    let c = columns(&[("a", ColumnKind::Long), ("o.s", ColumnKind::String), ("m.*", ColumnKind::String)]);
    let decoded = decode(
        &c,
        &[
            br#"{"a":7,"o":{"s":"x\ny"},"m":{"k": [1, 2]},"other":{"deep" : 1}}"#,
            br#"{"a":"seven","a":8}"#,
            br#"{"a":9,"a":"nine"}"#,
            b"[1]",
            br#"{"a":1"#,
            br#"{"o":{"s":"z","t":1}}"#,
        ],
    );
    let a = decoded.columns[0].as_primitive::<Int64Type>();
    assert_eq!(
        (0..6).map(|i| a.is_valid(i).then(|| a.value(i))).collect::<Vec<_>>(),
        [Some(7), Some(8), None, None, None, None]
    );
    assert_eq!(decoded.columns[1].as_string::<i32>().value(0), "x\ny");
    assert_eq!(decoded.columns[2].as_string::<i32>().value(0), r#"{"k":[1,2]}"#);
    let rest = decoded.rest.unwrap();
    let rest = rest.as_string::<i32>();
    assert_eq!(rest.value(0), r#"{"other":{"deep":1}}"#);
    assert!(rest.is_null(1), "the last of equal keys counts");
    assert_eq!((rest.value(2), rest.value(5)), (r#"{"a":"nine"}"#, r#"{"o":{"s":"z","t":1}}"#));
    assert_eq!(decoded.problems.iter().map(|problem| problem.row).collect::<Vec<_>>(), [3, 4]);
    assert!(decoded.problems[0].text.contains("array") && decoded.objects == 4);
}

#[test]
fn a_value_is_in_every_column_that_holds_it() {
    let c = columns(&[("a", ColumnKind::Long), ("a", ColumnKind::Double), ("a", ColumnKind::String)]);
    let values = [
        "7",
        "7.5",
        "8.0",
        "9007199254740993",
        "\"x\"",
        "[1, 2]",
        "{\"b\": 1}",
        "true",
        "18446744073709551615",
    ];
    let values: Vec<String> = values.iter().map(|v| format!("{{\"a\":{v}}}")).collect();
    let decoded = decode(&c, &values.iter().map(|v| v.as_bytes()).collect::<Vec<_>>());
    let long: Vec<_> = decoded.columns[0].as_primitive::<Int64Type>().iter().collect();
    let double: Vec<_> = decoded.columns[1].as_primitive::<Float64Type>().iter().collect();
    let text: Vec<_> = decoded.columns[2].as_string::<i32>().iter().flatten().collect();
    assert_eq!(long[..5], [Some(7), None, Some(8), Some(9_007_199_254_740_993), None]);
    assert_eq!(double[..5], [Some(7.0), Some(7.5), Some(8.0), None, None]);
    assert_eq!(
        text,
        ["7", "7.5", "8.0", "9007199254740993", "x", "[1,2]", "{\"b\":1}", "true", "18446744073709551615"]
    );
}

#[test]
fn one_odd_token_costs_one_column() {
    let c = columns(&[("n", ColumnKind::Double), ("s", ColumnKind::String), ("x", ColumnKind::Long)]);
    let decoded = decode(
        &c,
        &[
            br#"{"n":NaN,"s":"a","x":1}"#,
            br#"{"n":-Infinity,"s":"cut \ud83d","x":2}"#,
            br#"{"s":undefined,"n":007,"x":3,"more":[NaN, None]}"#,
            b"{\"s\":\"M\xfcnchen\",\"n\":1,\"x\":4}",
            b"{\"n\":1,\"x\":5,\"s\":'no'}",
        ],
    );
    let x: Vec<_> = decoded.columns[2].as_primitive::<Int64Type>().iter().collect();
    assert_eq!(x, [Some(1), Some(2), Some(3), Some(4), None]);
    assert_eq!(decoded.columns[0].null_count(), 4);
    let s: Vec<_> = decoded.columns[1].as_string::<i32>().iter().flatten().collect();
    assert_eq!(s, ["a", "cut \u{fffd}", "undefined", "M\u{fffd}nchen"]);
    let rows = |reasons: &[RowReason]| reasons.iter().map(|reason| reason.row).collect::<Vec<_>>();
    assert_eq!((rows(&decoded.problems), rows(&decoded.notes)), (vec![4], vec![0, 1, 2, 3]));
    assert_eq!(decoded.notes[0].text, "n: NaN is not a JSON value");
    let rest = decoded.rest.unwrap();
    let rest: serde_json::Value = serde_json::from_str(rest.as_string::<i32>().value(2)).unwrap();
    assert_eq!(rest, serde_json::json!({"n": "007", "more": ["NaN", "None"]}));
}

#[test]
fn an_odd_character_costs_nothing() {
    let c = columns(&[("ua", ColumnKind::String), ("n", ColumnKind::Long), ("o.*", ColumnKind::String)]);
    let decoded = decode(
        &c,
        &[
            br#"{"ua":"curl \x22x\x22","n":1}"#,
            b"{\"ua\":\"a\tb\nc\",\"n\":2,\"more\":\"a\tb\"}",
            br#"{"ua":"C:\Users","o":{"p":"D:\Games"},"n":3,"\odd":[1, "\user"]}"#,
            br#"{"ua":"open,"n":4}"#,
            br#"{"ua":"C:\","n":5}"#,
        ],
    );
    assert_eq!(
        decoded.problems.iter().map(|problem| problem.row).collect::<Vec<_>>(),
        [3, 4],
        "{:?}",
        decoded.problems
    );
    assert!(decoded.notes.is_empty(), "{:?}", decoded.notes);
    let ua: Vec<_> = decoded.columns[0].as_string::<i32>().iter().flatten().collect();
    assert_eq!(ua, ["curl \"x\"", "a\tb\nc", "C:\\Users"]);
    assert_eq!(decoded.columns[2].as_string::<i32>().value(2), r#"{"p":"D:\\Games"}"#);
    let rest = decoded.rest.unwrap();
    let rest = rest.as_string::<i32>();
    assert_eq!((rest.value(1), rest.value(2)), (r#"{"more":"a\tb"}"#, r#"{"\\odd":[1,"\\user"]}"#));
}

#[test]
fn what_a_program_puts_before_a_value_is_no_part_of_it() {
    let c = columns(&[("a", ColumnKind::Long)]);
    let decoded =
        decode(&c, &[b"\xef\xbb\xbf{\"a\":1}", b"\0\0\0\x01\x02{\"a\":2}", b"", b" \n", b"\xff\xfe{\0}\0"]);
    let a: Vec<_> = decoded.columns[0].as_primitive::<Int64Type>().iter().collect();
    assert_eq!(a, [Some(1), Some(2), None, None, None]);
    assert_eq!(
        (decoded.schema_ids, decoded.problems.len(), decoded.objects),
        (vec![RowSchemaId { row: 1, id: schemas::frame::Tag::Id(258) }], 0, 3)
    );
}

#[test]
fn columns_that_were_asked_for_convert_or_say_why_not() {
    let asked = |path: &str, kind| Column { is_asked: true, ..columns(&[(path, kind)]).list()[0].clone() };
    let c = Columns::new(vec![
        asked("id", ColumnKind::Long),
        asked("amount", ColumnKind::Double),
        asked("at", ColumnKind::Timestamptz),
        asked("paid", ColumnKind::Boolean),
        asked("zip", ColumnKind::String),
    ]);
    let decoded = decode(
        &c,
        &[
            br#"{"id":"17","amount":"12.50","at":1767225600000,"paid":"true","zip":12345}"#,
            br#"{"id":"x","amount":[1],"at":"soon","paid":7,"zip":{"a":1}}"#,
            br#"{"id":"x","id":"5","amount":null}"#,
        ],
    );
    assert!(decoded.columns.iter().all(|a| a.is_valid(0)), "{:?}", decoded.notes);
    assert_eq!(decoded.columns[4].as_string::<i32>().value(1), "{\"a\":1}");
    assert_eq!(
        decoded.notes,
        [note(
            1,
            "id: 'x' is not a long; amount: '[1]' is not a double; at: 'soon' is not a timestamptz; and 1 more"
        )]
    );
    assert_eq!(decoded.columns[0].as_primitive::<Int64Type>().value(2), 5, "the last of equal keys counts");
    assert!(decoded.unfit.seen.is_empty() && decoded.problems.is_empty());
}

fn asked(of: &[(&str, ColumnKind)]) -> Columns {
    Columns::new(columns(of).list().iter().map(|c| Column { is_asked: true, ..c.clone() }).collect())
}

#[test]
fn true_is_one_in_a_column_of_numbers() {
    let decoded =
        decode(&asked(&[("l", ColumnKind::Long), ("d", ColumnKind::Double)]), &[br#"{"l":true,"d":true}"#]);
    assert!(decoded.notes.is_empty(), "{:?}", decoded.notes);
    assert_eq!(decoded.columns[1].as_primitive::<Float64Type>().value(0), 1.0);
}

#[test]
fn whole_numbers_with_a_point_are_exact_or_refused() {
    let numbers = [
        ("9007199254740993.0", None, Some(9_007_199_254_740_993)),
        ("-9007199254740991.000", Some(-9_007_199_254_740_991), Some(-9_007_199_254_740_991)),
        ("9007199254740991.25", None, None),
        ("9.007199254740993e15", None, Some(9_007_199_254_740_993)),
        ("1.20000000000000000000", None, None),
        ("12.0000000000000000000", Some(12), Some(12)),
        ("9223372036854775807.0", None, Some(i64::MAX)),
        ("9223372036854775808.0", None, None),
        ("1.2e17", None, Some(120_000_000_000_000_000)),
        ("0.00000000000000000000", Some(0), Some(0)),
        ("999999999999999.99999", None, None),
    ];
    for (text, plain, wanted) in numbers {
        let value = format!("{{\"n\":{text}}}");
        let got = |c: &Columns, value: &str| {
            let decoded = decode(c, &[value.as_bytes()]);
            decoded.columns[0].as_primitive::<Int64Type>().iter().next().unwrap()
        };
        assert_eq!(got(&columns(&[("n", ColumnKind::Long)]), &value), plain, "{text}");
        assert_eq!(got(&asked(&[("n", ColumnKind::Long)]), &value), wanted, "{text} for whoever asks");
        let quoted = format!("{{\"n\":\"{text}\"}}");
        assert_eq!(got(&asked(&[("n", ColumnKind::Long)]), &quoted), wanted, "{text} as text");
    }
}

#[test]
fn an_object_in_a_column_of_another_type_has_a_reason() {
    let value: &[&[u8]] = &[
        br#"{"amount":{"value": 7}}"#,
        br#"{"amount":{}}"#,
        br#"{"amount":{"value":8},"amount":1}"#,
        br#"{"amount":{"value":null}}"#,
    ];
    let decoded = decode(&asked(&[("amount", ColumnKind::Double)]), value);
    let why = |row, text: &str| note(row, &format!("amount: '{text}' is not a double"));
    assert_eq!(decoded.notes, [why(0, r#"{"value":7}"#), why(1, "{}"), why(3, r#"{"value":null}"#)]);
    assert_eq!(
        (decoded.objects, decoded.rest.unwrap().as_string::<i32>().value(0)),
        (4, r#"{"amount":{"value":7}}"#)
    );
    for more in ["amount.value", "amount.*", "*"] {
        let [one, other] = [asked(&[("amount", ColumnKind::Double)]), columns(&[(more, ColumnKind::String)])];
        let c = Columns::new([one.list(), other.list()].concat());
        let decoded = decode(&c, &[value[0], value[2], value[3]]);
        assert!(decoded.notes.is_empty(), "{more}: {:?}", decoded.notes);
    }
    let inferred = columns(&[("amount", ColumnKind::Double)]);
    assert_eq!(
        decode(&inferred, value).notes,
        decode(&asked(&[("amount", ColumnKind::Double)]), value).notes
    );
    assert!(
        decode(&inexact(inferred), value).notes.is_empty(),
        "earlier rules gave reasons only for named types"
    );
}

#[test]
fn reasons_name_the_key_while_a_column_waits_for_its_name() {
    let mut list = asked(&[("p", ColumnKind::Long), ("user.id", ColumnKind::Long)]).list().to_vec();
    (list[0].name, list[0].takes_name) = ("p__2".into(), true);
    let decoded = decode(&Columns::new(list), &[br#"{"p":1.5,"user":{"id":"x"}}"#, br#"{"p":NaN}"#]);
    assert_eq!(decoded.notes[0].text, "p: '1.5' is not a long; user_id: 'x' is not a long");
    assert!(decoded.notes[1].text.starts_with("p: "), "{:?}", decoded.notes);
}

#[test]
fn csv_records_have_the_names_of_the_header() {
    let c = columns(&[("id", ColumnKind::Long), ("name", ColumnKind::String), ("x", ColumnKind::Double)]);
    let mut d = csv(&c, "id,name,x,more");
    for v in ["1,\"a, \"\"b\"\"\",2.5,z\n", "2,,3,", "x,y,1,2", "1,2,3"] {
        d.push(Some(v.as_bytes()));
    }
    let done = d.finish().unwrap();
    let name = done.columns[1].as_string::<i32>();
    assert_eq!((name.value(0), name.is_null(1)), ("a, \"b\"", true));
    assert_eq!(done.columns[2].as_primitive::<Float64Type>().value(1), 3.0);
    let rest = done.rest.unwrap();
    assert_eq!(rest.as_string::<i32>().value(0), r#"{"more":"z"}"#);
    assert_eq!(rest.as_string::<i32>().value(2), r#"{"id":"x","more":2}"#);
    assert_eq!(done.notes, [note(2, "id: 'x' is not a long"), note(3, "value has 3 fields, not 4")]);
    let fails = |header: &str| {
        RecordDecoder::csv(&c, false, &CsvFormat { header: header.into(), ..CsvFormat::default() }).is_err()
    };
    assert!(fails("a,a") && fails(" "));
}

fn csv(columns: &Columns, header: &str) -> RecordDecoder {
    RecordDecoder::csv(columns, true, &CsvFormat { header: header.into(), ..CsvFormat::default() }).unwrap()
}

#[test]
fn records_of_spreadsheets_are_records() {
    let c = columns(&[
        ("day", ColumnKind::Date),
        ("city", ColumnKind::String),
        ("amount", ColumnKind::Double),
        ("ok", ColumnKind::Boolean),
    ]);
    for (header, record) in [
        ("day,city,amount,ok", "2026-01-02,Brno,12.5,TRUE"),
        ("\u{feff}day;city;amount;ok\r\n", "2026-01-02;Brno;12,50;true\r\n"),
        (" day ; city ; amount ; ok ", "2026-01-02;Brno; 12,50 ;True"),
        ("day\tcity\tamount\tok", "2026-01-02\tBrno\t12,50\ttrue"),
        ("day|city|amount|ok", "2026-01-02|Brno|12.5|true"),
        ("day,city,amount,ok", "2026-01-02,\"Brno\",\"12,50\",true"),
    ] {
        let mut d = csv(&c, header);
        d.push(Some(header.as_bytes()));
        d.push(Some(record.as_bytes()));
        d.push(Some(b"\r\n"));
        let done = d.finish().unwrap();
        assert!(done.problems.is_empty() && done.notes.is_empty(), "{header}: {:?}", done.problems);
        assert!(
            done.columns.iter().all(|a| a.null_count() == 2 && a.is_valid(1)),
            "{header}: {:?}",
            done.columns
        );
        assert_eq!(done.columns[2].as_primitive::<Float64Type>().value(1), 12.5);
    }
}

#[test]
fn digits_that_were_no_number_in_older_files_stay_text() {
    let c = inexact(columns(&[("n", ColumnKind::Double), ("n", ColumnKind::String)]));
    for (header, field, number) in [
        ("n;x", "1.234", None),
        ("n;x", "1,234", Some(1.234)),
        ("n;x", "0,234", Some(0.234)),
        ("n;x", "1234,567", Some(1234.567)),
        ("n;x", "1.5", Some(1.5)),
        ("n\tx", "1,234", None),
        ("n\tx", "1.234", Some(1.234)),
        ("n;x", "1.234,50", Some(1234.5)),
        ("n\tx", "-1,234,567.5", Some(-1_234_567.5)),
        ("n;x", "1 234,567", Some(1234.567)),
        ("n;x", "1\u{a0}234\u{a0}567,5", Some(1_234_567.5)),
        ("n,x", "1'234", Some(1234.0)),
        ("n,x", "1\u{2019}234.50", Some(1234.5)),
        ("n;x", "1.23.456,5", None),
        ("n;x", "1234.567,5", None),
        ("n;x", "0.123.456,5", None),
        ("n;x", "192.168.100.101", None),
        ("n;x", "100,200,300", None),
        ("n,x", "602 123 456", None),
        ("n,x", "01067", None),
        ("n,x", "+49151", None),
        ("n,x", "1 234", None),
        ("n,x", "1.10", Some(1.1)),
    ] {
        let mut d = csv(&c, header);
        d.push(Some(format!("{field}{}y", header.chars().nth(1).unwrap()).as_bytes()));
        let done = d.finish().unwrap();
        let got = done.columns[0].as_primitive::<Float64Type>().iter().next().unwrap();
        assert_eq!((got, done.columns[1].as_string::<i32>().value(0)), (number, field), "{header}");
    }
    let format = CsvFormat { header: "n;x".into(), decimal: Some('.'), ..CsvFormat::default() };
    let mut d = RecordDecoder::csv(&c, true, &format).unwrap();
    d.push(Some(b"1.234;y"));
    assert_eq!(d.finish().unwrap().columns[0].as_primitive::<Float64Type>().value(0), 1.234);
}

#[test]
fn blanks_around_dates_and_times_are_ignored() {
    let c = columns(&[("day", ColumnKind::Date), ("at", ColumnKind::Timestamptz), ("s", ColumnKind::String)]);
    let mut d = csv(&c, "day,at,s,new");
    d.push(Some(b"2026-01-02 , 2026-01-02T00:00:00Z, 2026-01-02, 2026-01-02"));
    let done = d.finish().unwrap();
    assert!(done.columns.iter().all(|a| a.is_valid(0)), "{:?}", done.columns);
    assert_eq!(done.columns[2].as_string::<i32>().value(0), " 2026-01-02", "as it was written");
    assert_eq!(done.unfit.seen[0].counts.get(ValueSort::Date), 1);
}

#[test]
fn a_short_record_has_its_leading_columns() {
    let c = columns(&[("a", ColumnKind::Long), ("b", ColumnKind::String), ("c", ColumnKind::Long)]);
    let mut d = csv(&c, "a,b,c");
    for v in ["1,x", "1,x,2,3", "1;x;2", "a,b", " a,\"b\",c ", "c,b,a", "b,a", "1,b,a", "b,b,b"] {
        d.push(Some(v.as_bytes()));
    }
    let done = d.finish().unwrap();
    let a: Vec<_> = done.columns[0].as_primitive::<Int64Type>().iter().collect();
    assert_eq!(a, [Some(1), None, None, None, None, None, None, Some(1), None]);
    let b: Vec<_> = done.columns[1].as_string::<i32>().iter().flatten().collect();
    assert_eq!(b, ["x", "b", "b"]);
    assert_eq!(done.notes[..2], [note(0, "value has 2 fields, not 3"), note(7, "c: 'a' is not a long")]);
    let of = |why: &str| format!("value is not a CSV record: {why}");
    assert_eq!(
        done.problems,
        [
            RowReason { row: 1, text: of("it has 4 fields, not 3") },
            RowReason {
                row: 2,
                text: of("it has one field, not 3: the separator may be another one than ','")
            },
            RowReason { row: 5, text: of("it is a header with the fields in another order") },
            RowReason { row: 6, text: of("it is a header with the fields in another order") },
        ]
    );
}

#[test]
fn the_decimal_mark_is_the_one_that_was_set() {
    // In a column of doubles that somebody asked for, and in one that was found out.
    for (decimal, field, wanted, inferred) in [
        (',', "1.234", Some(1234.0), Some(1234.0)),
        (',', "1.234.567", Some(1_234_567.0), Some(1_234_567.0)),
        (',', "1.234,5", Some(1234.5), Some(1234.5)),
        (',', "1,234", Some(1.234), Some(1.234)),
        (',', "1.5", None, None),
        (',', "+1.5", None, None),
        (',', ".5", None, None),
        (',', "1.5e3", None, None),
        (',', ",5", Some(0.5), None),
        (',', "+1.234,5", Some(1234.5), None),
        (',', "1,2,3", None, None),
        (',', "1e5,5", None, None),
        ('.', "1e5.5", None, None),
        ('.', "1 e5", None, None),
        ('.', "7 eggs", None, None),
        (',', "192.168.100.101", Some(192_168_100_101.0), None),
        ('.', "1,234", Some(1234.0), Some(1234.0)),
        ('.', "1.234", Some(1.234), Some(1.234)),
        ('.', "12,50", None, None),
        ('.', "1 234", Some(1234.0), None),
        ('.', "1 234.5", Some(1234.5), Some(1234.5)),
        ('?', "1.234", None, None),
        ('?', "1,234", Some(1.234), Some(1.234)),
        ('?', "1.234.567", Some(1_234_567.0), None),
        ('?', "602 123 456", Some(602_123_456.0), None),
    ] {
        let decimal = Some(decimal).filter(|d| *d != '?');
        let format = CsvFormat { header: "n;x".into(), decimal, ..CsvFormat::default() };
        for (c, want) in [
            (asked(&[("n", ColumnKind::Double)]), wanted),
            (inexact(columns(&[("n", ColumnKind::Double)])), inferred),
        ] {
            let mut d = RecordDecoder::csv(&c, false, &format).unwrap();
            d.push(Some(format!("{field};y").as_bytes()));
            let done = d.finish().unwrap();
            let got = done.columns[0].as_primitive::<Float64Type>().iter().next().unwrap();
            assert_eq!(got, want, "{field} with {decimal:?}");
            let is_asked = c.list()[0].is_asked;
            assert_eq!(
                done.notes.len(),
                usize::from(is_asked && want.is_none()),
                "{field}: {:?}",
                done.notes
            );
        }
    }
}

/// JSON of every kind, now and then broken.
fn json() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        Just("null".to_string()),
        any::<bool>().prop_map(|b| b.to_string()),
        any::<i64>().prop_map(|n| n.to_string()),
        any::<f64>()
            .prop_filter("finite", |f| f.is_finite())
            .prop_map(|f| serde_json::to_string(&f).unwrap()),
        ".{0,8}".prop_map(|s: String| serde_json::to_string(&s).unwrap()),
        Just("2013-02-29".to_string()),
        Just("\"\\ud83d\\ude00\\u00e9\"".to_string()),
    ];
    leaf.prop_recursive(4, 40, 5, |inner| {
        let key = prop_oneof!["[a-d]".prop_map(|k| k), "\\PC{0,3}".prop_map(|k| k)];
        let member =
            (key, inner.clone()).prop_map(|(k, v)| format!("{}: {v}", serde_json::to_string(&k).unwrap()));
        prop_oneof![
            prop::collection::vec(member, 0..5).prop_map(|m| format!("{{{}}}", m.join(", "))),
            prop::collection::vec(inner, 0..4).prop_map(|m| format!("[{}]", m.join(" ,"))),
        ]
    })
}

/// The value at a path, if it is there and no null.
fn at<'a>(v: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(v, |v, key| v.get(key)).filter(|v| !v.is_null())
}

/// A value as a column of text shows it, read back.
fn shows(text: &str, v: &Value) -> bool {
    match v {
        Value::String(s) => s == text,
        v => serde_json::from_str::<Value>(text).is_ok_and(|t| t == *v),
    }
}

fn check(text: &str) {
    let c = columns(&[
        ("a", ColumnKind::Long),
        ("a", ColumnKind::Double),
        ("a", ColumnKind::String),
        ("b", ColumnKind::String),
        ("c.a", ColumnKind::Boolean),
        ("c.b", ColumnKind::Double),
    ]);
    let today = decode(&c, &[text.as_bytes()]);
    let c = inexact(c);
    let d = decode(&c, &[text.as_bytes()]);
    // Today's rules only convert more.
    assert_eq!(today.problems, d.problems, "{text}");
    assert!(d.columns.iter().zip(&today.columns).all(|(old, new)| old.is_null(0) || old == new), "{text}");
    // What serde_json refuses, some of which is taken here, has nothing to be compared with.
    let Ok(want) = serde_json::from_str::<Value>(text) else { return };
    assert_eq!(d.problems.is_empty(), want.is_object(), "{text}: {:?}", d.problems);
    assert!(d.notes.is_empty(), "{text}: {:?}", d.notes);
    for (column, array) in c.list().iter().zip(&d.columns).filter(|_| want.is_object()) {
        let v = at(&want, &column.path);
        match column.kind {
            ColumnKind::Long => {
                let got = array.is_valid(0).then(|| array.as_primitive::<Int64Type>().value(0));
                let whole = |f: &f64| f.fract() == 0.0 && f.abs() <= 9_007_199_254_740_992.0;
                let float = v.filter(|v| v.is_f64()).and_then(Value::as_f64).filter(whole).map(|f| f as i64);
                assert_eq!(got, v.and_then(Value::as_i64).or(float), "{text}");
            }
            ColumnKind::Double => {
                let got = array.is_valid(0).then(|| array.as_primitive::<Float64Type>().value(0));
                let exact = |v: &&Value| v.as_i64().map_or(!v.is_u64(), |i| i.unsigned_abs() <= 1 << 53);
                // Whole numbers of more than 64 bits are doubles for serde_json only.
                let is_ours = |w: &f64| got.is_some() || w.abs() < 2f64.powi(63);
                let want = v.filter(exact).and_then(Value::as_f64).filter(is_ours);
                // The last digit of serde_json's may be off.
                let is_near = |(a, b): (f64, f64)| (a - b).abs() <= a.abs() * 1e-15;
                assert!(
                    got.is_some() == want.is_some() && got.zip(want).is_none_or(is_near),
                    "{text}: {got:?}"
                );
            }
            ColumnKind::Boolean => {
                let got = array.is_valid(0).then(|| array.as_boolean().value(0));
                assert_eq!(got, v.and_then(Value::as_bool), "{text}");
            }
            _ => {
                let got = array.is_valid(0).then(|| array.as_string::<i32>().value(0));
                assert_eq!(got.is_some(), v.is_some(), "{text}");
                assert!(got.zip(v).is_none_or(|(got, v)| shows(got, v)), "{text}: {got:?}");
            }
        }
    }
}

#[test]
fn serde_json_agrees_on_what_had_failed() {
    check(r#"{"a":21000000000000000000}"#);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]
    #[test]
    fn serde_json_agrees(text in json()) {
        check(&text);
    }

    #[test]
    fn serde_json_agrees_on_broken_text(text in json(), at in any::<prop::sample::Index>(), with in "[\\PC\"{}\\[\\],:\\\\]") {
        let cut: Vec<char> = text.chars().collect();
        let i = at.index(cut.len().max(1));
        let broken: String = cut.iter().take(i).copied().chain(with.chars()).chain(cut.iter().skip(i + 1).copied()).collect();
        check(&broken);
    }
}
