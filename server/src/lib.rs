//! The program around the broker: command line, start and stop, membership in a cluster, the lake, the HTTP port.
//!
//! Invariant: this crate need not be optimised. Generic and async functions are compiled where they are called, so what each
//! request or record goes through is reached by plain functions of `lipno_broker` and `tiering::jobs`.
//! The binary runs `program`; tests use this library.

pub mod admin;
pub mod cli;
pub mod cli_cluster;
pub mod cli_health;
pub mod cli_lake;
mod cli_moves;
pub mod cluster;
mod controller;
mod heal;
pub mod http;
mod identity;
#[cfg(test)]
mod kafka_test;
mod listen;
pub mod program;
mod questions;
pub mod reference;
#[cfg(test)]
mod released_test;
pub mod run;
pub mod secure;
pub mod service;
pub mod signals;
