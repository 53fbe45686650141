//! The pure decisions that hold for all jobs.

pub(crate) mod exclusion;
pub(crate) mod upkeep;
