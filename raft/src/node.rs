//! The state that the tasks of one Raft node share, and what follows from it: the leader, its majority and the lease.
//!
//! Invariants:
//! - The only member of a cluster runs no timer.
//! - Every answer is computed from the clock when it is asked for, so a process that was frozen never acts on stale state.

use crate::campaign::Campaign;
use crate::images::Images;
use crate::members::{self, Member};
use crate::peers::wire::pause;
use crate::peers::{ALIVE_MS, Table, link};
use crate::start::Times;
use crate::state_store::Snapshots;
use crate::succession::Succession;
use crate::types::{NodeId, StoredMembership, TypeConfig, Vote, end_of};
use crate::{admission, discovery, election};
use openraft::error::Fatal;
use openraft::{Raft, RaftMetrics};
use parking_lot::Mutex;
use protocol::ids::BrokerId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// The time between a leader's heartbeats.
pub const TICK_MS: u64 = 150;
/// A leader lets others stand if no majority has acknowledged anything for this long: a disk is stuck, perhaps its own.
const STUCK_MS: u64 = 5_000;

/// The start of this node's latest leadership.
#[derive(Clone, Copy, Default)]
struct Reign {
    vote: Vote,
    at: u64,
    /// The length of its log then: all that was committed before is within it.
    end: u64,
}

/// This node leads, and its image has all that was committed.
pub struct Lead {
    pub vote: Vote,
    /// How long ago a majority was certain to follow it.
    pub age_ms: u64,
}

pub struct Node {
    pub disk: NodeId,
    pub broker: BrokerId,
    pub times: Times,
    pub raft: Raft<TypeConfig>,
    pub metrics: watch::Receiver<RaftMetrics<NodeId, Member>>,
    pub peers: Arc<Table>,
    pub snapshots: Arc<Snapshots>,
    pub images: Images,
    pub campaign: Mutex<Campaign>,
    pub succession: Succession,
    /// This broker's own heartbeat report.
    pub(crate) report: Mutex<crate::report::Kept>,
    /// Held from reading the membership until its change is committed.
    pub changing: tokio::sync::Mutex<()>,
    reign: Mutex<Reign>,
    /// 0 before the first lease.
    lease_at: AtomicU64,
    is_alone: AtomicBool,
    /// Each task holds a receiver.
    stopped: watch::Sender<bool>,
}

impl Node {
    pub fn new(
        raft: Raft<TypeConfig>,
        peers: Arc<Table>,
        snapshots: Arc<Snapshots>,
        images: Images,
        times: Times,
    ) -> Node {
        Node {
            disk: peers.own.disk,
            broker: peers.own.broker.unwrap_or_default(),
            times,
            metrics: raft.metrics(),
            raft,
            campaign: Mutex::new(Campaign::new(peers.now())),
            peers,
            snapshots,
            images,
            succession: Succession::default(),
            report: Mutex::default(),
            changing: Default::default(),
            reign: Mutex::default(),
            lease_at: AtomicU64::new(0),
            is_alone: AtomicBool::new(false),
            stopped: watch::Sender::new(false),
        }
    }

    /// Runs a task until it ends or the node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stopped = self.stopped.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|is| *is) => {}
                () = task => {}
            }
        });
    }

    /// Closes the port and all connections, ends Raft, and releases the folder.
    pub async fn stop(&self) {
        self.stopped.send_replace(true);
        self.stopped.closed().await;
        // The callback may hold the broker, which holds this node.
        *self.peers.take_data.lock() = None;
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!("stopping Raft: {e}");
        }
        self.images.ended().await;
        self.snapshots.close().await;
        // What is queued still reaches the file: nobody writes to it once this returns.
        if let Err(e) = self.peers.log.flush().await {
            tracing::warn!("stopping Raft's log: {e}");
        }
    }

    /// Why Raft has ended, if it has.
    pub fn fatal(&self) -> Option<String> {
        let error = self.metrics.borrow().running_state.as_ref().err().map(Fatal::to_string);
        error.or_else(|| self.metrics.has_changed().is_err().then(|| "Raft has ended".into()))
    }

    /// Returns when the node cannot go on; never after an orderly stop.
    pub async fn failed(&self) -> String {
        let (mut metrics, mut expelled) = (self.metrics.clone(), self.peers.expelled.subscribe());
        tokio::select! {
            _ = metrics.wait_for(|m| m.running_state.is_err()) => {}
            _ = expelled.wait_for(Option::is_some) => {}
            // If Raft's failure ended the thread, Raft tells the reason in a moment.
            () = async { self.images.ended().await; pause(1_000).await } => {}
        }
        if *self.stopped.borrow() {
            return std::future::pending().await;
        }
        let why = expelled.borrow().clone();
        why.or_else(|| self.fatal()).unwrap_or_else(|| "the thread that follows metadata has ended".into())
    }

    pub fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Acquire)
    }

    /// The newest membership in the log, which may not be committed.
    pub fn members(&self) -> Arc<StoredMembership> {
        self.metrics.borrow().membership_config.clone()
    }

    pub fn member(&self, disk: NodeId) -> Option<Member> {
        self.members().membership().get_node(&disk).cloned()
    }

    /// The disks of the other members.
    pub fn others(&self) -> Vec<NodeId> {
        members::present(self.members().membership()).map(|(d, _)| d).filter(|d| *d != self.disk).collect()
    }

    /// A disk's `node.id` and peer address.
    pub fn whose(&self, disk: NodeId) -> Option<(BrokerId, String)> {
        if disk == self.disk {
            return Some((self.broker, self.peers.own.address.clone()));
        }
        let said =
            self.peers.with(disk, |p, _| p.hello.as_ref().and_then(|h| Some((h.broker?, h.address.clone()))));
        said.or_else(|| self.member(disk).and_then(|m| Some((m.broker?, m.addr))))
    }

    /// For messages.
    pub fn name(&self, disk: NodeId) -> String {
        self.whose(disk)
            .map_or_else(|| format!("disk {disk:016x}"), |(id, at)| format!("broker {} ({at})", id.0))
    }

    pub fn applied_end(&self) -> u64 {
        self.peers.applied.borrow().end
    }

    /// Who was elected last, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.metrics.borrow().current_leader
    }

    /// Like `leader`, but only if that node is known to lead now.
    pub fn live_leader(&self) -> Option<NodeId> {
        let leader = self.leader()?;
        if leader == self.disk {
            return self.lead().map(|_| leader);
        }
        self.heard_leader().filter(|who| *who == leader)
    }

    /// Another node that says it leads. The local Raft does not learn of it while the local disk hangs.
    pub fn heard_leader(&self) -> Option<NodeId> {
        let (who, at) = self.campaign.lock().heard?;
        self.peers.with(who, |p, now| now < at + ALIVE_MS && p.answers(now)).then_some(who)
    }

    pub fn hear_leader(&self, vote: Vote) {
        if vote >= self.peers.log.vote() {
            self.campaign.lock().hear(self.peers.now(), vote.leader_id.node_id);
        }
    }

    /// Whether an operator took this node's vote. openraft would let a learner keep leading, so this node falls silent and the
    /// voters elect another. A decommissioned leader instead hands over when it stops.
    fn has_lost_vote(&self) -> bool {
        let applied = self.peers.applied.borrow();
        let is_learner = |m: &StoredMembership| m.membership().learner_ids().any(|l| l == self.disk);
        is_learner(&applied.members)
            && is_learner(&self.members())
            && !applied.image.removed.contains(&self.disk)
    }

    /// This node's leadership and when a majority last followed it; `None` unless Raft says it leads and a majority both answers
    /// and calls it. A leader whose port is blocked still gets answers, but must give way, or it would fence all the others.
    fn reign(&self) -> Option<(Reign, Option<u64>)> {
        let reign =
            Some(*self.reign.lock()).filter(|r| r.vote.committed && r.vote == self.peers.log.vote())?;
        if self.has_lost_vote() {
            return None;
        }
        let followed = |disk| match disk == self.disk {
            true => Some(Some(self.peers.now())),
            false => self.peers.with(disk, |p, now| {
                p.is_alive(now).then(|| p.followed.at.filter(|_| p.followed.vote == reign.vote))
            }),
        };
        Some((reign, members::of_majority(self.members().membership(), followed)?))
    }

    /// This node's vote, while it keeps others from standing for election.
    pub fn claim(&self) -> Option<Vote> {
        let (reign, followed_at) = self.reign()?;
        (self.peers.now() < followed_at.unwrap_or(reign.at) + STUCK_MS).then_some(reign.vote)
    }

    /// For how long this node has led.
    pub fn reign_ms(&self) -> Option<u64> {
        self.reign().map(|(reign, _)| self.peers.now().saturating_sub(reign.at))
    }

    pub fn lead(&self) -> Option<Lead> {
        let (reign, followed_at) = self.reign()?;
        let age_ms = self.peers.now().saturating_sub(followed_at?);
        (age_ms < STUCK_MS && self.applied_end() >= reign.end).then_some(Lead { vote: reign.vote, age_ms })
    }

    /// The lease counts from `at`, once the broker has followed `end` entries: one of them may have fenced it.
    pub async fn renew_lease(&self, at: u64, end: u64) {
        if tokio::time::timeout(Duration::from_millis(ALIVE_MS), self.images.reach(end)).await == Ok(true) {
            self.lease_at.fetch_max(at, Ordering::AcqRel);
        }
    }

    pub fn lease_age_ms(&self) -> u64 {
        if self.is_alone() {
            return 0;
        }
        match self.lease_at.load(Ordering::Acquire) {
            0 => u64::MAX,
            at => self.peers.now().saturating_sub(at),
        }
    }
}

/// Follows Raft's state: starts links and timers when there are other members, and tells of changes.
pub async fn observe(node: Arc<Node>) {
    let mut metrics = node.metrics.clone();
    let (mut seen, mut seen_leader, mut has_timers) = (None, None, false);
    loop {
        let (vote, members) = {
            let m = metrics.borrow_and_update();
            (m.vote, m.membership_config.clone())
        };
        if vote.committed && vote.leader_id.node_id == node.disk && node.reign.lock().vote != vote {
            *node.reign.lock() = Reign { vote, at: node.peers.now(), end: end_of(node.peers.log.last()) };
        }
        let has_others = members.nodes().any(|(disk, _)| *disk != node.disk);
        if has_others && !std::mem::replace(&mut has_timers, true) {
            if node.is_alone() {
                node.lease_at.store(node.peers.now(), Ordering::Release);
            }
            node.spawn(tick(node.clone()));
            node.spawn(election::run(node.clone()));
            node.spawn(admission::run(node.clone()));
            node.spawn(discovery::note_log(node.clone()));
        }
        node.is_alone.store(!has_others && members.log_id().is_some(), Ordering::Release);
        let leader = node.live_leader();
        let state = Some((vote, *members.log_id(), node.applied_end(), leader));
        if std::mem::replace(&mut seen, state) != state {
            node.others().into_iter().for_each(|disk| link::ensure(&node, disk));
            node.peers.changed();
        }
        if let Some(disk) = leader.filter(|_| seen_leader.replace(vote) != Some(vote) && has_others) {
            tracing::info!("{} is the controller in term {}", node.name(disk), vote.leader_id.term);
            node.peers.wake_links();
        }
        // Raft's own policy counts entries, whatever their size.
        let has_ended = node.peers.log.wants_snapshot() && node.raft.trigger().snapshot().await.is_err();
        if has_ended || metrics.changed().await.is_err() {
            return node.peers.changed();
        }
    }
}

/// Raft's heartbeats, the leader's own lease, and the changes that come from time alone.
async fn tick(node: Arc<Node>) {
    let mut seen = None;
    loop {
        // A leader without a majority sends no heartbeats, because a voter that hears them refuses to vote for another.
        if node.reign().is_some() && node.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let now = node.peers.now();
        if let Some(lead) = node.lead() {
            let (own, end) = (node.clone(), node.applied_end());
            node.spawn(async move { own.renew_lease(now.saturating_sub(lead.age_ms), end).await });
        }
        let leader = node.live_leader();
        if std::mem::replace(&mut seen, leader) != leader {
            node.peers.changed();
        }
        node.peers.next_beat(TICK_MS).await;
    }
}
