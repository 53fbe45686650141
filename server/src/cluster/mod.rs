//! A broker as a member of its cluster.
//!
//! - `entry` finds the cluster; `notes` are the files that say how to reach a broker, and `keys` the peer port's TLS keys.
//! - `member` registers the broker and shuts it down; `controller` runs the controller's loop.
//! - `status` describes the cluster, and `watch` logs its problems.
//! - `symptoms` finds what is wrong on this broker, and `troubles` describes what all brokers have found.
//! - `mover` adds replicas to topics and drains brokers, and `progress` reports on that.
//! - `recover` turns one surviving broker into a cluster of its own, and `forgotten` tells what a single one has lost with a disk.

pub(crate) mod balancer;
pub(crate) mod controller;
pub(crate) mod entry;
pub(crate) mod forgotten;
mod keys;
pub(crate) mod member;
pub(crate) mod mover;
pub(crate) mod notes;
pub(crate) mod progress;
pub(crate) mod recover;
pub mod status;
pub(crate) mod symptoms;
pub(crate) mod troubles;
pub(crate) mod watch;
