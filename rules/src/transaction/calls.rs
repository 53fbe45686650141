//! The transaction coordinator's inputs and outputs.
//!
//! Plain values, made and consumed by the coordinator's task and by the simulator.

use super::state::{Identity, Txn, TxnState};
use crate::coordinator::{Marking, Part};
use crate::page::Page;
use crate::shares::Owner;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Partitions of `__transaction_state`.
    pub partitions: usize,
    /// `transactional.id.expiration.ms`.
    pub expiration_ms: i64,
    /// How many transactional ids are remembered.
    pub ids_max: usize,
    /// What they may hold in memory, with the partitions of their transactions.
    pub bytes_max: usize,
    /// How long a request may wait for the end of the transaction before it.
    pub park_ms: i64,
    pub parked_max: usize,
    /// The delay before a marker or a record that could not be written is retried.
    pub retry_ms: i64,
}

/// How partitions come into a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// AddPartitionsToTxn or AddOffsetsToTxn of a client.
    Client,
    /// With the first batch or offset (transaction.version 2).
    Implicit,
    /// Nothing is added: the partitions must be in the transaction already.
    Verify,
}

#[derive(Clone, Debug)]
pub enum Request {
    Init {
        id: String,
        timeout_ms: i32,
        expected: Option<Identity>,
        /// A producer id that nobody has, once the machine asked for one.
        fresh_id: Option<i64>,
        /// The client whose share of memory pays for the id.
        owner: Owner,
    },
    Add {
        id: String,
        who: Identity,
        partitions: Vec<Part>,
        how: Added,
    },
    End {
        id: String,
        who: Identity,
        is_commit: bool,
        client_version: i16,
        fresh_id: Option<i64>,
    },
    Describe {
        ids: Vec<String>,
    },
    List {
        filter: Arc<TxnFilter>,
        /// `Page::last` of the page before.
        after: Option<String>,
    },
}

impl Request {
    /// The answer that refuses the request.
    pub fn refused(&self, code: ErrorCode) -> Reply {
        match self {
            Request::Init { .. } => Reply::Init(Err(code)),
            Request::Add { partitions, .. } => Reply::Added(vec![code; partitions.len()]),
            Request::End { .. } => Reply::Ended(Err(code)),
            Request::Describe { ids } => Reply::Described(ids.iter().map(|_| Err(code)).collect()),
            Request::List { .. } => Reply::Listed(Page::default()),
        }
    }

    /// The request as it comes again after `Effect::NeedId`.
    pub fn with_fresh_id(mut self, id: i64) -> Request {
        if let Request::Init { fresh_id, .. } | Request::End { fresh_id, .. } = &mut self {
            *fresh_id = Some(id);
        }
        self
    }

    /// True for the broker's own requests, which are parked until the change in flight is done. Clients retry by themselves.
    pub(super) fn may_wait(&self) -> bool {
        matches!(self, Request::Add { how: Added::Implicit | Added::Verify, .. })
    }
}

/// What ListTransactions asks for.
#[derive(Clone, Debug, Default)]
pub struct TxnFilter {
    pub states: Vec<TxnState>,
    pub producer_ids: BTreeSet<i64>,
    /// -1: any age.
    pub older_than_ms: i64,
}

/// A transactional id as DescribeTransactions and ListTransactions show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnView {
    pub id: String,
    pub txn: Txn,
}

pub(super) type Ended = Result<Identity, ErrorCode>;

#[derive(Debug)]
pub enum Reply {
    Init(Result<Identity, ErrorCode>),
    /// One code for each partition.
    Added(Vec<ErrorCode>),
    Ended(Ended),
    Described(Vec<Result<TxnView, ErrorCode>>),
    /// Without their partitions.
    Listed(Page<TxnView>),
    /// The id's records cannot be read or written: COORDINATOR_NOT_AVAILABLE (15) in every response.
    Unavailable,
}

#[derive(Debug)]
pub enum Effect<T> {
    Reply(T, Reply),
    /// To be appended to the id's partition, `None` as a tombstone; then `finish` must be told.
    Append {
        number: u64,
        id: String,
        txn: Option<Txn>,
    },
    /// The request comes again with a fresh producer id, or is refused.
    NeedId {
        request: Request,
        token: T,
    },
    Mark(Marking),
}
