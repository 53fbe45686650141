//! Admission of connections: how many there are, the memory that their requests share, and when they must close.
//!
//! Invariants:
//! - The total and per-address limits hold.
//! - A connection is counted until its ticket is dropped.
//! - After `drain`, every connection closes once its requests are answered.
//!
//! Created by the server's `run`, used by listeners and connections.

use super::memory::RequestMemory;
use super::rate_limit::RateLimit;
use super::strangers::{Stranger, Strangers};
use crate::config::NetConfig;
use crate::config::dynamic::Live;
use crate::limits;
use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use slab::Slab;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

struct Open {
    by_address: HashMap<IpAddr, usize>,
    mailboxes: Slab<Arc<Mailbox>>,
    arrivals: RateLimit,
    lines: RateLimit,
    unlogged: u64,
}

pub struct Net {
    /// The config at the start. The current limits on connections are in `live`.
    pub config: NetConfig,
    live: Arc<Live>,
    pub memory: Arc<RequestMemory>,
    strangers: Arc<Strangers>,
    open: Mutex<Open>,
    draining: AtomicBool,
    emptied: Notify,
    gauge: metrics::Gauge,
}

/// Held by a connection for as long as it is open.
pub struct Ticket {
    net: Arc<Net>,
    key: usize,
    address: IpAddr,
    pub mailbox: Arc<Mailbox>,
}

impl Ticket {
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// Counts the connection among those that have not finished their handshake or login.
    pub fn stranger(&self, now_ms: i64) -> Stranger {
        let most = self.net.live.load().net.connections_max;
        self.net.strangers.enter(self.address, self.mailbox.clone(), most, now_ms + limits::STRANGER_MS_MAX)
    }
}

/// The address that limits are counted for: for IPv6 the /64, because a client can choose any address in it.
pub fn owner(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(v6) => {
            let [a, b, c, d, ..] = v6.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
        v4 => v4,
    }
}

impl Net {
    pub fn new(live: Arc<Live>, gauge: metrics::Gauge) -> Arc<Net> {
        let config = live.load().net;
        let open = Open {
            by_address: HashMap::new(),
            mailboxes: Slab::new(),
            arrivals: RateLimit::per_second(config.connections_per_second_max),
            lines: RateLimit::per_second(limits::LOGGED_LINES_PER_SECOND),
            unlogged: 0,
        };
        Arc::new(Net {
            memory: RequestMemory::new(config.request_memory_max),
            strangers: Strangers::new(config.request_memory_max),
            config,
            live,
            open: Mutex::new(open),
            draining: AtomicBool::new(false),
            emptied: Notify::new(),
            gauge,
        })
    }

    /// Counts a new connection; `None` if there are too many.
    pub fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<Ticket> {
        let address = owner(ip);
        let mailbox = Arc::new(Mailbox::default());
        let bounds = self.live.load().net;
        let mut open = self.open.lock();
        if open.mailboxes.len() >= bounds.connections_max {
            return None;
        }
        let n = open.by_address.entry(address).or_insert(0);
        if *n >= bounds.connections_per_ip_max {
            return None;
        }
        *n += 1;
        let key = open.mailboxes.insert(mailbox.clone());
        self.gauge.increment(1);
        Some(Ticket { net: self.clone(), key, address, mailbox })
    }

    /// Milliseconds that the next connection must wait to be accepted. TLS handshakes have their own limits, so only an
    /// explicitly configured rate delays them.
    pub fn throttle(&self, now_ms: i64, has_tls: bool) -> u64 {
        let NetConfig { connections_per_second_max: rate, is_rate_set, .. } = self.live.load().net;
        if has_tls && !is_rate_set {
            return 0;
        }
        let arrivals = &mut self.open.lock().arrivals;
        arrivals.change(rate);
        arrivals.take(now_ms)
    }

    /// Whether one more line about a bad client may be logged, and how many were not since the last one.
    pub fn may_log(&self, now_ms: i64) -> Option<u64> {
        let mut open = self.open.lock();
        if open.lines.allows(now_ms) {
            return Some(std::mem::take(&mut open.unlogged));
        }
        open.unlogged += 1;
        None
    }

    pub fn connections(&self) -> usize {
        self.open.lock().mailboxes.len()
    }

    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Ends every connection once its requests are answered; returns how many were still open after `wait`.
    pub async fn drain(&self, wait: Duration) -> usize {
        self.draining.store(true, Ordering::Release);
        let all: Vec<Arc<Mailbox>> = self.open.lock().mailboxes.iter().map(|(_, m)| m.clone()).collect();
        all.iter().for_each(|m| m.wake());
        let empty = async {
            while self.connections() > 0 {
                self.emptied.notified().await;
            }
        };
        // Connections that remain are closed when the process exits.
        match tokio::time::timeout(wait, empty).await {
            Ok(()) => 0,
            Err(_) => self.connections(),
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut open = self.net.open.lock();
        open.mailboxes.try_remove(self.key);
        if let Some(n) = open.by_address.get_mut(&self.address) {
            *n -= 1;
            if *n == 0 {
                open.by_address.remove(&self.address);
            }
        }
        let last = open.mailboxes.is_empty();
        drop(open);
        self.net.gauge.decrement(1);
        if last {
            // `notify_one` stores a permit, so `drain` cannot miss it.
            self.net.emptied.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn net(total: usize, per_ip: usize) -> Arc<Net> {
        let set = [("max.connections", total), ("max.connections.per.ip", per_ip)];
        let set = set.map(|(k, v)| (k.to_string(), v.to_string())).into();
        let config = BrokerConfig::from_values(set).unwrap();
        Net::new(Arc::new(Live::new(&config)), metrics::Gauge::noop())
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn bounds_hold_and_places_come_back() {
        let n = net(3, 2);
        let a = n.admit(ip("10.0.0.1")).unwrap();
        let _b = n.admit(ip("::ffff:10.0.0.1")).unwrap();
        assert!(n.admit(ip("10.0.0.1")).is_none(), "two of one address, however it is written");
        let _c = n.admit(ip("2001:db8::1")).unwrap();
        assert!(n.admit(ip("10.0.0.2")).is_none(), "three in all");
        drop(a);
        assert!(n.admit(ip("10.0.0.2")).is_some());
        assert_eq!(n.connections(), 2);
        assert_eq!(owner(ip("2001:db8::1")), owner(ip("2001:db8::2:3:4:5")));
    }

    #[test]
    fn tls_is_throttled_only_by_a_rate_that_was_set() {
        let waits = |net: &Net, has_tls| (0..1000).any(|_| net.throttle(0, has_tls) > 0);
        assert!(!waits(&net(3, 3), true) && waits(&net(3, 3), false));
        let set = [("max.connection.creation.rate".to_string(), "500".to_string())];
        let live = Live::new(&BrokerConfig::from_values(set.into()).unwrap());
        assert!(waits(&Net::new(Arc::new(live), metrics::Gauge::noop()), true));
    }

    #[tokio::test]
    async fn draining_waits_for_the_last_one() {
        let n = net(3, 3);
        let a = n.admit(ip("10.0.0.1")).unwrap();
        assert_eq!(n.drain(Duration::from_millis(1)).await, 1);
        assert!(n.is_draining() && a.mailbox.take_readable(), "the connection is told");
        let (left, ()) = tokio::join!(n.drain(Duration::from_secs(60)), async { drop(a) });
        assert_eq!(left, 0);
    }
}
