//! Sends commands to the leader, whether that is this node or another.
//!
//! Invariants:
//! - A command is sent again only while it is certain that nobody took it, because a repeated compare-and-set is refused although
//!   it was applied.
//! - Commands that wait while an entry is in flight share the next entry, in their order.

use crate::admission;
use crate::handle::MetadataError;
use crate::node::Node;
use crate::peers::ANSWER_MS;
use crate::peers::message::{Answer, Request};
use crate::peers::wire::pause;
use crate::types::{Boxed, NodeId};
use metadata::command::{Command, Outcome};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Commands that wait for an entry; more wait in `Metadata::propose`.
pub const WAITING_MAX: usize = 4_096;
/// The most `Command::weight` that commands sharing an entry may have together; a single command may have more.
const ENTRY_WEIGHT_MAX: usize = 4_096;
/// How long a command waits for a leader that takes it.
const LEADER_MS: u64 = 5_000;

pub struct Proposal {
    pub command: Command,
    /// By `Table::now`.
    pub at: u64,
    pub answer: oneshot::Sender<Answer>,
}

pub enum Asked {
    Proposal(Box<Proposal>),
    /// Ends the task once everything before it has been answered, and then drops the sender.
    Stop(oneshot::Sender<()>),
}

/// Commits waiting commands, as many in one entry as there are and fit.
pub async fn run(node: Arc<Node>, mut waiting: mpsc::Receiver<Asked>) {
    let mut next = None;
    loop {
        let asked = match next.take() {
            Some(a) => Some(a),
            None => waiting.recv().await,
        };
        let first = match asked {
            Some(Asked::Proposal(p)) => p,
            Some(Asked::Stop(ended)) => return drop(ended),
            None => return,
        };
        // Check the first command's deadline before batching, because later commands have more time left.
        if leader(&node, first.at + LEADER_MS).await.is_none() {
            drop(first.answer.send(Answer::NotTaken));
            continue;
        }
        let (mut weight, mut at) = (first.command.weight(), first.at);
        let (mut commands, mut answers) = (vec![first.command], vec![first.answer]);
        while let Ok(asked) = waiting.try_recv() {
            match asked {
                Asked::Proposal(p) if weight + p.command.weight() <= ENTRY_WEIGHT_MAX => {
                    (weight, at) = (weight + p.command.weight(), p.at);
                    commands.push(p.command);
                    answers.push(p.answer);
                }
                other => {
                    next = Some(other);
                    break;
                }
            }
        }
        let entry = <[Command; 1]>::try_from(commands).map_or_else(Command::Many, |[only]| only);
        share(commit(&node, entry, at + LEADER_MS).await, answers);
    }
}

/// Gives each proposer its part of an entry's answer. Whoever stopped waiting needs none.
fn share(answer: Answer, proposers: Vec<oneshot::Sender<Answer>>) {
    let parts: Vec<Answer> = match answer {
        only if proposers.len() == 1 => vec![only],
        Answer::Applied { outcome: Outcome::Many(all), end } => {
            all.into_iter().map(|outcome| Answer::Applied { outcome, end }).collect()
        }
        Answer::NotTaken => proposers.iter().map(|_| Answer::NotTaken).collect(),
        Answer::Unknown(why) => proposers.iter().map(|_| Answer::Unknown(why.clone())).collect(),
        _ => proposers.iter().map(|_| Answer::Unknown(NO_SENSE.into())).collect(),
    };
    proposers.into_iter().zip(parts).for_each(|(proposer, part)| drop(proposer.send(part)));
}

const NO_SENSE: &str = "the controller's answer does not fit the question";

/// The outcome, and how many entries an image needs to show it.
pub fn result(node: &Node, answer: Answer) -> Result<(Outcome, u64), MetadataError> {
    let error = match answer {
        Answer::Applied { outcome, end } => return Ok((outcome, end)),
        Answer::NotTaken => MetadataError::NotLeader,
        Answer::Unknown(why) => MetadataError::Unknown(why),
        _ => MetadataError::Unknown(NO_SENSE.into()),
    };
    Err(node.fatal().map_or(error, MetadataError::Fatal))
}

async fn leader(node: &Node, deadline: u64) -> Option<NodeId> {
    let left = deadline.saturating_sub(node.peers.now());
    // A broker whose disk hangs must still be able to give its partitions away.
    let taker = || node.live_leader().or_else(|| node.heard_leader());
    node.peers.until(left, || taker().is_some() || node.fatal().is_some()).await;
    taker()
}

async fn commit(node: &Arc<Node>, entry: Command, deadline: u64) -> Answer {
    if node.is_alone() {
        return append(node.clone(), entry).await.await;
    }
    let entry = &entry;
    at_leader(node, deadline, |leader| async move {
        match leader == node.disk {
            true => append(node.clone(), entry.clone()).await.await,
            false => forward(node, leader, Request::Propose(Box::new(entry.clone()))).await,
        }
    })
    .await
}

/// Calls `ask` with each leader that is heard of, until one takes the request.
async fn at_leader<F: Future<Output = Answer>>(
    node: &Node,
    deadline: u64,
    ask: impl Fn(NodeId) -> F,
) -> Answer {
    while let Some(leader) = leader(node, deadline).await {
        let answer = ask(leader).await;
        if !matches!(answer, Answer::NotTaken) || node.peers.now() >= deadline {
            return answer;
        }
        pause(20).await;
    }
    Answer::NotTaken
}

/// Sends an operator's request about a vote to the leader. Like a command, it is sent again only while nobody took it.
pub async fn exchange_vote(node: &Arc<Node>, disk: NodeId, is_to_vote: bool) -> Answer {
    let deadline = node.peers.now() + LEADER_MS;
    at_leader(node, deadline, |leader| async move {
        match leader == node.disk {
            true => admission::exchange_vote(node, disk, is_to_vote).await,
            false => forward(node, leader, Request::ExchangeVote { disk, is_to_vote }).await,
        }
    })
    .await
}

/// Asks the leader, and gives up when another one leads: the old one may be frozen, and other commands wait.
pub async fn forward(node: &Node, leader: NodeId, request: Request) -> Answer {
    tokio::select! {
        biased;
        answer = node.peers.call(leader, request) => answer,
        true = node.peers.until(ANSWER_MS, || node.live_leader().is_some_and(|l| l != leader)) => {
            Answer::Unknown("the controller changed before it answered".into())
        }
    }
}

/// Appends a command to the log, if this node leads. The returned future waits for the outcome.
pub async fn append(node: Arc<Node>, command: Command) -> Boxed<'static, Answer> {
    if node.lead().is_none() || node.succession.is_under_way() {
        return Box::pin(async { Answer::NotTaken });
    }
    let written = node.raft.client_write_ff(command).await;
    let applied = async move {
        // openraft says "not the leader" also of an entry that it has sent to others, who can still commit it.
        let done = written.ok()?.await.ok()?.ok()?;
        Some(Answer::Applied { outcome: done.data, end: done.log_id.index + 1 })
    };
    Box::pin(async move {
        let answer = tokio::select! {
            biased;
            answer = applied => answer,
            _ = node.peers.until(ANSWER_MS, || node.lead().is_none()), if !node.is_alone() => None,
        };
        answer.unwrap_or_else(|| Answer::Unknown("no majority of the voters has confirmed it".into()))
    })
}
