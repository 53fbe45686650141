//! Who owns what: cluster metadata as a replicated state machine. The only crate that names openraft.
//!
//! `command` is every change that can be proposed, `image` the immutable state that brokers read, `machine` the
//! rules (`apply`: state and command in, outcome out), `metadata` the handle that the broker holds. `log_store`,
//! `state_store` and `network` are openraft's adapters, `peers` is the port on which brokers talk to each other.
//! `campaign` decides when to stand for election and `members` who is a member and who votes; `election` and
//! `admission` do what they decide. `succession` hands the lead over at a stop. `report` is what heartbeats carry.

mod admission;
mod campaign;
pub mod command;
mod election;
mod folder;
pub mod image;
mod images;
mod log_store;
pub mod machine;
pub mod map;
mod meet;
mod members;
mod metadata;
mod network;
mod node;
mod peers;
mod propose;
mod recover;
mod report;
mod security;
mod shared_lake;
mod start;
mod state_store;
mod succession;
mod sums;
mod types;
mod votes;

pub use command::*;
pub use folder::sync_names;
pub use image::*;
pub use meet::{Met, Newcomer, has_joined, meet, raft_node};
pub use metadata::{Liveness, MemberView, Metadata, MetadataError, QuorumView};
pub use peers::hello::Demand;
pub use peers::tls::{Encryption, Keys};
pub use peers::wire::Socket;
pub use peers::{DataConnection, PeerPort, Peers};
pub use recover::{Recovered, recover};
pub use report::{Finding, Pace, Report};
pub use security::{Acl, AclSettings, AclWish, CLUSTER_NAME, Kind, Op, Security, SecurityChange};
pub use shared_lake::{LakeSharing, SharedLake, WriterTerm};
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
