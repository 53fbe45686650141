//! Lipno's broker: Kafka's APIs and the sockets. What no request needs is in `server`.
//!
//! The crate `rules` decides, this one does: `net` moves bytes, `dispatch` finds the `handler`, `groups` and
//! `transactions` wrap their machines as the crate `replica` does for partitions.
//! The server's `run` starts and stops it all. docs/internals/architecture.md has the picture.

pub mod broker;
pub mod cleaner;
pub mod clock;
pub mod config;
pub mod coordinator_log;
mod disks;
pub mod dispatch;
pub mod flow;
mod freed;
pub mod groups;
pub mod handler;
pub mod housekeeping;
pub mod lake;
pub mod latency;
pub mod limits;
pub mod memory;
pub mod metrics;
pub mod moves;
pub mod net;
pub mod pacing;
pub mod peer;
mod producers;
pub mod replicas;
pub mod room;
pub mod security;
pub mod topics;
pub mod transactions;
mod workers;
