//! The messages of PostgreSQL's protocol, version 3, as bytes.
//!
//! Invariants:
//! - A length is checked before anything is kept for it, and a field is read only if its bytes are there.
//! - Reading and writing can be interrupted at any point without losing a byte.

use crate::error::{Error, Result, code, fail};
use crate::limits::STATEMENT_BYTES_MAX;
use crate::session::portal::{CHANGED, CHANGED_ROUTINE};
use crate::values::binary::with_length;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// Room for a statement of the largest size with its name and the types of its parameters.
pub const MESSAGE_BYTES_MAX: usize = STATEMENT_BYTES_MAX + (512 << 10);
const READ_BYTES: usize = 16 << 10;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// An error after which nothing can be sent.
pub const GONE: &str = "08006";

impl From<io::Error> for Error {
    fn from(e: io::Error) -> Error {
        Error::new(GONE, e)
    }
}

/// The fields of one message.
pub struct Fields(pub Bytes);

fn short() -> Error {
    Error::new(code::PROTOCOL, "a message is shorter than its content")
}

impl Fields {
    pub fn bytes(&mut self, count: usize) -> Result<Bytes> {
        if count <= self.0.len() { Ok(self.0.split_to(count)) } else { Err(short()) }
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.0.try_get_u8().map_err(|_| short())
    }

    pub fn short(&mut self) -> Result<u16> {
        self.0.try_get_u16().map_err(|_| short())
    }

    pub fn int(&mut self) -> Result<i32> {
        self.0.try_get_i32().map_err(|_| short())
    }

    pub fn text(&mut self) -> Result<String> {
        let text = self.bytes(self.0.iter().position(|byte| *byte == 0).ok_or_else(short)?)?;
        self.byte()?;
        String::from_utf8(text.into())
            .map_err(|_| Error::new(code::BAD_ENCODING, "invalid byte sequence for encoding \"UTF8\""))
    }

    /// A count, and so many items.
    pub fn list<T>(&mut self, one: impl Fn(&mut Fields) -> Result<T>) -> Result<Vec<T>> {
        (0..self.short()?).map(|_| one(self)).collect()
    }
}

pub struct Input {
    stream: ReadHalf<Box<dyn Stream>>,
    buffer: BytesMut,
    /// The bytes of a message that is too large, which are still to be skipped.
    skipping: usize,
}

impl Input {
    async fn fill(&mut self) -> Result<()> {
        self.buffer.reserve(READ_BYTES);
        if self.stream.read_buf(&mut self.buffer).await? == 0 {
            Err(Error::new(GONE, "the client has hung up"))
        } else {
            Ok(())
        }
    }

    /// A message's kind, and its fields unless it has more than `bytes_max`.
    pub async fn next(&mut self, bytes_max: usize) -> Result<(u8, Option<Fields>)> {
        loop {
            let skipped = self.skipping.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.skipping -= skipped;
            if let Some(&[kind, a, b, c, d]) = self.buffer.first_chunk().filter(|_| self.skipping == 0) {
                let length = match i32::from_be_bytes([a, b, c, d]) {
                    length @ 4..=0x3fff_ffff => length as usize + 1,
                    length => fail!(PROTOCOL, "a message cannot have {length} bytes"),
                };
                if length > bytes_max {
                    self.skipping = length;
                    return Ok((kind, None));
                }
                if self.buffer.len() >= length {
                    return Ok((kind, Some(Fields(self.buffer.split_to(length).freeze().slice(5..)))));
                }
            }
            self.fill().await?;
        }
    }

    pub fn has_more(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Returns when the client has hung up. What it sends meanwhile is kept.
    pub async fn hung_up(&mut self) -> Error {
        while self.buffer.len() < MESSAGE_BYTES_MAX {
            if let Err(e) = self.fill().await {
                return e;
            }
        }
        std::future::pending().await
    }
}

pub struct Output {
    stream: WriteHalf<Box<dyn Stream>>,
    pub buffer: Vec<u8>,
    sent: usize,
}

pub fn split(stream: Box<dyn Stream>) -> (Input, Output) {
    let (read, write) = tokio::io::split(stream);
    (
        Input { stream: read, buffer: BytesMut::new(), skipping: 0 },
        Output { stream: write, buffer: Vec::new(), sent: 0 },
    )
}

pub fn message(out: &mut Vec<u8>, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    with_length(out, 4, write);
}

/// A zero inside the text would end it early, and is left out.
pub fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0).chain([0]));
}

impl Output {
    pub fn send(&mut self, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
        message(&mut self.buffer, kind, write);
    }

    /// A message without fields.
    pub fn say(&mut self, kind: u8) {
        self.send(kind, |_| ());
    }

    pub fn done(&mut self, tag: &str) {
        self.send(b'C', |out| put_text(out, tag));
    }

    /// `severity` is `ERROR` or `FATAL`, and `sql` the text that the error's place is in.
    pub fn error(&mut self, severity: &str, e: &Error, sql: &str) {
        let (position, routine) =
            (e.position(sql).map(|n| n.to_string()), (e.message == CHANGED).then_some(CHANGED_ROUTINE));
        let own = [(b'S', severity), (b'V', severity), (b'C', e.code), (b'M', &e.message)];
        let more = [(b'H', e.hint.as_deref()), (b'P', position.as_deref()), (b'R', routine)];
        self.send(b'E', |out| {
            for (kind, text) in
                own.into_iter().chain(more.into_iter().filter_map(|(kind, text)| Some((kind, text?))))
            {
                out.push(kind);
                put_text(out, text);
            }
            out.put_u8(0);
        });
    }

    pub async fn flush(&mut self) -> Result<()> {
        while let Some(rest) = self.buffer.get(self.sent..).filter(|rest| !rest.is_empty()) {
            self.sent += Some(self.stream.write(rest).await?)
                .filter(|count| *count > 0)
                .ok_or(io::Error::from(io::ErrorKind::WriteZero))?;
        }
        self.sent = 0;
        self.buffer.clear();
        self.buffer.shrink_to(READ_BYTES);
        Ok(self.stream.flush().await?)
    }
}
