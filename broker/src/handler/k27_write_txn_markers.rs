//! WriteTxnMarkers (27), versions 1-2. Ends a producer's transaction in partitions that this broker leads.
//!
//! Coordinators on other brokers send it, and `kafka-transactions abort` ends hanging ones with it (KIP-664).

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::{Kind, Op};
use crate::transactions::{Part, markers};
use protocol::ErrorCode;
use protocol::message::k27_write_txn_markers::request::WritableTxnMarker;
use protocol::message::k27_write_txn_markers::response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::message::k27_write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::records::Marker;
use rules::producer::MarkerOf;
use std::sync::Arc;

/// How many markers are asked for.
pub fn items(q: &WriteTxnMarkersRequest) -> usize {
    q.markers.iter().map(|m| 1 + m.topics.iter().map(|t| 1 + t.partition_indexes.len()).sum::<usize>()).sum()
}

async fn write(
    broker: &Arc<Broker>,
    allowed: Result<(), ErrorCode>,
    m: &WritableTxnMarker,
) -> WritableTxnMarkerResult {
    let parts: Vec<Part> =
        m.topics.iter().flat_map(|t| t.partition_indexes.iter().map(|p| (t.name.to_string(), *p))).collect();
    let marker = MarkerOf {
        producer_id: m.producer_id,
        producer_epoch: m.producer_epoch,
        marker: Marker { is_commit: m.transaction_result, coordinator_epoch: m.coordinator_epoch },
        moves_epoch: m.transaction_version >= 2,
    };
    let is_valid = m.producer_id >= 0 && m.producer_epoch >= 0;
    let results = match allowed {
        Ok(()) if is_valid => markers::write(broker, marker, &parts).await,
        Err(e) => vec![Err(e); parts.len()],
        Ok(()) => vec![Err(ErrorCode::INVALID_REQUEST); parts.len()],
    };
    let mut codes = results.into_iter().map(|r| r.err().unwrap_or_default());
    let topics = m
        .topics
        .iter()
        .map(|t| WritableTxnMarkerTopicResult {
            name: t.name.clone(),
            partitions: t
                .partition_indexes
                .iter()
                .map(|p| WritableTxnMarkerPartitionResult {
                    partition_index: *p,
                    error_code: codes.next().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR).0,
                })
                .collect(),
        })
        .collect();
    WritableTxnMarkerResult { producer_id: m.producer_id, topics }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let access = head.access(&broker);
    let allowed = access.or_cluster(Op::Alter).cluster(Op::ClusterAction);
    let mut markers = Vec::with_capacity(q.markers.len());
    for m in &q.markers {
        let written = write(&broker, allowed, m).await;
        for t in written.topics.iter().filter(|_| head.from.is_none()) {
            for p in &t.partitions {
                let detail = format!("partition {}, producer {}", p.partition_index, m.producer_id);
                access.changed(Op::Alter, Kind::Topic, &t.name, &detail, ErrorCode(p.error_code));
            }
        }
        markers.push(written);
    }
    WriteTxnMarkersResponse { markers }
}
