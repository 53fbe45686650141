//! The lake's part of the metadata: its tables, their rebuilds, and which broker may write what.

pub mod cold;
pub mod owners;
pub(crate) mod rebuild;
pub(crate) mod repair;
pub mod restore;
pub mod saved;
pub mod saves;
pub(crate) mod shared;
pub(crate) mod tables;
pub(crate) mod writers;
