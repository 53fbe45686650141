//! DescribeLogDirs (35), versions 1-5. The log dirs with their space, and the size of each partition's log in them.

use crate::broker::Broker;
use crate::replicas::{Dir, Replica};
use crate::request::Head;
use crate::room::Report;
use crate::security::Op;
use crate::topic_admin::listing_bytes;
use crate::topics::TopicEntry;
use protocol::message::k35_describe_log_dirs::response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::message::k35_describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::Disk;

/// Partitions that are asked for; `None`: all.
type Asked<'a> = Option<BTreeMap<&'a str, BTreeSet<i32>>>;

fn partition(p: &Arc<Replica>) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: p.id.partition.0,
        partition_size: p.reader().size() as i64,
        // Kafka reports how far a log ends below its own high watermark, which never happens here.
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
        let named = asked.as_ref().map(|all| all.get(&*t.name));
        let here =
            here.filter(|p| named.is_none_or(|named| named.is_some_and(|n| n.contains(&p.id.partition.0))));
        let partitions: Vec<_> = here.map(partition).collect();
        if !partitions.is_empty() {
            out.topics.push(DescribeLogDirsTopic { name: Str::from(&*t.name), partitions });
        }
    }
    out
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeLogDirsRequest,
) -> Report<DescribeLogDirsResponse> {
    if let Err(e) = head.access(&broker).cluster(Op::Describe) {
        return Ok(DescribeLogDirsResponse { error_code: e.0, ..Default::default() }.into());
    }
    head.need(listing_bytes(&broker))?;
    let all: Vec<_> = head.access(&broker).or_cluster(Op::Describe).topics(Op::Describe).collect();
    let mut asked: Asked<'_> = q.topics.as_ref().map(|_| BTreeMap::new());
    if let Some(asked) = &mut asked {
        q.topics.iter().flatten().for_each(|t| asked.entry(&t.topic).or_default().extend(&t.partitions));
    }
    let results = broker.replicas.dirs().iter().map(|d| describe(d, &all, &asked)).collect();
    Ok(DescribeLogDirsResponse { results, ..Default::default() }.into())
}
