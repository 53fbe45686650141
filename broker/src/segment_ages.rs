//! Lets segments age between appends, on leaders and followers: for `segment.ms` and `max.compaction.lag.ms`.
//!
//! `storage::machine::roll::age_step` decides, and the log dirs' threads do the work. Called by `housekeeping`.

use crate::broker::Broker;

/// The next file is made in the second half of a segment's life, so this gives it several chances.
const CHECKS_IN_A_LIFE: i64 = 8;
const INTERVAL_MS_MAX: i64 = 10_000;

#[derive(Default)]
pub(crate) struct SegmentAges {
    /// The monotonic time of the last `look`.
    looked_ms: Option<i64>,
}

impl SegmentAges {
    /// Checks the topics whose interval has ended, so that idle partitions with long-lived segments cost little.
    pub fn look(&mut self, broker: &Broker) {
        let now = broker.clock.now();
        let looked_ms = self.looked_ms.replace(now.mono_ms);

        for topic in broker.topics.all() {
            let interval_ms =
                (topic.config.load().log.segment_ms / CHECKS_IN_A_LIFE).clamp(1, INTERVAL_MS_MAX);
            if looked_ms.is_none_or(|ms| ms / interval_ms != now.mono_ms / interval_ms) {
                topic.locals().for_each(|replica| replica.check_segment_age(now.wall_ms));
            }
        }
    }
}
