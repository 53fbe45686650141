//! After a start, a log is unverified: it may have lost records, because its folder may be an older copy, or gone without a
//! trace.
//!
//! A log stays unverified until it has been compared with another. If its replica is elected before that, it takes no writes and
//! makes no follower that is ahead truncate; a member of the ISR that is ahead becomes the leader. One member that agrees
//! verifies the log, because one of the two is complete.
//!
//! Invariants:
//! - An unverified log begins no epoch, so leadership only moves to logs that are further ahead, and comes to rest.
//! - A leader that hands over stays unverified, and stays in the ISR, because a plain power cut looks the same.

use super::{PartitionMachine, REPEAT_MS};
use protocol::ids::BrokerId;

/// What a leader with an unverified log has learned in this leader epoch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unverified {
    /// A member of the ISR whose log is ahead, and when it was last proposed as the leader.
    ahead: Option<BrokerId>,
    sent_ms: Option<i64>,
}

/// Compares two logs by last epoch (-1: it has no record) and end.
fn is_ahead(theirs: (i32, i64), own: (i32, i64)) -> bool {
    if theirs.0 < 0 || own.0 < 0 { theirs.1 > own.1 } else { theirs > own }
}

impl<A, F> PartitionMachine<A, F> {
    /// Marks the log as unverified: on after a start of the broker; off once a follower has all that its leader began with.
    pub fn set_unverified(&mut self, on: bool) {
        self.unverified = on.then(Unverified::default);
    }

    /// On the leader, for a follower that diverges: true if that follower must not truncate. `theirs` is its log's last epoch and
    /// end, `own_epoch` the last epoch of the leader's log; -1 without a record.
    pub fn spares(&mut self, by: BrokerId, theirs: (i32, i64), own_epoch: i32) -> bool {
        let (is_further, may_lead) = (is_ahead(theirs, (own_epoch, self.ends.log_end)), self.may_lead(by));
        let Some(unverified) = self.unverified.as_mut().filter(|_| is_further) else { return false };
        if may_lead {
            unverified.ahead = Some(by);
        }
        true
    }

    /// Who should lead instead, if that is to be proposed now.
    pub fn successor(&mut self, now_ms: i64) -> Option<BrokerId> {
        let ahead = self.member_ahead()?;
        let unverified = self.unverified.as_mut()?;
        if unverified.sent_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < REPEAT_MS) {
            return None;
        }
        unverified.sent_ms = Some(now_ms);
        Some(ahead)
    }

    fn may_lead(&self, id: BrokerId) -> bool {
        self.view.others.iter().any(|p| p.id == id && p.is_in_isr && p.live_epoch.is_some())
    }

    fn member_ahead(&self) -> Option<BrokerId> {
        self.unverified?.ahead.filter(|id| self.may_lead(*id))
    }

    /// Marks a leader's log as verified if it can. Absent members are awaited for as long as any follower that lags.
    pub(super) fn review_unverified(&mut self, now_ms: i64) {
        let Some(isr) = self.isr().filter(|_| self.unverified.is_some()) else { return };
        let is_late = now_ms.saturating_sub(self.epoch_ms) > self.view.lag_ms;
        if self.member_ahead().is_none() && (isr.confirms_leader() || is_late) {
            self.unverified = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_ahead;

    #[test]
    fn the_later_epoch_is_ahead_and_without_one_the_later_end() {
        for (a, b) in [((1, 9), (1, 5)), ((2, 5), (1, 9)), ((0, 1), (-1, 0)), ((-1, 9), (3, 5))] {
            assert!(is_ahead(a, b) && !is_ahead(b, a) && !is_ahead(a, a), "{a:?} {b:?}");
        }
    }
}
