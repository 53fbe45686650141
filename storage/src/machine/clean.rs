//! Compaction's decisions: which segments to clean, and which records stay (KIP-58, KIP-98, KIP-354, KIP-534).
//!
//! Invariants:
//! - The newest record of a key stays; a tombstone stays until its delete horizon.
//! - Nothing at or above `below` is cleaned.
//! - A marker stays while any record of its transaction does, and then as long as a tombstone.
//! - The last batch of an active producer stays, if only as an empty batch.
//!
//! Called by `clean`, which does the reading and writing.

use protocol::records::BatchHeader;
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// The configs of a topic that compaction needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanConfig {
    /// `min.cleanable.dirty.ratio`, in thousandths.
    pub min_dirty_permille: u32,
    /// `min.compaction.lag.ms`
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`
    pub max_lag_ms: i64,
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
}

/// One segment, oldest first.
#[derive(Clone, Copy, Debug)]
pub struct SegmentFacts {
    pub end_offset: i64,
    pub size: u64,
    /// When its first record was appended, and the largest timestamp of its records; `None` if not known.
    pub oldest_ms: Option<i64>,
    pub newest_ms: Option<i64>,
    /// Closed and complete on disk.
    pub is_cleanable: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct CleanInput {
    pub now_ms: i64,
    /// Nothing at or above this offset is cleaned: the last stable offset, what is durable, what the lake still needs.
    pub below: i64,
    /// Below this offset each key already occurs once.
    pub cleaned_to: i64,
    pub log_start: i64,
}

/// The first `segments` are rewritten; keys are looked for from `first_dirty` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    pub segments: usize,
    pub first_dirty: i64,
    pub end: i64,
}

pub fn plan(segments: &[SegmentFacts], i: &CleanInput, c: &CleanConfig) -> Option<Plan> {
    let age = |s: &SegmentFacts| s.newest_ms.map(|t| i.now_ms.saturating_sub(t));
    let is_ripe = |s: &&SegmentFacts| {
        let is_old = c.min_lag_ms <= 0 || age(s).is_some_and(|a| a > c.min_lag_ms);
        s.is_cleanable && s.end_offset <= i.below && is_old
    };
    let ripe: Vec<&SegmentFacts> = segments.iter().take_while(is_ripe).collect();
    let end = ripe.last()?.end_offset;
    let first_dirty = i.cleaned_to.max(i.log_start);
    let (mut dirty, mut total, mut is_late) = (0u64, 0u64, false);
    for s in &ripe {
        total += s.size;
        if s.end_offset > first_dirty {
            dirty += s.size;
            let waits = s.oldest_ms.map(|t| i.now_ms.saturating_sub(t));
            is_late |= waits.is_some_and(|a| a > c.max_lag_ms);
        }
    }
    let is_dirty = dirty > 0 && dirty * 1_000 > total * u64::from(c.min_dirty_permille);
    (is_dirty || is_late).then_some(Plan { segments: ripe.len(), first_dirty, end })
}

/// What becomes of a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerFate {
    Stays,
    /// It may go after this time.
    Until(i64),
    Goes,
}

/// What becomes of a batch of which no record stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emptied {
    /// The empty batch stays, because its producer's next batch is checked against it.
    Stays,
    Goes,
}

/// Decides which records and markers stay. It must see the batches in order, from the log start.
#[derive(Debug)]
pub struct Keeper {
    pub now_ms: i64,
    pub delete_retention_ms: i64,
    /// The newest offset of each key is known below this.
    pub map_end: i64,
    /// The offset of each active producer's last record.
    pub last_of_producer: BTreeMap<i64, i64>,
    /// Producers whose current transaction has a retained batch. The transaction's marker removes the entry.
    open: BTreeSet<i64>,
}

impl Keeper {
    pub fn new(now_ms: i64, delete_retention_ms: i64, last_of_producer: BTreeMap<i64, i64>) -> Keeper {
        Keeper { now_ms, delete_retention_ms, map_end: 0, last_of_producer, open: BTreeSet::new() }
    }

    /// Whether a record of a non-aborted batch stays. `newest` is its key's newest offset in the dirty part of the log.
    pub fn keeps(
        &self,
        h: &BatchHeader,
        offset: i64,
        has_key: bool,
        has_value: bool,
        newest: Option<i64>,
    ) -> bool {
        if offset >= self.map_end {
            return true;
        }
        let is_newest = newest.is_none_or(|n| offset > n || (offset == n && !wrong::is(Rule::NewestCleaned)));
        has_key && is_newest && (has_value || !self.is_over(h))
    }

    /// Whether the batch's delete horizon has passed.
    fn is_over(&self, h: &BatchHeader) -> bool {
        let is_over = h.has_delete_horizon() && h.base_timestamp <= self.now_ms;
        is_over || wrong::is(Rule::TombstoneDroppedEarly)
    }

    /// The horizon that a batch with tombstones, or a marker that may go, gets when it is first cleaned.
    pub fn horizon(&self, h: &BatchHeader) -> Option<i64> {
        (!h.has_delete_horizon()).then(|| self.now_ms.saturating_add(self.delete_retention_ms))
    }

    /// Something of the batch stays.
    pub fn stayed(&mut self, h: &BatchHeader) {
        if h.is_transactional() {
            self.open.insert(h.producer_id);
        }
    }

    /// Nothing of the batch stays.
    pub fn emptied(&mut self, h: &BatchHeader) -> Emptied {
        let is_last = self.last_of_producer.get(&h.producer_id).is_some_and(|last| h.last_offset() >= *last);
        if !h.has_producer() || !is_last || wrong::is(Rule::LastBatchCleaned) {
            return Emptied::Goes;
        }
        self.stayed(h);
        Emptied::Stays
    }

    /// Decides on a transaction marker. `may_go`: fetch responses no longer list its transaction as aborted.
    pub fn marker(&mut self, h: &BatchHeader, may_go: bool) -> MarkerFate {
        if self.open.remove(&h.producer_id) {
            return MarkerFate::Stays;
        }
        match self.horizon(h) {
            Some(at) => MarkerFate::Until(at),
            None if may_go && h.base_timestamp <= self.now_ms => MarkerFate::Goes,
            None => MarkerFate::Stays,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const C: CleanConfig = CleanConfig {
        min_dirty_permille: 500,
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
        delete_retention_ms: 100,
    };
    const I: CleanInput = CleanInput { now_ms: 1_000, below: 100, cleaned_to: 0, log_start: 0 };

    fn seg(end_offset: i64, newest_ms: i64) -> SegmentFacts {
        SegmentFacts {
            end_offset,
            size: 100,
            oldest_ms: Some(newest_ms - 50),
            newest_ms: Some(newest_ms),
            is_cleanable: true,
        }
    }

    #[test]
    fn what_is_looked_at() {
        let active = SegmentFacts { is_cleanable: false, ..seg(40, 900) };
        let s = [seg(10, 100), seg(20, 200), seg(30, 900), active];
        let planned =
            |i: CleanInput, c: CleanConfig| plan(&s, &i, &c).map(|p| (p.segments, p.first_dirty, p.end));
        assert_eq!(planned(I, C), Some((3, 0, 30)));
        assert_eq!(planned(CleanInput { below: 29, ..I }, C), Some((2, 0, 20)));
        assert_eq!(planned(CleanInput { below: 9, ..I }, C), None);
        assert_eq!(planned(I, CleanConfig { min_lag_ms: 500, ..C }), Some((2, 0, 20)));
        // A third is dirty: not enough, unless it waits for too long.
        let third = CleanInput { cleaned_to: 20, ..I };
        assert_eq!(planned(third, C), None);
        assert_eq!(planned(third, CleanConfig { min_dirty_permille: 333, ..C }), Some((3, 20, 30)));
        assert_eq!(planned(third, CleanConfig { max_lag_ms: 149, ..C }), Some((3, 20, 30)));
        assert_eq!(planned(CleanInput { cleaned_to: 30, ..I }, CleanConfig { max_lag_ms: 1, ..C }), None);
        assert_eq!(planned(CleanInput { log_start: 25, ..I }, C), None, "a third again");
        assert_eq!(plan(&[], &I, &C), None);
    }

    #[test]
    fn limits_are_reached_only_beyond_them() {
        let s = [seg(10, 100), seg(20, 200), seg(30, 900)];
        let segments = |i: CleanInput, c: CleanConfig| plan(&s, &i, &c).map(|p| p.segments);
        assert_eq!(segments(I, CleanConfig { min_lag_ms: 800, ..C }), Some(1), "the second is just 800 old");
        assert_eq!(segments(CleanInput { below: 20, ..I }, C), Some(2));
        let half = CleanInput { below: 20, cleaned_to: 10, ..I };
        assert_eq!(segments(half, C), None, "no more than half is dirty");
        assert_eq!(segments(half, CleanConfig { max_lag_ms: 850, ..C }), None);
        assert_eq!(segments(half, CleanConfig { max_lag_ms: 849, ..C }), Some(2));
        let unknown = SegmentFacts { newest_ms: None, ..seg(10, 100) };
        assert!(plan(&[unknown], &I, &C).is_some(), "no age is asked for");
        assert!(plan(&[unknown], &I, &CleanConfig { min_lag_ms: 1, ..C }).is_none());
    }

    fn header(base_offset: i64, attributes: i16, base_timestamp: i64) -> BatchHeader {
        let mut h = BatchHeader::read(&[0; protocol::records::HEADER_LEN]).unwrap();
        h.base_offset = base_offset;
        h.attributes = attributes;
        h.base_timestamp = base_timestamp;
        h.producer_id = 7;
        h
    }

    #[test]
    fn records_and_tombstones() {
        let k = Keeper { map_end: 50, ..Keeper::new(1_000, 100, BTreeMap::new()) };
        let h = header(0, 0, 0);
        assert!(k.keeps(&h, 5, true, true, None) && k.keeps(&h, 5, true, true, Some(5)));
        assert!(!k.keeps(&h, 5, true, true, Some(6)) && k.keeps(&h, 50, true, true, Some(60)));
        assert!(!k.keeps(&h, 5, false, true, None) && k.keeps(&h, 50, false, true, None));
        assert!(k.keeps(&h, 5, true, false, None), "a tombstone has its time");
        assert_eq!(k.horizon(&h), Some(1_100));
        let (early, late) = (header(0, 0x40, 1_001), header(0, 0x40, 1_000));
        assert!(k.keeps(&early, 5, true, false, None) && !k.keeps(&late, 5, true, false, None));
        assert!(k.horizon(&early).is_none() && k.keeps(&late, 5, true, true, None));
    }

    #[test]
    fn markers_and_last_batches() {
        let mut k = Keeper::new(1_000, 100, BTreeMap::from([(7, 20)]));
        let (data, marker) = (header(10, 0x10, 0), header(11, 0x30, 0));
        k.stayed(&data);
        assert_eq!(k.marker(&marker, true), MarkerFate::Stays);
        assert_eq!(k.marker(&marker, true), MarkerFate::Until(1_100), "nothing of its transaction is left");
        let over = header(11, 0x70, 1_000);
        assert_eq!((k.marker(&over, false), k.marker(&over, true)), (MarkerFate::Stays, MarkerFate::Goes));
        assert_eq!(k.marker(&header(11, 0x70, 1_001), true), MarkerFate::Stays);
        assert_eq!(k.emptied(&data), Emptied::Goes);
        assert_eq!(k.emptied(&header(20, 0x10, 0)), Emptied::Stays);
        assert_eq!(k.marker(&over, true), MarkerFate::Stays, "an empty batch is something");
    }
}
