//! CreateTopics (19), versions 2-7.
//!
//! Like Kafka 4: -1 for partitions or replication means the broker's default; configs are checked before anything is created, and
//! a value without effect gets INVALID_CONFIG (40); a name that appears twice in a request is refused.

use super::k32_describe_configs::default_sources;
use crate::broker::Broker;
use crate::config::topic;
use crate::limits;
use crate::log_text;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::{Access, Kind, Op};
use crate::topic_admin::{self, Failed};
use crate::topics::{METADATA_TOPIC, is_internal};
use metadata::{Command, Image};
use protocol::ids::{BrokerId, TopicId};
use protocol::message::k19_create_topics::request::CreatableTopic;
use protocol::message::k19_create_topics::response::{CreatableTopicConfigs, CreatableTopicResult};
use protocol::message::k19_create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The approximate size of one topic's configs in the response.
const DESCRIBED_BYTES: usize = 3 * 1024;

/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const KNOWS_QUOTA: i16 = 6;

struct Plan {
    assignment: Vec<Vec<BrokerId>>,
    configs: Vec<(String, String)>,
}

/// Calls `admit` with the number of partitions after all other checks and before placement, which is the costly part.
fn plan(
    broker: &Broker,
    t: &CreatableTopic,
    admit: impl FnOnce(usize) -> Result<(), Failed>,
) -> Result<Plan, Failed> {
    topic_admin::check_name(&t.name)?;
    if is_internal(&t.name) {
        return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "internal topics are made by the broker".into()));
    }
    if *t.name == *METADATA_TOPIC {
        let why = format!("{METADATA_TOPIC} is the metadata quorum, not a topic");
        return Err((ErrorCode::TOPIC_AUTHORIZATION_FAILED, why));
    }
    let configs = configs(broker, t);
    if !t.assignments.is_empty() {
        let (assignment, configs) = (manual(&broker.metadata.image(), t)?, configs?.into_iter().collect());
        return admit(assignment.len()).map(|()| Plan { assignment, configs });
    }
    let count = if t.num_partitions == -1 { broker.config.num_partitions } else { t.num_partitions };
    let has_table = topic_admin::gets_table(broker, configs.as_ref().ok());
    let place = |count| topic_admin::assignment(broker, count, t.replication_factor, has_table);
    topic_admin::check_partition_count(count)?;
    place(1)?;
    let configs = configs?.into_iter().collect();
    admit(count as usize)?;
    Ok(Plan { assignment: place(count)?, configs })
}

fn configs(broker: &Broker, t: &CreatableTopic) -> Result<BTreeMap<String, String>, Failed> {
    let mut configs: BTreeMap<String, String> = BTreeMap::new();
    for c in &t.configs {
        let bad = |why: String| (ErrorCode::INVALID_CONFIG, why);
        let named = || log_text::logged(&c.name);
        let value = c.value.as_ref().ok_or_else(|| bad(format!("{}: a value is needed", named())))?;
        topic::check(&c.name, value).map_err(|e| bad(e.to_string()))?;
        crate::lake::too_early(&broker.metadata.image(), &c.name, c.value.as_deref().unwrap_or_default())
            .map_or(Ok(()), |why| Err(bad(why)))?;
        if configs.insert(c.name.to_string(), value.trim().to_string()).is_some() {
            return Err(bad(format!("{} stands twice", named())));
        }
    }
    crate::lake::cold::with_default(broker, &t.name, &mut configs);
    crate::lake::conflict_in(broker, None, &configs)
        .map_or(Ok(configs), |why| Err((ErrorCode::INVALID_CONFIG, why)))
}

fn manual(image: &Image, t: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, Failed> {
    let bad = |why: &str| Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, why.to_string()));
    if t.num_partitions != -1 || t.replication_factor != -1 {
        return Err((ErrorCode::INVALID_REQUEST, "either an assignment or counts, not both".into()));
    }
    topic_admin::check_partition_count(t.assignments.len() as i32)?;
    let factor = t.assignments.first().map_or(0, |a| a.broker_ids.len());
    let mut out = vec![Vec::new(); t.assignments.len()];
    for a in &t.assignments {
        let slot = usize::try_from(a.partition_index).ok().and_then(|i| out.get_mut(i));
        match slot {
            Some(s) if s.is_empty() => *s = topic_admin::named_replicas(image, &a.broker_ids, factor)?,
            Some(_) => return bad("a partition is assigned twice"),
            None => return bad("partitions must be numbered from 0 without gaps"),
        }
    }
    Ok(out)
}

/// Effective configs for the response (version 5 and later).
fn described(broker: &Broker, set: &[(String, String)], replicas: usize) -> Vec<CreatableTopicConfigs> {
    let (live, image) = (broker.live.load(), broker.metadata.image());
    topic::DEFINITIONS
        .iter()
        .map(|d| {
            let own = set.iter().find(|(k, _)| k == d.name).map(|(_, v)| v.as_str());
            let defaults = default_sources(&live, &image, d, replicas);
            let of_broker = defaults.first().map(|(source, v)| (*source as i8, v.as_str()));
            let (config_source, value) = own.map(|v| (1, v)).or(of_broker).unwrap_or_default();
            CreatableTopicConfigs {
                name: Str::from_static(d.name),
                value: Some(Str::from(value)),
                config_source,
                ..Default::default()
            }
        })
        .collect()
}

async fn create(
    broker: &Broker,
    head: &Head,
    access: Access<'_>,
    t: &CreatableTopic,
    rehearsal: Option<&mut Image>,
    partitions_left: &mut usize,
) -> Result<(TopicId, Plan), Failed> {
    let p = plan(broker, t, |count| {
        if access.quiet().topic(Op::Create, &t.name).is_ok() {
            let why = format!("topic '{}' already exists", t.name.as_str());
            return Err((ErrorCode::TOPIC_ALREADY_EXISTS, why));
        }
        topic_admin::take_partitions(broker, count, partitions_left)
    })?;
    for config in &t.configs {
        access.by_resource().subjects_in(&config.name, config.value.as_deref().unwrap_or_default(), "")?;
    }
    if let Some(image) = rehearsal {
        let (name, id) = (t.name.to_string(), TopicId(broker.fresh_uuid()));
        let (assignment, configs) = (p.assignment.clone(), p.configs.clone());
        topic_admin::rehearse(image, &Command::CreateTopic { name, id, assignment, configs })?;
        return Ok((id, p));
    }
    head.admit_mutations(p.assignment.len(), KNOWS_QUOTA)?;
    let is_chosen = t.replication_factor != -1 || !t.assignments.is_empty();
    let id = topic_admin::create(broker, &t.name, p.assignment.clone(), p.configs.clone(), is_chosen).await?;
    if !t.assignments.is_empty() {
        crate::moves::note_placed(broker, id).await;
    }
    Ok((id, p))
}

/// Creates a topic that another API needs for its caller. The attempt counts for the quota, and is in the audit log.
pub(super) async fn create_one(
    broker: &Broker,
    head: &Head,
    creator: Access<'_>,
    topic: &CreatableTopic,
    partitions_left: &mut usize,
) -> Result<(), Failed> {
    if !wrong::is(wrong::Rule::InternalTopicsWithoutRight) {
        creator.topic_name(Op::Create, &topic.name).map_err(topic_admin::refused)?;
    }

    let created = create(broker, head, creator, topic, None, partitions_left).await;
    head.access(broker).changed(Op::Create, Kind::Topic, &topic.name, "", topic_admin::code_of(&created));
    created.map(drop)
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: CreateTopicsRequest) -> Report<CreateTopicsResponse> {
    head.need(q.topics.len().min(limits::CREATED_PARTITIONS_MAX) * DESCRIBED_BYTES)?;
    let access = head.access(&broker);
    let is_allowed = || {
        let creator = access.quiet().or_cluster(Op::Create);
        q.topics.iter().any(|t| creator.topic_name(Op::Create, &t.name).is_ok())
    };
    let caught_up = topic_admin::catch_up_if(&broker, is_allowed).await;
    let creator = access.or_cluster(Op::Create);
    let mut topics = Items::new(&head);
    let twice = topic_admin::repeated(q.topics.iter().map(|t| &t.name));
    let mut partitions_left = limits::CREATED_PARTITIONS_MAX;
    let mut rehearsal = q.validate_only.then(|| (*broker.metadata.image()).clone());
    let mut answered = BTreeSet::new();
    // A topic that is named twice gets one result.
    for t in q.topics.iter().filter(|t| answered.insert(&t.name)) {
        let mut a =
            CreatableTopicResult { name: t.name.clone(), configs: Some(Vec::new()), ..Default::default() };
        let right = creator.topic_name(Op::Create, &t.name);
        let result = if let Err(e) = right.map_err(topic_admin::refused).and(caught_up.clone()) {
            Err(e)
        } else if twice.contains(&t.name) {
            Err((ErrorCode::INVALID_REQUEST, "the topic stands twice in the request".to_string()))
        } else {
            create(&broker, &head, creator, t, rehearsal.as_mut(), &mut partitions_left).await
        };
        if !q.validate_only {
            access.changed(Op::Create, Kind::Topic, &t.name, "", topic_admin::code_of(&result));
        }
        match result {
            Ok((id, p)) => {
                a.topic_id = id.0;
                match access.quiet().topic_name(Op::DescribeConfigs, &t.name) {
                    Ok(()) => {
                        a.num_partitions = p.assignment.len() as i32;
                        a.replication_factor = p.assignment.first().map_or(-1, |r| r.len() as i16);
                        a.configs = Some(described(&broker, &p.configs, a.replication_factor as usize));
                    }
                    Err(e) => a.topic_config_error_code = e.0,
                }
            }
            Err((e, why)) => {
                a.error_code = e.0;
                a.error_message = Some(Str::from(why));
            }
        }
        topics.push_anyway(&a);
        tokio::task::coop::consume_budget().await;
    }
    Ok(topics.within(CreateTopicsResponse::default()))
}
