//! Moves a member from its current assignment to its target assignment, one step per heartbeat.
//!
//! `Stable -> Unrevoked` (it must revoke first) `-> Stable`, or `Unreleased` while other members still hold its new partitions.
//!
//! Invariants:
//! - A partition is added only when no other member holds it.
//! - A member's epoch rises only when it has nothing left to revoke, so it can repeat a heartbeat whose response was lost.
//! - A response never assigns a topic that the member has unsubscribed from.
//!
//! Part of `ConsumerGroup`.

use super::{Change, ConsumerGroup, Current, MemberState, Parts, Topics};
use protocol::Uuid;
use std::collections::BTreeSet;
use wrong::Rule;

impl ConsumerGroup {
    /// One step of the member towards its target; `owned` is what it reports to own, if it does. True if its assignment changed.
    pub(super) fn reconcile(&mut self, topics: &Topics, member: &str, owned: Option<&Parts>) -> bool {
        let before = self.current_of(member);
        let target_epoch = self.target_epoch();
        let next = match before.state {
            MemberState::Stable if before.epoch == target_epoch => return false,
            MemberState::Unrevoked if !has_let_go(owned, &before.revoking) => {
                self.without_unsubscribed(topics, member, &before)
            }
            _ => self.next(member, &before, owned),
        };
        if next == before {
            return false;
        }
        let is_other = next.assigned != before.assigned;
        self.change(Change::Current(member.to_string(), Some(next)));
        is_other
    }

    /// For a member that is still revoking, and so does not follow its target: it must also revoke the topics that it has dropped.
    fn without_unsubscribed(&self, topics: &Topics, member: &str, before: &Current) -> Current {
        let names = self.facts.get(member).into_iter().flat_map(|facts| self.subscription(facts));
        let subscribed: BTreeSet<Uuid> =
            names.filter_map(|name| topics.by_name(name)).map(|(id, _)| id).collect();

        let assigned = before.assigned.filter(|(topic, _)| subscribed.contains(&topic));
        let mut revoking = before.revoking.clone();
        before.assigned.minus(&assigned).all().for_each(|p| revoking.add(p));

        Current { assigned, revoking, ..*before }
    }

    fn next(&self, member: &str, before: &Current, owned: Option<&Parts>) -> Current {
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
            return at(before.epoch, MemberState::Unrevoked, kept, revoking);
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
