//! The lake write task's state for a partition that has new records for its table.

use super::commits::Origin;
use super::conversions::Order;
use super::machine::upload::{UploadMachine, View};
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
use tiering::iceberg::manifest::DataFile;
use tiering::write::convert::Converted;

/// The longest wait for a table's first rows, because a user may be looking for them.
const FIRST_MS: i64 = 5_000;

pub struct Part {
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
    pub began: Instant,
    /// Where the converted range starts, its files, and those of its dead letters.
    pub converted: (i64, Vec<DataFile>, Vec<DataFile>),
    rows: Option<LakeRows>,
}

impl Part {
    pub fn new(replica: Arc<Replica>, committed: Option<i64>, began: Instant) -> Part {
        let machine = UploadMachine::new(committed);
        Part {
            machine,
            replica,
            epoch: None,
            term: 0,
            generation: 0,
            append_floor_ms: None,
            began,
            converted: (0, vec![], vec![]),
            rows: None,
        }
    }

    /// The name of the topic, or the one that it had before it was deleted.
    pub fn known_as(&self, image: &Image) -> Arc<str> {
        let closed = image.closed.get(&self.replica.id.topic);
        closed.map_or_else(|| self.replica.topic.clone(), |closed| closed.name.as_str().into())
    }

    /// Whether files are to leave no hole. They do where records get no row on purpose, because each file counts its own.
    fn tiles(&self, broker: &Broker, image: &Image) -> bool {
        let bad = broker.topics.by_id(self.replica.id.topic).map(|t| t.config.load().lake_format.bad);
        image.level >= COLD_LEVEL && matches!(bad, Some(BadRecords::Raw | BadRecords::Suspend))
    }

    /// The conversion of the offsets [start, to).
    pub fn order(&self, broker: &Broker, image: &Image, table: &LakeTable, start: i64, to: i64) -> Order {
        let (replica, id) = (self.replica.clone(), self.replica.id);
        let follows = table.offsets.get(&id.partition.0) == Some(&start) && self.tiles(broker, image);
        let base = table.rows_end.get(&id.partition.0).copied().filter(|_| follows).unwrap_or(start);
        let append_floor_ms = owners::last_append_ms(image, id).or(self.append_floor_ms);
        let (location, needs_proof) = (table.location.clone(), image.cold.contains_key(&id.topic));
        Order { replica, base, start, to, needs_proof, append_floor_ms, location }
    }

    /// Takes the files and the proof out of the result of that conversion.
    pub fn take(&mut self, broker: &Broker, c: &mut Converted) {
        let rows = LakeRows { base: c.covers.start, end: c.covers.end, proof: c.proof.take() };
        self.rows = Some(rows).filter(|_| self.tiles(broker, &broker.metadata.image()));
        self.append_floor_ms = Some(c.append_floor_ms);
        self.converted = (c.start, std::mem::take(&mut c.data), std::mem::take(&mut c.dead));
    }

    /// What the commit of the converted range carries besides its offsets.
    pub fn origin(&self, image: &Image) -> Origin {
        let append_ms = self.append_floor_ms.filter(|_| image.shared_lake.is_some());
        Origin {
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
        let epoch = owners::converts(image, me, self.replica.id);
        // The replica applies an image a moment later, and may be truncating its log until then.
        let epoch = epoch.filter(|e| self.replica.confirmed_epoch() == Some(e.0));
        let committed = committed(image, self.replica.id);
        let generation = image.lake.get(&self.replica.id.topic).map_or(0, |t| t.generation);
        let is_new_table = std::mem::replace(&mut self.generation, generation) != generation;
        if is_new_table {
            self.append_floor_ms = None;
        }
        if is_new_table || epoch != self.epoch || committed > self.machine.committed() {
            (self.machine, self.epoch) = (UploadMachine::new(committed), epoch);
        }
        true
    }
}

/// The partition epoch of a cold partition that gets a new replica. That begins at the table's end, so the table should catch up.
pub fn move_of(image: &Image, id: protocol::ids::TopicPartition) -> Option<i32> {
    image.open_cold(id).and(image.partition(id)).filter(|p| !p.adding.is_empty()).map(|p| p.partition_epoch)
}

/// How long a topic's records may wait for more before they are converted.
pub fn wait_ms(image: &Image, topic: TopicId, view: &View) -> i64 {
    match image.lake.get(&topic).is_none_or(|l| l.offsets.is_empty()) {
        true => view.interval_ms.min(FIRST_MS),
        false => view.interval_ms,
    }
}
