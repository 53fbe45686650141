//! AlterPartitionReassignments (45), versions 0-1. Begins, changes and cancels moves of replicas.
//!
//! Differs: a broker that is drained gets no new replica; a cancellation that would leave too few replicas in sync is not refused,
//! but ends as a move back once the former replicas have caught up.

use crate::broker::Broker;
use crate::moves;
use crate::request::Head;
use crate::security::{Access, Kind, Op};
use crate::topic_admin::{self, Failed};
use metadata::{Duty, Image, Reassignment};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use protocol::message::k45_alter_partition_reassignments::request::ReassignablePartition;
use protocol::message::k45_alter_partition_reassignments::response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Checks the target replicas: distinct brokers of the cluster. They need not be live, because the move waits for them.
fn target(image: &Image, now: &metadata::Partition, named: &[i32]) -> Result<Vec<BrokerId>, Failed> {
    let bad = |why: String| (ErrorCode::INVALID_REPLICA_ASSIGNMENT, why);
    let to = topic_admin::different_brokers(image, named)?;
    let is_drained = |id: &&BrokerId| image.brokers.get(id).is_some_and(|b| b.duty != Duty::Serving);
    match to.iter().filter(|id| !now.replicas.contains(id)).find(is_drained) {
        Some(id) => Err(bad(format!("broker {} is drained, and gets no new replicas", id.0))),
        None if to.is_empty() => Err(bad("a partition needs a replica".into())),
        None => Ok(to),
    }
}

/// `None` if the partition already has the requested target.
fn plan(
    image: &Image,
    access: Access<'_>,
    (topic, asked): (&str, &ReassignablePartition),
    may_change_factor: bool,
) -> Result<Option<Reassignment>, Failed> {
    let topic =
        access.quiet().or_cluster(Op::Alter).topic(Op::Describe, topic).map_err(topic_admin::refused)?;
    let partition = TopicPartition { topic: topic.id, partition: PartitionIndex(asked.partition_index) };
    let Some(now) = image.partition(partition) else {
        return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic has no such partition".into()));
    };
    let to = match &asked.replicas {
        Some(named) => target(image, now, named)?,
        None if now.moving.is_some() => now.origin().to_vec(),
        None => return Err((ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, "nothing is being reassigned".into())),
    };
    if asked.replicas.is_some() && !may_change_factor && to.len() != now.target().len() {
        let why = format!("the replication factor would change from {} to {}", now.target().len(), to.len());
        return Err((ErrorCode::INVALID_REPLICATION_FACTOR, why));
    }
    if to == now.target() {
        return Ok(None);
    }
    metadata::machine::may_move(image)
        .map_err(|why| (ErrorCode::INVALID_REPLICA_ASSIGNMENT, why.to_string()))?;
    Ok(Some(Reassignment { partition, partition_epoch: now.partition_epoch, to, elects: false }))
}

async fn reassign(
    broker: &Broker,
    access: Access<'_>,
    q: &AlterPartitionReassignmentsRequest,
) -> Result<Vec<Result<(), Failed>>, Failed> {
    access.cluster(Op::Alter).map_err(topic_admin::refused)?;
    topic_admin::catch_up(broker).await?;
    let image = broker.metadata.image();
    let asked = q.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (&*t.name, p)));
    let plans: Vec<_> =
        asked.map(|one| plan(&image, access, one, q.allow_replication_factor_change)).collect();
    // If a partition is named twice, the last entry wins.
    let due: BTreeMap<_, _> = plans.iter().flatten().flatten().map(|m| (m.partition, m.clone())).collect();
    let mut missed = BTreeSet::new();
    if !due.is_empty() {
        let detail = format!("{} reassignments", due.len());
        let result = moves::reassign(broker, due.into_values().collect(), true).await;
        access.changed(
            Op::Alter,
            Kind::Cluster,
            metadata::CLUSTER_NAME,
            &detail,
            topic_admin::code_of(&result),
        );
        missed.extend(result?);
    }
    let outcome = |planned: Option<Reassignment>| match planned.filter(|m| missed.contains(&m.partition)) {
        Some(_) => Err((ErrorCode::REQUEST_TIMED_OUT, "the partition kept changing: try again".into())),
        None => Ok(()),
    };
    Ok(plans.into_iter().map(|p| p.and_then(outcome)).collect())
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let (mut outcomes, failure) = match reassign(&broker, head.access(&broker), &q).await {
        Ok(outcomes) => (outcomes.into_iter(), None),
        Err(failure) => (Vec::new().into_iter(), Some(failure)),
    };
    let mut responses = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let partition = |p: &ReassignablePartition| {
            let (code, why) = outcomes.next().map_or_else(|| failure.clone(), Result::err).unzip();
            ReassignablePartitionResponse {
                partition_index: p.partition_index,
                error_code: code.unwrap_or_default().0,
                error_message: why.map(Str::from),
            }
        };
        let partitions = t.partitions.iter().map(partition).collect();
        responses.push(ReassignableTopicResponse { name: t.name.clone(), partitions });
    }
    if let Some((code, _)) = failure {
        return AlterPartitionReassignmentsResponse { error_code: code.0, responses, ..Default::default() };
    }
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: q.allow_replication_factor_change,
        error_message: None,
        responses,
        ..Default::default()
    }
}
