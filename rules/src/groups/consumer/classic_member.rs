//! Members that speak the classic protocol in a group of the consumer protocol.
//!
//! Their generation is their member epoch. They report what they own with JoinGroup, get their assignment with SyncGroup, and
//! learn of a rebalance with Heartbeat. No request waits for another member. Part of `ConsumerGroup`.

use super::embedded::{self, PROTOCOL_TYPE};
use super::heartbeat::Refused;
use super::{Change, ClassicFacts, ConsumerConfig, ConsumerGroup, Facts, MemberState, Topics};
use crate::clock::Now;
use crate::groups::GroupResult;
use crate::groups::classic::{JoinAnswer, JoinRequest, SyncAnswer};
use protocol::ErrorCode;
use std::collections::BTreeMap;

fn code(r: Refused) -> ErrorCode {
    r.code
}

impl ConsumerGroup {
    /// The member behind a classic request.
    fn classic_member(&self, member: &str, instance: Option<&str>) -> GroupResult<(&Facts, &ClassicFacts)> {
        if let Some(i) = instance {
            self.check_instance(member, i).map_err(code)?;
        }
        let facts = self.facts.get(member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        Ok((facts, facts.classic.as_ref().ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?))
    }

    fn supports(&self, protocols: &[(String, bytes::Bytes)]) -> bool {
        let mut known: BTreeMap<&str, usize> = BTreeMap::new();
        let mut members = 0;
        for c in self.facts.values().filter_map(|f| f.classic.as_ref()) {
            members += 1;
            c.protocols.iter().for_each(|(n, _)| *known.entry(n).or_default() += 1);
        }
        protocols.iter().any(|(n, _)| known.get(n.as_str()).copied().unwrap_or(0) == members)
    }

    pub fn join(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        r: &JoinRequest,
    ) -> JoinAnswer {
        let joined = self.whole(|g| g.try_join(now, topics, config, r));
        joined.unwrap_or_else(|(e, id)| JoinAnswer::error(e, &id))
    }

    fn try_join(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        r: &JoinRequest,
    ) -> Result<JoinAnswer, (ErrorCode, String)> {
        let is_new = r.member_id.is_empty();
        let id = if is_new { r.fresh_id.clone() } else { r.member_id.clone() };
        let fail = |e| (e, r.member_id.clone());
        if self.len() >= config.max_size && !self.facts.contains_key(&id) {
            return Err(fail(ErrorCode::GROUP_MAX_SIZE_REACHED));
        }
        if r.protocol_type != PROTOCOL_TYPE || !self.supports(&r.protocols) {
            return Err(fail(ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
        }
        let first = r.protocols.first().and_then(|(name, m)| Some((name, embedded::subscription(m)?)));
        let Some((protocol, subscription)) = first else {
            return Err(fail(ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
        };
        if is_new && r.instance_id.is_none() && r.require_known_member {
            return Err((ErrorCode::MEMBER_ID_REQUIRED, id));
        }
        match r.instance_id.as_deref().map(|i| (i, self.static_ids.get(i).cloned())) {
            Some((_, Some(old))) if is_new => self.take_place(&old, &id),
            Some((instance, _)) if !is_new => self.check_instance(&id, instance).map_err(|e| fail(e.code))?,
            _ => {}
        }
        let before = self.facts.get(&id).cloned();
        let facts = Facts {
            instance_id: r.instance_id.clone(),
            rack_id: subscription.rack_id.clone(),
            client_id: r.client_id.clone(),
            client_host: r.client_host.clone(),
            topics: subscription.topics.clone(),
            regex: None,
            rebalance_timeout_ms: r.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicFacts {
                session_timeout_ms: r.session_timeout_ms,
                protocols: r.protocols.clone(),
            }),
        };
        if before.as_ref() != Some(&facts) {
            self.change(Change::Member(id.clone(), Some(Box::new(facts.clone()))));
        }
        if before.is_none_or(|b| b.topics != facts.topics) {
            self.bump();
        }
        self.follow_metadata(now, topics, config);
        self.update_target(topics, config);
        let owned = embedded::parts(subscription.owned.into_iter(), topics);
        self.reconcile(topics, &id, Some(&owned));
        self.touch(now, config, &id);
        if let Some(t) = self.timers.get_mut(&id) {
            t.join = None;
            t.sync = Some(now.mono_ms + i64::from(r.rebalance_timeout_ms));
        }
        Ok(JoinAnswer {
            generation: self.current_of(&id).epoch,
            protocol_type: Some(PROTOCOL_TYPE.to_string()),
            protocol: Some(protocol.clone()),
            member_id: id,
            ..JoinAnswer::default()
        })
    }

    /// Whether the member must rejoin: to learn a new epoch, to confirm a revocation, or to get partitions that are free now.
    fn must_join(&self, member: &str) -> bool {
        let current = self.current_of(member);
        match current.state {
            _ if current.epoch < self.group_epoch() => true,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !self.waits_for_others(member),
            MemberState::Stable => false,
        }
    }

    fn expect_join(&mut self, now: Now, member: &str) {
        let timeout = self.facts.get(member).map_or(0, |f| i64::from(f.rebalance_timeout_ms));
        if let Some(t) = self.timers.get_mut(member) {
            t.join.get_or_insert(now.mono_ms + timeout);
        }
    }

    pub fn sync(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ConsumerConfig,
        (member, instance, generation): (&str, Option<&str>, i32),
        (protocol_type, protocol): (Option<&str>, Option<&str>),
    ) -> SyncAnswer {
        let fail = |error| SyncAnswer { error, ..SyncAnswer::default() };
        let classic = match self.classic_member(member, instance) {
            Ok((_, classic)) => classic.clone(),
            Err(e) => return fail(e),
        };
        let current = self.current_of(member);
        if current.epoch != generation {
            return fail(ErrorCode::ILLEGAL_GENERATION);
        }
        let chosen = classic.protocols.first();
        let is_other = protocol_type.is_some_and(|t| t != PROTOCOL_TYPE)
            || protocol.is_some_and(|p| chosen.is_none_or(|(n, _)| n != p));
        if is_other {
            return fail(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        // A member that must still revoke has joined for this epoch: it first needs the assignment that it keeps.
        if current.epoch < self.group_epoch() && current.state != MemberState::Unrevoked {
            self.expect_join(now, member);
            return fail(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.touch(now, config, member);
        if let Some(t) = self.timers.get_mut(member) {
            t.sync = None;
        }
        let version = chosen.and_then(|(_, m)| embedded::subscription(m)).map_or(0, |s| s.version);
        SyncAnswer {
            error: ErrorCode::NONE,
            protocol_type: protocol_type.map(str::to_string),
            protocol: protocol.map(str::to_string),
            assignment: embedded::assignment(&current.assigned, topics, version),
        }
    }

    pub fn classic_heartbeat(
        &mut self,
        now: Now,
        config: &ConsumerConfig,
        (member, instance, generation): (&str, Option<&str>, i32),
    ) -> ErrorCode {
        if let Err(e) = self.classic_member(member, instance) {
            return e;
        }
        if self.current_of(member).epoch != generation {
            return ErrorCode::ILLEGAL_GENERATION;
        }
        self.touch(now, config, member);
        if self.must_join(member) {
            self.expect_join(now, member);
            return ErrorCode::REBALANCE_IN_PROGRESS;
        }
        ErrorCode::NONE
    }

    /// Members of the classic protocol leave, or an administrator removes them by instance id.
    pub fn classic_leave(&mut self, leavers: &[(String, Option<String>)]) -> Vec<ErrorCode> {
        let mut is_changed = false;
        let one = |(id, instance): &(String, Option<String>)| {
            let id = match instance {
                Some(i) if id.is_empty() => self.static_ids.get(i).cloned().unwrap_or_default(),
                _ => id.clone(),
            };
            if let Err(e) = self.classic_member(&id, instance.as_deref()) {
                return e;
            }
            self.remove(&id);
            is_changed = true;
            ErrorCode::NONE
        };
        let codes = leavers.iter().map(one).collect();
        if is_changed {
            self.bump();
        }
        codes
    }

    /// Whether a commit may be written. `knows_epochs`: OffsetCommit from version 9 on.
    pub fn check_commit(
        &self,
        member: &str,
        epoch: i32,
        is_txn: bool,
        knows_epochs: bool,
    ) -> GroupResult<()> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let facts = self.facts.get(member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if !is_txn && facts.classic.is_none() && !knows_epochs {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        self.check_same_epoch(member, epoch)
    }

    /// Checks an OffsetFetch that names a member.
    pub fn check_fetch(&self, member: &str, epoch: i32) -> GroupResult<()> {
        if !self.facts.contains_key(member) {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        self.check_same_epoch(member, epoch)
    }

    fn check_same_epoch(&self, member: &str, epoch: i32) -> GroupResult<()> {
        let is_classic = self.facts.get(member).is_some_and(|f| f.classic.is_some());
        match epoch == self.current_of(member).epoch {
            true => Ok(()),
            false if is_classic => Err(ErrorCode::ILLEGAL_GENERATION),
            false => Err(ErrorCode::STALE_MEMBER_EPOCH),
        }
    }
}
