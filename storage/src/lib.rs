//! Logs on one disk: segments, indexes, checkpoints, group commit and recovery.
//!
//! - `log` is one partition's log. `open` recovers it, `read` reads it without its lock, and `clean` compacts it.
//! - `dir` is a log dir with its lock, `checkpoint`, `journal` and the threads that `flush`.
//! - `disk` is the file system interface, where the tests put their faulty disk.
//! - `machine` has the decisions as pure functions: when to roll, and what to delete or compact.
//!
//! docs/internals/formats.md draws the formats.

pub mod checkpoint;
pub mod clean;
pub mod cuts;
pub mod damage;
pub mod dir;
pub mod disk;
pub mod error;
pub mod files;
pub mod flush;
pub mod journal;
pub mod log;
pub mod machine;
pub mod open;
pub mod read;
#[cfg(test)]
mod rig;
pub mod seed;
pub mod segment;
pub mod set_aside;

pub use disk::{Disk, DiskFile, RealDisk, Slice};
pub use error::LogError;
pub use files::FileCache;
pub use log::truncate::Replay;
pub use log::{Appended, Log, LogConfig};
pub use open::{Recovery, open_log};
pub use segment::AbortedTxn;
