//! Whatever writes a file again: files of several row groups give the same rows as files of one, and late columns meet older
//! values of every type.

use super::table_test::Table;
use super::*;

/// Values that make a column wider, give a struct in a list another field, and bring a key that was too rare.
fn commits() -> Vec<Vec<String>> {
    let one = |n: usize, more: &str| format!(r#"{{"n":{n},"s":"{n}x","l":[{{"a":{n}}},null]{more}}}"#);
    let first = (0..150).map(|n| {
        if n % 40 == 9 { "no object".into() } else { one(n, if n == 77 { r#","rare":1"# } else { "" }) }
    });
    let second = (0..30).map(|n| one(n, r#","rare":2,"n":0.5,"l":[{"b":true}]"#));
    vec![first.collect(), second.collect(), (0..30).map(|n| one(n, "")).collect()]
}

#[test]
fn files_of_several_row_groups_are_filled_merged_and_rebuilt_like_those_of_one() {
    for raw in [true, false] {
        let [one, several] = [None, Some(7)].map(|group_rows| {
            let mut table = Table::new(Format { raw, ..Format::default() });
            table.group_rows = group_rows;
            let mut states = Vec::new();
            for values in commits() {
                table.commit(&values);
                states.push(table.rows());
            }
            assert_eq!(table.row_groups() > 3, group_rows.is_some());
            states.extend([table.retyped(), table.shared()]);
            table.merge();
            states.push(table.rows());
            assert_eq!(table.cells("rare")[77], "1");
            states
        });
        assert_eq!(one, several, "raw: {raw}");
        let before = &one[2];
        let merged = &one[5];
        assert_eq!(before, merged, "a merge changes no cell");
        assert_eq!(one[4].len(), 60);
    }
}

#[test]
fn a_late_column_has_each_older_value_or_a_reason() {
    let values = [
        "true",
        "7",
        "0.5",
        "9007199254740993",
        "123456789012345678901234567890",
        r#""7""#,
        r#""x""#,
        r#""2026-03-01""#,
        r#""2026-03-01T10:00:00Z""#,
        "[1]",
        r#"{"a":1}"#,
    ];
    for (raw, old, new) in [true, false]
        .into_iter()
        .flat_map(|raw| values.map(|old| values.map(|new| (raw, old, new))))
        .flatten()
    {
        let mut first = vec![r#"{"n":1}"#.to_string(); 120];
        first[0] = format!(r#"{{"n":1,"k":{old}}}"#);
        let mut table = Table::new(Format { raw, ..Format::default() });
        table.commit(&first);
        assert_eq!(table.schema(), "n long");
        table.commit(&vec![format!(r#"{{"n":1,"k":{new}}}"#); 10]);
        // The fields of an object have columns of their own, so the two may stay apart.
        let name = if new.starts_with('{') { "k_a" } else { "k" };
        let cells = table.cells(name);
        let is_apart = old.starts_with('{') != new.starts_with('{');
        let is_told = table.reasons()[0].is_some();
        assert!(
            is_apart || is_told || cells[0] != "null",
            "{old}, then {new}, raw: {raw}: {}",
            table.schema()
        );
        assert!(cells[120] != "null" || table.reasons()[120].is_some(), "{old}, then {new}, raw: {raw}");
    }
}

#[test]
fn the_reason_for_a_bare_word_without_a_column_outlasts_a_fill() {
    let commits: [&[&str]; 2] = [&[r#"{"n":1,"k":NaN,"o":{"p":NaN}}"#], &[r#"{"n":0.5}"#]];
    for raw in [true, false] {
        let table = Table::of(Format { raw, ..Format::default() }, &commits);
        assert_eq!(
            table.reasons()[0].as_deref(),
            Some("k: NaN is not a JSON value; o.p: NaN is not a JSON value")
        );
    }
}
