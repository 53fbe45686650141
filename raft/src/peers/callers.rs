//! What the peer port remembers and reports about its callers.
//!
//! Invariants:
//! - Only a caller that has proved the secret is remembered.
//! - Unauthenticated callers cause a bounded number of log lines.

use super::hello::Hello;
use crate::members::MEMBERS_MAX;
use parking_lot::Mutex;
use protocol::ids::Uuid;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

const PROVEN_MAX: usize = 4 * MEMBERS_MAX;
/// Between two warnings of a wrong secret.
const QUIET: Duration = Duration::from_secs(10);

/// Gets the address of a caller whose proof was wrong.
pub type Report = Box<dyn Fn(Option<IpAddr>) + Send + Sync>;

#[derive(Default)]
pub struct Callers {
    /// The incarnations of brokers of earlier releases, the newest last.
    proven: Mutex<VecDeque<Uuid>>,
    warned_at: Mutex<Option<Instant>>,
    pub(super) report: Mutex<Option<Report>>,
}

impl Callers {
    /// Whether this process has proved the secret before. Its incarnation is random, and only its cluster knows it.
    pub(super) fn knows(&self, other: &Hello) -> bool {
        self.proven.lock().contains(&other.incarnation)
    }

    pub(super) fn remember(&self, other: &Hello) {
        let mut proven = self.proven.lock();
        if proven.len() >= PROVEN_MAX {
            proven.pop_front();
        }
        proven.push_back(other.incarnation);
    }

    pub(super) fn refuse(&self, from: Option<IpAddr>) {
        if let Some(report) = &*self.report.lock() {
            report(from);
        }
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= QUIET) {
            *warned_at = Some(Instant::now());
            let from = from.map(|address| format!(" at {}", address.to_canonical())).unwrap_or_default();
            tracing::warn!(
                "the peer port has refused a caller{from} that does not have this cluster's secret"
            );
        }
    }
}
