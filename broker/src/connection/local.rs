//! Serves one Kafka request that comes from inside the program, for a user of the HTTP port or for an import.
//!
//! Invariant: the request takes the same handler as a client's, so it needs the same rights and leaves the same audit log.

use crate::broker::Broker;
use crate::fetch::parked::ParkedFetch;
use crate::handler::Step;
use crate::handler::pending_produce::PendingProduce;
use crate::net::out::{Answer, Out};
use crate::request::{CloseConnection, Peer};
use crate::security::Who;
use crate::{dispatch, limits};
use bytes::Bytes;
use futures::future::BoxFuture;
use replica::partition::wake::Mailbox;
use std::future::poll_fn;
use std::sync::Arc;

/// How the refusal of a request begins that has had no effect, because its sender is far over a quota.
const OVER_QUOTA: &str = "the sender has used up its quota for the next ";
const QUOTA_WAIT_MS_MAX: i64 = 2_000;

/// The seconds to wait, if a quota is why a request was refused. Only the text of a refusal travels between brokers.
pub fn quota_wait_seconds(why: &str) -> Option<u64> {
    why.split_once(OVER_QUOTA)?.1.split(' ').next()?.parse().ok()
}

/// The response to a request. Both are whole frames without their length. A produce request needs acks.
/// The caller bounds the wait; if it gives up, the request may still have its effect.
pub fn serve(
    broker: Arc<Broker>,
    who: Arc<Who>,
    frame: Bytes,
) -> BoxFuture<'static, Result<Bytes, CloseConnection>> {
    Box::pin(async move {
        let mut out = respond(&broker, who, &frame).await?;
        let mut whole = vec![0; out.len()];
        out.fill(&mut whole).map_err(CloseConnection::because)?;
        Ok(Bytes::from(whole).slice(4..))
    })
}

async fn respond(broker: &Arc<Broker>, who: Arc<Who>, frame: &Bytes) -> Result<Out, CloseConnection> {
    let (mailbox, mut out) = (Arc::<Mailbox>::default(), Out::default());
    let mut peer = Peer::new(who, 0, None, mailbox.clone());
    peer.is_local = true;
    peer.unclaimed_room = limits::CONSOLE_REQUEST_BYTES_MAX;
    let mut step = dispatch::dispatch(broker, &peer, 0, frame, None)?;
    loop {
        match step {
            Step::Retry => {
                poll_fn(|cx| mailbox.poll_filled(cx)).await;
                step = dispatch::dispatch(broker, &peer, 0, frame, None)?;
                continue;
            }
            Step::Throttled => {
                let until_ms = peer.meters.get_mut().as_ref().and_then(|meters| meters.paused_until_ms());
                wait_for_quota(broker, until_ms.unwrap_or(0)).await?;
                step = dispatch::dispatch(broker, &peer, 0, frame, None)?;
                continue;
            }
            Step::Appending(appending) => {
                step = appending.finished().await?;
                continue;
            }
            Step::Ready(answer) => out.append(answer),
            Step::Slow(later, ..) => out.append(later.await.map_err(CloseConnection::because)?),
            Step::Produce(pending) => acked(broker, &mailbox, pending).await.write(broker, &mut out),
            Step::Fetch(parked) => out.append(fetched(broker, &mailbox, Parked(parked)).await),
            Step::NeedsRoom(_) => return Err(CloseConnection::because("the request is too large")),
            Step::Written | Step::Nothing => {
                return Err(CloseConnection::because("such a request needs a connection"));
            }
        }
        return Ok(out);
    }
}

/// Refuses a request that would wait longer than its caller does.
async fn wait_for_quota(broker: &Broker, until_ms: i64) -> Result<(), CloseConnection> {
    let left_ms = until_ms - broker.clock.mono_ms();
    if left_ms > QUOTA_WAIT_MS_MAX {
        return Err(CloseConnection(format!("{OVER_QUOTA}{} s", (left_ms as u64).div_ceil(1000))));
    }

    tokio::time::sleep_until(broker.clock.instant(until_ms)).await;
    Ok(())
}

/// Leaves its partitions' lists when it is dropped, because the caller may give up.
struct Parked(Box<ParkedFetch>);

impl Drop for Parked {
    fn drop(&mut self) {
        self.0.leave();
    }
}

async fn fetched(broker: &Broker, mailbox: &Mailbox, mut parked: Parked) -> Answer {
    let deadline = broker.clock.instant(parked.0.deadline_ms());
    loop {
        let is_due = tokio::time::timeout_at(deadline, poll_fn(|cx| mailbox.poll_filled(cx))).await.is_err();
        mailbox.take(&mut Vec::new());
        if let Some(answer) = parked.0.wake(broker, is_due) {
            return answer;
        }
    }
}

async fn acked(broker: &Broker, mailbox: &Mailbox, mut pending: Box<PendingProduce>) -> Box<PendingProduce> {
    let (mut mail, deadline_ms) = (Vec::new(), pending.deadline_ms());
    while !pending.is_done() {
        let filled = poll_fn(|cx| mailbox.poll_filled(cx));
        if tokio::time::timeout_at(broker.clock.instant(deadline_ms), filled).await.is_err() {
            pending.expire(deadline_ms);
        }
        mailbox.take(&mut mail);
        mail.drain(..).for_each(|m| pending.ack(m.part, m.ack));
    }
    pending
}
