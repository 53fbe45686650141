//! A follower's task for one leader: the socket and the timers for `replica::fetcher`.
//!
//! Invariants:
//! - One fetch is in flight at a time.
//! - A response is applied only by the fetcher that requested it, because each connection has its own fetcher.

use super::FETCH_LANE;
use super::wire::{Form, Wire, invalid};
use crate::broker::Broker;
use crate::clock::Clock;
use crate::metrics::racks::PeerRack;
use bytes::Bytes;
use protocol::Records;
use protocol::ids::BrokerId;
use protocol::message::k01_fetch::FetchResponse;
use replica::direct_receive::IncomingResponse;
use replica::fetcher::{Fetcher, Next, PROMPT_VERSION, VERSION};
use replica::partition::wake::Mailbox;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a leader is dialled again doubles from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Consecutive failures after which a warning is logged. A leader that died is replaced before there are so many.
const FAILURES_TOLD: u32 = 8;

/// If a response is this much later than the fetch's own wait, the link is probed.
const LATE_MS: i64 = 1_000;
/// How often the results of the probes are read. It is not done for each fetch, because it takes locks.
const LOOK_MS: i64 = 250;

/// Copies from `leader` until the task is dropped.
pub async fn run(broker: Arc<Broker>, leader: BrokerId) {
    let mut failures = 0;
    loop {
        let Err(e) = copy(&broker, leader, &mut failures).await;
        if e.kind() == io::ErrorKind::TimedOut {
            broker.metadata.peers().suspect(leader);
        }
        let pause = PAUSE_MIN.saturating_mul(2u32.saturating_pow(failures)).min(PAUSE_MAX);
        failures = failures.saturating_add(1);
        if failures == FAILURES_TOLD {
            tracing::warn!("cannot copy records from broker {}: {e}; trying on", leader.0);
        } else {
            tracing::debug!("fetching from broker {}: {e}", leader.0);
        }
        tokio::time::sleep(pause).await;
    }
}

/// Fetches over one connection for as long as it works. Each good response resets `failures`.
async fn copy(broker: &Broker, leader: BrokerId, failures: &mut u32) -> io::Result<Infallible> {
    let clock = broker.clock;
    let mut form = Form::new(1, VERSION)?;
    let mut wire = Wire::asking(broker.metadata.peers().connect(leader, FETCH_LANE).await?, clock);
    let mailbox = Arc::new(Mailbox::default());
    let mut fetcher = Fetcher::new(broker.replicas.set().clone(), leader, mailbox.clone());
    let rack = rack_of(broker, leader);
    let (mut correlation, mut look_ms) = (0i32, 0);
    loop {
        let now = clock.now();
        if now.mono_ms >= look_ms {
            (fetcher.loses_large, look_ms) =
                (broker.metadata.peers().loses_large(leader), now.mono_ms + LOOK_MS);
        }
        let request = match fetcher.request(now) {
            Next::Send(request) => request,
            Next::Wait { until_ms } => {
                tokio::select! {
                    () = poll_fn(|cx| mailbox.poll_filled(cx)) => continue,
                    () = tokio::time::sleep_until(clock.instant(until_ms.unwrap_or(0))), if until_ms.is_some() => continue,
                }
            }
        };
        // Leaders below `MOVES_LEVEL` know only the older version.
        if form.version == VERSION && broker.metadata.image().level >= metadata::MOVES_LEVEL {
            form = Form::new(1, PROMPT_VERSION)?;
        }
        correlation = correlation.wrapping_add(1);
        wire.send(form.request(correlation, &request));
        let mut buffer_for = |id, len| fetcher.buffer(id, len);
        let mut incoming = IncomingResponse::new(&mut buffer_for);
        let frame =
            match answer(&mut wire, &mut incoming, clock, i64::from(request.max_wait_ms) + LATE_MS).await {
                Err(e) if e.kind() == io::ErrorKind::TimedOut => {
                    broker.metadata.peers().suspect(leader);
                    answer(&mut wire, &mut incoming, clock, broker.config.cluster.session_timeout_ms as i64)
                        .await?
                }
                frame => frame?,
            };
        let mut response: FetchResponse = form.read_answer(correlation, &frame)?;
        incoming.complete(&mut response);
        broker.metrics.replicated_bytes.add(rack, record_bytes(&response));
        fetcher.apply(clock.now(), &response).map_err(invalid)?;
        if std::mem::take(failures) >= FAILURES_TOLD {
            tracing::info!("copying records from broker {} again", leader.0);
        }
    }
}

/// A broker's rack changes only with a restart, which ends its connections.
fn rack_of(broker: &Broker, leader: BrokerId) -> PeerRack {
    let image = broker.metadata.image();
    let theirs = image.brokers.get(&leader).and_then(|leader| leader.rack.as_deref());
    PeerRack::of(broker.config.rack.as_deref(), theirs)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.flat_map(|partition| &partition.records).map(Records::len).sum()
}

/// The next frame. The timeout counts only silence, so that a large response also arrives over a slow link.
async fn answer(
    wire: &mut Wire,
    incoming: &mut IncomingResponse<'_>,
    clock: Clock,
    silence_ms: i64,
) -> io::Result<Bytes> {
    let mut since_ms = clock.mono_ms();
    loop {
        let until = clock.instant(since_ms + silence_ms);
        if let Ok(frame) = tokio::time::timeout_at(until, wire.next_fetched(incoming)).await {
            return frame;
        }
        if wire.heard_ms() <= since_ms {
            return Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer for {silence_ms} ms")));
        }
        since_ms = wire.heard_ms();
    }
}
