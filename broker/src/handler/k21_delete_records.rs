//! DeleteRecords (21), versions 0-2. Moves a partition's log start up.
//!
//! The response waits until the new start is on disk here and on every in-sync follower, so that no election brings the records
//! back. After REQUEST_TIMED_OUT or NOT_LEADER_OR_FOLLOWER they may be deleted or not.

use crate::broker::Broker;
use crate::error_of::of_log;
use crate::replicas::{Dir, Replica};
use crate::request::Head;
use crate::security::{Kind, Op};
use crate::topics::{TopicEntry, is_internal};
use order::Gather;
use protocol::ErrorCode;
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
}

fn advance(broker: &Broker, topic: &TopicEntry, p: &DeleteRecordsPartition) -> Result<Moved, ErrorCode> {
    if topic.has(p.partition_index) && (is_internal(&topic.name) || crate::registry::guards(broker, topic)) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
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
        Some(log_start) => Ok(Moved { replica: replica.clone(), log_start }),
        None if replica.check_epoch(epoch).is_ok() => Err(ErrorCode::OFFSET_OUT_OF_RANGE),
        None => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}

/// Writes the new log start offsets of one log dir in a single record. If that fails, the client gets an error for them all.
async fn save(dir: &Arc<Dir>, all: &mut [Result<Moved, ErrorCode>]) {
    let is_here = |m: &Moved| Arc::ptr_eq(m.replica.dir(), dir);
    let here = all.iter().flatten().filter(|m| is_here(m));
    let once: BTreeMap<_, _> = here.map(|m| (m.replica.id, storage::dir::target(&m.replica))).gather();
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
async fn spread(moved: Moved, until: Instant) -> (i64, ErrorCode) {
    loop {
        match moved.replica.low_watermark() {
            None => return (-1, ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Some(low) if low >= moved.log_start => return (low, ErrorCode::NONE),
            Some(low) if Instant::now() >= until => return (low, ErrorCode::REQUEST_TIMED_OUT),
            Some(_) => tokio::time::sleep(FOLLOWERS_CHECK).await,
        }
    }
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
    let mut all = all.into_iter();
    let mut topics = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let mut partitions = Vec::with_capacity(t.partitions.len());
        for (p, moved) in t.partitions.iter().zip(&mut all) {
            let (low_watermark, code) = match moved {
                Ok(moved) => spread(moved, until).await,
                Err(code) => (-1, code),
            };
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
