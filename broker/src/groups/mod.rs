//! The group coordinator: one task owns the groups of the partitions that this broker leads, and other tasks hold a handle.
//!
//! Its decisions are in `rules::groups::coordinator`. It shares the loop in `coordinator` with `transactions`.

mod forward;
pub mod journaled;

use crate::broker::Broker;
use crate::coordinator::{self, Caller, Handle, Twin, mismatch};
use crate::limits;
use crate::metrics::Full;
use crate::net::memory::Escort;
use crate::replicas::Replica;
use crate::request::Head;
pub use forward::commit_anywhere;
use protocol::ErrorCode;
use rules::coordinator::{Asker, Unread};
use rules::groups::coordinator::letters::LetterReport;
pub use rules::groups::coordinator::{
    CommitItem, CommitRequest, EndedTxn, GroupView, OffsetList, Reply, Request, SyncRequest,
};
use rules::groups::coordinator::{Coordinator, Loaded};
pub use rules::groups::in_flight::Key;
use std::time::Duration;

/// A cheap handle on the coordinator's task.
pub type Groups = Handle<Request, Reply>;
pub type Inbox = coordinator::Inbox<Request, Reply>;
pub type Machine = Coordinator<Asker<Caller<Reply>>>;

impl Twin<Request, Reply> for Machine {
    fn make(broker: &Broker) -> (Machine, Duration) {
        let c = &broker.config;
        let bytes_max = crate::memory::memory_bytes() / limits::GROUP_MEMORY_SHARE;
        let machine = Coordinator::new(c.group, c.offsets_topic_partitions as usize, bytes_max);
        (machine, Duration::from_millis(c.offsets_retention_check_ms))
    }

    fn read(replica: &Replica, epoch: i32) -> Result<(i64, Vec<Loaded>), Unread> {
        replica::load::groups(replica, epoch)
    }

    fn reply_bytes(&self, request: &Request) -> usize {
        Coordinator::reply_bytes(self, request)
    }

    /// After a join by a disconnected client, the group would wait for a member that does not exist.
    fn needs_client(request: &Request) -> bool {
        matches!(request.bare(), Request::Join { .. })
    }
}

impl Groups {
    /// The committed offsets of all groups that this broker coordinates.
    pub async fn all_offsets(&self) -> Result<Vec<(String, OffsetList)>, ErrorCode> {
        match self.ask(Request::AllOffsets).await? {
            Reply::AllOffsets(all) => Ok(all),
            other => mismatch(other),
        }
    }

    /// Of the share groups that this broker coordinates.
    pub async fn letter_report(&self) -> Result<LetterReport, ErrorCode> {
        match self.ask(Request::Letters).await? {
            Reply::Letters(report) => Ok(report),
            other => mismatch(other),
        }
    }
}

/// Sends a request about one group. It first creates the offsets topic if needed, because without it no group has a coordinator.
pub async fn ask(broker: &Broker, request: Request) -> Result<Reply, ErrorCode> {
    ask_within(broker, request, usize::MAX).await
}

/// As `ask`, for a request whose reply may take `room` bytes.
pub async fn ask_within(broker: &Broker, request: Request, room: usize) -> Result<Reply, ErrorCode> {
    call(broker, request, room, Escort::new(false)).await
}

/// As `ask`, for a request that may wait minutes for the other members. The caller has dropped all of its frame except `head`.
/// The memory claim ends when the coordinator has the request, because otherwise the other members might find no memory.
pub async fn ask_as_member(broker: &Broker, head: Head, request: Request) -> Result<Reply, ErrorCode> {
    // Keep the claim if there are long names, because they are slices of the frame.
    let escort = Escort::new(!head.has_long_names());
    call(broker, request.by(head.who.owner()), usize::MAX, escort).await
}

async fn call(broker: &Broker, request: Request, room: usize, escort: Escort) -> Result<Reply, ErrorCode> {
    broker.offsets_topic().await?;
    let reply = broker.groups.call(request, room, escort).await?;
    if reply.is_full() {
        Full::Groups.counter().increment(1);
    }
    Ok(reply)
}

/// As `ask`, for a request whose reply is one code.
pub async fn code(broker: &Broker, request: Request) -> ErrorCode {
    let answer = ask(broker, request).await.and_then(|reply| match reply {
        Reply::Code(code) => Ok(code),
        other => mismatch(other),
    });
    answer.unwrap_or_else(|e| e)
}
