//! Decides when a log rolls, which append time a batch gets, and how far blocks are reserved ahead.
//!
//! Called under the partition's lock.

/// What the decision looks at. Times are wall-clock milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct RollInput {
    pub size: u64,
    pub batch_len: u64,
    /// Append time of the segment's first batch; `None` while it is empty.
    pub first_append_ms: Option<i64>,
    pub now_ms: i64,
    pub segment_bytes: u64,
    pub segment_ms: i64,
}

/// If the clock steps back by more than this, it was wrong before. A smaller step may be an ordinary adjustment.
const CLOCK_AHEAD_MS_MAX: i64 = 10 * 60_000;

/// True if the clock that gave `last_ms` was wrong.
fn was_ahead(last_ms: i64, now_ms: i64) -> bool {
    last_ms.saturating_sub(now_ms) > CLOCK_AHEAD_MS_MAX
}

/// A batch's append time: not before the previous batch's, unless that time was wrong. Otherwise every later record would inherit
/// the wrong time until the clock catches up.
pub fn append_time(now_ms: i64, last_ms: i64) -> i64 {
    if was_ahead(last_ms, now_ms) { now_ms } else { now_ms.max(last_ms) }
}

/// True when the next batch belongs into a new segment. An empty segment takes any batch.
pub fn must_roll(i: &RollInput) -> bool {
    let Some(first) = i.first_append_ms else { return false };
    i.size.saturating_add(i.batch_len) > i.segment_bytes
        || i.now_ms.saturating_sub(first) >= i.segment_ms
        // Otherwise the segment would not age until the clock catches up.
        || was_ahead(first, i.now_ms)
        // Positions are 32 bits.
        || i.size.saturating_add(i.batch_len) > u64::from(u32::MAX)
}

/// True when the next segment's file should be made in the background by now.
pub fn wants_next(size: u64, segment_bytes: u64) -> bool {
    size >= segment_bytes / 2
}

/// Like `wants_next`, for a log that puts the file off as long as it can.
pub fn needs_next(size: u64, segment_bytes: u64) -> bool {
    size >= segment_bytes - segment_bytes / 8
}

/// A log whose segments live no longer than this always has its next file, because a periodic check would come too late.
pub const SHORT_LIFE_MS: i64 = 4_000;

/// The times of an active segment that has records, in wall-clock milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct SegmentAge {
    pub first_append_ms: i64,
    pub last_append_ms: i64,
    pub now_ms: i64,
    pub segment_ms: i64,
    /// `max.compaction.lag.ms`, if the log is compacted.
    pub max_lag_ms: Option<i64>,
}

/// What a segment's age asks for between appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgeStep {
    /// Make the next file, so that the append which finds the segment too old can go there.
    PrepareNext,
    Close,
}

/// As in Kafka, `segment.ms` alone closes no segment without an append. The compaction lag does, because it is a promise.
pub fn age_step(age: &SegmentAge) -> Option<AgeStep> {
    // Otherwise the segment would not age until the clock catches up.
    let is_unknown = was_ahead(age.first_append_ms, age.now_ms);
    let age_ms = if is_unknown { i64::MAX } else { age.now_ms.saturating_sub(age.first_append_ms) };

    let holds_compaction_up = age.max_lag_ms.is_some_and(|lag_ms| age_ms > lag_ms);
    let took_late_append = age.last_append_ms.saturating_sub(age.first_append_ms) >= age.segment_ms;
    if holds_compaction_up || took_late_append {
        return Some(AgeStep::Close);
    }
    (age_ms >= age.segment_ms / 2 || age.segment_ms <= SHORT_LIFE_MS).then_some(AgeStep::PrepareNext)
}

const AHEAD_MIN: u64 = 64 * 1024;
const AHEAD_MAX: u64 = 32 * 1024 * 1024;

/// How far blocks should be reserved, given what the segment holds and what is reserved; `None` if far enough.
/// Never further ahead than the segment already holds, so that thousands of small partitions cost little.
pub fn reserve_to(size: u64, reserved: u64, segment_bytes: u64) -> Option<u64> {
    let ahead = size.clamp(AHEAD_MIN, AHEAD_MAX);
    // A segment that ran on past its size, because the next one is late, reserves nothing more.
    if reserved >= size + ahead / 2 || reserved.max(size) >= segment_bytes {
        return None;
    }
    Some((size + ahead).next_multiple_of(4096).min(segment_bytes.next_multiple_of(4096)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const I: RollInput = RollInput {
        size: 900,
        batch_len: 100,
        first_append_ms: Some(0),
        now_ms: 10,
        segment_bytes: 1000,
        segment_ms: 100,
    };

    #[test]
    fn rolls_by_size_and_age() {
        assert!(!must_roll(&I));
        assert!(must_roll(&RollInput { batch_len: 101, ..I }));
        assert!(must_roll(&RollInput { now_ms: 100, ..I }));
        assert!(!must_roll(&RollInput { first_append_ms: None, batch_len: 5000, ..I }));
    }

    #[test]
    fn a_clock_that_was_put_right_is_believed() {
        let year = 365 * 86_400_000;
        assert_eq!((append_time(10, 9), append_time(9, 10), append_time(5, -1)), (10, 10, 5));
        assert_eq!(append_time(0, CLOCK_AHEAD_MS_MAX), CLOCK_AHEAD_MS_MAX);
        assert_eq!((append_time(7, year), append_time(i64::MIN, i64::MAX)), (7, i64::MIN));
        assert!(must_roll(&RollInput { first_append_ms: Some(year), ..I }));
        assert!(!must_roll(&RollInput { first_append_ms: Some(20), ..I }));
    }

    #[test]
    fn reserves_in_proportion() {
        assert_eq!(reserve_to(0, 0, 1 << 30), Some(64 * 1024));
        assert_eq!(reserve_to(1024, 64 * 1024, 1 << 30), None);
        assert_eq!(
            [32_767, 32_768].map(|reserved| reserve_to(0, reserved, 1 << 30).is_some()),
            [true, false]
        );
        assert_eq!(reserve_to(1 << 20, 1 << 20, 1 << 30), Some(2 << 20));
        assert_eq!(reserve_to(1 << 29, 1 << 29, 1 << 30), Some((1 << 29) + (32 << 20)));
        assert_eq!(reserve_to(1 << 30, 1 << 30, 1 << 30), None);
        assert_eq!(reserve_to((1 << 20) + 1, 0, 1 << 20), None, "ran on past its size");
    }

    #[test]
    fn positions_stay_within_32_bits_whatever_segment_bytes_says() {
        let full = RollInput { size: u64::from(u32::MAX) - 100, segment_bytes: 1 << 40, ..I };
        assert!(!must_roll(&full));
        assert!(must_roll(&RollInput { batch_len: 101, ..full }));
    }

    #[test]
    fn the_next_file_is_made_from_half_a_segment_on() {
        assert_eq!([499, 500, 501].map(|size| wants_next(size, 1000)), [false, true, true]);
    }
}
