//! `lipno cluster balance`: the brokers' loads, and the moves that the cluster has made by itself, each with its reason.

use super::client::Client;
use super::lake::{Answer, columns};
use super::moves::ask;
use lipno_broker::balance::{BalanceStatus, BrokerBalance, MadeMove};
use reqwest::Method;
use serde_json::json;
use std::time::Duration;

const ANSWER: Duration = Duration::from_secs(15);
const LISTED_MAX: usize = 20;

fn mebibytes(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / f64::from(1 << 20))
}

fn text(status: &BalanceStatus) -> String {
    let mut text = match (status.mode.as_str(), &status.resting) {
        ("off", _) => "Balancing is off. cluster.rebalance=all turns it on.\n".to_string(),
        (mode, None) => format!("Balancing is on (cluster.rebalance={mode}).\n"),
        (mode, Some(why)) => {
            format!("Balancing is on (cluster.rebalance={mode}), and evens nothing out now, because {why}.\n")
        }
    };

    for id in status.crowded.iter().filter(|_| status.mode == "all") {
        text += &format!(
            "Broker {id} is not filled, because its disk is near cluster.rebalance.full.percent, or above it.\n"
        );
    }

    for note in &status.notes {
        text += &format!("{note}\n");
    }

    let broker = |one: &BrokerBalance| {
        let disk = one.disk_percent.map_or_else(|| "-".into(), |percent| format!("{percent} %"));
        vec![
            one.id.to_string(),
            one.replicas.to_string(),
            mebibytes(one.bytes),
            disk,
            mebibytes(one.leader_bytes_per_second),
        ]
    };
    if !status.brokers.is_empty() {
        text += "\n";
        text += &columns(
            &["BROKER", "REPLICAS", "MIB", "DISK", "LEADS MIB/S"],
            &Vec::from_iter(status.brokers.iter().map(broker)),
        );
    }

    let made = |one: &MadeMove| {
        let copied = match one.goal.as_str() {
            "traffic" => "only the lead".into(),
            "taken_back" => "taken back".into(),
            _ => mebibytes(one.bytes),
        };
        vec![
            format!("{}-{}", one.topic, one.partition),
            one.from.to_string(),
            one.to.to_string(),
            copied,
            one.why.clone(),
        ]
    };
    let latest = status.moves.iter().skip(status.moves.len().saturating_sub(LISTED_MAX));
    if !status.moves.is_empty() {
        text += "\nThe latest moves that were begun:\n";
        text += &columns(&["PARTITION", "FROM", "TO", "MIB", "WHY"], &Vec::from_iter(latest.map(made)));
    }
    text
}

pub async fn show(client: &Client) -> Result<Answer, String> {
    let status: BalanceStatus = ask(client, Method::GET, "/cluster/v1/balance", ANSWER).await?;
    Ok(Answer::done(json!(status), text(&status)))
}
