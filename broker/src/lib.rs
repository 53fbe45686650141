//! Lipno's broker: Kafka's APIs and the sockets. The binary is `main.rs`; tests use this library.
//!
//! The crate `rules` decides, this one does: `net` moves bytes, `dispatch` finds the `handler`, `groups` and
//! `transactions` wrap their machines as the crate `replica` does for partitions, `run` starts and stops it all.
//! docs/ARCHITECTURE.md has the picture.

pub mod broker;
pub mod cleaner;
pub mod cli;
pub mod cli_health;
pub mod cli_lake;
pub mod clock;
pub mod config;
pub mod dispatch;
pub mod flow;
pub mod groups;
pub mod handler;
pub mod housekeeping;
pub mod http;
mod identity;
pub mod lake;
pub mod latency;
pub mod limits;
mod listen;
mod memory;
pub mod metrics;
pub mod net;
pub mod reference;
pub mod replicas;
pub mod run;
pub mod service;
pub mod signals;
pub mod tier_link;
pub mod transactions;
