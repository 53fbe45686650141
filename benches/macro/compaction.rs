//! Measures the cost of compacting a topic: produces a backlog of keyed records, then lifts the topic's compaction lag.
//!
//! Invariants:
//! - Nothing else runs while CPU time is counted.
//! - The log must have shrunk to about its newest records, and must have stayed unchanged for a while.

use crate::broker::Broker;
use crate::conn::Conn;
use crate::produce::{Content, Load, Producer, Until};
use crate::row::Context;
use crate::{admin, clock, system};
use protocol::message::k35_describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use std::time::Duration;

const TOPIC: &str = "compacted";
const SHRINK_MAX: Duration = Duration::from_secs(180);
/// Batches with other keys each.
const BATCHES: usize = 64;

fn size(conn: &mut Conn) -> Result<i64, String> {
    let a: DescribeLogDirsResponse = conn.call(35, 4, &DescribeLogDirsRequest { topics: None })?;
    let topics = a.results.iter().flat_map(|d| &d.topics).filter(|t| t.name.as_str() == TOPIC);
    Ok(topics.flat_map(|t| &t.partitions).map(|p| p.partition_size).sum())
}

/// Megabytes of input that a second of one core compacts.
pub fn row(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let broker = c.recipe("compaction")?.with("log.cleaner.backoff.ms=500").start()?;
    let speed = speed(&broker, c.pick(1_500_000_000, 400_000_000))?;
    broker.stop()?;
    Ok(vec![speed])
}

fn speed(broker: &Broker, bytes: u64) -> Result<f64, String> {
    let mut conn = broker.connect()?;
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "67108864"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("min.compaction.lag.ms", "86400000"),
    ];
    admin::create(&mut conn, TOPIC, 1, &configs)?;
    admin::wait_serving(&mut conn, TOPIC, 1)?;
    let load = Load { content: Content::Keyed, ..Load::batches(TOPIC, 1, 1_000_000, 300) };
    for n in 0..BATCHES {
        Producer::open(&broker.address, &load, n)?.saturate(Until::bytes(bytes / BATCHES as u64))?;
    }
    system::settle(&broker.recipe.dir)?;
    let before = size(&mut conn)?;
    let ((), cpu) = broker.cpu_of(|| {
        admin::alter(&mut conn, TOPIC, "min.compaction.lag.ms", "0")?;
        let mut last = (before, clock::now());
        clock::poll_every(Duration::from_millis(100), "compaction", SHRINK_MAX, || {
            let now = size(&mut conn)?;
            if now != last.0 {
                last = (now, clock::now());
            }
            // The newest segment stays as it is.
            Ok(now < before / 4 + (64 << 20) && last.1.elapsed() > Duration::from_secs(3))
        })
    })?;
    Ok(before as f64 / 1e6 / cpu.max(0.01))
}
