//! AlterReplicaLogDirs (34), versions 1-2. A partition stays where it is.
//!
//! Differs: a move to another log dir of this broker is refused, because partitions are not moved between log dirs in this version.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::{Access, Op};
use protocol::ErrorCode;
use protocol::message::k34_alter_replica_log_dirs::response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::message::k34_alter_replica_log_dirs::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use std::path::Path;
use std::sync::Arc;

fn place(broker: &Broker, access: Access<'_>, dir: &Path, topic: &str, partition: i32) -> ErrorCode {
    if let Err(e) = access.cluster(Op::Alter) {
        return e;
    }
    let Some(dir) = broker.replicas.dirs().iter().find(|d| d.path == dir) else {
        return ErrorCode::LOG_DIR_NOT_FOUND;
    };
    let topic = match access.quiet().or_cluster(Op::Alter).topic(Op::Describe, topic) {
        Ok(topic) => topic,
        Err(e) => return e,
    };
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
    let mut results = Vec::new();
    for d in &q.dirs {
        for t in &d.topics {
            let partition = |p: &i32| AlterReplicaLogDirPartitionResult {
                partition_index: *p,
                error_code: place(&broker, head.access(&broker), Path::new(d.path.as_str()), &t.name, *p).0,
            };
            results.push(AlterReplicaLogDirTopicResult {
                topic_name: t.name.clone(),
                partitions: t.partitions.iter().map(partition).collect(),
            });
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}
