//! The broker's handle on cluster metadata: read the image, propose a command.
//!
//! Invariants: `propose` returns after the command is committed and its image published; commands that wait while an
//! entry is on its way share the next one, in their order; an error may leave the outcome unknown and says so; a stop
//! first answers what was proposed; a lone voter leads at once and sends itself nothing. Owned by the broker.

use crate::command::{Command, Outcome};
use crate::image::Image;
use crate::log_store::LogStore;
use crate::network::NoPeers;
use crate::state_store::{Listener, StateStore};
use crate::types::{NodeId, TypeConfig};
use arc_swap::ArcSwap;
use openraft::error::{ClientWriteError, Fatal, RaftError};
use openraft::{BasicNode, Config, Raft, SnapshotPolicy};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use storage::Disk;
use tokio::sync::{mpsc, oneshot};

/// Commands that wait for an entry; more wait in `propose`.
const WAITING_MAX: usize = 4_096;
/// Parts of the commands that share an entry (see `Command::weight`); one command may have more.
const ENTRY_WEIGHT_MAX: usize = 4_096;

#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("cluster metadata in {dir} cannot be opened: {source}")]
    Open { dir: String, source: io::Error },
    #[error(
        "{0} holds no metadata, but the log dirs hold records of its cluster: restore it from a copy, or move the \
         log dirs away to begin anew"
    )]
    Lost(String),
    #[error("this node is not the metadata leader")]
    NotLeader,
    #[error("the metadata log failed, this node must restart: {0}")]
    Fatal(String),
}

/// What starting needs.
pub struct Start<D: Disk> {
    pub disk: Arc<D>,
    pub dir: PathBuf,
    /// Minted once per disk, kept in the folder's meta file.
    pub raft_node: u64,
    pub listener: Listener,
    /// False if this node was in a cluster before: an empty folder is then a lost one, not a new one.
    pub may_form: bool,
}

/// How the quorum stands, for DescribeQuorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumView {
    pub leader: Option<u64>,
    pub term: u64,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub last_log_index: i64,
    pub committed_index: i64,
}

/// Errors go to everybody whose command was in the entry.
#[derive(Clone)]
enum Failed {
    NotLeader,
    Fatal(String),
}

impl From<Failed> for MetadataError {
    fn from(f: Failed) -> MetadataError {
        match f {
            Failed::NotLeader => MetadataError::NotLeader,
            Failed::Fatal(why) => MetadataError::Fatal(why),
        }
    }
}

struct Proposal {
    command: Command,
    answer: oneshot::Sender<Result<Outcome, Failed>>,
}

#[expect(clippy::large_enum_variant, reason = "but one is a proposal")]
enum Asked {
    Proposal(Proposal),
    /// To end once everything before it has been answered, and to drop the sender then.
    Stop(oneshot::Sender<()>),
}

#[derive(Clone)]
pub struct Metadata {
    raft: Raft<TypeConfig>,
    log: LogStore,
    image: Arc<ArcSwap<Image>>,
    asked: mpsc::Sender<Asked>,
}

/// Takes waiting commands to Raft, as many in one entry as there are and fit.
async fn propose_all(raft: Raft<TypeConfig>, log: LogStore, mut waiting: mpsc::Receiver<Asked>) {
    let mut next = None;
    loop {
        let asked = match next.take() {
            Some(a) => Some(a),
            None => waiting.recv().await,
        };
        let first = match asked {
            Some(Asked::Proposal(p)) => p,
            Some(Asked::Stop(ended)) => return drop(ended),
            None => return,
        };
        let mut weight = first.command.weight();
        let (mut commands, mut answers) = (vec![first.command], vec![first.answer]);
        while let Ok(asked) = waiting.try_recv() {
            match asked {
                Asked::Proposal(p) if weight + p.command.weight() <= ENTRY_WEIGHT_MAX => {
                    weight += p.command.weight();
                    commands.push(p.command);
                    answers.push(p.answer);
                }
                other => {
                    next = Some(other);
                    break;
                }
            }
        }
        // Whoever stopped waiting needs no answer.
        match write(&raft, commands).await {
            Ok(outcomes) => answers.into_iter().zip(outcomes).for_each(|(a, o)| drop(a.send(Ok(o)))),
            Err(e) => answers.into_iter().for_each(|a| drop(a.send(Err(e.clone())))),
        }
        // Raft's own policy counts entries, whatever their size.
        if log.wants_snapshot()
            && let Err(e) = raft.trigger().snapshot().await
        {
            tracing::debug!("no snapshot, as Raft has ended: {e}");
        }
    }
}

/// Commits commands as one entry; an outcome for each.
async fn write(raft: &Raft<TypeConfig>, mut commands: Vec<Command>) -> Result<Vec<Outcome>, Failed> {
    let is_one = commands.len() == 1;
    let entry = match commands.pop() {
        Some(only) if is_one => only,
        last => {
            commands.extend(last);
            Command::Many(commands)
        }
    };
    match raft.client_write(entry).await.map(|r| r.data) {
        Ok(Outcome::Many(outcomes)) if !is_one => Ok(outcomes),
        Ok(outcome) => Ok(vec![outcome]),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(Failed::NotLeader),
        Err(e) => Err(Failed::Fatal(e.to_string())),
    }
}

fn config() -> Config {
    Config {
        cluster_name: "lipno".into(),
        // A lone voter elects itself by hand: no timer runs while nobody else could lead.
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(2_000),
        // Entries may be large, and no follower could catch up from them.
        max_in_snapshot_log_to_keep: 1,
        ..Config::default()
    }
}

impl Metadata {
    /// Opens the folder, forms a cluster of one if it is pristine, and leads.
    pub async fn start<D: Disk>(start: Start<D>) -> Result<Metadata, MetadataError> {
        let image = Arc::new(ArcSwap::from_pointee(Image::default()));
        let dir = start.dir.display().to_string();
        let unopened = |source| MetadataError::Open { dir: dir.clone(), source };
        let log = LogStore::open(start.disk.clone(), &start.dir).map_err(unopened)?;
        let pristine = log.is_pristine();
        if pristine && !start.may_form {
            return Err(MetadataError::Lost(dir));
        }
        let state =
            StateStore::open(start.disk, &start.dir, image.clone(), start.listener).map_err(unopened)?;
        if log.purged() > state.last_applied() {
            let file = crate::state_store::FILE;
            let why = format!("{file} is missing or older than the log: restore the folder from a copy");
            return Err(unopened(io::Error::other(why)));
        }
        let config = config().validate().map_err(|e| MetadataError::Fatal(e.to_string()))?;
        let fatal = |e: &dyn std::fmt::Display| MetadataError::Fatal(e.to_string());
        let raft = Raft::new(start.raft_node, Arc::new(config), NoPeers, log.clone(), state)
            .await
            .map_err(|e| fatal(&e))?;
        if pristine {
            let members = BTreeMap::from([(start.raft_node, BasicNode::default())]);
            raft.initialize(members).await.map_err(|e| fatal(&e))?;
        } else if raft.current_leader().await.is_none() {
            raft.trigger().elect().await.map_err(|e| fatal(&e))?;
        }
        let wait = raft.wait(Some(std::time::Duration::from_secs(30)));
        wait.metrics(|m| m.current_leader == Some(start.raft_node), "a lone voter leads")
            .await
            .map_err(|e| fatal(&e))?;
        let (asked, waiting) = mpsc::channel(WAITING_MAX);
        tokio::spawn(propose_all(raft.clone(), log.clone(), waiting));
        Ok(Metadata { raft, log, image, asked })
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Commits one command. `Refused` is an answer, not an error.
    pub async fn propose(&self, command: Command) -> Result<Outcome, MetadataError> {
        let ended = || MetadataError::Fatal("Raft has ended".into());
        let (answer, answered) = oneshot::channel();
        self.asked.send(Asked::Proposal(Proposal { command, answer })).await.map_err(|_| ended())?;
        Ok(answered.await.map_err(|_| ended())??)
    }

    pub fn quorum(&self) -> QuorumView {
        let m = self.raft.metrics().borrow().clone();
        let voters: Vec<NodeId> = m.membership_config.membership().voter_ids().collect();
        QuorumView {
            leader: m.current_leader,
            term: m.current_term,
            learners: m.membership_config.membership().learner_ids().collect(),
            voters,
            last_log_index: m.last_log_index.map_or(-1, |i| i as i64),
            committed_index: m.last_applied.map_or(-1, |l| l.index as i64),
        }
    }

    /// Returns when the metadata log or its snapshot has failed: nothing can be proposed any more, and what was in
    /// flight is unknown until a restart. An orderly stop is no failure.
    pub async fn failed(&self) -> String {
        let mut metrics = self.raft.metrics();
        loop {
            match &metrics.borrow_and_update().running_state {
                Ok(()) | Err(Fatal::Stopped) => {}
                Err(e) => return e.to_string(),
            }
            if metrics.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Answers what was proposed before, refuses what comes later, and lets go of the folder.
    pub async fn stop(&self) {
        // Raft reports an error of its own for a command that comes after its end.
        let (ended, wait) = oneshot::channel();
        if self.asked.send(Asked::Stop(ended)).await.is_ok() {
            // An error says only that the sender was dropped, which is the sign.
            let _ = wait.await;
        }
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!("stopping Raft: {e}");
        }
        // What is queued still reaches the file: nobody writes to it once this returns.
        if let Err(e) = self.log.flush().await {
            tracing::warn!("stopping Raft's log: {e}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Broker;
    use protocol::ids::BrokerId;
    use std::future::Future;
    use std::task::{Context, Waker};
    use storage::RealDisk;
    use tokio::task::unconstrained;

    async fn start(dir: &std::path::Path) -> Metadata {
        let listener: Listener = Arc::new(|_| {});
        let dir = dir.to_path_buf();
        Metadata::start(Start { disk: Arc::new(RealDisk), dir, raft_node: 7, listener, may_form: true })
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn a_lone_voter_leads_and_remembers() {
        let dir = tempfile::tempdir().unwrap();
        let m = start(dir.path()).await;
        m.propose(Command::FormatCluster { cluster_id: "c1".into() }).await.unwrap();
        m.propose(Command::RegisterBroker { id: BrokerId(1), broker: Broker::default() }).await.unwrap();
        for _ in 0..30 {
            m.propose(Command::AllocateProducerIds { count: 1000 }).await.unwrap();
        }
        m.stop().await;
        let m = start(dir.path()).await;
        let got = m.propose(Command::AllocateProducerIds { count: 1000 }).await.unwrap();
        assert_eq!(got, Outcome::ProducerIds { first: 30_000, count: 1000 });
        assert_eq!(m.image().cluster_id, "c1");
        assert_eq!(m.quorum().voters, [7]);
    }

    #[tokio::test]
    async fn commands_at_the_same_time_share_entries_and_keep_their_own_outcomes() {
        let dir = tempfile::tempdir().unwrap();
        let m = start(dir.path()).await;
        let before = m.quorum().last_log_index;
        let ask = |n: i64| {
            let m = m.clone();
            // Every tenth is refused.
            let command = match n % 10 {
                0 => Command::DeleteTopic { id: Default::default(), drop_table: false },
                _ => Command::AllocateProducerIds { count: n },
            };
            tokio::spawn(async move { m.propose(command).await.unwrap() })
        };
        let asked: Vec<_> = (0..1_000).map(ask).collect();
        let mut next = 0;
        for (n, outcome) in asked.into_iter().enumerate() {
            match outcome.await.unwrap() {
                Outcome::ProducerIds { first, count } => {
                    assert_eq!((first, count), (next, n as i64), "in their order");
                    next += count;
                }
                Outcome::Refused(_) => assert_eq!(n % 10, 0),
                other => panic!("{other:?}"),
            }
        }
        let entries = m.quorum().last_log_index - before;
        assert!(entries < 100, "{entries} entries for 1,000 commands");
        m.stop().await;
        assert_eq!(start(dir.path()).await.image().next_producer_id, next, "they are replayed");
    }

    #[tokio::test]
    async fn a_stop_answers_what_was_proposed_and_refuses_the_rest() {
        let dir = tempfile::tempdir().unwrap();
        let m = start(dir.path()).await;
        let command = || Command::AllocateProducerIds { count: 1 };
        let mut asked: Vec<_> = (0..1_000).map(|_| Box::pin(unconstrained(m.propose(command())))).collect();
        // Polled once, each stands in the queue.
        for a in &mut asked {
            assert!(a.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        m.stop().await;
        for a in asked {
            assert!(matches!(a.await, Ok(Outcome::ProducerIds { count: 1, .. })));
        }
        assert!(matches!(m.propose(command()).await, Err(MetadataError::Fatal(_))));
        m.stop().await;
        assert_eq!(
            start(dir.path()).await.image().next_producer_id,
            1_000,
            "no more and no less than was answered"
        );
    }

    #[tokio::test]
    async fn snapshots_replace_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let m = start(dir.path()).await;
        for _ in 0..2_600 {
            m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
        }
        m.stop().await;
        assert!(dir.path().join(crate::state_store::FILE).exists());
        let m = start(dir.path()).await;
        let got = m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
        assert_eq!(got, Outcome::ProducerIds { first: 2_600, count: 1 });
    }
}
