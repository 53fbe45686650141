//! What a handler returns to the connection.

use super::pending_produce;
use crate::fetch::parked::ParkedFetch;
use crate::net::out::Answer;
use crate::request::{Later, Started};

/// What became of a request.
pub enum Step {
    /// The response is in the stream already.
    Written,
    /// There is no response (acks=0).
    Nothing,
    Ready(Answer),
    Produce(Box<pending_produce::PendingProduce>),
    Fetch(Box<ParkedFetch>),
    /// Handle the same frame again when the mailbox says so.
    Retry,
    /// Handle the same frame again when the pause of its quota is over.
    Throttled,
    /// Handle the same frame again with a claim of so many bytes.
    NeedsRoom(usize),
    Appending(Box<pending_produce::Appending>),
    /// A handler that may wait, with the bytes that the request holds meanwhile.
    Slow(Later, Started, usize),
}
