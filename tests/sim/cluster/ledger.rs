//! What is true of one partition: every batch that was written, what each machine has, and what is committed.
//!
//! It is read from the replicas' logs whenever their ends change. A batch is committed once any replica has it below its
//! high watermark, and stays so. Only an unclean election takes that back, or a power cut under the only replica of a
//! topic with `write.caching`.

use super::cold::ColdLedger;
use super::handlers::Batch;
use super::options::Topic;
use super::process::{Process, Replica};
use super::world::{BROKERS_MAX, World, ensure, machine_of};
use bytes::Bytes;
use protocol::ids::Uuid;
use protocol::records::{BatchHeader, Marker};
use rules::partition::{Ends, Role};
use std::collections::BTreeMap;
use std::ops::Range;
use storage::LogError;
use storage::read::Chunk;

/// For each offset the place of its batch among the written ones; `None` below the log start.
type Offsets = Vec<Option<usize>>;

struct Written {
    header: BatchHeader,
    bytes: Bytes,
    /// One bit for each machine that has had it on its disk.
    synced_on: u8,
    /// The copies that it needed when it was written.
    min_isr: usize,
    /// Whether readers of committed records get it; `None` while its transaction is open.
    is_shown: Option<bool>,
}

/// What one machine has, or had when its process last ran.
#[derive(Default)]
pub struct Copy {
    offsets: Offsets,
    pub ends: Ends,
    /// The process that had the log open, and the log's generation.
    seen: (Uuid, u32),
    /// Up to here it was compared with what is committed.
    compared: i64,
    /// The data is destroyed, and the first process that can know that has not reported it yet.
    pub lost_for: Option<Uuid>,
    /// Its folder was taken away, and it has not begun anew.
    pub is_damaged: bool,
}

#[derive(Default)]
pub struct Ledger {
    /// `[topic-partition]`.
    pub name: String,
    pub topic: Topic,
    /// In the newest image.
    pub state: metadata::Partition,
    pub is_deleted: bool,
    /// Committed records were lost, as the topic's configs allow.
    pub has_lost: bool,
    /// The table has the rows below it.
    pub in_lake: i64,
    pub cold: ColdLedger,
    pub copies: [Copy; BROKERS_MAX],
    /// Images below this version have min ISR 1, and some broker may still use one of them.
    pub lowered_below: Option<u64>,
    /// Machine and base offset of each batch that had a bit flipped, and whether it may still have.
    pub flips: BTreeMap<(usize, i64), bool>,
    written: Vec<Written>,
    /// By leader epoch and base offset.
    places: BTreeMap<(i32, i64), usize>,
    committed: Offsets,
    /// The process that appended in each leader epoch.
    writers: BTreeMap<i32, Uuid>,
    /// The next committed sequence of each producer id and epoch.
    sequences: BTreeMap<(i64, i16), i32>,
    /// Committed batches whose marker is not committed yet, each with the number of its transaction.
    open: Vec<(usize, i64)>,
    /// The highest log start that DeleteRecords answered.
    deleted: i64,
}

/// Reads the next batches between two offsets.
type Read<'a> = &'a dyn Fn(i64, i64) -> Result<Option<Chunk>, LogError>;

/// The batches between two offsets as they are, each with whether its transaction was aborted.
pub fn walk(replica: &Replica, from: i64, to: i64, each: impl FnMut(Batch, bool)) -> Result<(), LogError> {
    walk_by(&|at, to| replica.reader().chunk_at(at, to, 1 << 20), from, to, each)
}

pub fn walk_by(
    read: Read<'_>,
    from: i64,
    to: i64,
    mut each: impl FnMut(Batch, bool),
) -> Result<(), LogError> {
    let mut at = from;
    while at < to {
        let chunk = read(at, to)?;
        let chunk = chunk.ok_or_else(|| LogError::Corrupt(format!("nothing at {at}, below {to}")))?;
        let mut rest = chunk.bytes.clone();
        while let Some(h) = BatchHeader::read(&rest) {
            let len = h.total_len().filter(|_| h.base_offset <= at && at < h.next_offset());
            let len = len.ok_or_else(|| LogError::Corrupt(format!("{h:?} where {at} is due")))?;
            each((rest.split_to(len), h), chunk.is_aborted(&h));
            at = h.next_offset();
        }
    }
    Ok(())
}

/// The batches that a reader of committed records gets between two offsets.
pub fn rows(replica: &Replica, from: i64, to: i64) -> Result<Vec<Batch>, LogError> {
    rows_by(&|at, to| replica.reader().chunk_at(at, to, 1 << 20), from, to)
}

pub fn rows_by(read: Read<'_>, from: i64, to: i64) -> Result<Vec<Batch>, LogError> {
    let mut rows = Vec::new();
    walk_by(read, from, to, |(bytes, h), is_aborted| {
        if !is_aborted && !h.is_control() && h.records_count > 0 {
            rows.push((bytes, h));
        }
    })?;
    Ok(rows)
}

fn brief(h: &BatchHeader) -> String {
    let (kind, producer) =
        (if h.is_control() { "marker" } else { "batch" }, (h.producer_id, h.producer_epoch, h.base_sequence));
    format!(
        "{kind} {}..{} of epoch {} (producer {producer:?}, CRC {:x})",
        h.base_offset,
        h.next_offset(),
        h.leader_epoch,
        h.crc
    )
}

impl Ledger {
    pub fn new(topic: Topic, partition: i32) -> Ledger {
        Ledger { name: format!("[{}-{partition}]", topic.name), topic, ..Ledger::default() }
    }

    pub fn batches(&self) -> usize {
        self.written.len()
    }

    /// Everything below it is committed.
    pub fn end(&self) -> i64 {
        self.committed.len() as i64
    }

    fn committed_at(&self, offset: i64) -> Option<&Written> {
        Some(&self.written[(*self.committed.get(offset as usize)?)?])
    }

    /// The first batch from this offset on whose transaction has no committed marker.
    pub fn first_open(&self, from: i64) -> Option<i64> {
        self.open
            .iter()
            .map(|(i, _)| &self.written[*i].header)
            .find(|h| h.last_offset() >= from)
            .map(|h| h.base_offset)
    }

    /// Whether what a replica says in this leader epoch still holds.
    pub fn counts(&self, epoch: Option<i32>) -> bool {
        epoch >= self.state.unclean_epoch.map(|e| e.0)
    }

    /// It acknowledges what is only in its page cache.
    fn is_cached(&self) -> bool {
        self.topic.is_cached && self.state.origin().len() == 1 && self.state.isr.len() == 1
    }

    /// By the replicas that it had before its move, if it moves.
    pub fn min_isr(&self) -> usize {
        match self.state.origin().len() {
            _ if self.lowered_below.is_some() => 1,
            replicas if self.topic.has_usual_min_isr() && replicas < 3 => 1,
            replicas => self.topic.min_isr.min(replicas),
        }
    }

    /// Whether a replica may have a flipped bit.
    pub fn has_flips(&self) -> bool {
        self.state.replicas.iter().any(|id| self.has_flips_on(machine_of(*id)))
    }

    pub fn has_flips_on(&self, m: usize) -> bool {
        self.flips.iter().any(|((machine, _), is_there)| *machine == m && *is_there)
    }

    /// Marks everything from this offset on as no longer committed.
    pub fn give_up(&mut self, from: i64) {
        let last = self.committed.iter().flatten().next_back();
        if let Some(h) = last.map(|i| &self.written[*i].header) {
            let read_to = self.cold.lost_epochs.entry(h.leader_epoch).or_default();
            *read_to = h.next_offset().max(*read_to);
        }
        self.committed.truncate(from as usize);
        self.copies.iter_mut().for_each(|c| c.compared = 0);
        (self.has_lost, self.deleted) = (true, 0);
    }

    /// Takes note of a replica as it is now, and judges it.
    pub fn observe(&mut self, p: &Process, replica: &Replica) -> Result<(), String> {
        let (m, e, is_new) = (p.machine, replica.ends(), self.state.adding.contains(&p.id));
        if let Some(why) = replica.why_offline() {
            // A new replica's start may find half a folder, and the journal of a former life.
            let is_unopened = is_new && self.copies[m].seen.0 != p.incarnation;
            // Nobody mends deleted batches, but a cut or a start may still read them.
            let has_deleted_flip =
                self.flips.keys().any(|(on, at)| *on == m && *at < self.copies[m].ends.log_start);
            self.copies[m].is_damaged |=
                self.has_flips_on(m) || (has_deleted_flip && why.contains("damaged"));
            let has_reason = self.copies[m].is_damaged || p.had_disk_fault.get() || is_unopened;
            ensure!(has_reason, "broker {m} is offline though nothing is wrong with its disk: {why}");
            return Ok(());
        }
        let (old, seen) = (self.copies[m].ends, (p.incarnation, replica.reader().generation()));
        let (is_opened, is_same) = (self.copies[m].seen.0 != seen.0, self.copies[m].seen == seen);
        if !is_same || old != e {
            p.w.log(|| {
                let Ends { log_start: start, log_end: end, durable_end, high_watermark, last_stable } = e;
                let ends = format!(
                    "{start}..{end}, synced {durable_end}, HW {high_watermark}, stable {last_stable}"
                );
                format!("{} broker {m} {:?}, generation {}: {ends}", self.name, replica.role(), seen.1)
            });
        }
        let from = if is_same { old.log_end.max(e.log_start) } else { e.log_start };
        let mut new = Vec::new();
        match walk(replica, from, e.log_end, |batch, _| new.push(batch)) {
            Err(_) if p.has_failed() => return Ok(()),
            read => read.map_err(|why| format!("broker {m} cannot read its log from {from}: {why}"))?,
        }
        if !is_same {
            self.copies[m] = Copy { seen, lost_for: self.copies[m].lost_for, ..Copy::default() };
        }
        let before = std::mem::replace(&mut self.copies[m].ends, e);
        self.check_ends(m, &before, &e)?;
        self.check_start(p, replica, !is_opened && old.log_start < e.log_start)?;
        self.copies[m].offsets.resize(from as usize, None);
        let role = replica.role();
        for batch in new {
            // Followers join the ISR, and coordinators load, by where the log ended when the lead began.
            let is_foreign = is_same && role.0 == Role::Leader && batch.1.leader_epoch != role.1;
            ensure!(!is_foreign, "broker {m} leads in epoch {} and takes {}", role.1, brief(&batch.1));
            self.stored(p, (!is_opened).then_some(role), batch)?;
        }
        for i in self.copies[m].offsets[before.durable_end as usize..e.durable_end as usize].iter().flatten()
        {
            self.written[*i].synced_on |= 1 << m;
        }
        if is_opened
            && self.is_cached()
            && self.state.isr.contains(&p.id)
            && p.host().had_power_cut.get()
            && e.log_end < self.end()
        {
            self.give_up(e.log_end.max(old.durable_end));
        }
        // A new replica may have heard of records that its leader had only in the cache. Nobody reads them there.
        let is_unread = self.topic.is_cached
            && role.0 != Role::Leader
            && (is_new || !self.state.replicas.contains(&p.id));
        if !is_unread && (self.counts(None) || self.counts(replica.confirmed_epoch())) {
            self.shown(&p.w, m, role.0)?;
        }
        self.check_isr()
    }

    fn check_ends(&self, m: usize, old: &Ends, e: &Ends) -> Result<(), String> {
        let all = |e: &Ends| [e.log_start, e.last_stable, e.high_watermark, e.durable_end, e.log_end];
        ensure!(
            all(old).iter().zip(all(e)).all(|(o, n)| *o <= n),
            "an end of broker {m} went back: {old:?}, {e:?}"
        );
        let is_ordered = [e.log_start, e.last_stable, e.high_watermark, e.log_end].is_sorted();
        ensure!(is_ordered && e.durable_end <= e.log_end, "the ends of broker {m} are out of order: {e:?}");
        let may_go = self.topic.has_retention && (!self.topic.has_table || e.log_start <= self.in_lake);
        ensure!(
            e.log_start == 0 || may_go || self.topic.is_cold,
            "broker {m} has dropped records that must stay: {e:?}"
        );
        Ok(())
    }

    /// A batch is in a log. `role` is `None` if a start found it: the process that wrote it may have died at once.
    fn stored(&mut self, p: &Process, role: Option<(Role, i32)>, (bytes, h): Batch) -> Result<(), String> {
        let (m, key, end) = (p.machine, (h.leader_epoch, h.base_offset), h.next_offset() as usize);
        let is_of_epoch =
            |offset| self.committed_at(offset).is_some_and(|c| c.header.leader_epoch == h.leader_epoch);
        let place = match self.places.get(&key) {
            Some(i) if self.written[*i].bytes == bytes => *i,
            Some(i) if self.flips.contains_key(&(m, h.base_offset)) && !h.crc_matches(&bytes) => {
                self.flips.insert((m, h.base_offset), true);
                *i
            }
            // Its records are compared at the end, key by key.
            _ if self.topic.is_compacted && is_of_epoch(h.base_offset) && is_of_epoch(h.last_offset()) => {
                let offsets = &mut self.copies[m].offsets;
                offsets.extend_from_slice(&self.committed[offsets.len()..end]);
                return Ok(());
            }
            Some(i) => {
                return Err(format!(
                    "broker {m} has {}, and there was {}",
                    brief(&h),
                    brief(&self.written[*i].header)
                ));
            }
            None => {
                p.w.log(|| format!("{} broker {m} wrote {}", self.name, brief(&h)));
                p.w.note(&[h.crc.into()]);
                if let Some(role) = role {
                    ensure!(
                        role == (Role::Leader, h.leader_epoch),
                        "broker {m} wrote {} as {role:?}",
                        brief(&h)
                    );
                    let is_hidden = h.records_count > 0
                        && h.base_offset < self.in_lake
                        && h.leader_epoch == self.state.leader_epoch.0;
                    ensure!(!is_hidden, "broker {m} wrote {}, where the table has other rows", brief(&h));
                    let writer = *self.writers.entry(h.leader_epoch).or_insert(p.incarnation);
                    ensure!(
                        writer == p.incarnation,
                        "two processes have written in epoch {}",
                        h.leader_epoch
                    );
                }
                self.places.insert(key, self.written.len());
                self.written.push(Written {
                    header: h,
                    bytes,
                    synced_on: 0,
                    min_isr: self.min_isr(),
                    is_shown: None,
                });
                self.written.len() - 1
            }
        };
        self.copies[m].offsets.resize(end, Some(place));
        Ok(())
    }

    /// What a replica has below its high watermark is committed.
    fn shown(&mut self, w: &World, m: usize, role: Role) -> Result<(), String> {
        let e = self.copies[m].ends;
        for offset in std::mem::replace(&mut self.copies[m].compared, e.high_watermark)..e.high_watermark {
            if offset < self.end() {
                self.compare(m, offset)?;
                continue;
            }
            let place = self.copies[m].offsets[offset as usize];
            let lacks = |id: &_| self.copies[machine_of(*id)].ends.durable_end <= offset;
            if self.is_inherited(place) && (role != Role::Leader || self.state.isr.iter().any(lacks)) {
                self.copies[m].compared = offset;
                break;
            }
            self.committed.push(place);
            self.cold.check_committed(offset, place.map(|i| &self.written[i].header))?;
            if let Some(i) = place.filter(|i| self.written[*i].header.last_offset() == offset) {
                self.commit(w, i).map_err(|why| {
                    format!("broker {m} shows {}, but {why}", brief(&self.written[i].header))
                })?;
            }
        }
        let open = self.first_open(e.log_start).unwrap_or(i64::MAX);
        ensure!(
            e.last_stable <= open.max(e.log_start),
            "broker {m} shows the open transaction at {open}: {e:?}"
        );
        Ok(())
    }

    /// Whether a batch is from before an unclean election. A replica may have it below the high watermark of that time
    /// before the new ISR has committed it again.
    fn is_inherited(&self, place: Option<usize>) -> bool {
        !self.counts(place.map(|i| self.written[i].header.leader_epoch))
    }

    /// The table gets rows that were read on a machine.
    pub fn add_to_table(&mut self, m: usize, offsets: Range<i64>, rows: &[Batch]) -> Result<(), String> {
        let is_next = (self.in_lake..=self.in_lake.max(self.cold.first)).contains(&offsets.start);
        if self.topic.is_cold {
            self.cold.table.extend(rows.iter().map(|(_, h)| (h.base_offset, *h)));
        }
        ensure!(is_next, "the table goes on at {offsets:?} after {}", self.in_lake);
        self.in_lake = offsets.end;
        let (committed, ahead) = rows.split_at(rows.partition_point(|(_, h)| h.last_offset() < self.end()));
        for (_, h) in ahead {
            let place = self.places.get(&(h.leader_epoch, h.base_offset)).copied();
            let has_it =
                |id: &_| self.copies[machine_of(*id)].offsets.get(h.last_offset() as usize) == Some(&place);
            let is_kept = self.is_inherited(place) && self.state.isr.iter().any(has_it);
            ensure!(is_kept, "the table gets {}, which is not committed", brief(h));
        }
        self.check_rows(m, offsets, committed).map_err(|why| format!("for the table, {why}"))
    }

    fn compare(&self, m: usize, offset: i64) -> Result<(), String> {
        if let (Some(has), Some(due)) =
            (self.copies[m].offsets[offset as usize], self.committed[offset as usize])
        {
            let of = |i: usize| brief(&self.written[i].header);
            ensure!(has == due, "broker {m} has {} where {} is committed", of(has), of(due));
        }
        Ok(())
    }

    fn commit(&mut self, w: &World, i: usize) -> Result<(), String> {
        let Written { header: h, synced_on, min_isr, .. } = self.written[i];
        // An unclean leader keeps its high watermark, which may be from before the partition grew.
        let needed = if self.is_inherited(Some(i)) { min_isr.min(self.min_isr()) } else { self.min_isr() };
        let copies = synced_on.count_ones() as usize;
        ensure!(copies >= needed || self.is_cached(), "only {copies} disks have it");
        if h.has_producer() && h.base_sequence >= 0 && !h.is_control() && !self.has_lost {
            let due =
                self.sequences.insert((h.producer_id, h.producer_epoch), h.last_sequence() + 1).unwrap_or(0);
            ensure!(h.base_sequence == due, "sequence {due} is due: records are doubled or missing");
        }
        let mut story = w.story.borrow_mut();
        self.written[i].is_shown = if let Some(marker) = Marker::of_batch(&h, &self.written[i].bytes) {
            let is_own = |(j, _): &mut (usize, i64)| self.written[*j].header.producer_id == h.producer_id;
            for (j, txn) in self.open.extract_if(.., is_own).collect::<Vec<_>>() {
                self.written[j].is_shown = Some(marker.is_commit);
                story.ended(txn, marker.is_commit, &self.name)?;
            }
            Some(false)
        } else {
            let txn = story.committed(self.topic.name, &h, &self.written[i].bytes);
            self.open.extend(txn.map(|txn| (i, txn)));
            txn.is_none().then_some(h.records_count > 0)
        };
        Ok(())
    }

    /// Checks that every replica that can be elected has all committed records on its disk, and nothing that was deleted.
    pub fn check_isr(&self) -> Result<(), String> {
        for m in
            self.state.isr.iter().map(|id| machine_of(*id)).filter(|m| self.copies[*m].lost_for.is_none())
        {
            let (e, end) = (self.copies[m].ends, self.end());
            let has = if self.is_cached() { e.log_end } else { e.durable_end };
            ensure!(has >= end, "broker {m} is in the ISR with records up to {has}, and {end} are committed");
            ensure!(
                e.log_start >= self.deleted,
                "broker {m} is in the ISR with deleted records below {}",
                self.deleted
            );
            if end > 0 {
                self.compare(m, end - 1)?;
            }
        }
        Ok(())
    }

    /// A write with acks=all was answered by the leader of this epoch.
    pub fn acknowledged(
        &self,
        epoch: i32,
        base: i64,
        is_it: impl Fn(&BatchHeader) -> bool,
    ) -> Result<(), String> {
        let there = self.committed_at(base).map(|c| &c.header);
        // After an unclean election the ledger begins at the new leader's log start.
        let is_there =
            there.map_or(self.has_lost && base < self.end(), |h| h.base_offset == base && is_it(h));
        ensure!(
            is_there || !self.counts(Some(epoch)),
            "offset {base} is acknowledged; committed is {:?}",
            there.map(brief)
        );
        Ok(())
    }

    /// DeleteRecords was answered.
    pub fn deleted_below(&mut self, low: i64) -> Result<(), String> {
        self.deleted = self.deleted.max(low);
        self.check_isr()
    }

    /// What readers of committed records get between two offsets, before any compaction.
    pub fn due_rows(&self, offsets: Range<i64>) -> Vec<Batch> {
        let all = offsets.filter_map(|o| self.committed_at(o).filter(|c| c.header.last_offset() == o));
        all.filter(|c| c.is_shown == Some(true)).map(|c| (c.bytes.clone(), c.header)).collect()
    }

    /// Judges what was read on a machine. Of a compacted topic any batch may be missing.
    pub fn check_rows(&self, m: usize, offsets: Range<i64>, rows: &[Batch]) -> Result<(), String> {
        let due = self.due_rows(offsets.clone());
        // After an unclean election the ledger begins at the new leader's local start, and other disks may begin earlier.
        let is_before = |(_, h): &Batch| {
            self.is_cold_and_lost() && self.committed.get(h.last_offset() as usize) == Some(&None)
        };
        let rows = &rows[rows.iter().take_while(|row| is_before(row)).count()..];
        let is_right = match self.topic.is_compacted {
            true => rows
                .iter()
                .all(|(_, h)| self.committed_at(h.base_offset).is_some_and(|c| c.is_shown == Some(true))),
            false => rows.iter().map(|(bytes, _)| bytes).eq(due.iter().map(|(bytes, _)| bytes)),
        };
        let list =
            |all: &[Batch]| all.iter().map(|(_, h)| (h.base_offset, h.leader_epoch)).collect::<Vec<_>>();
        ensure!(
            is_right,
            "broker {m} reads (offset, epoch) {:?} in {offsets:?}; committed are {:?}",
            list(rows),
            list(&due)
        );
        Ok(())
    }
}
