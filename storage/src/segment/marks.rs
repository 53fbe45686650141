//! Batch boundaries that a segment's index knows, for damage scans, which cannot trust the batches themselves.

use super::Segment;
use crate::damage::Damage;
use crate::disk::Disk;
use crate::error::LogError;

/// Where a batch begins, or the segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub offset: i64,
    pub position: u32,
}

impl<D: Disk> Segment<D> {
    /// The index's marks from the last one at or before `offset` to the first that is `bytes` further, or to the end.
    pub(crate) fn marks(&self, offset: i64, bytes: u32) -> Result<Vec<Mark>, LogError> {
        let state = self.indexed_from(0)?;
        let (before, after) = state.index.split_at(state.index.partition_point(|e| e.offset <= offset));
        let of = |e: &super::index::IndexEntry| Mark { offset: e.offset, position: e.position };
        let first = before.last().map_or(Mark { offset: self.base, position: 0 }, of);
        let mut marks = vec![first];
        for mark in after.iter().map(of).chain([Mark { offset: state.end_offset, position: state.size }]) {
            marks.push(mark);
            if mark.position - first.position >= bytes {
                break;
            }
        }
        Ok(marks)
    }

    /// The first known damage that ends behind `offset`.
    pub(crate) fn damage_from(&self, offset: i64) -> Option<Damage> {
        self.state.read().damage.iter().find(|d| d.to > offset).copied()
    }
}
