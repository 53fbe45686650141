//! Converts a running group to the consumer protocol when the first such member joins, and back when the last one leaves.
//!
//! Invariant: the conversion alone takes no partition from any member, and the next rebalance continues from there.
//!
//! Called by the group coordinator.

use super::embedded::{self, PROTOCOL_TYPE};
use super::{
    Change, ClassicFacts, ConsumerConfig, ConsumerGroup, Current, Facts, MemberState, Parts, Topics,
};
use crate::clock::Now;
use crate::groups::classic::{Group, Persist, PersistedMember};

/// The members of a classic group: id, facts and assigned partitions.
type Members = Vec<(String, Facts, Parts)>;

fn members<T>(g: &Group<T>, topics: &Topics) -> Option<Members> {
    let of = |(m, protocols): (PersistedMember, Vec<(String, bytes::Bytes)>)| {
        let (_, metadata) = protocols.first()?;
        let subscription = embedded::subscription(metadata)?;
        let facts = Facts {
            instance_id: m.instance_id,
            rack_id: subscription.rack_id,
            client_id: m.client_id,
            client_host: m.client_host,
            topics: subscription.topics,
            regex: None,
            rebalance_timeout_ms: m.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicFacts { session_timeout_ms: m.session_timeout_ms, protocols }),
        };
        Some((m.member_id, facts, embedded::assigned(&m.assignment, topics)?))
    };
    let protocols = |m: &PersistedMember| g.members.get(&m.member_id).map(|m| m.protocols.clone());
    let all = g.record(false).members.into_iter();
    all.map(|m| {
        let protocols = protocols(&m).unwrap_or_default();
        of((m, protocols))
    })
    .collect()
}

/// Whether a classic group can take members of the new protocol.
pub fn can_upgrade<T>(g: &Group<T>, topics: &Topics, config: &ConsumerConfig) -> bool {
    config.migration.upgrade
        && g.protocol_type() == Some(PROTOCOL_TYPE)
        && g.member_count() <= config.max_size
        && members(g, topics).is_some()
}

impl ConsumerGroup {
    /// Takes over a classic group's members with their assignments.
    pub fn upgrade<T>(&mut self, now: Now, topics: &Topics, config: &ConsumerConfig, from: &Group<T>) {
        let epoch = from.generation();
        for (id, facts, assigned) in members(from, topics).unwrap_or_default() {
            self.change(Change::Member(id.clone(), Some(Box::new(facts))));
            self.change(Change::Target(id.clone(), Some(assigned.clone())));
            let current = Current {
                epoch,
                previous_epoch: epoch,
                state: MemberState::Stable,
                assigned,
                revoking: Parts::default(),
            };
            self.change(Change::Current(id.clone(), Some(current)));
            self.touch(now, config, &id);
        }
        self.change(Change::TargetEpoch(Some(epoch)));
        self.change(Change::Epoch(Some((epoch, 0))));
    }

    /// Whether only members of the classic protocol are left, and the policy allows the downgrade.
    pub fn must_downgrade(&self, config: &ConsumerConfig) -> bool {
        config.migration.downgrade && !self.is_empty() && !self.has_new_members()
    }

    pub fn has_new_members(&self) -> bool {
        self.facts.values().any(|f| f.classic.is_none())
    }

    /// The group as a classic group: the one record that replaces all records of this group.
    pub fn downgraded(&self, now: Now, topics: &Topics) -> Persist {
        let supported = |name: &String| {
            let knows =
                |f: &Facts| f.classic.as_ref().is_some_and(|c| c.protocols.iter().any(|(n, _)| n == name));
            self.facts.values().all(knows)
        };
        let protocols = self.facts.values().filter_map(|f| f.classic.as_ref()).flat_map(|c| &c.protocols);
        let protocol = protocols.map(|(n, _)| n).find(|n| supported(n)).cloned();
        let member = |(id, f): (&String, &Facts)| {
            let classic = f.classic.clone().unwrap_or_default();
            let of = |(n, _): &&(String, bytes::Bytes)| Some(n) == protocol.as_ref();
            let subscription = classic.protocols.iter().find(of).map(|(_, m)| m.clone()).unwrap_or_default();
            let version = embedded::subscription(&subscription).map_or(0, |s| s.version);
            let target = self.targets.get(id).cloned().unwrap_or_default();
            PersistedMember {
                member_id: id.clone(),
                instance_id: f.instance_id.clone(),
                client_id: f.client_id.clone(),
                client_host: f.client_host.clone(),
                rebalance_timeout_ms: f.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription,
                assignment: embedded::assignment(&target, topics, version),
            }
        };
        Persist {
            number: 0,
            // The epoch that the members have: the last member to leave raised the group epoch, but no member reached that.
            generation: self.target_epoch(),
            protocol_type: PROTOCOL_TYPE.to_string(),
            leader: self.facts.keys().next().cloned(),
            state_ms: now.wall_ms,
            members: self.facts.iter().map(member).collect(),
            protocol,
        }
    }
}
