//! Shares the memory for large requests and responses among owners, and decides whose turn is next.
//!
//! An owner is a principal, or the address of a client without one.
//!
//! Invariants:
//! - There are two size classes, so that an ordinary produce request never waits behind a huge one.
//! - In each class, an owner is admitted while it holds less than its share.
//! - An owner counts for at most its share in the pool of two shares, so one owner never makes another wait.
//! - An owner that holds nothing of a class is admitted with a request of any size once the pool has room.
//! - An owner's oldest request goes first; among owners, the one that holds least.
//! - A caller that waits for a class must hold nothing of it that only its own request can free.
//!
//! Called by the broker's `net::memory`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A claim of more bytes is huge.
pub const ORDINARY_BYTES_MAX: usize = 4 << 20;
/// What an owner may keep of a class without having asked, however small its share.
const KEPT_BYTES_MIN: usize = 64 << 20;

/// The number of a claim.
pub type Id = u64;

fn class(bytes: usize) -> bool {
    bytes > ORDINARY_BYTES_MAX
}

#[derive(Debug)]
enum State<W> {
    /// Holds the waker of the waiting task.
    Waiting(W),
    Granted,
    /// Memory that is in use already, such as a response that its client has not read.
    Kept,
}

#[derive(Debug)]
struct Claim<W> {
    owner: Arc<str>,
    bytes: usize,
    state: State<W>,
}

/// One owner in one class.
#[derive(Debug, Default)]
struct Account {
    held: usize,
    /// The part of `held` that is `State::Kept`.
    kept: usize,
    waiting: BTreeSet<Id>,
}

#[derive(Debug, Default)]
struct Pool {
    accounts: BTreeMap<Arc<str>, Account>,
    /// Owners that have a claim waiting.
    waiting: BTreeSet<Arc<str>>,
    /// What all owners hold, each up to its share.
    counted: usize,
    held: usize,
    kept: usize,
}

impl Pool {
    fn change(&mut self, owner: &Arc<str>, share: usize, change: impl FnOnce(&mut Account)) {
        let a = self.accounts.entry(owner.clone()).or_default();
        let (held, kept) = (a.held, a.kept);
        change(a);
        self.counted = self.counted + a.held.min(share) - held.min(share);
        self.held = self.held + a.held - held;
        self.kept = self.kept + a.kept - kept;
        if !a.waiting.is_empty() {
            self.waiting.insert(owner.clone());
            return;
        }
        self.waiting.remove(owner);
        if a.held == 0 {
            self.accounts.remove(owner);
        }
    }

    /// The oldest claim of the owner that holds least, among those that wait and are below their share.
    fn next(&self, share: usize) -> Option<Id> {
        let accounts = self.waiting.iter().filter_map(|owner| self.accounts.get(owner));
        let firsts = accounts.filter(|a| a.held < share).filter_map(|a| Some((a.held, *a.waiting.first()?)));
        firsts.min().map(|(_, id)| id)
    }
}

/// `W` wakes the task of a claim that waits.
#[derive(Debug)]
pub struct Ledger<W> {
    share: usize,
    last: Id,
    claims: BTreeMap<Id, Claim<W>>,
    ordinary: Pool,
    huge: Pool,
}

impl<W> Ledger<W> {
    /// `bytes_max` is for both classes together. Each owner at its share may be above it by one request.
    pub fn new(bytes_max: usize) -> Ledger<W> {
        let (ordinary, huge) = Default::default();
        Ledger { share: (bytes_max / 4).max(1), last: 0, claims: BTreeMap::new(), ordinary, huge }
    }

    fn pool(&self, bytes: usize) -> &Pool {
        if class(bytes) { &self.huge } else { &self.ordinary }
    }

    fn pool_mut(&mut self, bytes: usize) -> &mut Pool {
        if class(bytes) { &mut self.huge } else { &mut self.ordinary }
    }

    /// Bytes that are granted or kept.
    pub fn held(&self) -> usize {
        self.ordinary.held + self.huge.held
    }

    /// Whether any claim waits.
    pub fn has_waiting(&self) -> bool {
        !self.ordinary.waiting.is_empty() || !self.huge.waiting.is_empty()
    }

    fn enter(&mut self, id: Id, claim: Claim<W>) {
        let share = self.share;
        self.pool_mut(claim.bytes).change(&claim.owner, share, |a| match claim.state {
            State::Waiting(_) => drop(a.waiting.insert(id)),
            State::Granted => a.held += claim.bytes,
            State::Kept => (a.held, a.kept) = (a.held + claim.bytes, a.kept + claim.bytes),
        });
        self.claims.insert(id, claim);
    }

    fn leave(&mut self, id: Id) -> Option<Claim<W>> {
        let (share, claim) = (self.share, self.claims.remove(&id)?);
        self.pool_mut(claim.bytes).change(&claim.owner, share, |a| match claim.state {
            State::Waiting(_) => drop(a.waiting.remove(&id)),
            State::Granted => a.held -= claim.bytes,
            State::Kept => (a.held, a.kept) = (a.held - claim.bytes, a.kept - claim.bytes),
        });
        Some(claim)
    }

    fn add(&mut self, owner: &Arc<str>, bytes: usize, state: State<W>) -> Id {
        self.last += 1;
        self.enter(self.last, Claim { owner: owner.clone(), bytes, state });
        self.last
    }

    /// Asks for memory that is not in use yet. Unless `is_granted` at once, `waker` comes out of a later call when it is.
    pub fn ask(&mut self, owner: &Arc<str>, bytes: usize, waker: impl FnOnce() -> W) -> Id {
        let pool = self.pool(bytes);
        // No waiting claim could be admitted now, so this one overtakes none.
        let has_share = pool.accounts.get(owner).is_none_or(|a| a.held < self.share);
        let is_free = has_share && pool.counted < 2 * self.share;
        self.add(owner, bytes, if is_free { State::Granted } else { State::Waiting(waker()) })
    }

    /// Counts memory that is in use already.
    pub fn keep(&mut self, owner: &Arc<str>, bytes: usize) -> Id {
        self.add(owner, bytes, State::Kept)
    }

    /// Whether the owner, or all owners together, keep so much in the class of `bytes` that no more may be added without asking.
    pub fn is_overdrawn(&self, owner: &str, bytes: usize) -> bool {
        let (pool, most) = (self.pool(bytes), self.share.max(KEPT_BYTES_MIN));
        pool.kept >= 3 * most || pool.accounts.get(owner).is_some_and(|a| a.kept >= most)
    }

    pub fn is_granted(&self, id: Id) -> bool {
        self.claims.get(&id).is_some_and(|c| !matches!(c.state, State::Waiting(_)))
    }

    /// Whether somebody waits for the memory that this claim holds.
    pub fn is_in_the_way(&self, id: Id) -> bool {
        let Some(claim) = self.claims.get(&id).filter(|_| self.is_granted(id)) else { return false };
        let pool = self.pool(claim.bytes);
        pool.waiting.contains(&claim.owner) || pool.next(self.share).is_some()
    }

    /// A claim that is granted or kept now holds `bytes`.
    pub fn resize(&mut self, id: Id, bytes: usize, woken: &mut Vec<W>) {
        if let Some(claim) = self.leave(id) {
            self.enter(id, Claim { bytes, ..claim });
            self.admit(woken);
        }
    }

    /// Ends a claim in any state.
    pub fn release(&mut self, id: Id, woken: &mut Vec<W>) {
        self.leave(id);
        self.admit(woken);
    }

    fn admit(&mut self, woken: &mut Vec<W>) {
        let next = |p: &Pool, share| p.next(share).filter(|_| p.counted < 2 * share);
        while let Some(id) = next(&self.ordinary, self.share).or_else(|| next(&self.huge, self.share))
            && let Some(Claim { owner, bytes, state: State::Waiting(waker) }) = self.leave(id)
        {
            self.enter(id, Claim { owner, bytes, state: State::Granted });
            woken.push(waker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Shares of 64 MiB.
    fn ledger() -> Ledger<&'static str> {
        Ledger::new(256 * MIB)
    }

    fn ask(l: &mut Ledger<&'static str>, owner: &'static str, mib: usize) -> Id {
        l.ask(&owner.into(), mib * MIB, || owner)
    }

    fn release(l: &mut Ledger<&'static str>, id: Id) -> Vec<&'static str> {
        let mut woken = Vec::new();
        l.release(id, &mut woken);
        woken
    }

    #[test]
    fn one_owner_makes_only_itself_wait() {
        let mut l = ledger();
        let flood = [63, 100, 100, 100].map(|mib| ask(&mut l, "a", mib));
        assert_eq!(flood.map(|id| l.is_granted(id)), [true, true, false, false]);
        let (other, ordinary) = (ask(&mut l, "b", 100), ask(&mut l, "a", 4));
        assert!(l.is_granted(other) && l.is_granted(ordinary));
        assert_eq!(
            [flood[0], flood[2], other, ordinary].map(|id| l.is_in_the_way(id)),
            [true, false, false, false]
        );
        assert_eq!(release(&mut l, flood[0]), [""; 0], "it still holds its share");
        assert_eq!(release(&mut l, flood[1]), ["a"]);
        assert_eq!([flood[2], flood[3]].map(|id| l.is_granted(id)), [true, false], "the oldest is first");
    }

    #[test]
    fn when_the_pool_is_full_who_holds_least_is_next() {
        let mut l = ledger();
        let [a, _, b, _] = [("a", 5), ("a", 59), ("b", 5), ("b", 59)].map(|(who, mib)| ask(&mut l, who, mib));
        let (again, third) = (ask(&mut l, "a", 100), ask(&mut l, "c", 100));
        assert!(!l.is_granted(third) && l.is_in_the_way(b));
        assert_eq!(release(&mut l, a), ["c"]);
        assert!(!l.is_granted(again));
        assert_eq!(release(&mut l, third), ["a"]);
    }

    #[test]
    fn a_claim_that_shrinks_makes_room_and_all_comes_back() {
        let mut l = ledger();
        let [first, second, gone] = [100; 3].map(|mib| ask(&mut l, "a", mib));
        assert_eq!(release(&mut l, gone), [""; 0]);
        let mut woken = Vec::new();
        l.resize(first, MIB, &mut woken);
        assert_eq!((woken, l.held(), l.has_waiting()), (vec!["a"], 101 * MIB, false));
        [first, second].into_iter().for_each(|id| drop(release(&mut l, id)));
        assert!(l.claims.is_empty() && l.huge.accounts.is_empty() && l.ordinary.accounts.is_empty());
        assert_eq!((l.held(), l.huge.counted, l.ordinary.counted), (0, 0, 0));
    }

    #[test]
    fn what_is_kept_counts_and_has_an_end() {
        let mut l = ledger();
        let granted = ask(&mut l, "a", 200);
        assert!(!l.is_overdrawn("a", 5 * MIB), "what was asked for is no overdraft");
        release(&mut l, granted);
        let unread = l.keep(&"a".into(), 64 * MIB);
        assert!(l.is_overdrawn("a", 5 * MIB) && !l.is_overdrawn("a", MIB) && !l.is_overdrawn("b", 5 * MIB));
        let next = ask(&mut l, "a", 5);
        assert!(!l.is_granted(next) && l.is_in_the_way(unread));
        l.keep(&"b".into(), 128 * MIB);
        assert!(l.is_overdrawn("c", 5 * MIB));
    }

    #[test]
    fn the_smallest_bound_serves_one_request_after_the_other() {
        let mut l = Ledger::new(1024);
        let [first, second] = [1, 1].map(|mib| ask(&mut l, "a", mib));
        assert!(l.is_granted(first) && !l.is_granted(second));
        assert_eq!(release(&mut l, first), ["a"]);
    }
}
