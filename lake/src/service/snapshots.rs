//! Maps a table's snapshots to offsets and back: `lipno lake offsets`, `snapshot` and `seek`.
//!
//! Invariant: a snapshot's offsets come from its own summary or manifest list. Called by the HTTP API.

use crate::table::lake::Lake;
use crate::table::no_answer::TableRequestError;
use crate::table::{logs, record};
use lipno_broker::broker::Broker;
use lipno_broker::groups::{self, CommitItem, CommitRequest};
use lipno_broker::topics::TopicEntry;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::iceberg::metadata::{OFFSETS, STARTS, Snapshot, TableMetadata, parse_offsets};
use tiering::read;
use tiering::store::Store;

/// A snapshot, and where it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SnapshotEnd {
    pub snapshot_id: i64,
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    /// The next offset of each partition; all rows of the snapshot are below it.
    pub offsets: BTreeMap<i32, i64>,
}

/// First and next offsets of partitions, as a snapshot has them.
struct OffsetBounds {
    starts: BTreeMap<i32, i64>,
    ends: BTreeMap<i32, i64>,
}

fn parse_bounds(properties: &BTreeMap<String, String>) -> Option<OffsetBounds> {
    let starts = properties.get(STARTS).and_then(|text| parse_offsets(text)).unwrap_or_default();
    let ends = parse_offsets(properties.get(OFFSETS)?)?;
    Some(OffsetBounds { starts, ends })
}

/// A table's snapshots, with the store for reading offsets that the metadata file leaves out.
pub struct SnapshotHistory {
    pub metadata: TableMetadata,
    store: Option<Arc<Store>>,
}

/// The table's history as it is now.
pub async fn history(
    broker: &Broker,
    lake: &Lake,
    topic: &TopicEntry,
) -> Result<SnapshotHistory, TableRequestError> {
    let image = broker.metadata.image();
    let table = image.lake.get(&topic.id).filter(|table| !table.metadata.is_empty());
    let table = table
        .ok_or_else(|| TableRequestError::NotFound(format!("topic {} has no snapshot yet", topic.name)))?;

    let store = lake.store()?;
    let metadata = record::metadata(&store, table).await?;
    Ok(SnapshotHistory { metadata, store: Some(store) })
}

impl SnapshotHistory {
    /// Reads a snapshot's offsets from its summary, or else from its manifest list.
    async fn bounds(&self, snapshot: &Snapshot) -> Result<OffsetBounds, TableRequestError> {
        if let Some(bounds) = parse_bounds(&snapshot.summary) {
            return Ok(bounds);
        }

        let properties = match &self.store {
            Some(store) => read::offsets(store, snapshot).await?,
            None => BTreeMap::new(),
        };
        let not_found = || {
            TableRequestError::NotFound(format!(
                "snapshot {} does not say at which offsets it ends",
                snapshot.snapshot_id
            ))
        };
        parse_bounds(&properties).ok_or_else(not_found)
    }

    async fn end_of(&self, snapshot: &Snapshot) -> Result<SnapshotEnd, TableRequestError> {
        Ok(SnapshotEnd {
            snapshot_id: snapshot.snapshot_id,
            sequence_number: snapshot.sequence_number,
            timestamp_ms: snapshot.timestamp_ms,
            offsets: self.bounds(snapshot).await?.ends,
        })
    }

    /// Where the given snapshot ends, or the current one if none is given.
    pub async fn offsets(&self, snapshot_id: Option<i64>) -> Result<SnapshotEnd, TableRequestError> {
        let found = match snapshot_id {
            Some(id) => self.metadata.snapshots.iter().find(|snapshot| snapshot.snapshot_id == id),
            None => self.metadata.current_snapshot(),
        };
        let found = found.ok_or_else(|| match snapshot_id {
            Some(id) => {
                TableRequestError::NotFound(format!("the table has no snapshot {id}; it may have expired"))
            }
            None => TableRequestError::NotFound("the table has no snapshot yet".into()),
        })?;
        self.end_of(found).await
    }

    /// The oldest remaining snapshot that contains an offset. `gaps` are the partition's offsets that the table never got.
    pub async fn containing(
        &self,
        gaps: &[(i64, i64)],
        partition: i32,
        offset: i64,
    ) -> Result<SnapshotEnd, TableRequestError> {
        let not_found = |why: String| {
            TableRequestError::NotFound(format!(
                "no snapshot has offset {offset} of partition {partition}: {why}"
            ))
        };
        if let Some((from, to)) = gaps.iter().find(|(from, to)| (*from..*to).contains(&offset)) {
            return Err(not_found(format!(
                "the log had lost offsets {from} to {} before they were written to the table",
                to - 1
            )));
        }

        // A binary search works, because offsets only grow.
        let snapshots = &self.metadata.snapshots;
        let mut low = 0;
        let mut high = snapshots.len();
        while low < high {
            let middle = low.midpoint(high);
            let Some(snapshot) = snapshots.get(middle) else { break };
            let ends = self.bounds(snapshot).await?.ends;
            if ends.get(&partition).is_some_and(|end| *end > offset) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        let Some(found) = snapshots.get(low) else {
            return Err(not_found("it is not in the table yet".into()));
        };

        // Rows that `lake.retention.ms` removed are still in older snapshots, until those expire.
        match self.bounds(found).await?.starts.get(&partition) {
            Some(start) if offset < *start => Err(not_found(format!(
                "lake.retention.ms removed rows below offset {start}, and the snapshots that had them have expired"
            ))),
            _ => self.end_of(found).await,
        }
    }
}

/// The offset of the first record at or after a time.
pub async fn offset_of_time(
    broker: &Broker,
    topic: &TopicEntry,
    partition: i32,
    time_ms: i64,
) -> Result<i64, TableRequestError> {
    let absent = || {
        TableRequestError::NotFound(format!(
            "the broker that writes the lake has no replica of partition {partition}"
        ))
    };
    // Unless several brokers share the lake, its one writer reads only its own replicas.
    if broker.metadata.image().shared_lake.is_none() {
        topic.local(partition).ok_or_else(absent)?;
    }

    match logs::offset_of_time(broker, topic, partition, time_ms).await {
        // Records before the log start may also be at or after that time.
        Ok((log_start, Some(offset))) if offset == log_start && log_start > 0 => {
            Err(TableRequestError::NotFound(format!(
                "the log may no longer have the first record of that time: partition {partition} begins at offset {log_start}. \
             Ask with --offset"
            )))
        }
        Ok((_, Some(offset))) => Ok(offset),
        Ok((_, None)) => Err(TableRequestError::NotFound(format!(
            "partition {partition} has no record at or after {time_ms}"
        ))),
        Err(why) => Err(TableRequestError::Unavailable(format!("the time could not be looked up: {why}"))),
    }
}

pub fn no_partition(topic: &TopicEntry, partition: i32) -> TableRequestError {
    TableRequestError::NotFound(format!("topic {} has no partition {partition}", topic.name))
}

/// Sets a group's offsets to a snapshot's end, at whichever broker coordinates it. As with Kafka's own reset, the group
/// must be empty. If the coordinator does not answer, this fails although the offsets may have been set.
pub async fn seek(
    broker: &Arc<Broker>,
    topic: &TopicEntry,
    end: &SnapshotEnd,
    group: String,
) -> Result<(), TableRequestError> {
    let item = |(partition, offset): (&i32, &i64)| CommitItem {
        topic: topic.name.to_string(),
        partition: *partition,
        offset: *offset,
        leader_epoch: -1,
        metadata: String::new(),
    };
    // As an admin client commits: from outside the group, with the default retention, in OffsetCommit version 9 or later.
    let request = CommitRequest {
        generation: -1,
        retention_ms: -1,
        knows_epochs: true,
        items: end.offsets.iter().map(item).collect(),
        ..CommitRequest::default()
    };

    let name = group.clone();
    let code = groups::commit_anywhere(broker, group, request).await;
    if code.is_ok() {
        return Ok(());
    }
    Err(TableRequestError::Refused(format!(
        "the offsets of group {name} were not set (Kafka error code {}). Stop its consumers first; if it has none, try again",
        code.0
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::expire::SnapshotRetention;
    use tiering::iceberg::metadata::SnapshotAppend;

    fn append(n: i64, starts: BTreeMap<i32, i64>) -> SnapshotAppend {
        let offsets = [(0, n * 100), (1, n)].into();
        SnapshotAppend { snapshot_id: n, now_ms: n * 10, offsets, starts, ..SnapshotAppend::default() }
    }

    async fn found(history: &SnapshotHistory, partition: i32, offset: i64) -> Option<i64> {
        history.containing(&[], partition, offset).await.ok().map(|snapshot| snapshot.snapshot_id)
    }

    #[tokio::test]
    async fn snapshots_know_their_offsets() {
        let metadata =
            TableMetadata::new("0a1b2c3d-0000-4000-8000-000000000001", "file:///lake/t", 1, "t", "id");
        let mut history = SnapshotHistory { metadata, store: None };
        assert!(matches!(history.offsets(None).await, Err(TableRequestError::NotFound(_))));

        let keep = SnapshotRetention::default();
        for n in 1..=3 {
            history.metadata = history.metadata.append(&append(n, BTreeMap::new()), None, &keep);
        }
        assert_eq!(history.offsets(Some(2)).await.unwrap().offsets, [(0, 200), (1, 2)].into());
        assert_eq!(history.offsets(None).await.unwrap().snapshot_id, 3);
        for (offset, id) in [(0, Some(1)), (99, Some(1)), (100, Some(2)), (299, Some(3)), (300, None)] {
            assert_eq!(found(&history, 0, offset).await, id, "{offset}");
        }
        assert!(found(&history, 7, 0).await.is_none() && history.offsets(Some(9)).await.is_err());
        let gap = history.containing(&[(90, 110)], 0, 99).await.unwrap_err();
        assert!(matches!(gap, TableRequestError::NotFound(why) if why.contains("lost offsets 90 to 109")));

        // Two commits on, rows below 150 are taken out, and the first snapshots are forgotten.
        history.metadata = history.metadata.append(&append(4, [(0, 150)].into()), None, &keep);
        history.metadata = history.metadata.append(&append(5, BTreeMap::new()), None, &keep);
        assert_eq!(found(&history, 0, 120).await, Some(2), "an older one still has it");
        assert_eq!(found(&history, 0, 399).await, Some(4));
        history.metadata.snapshots.retain(|snapshot| snapshot.snapshot_id > 3);
        assert_eq!(found(&history, 0, 150).await, Some(4));
        let gone = history.containing(&[], 0, 149).await.unwrap_err();
        assert!(matches!(gone, TableRequestError::NotFound(why) if why.contains("below offset 150")));
    }
}
