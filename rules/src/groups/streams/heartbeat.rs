//! StreamsGroupHeartbeat: the one request with which a member of a streams group joins, stays and leaves.
//!
//! Invariant: a heartbeat that is refused changes nothing.

use super::{
    Endpoint, Layout, MemberFacts, Status, StatusCode, StreamsConfig, StreamsGroup, StreamsMember, Task,
    Tasks, Topology,
};
use crate::clock::Now;
use crate::groups::consumer::{Refused, Topics};
use crate::groups::journal::{
    RECORD_BYTES, RecordKey, fenced_member, group_is_full, refusal, sign, unknown_member,
};
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const JOINS: i32 = 0;
/// The epoch of a static member that will be back. Any other negative one leaves for good.
const AWAY: i32 = -2;

/// The tasks that a member says that it has: partitions by the id of their subtopology.
#[derive(Clone, Debug, Default)]
pub struct Owned {
    pub active: Vec<(String, Vec<i32>)>,
    pub standby: Vec<(String, Vec<i32>)>,
}

#[derive(Clone, Debug, Default)]
pub struct StreamsBeat {
    pub member: String,
    pub epoch: i32,
    pub endpoints_epoch: i32,
    pub client_id: String,
    pub client_host: String,
    pub shuts_down: bool,
    /// A steady member leaves these out.
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<Arc<Topology>>,
    pub owned: Option<Owned>,
    pub process: Option<String>,
    pub endpoint: Option<Endpoint>,
    pub tags: Option<BTreeMap<String, String>>,
}

impl StreamsBeat {
    fn facts(&self, before: Option<&StreamsMember>) -> MemberFacts {
        let before = before.map(|member| member.facts.clone()).unwrap_or_default();
        MemberFacts {
            instance: self.instance.clone().or(before.instance),
            rack: self.rack.clone().or(before.rack),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            topology_epoch: self.topology.as_ref().map_or(before.topology_epoch, |topology| topology.epoch),
            process: self.process.clone().unwrap_or(before.process),
            endpoint: self.endpoint.clone().or(before.endpoint.filter(|_| self.epoch != JOINS)),
            tags: self.tags.clone().unwrap_or(before.tags),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointTasks {
    pub endpoint: Endpoint,
    pub tasks: Tasks,
}

#[derive(Clone, Debug, Default)]
pub struct StreamsBeatAnswer {
    pub epoch: i32,
    pub interval_ms: i32,
    pub statuses: Vec<Status>,
    /// `None`: unchanged.
    pub tasks: Option<Tasks>,
    pub endpoints_epoch: i32,
    /// `None` if the member knows those of this epoch.
    pub endpoints: Option<Vec<EndpointTasks>>,
    pub topology: Arc<Topology>,
    pub layout: Arc<Layout>,
}

impl StreamsGroup {
    /// About the bytes that a heartbeat would add, without the topology. `name_bytes`: of the group's name, which each record has.
    pub fn growth(&self, beat: &StreamsBeat, name_bytes: usize) -> usize {
        match self.members.get(&beat.member) {
            Some(member) => beat.facts(Some(member)).bytes().saturating_sub(member.facts.bytes()),
            None => beat.facts(None).bytes() + RECORD_BYTES + name_bytes + beat.member.len(),
        }
    }

    pub fn heartbeat(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &StreamsConfig,
        beat: &StreamsBeat,
    ) -> Result<StreamsBeatAnswer, Refused> {
        let replaced = self.admit(config, beat)?;
        if beat.epoch < 0 {
            self.leave(beat);
            return Ok(StreamsBeatAnswer { epoch: beat.epoch, ..StreamsBeatAnswer::default() });
        }

        self.lay_out(topics);
        let owned = beat.owned.as_ref().map(|owned| self.known_tasks(owned)).transpose()?;
        self.check_epoch(beat, owned.as_ref())?;
        self.check_topology(beat)?;

        if self.is_empty() && config.initial_delay_ms > 0 {
            self.delayed_until_ms = Some(now.mono_ms + i64::from(config.initial_delay_ms));
        }
        self.delayed_until_ms.take_if(|until_ms| *until_ms <= now.mono_ms);
        let must_assign = self.take_in(beat, replaced);
        let signature = sign(self.layout.signature(), &config.standbys.to_be_bytes());
        if must_assign || signature != self.epochs.signature {
            self.epochs.group += 1;
            self.epochs.signature = signature;
            self.changed.insert(RecordKey::StreamsGroup);
        }
        if self.epochs.group > self.epochs.target && self.delayed_until_ms.is_none() {
            self.update_targets(config);
        }

        let has_other_tasks = self.reconcile(now, &beat.member, owned.as_ref());
        self.sessions.set(&beat.member, now.mono_ms + i64::from(config.session_timeout_ms));
        if beat.shuts_down {
            self.shutdown_by.get_or_insert_with(|| beat.member.clone());
        }

        let member = self.members.get(&beat.member).ok_or_else(|| unknown_member(&beat.member))?;
        // Kafka does not repeat an assignment whose answer was lost.
        let may_not_know = beat.epoch == JOINS || owned.is_some_and(|owned| owned != member.assigned);
        Ok(StreamsBeatAnswer {
            epoch: member.epoch,
            interval_ms: config.heartbeat_interval_ms,
            statuses: self.statuses(member),
            tasks: (has_other_tasks || may_not_know).then(|| member.assigned.clone()),
            endpoints_epoch: self.epochs.endpoints,
            endpoints: (beat.endpoints_epoch != self.epochs.endpoints || beat.epoch == JOINS)
                .then(|| self.endpoints()),
            topology: self.topology.clone(),
            layout: self.layout.clone(),
        })
    }

    /// Checks who sends the heartbeat. Returns the id of the static member whose place it takes.
    fn admit(&self, config: &StreamsConfig, beat: &StreamsBeat) -> Result<Option<String>, Refused> {
        let of_instance = |(_, member): &(&String, &StreamsMember)| member.facts.instance == beat.instance;
        let holder = beat.instance.as_ref().and_then(|_| self.members.iter().find(of_instance));
        let is_known = self.members.contains_key(&beat.member);

        match holder {
            Some((id, _)) if *id == beat.member => Ok(None),
            Some((id, member)) if beat.epoch == JOINS && member.epoch == AWAY && !is_known => {
                Ok(Some(id.clone()))
            }
            Some(_) if beat.epoch == JOINS => Err(refusal(
                ErrorCode::UNRELEASED_INSTANCE_ID,
                "Another member has this instance id, and has not left.",
            )),
            Some(_) => {
                Err(refusal(ErrorCode::FENCED_INSTANCE_ID, "Another member has taken this instance id."))
            }
            None if beat.epoch != JOINS && (!is_known || beat.instance.is_some()) => {
                Err(unknown_member(&beat.member))
            }
            None if !is_known && self.members.len() >= config.members_max => {
                Err(group_is_full(config.members_max))
            }
            None => Ok(None),
        }
    }

    fn known_tasks(&self, owned: &Owned) -> Result<Tasks, Refused> {
        let known = |listed: &[(String, Vec<i32>)]| {
            let mut tasks = BTreeSet::new();
            for (id, partitions) in listed {
                let index = self.topology.index_of(id);
                let count = index.and_then(|index| self.layout.tasks.get(usize::from(index)));
                let exist = count
                    .is_some_and(|count| partitions.iter().all(|partition| (0..*count).contains(partition)));
                if !exist && self.layout.status.is_none() {
                    return Err(refusal(
                        ErrorCode::INVALID_REQUEST,
                        "The member names a task that the topology lacks.",
                    ));
                }
                tasks.extend(
                    partitions
                        .iter()
                        .filter_map(|partition| Some(Task { subtopology: index?, partition: *partition })),
                );
            }
            Ok(tasks)
        };
        Ok(Tasks { active: known(&owned.active)?, standby: known(&owned.standby)? })
    }

    /// The previous epoch is good if the answer with the current one may have been lost.
    fn check_epoch(&self, beat: &StreamsBeat, owned: Option<&Tasks>) -> Result<(), Refused> {
        let Some(member) = self.members.get(&beat.member).filter(|_| beat.epoch != JOINS) else {
            return Ok(());
        };
        let has_nothing_else = |owned: &Tasks| {
            // A standby may have become active with that answer.
            let standby = &owned.standby - &member.assigned.active;
            Tasks { active: owned.active.clone(), standby }.is_within(&member.assigned)
        };
        let has_missed_answer =
            member.epoch > 0 && beat.epoch == member.previous_epoch && owned.is_some_and(has_nothing_else);
        (beat.epoch == member.epoch || has_missed_answer)
            .then_some(())
            .ok_or_else(|| fenced_member(beat.epoch, member.epoch))
    }

    fn check_topology(&self, beat: &StreamsBeat) -> Result<(), Refused> {
        let is_other = |sent: &Arc<Topology>| sent.epoch >= self.topology.epoch && *sent != self.topology;
        if beat.topology.as_ref().is_some_and(is_other) {
            let message =
                "The group has another topology, and that cannot be changed. Use a new application.id.";
            return Err(refusal(ErrorCode::INVALID_REQUEST, message));
        }
        Ok(())
    }

    /// True if the tasks must be assigned anew.
    fn take_in(&mut self, beat: &StreamsBeat, replaced: Option<String>) -> bool {
        if let Some((id, member)) = replaced.and_then(|id| self.members.remove_entry(&id)) {
            self.sessions.clear(&id);
            self.changed.insert(RecordKey::StreamsMember(id));
            self.members.insert(beat.member.clone(), member);
            self.changed.insert(RecordKey::StreamsMember(beat.member.clone()));
        }

        let before = self.members.get(&beat.member);
        let facts = beat.facts(before);
        if before.is_some_and(|member| member.facts == facts) {
            return false;
        }

        let must_assign = before.is_none_or(|member| member.facts.process != facts.process);
        let member = self.members.entry(beat.member.clone()).or_default();
        self.epochs.endpoints += i32::from(member.facts.endpoint != facts.endpoint);
        member.facts = facts;
        self.changed.extend([RecordKey::StreamsGroup, RecordKey::StreamsMember(beat.member.clone())]);
        must_assign
    }

    fn leave(&mut self, beat: &StreamsBeat) {
        if beat.shuts_down {
            self.shutdown_by.get_or_insert_with(|| beat.member.clone());
        }

        match self.members.get_mut(&beat.member).filter(|_| beat.epoch == AWAY) {
            Some(member) => {
                member.epoch = AWAY;
                member.revoking = Tasks::default();
                self.revocations.clear(&beat.member);
                self.changed.insert(RecordKey::StreamsMember(beat.member.clone()));
            }
            None => self.remove(&beat.member),
        }
    }

    fn statuses(&self, member: &StreamsMember) -> Vec<Status> {
        let mut all = Vec::new();
        if member.facts.topology_epoch < self.topology.epoch {
            let detail =
                format!("The group's topology has epoch {}, and the member's is older.", self.topology.epoch);
            all.push(Status { code: StatusCode::StaleTopology, detail });
        }
        if self.delayed_until_ms.is_some() {
            let detail = "The first assignment waits for streams.initial.rebalance.delay.ms.".to_string();
            all.push(Status { code: StatusCode::AssignmentDelayed, detail });
        }

        all.extend(self.layout.status.clone());
        all.extend(self.shutdown_by.iter().map(|id| Status {
            code: StatusCode::ShutdownApplication,
            detail: format!(
                "The member {id} has met a fatal error, and asks the whole application to shut down."
            ),
        }));
        all
    }

    fn endpoints(&self) -> Vec<EndpointTasks> {
        let mut by_endpoint: BTreeMap<&Endpoint, Tasks> = BTreeMap::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.facts.endpoint else { continue };
            let tasks = by_endpoint.entry(endpoint).or_default();
            tasks.active.extend(&member.assigned.active);
            tasks.standby.extend(&member.assigned.standby);
        }
        by_endpoint
            .into_iter()
            .map(|(endpoint, tasks)| EndpointTasks { endpoint: endpoint.clone(), tasks })
            .collect()
    }
}
