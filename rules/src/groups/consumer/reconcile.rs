//! Moves a member from its current assignment to its target assignment, one step per heartbeat.
//!
//! `Stable -> Unrevoked` (it must revoke first) `-> Stable`, or `Unreleased` while other members still hold its new partitions.
//!
//! Invariant: a partition is added only when no other member holds it.
//!
//! Part of `ConsumerGroup`.

use super::{Change, ConsumerGroup, Current, MemberState, Parts};
use wrong::Rule;

impl ConsumerGroup {
    /// One step of the member towards its target; `owned` is what it reports to own, if it does. True if its assignment changed.
    pub(super) fn reconcile(&mut self, member: &str, owned: Option<&Parts>) -> bool {
        let before = self.current_of(member);
        let target_epoch = self.target_epoch();
        let next = match before.state {
            MemberState::Stable if before.epoch == target_epoch => return false,
            MemberState::Stable | MemberState::Unreleased => self.next(member, &before, before.epoch, owned),
            MemberState::Unrevoked if has_let_go(owned, &before.revoking) => {
                self.next(member, &before, before.epoch + 1, owned)
            }
            MemberState::Unrevoked => return false,
        };
        if next == before {
            return false;
        }
        let is_other = next.assigned != before.assigned;
        self.change(Change::Current(member.to_string(), Some(next)));
        is_other
    }

    fn next(&self, member: &str, before: &Current, epoch: i32, owned: Option<&Parts>) -> Current {
        let target = self.targets.get(member).cloned().unwrap_or_default();
        let kept = before.assigned.and(&target);
        let revoking = before.assigned.minus(&kept);
        let at = |epoch, state, assigned, revoking| Current {
            epoch,
            previous_epoch: before.epoch,
            state,
            assigned,
            revoking,
        };
        if !revoking.is_empty() && !has_let_go(owned, &revoking) {
            return at(epoch, MemberState::Unrevoked, kept, revoking);
        }
        let others = |p| self.owners.get(&p).is_some_and(|o| **o != *member);
        let wanted = target.minus(&kept);
        let free = wanted.filter(|p| !others(p) || wrong::is(Rule::PartitionBeforeRevoked));
        let state = if free.len() < wanted.len() { MemberState::Unreleased } else { MemberState::Stable };
        let mut assigned = kept;
        free.all().for_each(|p| assigned.add(p));
        at(self.target_epoch(), state, assigned, Parts::default())
    }

    /// Whether a member still waits for partitions that others hold.
    pub(super) fn waits_for_others(&self, member: &str) -> bool {
        let current = self.current_of(member);
        let target = self.targets.get(member).cloned().unwrap_or_default();
        let held = |p| self.owners.get(&p).is_some_and(|o| **o != *member);
        current.state == MemberState::Unreleased && target.minus(&current.assigned).all().any(held)
    }
}

/// A member that does not report its partitions may still own all of them.
fn has_let_go(owned: Option<&Parts>, revoking: &Parts) -> bool {
    owned.is_some_and(|o| !o.overlaps(revoking))
}
