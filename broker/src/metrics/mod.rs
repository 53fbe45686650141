//! The broker's metrics: handles that are created once and then only updated.
//!
//! Names and meanings are in `table`. The HTTP listener renders them at /metrics.

pub mod racks;
pub mod table;

use crate::latency::Latency;
use metrics::{Counter, Gauge};
use metrics_exporter_prometheus::{BuildError, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use racks::BytesByRack;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Installs the recorder. Once in a process; tests that start several brokers share it.
pub fn install() -> Result<PrometheusHandle, BuildError> {
    // Brokers that start at the same moment in one process: one installs, the others wait for it.
    static HANDLE: Mutex<Option<PrometheusHandle>> = Mutex::new(None);
    let mut held = HANDLE.lock();
    if let Some(h) = held.as_ref() {
        return Ok(h.clone());
    }
    let handle = PrometheusBuilder::new().install_recorder()?;
    table::describe();
    *held = Some(handle.clone());
    Ok(handle)
}

/// Counts a fetch whose records had to be read from disk.
pub fn fetched_cold() {
    table::FETCH_COLD.counter(&[]).increment(1);
}

/// A kind of client state whose memory limit is reached.
#[derive(Clone, Copy)]
pub enum Full {
    Groups,
    Transactions,
    Producers,
}

impl Full {
    /// Counts the requests that were refused for this reason.
    pub fn counter(self) -> Counter {
        table::STATE_REFUSED.counter(&[match self {
            Full::Groups => "groups",
            Full::Transactions => "transactions",
            Full::Producers => "producers",
        }])
    }
}

/// Counters of one topic; they last as long as it does.
#[derive(Default)]
pub struct TopicCounters {
    pub bytes_in: AtomicU64,
    pub records_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub records_out: AtomicU64,
}

/// Adds to one of a topic's counters.
pub fn add(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

/// Handles of the process.
pub struct Metrics {
    /// By API key; an API that is not served has a histogram that stays empty.
    apis: Vec<Latency>,
    pub connections: Gauge,
    pub refused: Counter,
    pub lake: LakeMetrics,
    pub cluster: ClusterMetrics,
    pub replicated_bytes: BytesByRack,
    pub fetched_bytes: BytesByRack,
}

/// What happened to the partitions that this broker leads.
pub struct ClusterMetrics {
    pub isr_shrinks: Counter,
    pub isr_expands: Counter,
    pub elections: Counter,
    pub unclean_elections: Counter,
}

/// What the lake does.
#[derive(Default)]
pub struct LakeMetrics {
    commits: Latency,
    live_loads: Latency,
}

impl LakeMetrics {
    /// A range was committed, this long after it was chosen.
    pub fn committed(&self, topic: &str, rows: u64, files: u64, took: Duration) {
        table::LAKE_ROWS.counter(&[topic]).increment(rows);
        table::LAKE_FILES.counter(&[topic]).increment(files);
        self.commits.record(took);
    }

    /// A load of a live table has ended.
    pub fn loaded_live(&self, is_ok: bool, took: Duration) {
        table::LAKE_LIVE_LOADS.counter(&[if is_ok { "ok" } else { "failed" }]).increment(1);
        self.live_loads.record(took);
    }

    /// Counts an object of a live table.
    pub fn stored_live(&self, bytes: usize) {
        table::LAKE_LIVE_OBJECTS.counter(&[]).increment(1);
        table::LAKE_LIVE_BYTES.counter(&[]).increment(bytes as u64);
    }

    pub fn undid_foreign_commit(&self) {
        table::LAKE_FOREIGN_COMMITS.counter(&[]).increment(1);
    }

    /// An attempt to make a key for a single table has ended.
    pub fn made_key(&self, is_ok: bool) {
        table::LAKE_KEYS.counter(&[if is_ok { "ok" } else { "failed" }]).increment(1);
    }

    /// Counts orphan files that were deleted.
    pub fn swept(&self, objects: u64, bytes: u64) {
        table::LAKE_SWEPT_OBJECTS.counter(&[]).increment(objects);
        table::LAKE_SWEPT_BYTES.counter(&[]).increment(bytes);
    }

    /// Counts data files that were merged into larger ones, and those that expired.
    pub fn merged_and_expired(&self, merged: u64, expired: u64) {
        table::LAKE_COMPACTED_FILES.counter(&[]).increment(merged);
        table::LAKE_EXPIRED_FILES.counter(&[]).increment(expired);
    }

    /// A sample of a table was compared with the log.
    pub fn sampled(&self, rows: u64, faults: u64) {
        table::LAKE_SAMPLED_ROWS.counter(&[]).increment(rows);
        table::LAKE_SAMPLED_FAULTS.gauge(&[]).increment(faults as f64);
    }

    /// Something failed and will be tried again.
    pub fn failed(&self, why: &str) {
        table::LAKE_ERRORS.counter(&[]).increment(1);
        tracing::warn!("lake: {why}");
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new()
    }
}

impl Metrics {
    pub fn new() -> Metrics {
        let last = protocol::api::SERVED.iter().max().copied().unwrap_or(0);
        let apis = (0..=last).map(|_| Latency::new()).collect();
        // Create the series at zero, because an alert sees the first fault only if its series existed before.
        table::LAKE_ERRORS.counter(&[]).increment(0);
        table::LAKE_FOREIGN_COMMITS.counter(&[]).increment(0);
        table::DEAD_LETTERS_DROPPED.counter(&[]).increment(0);
        table::SHARE_MISSED.counter(&[]).increment(0);
        table::REQUEST_MEMORY_WAITS.counter(&[]).increment(0);
        table::REQUEST_MEMORY_CUT_OFF.counter(&[]).increment(0);
        [Full::Groups, Full::Transactions, Full::Producers]
            .iter()
            .for_each(|full| full.counter().increment(0));
        table::LAKE_SAMPLED_FAULTS.gauge(&[]).increment(0.0);
        Metrics {
            apis,
            connections: table::CONNECTIONS.gauge(&[]),
            refused: table::CONNECTIONS_REFUSED.counter(&[]),
            lake: LakeMetrics::default(),
            replicated_bytes: BytesByRack::new("replication"),
            fetched_bytes: BytesByRack::new("fetch"),
            cluster: ClusterMetrics {
                isr_shrinks: table::ISR_SHRINKS.counter(&[]),
                isr_expands: table::ISR_EXPANDS.counter(&[]),
                elections: table::ELECTIONS.counter(&[]),
                unclean_elections: table::UNCLEAN_ELECTIONS.counter(&[]),
            },
        }
    }

    /// A request of this API was answered.
    pub fn answered(&self, key: i16, took: Duration) {
        if let Some(l) = usize::try_from(key).ok().and_then(|k| self.apis.get(k)) {
            l.record(took);
        }
    }

    /// Request counts and latencies by API, and sync rounds, as Prometheus text.
    pub fn render(&self, out: &mut String) {
        let requests = &table::REQUEST_SECONDS;
        requests.begin(out);
        for (key, l) in self.apis.iter().enumerate().filter(|(_, l)| l.count() > 0) {
            let name = protocol::api::facts(key as i16).map_or("unknown", |f| f.name);
            l.render(out, requests.name, &requests.pairs(&[name]));
        }
        table::SYNC_ROUND_SECONDS.begin(out);
        SYNC_ROUNDS.render(out, table::SYNC_ROUND_SECONDS.name, "");
        table::LAKE_COMMIT_SECONDS.begin(out);
        self.lake.commits.render(out, table::LAKE_COMMIT_SECONDS.name, "");
        table::LAKE_LIVE_SECONDS.begin(out);
        self.lake.live_loads.render(out, table::LAKE_LIVE_SECONDS.name, "");
    }
}

static SYNC_ROUNDS: Latency = Latency::new();

/// One group-commit round took this long.
pub fn sync_round(took: Duration) {
    SYNC_ROUNDS.record(took);
}
