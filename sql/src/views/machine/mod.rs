//! What is decided about views and scheduled tables. Pure: no IO and no clock.

pub mod log;
pub mod schedule;
