//! Rows on three brokers of one machine: acknowledgements of three replicas, and failover.
//!
//! Invariant: nothing is measured before three brokers vote and every replica is in sync.

use crate::broker::{Broker, Recipe};
use crate::conn::Conn;
use crate::probe::Stall;
use crate::produce::{Load, Producer};
use crate::records::{PERCENTILES, pace, percentiles, warm_up_jvm};
use crate::retrying::{BACKOFF, PATIENCE, Retrying};
use crate::row::{Context, Row, Run, metric, ms};
use crate::{admin, clock, system};
use protocol::message::k55_describe_quorum::request::{PartitionData, TopicData};
use protocol::message::k55_describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Producers go on for this long after a kill, because a second pause may follow the first.
const WATCHED: Duration = Duration::from_secs(4);

pub static ROWS: &[Row] = &[
    Row {
        name: "cluster-ack",
        title: "ack at 1,000/s of 1 KiB",
        metrics: PERCENTILES,
        only_lipno: false,
        once: false,
        run: Run::Own(ack),
    },
    Row {
        name: "cluster-failover",
        title: "longest time without an ack after kill -9",
        metrics: &[
            metric("of a broker", "ms"),
            metric("of the Raft leader", "ms"),
            metric("errors of a partition without a replica there", ""),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(failover),
    },
];

/// Brokers 1, 2 and 3. They start together, because none serves without a quorum.
pub fn start(c: &Context<'_>) -> Result<Vec<Broker>, String> {
    let mut recipes = (1..=3).map(|n| c.recipe(&format!("node-{n}"))).collect::<Result<Vec<_>, _>>()?;
    Recipe::make_voters(&mut recipes);
    let spawned = recipes.iter().map(Recipe::spawn).collect::<Result<Vec<_>, _>>()?;
    spawned.into_iter().map(Broker::answering).collect()
}

/// Waits until the cluster is whole; the id of the Raft leader.
pub fn whole(conn: &mut Conn) -> Result<i32, String> {
    let partitions = vec![PartitionData { partition_index: 0 }];
    let q = DescribeQuorumRequest {
        topics: vec![TopicData { topic_name: "__cluster_metadata".into(), partitions }],
    };
    let mut leader = -1;
    clock::poll_every(BACKOFF, "three voters", PATIENCE, || {
        let a: DescribeQuorumResponse = conn.call(55, 1, &q)?;
        let quorum = a.topics.iter().flat_map(|t| &t.partitions).find(|p| p.current_voters.len() == 3);
        leader = quorum.map_or(-1, |p| p.leader_id);
        Ok(leader > 0 && admin::metadata(conn, None)?.brokers.len() >= 3)
    })?;
    Ok(leader)
}

fn ack(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let brokers = start(c)?;
    let leader = brokers.first().ok_or("no broker")?;
    let mut conn = leader.connect()?;
    whole(&mut conn)?;
    admin::create_on(&mut conn, "ack", &[1, 2, 3])?;
    admin::wait_serving(&mut conn, "ack", 1)?;
    let mut p = Producer::open(&leader.address, &Load::singles("ack", 1024), 0)?;
    warm_up_jvm(c, &leader.address, "ack", 20)?;
    system::calm(&leader.recipe.dir)?;
    let done = c.probed(Stall::SpoilsThePass, || p.paced(&pace(c), |_| {}))?;
    Ok(percentiles(&done.latency))
}

/// The longest time between two acknowledgements, and the number of errors.
fn watch(mut producer: Retrying, killed: &OnceLock<Instant>) -> Result<(Duration, u32), String> {
    let (mut last, mut longest) = (clock::now(), Duration::ZERO);
    while killed.get().is_none_or(|at| last < *at + WATCHED) {
        clock::sleep(Duration::from_millis(10));
        producer.acknowledged()?;
        longest = longest.max(last.elapsed());
        last = clock::now();
    }
    Ok((longest, producer.errors))
}

/// Kills a broker under load: the longest pause of any partition, and the errors of one that has no replica there. Only the
/// Raft leader, which dies last, is not started again.
fn kill_one(brokers: &mut Vec<Broker>, is_raft_leader: bool) -> Result<(Duration, u32), String> {
    let leader = whole(&mut brokers.first().ok_or("no broker")?.connect()?)?;
    let id = if is_raft_leader { leader } else { leader % 3 + 1 };
    let (a, b) = (id % 3 + 1, (id + 1) % 3 + 1);
    let victim = brokers.remove(id as usize - 1);
    let (recipe, guide) = (victim.recipe.clone(), brokers.first().ok_or("no broker")?);
    let assignments: [&[i32]; 4] = [&[a, b], &[id, a, b], &[a, b, id], &[b, id, a]];
    let mut producers = Vec::new();
    for (i, replicas) in assignments.into_iter().enumerate() {
        producers.push(Retrying::of_new_topic(guide, format!("failover-{is_raft_leader}-{i}"), replicas)?);
    }
    let killed = OnceLock::new();
    let seen = std::thread::scope(|s| {
        let threads: Vec<_> = producers.into_iter().map(|p| s.spawn(|| watch(p, &killed))).collect();
        clock::sleep(Duration::from_secs(2));
        killed.get_or_init(clock::now);
        victim.kill()?;
        threads
            .into_iter()
            .map(|t| t.join().map_err(|_| "a producer panicked")?)
            .collect::<Result<Vec<_>, String>>()
    })?;
    if !is_raft_leader {
        brokers.insert(id as usize - 1, recipe.start()?);
    }
    Ok((seen.iter().map(|s| s.0).max().unwrap_or_default(), seen.first().map_or(0, |s| s.1)))
}

fn failover(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let mut brokers = start(c)?;
    let (broker, leader) = (kill_one(&mut brokers, false)?, kill_one(&mut brokers, true)?);
    Ok(vec![ms(broker.0), ms(leader.0), f64::from(broker.1 + leader.1)])
}
