//! `lipno cluster rebalance`, `drain` and `decommission`: begins moves at any broker, and shows their progress until they end.
//!
//! Invariants:
//! - The cluster carries out the moves, so a command can be interrupted and repeated.
//! - Progress goes to stderr.
//!
//! Called by `cli::cluster`.

use crate::cli::client::{Client, whole};
use crate::cli::lake::{Answer, table};
use crate::cluster::progress::{Move, Plan, Progress, Share};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::time::Duration;

/// Connecting included. A broker answers a change within the time that it waits for the metadata quorum.
const ANSWER: Duration = Duration::from_secs(40);
const LOOK: Duration = Duration::from_millis(250);
/// Polls between two lines of progress, and unanswered polls before the command gives up: the broker may be restarting.
const LOOKS_A_LINE: u32 = 4;
const LOOKS_UNANSWERED_MAX: u32 = 240;
/// Moves that the text lists.
const LISTED_MAX: usize = 50;

/// What becomes of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Serve,
    Drain,
    Decommission,
}

pub async fn ask<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    within: Duration,
) -> Result<T, String> {
    let (asked, broker) = (async { whole(client.send(method, path, &[]).await?).await }, &client.url);
    let value = tokio::time::timeout(within, asked).await;
    let value = value.map_err(|_| format!("no answer from {broker}: operation timed out"))??;
    serde_json::from_value(value).map_err(|e| format!("what answers at {broker} is not Lipno: {e}"))
}

fn shares_text(shares: &[Share]) -> String {
    let row =
        |s: &Share| vec![s.id.to_string(), s.duty.clone(), s.replicas.to_string(), s.leaders.to_string()];
    table(&["broker", "duty", "replicas", "preferred leader of"], &shares.iter().map(row).collect::<Vec<_>>())
        + "\n"
}

fn plan_text(plan: &Plan) -> String {
    if plan.moves.is_empty() {
        return "nothing to move: replicas and leaders are as even as they can be\n".into();
    }
    let ids = |all: &[i32]| all.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let listed = plan.moves.iter().take(LISTED_MAX);
    let to = |m: &Move| ids(&m.to) + if m.from == m.to { " (the first takes the lead)" } else { "" };
    let rows: Vec<_> =
        listed.map(|m| vec![format!("{}-{}", m.topic, m.partition), ids(&m.from), to(m)]).collect();
    let more = if plan.moves.len() > LISTED_MAX { "; --json lists all" } else { "" };
    let copies: usize = plan.moves.iter().map(|m| m.copies()).sum();
    let (moves, count) = (table(&["partition", "from", "to"], &rows), plan.moves.len());
    format!("{moves}\n{count} partitions change, and {copies} replicas are copied{more}\n")
}

/// Polls the progress until `left` returns `None`. `since` is a metadata version that has the change.
async fn follow(
    client: &Client,
    since: u64,
    left: impl Fn(&Progress) -> Result<Option<String>, String>,
) -> Result<Progress, String> {
    let (mut told, mut looks, mut unanswered) = (String::new(), 0u32, 0);
    loop {
        let line = match ask::<Progress>(client, Method::GET, "/cluster/v1/moves", ANSWER).await {
            Ok(progress) if progress.metadata_version < since => told.clone(),
            Ok(progress) => match left(&progress)? {
                None => return Ok(progress),
                Some(line) => {
                    unanswered = 0;
                    [line].into_iter().chain(progress.waiting).collect::<Vec<_>>().join("; ")
                }
            },
            Err(why) if unanswered >= LOOKS_UNANSWERED_MAX => {
                return Err(format!(
                    "{why}\nThe moves go on. Give the command again, with any broker, to follow them"
                ));
            }
            Err(_) => {
                unanswered += 1;
                format!("waiting for an answer from {}", client.url)
            }
        };
        if looks.is_multiple_of(LOOKS_A_LINE) && line != told {
            eprintln!("{line}");
            told = line;
        }
        looks = looks.wrapping_add(1);
        tokio::time::sleep(LOOK).await;
    }
}

/// With `only_plan` nothing is changed.
pub async fn rebalance(client: &Client, only_plan: bool, waits: bool) -> Result<Answer, String> {
    let method = if only_plan { Method::GET } else { Method::POST };
    let mut plan: Plan = ask(client, method, "/cluster/v1/rebalance", ANSWER).await?;
    let is_done = !only_plan && waits;
    if is_done {
        let left = |p: &Progress| Ok((p.moving > 0).then(|| format!("{} partitions still move", p.moving)));
        plan.brokers = follow(client, plan.metadata_version, left).await?.brokers;
    }
    let state = match (only_plan, is_done) {
        (true, _) => "nothing was changed; afterwards it would be:",
        (false, false) => "the moves have begun; afterwards it will be:",
        (false, true) => "done:",
    };
    let state = if plan.moves.is_empty() { String::new() } else { format!("{state}\n") };
    let notes: String = plan.notes.iter().map(|note| format!("note: {note}\n")).collect();
    let text = format!("{}{state}{}{notes}", plan_text(&plan), shares_text(&plan.brokers));
    Ok(Answer {
        value: json!({ "is_done": is_done, "moves": plan.moves, "brokers": plan.brokers, "notes": plan.notes }),
        text,
        code: 0,
    })
}

/// What is still to be done; `None` when the goal is reached.
fn left(progress: &Progress, node: i32, goal: Goal) -> Result<Option<String>, String> {
    let Some(share) = progress.brokers.iter().find(|s| s.id == node) else {
        return Ok(progress
            .still_voting
            .contains(&node)
            .then(|| format!("broker {node} hands its vote over")));
    };
    match goal {
        Goal::Serve => Ok(None),
        _ if share.duty == "serving" => Err(format!("the drain of broker {node} was cancelled")),
        Goal::Decommission if share.duty != "leaving" => {
            Err(format!("broker {node} is only drained now, and stays"))
        }
        Goal::Drain if share.replicas == 0 => Ok(None),
        _ if share.replicas == 0 => Ok(Some(format!("broker {node} is being removed"))),
        _ => Ok(Some(format!("broker {node} still has {} replicas", share.replicas))),
    }
}

pub async fn change(client: &Client, node: i32, goal: Goal, waits: bool) -> Result<Answer, String> {
    let (method, verb, begun, done) = match goal {
        Goal::Serve => (
            Method::DELETE,
            "drain",
            "",
            "takes replicas again; `lipno cluster rebalance` gives it its share",
        ),
        Goal::Drain => {
            (Method::POST, "drain", "is being drained, and stays a member", "has no replicas, and gets none")
        }
        Goal::Decommission => {
            (Method::POST, "decommission", "is being decommissioned", "is removed from the cluster")
        }
    };
    let mut progress: Progress =
        ask(client, method, &format!("/cluster/v1/brokers/{node}/{verb}"), ANSWER).await?;
    if waits && left(&progress, node, goal)?.is_some() {
        progress = follow(client, progress.metadata_version, |p| left(p, node, goal)).await?;
    }
    let is_done = left(&progress, node, goal)?.is_none();
    let text =
        format!("broker {node} {}\n{}", if is_done { done } else { begun }, shares_text(&progress.brokers));
    Ok(Answer {
        value: json!({ "is_done": is_done, "node_id": node, "brokers": progress.brokers }),
        text,
        code: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_says_where_only_the_leader_changes() {
        let to = |to: &[i32]| Move { topic: "t".into(), partition: 0, from: vec![2, 1], to: to.to_vec() };
        let text = plan_text(&Plan { moves: vec![to(&[2, 1]), to(&[2, 3])], ..Plan::default() });
        let marked: Vec<&str> = text.lines().filter(|line| line.contains("takes the lead")).collect();
        assert!(matches!(marked[..], [line] if line.contains("2,1 (")), "{text}");
    }
}
