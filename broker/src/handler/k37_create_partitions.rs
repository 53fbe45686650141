//! CreatePartitions (37), versions 0-3. Adds partitions to a topic; their number never shrinks.

use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::security::{Kind, Op};
use crate::topic_admin::{self, Failed};
use crate::topics::{TopicEntry, is_internal};
use metadata::Command;
use protocol::ids::BrokerId;
use protocol::message::k37_create_partitions::request::CreatePartitionsTopic;
use protocol::message::k37_create_partitions::response::CreatePartitionsTopicResult;
use protocol::message::k37_create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const KNOWS_QUOTA: i16 = 3;

async fn grow(
    broker: &Broker,
    head: &Head,
    topic: &TopicEntry,
    t: &CreatePartitionsTopic,
    validate_only: bool,
    partitions_left: &mut usize,
) -> Result<(), Failed> {
    if is_internal(&t.name) || crate::registry::guards(broker, topic) {
        return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "internal topics cannot grow".into()));
    }
    if let Some(mirror) = topic.state.mirrored_by() {
        return Err((ErrorCode::POLICY_VIOLATION, topic_admin::mirrored(mirror)));
    }
    topic_admin::check_partition_count(t.count)?;
    let have = topic.state.partitions.len();
    let added = (t.count as usize).checked_sub(have).filter(|n| *n > 0);
    let Some(added) = added else {
        return Err((ErrorCode::INVALID_PARTITIONS, format!("the topic has {have} partitions already")));
    };
    topic_admin::take_partitions(broker, added, partitions_left)?;
    let factor = topic.state.partitions.first().map_or(1, |p| p.target().len());
    let assignment: Vec<Vec<BrokerId>> = match &t.assignments {
        None => topic_admin::assignment(broker, added as i32, factor as i16, crate::lake::wants(topic))?,
        Some(a) if a.len() == added => {
            let image = broker.metadata.image();
            a.iter()
                .map(|x| topic_admin::named_replicas(&image, &x.broker_ids, factor))
                .collect::<Result<_, _>>()?
        }
        Some(a) => {
            let why = format!("{added} partitions are new, but {} are assigned", a.len());
            return Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, why));
        }
    };
    if !validate_only {
        head.admit_mutations(added, KNOWS_QUOTA)?;
        let command = Command::CreatePartitions { id: topic.id, added: assignment, have: Some(have) };
        topic_admin::propose(broker, command).await?;
    }
    Ok(())
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut results = Vec::new();
    let twice = topic_admin::repeated(q.topics.iter().map(|t| &t.name));
    let mut partitions_left = limits::CREATED_PARTITIONS_MAX;
    let access = head.access(&broker);
    let is_allowed = || q.topics.iter().any(|t| access.may(Op::Alter, Kind::Topic, &t.name));
    let caught_up = topic_admin::catch_up_if(&broker, is_allowed).await;
    // Look all topics up first, because a topic that is created under the same name while the request waits is not meant.
    let found: Vec<_> = q.topics.iter().map(|t| access.topic(Op::Alter, &t.name)).collect();
    for (t, found) in q.topics.iter().zip(found) {
        let result = match caught_up.clone().and(found.map_err(topic_admin::refused)) {
            _ if twice.contains(&t.name) => {
                Err((ErrorCode::INVALID_REQUEST, "the topic stands twice in the request".to_string()))
            }
            Ok(topic) => {
                let result = grow(&broker, &head, &topic, t, q.validate_only, &mut partitions_left).await;
                if !q.validate_only {
                    let detail = format!("{} partitions", t.count);
                    access.changed(Op::Alter, Kind::Topic, &t.name, &detail, topic_admin::code_of(&result));
                }
                result
            }
            Err(e) => Err(e),
        };
        let (code, why) = result.err().unzip();
        results.push(CreatePartitionsTopicResult {
            name: t.name.clone(),
            error_code: code.unwrap_or_default().0,
            error_message: why.map(Str::from),
        });
    }
    CreatePartitionsResponse { results, ..Default::default() }
}
