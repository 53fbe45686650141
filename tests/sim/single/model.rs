//! What must be true: every batch that was ever appended, what was promised about it, and the rules that hold after
//! each event, after each recovery and at the end.
//!
//! The model hears of an append when the log has it, so it knows which bytes stand at which offset. A recovery may
//! keep any prefix of it that is not shorter than what was promised, and nothing else.

use super::consumers::Owners;
use super::groups::Groups;
use super::node::is_cached;
use super::options::DATA;
use super::world::{Batch, Replica, World};
use protocol::records::{BatchHeader, Marker};
use rules::partition::Ends;
use std::collections::{BTreeMap, BTreeSet};
use storage::segment::AbortedTxn;

#[derive(Clone, Debug)]
pub struct Commit {
    /// `None` for a tombstone.
    pub id: Option<String>,
    pub part: usize,
    /// End of its record's batch.
    pub end: i64,
    pub seq: u64,
    /// When its record was appended.
    pub at_us: u64,
}

/// A batch in a log.
#[derive(Clone, Copy, Debug)]
struct Stored {
    base: i64,
    next: i64,
    bytes: u64,
    crc: u32,
    producer: (i64, i16, i32),
    client: usize,
    first_value: u64,
    is_whole: bool,
    txn: Option<u64>,
    /// A marker, and whether it commits.
    marker: Option<bool>,
}

/// What the client of a transaction did and heard.
#[derive(Debug, Default)]
struct Txn {
    wants_commit: bool,
    told: Option<bool>,
    /// Acknowledged batches: partition and CRC.
    stored: Vec<(usize, u32)>,
}

#[derive(Debug, Default)]
struct Part {
    log: Vec<Stored>,
    /// In this life of the broker.
    ends: Option<Ends>,
    /// Was said to be durable, or shown to readers of a durable topic.
    claimed: i64,
    /// What the next recovery must find.
    floor: i64,
    /// Highest log start that was answered to a DeleteRecords, and highest of all.
    deleted: i64,
    start_max: i64,
}

impl Part {
    fn end(&self) -> i64 {
        self.log.last().map_or(0, |s| s.next)
    }

    fn at(&self, base: i64) -> Option<&Stored> {
        let i = self.log.partition_point(|s| s.base < base);
        self.log.get(i).filter(|s| s.base == base)
    }

    /// How the transaction of this batch ended, and where the marker ends; `None` while it is open.
    fn outcome(&self, i: usize) -> Option<(bool, i64)> {
        let producer_id = self.log.get(i)?.producer.0;
        let mut own = self.log.iter().skip(i).filter(|s| s.producer.0 == producer_id);
        own.find_map(|s| Some((s.marker?, s.next)))
    }
}

#[derive(Debug)]
pub struct Model {
    parts: Vec<Part>,
    pub groups: Groups,
    pub owners: Owners,
    /// What clients were told with acks=all: (partition, base offset, CRC).
    told: Vec<(usize, i64, u32)>,
    /// What readers of durable topics were given: (partition, base offset) and CRC.
    read: BTreeMap<(usize, i64), u32>,
    txns: BTreeMap<u64, Txn>,
}

fn rule(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

impl Model {
    pub fn new(parts: usize) -> Model {
        Model {
            parts: (0..parts).map(|_| Part::default()).collect(),
            groups: Groups::default(),
            owners: Owners::default(),
            told: Vec::new(),
            read: BTreeMap::new(),
            txns: BTreeMap::new(),
        }
    }

    pub fn appended(&mut self, part: usize, base: i64, batch: &Batch) {
        let h = &batch.header;
        let stored = Stored {
            base,
            next: base + i64::from(h.last_offset_delta) + 1,
            bytes: batch.bytes.len() as u64,
            crc: h.crc,
            producer: (h.producer_id, h.producer_epoch, h.base_sequence),
            client: batch.client,
            first_value: batch.first_value,
            is_whole: batch.is_whole,
            txn: batch.txn.as_ref().map(|(_, n)| *n),
            marker: Marker::of_batch(h, &batch.bytes).map(|m| m.is_commit),
        };
        self.parts[part].log.push(stored);
    }

    /// The end of this batch if the log has it already.
    pub fn end_of_batch(&self, part: usize, h: &BatchHeader) -> Option<i64> {
        let key = (h.producer_id, h.producer_epoch, h.base_sequence);
        let same = |s: &&Stored| s.producer == key && s.crc == h.crc;
        h.has_producer().then(|| self.parts[part].log.iter().rev().find(same)).flatten().map(|s| s.next)
    }

    /// An acknowledged batch must stand where the answer says.
    pub fn is_at(&self, part: usize, base: i64, crc: u32) -> bool {
        self.parts[part].at(base).is_some_and(|s| s.crc == crc)
    }

    pub fn told(&mut self, part: usize, base: i64, crc: u32) {
        self.told.push((part, base, crc));
    }

    /// A reader has this batch. Whoever reads the offset later must get the same one.
    pub fn read(&mut self, part: usize, h: &BatchHeader) -> Result<(), String> {
        let before = *self.read.entry((part, h.base_offset)).or_insert(h.crc);
        rule(before == h.crc, || format!("{part}: offset {} held another batch before: {h:?}", h.base_offset))
    }

    /// A batch of a transaction is acknowledged.
    pub fn txn_stored(&mut self, txn: u64, part: usize, crc: u32) {
        self.txns.entry(txn).or_default().stored.push((part, crc));
    }

    /// The client asks for its end.
    pub fn txn_ending(&mut self, txn: u64, is_commit: bool) {
        self.txns.entry(txn).or_default().wants_commit = is_commit;
    }

    /// The client was told of it.
    pub fn txn_ended(&mut self, txn: u64, is_commit: bool) {
        self.txns.entry(txn).or_default().told = Some(is_commit);
    }

    /// What a reader of committed records makes of an answer: all that committed, and nothing else.
    pub fn check_committed(
        &self,
        part: usize,
        durable: i64,
        bytes: &[u8],
        aborted: &[AbortedTxn],
    ) -> Result<(), String> {
        let p = &self.parts[part];
        let mut aborted: Vec<AbortedTxn> = aborted.to_vec();
        aborted.sort_by_key(|a| a.first_offset);
        let mut open = BTreeSet::new();
        let mut rest = bytes;
        while let Some(h) = BatchHeader::read(rest) {
            // One that is there in part is asked for again.
            let Some(n) = h.total_len().filter(|n| *n <= rest.len()) else { return Ok(()) };
            while let Some(a) = aborted.first().copied().filter(|a| a.first_offset < h.next_offset()) {
                aborted.remove(0);
                open.insert(a.producer_id);
            }
            let i = p.log.partition_point(|s| s.base < h.base_offset);
            let Some(s) = p.log.get(i) else { return Ok(()) };
            if s.marker == Some(false) {
                open.remove(&h.producer_id);
            }
            let is_shown = !(h.is_transactional() && open.contains(&h.producer_id));
            if s.txn.is_some() {
                let outcome = p.outcome(i);
                rule(outcome.is_some_and(|(is_commit, _)| is_commit == is_shown), || {
                    format!("{part}: {h:?} is shown: {is_shown}, but its transaction's end is {outcome:?}")
                })?;
                rule(outcome.is_some_and(|(_, end)| end <= durable), || {
                    format!("{part}: {h:?} is shown before its transaction's marker is durable")
                })?;
            }
            rest = &rest[n..];
        }
        Ok(())
    }

    /// Transactions are whole: in every partition they ended as their client was told.
    fn check_txns(&self) -> Result<(), String> {
        let mut outcomes: BTreeMap<u64, bool> = BTreeMap::new();
        let mut stored: BTreeSet<(u64, usize, u32)> = BTreeSet::new();
        for (part, p) in self.parts.iter().enumerate().take(DATA) {
            for (i, s) in p.log.iter().enumerate() {
                let Some(n) = s.txn else { continue };
                let (outcome, _) =
                    p.outcome(i).ok_or_else(|| format!("{part}: transaction {n} has no end"))?;
                let elsewhere = *outcomes.entry(n).or_insert(outcome);
                rule(elsewhere == outcome, || {
                    format!("transaction {n} committed in a part of its partitions")
                })?;
                rule(stored.insert((n, part, s.crc)), || {
                    format!("{part}: a batch of transaction {n} twice")
                })?;
            }
        }
        for (n, t) in &self.txns {
            let outcome = outcomes.get(n).copied();
            rule(outcome != Some(true) || t.wants_commit, || format!("transaction {n} committed by itself"))?;
            rule(t.told.is_none() || outcome.is_none_or(|o| Some(o) == t.told), || {
                format!("the client of transaction {n} was told {:?}, it ended with {outcome:?}", t.told)
            })?;
            if outcome == Some(true) || t.told == Some(true) {
                let lost = t.stored.iter().find(|(part, crc)| !stored.contains(&(*n, *part, *crc)));
                rule(lost.is_none(), || format!("transaction {n} committed without {lost:?}"))?;
            }
        }
        Ok(())
    }

    pub fn deleted(&mut self, part: usize, low: i64) {
        let p = &mut self.parts[part];
        p.deleted = p.deleted.max(low);
    }

    pub fn ends(&self, part: usize) -> Ends {
        self.parts[part].ends.unwrap_or_default()
    }

    /// A partition's ends after an event.
    pub fn observe(&mut self, part: usize, e: &Ends) -> Result<(), String> {
        let p = &mut self.parts[part];
        let old = p.ends.replace(*e);
        if old == Some(*e) {
            return Ok(());
        }
        let o = old.unwrap_or_default();
        rule(e.high_watermark >= o.high_watermark, || {
            format!("{part}: the high watermark went back: {o:?} {e:?}")
        })?;
        rule(e.durable_end >= o.durable_end, || format!("{part}: the durable end went back: {o:?} {e:?}"))?;
        rule(e.log_start >= o.log_start, || format!("{part}: the log start went back: {o:?} {e:?}"))?;
        rule(e.last_stable >= o.last_stable, || {
            format!("{part}: the last stable offset went back: {o:?} {e:?}")
        })?;
        let ordered = e.last_stable <= e.high_watermark && e.high_watermark <= e.log_end;
        rule(ordered && e.durable_end <= e.log_end, || format!("{part}: ends out of order: {e:?}"))?;
        rule(e.log_start <= e.high_watermark, || {
            format!("{part}: the log starts above its watermark: {e:?}")
        })?;
        let safe = is_cached(part) || e.high_watermark <= e.durable_end;
        rule(safe, || format!("{part}: readers see what is not durable: {e:?}"))?;
        let end = p.end();
        rule(e.log_end == end, || format!("{part}: the log ends at {} but {end} was appended", e.log_end))?;
        let shown = if is_cached(part) { 0 } else { e.high_watermark };
        p.claimed = p.claimed.max(e.durable_end).max(shown);
        p.start_max = p.start_max.max(e.log_start);
        Ok(())
    }

    /// Records that were deleted when the broker stopped, though nobody looked any more.
    pub fn starts(&mut self, part: usize, log_start: i64) {
        let p = &mut self.parts[part];
        p.start_max = p.start_max.max(log_start);
    }

    /// The broker is gone. After a power cut, everything that was not promised may be gone too.
    pub fn on_crash(&mut self, with_power: bool) {
        for p in &mut self.parts {
            let ran = p.ends.take().is_some();
            p.floor = match (ran, with_power) {
                (true, true) => p.claimed,
                (true, false) => p.end(),
                (false, true) => p.floor.min(p.claimed),
                (false, false) => p.floor,
            };
        }
    }

    /// A recovered log against what was appended; what it does not have is forgotten here, too.
    /// `newest` is the newest segment file: its base offset and length.
    pub fn on_recovered(
        &mut self,
        part: usize,
        replica: &Replica,
        newest: Option<(i64, u64)>,
    ) -> Result<(), String> {
        let p = &mut self.parts[part];
        let e = replica.ends();
        let end = e.log_end;
        rule(end >= p.floor, || format!("{part}: recovered up to {end}, promised up to {}", p.floor))?;
        rule(end <= p.end(), || format!("{part}: recovered up to {end}, appended up to {}", p.end()))?;
        rule(e.log_start >= p.deleted, || {
            format!("{part}: deleted records below {} are back: {e:?}", p.deleted)
        })?;
        rule(e.log_start <= p.start_max, || {
            format!("{part}: records below {} are gone: {e:?}", e.log_start)
        })?;
        let mut at = e.log_start;
        let whole_from = replica.whole_from();
        while at < end {
            let found =
                replica.reader().batch_at(at, end).map_err(|e| format!("{part}: offset {at}: {e}"))?;
            let h = found.ok_or_else(|| format!("{part}: nothing at {at}, the log ends at {end}"))?.header;
            let i = p.log.partition_point(|s| s.next <= at);
            let is_same = p
                .log
                .get(i)
                .is_some_and(|s| (s.base, s.next, s.crc) == (h.base_offset, h.next_offset(), h.crc));
            // Compaction took records, and leaves their offsets empty.
            let is_compacted = part >= DATA && at < whole_from && h.base_offset <= at;
            rule(is_same || is_compacted, || {
                format!("{part}: offset {at} holds {h:?}, appended was {:?}", p.log.get(i))
            })?;
            at = h.next_offset();
        }
        p.log.retain(|s| s.next <= end);
        rule(p.end() == end || end == e.log_start, || {
            format!("{part}: recovered up to {end}, inside a batch")
        })?;
        if let Some((base, len)) = newest {
            let bytes: u64 = p.log.iter().filter(|s| s.base >= base).map(|s| s.bytes).sum();
            rule(bytes == len, || {
                format!("{part}: the file of {base} holds {len} bytes, {bytes} belong to the log")
            })?;
        }
        Ok(())
    }

    /// Bytes that a reader at `offset` gets: whole batches but for the last, as appended, below the bound.
    pub fn check_read(&self, w: &World, part: usize, offset: i64, bound: i64, bytes: &[u8]) {
        let mut rest = bytes;
        let mut at = offset;
        while let Some(h) = BatchHeader::read(rest) {
            if at == offset {
                at = h.base_offset.min(offset);
            }
            let stored = self.parts[part].log.get(self.parts[part].log.partition_point(|s| s.next <= at));
            let is_same =
                stored.is_some_and(|s| (s.base, s.next, s.crc) == (h.base_offset, h.next_offset(), h.crc));
            if !is_same {
                return w.fail(format!("{part}: a reader at {at} got {h:?}, appended was {stored:?}"));
            }
            if h.next_offset() > bound {
                return w.fail(format!("{part}: a reader got {h:?} past the high watermark {bound}"));
            }
            let Some(n) = h.total_len().filter(|n| *n <= rest.len()) else { return };
            if !h.crc_matches(&rest[..n]) {
                return w.fail(format!("{part}: a reader got a damaged batch at {}", h.base_offset));
            }
            rest = &rest[n..];
            at = h.next_offset();
        }
    }

    /// The history, once everything has come to rest.
    pub fn check_history(&self, starts: &[i64]) -> Result<(), String> {
        for (part, base, crc) in &self.told {
            let gone = *base < starts[*part];
            rule(gone || self.is_at(*part, *base, *crc), || {
                format!("{part}: the batch acknowledged at {base} is not there")
            })?;
        }
        for ((part, base), crc) in &self.read {
            rule(self.is_at(*part, *base, *crc), || format!("{part}: the batch read at {base} is gone"))?;
        }
        for (part, p) in self.parts.iter().enumerate().take(DATA) {
            let mut last: BTreeMap<usize, u64> = BTreeMap::new();
            for s in p.log.iter().filter(|s| s.marker.is_none()) {
                let n = (s.next - s.base) as u64;
                if s.producer.0 >= 0 {
                    let before = last.insert(s.client, s.first_value + n);
                    rule(before.is_none_or(|b| b <= s.first_value), || {
                        format!("{part}: values of client {} twice or out of order: {s:?}", s.client)
                    })?;
                    rule(!s.is_whole || before.unwrap_or(0) == s.first_value, || {
                        format!("{part}: values of client {} are missing before {s:?}", s.client)
                    })?;
                }
            }
        }
        self.check_txns()
    }

    /// Batches in all logs, for the report.
    pub fn batches(&self) -> usize {
        self.parts.iter().map(|p| p.log.len()).sum()
    }
}
