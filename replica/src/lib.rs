//! A replica of a partition: the synchronous doing between `rules` and `storage`, run by the broker and by the simulator.
//!
//! `partition` wraps a log and its machine, `config` is what it reads of its topic's configs, `load` reads a
//! coordinator's records back. `replicas` are those of one broker, as the image says; `session` and `fetcher` are the leader's
//! and the follower's end of replication, `arrival` receives the leader's answers, and `parts` cuts up those of a move.

pub mod config;
pub mod direct_receive;
pub mod fetcher;
pub mod load;
pub mod partition;
mod parts;
pub mod replicas;
pub mod session;
pub mod throttles;

#[cfg(test)]
mod aside_test;
#[cfg(test)]
mod cache_test;
#[cfg(test)]
mod inherit_test;
#[cfg(test)]
mod moves_test;
#[cfg(test)]
mod quiet_test;
#[cfg(test)]
mod replication_test;
#[cfg(test)]
mod rig_test;
