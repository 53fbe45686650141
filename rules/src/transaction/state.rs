//! One transactional id: what it is, and which state each request leads to (KIP-98, KIP-360, KIP-890).
//!
//! Pure transitions: from a `Txn` and a request to the next `Txn` or Kafka's error code.
//!
//! Invariants:
//! - A producer id's epoch never decreases and never passes 32,767.
//! - Only `Ongoing` has undecided partitions.
//! - A transaction that has ended ends the same way when the request is repeated.
//! - Where epochs move with every end (transaction.version 2), a late request has an old epoch and is fenced.
//!
//! Called by the transaction coordinator.

use crate::coordinator::Part;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use wrong::Rule;

/// States with their numbers in `__transaction_state` and their names in the admin APIs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TxnState {
    #[default]
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl TxnState {
    pub const ALL: [TxnState; 6] = [
        TxnState::Empty,
        TxnState::Ongoing,
        TxnState::PrepareCommit,
        TxnState::PrepareAbort,
        TxnState::CompleteCommit,
        TxnState::CompleteAbort,
    ];

    pub fn id(self) -> i8 {
        self as i8
    }

    pub fn of_id(id: i8) -> Option<TxnState> {
        TxnState::ALL.into_iter().find(|s| s.id() == id)
    }

    pub fn name(self) -> &'static str {
        match self {
            TxnState::Empty => "Empty",
            TxnState::Ongoing => "Ongoing",
            TxnState::PrepareCommit => "PrepareCommit",
            TxnState::PrepareAbort => "PrepareAbort",
            TxnState::CompleteCommit => "CompleteCommit",
            TxnState::CompleteAbort => "CompleteAbort",
        }
    }

    pub fn is_prepare(self) -> bool {
        matches!(self, TxnState::PrepareCommit | TxnState::PrepareAbort)
    }

    fn is_complete(self) -> bool {
        matches!(self, TxnState::CompleteCommit | TxnState::CompleteAbort)
    }

    /// True if this is what a commit (or an abort) leads to.
    fn is_of(self, is_commit: bool) -> bool {
        let commits = matches!(self, TxnState::PrepareCommit | TxnState::CompleteCommit);
        self != TxnState::Empty && self != TxnState::Ongoing && commits == is_commit
    }
}

/// `transaction.version` from which an epoch moves with every end of a transaction.
pub const MOVES_EPOCH: i16 = 2;

/// The last epoch that a client sees; one more is for the fence of an exhausted producer id.
const EPOCH_LAST: i16 = i16::MAX - 1;

/// A transactional id's metadata, as its record in `__transaction_state` has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Txn {
    pub producer_id: i64,
    /// The producer id before its last change; -1 if there was none.
    pub previous_producer_id: i64,
    /// Takes over when the transaction is complete, since the epochs of this one are used up; -1 otherwise.
    pub next_producer_id: i64,
    pub epoch: i16,
    /// The epoch before the last bump; -1 if unknown. It is stored in a header of the record.
    pub last_epoch: i16,
    pub timeout_ms: i32,
    pub state: TxnState,
    pub partitions: BTreeSet<Part>,
    /// Wall time; -1 outside of a transaction.
    pub start_ms: i64,
    pub update_ms: i64,
    /// `transaction.version` of the client.
    pub client_version: i16,
}

/// A producer id and epoch.
pub type Identity = (i64, i16);

/// What a request leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// The record to write; the answer follows it.
    Write(Txn),
    /// Nothing changes: it is so already.
    Same,
    /// A fresh producer id is needed; ask again with one.
    NeedsId,
    /// The open transaction must be aborted first.
    AbortFirst,
}

impl Txn {
    pub fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Txn {
        Txn {
            producer_id,
            previous_producer_id: -1,
            next_producer_id: -1,
            epoch: -1,
            last_epoch: -1,
            timeout_ms,
            state: TxnState::Empty,
            partitions: BTreeSet::new(),
            start_ms: -1,
            update_ms: now_ms,
            client_version: 0,
        }
    }

    pub fn identity(&self) -> Identity {
        (self.producer_id, self.epoch)
    }

    fn is_exhausted(&self) -> bool {
        self.epoch >= EPOCH_LAST
    }

    /// The epoch is the one that no client may have: a marker could not be newer than its batches.
    fn is_fenced(&self) -> bool {
        self.epoch > EPOCH_LAST
    }

    /// Goes on with another producer id; the client knew the old one with `last_epoch`.
    fn renew(&mut self, producer_id: i64, last_epoch: i16) {
        self.previous_producer_id = self.producer_id;
        (self.producer_id, self.epoch, self.last_epoch) = (producer_id, 0, last_epoch);
    }

    /// InitProducerId. `expected` is the id and epoch that the producer believes it has, if it sends them (KIP-360).
    pub fn init(
        &self,
        timeout_ms: i32,
        expected: Option<Identity>,
        fresh_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Next, ErrorCode> {
        if let Some((id, epoch)) = expected {
            // A producer that missed the response to the bump that used up its epochs may ask again.
            let is_retry = id == self.previous_producer_id && epoch >= EPOCH_LAST;
            if self.epoch != -1 && id != self.producer_id && !is_retry {
                return Err(ErrorCode::PRODUCER_FENCED);
            }
        }
        match self.state {
            TxnState::PrepareCommit | TxnState::PrepareAbort => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            TxnState::Ongoing => {
                // A producer that is fenced already must not end its successor's transaction.
                match expected {
                    Some((_, e)) if e != self.epoch && e != self.last_epoch => {
                        Err(ErrorCode::PRODUCER_FENCED)
                    }
                    _ => Ok(Next::AbortFirst),
                }
            }
            TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort => {
                let mut next = Txn {
                    timeout_ms,
                    state: TxnState::Empty,
                    partitions: BTreeSet::new(),
                    start_ms: -1,
                    update_ms: now_ms,
                    next_producer_id: -1,
                    ..self.clone()
                };
                let is_known = |e: i16| e == self.epoch || (self.is_fenced() && e == self.last_epoch);
                if self.is_exhausted() && expected.is_none_or(|(_, e)| is_known(e)) {
                    let Some(id) = fresh_id else { return Ok(Next::NeedsId) };
                    next.renew(id, expected.map_or(-1, |(_, e)| e));
                    return Ok(Next::Write(next));
                }
                (next.epoch, next.last_epoch) = match expected.map(|(_, e)| e) {
                    None => (self.epoch + 1, -1),
                    Some(e) if self.epoch == -1 || e == self.epoch => (self.epoch + 1, self.epoch),
                    // The response to the bump was lost.
                    Some(e) if e == self.last_epoch => (self.epoch, self.last_epoch),
                    Some(_) => return Err(ErrorCode::PRODUCER_FENCED),
                };
                Ok(Next::Write(next))
            }
        }
    }

    pub(super) fn check_identity(&self, (id, epoch): Identity) -> Result<(), ErrorCode> {
        if id != self.producer_id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        if epoch != self.epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        if self.state.is_prepare() {
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        Ok(())
    }

    /// Takes partitions into the transaction; it begins with the first.
    pub fn add(
        &self,
        who: Identity,
        partitions: &[Part],
        client_version: i16,
        now_ms: i64,
    ) -> Result<Next, ErrorCode> {
        self.check_identity(who)?;
        if self.state == TxnState::Ongoing && partitions.iter().all(|p| self.partitions.contains(p)) {
            return Ok(Next::Same);
        }
        let mut next = self.clone();
        if self.state != TxnState::Ongoing {
            next.partitions.clear();
            next.start_ms = now_ms;
        }
        next.state = TxnState::Ongoing;
        next.partitions.extend(partitions.iter().cloned());
        next.update_ms = now_ms;
        next.client_version = client_version;
        Ok(Next::Write(next))
    }

    /// Whether partitions are part of the transaction: one code each.
    pub fn verify(&self, who: Identity, partitions: &[Part]) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.check_identity(who)?;
        let is_in = |p: &Part| self.state == TxnState::Ongoing && self.partitions.contains(p);
        let code = |p| if is_in(p) { ErrorCode::NONE } else { ErrorCode::TRANSACTION_ABORTABLE };
        Ok(partitions.iter().map(code).collect())
    }

    /// The next state of a transaction that is decided on.
    fn decided(&self, is_commit: bool, client_version: i16, next_id: i64, now_ms: i64) -> Txn {
        let mut next = self.clone();
        next.state = if is_commit { TxnState::PrepareCommit } else { TxnState::PrepareAbort };
        if client_version >= MOVES_EPOCH {
            next.last_epoch = self.epoch;
            next.epoch = self.epoch.saturating_add(1);
        }
        if self.state != TxnState::Ongoing {
            // Aborted before anything was added.
            next.partitions.clear();
            next.start_ms = now_ms;
        }
        next.next_producer_id = next_id;
        next.update_ms = now_ms;
        next.client_version = client_version;
        next
    }

    /// Ends the open transaction on the coordinator's own account: a time-out, or a new producer takes over. The old one
    /// is fenced by the bumped epoch.
    pub fn fence(&self, now_ms: i64) -> Option<Txn> {
        (self.state == TxnState::Ongoing).then(|| self.decided(false, MOVES_EPOCH, -1, now_ms))
    }

    /// EndTxn of a client.
    pub fn end(
        &self,
        who: Identity,
        is_commit: bool,
        client_version: i16,
        fresh_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Next, ErrorCode> {
        if client_version >= MOVES_EPOCH {
            return self.end_and_bump(who, is_commit, fresh_id, now_ms);
        }
        let (id, epoch) = who;
        if id != self.producer_id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        if epoch != self.epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        match self.state {
            TxnState::Ongoing => Ok(Next::Write(self.decided(is_commit, client_version, -1, now_ms))),
            s if s.is_complete() && s.is_of(is_commit) => Ok(Next::Same),
            s if s.is_prepare() && s.is_of(is_commit) => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            _ => Err(ErrorCode::INVALID_TXN_STATE),
        }
    }

    /// With transaction.version 2: the epoch in the request tells a repeat of the last end from the next one.
    fn end_and_bump(
        &self,
        (id, epoch): Identity,
        is_commit: bool,
        fresh_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Next, ErrorCode> {
        // An old client's EndTxn leaves the epoch as it was. A producer with the previous epoch was then fenced, and must not be
        // given its successor's epoch.
        let moved = self.client_version >= MOVES_EPOCH;
        let is_repeat_of_last_id =
            moved && id == self.previous_producer_id && epoch == EPOCH_LAST && self.epoch == 0;
        let is_repeat = is_repeat_of_last_id || (moved && epoch < i16::MAX && epoch + 1 == self.epoch);
        if id != self.producer_id && !is_repeat_of_last_id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        let is_valid = match self.state {
            _ if wrong::is(Rule::DelayedEndAccepted) => true,
            TxnState::Ongoing | TxnState::Empty => epoch == self.epoch,
            TxnState::PrepareCommit | TxnState::PrepareAbort => is_repeat,
            TxnState::CompleteCommit | TxnState::CompleteAbort => is_repeat || epoch == self.epoch,
        };
        if !is_valid {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        let decide = || {
            if !self.is_exhausted() {
                return Ok(Next::Write(self.decided(is_commit, MOVES_EPOCH, -1, now_ms)));
            }
            let next = fresh_id.map(|id| Next::Write(self.decided(is_commit, MOVES_EPOCH, id, now_ms)));
            Ok(next.unwrap_or(Next::NeedsId))
        };
        match self.state {
            TxnState::Ongoing => decide(),
            s if s.is_prepare() && s.is_of(is_commit) => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            s if s.is_complete() && is_repeat && s.is_of(is_commit) => {
                if !self.is_fenced() {
                    return Ok(Next::Same);
                }
                let Some(id) = fresh_id else { return Ok(Next::NeedsId) };
                let mut next = Txn { update_ms: now_ms, ..self.clone() };
                next.renew(id, epoch);
                Ok(Next::Write(next))
            }
            s if (s.is_complete() && !is_repeat || s == TxnState::Empty) && !is_commit => decide(),
            // The transaction timed out while the commit was on its way. A fenced producer can start again, whereas it gives up
            // after INVALID_TXN_STATE (KAFKA-20785).
            TxnState::CompleteAbort if is_repeat => Err(ErrorCode::PRODUCER_FENCED),
            _ => Err(ErrorCode::INVALID_TXN_STATE),
        }
    }

    /// The identity that the client continues with, as the EndTxn response has it.
    pub fn identity_after(&self) -> Identity {
        if self.next_producer_id >= 0 { (self.next_producer_id, 0) } else { self.identity() }
    }

    /// Every partition has its marker.
    pub fn completed(&self, now_ms: i64) -> Txn {
        let mut next = self.clone();
        next.state = match self.state {
            TxnState::PrepareCommit => TxnState::CompleteCommit,
            _ => TxnState::CompleteAbort,
        };
        next.partitions.clear();
        next.update_ms = now_ms;
        if self.next_producer_id >= 0 {
            next.previous_producer_id = self.producer_id;
            (next.producer_id, next.epoch) = (self.next_producer_id, 0);
            next.next_producer_id = -1;
        }
        next
    }
}

#[cfg(test)]
#[path = "state_test.rs"]
mod tests;
