//! What is decided about views and scheduled tables. Pure: no IO and no clock.

pub mod chores;
pub mod definition;
pub mod edit;
pub mod log;
pub mod options;
pub mod schedule;
