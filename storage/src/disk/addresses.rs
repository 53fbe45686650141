//! The addresses that maps of segments take in a process whose addresses are limited (`ulimit -v`).
//!
//! Invariant: maps take at most a quarter of them, because an allocation that finds none ends the process. Beyond an eighth, a map
//! lasts only as long as its slices, so that maps of idle files leave room for those that are being read. Called by `RealFile`.

use rustix::process::{Resource, getrlimit};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static LIMIT: LazyLock<u64> = LazyLock::new(|| getrlimit(Resource::As).current.unwrap_or(u64::MAX));
static TAKEN: AtomicU64 = AtomicU64::new(0);

/// So many bytes of addresses, until it is dropped.
pub(super) struct Addresses(u64);

impl Addresses {
    /// Whether a further map of so many bytes may stay with its file.
    pub fn are_plenty(bytes: u64) -> bool {
        TAKEN.load(Relaxed).saturating_add(bytes) <= *LIMIT / 8
    }

    pub fn take(bytes: u64) -> io::Result<Addresses> {
        let (before, taken) = (TAKEN.fetch_add(bytes, Relaxed), Addresses(bytes));
        if before + bytes <= *LIMIT / 4 { Ok(taken) } else { Err(io::ErrorKind::OutOfMemory.into()) }
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        TAKEN.fetch_sub(self.0, Relaxed);
    }
}
