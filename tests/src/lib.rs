//! What test binaries share.

pub mod broker;
pub mod client;
pub mod history;
pub mod wait;
pub mod wire;
