//! Makes mirrored topics writable.
//!
//! Invariant: without `force`, nothing is promoted until the source's producers have stopped, and all records and group offsets of
//! all named topics are here.

use super::status::with_those_of_others;
use super::sync::configs::tombstones_kept_ms;
use super::sync::groups::{CopiedOffsets, own_ends};
use super::sync::{CALL, gained_since_promotion, grown, is_same, source_partitions};
use super::{MirrorContext, Mirrors, check, own_client, propose, verify, within};
use client::{Bound, Client, Isolation};
use lipno_broker::broker::Broker;
use metadata::{Image, Mirror, MirrorChange, MirrorStage, Topic, TopicChange};
use protocol::ids::TopicId;
use rules::mirror::choice::Choice;
use rules::mirror::{PromotionEnds, Stillness};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const PATIENCE_MS: i64 = 60_000;
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// For the leaders' reports.
const OPENING: Duration = Duration::from_secs(30);
const FORCE: &str = "Nothing was promoted; --force promotes what is here";
const FORCED: &str = "the source was not asked, so its last records and group offsets may be missing here, and a transaction \
    may be here only in part";

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Promoted {
    pub promoted: Vec<String>,
    pub warnings: Vec<String>,
}

struct Waiting<'a> {
    mirrors: &'a Mirrors,
    context: &'a MirrorContext,
    own: Client<'static>,
    topics: BTreeMap<TopicId, Stillness>,
}

impl Waiting<'_> {
    /// The topics as they are now. Fails if waiting cannot help one.
    fn current(&self) -> Result<Vec<Arc<Topic>>, String> {
        let image = self.context.broker.metadata.image();
        let current = |id| {
            let topic = image.topics.get(id).ok_or("a topic was deleted meanwhile")?;
            match topic.mirrored.as_ref().map(|mirrored| &mirrored.stage) {
                Some(MirrorStage::Stopped(why)) => Err(format!("{} is stopped: {why}", topic.name)),
                _ => Ok(topic.clone()),
            }
        };
        self.topics.keys().map(current).collect()
    }

    /// The error says what the promotion waits for.
    async fn look(&mut self, topics: &[Arc<Topic>]) -> Result<(), String> {
        let context = self.context;
        let began_ms = context.broker.clock.mono_ms();
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
        let cluster = context.cluster(Some(&names)).await?;

        let places = Vec::from_iter(names.iter().flat_map(|name| source_partitions(&cluster, name)));
        let stable =
            within(CALL, context.source.client.offsets(&places, Bound::End, Isolation::Committed)).await?;
        let high =
            within(CALL, context.source.client.offsets(&places, Bound::End, Isolation::Uncommitted)).await?;
        let ended_ms = context.broker.clock.mono_ms();
        let mut reports = with_those_of_others(&context.broker, self.mirrors.here()).await;
        let report = reports.remove(&context.name).unwrap_or_default();

        let mut first_obstacle = None;
        for topic in topics {
            let own = own_ends(&self.own, topic).await?;
            let ends = source_partitions(&cluster, &topic.name).into_iter().map(|place| {
                let ends = PromotionEnds {
                    source_high_watermark: high.get(&place).copied().unwrap_or(i64::MAX),
                    source_last_stable: stable.get(&place).copied().unwrap_or(i64::MAX),
                    own_high_watermark: own.get(&place).copied(),
                };
                (place.partition, ends)
            });

            let mut looked =
                self.topics.entry(topic.id).or_default().look(began_ms, ended_ms, &ends.collect());
            // Equal ends prove nothing before the leaders have compared their last records with the source's.
            let is_compared = report.whole(topic).is_some_and(|progress| progress.lag.is_some());
            if !topic.mirrored.as_ref().is_some_and(|mirrored| is_same(&cluster, topic, mirrored)) {
                looked = Err("the source does not show it, or has another of its name".into());
            } else if looked.is_ok() && !is_compared {
                looked = Err("not all of its leaders here have contact with the source".into());
            }
            first_obstacle = first_obstacle.or(looked.err().map(|why| format!("{}: {why}", topic.name)));
        }
        first_obstacle.map_or(Ok(()), Err)
    }

    async fn until_still(&mut self) -> Result<Vec<Arc<Topic>>, String> {
        let clock = self.context.broker.clock;
        let deadline_ms = clock.mono_ms() + PATIENCE_MS;
        loop {
            let topics = self.current()?;
            match self.look(&topics).await {
                Ok(()) => return Ok(topics),
                Err(why) if clock.mono_ms() >= deadline_ms => return Err(format!("after a minute, {why}")),
                Err(_) => tokio::time::sleep(LOOK_EVERY).await,
            }
        }
    }

    /// The compacted topics that may have missed one. A long lag is noted only now and then, so it is looked for again.
    async fn without_tombstones(&self, topics: &[Arc<Topic>]) -> Result<Vec<Arc<Topic>>, String> {
        let compacted = topics.iter().filter_map(|topic| Some((topic, topic.mirrored.as_ref()?)));
        let compacted = Vec::from_iter(compacted.filter(|(_, mirrored)| mirrored.is_source_compacted));
        let names = Vec::from_iter(compacted.iter().map(|(topic, _)| topic.name.as_str()));
        let described = self.context.source.configs(&names).await?;

        let now_ms = self.context.broker.clock.now().wall_ms;
        let doubted = compacted.into_iter().filter(|(topic, mirrored)| {
            let theirs = described.get(&topic.name).and_then(|theirs| theirs.as_ref().ok());
            let kept_ms = theirs.map_or(0, |theirs| tombstones_kept_ms(theirs));
            mirrored.may_lack_tombstones || now_ms - mirrored.caught_up_ms > kept_ms
        });
        Ok(doubted.map(|(topic, _)| topic.clone()).collect())
    }

    /// Returns the warnings.
    async fn prepare(&mut self, mirror: &Mirror) -> Result<Vec<String>, String> {
        let mut topics = self.until_still().await?;

        let doubted = self.without_tombstones(&topics).await?;
        if !doubted.is_empty() {
            let verdicts = verify::verify(self.mirrors, self.context, &doubted).await?;
            if let Some((topic, how)) =
                verdicts.into_iter().find_map(|verdict| Some((verdict.topic, verdict.first_difference?)))
            {
                return Err(format!(
                    "{topic} differs from the source, {how}. Delete it here to copy it anew"
                ));
            }
            topics = self.until_still().await?;
        }

        let choice = Choice::new(&mirror.settings)?;
        let mut offsets = CopiedOffsets::default();
        offsets.follow(self.context, &self.own, &choice, &topics, true).await?;

        // A producer may have written while the offsets were copied.
        self.look(&self.current()?).await?;
        Ok(offsets.warnings().collect())
    }
}

/// Has the leaders end their copies, and waits until all brokers take writes.
async fn open(broker: &Broker, name: &str, topics: &[Arc<Topic>]) -> Result<(), String> {
    let promote = |topic: &Arc<Topic>| {
        propose(broker, name, MirrorChange::Topic { topic: topic.id, change: TopicChange::Promote })
    };
    futures::future::try_join_all(Vec::from_iter(topics.iter().map(promote))).await?;

    let closed = |image: &Image| {
        let now = topics.iter().filter_map(|topic| image.topics.get(&topic.id));
        Vec::from_iter(now.filter(|topic| topic.mirrored_by().is_some()).map(|topic| topic.name.clone()))
    };
    let mut images = broker.metadata.images();
    let opened = async { images.wait_for(|image| closed(image).is_empty()).await.map(drop) };
    within(OPENING, opened).await.map_err(|_| {
        let names = check::listed(&closed(&broker.metadata.image()));
        format!("still promoting: {names}. Each takes writes once all its partitions have a leader and enough replicas in sync")
    })?;

    with_those_of_others(broker, BTreeMap::new()).await;
    Ok(())
}

/// Tells of records that came between the last look and the promotion.
async fn late_records(context: &MirrorContext, promoted: &[String]) -> Result<Vec<String>, String> {
    let cluster = context.cluster(Some(promoted)).await?;
    let image = context.broker.metadata.image();

    let mut warnings = Vec::new();
    for topic in promoted.iter().filter_map(|name| image.topic(name)) {
        let Some(mirrored) = &topic.mirrored else { continue };
        let gained = gained_since_promotion(context, &cluster, topic, mirrored).await?;
        warnings.extend((gained > 0).then(|| grown(&topic.name, gained)));
    }
    Ok(warnings)
}

/// Once both clusters give out schema ids, the records that still come from the source would be read with wrong schemas.
fn check_schemas_last(image: &Image, mirror: &str, chosen: &[String]) -> Result<(), String> {
    let copied = image.topics_of_mirror(mirror).filter(|(topic, _)| topic.mirrored_by().is_some());
    let (going, staying): (Vec<_>, Vec<_>) =
        copied.map(|(topic, _)| &topic.name).partition(|name| chosen.contains(name));
    if staying.is_empty() || going.iter().all(|name| *name != registry::TOPIC) {
        return Ok(());
    }

    Err(format!(
        "promote {} last, because {} may still need new schemas of the source",
        registry::TOPIC,
        check::listed(&staying)
    ))
}

/// Those of `topics` that are promoted already stay as they are.
pub async fn promote(
    mirrors: &Mirrors,
    broker: &Arc<Broker>,
    name: &str,
    mirror: &Mirror,
    topics: &[Arc<Topic>],
    is_forced: bool,
) -> Result<Promoted, String> {
    let promoted = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let is_copied = |topic: &&Arc<Topic>| {
        topic.mirrored.as_ref().is_some_and(|mirrored| {
            matches!(mirrored.stage, MirrorStage::Following | MirrorStage::Stopped(_))
        })
    };
    let waiting =
        BTreeMap::from_iter(topics.iter().filter(is_copied).map(|topic| (topic.id, Stillness::default())));
    if is_forced || waiting.is_empty() {
        open(broker, name, topics).await?;
        let warnings = Vec::from_iter((!waiting.is_empty()).then(|| FORCED.to_string()));
        return Ok(Promoted { promoted, warnings });
    }
    if mirror.is_paused {
        return Err(format!("the mirror is paused. {FORCE}"));
    }

    check_schemas_last(&broker.metadata.image(), name, &promoted)?;

    let context = mirrors.context(broker, name, mirror)?;
    let mut waiting = Waiting { mirrors, context: &context, own: own_client(broker), topics: waiting };
    let of_groups = waiting.prepare(mirror).await.map_err(|why| format!("{why}. {FORCE}"))?;
    open(broker, name, topics).await?;

    let late = late_records(&context, &promoted).await;
    let mut warnings = late
        .unwrap_or_else(|why| vec![format!("whether the source has taken records since is unknown: {why}")]);
    warnings.extend(of_groups);
    Ok(Promoted { promoted, warnings })
}
