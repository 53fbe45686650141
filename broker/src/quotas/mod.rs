//! The quotas in force on this broker, and their meters.
//!
//! Invariants:
//! - Without quotas, a request costs one comparison.
//! - A meter outlives its connections, so a reconnect does not forget a debt.
//! - Meters are bounded. Clients beyond the bound share the meter of their quota.
//!
//! `Replicas` passes the images in. `client` has a connection's meters, and `change` sets quotas.

pub mod change;
mod client;

pub use client::ClientMeters;

use crate::clock::Clock;
use crate::metrics::table;
use metadata::Image;
use metadata::quota::{QuotaEntity, QuotaKey};
use parking_lot::Mutex;
use rules::quota::levels::{self, Applying, QuotaTable};
use rules::quota::meter::Meter;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Clients choose their ids, so nothing else bounds the meters.
const METERS_MAX: usize = 100_000;
/// An unused meter keeps its credit for so long, as in Kafka.
const KEPT_NS: i64 = 3_600_000_000_000;

struct SharedMeter {
    meter: Mutex<Meter>,
    /// Milliseconds that its clients were made to wait.
    waited: metrics::Counter,
}

#[derive(Default)]
struct State {
    table: QuotaTable,
    /// By a hash of their names, with a random key, because a client id can have kilobytes.
    meters: HashMap<u64, Arc<SharedMeter>>,
}

#[derive(Default)]
pub struct Quotas {
    /// 0 while there are no quotas. Otherwise it differs after each change.
    epoch: AtomicU64,
    state: Mutex<State>,
}

impl State {
    fn meter(&mut self, key: QuotaKey, quota: &Applying, now_ns: i64) -> Arc<SharedMeter> {
        // The entity is part of the name, because a meter counts its waits under that label.
        let hash = |names: &QuotaEntity| self.meters.hasher().hash_one((key, &quota.entity, names));
        let own = hash(&quota.meter);
        let has_room = self.meters.len() < METERS_MAX || self.meters.contains_key(&own);
        let id = if has_room { own } else { hash(&quota.entity) };

        let shared = self.meters.entry(id).or_insert_with(|| {
            let waited = table::QUOTA_WAITS.counter(&[key.name(), &quota.entity.to_string()]);
            waited.increment(0);
            Arc::new(SharedMeter { meter: Mutex::new(Meter::new(key, quota.value, now_ns)), waited })
        });
        shared.meter.lock().set_quota(quota.value, now_ns);
        shared.clone()
    }
}

impl Quotas {
    /// Takes over the quotas of an image. Images must come one at a time and in their order.
    pub fn follow(&self, image: &Image) {
        let mut state = self.state.lock();
        if state.table.len() == image.quotas.len() && image.quotas.unshared(&state.table).next().is_none() {
            return;
        }

        state.table = image.quotas.clone();
        self.epoch.store(if image.quotas.is_empty() { 0 } else { image.version + 1 }, Ordering::Release);
    }

    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Counts a new connection. One that is over its address's quota is not counted, and gets the time until the next may come.
    pub fn admit(&self, ip: IpAddr, clock: &Clock) -> Result<(), Duration> {
        if self.epoch() == 0 {
            return Ok(());
        }

        let mut state = self.state.lock();
        let Some(quota) = levels::of_address(&state.table, ip) else { return Ok(()) };
        let now_ns = clock.mono_ns();
        let shared = state.meter(QuotaKey::ConnectionCreationRate, &quota, now_ns);
        let mut meter = shared.meter.lock();

        let wait = Duration::from_nanos(meter.debt_ns(now_ns) as u64);
        if wait.is_zero() {
            meter.charge(1.0, now_ns);
            return Ok(());
        }
        shared.waited.increment((wait.as_millis() as u64).max(1));
        Err(wait)
    }

    /// Forgets meters that nobody needs.
    pub fn sweep(&self, clock: &Clock) {
        let now_ns = clock.mono_ns();
        let meters = &mut self.state.lock().meters;
        let kept_ns = if meters.len() > METERS_MAX / 2 { 0 } else { KEPT_NS };
        meters.retain(|_, shared| {
            Arc::strong_count(shared) > 1 || shared.meter.lock().full_for_ns(now_ns) < kept_ns
        });
    }
}
