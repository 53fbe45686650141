//! Replicates the cluster's metadata, whose rules are in the crate `metadata`. This is the only crate that names openraft.
//!
//! - `handle` is what the broker holds.
//! - `log_store`, `state_store` and `network` are openraft's adapters.
//! - `peers` is the port on which brokers talk to each other, and `report` is what their heartbeats carry.
//! - `campaign` decides when to stand for election, and `members` who is a member and who votes. `election` and `admission`
//!   carry their decisions out.
//! - `succession` hands the lead over at a stop.

mod admission;
mod campaign;
pub mod discovery;
mod election;
mod folder;
mod handle;
mod images;
mod log_store;
mod members;
mod network;
mod node;
mod peers;
mod propose;
mod recover;
mod report;
mod start;
mod state_store;
mod succession;
mod types;
mod votes;

pub use discovery::{Met, Newcomer, has_joined, meet, raft_node};
pub use folder::sync_names;
pub use handle::{Liveness, MemberView, Metadata, MetadataError, QuorumView};
pub use peers::hello::Demand;
pub use peers::tls::{Encryption, Keys};
pub use peers::wire::Socket;
pub use peers::{DataConnection, PeerPort, Peers};
pub use recover::Survivor;
pub use report::{Finding, Report};
pub use start::{Cluster, Start, Times};
pub use votes::NoExchange;

// By path, because the simulator's package depends on this crate.
#[cfg(test)]
#[allow(dead_code, unfulfilled_lint_expectations, reason = "it is private here, and only a part is used")]
#[path = "../../tests/sim/src/disk.rs"]
mod disk;
#[cfg(test)]
#[allow(dead_code, unfulfilled_lint_expectations, reason = "it is private here, and only a part is used")]
#[path = "../../tests/sim/src/rng.rs"]
mod rng;
#[cfg(test)]
mod sim_test;
#[cfg(test)]
mod suite_test;
#[cfg(test)]
mod world_test;
