//! AlterReplicaLogDirs (34), versions 1-2. A partition stays where it is.
//!
//! Differs: a move to another log dir of this broker is refused, because partitions are not moved between log dirs in this version.

use crate::broker::Broker;
use crate::replicas::Dir;
use crate::request::Head;
use crate::security::{Access, Op};
use crate::topics::TopicEntry;
use protocol::ErrorCode;
use protocol::message::k34_alter_replica_log_dirs::response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::message::k34_alter_replica_log_dirs::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use std::path::Path;
use std::sync::Arc;

/// The log dir and the topic, if the client may ask for them.
fn find<'a>(
    broker: &'a Broker,
    access: Access<'_>,
    dir: &Path,
    topic: &str,
) -> Result<(&'a Arc<Dir>, Arc<TopicEntry>), ErrorCode> {
    let dir = broker.replicas.dirs().iter().find(|d| d.path == dir).ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
    Ok((dir, access.quiet().or_cluster(Op::Alter).topic(Op::Describe, topic)?))
}

fn place(dir: &Arc<Dir>, topic: &TopicEntry, partition: i32) -> ErrorCode {
    match topic.local(partition) {
        None if topic.has(partition) => ErrorCode::REPLICA_NOT_AVAILABLE,
        None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Some(p) if Arc::ptr_eq(p.dir(), dir) => ErrorCode::NONE,
        Some(_) => ErrorCode::INVALID_REQUEST,
    }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (access, mut results) = (head.access(&broker), Vec::new());
    let allowed = access.cluster(Op::Alter);
    for d in &q.dirs {
        let path = Path::new(d.path.as_str());
        for t in &d.topics {
            let found = allowed.and_then(|()| find(&broker, access, path, &t.name));
            let partition = |p: &i32| AlterReplicaLogDirPartitionResult {
                partition_index: *p,
                error_code: found.as_ref().map_or_else(|code| *code, |(dir, topic)| place(dir, topic, *p)).0,
            };
            results.push(AlterReplicaLogDirTopicResult {
                topic_name: t.name.clone(),
                partitions: t.partitions.iter().map(partition).collect(),
            });
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}
