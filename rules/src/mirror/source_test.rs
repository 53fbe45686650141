//! A model of one partition at the source: transactions, gaps, deletions, truncations, and answers as a broker gives them.

use super::SourceBounds;
use bytes::Bytes;
use protocol::Records;
use protocol::message::k01_fetch::response::{AbortedTransaction, PartitionData};
use protocol::records::{BatchBuilder, Codec, Marker, NewRecord};
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    /// By the marker at this offset.
    Aborted(i64),
    Open,
}

struct ModelBatch {
    offsets: Range<i64>,
    bytes: Bytes,
    /// Empty for a marker.
    values: Vec<String>,
    producer: i64,
    fate: Fate,
}

#[derive(Default)]
pub struct ModelSource {
    batches: Vec<ModelBatch>,
    pub start: i64,
    pub end: i64,
    /// Makes each value another one, also after a truncation.
    written: u64,
}

impl ModelSource {
    fn push(&mut self, bytes: Bytes, values: Vec<String>, producer: i64, fate: Fate) {
        let offsets = self.end..self.end + values.len().max(1) as i64;
        self.end = offsets.end;
        self.batches.push(ModelBatch { offsets, bytes, values, producer, fate });
    }

    /// Producer 0 has no transactions.
    pub fn produce(&mut self, producer: i64, count: usize, codec: Codec) {
        let values = Vec::from_iter((0..count).map(|index| format!("{}.{index}", self.written)));
        self.written += 1;

        let batch = BatchBuilder::new(codec).placed(self.end, 7).producer(producer, 0, 0);
        let mut batch = if producer > 0 { batch.transactional() } else { batch };
        values.iter().for_each(|value| {
            batch.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() })
        });
        self.push(
            batch.finish().unwrap(),
            values,
            producer,
            if producer > 0 { Fate::Open } else { Fate::Committed },
        );
    }

    pub fn end_transaction(&mut self, producer: i64, is_commit: bool) {
        let fate = if is_commit { Fate::Committed } else { Fate::Aborted(self.end) };
        let open =
            self.batches.iter_mut().filter(|batch| batch.producer == producer && batch.fate == Fate::Open);
        open.for_each(|batch| batch.fate = fate);

        let marker = Marker { is_commit, coordinator_epoch: 0 }.batch(producer, 0, 0).unwrap();
        self.push(
            [&self.end.to_be_bytes(), &marker[8..]].concat().into(),
            Vec::new(),
            producer,
            Fate::Committed,
        );
    }

    pub fn last_stable(&self) -> i64 {
        let open = self.batches.iter().find(|batch| batch.fate == Fate::Open);
        open.map_or(self.end, |batch| batch.offsets.start).max(self.start)
    }

    /// Drops the last batches, as an unclean election does, but no end of a transaction.
    pub fn truncate(&mut self, most: usize) {
        let start = self.start;
        for _ in 0..most {
            let last = self.batches.pop_if(|batch| batch.producer == 0 && batch.offsets.start >= start);
            self.end = last.map_or(self.end, |batch| batch.offsets.start);
        }
    }

    pub fn committed(&self) -> BTreeMap<i64, String> {
        let committed = self.batches.iter().filter(|batch| batch.fate == Fate::Committed);
        committed.flat_map(|batch| batch.offsets.clone().zip(batch.values.iter().cloned())).collect()
    }

    /// Up to `most` batches and a part of the next.
    pub fn fetch(&self, offset: i64, most: usize) -> Result<PartitionData, SourceBounds> {
        if !(self.start..=self.end).contains(&offset) {
            return Err(SourceBounds { start: self.start, end: self.end });
        }

        let last_stable = self.last_stable();
        let mut due = self
            .batches
            .iter()
            .filter(|batch| batch.offsets.end > offset && batch.offsets.end <= last_stable);
        let mut bytes = Vec::from_iter(due.by_ref().take(most).flat_map(|batch| batch.bytes.clone()));
        bytes.extend(due.next().iter().flat_map(|batch| &batch.bytes[..batch.bytes.len() - 3]));

        // By the offset of its marker, the first batch of each aborted transaction.
        let mut aborted = BTreeMap::new();
        for batch in &self.batches {
            if let Fate::Aborted(marker) = batch.fate
                && marker >= offset
            {
                aborted.entry(marker).or_insert(AbortedTransaction {
                    producer_id: batch.producer,
                    first_offset: batch.offsets.start,
                });
            }
        }

        Ok(PartitionData {
            high_watermark: self.end,
            last_stable_offset: last_stable,
            log_start_offset: self.start,
            aborted_transactions: Some(aborted.into_values().collect()),
            records: Some(Records::Bytes(bytes.into())),
            ..PartitionData::default()
        })
    }
}
