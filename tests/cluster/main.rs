//! Clusters of real processes, one scenario a test: how they form, how members come and go, and what clients and operators
//! see when a broker is lost.
//!
//! Invariant: tests wait for events, never for times. One that fails prints the ends of its brokers' logs. Faults under
//! load are in `tests/crash`.

mod admin;
mod answers;
mod at_once;
mod bad_days;
mod clients;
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
mod reuse;
mod rig;
