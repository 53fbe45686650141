//! Tests clusters of real processes, one scenario per test: how they form, how members join and leave, and what clients and
//! operators see when a broker is lost. Faults under load are in `tests/crash`.
//!
//! Invariants:
//! - Tests wait for events, never for fixed times.
//! - A test that fails prints the ends of its brokers' logs.

mod admin;
mod answers;
mod at_once;
mod bad_days;
mod clients;
mod cold;
mod coordinators;
mod damage;
mod deleting;
mod failover;
mod forming;
mod hanging;
mod lake;
mod lake_shared;
mod late_markers;
mod links;
mod members;
mod moves;
mod nearest;
mod only_copy;
mod restore;
mod reuse;
mod rig;
