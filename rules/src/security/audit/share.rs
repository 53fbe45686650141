//! How many bytes of rows each sender may add to the audit log, so that no flood pushes the history out of the files.
//!
//! Invariants:
//! - One sender's events never spend another principal's share.
//! - A flood in one lane spends nothing of another lane.
//! - A sender that has all of its share takes no memory.
//!
//! Used by `queue`.

use super::{Event, Kind, Outcome};
use core::net::{IpAddr, Ipv6Addr};
use std::collections::BTreeMap;

pub const ANONYMOUS: &str = "User:ANONYMOUS";
const DAY_US: i64 = 86_400_000_000;
/// Smaller files have the shares of this size, so that an ordinary client still fits.
const FILE_BYTES_MIN: u64 = 256 << 10;
/// Brief rows of one principal, at once and in a day. Beyond this its reads are refused, so it does not shrink with the files.
const BRIEF_BYTES_MIN: u64 = 64 << 20;
/// Most accounts that are tracked separately. Addresses get only half of them, because a new address costs a sender nothing.
const ACCOUNTS_MAX: usize = 16 * 1024;

/// Whose share an event spends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sender {
    Principal(Box<str>),
    /// Somebody who has not logged in: an IPv4 address, or the /64 of an IPv6 address.
    Network(IpAddr),
    /// All networks together.
    Strangers,
}

impl Sender {
    pub fn of(e: &Event<'_>) -> Sender {
        // Anybody can fail to log in under a user's name.
        let is_stranger = ["", ANONYMOUS].contains(&e.principal)
            || (e.kind == Kind::Login && e.outcome != Outcome::Allowed);
        match e.address.filter(|_| is_stranger) {
            Some(IpAddr::V6(ip)) => Sender::Network(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()),
            Some(ip) => Sender::Network(ip),
            None => Sender::Principal(e.principal.into()),
        }
    }
}

/// Rows that have their own share and their own room in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Logins, refusals and failures.
    Other,
    Use,
    /// Uses that found no room in their own lane, with only principal, operation and topic.
    Brief,
    /// Changes that were made, or may have been.
    Change,
    /// Changes by an administrator.
    Administration,
    /// Counts of what found no room in other lanes.
    Count,
}

pub struct Shares {
    file_bytes: u64,
    /// When a sender has all of its share again, in microseconds on the monotonic clock. Each row puts that off.
    whole_at_us: BTreeMap<(Sender, Lane), i64>,
}

impl Shares {
    /// A sender may write a quarter of a file of this size at once in each lane, and half a file a day.
    pub fn new(file_bytes: u64) -> Shares {
        Shares { file_bytes: file_bytes.max(FILE_BYTES_MIN), whole_at_us: BTreeMap::new() }
    }

    /// The accounts that pay for a row.
    fn payers(&self, sender: &Sender, lane: Lane) -> impl Iterator<Item = (Sender, Lane)> + use<> {
        let (own, all) = ((sender.clone(), lane), (Sender::Strangers, lane));
        let fits = |most: usize| self.whole_at_us.len() < most || self.whole_at_us.contains_key(&own);
        let payers = match (sender, lane) {
            (Sender::Network(_), Lane::Count) => [Some(all), None],
            // A sender has only a few different counts, and each is folded.
            (_, Lane::Administration | Lane::Count) => [None, None],
            (Sender::Network(_), _) if fits(ACCOUNTS_MAX / 2) => [Some(own), Some(all)],
            (Sender::Principal(_), _) if fits(ACCOUNTS_MAX) => [Some(own), None],
            _ => [Some(all), None],
        };
        payers.into_iter().flatten()
    }

    /// When the account would be whole again after a row of `bytes`, and whether it can pay for that row.
    fn after(&self, now_ms: i64, account: &(Sender, Lane), bytes: usize) -> (i64, bool) {
        let (bytes_a_day, ahead_us) = match account {
            (_, Lane::Brief) => (self.file_bytes.max(BRIEF_BYTES_MIN), DAY_US),
            (Sender::Strangers, _) => (self.file_bytes, DAY_US / 2),
            _ => (self.file_bytes / 2, DAY_US / 2),
        };
        let cost_us = (bytes as u64).saturating_mul(DAY_US as u64) / bytes_a_day;
        let now_us = now_ms.saturating_mul(1_000);
        let from_us = self.whole_at_us.get(account).map_or(now_us, |at| now_us.max(*at));
        let whole_at_us = from_us.saturating_add_unsigned(cost_us);
        (whole_at_us, whole_at_us - now_us <= ahead_us)
    }

    /// Whether the sender's share has room for a row of `bytes`.
    pub fn allow(&self, now_ms: i64, sender: &Sender, lane: Lane, bytes: usize) -> bool {
        self.payers(sender, lane).all(|account| self.after(now_ms, &account, bytes).1)
    }

    /// Counts a row, also one that the share has no room for.
    pub fn spend(&mut self, now_ms: i64, sender: &Sender, lane: Lane, bytes: usize) {
        for account in self.payers(sender, lane) {
            let (whole_at_us, _) = self.after(now_ms, &account, bytes);
            self.whole_at_us.insert(account, whole_at_us);
        }
    }

    /// Forgets the senders that have all of their share.
    pub fn forget_whole(&mut self, now_ms: i64) {
        self.whole_at_us.retain(|_, at| *at > now_ms.saturating_mul(1_000));
    }
}
