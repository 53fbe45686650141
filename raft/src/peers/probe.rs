//! Finds out whether large packets get to another broker and back. With a wrong MTU, heartbeats pass and records do not.
//!
//! Invariants:
//! - A probe has its own connection, because a lost packet blocks everything behind it.
//! - A link is probed only from `Peers::suspect` until the first probe that passes.

use super::hello::Purpose;
use super::wire::{self, STALL_MS, Wire, pause};
use super::{ALIVE_MS, Table};
use crate::types::NodeId;
use std::io;

/// More than a jumbo frame.
const BYTES: usize = 16 << 10;
const AGAIN_MS: u64 = 500;

/// Never returns.
pub async fn run(peers: &Table, to: NodeId) {
    let suspected = peers.with(to, |p, _| p.suspected.clone());
    loop {
        suspected.notified().await;
        while probe(peers, to).await.is_err() {
            peers.with(to, |p, _| p.loses_large = true);
            pause(AGAIN_MS).await;
        }
        peers.with(to, |p, _| p.loses_large = false);
    }
}

async fn probe(peers: &Table, to: NodeId) -> io::Result<()> {
    let mut wire = peers.open(to, Purpose::Probe).await?;
    let there_and_back = async {
        wire::write_frame(&mut wire, &vec![0; BYTES]).await?;
        wire::read_frame(&mut wire, BYTES, ALIVE_MS).await
    };
    match wire::within(ALIVE_MS, there_and_back).await {
        // An earlier release closes at once.
        Err(e) if !wire::is_closed(&e) => Err(e),
        _ => Ok(()),
    }
}

/// The other end. A caller that only wanted to know who is here sends nothing.
pub async fn echo(mut wire: Wire) -> io::Result<()> {
    let bytes = wire::read_frame(&mut wire, BYTES, STALL_MS).await?;
    wire::write_frame(&mut wire, &bytes).await
}
