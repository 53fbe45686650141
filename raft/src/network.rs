//! openraft's transport, over the peers' connections. It notes what each follower has acknowledged, and when.
//!
//! Invariant: every call ends in bounded time, because openraft's own deadline for appends is switched off.

use crate::members::Member;
use crate::peers::hello::Purpose;
use crate::peers::message::{Answer, Request};
use crate::peers::{Followed, Table, wire};
use crate::types::{LogId, NodeId, TypeConfig, Vote};
use openraft::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// For a follower to parse, write and sync a snapshot.
const INSTALL_MS: u64 = 60_000;

pub struct Network(pub Arc<Table>);

pub struct Client {
    peers: Arc<Table>,
    to: NodeId,
}

fn unreachable(why: &str) -> Unreachable {
    Unreachable::new(&io::Error::other(why))
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, to: NodeId, _member: &Member) -> Client {
        Client { peers: self.0.clone(), to }
    }
}

impl Client {
    /// If there is no connection, waits for one before it fails, so that Raft tries again with what is new by then.
    async fn connected(&self, wait_ms: u64) -> Result<(), Unreachable> {
        if self.peers.is_connected(self.to) {
            return Ok(());
        }
        self.peers.until(wait_ms, || self.peers.is_connected(self.to)).await;
        Err(unreachable("no connection"))
    }

    fn acknowledged(&self, vote: Vote, sent_at: u64, matched: Option<LogId>) {
        self.peers.with(self.to, |p, _| {
            let (old, at) = (p.followed, Some(sent_at));
            if vote == old.vote {
                p.followed = Followed { vote, at: at.max(old.at), matched: matched.max(old.matched) };
            } else if vote > old.vote {
                p.followed = Followed { vote, at, matched };
            }
        });
    }

    /// Returns the follower's vote.
    async fn send(&self, vote: Vote, snapshot: Snapshot<TypeConfig>) -> io::Result<Vote> {
        let sent_at = self.peers.now();
        let mut wire = self.peers.open(self.to, Purpose::Snapshot).await?;
        wire::write(&mut wire, &vote).await?;
        wire::write_frame(&mut wire, snapshot.snapshot.get_ref()).await?;
        let answer: Vote = tokio::select! {
            answer = wire::read(&mut wire, INSTALL_MS) => answer?,
            // Only the control connection notices a machine that is gone without a word.
            true = self.peers.until(INSTALL_MS, || !self.peers.is_connected(self.to)) => {
                return Err(io::ErrorKind::NotConnected.into());
            }
        };
        if answer == vote {
            self.acknowledged(vote, sent_at, snapshot.meta.last_log_id);
        }
        Ok(answer)
    }
}

impl RaftNetwork<TypeConfig> for Client {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, RPCError<NodeId, Member, RaftError<NodeId>>> {
        self.connected(1_000).await?;
        let (vote, previous) = (rpc.vote, rpc.prev_log_id);
        let last = rpc.entries.last().map(|e| e.log_id).or(previous);
        let (before, sent_at) = self.peers.with(self.to, |p, now| (p.followed, now));
        let Answer::Append(answer) = self.peers.call(self.to, Request::Append(rpc)).await else {
            return Err(unreachable("no answer").into());
        };
        match answer {
            // The follower has lost acknowledged entries. openraft assumes that this cannot happen, and the leader would crash.
            AppendEntriesResponse::Conflict if before.vote == vote && previous <= before.matched => {
                self.peers.call(self.to, Request::Outdated).await;
                return Err(unreachable("the follower has lost entries").into());
            }
            AppendEntriesResponse::Conflict => self.acknowledged(vote, sent_at, None),
            AppendEntriesResponse::Success => self.acknowledged(vote, sent_at, last),
            AppendEntriesResponse::PartialSuccess(matched) => self.acknowledged(vote, sent_at, matched),
            AppendEntriesResponse::HigherVote(_) => {}
        }
        Ok(answer)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        _option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, RPCError<NodeId, Member, RaftError<NodeId>>> {
        match self.peers.call(self.to, Request::Vote(rpc)).await {
            Answer::Vote(answer) => Ok(answer),
            _ => Err(unreachable("no answer").into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<TypeConfig, Fatal<NodeId>>> {
        // Raft reads the file for each try, so they must be rare.
        let send = async {
            self.connected(INSTALL_MS).await?;
            let sent = self.send(vote, snapshot).await;
            if sent.is_err() {
                self.peers.until(2_000, || !self.peers.is_connected(self.to)).await;
            }
            sent.map_err(|e| Unreachable::new(&e))
        };
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = send => Ok(SnapshotResponse::new(answer?)),
        }
    }

    async fn install_snapshot(
        &mut self,
        _rpc: InstallSnapshotRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<NodeId>,
        RPCError<NodeId, Member, RaftError<NodeId, InstallSnapshotError>>,
    > {
        Err(unreachable("snapshots are sent whole, by full_snapshot").into())
    }

    fn backoff(&self) -> Backoff {
        Backoff::new([5, 20].into_iter().chain(std::iter::repeat(50)).map(Duration::from_millis))
    }
}
