//! Direct writes (`O_DIRECT`) for records that nobody will read soon.
//!
//! They spare the page cache from clearing, filling, writing and freeing each page. A direct write waits for the disk, which an
//! append must not do, so the file holds the receive buffer and the thread that syncs the file writes it.
//!
//! Invariants:
//! - Bytes are held only if their blocks are reserved, so a full disk fails the append itself.
//! - An operation that depends on held bytes writes them first.
//! - After a failed write the bytes stay held.
//! - Held bytes are lost when the process ends, as unsynced bytes are in a power cut.
//!
//! Called by `RealFile`.

use super::{Steps, page};
use bytes::Bytes;
use memmap2::{Advice, MmapMut};
use parking_lot::Mutex;
use rustix::fs as sys;
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The sizes that are held. Below them, the page cache costs no more than the additional system calls.
pub const HELD_BYTES: RangeInclusive<usize> = 256 << 10..=16 << 20;
/// A buffer consists of huge pages, because the kernel pins each page for a direct write.
const BUFFER_STEP: usize = 2 << 20;
/// The `f_type` of ext4 and XFS. Other file systems may not keep what `fallocate` promises, or have slow direct writes.
const FILE_SYSTEMS: [u32; 2] = [super::EXT4, 0x5846_5342];
const NOWHERE: u64 = u64::MAX;

static BUFFERS: Pool = Pool::new(64 << 20);

/// Buffers are used again, because fresh memory costs as much as the page cache.
struct Pool {
    bytes_max: usize,
    /// The free buffers, the newest last, and the bytes of all.
    state: Mutex<(Vec<MmapMut>, usize)>,
}

/// Memory for a direct write: its bytes have the same offset within a page as they will have in the file.
pub struct Buffer {
    map: Option<MmapMut>,
    range: Range<usize>,
    pool: &'static Pool,
}

impl Pool {
    const fn new(bytes_max: usize) -> Pool {
        Pool { bytes_max, state: Mutex::new((Vec::new(), 0)) }
    }

    /// A buffer with these bytes of its memory; `None` if too many are in use.
    fn take(&'static self, range: Range<usize>) -> Option<Buffer> {
        let (free, bytes) = &mut *self.state.lock();
        let len = range.end.next_multiple_of(BUFFER_STEP);
        let fits = free.iter().enumerate().rev().filter(|(_, b)| b.len() >= len).min_by_key(|(_, b)| b.len());
        if let Some((i, _)) = fits {
            return Some(Buffer { map: Some(free.remove(i)), range, pool: self });
        }
        if *bytes - free.iter().map(|b| b.len()).sum::<usize>() + len > self.bytes_max {
            return None;
        }
        while *bytes + len > self.bytes_max {
            *bytes -= free.pop()?.len();
        }
        let map = MmapMut::map_anon(len).ok()?;
        if let Err(e) = map.advise(Advice::HugePage) {
            tracing::debug!("a buffer for direct writes has small pages: {e}");
        }
        *bytes += len;
        Some(Buffer { map: Some(map), range, pool: self })
    }
}

impl Buffer {
    /// `len` bytes of any content, for the position `at` of a file. `None` outside of `HELD_BYTES`, or while the process has
    /// 64 MiB of buffers in use.
    pub fn new(at: u64, len: usize) -> Option<Buffer> {
        let skip = (at % page()) as usize;
        HELD_BYTES.contains(&len).then(|| BUFFERS.take(skip..skip + len))?
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.map.as_ref().and_then(|map| map.get(self.range.clone())).unwrap_or_default()
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.map.as_mut().and_then(|map| map.get_mut(self.range.clone())).unwrap_or_default()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.pool.state.lock().0.extend(self.map.take());
    }
}

/// Opens a separate descriptor for direct I/O, because `O_DIRECT` on a shared one would affect the file's other users.
pub(super) fn reopen(file: &File, options: &mut OpenOptions) -> Option<File> {
    options.custom_flags(libc::O_DIRECT).open(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()
}

/// Bytes for the position `at` of a file.
struct Piece {
    bytes: Bytes,
    at: u64,
    steps: Steps,
}

impl Piece {
    fn end(&self) -> u64 {
        self.at + self.bytes.len() as u64
    }

    /// Writes its bytes between these positions of the file.
    fn write(&self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let bytes = self.bytes.get((from - self.at) as usize..(to - self.at) as usize);
        file.write_all_at(bytes.ok_or(io::ErrorKind::InvalidInput)?, from)
    }

    /// Its whole pages go straight to the disk and its ends to the page cache, where the next append finds its first page. All is
    /// written in order, so that a kill leaves no hole. False if the file takes no direct writes.
    fn write_direct(&self, file: &File) -> io::Result<bool> {
        let Some(direct) = reopen(file, File::options().write(true)) else { return Ok(false) };
        let to = (self.end() / page() * page()).max(self.at);
        let from = self.at.next_multiple_of(page()).min(to);
        self.write(file, self.at, from)?;
        match self.steps.take(from..to, |part| self.write(&direct, part.start, part.end)) {
            Err(e) if e.raw_os_error() == Some(libc::EINVAL) => Ok(false),
            written => written.and_then(|()| self.write(file, to, self.end())).map(|()| true),
        }
    }
}

/// The bytes that one file holds and has not written yet.
pub(super) struct Held {
    piece: Mutex<Option<Piece>>,
    /// Where the piece begins, so that readers of older bytes take no lock.
    from: AtomicU64,
    /// The file takes no direct writes.
    is_refused: AtomicBool,
}

impl Held {
    pub fn new() -> Held {
        Held { piece: Mutex::new(None), from: AtomicU64::new(NOWHERE), is_refused: AtomicBool::new(false) }
    }

    /// Takes `bytes` for the position `at`, which is the end of `file`. False if they must be written as usual.
    pub fn hold(&self, file: &File, bytes: Bytes, at: u64, steps: Steps) -> bool {
        let is_aligned = bytes.as_ptr().addr() as u64 % page() == at % page();
        if !is_aligned || !HELD_BYTES.contains(&bytes.len()) || self.is_refused.load(Ordering::Relaxed) {
            return false;
        }
        if !sys::fstatfs(file).is_ok_and(|s| FILE_SYSTEMS.contains(&(s.f_type as u32))) {
            self.is_refused.store(true, Ordering::Relaxed);
            return false;
        }
        let Some(mut piece) = self.piece.try_lock().filter(|piece| piece.is_none()) else { return false };
        if sys::fallocate(file, sys::FallocateFlags::KEEP_SIZE, at, bytes.len() as u64).is_err() {
            return false;
        }
        *piece = Some(Piece { bytes, at, steps });
        self.from.store(at, Ordering::Release);
        true
    }

    /// Gives the held bytes to the page cache if some of them lie below `end`.
    #[inline]
    pub fn cache_below(&self, file: &File, end: u64) -> io::Result<()> {
        if end <= self.from.load(Ordering::Acquire) {
            return Ok(());
        }
        self.release(|piece| piece.write(file, piece.at, piece.end()))
    }

    /// Writes the held bytes, and waits for the disk.
    pub fn write_out(&self, file: &File) -> io::Result<()> {
        self.release(|piece| {
            if piece.write_direct(file)? {
                return Ok(());
            }
            self.is_refused.store(true, Ordering::Relaxed);
            piece.write(file, piece.at, piece.end())
        })
    }

    fn release(&self, write: impl FnOnce(&Piece) -> io::Result<()>) -> io::Result<()> {
        let mut piece = self.piece.lock();
        piece.as_ref().map_or(Ok(()), write)?;
        *piece = None;
        self.from.store(NOWHERE, Ordering::Release);
        Ok(())
    }
}

#[cfg(test)]
#[path = "direct_test.rs"]
mod tests;
