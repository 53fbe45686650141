//! Scans logs for damage: all of them slowly, and suspected ones at once. The logs keep what is found.
//!
//! Invariant: each step of about 1 MiB runs on a blocking thread, and is followed by a pause that limits the rate.

use lipno_broker::broker::Broker;
use lipno_broker::replicas::{Dir, Replica, named};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::LogError;
use storage::damage::{Scanned, Via};

/// Bytes a second of a scan that somebody waits for.
const HURRIED: u64 = 128 << 20;
/// More than a follower gets in one answer.
const NEAR_BYTES: u64 = 16 << 20;
/// The shortest and longest time between two checks for logs that are due for a scan.
const LOOK_MS: (i64, i64) = (100, 60_000);

/// What a scan has seen.
pub struct Seen {
    pub next: i64,
    /// False also if the log could not be scanned.
    pub is_sound: bool,
}

async fn step(p: &Arc<Replica>, from: i64, via: Via) -> Result<Option<Scanned>, LogError> {
    let p = p.clone();
    tokio::task::spawn_blocking(move || p.scan(from, via)).await.map_err(|e| LogError::Io(e.into()))?
}

/// Scans these offsets, or about `most` bytes of them, at `rate` bytes a second.
async fn scan(p: &Arc<Replica>, offsets: Range<i64>, via: Via, rate: u64, most: u64) -> Seen {
    let (mut seen, mut bytes) = (Seen { next: offsets.start, is_sound: true }, 0);
    while seen.next < offsets.end && bytes < most {
        match step(p, seen.next, via).await {
            Ok(Some(step)) => {
                seen = Seen { next: step.next, is_sound: seen.is_sound && step.is_sound };
                bytes += u64::from(step.bytes);
                tokio::time::sleep(Duration::from_micros(u64::from(step.bytes) * 1_000_000 / rate)).await;
            }
            Ok(None) => seen.next = offsets.end,
            // Retention or compaction has taken the segment.
            Err(LogError::Stale) => {}
            Err(LogError::Offline(_)) => return Seen { is_sound: false, ..seen },
            Err(e) => {
                tracing::warn!("{} cannot be scanned for damage: {e}", named(p));
                return Seen { is_sound: false, ..seen };
            }
        }
    }
    seen
}

/// Whether what a read from `offset` on would get is sound.
pub async fn near(p: &Arc<Replica>, offset: i64) -> bool {
    scan(p, offset..p.ends().log_end, Via::Cache, HURRIED, NEAR_BYTES).await.is_sound
}

pub async fn soon(p: &Arc<Replica>, offsets: Range<i64>) {
    scan(p, offsets, Via::Disk, HURRIED, u64::MAX).await;
}

/// Scans as many of these offsets as fit in about a second.
pub async fn part(p: &Arc<Replica>, offsets: Range<i64>) -> Seen {
    scan(p, offsets, Via::Disk, HURRIED, HURRIED / 2).await
}

/// Scans each log of a dir once in `log.scan.interval.ms`. It returns only if that is off.
pub async fn slowly(broker: &Broker, dir: &Arc<Dir>) {
    let config = &broker.config.cluster;
    let Some(interval_ms) = config.scan_interval_ms else { return };
    let mut looked_ms = broker.clock.now().wall_ms;
    loop {
        tokio::time::sleep(Duration::from_millis((interval_ms / 4).clamp(LOOK_MS.0, LOOK_MS.1) as u64)).await;
        let now_ms = broker.clock.now().wall_ms;
        let after_ms = std::mem::replace(&mut looked_ms, now_ms);
        let is_due = |p: &Arc<Replica>| {
            Arc::ptr_eq(p.dir(), dir) && rules::damage::is_due(p.id, broker.me, interval_ms, after_ms, now_ms)
        };
        // Keeps only ids, because holding a replica would keep the files of a deleted topic.
        let due: Vec<_> = broker.replicas.locals().into_iter().filter(is_due).map(|p| p.id).collect();
        for id in due {
            let Some(p) = broker.replicas.set().get(id) else { continue };
            scan(&p, 0..p.ends().durable_end, Via::Disk, config.scan_bytes_per_second, u64::MAX).await;
        }
    }
}
