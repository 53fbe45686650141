//! The peer port: who the other brokers are, where they are, and when each was last heard.
//!
//! Each broker calls every other one (`link`) and is called by it (`listener`).
//!
//! Invariants:
//! - Peers are identified by their disks; an address is only a guess until the hello confirms it.
//! - A new connection ends the older one of its purpose before it is served, so a delayed request cannot overtake a newer one.

pub mod callers;
pub mod hello;
pub mod link;
pub mod listener;
pub mod message;
pub mod probe;
pub mod tls;
pub mod wire;

use crate::log_store::LogStore;
use crate::members;
use crate::state_store::Applied;
use crate::types::{LogId, NodeId, Vote};
use hello::{Denial, Hello, Purpose};
use message::{Answer, Request};
use parking_lot::Mutex;
use protocol::ids::BrokerId;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;
use wire::{Dialer, Failure, Socket, Wire};

/// A peer that was not heard for four heartbeats is not counted on.
pub const ALIVE_MS: u64 = 2_000;
/// The longest wait for an answer.
pub const ANSWER_MS: u64 = 10_000;
/// A broker that died without closing its connections looks alive for a while, so a refusal that names it is final only after
/// this time.
pub const INSIST_MS: u64 = 2 * ALIVE_MS;

/// Where this broker listens for others, and where it looks for them. Addresses are `host:port`, resolved at each call.
#[derive(Default)]
pub struct PeerPort {
    /// Without one, no broker can join this one.
    pub socket: Option<std::net::TcpListener>,
    pub advertised: String,
    pub secret: Vec<u8>,
    pub tls: tls::Encryption,
    pub callers: Arc<callers::Callers>,
    /// Brokers of the cluster that this one is to be in.
    pub join: Vec<String>,
    /// The brokers that form the cluster together; this one may be among them.
    pub voters: Vec<(BrokerId, String)>,
}

/// A connection from another broker that has proved who it is.
pub struct DataConnection {
    /// Non-blocking. Bytes that were read beyond the hello are in `tls`.
    pub socket: std::net::TcpStream,
    pub tls: Option<Box<rustls::Connection>>,
    pub broker: BrokerId,
    pub incarnation: protocol::ids::Uuid,
    pub lane: u8,
    /// Becomes true before a newer connection of this broker and lane is handed over. No request may be served after that.
    pub replaced: watch::Receiver<bool>,
}

type Call = (Request, oneshot::Sender<Answer>);
type TakeData = Box<dyn Fn(DataConnection) + Send + Sync>;

/// What is known of another disk. Times are those of `Table::now`.
#[derive(Default)]
pub struct Peer {
    /// Its last accepted hello.
    pub hello: Option<Hello>,
    /// Where it answered last.
    reached_at: Option<String>,
    /// Its last request and its last answer; before the first, when this broker began to wait for them.
    asked_at: u64,
    answered_at: u64,
    /// Its connections to this broker; a sender without a receiver is one that has ended.
    incoming: BTreeMap<Purpose, watch::Sender<bool>>,
    /// The control connection to it.
    outgoing: Option<mpsc::Sender<Call>>,
    has_link: bool,
    /// Tells its link to call or to send a heartbeat now.
    wake: Arc<Notify>,
    refused_since: Option<u64>,
    /// When the control connection to it last ended.
    lost_at: Option<u64>,
    /// Why the last call failed.
    pub trouble: Option<String>,
    /// Why it refuses this broker, and since when.
    pub denial: Option<(Denial, u64)>,
    /// How many entries it has applied.
    pub applied: u64,
    pub followed: Followed,
    /// Its last report; `None` for a release that sends none.
    pub(crate) report: Option<crate::report::Kept>,
    /// Where a third broker has met it.
    pub said_to_be_at: Option<String>,
    /// Tells its `probe` to begin.
    suspected: Arc<Notify>,
    /// The last probe failed.
    pub loses_large: bool,
}

/// What a peer has acknowledged to this broker as the leader of `vote`.
#[derive(Clone, Copy, Default)]
pub struct Followed {
    pub vote: Vote,
    /// When the last message that it answered was sent.
    pub at: Option<u64>,
    pub matched: Option<LogId>,
}

impl Peer {
    pub fn is_calling(&self) -> bool {
        self.incoming.get(&Purpose::Control).is_some_and(|c| !c.is_closed())
    }

    pub fn answers(&self, now: u64) -> bool {
        self.outgoing.is_some() && now < self.answered_at + ALIVE_MS
    }

    /// Both connections count: a broker that the leader cannot call gets no metadata, however often it calls.
    pub fn silent_ms(&self, now: u64) -> u64 {
        now.saturating_sub(self.asked_at.min(self.answered_at))
    }

    pub fn refused_ms(&self, now: u64) -> Option<u64> {
        self.refused_since.filter(|_| !self.is_calling()).map(|since| now.saturating_sub(since))
    }

    /// For how long the control connection has been gone; `None` if there is one, or never was.
    pub fn lost_ms(&self, now: u64) -> Option<u64> {
        self.lost_at.filter(|_| self.outgoing.is_none()).map(|at| now.saturating_sub(at))
    }

    pub fn is_alive(&self, now: u64) -> bool {
        self.outgoing.is_some() && self.silent_ms(now) < ALIVE_MS
    }

    /// Stronger than not being alive: there is no sign of its process.
    pub fn is_gone(&self, now: u64) -> bool {
        self.refused_ms(now).is_some_and(|ms| ms >= 200)
            || now >= self.asked_at.max(self.answered_at) + ALIVE_MS
    }

    fn hang_up(&mut self) {
        std::mem::take(&mut self.incoming).into_values().for_each(|c| c.send_modify(|ended| *ended = true));
    }
}

pub struct Table {
    pub own: Hello,
    pub port: PeerPort,
    pub log: LogStore,
    pub applied: watch::Receiver<Applied>,
    /// Told of every change of leader, members, image or connections.
    pub changes: watch::Sender<()>,
    /// Why the cluster will not have this broker any more.
    pub expelled: watch::Sender<Option<String>>,
    pub take_data: Mutex<Option<TakeData>>,
    dialer: Arc<dyn Dialer>,
    began: Instant,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
}

impl Table {
    pub fn new(
        own: Hello,
        port: PeerPort,
        dialer: Arc<dyn Dialer>,
        log: LogStore,
        applied: watch::Receiver<Applied>,
    ) -> Table {
        let (changes, expelled, take_data, peers) = Default::default();
        Table { own, port, log, applied, changes, expelled, take_data, dialer, began: Instant::now(), peers }
    }

    /// Milliseconds of the monotonic clock. They begin high, so that 0 is long ago.
    pub fn now(&self) -> u64 {
        (1 << 32) + self.began.elapsed().as_millis() as u64
    }

    /// Waits for the next multiple of `period_ms`. Aligned timers wake the thread together; wake-ups are an idle broker's main
    /// cost.
    pub async fn next_beat(&self, period_ms: u64) {
        wire::pause(period_ms - self.now() % period_ms).await;
    }

    pub fn changed(&self) {
        self.changes.send_replace(());
    }

    pub fn expel(&self, why: String) {
        self.expelled.send_modify(|first| *first = first.take().or(Some(why)));
    }

    /// Reads or changes what is known of a disk, at the time now. `f` must not call the table.
    pub fn with<T>(&self, disk: NodeId, f: impl FnOnce(&mut Peer, u64) -> T) -> T {
        let (mut peers, now) = (self.peers.lock(), self.now());
        f(
            peers.entry(disk).or_insert_with(|| Peer { asked_at: now, answered_at: now, ..Peer::default() }),
            now,
        )
    }

    pub fn wake_links(&self) {
        self.peers.lock().values().for_each(|p| p.wake.notify_one());
    }

    pub fn is_removed(&self, disk: NodeId) -> bool {
        let applied = self.applied.borrow();
        let members = applied.members.membership();
        // A decommissioned disk is needed until its vote is handed over.
        members::is_removed(members, disk)
            || (applied.image.removed.contains(&disk) && members.get_node(&disk).is_none())
    }

    fn hello(&self) -> Hello {
        Hello { last_log: self.log.last(), ..self.own.clone() }
    }

    /// Judges a proven hello, and learns from one that is accepted.
    fn meet(&self, other: &Hello) -> Result<(), Denial> {
        let (members, now) = (self.applied.borrow().members.clone(), self.now());
        let is_running = |p: &&Peer| p.is_calling() && now < p.asked_at + ALIVE_MS;
        let running = self.peers.lock().get(&other.disk).filter(is_running).and_then(|p| p.hello.clone());
        // After a recovery, the lost members may come back.
        let is_new_cluster = || {
            let alone = members.membership().nodes().map(|(disk, _)| *disk).eq([self.own.disk]);
            alone && self.applied.borrow().image.recoveries == 0
        };
        if hello::is_in_place_of_member(&self.own, other) && is_new_cluster() {
            let (at, id) = (&other.address, self.own.broker.unwrap_or_default().0);
            self.expel(format!(
                "the broker at {at} expects broker {id} of its cluster here, but this folder has begun another cluster. If the \
                 old disk is not mounted, mount it. If it is lost, move this folder aside, and start with --join {at} and node.id={id}"
            ));
        }
        hello::judge(&self.own, other, members.membership(), running.as_ref())?;
        if self.is_removed(other.disk) {
            return Err(Denial::Removed);
        }
        // Read the log before the vote, because the log is truncated only after the vote has changed.
        let last = self.log.last();
        if hello::is_outdated(self.own.disk, self.log.vote(), last, other.last_log) {
            self.expel(Denial::Outdated.by(&other.address));
        }
        if self.expelled.borrow().is_some() {
            return Err(Denial::NotThere);
        }
        if !other.is_empty && other.disk != self.own.disk {
            self.with(other.disk, |p, _| {
                if p.hello.replace(other.clone()).is_some_and(|h| h.incarnation != other.incarnation) {
                    p.hang_up();
                    p.outgoing = None;
                }
                p.refused_since = None;
            });
        }
        Ok(())
    }

    /// Calls an address, where `to` or anybody of this cluster must answer.
    pub async fn dial(&self, address: &str, to: Option<NodeId>, purpose: Purpose) -> Result<Wire, Failure> {
        let to_broker =
            to.and_then(|disk| self.applied.borrow().members.membership().get_node(&disk)?.broker);
        let own = Hello { to, to_broker, purpose, ..self.hello() };
        let (wire, other) = wire::call(&*self.dialer, address, &self.port, &own).await?;
        self.meet(&other).map_err(|d| io::Error::other(format!("the broker there is refused ({d})")))?;
        Ok(wire)
    }

    /// A further connection to where the control connection has found the disk.
    pub async fn open(&self, to: NodeId, purpose: Purpose) -> io::Result<Wire> {
        let address = self.with(to, |p, _| p.reached_at.clone()).ok_or(io::ErrorKind::NotConnected)?;
        self.dial(&address, Some(to), purpose).await.map_err(|failure| match failure {
            Failure::Io(e) => e,
            Failure::Tls(why) => io::Error::other(why),
            Failure::Denied(d) => io::Error::other(d.by(&address)),
        })
    }

    /// Sends a request once, on the control connection.
    pub async fn call(&self, to: NodeId, request: Request) -> Answer {
        let (answer, answered) = oneshot::channel();
        if !self.with(to, |p, _| p.outgoing.as_ref().is_some_and(|o| o.try_send((request, answer)).is_ok())) {
            return Answer::NotTaken;
        }
        match tokio::time::timeout(Duration::from_millis(ANSWER_MS), answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Answer::Unknown("the connection broke before the answer came".into()),
            Err(_) => Answer::Unknown("no answer came in time".into()),
        }
    }

    /// Waits for at most `ms` until `is_so`, which is asked after each change; false if it never was.
    pub async fn until(&self, ms: u64, is_so: impl Fn() -> bool) -> bool {
        let mut changes = self.changes.subscribe();
        let wait = async { while !is_so() && changes.changed().await.is_ok() {} };
        tokio::time::timeout(Duration::from_millis(ms), wait).await.is_ok()
    }

    pub fn is_connected(&self, to: NodeId) -> bool {
        self.with(to, |p, _| p.outgoing.is_some())
    }
}

/// The broker's own connections to and from other brokers.
#[derive(Clone)]
pub struct Peers(pub(crate) Arc<Table>);

impl Peers {
    /// Calls a broker on the caller's runtime and exchanges hellos, within 5 s. At the peer, the connection replaces this
    /// broker's older one of the same lane. Every error may be temporary.
    pub async fn connect(&self, to: BrokerId, lane: u8) -> io::Result<Socket> {
        let disk = members::of_broker(self.0.applied.borrow().members.membership(), to).map(|(disk, _)| disk);
        let disk = disk.ok_or_else(|| io::Error::other(format!("broker {} is not a member", to.0)))?;
        self.0.open(disk, Purpose::Data(lane)).await?.into_socket()
    }

    /// Starts probing `broker`, whose connection is silent although an answer is due. The reports show if large packets are lost.
    pub fn suspect(&self, broker: BrokerId) {
        let disk =
            members::of_broker(self.0.applied.borrow().members.membership(), broker).map(|(disk, _)| disk);
        disk.into_iter().for_each(|disk| self.0.with(disk, |p, _| p.suspected.notify_one()));
    }

    /// Whether the last probe of the link to this broker has failed.
    pub fn loses_large(&self, broker: BrokerId) -> bool {
        let disk =
            members::of_broker(self.0.applied.borrow().members.membership(), broker).map(|(disk, _)| disk);
        disk.is_some_and(|disk| self.0.with(disk, |p, _| p.loses_large))
    }

    /// `report` hears of each caller that fails to prove the secret from now on. It runs on the Raft thread and must not block.
    pub fn on_wrong_secret(&self, report: callers::Report) {
        *self.0.port.callers.report.lock() = Some(report);
    }

    /// `take` gets each connection that another broker opens from now on; earlier ones were closed. It runs on the Raft thread
    /// and must not block.
    pub fn on_data(&self, take: TakeData) {
        *self.0.take_data.lock() = Some(take);
    }
}
