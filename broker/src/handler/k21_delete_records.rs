//! DeleteRecords (21), versions 0-2. Moves a partition's log start up.
//!
//! The response waits until the new start is on disk here and on every in-sync follower, so that no election brings the records
//! back. For a cold topic it waits until Raft has the new start. After REQUEST_TIMED_OUT or NOT_LEADER_OR_FOLLOWER they may be deleted or not.

use crate::broker::Broker;
use crate::error_of::of_log;
use crate::replicas::{Dir, Replica};
use crate::request::Head;
use crate::security::{Kind, Op};
use crate::topics::{TopicEntry, is_internal};
use metadata::{COLD_LEVEL, ColdChange, Command};
use protocol::ErrorCode;
use protocol::ids::LeaderEpoch;
use protocol::message::k21_delete_records::request::DeleteRecordsPartition;
use protocol::message::k21_delete_records::response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use rules::error_of::of_refuse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How often the followers' log start offsets are checked while a request waits for them.
const FOLLOWERS_CHECK: Duration = Duration::from_millis(10);

/// A log whose start was moved in memory.
struct Moved {
    replica: Arc<Replica>,
    log_start: i64,
    epoch: i32,
}

fn advance(broker: &Broker, topic: &TopicEntry, p: &DeleteRecordsPartition) -> Result<Moved, ErrorCode> {
    if topic.has(p.partition_index) && (is_internal(&topic.name) || crate::registry::guards(broker, topic)) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    if topic.has(p.partition_index) && topic.state.mirrored_by().is_some() {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let replica = topic.replica(p.partition_index)?;
    let epoch = replica.leader_epoch();
    replica.check_epoch(-1).map_err(|e| of_refuse(&e))?;
    let config = topic.config.load();
    if config.clean.is_some() && !config.deletes {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    // A new leader's high watermark may be below what the client has read. Admin clients retry after this error.
    if !replica.is_latest_known() && (p.offset == -1 || p.offset > replica.ends().high_watermark) {
        return Err(ErrorCode::LEADER_NOT_AVAILABLE);
    }
    match replica.delete_records(p.offset) {
        Some(log_start) => Ok(Moved { replica: replica.clone(), log_start, epoch }),
        None if replica.check_epoch(epoch).is_ok() => Err(ErrorCode::OFFSET_OUT_OF_RANGE),
        None => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}

/// Writes the new log start offsets of one log dir in a single record. If that fails, the client gets an error for them all.
async fn save(dir: &Arc<Dir>, all: &mut [Result<Moved, ErrorCode>]) {
    let is_here = |m: &Moved| Arc::ptr_eq(m.replica.dir(), dir);
    let here = all.iter().flatten().filter(|m| is_here(m));
    let once: BTreeMap<_, _> = here.map(|m| (m.replica.id, storage::dir::target(&m.replica))).collect();
    if once.is_empty() {
        return;
    }
    let (tx, rx) = oneshot::channel();
    let targets: Vec<_> = once.into_values().collect();
    dir.submit(move |d| d.checkpoint_logs(&targets), move |r| drop(tx.send(r)));
    let code = match rx.await {
        Ok(Ok(())) => return,
        Ok(Err(e)) => of_log(&e),
        Err(_) => ErrorCode::KAFKA_STORAGE_ERROR,
    };
    all.iter_mut().filter(|r| r.as_ref().is_ok_and(is_here)).for_each(|r| *r = Err(code));
}

/// Waits for the followers. Returns the least log start of the ISR, or -1, and the partition's error.
async fn spread(moved: &Moved, until: Instant) -> (i64, ErrorCode) {
    loop {
        match moved.replica.low_watermark() {
            // Whoever leads next has the image with the new start.
            Some(_) if moved.replica.cold_first().is_some() => return (moved.log_start, ErrorCode::NONE),
            None => return (-1, ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Some(low) if low >= moved.log_start => return (low, ErrorCode::NONE),
            Some(low) if Instant::now() >= until => return (low, ErrorCode::REQUEST_TIMED_OUT),
            Some(_) => tokio::time::sleep(FOLLOWERS_CHECK).await,
        }
    }
}

/// Moves the starts of a cold topic in Raft. That includes a topic which is only becoming cold, because its table would bring the
/// records back.
async fn tell_raft(broker: &Broker, all: &[Result<Moved, ErrorCode>], results: &mut [(i64, ErrorCode)]) {
    let done = || {
        all.iter()
            .zip(&*results)
            .filter(|(_, (_, code))| *code == ErrorCode::NONE)
            .flat_map(|(moved, _)| moved)
    };
    let Some(topic) = done().next().map(|m| m.replica.id.topic) else { return };
    let below = done().map(|m| (m.replica.id.partition.0, LeaderEpoch(m.epoch), m.log_start)).collect();
    let code = if broker.metadata.image().cold.contains_key(&topic) {
        let command = Command::Cold { topic, change: ColdChange::Delete { below, is_asked: true } };
        match broker.metadata.propose(command).await {
            Ok(outcome) if outcome.refusal().is_none() => return,
            Ok(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Err(_) => ErrorCode::REQUEST_TIMED_OUT,
        }
    } else if done().any(|m| m.replica.ends().log_start < m.log_start) {
        // The topic has just stopped being cold, so nothing was deleted.
        ErrorCode::NOT_LEADER_OR_FOLLOWER
    } else {
        return;
    };
    results.iter_mut().filter(|(_, code)| *code == ErrorCode::NONE).for_each(|result| *result = (-1, code));
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let until = Instant::now() + Duration::from_millis(q.timeout_ms.max(0) as u64);
    let mut all = Vec::new();
    for t in &q.topics {
        let topic = head.access(&broker).topic(Op::Delete, &t.name);
        all.extend(t.partitions.iter().map(|p| topic.clone().and_then(|topic| advance(&broker, &topic, p))));
    }
    for dir in broker.replicas.dirs() {
        save(dir, &mut all).await;
    }
    let mut results = Vec::with_capacity(all.len());
    for moved in &all {
        results.push(match moved {
            Ok(moved) => spread(moved, until).await,
            Err(code) => (-1, *code),
        });
    }
    if results.iter().any(|(_, code)| *code == ErrorCode::NONE)
        && broker.metadata.image().supports(COLD_LEVEL)
    {
        // A topic may have become cold, and taken its start from a follower that had not heard of this request.
        broker.hear_all_changes().await;
    }
    let (mut all, mut results) = (all.as_slice(), results.as_mut_slice());
    let mut topics = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let own = all.split_off(..t.partitions.len()).unwrap_or_default();
        let results = results.split_off_mut(..t.partitions.len()).unwrap_or_default();
        tell_raft(&broker, own, results).await;
        let mut partitions = Vec::with_capacity(t.partitions.len());
        for (p, &(low_watermark, code)) in t.partitions.iter().zip(&*results) {
            let partition_index = p.partition_index;
            let detail = format!("partition {partition_index}, before offset {}", p.offset);
            head.access(&broker).changed(Op::Delete, Kind::Topic, &t.name, &detail, code);
            partitions.push(DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code: code.0,
            });
        }
        topics.push(DeleteRecordsTopicResult { name: t.name.clone(), partitions });
    }
    DeleteRecordsResponse { topics, ..Default::default() }
}
