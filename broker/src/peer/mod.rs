//! Data connections between brokers: followers' fetches on one lane, other Kafka requests on another.
//!
//! Invariants:
//! - The sender's identity is the one that the hello on the peer port proved.
//! - A broker has one connection for each lane. The old one and all its work are gone before a new one is read.
//! - These connections do not count against the limits for clients, and do not close when those are drained.
//!
//! The connections run on the network threads. Started by the server's `run`.

mod answers;
pub mod ask;
mod calls;
mod follower;
mod isr;
mod leader;
mod questions;
mod wire;

pub use calls::{CallError, Calls};
pub use wire::Form;

use crate::broker::Broker;
use crate::config::security::PEER;
use crate::connection::listener::NetworkThread;
use crate::security::audit::{Event, Kind, Outcome};
use protocol::ids::BrokerId;
use raft::{DataConnection, Socket};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use wire::Wire;

const FETCH_LANE: u8 = 0;
const CALL_LANE: u8 = 1;
/// Authenticated connections that wait for their task. Any more are closed, and their brokers dial again.
const ARRIVALS_MAX: usize = 256;

/// A task that ends when this is dropped.
struct Task(JoinHandle<()>);

impl Task {
    /// Returns when all that the task held is dropped.
    async fn end(mut self) {
        self.0.abort();
        if (&mut self.0).await.is_err_and(|e| e.is_panic()) {
            tracing::error!("a connection between brokers ended badly");
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The runtimes of the network threads.
#[derive(Clone)]
struct Runtimes(Vec<Handle>);

impl Runtimes {
    /// Runs `work` on the thread that has the connections with broker `with`.
    fn spawn(&self, with: BrokerId, work: impl Future<Output = ()> + Send + 'static) -> Task {
        let at = (with.0 as usize).checked_rem(self.0.len());
        Task(match at.and_then(|i| self.0.get(i)) {
            Some(runtime) => runtime.spawn(work),
            None => tokio::spawn(work),
        })
    }
}

/// Serves other brokers, follows leaders and proposes changes of ISRs until the returned task is aborted. The logs must
/// be open. `Broker::calls` works from here on.
pub fn start(broker: &Arc<Broker>, threads: &[NetworkThread]) -> JoinHandle<()> {
    let runtimes = Runtimes(threads.iter().map(|t| t.runtime.clone()).collect());
    broker.calls.start(broker, runtimes.clone());
    let (arrive, arrivals) = mpsc::channel(ARRIVALS_MAX);
    broker.metadata.peers().on_data(Box::new(move |c: DataConnection| {
        if let Err(e) = arrive.try_send(c) {
            tracing::debug!("a broker's connection is not served: {e}");
        }
    }));
    let audit = broker.audit.clone();
    broker.metadata.peers().on_wrong_secret(Box::new(move |address| {
        let (kind, outcome, detail) = (Kind::Login, Outcome::Failed, "wrong cluster secret");
        audit.record(&Event { kind, outcome, address, listener: PEER, detail, ..Event::default() });
    }));
    let broker = broker.clone();
    tokio::spawn(async move {
        tokio::join!(accept(&broker, &runtimes, arrivals), follow(&broker, &runtimes), isr::run(&broker));
    })
}

async fn accept(broker: &Arc<Broker>, runtimes: &Runtimes, mut arrivals: mpsc::Receiver<DataConnection>) {
    let mut served: BTreeMap<(BrokerId, u8), Task> = BTreeMap::new();
    while let Some(c) = arrivals.recv().await {
        if *c.replaced.borrow() {
            continue;
        }
        let (from, lane, broker) = (c.broker, c.lane, broker.clone());
        if let Some(old) = served.remove(&(from, lane)) {
            old.end().await;
        }
        let work = async move {
            match serve(&broker, c).await {
                Err(e) if e.kind() == io::ErrorKind::InvalidData => {
                    tracing::warn!("a connection of broker {} is closed: {e}", from.0);
                }
                ended => tracing::debug!("a connection of broker {} ended: {ended:?}", from.0),
            }
        };
        served.insert((from, lane), runtimes.spawn(from, work));
    }
}

async fn serve(broker: &Arc<Broker>, mut c: DataConnection) -> io::Result<()> {
    let address = c.socket.peer_addr()?;
    let wire = Wire::serving(Socket { tcp: TcpStream::from_std(c.socket)?, tls: c.tls }, broker.clock);
    let work = async {
        match c.lane {
            FETCH_LANE => leader::serve(broker, c.broker, c.incarnation, wire).await,
            CALL_LANE => answers::serve(broker, c.broker, address, wire).await,
            lane => Err(wire::invalid(format!("there is no lane {lane}"))),
        }
    };
    tokio::select! {
        biased;
        _ = c.replaced.wait_for(|is_replaced| *is_replaced) => Ok(()),
        ended = work => ended,
    }
}

/// Keeps one task for each broker that leads a replica of this one.
async fn follow(broker: &Arc<Broker>, runtimes: &Runtimes) {
    let mut images = broker.metadata.images();
    let mut tasks: BTreeMap<BrokerId, Task> = BTreeMap::new();
    loop {
        let mut former = std::mem::take(&mut tasks);
        for leader in broker.replicas.set().leaders() {
            let running = former.remove(&leader).filter(|t| !t.0.is_finished());
            let new = || runtimes.spawn(leader, follower::run(broker.clone(), leader));
            tasks.insert(leader, running.unwrap_or_else(new));
        }
        for task in former.into_values() {
            task.end().await;
        }
        if images.changed().await.is_err() {
            return;
        }
    }
}
