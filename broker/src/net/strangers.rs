//! Limits the number and memory of strangers: connections that have not finished their TLS handshake or their login.
//!
//! Invariants:
//! - Strangers have their own limits, so they never make an authenticated client wait.
//! - Above a limit an old stranger is evicted, so a new client always gets its chance.
//! - A network with many strangers loses its own oldest, not that of another network.

use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Strangers may have a quarter of the connections, and a sixteenth as much memory as requests.
const CONNECTIONS_SHARE: usize = 4;
const MEMORY_SHARE: usize = 16;
/// Clients open several connections at once, and one frame of the largest size must fit.
const COUNT_MIN: usize = 16;
const BYTES_MIN: usize = 16 << 20;
/// A network with more strangers than this evicts its own.
const FEW: usize = 8;

struct Entry {
    network: IpAddr,
    bytes: usize,
    mailbox: Arc<Mailbox>,
}

/// Strangers are numbered in the order in which they came.
#[derive(Default)]
struct Crowd {
    last: u64,
    by_age: BTreeMap<u64, Entry>,
    by_network: BTreeSet<(IpAddr, u64)>,
    bytes: usize,
}

impl Crowd {
    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.by_age.remove(&number)?;
        self.by_network.remove(&(entry.network, number));
        self.bytes -= entry.bytes;
        Some(entry)
    }

    /// Evicts a stranger to make room for one from `network`.
    fn evict(&mut self, network: IpAddr) {
        let mut own = self.by_network.range((network, 0)..=(network, u64::MAX)).map(|(_, number)| *number);
        let oldest =
            if own.clone().nth(FEW).is_some() { own.next() } else { self.by_age.keys().next().copied() };
        if let Some(entry) = oldest.and_then(|number| self.remove(number)) {
            entry.mailbox.wake();
        }
    }
}

pub struct Strangers {
    crowd: Mutex<Crowd>,
    bytes_max: usize,
}

/// Held by a connection until its handshake and login are finished.
pub struct Stranger {
    all: Arc<Strangers>,
    number: u64,
    /// The deadline for the handshake and the login, on the monotonic clock.
    pub by_ms: i64,
}

impl Strangers {
    pub fn new(request_memory_max: usize) -> Arc<Strangers> {
        Arc::new(Strangers {
            crowd: Mutex::default(),
            bytes_max: (request_memory_max / MEMORY_SHARE).max(BYTES_MIN),
        })
    }

    /// Adds a stranger. `mailbox` is woken if it is evicted.
    pub fn enter(
        self: &Arc<Self>,
        network: IpAddr,
        mailbox: Arc<Mailbox>,
        connections_max: usize,
        by_ms: i64,
    ) -> Stranger {
        let mut crowd = self.crowd.lock();
        while crowd.by_age.len() >= (connections_max / CONNECTIONS_SHARE).max(COUNT_MIN) {
            crowd.evict(network);
        }
        crowd.last += 1;
        let number = crowd.last;
        crowd.by_age.insert(number, Entry { network, bytes: 0, mailbox });
        crowd.by_network.insert((network, number));
        Stranger { all: self.clone(), number, by_ms }
    }
}

impl Stranger {
    pub fn must_go(&self) -> bool {
        !self.all.crowd.lock().by_age.contains_key(&self.number)
    }

    /// Records how much memory the stranger holds now.
    pub fn holds(&self, bytes: usize) {
        let mut crowd = self.all.crowd.lock();
        let Some(entry) = crowd.by_age.get_mut(&self.number) else { return };
        let (network, before) = (entry.network, std::mem::replace(&mut entry.bytes, bytes));
        crowd.bytes = crowd.bytes - before + bytes;
        while crowd.bytes > self.all.bytes_max {
            crowd.evict(network);
        }
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        self.all.crowd.lock().remove(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enter(all: &Arc<Strangers>, network: u8) -> Stranger {
        all.enter([10, 0, 0, network].into(), Arc::default(), 80, 0)
    }

    #[test]
    fn a_crowd_from_one_network_pushes_out_only_its_own() {
        let all = Strangers::new(0);
        let mailbox = Arc::new(Mailbox::default());
        let other = all.enter([10, 0, 0, 1].into(), mailbox.clone(), 80, 0);
        let crowd: Vec<_> = (0..100).map(|_| enter(&all, 2)).collect();
        assert_eq!(crowd.iter().position(|s| !s.must_go()), Some(81));
        assert!(!other.must_go() && !mailbox.take_readable());
        let third = enter(&all, 3);
        assert!(other.must_go() && mailbox.take_readable() && !third.must_go());
    }

    #[test]
    fn memory_is_bounded_and_comes_back() {
        let all = Strangers::new(0);
        let three = [1, 2, 3].map(|network| enter(&all, network));
        three.iter().for_each(|s| s.holds(BYTES_MIN / 2));
        assert_eq!(three.each_ref().map(Stranger::must_go), [true, false, false]);
        drop(three);
        let crowd = all.crowd.lock();
        assert_eq!((crowd.bytes, crowd.by_age.len(), crowd.by_network.len()), (0, 0, 0));
    }
}
