//! Serves connections from other brokers: first the hello, then whatever its purpose asks for.
//!
//! Invariants:
//! - The proposals of one connection reach Raft in order.
//! - A request that waits for a sync delays no heartbeat.
//! - Unauthenticated connections are few and short-lived.

use super::hello::{Denial, Hello, Purpose};
use super::message::{Answer, Request};
use super::wire::{self, Acceptor, FRAME_BYTES_MAX, STALL_MS, Socket, Wire, pause};
use super::{DataConnection, link, probe};
use crate::members::Applicant;
use crate::node::Node;
use crate::types::{Boxed, Vote};
use crate::{admission, election, propose, report, succession};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use tokio::io::BufReader;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};

/// Above this many unauthenticated connections the oldest is closed, so that silent callers cannot keep brokers out.
const UNPROVEN_MAX: usize = 128;
const UNANSWERED_MAX: usize = 256;

/// Runs `greet` for each connection; never returns.
pub async fn accept(mut port: Box<dyn Acceptor>, greet: impl Fn(Wire) -> Boxed<'static, ()>) {
    let (mut tasks, mut unproven) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
    loop {
        match port.next().await {
            Ok(wire) => {
                while tasks.try_join_next().is_some() {}
                unproven.retain(|task| !task.is_finished());
                if unproven.len() >= UNPROVEN_MAX {
                    unproven.pop_front().iter().for_each(AbortHandle::abort);
                }
                unproven.push_back(tasks.spawn(greet(wire)));
            }
            Err(e) => {
                tracing::warn!("the peer port cannot accept a connection: {e}");
                pause(500).await;
            }
        }
    }
}

pub async fn run(node: Arc<Node>, port: Box<dyn Acceptor>) {
    accept(port, |wire| Box::pin(greet(node.clone(), wire))).await;
}

/// Makes a proven connection the only one of its disk and purpose. The receiver signals when it is replaced.
fn let_in(node: &Arc<Node>, other: Hello) -> Result<(Hello, watch::Receiver<bool>), Denial> {
    node.peers.meet(&other)?;
    let (ender, replaced) = watch::channel(false);
    if !matches!(other.purpose, Purpose::Probe | Purpose::Join) {
        node.peers.with(other.disk, |p, now| {
            if let Some(older) = p.incoming.insert(other.purpose, ender) {
                older.send_replace(true);
            }
            if other.purpose == Purpose::Control {
                p.asked_at = now;
                p.wake.notify_one();
            }
        });
    }
    if other.purpose == Purpose::Control {
        link::ensure(node, other.disk);
        node.peers.changed();
    }
    Ok((other, replaced))
}

async fn greet(node: Arc<Node>, wire: Wire) {
    let (own, port) = (node.peers.hello(), &node.peers.port);
    match wire::answer(wire, &port.secret, &port.tls, &port.callers, &own, |other| let_in(&node, other)).await
    {
        Ok((wire, (other, replaced))) => node.spawn(serve(node.clone(), wire, other, replaced)),
        // The caller tells its own user why.
        Err(e) => tracing::debug!("a connection to the peer port was not let in: {e}"),
    }
}

async fn serve(node: Arc<Node>, wire: Wire, other: Hello, mut replaced: watch::Receiver<bool>) {
    let for_broker = replaced.clone();
    let work = async {
        match other.purpose {
            Purpose::Probe => probe::echo(wire).await,
            Purpose::Join => join(&node, wire, &other).await,
            Purpose::Control => control(&node, wire, &other).await,
            Purpose::Snapshot => snapshot(&node, wire).await,
            Purpose::Data(lane) => hand_over(&node, wire, &other, lane, for_broker),
        }
    };
    let ended = tokio::select! {
        biased;
        Ok(()) = replaced.changed() => Ok(()),
        ended = work => ended,
    };
    match ended {
        Err(e) if e.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!("{} sent what this release cannot read: {e}", node.name(other.disk));
        }
        Err(e) => tracing::debug!("a connection from {} has ended: {e}", other.address),
        Ok(()) => {}
    }
    drop(replaced);
    node.peers.changed();
}

fn hand_over(
    node: &Node,
    wire: Wire,
    other: &Hello,
    lane: u8,
    replaced: watch::Receiver<bool>,
) -> io::Result<()> {
    let Socket { tcp, tls } = wire.into_socket()?;
    let socket = tcp.into_std()?;
    if let (Some(take), Some(broker)) = (&*node.peers.take_data.lock(), other.broker) {
        take(DataConnection { socket, tls, broker, incarnation: other.incarnation, lane, replaced });
    }
    Ok(())
}

async fn join(node: &Arc<Node>, mut wire: Wire, other: &Hello) -> io::Result<()> {
    let address = other.address.clone();
    let applicant = Applicant {
        disk: other.disk,
        broker: other.broker,
        address,
        is_empty: other.is_empty,
        level: other.level,
    };
    wire::write(&mut wire, &admission::ask(node, applicant).await).await
}

async fn snapshot(node: &Node, mut wire: Wire) -> io::Result<()> {
    let vote: Vote = wire::read(&mut wire, STALL_MS).await?;
    let bytes = wire::read_frame(&mut wire, FRAME_BYTES_MAX, STALL_MS).await?;
    let received = node.snapshots.received(bytes).await;
    let snapshot = received
        .inspect_err(|e| tracing::warn!("the leader's snapshot of metadata cannot be stored: {e}"))?;
    let answer = node.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
    wire::write(&mut wire, &answer.vote).await
}

async fn control(node: &Arc<Node>, wire: Wire, other: &Hello) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(wire);
    let (answers, mut ready) = mpsc::channel::<(u64, Answer)>(UNANSWERED_MAX);
    let receive = async {
        let (mut reader, mut tasks) = (BufReader::new(reader), JoinSet::new());
        loop {
            let (number, request): (u64, Request) = wire::read(&mut reader, STALL_MS).await?;
            node.peers.with(other.disk, |p, now| p.asked_at = now);
            let place = answers
                .clone()
                .try_reserve_owned()
                .map_err(|_| io::Error::other("too many requests wait"))?;
            let answer = begin(node.clone(), other, request).await;
            while tasks.try_join_next().is_some() {}
            tasks.spawn(async move { drop(place.send((number, answer.await))) });
        }
    };
    let send = async {
        while let Some(answer) = ready.recv().await {
            wire::write(&mut writer, &answer).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = receive => ended,
        ended = send => ended,
    }
}

/// Does the part of a request that must stay in order, without waiting for anything. Returns a future for the rest.
async fn begin(node: Arc<Node>, other: &Hello, request: Request) -> Boxed<'static, Answer> {
    let at_once = |answer| -> Boxed<'static, Answer> { Box::pin(std::future::ready(answer)) };
    match request {
        Request::Heartbeat { leads: Some(vote), hands_over: true, .. } => {
            Box::pin(async move { succession::accept(&node, vote).await })
        }
        Request::Heartbeat { leads, applied, report, .. } => {
            report.into_iter().for_each(|report| report::hear(&node, other.disk, report));
            leads.into_iter().for_each(|vote| node.hear_leader(vote));
            let silent_ms = node.peers.with(other.disk, |p, now| {
                p.applied = applied;
                p.silent_ms(now)
            });
            at_once(node.lead().map_or(Answer::Heard, |lead| Answer::Lease {
                age_ms: lead.age_ms.max(silent_ms),
                end: node.applied_end(),
            }))
        }
        Request::Append(append) => Box::pin(async move {
            node.hear_leader(append.vote);
            node.raft
                .append_entries(append)
                .await
                .map_or_else(|e| Answer::Unknown(e.to_string()), Answer::Append)
        }),
        Request::PreVote { last_log } => at_once(Answer::PreVote(election::encourages(&node, last_log))),
        Request::Vote(vote) => Box::pin(async move { election::vote(&node, vote).await }),
        Request::Propose(command) => propose::append(node, *command).await,
        Request::Admit(applicant) => Box::pin(async move { admission::admit(&node, applicant).await }),
        Request::ExchangeVote { disk, is_to_vote } => {
            Box::pin(async move { admission::exchange_vote(&node, disk, is_to_vote).await })
        }
        Request::Outdated => {
            node.peers.expel(Denial::Outdated.by(&other.address));
            at_once(Answer::Heard)
        }
    }
}
