//! Serves another broker's requests with the handlers that serve clients.
//!
//! Invariants:
//! - Requests start in arrival order.
//! - A waiting request blocks no other, so responses may be sent in any order.
//! - Requests that still wait are cancelled when the connection ends.

use super::calls::IN_FLIGHT_MAX;
use super::questions;
use super::wire::{Form, Wire, invalid};
use crate::broker::Broker;
use crate::dispatch;
use crate::handler::Step;
use crate::net::out::{Answer, Slices};
use crate::request::Peer;
use crate::security::Who;
use crate::security::audit::topic;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use protocol::ids::BrokerId;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A request that waits for longer is dropped without a response: its sender has given up by then.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The handler of another broker's Produce, which brings rows of its audit log.
fn audit_rows(broker: Arc<Broker>, frame: &Bytes) -> io::Result<BoxFuture<'static, Answer>> {
    let form = Form::new(topic::KEY, topic::VERSION)?;
    let (correlation, request) = form.read_request(frame)?;
    Ok(Box::pin(async move {
        let response = topic::answer(&broker, &request).await;
        Answer::encode(correlation, form.answer_header(), &response, form.version, Slices::new())
    }))
}

/// Serves the connection until it fails.
pub async fn serve(
    broker: &Arc<Broker>,
    from: BrokerId,
    address: SocketAddr,
    mut wire: Wire,
) -> io::Result<()> {
    let who = Who::trusted(&format!("Broker:{}", from.0), address, "PEER");
    let peer = Peer::new(who, 0, Some(from), Arc::default());
    let mut waiting = FuturesUnordered::new();
    loop {
        let frame = tokio::select! {
            biased;
            Some(done) = waiting.next() => {
                if let Ok(answer) = done {
                    wire.out.append(answer);
                }
                continue;
            }
            frame = wire.next() => frame?,
        };
        // The limit is higher than the sender's, because the sender does not count requests that it has given up.
        if waiting.len() >= 4 * IN_FLIGHT_MAX {
            return Err(invalid(format!("{} requests wait for their answers", waiting.len())));
        }
        let mut handler = match frame.first_chunk() {
            Some([0, 0]) => audit_rows(broker.clone(), &frame)?,
            Some(&(questions::KEY | crate::share_groups::link::KEY)) => questions::answer(broker, &frame)?,
            Some([0, 1]) => return Err(invalid("Fetch is not served on this lane")),
            _ => match dispatch::dispatch(broker, &peer, 0, &frame, None).map_err(invalid)? {
                Step::Slow(handler, ..) => Box::pin(async move {
                    handler.await.unwrap_or_else(|why| {
                        tracing::warn!("broker {} gets no answer: {why}", from.0);
                        Answer::default()
                    })
                }),
                _ => return Err(invalid("a request is in a version that is not served")),
            },
        };
        // Run the handler up to its first real wait, unconstrained, because a later request could overtake one that tokio paused.
        match tokio::task::coop::unconstrained(&mut handler).now_or_never() {
            Some(answer) => wire.out.append(answer),
            None => waiting.push(tokio::time::timeout(WAIT_MAX, handler)),
        }
    }
}
