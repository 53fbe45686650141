//! Fetch (1), versions 4-18. Sends slices of the memory-mapped log straight to the socket.
//!
//! Like Kafka 4: partitions in the order asked, at least one whole batch, long poll until min bytes, incremental sessions
//! (KIP-227), leader epochs and diverging epochs, records empty and never null, the nearest replica (`fetch::rack`).
//!
//! Differs:
//! - A response ends at a batch boundary where that is cheap to find.
//! - The old offsets of a cold topic come from its table (`fetch::cold`), uncompressed and without markers or aborted records.
//! - Over its quota, a client gets its records and the wait. Kafka's empty response can starve consumers that share a quota.
//! - A follower serves only consumers of its own rack.
//! - A fetch with a replica id closes the connection, because followers fetch on the peer port (`peer::leader`).
//! - A leader that is cut off refuses a fetch that it has no records for (`request::old_metadata`).

use crate::broker::Broker;
use crate::fetch::cold::Asker;
use crate::fetch::parked::{PARKED_BYTES, park};
use crate::fetch::plan::{Plan, Reading};
use crate::fetch::rack::Rack;
use crate::fetch::uncached::warm;
use crate::fetch::wanted::{self, Unwanted};
use crate::handler::Step;
use crate::metrics::racks::PeerRack;
use crate::net::out::{Out, Slices};
use crate::request::{CloseConnection, Head, Peer};
use crate::{flow, limits, metrics, room};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::primitive::Reader;
use std::sync::Arc;
use storage::Slice;

pub fn handle(
    broker: &Arc<Broker>,
    peer: &Peer,
    head: &mut Head,
    r: &mut Reader<'_>,
    out: Option<&mut Out>,
) -> Result<Step, CloseConnection> {
    let q: FetchRequest = head.decode(r)?;
    let head = &*head;
    flow!("fetch.3");
    let replica_id = if head.version >= 15 { q.replica_state.replica_id } else { q.replica_id };
    if replica_id >= 0 {
        return Err(CloseConnection::because("a follower's fetch came from a client"));
    }
    flow!("fetch.4");
    let now_ms = broker.clock.mono_ms();
    let weight = room::weight(r.position(), r);
    let (mode, wanted) = match wanted::begin(broker, head, &q, now_ms, peer.room().checked_sub(weight)) {
        Ok(begun) => begun,
        Err(Unwanted::NoRoom(more)) => {
            return Ok(Step::NeedsRoom(room::claim_for(weight + more, weight + more)));
        }
        Err(Unwanted::Refused(e)) => {
            let refused = FetchResponse { error_code: e.0, ..FetchResponse::default() };
            return Ok(Step::Ready(head.answer(&refused, Slices::new())));
        }
    };
    peer.worked(wanted.len() * 8 * PARKED_BYTES);
    let quota_bytes = head.fetch_bytes_max();
    let max_bytes = q.max_bytes.min(broker.config.fetch_max_bytes).max(0) as u32;
    let max_bytes = quota_bytes.map_or(max_bytes, |most| most.min(max_bytes));
    let mut plan = Plan {
        mode,
        wanted,
        max_bytes,
        min_bytes: u64::from(q.min_bytes.max(0) as u32).min(max_bytes.into()),
        read_committed: q.isolation_level == 1,
        rack: Rack::of(broker, head.listener, &q.rack_id, now_ms),
        peer_rack: PeerRack::of(broker.config.rack.as_deref(), Some(&q.rack_id)),
        sees_end: false,
        has_quota: quota_bytes.is_some(),
        is_put_off: quota_bytes == Some(0),
    };
    let asker = Asker { broker, mailbox: &peer.mailbox };
    let mut reading = plan.read_all(head.access(broker), asker);
    if reading.is_sent_away && peer.patience.may_see_end(broker) {
        plan.sees_end = true;
        reading = plan.read_all(head.access(broker).quiet(), asker);
    }
    if q.max_wait_ms <= 0 || plan.wanted.is_empty() || plan.is_enough(&reading) {
        return Ok(answer(broker, head, plan, reading, out));
    }
    let deadline_ms = now_ms + i64::from(q.max_wait_ms).min(limits::FETCH_WAIT_MS_MAX);
    let bounds = reading
        .partitions
        .iter()
        .map(|p| if plan.read_committed { p.last_stable_offset } else { p.high_watermark })
        .collect();
    Ok(Step::Fetch(park(broker, peer, head.kept(), plan, deadline_ms, bounds)))
}

fn answer_uncached(broker: &Arc<Broker>, head: &Head, mut plan: Plan, mut reading: Reading) -> Step {
    metrics::fetched_cold();
    plan.own_names();
    let (broker, h) = (broker.clone(), head.kept());
    let bytes = plan.wanted.len() * limits::ITEM_BYTES;
    let later = async move {
        warm(&reading.slices).await.refuse_unread(&mut reading.partitions);
        let response = plan.respond(&broker, &h, &mut reading);
        Ok(h.answer(&response, reading.slices))
    };
    Step::Slow(Box::pin(later), head.started, bytes)
}

/// Responds with what was read, directly into `out` if no earlier response is pending.
fn answer(
    broker: &Arc<Broker>,
    head: &Head,
    plan: Plan,
    mut reading: Reading,
    out: Option<&mut Out>,
) -> Step {
    if !reading.slices.iter().all(Slice::is_resident) {
        return answer_uncached(broker, head, plan, reading);
    }
    head.started.done(broker);
    let response = plan.respond(broker, head, &mut reading);
    flow!("fetch.8");
    match out {
        Some(out) => {
            head.write(out, &response, &mut reading.slices);
            Step::Written
        }
        None => Step::Ready(head.answer(&response, reading.slices)),
    }
}
