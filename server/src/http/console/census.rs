//! Counts the whole cluster once: each broker's share of the topics, its disks, and the groups that it coordinates.
//!
//! Invariant: a census has everything, whoever asked for it. The routes show each caller what it may see.

use super::questions::{self, QUICK, Question};
use lipno_broker::broker::Broker;
use lipno_broker::browse::{self, Tally};
use lipno_broker::groups::{Reply, Request};
use lipno_broker::lake::space;
use lipno_broker::peer::ask::AskError;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The most bytes of names and offsets in one broker's groups. Further groups are left out.
const GROUPS_BYTES_MAX: usize = 8 << 20;
/// What a group, a topic or an offset counts for, beside its name.
const ITEM_BYTES: usize = 32;

static COUNTS: Semaphore = Semaphore::const_new(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Disk {
    pub path: String,
    pub bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// `failed`, or what `lipno cluster status` says of it.
    pub trouble: Option<String>,
}

/// A group with its committed offsets, by topic and partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Committed {
    name: String,
    state: String,
    kind: String,
    offsets: BTreeMap<String, Vec<(i32, i64)>>,
}

/// What one broker knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Share {
    /// Changes with each start, after which the counters begin at 0.
    pub epoch: i64,
    pub topics: Vec<(TopicId, Tally)>,
    disks: Vec<Disk>,
    groups: Vec<Committed>,
    /// Why groups are missing.
    groups_error: Option<String>,
}

/// Adds the groups that this broker coordinates. An error says why some are missing.
async fn add_groups(broker: &Broker, all: &mut Vec<Committed>) -> Result<(), String> {
    let failed = |code: ErrorCode| format!("its coordinator answers {}", code.name());
    let mut offsets = BTreeMap::from_iter(broker.groups.all_offsets().await.map_err(failed)?);
    let (mut after, mut bytes) = (None, 0);
    loop {
        let Reply::Listed(page) = broker.groups.ask(Request::List { after }).await.map_err(failed)? else {
            return Err("its coordinator is not available".into());
        };
        for g in page.items {
            let mut by_topic = BTreeMap::<String, Vec<_>>::new();
            for (topic, partition, o) in offsets.remove(&g.group).unwrap_or_default() {
                by_topic.entry(topic).or_default().push((partition, o.offset));
            }
            let of_topics: usize =
                by_topic.iter().map(|(topic, all)| topic.len() + (1 + all.len()) * ITEM_BYTES).sum();
            bytes += g.group.len() + ITEM_BYTES + of_topics;
            if bytes > GROUPS_BYTES_MAX {
                return Err("it has more of them than the console lists".into());
            }
            all.push(Committed {
                name: g.group,
                state: g.state.into(),
                kind: g.kind.into(),
                offsets: by_topic,
            });
        }
        after = page.last;
        if after.is_none() {
            return Ok(());
        }
    }
}

fn disks(broker: &Broker) -> Vec<Disk> {
    let all = broker.replicas.dirs().iter().map(|dir| {
        let (free_bytes, bytes) = space::bytes(&dir.path).unzip();
        let trouble = if dir.is_failed() { Some("failed") } else { dir.health.trouble().map(|t| t.word()) };
        Disk { path: dir.path.display().to_string(), bytes, free_bytes, trouble: trouble.map(String::from) }
    });
    all.collect()
}

pub async fn share(broker: &Arc<Broker>) -> Result<Share, AskError> {
    let (topics, disks) =
        questions::blocking(broker, &COUNTS, |broker| (browse::tallies(broker), disks(broker))).await?;
    let mut groups = Vec::new();
    let groups_error = add_groups(broker, &mut groups).await.err();
    Ok(Share { epoch: broker.epoch, topics, disks, groups, groups_error })
}

/// How far a group is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub offsets: i64,
    /// How long the oldest message that it has not committed has been in the log.
    pub ms: i64,
    /// A partition is missing from both, because its leader did not answer.
    pub is_partial: bool,
    /// An offset is before its log's start or after its end, so the group has lost messages, or will.
    pub is_outside: bool,
}

impl Lag {
    pub fn and(self, other: Lag) -> Lag {
        let offsets = self.offsets.saturating_add(other.offsets);
        let (is_partial, is_outside) =
            (self.is_partial || other.is_partial, self.is_outside || other.is_outside);
        Lag { offsets, ms: self.ms.max(other.ms), is_partial, is_outside }
    }
}

pub struct Group {
    pub name: String,
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// By topic.
    pub lags: Vec<(String, Lag)>,
}

#[derive(Default)]
pub struct Census {
    /// The sums of all brokers' shares.
    pub topics: BTreeMap<TopicId, Tally>,
    /// For each broker that has answered: its epoch, and the counters of its topics.
    pub flows: BTreeMap<BrokerId, (i64, BTreeMap<TopicId, [u64; 3]>)>,
    pub disks: BTreeMap<BrokerId, Vec<Disk>>,
    pub groups: Vec<Group>,
    /// What is missing, in sentences.
    pub gaps: Vec<String>,
}

async fn with_lags(broker: &Arc<Broker>, all: Vec<Committed>) -> Vec<Group> {
    let image = broker.metadata.image();
    // As in Kafka's tool, a negative offset is no offset.
    let of = |topic: &str, offsets: &[(i32, i64)]| {
        let id = image.topic(topic).map(|t| t.id);
        Vec::from_iter(
            offsets
                .iter()
                .filter(|(_, offset)| *offset >= 0)
                .filter_map(|(p, offset)| Some((id?, *p, *offset))),
        )
    };
    let asked: BTreeSet<_> =
        all.iter().flat_map(|g| &g.offsets).flat_map(|(topic, offsets)| of(topic, offsets)).collect();
    let asked = Vec::from_iter(asked);
    let places: BTreeMap<_, _> = asked.iter().zip(questions::places(broker, &asked, QUICK).await).collect();
    let lag = |one: &(TopicId, i32, i64)| match places.get(one).copied().flatten() {
        Some(p) => Lag {
            offsets: (p.end - one.2).max(0),
            ms: p.age_ms.unwrap_or(0),
            is_partial: p.age_ms.is_none(),
            is_outside: !(p.start..=p.end).contains(&one.2),
        },
        None => Lag { is_partial: true, ..Lag::default() },
    };
    let group = |Committed { name, state, kind, offsets }| {
        let sum = |topic: &str, offsets: &[_]| of(topic, offsets).iter().map(lag).reduce(Lag::and);
        let lags =
            offsets.into_iter().filter_map(|(topic, offsets)| sum(&topic, &offsets).map(|lag| (topic, lag)));
        Group { name, state, kind, lags: lags.collect() }
    };
    all.into_iter().map(group).collect()
}

/// Asks all live brokers at once.
pub async fn take(broker: &Arc<Broker>) -> Census {
    let image = broker.metadata.image();
    let live = Vec::from_iter(
        image.brokers.iter().filter(|(id, b)| b.is_live() || **id == broker.me).map(|(id, _)| *id),
    );
    drop(image);
    let shares = live.into_iter().map(async |id| match id == broker.me {
        true => (id, questions::here(QUICK, share(broker)).await),
        false => (id, questions::ask(broker, id, Question::Share, QUICK).await.map(|(share, _)| share)),
    });
    let (mut census, mut groups) = (Census::default(), BTreeMap::new());
    for (id, share) in futures::future::join_all(shares).await {
        let share: Share = match share {
            Ok(share) => share,
            Err(why) => {
                census.gaps.push(format!("the counts and groups of broker {} are missing: {why}", id.0));
                continue;
            }
        };
        for (topic, own) in &share.topics {
            let sum = census.topics.entry(*topic).or_default();
            (sum.offsets, sum.bytes) = (sum.offsets + own.offsets, sum.bytes + own.bytes);
            sum.table_lag += own.table_lag;
            sum.cold_offsets += own.cold_offsets;
        }
        let flows = share.topics.iter().filter(|(_, t)| t.flow != [0; 3]).map(|(topic, t)| (*topic, t.flow));
        census.flows.insert(id, (share.epoch, flows.collect()));
        census.disks.insert(id, share.disks);
        census.gaps.extend(
            share.groups_error.map(|why| format!("groups of broker {} are missing, because {why}", id.0)),
        );
        // By name, because two brokers may list a group while it moves.
        groups.extend(share.groups.into_iter().map(|g| (g.name.clone(), g)));
    }
    census.groups = with_lags(broker, groups.into_values().collect()).await;
    census
}
