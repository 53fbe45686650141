//! One log on one disk: segments, indexes, checkpoints, group commit and recovery of a partition's log.
//!
//! Depends on `protocol` only. `disk` is the seam to the file system (the tests' faulty disk sits there too);
//! `log` is a partition's log, `clean` compacts it; `dir` a folder of logs with its lock, checkpoint and flusher; `machine` holds the
//! decisions (when to roll, what to delete or compact) as pure functions. Formats are drawn in docs/internals/formats.md.

pub mod allocator;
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
mod next;
pub mod open;
pub mod read;
pub mod replica;
pub mod reset;
#[cfg(test)]
mod rig;
pub mod segment;
pub mod truncate;
pub mod upkeep;

pub use disk::{Disk, DiskFile, RealDisk, Slice};
pub use error::LogError;
pub use files::FileCache;
pub use log::{Appended, Log, LogConfig};
pub use open::{Recovery, open_log};
pub use segment::AbortedTxn;
pub use truncate::Replay;
