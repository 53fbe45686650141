//! Lists, structs and maps: inferred and named, through fills and merges, with and without raw values.

use super::table_test::{Table, named};
use super::*;
use proptest::prelude::*;
use serde_json::Value;

fn nested(raw: bool) -> Format {
    Format { nesting: Some(Nesting::Nested), raw, ..Format::default() }
}

#[test]
fn an_array_has_a_list_beside_its_text() {
    for raw in [true, false] {
        let commits: [&[&str]; 4] = [
            &[r#"{"items":[]}"#, r#"{"items":"none"}"#],
            &[r#"{"items":[{"sku":"a","qty":1},null]}"#],
            &[r#"{"items":[{"qty":0.5,"tags":["x"]}]}"#],
            &[r#"{"items":[{"sku":"b","tags":[1,"y"]}],"sku":1}"#],
        ];
        let table = Table::of(Format { raw, ..Format::default() }, &commits);
        let list = "list<struct<sku: string, qty: double, tags: list<string>>>";
        assert_eq!(table.schema(), format!("items string, items__list {list}, sku long"));
        let cells =
            r#"[] null [{"qty":1,"sku":"a"},null] [{"tags":["x"],"qty":0.5}] [{"tags":["1","y"],"sku":"b"}]"#;
        assert_eq!(table.shown("items__list"), cells);
    }
}

#[test]
fn a_list_is_replaced_if_its_elements_need_another_type() {
    for raw in [true, false] {
        let mut table = Table::of(nested(raw), &[&[r#"{"v":[[1],[]]}"#], &[r#"{"v":[[1.5,""]]}"#]]);
        assert_eq!(
            (table.schema().as_str(), table.shown("v").as_str()),
            ("v list<list<double>>", "[[1],[]] [[1.5,null]]")
        );
        table.commit(&[r#"{"v":[true]}"#]);
        assert_eq!(table.schema(), "v list<string>");
        assert_eq!(table.shown("v"), r#"["[1]","[]"] ["[1.5,\"\"]"] ["true"]"#);
    }
}

#[test]
fn objects_are_structs_or_maps() {
    let value = r#"{"user":{"Name":"a","geo":{"lat":1.5}},"votes":{"a@example.com":1,"b@example.com":2,"a@example.com":3}}"#;
    let mut table = Table::of(nested(true), &[&[value], &[value, r#"{"user":{},"votes":{}}"#]]);
    assert_eq!(
        table.schema(),
        "user struct<Name: string, geo: struct<lat: double>>, votes map<string, long>"
    );
    table.merge();
    let votes = r#"{"b@example.com":2,"a@example.com":3}"#;
    assert_eq!(table.shown("votes"), format!("{votes} {votes} {{}}"));
    table.commit(&[r#"{"user":"gone"}"#]);
    assert_eq!(
        (table.cells("user__2")[3].as_str(), table.reasons()[3].as_deref()),
        (r#""gone""#, Some("user: 'gone' is not a struct"))
    );
}

#[test]
fn a_struct_whose_keys_never_repeat_becomes_a_map() {
    for (around, kind) in [("#", "map<string, double>"), ("[#]", "list<map<string, double>>")] {
        for (raw, first, size, fixed) in [(true, 2, 30, ""), (false, 1, 1, ""), (true, 1, 3, r#""total":1,"#)]
        {
            let cell = |n| {
                around.replace('#', &format!(r#"{{{fixed}"SKU-{n}":{}}}"#, if n == 0 { 0.5 } else { 1.0 }))
            };
            let cells: Vec<String> = (0..12).map(cell).collect();
            let values: Vec<String> = cells.iter().map(|cell| format!(r#"{{"v":{cell}}}"#)).collect();
            let mut table = Table::new(nested(raw));
            table.commit(&values[..first]);
            for some in values[first..].chunks(size) {
                table.commit(some);
            }
            assert_eq!((table.schema(), table.shown("v")), (format!("v {kind}"), cells.join(" ")));
        }
    }
    let mut table = Table::of(nested(true), &[&[r#"{"v":{"a":1}}"#]]);
    table.commit(&[r#"{"v":{"a":1,"b":2}}"#; 20]);
    assert_eq!(table.schema(), "v struct<a: long, b: long>");
    let mut values = vec![r#"{"v":{"sku":"a","qty":1}}"#.to_string(); 30];
    values.push(format!(
        r#"{{"v":{{{}"qty":2}}}}"#,
        ('a'..='p').map(|k| format!(r#""x{k}":0,"#)).collect::<String>()
    ));
    let mut table = Table::new(nested(true));
    table.commit(&values);
    assert!(table.schema().starts_with("v struct<sku: string, qty: long"), "one wide object makes no map");
}

#[test]
fn no_value_does_not_keep_a_column_from_nesting() {
    for raw in [true, false] {
        let table = Table::of(nested(raw), &[&[r#"{"v":"","l":"-"}"#], &[r#"{"v":{"a":1},"l":[1]}"#]]);
        assert_eq!(table.schema(), "l list<long>, v struct<a: long>");
        assert_eq!(table.shown("v"), r#"null {"a":1}"#);
        let table = Table::of(
            nested(raw),
            &[&[r#"{"v":[{"o":"","l":[""]}]}"#], &[r#"{"v":[{"o":{"a":1},"l":[[1]]}]}"#]],
        );
        assert_eq!(table.schema(), "v list<struct<o: struct<a: long>, l: list<list<long>>>>");
    }
}

#[test]
fn another_nesting_reaches_older_rows() {
    let old = r#"{"user":{"name":"a"},"items":[{"sku":"x","rare":1}]}"#;
    for (raw, nesting, list) in [
        (true, Nesting::Lists, "items__list"),
        (true, Nesting::Nested, "items"),
        (false, Nesting::Nested, "items"),
    ] {
        let mut table =
            Table::of(Format { raw, nesting: Some(Nesting::Flat), ..Format::default() }, &[&[old]]);
        table.format.nesting = None;
        table.commit(&[old]);
        assert_eq!(table.schema(), "items string, user_name string", "the first nesting is the default");
        table.format.nesting = Some(nesting);
        table.commit(&[r#"{"user":{"name":"b"},"items":[{"sku":"y"}]}"#]);
        assert_eq!(
            (table.cells(list)[0].as_str(), table.shown("user_name").as_str()),
            (r#"[{"sku":"x"}]"#, r#""a" "a" "b""#)
        );
        // The fill has seen this field, so it is added for the older rows, too.
        table.commit(&[r#"{"items":[{"rare":2}]}"#]);
        if raw {
            assert_eq!(table.cells(list)[0], r#"[{"rare":1,"sku":"x"}]"#);
        }
        if nesting == Nesting::Nested {
            assert_eq!(table.cells("user")[0], r#"{"name":"a"}"#);
        }
    }
}

#[test]
fn named_containers_convert_their_children() {
    let value = r#"{"v":[{"price":"1.5","at":1772359200,"more":1},{"price":"x"}]}"#;
    let mut table = Table::of(Format::default(), &[&[value]]);
    table.format = named("v list<struct<price: decimal(4,2), at: timestamptz>>, *");
    table.commit(&[value, r#"{"v":7}"#]);
    let cell = r#"[{"at":"2026-03-01T10:00:00Z","price":1.50},{}]!"#;
    assert_eq!(table.shown("v"), format!("{cell} {cell} null!"));
}

#[test]
fn a_value_cannot_make_more_cells_than_it_has_room_for() {
    let fields: Vec<String> = (0..100).map(|n| format!("f{n}: long")).collect();
    let many = format!(r#"{{"v":[{}{{"f99":1}}]}}"#, "{},".repeat(1_000));
    let table = Table::of(
        named(&format!("v list<struct<{}>>", fields.join(","))),
        &[&[&many, r#"{"v":[{},{"f99":2}]}"#]],
    );
    assert_eq!(table.shown("v"), r#"null! [{},{"f99":2}]"#);
}

#[test]
fn what_a_duplicate_key_or_a_fault_takes_back_leaves_no_trace() {
    let values = [
        r#"{"v":[{},{},{"a":1}],"v":[{"a":2,"a":3}]}"#,
        r#"{"v":[{},{"a":4}],}"#,
        r#"{"v":[{"a":5},]}"#,
        r#"{"v":[{"a":6}]}"#,
    ];
    let table = Table::of(named("v list<struct<a: long>>"), &[&values]);
    assert_eq!(table.shown("v"), r#"[{"a":3}] null! null! [{"a":6}]"#);
}

#[test]
fn deep_values_end_as_text() {
    let deep = format!(r#"{{"v":{}1{}}}"#, "[".repeat(40), "]".repeat(40));
    let table = Table::of(nested(true), &[&[&deep]]);
    assert_eq!(table.schema(), format!("v {}string{}", "list<".repeat(16), ">".repeat(16)));
}

/// Whether the cell has the value. Text may hold anything, and what is empty may have no column.
fn holds(cell: &Value, value: &Value) -> bool {
    let is_empty = |v: &Value| holds(&Value::Null, v);
    match (cell, value) {
        (Value::Null, Value::Array(all)) => all.iter().all(is_empty),
        (Value::Null, Value::Object(all)) => all.values().all(is_empty),
        (Value::Array(cells), Value::Array(all)) => {
            cells.len() == all.len() && cells.iter().zip(all).all(|(c, v)| holds(c, v))
        }
        (Value::Object(_), Value::Object(all)) => all.iter().all(|(key, v)| holds(&cell[key], v)),
        (Value::String(text), _) if !value.is_string() => {
            serde_json::from_str(text).is_ok_and(|c| holds(&c, value))
        }
        _ => cell == value,
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop::sample::select(["null", "1", "2", "1.5", "true", "\"x\""].to_vec())
        .prop_map(|t| t.parse::<Value>().unwrap());
    leaf.prop_recursive(3, 12, 3, |inner| {
        let object = prop::collection::btree_map("[ab]", inner.clone(), 0..3).prop_map(Value::from_iter);
        prop_oneof![prop::collection::vec(inner, 0..3).prop_map(Value::from), object]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_element_is_in_its_list_or_has_a_reason(
        arrays in prop::collection::vec(prop::collection::vec(any_value(), 1..3), 1..5),
        size in 1..3usize,
    ) {
        let values: Vec<String> = arrays.iter().map(|all| serde_json::json!({ "v": all }).to_string()).collect();
        let mut table = Table::new(Format::default());
        for some in values.chunks(size) {
            table.commit(some);
        }
        let cells = if table.schema().contains("v__list") { table.cells("v__list") } else { vec!["null".into(); values.len()] };
        for ((all, cell), reason) in arrays.into_iter().zip(cells).zip(table.reasons()) {
            let value = Value::from(all);
            prop_assert!(reason.is_some() || holds(&cell.parse().unwrap(), &value), "{value} is {cell}: {}", table.schema());
        }
    }
}
