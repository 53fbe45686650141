//! Sets the scheduling priority of a lake thread and reads its scheduler statistics.
//!
//! Where there are no statistics, as outside Linux, the priority stays at its initial value.

use super::share::ThreadPriority;
use std::path::{Path, PathBuf};

/// The time slice of a thread of low priority. It is longer than Linux's own, which is at most 3 ms.
#[cfg(target_os = "linux")]
const SLICE_NS: u64 = 4_000_000;

/// Sets the priority of this thread and, on Linux, of the threads that it starts. It never raises the priority.
///
/// Nice alone is not enough: a thread that wakes up for a client may have to wait out a nice thread's time slice, and does not
/// treat that CPU as idle. `SCHED_IDLE` fixes both. A `SCHED_BATCH` thread at least never preempts another when it wakes up.
pub(super) fn set_priority(priority: ThreadPriority) {
    let set_nice = |current: i32| rustix::process::setpriority_process(None, current.max(priority.nice()));
    if let Err(e) = rustix::process::getpriority_process(None).and_then(set_nice) {
        tracing::debug!("a lake thread runs at a higher priority than it should: {e}");
    }

    #[cfg(target_os = "linux")]
    {
        let class = if priority == ThreadPriority::Idle { libc::SCHED_IDLE } else { libc::SCHED_BATCH };
        let parameters = libc::sched_param { sched_priority: 0 };
        #[expect(unsafe_code, reason = "sched_setscheduler has no safe wrapper")]
        // SAFETY: thread 0 is the caller; `parameters` lives through the call, which only reads it.
        if unsafe { libc::sched_setscheduler(0, class, &parameters) } != 0 {
            tracing::debug!("a lake thread keeps its scheduling class: {}", std::io::Error::last_os_error());
        }

        if priority == ThreadPriority::Low
            && let Err(e) = lengthen_slice()
        {
            tracing::debug!("a lake thread keeps its time slice: {e}");
        }
    }
}

/// Since Linux 6.12, a thread that wakes up need not wait for one with a longer time slice. Unlike nice, that also helps programs
/// in another session or cgroup. Older kernels ignore it.
#[cfg(target_os = "linux")]
fn lengthen_slice() -> std::io::Result<()> {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: rustix::process::getpriority_process(None)?,
        sched_priority: 0,
        sched_runtime: SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    #[expect(unsafe_code, reason = "sched_setattr has no safe wrapper")]
    // SAFETY: thread 0 is the caller; `attributes` lives through the call, and has the size that it says.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// How long a thread has run, and how long it has waited for a CPU.
pub(super) struct CpuTimes {
    pub ran_ms: u64,
    pub waited_ms: u64,
}

/// A thread of this process, by its folder in `/proc`.
#[derive(Clone, Debug)]
pub(super) struct ProcThread(PathBuf);

impl ProcThread {
    pub fn current() -> Option<ProcThread> {
        std::fs::read_link("/proc/thread-self").ok().map(|folder| ProcThread(Path::new("/proc").join(folder)))
    }

    /// The thread's times since it began; `None` if it has ended, or the kernel does not count them.
    pub fn cpu_times(&self) -> Option<CpuTimes> {
        let schedstat = std::fs::read_to_string(self.0.join("schedstat")).ok()?;
        let mut fields = schedstat.split(' ');
        let ran_ns: u64 = fields.next()?.parse().ok()?;
        let waited_ns: u64 = fields.next()?.parse().ok()?;
        Some(CpuTimes { ran_ms: ran_ns / 1_000_000, waited_ms: waited_ns / 1_000_000 })
    }

    /// Whether the thread runs or waits for a CPU.
    pub fn is_runnable(&self) -> bool {
        let stat = std::fs::read_to_string(self.0.join("stat")).unwrap_or_default();
        // The state follows the thread's name, which is in brackets and may hold any text.
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R'))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn own_attributes() -> libc::sched_attr {
        let size = size_of::<libc::sched_attr>();
        #[expect(unsafe_code, reason = "sched_getattr has no safe wrapper")]
        // SAFETY: the struct has only integers, and the call writes at most `size` bytes of it.
        unsafe {
            let mut attributes: libc::sched_attr = std::mem::zeroed();
            assert_eq!(libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0), 0);
            attributes
        }
    }

    #[test]
    fn a_low_thread_has_the_long_time_slice() {
        let lowered = std::thread::spawn(|| {
            set_priority(ThreadPriority::Low);
            own_attributes()
        });
        let usual = own_attributes();
        let low = lowered.join().unwrap();
        assert_eq!(low.sched_policy, libc::SCHED_BATCH as u32);
        assert_eq!(low.sched_nice, usual.sched_nice.max(ThreadPriority::Low.nice()));
        // Older kernels give 0 for every thread.
        assert_eq!(low.sched_runtime, if usual.sched_runtime == 0 { 0 } else { SLICE_NS });
    }
}
