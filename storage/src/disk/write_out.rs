//! Sends a written file to the disk in small steps, so that its sync has little left to do and delays no sync of a log.
//!
//! Invariant: a failed write is returned, because the kernel tells of it only once and the later sync would succeed.
//!
//! Called by the lake's store and by `spill`, for files that nobody waits for.

use super::{Steps, page};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Blocks until the disk has been given the file's bytes, which does not make them durable. Fails with `Interrupted` once
/// `is_stopped` is true.
pub fn write_out(path: &Path, is_stopped: &dyn Fn() -> bool) -> io::Result<()> {
    write_file_out(&File::open(path)?, is_stopped)
}

pub(super) fn write_file_out(file: &File, is_stopped: &dyn Fn() -> bool) -> io::Result<()> {
    let len = file.metadata()?.len().next_multiple_of(page());
    Steps::GENTLE.take(0..len, |part| match is_stopped() {
        true => Err(io::ErrorKind::Interrupted.into()),
        false => write_part(file, part),
    })
}

#[cfg(target_os = "linux")]
fn write_part(file: &File, part: Range<u64>) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let (start, len) = (part.start.cast_signed(), (part.end - part.start).cast_signed());
    #[expect(unsafe_code, reason = "no safe wrapper exists")]
    // SAFETY: it takes no pointer, and `file` keeps the descriptor open.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), start, len, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // Some sandboxes and file systems lack the call. There the sync does all of the work.
    let is_lacking = matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EOPNOTSUPP | libc::EPERM));
    if is_lacking { Ok(()) } else { Err(error) }
}

#[cfg(not(target_os = "linux"))]
fn write_part(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::steps::STEP_MIN;
    use std::cell::Cell;

    #[test]
    fn a_file_goes_out_step_by_step_until_the_stop() {
        let dir = tempfile::tempdir().unwrap();
        let (path, steps) = (dir.path().join("file"), Cell::new(0));
        assert_eq!(write_out(&path, &|| false).unwrap_err().kind(), io::ErrorKind::NotFound);
        std::fs::write(&path, vec![7; 4 * STEP_MIN as usize - 1]).unwrap();
        write_out(&path, &|| steps.replace(steps.get() + 1) == 9).unwrap();
        assert_eq!(steps.replace(0), 4);
        let stopped = write_out(&path, &|| steps.replace(steps.get() + 1) == 1);
        assert_eq!((stopped.unwrap_err().kind(), steps.get()), (io::ErrorKind::Interrupted, 2));
    }
}
