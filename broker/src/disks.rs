//! Watches the disks of the log dirs: the I/O for `rules::disk`.
//!
//! Invariants:
//! - A disk is probed only while it is unhealthy, by one probe at a time, and never on the caller's thread.
//! - A probe leaves no file behind.
//!
//! Called by `housekeeping`. Replicas, status and metrics read the result in the log dir's `health`.

use crate::broker::Broker;
use crate::clock::Clock;
use crate::lake::space;
use crate::replicas::Dir;
use futures::FutureExt;
use rules::cluster::controller::Recent;
use rules::disk::{DiskWatch, has_room};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use storage::dir::Trouble;
use tokio::task::JoinHandle;

const PROBE_FILE: &str = ".probe";
const PROBE_BYTES: usize = 64 << 10;

/// The disk of one log dir.
pub struct Watched {
    dir: Arc<Dir>,
    watch: DiskWatch,
    syncs: Recent,
    probe: Option<JoinHandle<Option<i64>>>,
}

fn write_and_sync(folder: &Path) -> io::Result<()> {
    let path = folder.join(PROBE_FILE);
    let file = File::create(&path)?;
    std::fs::remove_file(&path)?;
    // Zeros would take no space on a file system that compresses.
    file.write_all_at(&[0x5a; PROBE_BYTES], 0)?;
    file.sync_data()
}

/// Milliseconds that a small write and its sync take; `None` if there is no room for it. The probe really writes, because free
/// space says nothing about quotas.
fn probe(folder: &Path, clock: Clock) -> Option<i64> {
    if space::bytes(folder).is_some_and(|(free, size)| !has_room(free, size)) {
        return None;
    }
    let began_ms = clock.mono_ms();
    let done = write_and_sync(folder);
    done.inspect_err(|e| tracing::debug!("{}: the probe failed: {e}", folder.display())).ok()?;
    Some(clock.mono_ms() - began_ms)
}

impl Watched {
    /// One for each log dir.
    pub fn all(broker: &Broker) -> Vec<Watched> {
        let watch = || DiskWatch::new(broker.config.cluster.slow_sync_ms);
        broker
            .replicas
            .dirs()
            .iter()
            .map(|d| Watched { dir: d.clone(), watch: watch(), syncs: Recent::default(), probe: None })
            .collect()
    }

    /// The median duration of the disk's recent syncs and probes.
    pub fn sync_ms(&self, clock: Clock) -> Option<u32> {
        self.syncs.median(clock.mono_ms())
    }

    /// Updates the disk's health; call it at least once a second. `is_too_slow`: the controller has found the whole broker too
    /// slow.
    pub fn look(&mut self, clock: Clock, is_too_slow: bool) {
        let (now_ms, health, before) = (clock.mono_ms(), &self.dir.health, self.watch.trouble());
        self.watch.look(now_ms, health.signs());
        let mut took_ms = health.take_sync_ms();
        if let Some(done) = self.probe.as_mut().and_then(FutureExt::now_or_never) {
            let probe_ms = done.ok().flatten();
            self.probe = None;
            self.watch.probed(now_ms, probe_ms);
            took_ms = took_ms.max(probe_ms.map(i64::unsigned_abs));
        }
        took_ms.into_iter().for_each(|ms| self.syncs.add(now_ms, ms));
        let (trouble, path) = (self.watch.trouble(), &self.dir.path);
        health.set_trouble(trouble.or(is_too_slow.then_some(Trouble::SlowerThanPeers)));
        if trouble != before {
            match trouble {
                Some(t) => tracing::warn!(
                    "the disk of {} is {}: partitions with enough other replicas in sync go on without it",
                    path.display(),
                    t.word()
                ),
                None => tracing::info!("the disk of {} is well again", path.display()),
            }
        }
        if health.trouble().is_some() && self.probe.is_none() && !self.dir.is_failed() {
            let folder = path.clone();
            self.probe = Some(tokio::task::spawn_blocking(move || probe(&folder, clock)));
        }
    }
}
