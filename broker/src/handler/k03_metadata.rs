//! Metadata (3), versions 0-13. Lists brokers, topics, partitions and leaders, and auto-creates topics.
//!
//! Like Kafka 4: null (or in version 0 an empty list) means all topics; ids from version 12; a missing topic is created if both
//! the broker and the request allow it.
//! Differs: the created topic is in the same response; a broker that just left may still be listed
//! (`rules::cluster::departures`).

use super::authorized;
use super::shown_partition::ClusterView;
use crate::broker::Broker;
use crate::request::{Head, old_metadata};
use crate::room::{Items, Report};
use crate::security::{Access, Kind, Op, audit};
use crate::topics::{METADATA_TOPIC, TopicEntry, is_internal};
use crate::{limits, log_text, topic_admin};
use metadata::{Image, Partition};
use protocol::ids::TopicId;
use protocol::message::k03_metadata::response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::message::k03_metadata::{MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, Str, Uuid};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

/// A topic that was asked for, or the name and id that are answered with an error.
type Found<'a> = Result<Arc<TopicEntry>, (Option<&'a Str>, Uuid, ErrorCode)>;

/// The first version whose clients know LISTENER_NOT_FOUND.
const KNOWS_LISTENERS: i16 = 6;
/// How long after a broker's end its failover is waited for. It takes about a second if it was the controller.
const FAILOVER_MS_MAX: u64 = 2_000;
const FAILOVER_LOOK: Duration = Duration::from_millis(10);

fn topic(view: &ClusterView<'_>, version: i16, t: &TopicEntry) -> MetadataResponseTopic {
    let partition = |(p, partition_index): (&Partition, i32)| {
        let mut s = view.show(t, partition_index, p);
        // Clients of version 0 need an address for every replica that is named.
        if version == 0 {
            s.replicas.retain(|b| view.listed.contains(b));
            s.isr.retain(|b| view.listed.contains(b));
        }
        let error = match s.error {
            ErrorCode::LISTENER_NOT_FOUND if version < KNOWS_LISTENERS => ErrorCode::LEADER_NOT_AVAILABLE,
            ErrorCode::NONE if s.replicas.len() < p.replicas.len() => ErrorCode::REPLICA_NOT_AVAILABLE,
            error => error,
        };
        MetadataResponsePartition {
            error_code: error.0,
            partition_index,
            leader_id: s.leader,
            leader_epoch: p.leader_epoch.0,
            replica_nodes: s.replicas,
            isr_nodes: s.isr,
            offline_replicas: s.offline,
        }
    };
    MetadataResponseTopic {
        error_code: 0,
        name: Some(Str::from(&*t.name)),
        topic_id: t.id.0,
        is_internal: is_internal(&t.name),
        partitions: t.state.partitions.iter().zip(0..).map(partition).collect(),
        ..Default::default()
    }
}

async fn create(broker: &Broker, name: &str) -> Result<TopicId, topic_admin::Failed> {
    let has_table = topic_admin::gets_table(broker, None);
    let assignment = topic_admin::assignment(broker, broker.config.num_partitions, -1, has_table)?;
    let mut left = limits::CREATED_PARTITIONS_MAX;
    topic_admin::take_partitions(broker, assignment.len(), &mut left)?;
    let mut configs = Default::default();
    crate::lake::cold::with_default(broker, name, &mut configs);
    topic_admin::create(broker, name, assignment, configs.into_iter().collect(), false).await
}

async fn named(
    broker: &Broker,
    head: &Head,
    access: Access<'_>,
    name: &str,
    may_make: &mut usize,
) -> Result<Arc<TopicEntry>, ErrorCode> {
    match access.topic(Op::Describe, name) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
        found => return found,
    }
    // These are not auto-created: their readers wait until Lipno creates them, with the configs that they need.
    let is_due = (name == audit::TOPIC && broker.audit.is_on())
        || (name == registry::TOPIC && broker.config.schemas.is_served)
        || [crate::security::VIEWS_TOPIC, crate::security::IMPORTS_TOPIC].contains(&name);
    if *may_make > 0 && !is_due {
        access.or_cluster(Op::Create).topic_name(Op::Create, name)?;
    }
    topic_admin::check_name(name).map_err(|(e, _)| e)?;
    // A request creates a limited number of topics; the client asks again for the rest.
    if *may_make == 0 || is_due || is_internal(name) || name == METADATA_TOPIC {
        return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
    // Fail at once without a quorum, so that the client gets the leaders of the other topics without delay.
    if !broker.metadata.is_alone() && !broker.metadata.quorum().has_quorum {
        return Err(ErrorCode::LEADER_NOT_AVAILABLE);
    }
    // The client asks again, and by then its quota may have room.
    if !head.admit_auto_creation(broker.config.num_partitions as usize) {
        return Err(ErrorCode::LEADER_NOT_AVAILABLE);
    }
    *may_make -= 1;
    let made = create(broker, name).await;
    access.changed(Op::Create, Kind::Topic, name, "", topic_admin::code_of(&made));
    // Look the topic up even after a failure, because another client may have created it meanwhile.
    access.topic(Op::Describe, name).map_err(|_| match made {
        Ok(_) | Err((ErrorCode::REQUEST_TIMED_OUT, _)) => ErrorCode::LEADER_NOT_AVAILABLE,
        Err((e, why)) => {
            tracing::info!("topic {} could not be created: {why}", log_text::logged(name));
            // The default replication factor counts configured brokers that have not joined yet, so the client should retry.
            let is_early = e == ErrorCode::INVALID_REPLICATION_FACTOR
                && broker.config.default_replication_factor.is_none();
            if is_early { ErrorCode::LEADER_NOT_AVAILABLE } else { e }
        }
    })
}

/// The broker to which clients send admin requests. Any broker can serve them, so it is this one while no controller is known,
/// unless it is cut off.
pub fn controller(broker: &Broker, image: &Image, listener: usize) -> i32 {
    let is_listed = |id: &_| image.is_live(*id) && broker.endpoint(image, *id, listener).is_some();
    let other = || {
        let others = image.brokers.keys().copied().filter(|id| *id != broker.me);
        old_metadata::is_outvoted(broker).then_some(others)?.find(is_listed)
    };
    broker.metadata.controller().filter(is_listed).or_else(other).unwrap_or(broker.me).0
}

/// The live brokers, plus those that just left if a producer or consumer asks as librdkafka 2.10 does. Admin clients, which ask
/// for no topic or for all, do not get the latter, because they would wait for a listed broker that is gone.
fn brokers(broker: &Broker, image: &Image, head: &Head, q: &MetadataRequest) -> Vec<MetadataResponseBroker> {
    let mut listed: Vec<_> = broker.endpoints(image, head.listener).collect();
    if head.version >= 13 && q.topics.as_ref().is_some_and(|t| !t.is_empty()) {
        for id in broker.replicas.departures.lock().recent(broker.clock.mono_ms()) {
            if !listed.iter().any(|(node, ..)| *node == id.0) {
                listed.extend(broker.endpoint(image, id, head.listener));
            }
        }
    }
    let shown = |(node_id, host, port, rack)| MetadataResponseBroker { node_id, host, port, rack };
    listed.into_iter().map(shown).collect()
}

/// Asks for the largest room up front if a request may exceed the auto-creation limit, because each rerun of the handler would
/// create that many topics again.
fn ask_room_to_create(broker: &Broker, head: &Head, q: &MetadataRequest) -> Result<(), crate::room::NoRoom> {
    let (access, asked) = (head.access(broker).quiet(), q.topics.as_deref().unwrap_or_default());
    let may_create = broker.config.auto_create_topics && q.allow_auto_topic_creation;
    if !may_create || asked.len() <= limits::AUTO_CREATED_TOPICS_MAX {
        return Ok(());
    }
    let names = asked.iter().filter_map(|t| t.name.as_ref());
    let unknown = names.filter(|name| access.topic(Op::Describe, name).is_err()).count();
    head.need(if unknown > limits::AUTO_CREATED_TOPICS_MAX { limits::ANSWER_BYTES_MAX } else { 0 })
}

/// Waits first if a broker has just died and still leads. A client asks as soon as its connection breaks, and franz-go does not ask
/// again for 5 s.
pub async fn handle_after_failover(
    broker: Arc<Broker>,
    head: Head,
    q: MetadataRequest,
) -> Report<MetadataResponse> {
    let is_failing_over = || {
        let is_live = |id| broker.metadata.image().is_live(id);
        !broker.metadata.is_alone() && broker.metadata.just_lost(FAILOVER_MS_MAX).into_iter().any(is_live)
    };
    let until_ms = broker.clock.mono_ms() + FAILOVER_MS_MAX as i64;
    while is_failing_over() && broker.clock.mono_ms() < until_ms {
        tokio::time::sleep(FAILOVER_LOOK).await;
    }

    handle(broker, head, q).await
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: MetadataRequest) -> Report<MetadataResponse> {
    let access = head.access(&broker);
    let mut found: Vec<Found<'_>> = Vec::new();
    if q.topics.as_ref().is_none_or(|t| head.version == 0 && t.is_empty()) {
        head.need(topic_admin::listing_bytes(&broker))?;
        found.extend(access.topics(Op::Describe).map(Ok));
    }
    let asked = q.topics.as_deref().unwrap_or_default();
    let by_id = asked.iter().any(|t| !t.topic_id.is_zero());
    let may_create = broker.config.auto_create_topics && q.allow_auto_topic_creation;
    ask_room_to_create(&broker, &head, &q)?;
    // Deduplicate the topics by their lookup key: name or id.
    let mut seen = HashSet::new();
    let mut may_make = if may_create { limits::AUTO_CREATED_TOPICS_MAX } else { 0 };
    for t in asked
        .iter()
        .filter(|t| seen.insert((t.name.as_ref().filter(|_| !by_id).map(Str::as_bytes), t.topic_id)))
    {
        found.push(match &t.name {
            _ if by_id => {
                access.topic_by_id(Op::Describe, TopicId(t.topic_id)).map_err(|e| (None, t.topic_id, e))
            }
            Some(name) => named(&broker, &head, access, name, &mut may_make)
                .await
                .map_err(|e| (Some(name), Uuid::ZERO, e)),
            None => Err((None, Uuid::ZERO, ErrorCode::INVALID_REQUEST)),
        });
    }
    head.need(found.iter().flatten().map(|t| t.count() as usize * topic_admin::LISTED_BYTES).sum())?;
    // Read the image after the topics, so that it has every broker that they name.
    let image = broker.metadata.image();
    let brokers = brokers(&broker, &image, &head, &q);
    let (listed, is_outvoted) =
        (brokers.iter().map(|b| b.node_id).collect(), old_metadata::is_outvoted(&broker));
    let view = ClusterView { image: &image, me: broker.me, listed, is_outvoted };
    let operations = |name: &str| authorized::topic(access, name, q.include_topic_authorized_operations);
    let answer = |found: Found<'_>| match found {
        Ok(t) => MetadataResponseTopic {
            topic_authorized_operations: operations(&t.name),
            ..topic(&view, head.version, &t)
        },
        Err((name, topic_id, error)) => {
            let missing = MetadataResponseTopic {
                error_code: error.0,
                name: name.cloned(),
                topic_id,
                ..Default::default()
            };
            match name.filter(|_| error != ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
                Some(name) => {
                    MetadataResponseTopic { topic_authorized_operations: operations(name), ..missing }
                }
                None => missing,
            }
        }
    };
    let mut topics = Items::new(&head);
    found.into_iter().try_for_each(|found| topics.push(&answer(found)))?;
    Ok(topics.within(MetadataResponse {
        brokers,
        cluster_id: Some(Str::from(&image.cluster_id)),
        controller_id: controller(&broker, &image, head.listener),
        cluster_authorized_operations: authorized::cluster(
            access,
            Op::Describe,
            q.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }))
}
