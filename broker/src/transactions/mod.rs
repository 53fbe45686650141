//! The transaction coordinator: one task owns the transactional ids of the partitions that this broker leads, and other tasks
//! hold a handle.
//!
//! Its decisions are in `rules::transaction`. It shares the loop in `coordinator` with `groups`. `markers` writes transaction
//! markers, and `verify` asks a coordinator before a transaction begins in a partition.

pub mod hanging;
pub mod markers;
pub mod verify;

use crate::broker::Broker;
use crate::coordinator::{self, Caller, Handle, Twin, mismatch};
use crate::limits;
use crate::metrics::Full;
use crate::replicas::Replica;
use protocol::{ErrorCode, Str};
pub use rules::coordinator::Part;
use rules::coordinator::{Asker, Unread};
use rules::page::Page;
pub use rules::transaction::calls::Added;
pub use rules::transaction::state::{Identity, MOVES_EPOCH, Txn, TxnState};
use rules::transaction::{Config, Transactions};
pub use rules::transaction::{Reply, Request, TxnFilter, TxnView};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A cheap handle on the coordinator's task.
pub type Txns = Handle<Request, Reply>;
pub type Inbox = coordinator::Inbox<Request, Reply>;
pub type Machine = Transactions<Asker<Caller<Reply>>>;

impl Twin<Request, Reply> for Machine {
    fn make(broker: &Broker) -> (Machine, Duration) {
        let c = &broker.config.transactions;
        let machine = Transactions::new(Config {
            partitions: c.topic_partitions as usize,
            expiration_ms: c.expiration_ms,
            ids_max: limits::TRANSACTIONAL_IDS_MAX,
            bytes_max: crate::memory::memory_bytes() / limits::TRANSACTION_MEMORY_SHARE,
            park_ms: limits::TXN_PARK_MS,
            parked_max: limits::TXN_PARKED_MAX,
            retry_ms: limits::TXN_RETRY_MS,
        });
        (machine, Duration::from_millis(c.expiration_check_ms))
    }

    fn read(replica: &Replica, epoch: i32) -> Result<(i64, BTreeMap<String, Txn>), Unread> {
        replica::load::transactions(replica, epoch)
    }

    fn reply_bytes(&self, request: &Request) -> usize {
        Transactions::reply_bytes(self, request)
    }

    fn with_id(request: Request, producer_id: i64) -> Request {
        request.with_fresh_id(producer_id)
    }
}

/// A new producer id. While the cluster cannot allocate one, the error is Kafka's, which every producer retries.
pub async fn producer_id(broker: &Broker) -> Result<i64, ErrorCode> {
    // Use a timeout, because callers take turns, and without a quorum each turn lasts seconds.
    let wait = Duration::from_millis(limits::COORDINATOR_CALL_MS);
    match tokio::time::timeout(wait, broker.next_producer_id()).await {
        Ok(Ok(id)) => return Ok(id),
        Ok(Err(e)) => tracing::warn!("no producer id can be given now: {e}"),
        Err(_) => tracing::debug!("a producer waited for its id in vain"),
    }
    Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
}

/// Sends a request about one id. It first creates the transaction log if needed, because without it no id has a coordinator.
async fn ask(broker: &Broker, request: Request) -> Result<Reply, ErrorCode> {
    broker.transactions_topic().await?;
    let reply = broker.txns.ask(request).await?;
    let is_full = match &reply {
        Reply::Init(result) => *result == Err(ErrorCode::POLICY_VIOLATION),
        Reply::Added(codes) => codes.first() == Some(&ErrorCode::POLICY_VIOLATION),
        _ => false,
    };
    if is_full {
        Full::Transactions.counter().increment(1);
    }
    Ok(reply)
}

/// Gives the id a new epoch, and fences the producer that had it.
pub async fn init(
    broker: &Broker,
    id: String,
    timeout_ms: i32,
    expected: Option<Identity>,
    owner: Arc<str>,
) -> Result<Identity, ErrorCode> {
    match ask(broker, Request::Init { id, timeout_ms, expected, fresh_id: None, owner: Some(owner) }).await? {
        Reply::Init(result) => result,
        other => mismatch(other),
    }
}

/// Returns one code for each partition. The caller has checked that the partitions to add are in this broker's image.
pub async fn add(
    broker: &Broker,
    id: String,
    who: Identity,
    partitions: Vec<Part>,
    how: Added,
) -> Vec<ErrorCode> {
    let count = partitions.len();
    let answer = ask(broker, Request::Add { id, who, partitions, how }).await.and_then(|reply| match reply {
        Reply::Added(codes) => Ok(codes),
        other => mismatch(other),
    });
    answer.unwrap_or_else(|e| vec![e; count])
}

/// Commits or aborts. Returns the identity that the producer goes on with.
pub async fn end(
    broker: &Broker,
    id: String,
    who: Identity,
    is_commit: bool,
    client_version: i16,
) -> Result<Identity, ErrorCode> {
    match ask(broker, Request::End { id, who, is_commit, client_version, fresh_id: None }).await? {
        Reply::Ended(result) => result,
        other => mismatch(other),
    }
}

/// Describes a transactional id. The view may take `room` bytes.
pub async fn describe(broker: &Broker, id: String, room: usize) -> Result<TxnView, ErrorCode> {
    broker.transactions_topic().await?;
    match broker.txns.ask_within(Request::Describe { ids: vec![id] }, room).await? {
        Reply::Described(mut one) if one.len() == 1 => one.remove(0),
        other => mismatch(other),
    }
}

/// A page of the ids that this broker coordinates. It may take `room` bytes.
pub async fn list(
    broker: &Broker,
    filter: Arc<TxnFilter>,
    after: Option<String>,
    room: usize,
) -> Result<Page<TxnView>, ErrorCode> {
    match broker.txns.ask_within(Request::List { filter, after }, room).await? {
        Reply::Listed(page) => Ok(page),
        other => mismatch(other),
    }
}

/// Groups consecutive partitions by topic, as requests list them. The order is kept.
fn by_topic(parts: &[Part]) -> impl Iterator<Item = (Str, Vec<i32>)> {
    let runs = parts.chunk_by(|a, b| a.0 == b.0);
    runs.filter_map(|run| Some((Str::from(&run.first()?.0), run.iter().map(|(_, p)| *p).collect())))
}

/// The code that another broker gave for each partition; `missing` for one that its response leaves out.
fn codes_of<'a>(
    parts: &[Part],
    told: impl Iterator<Item = (&'a Str, i32, i16)>,
    missing: ErrorCode,
) -> Vec<ErrorCode> {
    let told: BTreeMap<Part, i16> =
        told.map(|(topic, partition, code)| ((topic.to_string(), partition), code)).collect();
    parts.iter().map(|part| told.get(part).map_or(missing, |code| ErrorCode(*code))).collect()
}
