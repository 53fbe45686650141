//! Decisions about the whole cluster: which brokers are alive, which of them lead, and where replicas go.

pub mod balancer;
pub mod boot;
pub mod controller;
pub mod departures;
pub mod moves;
pub mod placement;
