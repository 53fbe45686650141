//! What `lipno lake` prints.

use super::*;

#[test]
fn a_verdict_is_a_table_and_a_code() {
    let p = json!({"partition": 0, "start": 0, "end": 9, "rows": 8, "before_log": 0, "dropped": 0, "undecodable": 0,
        "missing": 1, "duplicated": 0, "different": 0, "gaps": [[3, 5]], "examples": ["offset 8 is missing"]});
    let a =
        verdict(json!({"ok": false, "table": "t", "partitions": [p]})).map_err(|e| panic!("{e}")).unwrap();
    assert_eq!(a.code, 1);
    assert!(
        a.text.contains("gap [3,5]") && a.text.contains("offset 8 is missing") && a.text.contains("DIFFERS")
    );
    assert!(a.text.ends_with("table t DIFFERS from the log\n"), "{}", a.text);
    assert!(verdict(json!({"error": "x"})).is_err() && verdict(json!({})).is_err());
    assert_eq!(table(&["a", "b"], &[vec!["x".into(), "100".into()]]), "a    b\nx  100\n");
    let rows = [vec!["n".repeat(249); 2], vec!["x".into(), "100".into()]];
    assert!(table(&["a", "b"], &rows).ends_with("\nx  100\n"));
}

#[test]
fn a_table_that_is_behind_is_not_said_to_equal_all_of_the_log() {
    let p = json!({"partition": 0, "start": 0, "end": 7});
    let text = |partitions: Value, why: Value| {
        let v =
            json!({"ok": true, "table": "t", "partitions": partitions, "lag_offsets": 93, "lag_reason": why});
        let a = verdict(v).map_err(|e| panic!("{e}")).unwrap();
        assert_eq!(a.code, 0);
        a.text.lines().last().unwrap().to_string()
    };
    let one = text(json!([p]), json!("lake.mode=off"));
    assert!(one.contains("up to offset 7; 93 later records") && one.ends_with(": lake.mode=off"), "{one}");
    let two = text(json!([p, p]), Value::Null);
    assert!(two.contains("up to the ends above; 93 later records") && two.ends_with("yet"), "{two}");
}

#[test]
fn status_says_what_is_wrong() {
    let away =
        json!({"topic": "a", "table": "a", "rows": 0, "size_unknown": true, "error": "away", "gaps": 1});
    let none = json!({"topic": "b-b", "table": "", "rows": 0, "files": 0, "error": "gone:\n<a/>"});
    let same = json!({"topic": "c", "table": "c", "error": "no bucket"});
    let text = status(json!({"tables": [away, none, same], "store_error": "no bucket"})).text;
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[1].contains("unknown") && !lines[2].contains("unknown"), "{text}");
    for line in ["a: away", "topic b-b: gone: <a/>", "all tables: no bucket"] {
        assert!(lines.contains(&line), "{text}");
    }
    assert!(text.contains("a: gaps: 1") && !text.contains("c: no"), "{text}");
}
