//! Accounts for the memory of all requests and responses: small amounts are only counted, large ones are claimed.
//!
//! Invariants:
//! - A small request never waits here.
//! - A claim ends when it is dropped.
//! - A connection whose claim is granted later is woken.
//!
//! `rules::request_memory` decides who gets a claim. Called by connections, but not for a small request that is answered at once.

use crate::limits;
use crate::metrics::table;
use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use rules::request_memory::{Id, Ledger};
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

pub struct RequestMemory {
    ledger: Mutex<Ledger<Arc<Mailbox>>>,
    accounts: Mutex<HashMap<Arc<str>, Weak<Account>>>,
    /// The sum of all small amounts. Above `reserve`, connections must give up spare buffers.
    small: AtomicUsize,
    reserve: usize,
}

/// The memory account that the connections of one principal share, or those of one address without a principal.
pub struct Account {
    memory: Arc<RequestMemory>,
    owner: Arc<str>,
    small: AtomicUsize,
}

/// Memory that is granted, kept, or waited for.
pub struct Claim {
    account: Arc<Account>,
    id: Id,
    bytes: AtomicUsize,
}

impl RequestMemory {
    /// `max` is `queued.max.request.bytes`.
    pub fn new(max: usize) -> Arc<RequestMemory> {
        Arc::new(RequestMemory {
            ledger: Mutex::new(Ledger::new(max)),
            accounts: Mutex::default(),
            small: AtomicUsize::new(0),
            reserve: (max / limits::REQUEST_RESERVE_SHARE).max(limits::REQUEST_RESERVE_BYTES_MIN),
        })
    }

    /// Bytes that are held, or granted to a request that may come to need them.
    pub fn used(&self) -> usize {
        self.small.load(Relaxed) + self.ledger.lock().held()
    }

    /// Whether a request waits for memory.
    pub fn has_waiting(&self) -> bool {
        self.ledger.lock().has_waiting()
    }

    /// `owner` is from `Who::owner`.
    pub fn account(self: &Arc<Self>, owner: Arc<str>) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(&owner).and_then(Weak::upgrade) {
            return account;
        }
        let account =
            Arc::new(Account { memory: self.clone(), owner: owner.clone(), small: AtomicUsize::new(0) });
        accounts.insert(owner, Arc::downgrade(&account));
        account
    }

    fn change(&self, change: impl FnOnce(&mut Ledger<Arc<Mailbox>>, &mut Vec<Arc<Mailbox>>)) {
        let mut woken = Vec::new();
        change(&mut self.ledger.lock(), &mut woken);
        woken.iter().for_each(|mailbox| mailbox.wake());
    }
}

impl Account {
    /// Asks for memory before it is used. `mailbox` is woken when a claim that had to wait is granted.
    pub fn ask(self: &Arc<Self>, bytes: usize, mailbox: &Arc<Mailbox>) -> Claim {
        let waits = || {
            table::REQUEST_MEMORY_WAITS.counter(&[]).increment(1);
            mailbox.clone()
        };
        let id = self.memory.ledger.lock().ask(&self.owner, bytes, waits);
        Claim { account: self.clone(), id, bytes: AtomicUsize::new(bytes) }
    }

    /// Counts a large amount that is in use already.
    pub fn keep(self: &Arc<Self>, bytes: usize) -> Claim {
        let id = self.memory.ledger.lock().keep(&self.owner, bytes);
        Claim { account: self.clone(), id, bytes: AtomicUsize::new(bytes) }
    }

    /// Whether holding this large amount without a claim would exceed the limits.
    pub fn is_overdrawn(&self, bytes: usize) -> bool {
        self.memory.ledger.lock().is_overdrawn(&self.owner, bytes)
    }

    /// A connection that held the small amount `from` now holds `to`.
    pub fn change_small(&self, from: usize, to: usize) {
        let more = to.wrapping_sub(from);
        self.small.fetch_add(more, Relaxed);
        self.memory.small.fetch_add(more, Relaxed);
    }

    /// Whether the small amounts exceed the reserve, so that no connection should keep spare buffer space.
    pub fn is_tight(&self) -> bool {
        self.memory.small.load(Relaxed) > self.memory.reserve
    }

    /// Whether this owner's small amounts exceed twice the reserve, or those of all owners three times.
    pub fn is_small_overdrawn(&self) -> bool {
        self.small.load(Relaxed) > 2 * self.memory.reserve
            || self.memory.small.load(Relaxed) > 3 * self.memory.reserve
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = self.memory.accounts.lock();
        // A new connection may have created another account for this owner meanwhile.
        if accounts.get(&self.owner).is_some_and(|known| known.strong_count() == 0) {
            accounts.remove(&self.owner);
        }
    }
}

impl Claim {
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub fn is_granted(&self) -> bool {
        self.account.memory.ledger.lock().is_granted(self.id)
    }

    /// Whether another request waits for this memory.
    pub fn is_in_the_way(&self) -> bool {
        self.account.memory.ledger.lock().is_in_the_way(self.id)
    }

    /// Changes the claim's size. It never waits, so only a claim from `keep` may grow this way.
    pub fn resize(&self, bytes: usize) {
        if self.bytes.swap(bytes, Relaxed) != bytes {
            self.account.memory.change(|ledger, woken| ledger.resize(self.id, bytes, woken));
        }
    }

    /// The request turned out to need no more than this.
    pub fn shrink(&self, bytes: usize) {
        self.resize(bytes.min(self.bytes()));
    }
}

tokio::task_local! {
    /// The claim of the request that this task handles.
    pub static HANDLED: Arc<Claim>;
}

/// Accompanies work that a handler passes to another thread, so that the request's claim stays counted if its client disconnects.
pub struct Escort {
    claim: Option<Arc<Claim>>,
    ends_claim: bool,
}

impl Escort {
    /// `ends_claim`: the handler keeps nothing of the request, and the other thread counts what it keeps.
    pub fn new(ends_claim: bool) -> Escort {
        Escort { claim: HANDLED.try_with(Arc::clone).ok(), ends_claim }
    }
}

impl Drop for Escort {
    fn drop(&mut self) {
        if let Some(claim) = self.claim.as_ref().filter(|_| self.ends_claim) {
            claim.shrink(limits::TINY_BYTES_MAX);
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.account.memory.change(|ledger, woken| ledger.release(self.id, woken));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_is_woken_and_nothing_stays() {
        let memory = RequestMemory::new(1000);
        let (one, same) = (memory.account("User:a".into()), memory.account("User:a".into()));
        let mailbox = Arc::new(Mailbox::default());
        let (first, second) = (one.ask(300, &mailbox), same.ask(200, &mailbox));
        one.change_small(0, 7);
        assert!(first.is_in_the_way() && !second.is_granted() && !mailbox.take_readable());
        first.shrink(100);
        assert!(second.is_granted() && mailbox.take_readable());
        assert_eq!(memory.used(), 307);
        same.change_small(7, 0);
        drop((one, same, first, second));
        assert!(memory.used() == 0 && memory.accounts.lock().is_empty());
    }
}
