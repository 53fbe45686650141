//! What must come true once all faults are over: clients are served, every replica is in sync, and all have the same.

use super::handlers::Batch;
use super::ledger::{Ledger, rows};
use super::process::Replica;
use super::story::records;
use super::world::{World, ensure, machine_of};
use lipno_sim::timeline::SECOND;
use protocol::ids::TopicPartition;

use std::collections::BTreeMap;
use std::sync::Arc;
use storage::Disk;

/// Simulated seconds in which the cluster must come to rest.
const PATIENCE: u64 = 90;

/// The newest value of each key that has one.
fn by_key(rows: &[Batch]) -> BTreeMap<Option<&[u8]>, Option<&[u8]>> {
    let mut all = BTreeMap::new();
    all.extend(rows.iter().flat_map(|(bytes, h)| records(h, bytes)).map(|r| (r.key, r.value)));
    all.retain(|_, value| value.is_some());
    all
}

impl World {
    /// Runs until nothing is left to do.
    pub fn settle(&self) -> Result<(), String> {
        let until = self.now_us() + PATIENCE * SECOND;
        loop {
            self.pass(SECOND / 2);
            self.verdict()?;
            let Err(why) = self.check_rest() else { return Ok(()) };
            ensure!(self.now_us() < until, "{PATIENCE} s after the last fault, {why}");
        }
    }

    pub fn replica(&self, m: usize, id: TopicPartition) -> Result<Arc<Replica>, String> {
        self.process(m).and_then(|p| p.replicas.get(id)).ok_or_else(|| format!("broker {m} has no replica"))
    }

    pub fn check_all(
        &self,
        check: impl Fn(TopicPartition, &Ledger) -> Result<(), String>,
    ) -> Result<(), String> {
        let ledgers = self.ledgers.borrow();
        let mut all = ledgers.iter().map(|(id, l)| (*id, l.borrow())).filter(|(_, l)| !l.is_deleted);
        all.try_for_each(|(id, l)| check(id, &l).map_err(|why| format!("{} {why}", l.name)))
    }

    fn check_rest(&self) -> Result<(), String> {
        let image = self.image();
        for m in (0..self.machines.len()).filter(|m| !self.has_left(*m)) {
            let serves = self.dial(None, m).is_some_and(|p| image.gives_roles(p.id, p.incarnation));
            ensure!(serves, "broker {m} does not serve");
        }
        self.check_all(|id, l| {
            ensure!(l.state.led_by().is_some(), "has no leader");
            ensure!(!l.has_flips(), "is not healed: {:?}", l.flips);
            ensure!(l.state.moving.is_none(), "still moves: {:?}", l.state);
            for p in self.processes().filter(|p| !l.state.replicas.contains(&p.id) && !p.had_disk_fault.get())
            {
                let is_kept = p.dir.is_listed(&id) || p.disk.exists(&p.dir.folder(&id)).unwrap_or(true);
                ensure!(!is_kept, "broker {} keeps a log that was moved away", p.machine);
            }
            for broker in &l.state.replicas {
                let (m, replica) = (broker.0, self.replica(machine_of(*broker), id)?);
                let (e, offline) = (replica.ends(), replica.why_offline());
                ensure!(offline.is_none(), "broker {m} is offline: {offline:?}");
                ensure!(l.state.isr.contains(broker), "broker {m} is not in the ISR: {e:?}");
            }
            Ok(())
        })?;
        ensure!(!rules::cluster::moves::is_growth_wanted(&image), "topics have not grown");
        ensure!(image.closed.is_empty(), "a deleted topic keeps its log: {:?}", image.closed);
        let waiting: Vec<String> = self.clients.borrow().keys().cloned().collect();
        ensure!(waiting.is_empty(), "clients are not served: {}", waiting.join(", "));
        self.check_all(|id, l| {
            ensure!(l.first_open(0).is_none(), "has a transaction without an end, at {:?}", l.first_open(0));
            for m in l.state.replicas.iter().map(|id| machine_of(*id)) {
                let e = self.replica(m, id)?.ends();
                ensure!(
                    [e.last_stable, e.log_end] == [l.end(); 2],
                    "broker {m} is not at {}: {e:?}",
                    l.end()
                );
            }
            ensure!(
                !l.topic.has_table
                    || l.in_lake.max(l.cold.first) == l.end()
                    || (l.has_lost && l.in_lake > l.end()),
                "the table is at {} of {}",
                l.in_lake,
                l.end()
            );
            Ok(())
        })
    }

    /// Every replica gives readers what was committed, and would answer each producer as the others do.
    pub fn compare_replicas(&self) -> Result<(), String> {
        self.check_all(|id, l| {
            let mut first = None;
            for m in l.state.replicas.iter().map(|id| machine_of(*id)) {
                let replica = self.replica(m, id)?;
                let start = replica.ends().log_start;
                let has =
                    rows(&replica, start, l.end()).map_err(|e| format!("broker {m} cannot be read: {e}"))?;
                l.check_rows(m, start..l.end(), &has)?;
                if l.topic.is_compacted {
                    let due = l.due_rows(0..l.end());
                    let (has, due) = (by_key(&has), by_key(&due));
                    let wrong = has.keys().chain(due.keys()).find(|key| has.get(*key) != due.get(*key));
                    ensure!(wrong.is_none(), "broker {m} has not the newest value of key {wrong:?}");
                }
                // A copy that begins late cannot know producers whose batches have expired, or whose markers were compacted.
                let mut producers = replica.producers();
                producers.retain(|p| {
                    !l.topic.has_retention
                        && !l.is_cold_and_lost()
                        && !l.has_released_flip()
                        && (!l.topic.is_compacted || p.coordinator_epoch < 0)
                });
                let has: Vec<_> = producers
                    .iter()
                    .map(|p| (p.producer_id, p.epoch, p.last_sequence, p.coordinator_epoch))
                    .collect();
                let other = first.get_or_insert_with(|| has.clone());
                ensure!(*other == has, "broker {m} has the producers {has:?}, another has {other:?}");
            }
            Ok(())
        })
    }
}
