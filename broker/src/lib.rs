//! Lipno's broker: Kafka's APIs and the sockets. The crate `rules` decides, and this one carries the decisions out.
//!
//! The layers, from the top:
//! 1. `connection` accepts clients, reads frames and writes responses.
//! 2. `dispatch` finds the `handler` of each request, which gets a `request::Head`.
//! 3. The handlers use the services: `topics`, `replicas`, `fetch`, `groups`, `transactions`, `quotas`, `security` and `peer`.
//! 4. `net` moves bytes.
//!
//! The server's `run` starts and stops it all. docs/internals/architecture.md has the picture.

pub mod balance;
pub mod broker;
pub mod browse;
pub mod cleaner;
pub mod clock;
pub mod config;
pub mod connection;
pub mod coordinator;
mod disks;
pub mod dispatch;
pub mod error_of;
pub mod fetch;
pub mod flow;
pub mod groups;
pub mod handler;
pub mod housekeeping;
pub mod lake;
pub mod latency;
pub mod limits;
pub mod log_text;
pub mod memory;
pub mod metrics;
pub mod moves;
pub mod net;
pub mod open_files;
pub mod peer;
mod producers;
pub mod quotas;
pub mod registry;
pub mod replicas;
pub mod request;
pub mod room;
pub mod security;
mod segment_ages;
pub mod share_groups;
pub mod slowness;
pub mod topic_admin;
pub mod topics;
pub mod transactions;
mod workers;
