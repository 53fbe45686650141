//! What a topic's configs ask of its table, as far as several jobs must know.
//!
//! A *layout* is the partition spec and sort order that the user has chosen for a table.

use lipno_broker::broker::Broker;
use metadata::ARRANGE_LEVEL;
use protocol::ids::TopicId;
use tiering::columns::{BadRecords, Columns};
use tiering::iceberg::ledger::TableLayout;

/// A state table's replaced files and older versions stay for this long, because each version may be a copy of the whole table.
pub(crate) const LATEST_KEPT_MS: i64 = 3_600_000;

/// Whether a topic is to have a state table, with the latest row of each key.
pub(crate) fn wants_latest(broker: &Broker, topic: TopicId) -> bool {
    broker.topics.by_id(topic).is_some_and(|entry| entry.config.load().lake_latest.is_some())
}

/// Whether a topic's partitions may share files. They may not if bad records are dropped or become dead letters, because those
/// are counted per file of a partition.
pub fn may_share(broker: &Broker, topic: TopicId) -> bool {
    let entry = broker.topics.by_id(topic);
    entry.is_some_and(|entry| entry.config.load().lake_format.bad == BadRecords::Raw)
}

/// The layout that a topic's configs ask of a table with these columns; `None` if the topic is gone. The error says why there is
/// none yet.
pub(crate) fn layout(
    broker: &Broker,
    topic: TopicId,
    columns: &Columns,
) -> Option<Result<TableLayout, String>> {
    let config = broker.topics.by_id(topic)?.config.load_full();
    if !config.lake_layout.is_empty() && !broker.metadata.image().supports(ARRANGE_LEVEL) {
        let why =
            format!("it needs metadata level {ARRANGE_LEVEL}: upgrade all brokers, and remove level.max");
        return Some(Err(why));
    }

    let layout = config.lake_layout.layout(columns);
    if config.lake_format.typed {
        return Some(layout);
    }
    Some(layout.map_err(|why| format!("{why}. With lake.format=raw, it gets no typed columns")))
}

/// The layout that a commit makes the default; `None` if that stays.
pub(crate) fn layout_to_commit(broker: &Broker, topic: TopicId, columns: &Columns) -> Option<TableLayout> {
    // While the wanted layout waits for its columns, one without partitions may have to stand in, because the old spec keeps
    // those columns from changing their types.
    let interim = || broker.topics.by_id(topic)?.config.load().lake_layout.interim(columns);
    layout(broker, topic, columns)?.ok().or_else(interim)
}
