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
    /// A leader that has a majority adds its vote. These leave also while Raft waits for a sync.
    Heartbeat {
        leads: Option<Vote>,
        applied: u64,
        /// The leader stops, and the receiver is to stand for election now. An older release passes over it.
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
    /// Only to a heartbeat that hands over.
    Stands,
    /// To a heartbeat, by the leader: at most `age_ms` ago it had a majority and took the sender for alive.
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
    /// It is certain that nothing came of the request, nor will.
    NotTaken,
    /// Anything may come of it.
    Unknown(String),
}
