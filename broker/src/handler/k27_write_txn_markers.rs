//! WriteTxnMarkers (27), versions 1-2. Ends a producer's transaction in partitions that this broker leads.
//!
//! Coordinators on other brokers send it, and `kafka-transactions abort` ends hanging ones with it (KIP-664).

use crate::broker::Broker;
use crate::request::Head;
use crate::request::repeats::distinct;
use crate::security::{Kind, Op};
use crate::transactions::markers;
use protocol::ErrorCode;
use protocol::message::k27_write_txn_markers::request::WritableTxnMarker;
use protocol::message::k27_write_txn_markers::response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::message::k27_write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::records::Marker;
use rules::partition::producer::{MarkerOf, Sent};
use std::sync::Arc;

async fn write(
    broker: &Arc<Broker>,
    allowed: Result<(), ErrorCode>,
    m: &WritableTxnMarker,
) -> WritableTxnMarkerResult {
    let marker = MarkerOf {
        producer_id: m.producer_id,
        producer_epoch: m.producer_epoch,
        marker: Marker { is_commit: m.transaction_result, coordinator_epoch: m.coordinator_epoch },
        moves_epoch: m.transaction_version >= 2,
        sent: None,
    };
    let is_valid = m.producer_id >= 0 && m.producer_epoch >= 0;
    let refusal = allowed.err().or((!is_valid).then_some(ErrorCode::INVALID_REQUEST));
    let mut codes = Vec::new();
    if refusal.is_none() {
        let (parts, places) = distinct(m.topics.iter().map(|t| (&t.name, &t.partition_indexes[..])));
        // A coordinator names each partition once, and its leader epochs in the same order.
        let epochs = m.leader_epochs.iter().filter(|_| m.leader_epochs.len() == parts.len());
        let number = m.send_number.cast_unsigned();
        let sent: Vec<Sent> = epochs.map(|&leader_epoch| Sent { number, leader_epoch }).collect();
        let results = markers::write(broker, marker, &parts, &sent).await;
        codes
            .extend(places.into_iter().filter_map(|at| results.get(at)).map(|r| r.err().unwrap_or_default()));
    }
    let mut codes = codes.into_iter();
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
                    error_code: codes.next().or(refusal).unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR).0,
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
        for t in written.topics.iter().filter(|_| head.from.is_none() && allowed.is_ok()) {
            for p in &t.partitions {
                let detail = format!("partition {}, producer {}", p.partition_index, m.producer_id);
                access.changed(Op::Alter, Kind::Topic, &t.name, &detail, ErrorCode(p.error_code));
            }
        }
        markers.push(written);
    }
    WriteTxnMarkersResponse { markers }
}
