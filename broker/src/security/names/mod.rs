//! Maps a client's certificate to the name of its principal: the subject as Java prints it, then Kafka's mapping rules.
//!
//! Invariant: a certificate has the same name here as in Kafka, so ACLs can be carried over. tests/security/names.rs compares
//! both steps with the output of Java and Kafka for the same input.

mod mapping;
mod subject;

pub use mapping::Mapping;
pub use subject::{printed, subject};
