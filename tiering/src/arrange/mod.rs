//! Rewrites a table's files by the user's partitions and sort order.
//!
//! New rows arrive in *ordered* files, by Kafka partition and offset. The table's owner later replaces a *lot* of these, all of one
//! append day, with *arranged* files. Rows whose partition gets no files of its own go into *rest* files of spec 0.
//!
//! - `wish` reads the configs, and `plan` chooses the files. Both are pure.
//! - `partition` does the rewrite, and `restore` undoes it. They read with `input`, sort with `sort` by the bytes of `keys`, and
//!   write with `output`, which reads every file back and compares the sums of `hash`.
//! - `copy` makes the files of `<table>_log`, for those who need the rows in the order of their offsets.
//!
//! Other crates use the functions that are exported here. None of them commits anything.

mod copy;
mod frames;
pub(crate) mod hash;
pub(crate) mod input;
pub(crate) mod keys;
pub(crate) mod output;
pub(crate) mod partition;
pub mod plan;
pub(crate) mod restore;
pub(crate) mod sort;
pub mod wish;

#[cfg(test)]
mod arrange_test;

pub use copy::copy_bare;
pub use input::{count_unfit, ranges};
pub use keys::may_have;
pub use partition::{ArrangeOutcome, ArrangeTarget, arrange};
pub use restore::restore_order;

use crate::LakeError;
use crate::columns::Columns;
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::AttemptedPaths;
use protocol::ids::TopicId;
use std::path::Path;

/// The free bytes that the folder for spills should have.
pub const SPILL_BYTES: u64 = 1 << 30;

/// The sizes at which a job spills and ends a file, in bytes. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub struct RewriteSizes {
    pub run: usize,
    pub file: usize,
}

impl Default for RewriteSizes {
    fn default() -> RewriteSizes {
        // A file is held whole until it is stored. With 128 MiB, a merge took more than the 256 MiB that a job may have.
        RewriteSizes { run: 64 << 20, file: 64 << 20 }
    }
}

/// What every job that rewrites a table's files needs.
#[derive(Clone, Copy)]
pub struct RewriteContext<'a> {
    pub store: &'a Store,
    /// A folder for files without names, which go with the job or the process.
    pub spill: &'a Path,
    pub topic: TopicId,
    /// Where the new files go.
    pub location: &'a str,
    /// All typed columns of the table.
    pub columns: &'a Columns,
    /// A random number that makes the names of the new files unique.
    pub random: u64,
    pub sizes: RewriteSizes,
    /// The job notes each path here before it stores a file there, so that the file is not removed as an orphan before its
    /// commit.
    pub attempts: &'a AttemptedPaths,
    pub stop: &'a StopFlag,
}

/// Why a job has failed, and which input is to blame.
#[derive(Debug)]
pub struct ArrangeFailure {
    pub why: LakeError,
    /// The URI of the input that is damaged, if that is the reason.
    pub input: Option<String>,
}

impl From<LakeError> for ArrangeFailure {
    fn from(why: LakeError) -> ArrangeFailure {
        ArrangeFailure { why, input: None }
    }
}
