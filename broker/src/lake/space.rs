//! The free space of the disks, and what it means for the lake and for logs that wait for it.
//!
//! Invariants:
//! - A disk whose space cannot be read counts as having room.
//! - Nothing here deletes anything.
//!
//! Called by `housekeeping` before it enforces retention, and by the lake write task before it converts.

use std::path::Path;

/// Percent of the file system that this process could still fill, as `df` counts: space that is reserved for root or beyond a
/// quota counts neither as free nor in the total.
pub fn free_percent(path: &Path) -> Option<u64> {
    let s = rustix::fs::statvfs(path).ok()?;
    percent(s.f_blocks, s.f_bfree, s.f_bavail)
}

/// Like `free_percent`, in bytes: free and total.
pub fn bytes(path: &Path) -> Option<(u64, u64)> {
    let s = rustix::fs::statvfs(path).ok()?;
    let ours = s.f_blocks.saturating_sub(s.f_bfree).saturating_add(s.f_bavail);
    (ours > 0).then(|| (s.f_bavail.saturating_mul(s.f_frsize), ours.saturating_mul(s.f_frsize)))
}

fn percent(blocks: u64, free: u64, available: u64) -> Option<u64> {
    let ours = blocks.saturating_sub(free).saturating_add(available);
    (ours > 0).then(|| available.saturating_mul(100) / ours)
}

/// Whether retention may delete records that are not in the lake yet, because their disk is nearly full.
pub fn must_let_go(log_dir: &Path, hold_percent: u64) -> bool {
    free_percent(log_dir).is_some_and(|free| free < hold_percent)
}

/// Whether a folder's disk has so many free bytes, as far as that is known.
pub fn has_room(folder: &Path, bytes: u64) -> bool {
    storage::Disk::space(&storage::RealDisk, folder).map_or(true, |(free, _)| free >= bytes)
}

/// Whether the lake must write nothing more to its folder.
pub fn must_pause(folder: &Path, pause_percent: u64) -> bool {
    free_percent(folder).is_some_and(|free| free < pause_percent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_for_root_is_not_counted() {
        assert_eq!(percent(100, 60, 60), Some(60));
        // 40 used, 10 left, 50 that nobody but root may fill.
        assert_eq!(percent(100, 60, 10), Some(20));
        assert_eq!(percent(100, 60, 0), Some(0));
        assert_eq!(percent(0, 0, 0), None);
    }

    #[test]
    fn disks_are_asked() {
        let dir = tempfile::tempdir().unwrap();
        assert!(free_percent(dir.path()).unwrap() <= 100);
        assert!(!must_let_go(dir.path(), 0), "nothing is below 0");
        assert!(must_let_go(dir.path(), 101), "everything is below 101");
        let nowhere = Path::new("/nowhere/at/all");
        assert!(free_percent(nowhere).is_none() && !must_pause(nowhere, 101));
    }
}
