//! Makes clients turn to another broker while this one knows that its metadata is stale.
//!
//! Clients keep asking for metadata on an existing connection, however useless the responses are, so only closing it moves them.
//!
//! Invariant: if no majority is left that could have newer metadata, a new connection is served as usual, so that the records of
//! the last broker can be read. Called by `dispatch`, Fetch, and the APIs that name leaders.

use super::CloseConnection;
use crate::broker::Broker;
use std::cell::Cell;

/// How long a connection is served from stale metadata. A client that still asks after that has not been helped by it.
const PATIENCE_MS: i64 = 500;

/// True if this broker has not heard from a controller for as long as it takes to be fenced.
pub fn is_old(broker: &Broker) -> bool {
    broker.metadata.controller_silent_ms() >= broker.config.cluster.session_timeout_ms
}

/// True if the other brokers may have formed a majority without this one.
pub fn is_outvoted(broker: &Broker) -> bool {
    is_old(broker) && broker.metadata.may_be_outvoted()
}

/// When a connection was first answered from old metadata; monotonic, and 0 if it was not.
#[derive(Default)]
pub struct Patience {
    asked_ms: Cell<i64>,
    fetched_ms: Cell<i64>,
}

fn lasts(since_ms: &Cell<i64>, now_ms: i64) -> bool {
    if since_ms.get() == 0 {
        since_ms.set(now_ms);
    }
    now_ms - since_ms.get() < PATIENCE_MS
}

impl Patience {
    /// For a request that asks where leaders or coordinators are.
    pub fn may_ask(&self, broker: &Broker) -> Result<(), CloseConnection> {
        if !is_old(broker) {
            self.asked_ms.set(0);
            self.fetched_ms.set(0);
        } else if !lasts(&self.asked_ms, broker.clock.mono_ms()) {
            return Err(CloseConnection::because(
                "this broker hears no controller, so the client is to ask another one",
            ));
        }
        Ok(())
    }

    /// Whether a fetch may be told that it is at the end of a log whose leader is cut off.
    pub(crate) fn may_see_end(&self, broker: &Broker) -> bool {
        !broker.metadata.may_be_outvoted() && lasts(&self.fetched_ms, broker.clock.mono_ms())
    }
}
