//! What one broker's work in the background costs its clients: a table on a busy core, the scan for damage, a deletion.
//!
//! Invariant: a row fails if that work did not happen, because its figure would flatter us.

use crate::broker::{Broker, Recipe, System};
use crate::lake::{ROWS as TABLE_ROWS, metric as exported};
use crate::probe::Stall;
use crate::produce::{Content, Load, Pace, Producer, Until};
use crate::row::{Context, Row, Run, metric, ms};
use crate::{admin, clock, system};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const REQUESTS_A_SECOND: f64 = 1_000.0;
const RECORDS_A_REQUEST: usize = 5;
const TABLE: [(&str, &str); 2] = [("lake.mode", "copy"), ("lake.commit.interval.ms", "1000")];
/// Half of the default rate.
const SCANNED_A_SECOND_MIN: f64 = 4e6;

pub static ROWS: &[Row] = &[
    Row {
        name: "lake-busy",
        title: "5,000 records a second become a table, with a busy process on the broker's only core",
        metrics: &[
            metric("largest lag", "s"),
            metric("p99 with ÷ p99 without", "x"),
            metric("p99 without", "ms"),
            metric("p99 with", "ms"),
        ],
        only_lipno: true,
        once: false,
        run: Run::Own(lake_busy),
    },
    Row {
        name: "scan-beside",
        title: "produce at 1,000/s of 1 KiB while a log is scanned for damage",
        metrics: &[
            metric("p99 with ÷ p99 without", "x"),
            metric("p99 without", "ms"),
            metric("p99 with", "ms"),
        ],
        only_lipno: true,
        once: false,
        run: Run::Own(scan_beside),
    },
    Row {
        name: "delete-topic",
        title: "DeleteTopics while a producer writes as fast as it can",
        metrics: &[metric("slowest of five", "ms")],
        only_lipno: false,
        once: false,
        run: Run::Own(delete_topic),
    },
];

fn flights(topic: &str) -> Load {
    Load { content: Content::Flights, records: RECORDS_A_REQUEST, ..Load::singles(topic, 0) }
}

fn pace(c: &Context<'_>) -> Pace {
    Pace { rate: REQUESTS_A_SECOND, warm_up: c.seconds(2, 1), time: c.seconds(10, 3) }
}

/// Runs `f` on the last of this thread's cores. Threads and processes that it starts stay there.
fn on_one_core<T>(f: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let all = sched_getaffinity(None).map_err(|e| e.to_string())?;
    let mut one = CpuSet::new();
    one.set((0..CpuSet::MAX_CPU).rfind(|n| all.is_set(*n)).unwrap_or(0));
    sched_setaffinity(None, &one).map_err(|e| e.to_string())?;
    let result = f();
    sched_setaffinity(None, &all).map_err(|e| e.to_string())?;
    result
}

/// The p99 of produce in milliseconds, and the most seconds by which the table was behind the producer.
fn with_table(broker: &Broker, pace: &Pace) -> Result<(f64, f64), String> {
    admin::create(&mut broker.connect()?, "table", 1, &TABLE)?;
    let mut producer = Producer::open(&broker.address, &flights("table"), 0)?;
    let (began, mut lag) = (clock::now(), 0.0f64);
    std::thread::scope(|s| {
        let producing = s.spawn(|| producer.paced(pace, |_| {}));
        while !producing.is_finished() {
            let in_table = exported(broker, TABLE_ROWS)? / (pace.rate * RECORDS_A_REQUEST as f64);
            lag = lag.max((clock::now() - began).as_secs_f64() - in_table);
            clock::sleep(Duration::from_millis(100));
        }
        let done = producing.join().map_err(|_| "the producer panicked")??;
        if exported(broker, TABLE_ROWS)? == 0.0 {
            return Err("the table got no row".into());
        }
        Ok((done.latency.ms(99.0), lag))
    })
}

fn lake_busy(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let (recipe, is_over) = (c.recipe("lake-busy")?, AtomicBool::new(false));
    let measure = |broker: Broker| {
        admin::create_serving(&mut broker.connect()?, "plain", 1)?;
        system::calm(&recipe.dir)?;
        let mut producer = Producer::open(&broker.address, &flights("plain"), 0)?;
        let without = c.probed(Stall::SpoilsThePass, || producer.paced(&pace(c), |_| {}))?.latency.ms(99.0);
        let (with, lag) = c.probed(Stall::IsOfTheLoad, || with_table(&broker, &pace(c)))?;
        broker.stop().map(|()| vec![lag, with / without, without, with])
    };
    std::thread::scope(|s| {
        let started = on_one_core(|| {
            s.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop()
                }
            });
            recipe.start()
        });
        let values = started.and_then(measure);
        is_over.store(true, Ordering::Relaxed);
        values
    })
}

/// The p99 of produce in milliseconds, and the bytes a second that the broker read from its disk meanwhile.
fn while_running(c: &Context<'_>, recipe: &Recipe, stall: Stall) -> Result<(f64, f64), String> {
    let (broker, pace) = (recipe.start()?, &pace(c));
    admin::wait_serving(&mut broker.connect()?, "beside", 1)?;
    let mut producer = Producer::open(&broker.address, &Load::singles("beside", 1024), 0)?;
    system::calm(&recipe.dir)?;
    let before = system::read_bytes(broker.pid())?;
    let done = c.probed(stall, || producer.paced(pace, |_| {}))?;
    let read = (system::read_bytes(broker.pid())? - before) as f64 / (pace.warm_up + pace.time).as_secs_f64();
    broker.stop().map(|()| (done.latency.ms(99.0), read))
}

fn scan_beside(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("scan-beside")?;
    let broker = recipe.start()?;
    for topic in ["old", "beside"] {
        admin::create_serving(&mut broker.connect()?, topic, 1)?;
    }
    Producer::open(&broker.address, &Load::batches("old", 1, 1_000_000, 1024), 0)?
        .saturate(Until::bytes(300_000_000))?;
    broker.stop()?;
    let (without, _) =
        while_running(c, &recipe.clone().with("log.scan.interval.ms=-1"), Stall::SpoilsThePass)?;
    let (with, read) = while_running(c, &recipe.with("log.scan.interval.ms=400"), Stall::IsOfTheLoad)?;
    if read < SCANNED_A_SECOND_MIN {
        return Err(format!("the scan read only {read:.0} bytes a second"));
    }
    Ok(vec![with / without, without, with])
}

fn delete_topic(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("delete-topic")?.start()?;
    let (mut conn, mut slowest) = (broker.connect()?, Duration::ZERO);
    for topic in (0..5).map(|n| format!("deleted-{n}")) {
        admin::create(&mut conn, &topic, 1, if c.system == System::Kafka { &[] } else { &TABLE })?;
        admin::wait_serving(&mut conn, &topic, 1)?;
        let mut producer = Producer::open(&broker.address, &flights(&topic), 0)?;
        let took = std::thread::scope(|s| {
            let producing = s.spawn(|| producer.saturate(Until::time(Duration::from_secs(30))));
            clock::sleep(Duration::from_secs(2));
            if producing.is_finished() {
                return Err("the producer ended before the deletion".to_string());
            }
            let began = clock::now();
            admin::delete(&mut conn, &topic).map(|()| clock::now() - began)
        })?;
        slowest = slowest.max(took);
    }
    broker.stop().map(|()| vec![ms(slowest)])
}
