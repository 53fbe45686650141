//! Compares the records of a partition here and at the source, as two consumers read them.
//!
//! Invariants:
//! - An offset that both sides have must have the same record.
//! - Without compaction, both must have the same offsets. With it, each key must have the same newest record, where a tombstone
//!   counts as none.

use super::RecordMark;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Here,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Those that both sides have alike.
    pub records: u64,
    pub differences: u64,
    pub first_difference: Option<String>,
}

impl Verdict {
    fn differs(&mut self, how: impl FnOnce() -> String) {
        self.differences += 1;
        self.first_difference.get_or_insert_with(how);
    }

    pub fn add(&mut self, other: Verdict) {
        self.records += other.records;
        self.differences += other.differences;
        self.first_difference = self.first_difference.take().or(other.first_difference);
    }
}

#[derive(Debug, Default)]
struct Reading {
    /// Records that the other side has not reached yet.
    waiting: VecDeque<RecordMark>,
    position: i64,
}

/// The offset of a key's newest record on each side; -1 for none, or for a tombstone.
#[derive(Clone, Copy, Debug)]
struct Newest {
    source: i64,
    here: i64,
    /// A record after the compared offsets has the key, so compaction may have removed the others.
    is_overtaken: bool,
}

#[derive(Debug)]
pub struct Verification {
    offsets: Range<i64>,
    source: Reading,
    here: Reading,
    /// By the hash of the key; `None` without compaction.
    keys: Option<BTreeMap<u64, Newest>>,
    /// Only the keys whose hash leaves `share.start` when divided by `share.end` are looked at.
    share: Range<u64>,
    verdict: Verdict,
}

impl Verification {
    /// Many keys take several passes: this is pass `pass` of `passes`.
    pub fn new(offsets: Range<i64>, is_compacted: bool, pass: u64, passes: u64) -> Verification {
        let reading = || Reading { position: offsets.start, ..Reading::default() };
        Verification {
            source: reading(),
            here: reading(),
            offsets,
            keys: is_compacted.then(BTreeMap::new),
            share: pass..passes.max(1),
            verdict: Verdict::default(),
        }
    }

    fn reading(&mut self, side: Side) -> &mut Reading {
        match side {
            Side::Source => &mut self.source,
            Side::Here => &mut self.here,
        }
    }

    pub fn position(&self, side: Side) -> i64 {
        if side == Side::Source { self.source.position } else { self.here.position }
    }

    /// The side that is behind; `None` once both have reached the end.
    pub fn next_side(&self) -> Option<Side> {
        let side = if self.source.position <= self.here.position { Side::Source } else { Side::Here };
        (self.position(side) < self.offsets.end).then_some(side)
    }

    pub fn keys(&self) -> usize {
        self.keys.as_ref().map_or(0, BTreeMap::len)
    }

    /// Takes a side's next record. With compaction, give those after the compared offsets, too.
    pub fn record(&mut self, side: Side, mark: RecordMark) {
        if mark.key.unwrap_or(0) % self.share.end != self.share.start {
            return;
        }

        let is_compared = self.offsets.contains(&mark.offset);
        if is_compared {
            self.reading(side).waiting.push_back(mark);
        }

        let Some((keys, key)) = self.keys.as_mut().zip(mark.key) else { return };
        let newest = keys.entry(key).or_insert(Newest { source: -1, here: -1, is_overtaken: false });
        newest.is_overtaken |= !is_compared;
        let own = if side == Side::Source { &mut newest.source } else { &mut newest.here };
        *own = if mark.is_tombstone { -1 } else { mark.offset };
    }

    /// A side has given all its records below `position`.
    pub fn reach(&mut self, side: Side, position: i64) {
        self.reading(side).position = position;

        let both = self.source.position.min(self.here.position);
        let next_of = |reading: &Reading| reading.waiting.front().map_or(i64::MAX, |mark| mark.offset);
        loop {
            let offset = next_of(&self.source).min(next_of(&self.here));
            if offset >= both {
                return;
            }

            let theirs = self.source.waiting.pop_front_if(|mark| mark.offset == offset);
            let own = self.here.waiting.pop_front_if(|mark| mark.offset == offset);
            match (theirs, own) {
                (Some(theirs), Some(own)) if theirs == own => self.verdict.records += 1,
                (Some(_), Some(_)) => {
                    self.verdict.differs(|| format!("the records at offset {offset} differ"))
                }
                _ if self.keys.is_some() => {}
                (Some(_), None) => self.verdict.differs(|| format!("only the source has offset {offset}")),
                (None, _) => self.verdict.differs(|| format!("the source lacks offset {offset}")),
            }
        }
    }

    pub fn finish(mut self) -> Verdict {
        let keys = self.keys.iter().flat_map(BTreeMap::values);
        for Newest { source, here, .. } in keys.filter(|key| !key.is_overtaken && key.source != key.here) {
            self.verdict.differs(|| match source < here {
                true => format!("the source lacks offset {here}, the newest record of its key here"),
                false => format!("only the source has offset {source}, the newest record of its key"),
            });
        }
        self.verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::{BatchBuilder, Codec, HEADER_LEN, NewRecord, RecordIter};

    type Log<'a> = &'a [(i64, &'a str, Option<&'a str>)];

    fn differences(source: Log<'_>, here: Log<'_>, is_compacted: bool) -> u64 {
        let mut verification = Verification::new(0..10, is_compacted, 0, 1);
        for (side, log) in [(Side::Source, source), (Side::Here, here)] {
            for (offset, key, value) in log {
                let mut batch = BatchBuilder::new(Codec::None);
                batch.push(NewRecord {
                    key: Some(key.as_bytes()),
                    value: value.map(str::as_bytes),
                    ..NewRecord::default()
                });
                let batch = batch.finish().unwrap();
                let record = RecordIter::new(&batch[HEADER_LEN..], 1).next().unwrap().unwrap();
                verification.record(side, RecordMark::new(*offset, 0, &record));
            }
            verification.reach(side, 20);
        }
        verification.finish().differences
    }

    #[test]
    fn without_compaction_each_offset_counts() {
        let log = [(1, "a", Some("x")), (2, "a", Some("y"))];
        assert_eq!(differences(&log, &log, false), 0);
        assert_eq!(differences(&log, &log[1..], false), 1);
        assert_eq!(differences(&log[1..], &log, false), 1);
        assert_eq!(differences(&log, &[log[0], (2, "a", Some("z"))], false), 1);
    }

    #[test]
    fn with_compaction_each_keys_newest_record_counts() {
        let log = [(1, "a", Some("x")), (2, "a", Some("y")), (3, "a", None)];
        assert_eq!(differences(&log[1..2], &log[..2], true), 0);
        assert_eq!(differences(&[], &log, true), 0, "the source has dropped the tombstone");
        assert_eq!(differences(&[], &log[..2], true), 1, "a tombstone was missed");
        assert_eq!(
            differences(&[(12, "a", Some("z"))], &log[..2], true),
            0,
            "a later record has replaced it"
        );
    }
}
