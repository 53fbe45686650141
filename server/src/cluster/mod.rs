//! A broker as a member of its cluster.
//!
//! `notes` are the files that say how to reach it, `entry` finds the cluster, `member` registers there and takes leave. `status`
//! says how the cluster is, `watch` logs that, and `recover` makes a cluster of one from what is left of a lost one.
//! `symptoms` finds what is wrong on this broker, and `troubles` says what all have found.
//! `mover` grows topics and drains brokers, and `progress` says how far that is.

pub(crate) mod controller;
pub(crate) mod entry;
mod keys;
pub(crate) mod member;
pub(crate) mod mover;
pub(crate) mod notes;
pub(crate) mod progress;
pub(crate) mod recover;
pub mod status;
pub(crate) mod symptoms;
pub(crate) mod troubles;
pub(crate) mod watch;
