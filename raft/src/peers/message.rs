//! What goes over a control connection, as JSON: `(number, Request)` one way, `(number, Answer)` back in any order.

use super::hello::Denial;
use crate::members::Applicant;
use crate::report::Report;
use crate::types::{LogId, NodeId, TypeConfig, Vote};
use crate::votes::NoExchange;
use metadata::command::{Command, Outcome};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// `leads` is the sender's vote if it leads with a majority. Heartbeats are sent even while Raft waits for a sync.
    Heartbeat {
        leads: Option<Vote>,
        applied: u64,
        /// The leader stops, and the receiver is to stand for election now. An older release ignores this field.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        hands_over: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        report: Option<Report>,
    },
    Append(AppendEntriesRequest<TypeConfig>),
    PreVote {
        last_log: Option<LogId>,
    },
    Vote(VoteRequest<NodeId>),
    Propose(Box<Command>),
    Admit(Applicant),
    /// Only from `MOVES_LEVEL` on.
    ExchangeVote {
        disk: NodeId,
        is_to_vote: bool,
    },
    /// The receiver has lost entries that it had acknowledged.
    Outdated,
}

/// `end` is the number of entries that an image must have to show what the answer says.
#[derive(Serialize, Deserialize)]
pub enum Answer {
    Heard,
    /// Answers a heartbeat with `hands_over`: the receiver stands for election.
    Stands,
    /// The leader's answer to a heartbeat: at most `age_ms` ago it had a majority and considered the sender alive.
    Lease {
        age_ms: u64,
        end: u64,
    },
    Append(AppendEntriesResponse<NodeId>),
    PreVote(bool),
    Vote(VoteResponse<NodeId>),
    Applied {
        outcome: Outcome,
        end: u64,
    },
    Admitted {
        broker: BrokerId,
        end: u64,
    },
    Denied(Denial),
    NoExchange(NoExchange),
    /// The request had no effect and never will.
    NotTaken,
    /// The request may or may not take effect.
    Unknown(String),
}
