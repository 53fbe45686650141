//! What transactional ids hold in memory, which client's share pays for it, and when idle ids expire.
//!
//! Invariants:
//! - An id is either in `ids` or, while nothing of it is open or in flight, in `resting`, where it takes half as much.
//! - An id is charged to the client that created it, or that first initialised it after a load.
//!
//! Part of the transaction coordinator.

use super::state::TxnState;
use super::{After, Effects, Entry, Request, Transactions, Txn};
use crate::clock::Now;
use crate::coordinator::Part;
use crate::page::{PAGE_BYTES, Span};
use crate::shares::Owner;

/// Bytes of a resting id, without its text.
const ID_BYTES: usize = 200;
/// Extra bytes while a transaction is open, without two more copies of the id's text.
const OPEN_BYTES: usize = 1024;
/// Bytes of a partition without its topic's name. It is in the transaction, in its next state, and among those that lack a
/// marker.
const PART_BYTES: usize = 64;
const PART_COPIES: usize = 3;
/// A transaction of up to this size may use some of the memory that is reserved for small owners, so that running producers go
/// on.
const SMALL_TXN_BYTES: usize = 256 * 1024;
/// Ids whose tombstones are on their way at the same time.
const EXPIRING_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Resting {
    pub txn: Txn,
    changed_ms: i64,
    owner: Owner,
    bytes: usize,
}

fn part_bytes<'a>(parts: impl Iterator<Item = &'a Part>) -> usize {
    parts.map(|(topic, _)| PART_COPIES * (PART_BYTES + topic.len())).sum()
}

fn is_open(txn: &Txn) -> bool {
    txn.state == TxnState::Ongoing || txn.state.is_prepare()
}

fn open_bytes(id: &str) -> usize {
    OPEN_BYTES + 2 * id.len()
}

impl<T> Transactions<T> {
    /// Bytes that all ids hold.
    pub fn bytes(&self) -> usize {
        self.shares.bytes()
    }

    /// All ids with what is stored of them, in no order.
    pub(super) fn all(&self) -> impl Iterator<Item = (&String, &Txn)> {
        self.within(Span::after(None))
    }

    /// The ids of one page.
    pub(super) fn within<'a>(&'a self, span: Span<'a>) -> impl Iterator<Item = (&'a String, &'a Txn)> {
        let awake = span.of(&self.ids).map(|(id, e)| (id, &e.txn));
        awake.chain(span.of(&self.resting).map(|(id, r)| (id, &r.txn)))
    }

    pub(super) fn txn(&self, id: &str) -> Option<&Txn> {
        self.ids.get(id).map(|e| &e.txn).or_else(|| self.resting.get(id).map(|r| &r.txn))
    }

    /// Brings an id into `ids`, if it is known.
    pub(super) fn wake(&mut self, id: &str) {
        if let Some((id, r)) = self.resting.remove_entry(id) {
            self.ids.insert(id, Entry { owner: r.owner, bytes: r.bytes, ..Entry::new(r.txn, r.changed_ms) });
        }
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Entry<T>> {
        self.wake(id);
        self.ids.remove(id).inspect(|e| self.shares.change(&e.owner, e.bytes, 0))
    }

    /// Counts what the id holds now, and lets it rest if it can.
    pub(super) fn count_bytes(&mut self, id: &str) {
        let Some(e) = self.ids.get_mut(id) else { return };
        let next = e.pending.as_ref().and_then(|p| p.next.as_deref());
        let txn = next.filter(|next| is_open(next)).unwrap_or(&e.txn);
        let open = if is_open(txn) { open_bytes(id) } else { 0 };
        let bytes = ID_BYTES + id.len() + open + part_bytes(txn.partitions.iter());
        self.shares.change(&e.owner, std::mem::replace(&mut e.bytes, bytes), bytes);
        let is_idle = open == 0 && e.pending.is_none() && e.parked.is_empty() && e.retry_ms.is_none();
        if is_idle && let Some((id, e)) = self.ids.remove_entry(id) {
            self.resting.insert(
                id,
                Box::new(Resting { txn: e.txn, changed_ms: e.changed_ms, owner: e.owner, bytes }),
            );
        }
    }

    pub(super) fn has_room_for_id(&self, id: &str, owner: &Owner) -> bool {
        self.len() < self.config.ids_max && self.shares.admits(owner, ID_BYTES + id.len())
    }

    /// An id that was read back belongs to whoever uses it first.
    pub(super) fn adopt(&mut self, id: &str, owner: &Owner) {
        if let Some(e) = self.ids.get_mut(id).filter(|e| e.owner.is_none()) {
            self.shares.change(&None, e.bytes, 0);
            self.shares.change(owner, 0, e.bytes);
            e.owner = owner.clone();
        }
    }

    /// Whether the id's transaction may become `next`.
    pub(super) fn has_room_for(&self, id: &str, e: &Entry<T>, next: &Txn) -> bool {
        let bytes = ID_BYTES + id.len() + open_bytes(id) + part_bytes(next.partitions.iter());
        let more = bytes.saturating_sub(e.bytes);
        match bytes {
            ..=SMALL_TXN_BYTES => self.shares.admits_running(&e.owner, more),
            _ => self.shares.admits(&e.owner, more),
        }
    }

    /// About the bytes that the reply to a read-only request would take; 0 for a request whose reply is small.
    pub fn reply_bytes(&self, request: &Request) -> usize {
        match request {
            Request::Describe { ids } => ids.iter().filter_map(|id| self.ids.get(id)).map(|e| e.bytes).sum(),
            Request::List { .. } => self.bytes().min(2 * PAGE_BYTES),
            _ => 0,
        }
    }

    fn is_expired(&self, now: Now, r: &Resting) -> bool {
        now.mono_ms.saturating_sub(r.changed_ms) >= self.config.expiration_ms
    }

    /// Forgets ids that were idle for `transactional.id.expiration.ms`. If there are many, each stored tombstone starts the next.
    pub fn expire(&mut self, now: Now, out: &mut Effects<T>) {
        let idle = self.resting.iter().rev().filter(|(_, r)| self.is_expired(now, r));
        self.expired = idle.map(|(id, _)| id.clone()).collect();
        (0..EXPIRING_MAX).for_each(|_| self.expire_next(now, out));
    }

    pub(super) fn expire_next(&mut self, now: Now, out: &mut Effects<T>) {
        while let Some(id) = self.expired.pop() {
            if self.resting.get(&id).is_some_and(|r| self.is_expired(now, r)) {
                self.wake(&id);
                return self.append(&id, None, After::Expired, out);
            }
        }
        self.expired = Vec::new();
    }
}
