//! Decides when freed memory is returned to the kernel: after large requests, and when the broker is calm after it has grown.
//!
//! Invariant: the ordinary work of a busy broker never triggers it, because the same pages would be faulted in again and again.
//! Called by `housekeeping`, by the threads that handle requests, and by the lake's maintenance.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

const CHECK: Duration = Duration::from_secs(2);
/// Less growth is not worth giving back.
const GROWN_BYTES: usize = 16 << 20;
/// A broker is calm if it has used less CPU time than this between two checks.
const CALM_MS: u64 = 500;
/// Memory is returned after so many calm checks in a row. It is done several times, because some memory is freed late.
const GIVING: [u32; 3] = [1, 4, 16];

static HAS_FREED: AtomicBool = AtomicBool::new(false);
/// How often the threads were asked to shorten their arenas.
static ASKED: AtomicUsize = AtomicUsize::new(0);

/// Dropping this records that a heavy request has freed memory.
pub(crate) struct GiveBack;

impl Drop for GiveBack {
    fn drop(&mut self) {
        HAS_FREED.store(true, Relaxed);
    }
}

/// Records that so much was freed that the threads' own arenas should be shortened, too.
pub(crate) fn much() {
    HAS_FREED.store(true, Relaxed);
    ASKED.fetch_add(1, Relaxed);
}

/// Runs a job that has this thread to itself, and returns the memory that it leaves behind. The next job may get another arena, so
/// that memory would add to its own.
///
/// A thread of `ordinary` does most of it, because it locks every arena, and this thread may have a low priority.
pub async fn after<T>(job: impl Future<Output = T>, ordinary: &Handle) -> T {
    let (before, result) = (Usage::read(), job.await);
    if before.zip(Usage::read()).is_some_and(|(before, now)| now.bytes >= before.bytes + GROWN_BYTES) {
        // Now and in this order: the thread's last blocks are freed when it ends. The free pages below them then become the end of
        // the arena, which only a thread of that arena can return.
        // From a task, because a new blocking thread has the priority of the one that asks for it. It fails only if the broker stops.
        let _stopped = ordinary.spawn(async { spawn_blocking(storage::allocator::give_back).await }).await;
        storage::allocator::shorten_arena();
        ASKED.fetch_add(1, Relaxed);
    }
    result
}

/// Shortens this thread's allocator arena after each `much`, because no other thread can do that. It never returns.
pub(crate) async fn keep_arena_short() {
    let mut seen = 0;
    loop {
        tokio::time::sleep(CHECK).await;
        let asked = ASKED.load(Relaxed);
        if std::mem::replace(&mut seen, asked) != asked {
            storage::allocator::shorten_arena();
        }
    }
}

/// The memory and CPU time that the process has used so far.
#[derive(Clone, Copy, Default)]
struct Usage {
    /// Resident memory that is not backed by a file.
    bytes: usize,
    processor_ms: u64,
}

impl Usage {
    fn read() -> Option<Usage> {
        let [pages, stat] =
            ["statm", "stat"].map(|name| std::fs::read_to_string(format!("/proc/self/{name}")).ok());
        let number = |text: &str, at: usize| text.split_whitespace().nth(at)?.parse::<u64>().ok();
        let (pages, stat) = (pages?, stat?);
        // The program's name may have spaces.
        let (_, stat) = stat.rsplit_once(')')?;
        let own = usize::try_from(number(&pages, 1)?.saturating_sub(number(&pages, 2)?)).ok()?;
        let ticks = number(stat, 11)? + number(stat, 12)?;
        let processor_ms = ticks * 1_000 / rustix::param::clock_ticks_per_second().max(1);
        Some(Usage { bytes: own * rustix::param::page_size(), processor_ms })
    }
}

/// Detects memory that many ordinary requests have freed, none of which is large enough to report it.
#[derive(Default)]
pub(crate) struct Watch {
    next_ms: i64,
    processor_ms: u64,
    /// The lowest memory use since the last growth.
    low_bytes: Option<usize>,
    /// Consecutive calm checks since the last growth; `None` before the first growth.
    calm: Option<u32>,
}

impl Watch {
    /// Called twice a second. `now_ms` is monotonic.
    pub(crate) fn look(&mut self, now_ms: i64) {
        if now_ms >= self.next_ms {
            self.next_ms = now_ms + CHECK.as_millis() as i64;
            if Usage::read().is_some_and(|usage| self.is_due(usage)) {
                // Until a large request has raised glibc's thresholds, it keeps the arenas short by itself.
                if ASKED.load(Relaxed) > 0 { much() } else { drop(GiveBack) }
            }
        }
        if HAS_FREED.swap(false, Relaxed) {
            spawn_blocking(storage::allocator::give_back);
        }
    }

    fn is_due(&mut self, now: Usage) -> bool {
        let worked_ms =
            now.processor_ms.saturating_sub(std::mem::replace(&mut self.processor_ms, now.processor_ms));
        let low = self.low_bytes.get_or_insert(now.bytes);
        *low = now.bytes.min(*low);
        if now.bytes >= *low + GROWN_BYTES {
            (*low, self.calm) = (now.bytes, Some(0));
        }
        let Some(calm) = &mut self.calm else { return false };
        *calm = if worked_ms < CALM_MS { calm.saturating_add(1) } else { 0 };
        GIVING.contains(calm)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checks at which memory goes back, of so many with this size in MiB and this work in ms between them.
    fn due(watch: &mut Watch, checks: u32, mib: usize, worked_ms: u64) -> Vec<u32> {
        let mut check =
            || watch.is_due(Usage { bytes: mib << 20, processor_ms: watch.processor_ms + worked_ms });
        (1..=checks).filter(|_| check()).collect()
    }

    #[test]
    fn memory_goes_back_when_a_broker_that_has_grown_is_calm() {
        let mut watch = Watch::default();
        assert_eq!(due(&mut watch, 30, 10, 0), [0; 0], "it has not grown");
        assert_eq!(due(&mut watch, 30, 25, 0), [0; 0]);
        assert_eq!(due(&mut watch, 30, 200, CALM_MS), [0; 0], "it is busy");
        assert_eq!(due(&mut watch, 30, 200, 0), GIVING);
        assert_eq!(due(&mut watch, 30, 20, 0), [0; 0]);
        assert_eq!(due(&mut watch, 30, 36, 0), GIVING);
    }

    #[test]
    fn the_kernel_tells_what_the_process_has_taken() {
        let block = std::hint::black_box(vec![1u8; GROWN_BYTES]);
        assert!(Usage::read().unwrap().bytes >= block.len());
    }
}
