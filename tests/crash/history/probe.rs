//! Lets the harness itself check that a cluster makes progress, apart from the clients of a history.
//!
//! Invariant: everything here waits for an event, not for a fixed time.

use super::board::{Board, GROUP, GROUP_NAME};
use super::reader;
use crate::wait;
use bytes::Bytes;
use lipno_sim::rng::Rng;
use lipno_tests::harness::cluster::Cluster;
use lipno_tests::harness::router::{Router, To};
use lipno_tests::history::{Kind, Op, Outcome, Step};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// A topic beside the history, to which the harness itself writes.
pub const PROBE: &str = "probe";
const PROBE_PARTITIONS: i32 = 3;
/// So many sends of the clients succeed before the next thing happens, and as many transactions.
const LOAD_OPS: usize = 4;
/// How long `straggle` waits for an answer, and before its next question.
pub const STRAGGLER_BOUND: Duration = Duration::from_millis(300);
pub const STRAGGLER_PAUSE: Duration = Duration::from_millis(50);

pub fn ms(rng: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_millis(rng.within(from, to))
}

pub fn batch(len: usize) -> Result<Bytes, String> {
    let mut b = BatchBuilder::new(Codec::None);
    b.push(NewRecord { value: Some(&vec![1; len]), ..Default::default() });
    b.finish().map_err(|e| e.to_string())
}

pub fn at(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |e| format!("{}: {e}", path.display())
}

/// Writes a line into every broker's log, so that logs and history can be read side by side.
pub fn mark(cluster: &Cluster, line: &str) -> Result<(), String> {
    cluster.logs().into_iter().try_for_each(|log| {
        let file = File::options().create(true).append(true).open(log);
        file.and_then(|mut f| f.write_all(format!("-- {line}\n").as_bytes())).map_err(at(log))
    })
}

/// A client that asks only these brokers for routes.
pub fn router(cluster: &Cluster, ids: &[i32]) -> Router {
    Router::new(ids.iter().map(|id| cluster[*id].ports.kafka).collect(), Duration::from_secs(2))
}

pub fn create(cluster: &Cluster, ids: &[i32]) -> Result<(), String> {
    router(cluster, ids)
        .insist(&To::Any, |c| c.ensure_topic(PROBE, PROBE_PARTITIONS, &[], &[("lake.mode", "off")]))
}

/// Every partition of the probe takes a write.
pub fn write(cluster: &Cluster, ids: &[i32]) -> Result<(), String> {
    let (mut router, batch) = (router(cluster, ids), batch(10)?);
    for p in 0..PROBE_PARTITIONS {
        let written = router.insist(&To::Leader(PROBE.into(), p), |c| c.produce(PROBE, p, batch.clone()));
        written.map_err(|e| format!("brokers {ids:?} take no writes: {e}"))?;
    }
    Ok(())
}

/// True once the clients have had acknowledgements of sends and of transactions that began after a moment.
pub fn has_load(board: &Board, since: u64) -> bool {
    let done = |kind| board.done_since(since, |op| op.kind == kind && op.sends().next().is_some());
    done(Kind::Send).min(done(Kind::Txn)) >= LOAD_OPS
}

pub fn sees_fenced(cluster: &Cluster, witness: i32, id: i32) -> Result<(), String> {
    let is_fenced = |b: &Value| b["id"] == id && b["state"] != "live" && b["state"] != "silent";
    let shows = |s: &Value| s["brokers"].as_array().is_some_and(|all| all.iter().any(is_fenced));
    cluster.until(witness, &format!("broker {id} is fenced"), shows).map(drop)
}

/// Asks one broker for the group's offsets whether or not it coordinates, as a client does that has missed a move. It
/// asks anew so often that a frozen broker finds a recent question when it wakes.
pub fn straggle(board: &Board, address: SocketAddr) {
    let mut router = Router::new(vec![address], STRAGGLER_BOUND);
    let process = board.new_process();
    while !board.stopped() {
        let begun = board.now();
        if let Some(Ok(found)) = router.with(&To::Any, |c| c.committed(GROUP_NAME, None)) {
            let told = |(key, offset)| Step::Committed { group: GROUP, key, offset };
            let steps = reader::by_key(found).map(told).collect();
            board.write(Op {
                process,
                begun,
                ended: board.now(),
                kind: Kind::Debug,
                outcome: Outcome::Ok,
                steps,
            });
        }
        wait::pause(STRAGGLER_PAUSE);
    }
}
