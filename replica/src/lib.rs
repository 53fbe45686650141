//! A replica of a partition: the synchronous doing between `rules` and `storage`, run by the broker and by the simulator.
//!
//! `partition` wraps a log and its machine, `config` is what it reads of its topic's configs, `load` reads a
//! coordinator's records back.

pub mod config;
pub mod load;
pub mod partition;
