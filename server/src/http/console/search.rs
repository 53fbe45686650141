//! Goes on with a search of messages in the topic's live table, where the log would take long. `lipno-sql` reads compressed columns
//! on all cores, and names the places; the messages themselves come from the log.
//!
//! Invariant: the table is asked only if it has every byte of every committed record that the log still has.

use super::Console;
use super::messages::gather;
use crate::http::auth::rights::Caller;
use lipno_broker::browse::{self, Page, Query};
use lipno_broker::lake::wants;
use lipno_broker::topics::TopicEntry;
use serde::Deserialize;
use std::collections::BTreeMap;
use tiering::columns::BadRecords;

/// With fewer offsets left, the log is quick enough.
const OFFSETS_MIN: i64 = 100_000;
const PARTITIONS_MAX: usize = 200;
pub const NOTE: &str =
    "older messages were searched in the topic's table with SQL; it has none of aborted transactions";

#[derive(Deserialize)]
struct Found {
    rows: Vec<(String, String)>,
}

fn table(console: &Console, topic: &TopicEntry) -> Option<String> {
    let (image, config) = (console.broker.metadata.image(), topic.config.load());
    let is_whole = wants(topic)
        && config.lake_format.raw
        && config.lake_format.bad == BadRecords::Raw
        && config.lake_retention_ms < 0;
    image
        .lake
        .get(&topic.id)
        .filter(|table| is_whole && !table.dropped && table.gaps.is_empty())
        .map(|table| table.table.clone())
}

/// `ranges` are by partition. The rows of a partition come with the newest first, because its append times never go back.
fn statement(table: &str, query: &Query, ranges: &BTreeMap<i32, (i64, i64)>) -> String {
    let range = |(partition, (from, to)): (&i32, &(i64, i64))| {
        format!("kafka_partition = {partition} AND kafka_offset >= {from} AND kafka_offset < {to}")
    };
    let ranges = Vec::from_iter(ranges.iter().map(range)).join(" OR ");
    format!(
        "SELECT kafka_partition, kafka_offset FROM \"{table}\" WHERE ({ranges}) AND lipno_record_matches(kafka_key, kafka_value, kafka_headers, '{}') \
         ORDER BY kafka_append_time DESC, kafka_offset DESC LIMIT {}",
        browse::any_of(&query.texts).replace('\'', "''"),
        query.limit
    )
}

/// `None` if the log is to be read, also after any failure.
pub(super) async fn page(
    console: &Console,
    caller: &Caller,
    topic: &TopicEntry,
    query: &Query,
) -> Option<Page> {
    let is_possible = query.is_backward
        && !query.texts.is_empty()
        && query.positions.len() <= PARTITIONS_MAX
        && console.sql.why_not().is_none();
    let table = table(console, topic).filter(|_| is_possible)?;
    let mut page = gather(console, topic, &Query { limit: 0, texts: Vec::new(), ..query.clone() }).await;
    let ranges = BTreeMap::from_iter(
        page.reaches.iter().map(|(partition, reach)| (*partition, (reach.start, reach.from))),
    );
    if !page.errors.is_empty() || ranges.values().map(|(from, to)| to - from).sum::<i64>() < OFFSETS_MIN {
        return None;
    }
    // Rows from a time with `lake.format=typed` have no values.
    let whole =
        format!("SELECT kafka_partition, kafka_offset FROM \"{table}\" WHERE kafka_value IS NULL LIMIT 1");
    let ask = async |sql: &str| {
        serde_json::from_str::<Found>(
            &console.sql.query(&caller.who, sql, Some("this only reads"), query.limit).await.ok()?,
        )
        .ok()
    };
    ask(&whole).await.filter(|found| found.rows.is_empty())?;
    let rows = ask(&statement(&table, query, &ranges)).await?.rows;
    let places = rows
        .iter()
        .map(|(partition, offset)| partition.parse().ok().zip(offset.parse().ok()))
        .collect::<Option<Vec<(i32, i64)>>>()?;
    for (partition, offset) in &places {
        let one = Query {
            is_backward: false,
            positions: [(*partition, *offset)].into(),
            texts: Vec::new(),
            limit: 1,
            ..query.clone()
        };
        let read = Some(gather(console, topic, &one).await).filter(|read| read.errors.is_empty())?;
        // Compaction may have removed it from the log.
        page.messages.extend(read.messages.into_iter().filter(|message| message.offset == *offset));
        page.reaches.entry(*partition).and_modify(|reach| reach.to = *offset);
    }
    if places.len() < query.limit {
        page.reaches.values_mut().for_each(|reach| reach.to = reach.start);
    }
    Some(page)
}
