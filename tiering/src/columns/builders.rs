//! Builders of Arrow arrays whose nulls are filled in only when the next value comes.
//!
//! Invariants:
//! - A row without a value costs nothing.
//! - Setting or undoing a row removes all later ones.
//! - A column holds at most 2 GB of text, which the decoder enforces.
//!
//! Called by `slots`.

use arrow_array::{ArrayRef, BinaryArray, StringArray};
use arrow_buffer::{Buffer, NullBuffer, NullBufferBuilder, OffsetBuffer, ScalarBuffer};
use arrow_schema::ArrowError;
use std::sync::Arc;

/// Appends the first `len` bytes of `rest`. A short value is copied with the bytes after it, because a fixed size needs no call.
#[inline(always)]
pub fn push_short(out: &mut Vec<u8>, rest: &[u8], len: usize) {
    match rest.first_chunk::<32>().filter(|_| len <= 32) {
        Some(more) => {
            let end = out.len() + len;
            out.extend_from_slice(more);
            out.truncate(end);
        }
        None => out.extend_from_slice(rest.get(..len).unwrap_or_default()),
    }
}

pub struct Scalars<T> {
    values: Vec<T>,
    nulls: NullBufferBuilder,
}

impl<T: Copy + Default> Scalars<T> {
    pub fn new() -> Self {
        Scalars { values: Vec::new(), nulls: NullBufferBuilder::new(0) }
    }

    /// Makes `row` the next one.
    #[inline(never)]
    fn pad(&mut self, row: usize) {
        if self.values.len() < row {
            self.nulls.append_n_nulls(row - self.values.len());
            self.values.resize(row, T::default());
        }
        self.undo(row);
    }

    #[inline(always)]
    pub fn set(&mut self, row: usize, v: T) -> bool {
        if self.values.len() != row {
            self.pad(row);
        }
        self.values.push(v);
        self.nulls.append_non_null();
        true
    }

    #[inline]
    pub fn undo(&mut self, row: usize) {
        if self.values.len() > row {
            self.values.truncate(row);
            self.nulls.truncate(row);
        }
    }

    pub fn take(&mut self, rows: usize) -> (Vec<T>, Option<NullBuffer>) {
        self.pad(rows);
        let next = Vec::with_capacity(rows / 8 * 9);
        (std::mem::replace(&mut self.values, next), self.nulls.finish())
    }
}

pub struct Text {
    data: Vec<u8>,
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl Text {
    pub fn new() -> Text {
        Text { data: Vec::new(), ends: vec![0], nulls: NullBufferBuilder::new(0) }
    }

    fn rows(&self) -> usize {
        self.ends.len() - 1
    }

    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    #[inline(never)]
    fn pad(&mut self, row: usize) {
        let rows = self.rows();
        if rows < row {
            self.nulls.append_n_nulls(row - rows);
            self.ends.resize(row + 1, self.data.len() as i32);
        }
        self.undo(row);
    }

    /// Sets the row's text to what `write` appends.
    #[inline(always)]
    pub fn set(&mut self, row: usize, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        if self.ends.len() != row + 1 {
            self.pad(row);
        }
        write(&mut self.data);
        self.ends.push(self.data.len() as i32);
        self.nulls.append_non_null();
        true
    }

    pub fn undo(&mut self, row: usize) {
        if self.rows() > row {
            self.ends.truncate(row + 1);
            self.data.truncate(self.ends.last().map_or(0, |e| *e as usize));
            self.nulls.truncate(row);
        }
    }

    pub fn finish(&mut self, rows: usize) -> Result<ArrayRef, ArrowError> {
        Ok(Arc::new(StringArray::try_from_binary(self.finish_bytes(rows)?)?))
    }

    pub fn finish_bytes(&mut self, rows: usize) -> Result<BinaryArray, ArrowError> {
        self.pad(rows);
        let ends = std::mem::replace(&mut self.ends, Vec::with_capacity(rows + rows / 8 + 1));
        self.ends.push(0);
        // With some more room, so that the next batch is not copied for its last rows.
        let next = Vec::with_capacity(self.data.len() / 8 * 9);
        let data = std::mem::replace(&mut self.data, next);
        let offsets = OffsetBuffer::new(ScalarBuffer::from(ends));
        BinaryArray::try_new(offsets, Buffer::from_vec(data), self.nulls.finish())
    }
}

/// The rows of a container: where the children of each one end among those of all rows.
pub struct Spans {
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
    /// The row that was set last.
    last: Option<usize>,
}

impl Spans {
    pub fn new() -> Spans {
        Spans { ends: vec![0], nulls: NullBufferBuilder::new(0), last: None }
    }

    /// Makes `row` the next one, and returns the row of its first child.
    pub fn begin(&mut self, row: usize) -> usize {
        self.undo(row);
        let end = self.ends.last().copied().unwrap_or(0);
        self.nulls.append_n_nulls(row + 1 - self.ends.len());
        self.ends.resize(row + 1, end);
        end as usize
    }

    pub fn set(&mut self, row: usize, children: usize) {
        let end = self.begin(row) + children;
        self.ends.push(end as i32);
        self.nulls.append_non_null();
        self.last = Some(row);
    }

    pub fn has(&self, row: usize) -> bool {
        self.last == Some(row)
    }

    pub fn undo(&mut self, row: usize) {
        if self.ends.len() > row + 1 {
            self.ends.truncate(row + 1);
            self.nulls.truncate(row);
            self.last = None;
        }
    }

    pub fn take(&mut self, rows: usize) -> (OffsetBuffer<i32>, Option<NullBuffer>) {
        self.begin(rows);
        self.last = None;
        (OffsetBuffer::new(std::mem::replace(&mut self.ends, vec![0]).into()), self.nulls.finish())
    }
}
