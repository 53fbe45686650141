//! Counts what the clients of one quota use, as the time at which all of it is paid for.
//!
//! Invariants:
//! - Unused time is saved up to `CREDIT_NS_MAX`.
//! - A change of the quota never lengthens a wait: a higher one keeps the amount that is owed, and a lower one the time.

use metadata::quota::QuotaKey;

const SECOND_NS: i64 = 1_000_000_000;
/// As in Kafka, whose windows span ten seconds.
const CREDIT_NS_MAX: i64 = 10 * SECOND_NS;
/// No client waits longer. One that gives up leaves a connection behind for each try, until its wait is over.
const DEBT_NS_MAX: i64 = 3_600 * SECOND_NS;

#[derive(Clone, Copy, Debug)]
pub struct Meter {
    key: QuotaKey,
    ns_per_unit: f64,
    paid_at_ns: i64,
}

/// The unit of `RequestPercentage` is a nanosecond of work; that of the others a byte, a partition or a connection.
fn ns_per_unit(key: QuotaKey, quota: f64) -> f64 {
    let whole = if key == QuotaKey::RequestPercentage { 100.0 } else { SECOND_NS as f64 };
    (whole / quota).min(DEBT_NS_MAX as f64)
}

impl Meter {
    pub fn new(key: QuotaKey, quota: f64, now_ns: i64) -> Meter {
        // Bytes begin with little credit, so that already a client's first minute keeps its quota.
        let is_bytes = matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate);
        let credit_ns = if is_bytes { SECOND_NS } else { CREDIT_NS_MAX };
        Meter { key, ns_per_unit: ns_per_unit(key, quota), paid_at_ns: now_ns - credit_ns }
    }

    pub fn set_quota(&mut self, quota: f64, now_ns: i64) {
        let before = std::mem::replace(&mut self.ns_per_unit, ns_per_unit(self.key, quota));
        let owed = self.debt_ns(now_ns) as f64 / before;
        if owed > 0.0 && self.ns_per_unit < before {
            self.paid_at_ns = now_ns;
            self.charge(owed, now_ns);
        }
    }

    /// Counts what was used, and returns the debt.
    pub fn charge(&mut self, units: f64, now_ns: i64) -> i64 {
        // As in Kafka, work holds a client for a second at most, because heartbeats wait behind it.
        let debt_max = if self.key == QuotaKey::RequestPercentage { SECOND_NS } else { DEBT_NS_MAX };
        let cost_ns = (units * self.ns_per_unit) as i64;

        let paid_at_ns = self.paid_at_ns.max(now_ns - CREDIT_NS_MAX).saturating_add(cost_ns);
        self.paid_at_ns = paid_at_ns.min(now_ns + debt_max);
        self.debt_ns(now_ns)
    }

    /// How long it takes until all that was used is paid for.
    pub fn debt_ns(&self, now_ns: i64) -> i64 {
        (self.paid_at_ns - now_ns).max(0)
    }

    /// For how long it has had all the credit that it can have; negative before that. From 0 on, a new meter would allow no more.
    pub fn full_for_ns(&self, now_ns: i64) -> i64 {
        now_ns - CREDIT_NS_MAX - self.paid_at_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: QuotaKey = QuotaKey::ProducerByteRate;

    /// How many requests each of these clients sends in a minute, if it only waits as it is told.
    fn requests_in_a_minute(mut meter: Meter, clients: usize, bytes: f64) -> Vec<usize> {
        let mut due_ns = vec![0; clients];
        let mut sent = vec![0; clients];
        loop {
            let next = (0..clients).min_by_key(|client| due_ns[*client]).unwrap();
            let now_ns = due_ns[next];
            if now_ns >= 60 * SECOND_NS {
                return sent;
            }
            sent[next] += 1;
            due_ns[next] = now_ns + meter.charge(bytes, now_ns) + 1_000;
        }
    }

    #[test]
    fn the_first_minute_keeps_the_quota_and_all_clients_of_a_meter_advance() {
        let sent = requests_in_a_minute(Meter::new(BYTES, 1e6, 0), 10, 1e4);
        assert!((6_000..=6_120).contains(&sent.iter().sum::<usize>()), "{sent:?}");
        assert!(sent.iter().all(|requests| *requests >= 590), "{sent:?}");
    }

    #[test]
    fn a_rest_saves_ten_seconds() {
        let mut meter = Meter::new(BYTES, 100.0, 0);
        let later_ns = 500 * SECOND_NS;
        assert!(meter.full_for_ns(later_ns) > 0);
        assert_eq!(meter.charge(1_000.0, later_ns), 0);
        assert_eq!(meter.charge(100.0, later_ns), SECOND_NS);
    }

    #[test]
    fn a_higher_quota_shortens_the_wait() {
        let mut meter = Meter::new(BYTES, 1.0, 0);
        assert_eq!(meter.charge(1_001.0, 0), 1_000 * SECOND_NS);
        meter.set_quota(1_000.0, 0);
        assert_eq!(meter.debt_ns(0), SECOND_NS);
    }

    #[test]
    fn a_lower_quota_counts_only_for_what_comes_after_it() {
        let mut meter = Meter::new(BYTES, 1e6, 0);
        assert_eq!(meter.charge(2e6, 0), SECOND_NS);
        meter.set_quota(1e3, 0);
        assert_eq!(meter.debt_ns(0), SECOND_NS);
        assert_eq!(meter.charge(1e3, 0), 2 * SECOND_NS);
    }

    #[test]
    fn extreme_quotas_give_bounded_waits() {
        let mut tiny = Meter::new(QuotaKey::ControllerMutationRate, f64::MIN_POSITIVE, 0);
        assert_eq!(tiny.charge(1e9, 0), DEBT_NS_MAX);
        assert_eq!(Meter::new(QuotaKey::RequestPercentage, 0.001, 0).charge(1e9, 0), SECOND_NS);
        assert_eq!(Meter::new(QuotaKey::RequestPercentage, f64::MAX, 0).charge(1e9, 0), 0);
    }
}
