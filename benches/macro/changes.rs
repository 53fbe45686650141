//! What producers notice while a cluster changes: a clean restart, a broker that is added, one that is drained; and how
//! long a lone broker's topic takes to grow.
//!
//! Invariant: the producers run through all steps of a row, and a record counts for the step in which it was acknowledged.

use crate::broker::{Broker, System};
use crate::cluster::{start, whole};
use crate::conn::Conn;
use crate::histogram::Histogram;
use crate::probe::Stall;
use crate::produce::{Load, Producer, Until};
use crate::records::warm_up_jvm;
use crate::retrying::{BACKOFF, PATIENCE, Retrying};
use crate::row::{Context, Row, Run, metric, ms};
use crate::{admin, clock, system};
use protocol::message::k43_elect_leaders::request::TopicPartitions;
use protocol::message::k43_elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::message::k45_alter_partition_reassignments::request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The step that ends the producers.
const OVER: usize = usize::MAX;
const UNRECORDED: usize = OVER - 1;
/// Producers go on for this long after a step, because a pause may follow it.
const WATCHED: Duration = Duration::from_secs(1);
/// The replicas of eight topics on three brokers, and on four. Kafka has no planner, so it is given the second.
const ON_THREE: [[i32; 3]; 8] =
    [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1], [1, 2, 3], [2, 3, 1]];
const ON_FOUR: [[i32; 3]; 8] =
    [[1, 2, 4], [2, 3, 4], [3, 1, 4], [1, 3, 4], [2, 1, 3], [3, 2, 1], [4, 2, 3], [4, 2, 1]];

pub static ROWS: &[Row] = &[
    Row {
        name: "cluster-restart",
        title: "longest time without an ack in a clean restart",
        metrics: &[
            metric("of a broker", "ms"),
            metric("of the Raft leader", "ms"),
            metric("while preferred leaders return", "ms"),
            metric("without a change", "ms"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(restart),
    },
    Row {
        name: "cluster-moves",
        title: "p99 of produce at 1,000/s while replicas move",
        metrics: &[
            metric("a broker is added, ÷ p99 without", "x"),
            metric("it is drained, ÷ p99 without", "x"),
            metric("p99 without", "ms"),
            metric("p99 while it is added", "ms"),
            metric("p99 while it is drained", "ms"),
            metric("adding takes", "s"),
            metric("draining takes", "s"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(moves),
    },
    Row {
        name: "cluster-growth",
        title: "one broker with 1 GB in one partition gets two more",
        metrics: &[metric("from their start until three replicas are in sync", "s")],
        only_lipno: true,
        once: true,
        run: Run::Own(growth),
    },
];

/// What the producers saw in one step.
#[derive(Clone, Default)]
struct Seen {
    /// From the due time of each record.
    latency: Histogram,
    /// The longest time between two acknowledgements of one partition.
    pause: Duration,
}

/// A record is due each `every`, the first after `delay`. One request stands for all that are due, because clients batch.
fn produce<const STEPS: usize>(
    mut producer: Retrying,
    (delay, every): (Duration, Duration),
    step: &AtomicUsize,
) -> Result<[Seen; STEPS], String> {
    let (mut seen, mut unrecorded) = (std::array::from_fn(|_| Seen::default()), Seen::default());
    let (mut due, mut last) = (clock::now() + delay, clock::now());
    clock::be_punctual()?;
    while step.load(Ordering::Acquire) != OVER {
        clock::wait_until(due);
        let sent = clock::now();
        producer.acknowledged()?;
        let now = clock::now();
        let seen = seen.get_mut(step.load(Ordering::Acquire)).unwrap_or(&mut unrecorded);
        while due <= sent {
            seen.latency.record(now - due);
            due += every;
        }
        (seen.pause, last) = (seen.pause.max(now - last), now);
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

/// Gives each topic these replicas, as `kafka-reassign-partitions` does, and returns when it has them.
fn reassign(conn: &mut Conn, topics: &[String], plan: [[i32; 3]; 8]) -> Result<(), String> {
    let wanted = |(topic, replicas): (&String, [i32; 3])| ReassignableTopic {
        name: topic.as_str().into(),
        partitions: vec![ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) }],
    };
    let q = AlterPartitionReassignmentsRequest {
        timeout_ms: 60_000,
        topics: topics.iter().zip(plan).map(wanted).collect(),
        ..Default::default()
    };
    let a: AlterPartitionReassignmentsResponse = conn.call(45, 0, &q)?;
    let mut codes =
        a.responses.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).chain([a.error_code]);
    if let Some(code) = codes.find(|code| *code != 0) {
        return Err(format!("moving replicas: error {code}"));
    }
    topics.iter().zip(plan).try_for_each(|(topic, replicas)| {
        clock::poll_every(BACKOFF, "the end of a move", PATIENCE, || {
            let m = admin::metadata(conn, Some(topic))?;
            Ok(m.topics.iter().flat_map(|t| &t.partitions).any(|p| p.replica_nodes == replicas))
        })
    })
}

/// Replicas of the topics on broker 4.
fn on_fourth(conn: &mut Conn, topics: &[String]) -> Result<usize, String> {
    let all = topics.iter().map(|topic| admin::metadata(conn, Some(topic))).collect::<Result<Vec<_>, _>>()?;
    let partitions = all.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions);
    Ok(partitions.filter(|p| p.replica_nodes.contains(&4)).count())
}

fn moves(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let brokers = start(c)?;
    let guide = brokers.first().ok_or("no broker")?;
    let mut conn = guide.connect()?;
    whole(&mut conn)?;
    for (broker, replicas @ [leader, ..]) in
        brokers.iter().zip(ON_THREE).filter(|_| c.system == System::Kafka)
    {
        let topic = format!("warm-up-{leader}");
        admin::create_on(&mut conn, &topic, &replicas)?;
        admin::wait_serving(&mut broker.connect()?, &topic, 1)?;
        warm_up_jvm(c, &broker.address, &topic, 10)?;
    }
    let topics: Vec<String> = (0..ON_THREE.len()).map(|i| format!("moved-{i}")).collect();
    let mut producers = Vec::new();
    for (topic, replicas @ [leader, ..]) in topics.iter().zip(ON_THREE) {
        producers.push(Retrying::of_new_topic(guide, topic.clone(), &replicas)?);
        let leader = brokers.get(leader as usize - 1).ok_or("no broker")?;
        let backlog = Until::bytes(c.pick(100_000_000, 30_000_000));
        Producer::open(&leader.address, &Load::batches(topic, 1, 1_000_000, 1024), 0)?.saturate(backlog)?;
    }
    // Before the load, because on a machine of its own its start would take nobody's processor.
    let _fourth = c.recipe("node-4")?.joining(4, &guide.recipe).start()?;
    clock::poll("four brokers", PATIENCE, || Ok(admin::metadata(&mut conn, None)?.brokers.len() == 4))?;
    system::calm(&guide.recipe.dir)?;
    let mut took = Vec::new();
    let steps = |begin: &dyn Fn(usize)| {
        clock::sleep(c.seconds(8, 1));
        begin(0);
        clock::sleep(c.seconds(8, 3));
        for (step, words, plan) in [(1, &["rebalance"][..], ON_FOUR), (2, &["drain", "4"][..], ON_THREE)] {
            let began = clock::now();
            begin(step);
            match c.system {
                System::Kafka => reassign(&mut conn, &topics, plan)?,
                System::Lipno | System::Before => guide.recipe.cluster_command(words)?,
            }
            took.push(began.elapsed().as_secs_f64());
            let (is, planned) =
                (on_fourth(&mut conn, &topics)?, plan.iter().filter(|p| p.contains(&4)).count());
            if is != planned {
                return Err(format!("the fourth broker has {is} replicas instead of {planned}"));
            }
            clock::sleep(WATCHED / 2);
        }
        begin(UNRECORDED);
        clock::sleep(c.seconds(4, 1));
        begin(3);
        clock::sleep(c.seconds(8, 3));
        Ok(())
    };
    // Also when relaxed, because Lipno's replicas always sync.
    let load = || under_load(producers, Duration::from_millis(8), steps);
    let seen = c.probe.beside(c.scratch.path(), Stall::IsOfTheLoad, load)?;
    let [before, added, drained, after] = seen.map(|seen| seen.latency.ms(99.0));
    // The lower one, because a stall of the machine in one of them would make the moves look harmless.
    let without = before.min(after);
    Ok([added / without, drained / without, without, added, drained].into_iter().chain(took).collect())
}

fn growth(c: &Context<'_>) -> Result<Vec<f64>, String> {
    const TOPIC: &str = "grown";
    let first = c.recipe("node-1")?.with_peer_port().start()?;
    let mut conn = first.connect()?;
    admin::create(&mut conn, TOPIC, 1, &[])?;
    admin::wait_serving(&mut conn, TOPIC, 1)?;
    let backlog = Until::bytes(c.pick(1_000_000_000, 100_000_000));
    Producer::open(&first.address, &Load::batches(TOPIC, 1, 1_000_000, 1024), 0)?.saturate(backlog)?;
    system::settle(&first.recipe.dir)?;
    let began = clock::now();
    let join = |id| c.recipe(&format!("node-{id}"))?.joining(id, &first.recipe).start();
    let _others = [join(2)?, join(3)?];
    clock::poll_every(BACKOFF, "three replicas in sync", PATIENCE, || {
        let m = admin::metadata(&mut conn, Some(TOPIC))?;
        Ok(m.topics.iter().flat_map(|t| &t.partitions).any(|p| p.isr_nodes.len() == 3))
    })?;
    Ok(vec![began.elapsed().as_secs_f64()])
}
