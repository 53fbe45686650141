//! Gives a streams group its targets, and moves each member towards its own: it first gives up tasks, and then gets those that are free.

use super::assign::{Candidate, assign};
use super::{StreamsConfig, StreamsGroup, StreamsMember, Task, Tasks};
use crate::clock::Now;
use crate::groups::journal::RecordKey;
use std::collections::BTreeSet;
use wrong::Rule;

impl StreamsGroup {
    pub(super) fn update_targets(&mut self, config: &StreamsConfig) {
        let mut all = BTreeSet::new();
        let mut stateful = Vec::new();
        let counts = self.layout.tasks.iter().filter(|_| self.layout.status.is_none());
        for ((subtopology, count), part) in (0..).zip(counts).zip(&self.topology.subtopologies) {
            let tasks = (0..*count).map(|partition| Task { subtopology, partition });
            stateful.extend(tasks.clone().filter(|_| !part.changelogs.is_empty()));
            all.extend(tasks);
        }

        let candidates = self
            .members
            .values()
            .map(|member| Candidate { process: &member.facts.process, before: &member.target });
        let targets = assign(&Vec::from_iter(candidates), all, &stateful, config.standbys.max(0) as usize);
        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if member.target != target {
                member.target = target;
                self.changed.insert(RecordKey::StreamsMember(id.clone()));
            }
        }
        self.epochs.target = self.epochs.group;
        self.changed.insert(RecordKey::StreamsGroup);
    }

    /// The tasks of a member's target that no other member is in the way of.
    fn free_for(&self, id: &str, member: &StreamsMember) -> Tasks {
        let mut free = member.target.clone();
        for (_, other) in self.members.iter().filter(|(other, _)| *other != id) {
            let is_near = other.facts.process == member.facts.process;
            for held in [&other.assigned, &other.revoking] {
                if !wrong::is(Rule::ActiveTaskHasTwoOwners) {
                    free.active.retain(|task| !held.active.contains(task));
                }
                if is_near {
                    free.active.retain(|task| !held.standby.contains(task));
                    free.standby.retain(|task| !held.active.contains(task) && !held.standby.contains(task));
                }
            }
        }
        free
    }

    /// The member after its next step; `None` if it can take none. `owned`: what it says that it has.
    fn next_step(&self, id: &str, owned: Option<&Tasks>) -> Option<StreamsMember> {
        let member = self.members.get(id).filter(|member| !member.is_settled(self.epochs.target))?;
        let still_has = |tasks: &Tasks| tasks.count() > 0 && owned.is_none_or(|owned| owned.overlaps(tasks));
        if still_has(&member.revoking) {
            return None;
        }

        // A standby that is to become active stays warm until it may.
        let Tasks { active, standby } = &member.assigned;
        let stays_standby =
            |task: &&Task| member.target.standby.contains(task) || member.target.active.contains(task);
        let mut assigned = Tasks {
            active: active & &member.target.active,
            standby: standby.iter().filter(stays_standby).copied().collect(),
        };
        let revoking = Tasks { active: active - &assigned.active, standby: standby - &assigned.standby };
        assigned.standby.extend(revoking.active.intersection(&member.target.standby));

        let mut next = member.clone();
        if still_has(&revoking) {
            next.revoking = revoking;
        } else {
            let free = self.free_for(id, member);
            let gained = &free.active - &assigned.active;
            assigned.active.extend(&gained);
            assigned.standby = &(&assigned.standby | &free.standby) - &assigned.active;

            next.revoking = Tasks::default();
            next.epoch = self.epochs.target;
            next.active_since.entry(next.epoch).or_default().extend(gained);
        }

        next.active_since.retain(|_, tasks| {
            tasks.retain(|task| assigned.active.contains(task) || next.revoking.active.contains(task));
            !tasks.is_empty()
        });
        next.assigned = assigned;
        if next.epoch != member.epoch {
            next.previous_epoch = member.epoch;
        }
        (next != *member).then_some(next)
    }

    /// True if the member has other tasks now.
    pub(super) fn reconcile(&mut self, now: Now, id: &str, owned: Option<&Tasks>) -> bool {
        let Some(next) = self.next_step(id, owned) else { return false };
        match next.revoking.count() {
            0 => self.revocations.clear(id),
            _ => self.revocations.set(id, now.mono_ms + i64::from(next.facts.rebalance_timeout_ms)),
        }

        let has_other_tasks = self.members.get(id).is_none_or(|member| member.assigned != next.assigned);
        if has_other_tasks && next.facts.endpoint.is_some() {
            self.epochs.endpoints += 1;
            self.changed.insert(RecordKey::StreamsGroup);
        }
        self.members.insert(id.to_string(), next);
        self.changed.insert(RecordKey::StreamsMember(id.to_string()));
        has_other_tasks
    }
}
