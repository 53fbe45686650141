//! Copies the partitions of one mirror that this broker leads. One task has all their state, and a fetch under way to each
//! broker of the source.
//!
//! Invariants:
//! - A partition is fetched only from the leader, and in the leader epoch, that the source's metadata has named since the last
//!   failure. That metadata also proves that cluster and topic are still the same.
//! - An answer counts only for the offset that its session has for the partition.

mod led;
mod link;

use super::status::TopicProgress;
use super::{MirrorContext, differ_in_topics};
use client::source::{OffsetBounds, RefusedPartition, SourceCluster};
use client::{ClientError, TopicPartition as NamedPartition};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use led::{LedPartition, Route};
use link::Link;
use lipno_broker::lake::space;
use metadata::{Image, MirrorStage, TopicChange};
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use protocol::message::k01_fetch::FetchResponse;
use protocol::{ErrorCode, Uuid};
use rules::clock::Now;
use rules::mirror::AnswerKind;
use rules::mirror::identity::{Sameness, TopicIdentity};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

const TICK_MS: i64 = 250;
/// The pause between two looks at the source's metadata while a partition has no leader there, and after one has failed.
const LOOK_SOON_MS: i64 = 200;
const LOOK_AFTER_FAILURE_MS: i64 = 1_000;
/// Copying pauses this much before a filling disk would delete records that the table lacks.
const FREE_PERCENT_MARGIN: u64 = 2;

type Partitions = BTreeMap<TopicPartition, LedPartition>;

enum Answer {
    Fetch {
        broker: i32,
        sent: Now,
        answer: Result<FetchResponse, ClientError>,
    },
    Bounds {
        broker: i32,
        asked: Vec<Refusal>,
        answer: Result<BTreeMap<NamedPartition, OffsetBounds>, ClientError>,
    },
    Metadata {
        asked: Vec<TopicId>,
        answer: Result<SourceCluster, String>,
    },
}

/// An offset that the source has refused as out of range.
struct Refusal {
    id: TopicPartition,
    route: Route,
    offset: i64,
}

struct LedTopic {
    name: String,
    source_id: Uuid,
    identity: TopicIdentity,
}

struct Copier {
    context: Arc<MirrorContext>,
    image: Arc<Image>,
    topics: BTreeMap<TopicId, LedTopic>,
    /// An answer names a topic in one of these two ways.
    by_name: BTreeMap<String, TopicId>,
    by_source_id: BTreeMap<Uuid, TopicId>,
    partitions: Partitions,
    links: BTreeMap<i32, Link>,
    under_way: FuturesUnordered<BoxFuture<'static, Answer>>,
    /// When the source's metadata is asked for next; `None` while that is under way.
    look_ms: Option<i64>,
    full_dirs: Vec<PathBuf>,
    /// The batches of one partition on their way to the log.
    buffer: Vec<u8>,
}

pub async fn run(context: Arc<MirrorContext>) {
    let broker = context.broker.clone();
    let mut images = broker.metadata.images();
    let mut copier = Copier::new(context);
    let mut tick_ms = 0;

    loop {
        let now = broker.clock.now();
        copier.follow(now);
        if now.mono_ms >= tick_ms {
            copier.tick(now);
            tick_ms = now.mono_ms + TICK_MS;
        }
        let wake_ms = copier.ask(now).min(tick_ms);

        tokio::select! {
            Some(answer) = copier.under_way.next() => copier.hear(broker.clock.now(), answer),
            Ok(()) = images.changed() => {}
            () = tokio::time::sleep_until(broker.clock.instant(wake_ms)) => {}
        }
    }
}

impl Copier {
    fn new(context: Arc<MirrorContext>) -> Copier {
        Copier {
            context,
            image: Arc::default(),
            topics: BTreeMap::new(),
            by_name: BTreeMap::new(),
            by_source_id: BTreeMap::new(),
            partitions: Partitions::new(),
            links: BTreeMap::new(),
            under_way: FuturesUnordered::new(),
            look_ms: Some(0),
            full_dirs: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Takes up the partitions that this broker leads now, and drops the others.
    fn follow(&mut self, now: Now) {
        let context = self.context.clone();
        let Some(image) = context.broker.topics.shown() else { return };
        let before = std::mem::replace(&mut self.image, image.clone());
        if !differ_in_topics(&before, &image) {
            return;
        }

        let mut former = std::mem::take(&mut self.partitions);
        let mut former_topics = std::mem::take(&mut self.topics);
        let following =
            image.topics_of_mirror(&context.name).filter(|(_, m)| m.stage == MirrorStage::Following);
        for (topic, mirrored) in following {
            let Some(entry) = context.broker.topics.by_id(topic.id) else { continue };
            for replica in entry.locals() {
                let leader = entry.leader(replica.id.partition.0).filter(|(id, _)| *id == context.broker.me);
                let Some((_, epoch)) = leader else { continue };

                let kept = former.extract_if(replica.id..=replica.id, |_, led| led.is(replica, epoch)).next();
                let mut led = kept.map_or_else(|| LedPartition::new(&entry, replica, epoch), |(_, led)| led);
                led.follow(&entry);
                self.partitions.insert(replica.id, led);

                self.topics.entry(topic.id).or_insert_with(|| LedTopic {
                    name: topic.name.clone(),
                    source_id: mirrored.source_id,
                    identity: former_topics.remove(&topic.id).map(|topic| topic.identity).unwrap_or_default(),
                });
            }
        }

        former.values_mut().for_each(|led| link::reroute(&mut self.links, led, None));
        self.by_name = self.topics.iter().map(|(id, topic)| (topic.name.clone(), *id)).collect();
        self.by_source_id = self.topics.iter().map(|(id, topic)| (topic.source_id, *id)).collect();
        if self.partitions.values().any(|led| led.route.is_none()) {
            self.look_by(now.mono_ms);
        }
    }

    fn look_by(&mut self, mono_ms: i64) {
        self.look_ms = self.look_ms.map(|due| due.min(mono_ms));
    }

    /// Looks at the disks, moves the logs' starts, and reports.
    fn tick(&mut self, now: Now) {
        let broker = &self.context.broker;
        let least_percent = broker.config.lake.hold_free_percent + FREE_PERCENT_MARGIN;
        let dirs = broker.replicas.dirs().iter().filter(|_| !self.partitions.is_empty());
        self.full_dirs =
            dirs.map(|dir| dir.path.clone()).filter(|path| space::must_pause(path, least_percent)).collect();

        let mut progress = BTreeMap::<TopicId, TopicProgress>::new();
        for (id, led) in &mut self.partitions {
            // Its link may be held back for long. After an error it has noted the trouble, and is tried again.
            led.append_waiting(now).ok();
            led.follow_start(&self.image);

            let mut own = led.progress(now);
            let link = led.route.and_then(|route| self.links.get(&route.broker));
            if link.is_some_and(|link| link.quota.is_felt(now.mono_ms)) && own.lag != Some(0) {
                own.warning.get_or_insert_with(|| "the login's quota at the source slows the copy".into());
            }
            progress.entry(id.topic).and_modify(|all| all.add(&own)).or_insert(own);
        }

        let named = progress
            .into_iter()
            .filter_map(|(id, progress)| Some((self.topics.get(&id)?.name.clone(), progress)));
        self.context.report.lock().topics = named.collect();
    }

    /// Sends what is due, and returns when more may be.
    fn ask(&mut self, now: Now) -> i64 {
        if self.look_ms.is_some_and(|due| due <= now.mono_ms) && !self.topics.is_empty() {
            self.ask_for_metadata();
        }
        let mut wake_ms = self.look_ms.filter(|_| !self.topics.is_empty()).unwrap_or(i64::MAX);

        for (&broker, link) in &mut self.links {
            match link.next_request(now, &self.context, &self.full_dirs, broker, &mut self.partitions) {
                Ok(fetch) => {
                    let context = self.context.clone();
                    let call =
                        async move { context.source.fetch(broker, &fetch.request, fetch.has_ids).await };
                    self.under_way
                        .push(call.map(move |answer| Answer::Fetch { broker, sent: now, answer }).boxed());
                }
                Err(due_ms) => wake_ms = wake_ms.min(due_ms),
            }
        }
        wake_ms
    }

    fn ask_for_metadata(&mut self) {
        let context = self.context.clone();
        let names = Vec::from_iter(self.by_name.keys().cloned());
        let asked = Vec::from_iter(self.topics.keys().copied());

        self.look_ms = None;
        self.under_way.push(
            async move { Answer::Metadata { asked, answer: context.cluster(Some(&names)).await } }.boxed(),
        );
    }

    fn hear(&mut self, now: Now, answer: Answer) {
        // The answer may have waited while a topic was stopped or promoted.
        self.follow(now);

        match answer {
            Answer::Metadata { asked, answer } => self.hear_metadata(now, &asked, answer),
            Answer::Fetch { broker, sent, answer } => match answer {
                Ok(answer) if answer.error_code == 0 => self.hear_fetch(now, broker, sent, &answer),
                Ok(answer) => self.lose(now, broker, &ErrorCode(answer.error_code).into()),
                Err(error) => self.lose(now, broker, &error),
            },
            Answer::Bounds { broker, asked, answer } => match answer {
                Ok(bounds) => self.hear_bounds(now, broker, &asked, &bounds),
                Err(error) => self.lose(now, broker, &error),
            },
        }
    }

    /// A broker of the source has not answered, or has lost its session, so it may have restarted.
    fn lose(&mut self, now: Now, broker: i32, error: &ClientError) {
        for led in self.partitions.values_mut().filter(|led| led.is_at(broker)) {
            link::reroute(&mut self.links, led, None);
            led.note_trouble(now, error.to_string());
        }

        self.links.entry(broker).or_default().fail(now);
        self.look_by(now.mono_ms + LOOK_SOON_MS);
    }

    fn hear_metadata(&mut self, now: Now, asked: &[TopicId], answer: Result<SourceCluster, String>) {
        let interval_ms = self.context.broker.config.mirrors.sync_interval_ms;
        match &answer {
            Ok(cluster) => asked.iter().for_each(|id| self.route_topic(now, *id, cluster)),
            // The others' sessions still work, and prove that their brokers are the same.
            Err(why) => {
                let unrouted = self.partitions.values_mut().filter(|led| led.route.is_none());
                unrouted.for_each(|led| led.note_trouble(now, why.clone()));
            }
        }

        let is_waiting =
            self.partitions.values().any(|led| led.route.is_none() && !led.has_lasting_trouble(now));
        let pause_ms = match self.partitions.values().any(|led| led.route.is_none()) {
            true if is_waiting && answer.is_ok() => LOOK_SOON_MS,
            true => LOOK_AFTER_FAILURE_MS,
            false => interval_ms,
        };
        self.look_ms = Some(now.mono_ms + pause_ms.min(interval_ms));
    }

    fn route_topic(&mut self, now: Now, id: TopicId, cluster: &SourceCluster) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        let patience_ms = 2 * self.context.broker.config.mirrors.sync_interval_ms;

        let found = cluster
            .topics
            .get(&topic.name)
            .ok_or_else(|| "the source's metadata lacks the topic".to_string());
        let found = found.and_then(|found| {
            let source_id = match found.error {
                ErrorCode::NONE => Some(found.id),
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => None,
                code => return Err(format!("at the source, {}", ClientError::from(code))),
            };
            match topic.identity.hear(now.mono_ms, patience_ms, topic.source_id, source_id) {
                Sameness::Same => Ok(found),
                Sameness::Doubted(why) => Err(why.into()),
                Sameness::Changed(why) => {
                    let why = format!("{why}. All is kept here; delete the topic here to copy it anew");
                    propose_later(&self.context, id, TopicChange::Stop { why: why.clone() });
                    Err(why)
                }
            }
        });

        let first = TopicPartition { topic: id, partition: PartitionIndex(0) };
        for (place, led) in self.partitions.range_mut(first..).take_while(|(place, _)| place.topic == id) {
            let route = found.clone().and_then(|found| {
                let partition =
                    found.partitions.get(&place.partition.0).ok_or("the source has no such partition")?;
                let broker = partition.leader.ok_or("it has no leader at the source")?;
                Ok(Route { broker, epoch: partition.leader_epoch })
            });

            link::reroute(&mut self.links, led, route.as_ref().ok().copied());
            if let Err(why) = route {
                led.note_trouble(now, why);
            }
        }
    }

    fn hear_fetch(&mut self, now: Now, broker: i32, sent: Now, answer: &FetchResponse) {
        self.links.entry(broker).or_default().answered(now, answer);

        let mut refusals = Vec::new();
        let mut has_backlog = false;
        for topic in &answer.responses {
            let id = if topic.topic.is_empty() {
                self.by_source_id.get(&topic.topic_id)
            } else {
                self.by_name.get(&*topic.topic)
            };
            let Some(&own) = id else { continue };

            for data in &topic.partitions {
                let id = TopicPartition { topic: own, partition: PartitionIndex(data.partition_index) };
                let Some(led) = self.partitions.get_mut(&id) else { continue };
                let Some((route, offset)) = led.awaited(broker) else { continue };

                match ErrorCode(data.error_code) {
                    ErrorCode::NONE => has_backlog |= led.hear(now, &self.context, data, &mut self.buffer),
                    ErrorCode::OFFSET_OUT_OF_RANGE => refusals.push(Refusal { id, route, offset }),
                    code if led.refuse(now, code) => link::reroute(&mut self.links, led, None),
                    _ => {}
                }
            }
        }

        let kind = match has_backlog {
            true => AnswerKind::WithBacklog,
            false if answer.throttle_time_ms > 0 && answer.responses.is_empty() => AnswerKind::Throttled,
            false => AnswerKind::Plain,
        };
        for (id, led) in &mut self.partitions {
            if led.is_at(broker) && refusals.iter().all(|refusal| refusal.id != *id) {
                led.answered(&self.context, sent, now, kind);
            }
        }
        if self.partitions.values().any(|led| led.route.is_none() && !led.has_lasting_trouble(now)) {
            self.look_by(now.mono_ms + LOOK_SOON_MS);
        }
        if !refusals.is_empty() {
            self.ask_for_bounds(broker, refusals);
        }
    }

    fn named(&self, id: TopicPartition) -> Option<NamedPartition> {
        Some(NamedPartition::new(&self.topics.get(&id.topic)?.name, id.partition.0))
    }

    fn ask_for_bounds(&mut self, broker: i32, asked: Vec<Refusal>) {
        let refused = |refusal: &Refusal| {
            Some(RefusedPartition { place: self.named(refusal.id)?, leader_epoch: refusal.route.epoch })
        };
        let partitions = Vec::from_iter(asked.iter().filter_map(refused));
        let context = self.context.clone();

        self.links.entry(broker).or_default().is_busy = true;
        let call = async move {
            Answer::Bounds { broker, asked, answer: context.source.bounds(broker, &partitions).await }
        };
        self.under_way.push(call.boxed());
    }

    fn hear_bounds(
        &mut self,
        now: Now,
        broker: i32,
        asked: &[Refusal],
        all: &BTreeMap<NamedPartition, OffsetBounds>,
    ) {
        self.links.entry(broker).or_default().is_busy = false;

        for refusal in asked {
            let bounds = self.named(refusal.id).and_then(|place| all.get(&place)).copied();
            let led = self.partitions.get_mut(&refusal.id);
            if let Some(led) = led.filter(|led| led.awaited(broker) == Some((refusal.route, refusal.offset)))
            {
                led.hear_bounds(now, &self.context, bounds);
            }
        }
    }
}

/// Proposes without waiting. If that fails, the same cause leads here again.
fn propose_later(context: &Arc<MirrorContext>, topic: TopicId, change: TopicChange) {
    let context = context.clone();
    tokio::spawn(async move {
        if let Err(why) = context.change_topic(topic, change).await {
            tracing::debug!("the mirror {}: {why}", context.name);
        }
    });
}
