//! `lipno lake history`, and the lines of `lipno lake status` about cold topics and saves.

use super::{Answer, Broker, bytes, cell, items, one_line};
use crate::cli::client::whole;
use reqwest::Method;
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(300);
/// They lack `is_proof_failing`, and their wording can no longer change.
const FAILED_PROOF_OF_OLDER_RELEASES: &str = "proving its older files";

/// The `first` of each partition in the status of one table.
fn starts(status: &Value) -> Vec<Option<i64>> {
    let first = status.pointer("/tables/0/cold").map_or(&[][..], |cold| items(cold, "first"));
    first.iter().map(Value::as_i64).collect()
}

impl Broker {
    /// Asks for the history of the topic at `path`, and waits until it is open. The work goes on if this command ends.
    pub(super) async fn history(&self, topic: &str, path: &str) -> Result<Answer, String> {
        let before = starts(&self.get(path, &[]).await?);
        whole(self.send(Method::POST, &format!("{path}/history"), &[]).await?).await?;
        loop {
            let status = self.get(path, &[]).await?;
            let (now, text) = (starts(&status), |at: &str| status.pointer(at).and_then(Value::as_str));
            let opened: i64 =
                before.iter().zip(&now).filter_map(|(before, now)| Some(((*before)? - (*now)?).max(0))).sum();
            if !matches!(text("/tables/0/cold/state"), Some("proving" | "history")) {
                let firsts: Vec<String> =
                    now.iter().map(|first| first.map_or("?".into(), |first| first.to_string())).collect();
                let text = format!(
                    "{opened} more offsets of {topic} can be read, including any that DeleteRecords had deleted; its partitions begin at {}{}\n",
                    firsts.join(", "),
                    if now.iter().any(|first| *first > Some(0)) {
                        ". Older rows are past retention.ms, or not in the table with their bytes"
                    } else {
                        ""
                    }
                );
                return Ok(Answer {
                    value: json!({ "topic": topic, "opened_offsets": opened, "first": now }),
                    text,
                    code: 0,
                });
            }
            let is_failing = status.pointer("/tables/0/cold/is_proof_failing") == Some(&Value::Bool(true));
            if let Some(why) = text("/tables/0/error")
                && (is_failing || why.contains(FAILED_PROOF_OF_OLDER_RELEASES))
            {
                return Err(format!(
                    "{}. The table's owner keeps trying: see lipno lake status {topic}",
                    one_line(why)
                ));
            }
            if std::io::stderr().is_terminal() {
                eprint!("\r\x1b[K{opened} offsets opened\r");
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

pub(super) fn remark(table: &str, cold: &Value) -> String {
    let [in_table, on_disk, unsaved] =
        ["cold_offsets", "disk_offsets", "unsaved_offsets"].map(|key| cell(cold, key));
    let size = bytes(cold.get("disk_bytes").and_then(Value::as_u64).unwrap_or(0));
    let state = match cold.get("state").and_then(Value::as_str) {
        Some("proving") => "; its older files are being proven",
        Some("history") => "; its history is being opened",
        Some("held") => "; nothing more is released, because the lake is not shared",
        _ => "",
    };
    format!(
        "{table}: cold: {in_table} offsets only in the table, {on_disk} on disk ({size}), {unsaved} that a restore would lose{state}\n"
    )
}

pub(super) fn saves(saves: &Value) -> String {
    let (number, seconds) =
        (cell(saves, "number"), saves.get("age_ms").and_then(Value::as_i64).unwrap_or(0) / 1000);
    match ["replaced_by", "error"].map(|key| saves.get(key).and_then(Value::as_str)) {
        [Some(by), _] => format!("saves: {}\n", lake::table::saves::replaced(by)),
        [None, Some(why)] => format!("saves: none for {seconds} s: {}\n", one_line(why)),
        [None, None] if number == "0" => "saves: the first one is being made\n".into(),
        [None, None] => format!("saves: number {number} is {seconds} s old\n"),
    }
}
