//! Accepts connections and spreads them over the network threads.
//!
//! Invariants:
//! - A connection above the limits is closed at once.
//! - Connections that arrive too fast wait in the kernel's queue.
//! - Running out of file descriptors pauses accepting, and does not end it.

use super::{Connection, handshake};
use crate::broker::Broker;
use crate::net::admission::{Net, Ticket};
use crate::net::buffers;
use crate::net::strangers::Stranger;
use crate::net::transport::{Transport, unpace_loopback};
use crate::security::Who;
use crate::security::login::SaslConfig;
use crate::security::tls::{Certified, Tls};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Pause after a failed accept: out of files, most likely.
const RETRY: Duration = Duration::from_millis(100);
/// The longest that a connection over the quota of its address is held.
const HELD_MAX: Duration = Duration::from_secs(1);
/// How often a network thread looks for buffers that nobody needs.
const TRIM_EVERY: Duration = Duration::from_secs(30);

/// A listener, and the TLS and SASL that it requires of clients.
#[derive(Default)]
pub struct ListenerConfig {
    /// Its index in `listeners`.
    pub index: usize,
    pub name: String,
    pub tls: Option<Arc<Tls>>,
    pub sasl: Option<SaslConfig>,
}

/// What is known of a client before its first request.
pub struct NewClient {
    pub listener_config: Arc<ListenerConfig>,
    pub who: Arc<Who>,
    pub certified: Option<Certified>,
    /// `None` if the listener has neither TLS nor a login.
    pub stranger: Option<Stranger>,
    pub ticket: Ticket,
}

/// A socket on its way to a network thread.
type Accepted = (std::net::TcpStream, NewClient);

/// A handle on a network thread. The thread ends when the last handle is dropped.
#[derive(Clone)]
pub struct NetworkThread {
    clients: mpsc::Sender<Accepted>,
    /// For the connections between brokers.
    pub runtime: tokio::runtime::Handle,
}

/// Accepts until the returned task is aborted.
pub fn start(
    broker: Arc<Broker>,
    net: Arc<Net>,
    listener: TcpListener,
    listener_config: ListenerConfig,
    threads: Vec<NetworkThread>,
) -> tokio::task::JoinHandle<()> {
    tokio::spawn(accept(broker, net, listener, Arc::new(listener_config), threads))
}

async fn accept(
    broker: Arc<Broker>,
    net: Arc<Net>,
    listener: TcpListener,
    listener_config: Arc<ListenerConfig>,
    threads: Vec<NetworkThread>,
) {
    let mut next = 0usize;
    loop {
        let now = broker.clock.now().mono_ms;
        let (stream, address) = match listener.accept().await {
            Ok(a) => a,
            Err(e) => {
                if let Some(more) = net.may_log(now) {
                    tracing::warn!("cannot accept connections for a moment: {e} ({more} lines left out)");
                }
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        let now = broker.clock.now().mono_ms;
        let ticket = net.admit(address.ip());
        match ticket.map(|ticket| (ticket, broker.replicas.quotas.admit(address.ip(), &broker.clock))) {
            Some((ticket, Err(wait))) => {
                // Held before it is closed, as in Kafka, so that the client does not come back at once. It does not count towards
                // the broker's own rate, or one address would delay all others.
                tokio::spawn(async move {
                    tokio::time::sleep(wait.min(HELD_MAX)).await;
                    drop((stream, ticket));
                });
                continue;
            }
            Some((ticket, Ok(()))) => {
                next = next.wrapping_add(1);
                let Some(thread) = threads.get(next % threads.len().max(1)) else { return };
                let stranger = (listener_config.tls.is_some() || listener_config.sasl.is_some())
                    .then(|| ticket.stranger(now));
                let who = Who::anonymous(address, &listener_config.name);
                let client = NewClient {
                    listener_config: listener_config.clone(),
                    who,
                    certified: None,
                    stranger,
                    ticket,
                };
                if let Err(e) = hand_over(stream, client, thread).await {
                    tracing::debug!("{address}: {e}");
                }
            }
            None => {
                broker.metrics.refused.increment(1);
                if let Some(more) = net.may_log(now) {
                    tracing::warn!("{address}: too many connections, refused ({more} lines left out)");
                }
            }
        }
        let early_ms = net.throttle(now, listener_config.tls.is_some());
        if early_ms > 0 {
            tokio::time::sleep(Duration::from_millis(early_ms)).await;
        }
    }
}

async fn hand_over(stream: TcpStream, client: NewClient, thread: &NetworkThread) -> io::Result<()> {
    stream.set_nodelay(true)?;
    unpace_loopback(&stream);
    let accepted = (stream.into_std()?, client);
    thread.clients.send(accepted).await.map_err(|_| io::Error::other("the network thread is gone"))
}

/// Starts a network thread. Each has its own tokio runtime, so that a connection never changes threads.
pub fn network_thread(broker: Arc<Broker>, index: usize) -> io::Result<NetworkThread> {
    let (tx, mut rx) = mpsc::channel::<Accepted>(128);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let thread = NetworkThread { clients: tx, runtime: runtime.handle().clone() };
    std::thread::Builder::new().name(format!("network-{index}")).spawn(move || {
        runtime.block_on(async move {
            tokio::spawn(crate::slowness::time_turns(broker.clone()));
            let mut trim = tokio::time::interval(TRIM_EVERY);
            loop {
                tokio::select! {
                    a = rx.recv() => match a {
                        Some(a) => serve(broker.clone(), a),
                        None => return,
                    },
                    _ = trim.tick() => buffers::trim(),
                }
            }
        });
    })?;
    Ok(thread)
}

/// The connection itself is the task: nothing is wrapped around it.
fn serve(broker: Arc<Broker>, (socket, client): Accepted) {
    match (TcpStream::from_std(socket), client.listener_config.tls.clone()) {
        (Ok(socket), None) => drop(tokio::spawn(Connection::new(broker, Transport::Plain(socket), client))),
        (Ok(socket), Some(tls)) => drop(tokio::spawn(handshake::serve(broker, tls, socket, client))),
        (Err(e), _) => tracing::debug!("{}: {e}", client.who.address),
    }
}
