//! Sockets, frames (a length of four bytes, then the content), and the exchange of hellos.
//!
//! ```text
//!  caller: hello        proof
//!  called:        hello        verdict, proof      (both empty if the caller's proof is wrong)
//! ```
//! Invariants: nothing is read beyond the frame that was asked for; before the proof, frames are small; memory grows with
//! the bytes that arrive, not with the length that was announced.

use super::hello::{Denial, Hello, Transcript};
use crate::types::Boxed;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const HELLO_BYTES_MAX: usize = 4 << 10;
/// As large as a snapshot may be.
pub const FRAME_BYTES_MAX: usize = 1 << 30;
/// A connection on which no byte moves for this long is given up. Also the time for a call and its hellos.
pub const STALL_MS: u64 = 5_000;
/// For each address that a name has.
const CONNECT_MS: u64 = 1_500;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {
    fn into_tcp(self: Box<Self>) -> io::Result<TcpStream>;
}

impl Stream for TcpStream {
    fn into_tcp(self: Box<Self>) -> io::Result<TcpStream> {
        Ok(*self)
    }
}

pub type Wire = Box<dyn Stream>;
pub type Reader<'a> = &'a mut (dyn AsyncRead + Send + Unpin);
pub type Writer<'a> = &'a mut (dyn AsyncWrite + Send + Unpin);

/// The seam to the network, for calls. The simulation has one in memory.
pub trait Dialer: Send + Sync {
    fn dial<'a>(&'a self, address: &'a str) -> Boxed<'a, io::Result<Wire>>;
}

/// The same for a port that listens until this is dropped.
pub trait Acceptor: Send {
    fn next(&mut self) -> Boxed<'_, io::Result<Wire>>;
}

pub struct Tcp;

fn without_delay(socket: TcpStream) -> io::Result<Wire> {
    socket.set_nodelay(true)?;
    Ok(Box::new(socket))
}

impl Dialer for Tcp {
    fn dial<'a>(&'a self, address: &'a str) -> Boxed<'a, io::Result<Wire>> {
        Box::pin(async move {
            let mut error = io::Error::other("the name has no address");
            // Each time, because a broker may come back under its name with another address.
            for found in tokio::net::lookup_host(address).await? {
                match within(CONNECT_MS, TcpStream::connect(found)).await {
                    Ok(socket) => return without_delay(socket),
                    Err(e) => error = e,
                }
            }
            Err(error)
        })
    }
}

impl Acceptor for TcpListener {
    fn next(&mut self) -> Boxed<'_, io::Result<Wire>> {
        Box::pin(async move { without_delay(self.accept().await?.0) })
    }
}

pub fn listen(socket: std::net::TcpListener) -> io::Result<Box<dyn Acceptor>> {
    socket.set_nonblocking(true)?;
    Ok(Box::new(TcpListener::from_std(socket)?))
}

pub async fn within<T>(ms: u64, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(Duration::from_millis(ms), work).await?
}

pub async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Reads a frame of at most `max` bytes, which must begin within `wait_ms`.
pub async fn read_frame(from: Reader<'_>, max: usize, wait_ms: u64) -> io::Result<Vec<u8>> {
    let len = within(wait_ms, from.read_u32()).await? as usize;
    if len > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the other end does not speak Lipno's peer protocol",
        ));
    }
    let (mut content, mut rest) = (Vec::with_capacity(len.min(64 << 10)), from.take(len as u64));
    while content.len() < len {
        if within(STALL_MS, rest.read_buf(&mut content)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(content)
}

pub async fn write_frame(to: Writer<'_>, content: &[u8]) -> io::Result<()> {
    let len = u32::try_from(content.len()).map_err(io::Error::other)?;
    let mut parts = content.chunks(64 << 10);
    let first = [len.to_be_bytes().as_slice(), parts.next().unwrap_or_default()].concat();
    within(STALL_MS, to.write_all(&first)).await?;
    for part in parts {
        within(STALL_MS, to.write_all(part)).await?;
    }
    Ok(())
}

pub async fn read<T: DeserializeOwned>(from: Reader<'_>, wait_ms: u64) -> io::Result<T> {
    Ok(serde_json::from_slice(&read_frame(from, FRAME_BYTES_MAX, wait_ms).await?)?)
}

pub async fn write<T: Serialize>(to: Writer<'_>, message: &T) -> io::Result<()> {
    write_frame(to, &serde_json::to_vec(message)?).await
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Denied(Denial),
}

async fn say(wire: &mut Wire, hello: &Hello) -> io::Result<Vec<u8>> {
    let mut hello = hello.clone();
    SystemRandom::new()
        .fill(&mut hello.nonce)
        .map_err(|_| io::Error::other("the system has no random numbers"))?;
    let bytes = serde_json::to_vec(&hello)?;
    write_frame(wire, &bytes).await?;
    Ok(bytes)
}

async fn hear(wire: &mut Wire) -> io::Result<Vec<u8>> {
    read_frame(wire, HELLO_BYTES_MAX, STALL_MS).await
}

/// The caller's side; returns the other's proven hello.
pub async fn call(
    dialer: &dyn Dialer,
    address: &str,
    secret: &[u8],
    own: &Hello,
) -> Result<(Wire, Hello), Failure> {
    let exchange = async {
        let mut wire = dialer.dial(address).await?;
        let said = say(&mut wire, own).await?;
        let heard = hear(&mut wire).await?;
        let other: Hello = serde_json::from_slice(&heard)?;
        let both = Transcript(&said, &heard);
        write_frame(&mut wire, both.proof(secret, &[]).as_ref()).await?;
        let (verdict, proof) = (hear(&mut wire).await?, hear(&mut wire).await?);
        if verdict.is_empty() || !both.is_proven(secret, &verdict, &proof) {
            return Ok(Err(match (other.cluster, own.cluster.clone()) {
                (Some(there), Some(here)) if there != here => Denial::OtherCluster { there, here },
                _ => Denial::Secret,
            }));
        }
        Ok(serde_json::from_slice::<Result<(), Denial>>(&verdict)?.map(|()| (wire, other)))
    };
    within(STALL_MS, exchange).await?.map_err(Failure::Denied)
}

/// The other side. `judge` gets a proven hello, and the caller hears of it only after it has returned.
pub async fn answer<T>(
    wire: &mut Wire,
    secret: &[u8],
    own: &Hello,
    judge: impl FnOnce(Hello) -> Result<T, Denial>,
) -> Result<T, Failure> {
    let exchange = async {
        let heard = hear(wire).await?;
        let other: Hello = serde_json::from_slice(&heard)?;
        let said = say(wire, own).await?;
        let both = Transcript(&heard, &said);
        if !both.is_proven(secret, &[], &hear(wire).await?) {
            write_frame(wire, &[]).await?;
            write_frame(wire, &[]).await?;
            return Ok(Err(Denial::Secret));
        }
        let judged = judge(other);
        let verdict = serde_json::to_vec(&judged.as_ref().map(|_| ()))?;
        write_frame(wire, &verdict).await?;
        write_frame(wire, both.proof(secret, &verdict).as_ref()).await?;
        Ok(judged)
    };
    within(STALL_MS, exchange).await?.map_err(Failure::Denied)
}
