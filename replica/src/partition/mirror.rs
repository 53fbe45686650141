//! The leader of a mirrored partition: appends the source's batches at their own offsets.
//!
//! Invariant: nothing here goes through `append`, which after an unclean election leaves offsets out. The source fills those.

use super::{Partition, Readable, State, Wake};
use protocol::ids::LeaderEpoch;
use protocol::records::BatchHeader;
use rules::clock::Now;
use rules::mirror::OwnTail;
use rules::partition::Refuse;
use rules::partition::producer::Aborted;
use smallvec::SmallVec;
use storage::log::copy::Batches;
use storage::{Disk, LogError};
use wrong::Rule;

/// How far `own_tail` looks back.
const BATCHES_BACK_MAX: usize = 10_000;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Why the mirror could not append now, if it could not.
    pub fn refuses_copy(&self, epoch: i32) -> Option<Refuse> {
        let state = self.state.lock();
        state.machine.admit_copy(epoch, state.log.end()).err()
    }

    /// Appends batches of leader epoch `epoch` that begin at the log's end. After an error, some of them may be in the log.
    pub fn append_copies(
        &self,
        now: Now,
        epoch: i32,
        batches: Batches<'_>,
    ) -> Result<Option<Refuse>, LogError> {
        let Some((first, _)) = batches.iter().next() else { return Ok(None) };
        let mut state = self.state.lock();
        if wrong::is(Rule::CopySkipsLost) && state.log.end() < state.in_lake {
            self.skip_lost(&mut state, now)?;
        }
        if let Err(refuse) = state.machine.admit_copy(epoch, first.base_offset) {
            return Ok(Some(refuse));
        }

        let mut readable: Readable<W> = SmallVec::new();
        let written = self.write_copies(&mut state, now, batches, &mut readable);
        self.publish(&state.machine.ends());
        self.after_decision(state, true, false, &mut readable);

        written.inspect_err(|why| self.dir.health.note(why)).map(|()| None)
    }

    fn write_copies(
        &self,
        state: &mut State<D, W>,
        now: Now,
        mut batches: Batches<'_>,
        readable: &mut Readable<W>,
    ) -> Result<(), LogError> {
        while !batches.is_empty() {
            let done = state.log.append_run(batches, None, now.wall_ms)?;
            if done.rolled {
                state.log.note_base_producers(state.machine.producers.encode(&Aborted::default()));
            }

            let mut is_more = false;
            for (header, _) in done.taken.iter() {
                is_more |=
                    state.machine.commit(&header, header.base_offset, header.next_offset(), now.mono_ms);
                state.unsynced_records += i64::from(header.records_count);
            }
            if is_more {
                readable.extend(state.machine.parked().cloned());
            }

            if state.machine.write_caching() {
                self.dir.note_cached(done.taken.len() as u64);
            }
            self.dir.note_appended(done.taken.len() as u64);
            state.unsynced_since_ms.get_or_insert(now.mono_ms);
            batches = done.rest;
        }
        Ok(())
    }

    /// Where the copy of a promoting topic ends, once all of it is committed.
    pub fn end_of_copy(&self) -> Option<(LeaderEpoch, i64)> {
        let state = self.state.lock();
        state.machine.end_of_copy().map(|end| (LeaderEpoch(state.machine.leader_epoch()), end))
    }

    pub fn has_open_transaction(&self) -> bool {
        self.state.lock().machine.producers.first_open().is_some()
    }

    /// Looks back to the last batch with records that were not aborted, but not below `from`. This reads the disk.
    pub fn own_tail(&self, from: i64) -> Result<OwnTail, LogError> {
        let ends = self.ends();
        let mut tail = OwnTail { offsets: ends.log_end..ends.log_end, ..OwnTail::default() };

        for _ in 0..BATCHES_BACK_MAX {
            let before = tail.offsets.start;
            if before <= from.max(ends.log_start) {
                break;
            }
            let Some(found) = self.reader.batch_at(before - 1, ends.log_end)? else { break };

            let header = &found.header;
            let is_emptied = header.records_count == 0 || header.next_offset() != before;
            let is_last = !is_emptied && !header.is_control() && !self.is_aborted(header, ends.log_end)?;
            tail.offsets.start = header.base_offset.min(before - 1);
            if is_emptied || is_last {
                tail.uncleaned_from = tail.uncleaned_from.max(before);
            }
            if is_last {
                tail.batch = found.bytes;
                break;
            }
        }
        Ok(tail)
    }

    /// Only an adopted log has transactions.
    fn is_aborted(&self, header: &BatchHeader, log_end: i64) -> Result<bool, LogError> {
        if !header.is_transactional() {
            return Ok(false);
        }

        let aborted = self.reader.aborted(header.base_offset, log_end)?;
        let mut own = aborted.iter().filter(|txn| txn.producer_id == header.producer_id);
        Ok(own.any(|txn| (txn.first_offset..=txn.last_offset).contains(&header.base_offset)))
    }
}
