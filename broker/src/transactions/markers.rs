//! Sends transaction markers to the leaders of the partitions, and writes the markers of partitions that this broker leads.
//!
//! Invariant: a partition counts as done only when its marker is below the high watermark, or can never be needed because the
//! coordinator's image lacks its topic or the partition has seen a newer epoch. Called by the coordinator's loop and by
//! WriteTxnMarkers.

use super::{Part, by_topic, codes_of};
use crate::broker::Broker;
use crate::coordinator::append::{Begun, ready};
use crate::coordinator::until;
use crate::error_of::of_log;
use crate::groups::{EndedTxn, Request};
use crate::{limits, log_text};
use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use protocol::message::k27_write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::message::k27_write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use rules::coordinator::route::{self, OFFSETS_TOPIC, Route};
use rules::coordinator::{Marking, Term};
use rules::error_of::of_refuse;
use rules::partition::Ack;
use rules::partition::producer::{MarkerOf, ProducerView, Sent};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// WriteTxnMarkers, in the version that says whether the epoch is bumped.
const KEY: i16 = 27;
const VERSION: i16 = 2;
/// A leader answers before its caller gives up, so that the partitions that have their marker do not get it again.
const WRITE_WAIT: Duration = Duration::from_millis(limits::COORDINATOR_CALL_MS - 2_000);

type Results = Vec<Result<(), ErrorCode>>;

/// Whether a failed attempt is logged: the first, then ever more rarely, because a full disk may last for days and every
/// partition is retried twice a second.
fn is_told(attempt: u32) -> bool {
    attempt.is_power_of_two()
}

/// Starts one attempt for each partition; no leader waits for another. `tell` is called with whether each is done.
pub fn send(
    broker: &Arc<Broker>,
    term: Term,
    marking: Marking,
    tell: impl Fn(Arc<Marking>, Part, bool) + Clone + Send + 'static,
) {
    let image = broker.metadata.image();
    let is_closed = |(topic, _): &Part| image.closed.values().any(|c| c.name == *topic);
    if !marking.is_commit || !marking.partitions.iter().any(is_closed) {
        return send_since(broker, &image, term, (Arc::new(marking), i64::MAX), tell);
    }
    let (broker, marking) = (broker.clone(), Arc::new(marking));
    tokio::spawn(async move {
        match super::describe(&broker, marking.id.clone(), usize::MAX).await {
            Ok(view) => send_since(&broker, &image, term, (marking, view.txn.update_ms), tell),
            Err(_) => marking.partitions.iter().for_each(|part| tell(marking.clone(), part.clone(), false)),
        }
    });
}

/// Like `send`, with the wall time of the decision, which shows whether it still applies to topics that were deleted.
fn send_since(
    broker: &Arc<Broker>,
    image: &Image,
    term: Term,
    (marking, decided_ms): (Arc<Marking>, i64),
    tell: impl Fn(Arc<Marking>, Part, bool) + Clone + Send + 'static,
) {
    let (m, version) = (route::marker(image, term, &marking), image.version);
    let mut routes: BTreeMap<Route, (Vec<Part>, Vec<Part>)> = BTreeMap::new();
    for part in &marking.partitions {
        let sent = (route::name_since(image, &part.0, decided_ms).to_string(), part.1);
        let (all_sent, all_told) = routes.entry(route::route(image, broker.me, &sent)).or_default();
        all_sent.push(sent);
        all_told.push(part.clone());
    }
    for (way, (parts, told)) in routes {
        let (broker, marking, tell) = (broker.clone(), marking.clone(), tell.clone());
        let sent: Vec<Sent> = parts.iter().map_while(|part| route::sent(image, &marking, part)).collect();
        tokio::spawn(async move {
            let results = match way {
                Route::Deleted => vec![Ok(()); parts.len()],
                Route::Nowhere => vec![Err(ErrorCode::LEADER_NOT_AVAILABLE); parts.len()],
                Route::To(to) if to == broker.me => write(&broker, m, &parts, &sent).await,
                Route::To(to) => call(&broker, to, version, m, (&parts, &sent)).await,
            };
            for (part, result) in told.into_iter().zip(results) {
                if let Err(e) = result
                    && is_told(marking.attempt)
                {
                    let id = log_text::logged(&marking.id);
                    tracing::warn!("{}-{}: no marker for transactional id {id}: {e}", part.0, part.1);
                }
                tell(marking.clone(), part, route::is_done(result));
            }
        });
    }
}

/// Sends the marker to the broker that leads the partitions in the image of this version. The wait ends once that broker is no
/// longer live, so a frozen one does not block it.
async fn call(
    broker: &Broker,
    to: BrokerId,
    version: u64,
    m: MarkerOf,
    (parts, sent): (&[Part], &[Sent]),
) -> Results {
    let marker = WritableTxnMarker {
        producer_id: m.producer_id,
        producer_epoch: m.producer_epoch,
        transaction_result: m.marker.is_commit,
        topics: by_topic(parts)
            .map(|(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes })
            .collect(),
        coordinator_epoch: m.marker.coordinator_epoch,
        transaction_version: if m.moves_epoch { 2 } else { 0 },
        send_number: sent.first().map_or(0, |s| s.number.cast_signed()),
        leader_epochs: sent.iter().map(|s| s.leader_epoch).collect(),
    };
    let q = WriteTxnMarkersRequest { markers: vec![marker] };
    let wait = Duration::from_millis(limits::COORDINATOR_CALL_MS);
    let answer = tokio::select! {
        answer = broker.calls.call::<_, WriteTxnMarkersResponse>(to, KEY, VERSION, &q, wait) => {
            answer.inspect_err(|e| tracing::debug!("broker {} did not answer for markers: {e}", to.0)).ok()
        }
        () = until(broker, |image| image.version > version && !image.is_live(to)) => None,
    };
    let topics = answer.iter().flat_map(|a| &a.markers).flat_map(|m| &m.topics);
    let told = topics.flat_map(|t| t.partitions.iter().map(|p| (&t.name, p.partition_index, p.error_code)));
    let codes = codes_of(parts, told, ErrorCode::NETWORK_EXCEPTION);
    codes.into_iter().map(|code| if code.is_ok() { Ok(()) } else { Err(code) }).collect()
}

/// Appends the marker to partitions that this broker leads, all at once, and waits for all. One result for each.
/// `sent` has an entry for each partition, or none.
pub async fn write(broker: &Arc<Broker>, m: MarkerOf, parts: &[Part], sent: &[Sent]) -> Results {
    let deadline = Instant::now() + WRITE_WAIT;
    let mut settling = Vec::with_capacity(parts.len());
    for (at, part) in parts.iter().enumerate() {
        let m = MarkerOf { sent: sent.get(at).copied(), ..m };
        let begun = timeout_at(deadline, append(broker, &m, None, part))
            .await
            .unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT));
        // Spawn a task, because the group coordinator must learn of a marker even if the caller has stopped waiting.
        settling.push(begun.map(|begun| tokio::spawn(settle(broker.clone(), m, part.clone(), begun))));
    }
    let mut out = Vec::with_capacity(parts.len());
    for task in settling {
        out.push(match task {
            Ok(task) => match timeout_at(deadline, task).await {
                Ok(Ok(result)) => result,
                Ok(Err(_)) | Err(_) => Err(ErrorCode::REQUEST_TIMED_OUT),
            },
            Err(e) => Err(e),
        });
    }
    out
}

/// Appends a marker that no coordinator has sent, if its producer is still as it was `seen`, and waits for it.
pub async fn write_unasked(
    broker: &Arc<Broker>,
    m: MarkerOf,
    seen: ProducerView,
    part: Part,
) -> Result<(), ErrorCode> {
    let deadline = Instant::now() + WRITE_WAIT;
    let late = ErrorCode::REQUEST_TIMED_OUT;
    let begun = timeout_at(deadline, append(broker, &m, Some(seen), &part)).await.unwrap_or(Err(late))?;
    let settled = timeout_at(deadline, tokio::spawn(settle(broker.clone(), m, part, begun))).await;
    settled.ok().and_then(Result::ok).unwrap_or(Err(late))
}

async fn append(
    broker: &Broker,
    m: &MarkerOf,
    seen: Option<ProducerView>,
    (topic, partition): &Part,
) -> Result<Begun, ErrorCode> {
    let entry = broker.topics.by_name(topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let replica = entry.led(*partition)?;
    ready(replica).await;
    Begun::new(|token| replica.end_if_unchanged(broker.clock.now(), m, seen, || token)).map_err(|e| {
        // Only the coordinator logs a warning, because it knows the number of attempts.
        tracing::debug!("{topic}-{partition}: no marker: {e}");
        of_log(&e)
    })
}

async fn settle(
    broker: Arc<Broker>,
    m: MarkerOf,
    (topic, partition): Part,
    begun: Begun,
) -> Result<(), ErrorCode> {
    let at = match begun.ack().await {
        Ack::Stored { base_offset } => base_offset,
        Ack::Refused(r) => return Err(of_refuse(&r)),
        Ack::Lost => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Ack::Moved => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    };
    if topic == OFFSETS_TOPIC {
        let ended = EndedTxn { partition, producer_id: m.producer_id, is_commit: m.marker.is_commit, at };
        if let Err(e) = broker.groups.ask(Request::TxnEnded(ended)).await {
            tracing::debug!("{topic}-{partition}: a marker is left to the next load: {e}");
        }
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
