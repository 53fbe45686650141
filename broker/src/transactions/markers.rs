//! Writes the markers that end a transaction into its partitions, and tells the group coordinator of those in its own.
//!
//! Invariant: a partition counts as done only when its marker is below the high watermark, or can never be needed: its
//! topic is gone, or the partition has heard of a newer epoch. Called by the coordinator's task and by WriteTxnMarkers.

use super::Part;
use crate::broker::Broker;
use crate::groups::{Call, EndedTxn};
use crate::handler::error_of::of_log;
use crate::replicas::{OFFSETS_TOPIC, Replica};
use protocol::ErrorCode;
use replica::partition::Produced;
use replica::partition::wake::AckToken;
use rules::error_of::of_refuse;
use rules::partition::{Ack, Refuse};
use rules::producer::MarkerOf;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Appends the marker to each partition, all at once, and waits for all. One result for each.
pub async fn write(broker: &Arc<Broker>, m: MarkerOf, parts: &[Part]) -> Vec<Result<(), ErrorCode>> {
    attempt(broker, m, parts, 1).await
}

/// Whether the log of the broker tells of a failure: of the first, then ever more seldom. A full disk may last for days, and every
/// partition is tried again twice a second.
pub fn is_told(attempt: u32) -> bool {
    attempt.is_power_of_two()
}

/// As `write`, after `number - 1` attempts that failed.
pub async fn attempt(
    broker: &Arc<Broker>,
    m: MarkerOf,
    parts: &[Part],
    number: u32,
) -> Vec<Result<(), ErrorCode>> {
    let mut begun = Vec::with_capacity(parts.len());
    for (topic, partition) in parts {
        begun.push(match broker.replicas.partition(topic, *partition) {
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            Some(replica) => append(broker, &replica, &m, number).await,
        });
    }
    let mut out = Vec::with_capacity(parts.len());
    for (waiting, part) in begun.into_iter().zip(parts) {
        out.push(match waiting {
            Ok(rx) => settle(broker, &m, part, rx.await.unwrap_or(Ack::Lost)).await,
            Err(e) => Err(e),
        });
    }
    out
}

async fn append(
    broker: &Broker,
    replica: &Arc<Replica>,
    m: &MarkerOf,
    attempt: u32,
) -> Result<oneshot::Receiver<Ack>, ErrorCode> {
    crate::groups::ready(replica).await;
    let (tx, rx) = oneshot::channel();
    let mut tx = Some(tx);
    let token = || AckToken::Task(tx.take().unwrap_or_else(|| oneshot::channel().0));
    let produced = replica.end_transaction(broker.clock.now(), m, token).map_err(|e| {
        if is_told(attempt) {
            tracing::warn!("{}-{}: no marker: {e}", replica.topic, replica.id.partition.0);
        }
        of_log(&e)
    })?;
    if let (Produced::Now(ack), Some(tx)) = (produced, tx) {
        // The receiver is in our hands.
        let _ = tx.send(ack);
    }
    Ok(rx)
}

async fn settle(broker: &Broker, m: &MarkerOf, (topic, partition): &Part, ack: Ack) -> Result<(), ErrorCode> {
    let at = match ack {
        Ack::Stored { base_offset } => base_offset,
        Ack::Refused(r) => return Err(of_refuse(&r)),
        Ack::Lost => return Err(of_refuse(&Refuse::Offline)),
    };
    if topic == OFFSETS_TOPIC {
        let ended =
            EndedTxn { partition: *partition, producer_id: m.producer_id, is_commit: m.marker.is_commit, at };
        // Groups that are not available read the marker back at the next start.
        let told = broker.groups.ask(|reply| Call::TxnEnded { ended, reply }).await;
        told.map_or_else(
            |e| tracing::warn!("{OFFSETS_TOPIC}-{partition}: a marker was not applied: {e}"),
            drop,
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_does_not_fill_the_log_of_the_broker() {
        let of_an_hour = (1..=7_200).filter(|attempt| is_told(*attempt)).count();
        assert_eq!((is_told(1), of_an_hour), (true, 13));
    }
}
