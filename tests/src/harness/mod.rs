//! Brokers as real processes, alone and as a cluster: what `tests/crash` and `tests/cluster` share.
//!
//! Invariant: nothing here panics or waits without a bound; an error is a sentence for whoever reads the failed test.

pub mod cluster;
pub mod copies;
pub mod process;
pub mod proxy;
pub mod router;
pub mod wait;
