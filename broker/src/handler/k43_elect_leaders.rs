//! ElectLeaders (43), versions 0-2. Preferred leaders lead again, or partitions without a leader get one from outside the ISR.
//!
//! Like Kafka 4: if all partitions are meant, those that need no election are left out of the response.

use crate::broker::Broker;
use crate::request::Head;
use crate::room::Report;
use crate::security::{Kind, Op};
use crate::topic_admin::{self, Failed};
use crate::topics::TopicEntry;
use metadata::machine::{NoElection, candidate};
use metadata::{Command, Image};
use protocol::ids::{LeaderEpoch, PartitionIndex, TopicPartition};
use protocol::message::k43_elect_leaders::response::{PartitionResult, ReplicaElectionResult};
use protocol::message::k43_elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::{ErrorCode, Str};
use std::collections::BTreeSet;
use std::sync::Arc;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// The most elections in one entry of the Raft log.
const ELECTIONS_MAX: usize = 500;

type Election = (TopicPartition, LeaderEpoch);
/// A topic's name, and what is to be done with each partition that was asked for.
type Plan = (Str, Vec<(i32, Result<Election, ErrorCode>)>);

fn nobody(unclean: bool) -> ErrorCode {
    if unclean {
        ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE
    } else {
        ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE
    }
}

fn plan(image: &Image, id: TopicPartition, unclean: bool) -> Result<Election, ErrorCode> {
    let p = image.partition(id).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    match candidate(image, p, unclean) {
        Ok(_) => Ok((id, p.leader_epoch)),
        Err(NoElection::NotNeeded) => Err(ErrorCode::ELECTION_NOT_NEEDED),
        Err(NoElection::NobodyAvailable) => Err(nobody(unclean)),
    }
}

/// Reads the outcome from the image: an election that is no longer needed has taken place.
fn outcome(image: &Image, id: TopicPartition, unclean: bool) -> ErrorCode {
    match plan(image, id, unclean) {
        Err(ErrorCode::ELECTION_NOT_NEEDED) => ErrorCode::NONE,
        Err(code) => code,
        Ok(_) => nobody(unclean),
    }
}

fn result(partition_id: i32, code: ErrorCode) -> PartitionResult {
    let why = (code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION).then_some("the topic has no such partition");
    PartitionResult { partition_id, error_code: code.0, error_message: why.map(Str::from_static) }
}

async fn elect(
    broker: &Broker,
    head: &Head,
    q: &ElectLeadersRequest,
) -> Result<Vec<ReplicaElectionResult>, Failed> {
    let access = head.access(broker);
    access.cluster(Op::Alter).map_err(topic_admin::refused)?;
    if !matches!(q.election_type, PREFERRED | UNCLEAN) {
        return Err((ErrorCode::INVALID_REQUEST, format!("there is no election type {}", q.election_type)));
    }
    topic_admin::catch_up(broker).await?;
    let (image, unclean) = (broker.metadata.image(), q.election_type == UNCLEAN);
    let one = |t: &TopicEntry, index| {
        plan(&image, TopicPartition { topic: t.id, partition: PartitionIndex(index) }, unclean)
    };
    let of_cluster = access.quiet().or_cluster(Op::Alter);
    let mut plans: Vec<Plan> = Vec::new();
    for asked in q.topic_partitions.iter().flatten() {
        let t = of_cluster.topic(Op::Describe, &asked.topic);
        let planned = asked.partitions.iter().map(|i| (*i, t.clone().and_then(|t| one(&t, *i))));
        plans.push((asked.topic.clone(), planned.collect()));
    }
    if q.topic_partitions.is_none() {
        for t in of_cluster.topics(Op::Describe) {
            let needed = (0..t.count())
                .map(|i| (i, one(&t, i)))
                .filter(|(_, p)| *p != Err(ErrorCode::ELECTION_NOT_NEEDED));
            plans.push((Str::from(&*t.name), needed.collect()));
        }
    }
    let due: BTreeSet<Election> = plans.iter().flat_map(|(_, all)| all).filter_map(|(_, p)| p.ok()).collect();
    for some in Vec::from_iter(due).chunks(ELECTIONS_MAX) {
        let command = Command::ElectLeaders { unclean, partitions: some.to_vec() };
        let result = topic_admin::propose(broker, command).await;
        let detail = format!("{} {} elections", some.len(), if unclean { "unclean" } else { "preferred" });
        access.changed(
            Op::Alter,
            Kind::Cluster,
            metadata::CLUSTER_NAME,
            &detail,
            topic_admin::code_of(&result),
        );
        result?;
    }
    let after = broker.metadata.image();
    let answer = |(topic, all): Plan| {
        let results = all
            .into_iter()
            .map(|(i, p)| result(i, p.map_or_else(|e| e, |(id, _)| outcome(&after, id, unclean))));
        ReplicaElectionResult { topic, partition_result: results.collect() }
    };
    Ok(plans.into_iter().map(answer).collect())
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: ElectLeadersRequest) -> Report<ElectLeadersResponse> {
    if q.topic_partitions.is_none() && head.access(&broker).quiet().cluster(Op::Alter).is_ok() {
        head.need(topic_admin::listing_bytes(&broker))?;
    }
    let (code, why) = match elect(&broker, &head, &q).await {
        Ok(replica_election_results) => {
            return Ok(ElectLeadersResponse { replica_election_results, ..Default::default() }.into());
        }
        Err((code, why)) => (code, Str::from(why)),
    };
    let failed = |index: &i32| PartitionResult { error_message: Some(why.clone()), ..result(*index, code) };
    let results = q.topic_partitions.iter().flatten().map(|t| ReplicaElectionResult {
        topic: t.topic.clone(),
        partition_result: t.partitions.iter().map(failed).collect(),
    });
    let replica_election_results = results.collect();
    Ok(ElectLeadersResponse { error_code: code.0, replica_election_results, ..Default::default() }.into())
}
