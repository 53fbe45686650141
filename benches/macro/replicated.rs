//! What three replicas cost: processor time for a GB, and 10,000 partitions.
//!
//! Invariant: CPU is the sum over all brokers, unless a metric says otherwise.

use crate::broker::Broker;
use crate::cluster::{start, whole};
use crate::many::AT_ONCE;
use crate::produce::{Load, Producer, Until};
use crate::results::median;
use crate::row::{CPU_GB, Context, Row, Run, metric, ms};
use crate::{admin, clock, fetch, system};
use std::time::Duration;

const TOPIC: &str = "copied";
/// An answer about 10,000 partitions takes a broker some milliseconds, so it is not asked for more often.
const LOOK: Duration = Duration::from_millis(50);
/// For one topic. On two cores Kafka can take more than three minutes.
const SERVED_MAX: Duration = Duration::from_secs(420);

pub static ROWS: &[Row] = &[
    Row {
        name: "cluster-cpu",
        title: "1 MB batches, CPU of all brokers",
        metrics: &[
            metric("produce", CPU_GB),
            metric("with one consumer", CPU_GB),
            metric("produce, ÷ one broker", "x"),
            metric("with one consumer, ÷ one broker", "x"),
            metric("one broker, produce", CPU_GB),
            metric("one broker with one consumer", CPU_GB),
        ],
        only_lipno: false,
        once: false,
        run: Run::Own(cpu),
    },
    Row {
        name: "cluster-partitions",
        title: "10,000 partitions",
        metrics: &[
            metric("created until served", "ms"),
            metric("idle CPU of the busiest broker, of a core", "%"),
            metric("kill -9 of the Raft leader until served", "ms"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(partitions),
    },
];

/// CPU seconds that each broker used while `work` ran.
fn cpu_of(brokers: &[Broker], work: impl FnOnce() -> Result<(), String>) -> Result<Vec<f64>, String> {
    let so_far = || brokers.iter().map(|b| system::cpu_seconds(b.pid())).collect::<Result<Vec<_>, _>>();
    let before = so_far()?;
    work()?;
    Ok(so_far()?.iter().zip(before).map(|(after, before)| after - before).collect())
}

/// Writes about `bytes` through the leader, and returns how many there were.
fn write(leader: &Broker, producer: &mut Producer, bytes: u64, is_read: bool) -> Result<u64, String> {
    let bytes = bytes - bytes % producer.batch_len().max(1);
    let offset = *admin::latest(&mut leader.connect()?, TOPIC, 1)?.first().ok_or("no partition")?;
    std::thread::scope(|s| {
        let consumer = is_read.then(|| s.spawn(|| fetch::tail(&leader.address, TOPIC, offset, bytes)));
        let written = producer.saturate(Until::bytes(bytes))?.bytes;
        consumer.map_or(Ok(()), |t| t.join().map_err(|_| "the consumer panicked")?)?;
        Ok(written)
    })
}

/// CPU seconds for a GB without and with a consumer: medians of short parts that take turns. The first broker leads.
fn cost(c: &Context<'_>, brokers: &[Broker]) -> Result<(f64, f64), String> {
    let leader = brokers.first().ok_or("no broker")?;
    admin::wait_serving(&mut leader.connect()?, TOPIC, 1)?;
    // A JVM compiles what was called some thousand times, which large batches alone would take long to reach.
    let small = Until { bytes: 400_000_000, time: c.seconds(15, 1) };
    Producer::open(&leader.address, &Load::batches(TOPIC, 1, 16_384, 1024), 0)?.saturate(small)?;
    let mut producer = Producer::open(&leader.address, &Load::batches(TOPIC, 1, 1_000_000, 1024), 0)?;
    write(leader, &mut producer, c.pick(1_200_000_000, 50_000_000), true)?;
    let (mut alone, mut read) = (Vec::new(), Vec::new());
    for _ in 0..c.pick(3, 1) {
        for (is_read, costs) in [(false, &mut alone), (true, &mut read)] {
            system::settle(&leader.recipe.dir)?;
            // Three copies fit into the memory that `settle` has touched.
            let mut bytes = c.pick(500_000_000, 300_000_000);
            let used = cpu_of(brokers, || write(leader, &mut producer, bytes, is_read).map(|n| bytes = n))?;
            costs.push(used.iter().sum::<f64>() / (bytes as f64 / 1e9));
        }
    }
    median(&alone).zip(median(&read)).ok_or_else(|| "nothing was measured".into())
}

/// Ends the brokers and frees their disk and page cache.
fn remove(brokers: Vec<Broker>) -> Result<(), String> {
    let dirs: Vec<_> = brokers.iter().map(|b| b.recipe.dir.clone()).collect();
    brokers.into_iter().try_for_each(Broker::kill)?;
    dirs.iter()
        .try_for_each(|dir| std::fs::remove_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display())))
}

fn cpu(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let lone = c.recipe("lone")?.start()?;
    admin::create(&mut lone.connect()?, TOPIC, 1, &[])?;
    let lone = vec![lone];
    let one = cost(c, &lone)?;
    remove(lone)?;
    let brokers = start(c)?;
    let mut conn = brokers.first().ok_or("no broker")?.connect()?;
    whole(&mut conn)?;
    admin::create_on(&mut conn, TOPIC, &[1, 2, 3])?;
    let three = cost(c, &brokers)?;
    // A follower that fell out would have saved work.
    if !admin::is_in_sync(&mut conn, TOPIC)? {
        return Err("a replica fell behind".into());
    }
    remove(brokers)?;
    Ok(vec![three.0, three.1, three.0 / one.0, three.1 / one.1, one.0, one.1])
}

/// Waits until each partition has a broker that takes requests for it: Metadata may speak of a leader much earlier.
fn wait_served(brokers: &[Broker], topics: &[String]) -> Result<(), String> {
    let mut conns = brokers.iter().map(Broker::connect).collect::<Result<Vec<_>, _>>()?;
    for topic in topics {
        clock::poll_every(LOOK, &format!("{topic} to take requests"), SERVED_MAX, || {
            let served = conns.iter_mut().map(|conn| admin::served(conn, topic, AT_ONCE));
            Ok(served.sum::<Result<usize, _>>()? >= AT_ONCE as usize)
        })?;
    }
    Ok(())
}

fn partitions(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let mut brokers = start(c)?;
    let first = brokers.first().ok_or("no broker")?;
    let mut conn = first.connect()?;
    whole(&mut conn)?;
    system::settle(&first.recipe.dir)?;
    let topics: Vec<String> = (0..10_000 / AT_ONCE).map(|i| format!("wide-{i}")).collect();
    let began = clock::now();
    topics.iter().try_for_each(|topic| admin::create_replicated(&mut conn, topic, AT_ONCE))?;
    wait_served(&brokers, &topics)?;
    let created = began.elapsed();
    clock::sleep(c.seconds(10, 3));
    let time = c.seconds(10, 5);
    let idle = cpu_of(&brokers, || {
        clock::sleep(time);
        Ok(())
    })?;
    let victim = brokers.remove(whole(&mut conn)? as usize - 1);
    let (dir, killed) = (victim.recipe.dir.clone(), clock::now());
    victim.kill()?;
    wait_served(&brokers, &topics)?;
    let moved = killed.elapsed();
    remove(brokers)?;
    std::fs::remove_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    Ok(vec![ms(created), idle.into_iter().fold(0.0, f64::max) / time.as_secs_f64() * 100.0, ms(moved)])
}
