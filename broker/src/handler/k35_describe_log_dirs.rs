//! DescribeLogDirs (35), versions 1-5. The log dirs with their space, and the size of each partition's log in them.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::replicas::{Dir, Replica};
use crate::security::Op;
use crate::topics::TopicEntry;
use protocol::message::k35_describe_log_dirs::request::DescribableLogDirTopic;
use protocol::message::k35_describe_log_dirs::response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::message::k35_describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use protocol::{ErrorCode, Str};
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::Disk;

/// Partitions that are asked for; `None`: all.
type Asked<'a> = Option<BTreeSet<(&'a str, i32)>>;

fn partition(p: &Arc<Replica>) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: p.id.partition.0,
        partition_size: p.reader().size() as i64,
        // Kafka counts how far a log ends below its own high watermark, which no log here does.
        offset_lag: 0,
        is_future_key: false,
    }
}

fn describe(dir: &Arc<Dir>, all: &[Arc<TopicEntry>], asked: &Asked<'_>) -> DescribeLogDirsResult {
    let path = std::path::absolute(&dir.path);
    let path = path.as_deref().unwrap_or(&dir.path).to_string_lossy();
    let mut out = DescribeLogDirsResult { log_dir: Str::from(&*path), ..Default::default() };
    if dir.is_failed() {
        out.error_code = ErrorCode::KAFKA_STORAGE_ERROR.0;
        return out;
    }
    if let Ok((usable, total)) = dir.disk.space(&dir.path) {
        (out.usable_bytes, out.total_bytes) = (usable as i64, total as i64);
    }
    for t in all {
        let here = t.locals().filter(|p| Arc::ptr_eq(p.dir(), dir));
        let here = here.filter(|p| asked.as_ref().is_none_or(|a| a.contains(&(&*t.name, p.id.partition.0))));
        let partitions: Vec<_> = here.map(partition).collect();
        if !partitions.is_empty() {
            out.topics.push(DescribeLogDirsTopic { name: Str::from(&*t.name), partitions });
        }
    }
    out
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    if let Err(e) = head.access(&broker).cluster(Op::Describe) {
        return DescribeLogDirsResponse { error_code: e.0, ..Default::default() };
    }
    let all: Vec<_> = head.access(&broker).or_cluster(Op::Describe).topics(Op::Describe).collect();
    let pairs = |t: &DescribableLogDirTopic| -> Vec<(String, i32)> {
        t.partitions.iter().map(|p| (t.topic.to_string(), *p)).collect()
    };
    let pairs: Option<Vec<(String, i32)>> = q.topics.as_ref().map(|t| t.iter().flat_map(pairs).collect());
    let asked: Asked<'_> = pairs.as_ref().map(|all| all.iter().map(|(t, p)| (t.as_str(), *p)).collect());
    let results = broker.replicas.dirs().iter().map(|d| describe(d, &all, &asked)).collect();
    DescribeLogDirsResponse { results, ..Default::default() }
}
