//! The transaction coordinator: one task owns all transactional ids; others hold a handle.
//!
//! What it decides is in `rules::transaction`. `task` is the loop, `markers` writes the ends of
//! transactions into their partitions.

pub mod markers;
mod task;
pub mod verify;

use protocol::ErrorCode;
pub use rules::transaction::calls::Added;
pub use rules::transaction::state::{Identity, MOVES_EPOCH, Part, Txn, TxnState};
pub use rules::transaction::{Reply, Request, TxnFilter, TxnView};
use tokio::sync::{mpsc, oneshot};

pub use task::run;

/// Calls that wait for the task; more callers wait at the door.
const CALLS_MAX: usize = 4096;

pub struct Call {
    request: Request,
    reply: oneshot::Sender<Reply>,
}

/// A cheap handle on the coordinator's task.
#[derive(Clone)]
pub struct Txns {
    calls: mpsc::Sender<Call>,
}

impl Txns {
    pub fn channel() -> (Txns, mpsc::Receiver<Call>) {
        let (calls, rx) = mpsc::channel(CALLS_MAX);
        (Txns { calls }, rx)
    }

    async fn ask(&self, request: Request) -> Reply {
        let (reply, rx) = oneshot::channel();
        if self.calls.send(Call { request, reply }).await.is_err() {
            return Reply::Unavailable;
        }
        rx.await.unwrap_or(Reply::Unavailable)
    }

    pub async fn init(
        &self,
        id: String,
        timeout_ms: i32,
        expected: Option<Identity>,
    ) -> Result<Identity, ErrorCode> {
        match self.ask(Request::Init { id, timeout_ms, expected, fresh_id: None }).await {
            Reply::Init(r) => r,
            _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    /// One code for each partition.
    pub async fn add(&self, id: String, who: Identity, partitions: Vec<Part>, how: Added) -> Vec<ErrorCode> {
        let n = partitions.len();
        match self.ask(Request::Add { id, who, partitions, how }).await {
            Reply::Added(codes) => codes,
            _ => vec![ErrorCode::COORDINATOR_NOT_AVAILABLE; n],
        }
    }

    pub async fn end(
        &self,
        id: String,
        who: Identity,
        is_commit: bool,
        client_version: i16,
    ) -> Result<Identity, ErrorCode> {
        match self.ask(Request::End { id, who, is_commit, client_version, fresh_id: None }).await {
            Reply::Ended(r) => r,
            _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    pub async fn describe(&self, ids: Vec<String>) -> Vec<Result<TxnView, ErrorCode>> {
        let n = ids.len();
        match self.ask(Request::Describe { ids }).await {
            Reply::Described(all) => all,
            _ => (0..n).map(|_| Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)).collect(),
        }
    }

    pub async fn list(&self, filter: TxnFilter) -> Result<Vec<TxnView>, ErrorCode> {
        match self.ask(Request::List { filter }).await {
            Reply::Listed(all) => Ok(all),
            _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }
}
