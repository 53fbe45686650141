//! Lipno's broker: Kafka's APIs and the sockets. The binary runs `program`; tests use this library.
//!
//! The crate `rules` decides, this one does: `net` moves bytes, `dispatch` finds the `handler`, `groups` and
//! `transactions` wrap their machines as the crate `replica` does for partitions, `run` starts and stops it all.
//! docs/ARCHITECTURE.md has the picture.

pub mod broker;
pub mod cleaner;
pub mod cli;
pub mod cli_cluster;
pub mod cli_health;
pub mod cli_lake;
pub mod clock;
pub mod cluster;
pub mod config;
mod controller;
pub mod coordinator_log;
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
pub mod peer;
pub mod program;
pub mod reference;
pub mod replicas;
pub mod run;
pub mod security;
pub mod service;
pub mod signals;
pub mod tier_link;
pub mod topics;
pub mod transactions;
