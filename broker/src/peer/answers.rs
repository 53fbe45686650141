//! Answers another broker's requests with the handlers that answer clients.
//!
//! Invariants: requests begin in the order of their arrival; one that waits holds no other back, so answers leave in any
//! order; those that still wait end with the connection.

use super::calls::IN_FLIGHT_MAX;
use super::wire::{Wire, invalid};
use crate::broker::Broker;
use crate::dispatch::{self, Step};
use crate::net::connection::Peer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use protocol::ids::BrokerId;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A request that waits for longer is dropped without an answer: its sender has given up by then.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Serves the connection until it fails.
pub async fn serve(
    broker: &Arc<Broker>,
    from: BrokerId,
    address: SocketAddr,
    mut wire: Wire,
) -> io::Result<()> {
    let peer =
        Peer { address, listener: 0, from: Some(from), mailbox: Arc::default(), early: Default::default() };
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
        if matches!(frame.first_chunk(), Some([0, 0 | 1])) {
            return Err(invalid("Produce and Fetch are not served on this lane"));
        }
        // The sender does not count requests that it has given up.
        if waiting.len() >= 4 * IN_FLIGHT_MAX {
            return Err(invalid(format!("{} requests wait for their answers", waiting.len())));
        }
        let Step::Slow(mut handler, _) =
            dispatch::dispatch(broker, &peer, 0, &frame, None).map_err(invalid)?
        else {
            return Err(invalid("a request is in a version that is not served"));
        };
        // It runs up to its first real wait now. If the runtime could pause it, a later one might overtake.
        match tokio::task::coop::unconstrained(&mut handler).now_or_never() {
            Some(answer) => wire.out.append(answer),
            None => waiting.push(tokio::time::timeout(WAIT_MAX, handler)),
        }
    }
}
