//! Rows for records on one broker: what producing and fetching cost, and how long they take.

use crate::broker::System;
use crate::fetch::{self, Fetcher};
use crate::histogram::Histogram;
use crate::probe::Stall;
use crate::produce::{Done, Load, Pace, Producer, Producers, Until};
use crate::row::{CPU_GB, Context, Metric, Row, Run, metric};
use crate::{admin, system, transactions};

const LARGE: &[Metric] =
    &[metric("CPU", CPU_GB), metric("rate", "MB/s"), metric("p50", "ms"), metric("p99", "ms")];
pub const PERCENTILES: &[Metric] = &[metric("p50", "ms"), metric("p99", "ms"), metric("p99.9", "ms")];

pub static ROWS: &[Row] = &[
    Row {
        name: "produce-1mb-p1",
        title: "produce, bursts of 1 MB batches, 1 partition",
        metrics: LARGE,
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| produce_large(c, 1)),
    },
    Row {
        name: "produce-1mb-p6",
        title: "produce, bursts of 1 MB batches, 6 partitions",
        metrics: LARGE,
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| produce_large(c, 6)),
    },
    Row {
        name: "produce-sustained",
        title: "produce, 10 GB of 1 MB batches without a pause, 6 partitions",
        metrics: &[
            metric("CPU", CPU_GB),
            metric("rate", "MB/s"),
            metric("p99", "ms"),
            metric("longest", "ms"),
        ],
        only_lipno: false,
        once: false,
        run: Run::Shared(produce_sustained),
    },
    Row {
        name: "produce-16kb",
        title: "produce, 16 KB requests of 100 B records, 5 in flight",
        metrics: &[metric("CPU per request", "us"), metric("requests", "1/s")],
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| produce_small(c, Load::batches("small", 1, 16_384, 100))),
    },
    Row {
        name: "produce-single",
        title: "produce, one 100 B record a request, 5 in flight",
        metrics: &[metric("CPU per request", "us"), metric("requests", "1/s")],
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| produce_small(c, Load { in_flight: 5, ..Load::singles("single", 100) })),
    },
    Row {
        name: "fetch-1mib",
        title: "fetch, hot, 1 MiB a partition",
        metrics: &[metric("CPU", CPU_GB), metric("rate", "MB/s")],
        only_lipno: false,
        once: true,
        run: Run::Shared(|c| fetch_hot(c, 1 << 20)),
    },
    Row {
        name: "fetch-16mib",
        title: "fetch, hot, 16 MiB a partition",
        metrics: &[metric("CPU", CPU_GB), metric("rate", "MB/s")],
        only_lipno: false,
        once: true,
        run: Run::Shared(|c| fetch_hot(c, 16 << 20)),
    },
    Row {
        name: "ack",
        title: "ack at 1,000/s of 1 KiB",
        metrics: PERCENTILES,
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| ack(c, 1)),
    },
    Row {
        name: "ack-p100",
        title: "ack at 1,000/s of 1 KiB, spread over 100 partitions",
        metrics: PERCENTILES,
        only_lipno: false,
        once: false,
        run: Run::Shared(|c| ack(c, 100)),
    },
    Row {
        name: "transactions",
        title: "transactions of 100 records of 100 B, 10 producers",
        metrics: &[metric("CPU per transaction", "us"), metric("transactions", "1/s"), metric("p99", "ms")],
        only_lipno: false,
        once: false,
        run: Run::Shared(transactions::row),
    },
    Row {
        name: "delivery",
        title: "until a waiting consumer has it, 1,000/s of 1 KiB",
        metrics: PERCENTILES,
        only_lipno: false,
        once: false,
        run: Run::Shared(delivery),
    },
    Row {
        name: "written",
        title: "one 100 B record at a time",
        metrics: &[metric("written to the device for each", "KiB")],
        only_lipno: false,
        once: false,
        run: Run::Shared(written),
    },
];

/// Runs a load on a fresh topic: warm-up, then `parts` measured ones with everything settled before each. Parts are
/// short where much is written: the host takes free memory back within seconds.
pub fn measured(
    c: &Context<'_>,
    load: &Load,
    warm: Until,
    parts: usize,
    until: Until,
) -> Result<(Done, f64), String> {
    let broker = c.shared()?;
    let mut admin = broker.connect()?;
    admin::create_serving(&mut admin, &load.topic, load.partitions)?;
    let mut p = Producers::open(&broker.address, load, 1)?;
    let mut sent = p.saturate(warm)?.records;
    let (mut all, mut cpu) = (Done::default(), 0.0);
    for _ in 0..parts {
        system::settle(&broker.recipe.dir)?;
        let (done, used) = c.probed(Stall::IsOfTheLoad, || broker.cpu_of(|| p.saturate(until)))?;
        all.then(&done);
        cpu += used;
    }
    sent += all.records;
    let held: i64 = admin::latest(&mut admin, &load.topic, load.partitions)?.iter().sum();
    if held != sent as i64 {
        return Err(format!("{sent} records were acked, the topic holds {held}"));
    }
    admin::delete(&mut admin, &load.topic)?;
    Ok((all, cpu))
}

fn produce_large(c: &Context<'_>, partitions: i32) -> Result<Vec<f64>, String> {
    let load = Load::batches(&format!("large-{partitions}"), partitions, 1_000_000, 1024);
    // The pass before has deleted gigabytes, and freeing their blocks would stall this one.
    system::calm(&c.shared()?.recipe.dir)?;
    let warm = Until { bytes: c.pick(2_000_000_000, 300_000_000), time: c.warm_up(6) };
    let (done, cpu) = measured(c, &load, warm, c.pick(2, 1), Until::bytes(c.pick(800_000_000, 600_000_000)))?;
    Ok(vec![cpu / done.gb(), done.mb_per_second(), done.latency.ms(50.0), done.latency.ms(99.0)])
}

/// So much that the kernel writes back and Lipno writes checkpoints while it is measured.
fn produce_sustained(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let load = Load::batches("sustained", 6, 1_000_000, 1024);
    let (done, cpu) = measured(
        c,
        &load,
        Until::bytes(300_000_000),
        1,
        Until::bytes(c.pick(10_000_000_000, 1_000_000_000)),
    )?;
    Ok(vec![cpu / done.gb(), done.mb_per_second(), done.latency.ms(99.0), done.latency.max_ms()])
}

fn produce_small(c: &Context<'_>, load: Load) -> Result<Vec<f64>, String> {
    let (warm, time) = (Until::time(c.warm_up(8)), Until::time(c.seconds(3, 2)));
    let (done, cpu) = measured(c, &load, warm, 1, time)?;
    Ok(vec![cpu * 1e6 / done.requests as f64, done.requests as f64 / done.time.as_secs_f64()])
}

fn fetch_hot(c: &Context<'_>, partition_bytes: i32) -> Result<Vec<f64>, String> {
    let broker = c.shared()?;
    let topic = format!("hot-{partition_bytes}");
    let mut admin = broker.connect()?;
    admin::create_serving(&mut admin, &topic, 1)?;
    let load = Load::batches(&topic, 1, 1_000_000, 1024);
    Producer::open(&broker.address, &load, 0)?.saturate(Until::bytes(c.pick(1_000_000_000, 300_000_000)))?;
    let mut f = Fetcher::open(&broker.address, &topic, 1, partition_bytes)?;
    f.run(Until { bytes: c.pick(30_000_000_000, 600_000_000), time: c.warm_up(8) })?;
    system::sync(&broker.recipe.dir)?;
    let (done, cpu) = broker.cpu_of(|| f.run(Until::bytes(c.pick(8_000_000_000, 2_000_000_000))))?;
    admin::delete(&mut admin, &topic)?;
    Ok(vec![cpu / done.gb(), done.mb_per_second()])
}

/// Sends Kafka small requests at full speed. Its JVM compiles what was called some ten thousand times, which a load of 1,000
/// requests a second would take long to reach.
pub fn warm_up_jvm(c: &Context<'_>, address: &str, topic: &str, seconds: u64) -> Result<(), String> {
    if c.system == System::Kafka {
        let load = Load { in_flight: 5, ..Load::singles(topic, 100) };
        Producer::open(address, &load, 0)?.saturate(Until::time(c.seconds(seconds, 1)))?;
    }
    Ok(())
}

pub fn pace(c: &Context<'_>) -> Pace {
    Pace { rate: 1_000.0, warm_up: c.warm_up(6), time: c.seconds(8, 5) }
}

pub fn percentiles(h: &Histogram) -> Vec<f64> {
    vec![h.ms(50.0), h.ms(99.0), h.ms(99.9)]
}

fn ack(c: &Context<'_>, partitions: i32) -> Result<Vec<f64>, String> {
    let (broker, topic) = (c.shared()?, format!("ack-{partitions}"));
    let mut admin = broker.connect()?;
    admin::create_serving(&mut admin, &topic, partitions)?;
    let mut p = Producer::open(&broker.address, &Load { partitions, ..Load::singles(&topic, 1024) }, 0)?;
    system::calm(&broker.recipe.dir)?;
    let done = c.probed(Stall::SpoilsThePass, || p.paced(&pace(c), |_| {}))?;
    admin::delete(&mut admin, &topic)?;
    Ok(percentiles(&done.latency))
}

fn delivery(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let (broker, load) = (c.shared()?, Load::singles("delivery", 1024));
    let mut admin = broker.connect()?;
    admin::create_serving(&mut admin, "delivery", 1)?;
    system::calm(&broker.recipe.dir)?;
    let (_, seen) = c.probed(Stall::SpoilsThePass, || fetch::delivery(&broker.address, &load, &pace(c)))?;
    admin::delete(&mut admin, "delivery")?;
    Ok(percentiles(&seen))
}

/// Counts at the device, so the file system's journal is included.
fn written(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let (broker, load) = (c.shared()?, Load { in_flight: 1, ..Load::singles("written", 100) });
    let (mut admin, dir) = (broker.connect()?, &broker.recipe.dir);
    admin::create_serving(&mut admin, "written", 1)?;
    let mut p = Producer::open(&broker.address, &load, 0)?;
    p.saturate(Until::time(c.warm_up(1)))?;
    system::sync(dir)?;
    let before = system::device_written(dir)?;
    let done = p.saturate(Until::time(c.seconds(3, 1)))?;
    system::sync(dir)?;
    let bytes = system::device_written(dir)? - before;
    admin::delete(&mut admin, "written")?;
    Ok(vec![bytes as f64 / 1024.0 / done.requests as f64])
}
