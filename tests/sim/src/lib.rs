//! What the simulator shares with other tests: a disk that fails, and numbers from a seed.

pub mod disk;
pub mod rng;
