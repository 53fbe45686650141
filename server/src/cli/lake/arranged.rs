//! The lines of `lipno lake status` about a table that is partitioned or sorted.

use super::{bytes, cell, items, one_line};
use serde_json::Value;

pub(super) fn remarks(table: &str, arranged: &Value) -> Vec<String> {
    let size = |key: &str| Some(bytes(arranged.get(key)?.as_u64()?)).filter(|_| cell(arranged, key) != "0");
    let mut line = format!("{table}: {} arranged files", cell(arranged, "arranged_files"));
    line.extend(
        Some(cell(arranged, "partitions")).filter(|n| n != "0").map(|n| format!(" in {n} partitions")),
    );
    line.extend(size("log_bytes").map(|size| format!(", with {size} of ordered copies")));
    line.extend(size("waiting_bytes").map(|size| format!("; {size} wait to be arranged")));
    let waits = arranged
        .get("waits_because")
        .and_then(Value::as_str)
        .map(|why| format!("arranging waits, because {why}"));
    let warnings = items(arranged, "warnings").iter().filter_map(Value::as_str).map(String::from);
    let more = waits.into_iter().chain(warnings).map(|text| format!("{table}: {}\n", one_line(&text)));
    std::iter::once(line + "\n").chain(more).collect()
}
