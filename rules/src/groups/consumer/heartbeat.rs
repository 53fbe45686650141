//! ConsumerGroupHeartbeat: the one request with which a member joins, stays and leaves.
//!
//! Heartbeats that arrive together are all applied first and get one target assignment, so a group that many members join at once
//! is not reassigned for each. Part of `ConsumerGroup`.

use super::{Assignor, Change, ConsumerConfig, ConsumerGroup, Current, Facts, Parts, Topics, VisibleTopics};
use crate::clock::Now;
use crate::pattern::Pattern;
use protocol::ErrorCode;
use wrong::Rule;

/// The member epoch of a member that leaves.
pub const LEAVES: i32 = -1;
/// A static member that will be back.
pub const LEAVES_FOR_NOW: i32 = -2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatRequest {
    pub member_id: String,
    pub member_epoch: i32,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Tells the connections of one client apart.
    pub connection: u64,
    /// `None` while ACLs are off.
    pub visible_topics: Option<VisibleTopics>,
    /// Fields that a steady member leaves out.
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<String>>,
    pub regex: Option<String>,
    pub assignor: Option<String>,
    pub owned: Option<Parts>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    pub member_id: String,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None`: unchanged.
    pub assignment: Option<Parts>,
}

/// Most patterns in one group, because each is matched against all topics when these change.
const PATTERNS_MAX: usize = 100;

/// An error code with a message for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    pub code: ErrorCode,
    pub message: String,
}

pub(super) fn refused<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Refused> {
    Err(Refused { code, message: message.into() })
}

impl ConsumerGroup {
    /// Applies heartbeats in order, and returns one answer for each.
    pub fn heartbeats(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        all: &[HeartbeatRequest],
    ) -> Vec<Result<HeartbeatAnswer, Refused>> {
        let taken: Vec<Result<(), Refused>> = all
            .iter()
            .map(|r| match r.member_epoch {
                LEAVES | LEAVES_FOR_NOW => self.whole(|g| g.leave(r)),
                _ => self.whole(|g| g.take_in(now, topics, config, r)),
            })
            .collect();
        self.follow_metadata(now, topics, config);
        if all.iter().zip(&taken).any(|(r, t)| t.is_ok() && r.member_epoch >= 0) {
            self.update_target(topics, config);
        }
        let answer = |(r, taken): (&HeartbeatRequest, Result<(), Refused>)| {
            taken.and_then(|()| match r.member_epoch {
                LEAVES | LEAVES_FOR_NOW => Ok(HeartbeatAnswer {
                    member_id: r.member_id.clone(),
                    member_epoch: r.member_epoch,
                    ..HeartbeatAnswer::default()
                }),
                // The member left in the same batch of heartbeats, on another connection.
                _ if self.current_of(&r.member_id).epoch < 0 || !self.facts.contains_key(&r.member_id) => {
                    refused(
                        ErrorCode::UNKNOWN_MEMBER_ID,
                        format!("Member {} has left the group.", r.member_id),
                    )
                }
                _ => Ok(self.answer(now, topics, config, r)),
            })
        };
        all.iter().zip(taken).map(answer).collect()
    }

    fn answer(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        r: &HeartbeatRequest,
    ) -> HeartbeatAnswer {
        let is_behind = self.current.get(&r.member_id).is_some_and(|c| c.epoch != r.member_epoch);
        let is_other = self.reconcile(topics, &r.member_id, r.owned.as_ref());
        let current = self.current_of(&r.member_id);
        self.touch(now, config, &r.member_id);
        self.watch_revocation(now, &r.member_id, &current, is_other);

        // A member that sends all fields may have missed the last response.
        let is_full = r.rebalance_timeout_ms.is_some()
            && (r.topics.is_some() || r.regex.is_some())
            && r.owned.is_some();

        // The last response may have gone to a connection that the member had given up, also one to an earlier coordinator.
        let timers = self.timers.entry(r.member_id.clone()).or_default();
        let has_moved = timers.connection.replace(r.connection) != Some(r.connection);
        timers.unlisted_epoch = r.owned.is_none().then_some(r.member_epoch);

        let needs_assignment = r.member_epoch == 0 || is_full || is_other || has_moved || is_behind;
        HeartbeatAnswer {
            member_id: r.member_id.clone(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            assignment: needs_assignment.then_some(current.assigned),
        }
    }

    /// A member joins, or keeps its session alive and updates its subscription.
    fn take_in(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        r: &HeartbeatRequest,
    ) -> Result<(), Refused> {
        if self.len() >= config.max_size && !self.facts.contains_key(&r.member_id) {
            let text = format!(
                "The consumer group has reached its maximum capacity of {} members.",
                config.max_size
            );
            return refused(ErrorCode::GROUP_MAX_SIZE_REACHED, text);
        }
        if let Some(name) = r.assignor.as_deref().filter(|a| !is_served(config, a)) {
            return refused(
                ErrorCode::UNSUPPORTED_ASSIGNOR,
                format!("ServerAssignor {name} is not supported."),
            );
        }
        match &r.instance_id {
            Some(instance) => self.take_static(r, instance)?,
            None => self.take_dynamic(r)?,
        }
        let before = self.facts.get(&r.member_id).cloned();
        let mut facts = before.clone().unwrap_or_default();
        update(&mut facts, r);
        let subscribes_anew =
            before.as_ref().is_none_or(|b| (&b.topics, &b.regex) != (&facts.topics, &facts.regex));
        if let Some(pattern) = facts.regex.clone().filter(|r| !self.regexes.contains_key(r)) {
            if self.regexes.len() >= PATTERNS_MAX {
                let text = format!("The group has {PATTERNS_MAX} different patterns, no more are allowed.");
                return refused(ErrorCode::INVALID_REGULAR_EXPRESSION, text);
            }
            if let Err(e) = Pattern::new(&pattern) {
                let text =
                    format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {e}.");
                return refused(ErrorCode::INVALID_REGULAR_EXPRESSION, text);
            }
            self.resolve(now, topics, &pattern);
        }
        if facts.regex.is_some() {
            self.note_visible_topics(&r.member_id, r.visible_topics.as_ref(), subscribes_anew);
        }
        if before.as_ref() != Some(&facts) {
            self.change(Change::Member(r.member_id.clone(), Some(Box::new(facts))));
        }
        if subscribes_anew {
            self.forget_regexes();
            self.bump();
        }
        Ok(())
    }

    fn take_dynamic(&mut self, r: &HeartbeatRequest) -> Result<(), Refused> {
        let is_there = self.facts.contains_key(&r.member_id);
        if !is_there && r.member_epoch != 0 {
            let text = format!("Member {} is not a member of the group.", r.member_id);
            return refused(ErrorCode::UNKNOWN_MEMBER_ID, text);
        }
        if is_there { self.check_epoch(&r.member_id, r.member_epoch, r.owned.as_ref()) } else { Ok(()) }
    }

    fn take_static(&mut self, r: &HeartbeatRequest, instance: &str) -> Result<(), Refused> {
        let Some(old) = self.static_ids.get(instance).cloned() else {
            return match r.member_epoch {
                0 => Ok(()),
                _ => refused(ErrorCode::UNKNOWN_MEMBER_ID, format!("Instance id {instance} is unknown.")),
            };
        };
        if r.member_epoch != 0 {
            self.check_instance(&r.member_id, instance)?;
            return self.check_epoch(&r.member_id, r.member_epoch, r.owned.as_ref());
        }
        let is_classic = self.facts.get(&old).is_some_and(|f| f.classic.is_some());
        if !is_classic && self.current_of(&old).epoch != LEAVES_FOR_NOW && old != r.member_id {
            let text = format!(
                "Static member {} with instance id {instance} cannot join the group because the instance id is owned by {old} member.",
                r.member_id
            );
            return refused(ErrorCode::UNRELEASED_INSTANCE_ID, text);
        }
        self.take_place(&old, &r.member_id);
        Ok(())
    }

    /// A static member is back under another member id, and inherits the state of the old id.
    pub(super) fn take_place(&mut self, old: &str, new: &str) {
        let (facts, target, current) =
            (self.facts.get(old).cloned(), self.targets.get(old).cloned(), self.current_of(old));
        self.remove(old);
        self.change(Change::Member(new.to_string(), facts.map(Box::new)));
        self.change(Change::Target(new.to_string(), target));
        let current = Current { epoch: 0, previous_epoch: 0, ..current };
        self.change(Change::Current(new.to_string(), Some(current)));
    }

    pub(super) fn check_instance(&self, member: &str, instance: &str) -> Result<(), Refused> {
        match self.static_ids.get(instance) {
            None => refused(ErrorCode::UNKNOWN_MEMBER_ID, format!("Instance id {instance} is unknown.")),
            Some(id) if id != member => refused(
                ErrorCode::FENCED_INSTANCE_ID,
                format!("Static member {member} with instance id {instance} was fenced by member {id}."),
            ),
            Some(_) => Ok(()),
        }
    }

    fn check_epoch(&self, member: &str, epoch: i32, owned: Option<&Parts>) -> Result<(), Refused> {
        let current = self.current_of(member);
        // A member that rejoins gives up what it had; a member that missed a response still has the previous epoch.
        let owns_no_more = match owned {
            Some(owned) => owned.is_subset_of(&current.assigned),
            // The same heartbeat has raised the epoch, so there was nothing to revoke.
            None => self.timers.get(member).is_some_and(|t| t.unlisted_epoch == Some(epoch)),
        };
        let missed_one = epoch == current.previous_epoch && owns_no_more;
        if epoch == 0 || epoch == current.epoch || missed_one || wrong::is(Rule::MemberEpochIgnored) {
            return Ok(());
        }
        let than = if epoch > current.epoch { "greater" } else { "smaller" };
        let text = format!(
            "The consumer group member has a {than} member epoch ({epoch}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
            current.epoch
        );
        refused(ErrorCode::FENCED_MEMBER_EPOCH, text)
    }

    fn leave(&mut self, r: &HeartbeatRequest) -> Result<(), Refused> {
        match &r.instance_id {
            Some(instance) => self.check_instance(&r.member_id, instance)?,
            None if !self.facts.contains_key(&r.member_id) => {
                let text = format!("Member {} is not a member of the group.", r.member_id);
                return refused(ErrorCode::UNKNOWN_MEMBER_ID, text);
            }
            None => {}
        }
        if r.member_epoch == LEAVES_FOR_NOW && r.instance_id.is_some() {
            // The member's partitions are kept for it until its session ends.
            let current = self.current_of(&r.member_id);
            let current = Current {
                epoch: LEAVES_FOR_NOW,
                previous_epoch: current.epoch,
                revoking: Parts::default(),
                ..current
            };
            self.change(Change::Current(r.member_id.clone(), Some(current)));
            // Only the session timeout applies from now on.
            if let Some(t) = self.timers.get_mut(&r.member_id) {
                t.revoke = None;
            }
            return Ok(());
        }
        self.expel(&r.member_id);
        Ok(())
    }
}

fn is_served(config: &ConsumerConfig, name: &str) -> bool {
    Assignor::of_name(name).is_some_and(|a| config.assignors.contains(&Some(a)))
}

/// Overwrites the member's facts with the fields that the request has.
fn update(f: &mut Facts, r: &HeartbeatRequest) {
    f.client_id.clone_from(&r.client_id);
    f.client_host.clone_from(&r.client_host);
    f.classic = None;
    if r.instance_id.is_some() {
        f.instance_id.clone_from(&r.instance_id);
    }
    if r.rack_id.is_some() {
        f.rack_id.clone_from(&r.rack_id);
    }
    if let Some(ms) = r.rebalance_timeout_ms {
        f.rebalance_timeout_ms = ms;
    }
    if r.assignor.is_some() {
        f.assignor.clone_from(&r.assignor);
    }
    if let Some(topics) = &r.topics {
        f.topics.clone_from(topics);
        f.topics.sort_unstable();
        f.topics.dedup();
    }
    if let Some(pattern) = &r.regex {
        // An empty pattern removes the pattern.
        f.regex = Some(pattern.clone()).filter(|p| !p.is_empty());
    }
}
