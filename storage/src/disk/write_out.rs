//! Sends a written file to the disk in small steps, so that its sync has little left to do and delays no sync of a log.
//!
//! Invariants:
//! - A failed write is returned, because the kernel tells of it only once and the later sync would succeed.
//! - All files of the process share one pace, because a log's sync waits for the steps of all of them.
//!
//! Called by the lake's store and by `spill`, for files that no client waits for.

use super::steps::STEP_MIN;
use parking_lot::Mutex;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time for each whole step, which gives about 45 MB a second.
const BEAT: Duration = Duration::from_micros(1_400);
/// So much lateness is made up for, because sleeps overshoot. With more, one sync would meet several steps.
const SLACK: Duration = Duration::from_micros(300);
/// A job's files count as under way for so long after a step, because they come with pauses.
const GAP: Duration = Duration::from_millis(200);

static PACE: Mutex<Pace> = Mutex::new(Pace { due: None, busy_until: None });

/// Who takes a step.
#[derive(Clone, Copy)]
enum Kind {
    /// A file that a job waits for.
    Awaited,
    /// A spill, which gives way to such files until this time.
    Spill(Instant),
}

#[derive(Default)]
struct Pace {
    /// Of the next step.
    due: Option<Instant>,
    /// Awaited files are under way until then.
    busy_until: Option<Instant>,
}

impl Pace {
    /// Books a step of at most `STEP_MIN` bytes, and returns how long it has to wait. `None` if it has to give way.
    fn book(&mut self, kind: Kind, now: Instant, bytes: u64) -> Option<Duration> {
        match kind {
            Kind::Awaited => self.busy_until = Some(now + GAP),
            Kind::Spill(until) if now < until && Some(now) < self.busy_until => return None,
            Kind::Spill(_) => {}
        }
        let due = self.due.map_or(now, |due| due.max(now.checked_sub(SLACK).unwrap_or(now)));
        self.due = Some(due + BEAT * bytes as u32 / STEP_MIN as u32);
        Some(due.saturating_duration_since(now))
    }
}

/// Blocks until the disk has been given the file's bytes, which does not make them durable. Fails with `Interrupted` once
/// `is_stopped` is true.
pub fn write_out(path: &Path, is_stopped: &dyn Fn() -> bool) -> io::Result<()> {
    in_steps(&PACE, Kind::Awaited, &File::open(path)?, is_stopped)
}

/// The same for a spill, which gives way to the other files until `patient_until`.
pub(super) fn write_spill_out(
    file: &File,
    patient_until: Instant,
    is_stopped: &dyn Fn() -> bool,
) -> io::Result<()> {
    in_steps(&PACE, Kind::Spill(patient_until), file, is_stopped)
}

#[expect(
    clippy::disallowed_methods,
    reason = "the pauses decide nothing, and this thread has nothing else to do"
)]
fn in_steps(pace: &Mutex<Pace>, kind: Kind, file: &File, is_stopped: &dyn Fn() -> bool) -> io::Result<()> {
    let (mut from, len) = (0, file.metadata()?.len().next_multiple_of(super::page()));
    while from < len {
        if is_stopped() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let end = len.min(from + STEP_MIN);
        let wait = pace.lock().book(kind, Instant::now(), end - from);
        std::thread::sleep(wait.unwrap_or(GAP / 4));
        if wait.is_some() {
            write_part(file, from..end)?;
            from = end;
        }
    }
    Ok(())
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

    #[expect(clippy::disallowed_methods, reason = "only an origin for the tests' own times")]
    fn origin() -> Instant {
        Instant::now()
    }

    #[test]
    fn steps_wait_by_the_bytes_before_them_and_do_not_catch_up() {
        let (mut pace, now) = (Pace::default(), origin());
        let waits = [STEP_MIN, STEP_MIN / 4, STEP_MIN].map(|bytes| pace.book(Kind::Awaited, now, bytes));
        assert_eq!(waits, [Duration::ZERO, BEAT, BEAT + BEAT / 4].map(Some));
        let after_a_stall = [STEP_MIN; 3].map(|bytes| pace.book(Kind::Awaited, now + 100 * BEAT, bytes));
        assert_eq!(after_a_stall, [Duration::ZERO, BEAT - SLACK, 2 * BEAT - SLACK].map(Some));
    }

    #[test]
    fn a_spill_gives_way_to_other_files_while_it_is_patient_and_then_shares_their_pace() {
        let (mut pace, now) = (Pace::default(), origin());
        let (patient, overdue) = (Kind::Spill(now + 2 * GAP), Kind::Spill(now));
        let waits = [patient, Kind::Awaited, patient, overdue].map(|kind| pace.book(kind, now, STEP_MIN));
        assert_eq!(waits, [Some(Duration::ZERO), Some(BEAT), None, Some(2 * BEAT)]);
        assert_eq!(pace.book(patient, now + GAP, STEP_MIN), Some(Duration::ZERO));
    }

    #[test]
    fn a_spill_that_gives_way_writes_nothing_and_hears_of_its_stop() {
        let (mut file, looks) = (tempfile::tempfile().unwrap(), Cell::new(0));
        io::Write::write_all(&mut file, b"rows").unwrap();
        let later = origin() + Duration::from_hours(1);
        let pace = Mutex::new(Pace { due: None, busy_until: Some(later) });
        let stopped = in_steps(&pace, Kind::Spill(later), &file, &|| looks.replace(looks.get() + 1) == 2);
        assert_eq!((stopped.unwrap_err().kind(), pace.lock().due), (io::ErrorKind::Interrupted, None));
    }
}
