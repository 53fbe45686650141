//! When memory that was freed goes back to the kernel: after large requests, and when the broker is calm after it has grown.
//!
//! Invariant: ordinary work of a busy broker never causes it, because that would fetch the same pages again and again.
//! Called by `housekeeping`, and by the threads that handle requests.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const CHECK: Duration = Duration::from_secs(2);
/// Less growth is not worth giving back.
const GROWN_BYTES: usize = 16 << 20;
/// A broker is calm if it has used less processor time between two checks.
const CALM_MS: u64 = 500;
/// The calm checks at which memory goes back. There are several, because what the load has left behind is freed later.
const GIVING: [u32; 3] = [1, 4, 16];

static HAS_FREED: AtomicBool = AtomicBool::new(false);
/// How often the threads were asked to shorten their arenas.
static ASKED: AtomicUsize = AtomicUsize::new(0);

/// When this is dropped, a request has freed more than a light one does.
pub(crate) struct GiveBack;

impl Drop for GiveBack {
    fn drop(&mut self) {
        HAS_FREED.store(true, Relaxed);
    }
}

/// So much was freed that the threads' own arenas may keep much of it, too.
pub(crate) fn much() {
    HAS_FREED.store(true, Relaxed);
    ASKED.fetch_add(1, Relaxed);
}

/// Shortens the allocator's arena of the thread that polls this, which no other thread can, after each `much`. It never ends.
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

/// What the process has taken so far.
#[derive(Clone, Copy, Default)]
struct Usage {
    /// Resident, and in no file.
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

/// Finds what many ordinary requests have freed, of which none is large enough to tell.
#[derive(Default)]
pub(crate) struct Watch {
    next_ms: i64,
    processor_ms: u64,
    /// The least since it last grew.
    low_bytes: Option<usize>,
    /// Calm checks since then; `None` before it first has.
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
            tokio::task::spawn_blocking(storage::allocator::give_back);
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
