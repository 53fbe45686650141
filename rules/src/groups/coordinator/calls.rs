//! The group coordinator's inputs and outputs: requests, replies, records, appends.
//!
//! Plain values, made and consumed by the coordinator's task and by the simulator.

use super::journal_calls::{Answer, Call};
use super::letters::LetterReport;
use super::txn::EndedTxn;
use crate::groups::consumer::{Change, ConsumerGroupView, HeartbeatAnswer, HeartbeatRequest, Refused};
use crate::groups::in_flight::Key;
use crate::groups::journal::Record;
use crate::groups::{CommittedOffset, JoinAnswer, JoinRequest, MemberSize, MemberView, Persist, SyncAnswer};
use crate::page::Page;
use bytes::Bytes;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct SyncRequest {
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug)]
pub struct CommitItem {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

#[derive(Clone, Debug, Default)]
pub struct CommitRequest {
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    /// Only clients before version 5 ask for one; -1 otherwise.
    pub retention_ms: i64,
    /// From version 9 on a client knows that its epoch may be stale.
    pub knows_epochs: bool,
    pub items: Vec<CommitItem>,
}

impl CommitRequest {
    /// Whether a mirror has sent it.
    pub fn is_copied(&self) -> bool {
        self.items.first().is_some_and(|item| item.leader_epoch == crate::groups::offsets::COPIED_EPOCH)
    }
}

/// A group for DescribeGroups and ListGroups.
#[derive(Debug, Clone)]
pub struct GroupView {
    pub group: String,
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<MemberView>,
}

/// (topic, partition, offset) of a group.
pub type OffsetList = Vec<(String, i32, CommittedOffset)>;

#[derive(Debug)]
pub enum Request {
    /// A request that may allocate lasting state, with the client whose share of memory pays for it (`shares`).
    By(Arc<str>, Box<Request>),
    Join {
        group: String,
        request: Box<JoinRequest>,
    },
    Sync {
        group: String,
        request: SyncRequest,
    },
    /// A heartbeat of the consumer protocol.
    Consumer {
        group: String,
        request: Box<HeartbeatRequest>,
    },
    DescribeConsumer {
        group: String,
    },
    /// For a share group or a streams group.
    Journaled {
        group: String,
        call: Box<Call>,
    },
    /// Answered with one code for each key.
    DeleteOffsets {
        group: String,
        keys: Vec<Key>,
    },
    Heartbeat {
        group: String,
        member: String,
        instance: Option<String>,
        generation: i32,
    },
    /// Member id and instance id of each leaver; one code each.
    Leave {
        group: String,
        members: Vec<(String, Option<String>)>,
    },
    Commit {
        group: String,
        request: CommitRequest,
    },
    /// A commit within a transaction, with the producer's id and epoch.
    TxnCommit {
        group: String,
        request: CommitRequest,
        producer: (i64, i16),
    },
    /// A transaction's marker is below the high watermark of a partition of the offsets topic.
    TxnEnded(EndedTxn),
    Offsets {
        group: String,
        /// Member id and epoch, if a member of the consumer protocol sends them.
        member: Option<(String, i32)>,
    },
    Describe {
        group: String,
    },
    List {
        /// `Page::last` of the page before.
        after: Option<String>,
    },
    Delete {
        group: String,
    },
    /// All committed offsets by group, for the lag metric.
    AllOffsets,
    /// The dead letters of all share groups.
    Letters,
}

#[derive(Debug)]
pub enum Reply {
    Join(JoinAnswer),
    Sync(SyncAnswer),
    /// An error has a message for the client.
    Heartbeat(Result<HeartbeatAnswer, (ErrorCode, String)>),
    Consumer(Option<Box<ConsumerGroupView>>),
    Journaled(Box<Result<Answer, Refused>>),
    /// One code for each offset, or one for all.
    Deleted(Result<Vec<ErrorCode>, ErrorCode>),
    Code(ErrorCode),
    Codes(Vec<ErrorCode>),
    /// The offsets, and the keys that an open transaction may still change.
    Offsets(Result<(OffsetList, BTreeSet<Key>), ErrorCode>),
    Described(Option<GroupView>),
    Listed(Page<GroupView>),
    AllOffsets(Vec<(String, OffsetList)>),
    Letters(LetterReport),
    /// The group's records cannot be read or written: COORDINATOR_NOT_AVAILABLE (15) in every response.
    Unavailable,
}

impl Reply {
    /// Whether it says that there is no room for a member or an offset.
    pub fn is_full(&self) -> bool {
        let code = match self {
            Reply::Join(answer) => answer.error,
            Reply::Sync(answer) => answer.error,
            Reply::Heartbeat(Err((code, _))) | Reply::Code(code) => *code,
            Reply::Journaled(answer) => {
                answer.as_ref().as_ref().err().map_or(ErrorCode::NONE, |refused| refused.code)
            }
            _ => ErrorCode::NONE,
        };
        matches!(code, ErrorCode::GROUP_MAX_SIZE_REACHED | ErrorCode::INVALID_COMMIT_OFFSET_SIZE)
    }

    /// The same kind of reply, with the error `code`.
    pub(super) fn refused(&self, code: ErrorCode) -> Reply {
        match self {
            Reply::Deleted(_) => Reply::Deleted(Err(code)),
            _ => Reply::Code(code),
        }
    }
}

impl Request {
    pub fn by(self, owner: Arc<str>) -> Request {
        Request::By(owner, Box::new(self))
    }

    /// The request without its `By` wrapper.
    pub fn bare(&self) -> &Request {
        match self {
            Request::By(_, request) => request,
            request => request,
        }
    }

    /// The group of a request that a group of the consumer protocol answers in its own way.
    pub(super) fn of_consumer_group(&self) -> Option<&str> {
        match self {
            Request::Join { group, .. }
            | Request::Sync { group, .. }
            | Request::Heartbeat { group, .. }
            | Request::Leave { group, .. }
            | Request::Consumer { group, .. }
            | Request::DescribeConsumer { group } => Some(group),
            _ => None,
        }
    }

    /// The size of what the group must keep for a member that joins or changes its subscription.
    pub(super) fn size(&self) -> Option<MemberSize> {
        match self {
            Request::Join { request, .. } => Some(request.size()),
            Request::Consumer { request: r, .. }
                if r.member_epoch == 0 || r.topics.is_some() || r.regex.is_some() =>
            {
                let size = MemberSize::new(r.instance_id.as_deref(), &r.client_id, &[]);
                Some(size.subscribing(r.topics.as_deref().unwrap_or_default(), r.regex.as_deref()))
            }
            _ => None,
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.size().map_or(0, MemberSize::bytes)
    }
}

/// A record of the offsets topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// No offset: a tombstone.
    Offset {
        group: String,
        topic: String,
        partition: i32,
        offset: Option<CommittedOffset>,
    },
    Group {
        group: String,
        state: Option<Persist>,
    },
    /// Of a group of the consumer protocol.
    Consumer {
        group: String,
        change: Change,
    },
    /// Of a share group or a streams group.
    Journaled {
        group: String,
        record: Record,
    },
    /// A key of another kind (a newer group type): not ours to touch.
    Other,
}

#[derive(Debug)]
pub enum Effect<T> {
    Reply(T, Reply),
    /// To be appended as one batch to the group's partition; then `finish` must be told.
    Append {
        number: u64,
        group: String,
        entries: Vec<Entry>,
        /// The transaction that the records are part of.
        producer: Option<(i64, i16)>,
    },
}
