//! Copies the offsets that the source's groups have committed.
//!
//! Invariants:
//! - No offset passes what was copied of its partition.
//! - The source's leader epoch stays behind. In its place stands a mark, by which the coordinator lets a mirror replace only its own
//!   offsets.

use super::CALL;
use crate::mirror::{MirrorContext, check, within};
use client::source::CommittedOffset;
use client::{Bound, Client, ClientError, Isolation, Offsets, TopicPartition};
use lipno_broker::groups::commit_anywhere;
use lipno_broker::groups::{CommitItem, CommitRequest};
use lipno_broker::limits;
use metadata::Topic;
use protocol::ErrorCode;
use rules::groups::coordinator::records::is_too_long;
use rules::groups::offsets::COPIED_EPOCH;
use rules::mirror::choice::Choice;
use std::collections::BTreeMap;
use std::sync::Arc;
use wrong::Rule;

/// Unchanged offsets are committed again after so long, so that they do not expire while the source keeps them.
const RENEW_MS: i64 = 3_600_000;
/// The offsets in one commit.
const COMMITTED_MAX: usize = 1_000;

type GroupOffsets = BTreeMap<TopicPartition, CommittedOffset>;

/// The high watermarks of a topic's partitions here.
pub async fn own_ends(own: &Client<'_>, topic: &Topic) -> Result<Offsets, String> {
    let places = Vec::from_iter(
        (0..).zip(&topic.partitions).map(|(index, _)| TopicPartition::new(&topic.name, index)),
    );
    within(CALL, own.offsets(&places, Bound::End, Isolation::Uncommitted)).await
}

/// How far each topic was copied. It is asked once in a round, and only if an offset of the topic has changed.
struct CopiedEnds<'a> {
    own: &'a Client<'static>,
    topics: BTreeMap<&'a str, &'a Topic>,
    known: BTreeMap<&'a str, Result<Offsets, String>>,
}

impl CopiedEnds<'_> {
    fn start_of(&self, place: &TopicPartition) -> i64 {
        let mirrored = self.topics.get(place.topic.as_str()).and_then(|topic| topic.mirrored.as_ref());
        mirrored.map_or(0, |mirrored| mirrored.partition(place.partition).start)
    }

    /// `None` for a partition that is not copied.
    async fn of(&mut self, place: &TopicPartition) -> Result<Option<i64>, String> {
        let Some((&name, &topic)) = self.topics.get_key_value(place.topic.as_str()) else { return Ok(None) };
        if topic.mirrored_by().is_none() {
            return Ok(topic.mirrored.as_ref().and_then(|mirrored| mirrored.partition(place.partition).end));
        }

        if !self.known.contains_key(name) {
            self.known.insert(name, own_ends(self.own, topic).await);
        }
        let ends = self.known.get(name).map(Result::as_ref).transpose().map_err(String::clone)?;
        Ok(ends.and_then(|ends| ends.get(place).copied()))
    }
}

/// What was committed here, by group.
#[derive(Default)]
pub struct CopiedOffsets {
    groups: BTreeMap<String, GroupOffsets>,
    /// The topics that they were committed for. A deletion here takes a topic's offsets along.
    topics: Vec<protocol::ids::TopicId>,
    renew_ms: i64,
    /// The groups of the last round that the source has listed, but whose offsets the login may not see.
    refused: Vec<String>,
    /// Those with an offset below the start of its partition's copy.
    early: Vec<String>,
}

impl CopiedOffsets {
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let all = [
            (
                &self.refused,
                "are not copied, because the login lacks Describe on them; --groups can leave them out",
            ),
            (
                &self.early,
                "lie before the start of the copy, so the records in between can be read only at the source",
            ),
        ];
        let named = all.into_iter().filter(|(groups, _)| !groups.is_empty());
        named.map(|(groups, why)| format!("the offsets of the groups {:.600} {why}", check::listed(groups)))
    }

    /// With `is_final`, it waits for the source's transactions that are about to change an offset.
    pub async fn follow(
        &mut self,
        context: &MirrorContext,
        own: &Client<'static>,
        choice: &Choice,
        topics: &[Arc<Topic>],
        is_final: bool,
    ) -> Result<(), String> {
        let now_ms = context.broker.clock.mono_ms();
        let ids = Vec::from_iter(topics.iter().map(|topic| topic.id));
        if now_ms >= self.renew_ms || ids != self.topics {
            *self = CopiedOffsets { topics: ids, renew_ms: now_ms + RENEW_MS, ..CopiedOffsets::default() };
        }
        if topics.is_empty() {
            return Ok(());
        }

        let listed = within(CALL, context.source.client.groups()).await;
        let listed = listed.map_err(|why| format!("the source's groups cannot be listed: {why}"))?;
        let names = listed.into_iter().map(|group| group.name);
        let names = names.filter(|name| choice.takes_group(name) && name.len() <= limits::GROUP_ID_MAX);

        let topics = topics.iter().map(|topic| (topic.name.as_str(), &**topic)).collect();
        let mut ends = CopiedEnds { own, topics, known: BTreeMap::new() };
        let mut former = std::mem::take(&mut self.groups);
        let mut failures = Vec::new();
        self.refused.clear();
        self.early.clear();
        for name in Vec::from_iter(names) {
            let mut copied = former.remove(&name).unwrap_or_default();
            let followed = match within(CALL, offsets_at_source(context, &name, is_final)).await {
                Ok(Some(theirs)) => {
                    let is_early =
                        theirs.iter().any(|(place, committed)| committed.offset < ends.start_of(place));
                    self.early.extend(is_early.then(|| name.clone()));
                    follow_group(context, &name, theirs, &mut ends, &mut copied).await
                }
                Ok(None) => {
                    self.refused.push(name);
                    continue;
                }
                Err(why) => Err(why),
            };
            failures.extend(followed.err().map(|why| format!("{name:.100} ({why})")));
            self.groups.insert(name, copied);
        }

        if failures.is_empty() {
            Ok(())
        } else {
            Err(format!("the offsets of groups are not copied: {}", check::listed(&failures)))
        }
    }
}

/// `None` if the login may not see them.
async fn offsets_at_source(
    context: &MirrorContext,
    group: &str,
    is_final: bool,
) -> Result<Option<GroupOffsets>, ClientError> {
    match context.source.committed(group, is_final).await {
        // It was deleted meanwhile, or is of a kind that has no offsets.
        Err(error) if error.is(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(Some(GroupOffsets::new())),
        Err(error) if error.is(ErrorCode::GROUP_AUTHORIZATION_FAILED) => Ok(None),
        other => other.map(Some),
    }
}

async fn follow_group(
    context: &MirrorContext,
    group: &str,
    at_source: GroupOffsets,
    ends: &mut CopiedEnds<'_>,
    copied: &mut GroupOffsets,
) -> Result<(), String> {
    let mut changed = Vec::new();
    for (place, mut theirs) in at_source {
        if is_too_long(&theirs.metadata, context.broker.config.offset_metadata_max_bytes) {
            theirs.metadata.clear();
        }
        if copied.get(&place) == Some(&theirs) {
            continue;
        }

        let Some(end) = ends.of(&place).await? else { continue };
        if !wrong::is(Rule::OffsetPassesCopy) {
            theirs.offset = theirs.offset.min(end);
        }
        if copied.get(&place) != Some(&theirs) {
            changed.push((place, theirs));
        }
    }

    for some in changed.chunks(COMMITTED_MAX) {
        commit(context, group, some).await?;
        copied.extend(some.iter().cloned());
    }
    Ok(())
}

async fn commit(
    context: &MirrorContext,
    group: &str,
    offsets: &[(TopicPartition, CommittedOffset)],
) -> Result<(), String> {
    let item = |(place, committed): &(TopicPartition, CommittedOffset)| CommitItem {
        topic: place.topic.clone(),
        partition: place.partition,
        offset: committed.offset,
        leader_epoch: if wrong::is(Rule::CommittedEpochCopied) { 0 } else { COPIED_EPOCH },
        metadata: committed.metadata.clone(),
    };
    let items = offsets.iter().map(item).collect();
    let request = CommitRequest {
        generation: -1,
        retention_ms: -1,
        knows_epochs: true,
        items,
        ..CommitRequest::default()
    };

    // The first commit creates the offsets topic, whose coordinators then load.
    let committed = async {
        loop {
            match commit_anywhere(&context.broker, group.into(), request.clone()).await {
                ErrorCode::NONE => return Ok(()),
                code if ClientError::from(code).is_passing() => tokio::time::sleep(CALL / 100).await,
                code => return Err(format!("the coordinator here answers {}", code.name())),
            }
        }
    };
    within(CALL, committed).await
}
