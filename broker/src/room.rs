//! The memory that one request may take: what it weighs, what must be claimed for it, and the bound on its answer.
//!
//! Invariants: a request's weight follows from its bytes and items alone, so it is known before a handler runs; an answer that grows
//! with what is stored is built within the request's room, or the request is handled anew with more; no answer has more than
//! `ANSWER_BYTES_MAX`, but for the records of a fetch and for refusals of its items. Called by `dispatch` and by handlers.

use crate::limits::{self, ANSWER_BYTES_MAX, ITEM_BYTES};
use crate::request::Head;
use bytes::{Bytes, BytesMut};
use protocol::primitive::{Answering, Encoded, LongNames, Reader, Writer};
use protocol::{ErrorCode, Message};
use rules::request_memory::ORDINARY_BYTES_MAX;
use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;

/// The frame, what a handler copies out of it, and its names in the answer.
const BYTES_PER_BYTE: usize = 3;

/// What a request that was decoded by `r` may take while it is handled, but for stored values in its answer.
pub fn weight(frame_bytes: usize, r: &Reader<'_>) -> usize {
    BYTES_PER_BYTE * frame_bytes + r.decoded_bytes() + r.items() * ITEM_BYTES
}

/// What to claim for a request that needs `bytes`: all that its class allows, so that it never asks twice in one class.
pub fn claim_for(bytes: usize, weight: usize) -> usize {
    if bytes <= ORDINARY_BYTES_MAX { ORDINARY_BYTES_MAX } else { weight + ANSWER_BYTES_MAX }
}

/// What to claim before a large frame of this API is read.
pub fn claim_for_frame(key: i16, frame_bytes: usize) -> usize {
    // Records are not decoded, and a produce request is handled at once.
    if key == 0 {
        return frame_bytes;
    }
    let most = Reader::budget_of(frame_bytes) + limits::FETCH_ITEMS_MAX * ITEM_BYTES;
    claim_for(BYTES_PER_BYTE * frame_bytes, BYTES_PER_BYTE * frame_bytes + most)
}

/// The answer needs at least so many bytes, which is more than the request's room. The request is handled anew with more, so a
/// handler returns this only before it has changed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoRoom(pub usize);

/// No code of Kafka's: a coordinator's reply would take more than the request's room. See `Head::checked`.
pub const NO_ROOM: ErrorCode = ErrorCode(i16::MIN + 1);

/// What a handler returns whose answer grows with what is stored.
pub type Report<M> = Result<Listed<M>, NoRoom>;

/// An answer, of which one list may be encoded already.
pub struct Listed<M> {
    pub message: M,
    pub items: Option<(Encoded, Bytes)>,
}

impl<M: Message> From<M> for Listed<M> {
    fn from(message: M) -> Listed<M> {
        Listed { message, items: None }
    }
}

/// The longest list of an answer. Each item is encoded when it is made, because it takes several times as much as a struct.
pub struct Items<T> {
    bytes: BytesMut,
    count: usize,
    version: i16,
    room: usize,
    is_full: bool,
    long_names: Option<Arc<LongNames>>,
    of: PhantomData<fn(T)>,
}

impl<T: Message + 'static> Items<T> {
    pub fn new(head: &Head) -> Items<T> {
        let (bytes, long_names) = (BytesMut::new(), head.long_names.clone());
        Items {
            bytes,
            count: 0,
            version: head.version,
            room: head.room,
            is_full: false,
            long_names,
            of: PhantomData,
        }
    }

    fn encode(&mut self, item: &T, bytes_max: usize) {
        let how = Answering { long_names: self.long_names.as_deref(), bytes_max, encoded: None };
        item.encode(&mut Writer::answering(&mut self.bytes, &mut Vec::new(), how), self.version);
    }

    /// Adds an item if the room allows it. If no room would, the connection is closed.
    pub fn push(&mut self, item: &T) -> Result<(), NoRoom> {
        let before = self.bytes.len();
        self.encode(item, self.room);
        let needed = self.bytes.len();
        if needed > self.room {
            self.bytes.truncate(before);
            return Err(NoRoom(needed));
        }
        self.count += 1;
        Ok(())
    }

    /// Adds an item whatever the room: a refusal, or the outcome of a change. Its size must follow from the request.
    pub fn push_anyway(&mut self, item: &T) {
        self.encode(item, usize::MAX);
        self.count += 1;
    }

    /// As `push`, but where no room would do, `refusal` takes the item's place, and the list is full.
    pub fn push_or(&mut self, item: &T, refusal: impl FnOnce() -> T) -> Result<(), NoRoom> {
        match self.push(item) {
            Err(_) if self.room >= ANSWER_BYTES_MAX => {
                self.is_full = true;
                self.push_anyway(&refusal());
                Ok(())
            }
            pushed => pushed,
        }
    }

    /// Whether further items are not worth making.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// The answer. In `message`, the list of this type must be empty.
    pub fn within<M>(self, message: M) -> Listed<M> {
        let encoded = Encoded { of: TypeId::of::<T>(), count: self.count, bytes: self.bytes.len() as u32 };
        Listed { message, items: Some((encoded, exact(self.bytes))) }
    }
}

/// Without the spare capacity, which nobody would count.
pub fn exact(bytes: BytesMut) -> Bytes {
    Vec::from(bytes).into_boxed_slice().into()
}

/// What a client is told of items that do not fit.
pub const TOO_MUCH: &str = "too much for one answer: ask for fewer at once";
