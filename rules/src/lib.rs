//! Kafka's rules as plain state: no async, no files, no clock, no randomness, no hash-map order.
//!
//! Each machine takes values in and gives values or actions out; the code around it does the effects.

pub mod access;
pub mod audit;
pub mod boot;
pub mod clock;
pub mod controller;
pub mod coordinator;
pub mod damage;
pub mod departures;
pub mod disk;
pub mod error_of;
pub mod fetch_session;
pub mod group;
pub mod limits;
pub mod login;
pub mod moves;
pub mod page;
pub mod partition;
pub mod pattern;
pub mod placement;
pub mod producer;
pub mod request_memory;
pub mod seat;
pub mod shares;
pub mod stalls;
pub mod transaction;
pub mod verification;
