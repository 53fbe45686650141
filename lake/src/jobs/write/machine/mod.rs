//! The write task's pure machines: `round` decides when a topic's records are due, `upload` when a range is cut, and `commit`
//! when its files are committed.

pub mod commit;
#[cfg(test)]
mod commit_test;
pub mod round;
pub mod upload;
#[cfg(test)]
mod upload_test;
#[cfg(test)]
mod world_test;
