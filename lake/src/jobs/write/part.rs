//! The lake write task's state for a partition that has new records for its table.
//!
//! A *range* is offsets that are converted together; it is *cut* when its end is chosen. A *hole* is offsets that no file covers,
//! such as transaction markers between two files. Consumers of a *cold* topic get its old records from its table. So its files
//! leave no holes, and need a *proof*: a comparison with the log. A *writer term* is a broker's permit to commit files: Raft
//! refuses those that were stored in an earlier one. A table's *generation* rises when it was lost and has *begun again*, empty
//! and at another location.

use super::commits::{RangeFiles, RangeOrigin};
use super::conversions::ConversionOrder;
use super::machine::upload::{PartitionView, UploadMachine};
use crate::table::progress::committed;
use lipno_broker::broker::Broker;
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;
use metadata::lake::owners;
use metadata::{COLD_LEVEL, Image, LakeRows, LakeTable};
use protocol::ids::{BrokerId, LeaderEpoch, TopicId};
use std::sync::Arc;
use std::time::Instant;
use tiering::columns::BadRecords;
use tiering::write::convert::ConvertedRange;

/// The longest wait for a table's first rows, because a user may be looking for them.
const FIRST_MS: i64 = 5_000;

pub struct PartitionUpload {
    /// Takes one range at a time from its cut to its commit.
    pub machine: UploadMachine,
    pub replica: Arc<Replica>,
    /// The leader epoch in which the machine cuts its ranges; none while this broker is not to convert the partition.
    pub epoch: Option<LeaderEpoch>,
    /// The writer term in which the last range was cut.
    pub term: u64,
    /// The table's generation when the machine was made.
    generation: u32,
    /// Append time of the last row, once one was converted.
    pub append_floor_ms: Option<i64>,
    /// When the last range was cut.
    pub began: Instant,
    /// The first offset of the last converted range.
    pub converted_start: i64,
    pub converted_files: RangeFiles,
    /// The offsets that the converted files cover, with their proof; only where files leave no holes.
    rows: Option<LakeRows>,
}

impl PartitionUpload {
    pub fn new(replica: Arc<Replica>, committed: Option<i64>, began: Instant) -> PartitionUpload {
        let machine = UploadMachine::new(committed);
        PartitionUpload {
            machine,
            replica,
            epoch: None,
            term: 0,
            generation: 0,
            append_floor_ms: None,
            began,
            converted_start: 0,
            converted_files: RangeFiles::default(),
            rows: None,
        }
    }

    /// The name of the topic, or the one that it had before it was deleted.
    pub fn known_as(&self, image: &Image) -> Arc<str> {
        let closed = image.closed.get(&self.replica.id.topic);
        closed.map_or_else(|| self.replica.topic.clone(), |closed| closed.name.as_str().into())
    }

    /// Whether files are to leave no hole. Holes remain where records get no row on purpose: each file counts its own.
    fn leaves_no_holes(&self, broker: &Broker, image: &Image) -> bool {
        let bad = broker.topics.by_id(self.replica.id.topic).map(|topic| topic.config.load().lake_format.bad);
        // From the cluster's feature level `COLD_LEVEL` on, Raft notes where files end. A record that cannot be decoded
        // still gets a row with `Raw`, and stops the conversion with `Suspend`; the other policies leave it out of the
        // table.
        image.level >= COLD_LEVEL && matches!(bad, Some(BadRecords::Raw | BadRecords::Suspend))
    }

    /// The conversion of the offsets [start, to).
    pub fn order(
        &self,
        broker: &Broker,
        image: &Image,
        table: &LakeTable,
        start: i64,
        to: i64,
    ) -> ConversionOrder {
        let replica = self.replica.clone();
        let id = replica.id;

        // To leave no hole, the files cover the offsets from where the committed files end (`rows_end`). That may be
        // before the table's next offset (`offsets`), which also passes offsets without rows.
        let follows =
            table.offsets.get(&id.partition.0) == Some(&start) && self.leaves_no_holes(broker, image);
        let base = table.rows_end.get(&id.partition.0).copied().filter(|_| follows).unwrap_or(start);

        // Append times must not go back. If several brokers write the lake, Raft has that of the last row.
        let append_floor_ms = owners::last_append_ms(image, id).or(self.append_floor_ms);
        let location = table.location.clone();
        let needs_proof = image.cold.contains_key(&id.topic);
        ConversionOrder { replica, base, start, to, needs_proof, append_floor_ms, location }
    }

    /// Moves the files and the proof out of the result of a conversion, and keeps them for the commit. A proof is
    /// recorded as the first offset of each leader epoch in the range.
    pub fn take_result(&mut self, broker: &Broker, converted: &mut ConvertedRange) {
        let rows = LakeRows {
            base: converted.covers.start,
            end: converted.covers.end,
            proof: converted
                .proof
                .take()
                .map(|starts| starts.iter().map(|start| (start.epoch, start.offset)).collect()),
        };
        self.rows = Some(rows).filter(|_| self.leaves_no_holes(broker, &broker.metadata.image()));
        self.append_floor_ms = Some(converted.append_floor_ms);
        self.converted_start = converted.start;
        self.converted_files = RangeFiles {
            data: std::mem::take(&mut converted.data),
            dead_letters: std::mem::take(&mut converted.dead),
        };
    }

    /// What the commit of the converted range carries besides its offsets.
    pub fn origin(&self, image: &Image) -> RangeOrigin {
        // Raft needs the time only if another broker, whose replica has other append times, may write the next rows.
        let append_ms = self.append_floor_ms.filter(|_| image.shared_lake.is_some());
        RangeOrigin {
            epoch: self.epoch,
            term: self.term,
            generation: self.generation,
            append_ms,
            rows: self.rows.clone(),
        }
    }

    /// Between two ranges, takes over a new leader epoch, a new replica and other brokers' commits, and drops a range end that
    /// was chosen earlier. Returns false if the replica has moved away, so that nothing is left to do.
    pub fn follow(&mut self, image: &Image, me: BrokerId, topic: Option<&Arc<TopicEntry>>) -> bool {
        if !self.machine.is_idle() {
            return true;
        }
        if let Some(topic) = topic {
            let Some(replica) = topic.local(self.replica.id.partition.0) else { return false };
            self.replica = replica.clone();
        }

        // The leader epoch, if this broker is to convert: as the leader, or in place of one that does not write the
        // lake.
        let epoch = owners::converts(image, me, self.replica.id);
        // The replica may still truncate its log until it has confirmed that it agrees with this epoch's leader.
        let epoch = epoch.filter(|epoch| self.replica.confirmed_epoch() == Some(epoch.0));

        let committed = committed(image, self.replica.id);
        let generation = image.lake.get(&self.replica.id.topic).map_or(0, |table| table.generation);
        let is_new_table = std::mem::replace(&mut self.generation, generation) != generation;
        if is_new_table {
            self.append_floor_ms = None;
        }

        if is_new_table || epoch != self.epoch || committed > self.machine.committed() {
            self.machine = UploadMachine::new(committed);
            self.epoch = epoch;
        }
        true
    }
}

/// The partition epoch of a cold partition that gets a new replica. That begins at the table's end, so the table should catch up.
pub fn cold_move_epoch(image: &Image, id: protocol::ids::TopicPartition) -> Option<i32> {
    image
        .open_cold(id)
        .and(image.partition(id))
        .filter(|partition| !partition.adding.is_empty())
        .map(|partition| partition.partition_epoch)
}

/// How long a topic's records may wait for more before they are converted.
pub fn wait_ms(image: &Image, topic: TopicId, view: &PartitionView) -> i64 {
    let has_no_rows = image.lake.get(&topic).is_none_or(|table| table.offsets.is_empty());
    if has_no_rows { view.interval_ms.min(FIRST_MS) } else { view.interval_ms }
}
