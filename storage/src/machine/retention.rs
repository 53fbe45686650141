//! Decides which of the oldest segments retention may delete, by Kafka's `retention.ms` and `retention.bytes`.

/// One segment as retention sees it, oldest first; the last may be the active one.
#[derive(Clone, Copy, Debug)]
pub struct SegmentFacts {
    /// First offset after the segment.
    pub end_offset: i64,
    pub size: u64,
    /// Largest timestamp of its records, or its last append time if they carry none; `None` if not known yet.
    pub newest_ms: Option<i64>,
    /// Closed, and complete on disk.
    pub is_sealed: bool,
    pub is_active: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct RetentionInput {
    pub now_ms: i64,
    /// -1 keeps forever.
    pub retention_ms: i64,
    /// -1 keeps all.
    pub retention_bytes: i64,
    /// Nothing at or above this offset is deleted (the high watermark, and what the lake still needs).
    pub deletable_below: i64,
    pub log_start: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// How many of the oldest segments go.
    pub delete: usize,
    /// The log start after that.
    pub log_start: i64,
    /// All that is left is an active segment that would go too: close it, so that it can.
    pub roll: bool,
}

pub fn plan(segments: &[SegmentFacts], i: &RetentionInput) -> Plan {
    let mut total: u64 = segments.iter().map(|s| s.size).sum();
    let mut out = Plan { log_start: i.log_start, ..Plan::default() };
    for s in segments {
        let below_start = s.end_offset <= i.log_start;
        let too_old =
            i.retention_ms >= 0 && s.newest_ms.is_some_and(|t| i.now_ms.saturating_sub(t) > i.retention_ms);
        let too_much = i.retention_bytes >= 0 && total.saturating_sub(s.size) >= i.retention_bytes as u64;
        if !(below_start || ((too_old || too_much) && s.end_offset <= i.deletable_below)) {
            break;
        }
        if !s.is_sealed {
            out.roll = s.is_active && s.size > 0;
            break;
        }
        total = total.saturating_sub(s.size);
        out.delete += 1;
        out.log_start = out.log_start.max(s.end_offset);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seg(end_offset: i64, newest_ms: i64) -> SegmentFacts {
        SegmentFacts { end_offset, size: 100, newest_ms: Some(newest_ms), is_sealed: true, is_active: false }
    }

    const I: RetentionInput = RetentionInput {
        now_ms: 1000,
        retention_ms: -1,
        retention_bytes: -1,
        deletable_below: 1000,
        log_start: 0,
    };

    fn deleted(s: &[SegmentFacts], i: RetentionInput) -> usize {
        plan(s, &i).delete
    }

    #[test]
    fn by_time_size_start_and_floor() {
        let active = SegmentFacts { size: 50, is_sealed: false, is_active: true, ..seg(40, 950) };
        let s = [seg(10, 100), seg(20, 200), seg(30, 900), active];
        assert_eq!(deleted(&s, I), 0);
        assert_eq!(
            plan(&s, &RetentionInput { retention_ms: 500, ..I }),
            Plan { delete: 2, log_start: 20, roll: false }
        );
        assert_eq!(deleted(&s, RetentionInput { retention_bytes: 150, ..I }), 2);
        assert_eq!(deleted(&s, RetentionInput { retention_bytes: 0, ..I }), 3);
        assert_eq!(deleted(&s, RetentionInput { retention_bytes: 0, deletable_below: 15, ..I }), 1);
        assert_eq!(deleted(&s, RetentionInput { retention_bytes: 0, deletable_below: 20, ..I }), 2);
        assert_eq!(deleted(&s, RetentionInput { log_start: 20, deletable_below: 0, ..I }), 2);
    }

    #[test]
    fn an_old_segment_behind_a_young_one_stays() {
        assert_eq!(deleted(&[seg(10, 900), seg(20, 1)], RetentionInput { retention_ms: 500, ..I }), 0);
    }

    #[test]
    fn unknown_ages_stay_and_an_old_active_segment_is_closed() {
        let unknown = SegmentFacts { newest_ms: None, ..seg(10, 0) };
        assert_eq!(deleted(&[unknown, seg(20, 1)], RetentionInput { retention_ms: 500, ..I }), 0);
        let active = SegmentFacts { is_sealed: false, is_active: true, ..seg(20, 2) };
        let old = RetentionInput { retention_ms: 500, ..I };
        assert_eq!(plan(&[seg(10, 1), active], &old), Plan { delete: 1, log_start: 10, roll: true });
        assert!(!plan(&[SegmentFacts { is_active: false, ..active }], &old).roll, "not yet on disk");
        assert!(!plan(&[SegmentFacts { size: 0, ..active }], &old).roll, "an empty one is left alone");
        assert!(!plan(&[active], &RetentionInput { deletable_below: 19, ..old }).roll);
    }

    #[test]
    fn as_much_stays_as_retention_bytes_says_and_no_segment_more() {
        let sizes = [310, 75, 501, 122, 64];
        let mut s: Vec<SegmentFacts> =
            (1..).zip(sizes).map(|(i, size)| SegmentFacts { size, ..seg(i * 10, 1) }).collect();
        (s[4].is_sealed, s[4].is_active) = (false, true);
        for keep in 1..=1_100 {
            let n = deleted(&s, RetentionInput { retention_bytes: keep as i64, ..I });
            let left: u64 = sizes[n..].iter().sum();
            assert!(left >= keep.min(1_072), "{left} bytes are left of {keep}");
            assert!(left - sizes[n] < keep, "{left} bytes are left for {keep}: one segment too many");
        }
    }

    #[test]
    fn a_segment_goes_once_its_newest_record_is_older_than_retention_ms() {
        let old = RetentionInput { retention_ms: 377, ..I };
        let goes = |newest_ms| deleted(&[seg(10, newest_ms)], old) == 1;
        assert_eq!([622, 623, 624].map(goes), [true, false, false]);
        assert_eq!(deleted(&[seg(10, 999)], RetentionInput { retention_ms: 0, ..I }), 1);
        assert_eq!(deleted(&[seg(10, 1000)], RetentionInput { retention_ms: 0, ..I }), 0);
    }

    #[test]
    fn a_log_start_within_a_segment_keeps_it_and_stays() {
        let s = [seg(10, 1), seg(20, 1), seg(30, 1)];
        let at = |log_start| plan(&s, &RetentionInput { log_start, deletable_below: 0, ..I });
        assert_eq!(at(9), Plan { delete: 0, log_start: 9, roll: false });
        assert_eq!(at(10), Plan { delete: 1, log_start: 10, roll: false });
        assert_eq!(at(13), Plan { delete: 1, log_start: 13, roll: false });
    }
}
