//! Kafka's rules as plain state: no async, no files, no clock, no randomness, no hash-map order.
//!
//! Each machine takes values in and gives values or actions out; the code around it does the effects.
//!
//! - `partition` is one replica: its epochs, high watermark, in-sync replicas and producers.
//! - `groups` and `transaction` are the two coordinators, and `coordinator` is the runtime that both run in.
//! - `cluster` elects leaders and places replicas.
//! - `mirror` copies another cluster's partitions.
//! - `quota` says how much a client may use.
//! - `security` has logins, ACLs and the audit log.

pub mod clock;
pub mod cluster;
pub mod cold;
pub mod coordinator;
pub mod damage;
pub mod disk;
pub mod error_of;
pub mod fetch_session;
pub mod groups;
pub mod limits;
pub mod mirror;
pub mod page;
pub mod partition;
pub mod pattern;
pub mod quota;
pub mod request_memory;
pub mod security;
pub mod shares;
pub mod stalls;
pub mod transaction;
