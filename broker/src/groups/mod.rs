//! The group coordinator: one task owns all groups; others hold a handle.
//!
//! What it decides is in `rules::coordinator`. Invariant: records of one group lie in one partition in the order
//! in which they were decided. `replica::load` reads them back, `task` is the loop; `crate::transactions`
//! is the other coordinator.

mod task;
mod turn;

use protocol::ErrorCode;
pub use rules::coordinator::{CommitItem, CommitRequest, EndedTxn, GroupView, OffsetList, SyncRequest};
use rules::group::consumer::{ConsumerGroupView, HeartbeatAnswer, HeartbeatRequest};
pub use rules::group::in_flight::Key;
use rules::group::{JoinAnswer, JoinRequest, SyncAnswer};
use std::collections::BTreeSet;
use tokio::sync::{mpsc, oneshot};

pub use task::{ready, run, sleep_until};
pub use turn::Turn;

/// Calls that wait for the task; more callers wait at the door.
const CALLS_MAX: usize = 4096;

pub enum Call {
    Join {
        group: String,
        request: Box<JoinRequest>,
        reply: oneshot::Sender<JoinAnswer>,
    },
    Sync {
        group: String,
        request: SyncRequest,
        reply: oneshot::Sender<SyncAnswer>,
    },
    /// A heartbeat of the consumer protocol; a refusal has words for the client.
    Consumer {
        group: String,
        request: Box<HeartbeatRequest>,
        reply: oneshot::Sender<Result<HeartbeatAnswer, (ErrorCode, String)>>,
    },
    DescribeConsumer {
        group: String,
        reply: oneshot::Sender<Option<Box<ConsumerGroupView>>>,
    },
    /// One code for each.
    DeleteOffsets {
        group: String,
        keys: Vec<Key>,
        reply: oneshot::Sender<Result<Vec<ErrorCode>, ErrorCode>>,
    },
    Heartbeat {
        group: String,
        member: String,
        instance: Option<String>,
        generation: i32,
        reply: oneshot::Sender<ErrorCode>,
    },
    /// Member id and instance id of each leaver; one code each.
    Leave {
        group: String,
        members: Vec<(String, Option<String>)>,
        reply: oneshot::Sender<Vec<ErrorCode>>,
    },
    Commit {
        group: String,
        request: CommitRequest,
        reply: oneshot::Sender<ErrorCode>,
    },
    /// Within a transaction, by its producer id and epoch.
    TxnCommit {
        group: String,
        request: CommitRequest,
        producer: (i64, i16),
        reply: oneshot::Sender<ErrorCode>,
    },
    /// A transaction's marker is in a partition of the offsets topic.
    TxnEnded {
        ended: EndedTxn,
        reply: oneshot::Sender<ErrorCode>,
    },
    /// With those that an open transaction may still change.
    Offsets {
        group: String,
        /// A member of the consumer protocol says who it is, and its epoch.
        member: Option<(String, i32)>,
        reply: oneshot::Sender<Result<(OffsetList, BTreeSet<Key>), ErrorCode>>,
    },
    Describe {
        group: String,
        reply: oneshot::Sender<Option<GroupView>>,
    },
    List {
        reply: oneshot::Sender<Vec<GroupView>>,
    },
    Delete {
        group: String,
        reply: oneshot::Sender<ErrorCode>,
    },
    /// All committed offsets by group, for the lag metric.
    AllOffsets {
        reply: oneshot::Sender<Vec<(String, OffsetList)>>,
    },
    TopicDeleted {
        topic: String,
    },
    /// The broker stops: who waits for a rebalance is sent away.
    Drain,
}

impl Call {
    /// The group that the call is about.
    pub fn group(&self) -> Option<&str> {
        match self {
            Call::Join { group, .. }
            | Call::Sync { group, .. }
            | Call::Consumer { group, .. }
            | Call::DescribeConsumer { group, .. }
            | Call::DeleteOffsets { group, .. }
            | Call::Heartbeat { group, .. }
            | Call::Leave { group, .. }
            | Call::Commit { group, .. }
            | Call::TxnCommit { group, .. }
            | Call::Offsets { group, .. }
            | Call::Describe { group, .. }
            | Call::Delete { group, .. } => Some(group),
            Call::TxnEnded { .. }
            | Call::List { .. }
            | Call::AllOffsets { .. }
            | Call::TopicDeleted { .. }
            | Call::Drain => None,
        }
    }
}

/// A cheap handle on the coordinator's task.
#[derive(Clone)]
pub struct Groups {
    calls: mpsc::Sender<Call>,
}

impl Groups {
    pub fn channel() -> (Groups, mpsc::Receiver<Call>) {
        let (calls, rx) = mpsc::channel(CALLS_MAX);
        (Groups { calls }, rx)
    }

    /// Sends a call and waits, also while the coordinator is still loading; 15 if it is gone.
    pub async fn ask<T>(&self, make: impl FnOnce(oneshot::Sender<T>) -> Call) -> Result<T, ErrorCode> {
        let (tx, rx) = oneshot::channel();
        let gone = |_| ErrorCode::COORDINATOR_NOT_AVAILABLE;
        self.calls.send(make(tx)).await.map_err(|_| gone(()))?;
        rx.await.map_err(|_| gone(()))
    }

    /// Tells without waiting; dropped if the coordinator is overloaded (the next expiry check catches up).
    pub fn tell(&self, call: Call) {
        drop(self.calls.try_send(call));
    }
}
