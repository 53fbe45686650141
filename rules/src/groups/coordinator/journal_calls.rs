//! The requests to share groups and streams groups, and how they are decided. Part of the group coordinator.
//!
//! Invariant: a name is of one type of group. Only an empty group changes between classic and streams, and it keeps its offsets.

use super::journaled::{Body, Journaled};
use super::{Coordinator, OffsetList};
use crate::clock::Now;
use crate::groups::consumer::Refused;
use crate::groups::journal::{RECORD_BYTES, RecordKey, refusal};
use crate::groups::offsets::SHARE_EPOCH;
use crate::groups::share::{Place, ShareBeat, ShareBeatAnswer, ShareGroup, ShareGroupView, ShareState};
use crate::groups::streams::{StreamsBeat, StreamsBeatAnswer, StreamsGroup, StreamsGroupView};
use crate::groups::{CommittedOffset, Group};
use protocol::{ErrorCode, Uuid};

/// Where a share group is in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    pub place: Place,
    /// -1 before the group's first start.
    pub start: i64,
    /// Offsets from the start on that are finished.
    pub finished: i64,
    pub leader_epoch: i32,
}

#[derive(Debug)]
pub enum ShareCall {
    Heartbeat(ShareBeat),
    Describe,
    Offsets,
    /// Creates the group if there is none.
    Reset(Vec<(Place, i64)>),
    /// Answered with the topics that the group had.
    Forget(Vec<Uuid>),
    Load {
        place: Place,
        holder: i32,
        leader_epoch: i32,
    },
    Store {
        place: Place,
        state: ShareState,
    },
}

#[derive(Debug)]
pub enum Call {
    Share(ShareCall),
    StreamsHeartbeat(StreamsBeat),
    DescribeStreams,
}

impl Call {
    /// Whether its answer grows with the group.
    pub(super) fn lists(&self) -> bool {
        matches!(self, Call::Share(ShareCall::Describe | ShareCall::Offsets) | Call::DescribeStreams)
    }
}

#[derive(Debug)]
pub enum Answer {
    Done,
    ShareHeartbeat(ShareBeatAnswer),
    ShareGroup(ShareGroupView),
    ShareOffsets(Vec<ShareOffset>),
    Forgotten(Vec<Uuid>),
    Loaded(ShareState),
    StreamsHeartbeat(StreamsBeatAnswer),
    StreamsGroup(StreamsGroupView),
}

fn no_memory() -> Refused {
    refusal(ErrorCode::GROUP_MAX_SIZE_REACHED, "The group, or all groups, hold as much memory as they may.")
}

impl<T> Coordinator<T> {
    pub(super) fn decide(&mut self, now: Now, name: &str, call: Call) -> Result<Answer, Refused> {
        match call {
            Call::Share(call) => self.decide_for_share(now, name, call),
            Call::StreamsHeartbeat(beat) => {
                self.streams_heartbeat(now, name, &beat).map(Answer::StreamsHeartbeat)
            }
            Call::DescribeStreams => match self.journaled.get_mut(name).map(|group| &mut group.body) {
                Some(Body::Streams(group)) => Ok(Answer::StreamsGroup(group.view(&self.topics))),
                _ => Err(self.not_found(name, "streams")),
            },
        }
    }

    fn exists(&self, name: &str) -> bool {
        self.journaled.contains_key(name)
            || self.is_modern(name)
            || self.groups.contains_key(name)
            || self.pending.has_group(name)
    }

    fn not_found(&self, name: &str, kind: &str) -> Refused {
        let message = match self.exists(name) {
            true => format!("Group {name} is not a {kind} group."),
            false => format!("Group {name} not found."),
        };
        refusal(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    fn decide_for_share(&mut self, now: Now, name: &str, call: ShareCall) -> Result<Answer, Refused> {
        let creates = matches!(call, ShareCall::Heartbeat(ShareBeat { epoch: 0, .. }) | ShareCall::Reset(_));
        let fresh = (creates && !self.exists(name)).then(ShareGroup::new);
        let known = self.journaled.get(name).and_then(Journaled::share);
        let group = known.or(fresh.as_ref()).ok_or_else(|| self.not_found(name, "share"))?;

        let partitions_of = |topic: Uuid| {
            self.topics.name(topic).and_then(|name| self.topics.by_name(name)).map_or(0, |(_, count)| count)
        };
        let growth = match &call {
            ShareCall::Heartbeat(beat) => group.growth(&self.topics, beat, name.len()),
            ShareCall::Reset(starts) => {
                let topics =
                    std::collections::BTreeSet::from_iter(starts.iter().map(|(place, _)| place.topic));
                let fresh = topics.into_iter().filter(|topic| !group.has_topic(*topic));
                fresh.map(|topic| partitions_of(topic) as usize * (RECORD_BYTES + name.len())).sum()
            }
            _ => 0,
        };
        if self.is_full(name, growth + usize::from(fresh.is_some())) {
            return Err(no_memory());
        }

        self.journaled.extend(fresh.map(|group| (name.to_string(), Journaled::new(Body::Share(group)))));
        let Some(Body::Share(group)) = self.journaled.get_mut(name).map(|group| &mut group.body) else {
            return Err(self.not_found(name, "share"));
        };
        let coded = |code: ErrorCode| refusal(code, "");
        match call {
            ShareCall::Heartbeat(beat) => {
                let config = self.topics.share_config(name, self.config.share);
                group.heartbeat(now, &self.topics, &config, beat).map(Answer::ShareHeartbeat)
            }
            ShareCall::Describe => Ok(Answer::ShareGroup(group.view())),
            ShareCall::Offsets => {
                let offset = |(place, state): (&Place, &ShareState)| ShareOffset {
                    place: *place,
                    start: state.start,
                    finished: state.finished(),
                    leader_epoch: state.leader_epoch,
                };
                Ok(Answer::ShareOffsets(group.states().iter().map(offset).collect()))
            }
            ShareCall::Reset(starts) => {
                group.check_empty()?;
                starts
                    .into_iter()
                    .for_each(|(place, start)| group.reset(place, partitions_of(place.topic), start));
                Ok(Answer::Done)
            }
            ShareCall::Forget(mut topics) => {
                group.check_empty()?;
                topics.retain(|topic| group.has_topic(*topic));
                topics.iter().for_each(|topic| group.forget_topic(*topic));
                Ok(Answer::Forgotten(topics))
            }
            ShareCall::Load { place, holder, leader_epoch } => {
                group.load(place, holder, leader_epoch).map(Answer::Loaded).map_err(coded)
            }
            ShareCall::Store { place, state } => {
                group.store(place, state).map(|()| Answer::Done).map_err(coded)
            }
        }
    }

    fn streams_heartbeat(
        &mut self,
        now: Now,
        name: &str,
        beat: &StreamsBeat,
    ) -> Result<StreamsBeatAnswer, Refused> {
        let config = self.config.streams.of_group(&self.topics, name);
        let known = self.journaled.get(name).and_then(Journaled::streams);
        if known.is_some_and(|group| self.is_full(name, group.growth(beat, name.len()))) {
            return Err(no_memory());
        }
        if let Some(Body::Streams(group)) = self.journaled.get_mut(name).map(|group| &mut group.body) {
            return group.heartbeat(now, &self.topics, &config, beat);
        }

        let is_taken = self.journaled.contains_key(name) || self.is_modern(name);
        let is_free = !is_taken && self.groups.get(name).is_none_or(Group::is_deserted);
        let topology =
            beat.topology.as_ref().filter(|_| is_free).ok_or_else(|| self.not_found(name, "streams"))?;
        let mut group = StreamsGroup::new(topology.clone());
        if self.is_full(name, topology.bytes() + group.growth(beat, name.len())) {
            return Err(no_memory());
        }
        let answer = group.heartbeat(now, &self.topics, &config, beat)?;

        // The committed offsets stay in `groups`.
        if let Some(classic) = self.groups.remove(name) {
            self.group_mut(name, now).offsets = classic.offsets;
            group.changed.insert(RecordKey::Classic);
        }
        self.journaled.insert(name.to_string(), Journaled::new(Body::Streams(group)));
        Ok(answer)
    }

    /// The start offsets of all share groups, as if they were committed offsets with `SHARE_EPOCH`.
    pub(super) fn share_starts(&self) -> impl Iterator<Item = (String, OffsetList)> {
        let offset = |(place, state): (&Place, &ShareState)| {
            let start = CommittedOffset {
                offset: state.start,
                leader_epoch: SHARE_EPOCH,
                metadata: String::new(),
                commit_ms: 0,
                expire_ms: -1,
            };
            Some((self.topics.name(place.topic)?.to_string(), place.partition, start))
        };
        let of_group = move |(name, group): (&String, &Journaled<T>)| {
            Some((name.clone(), group.share()?.states().iter().filter_map(offset).collect()))
        };
        self.journaled.iter().filter_map(of_group)
    }
}
