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
//! The functions here are the ways in. They commit nothing, and return boxed futures for the reason that `crate::jobs` gives.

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

pub use keys::may_have;
pub use partition::{Arranged, Target};

use crate::LakeError;
use crate::columns::{Column, Columns};
use crate::iceberg::manifest::DataFile;
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::Attempts;
use crate::write::shared::Span;
use futures::future::LocalBoxFuture;
use protocol::ids::TopicId;
use std::path::Path;

/// The free bytes that the folder for spills should have.
pub const SPILL_BYTES: u64 = 1 << 30;

/// The sizes at which a job spills and ends a file, in bytes. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub run: usize,
    pub file: usize,
}

impl Default for Sizes {
    fn default() -> Sizes {
        // A file is held whole until it is stored. With 128 MiB, a merge took more than the 256 MiB that a job may have.
        Sizes { run: 64 << 20, file: 64 << 20 }
    }
}

/// What every job needs.
#[derive(Clone, Copy)]
pub struct Work<'a> {
    pub store: &'a Store,
    /// A folder for files without names, which go with the job or the process.
    pub spill: &'a Path,
    pub topic: TopicId,
    /// Where the new files go.
    pub location: &'a str,
    /// All typed columns of the table.
    pub columns: &'a Columns,
    /// For the names of the new files.
    pub random: u64,
    pub sizes: Sizes,
    pub attempts: &'a Attempts,
    pub stop: &'a StopFlag,
}

#[derive(Debug)]
pub struct Failure {
    pub why: LakeError,
    /// The URI of the input that is damaged, if that is the reason.
    pub input: Option<String>,
}

impl From<LakeError> for Failure {
    fn from(why: LakeError) -> Failure {
        Failure { why, input: None }
    }
}

type Boxed<'a, T> = LocalBoxFuture<'a, Result<T, LakeError>>;

/// Arranges ordered files, or merges arranged ones. All must be of one append day and have the same columns. Those that were
/// decoded otherwise than the first are left out.
#[inline(never)]
pub fn arrange<'a>(
    work: Work<'a>,
    inputs: &'a [DataFile],
    target: &'a Target,
) -> LocalBoxFuture<'a, Result<Arranged, Failure>> {
    Box::pin(partition::run(work, inputs, target))
}

/// Turns all arranged files of one append day into ordered files. It spills about as many bytes as these have.
#[inline(never)]
pub fn restore_order<'a>(work: Work<'a>, inputs: &'a [DataFile]) -> Boxed<'a, Vec<DataFile>> {
    Box::pin(restore::run(work, inputs))
}

/// Copies ordered files without their typed columns.
#[inline(never)]
pub fn copy_bare<'a>(work: Work<'a>, inputs: &'a [DataFile]) -> Boxed<'a, Vec<DataFile>> {
    Box::pin(copy::run(work, inputs))
}

/// The offsets that these files cover, ordered or arranged, sorted and joined. An arranged file shares its ranges with others.
#[inline(never)]
pub fn ranges<'a>(store: &'a Store, files: &'a [DataFile]) -> Boxed<'a, Vec<Span>> {
    Box::pin(input::ranges(store, files))
}

/// Counts the rows of a file in which a column is null because the value does not fit its type.
#[inline(never)]
pub fn count_unfit<'a>(store: &'a Store, file: &'a DataFile, column: &'a Column) -> Boxed<'a, u64> {
    Box::pin(input::count_unfit(store, file, column))
}
