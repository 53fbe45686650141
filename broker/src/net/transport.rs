//! A connection's socket, with or without TLS. Connections use their socket only through this module.
//!
//! Invariant: bytes taken from `Out` are either with the kernel or counted by `unsent`.

use super::encrypted::Encrypted;
use super::out::{Out, Piece};
use bytes::BufMut;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg, sockopt};
use std::io;
use std::os::fd::AsFd;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

pub enum Transport {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

impl Transport {
    /// Continues a client or server TLS session whose handshake is over. The session's buffered data is kept.
    pub fn tls(socket: TcpStream, session: rustls::Connection) -> Transport {
        Transport::Tls(Box::new(Encrypted::new(socket, session)))
    }

    /// Bytes that were taken from `Out` and are not with the kernel yet.
    pub fn unsent(&self) -> usize {
        match self {
            Transport::Plain(_) => 0,
            Transport::Tls(tls) => tls.unsent(),
        }
    }

    /// Ready when a read may give something, so that it is worth taking a buffer.
    pub fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Transport::Plain(socket) => socket.poll_read_ready(cx),
            Transport::Tls(tls) => tls.poll_readable(cx),
        }
    }

    /// True if a byte can be read, false at the end of the stream. Nothing is taken.
    pub fn poll_has_more(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        match self {
            Transport::Plain(socket) => socket.poll_peek(cx, &mut ReadBuf::new(&mut [0])).map_ok(|n| n > 0),
            Transport::Tls(tls) => tls.poll_has_more(cx),
        }
    }

    /// Reads what fits and returns the number of bytes; 0 at the end of the stream.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, into: &mut impl BufMut) -> Poll<io::Result<usize>> {
        match self {
            Transport::Plain(socket) => pin!(socket.read_buf(into)).poll(cx),
            Transport::Tls(tls) => tls.poll_read(cx, into),
        }
    }

    /// Sends what is `unsent`, or from the front of `out`, and returns the number of bytes. One of the two must have some.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, out: &mut Out) -> Poll<io::Result<usize>> {
        let socket = match self {
            Transport::Plain(socket) => socket,
            Transport::Tls(tls) => return tls.poll_write(cx, out),
        };
        let written = out.write(|piece| match poll_send(socket, cx, &piece) {
            Poll::Ready(Ok(0)) => Err(io::ErrorKind::WriteZero.into()),
            Poll::Ready(r) => r,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        });
        match written {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
            r => Poll::Ready(r),
        }
    }

    /// Ends the sending half: the other side sees the end of the stream behind the last byte.
    pub fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Transport::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Transport::Tls(tls) => tls.poll_shutdown(cx),
        }
    }
}

/// Turns off BBR on a loopback socket that will carry records. BBR paces packets with a timer for each, which makes `sendfile` up
/// to three times as expensive, and inside one machine there is no link to protect.
pub fn unpace_loopback(socket: &TcpStream) {
    let is_local = socket.peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback());
    if is_local
        && sockopt::tcp_congestion(socket).is_ok_and(|name| name.starts_with("bbr"))
        && let Err(e) = sockopt::set_tcp_congestion(socket, "reno")
    {
        tracing::debug!("a connection over loopback stays paced: {e}");
    }
}

fn poll_send(socket: &mut TcpStream, cx: &mut Context<'_>, piece: &Piece<'_>) -> Poll<io::Result<usize>> {
    loop {
        let sent = match piece {
            Piece::Parts(parts) => return Pin::new(socket).poll_write_vectored(cx, parts),
            // `MORE` holds the headers back until the records follow, so that the receiver does not wake up for them alone.
            Piece::Heads(parts) => ready!(poll_io(socket, cx, || {
                Ok(sendmsg(&*socket, parts, &mut SendAncillaryBuffer::default(), SendFlags::MORE)?)
            })),
            Piece::Slice(slice, done) => ready!(poll_io(socket, cx, || slice.send(*done, socket.as_fd()))),
        };
        if !matches!(&sent, Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted))
        {
            return Poll::Ready(sent);
        }
    }
}

/// Calls `write` if the socket may have room. After `WouldBlock` the next call waits.
fn poll_io(
    socket: &TcpStream,
    cx: &mut Context<'_>,
    write: impl FnOnce() -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    ready!(socket.poll_write_ready(cx))?;
    Poll::Ready(socket.try_io(Interest::WRITABLE, write))
}
