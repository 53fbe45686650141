//! Series of what comes and goes: topics, partitions, groups. They are made of what there is when somebody asks, so
//! that nothing of a deleted topic or group is left, and nothing is kept for it.
//!
//! Invariant: the lines of one metric stand together. Called by the HTTP listener.

use crate::broker::Broker;
use crate::groups::Call;
use crate::lake::Lake;
use crate::lake::columns::of_table;
use crate::lake::status::crowded;
use crate::metrics::table::{self, Metric};
use crate::replicas::TopicEntry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tiering::typed::Columns;

type Pick = fn(&TopicEntry) -> &AtomicU64;

const TOPIC_COUNTERS: [(&Metric, Pick); 4] = [
    (&table::TOPIC_BYTES_IN, |t| &t.counters.bytes_in),
    (&table::TOPIC_RECORDS_IN, |t| &t.counters.records_in),
    (&table::TOPIC_BYTES_OUT, |t| &t.counters.bytes_out),
    (&table::TOPIC_RECORDS_OUT, |t| &t.counters.records_out),
];

/// What went through each topic.
pub fn topics(out: &mut String, all: &[Arc<TopicEntry>]) {
    for (metric, pick) in TOPIC_COUNTERS {
        metric.begin(out);
        for t in all {
            metric.line(out, &[&t.name], pick(t).load(Ordering::Relaxed));
        }
    }
}

/// Size of each log, and what of it the lake lacks.
pub fn partitions(out: &mut String, broker: &Broker, all: &[Arc<TopicEntry>]) {
    table::LOG_SIZE.begin(out);
    for t in all {
        for p in &t.partitions {
            table::LOG_SIZE.line(out, &[&t.name, &p.id.partition.0.to_string()], p.reader().size());
        }
    }
    table::LAKE_LAG.begin(out);
    let image = broker.metadata.image();
    for t in all {
        for p in &t.partitions {
            let Some(n) = crate::lake::view::lag(&image, t, p) else { continue };
            table::LAKE_LAG.line(out, &[&t.name, &p.id.partition.0.to_string()], n);
        }
    }
}

/// Typed columns of each table, and what they lack.
pub fn columns(out: &mut String, broker: &Broker, lake: &Lake, all: &[Arc<TopicEntry>]) {
    let image = broker.metadata.image();
    let tables: Vec<_> = all.iter().filter_map(|t| Some((t, of_table(image.lake.get(&t.id)?)))).collect();
    type Count = fn(&Lake, &TopicEntry, &Columns) -> usize;
    let series: [(&Metric, Count); 3] = [
        (&table::LAKE_COLUMNS, |_, _, c| c.living().count()),
        (&table::LAKE_COLUMNS_INCOMPLETE, |_, _, c| c.living().filter(|c| c.is_open).count()),
        (&table::LAKE_KEYS_WITHOUT_COLUMN, crowded),
    ];
    for (metric, count) in series {
        metric.begin(out);
        for (topic, columns) in &tables {
            metric.line(out, &[&topic.name], count(lake, topic, columns));
        }
    }
}

/// How far each group is behind.
pub async fn groups(out: &mut String, broker: &Broker) {
    let Ok(all) = broker.groups.ask(|reply| Call::AllOffsets { reply }).await else { return };
    let metric = &table::CONSUMER_LAG;
    metric.begin(out);
    for (group, offsets) in all {
        for (topic, partition, o) in offsets {
            let Some(replica) = broker.replicas.partition(&topic, partition) else { continue };
            let ends = replica.ends();
            // Some clients commit what ListOffsets takes: -1 for the end, -2 for the beginning.
            let next = if o.offset == -1 { ends.high_watermark } else { o.offset.max(ends.log_start) };
            let lag = (ends.high_watermark - next).max(0);
            metric.line(out, &[&group, &topic, &partition.to_string()], lag);
        }
    }
}
