//! Rows for what security costs: records and handshakes over TLS, and decisions among many ACLs.
//!
//! Invariant: the rows over TLS share one broker, in this order, so each warms Kafka's compiler for the next. Called by `compare`.

use crate::broker::{Broker, System};
use crate::fetch::Fetcher;
use crate::produce::{Load, Producer, Until};
use crate::rows::{Context, Metric, Row, Run, measured, metric, most, of_kafka};
use crate::{acls, admin, clock, system};
use std::time::Duration;

const LARGE: &[Metric] =
    &[metric("cpu", "CPU-s/GB").relaxed(of_kafka(0.7), of_kafka(0.5)), metric("rate", "MB/s")];

pub static ROWS: &[Row] = &[
    Row {
        name: "tls-single",
        title: "TLS 1.3: produce, one 100 B record a request, 5 in flight",
        metrics: &[
            metric("cpu a request", "us").relaxed(of_kafka(0.35), of_kafka(0.25)),
            metric("requests", "1/s"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Encrypted(single),
    },
    Row {
        name: "tls-produce",
        title: "TLS 1.3: produce, 1 MB batches of 1 KiB records",
        metrics: LARGE,
        only_lipno: false,
        once: true,
        run: Run::Encrypted(produce),
    },
    Row {
        name: "tls-fetch",
        title: "TLS 1.3: fetch, hot, 16 MiB a partition",
        metrics: LARGE,
        only_lipno: false,
        once: true,
        run: Run::Encrypted(fetch),
    },
    Row {
        name: "tls-handshakes",
        title: "TLS 1.3: full handshakes with P-256, each with one ApiVersions",
        metrics: &[
            metric("cpu a handshake", "us").relaxed(of_kafka(0.5), of_kafka(0.2)),
            metric("handshakes a core-second", "1/s"),
        ],
        only_lipno: false,
        once: true,
        run: Run::Encrypted(handshakes),
    },
    Row {
        name: "acls",
        title: "10,000 ACLs of 1,000 users",
        metrics: &[
            metric("of a core for 50,000 decisions a second", "%").relaxed(most(1.0), most(0.1)),
            metric("the same if no connection remembered any", "%"),
            metric("cpu a produce request without ACLs", "us"),
            metric("cpu a produce request with them", "us"),
        ],
        only_lipno: true,
        once: true,
        run: Run::Own(acls::row),
    },
];

/// Only Kafka compiles while it runs, and gets these seconds for it in its first pass.
fn warm_up(c: &Context<'_>, seconds: u64) -> Duration {
    c.seconds(if c.system == System::Kafka && c.is_first_pass { seconds } else { 1 }, 1)
}

fn single(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let load = Load { in_flight: 5, ..Load::singles("tls-single", 100) };
    let (done, cpu) = measured(c, &load, Until::time(warm_up(c, 60)), 1, Until::time(c.seconds(3, 1)))?;
    Ok(vec![cpu * 1e6 / done.requests as f64, done.requests as f64 / done.time.as_secs_f64()])
}

fn produce(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let load = Load::batches("tls-large", 1, 1_000_000, 1024);
    let warm = Until { bytes: 3_000_000_000, time: warm_up(c, 12) };
    let (done, cpu) = measured(c, &load, warm, 1, Until { bytes: 800_000_000, time: c.seconds(4, 1) })?;
    Ok(vec![cpu / done.gb(), done.mb_per_second()])
}

fn fetch(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let (broker, topic) = (c.shared()?, "tls-hot");
    let mut conn = broker.connect()?;
    admin::create_serving(&mut conn, topic, 1)?;
    let load = Load::batches(topic, 1, 1_000_000, 1024);
    Producer::open(&broker.address, &load, 0)?.saturate(Until::bytes(c.pick(320_000_000, 32_000_000)))?;
    let mut f = Fetcher::open(&broker.address, topic, 1, 16 << 20)?;
    f.run(Until::time(warm_up(c, 8)))?;
    system::sync(&broker.recipe.dir)?;
    let (done, cpu) = broker.cpu_of(|| f.run(Until::time(c.seconds(3, 1))))?;
    admin::delete(&mut conn, topic)?;
    Ok(vec![cpu / done.gb(), done.mb_per_second()])
}

/// Opens and closes one connection after the other; how many.
fn connect_for(broker: &Broker, time: Duration) -> Result<f64, String> {
    let (began, mut count) = (clock::now(), 0.0);
    while began.elapsed() < time {
        broker.connect()?.close()?;
        count += 1.0;
    }
    Ok(count)
}

fn handshakes(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.shared()?;
    connect_for(broker, warm_up(c, 60))?;
    let (count, cpu) = broker.cpu_of(|| connect_for(broker, c.seconds(3, 1)))?;
    Ok(vec![cpu * 1e6 / count, count / cpu])
}
