//! The transport layer: sockets with or without TLS, buffers, and the memory of all connections. It has no Kafka rules.

pub mod admission;
pub mod buffers;
pub(crate) mod encrypted;
pub mod memory;
pub mod out;
pub mod rate_limit;
pub mod strangers;
pub mod transport;
