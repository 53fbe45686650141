//! The access rules in force on this broker, and the identity of a connection's client.
//!
//! Invariants:
//! - Nothing is allowed before the first metadata image, which has all that was committed before this start.
//! - The rules never go back to an older version.
//! - A change is in force here before its proposer gets the result.
//!
//! `Replicas` passes the images in.

use crate::net::rate_limit::RateLimit;
use arc_swap::{ArcSwap, Guard};
use metadata::{Image, Op, Security};
use parking_lot::Mutex;
use protocol::ids::TopicId;
use rules::security::access::{Memo, Rules};
use std::collections::HashSet;
use std::hash::BuildHasher;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The most first uses of topics that one connection remembers. Beyond this, they are recorded in the audit log again.
const USED_MAX: usize = 16 * 1024;
/// One request can name thousands of topics, and its sender needs no right for that.
const DENIALS_LOGGED_PER_SECOND: u32 = 100;

#[derive(Default)]
pub struct Authorizer {
    rules: ArcSwap<Rules>,
    /// `epoch` and `is_off` mirror `rules`, so that most requests need not load the rules.
    epoch: AtomicU64,
    is_off: AtomicBool,
    pub(super) max_age_ms: AtomicU64,
    pub(super) denials: AtomicU64,
    /// The rate limit for log lines about denials, and how many were suppressed since the last line.
    lines: Mutex<Option<(RateLimit, u64)>>,
}

impl Authorizer {
    /// Takes over the users and ACLs of an image. Images must come one at a time and in their order.
    pub fn follow(&self, image: &Image) {
        let old = self.rules.load_full();
        if Arc::ptr_eq(old.source(), &image.security) {
            return;
        }
        let new = Arc::new(old.after(&image.security));
        self.rules.store(new.clone());
        self.epoch.store(new.epoch(), Ordering::Release);
        self.is_off.store(!new.is_on(), Ordering::Release);
        match (old.epoch() > 0 && old.is_on(), new.is_on()) {
            (false, true) => tracing::info!("ACLs are on; the cluster has {}", image.security.acls.len()),
            (true, false) => tracing::warn!("another broker's start has switched ACLs off"),
            _ => {}
        }
    }

    /// Grows with every change of users, ACLs or their settings, after `security` shows it.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Whether ACLs are checked, if only in a dry run.
    #[inline]
    pub fn is_on(&self) -> bool {
        !self.is_off.load(Ordering::Acquire)
    }

    pub fn security(&self) -> Arc<Security> {
        self.rules.load().source().clone()
    }

    pub(super) fn rules(&self) -> Guard<Arc<Rules>> {
        self.rules.load()
    }

    /// Denials since the start, those of a dry run included.
    pub fn denials(&self) -> u64 {
        self.denials.load(Ordering::Relaxed)
    }

    /// If one more denial may be logged, returns how many were suppressed since the last line.
    pub(super) fn may_log(&self, now_ms: i64) -> Option<u64> {
        let mut lines = self.lines.lock();
        let (rate_limit, unlogged) =
            lines.get_or_insert_with(|| (RateLimit::per_second(DENIALS_LOGGED_PER_SECOND), 0));
        if rate_limit.allows(now_ms) {
            return Some(std::mem::take(unlogged));
        }
        *unlogged += 1;
        None
    }

    /// After this long without contact with the controller, only super users are served. 0 means never.
    pub fn set_max_age_ms(&self, ms: u64) {
        self.max_age_ms.store(ms, Ordering::Relaxed);
    }
}

/// The client of one connection, with its cached decisions. A login creates a new `Who`.
#[derive(Debug)]
pub struct Who {
    /// Like `User:alice`.
    pub principal: Arc<str>,
    pub address: SocketAddr,
    /// The listener's name.
    pub listener: Arc<str>,
    pub(super) is_trusted: bool,
    pub(super) memo: Memo,
    /// The transactional id that it last wrote with, and the epoch that allowed it.
    pub(super) transaction: Mutex<Option<(u64, String)>>,
    /// The uses that the audit log has recorded, hashed with a random key so that no client can make two topics collide.
    used: Mutex<HashSet<u64>>,
}

impl Who {
    fn new(principal: &str, address: SocketAddr, listener: &str, is_trusted: bool) -> Arc<Who> {
        let (principal, listener) = (principal.into(), listener.into());
        let (memo, transaction, used) = Default::default();
        Arc::new(Who { principal, address, listener, is_trusted, memo, transaction, used })
    }

    /// `name` is without `User:`.
    pub fn user(name: &str, address: SocketAddr, listener: &str) -> Arc<Who> {
        Who::new(&format!("User:{name}"), address, listener, false)
    }

    /// A client without a login or a certificate.
    pub fn anonymous(address: SocketAddr, listener: &str) -> Arc<Who> {
        Who::new("User:ANONYMOUS", address, listener, false)
    }

    /// Another broker, or the owner of the data folder: no rule applies, and `principal` is only for the audit log.
    pub fn trusted(principal: &str, address: SocketAddr, listener: &str) -> Arc<Who> {
        Who::new(principal, address, listener, true)
    }

    /// The caller that another broker has authenticated, by its principal there.
    pub fn named(principal: &str, address: SocketAddr, listener: &str) -> Arc<Who> {
        Who::new(principal, address, listener, !principal.starts_with("User:"))
    }

    pub fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    /// The name that this client's memory is accounted to: its principal, or its address if it is anonymous.
    pub fn owner(&self) -> Arc<str> {
        match &*self.principal {
            "User:ANONYMOUS" => crate::net::admission::owner(self.address.ip()).to_string().into(),
            _ => self.principal.clone(),
        }
    }

    /// Whether the audit log has this use. For a new use it calls `record`, which returns whether the row was accepted.
    pub(super) fn is_recorded(&self, op: Op, topic: TopicId, record: impl FnOnce() -> bool) -> bool {
        let mut used = self.used.lock();
        let hash = used.hasher().hash_one((op, topic));
        if used.contains(&hash) {
            return true;
        }
        if used.len() >= USED_MAX {
            used.clear();
        }
        record() && used.insert(hash)
    }
}
