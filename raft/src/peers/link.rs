//! The outgoing control connection to another broker: it dials until connected, then sends requests and heartbeats.
//!
//! Invariant: a request goes out on one connection or on none; nothing is kept for the next connection.

use super::hello::{Denial, Purpose};
use super::message::{Answer, Request};
use super::wire::{self, Failure, STALL_MS, Wire, pause};
use super::{Call, INSIST_MS, probe};
use crate::node::{Node, TICK_MS};
use crate::report;
use crate::types::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tokio::io::BufReader;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;

const QUEUED_MAX: usize = 64;
/// The first calls after a lost connection follow each other quickly, because a refusal shows that the process has ended.
const QUICK_CALLS: u32 = 20;
const QUICK_MS: u64 = 50;
const SLOW_MS: u64 = 250;

/// Keeps a connection to the disk for as long as it is a member, or calls this broker.
pub fn ensure(node: &Arc<Node>, to: NodeId) {
    if to != node.disk && !node.peers.with(to, |p, _| std::mem::replace(&mut p.has_link, true)) {
        let own = node.clone();
        node.spawn(async move {
            tokio::select! {
                () = run(own.clone(), to) => {}
                () = probe::run(&own.peers, to) => {}
            }
        });
    }
}

async fn run(node: Arc<Node>, to: NodeId) {
    let peers = &node.peers;
    let wake = peers.with(to, |p, _| p.wake.clone());
    let mut failures = 0u32;
    while !peers.is_removed(to) && (node.member(to).is_some() || peers.with(to, |p, _| p.is_calling())) {
        let wire = tokio::select! {
            wire = dial(&node, to) => wire,
            // The peer has called, perhaps from a new address, while this call hangs at the old one. Wait before redialing, or
            // two brokers that call each other would both hang up.
            () = async { wake.notified().await; pause(500).await } => continue,
        };
        if let Some(wire) = wire {
            if let Err(e) = talk(&node, to, wire, &wake).await {
                tracing::debug!("the connection to {} has ended: {e}", node.name(to));
            }
            peers.with(to, |p, now| {
                p.outgoing = None;
                p.lost_at = Some(now);
            });
            peers.changed();
            failures = 0;
        }
        let wait = match failures {
            0 => 5,
            1..QUICK_CALLS => QUICK_MS,
            _ => SLOW_MS,
        };
        failures = failures.saturating_add(1);
        tokio::select! {
            () = pause(wait) => {}
            () = wake.notified() => {}
        }
    }
    let forgotten = peers.peers.lock().remove(&to);
    forgotten.into_iter().for_each(|mut p| p.hang_up());
}

/// Where the disk may be, the newest knowledge first.
fn addresses(node: &Node, to: NodeId) -> Vec<String> {
    let member = node.member(to).unwrap_or_default();
    let (said, told) =
        node.peers.with(to, |p, _| (p.hello.as_ref().map(|h| h.address.clone()), p.said_to_be_at.clone()));
    let listed = node.peers.port.voters.iter().find(|(id, _)| Some(*id) == member.broker);
    let mut all = Vec::new();
    for address in [said, Some(member.addr), told, listed.map(|(_, a)| a.clone())].into_iter().flatten() {
        if !address.is_empty() && !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

async fn dial(node: &Node, to: NodeId) -> Option<Wire> {
    for (n, address) in addresses(node, to).into_iter().enumerate() {
        match node.peers.dial(&address, Some(to), Purpose::Control).await {
            Ok(wire) => {
                node.peers.with(to, |p, _| (p.reached_at, p.trouble, p.denial) = (Some(address), None, None));
                return Some(wire);
            }
            // A refusal at an older address does not say that the broker is dead.
            Err(Failure::Io(_) | Failure::Tls(_) | Failure::Denied(Denial::NotThere)) if n > 0 => {}
            Err(failure) => note(node, to, &address, failure),
        }
    }
    None
}

fn note(node: &Node, to: NodeId, address: &str, failure: Failure) {
    let is_refused = match &failure {
        Failure::Io(e) => e.kind() == ErrorKind::ConnectionRefused || wire::is_closed(e),
        Failure::Tls(why) => {
            if node.peers.with(to, |p, _| p.trouble.as_ref() != Some(why)) {
                tracing::warn!("there is no connection to the broker at {address}: {why}");
            }
            false
        }
        Failure::Denied(d) => matches!(d, Denial::NotThere | Denial::OtherCluster { .. }),
    };
    let trouble = Some(failure.to_string());
    let (is_news, denial) = node.peers.with(to, |p, now| {
        p.refused_since = is_refused.then(|| p.refused_since.unwrap_or(now));
        p.denial = match failure {
            Failure::Denied(d) => p.denial.take().filter(|(old, _)| *old == d).or(Some((d, now))),
            Failure::Io(_) | Failure::Tls(_) => None,
        };
        let is_news = p.trouble != trouble;
        p.trouble = trouble;
        (is_news, p.denial.clone().map(|(d, since)| (d, now - since)))
    });
    match denial {
        Some((d @ Denial::Removed, _)) => node.peers.expel(d.by(address)),
        // Only the leader's refusal counts, because others may have heard the clone first and both twins could be stopped.
        Some((d @ Denial::Cloned { .. }, INSIST_MS..)) if node.leader() == Some(to) => {
            node.peers.expel(d.by(address))
        }
        Some((Denial::NotThere | Denial::NoCluster, _)) => {}
        Some((d, _)) if is_news => tracing::warn!("{}", d.by(address)),
        _ => {}
    }
    if is_news {
        node.peers.changed();
    }
}

async fn talk(node: &Arc<Node>, to: NodeId, wire: Wire, wake: &Notify) -> io::Result<()> {
    let (calls, mut queued) = mpsc::channel::<Call>(QUEUED_MAX);
    node.peers.with(to, |p, now| (p.outgoing, p.answered_at) = (Some(calls), now));
    node.peers.changed();
    let (reader, mut writer) = tokio::io::split(wire);
    let waiting = Mutex::new(BTreeMap::<u64, oneshot::Sender<Answer>>::new());
    let send = async {
        let mut number = 0u64;
        while let Some((request, answer)) = queued.recv().await {
            number += 1;
            waiting.lock().retain(|_, a| !a.is_closed());
            waiting.lock().insert(number, answer);
            wire::write(&mut writer, &(number, request)).await?;
        }
        Ok(())
    };
    let receive = async {
        let mut reader = BufReader::new(reader);
        loop {
            let (number, answer): (u64, Answer) = wire::read(&mut reader, STALL_MS).await?;
            node.peers.with(to, |p, now| p.answered_at = now);
            // Whoever stopped waiting needs no answer.
            drop(waiting.lock().remove(&number).map(|a| a.send(answer)));
        }
    };
    tokio::select! {
        ended = send => ended,
        ended = receive => ended,
        () = beat(node, to, wake) => Ok(()),
    }
}

async fn beat(node: &Arc<Node>, to: NodeId, wake: &Notify) {
    // Heartbeats do not wait for each other, so a long round trip does not make them rarer.
    let mut on_the_way = JoinSet::new();
    while !node.peers.is_removed(to) {
        while on_the_way.try_join_next().is_some() {}
        let (leads, sent_at, sender) = (node.claim(), node.peers.now(), node.clone());
        on_the_way.spawn(async move {
            let (applied, report) = (sender.applied_end(), Some(report::own(&sender)));
            let request = Request::Heartbeat { leads, applied, hands_over: false, report };
            if let Answer::Lease { age_ms, end } = sender.peers.call(to, request).await {
                sender.renew_lease(sent_at.saturating_sub(age_ms), end).await;
            }
        });
        let is_urgent = leads.is_some() || (node.leader() == Some(to) && node.lease_age_ms() > 1_000);
        tokio::select! {
            () = node.peers.next_beat(if is_urgent { TICK_MS } else { node.times.heartbeat_ms.clamp(50, 500) }) => {}
            () = wake.notified() => {}
        }
    }
}
