//! Tells the files of a history that a restore has abandoned from ordinary orphans.
//!
//! Replication or a backup can bring such a file long after the restore. New records have its offsets by then, so it looks
//! like a replaced file, although it has the only copy of its rows. Their leader epochs tell them apart, because a restore
//! skips epochs, and leaves a note in the table's folder of where it did.
//!
//! A *restore* makes a new cluster from a *save*, a copy of the old one's metadata. The rows that it leaves out are *abandoned*.

use crate::LakeError::{self, Damaged};
use crate::Reason;
use crate::arrange::input::{self, DataFileFooter};
use crate::arrange::partition::partitions_and_offsets;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::layout::{self, ArrangedFileName, Day, OrderedFileName};
use crate::read::METADATA_BYTES_MAX;
use crate::schema::{LEADER_EPOCH, OFFSET, PARTITION};
use crate::store::{ListedObject, Store};
use crate::write::parquet::TOPIC_ID;
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};

/// From `offset` on, a partition's records have at least `leader_epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    /// The first epoch of the earlier restores that this one has undone. Their records are abandoned at any offset.
    pub undone_epoch: Option<i32>,
}

impl RestorePoint {
    /// Whether this restore has abandoned a record of its partition: one from before the restore whose offset was given to
    /// a new record, or one that followed an undone restore.
    fn abandons(&self, offset: i64, leader_epoch: i32) -> bool {
        let is_before_restore = leader_epoch < self.leader_epoch;
        let is_undone = self.undone_epoch.is_some_and(|undone| undone <= leader_epoch);
        is_before_restore && (self.offset <= offset || is_undone)
    }
}

/// The points of all restores that have led to one table.
#[derive(Serialize, Deserialize)]
pub struct RestorePoints {
    pub topic: String,
    /// The time of the last restore.
    pub at_ms: i64,
    pub points: Vec<RestorePoint>,
}

impl RestorePoints {
    pub fn empty(topic: TopicId) -> RestorePoints {
        RestorePoints { topic: topic.to_string(), at_ms: 0, points: Vec::new() }
    }

    /// Reads the note in a table's folder. It has no points for a topic that was never restored.
    pub async fn read(store: &Store, location: &str, topic: TopicId) -> Result<RestorePoints, LakeError> {
        let path = layout::restore_note(location);
        let empty = RestorePoints::empty(topic);
        let Some(bytes) = store.get(&path, METADATA_BYTES_MAX).await? else { return Ok(empty) };

        let note: RestorePoints = serde_json::from_slice(&bytes).map_err(|e| {
            Damaged(Reason::new(
                format!("{}: {e}. Delete it once no file of the old cluster can arrive", store.uri(&path)),
                e,
            ))
        })?;
        Ok(if note.topic == empty.topic { note } else { empty })
    }

    pub async fn write(&self, store: &Store, location: &str) -> Result<(), LakeError> {
        let path = layout::restore_note(location);
        let bytes = serde_json::to_vec(self).map_err(LakeError::damaged)?;

        store.put_over(&path, bytes.into()).await?;
        Ok(store.make_durable(&[&path]).await?)
    }
}

/// What the rows of a table in a restored cluster have in common.
pub struct TableHistory {
    pub restores: RestorePoints,
    /// The ids of its topic, and of those from whose tables a repair has copied files.
    pub topics: Vec<String>,
    /// How many partitions the topic has; `None` if it is deleted.
    pub partitions: Option<i32>,
}

impl TableHistory {
    /// Whether a record, in a file of this day, may belong to an abandoned history and not to this one.
    fn lacks_record(&self, day: Day, partition: i32, offset: i64, leader_epoch: i32) -> bool {
        let mut points = self.restores.points.iter().filter(|point| point.partition == partition);
        points.any(|point| point.abandons(offset, leader_epoch)) || self.may_lack_partition(day, partition)
    }

    /// Both clusters may add a partition after the save, and then give it the same epochs. Only time tells their files apart.
    fn may_lack_partition(&self, day: Day, partition: i32) -> bool {
        let is_added = self.restores.points.iter().all(|point| point.partition != partition);
        if !is_added {
            return false;
        }

        let may_predate_restore = day <= Day::of_ms(self.restores.at_ms);
        let is_unknown_to_topic = self.partitions.is_some_and(|count| partition >= count);
        may_predate_restore || is_unknown_to_topic
    }

    /// Whether an object may have abandoned rows. The name of a file with one partition's rows in the order of their offsets may
    /// tell. Shared files (of several partitions) and arranged ones (in the user's order) are read.
    pub async fn abandons(&self, store: &Store, object: &ListedObject) -> Result<bool, LakeError> {
        let name = OrderedFileName::parse(&object.path);
        let day = name.map(|name| name.day).or_else(|| Some(ArrangedFileName::parse(&object.path)?.day));
        let Some(day) = day else { return Ok(false) };

        // Without points the topic is newer than the restore, and may have got the folder of one that no save names.
        if let Some(name) = name
            && !name.is_shared()
            && !self.restores.points.is_empty()
        {
            // The name has the leader epoch of the file's last batch, so the last record is judged.
            let last_offset = name.end.saturating_sub(1);
            return Ok(self.lacks_record(day, name.partition, last_offset, name.leader_epoch));
        }

        match self.lacks_rows_of(store, object, day).await {
            // It is gone, or still arriving. An unreadable file that exists counts as abandoned.
            Err(Damaged(_)) => Ok(store.size_of(&object.path).await?.is_some()),
            verdict => verdict,
        }
    }

    /// Reads a data file to find out whether it is of another topic, or has a row that this history lacks.
    async fn lacks_rows_of(&self, store: &Store, object: &ListedObject, day: Day) -> Result<bool, LakeError> {
        let file =
            DataFile { path: store.uri(&object.path), bytes: object.bytes as i64, ..DataFile::default() };
        let footer = DataFileFooter::read(store, &file).await?;

        let is_foreign = footer.pair(TOPIC_ID).is_some_and(|id| self.topics.iter().all(|own| own != id));
        if is_foreign || self.restores.points.is_empty() {
            return Ok(is_foreign);
        }

        // Row by row, because partitions differ in their epochs, and an arranged file has only some rows of the offsets that its
        // footer names.
        let mut lacks_any = false;
        let mut check_batch = |batch: &RecordBatch| {
            let epochs =
                batch.column_by_name(LEADER_EPOCH).and_then(|column| column.as_primitive_opt::<Int32Type>());
            let epochs = epochs.ok_or_else(|| input::damaged(&file, "it has no leader epochs"))?;

            let mut rows = partitions_and_offsets(batch)?.zip(epochs.values());
            lacks_any |=
                rows.any(|(record, epoch)| self.lacks_record(day, record.partition, record.offset, *epoch));
            Ok(())
        };
        footer
            .columns(store, &file, &[PARTITION, OFFSET, LEADER_EPOCH].map(id_by_name), &mut check_batch)
            .await?;
        Ok(lacks_any)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_lacks_passed_offsets_undone_epochs_and_later_partitions() {
        let point = RestorePoint { partition: 0, offset: 200, leader_epoch: 2000, undone_epoch: Some(1000) };
        let restores = RestorePoints { topic: String::new(), at_ms: 0, points: vec![point] };
        let history = TableHistory { restores, topics: Vec::new(), partitions: Some(2) };

        assert!(!history.lacks_record(Day(1), 0, 199, 3));
        assert!(history.lacks_record(Day(1), 0, 200, 3));
        assert!(!history.lacks_record(Day(1), 0, 200, 2000));
        assert!(history.lacks_record(Day(1), 0, 100, 1000));
        assert!(!history.lacks_record(Day(1), 1, 500, 0));
        assert!(history.lacks_record(Day(0), 1, 500, 0));
        assert!(history.lacks_record(Day(1), 2, 0, 0));
    }
}
