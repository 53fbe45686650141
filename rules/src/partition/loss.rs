//! Decides what a replica sets aside before its log is truncated, emptied or removed.
//!
//! Invariants:
//! - Records that may have been acknowledged, and that the partition goes on without, are kept for the operator.
//! - A cold partition's other records are kept until their files were seen, because other replicas may have released them.

use super::PartitionMachine;
use storage::set_aside::KeptOffsets;
use wrong::Rule;

/// What is about to happen to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLoss {
    Truncation {
        to: i64,
    },
    Reset,
    /// The replica was moved to another broker.
    Removal,
}

impl<A, F> PartitionMachine<A, F> {
    /// `newest` is the epoch of the log's last batch.
    pub fn to_set_aside(&self, loss: LogLoss, newest: Option<i32>) -> Option<KeptOffsets> {
        let end = self.ends.log_end;
        let start = match loss {
            LogLoss::Truncation { to } => to.max(self.ends.log_start),
            LogLoss::Reset | LogLoss::Removal => self.ends.log_start,
        };
        if start >= end || wrong::is(Rule::CutNotSetAside) {
            return None;
        }

        // The high watermark does not tell what was acknowledged, because a follower or a restarted leader knows an older one.
        let has_missed_unclean_election = newest < self.view.unclean_epoch;
        let cut_from = match loss {
            LogLoss::Truncation { .. } => {
                (has_missed_unclean_election || start < self.ends.high_watermark).then_some(start)?
            }
            LogLoss::Reset if has_missed_unclean_election => self.fork(newest).unwrap_or(start),
            LogLoss::Reset | LogLoss::Removal => self.cold().map(|_| end)?,
        };

        Some(KeptOffsets { start, cut_from: cut_from.clamp(start, end), end })
    }

    /// Where a cold table has begun anew within this log. Without that, any of its records may differ from the table's: an old
    /// copy of a data folder can have taken records at offsets that the cluster had used already.
    fn fork(&self, newest: Option<i32>) -> Option<i64> {
        self.cold()?.breaks_after(newest).min().filter(|offset| *offset < self.ends.log_end)
    }
}
