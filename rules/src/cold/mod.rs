//! Decisions about topics whose old records are only in their tables.
//!
//! - `place` says where the table has an offset, `windows` keeps what was read for consumers, and `pace` limits those reads.
//! - `saves` decides when a copy of the metadata in the lake counts, and what a restore takes from it.
//! - `evidence` decides whether a lake is the one that the cluster remembers.
//!
//! What a replica of such a topic does is in `partition::Cold`.

pub mod evidence;
pub mod pace;
pub mod place;
pub mod saves;
pub mod windows;

#[cfg(test)]
mod cold_test;
