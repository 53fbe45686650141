//! DataFusion's fair pool, with a quarter more for the merges of sorts.
//!
//! A sort fills the pool before it spills, and needs room to merge what it has in order to spill it. Without that room it fails,
//! although it is about to free all of its memory.

use datafusion::common::Result;
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryPool, MemoryReservation};
use std::fmt;

#[derive(Debug)]
pub struct Pool {
    fair: FairSpillPool,
    bytes_max: usize,
}

impl Pool {
    pub fn new(bytes: usize) -> Pool {
        Pool { fair: FairSpillPool::new(bytes), bytes_max: bytes.saturating_add(bytes / 4) }
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fair.fmt(f)
    }
}

impl MemoryPool for Pool {
    fn name(&self) -> &str {
        self.fair.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.fair.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.fair.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.fair.grow(reservation, bytes);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        self.fair.shrink(reservation, bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        // DataFusion tells its consumers apart only by their names.
        let name = reservation.consumer().name();
        let is_merge = name.starts_with("ExternalSorterMerge") || name.starts_with("SortPreservingMerge");
        if is_merge && self.reserved().saturating_add(bytes) <= self.bytes_max {
            self.grow(reservation, bytes);
            return Ok(());
        }
        self.fair.try_grow(reservation, bytes)
    }

    fn reserved(&self) -> usize {
        self.fair.reserved()
    }
}
