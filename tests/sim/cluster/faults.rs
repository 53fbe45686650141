//! Injects faults, both at random moments and at those in which they do the most harm.
//!
//! Invariant: data is destroyed only where the topic's configs promise to survive that, or the topic is expendable. All other
//! faults may hit any number of brokers at once.

use super::ledger::Ledger;
use super::process::Process;
use super::world::{World, machine_of, uuid};
use lipno_sim::disk::{Fault as DiskFault, Op};
use lipno_sim::timeline::{MILLI, SECOND};
use metadata::Command;
use std::cell::Cell;
use std::rc::Rc;
use storage::Disk;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    PowerCut,
    /// One of the two, at one of the next disk calls.
    CrashAtCall,
    PowerCutOfAll,
    /// A clean one.
    Stop,
    /// The machine comes back with an empty disk.
    Wipe,
    /// It comes back without the folder of one log.
    LoseLog,
    Freeze,
    /// It is cut off from all other brokers.
    Isolate,
    /// Some of its links are cut, each direction by itself.
    Cut,
    /// No other broker can call it.
    ClosePort,
    /// Answers with records do not pass one of its links.
    LoseLarge,
    /// Its wall clock is off by a day.
    WrongClock,
    HoldCommands,
    HoldImages,
    NewController,
    /// A bit flips in one of its logs, and perhaps another in a second replica.
    FlipBit,
    /// Its syncs are slow, or those of all.
    SlowDisk,
    StallDisk,
    FillDisk,
    /// Some writes or a sync fail.
    FailDisk,
}

impl Fault {
    pub const ALL: [Fault; 21] = {
        use Fault::*;
        [
            Kill,
            PowerCut,
            CrashAtCall,
            PowerCutOfAll,
            Stop,
            Wipe,
            LoseLog,
            Freeze,
            Isolate,
            Cut,
            HoldCommands,
            HoldImages,
            NewController,
            StallDisk,
            FillDisk,
            FailDisk,
            ClosePort,
            LoseLarge,
            WrongClock,
            FlipBit,
            SlowDisk,
        ]
    };
}

pub const SLOW_SYNC_US: u64 = 300 * MILLI;
const DAY_MS: i64 = 86_400_000;

fn extend(fault: &Cell<u64>, until: u64) {
    fault.set(fault.get().max(until));
}

/// Whether every ISR that can follow keeps a whole copy if one more is destroyed.
pub fn has_spare_copy(l: &Ledger) -> bool {
    !l.has_flips()
        && l.min_isr() > 1
        && l.state.isr.len() > 1
        && l.copies.iter().all(|c| c.lost_for.is_none())
}

impl World {
    /// How long a fault lasts.
    pub fn fault_us(&self) -> u64 {
        self.within(20 * MILLI, if self.mishap(650) { self.options.fault_us } else { 400 * MILLI })
    }

    pub async fn disturb(self: Rc<World>) {
        while !self.is_healing.get() {
            self.sleep(self.within(0, self.options.fault_every_us * 2)).await;
            self.strike_soon(self.any_machine());
        }
    }

    /// One of the run's faults, while requests are under way.
    fn strike_soon(self: &Rc<World>, m: usize) {
        let (w, us) = (self.clone(), 4 * (self.options.latency_us + self.options.sync_us));
        let fault = self.pick(&self.options.faults).unwrap_or(Fault::Kill);
        self.rush(us);
        let strike = async move { w.strike(fault, m, w.fault_us()) };
        self.spawn_at(self.now_us() + self.within(0, 2 * us), None, Box::pin(strike));
    }

    /// A broker was elected just now.
    pub fn aim_at_leader(self: &Rc<World>, m: usize) {
        if self.mishap(self.options.aimed) {
            self.strike_soon(if self.chance(600) { m } else { self.any_machine() });
        }
    }

    /// A leader's proposal is slow, and meanwhile something happens to the follower that it wants in the ISR.
    pub fn aim_at_newcomer(self: &Rc<World>, leader: usize, command: &Command) {
        let Command::AlterPartitions { changes, .. } = command else { return };
        let (image, held) = (self.image(), &self.machines[leader].held_until);
        let newcomer = changes.iter().find_map(|c| {
            let isr = &image.partition(c.partition)?.isr;
            c.isr.iter().find(|(id, _)| !isr.contains(id))
        });
        if let Some((id, _)) =
            newcomer.filter(|_| held.get() <= self.now_us() && self.mishap(self.options.aimed / 2))
        {
            let us = self.within(0, 6 * SECOND);
            self.strike(Fault::HoldCommands, leader, us);
            if self.chance(500) {
                self.strike_soon(machine_of(*id));
            } else {
                self.strike(Fault::StallDisk, machine_of(*id), us + SECOND);
                self.rush(SECOND);
            }
        }
    }

    /// The sole writer has read rows that only it has, and sleeps through the election that gives them up.
    pub fn aim_at_sole_writer(self: &Rc<World>, m: usize, l: &Ledger) {
        if l.topic.allows_unclean && l.state.isr.len() == 1 && self.mishap(500) {
            self.strike(Fault::Freeze, m, self.within(3 * SECOND, 8 * SECOND));
        }
    }

    /// Whether a coordinator's markers are delayed while it is replaced. The delay is most dangerous where the producer's epoch
    /// does not make late markers harmless.
    pub fn aim_at_coordinator(self: &Rc<World>, m: usize, moves_epoch: bool) -> bool {
        let is_held = self.mishap(self.options.aimed / if moves_epoch { 30 } else { 3 });
        if is_held {
            self.strike(Fault::Isolate, m, 4 * SECOND);
        }
        is_held
    }

    pub fn strike(self: &Rc<World>, fault: Fault, m: usize, us: u64) {
        let Some(p) = self.process(m).filter(|_| !self.is_healing.get()) else { return };
        self.log(|| format!("fault: {fault:?} at broker {m} for {} ms", us / MILLI));
        let (machine, until, all) = (&self.machines[m], self.now_us() + us, 0..self.machines.len());
        if matches!(fault, Fault::StallDisk | Fault::FillDisk) {
            let dir = p.dir.clone();
            dir.health.set_trouble(Some(storage::dir::Trouble::Slow));
            p.spawn_at(until, async move { dir.health.set_trouble(None) });
        }
        match fault {
            Fault::Kill | Fault::PowerCut => self.take_down(m, fault == Fault::PowerCut, us),
            Fault::CrashAtCall => p.disk.set_crash_at(Some(p.disk.calls() + self.within(1, 100))),
            Fault::PowerCutOfAll if self.chance(600) => self.take_down(m, true, us),
            Fault::PowerCutOfAll => all.for_each(|m| self.take_down(m, true, self.fault_us())),
            Fault::Stop => _ = p.spawn(p.clone().retire()),
            Fault::Wipe => {
                self.take_down(m, self.chance(500), us);
                self.wipe(m);
            }
            Fault::LoseLog => {
                self.take_down(m, self.chance(500), us);
                machine.loses_log.set(true);
            }
            Fault::Freeze => extend(&p.frozen_until, until),
            Fault::Isolate | Fault::Cut => {
                for (from, to) in all.filter(|o| *o != m).flat_map(|o| [(m, o), (o, m)]) {
                    if fault == Fault::Isolate || self.chance(400) {
                        self.log(|| format!("[network] nothing goes from {from} to {to}"));
                        extend(&self.machines[from].cut_until[to], until);
                    }
                }
            }
            Fault::ClosePort => extend(&machine.closed_until, until),
            Fault::LoseLarge => {
                let other = self.another_machine(m);
                self.log(|| format!("[network] no records go between {m} and {other}"));
                extend(&machine.narrow_until[other], until);
                extend(&self.machines[other].narrow_until[m], until);
            }
            Fault::WrongClock if self.wrong_clock.get().2 > self.now_us() => {}
            Fault::WrongClock => {
                self.wrong_clock.set((m, if self.chance(600) { DAY_MS } else { -DAY_MS }, until))
            }
            Fault::FlipBit => self.flip_bits(&p),
            Fault::SlowDisk if self.chance(600) => extend(&machine.slow_until, until),
            Fault::SlowDisk => self.machines.iter().for_each(|any| extend(&any.slow_until, until)),
            Fault::HoldCommands => extend(&machine.held_until, until),
            Fault::HoldImages => extend(&machine.blind_until, until),
            Fault::NewController => self.metadata.controller.set(None),
            Fault::StallDisk => extend(&machine.stalled_until, until),
            Fault::FillDisk | Fault::FailDisk => self.strike_disk(fault, &p, until),
        }
    }

    pub fn another_machine(&self, m: usize) -> usize {
        (m + self.within(1, self.machines.len() as u64 - 1) as usize) % self.machines.len()
    }

    fn strike_disk(&self, fault: Fault, p: &Rc<Process>, until: u64) {
        if !p.is_serving.get() {
            return;
        }
        p.had_disk_fault.set(true);
        let disk = p.disk.clone();
        if fault == Fault::FillDisk {
            disk.set_capacity(Some(disk.used() + self.within(0, 500)));
            p.spawn_at(until, async move { disk.set_capacity(None) });
        } else if self.chance(500) {
            disk.fail_sync_then_lie("");
        } else {
            let (times, error) = (self.within(1, 3) as u32, std::io::ErrorKind::Other);
            disk.add_fault(DiskFault { op: Op::Write, path: ".log".into(), skip: 0, times, error });
        }
    }

    /// Ends a machine's process, and starts the next one after this time.
    pub fn take_down(self: &Rc<World>, m: usize, is_power_cut: bool, us: u64) {
        let machine = &self.machines[m];
        let Some(p) = machine.process.take() else { return };
        self.log(|| format!("broker {m} is down, {} power", if is_power_cut { "without" } else { "with" }));
        p.is_dead.set(true);
        machine.fleeting.take().iter().for_each(|flip| flip.undo(&p.disk));
        if let Some((disk, _)) = &mut *machine.disk.borrow_mut() {
            *disk = if is_power_cut { disk.crash(self.rng.borrow_mut().next()) } else { disk.kill() };
            disk.clear_faults();
            disk.set_capacity(None);
        }
        if is_power_cut {
            machine.had_power_cut.set(true);
        } else {
            machine.refuses_since.set(Some(self.now_us()));
            p.was_killed.set(true);
            p.listeners.take().into_iter().for_each(|(_, task)| self.wake(task));
        }
        self.start_after(m, us);
    }

    fn wipe(&self, m: usize) {
        let ledgers = self.ledgers.borrow();
        let here =
            || ledgers.values().filter(|l| l.borrow().state.replicas.iter().any(|id| machine_of(*id) == m));
        // A topic that is made while the loss is not known would count on this disk.
        let has_topics = ledgers.len() >= self.options.topics.iter().map(|t| t.partitions).sum();
        if has_topics && here().all(|l| l.borrow().topic.is_expendable || has_spare_copy(&l.borrow())) {
            self.log(|| format!("the disk of broker {m} is wiped"));
            self.machines[m].disk.take();
            here().for_each(|l| l.borrow_mut().copies[m].lost_for = Some(uuid(self.lives.get() + 1)));
        }
    }

    /// Runs before a process opens its logs. A log that the checkpoint lists may be missing, and the process may die while it
    /// starts.
    pub fn disturb_start(&self, p: &Process) {
        if p.host().loses_log.take()
            && let Some(id) = self.pick(&p.dir.listed())
            && p.dir.checkpoint_of(&id).is_ok_and(|c| c.is_some_and(|c| c.recovery_point > 0))
        {
            self.judge(&self.ledger(id), |l| {
                if has_spare_copy(l)
                    && !l.topic.is_expendable
                    && p.disk.remove_dir(&p.dir.folder(&id)).is_ok()
                {
                    self.log(|| format!("{} broker {} has lost the folder", l.name, p.machine));
                    (l.copies[p.machine].lost_for, l.copies[p.machine].is_damaged) =
                        (Some(p.incarnation), true);
                }
                p.disk.sync_dir(&p.dir.path).map_err(|e| e.to_string())
            });
        }
        if self.mishap(self.options.aimed / 2) {
            p.disk.set_crash_at(Some(p.disk.calls() + self.within(1, 600)));
        }
    }

    /// Ends all faults. A freeze or a fault that is under way still runs to its end.
    pub fn heal(self: &Rc<World>) {
        self.log(|| "everything is healed".into());
        self.is_healing.set(true);
        self.wrong_clock.take();
        for (m, machine) in self.machines.iter().enumerate() {
            let disk = [&machine.stalled_until, &machine.slow_until];
            let others =
                [&machine.held_until, &machine.blind_until, &machine.closed_until].into_iter().chain(disk);
            machine
                .cut_until
                .iter()
                .chain(&machine.narrow_until)
                .chain(others)
                .for_each(|until| until.set(0));
            self.start(m);
        }
        for p in self.processes() {
            p.disk.set_crash_at(None);
            p.disk.clear_faults();
            p.disk.set_capacity(None);
        }
        self.rush(SECOND / 2);
    }
}

impl Process {
    /// Gives its leaderships away. The process ends after the last checkpoint.
    async fn retire(self: Rc<Process>) {
        if let Some(epoch) = self.epoch().filter(|_| self.is_serving.get()) {
            self.propose(Command::RetireBroker { id: self.id, epoch }).await;
            self.dir.queue.stop();
        }
    }
}
