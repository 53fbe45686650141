//! Clients' quotas.
//!
//! - `entity` checks the requests that set and list quotas.
//! - `levels` finds the quota that counts for a client, and who shares its meter.
//! - `meter` says how long a client must wait.

pub mod entity;
pub mod levels;
pub mod meter;
