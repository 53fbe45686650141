//! Flips bits in logs, and lets the brokers repair them with production's scans, mends and `Search`.
//!
//! Invariants:
//! - Each batch keeps an intact copy, so no batch may be given up.
//! - A flipped bit past the recovery point lasts only as long as the process, like one in the page cache, because a start would
//!   take it for a torn write.

use super::faults::{Fault, has_spare_copy};
use super::ledger::walk;
use super::process::{Process, Replica};
use super::world::{World, ensure, machine_of};
use lipno_sim::disk::SimDisk;
use lipno_sim::timeline::{MILLI, SECOND};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicPartition};
use protocol::records::HEADER_LEN;
use rules::damage::{Heard, Search, Step};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::mpsc::{TryRecvError, channel};
use storage::damage::{Damage, Via};

/// One bit of a batch.
pub struct Flip {
    path: PathBuf,
    /// Where the batch begins in its file, and its bytes after the flip.
    at: usize,
    batch: Vec<u8>,
    bit: usize,
}

impl Flip {
    fn flip(&self, disk: &SimDisk) -> bool {
        disk.rot(&self.path, (self.at + self.bit / 8) as u64, self.bit as u32)
    }

    /// Unless it was mended and synced, or the file is another by now.
    pub fn undo(&self, disk: &SimDisk) {
        let mut sound = self.batch.clone();
        sound[self.bit / 8] ^= 1 << (self.bit % 8);
        disk.unrot(&self.path, self.at, &self.batch, &sound);
    }
}

/// The truth, whatever the replica knows.
pub fn is_sound(replica: &Replica) -> bool {
    let (e, mut is_sound) = (replica.ends(), true);
    walk(replica, e.log_start, e.log_end, |(bytes, h), _| is_sound &= h.crc_matches(&bytes)).is_ok()
        && is_sound
}

/// Whether production's scan finds the whole log sound; `None` if it cannot tell.
fn scan(replica: &Replica) -> Option<bool> {
    let (mut from, mut is_sound) = (0, true);
    while let Some(step) = replica.scan(from, Via::Cache).ok()? {
        (from, is_sound) = (step.next, is_sound && step.is_sound);
    }
    Some(is_sound)
}

impl World {
    /// In a few logs of this process.
    pub fn flip_bits(&self, p: &Process) {
        let some = p.replicas.all().into_iter().filter(|_| p.is_serving.get() && self.chance(400));
        some.for_each(|replica| self.damage(p, replica.id));
    }

    /// The lake is about to read this log.
    pub fn aim_at_conversion(&self, p: &Process, id: TopicPartition) {
        if self.options.faults.contains(&Fault::FlipBit) && self.mishap(100) {
            self.damage(p, id);
        }
    }

    /// In a topic whose batches stay as they were written, another replica may be damaged at a different batch.
    fn damage(&self, p: &Process, id: TopicPartition) {
        let ledger = self.ledger(id);
        let mut l = ledger.borrow_mut();
        if l.is_deleted || l.topic.is_expendable || !has_spare_copy(&l) || !l.state.isr.contains(&p.id) {
            return;
        }
        let second = self
            .pick(&l.state.isr)
            .filter(|other| *other != p.id && !l.topic.is_compacted && l.state.isr.len() > 2);
        let second =
            second.and_then(|other| self.process(machine_of(other))).filter(|other| other.is_serving.get());
        let first = p.flip_bit(id, None);
        let second = second.and_then(|other| Some((other.machine, other.flip_bit(id, first)?)));
        for (m, offset) in first.map(|offset| (p.machine, offset)).into_iter().chain(second) {
            self.log(|| format!("{} a bit flips at offset {offset} on broker {m}", l.name));
            l.flips.insert((m, offset), true);
        }
    }
}

impl Process {
    /// In the records of a committed batch, often the last; returns its base offset.
    fn flip_bit(&self, id: TopicPartition, spared: Option<i64>) -> Option<i64> {
        let (w, replica, mut batches) = (&self.w, self.replicas.get(id)?, Vec::new());
        let e = replica.ends();
        walk(&replica, e.log_start, e.high_watermark.min(e.durable_end), |batch, _| batches.push(batch))
            .ok()?;
        batches.retain(|(bytes, h)| bytes.len() > HEADER_LEN && Some(h.base_offset) != spared);
        let (bytes, h) = if w.chance(400) { batches.pop() } else { w.pick(&batches) }?;
        let is_segment = |path: &PathBuf| {
            path.starts_with(self.dir.folder(&id)) && path.extension().is_some_and(|e| e == "log")
        };
        let (path, at) =
            self.disk.files().into_iter().map(|(path, _)| path).filter(is_segment).find_map(|path| {
                let at = self.disk.content(&path)?.windows(bytes.len()).position(|part| *part == *bytes)?;
                Some((path, at))
            })?;
        let (bit, mut batch) =
            (w.within(HEADER_LEN as u64 * 8, bytes.len() as u64 * 8 - 1) as usize, bytes.to_vec());
        batch[bit / 8] ^= 1 << (bit % 8);
        let flip = Flip { path, at, batch, bit };
        flip.flip(&self.disk).then_some(())?;
        // The dir's thread may hold the checkpoint's lock.
        let checkpoint =
            (!self.is_turning.get()).then(|| self.dir.checkpoint_of(&id).ok().flatten()).flatten();
        if checkpoint.is_none_or(|c| c.recovery_point < h.next_offset()) {
            self.host().fleeting.borrow_mut().push(flip);
        }
        Some(h.base_offset)
    }

    /// The slow scan reaches a damaged log after a while. It skips intact logs to save time.
    pub async fn heal_logs(self: Rc<Process>) {
        let (w, m) = (&self.w, self.machine);
        loop {
            w.sleep(w.within(300 * MILLI, if w.is_healing.get() { SECOND } else { 6 * SECOND })).await;
            for replica in self.replicas.all() {
                let ledger = w.ledger(replica.id);
                if !ledger.borrow().has_flips_on(m) || scan(&replica).is_none() {
                    continue;
                }
                for d in replica.damage() {
                    self.heal(&replica, d).await;
                }
                if replica.why_offline().is_none() && is_sound(&replica) {
                    let mut l = ledger.borrow_mut();
                    l.flips
                        .iter_mut()
                        .filter(|((machine, _), _)| *machine == m)
                        .for_each(|(_, is_there)| *is_there = false);
                }
            }
        }
    }

    fn others(&self, id: TopicPartition) -> Vec<(BrokerId, bool)> {
        let image = self.image();
        let Some(state) = image.partition(id) else { return Vec::new() };
        let all = state.replicas.iter().filter(|other| **other != self.id);
        all.map(|other| (*other, image.in_sync(state).any(|member| member == *other))).collect()
    }

    async fn heal(&self, replica: &Replica, d: Damage) {
        let (w, id, m) = (&self.w, replica.id, self.machine);
        if replica.release_to(d.to, &rules::partition::FilesSeen::attest(0..i64::MAX)) {
            return;
        }
        // As for a range that is too large for one answer.
        let (is_unfit, mut is_vouched_rightly) = (w.mishap(400), false);
        let mut search = Search::new(&self.others(id));
        loop {
            let step = search.step();
            w.log(|| {
                format!("{} broker {m} heals {}..{}: {step:?}", w.ledger(id).borrow().name, d.from, d.to)
            });
            match step {
                Step::Mend(_) if is_unfit => search.heard(Heard::Unfit),
                Step::Mend(from) => search.heard(self.mend(replica, d, from).await),
                Step::Vouch(by) => {
                    let vouch = async move |p: Rc<Process>| {
                        let theirs = p
                            .replicas
                            .get(id)
                            .filter(|r| r.may_vouch())
                            .ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
                        Ok((scan(&theirs).ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?, is_sound(&theirs)))
                    };
                    let told = w
                        .call(Some(m), machine_of(by), vouch)
                        .await
                        .ok()
                        .filter(|_| self.others(id).contains(&(by, true)));
                    is_vouched_rightly = told.is_some_and(|(_, is_sound)| is_sound);
                    search.heard(
                        told.map_or(Heard::Nothing, |(said, _)| if said { Heard::Yes } else { Heard::No }),
                    );
                }
                Step::CopyAnew => {
                    w.judge(&w.ledger(id), |l| {
                        l.copies[m].is_damaged = true;
                        ensure!(is_vouched_rightly, "broker {m} gives its log up for a damaged one");
                        Ok(())
                    });
                    // The leader's wish to have it back comes late.
                    if let Some(leader) =
                        self.image().partition(id).and_then(|p| p.led_by()).filter(|l| *l != self.id)
                    {
                        w.strike(Fault::HoldCommands, machine_of(leader), w.within(0, 3 * SECOND));
                    }
                    replica.copy_anew("a bit has flipped");
                    return;
                }
                Step::GiveUp
                    if !is_unfit
                        && !w.ledger(id).borrow().may_be_released(d.from)
                        && self.image().partition(id).is_some_and(|p| p.replicas.contains(&self.id)) =>
                {
                    return w.judge(&w.ledger(id), |_| {
                        Err(format!("broker {m} gives {d:?} up, although there is a sound copy"))
                    });
                }
                Step::Done | Step::Wait | Step::GiveUp => return,
            }
        }
    }

    async fn mend(&self, replica: &Replica, d: Damage, from: BrokerId) -> Heard {
        let id = replica.id;
        let read = async move |p: Rc<Process>| {
            let theirs = p.replicas.get(id).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
            theirs.sound_bytes(d.from, d.to, d.len).map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)
        };
        let (tell, told) = channel();
        match self.w.call(Some(self.machine), machine_of(from), read).await {
            Ok(Some(Some(bytes))) => {
                replica.mend(d, bytes, move |has_fitted| tell.send(has_fitted).unwrap_or_default())
            }
            Ok(Some(None)) => return Heard::Unfit,
            Ok(None) => return Heard::No,
            Err(_) => return Heard::Nothing,
        }
        loop {
            match told.try_recv() {
                Ok(has_fitted) => return if has_fitted { Heard::Yes } else { Heard::Unfit },
                Err(TryRecvError::Disconnected) => return Heard::Nothing,
                Err(TryRecvError::Empty) => self.w.sleep(20 * MILLI).await,
            }
        }
    }
}
