//! A socket with TLS: rustls between the kernel and a connection's buffers. Used through `Transport`.
//!
//! Invariants:
//! - It waits for the socket only when it has no buffered data to read.
//! - It takes the next piece of a response only when the kernel has the previous one.
//! - The large buffer belongs to the thread, not to the connection.

use super::out::Out;
use bytes::BufMut;
use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Write};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use wrong::Rule;

/// Bytes that are read, or encrypted and sent, at once. Seven full records stay in the CPU cache, and fit two of the kernel's
/// largest segments.
const PIECE: usize = 7 * 16 * 1024;
/// Extra bytes to read, for the headers and tags of TLS records, or for a whole small request.
const AHEAD: usize = 4 * 1024;
/// After so many bytes the thread's other connections have their turn.
const TURN: usize = 4 * PIECE;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; PIECE]);
}

pub struct Encrypted {
    socket: TcpStream,
    session: rustls::Connection,
    /// Bytes from the socket that rustls has not seen yet, because the caller had no room for their plaintext.
    rest: Vec<u8>,
    /// Nothing more will be read from the socket.
    is_read: bool,
    /// The error that ended reading; set only with `is_read`. It is returned after the plaintext that came before it.
    failure: Option<io::Error>,
    /// A write has failed, so nothing more is sent.
    is_broken: bool,
    /// What is left of the piece that rustls holds, roughly.
    queued: usize,
    /// Bytes transferred since the task last yielded.
    moved: usize,
}

/// The socket as rustls wants to write to it.
struct Sink<'a, 'b>(&'a mut TcpStream, &'a mut Context<'b>);

impl Write for Sink<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let socket = Pin::new(&mut *self.0);
        let written = match parts {
            [one] => socket.poll_write(self.1, one),
            _ => socket.poll_write_vectored(self.1, parts),
        };
        match written {
            Poll::Ready(Ok(0)) => Err(io::ErrorKind::WriteZero.into()),
            Poll::Ready(r) => r,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encrypted {
    pub fn new(socket: TcpStream, mut session: rustls::Connection) -> Encrypted {
        session.set_buffer_limit(None);
        Encrypted {
            socket,
            session,
            rest: Vec::new(),
            is_read: false,
            failure: None,
            is_broken: false,
            queued: 0,
            moved: 0,
        }
    }

    pub fn session(&self) -> &rustls::CommonState {
        &self.session
    }

    /// For throwing bytes away when the session has failed.
    pub fn socket(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// Above 0 exactly while there is something to send.
    pub fn unsent(&self) -> usize {
        if self.session.wants_write() && !self.is_broken { self.queued.max(1) } else { 0 }
    }

    /// Yields after `TURN` bytes, so that the runtime polls all sockets before this task runs again.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.moved < TURN {
            return Poll::Ready(());
        }
        self.moved = 0;
        pin!(tokio::task::yield_now()).poll(cx)
    }

    fn needs_socket(&self) -> bool {
        self.session.wants_read() && self.rest.is_empty() && !self.is_read
    }

    pub fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.needs_socket() { self.socket.poll_read_ready(cx) } else { Poll::Ready(Ok(())) }
    }

    pub fn poll_has_more(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        ready!(self.poll_text(cx, 0, &mut |_| {}))?;
        Poll::Ready(Ok(self.has_text()))
    }

    /// An end of stream without close_notify is no error, because a frame's length shows whether it is complete.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, into: &mut impl BufMut) -> Poll<io::Result<usize>> {
        let room = into.chunk_mut().len();
        self.poll_text(cx, room, &mut |text| into.put_slice(text))
    }

    fn has_text(&mut self) -> bool {
        self.session.reader().into_first_chunk().is_ok_and(|text| !text.is_empty())
    }

    /// Waits until there is plaintext or the stream has ended, and gives up to `room` bytes to `put`.
    fn poll_text(
        &mut self,
        cx: &mut Context<'_>,
        room: usize,
        put: &mut dyn FnMut(&[u8]),
    ) -> Poll<io::Result<usize>> {
        if wrong::is(Rule::WakeUpLostInTls) {
            ready!(self.socket.poll_peek(cx, &mut ReadBuf::new(&mut [0])))?;
        }
        let mut given = 0;
        if !self.needs_socket() {
            let rest = std::mem::take(&mut self.rest);
            given = self.decrypt(&rest, room, put);
        }
        while given == 0 && self.needs_socket() {
            ready!(self.poll_turn(cx));
            given = ready!(self.poll_socket(cx, room, put))?;
            if given == 0 && self.queued == 0 && self.unsent() > 0 {
                // Wake the task, because rustls has a message of its own to send, and the caller has already checked for output.
                cx.waker().wake_by_ref();
            }
        }
        if given == 0
            && !self.has_text()
            && let Some(e) = self.failure.take()
        {
            return Poll::Ready(Err(e));
        }
        Poll::Ready(Ok(given))
    }

    /// One read. rustls by itself would read 4 KiB at a time.
    fn poll_socket(
        &mut self,
        cx: &mut Context<'_>,
        room: usize,
        put: &mut dyn FnMut(&[u8]),
    ) -> Poll<io::Result<usize>> {
        BUFFER.with_borrow_mut(|buffer| {
            let mut raw = ReadBuf::new(buffer.get_mut(..PIECE.min(room + AHEAD)).unwrap_or_default());
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut raw))?;
            self.is_read = raw.filled().is_empty();
            self.moved += raw.filled().len();
            Poll::Ready(Ok(self.decrypt(raw.filled(), room, put)))
        })
    }

    /// Returns how many bytes `put` got. What is left of `raw` becomes `rest`.
    fn decrypt(&mut self, mut raw: &[u8], room: usize, put: &mut dyn FnMut(&[u8])) -> usize {
        let mut given = 0;
        loop {
            let mut reader = self.session.reader();
            while given < room
                && let Ok(text @ [_, ..]) = reader.fill_buf()
            {
                let text = text.get(..room - given).unwrap_or(text);
                let len = text.len();
                put(text);
                reader.consume(len);
                given += len;
            }
            if raw.is_empty() || !self.session.wants_read() {
                self.rest = raw.to_vec();
                return given;
            }
            let invalid = |e| io::Error::new(io::ErrorKind::InvalidData, e);
            if let Err(e) = self
                .session
                .read_tls(&mut raw)
                .and_then(|_| self.session.process_new_packets().map_err(invalid))
            {
                self.failure = Some(e);
                self.is_read = true;
                raw = &[];
            }
        }
    }

    /// Takes the other end's next bytes of the handshake, and returns how many came from the socket. Nothing may be unsent.
    pub fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        match std::mem::take(&mut self.rest) {
            rest if rest.is_empty() => ready!(self.poll_socket(cx, 0, &mut |_| {}))?,
            rest => self.decrypt(&rest, 0, &mut |_| {}),
        };
        let is_stuck = self.is_read || !(self.session.wants_read() || self.session.wants_write());
        if is_stuck && self.session.is_handshaking() {
            return Poll::Ready(Err(self.failure.take().unwrap_or(io::ErrorKind::UnexpectedEof.into())));
        }
        Poll::Ready(Ok(std::mem::take(&mut self.moved)))
    }

    pub fn poll_write(&mut self, cx: &mut Context<'_>, out: &mut Out) -> Poll<io::Result<usize>> {
        if self.is_broken {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if !self.session.wants_write() {
            ready!(self.poll_turn(cx));
            self.queued = BUFFER.with_borrow_mut(|buffer| {
                let text = out.fill(buffer)?;
                self.session.writer().write_all(text).map(|()| text.len())
            })?;
            self.moved += self.queued;
        }
        self.poll_send(cx)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let sent = self.session.write_tls(&mut Sink(&mut self.socket, cx));
        match &sent {
            Ok(n) => self.queued = self.queued.saturating_sub(*n),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
            Err(_) => self.is_broken = true,
        }
        Poll::Ready(sent)
    }

    /// Sends all that rustls holds.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.unsent() > 0 {
            ready!(self.poll_send(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    pub fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.send_close_notify();
        ready!(self.poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl Drop for Encrypted {
    /// Tries once to send close_notify, because OpenSSL's clients report an error if a connection ends without it.
    fn drop(&mut self) {
        if !self.is_read && !self.session.is_handshaking() {
            self.session.send_close_notify();
        }
        if let Poll::Ready(Err(e)) = self.poll_flush(&mut Context::from_waker(Waker::noop())) {
            tracing::trace!("the closing message of TLS was not sent: {e}");
        }
    }
}
