//! Budgets the address space of segment maps when the process has a limit on it (`ulimit -v`).
//!
//! Invariants:
//! - Maps take at most a quarter of the limit, because a failed allocation ends the process.
//! - Beyond an eighth, a map lives only as long as its slices, so that idle files leave room for those being read.
//!
//! Called by `RealFile`.

use rustix::process::{Resource, getrlimit};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static LIMIT: LazyLock<u64> = LazyLock::new(|| getrlimit(Resource::As).current.unwrap_or(u64::MAX));
static TAKEN: AtomicU64 = AtomicU64::new(0);

/// A reservation of this many bytes of address space, released on drop.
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
