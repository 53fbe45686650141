//! The messages of PostgreSQL's protocol, version 3, as bytes.
//!
//! Invariants:
//! - A length is checked before anything is kept for it, and a field is read only if its bytes are there.
//! - Reading and writing can be interrupted at any point without losing a byte.

use super::tags::{backend, error_field};
use crate::error::{Error, Result, code, fail};
use crate::limits::STATEMENT_BYTES_MAX;
use crate::values::binary::with_length;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// Room for a statement of the largest size with its name and the types of its parameters.
pub const MESSAGE_BYTES_MAX: usize = STATEMENT_BYTES_MAX + (512 << 10);
const READ_BYTES: usize = 16 << 10;
/// A message begins with a byte for its kind, and then a length that counts itself.
const LENGTH_BYTES: usize = 4;
pub const HEADER_BYTES: usize = 1 + LENGTH_BYTES;
/// The routine by which pgjdbc knows that preparing a statement again will help.
const STALE_STATEMENT_ROUTINE: &str = "RevalidateCachedQuery";

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// An error after which nothing can be sent.
pub const GONE: &str = "08006";

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::new(GONE, error)
    }
}

/// The fields of one message.
pub struct MessageFields(pub Bytes);

fn truncated() -> Error {
    Error::new(code::PROTOCOL, "a message is shorter than its content")
}

impl MessageFields {
    pub fn bytes(&mut self, count: usize) -> Result<Bytes> {
        if count <= self.0.len() { Ok(self.0.split_to(count)) } else { Err(truncated()) }
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.0.try_get_u8().map_err(|_| truncated())
    }

    pub fn short(&mut self) -> Result<u16> {
        self.0.try_get_u16().map_err(|_| truncated())
    }

    pub fn int(&mut self) -> Result<i32> {
        self.0.try_get_i32().map_err(|_| truncated())
    }

    pub fn text(&mut self) -> Result<String> {
        let text = self.bytes(self.0.iter().position(|byte| *byte == 0).ok_or_else(truncated)?)?;
        self.byte()?;
        String::from_utf8(text.into())
            .map_err(|_| Error::new(code::BAD_ENCODING, "invalid byte sequence for encoding \"UTF8\""))
    }

    /// A count, and so many items.
    pub fn list<T>(&mut self, read_item: impl Fn(&mut MessageFields) -> Result<T>) -> Result<Vec<T>> {
        (0..self.short()?).map(|_| read_item(self)).collect()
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
    pub async fn next(&mut self, bytes_max: usize) -> Result<(u8, Option<MessageFields>)> {
        loop {
            let skipped = self.skipping.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.skipping -= skipped;

            if let Some(&[kind, ref length @ ..]) =
                self.buffer.first_chunk::<HEADER_BYTES>().filter(|_| self.skipping == 0)
            {
                let length = match i32::from_be_bytes(*length) {
                    // From the length field alone up to PostgreSQL's limit of 1 GiB. The byte of the kind is added.
                    length @ 4..=0x3fff_ffff => length as usize + 1,
                    length => fail!(PROTOCOL, "a message cannot have {length} bytes"),
                };
                if length > bytes_max {
                    self.skipping = length;
                    return Ok((kind, None));
                }
                if self.buffer.len() >= length {
                    return Ok((
                        kind,
                        Some(MessageFields(self.buffer.split_to(length).freeze().slice(HEADER_BYTES..))),
                    ));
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
            if let Err(error) = self.fill().await {
                return error;
            }
        }

        // The buffer is full, so a hang-up shows only when messages are read again.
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

/// Appends a message: its kind, a length that counts itself, and the fields that `write` adds.
pub fn message(out: &mut Vec<u8>, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    with_length(out, LENGTH_BYTES, write);
}

/// A zero inside the text would end it early, and is left out.
pub fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0).chain([0]));
}

impl Output {
    /// Only buffers the message. Nothing reaches the client before `flush`.
    pub fn send(&mut self, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
        message(&mut self.buffer, kind, write);
    }

    /// A message without fields.
    pub fn send_empty(&mut self, kind: u8) {
        self.send(kind, |_| ());
    }

    pub fn send_complete(&mut self, tag: &str) {
        self.send(backend::COMMAND_COMPLETE, |out| put_text(out, tag));
    }

    /// `severity` is `ERROR` or `FATAL`, and `sql` the text that the error's place is in.
    pub fn error(&mut self, severity: &str, error: &Error, sql: &str) {
        let position = error.position(sql).map(|position| position.to_string());
        let routine = error.is_stale_statement.then_some(STALE_STATEMENT_ROUTINE);
        let fields = [
            (error_field::SEVERITY, Some(severity)),
            (error_field::SEVERITY_IN_ENGLISH, Some(severity)),
            (error_field::CODE, Some(error.code)),
            (error_field::MESSAGE, Some(error.message.as_str())),
            (error_field::HINT, error.hint.as_deref()),
            (error_field::POSITION, position.as_deref()),
            (error_field::ROUTINE, routine),
        ];

        let kind = if severity == "WARNING" { backend::NOTICE_RESPONSE } else { backend::ERROR_RESPONSE };
        self.send(kind, |out| {
            for (kind, text) in fields {
                let Some(text) = text else { continue };
                out.push(kind);
                put_text(out, text);
            }
            out.put_u8(0);
        });
    }

    /// Keeps its progress in `sent`, so that it can be interrupted and called again.
    pub async fn flush(&mut self) -> Result<()> {
        while let Some(rest) = self.buffer.get(self.sent..).filter(|rest| !rest.is_empty()) {
            let written = self.stream.write(rest).await?;
            if written == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
            self.sent += written;
        }

        self.sent = 0;
        self.buffer.clear();
        self.buffer.shrink_to(READ_BYTES);
        Ok(self.stream.flush().await?)
    }
}
