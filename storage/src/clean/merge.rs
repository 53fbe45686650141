//! The files that compaction keeps in a log's folder while it swaps segments, and how a restart recovers from them.
//!
//! ```text
//!  <base>-<generation>.cleaned   the new file, until it takes the old one's name
//!  <base>-<generation>.merged    | base | generation | ... | crc32c |: segments that the new file holds, too
//!  cleaned                       | compacted to | whole from | crc32c |
//! ```
//!
//! Invariants:
//! - The `.merged` list is on disk before the new file is renamed.
//! - The list is removed after the segments that it names.
//! - A list beside a `.cleaned` file means that the swap has not happened, so a rollback removes the list first.
//!
//! Called by `clean` and `open`.

use crate::disk::{Disk, read_file, replace_file};
use crate::error::LogError;
use crate::segment::{file_name, paths};
use bytes::{Buf, BufMut};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(crate) const NEW: &str = "cleaned";
pub(crate) const LIST: &str = "merged";
pub(crate) const POINT: &str = "cleaned";

/// How far a log is compacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Point {
    /// Below this offset each key occurs once. Only a hint, which saves work.
    pub cleaned_to: i64,
    /// Below this offset compaction may have removed records. Readers that need every record must check it.
    pub whole_from: i64,
}

type Key = (i64, u32);

fn with_crc(mut b: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c(&b);
    b.put_u32(crc);
    b
}

fn without_crc(raw: &[u8]) -> Option<&[u8]> {
    let (body, crc) = raw.split_last_chunk::<4>()?;
    (crc32c::crc32c(body).to_be_bytes() == *crc).then_some(body)
}

impl Point {
    /// Stands for a damaged file: any record may be missing.
    pub const UNKNOWN: Point = Point { cleaned_to: 0, whole_from: i64::MAX };

    /// For a log that ends at `end`: what is appended there later was never compacted.
    pub fn up_to(self, end: i64) -> Point {
        match self {
            Point::UNKNOWN => self,
            p => Point { cleaned_to: p.cleaned_to.min(end), whole_from: p.whole_from.min(end) },
        }
    }
}

pub fn save_point<D: Disk>(disk: &D, dir: &Path, p: Point) -> Result<(), LogError> {
    let mut b = Vec::with_capacity(20);
    b.put_i64(p.cleaned_to);
    b.put_i64(p.whole_from);
    replace_file(disk, dir, POINT, &with_crc(b)).map(drop).map_err(LogError::of_write)
}

pub fn read_point<D: Disk>(disk: &D, dir: &Path) -> Result<Point, LogError> {
    let raw = read_file(disk, &dir.join(POINT), 1 << 10)?.unwrap_or_default();
    let read =
        |mut b: &[u8]| Some(Point { cleaned_to: b.try_get_i64().ok()?, whole_from: b.try_get_i64().ok()? });
    Ok(without_crc(&raw).and_then(read).unwrap_or(Point::UNKNOWN))
}

pub fn write_list<D: Disk>(disk: &D, dir: &Path, of: Key, others: &[Key]) -> Result<(), LogError> {
    let mut b = Vec::with_capacity(others.len() * 12 + 4);
    for (base, generation) in others {
        b.put_i64(*base);
        b.put_u32(*generation);
    }
    replace_file(disk, dir, &file_name(of.0, of.1, LIST), &with_crc(b)).map(drop).map_err(LogError::of_write)
}

fn read_list<D: Disk>(disk: &D, path: &Path) -> Result<Vec<Key>, LogError> {
    let raw = read_file(disk, path, 1 << 30)?.unwrap_or_default();
    let body = without_crc(&raw).filter(|b| b.len() % 12 == 0);
    let mut body = body.ok_or_else(|| LogError::Corrupt(format!("{} is damaged", path.display())))?;
    let mut out = Vec::new();
    while let (Ok(base), Ok(generation)) = (body.try_get_i64(), body.try_get_u32()) {
        out.push((base, generation));
    }
    Ok(out)
}

fn remove<D: Disk>(disk: &D, path: &Path) -> Result<bool, LogError> {
    let is_there = disk.exists(path)?;
    if is_there {
        disk.remove_file(path)?;
    }
    Ok(is_there)
}

/// Removes the segments that a list names and then the list.
fn finish<D: Disk>(disk: &D, dir: &Path, of: Key) -> Result<(), LogError> {
    let list = dir.join(file_name(of.0, of.1, LIST));
    if !disk.exists(&list)? {
        return Ok(());
    }
    for (base, generation) in read_list(disk, &list)? {
        for path in paths(dir, base, generation) {
            remove(disk, &path)?;
        }
    }
    disk.sync_dir(dir).map_err(LogError::Sync)?;
    disk.remove_file(&list)?;
    Ok(())
}

/// Rolls back a swap that has not happened. The list is removed first, because without the new file it would mean a finished
/// swap.
pub fn undo<D: Disk>(disk: &D, dir: &Path, of: Key) -> Result<(), LogError> {
    if remove(disk, &dir.join(file_name(of.0, of.1, LIST)))? {
        disk.sync_dir(dir).map_err(LogError::Sync)?;
    }
    remove(disk, &dir.join(file_name(of.0, of.1, NEW))).map(drop)
}

/// Completes an earlier compaction of this segment, or rolls it back if the new file was not renamed.
pub fn resume<D: Disk>(disk: &D, dir: &Path, of: Key) -> Result<(), LogError> {
    if disk.exists(&new_path(dir, of))? { undo(disk, dir, of) } else { finish(disk, dir, of) }
}

/// The files of interrupted compactions that a restart finds.
#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    pub new: BTreeSet<Key>,
    pub lists: BTreeSet<Key>,
}

impl Leftovers {
    pub fn is_empty(&self) -> bool {
        self.new.is_empty() && self.lists.is_empty()
    }

    /// The segments that were merged into others. Changes nothing on disk.
    pub fn merged<D: Disk>(&self, disk: &D, dir: &Path) -> Result<BTreeSet<Key>, LogError> {
        let mut out = BTreeSet::new();
        for (base, generation) in self.lists.difference(&self.new) {
            out.extend(read_list(disk, &dir.join(file_name(*base, *generation, LIST)))?);
        }
        Ok(out)
    }

    /// Completes or rolls back each interrupted compaction.
    pub fn settle<D: Disk>(&self, disk: &D, dir: &Path) -> Result<(), LogError> {
        self.new.union(&self.lists).try_for_each(|key| resume(disk, dir, *key))
    }
}

/// Where the new file of a segment is made.
pub fn new_path(dir: &Path, of: Key) -> PathBuf {
    dir.join(file_name(of.0, of.1, NEW))
}
