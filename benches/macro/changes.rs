//! What producers notice while a cluster changes: a clean restart, a broker that is added, one that is drained.
//!
//! Invariant: the producers run through all steps of a row, and a record counts for the step in which it was acknowledged.
//! Called by `compare`.

use crate::broker::Broker;
use crate::cluster::{start, whole};
use crate::conn::Conn;
use crate::histogram::Histogram;
use crate::retrying::{BACKOFF, PATIENCE, Retrying};
use crate::rows::{Context, Row, Run, metric, most, ms};
use crate::{admin, clock};
use protocol::message::k43_elect_leaders::request::TopicPartitions;
use protocol::message::k43_elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The step that ends the producers.
const OVER: usize = usize::MAX;
/// Producers go on for this long after a step, because a pause may follow it.
const WATCHED: Duration = Duration::from_secs(1);

pub static ROWS: &[Row] = &[Row {
    name: "cluster-restart",
    title: "three replicas: longest time without an ack in a clean restart",
    metrics: &[
        metric("of a broker", "ms").always(most(300.0), most(100.0)),
        metric("of the Raft leader", "ms").always(most(300.0), most(100.0)),
        metric("while preferred leaders return", "ms").always(most(300.0), most(100.0)),
        metric("without a change", "ms"),
    ],
    only_lipno: false,
    once: true,
    run: Run::Own(restart),
}];

/// What the producers saw in one step.
#[derive(Clone, Default)]
struct Seen {
    /// From the due time of each record.
    latency: Histogram,
    /// The longest time between two acknowledgements of one partition.
    pause: Duration,
}

/// Sends a record each `every`, the first after `delay`.
fn produce<const STEPS: usize>(
    mut producer: Retrying,
    (delay, every): (Duration, Duration),
    step: &AtomicUsize,
) -> Result<[Seen; STEPS], String> {
    let mut seen = std::array::from_fn(|_| Seen::default());
    let (mut due, mut last) = (clock::now() + delay, clock::now());
    clock::be_punctual()?;
    while step.load(Ordering::Acquire) != OVER {
        clock::wait_until(due);
        producer.acknowledged()?;
        let now = clock::now();
        if let Some(seen) = seen.get_mut(step.load(Ordering::Acquire)) {
            seen.latency.record(now - due);
            seen.pause = seen.pause.max(now - last);
        }
        (due, last) = (due + every, now);
    }
    Ok(seen)
}

/// Runs `work` while each producer sends a record each `every`. `work` says which step begins; one of `STEPS` or more is not
/// recorded, nor is what comes before the first.
fn under_load<const STEPS: usize>(
    producers: Vec<Retrying>,
    every: Duration,
    work: impl FnOnce(&dyn Fn(usize)) -> Result<(), String>,
) -> Result<[Seen; STEPS], String> {
    let (step, count) = (&AtomicUsize::new(STEPS), producers.len() as u32);
    std::thread::scope(|s| {
        let run = |(p, n): (Retrying, u32)| {
            s.spawn(move || produce::<STEPS>(p.prompt(), (every * n / count, every), step))
        };
        let threads: Vec<_> = producers.into_iter().zip(0..).map(run).collect();
        let worked = work(&|next| step.store(next, Ordering::Release));
        step.store(OVER, Ordering::Release);
        let mut all: [Seen; STEPS] = std::array::from_fn(|_| Seen::default());
        for thread in threads {
            for (all, one) in all.iter_mut().zip(thread.join().map_err(|_| "a producer panicked")??) {
                all.latency.merge(&one.latency);
                all.pause = all.pause.max(one.pause);
            }
        }
        worked.map(|()| all)
    })
}

fn wait_in_sync(conn: &mut Conn, topics: &[String]) -> Result<(), String> {
    let wait =
        |t: &String| clock::poll_every(BACKOFF, "replicas in sync", PATIENCE, || admin::is_in_sync(conn, t));
    topics.iter().try_for_each(wait)
}

/// Returns once the first replica of the topic's partition leads it.
fn elect_preferred(conn: &mut Conn, topic: &str) -> Result<(), String> {
    let partitions = vec![TopicPartitions { topic: topic.into(), partitions: vec![0] }];
    let q = ElectLeadersRequest { election_type: 0, topic_partitions: Some(partitions), timeout_ms: 60_000 };
    clock::poll_every(BACKOFF, "the preferred leader", PATIENCE, || {
        let _: ElectLeadersResponse = conn.call(43, 2, &q)?;
        let m = admin::metadata(conn, Some(topic))?;
        Ok(m.topics.iter().flat_map(|t| &t.partitions).any(|p| p.replica_nodes.first() == Some(&p.leader_id)))
    })
}

/// Stops and starts a broker under load. The steps: before, until it is in sync again, and until it leads again.
fn restart_one(brokers: &mut Vec<Broker>, is_raft_leader: bool) -> Result<[Seen; 3], String> {
    let leader = whole(&mut brokers.first().ok_or("no broker")?.connect()?)?;
    let id = if is_raft_leader { leader } else { leader % 3 + 1 };
    let (a, b) = (id % 3 + 1, (id + 1) % 3 + 1);
    let stopping = brokers.remove(id as usize - 1);
    let (recipe, guide) = (stopping.recipe.clone(), brokers.first().ok_or("no broker")?);
    let mut conn = guide.connect()?;
    let topics = [0, 1, 2, 3].map(|i| format!("restart-{is_raft_leader}-{i}"));
    let assigned = topics.iter().zip([[id, a, b], [id, b, a], [a, b, id], [b, id, a]]);
    let producers = assigned.map(|(topic, replicas)| Retrying::of_new_topic(guide, topic.clone(), &replicas));
    under_load(producers.collect::<Result<_, _>>()?, Duration::from_millis(10), |begin| {
        clock::sleep(2 * WATCHED);
        begin(0);
        clock::sleep(WATCHED);
        begin(1);
        stopping.stop()?;
        brokers.insert(id as usize - 1, recipe.start()?);
        wait_in_sync(&mut conn, &topics)?;
        clock::sleep(WATCHED);
        begin(2);
        topics.iter().try_for_each(|topic| elect_preferred(&mut conn, topic))?;
        clock::sleep(WATCHED);
        Ok(())
    })
}

fn restart(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let mut brokers = start(c)?;
    let [calm, broker, back] = restart_one(&mut brokers, false)?.map(|seen| seen.pause);
    let [calm_again, leader, back_again] = restart_one(&mut brokers, true)?.map(|seen| seen.pause);
    Ok([broker, leader, back.max(back_again), calm.max(calm_again)].map(ms).to_vec())
}
