//! What spans partitions: how each transaction ended, which offsets groups have committed, who led their generations.

use super::world::ensure;
use bytes::Bytes;
use protocol::records::{BatchHeader, HEADER_LEN, Record, RecordIter};
use rules::coordinator::route::OFFSETS_TOPIC;
use rules::groups::coordinator::Entry;
use rules::groups::coordinator::records::parse;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Story {
    /// Transactions whose producer has asked to commit them.
    pub wanted: BTreeSet<i64>,
    /// Whether a transaction committed, and who said so first.
    outcomes: BTreeMap<i64, (bool, String)>,
    /// The position of each offset commit's committed record. No two commits of groups have the same offset.
    commits: BTreeMap<i64, i64>,
    /// The member that was given the partition in each generation of the group that has members.
    pub owners: BTreeMap<i32, String>,
    /// The same by the epochs of the consumer protocol.
    pub consumers: BTreeMap<i32, String>,
    /// Producers that no coordinator knows, and when each began to write.
    pub strays: BTreeMap<i64, u64>,
}

pub fn records<'a>(h: &BatchHeader, batch: &'a [u8]) -> impl Iterator<Item = Record<'a>> + use<'a> {
    RecordIter::new(&batch[HEADER_LEN..], h.records_count).map(|r| r.expect("a whole record"))
}

impl Story {
    /// A batch is committed. Returns the number of its transaction, which is its first value or the offset that it commits.
    pub fn committed(&mut self, topic: &str, h: &BatchHeader, batch: &Bytes) -> Option<i64> {
        let first = records(h, batch).next()?;
        let number = if topic == OFFSETS_TOPIC {
            let entry = parse(&batch.slice_ref(first.key?), Some(&batch.slice_ref(first.value?)));
            let Ok(Entry::Offset { offset: Some(o), .. }) = entry else { return None };
            self.commits.entry(o.offset).or_insert(h.base_offset);
            o.offset
        } else {
            i64::from_be_bytes(*first.value?.first_chunk()?)
        };
        h.is_transactional().then_some(number)
    }

    /// A marker or an answer says how a transaction ended. All must say the same.
    pub fn ended(&mut self, txn: i64, is_commit: bool, who: &str) -> Result<(), String> {
        ensure!(!is_commit || self.wanted.contains(&txn), "transaction {txn} commits without its producer");
        let (first, by) = self.outcomes.entry(txn).or_insert_with(|| (is_commit, who.into()));
        let (commits, aborts) = if is_commit { (who, by.as_str()) } else { (by.as_str(), who) };
        ensure!(
            *first == is_commit,
            "transaction {txn} is torn: committed for {commits}, aborted for {aborts}"
        );
        Ok(())
    }

    /// A client that knew of offset `known` when it asked is told of offset `told`.
    pub fn check_offset(&self, known: Option<i64>, told: Option<i64>) -> Result<(), String> {
        let place = |offset: Option<i64>| self.commits.get(&offset?);
        ensure!(
            told.is_none() || place(told).is_some(),
            "offset {told:?} is shown before its record is committed"
        );
        ensure!(place(told) >= place(known), "the committed offset went back from {known:?} to {told:?}");
        Ok(())
    }
}
