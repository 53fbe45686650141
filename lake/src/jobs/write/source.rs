//! Where a conversion gets its records: from a replica here, or from what another broker has lent.

use super::loans::LentRange;
use crate::table::progress::append_ms_before;
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::replicas::{Replica, chunk_at};
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;

#[derive(Clone)]
pub enum RangeSource {
    Local(Arc<Replica>),
    Lent(Arc<LentRange>),
}

impl RangeSource {
    pub fn replica(&self) -> Option<&Arc<Replica>> {
        match self {
            RangeSource::Local(replica) => Some(replica),
            RangeSource::Lent(_) => None,
        }
    }

    /// The next whole batches of the offsets [from, to). A lent range is read at once, from its start.
    pub fn chunk_at(&self, from: i64, to: i64) -> Result<Option<Chunk>, LogError> {
        match self {
            RangeSource::Local(replica) => chunk_at(replica, from, to),
            RangeSource::Lent(lent) => Ok((from == lent.offsets.start).then(|| lent.chunk.clone())),
        }
    }

    /// The bytes of the offsets [from, to), counted up to `enough`. A read error is left to the conversion.
    pub fn bytes(&self, from: i64, to: i64, enough: u64) -> u64 {
        match self {
            RangeSource::Local(replica) => replica.reader().available(from, to, enough).unwrap_or(enough),
            RangeSource::Lent(lent) => lent.chunk.bytes.len() as u64,
        }
    }

    /// When the record before `start` was appended; 0 if that is unknown.
    pub fn append_ms_before(&self, start: i64) -> i64 {
        self.replica().map_or(0, |replica| append_ms_before(replica, start))
    }

    /// Whether the records are on a disk of this broker that is nearly full.
    pub fn is_disk_full(&self, broker: &Broker) -> bool {
        let hold_percent = broker.config.lake.hold_free_percent;
        self.replica().is_some_and(|replica| space::must_let_go(&replica.dir().path, hold_percent))
    }
}
