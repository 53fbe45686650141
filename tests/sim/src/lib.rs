//! What the simulator shares with other tests: a disk that fails, numbers from a seed, and virtual time.

pub mod disk;
pub mod rng;
pub mod timeline;
