//! The log's decisions as pure functions: sizes, ages and offsets in, a plan out.

pub mod clean;
pub mod retention;
pub mod roll;
