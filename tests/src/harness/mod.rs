//! Runs brokers as real processes, alone and as a cluster, for `tests/crash` and `tests/cluster`.
//!
//! Invariants:
//! - Nothing here panics or waits without a timeout.
//! - An error is a sentence for whoever reads the failed test.

pub mod cluster;
pub mod copies;
pub mod process;
pub mod proxy;
pub mod router;
pub mod wait;
