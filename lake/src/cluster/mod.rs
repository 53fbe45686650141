//! The lake among several brokers: what this one may do (`role`), how it becomes a writer (`sharing`), and what the writers
//! ask each other (`questions`, `logs`, `pauses`).

pub(crate) mod logs;
pub(crate) mod pauses;
pub mod questions;
pub(crate) mod role;
pub mod sharing;
