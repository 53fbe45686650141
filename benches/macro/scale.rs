//! Rows that start a broker of their own: starts, idle cost, and thousands of partitions, topics, groups and connections.

use crate::produce::{Load, Pace, Producer, Until};
use crate::row::{Context, MIB, Metric, Row, Run, metric, ms};
use crate::{admin, clock, compaction, crowd, lake, many, members, system};
use std::time::Duration;

const MANY: &[Metric] = &[metric("until all are there", "ms"), metric("CPU", "ms"), metric("RSS", "MiB")];

pub static ROWS: &[Row] = &[
    Row {
        name: "start",
        title: "exec to first Metadata answer",
        metrics: &[metric("empty folder", "ms"), metric("restart", "ms")],
        only_lipno: false,
        once: true,
        run: Run::Own(start),
    },
    Row {
        name: "idle",
        title: "idle",
        metrics: &[metric("RSS", "MiB"), metric("CPU of a core", "%")],
        only_lipno: false,
        once: true,
        run: Run::Own(idle),
    },
    Row {
        name: "connections",
        title: "1,000 idle connections",
        metrics: &[metric("RSS each", "KiB")],
        only_lipno: false,
        once: true,
        run: Run::Own(connections),
    },
    Row {
        name: "partitions-1000",
        title: "1,000 partitions",
        metrics: &[
            metric("created until led", "ms"),
            metric("RSS", "MiB"),
            metric("restart until led", "ms"),
            metric("open files", ""),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::partitions(c, 1_000)),
    },
    Row {
        name: "partitions-10000",
        title: "10,000 partitions",
        metrics: &[
            metric("created until led", "ms"),
            metric("RSS", "MiB"),
            metric("restart until led", "ms"),
            metric("open files", ""),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::partitions(c, 10_000)),
    },
    Row {
        name: "partitions-100000",
        title: "100,000 partitions",
        metrics: &[
            metric("created until led", "ms"),
            metric("RSS", "MiB"),
            metric("restart until led", "ms"),
            metric("open files", ""),
        ],
        only_lipno: true,
        once: true,
        run: Run::Own(|c| many::partitions(c, 100_000)),
    },
    Row {
        name: "partitions-one-topic",
        title: "a topic grows to 10,000 partitions",
        metrics: &[metric("until led", "ms"), metric("RSS", "MiB")],
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::wide_topic(c, 10_000)),
    },
    Row {
        name: "topics-1000",
        title: "1,000 topics, one request each",
        metrics: MANY,
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::topics(c, 1_000)),
    },
    Row {
        name: "topics-10000",
        title: "10,000 topics, one request each",
        metrics: MANY,
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::topics(c, 10_000)),
    },
    Row {
        name: "groups-10000",
        title: "10,000 groups commit an offset each",
        metrics: MANY,
        only_lipno: false,
        once: true,
        run: Run::Own(|c| many::groups(c, 10_000)),
    },
    Row {
        name: "crash",
        title: "kill -9 after 1 GB in 100 partitions",
        metrics: &[metric("first acked produce", "ms")],
        only_lipno: false,
        once: false,
        run: Run::Own(crash),
    },
    Row {
        name: "parked",
        title: "1,000 parked long polls, max wait 30 s",
        metrics: &[
            metric("CPU of a core", "%"),
            metric("wake-up p50", "ms"),
            metric("wake-up p99", "ms"),
            metric("all on one partition p50", "ms"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Own(parked),
    },
    Row {
        name: "members-100",
        title: "100 members of a consumer group share 1,000 partitions",
        metrics: &[metric("until stable", "ms"), metric("CPU", "ms")],
        only_lipno: false,
        once: true,
        run: Run::Own(|c| members::row(c, 100)),
    },
    Row {
        name: "members-1000",
        title: "1,000 members of a consumer group share 1,000 partitions",
        metrics: &[metric("until stable", "ms"), metric("CPU", "ms")],
        only_lipno: false,
        once: true,
        run: Run::Own(|c| members::row(c, 1_000)),
    },
    Row {
        name: "compaction",
        title: "compaction, uncompressed records of 300 B",
        metrics: &[metric("input a core-second", "MB/s")],
        only_lipno: false,
        once: true,
        run: Run::Own(compaction::row),
    },
    Row {
        name: "parquet",
        title: "log to Parquet, uncompressed JSON flights",
        metrics: &[metric("log a core-second", "MB/s")],
        only_lipno: true,
        once: true,
        run: Run::Own(parquet),
    },
    Row {
        name: "parquet-beside",
        title: "produce at 1,000/s of 1 KiB while a backlog goes to Parquet",
        metrics: &[
            metric("p99 with ÷ p99 without", "x"),
            metric("p99 without", "ms"),
            metric("p99 with", "ms"),
        ],
        only_lipno: true,
        once: true,
        run: Run::Own(parquet_beside),
    },
];

fn start(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let mut recipe = c.recipe("start")?;
    recipe.guarded = false;
    system::settle(&recipe.dir)?;
    let first = recipe.start()?;
    let empty = first.ready;
    first.stop()?;
    let again = recipe.start()?;
    let restart = again.ready;
    again.stop()?;
    Ok(vec![ms(empty), ms(restart)])
}

fn idle(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("idle")?.start()?;
    clock::sleep(c.seconds(8, 3));
    let time = c.seconds(10, 5);
    let ((), cpu) = broker.cpu_of(|| {
        clock::sleep(time);
        Ok(())
    })?;
    let rss = system::rss(broker.pid())?;
    broker.stop()?;
    Ok(vec![rss as f64 / MIB, cpu / time.as_secs_f64() * 100.0])
}

fn connections(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("connections")?.start()?;
    let each = crowd::idle_connections(&broker, 1_000)?;
    broker.stop()?;
    Ok(vec![each / 1024.0])
}

fn crash(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("crash")?;
    let broker = recipe.start()?;
    admin::create_serving(&mut broker.connect()?, "crash", 100)?;
    let load = Load::batches("crash", 100, 100_000, 1024);
    let mut p = Producer::open(&broker.address, &load, 0)?;
    p.saturate(Until::bytes(c.pick(1_000_000_000, 200_000_000)))?;
    broker.kill()?;
    let again = recipe.start()?;
    let one = Load { in_flight: 1, ..Load::singles("crash", 100) };
    clock::poll("the first acked produce", Duration::from_secs(120), || {
        // A partition without a leader yet is not an answer.
        let sent = Producer::open(&again.address, &one, 0)
            .and_then(|mut p| p.saturate(Until { bytes: 1, time: Duration::from_secs(1) }));
        Ok(sent.is_ok())
    })?;
    let acked = again.began.elapsed();
    again.stop()?;
    Ok(vec![ms(acked)])
}

fn parked(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("parked")?.start()?;
    let (quiet, wakes) = (c.seconds(20, 4), c.pick(200, 40));
    let spread = crowd::parked(&broker, 1_000, 100, quiet, wakes)?;
    let herd = crowd::parked(&broker, 1_000, 1, Duration::from_secs(1), wakes)?;
    broker.stop()?;
    let w = &spread.wake_up;
    if w.len() < wakes * 10 || herd.wake_up.len() < wakes * 1_000 {
        return Err(format!("only {} and {} wake-ups", w.len(), herd.wake_up.len()));
    }
    Ok(vec![spread.cpu * 100.0, w.ms(50.0), w.ms(99.0), herd.wake_up.ms(50.0)])
}

fn parquet(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("parquet")?.start()?;
    let speed = lake::conversion(&broker, c.pick(1_000_000_000, 200_000_000))?;
    broker.stop()?;
    Ok(vec![speed])
}

fn parquet_beside(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("parquet-beside")?.start()?;
    let pace = Pace { rate: 1_000.0, warm_up: c.seconds(3, 1), time: c.seconds(5, 3) };
    let (without, with) = lake::beside_conversion(&broker, 3_000_000_000, &pace)?;
    broker.stop()?;
    let (a, b) = (without.ms(99.0), with.ms(99.0));
    Ok(vec![b / a, a, b])
}
