//! Sockets, frames (a length of four bytes, then the content), and the exchange of hellos.
//!
//! ```text
//!  caller: [TLS]  hello               proof
//!  called: [TLS]         blank hello         verdict with the real hello, proof    (both empty if the caller's proof is wrong)
//! ```
//!
//! Invariants:
//! - An unauthenticated caller learns nothing about this broker.
//! - Nothing is read beyond the frame that was asked for.
//! - Before the proof, frames are small.
//! - Memory grows with the bytes that arrive, not with the announced length.
//!
//! A broker of an earlier release sends its real hello at once, and needs the other's at once. So its first call ends after its
//! proof, and its later calls get the real hello.

use super::PeerPort;
use super::callers::Callers;
use super::hello::{Demand, Denial, Hello, Transcript};
use super::tls::{self, Binding, Encryption};
use crate::types::Boxed;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::net::IpAddr;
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

/// A connection that is handed over to another owner.
pub struct Socket {
    pub tcp: TcpStream,
    /// It may hold bytes that have arrived already.
    pub tls: Option<Box<rustls::Connection>>,
}

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {
    fn into_socket(self: Box<Self>) -> io::Result<Socket>;

    /// The other end's address, where there is one.
    fn remote(&self) -> Option<IpAddr> {
        None
    }
}

impl Stream for TcpStream {
    fn into_socket(self: Box<Self>) -> io::Result<Socket> {
        Ok(Socket { tcp: *self, tls: None })
    }

    fn remote(&self) -> Option<IpAddr> {
        Some(self.peer_addr().ok()?.ip())
    }
}

pub type Wire = Box<dyn Stream>;
pub type Reader<'a> = &'a mut (dyn AsyncRead + Send + Unpin);
pub type Writer<'a> = &'a mut (dyn AsyncWrite + Send + Unpin);

/// The network interface for outgoing calls. The simulation has one in memory.
pub trait Dialer: Send + Sync {
    fn dial<'a>(&'a self, address: &'a str) -> Boxed<'a, io::Result<Wire>>;
}

/// The network interface for a port that listens until this is dropped.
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
            // Resolve each time, because a broker may come back under its name with another address.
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
    within(STALL_MS, to.flush()).await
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
    /// One end does not accept the other's certificate or settings.
    #[error("{0}")]
    Tls(String),
}

async fn say(wire: &mut Wire, mut hello: Hello) -> io::Result<Vec<u8>> {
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

/// True if the other end, or a proxy in front of a dead broker, has closed the connection.
pub fn is_closed(e: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(e.kind(), ConnectionReset | UnexpectedEof | BrokenPipe)
}

/// A connection on which both hellos were said, and nothing is proven yet.
struct Greeted {
    wire: Wire,
    binding: Binding,
    said: Vec<u8>,
    heard: Vec<u8>,
    other: Hello,
}

/// Greets under TLS, unless both ends can do without.
async fn reach(dialer: &dyn Dialer, address: &str, tls: &Encryption, own: &Hello) -> io::Result<Greeted> {
    let greet = |is_encrypted: bool| -> Boxed<'_, io::Result<Greeted>> {
        Box::pin(async move {
            let wire = dialer.dial(address).await?;
            let (mut wire, binding) =
                if is_encrypted { tls.connect(wire, address).await? } else { (wire, None) };
            let (said, heard) = (
                say(&mut wire, tls.stamp(Hello { defers: true, ..own.clone() })).await?,
                hear(&mut wire).await?,
            );
            Ok(Greeted { other: serde_json::from_slice(&heard)?, wire, binding, said, heard })
        })
    };
    if tls.demand == Demand::No {
        let clear = greet(false).await?;
        if tls.demand.allows_clear(&clear.other) {
            return Ok(clear);
        }
    }
    greet(true).await.map_err(|e| match is_closed(&e) {
        true => io::Error::new(e.kind(), "it closed the connection instead of answering TLS"),
        false => e,
    })
}

/// The caller's side; returns the other's proven hello.
pub async fn call(
    dialer: &dyn Dialer,
    address: &str,
    port: &PeerPort,
    own: &Hello,
) -> Result<(Wire, Hello), Failure> {
    let exchange = async {
        let Greeted { mut wire, binding, said, heard, other } =
            reach(dialer, address, &port.tls, own).await?;
        let both = Transcript(&said, &heard, binding);
        write_frame(&mut wire, both.proof(&port.secret, &[]).as_ref()).await?;
        let (verdict, proof) = (hear(&mut wire).await?, hear(&mut wire).await?);
        if verdict.is_empty() || !both.is_proven(&port.secret, &verdict, &proof) {
            return Ok(Err(match (other.cluster, own.cluster.clone()) {
                (Some(there), Some(here)) if there != here => Denial::OtherCluster { there, here },
                _ => Denial::Secret,
            }));
        }
        let real: Result<Option<Hello>, Denial> = serde_json::from_slice(&verdict)?;
        Ok(real.map(|real| (wire, real.unwrap_or(other))))
    };
    match within(STALL_MS, exchange).await {
        Ok(judged) => judged.map_err(Failure::Denied),
        Err(e) => Err(tls::refusal(&e).map_or(Failure::Io(e), Failure::Tls)),
    }
}

/// The called side. `judge` gets a proven hello, and the caller gets the verdict only after `judge` has returned.
pub async fn answer<T>(
    wire: Wire,
    secret: &[u8],
    tls: &Encryption,
    callers: &Callers,
    own: &Hello,
    judge: impl FnOnce(Hello) -> Result<T, Denial>,
) -> Result<(Wire, T), Failure> {
    let exchange = async {
        let from = wire.remote();
        let (mut wire, binding) = tls.accept(wire).await?;
        let heard = hear(&mut wire).await?;
        let other: Hello = serde_json::from_slice(&heard)?;
        if binding.is_none() && !tls.demand.allows_clear(&other) {
            // This tells the caller to come back with TLS, and nothing else.
            say(&mut wire, tls.stamp(Hello::default())).await?;
            return Err(io::Error::other("it is not encrypted"));
        }
        let (can_wait, defers) = (other.defers, other.defers || !callers.knows(&other));
        let first =
            if defers { Hello { versions: own.versions, defers, ..Hello::default() } } else { own.clone() };
        let said = say(&mut wire, tls.stamp(first)).await?;
        let both = Transcript(&heard, &said, binding);
        if !both.is_proven(secret, &[], &hear(&mut wire).await?) {
            callers.refuse(from);
            write_frame(&mut wire, &[]).await?;
            write_frame(&mut wire, &[]).await?;
            return Ok(Err(Denial::Secret));
        }
        if defers && !can_wait {
            callers.remember(&other);
            return Err(io::Error::other("it is of an earlier release, and is served when it calls again"));
        }
        let judged = judge(other);
        let verdict = serde_json::to_vec(&judged.as_ref().map(|_| defers.then(|| tls.stamp(own.clone()))))?;
        write_frame(&mut wire, &verdict).await?;
        write_frame(&mut wire, both.proof(secret, &verdict).as_ref()).await?;
        Ok(judged.map(|judged| (wire, judged)))
    };
    within(STALL_MS, exchange).await?.map_err(Failure::Denied)
}
