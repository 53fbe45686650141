//! Reads that avoid the page cache, for the only reader of cold data: a follower that catches up.
//!
//! Invariant: the page cache keeps little more than the place where the next read begins, where a network thread reads batch
//! headers.
//!
//! Called for a leader's fetch session, on a bounded blocking pool.

use super::direct::{self, Buffer};
use super::{CACHE_UNIT, Map, Slice, Steps, page};
use crate::read::whole_batches;
use bytes::Bytes;
use rustix::fs as sys;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// This many bytes around a batch's start cover the headers from the nearest index entry on.
const NEAR: u64 = 16 << 10;

impl Slice {
    /// A copy in memory of a slice that begins with a batch; a last batch that it has only a part of may be left out. Waits for
    /// the disk and between the steps.
    pub fn read_once(&self, steps: Steps) -> io::Result<Slice> {
        let Slice::Mapped { map, at, len } = self else { return Ok(self.clone()) };
        let range = *at as u64..(at + len) as u64;
        let Some(file) = map.file.upgrade() else { return copy(map, &range) };
        if let Some(mut bytes) = read_direct(&file, &range, steps)? {
            let whole = whole_batches(&bytes).map(|(len, _)| len).filter(|len| *len > 0);
            bytes.truncate(whole.unwrap_or(*len));
            let next = range.start + bytes.len() as u64;
            advise(&file, next.saturating_sub(NEAR)..next + NEAR, sys::Advice::WillNeed)?;
            return Ok(Slice::Bytes(bytes));
        }
        advise(&file, range.start..range.end + NEAR, sys::Advice::WillNeed)?;
        let copied = copy(map, &range)?;
        let old = range.start.saturating_sub(2 * CACHE_UNIT)..range.end.saturating_sub(CACHE_UNIT);
        advise(&file, old, sys::Advice::DontNeed).map(|()| copied)
    }
}

fn advise(file: &File, range: Range<u64>, advice: sys::Advice) -> io::Result<()> {
    let Some(len) = NonZeroU64::new(range.end - range.start) else { return Ok(()) };
    Ok(sys::fadvise(file, range.start, Some(len), advice)?)
}

fn copy(map: &Map, range: &Range<u64>) -> io::Result<Slice> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    map.read_exact(range.start as usize, &mut bytes)?;
    Ok(Slice::Bytes(bytes.into()))
}

/// Reads with direct I/O, because the page cache's readahead asks the disk for megabytes at once. `None` if there is no buffer of
/// that size, or the file does not support direct reads.
fn read_direct(file: &File, range: &Range<u64>, steps: Steps) -> io::Result<Option<Bytes>> {
    let pages = range.start / page() * page()..range.end.next_multiple_of(page());
    let Some(mut buffer) = Buffer::new(0, (pages.end - pages.start) as usize) else { return Ok(None) };
    let Some(direct) = direct::reopen(file, File::options().read(true)) else { return Ok(None) };
    let place = |part: &Range<u64>| (part.start - pages.start) as usize..(part.end - pages.start) as usize;
    let read = steps.take(pages.clone(), |part| {
        let into = buffer.as_mut().get_mut(place(&part)).ok_or(io::ErrorKind::InvalidInput)?;
        // The file may end inside of the last page.
        let is_whole = part.start + direct.read_at(into, part.start)? as u64 >= part.end.min(range.end);
        if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    });
    match read {
        Ok(()) => Ok(Some(Bytes::from_owner(buffer).slice(place(range)))),
        // Fall back to a buffered read, which continues after a short read and reports what is wrong with the file.
        Err(e) if e.raw_os_error().is_none_or(|code| [libc::EINVAL, libc::EINTR].contains(&code)) => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, DiskFile, RealDisk, write_all_at};
    use protocol::records::{BatchBuilder, Codec, NewRecord};

    #[test]
    fn whole_batches_are_read_past_the_cache_from_anywhere_to_the_files_end() {
        let mut batch = BatchBuilder::new(Codec::None);
        let value: Vec<u8> = (0..300_000u32).map(|i| (i % 251) as u8).collect();
        batch.push(NewRecord { value: Some(&value), ..NewRecord::default() });
        let batch = batch.finish().unwrap();
        let (content, one) = (batch.repeat(4), batch.len());
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let f = RealDisk.create(&dir.path().join("f")).unwrap();
        write_all_at(&f, &[&content], 0).and_then(|()| f.sync_data()).unwrap();
        f.forget_clean_pages().unwrap();
        let slice = |at: usize, len| f.slice(at as u64, len, 1 << 30).unwrap();
        let is_cached = || slice(one + 100_000, 1).is_resident();
        let is_direct = !is_cached() && direct::reopen(&f.file, File::options().read(true)).is_some();
        let read = |at, len| slice(at, len).read_once(Steps::of_reads(1)).map(|s| s.for_writev(0).to_vec());
        assert!(read(one, 3 * one).unwrap() == content[one..]);
        if is_direct {
            assert!(read(one, 2 * one + 70).unwrap() == content[one..3 * one] && !is_cached());
        }
        assert!(read(one, 100).unwrap() == content[one..one + 100], "too little for a buffer");
        assert!(read(one, 3 * one + 1).is_err(), "past the end");
    }
}
