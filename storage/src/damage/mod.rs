//! Damage in a log: readers report suspicions, scans confirm them, and repair writes the right bytes back.
//!
//! Invariants:
//! - Known damage is kept only in its segment's memory, and is dropped with the segment.
//! - No slice contains bytes of a range that is known to be damaged.
//! - A repair writes only the bytes that belong there, so a crash during it makes nothing worse.
//!
//! Called by a partition for the server's `heal`.

mod examine;

pub use examine::Epochs;

use crate::disk::{Disk, DiskFile, Slice, Steps, read_exact_at, write_all_at};
use crate::error::LogError;
use crate::read::{Chunk, Reader, whole_batches};
use crate::segment::{Mark, Segment};
use bytes::Bytes;
use examine::{examine, sound_len};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// About the bytes of one step of a scan.
const STEP: u32 = 1 << 20;
/// The most suspicions that a log keeps until they are taken for a scan.
const SUSPICIONS_MAX: usize = 8;
/// A larger range is not mended.
pub const MENDED_MAX: u32 = 32 << 20;

static NEWS: AtomicU64 = AtomicU64::new(0);

/// Grows whenever a log of this process is suspected or found damaged.
pub fn news() -> u64 {
    NEWS.load(Ordering::Acquire)
}

/// Whole batches of one segment that cannot be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The offsets [from, to).
    pub from: i64,
    pub to: i64,
    pub(crate) position: u32,
    /// Bytes.
    pub len: u32,
    /// No replica has a sound copy.
    pub is_lost: bool,
}

impl Damage {
    fn marks(&self) -> [Mark; 2] {
        [
            Mark { offset: self.from, position: self.position },
            Mark { offset: self.to, position: self.position + self.len },
        ]
    }
}

/// A reason to scan a log now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspicion {
    /// A read from this offset on failed.
    At(i64),
    Anywhere,
    /// The leader's batches from this offset on were refused.
    OfLeader(i64),
}

/// Which bytes a scan sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// The page cache's bytes, which readers get now.
    Cache,
    /// The disk's bytes, which readers get after eviction. This leaves the page cache alone.
    Disk,
}

/// One step of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scanned {
    /// Where the next one begins.
    pub next: i64,
    pub bytes: u32,
    pub is_sound: bool,
}

/// `None` if the disk or the file has lost the bytes.
fn read_cached(file: &impl DiskFile, position: u32, len: u32) -> io::Result<Option<Bytes>> {
    let mut bytes = vec![0; len as usize];
    match read_exact_at(file, &mut bytes, position.into()) {
        Ok(()) => Ok(Some(bytes.into())),
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof || e.raw_os_error() == Some(libc::EIO) => Ok(None),
        Err(e) => Err(e),
    }
}

impl<D: Disk> Reader<D> {
    /// Requests a scan of the log, unless the damage is already known.
    pub fn suspect(&self, suspicion: Suspicion) {
        if matches!(suspicion, Suspicion::At(offset) if self.damage_at(offset).is_some()) {
            return;
        }
        let mut list = self.list.write();
        if list.suspicions.len() < SUSPICIONS_MAX && !list.suspicions.contains(&suspicion) {
            list.suspicions.push(suspicion);
            NEWS.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Passes the error of a read from `offset` on, and suspects the log if that may be the cause.
    pub(crate) fn failed(&self, offset: i64, e: LogError) -> LogError {
        if matches!(e, LogError::Corrupt(_)) || (matches!(e, LogError::Io(_)) && e.is_fatal()) {
            self.suspect(Suspicion::At(offset));
        }
        e
    }

    pub fn take_suspicions(&self) -> Vec<Suspicion> {
        std::mem::take(&mut self.list.write().suspicions)
    }

    pub fn is_suspected(&self) -> bool {
        !self.list.read().suspicions.is_empty()
    }

    /// What is known to be damaged, in order.
    pub fn damage(&self) -> Vec<Damage> {
        let list = self.list.read();
        let segments = list.segments.iter().take_while(|_| list.was_damaged);
        segments.flat_map(|s| s.state.read().damage.clone()).collect()
    }

    /// The known damage that has this offset.
    pub fn damage_at(&self, offset: i64) -> Option<Damage> {
        self.damage().into_iter().find(|d| (d.from..d.to).contains(&offset))
    }

    /// The offset range of the segment that holds `offset`.
    pub fn offsets_of_segment(&self, offset: i64) -> Option<std::ops::Range<i64>> {
        let s = self.segment_for_read(offset, None).ok()??;
        let end = s.state.read().end_offset;
        Some(s.base..end)
    }

    /// As `chunk_at`, but it ends before a batch that is not sound. `Corrupt` if that is the first.
    pub fn sound_chunk_at(
        &self,
        offset: i64,
        bound: i64,
        max: u32,
        epochs: &Epochs,
    ) -> Result<Option<Chunk>, LogError> {
        let damaged = |how: &str| LogError::Corrupt(format!("the log is damaged at offset {offset}{how}"));
        let read = self.chunk_at(offset, bound, max).map_err(|e| match e {
            LogError::Corrupt(how) => damaged(&format!(": {how}")),
            e => e,
        });
        let Some(mut chunk) = read.map_err(|e| self.failed(offset, e))? else { return Ok(None) };
        let epochs = if self.list.read().has_lost_epochs { &Epochs::default() } else { epochs };
        chunk.bytes.truncate(sound_len(&chunk.bytes, epochs));
        if chunk.bytes.is_empty() {
            return Err(self.failed(offset, damaged("")));
        }
        Ok(Some(chunk))
    }

    /// Looks at about 1 MiB from a little before `from` on, and notes what is damaged. `None` behind the log's end.
    pub fn scan(&self, from: i64, via: Via, epochs: &Epochs) -> Result<Option<Scanned>, LogError> {
        let Some(s) = self.segment_for_read(from, None)? else { return Ok(None) };
        let looked = match s.marks(from, STEP) {
            Ok(marks) => self.examine(&s, &marks, via, epochs).map(|found| (marks, found)),
            // The segment's index is lost and cannot be rebuilt from its batches.
            Err(LogError::Corrupt(_)) => {
                let state = s.state.read();
                let all = Damage {
                    from: s.base,
                    to: state.end_offset,
                    position: 0,
                    len: state.size,
                    is_lost: false,
                };
                Ok((all.marks().to_vec(), vec![all]))
            }
            Err(e) => Err(e),
        };
        let (marks, found) = looked.map_err(|e| self.of_gone(&s, e))?;
        let (Some(first), Some(last)) = (marks.first(), marks.last()) else { return Ok(None) };
        let (next, bytes) = (last.offset.max(from + 1), last.position - first.position);
        let is_sound = found.is_empty();
        if !is_sound {
            self.list.write().was_damaged = true;
            found.into_iter().for_each(|d| s.state.write().note_damage(d));
            NEWS.fetch_add(1, Ordering::AcqRel);
        }
        Ok(Some(Scanned { next, bytes, is_sound }))
    }

    fn examine(
        &self,
        s: &Segment<D>,
        marks: &[Mark],
        via: Via,
        epochs: &Epochs,
    ) -> Result<Vec<Damage>, LogError> {
        let (file, end) = (s.file()?, marks.last().map_or(0, |m| m.position));
        let read_ahead = |position: u32, len: u32| match via {
            Via::Cache => read_cached(&*file, position, len).ok()?,
            Via::Disk => match file
                .slice(position.into(), len as usize, self.capacity)
                .ok()?
                .read_once(Steps::of_reads(0))
            {
                Ok(Slice::Bytes(bytes)) => Some(bytes),
                Ok(Slice::Mapped { .. }) | Err(_) => None,
            },
        };
        // After a large read has failed, small ones find the place.
        let mut window = Some((0, Bytes::new()));
        let mut read = |position: u32, len: u32| {
            let part = |window: &Option<(u32, Bytes)>| {
                let (at, bytes) = window.as_ref()?;
                let from = position.checked_sub(*at)? as usize;
                bytes.get(from..from + len as usize).map(|part| bytes.slice_ref(part))
            };
            if window.is_some() && part(&window).is_none() {
                window =
                    read_ahead(position, len.max(STEP.min(end - position))).map(|bytes| (position, bytes));
            }
            part(&window).map_or_else(|| read_cached(&*file, position, len), |bytes| Ok(Some(bytes)))
        };
        Ok(examine(&mut read, marks, epochs)?)
    }

    /// The segment that has this damage; `None` if it is gone.
    fn with_damage(&self, d: &Damage) -> Option<Arc<Segment<D>>> {
        self.segment_for_read(d.from, None).ok()?.filter(|s| s.state.read().damage.contains(d))
    }

    /// The bytes of a damaged range as the page cache has them, which may be sound while the disk's are not.
    pub fn cached_bytes(&self, d: &Damage) -> Option<Bytes> {
        let s = self.with_damage(d).filter(|_| d.len <= MENDED_MAX)?;
        read_cached(&*s.file().ok()?, d.position, d.len).ok()?
    }

    /// Writes `bytes` over a damaged range and syncs them. False if they are not its batches, or the file does not take them; true
    /// also if the range is gone. No other sync of the log may run meanwhile.
    pub fn mend(&self, d: &Damage, bytes: &Bytes, epochs: &Epochs) -> Result<bool, LogError> {
        let Some(s) = self.with_damage(d) else { return Ok(true) };
        let mut read = |position: u32, len: u32| {
            let from = (position - d.position) as usize;
            Ok(bytes.get(from..from + len as usize).map(|part| bytes.slice_ref(part)))
        };
        // The same offsets in the same epochs are the same batches.
        let fits = bytes.len() == d.len as usize && examine(&mut read, &d.marks(), epochs)?.is_empty();
        if !fits || whole_batches(bytes) != Some((bytes.len(), d.to)) {
            return Ok(false);
        }
        let file = s.file()?;
        s.begin_write();
        let written = write_all_at(&*file, &[bytes], d.position.into());
        s.end_write();
        s.sync()?;
        match written {
            Ok(()) => s.state.write().damage.retain(|other| other != d),
            Err(ref e) => tracing::warn!("{} cannot be mended: {e}", s.path().display()),
        }
        Ok(written.is_ok())
    }

    /// Marks a range as lost because no replica has a sound copy, and returns the lost parts. A batch whose only fault is its
    /// leader epoch is served again.
    pub fn give_up(&self, d: &Damage) -> Vec<Damage> {
        let Some(s) = self.with_damage(d) else { return Vec::new() };
        let found =
            s.load_index().and_then(|()| self.examine(&s, &d.marks(), Via::Cache, &Epochs::default()));
        let lost: Vec<Damage> =
            found.unwrap_or_else(|_| vec![*d]).into_iter().map(|d| Damage { is_lost: true, ..d }).collect();
        if lost.iter().map(|l| l.len).sum::<u32>() < d.len {
            self.list.write().has_lost_epochs = true;
        }
        let mut state = s.state.write();
        state.damage.retain(|other| other != d);
        lost.iter().for_each(|d| state.note_damage(*d));
        lost
    }
}

#[cfg(test)]
mod damage_test;
