//! Partition replicas: the synchronous code that connects `rules` to `storage`, run by the broker and by the simulator.
//!
//! - `partition` wraps a log and its state machine; `config` has the topic configs that it uses.
//! - `replicas` keeps one broker's replicas in line with the metadata image.
//! - `session` and `fetcher` are the leader's and the follower's end of replication.
//! - `direct_receive` receives the leader's responses, `parts` splits those of a move, and `throttles` limits their rate.
//! - `load` reads a coordinator's records back.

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
mod full_test;
#[cfg(test)]
mod inherit_test;
#[cfg(test)]
mod lost_test;
#[cfg(test)]
mod moves_test;
#[cfg(test)]
mod quiet_test;
#[cfg(test)]
mod replication_test;
#[cfg(test)]
mod rig_test;
