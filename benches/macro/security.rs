//! Rows for what security costs: records and handshakes over TLS, and decisions among many ACLs.
//!
//! Invariant: the rows over TLS share one broker, in this order, so each warms Kafka's compiler for the next.

use crate::broker::Broker;
use crate::fetch::Fetcher;
use crate::produce::{Load, Producer, Until};
use crate::records::measured;
use crate::row::{CPU_GB, Context, Metric, Row, Run, metric};
use crate::{acls, admin, clock, system};
use std::time::Duration;

const LARGE: &[Metric] = &[metric("CPU", CPU_GB), metric("rate", "MB/s")];

pub static ROWS: &[Row] = &[
    Row {
        name: "tls-single",
        title: "TLS 1.3: relaxed produce, one 100 B record a request, 5 in flight",
        metrics: &[metric("CPU per request", "us"), metric("requests", "1/s")],
        only_lipno: false,
        once: true,
        run: Run::Encrypted(single),
    },
    Row {
        name: "tls-produce",
        title: "TLS 1.3: relaxed produce, 1 MB batches of 1 KiB records",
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
        metrics: &[metric("CPU per handshake", "us"), metric("handshakes a core-second", "1/s")],
        only_lipno: false,
        once: true,
        run: Run::Encrypted(handshakes),
    },
    Row {
        name: "acls",
        title: "10,000 ACLs of 1,000 users",
        metrics: &[
            metric("of a core for 50,000 decisions a second", "%"),
            metric("the same if no connection remembered any", "%"),
            metric("CPU per produce request without ACLs", "us"),
            metric("CPU per produce request with them", "us"),
        ],
        only_lipno: true,
        once: true,
        run: Run::Own(acls::row),
    },
];

fn single(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let load = Load { in_flight: 5, ..Load::singles("tls-single", 100) };
    let (done, cpu) = measured(c, &load, Until::time(c.warm_up(60)), 1, Until::time(c.seconds(3, 1)))?;
    Ok(vec![cpu * 1e6 / done.requests as f64, done.requests as f64 / done.time.as_secs_f64()])
}

fn produce(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let load = Load::batches("tls-large", 1, 1_000_000, 1024);
    let warm = Until { bytes: 3_000_000_000, time: c.warm_up(12) };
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
    f.run(Until::time(c.warm_up(8)))?;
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
    connect_for(broker, c.warm_up(60))?;
    let (count, cpu) = broker.cpu_of(|| connect_for(broker, c.seconds(3, 1)))?;
    Ok(vec![cpu * 1e6 / count, count / cpu])
}
