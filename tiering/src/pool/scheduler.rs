//! What the operating system's scheduler is told of a lake thread, and what it knows of one.
//!
//! Invariant: where it tells nothing, as outside Linux, the priority stays what it is at first.

use crate::machine::share::Priority;
use std::path::{Path, PathBuf};

/// Gives this thread, and on Linux the threads that it starts, a priority that is no higher than it has.
///
/// Nice alone is not enough: a thread that wakes up for a client may have to wait until the slice of a nice one is
/// over, and does not take its processor for a free one. Of the idle class it does both. One of the batch class at least
/// never takes a processor away when it wakes up.
pub(super) fn take(priority: Priority) {
    let nice = |own: i32| rustix::process::setpriority_process(None, own.max(priority.nice()));
    if let Err(e) = rustix::process::getpriority_process(None).and_then(nice) {
        tracing::debug!("a lake thread runs at a higher priority than it should: {e}");
    }
    #[cfg(target_os = "linux")]
    {
        let class = if priority == Priority::Idle { libc::SCHED_IDLE } else { libc::SCHED_BATCH };
        let none = libc::sched_param { sched_priority: 0 };
        #[expect(unsafe_code, reason = "sched_setscheduler has no safe wrapper")]
        // SAFETY: thread 0 is the caller; `none` lives through the call, which only reads it.
        if unsafe { libc::sched_setscheduler(0, class, &none) } != 0 {
            tracing::debug!("a lake thread keeps its scheduling class: {}", std::io::Error::last_os_error());
        }
    }
}

/// A thread of this process, by its folder in `/proc`.
#[derive(Clone, Debug)]
pub(super) struct Thread(PathBuf);

impl Thread {
    pub fn own() -> Option<Thread> {
        std::fs::read_link("/proc/thread-self").ok().map(|folder| Thread(Path::new("/proc").join(folder)))
    }

    /// The milliseconds for which it has run, and waited for a processor.
    pub fn times(&self) -> Option<(u64, u64)> {
        let text = std::fs::read_to_string(self.0.join("schedstat")).ok()?;
        let mut ms = text.split(' ').map(|ns| ns.parse::<u64>().ok().map(|ns| ns / 1_000_000));
        ms.next()?.zip(ms.next()?)
    }

    /// Whether it runs or waits for a processor.
    pub fn is_runnable(&self) -> bool {
        let stat = std::fs::read_to_string(self.0.join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R'))
    }
}
