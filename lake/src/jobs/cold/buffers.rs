//! The memory of windows, which is used again or freed by the threads that read tables.
//!
//! A network thread often holds the last reference to a window. Freeing its megabytes there would delay that thread's other
//! clients by milliseconds, and the kernel would have to clear new pages for the next window.
//!
//! A new buffer replaces spare ones of about its size, so these add little to the most memory that windows take.
//!
//! A *window* is record batches that were made from a table's rows, and wait in memory for a consumer.

use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Default)]
struct SpareBuffers {
    all: Vec<Vec<u8>>,
    /// So many at the beginning of `all` were not needed since the last call of `unused`.
    unneeded: usize,
}

#[derive(Clone, Default)]
pub(super) struct WindowBuffers(Arc<Mutex<SpareBuffers>>);

/// A buffer that returns to its pool when it is dropped.
struct LentBuffer {
    buffer: Vec<u8>,
    pool: WindowBuffers,
}

impl AsRef<[u8]> for LentBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for LentBuffer {
    fn drop(&mut self) {
        self.pool.0.lock().all.push(std::mem::take(&mut self.buffer));
    }
}

impl WindowBuffers {
    fn pop(&self) -> Option<Vec<u8>> {
        let mut spare = self.0.lock();
        spare.unneeded = spare.unneeded.min(spare.all.len().saturating_sub(1));
        spare.all.pop()
    }

    /// An empty buffer with room for at least `bytes`.
    pub fn take(&self, bytes: usize) -> Vec<u8> {
        let mut largest = Vec::new();
        let mut replaced = 0;

        // A window seldom fills its buffer, and gives the rest back.
        while replaced < bytes / 4 * 3
            && let Some(spare) = self.pop()
        {
            replaced += spare.capacity();
            largest = std::cmp::max_by_key(largest, spare, Vec::capacity);
        }

        largest.clear();
        largest.reserve_exact(bytes);
        largest
    }

    /// The buffer comes back when the last slice of the result is dropped.
    pub fn lend(&self, buffer: Vec<u8>) -> Bytes {
        Bytes::from_owner(LentBuffer { buffer, pool: self.clone() })
    }

    /// Gives up the spare buffers that were not needed since the last call.
    pub fn unused(&self) -> Vec<Vec<u8>> {
        let mut spare = self.0.lock();
        let SpareBuffers { all, unneeded } = &mut *spare;
        let unused = all.drain(..*unneeded).collect();
        *unneeded = all.len();
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_after_its_last_slice_and_is_given_up_when_reads_pause() {
        let buffers = WindowBuffers::default();
        let slice = buffers.lend(vec![7; 100]).slice(10..20);
        assert!(buffers.unused().is_empty());
        drop(slice);
        let again = buffers.take(80);
        assert_eq!((again.len(), again.capacity()), (0, 100));
        drop(buffers.lend(again));
        assert!(buffers.unused().is_empty());
        assert_eq!(buffers.unused().len(), 1);
    }

    #[test]
    fn one_slow_reader_keeps_one_buffer() {
        let buffers = WindowBuffers::default();
        for _ in 0..10 {
            drop(buffers.lend(vec![0; 10]));
        }
        assert!(buffers.unused().is_empty());
        drop(buffers.lend(buffers.take(10)));
        assert_eq!(buffers.unused().len(), 9);
    }

    #[test]
    fn a_large_buffer_replaces_small_ones() {
        let buffers = WindowBuffers::default();
        for _ in 0..10 {
            drop(buffers.lend(vec![0; 10]));
        }
        assert_eq!(buffers.take(80).capacity(), 80);
        assert_eq!(buffers.0.lock().all.len(), 4);
    }
}
