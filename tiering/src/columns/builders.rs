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
        Some(chunk) => {
            let end = out.len() + len;
            out.extend_from_slice(chunk);
            out.truncate(end);
        }
        None => out.extend_from_slice(rest.get(..len).unwrap_or_default()),
    }
}

/// Builds a column of fixed-size values.
pub struct ScalarBuilder<T> {
    values: Vec<T>,
    nulls: NullBufferBuilder,
}

impl<T: Copy + Default> ScalarBuilder<T> {
    pub fn new() -> Self {
        ScalarBuilder { values: Vec::new(), nulls: NullBufferBuilder::new(0) }
    }

    /// Makes `row` the next one: appends nulls up to it, or removes the rows from it on.
    #[inline(never)]
    fn pad(&mut self, row: usize) {
        if self.values.len() < row {
            self.nulls.append_n_nulls(row - self.values.len());
            self.values.resize(row, T::default());
        }
        self.undo(row);
    }

    /// Sets the row's value. Always true, so that it can end a caller's chain of conditions.
    #[inline(always)]
    pub fn set(&mut self, row: usize, value: T) -> bool {
        if self.values.len() != row {
            self.pad(row);
        }
        self.values.push(value);
        self.nulls.append_non_null();
        true
    }

    /// Removes `row` and all later rows.
    #[inline]
    pub fn undo(&mut self, row: usize) {
        if self.values.len() > row {
            self.values.truncate(row);
            self.nulls.truncate(row);
        }
    }

    /// Returns the values and nulls of `rows` rows, and starts the next batch.
    pub fn take(&mut self, rows: usize) -> (Vec<T>, Option<NullBuffer>) {
        self.pad(rows);

        // With some more room, so that the next batch is not copied for its last rows.
        let next = Vec::with_capacity(rows / 8 * 9);
        (std::mem::replace(&mut self.values, next), self.nulls.finish())
    }
}

/// Builds a column of strings or bytes.
pub struct TextBuilder {
    data: Vec<u8>,
    /// Arrow's offsets: a zero, and then where each row ends in `data`.
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl TextBuilder {
    pub fn new() -> TextBuilder {
        TextBuilder { data: Vec::new(), ends: vec![0], nulls: NullBufferBuilder::new(0) }
    }

    fn rows(&self) -> usize {
        self.ends.len() - 1
    }

    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// Makes `row` the next one: appends nulls up to it, or removes the rows from it on.
    #[inline(never)]
    fn pad(&mut self, row: usize) {
        let rows = self.rows();
        if rows < row {
            self.nulls.append_n_nulls(row - rows);
            self.ends.resize(row + 1, self.data.len() as i32);
        }
        self.undo(row);
    }

    /// Sets the row's text to what `write` appends. Always true, so that it can end a caller's chain of conditions.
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

    /// Removes `row` and all later rows.
    pub fn undo(&mut self, row: usize) {
        if self.rows() > row {
            self.ends.truncate(row + 1);
            self.data.truncate(self.ends.last().map_or(0, |end| *end as usize));
            self.nulls.truncate(row);
        }
    }

    /// Returns `rows` rows as an array of strings, and starts the next batch.
    pub fn finish(&mut self, rows: usize) -> Result<ArrayRef, ArrowError> {
        Ok(Arc::new(StringArray::try_from_binary(self.finish_bytes(rows)?)?))
    }

    /// Returns `rows` rows as an array of bytes, and starts the next batch.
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
pub struct SpanBuilder {
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
    /// The row that was set last.
    last: Option<usize>,
}

impl SpanBuilder {
    pub fn new() -> SpanBuilder {
        SpanBuilder { ends: vec![0], nulls: NullBufferBuilder::new(0), last: None }
    }

    /// Makes `row` the next one, and returns the row of its first child.
    pub fn begin(&mut self, row: usize) -> usize {
        self.undo(row);
        let end = self.ends.last().copied().unwrap_or(0);
        self.nulls.append_n_nulls(row + 1 - self.ends.len());
        self.ends.resize(row + 1, end);
        end as usize
    }

    /// Ends a row that has this many children.
    pub fn set(&mut self, row: usize, children: usize) {
        let end = self.begin(row) + children;
        self.ends.push(end as i32);
        self.nulls.append_non_null();
        self.last = Some(row);
    }

    /// Whether `row` is the one that was set last.
    pub fn has(&self, row: usize) -> bool {
        self.last == Some(row)
    }

    /// Removes `row` and all later rows.
    pub fn undo(&mut self, row: usize) {
        if self.ends.len() > row + 1 {
            self.ends.truncate(row + 1);
            self.nulls.truncate(row);
            self.last = None;
        }
    }

    /// Returns the offsets and nulls of `rows` rows, and starts the next batch.
    pub fn take(&mut self, rows: usize) -> (OffsetBuffer<i32>, Option<NullBuffer>) {
        self.begin(rows);
        self.last = None;

        let ends = std::mem::replace(&mut self.ends, vec![0]);
        (OffsetBuffer::new(ends.into()), self.nulls.finish())
    }
}
