//! Reads the partitions that this broker leads for a person: pages of messages, searches, and counts. The console asks.
//!
//! Invariants:
//! - The caller has checked the reader's rights.
//! - Nothing at or above the high watermark is shown.
//! - A cold topic shows what its consumers get, so also the messages that only its table has.
//! - Reads block although they are async, so they belong on a thread that may wait for the disk.

pub(crate) mod batches;
mod decoder;
mod fields;
mod lane;
mod message;
mod search;
mod tally;

pub use fields::Filter;
pub use message::{Content, Message};
pub use search::any_of;
pub use tally::{Place, Tally, places, tallies};

use crate::broker::Broker;
use decoder::Decoder;
use lane::Lane;
use protocol::ids::TopicId;
use search::Search;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tiering::columns::learn::TopicSchemaSource;

/// How long a search reads before it reports, so that its user sees progress and can stop it.
const SEARCH_MS: i64 = 250;
/// After this time, a page is given although some partitions have not been read.
const PAGE_MS: i64 = 5_000;
/// When waits for a cold topic's table end: while messages are looked for, and while those that were found are read.
const TABLE_MS: i64 = 8_000;
const TABLE_AGAIN_MS: i64 = 14_000;
/// The partitions whose tables are read side by side. Their windows fit the smallest share of memory.
const PREFETCHED_MAX: usize = 12;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Query {
    pub topic: TopicId,
    /// The newest first.
    pub is_backward: bool,
    /// By partition, the first offset to read; when reading backward, the offset after it. It is moved into the log's range.
    pub positions: BTreeMap<i32, i64>,
    /// A message must have one of these, in any case, in its key, value or headers. Empty: any message.
    pub texts: Vec<String>,
    pub limit: usize,
    /// Messages are cut at megabytes, and not at kilobytes.
    pub is_whole: bool,
    /// A message must pass all of these. Older releases neither send nor know this and the next two.
    #[serde(default)]
    pub filters: Vec<Filter>,
    /// Keys and values with a schema are decoded.
    #[serde(default)]
    pub is_decoded: bool,
    /// Keys and values come with their fields.
    #[serde(default)]
    pub has_fields: bool,
}

impl Query {
    /// Whether it may read much to find little.
    pub fn is_search(&self) -> bool {
        !self.texts.is_empty() || !self.filters.is_empty()
    }
}

/// How far one partition was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The log start and the high watermark.
    pub start: i64,
    pub end: i64,
    /// Positions as in `Query`: where this read began, and where the next one goes on.
    pub from: i64,
    pub to: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// Each partition's in the order of their offsets, and partitions merged by timestamp.
    pub messages: Vec<Message>,
    /// Without the partitions that could not be read.
    pub reaches: BTreeMap<i32, Reach>,
    /// Why partitions could not be read.
    pub errors: Vec<String>,
    /// As stored, so before decompression.
    pub bytes_read: u64,
    /// Why some messages were not decoded, so that a search may have missed them.
    #[serde(default)]
    pub undecoded: Option<String>,
    /// False from an older release, which ignores filters.
    #[serde(default)]
    pub knows_filters: bool,
}

impl Page {
    /// Joins the pages of several brokers. Messages beyond `limit` are left for the next page.
    pub fn merged(pages: Vec<Page>, is_backward: bool, limit: usize) -> Page {
        let (mut all, mut lists) = (Page::default(), Vec::new());
        for page in pages {
            all.reaches.extend(page.reaches);
            all.errors.extend(page.errors);
            all.undecoded = all.undecoded.or(page.undecoded);
            all.bytes_read += page.bytes_read;
            lists.push(std::collections::VecDeque::from(page.messages));
        }
        while all.messages.len() < limit {
            let heads = lists.iter().map(|list| list.front().map(|m| m.timestamp));
            let Some(list) = first(heads, is_backward).and_then(|n| lists.get_mut(n)) else { break };
            all.messages.extend(list.pop_front());
        }
        for left in lists.iter().flatten().rev() {
            all.reaches.entry(left.partition).and_modify(|r| r.to = left.offset + i64::from(is_backward));
        }
        all
    }
}

/// The index of the timestamp that is shown next.
fn first(timestamps: impl Iterator<Item = Option<i64>>, is_backward: bool) -> Option<usize> {
    let all = timestamps.enumerate().filter_map(|(n, ms)| Some((ms?, n)));
    if is_backward { all.max() } else { all.min() }.map(|(_, n)| n)
}

/// Searches the partitions. Returns partition and offset of the page's messages, in their order.
async fn pick(
    broker: &Broker,
    q: &Query,
    lanes: &mut [Lane<'_>],
    decoder: &mut Decoder<'_>,
    began_ms: i64,
) -> Vec<(i32, i64)> {
    let mut order = Vec::new();
    let mut has_time = true;

    // In the order in which they will be read.
    let mut longest = Vec::from_iter(lanes.iter().filter(|_| q.limit > 0));
    longest.sort_by_key(|lane| lane.left());
    longest.iter().rev().filter(|lane| lane.prefetch()).take(PREFETCHED_MAX).for_each(drop);

    while order.len() < q.limit {
        // The longest first, so that a search that is cut into many reads goes through all partitions alike.
        let unread = lanes.iter_mut().filter(|lane| has_time && lane.needs_reading());
        if let Some(lane) = unread.max_by_key(|lane| lane.left()) {
            lane.fill(decoder, began_ms + TABLE_MS).await;
            // A step that was given up is no progress to report.
            let time_ms = if q.is_search() && lane.has_moved() { SEARCH_MS } else { PAGE_MS };
            has_time = broker.clock.mono_ms() < began_ms + time_ms;
            continue;
        }

        let next = first(lanes.iter().map(Lane::next_timestamp), q.is_backward);
        let Some(lane) = next.and_then(|n| lanes.get_mut(n)) else { break };
        order.extend(lane.take());
    }
    order
}

/// Reads up to `limit` messages. There may be fewer although the log has more, because a read is bounded in time.
pub async fn read(broker: &Broker, q: &Query, registry: &dyn TopicSchemaSource) -> Page {
    let mut page = Page { knows_filters: true, ..Page::default() };
    let Some(topic) = broker.topics.by_id(q.topic) else {
        return Page { errors: vec!["the topic was deleted".into()], ..page };
    };
    let search = match Search::of(q) {
        Ok(search) => search,
        Err(e) => return Page { errors: vec![format!("the search cannot be used: {e}")], ..page },
    };

    let mut lanes = Vec::new();
    for (partition, position) in &q.positions {
        match topic.led(*partition) {
            Ok(replica) => lanes.push(Lane::new(broker, replica, *position, q, search.as_ref())),
            Err(_) => page.errors.push(format!("partition {partition} has just got another leader")),
        }
    }

    let began_ms = broker.clock.mono_ms();
    let mut decoder = Decoder::new(q.is_decoded.then_some(registry), topic.config.load().lake_format.clone());
    let order = pick(broker, q, &mut lanes, &mut decoder, began_ms).await;

    let mut messages = BTreeMap::new();
    for lane in lanes {
        lane.finish(&mut decoder, began_ms + TABLE_AGAIN_MS, &mut messages, &mut page).await;
    }
    page.messages = order.iter().filter_map(|place| messages.remove(place)).collect();
    page.undecoded = decoder.trouble;
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(partition: i32, reach: Reach, messages: &[(i64, i64)]) -> Page {
        let message = |&(offset, timestamp): &(i64, i64)| Message {
            partition,
            offset,
            timestamp,
            ..Message::default()
        };
        Page {
            messages: messages.iter().map(message).collect(),
            reaches: [(partition, reach)].into(),
            ..Page::default()
        }
    }

    #[test]
    fn what_does_not_fit_a_merged_page_is_where_the_next_one_begins() {
        let reach = |from, to| Reach { start: 0, end: 10, from, to };
        let shown = |all: &Page| Vec::from_iter(all.messages.iter().map(|m| (m.partition, m.offset)));
        let pages = vec![
            page(0, reach(10, 4), &[(9, 50), (7, 20), (5, 60)]),
            page(1, reach(10, 2), &[(8, 40), (3, 30)]),
        ];
        let all = Page::merged(pages, true, 3);
        assert_eq!(shown(&all), [(0, 9), (1, 8), (1, 3)]);
        assert_eq!((all.reaches[&0].to, all.reaches[&1].to), (8, 2));

        let pages =
            vec![page(0, reach(0, 9), &[(1, 10), (4, 40), (6, 41)]), page(1, reach(0, 5), &[(2, 20)])];
        let all = Page::merged(pages, false, 2);
        assert_eq!(shown(&all), [(0, 1), (1, 2)]);
        assert_eq!((all.reaches[&0].to, all.reaches[&1].to), (4, 5));
    }
}
