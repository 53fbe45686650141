//! Detects that the disk of a log dir is full or slow, and that it is healthy again.
//!
//! Invariants:
//! - One bad sign makes a disk unhealthy.
//! - Only a good probe after a quiet time makes it healthy again, because a disk that is spared shows no signs.
//! - A process that stalled blames no disk.
//!
//! Times are monotonic. Fed by the broker's housekeeping; `partition::unhealthy_disk` has the consequences.

use storage::dir::{Signs, Trouble};

/// A longer gap between two calls of `look` means that this process stalled.
const GAP_MS: i64 = 2_000;
/// The quiet time is twice the limit for syncs, but no longer than this.
const QUIET_MS_MAX: i64 = 10_000;
/// A full disk has room again when this much is free, or a twentieth of a small one.
const ROOM_BYTES: u64 = 64 << 20;

/// True if a disk with so many bytes has enough of them free to be written to again.
pub fn has_room(free: u64, size: u64) -> bool {
    free >= ROOM_BYTES.min(size / 20)
}

#[derive(Debug, Default)]
pub struct DiskWatch {
    slow_ms: i64,
    looked_ms: i64,
    refusals: u64,
    /// The oldest sync that runs, and when it was first seen.
    running: Option<(u64, i64)>,
    trouble: Option<Trouble>,
    /// The time of the last bad sign.
    bad_ms: i64,
}

impl DiskWatch {
    /// A sync that takes `slow_ms` makes the disk slow.
    pub fn new(slow_ms: i64) -> DiskWatch {
        DiskWatch { slow_ms, ..DiskWatch::default() }
    }

    /// Why the disk is unhealthy. While this is `Some`, the disk is to be probed.
    pub fn trouble(&self) -> Option<Trouble> {
        self.trouble
    }

    /// Takes the log dir's current signs. Call it at least once a second.
    pub fn look(&mut self, now_ms: i64, signs: Signs) {
        let stood_still = now_ms.saturating_sub(std::mem::replace(&mut self.looked_ms, now_ms)) > GAP_MS;
        let same = self.running.filter(|(sync, _)| Some(*sync) == signs.oldest_sync && !stood_still);
        self.running = same.or(signs.oldest_sync.map(|sync| (sync, now_ms)));
        if std::mem::replace(&mut self.refusals, signs.refusals) != signs.refusals {
            self.note(now_ms, Trouble::Full);
        } else if self.running.is_some_and(|(_, ms)| now_ms.saturating_sub(ms) >= self.slow_ms) {
            self.note(now_ms, Trouble::Slow);
        }
    }

    /// A small write and its sync took so long; `None`: there is no room.
    pub fn probed(&mut self, now_ms: i64, took_ms: Option<i64>) {
        if self.trouble.is_none() {
            return;
        }
        match took_ms {
            None => self.note(now_ms, Trouble::Full),
            Some(ms) if ms >= self.slow_ms / 2 => self.note(now_ms, Trouble::Slow),
            Some(_) if now_ms.saturating_sub(self.bad_ms) < (2 * self.slow_ms).min(QUIET_MS_MAX) => {}
            Some(_) => self.trouble = None,
        }
    }

    fn note(&mut self, now_ms: i64, trouble: Trouble) {
        self.trouble = Some(trouble);
        self.bad_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn syncing(number: u64) -> Signs {
        Signs { refusals: 0, oldest_sync: Some(number) }
    }

    /// The time at which good probes, one a second after `from_ms`, end the trouble.
    fn cured_at(w: &mut DiskWatch, from_ms: i64) -> i64 {
        let mut times = (1..1_000).map(|s| from_ms + s * 1_000);
        let cured = times.find(|ms| {
            w.probed(*ms, Some(1));
            w.trouble().is_none()
        });
        cured.unwrap()
    }

    #[test]
    fn one_long_sync_makes_a_disk_slow_and_many_short_ones_do_not() {
        let mut w = DiskWatch::new(5_000);
        (0..100).for_each(|s| w.look(s * 1_000, syncing(s as u64 / 4)));
        (100..105).for_each(|s| w.look(s * 1_000, syncing(77)));
        assert_eq!(w.trouble(), None);
        w.look(105_000, syncing(77));
        assert_eq!(w.trouble(), Some(Trouble::Slow));
    }

    #[test]
    fn a_process_that_was_frozen_blames_no_disk() {
        let mut w = DiskWatch::new(5_000);
        w.look(0, syncing(1));
        w.look(60_000, syncing(1));
        assert_eq!(w.trouble(), None);
    }

    #[test]
    fn only_good_probes_after_a_quiet_time_end_a_trouble() {
        let (mut w, refused) = (DiskWatch::new(5_000), Signs { refusals: 1, oldest_sync: None });
        (0..100).for_each(|s| w.look(s * 1_000, refused));
        assert_eq!(w.trouble(), Some(Trouble::Full), "silence proves nothing");
        w.probed(100_000, None);
        w.probed(120_000, Some(2_500));
        assert_eq!(w.trouble(), Some(Trouble::Slow));
        assert_eq!(cured_at(&mut w, 120_000), 130_000);
        w.probed(131_000, None);
        assert_eq!(w.trouble(), None, "a late probe begins nothing");
    }

    #[test]
    fn a_small_disk_needs_less_room() {
        assert!(has_room(64 << 20, 1 << 40) && !has_room(63 << 20, 1 << 40));
        assert!(has_room(5 << 20, 100 << 20) && !has_room(4 << 20, 100 << 20));
    }
}
