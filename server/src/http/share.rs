//! Fair sharing of the HTTP port among senders: amounts (`Shares`) and the order of work (`Turns`).
//!
//! Invariants:
//! - No sender gets more than is left for the others, so the first gets half and the next a quarter.
//! - Senders without a login leave a quarter to those with one.
//! - A sender that holds nothing takes no memory.
//!
//! Used by `work` and `api::lake`.

use lipno_broker::metrics::table::HTTP_REFUSED;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit that was reached, as `lipno_http_refused_total` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Connections,
    Requests,
    Jobs,
    Answers,
    Size,
}

impl Limit {
    pub const ALL: [Limit; 5] =
        [Limit::Connections, Limit::Requests, Limit::Jobs, Limit::Answers, Limit::Size];

    pub fn count(self, times: u64) {
        let word = match self {
            Limit::Connections => "connections",
            Limit::Requests => "requests",
            Limit::Jobs => "jobs",
            Limit::Answers => "answers",
            Limit::Size => "size",
        };
        HTTP_REFUSED.counter(&[word]).increment(times);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Sender {
    Principal(Arc<str>),
    /// Somebody without a login: an IPv4 address, or the /64 of an IPv6 address.
    Network(IpAddr),
}

/// Who holds how much. Pure.
#[derive(Default)]
struct Ledger {
    all: usize,
    of_networks: usize,
    by_sender: HashMap<Sender, usize>,
}

impl Ledger {
    fn allows(&self, total: usize, sender: &Sender, amount: usize) -> bool {
        let own = self.by_sender.get(sender).copied().unwrap_or_default();
        let leaves_logins_theirs =
            matches!(sender, Sender::Principal(_)) || self.of_networks + amount <= total / 4 * 3;
        own + amount <= total.saturating_sub(self.all) && leaves_logins_theirs
    }

    /// Applies `change` to each sum that the sender is in.
    fn book(&mut self, sender: &Sender, change: impl Fn(usize) -> usize) {
        self.all = change(self.all);
        if let Sender::Network(_) = sender {
            self.of_networks = change(self.of_networks);
        }
        if let own @ 1.. = change(self.by_sender.remove(sender).unwrap_or_default()) {
            self.by_sender.insert(sender.clone(), own);
        }
    }
}

/// An amount of something, in any unit.
#[derive(Clone)]
pub struct Shares {
    total: usize,
    limit: Limit,
    ledger: Arc<Mutex<Ledger>>,
}

/// A part of `Shares`, which is free again when this is dropped.
pub struct Share {
    ledger: Arc<Mutex<Ledger>>,
    sender: Sender,
    amount: usize,
}

impl Shares {
    pub fn new(total: usize, limit: Limit) -> Shares {
        Shares { total, limit, ledger: Arc::default() }
    }

    /// `None`, and counted in the metrics, if the sender has used up its share.
    pub fn take(&self, sender: &Sender, amount: usize) -> Option<Share> {
        let mut ledger = self.ledger.lock();
        if !ledger.allows(self.total, sender, amount) {
            self.limit.count(1);
            return None;
        }
        ledger.book(sender, |held| held + amount);
        Some(Share { ledger: self.ledger.clone(), sender: sender.clone(), amount })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.ledger.lock().book(&self.sender, |held| held - self.amount);
    }
}

/// Limits concurrent work. Each sender has its own queue, so a long queue delays others only by its running turns.
pub struct Turns {
    all: Arc<Semaphore>,
    each: usize,
    own: Mutex<HashMap<Sender, Weak<Semaphore>>>,
}

/// Ends when it is dropped.
pub struct Turn {
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl Turns {
    /// So many turns at once in all, and so many of one sender.
    pub fn new(all: usize, each: usize) -> Turns {
        Turns { all: Arc::new(Semaphore::new(all)), each, own: Mutex::default() }
    }

    fn queue_of(&self, sender: &Sender) -> Arc<Semaphore> {
        let mut own = self.own.lock();
        own.retain(|_, queue| queue.strong_count() > 0);
        own.get(sender).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Semaphore::new(self.each));
            own.insert(sender.clone(), Arc::downgrade(&queue));
            queue
        })
    }

    pub async fn wait(&self, sender: &Sender) -> Turn {
        // The semaphores are never closed.
        let own = self.queue_of(sender).acquire_owned().await.ok();
        Turn { _permits: [own, self.all.clone().acquire_owned().await.ok()] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn user(name: &str) -> Sender {
        Sender::Principal(name.into())
    }

    fn all_it_gets(shares: &Shares, sender: &Sender) -> Vec<Share> {
        std::iter::from_fn(|| shares.take(sender, 1)).collect()
    }

    #[test]
    fn each_sender_gets_half_of_what_is_left() {
        let shares = Shares::new(32, Limit::Jobs);
        let held = ["a", "b", "c"].map(|name| all_it_gets(&shares, &user(name)));
        assert_eq!(held.each_ref().map(Vec::len), [16, 8, 4]);
        assert!(shares.take(&user("d"), 5).is_none() && shares.take(&user("d"), 4).is_some());
        drop(held);
        let ledger = shares.ledger.lock();
        assert!(ledger.all == 0 && ledger.by_sender.is_empty());
    }

    #[test]
    fn any_number_of_addresses_leaves_room_for_a_login() {
        let shares = Shares::new(32, Limit::Jobs);
        let of = |n| all_it_gets(&shares, &Sender::Network(IpAddr::from([10, 0, 0, n])));
        let held: Vec<Share> = (0..100).flat_map(of).collect();
        assert_eq!((held.len(), all_it_gets(&shares, &user("a")).len()), (24, 4));
    }

    #[tokio::test]
    async fn a_newcomer_does_not_wait_behind_anothers_queue() {
        let (turns, a, b) = (Turns::new(1, 1), user("a"), user("b"));
        let first = turns.wait(&a).await;
        let (mut second, mut others) = (Box::pin(turns.wait(&a)), Box::pin(turns.wait(&b)));
        assert!((&mut second).now_or_never().is_none() && (&mut others).now_or_never().is_none());
        drop(first);
        assert!((&mut second).now_or_never().is_none());
        drop(others.await);
        second.await;
    }
}
