//! Frames for questions between brokers, such as the lake's. They travel among Kafka's requests, under a key that no API has.
//!
//! ```text
//! question: length i32, key ff ff, correlation i32, body        answer: length i32, correlation i32, body
//! ```
//! Invariant: bodies are passed on unread. `ask` writes them, and the `Answerer` answers them. Share groups have a key of
//! their own (`share_groups::link`), because their calls are too frequent for JSON.

use super::wire::invalid;
use crate::broker::Broker;
use crate::net::out::Answer;
use crate::share_groups::link;
use bytes::{BufMut, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::io;
use std::sync::Arc;

pub const KEY: [u8; 2] = [0xff; 2];

/// Maps the body of a question to the body of its answer. It runs on a network thread, so it must not block.
pub type Answerer = Box<dyn Fn(Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;

fn framed(parts: &[&[u8]]) -> BytesMut {
    let len: usize = parts.iter().map(|p| p.len()).sum();
    let mut frame = BytesMut::with_capacity(4 + len);
    frame.put_u32(len as u32);
    parts.iter().for_each(|p| frame.put_slice(p));
    frame
}

/// The whole frame of a question.
pub fn frame(key: [u8; 2], correlation: i32, body: &[u8]) -> BytesMut {
    framed(&[&key, &correlation.to_be_bytes(), body])
}

/// The body of an answer frame whose length prefix is already removed.
pub fn body(answer: &Bytes) -> Bytes {
    answer.slice(answer.len().min(4)..)
}

/// The handler of a question frame whose length prefix is already removed.
pub fn answer(broker: &Arc<Broker>, frame: &Bytes) -> io::Result<BoxFuture<'static, Answer>> {
    let &[_, _, a, b, c, d] = frame.first_chunk().ok_or_else(|| invalid("a question has no header"))?;
    let asked = match frame.starts_with(&link::KEY) {
        true => Some(link::answer(broker.clone(), frame.slice(6..)).boxed()),
        false => broker.calls.answerer.get().map(|answer| answer(frame.slice(6..))),
    };
    Ok(Box::pin(async move {
        let body = match asked {
            Some(answer) => answer.await,
            None => Bytes::new(),
        };
        Answer { head: framed(&[&[a, b, c, d], &body]), ..Answer::default() }
    }))
}
