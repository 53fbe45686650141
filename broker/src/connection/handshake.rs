//! The TLS handshake of a client, after which its `Connection` begins.
//!
//! Invariants:
//! - A handshake ends at the `Stranger`'s deadline, when it is evicted to make room, and when the broker stops.
//! - Only a few handshakes compute between two polls of the thread's other sockets.
//! - A handshake that waits for its client delays no other handshake.

use super::listener::NewClient;
use super::{Closed, Connection};
use crate::broker::Broker;
use crate::limits;
use crate::metrics::table;
use crate::net::encrypted::Encrypted;
use crate::net::transport::Transport;
use crate::request::CloseConnection;
use crate::security::Who;
use crate::security::audit::{Event, Kind, Outcome};
use crate::security::tls::{self, Certified, Loaded, Tls};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// Handshake steps that may run at once on a thread. A step with an RSA key takes a millisecond or more.
const STEPS_AT_ONCE: usize = 4;
/// The memory of a TLS session before it has read anything.
const SESSION_BYTES: usize = 8 * 1024;
/// The most bytes that a client may send in a handshake. rustls accepts 64 KiB in one message.
const BYTES_MAX: usize = 128 * 1024;

thread_local! {
    static STEPS: Arc<Semaphore> = Arc::new(Semaphore::new(STEPS_AT_ONCE));
}

/// Runs the handshake, then spawns the connection as a new task, so that it does not keep this task's memory.
pub async fn serve(broker: Arc<Broker>, tls: Arc<Tls>, socket: TcpStream, mut client: NewClient) {
    let loaded = tls.current();
    let mut stream = match rustls::ServerConnection::new(loaded.server.clone()) {
        Ok(session) => Box::new(Encrypted::new(socket, session.into())),
        Err(e) => return report(&broker, &client, &Closed::Handshake(e.to_string())),
    };
    let shaken = tokio::select! {
        biased;
        why = given_up(&broker, &client) => return report(&broker, &client, &why),
        shaken = shake(&mut stream, &client) => shaken,
    };
    let why = match shaken.map(|()| identify(&tls, &loaded, &stream, &client)) {
        Ok(Ok((certified, who))) => {
            client.certified = certified;
            if let Some(who) = who {
                audit(&broker, &client, Outcome::Allowed, &who.principal, "certificate");
                client.who = who;
            }
            return drop(tokio::spawn(Connection::new(broker, Transport::Tls(stream), client)));
        }
        Ok(Err(CloseConnection(why))) => {
            audit(&broker, &client, Outcome::Failed, "", &why);
            why
        }
        // A probe that only connects is no failure.
        Err(e) if e.kind() != io::ErrorKind::InvalidData => return report(&broker, &client, &e.into()),
        Err(e) => {
            let why = tls::explain(&e);
            if tls::is_about_certificate(&e) {
                audit(&broker, &client, Outcome::Failed, "", &why);
            }
            why
        }
    };
    table::TLS_HANDSHAKES_FAILED.counter(&[&client.listener_config.name]).increment(1);
    report(&broker, &client, &Closed::Handshake(why));
    tokio::select! {
        _ = given_up(&broker, &client) => {}
        _ = tokio::time::timeout(Duration::from_millis(limits::LINGER_MS as u64), linger(&mut stream)) => {}
    }
}

/// Ends when the client has finished. The broker's last messages may still be unsent then.
async fn shake(stream: &mut Encrypted, client: &NewClient) -> io::Result<()> {
    let steps = STEPS.with(Arc::clone);
    let mut bytes = 0;
    while stream.session().is_handshaking() {
        if bytes > BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the client sent too much"));
        }
        client.stranger.iter().for_each(|stranger| stranger.holds(SESSION_BYTES + 2 * bytes));
        poll_fn(|cx| stream.poll_flush(cx)).await?;
        poll_fn(|cx| stream.poll_readable(cx)).await?;
        let _step = steps.acquire().await.map_err(io::Error::other)?;
        tokio::task::yield_now().await;
        // Poll only once, because a socket that seemed readable may be empty, and the permit must not be held while waiting.
        if let Poll::Ready(read) = poll_fn(|cx| Poll::Ready(stream.poll_handshake(cx))).await {
            bytes += read?;
        }
    }
    Ok(())
}

/// The client's certificate, and the principal that it names. On a SASL listener the login names the principal instead.
fn identify(
    tls: &Tls,
    loaded: &Loaded,
    stream: &Encrypted,
    client: &NewClient,
) -> Result<(Option<Certified>, Option<Arc<Who>>), CloseConnection> {
    let certified = loaded.certified(stream.session()).map_err(CloseConnection)?;
    let name = certified
        .as_ref()
        .filter(|_| client.listener_config.sasl.is_none())
        .map(|c| tls.principal(c))
        .transpose()
        .map_err(CloseConnection)?;
    Ok((certified, name.map(|name| Who::user(&name, client.who.address, &client.listener_config.name))))
}

/// Discards the client's bytes, because closing with unread ones would reset the connection before the client has read why it was
/// refused.
async fn linger(stream: &mut Encrypted) -> io::Result<u64> {
    poll_fn(|cx| stream.poll_shutdown(cx)).await?;
    tokio::io::copy(stream.socket(), &mut tokio::io::sink()).await
}

async fn given_up(broker: &Broker, client: &NewClient) -> Closed {
    let (ticket, stranger) = (&client.ticket, client.stranger.as_ref());
    let told = async {
        loop {
            if ticket.net().is_draining() {
                return Closed::Draining;
            }
            if stranger.is_some_and(|s| s.must_go()) {
                return Closed::Crowded;
            }
            poll_fn(|cx| ticket.mailbox.poll_filled(cx)).await;
        }
    };
    let by = broker.clock.instant(stranger.map_or(0, |s| s.by_ms));
    tokio::time::timeout_at(by, told).await.unwrap_or(Closed::Unknown)
}

fn report(broker: &Broker, client: &NewClient, why: &Closed) {
    why.report(client.who.address, client.ticket.net(), broker.clock.mono_ms());
}

fn audit(broker: &Broker, client: &NewClient, outcome: Outcome, principal: &str, detail: &str) {
    let (address, listener) = (Some(client.who.address.ip()), client.listener_config.name.as_str());
    broker.audit.record(&Event {
        kind: Kind::Login,
        outcome,
        principal,
        address,
        listener,
        api: "TLS",
        detail,
        ..Event::default()
    });
}
