//! The lake's pure state machines: events and time in, actions out.

pub mod commit;
#[cfg(test)]
mod commit_test;
pub mod live;
#[cfg(test)]
mod live_test;
pub mod publish;
pub mod share;
pub mod upload;
#[cfg(test)]
mod upload_test;
#[cfg(test)]
mod world_test;
