//! The sync probe: it syncs 4 KiB every 10 ms beside a load, to tell stalls of the disk from those of the broker.
//!
//! It overwrites one block, so that its syncs do not make the file system commit its journal.

use crate::clock;
use crate::histogram::Histogram;
use crate::system::STALL_MS;
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(10);
/// The names of the probe's metrics.
pub const P99: &str = "sync probe, p99";
pub const LONGEST: &str = "sync probe, longest";

/// What it means if the probe stalls beside a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stall {
    /// The load is light, so the machine is the cause.
    SpoilsThePass,
    /// The broker may be the cause, so the pass counts.
    IsOfTheLoad,
}

/// What the probe saw in one pass.
#[derive(Default)]
pub struct Probe {
    times: RefCell<Histogram>,
    is_spoiled: Cell<bool>,
}

fn sync_until(file: &File, is_over: &AtomicBool) -> std::io::Result<Histogram> {
    let (mut times, mut due) = (Histogram::default(), clock::now());
    while !is_over.load(Ordering::Relaxed) {
        clock::sleep(due.saturating_duration_since(clock::now()));
        let began = clock::now();
        file.write_all_at(&[7; 4096], 0).and_then(|()| file.sync_data())?;
        let ended = clock::now();
        times.record(ended - began);
        due = began + EVERY;
        // Count the syncs that a stall has held up, as the load counts its requests.
        while due < ended {
            times.record(ended - due);
            due += EVERY;
        }
    }
    Ok(times)
}

impl Probe {
    /// Runs `load` while a file in `dir` is synced.
    pub fn beside<T>(
        &self,
        dir: &Path,
        stall: Stall,
        load: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let path = dir.join("sync-probe");
        let failed = |e: std::io::Error| format!("{}: {e}", path.display());
        let (file, is_over) = (File::create(&path).map_err(failed)?, AtomicBool::new(false));
        file.write_all_at(&[0; 4096], 0).and_then(|()| file.sync_all()).map_err(failed)?;
        let (done, times) = std::thread::scope(|s| {
            let probing = s.spawn(|| sync_until(&file, &is_over));
            let done = load();
            is_over.store(true, Ordering::Relaxed);
            (done, probing.join())
        });
        self.note(&times.map_err(|_| "the probe panicked")?.map_err(failed)?, stall);
        done
    }

    fn note(&self, times: &Histogram, stall: Stall) {
        self.is_spoiled
            .set(self.is_spoiled() || (stall == Stall::SpoilsThePass && times.max_ms() > STALL_MS));
        self.times.borrow_mut().merge(times);
    }

    pub fn is_spoiled(&self) -> bool {
        self.is_spoiled.get()
    }

    /// Its metrics in milliseconds; none if it did not run.
    pub fn metrics(&self) -> Vec<(&'static str, f64)> {
        let times = self.times.borrow();
        if times.len() == 0 { Vec::new() } else { vec![(P99, times.ms(99.0)), (LONGEST, times.max_ms())] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stall_beside_a_light_load_spoils_the_pass() {
        let (probe, mut times) = (Probe::default(), Histogram::default());
        assert!(probe.metrics().is_empty());
        times.record(Duration::from_millis(1));
        probe.note(&times, Stall::SpoilsThePass);
        times.record(Duration::from_millis(200));
        probe.note(&times, Stall::IsOfTheLoad);
        assert!(!probe.is_spoiled());
        assert!(matches!(probe.metrics()[..], [_, (LONGEST, ms)] if ms > 190.0));
        probe.note(&times, Stall::SpoilsThePass);
        assert!(probe.is_spoiled());
    }
}
