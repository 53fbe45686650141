//! The metadata log without Raft: one list of entries, and a controller wherever a broker reaches a majority.
//!
//! `metadata::machine::apply` and the controller are production's. Commands come late, twice or never, and answers are lost.
//! Heartbeats are no messages: a broker is heard whenever it runs and the way is free.

use super::faults::SLOW_SYNC_US;
use super::process::Process;
use super::tasks::Pipe;
use super::world::{BROKERS_MAX, World, ensure, machine_of};
use lipno_sim::timeline::{MILLI, SECOND};
use metadata::machine::apply;
use metadata::{Command, Image, Latencies, Outcome};
use protocol::ids::Uuid;
use rules::cluster::controller::{Contact, Controller, Settings};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

#[derive(Default)]
pub struct Metadata {
    /// Each with the image after it.
    entries: RefCell<Vec<(Command, Arc<Image>)>>,
    /// The machine of the Raft leader.
    pub controller: Cell<Option<usize>>,
}

impl World {
    /// The newest one, which no broker may have yet.
    pub fn image(&self) -> Arc<Image> {
        self.metadata.entries.borrow().last().map(|(_, image)| image.clone()).unwrap_or_default()
    }

    /// One that a broker may find at its start.
    pub fn older_image(&self) -> Arc<Image> {
        let entries = self.metadata.entries.borrow();
        let behind = if self.chance(300) { self.within(0, entries.len() as u64) } else { 0 };
        entries.iter().nth_back(behind as usize).map(|(_, image)| image.clone()).unwrap_or_default()
    }

    pub fn has_controller(&self, machine: usize) -> bool {
        self.metadata.controller.get().is_some_and(|c| self.are_connected(machine, c))
    }

    fn commit(self: &Rc<World>, command: Command) -> (Outcome, u64) {
        let before = self.image();
        let mut image = Image::clone(&before);
        let outcome = apply(&mut image, &command);
        let image = Arc::new(image);
        self.check_entry(&before, &command, &image);
        self.metadata.entries.borrow_mut().push((command, image.clone()));
        for p in self.processes() {
            self.wake_at(p.image_thread.get(), self.now_us() + self.latency());
        }
        (outcome, image.version)
    }

    /// Has a command reach the log at this time. Its outcome and the image's version come back.
    fn commit_at(self: &Rc<World>, at: u64, command: Command) -> Pipe<(Outcome, u64)> {
        let answer = Pipe::default();
        let (w, back) = (self.clone(), answer.clone());
        let commit = async move {
            if w.metadata.controller.get().is_some() {
                back.put(&w, w.now_us() + w.latency(), w.commit(command));
            }
        };
        self.spawn_at(at, None, Box::pin(commit));
        answer
    }

    /// Sends a broker's command, or an operator's. Nothing comes back if its outcome is unknown.
    pub fn send(self: &Rc<World>, from: usize, command: Command) -> Pipe<(Outcome, u64)> {
        if !self.has_controller(from) {
            return Pipe::default();
        }
        let (at, unsure) = (self.machines[from].held_until.get().max(self.now_us()), self.options.unsure);
        if self.mishap(unsure) {
            self.commit_at(at + self.within(0, 10 * SECOND), command.clone());
        }
        let late = if self.mishap(unsure / 2) { self.within(0, 3 * SECOND) } else { 0 };
        let answer = self.commit_at(at + self.latency() + late, command);
        if self.mishap(unsure) { Pipe::default() } else { answer }
    }

    fn has_majority(&self, p: &Process) -> bool {
        let votes = self.processes().filter(|v| v.runs() && self.are_connected(p.machine, v.machine)).count();
        p.runs() && votes * 2 > self.machines.len()
    }

    /// Elects one controller after the other.
    pub async fn control(self: Rc<World>) {
        loop {
            self.sleep(self.within(100 * MILLI, 700 * MILLI)).await;
            let able: Vec<Rc<Process>> = self.processes().filter(|p| self.has_majority(p)).collect();
            let Some(p) = self.pick(&able) else { continue };
            self.log(|| format!("broker {} is the controller", p.machine));
            self.metadata.controller.set(Some(p.machine));
            self.control_on(&p).await;
            self.metadata.controller.set(None);
        }
    }

    async fn control_on(self: &Rc<World>, me: &Process) {
        let settings = Settings {
            balance_ms: Some(self.options.balance_ms),
            slow_ms: Some(1_000),
            ..Settings::default()
        };
        let mut controller = Controller::new(me.id, me.incarnation, settings);
        let mut heard: [Option<(Uuid, i64)>; BROKERS_MAX] = Default::default();
        while self.has_majority(me) && self.metadata.controller.get().is_some() {
            let (image, now_ms) = (self.image(), me.now().mono_ms);
            for p in self.processes().filter(|p| p.runs() && self.are_connected(p.machine, me.machine)) {
                heard[p.machine] = Some((p.incarnation, now_ms));
                if p.image().version < image.version {
                    self.wake(p.image_thread.get());
                } else {
                    p.controller_heard_ms.set(Some(p.now().mono_ms));
                }
                if controller.too_slow() == Some(p.id) {
                    p.too_slow_until.set(self.now_us() + SECOND);
                }
            }
            let contact = |id| {
                let m = machine_of(id);
                let refused =
                    self.machines[m].refuses_since.get().filter(|_| self.are_connected(m, me.machine));
                let unreached =
                    self.processes().filter(|p| !self.exchange_records(m, p.machine)).map(|p| p.id).collect();
                let applied = self.process(m).map(|p| p.image().version);
                Contact {
                    heard: heard[m],
                    refused_since_ms: refused.map(|us| me.mono_ms(us)),
                    behind_at: applied.filter(|version| *version < image.version),
                    unreached,
                    latencies: self.process(m).map(|p| p.latencies()).unwrap_or_default(),
                }
            };
            let before = controller.too_slow();
            for command in controller.tick(now_ms, &image, contact) {
                self.judge_fencing(me, &image, &command);
                self.commit_at(self.now_us() + self.latency(), command);
            }
            let chosen = controller.too_slow().filter(|id| Some(*id) != before);
            if let Some(p) =
                chosen.and_then(|id| self.process(machine_of(id))).filter(|p| !p.latencies().is_aside)
            {
                self.log(|| format!("broker {} is too slow", p.machine));
                if self.processes().all(|p| p.is_slow()) {
                    self.fail(format!("broker {} is set aside, although all are slow", p.machine));
                }
            }
            self.sleep(250 * MILLI).await;
        }
    }

    fn judge_fencing(&self, me: &Process, image: &Image, command: &Command) {
        let Command::FenceBroker { id, epoch } = command else { return };
        let is_well = |p: &Rc<Process>| {
            p.runs()
                && p.epoch() == Some(*epoch)
                && p.image().version == image.version
                && self.are_connected(p.machine, me.machine)
        };
        if self.process(machine_of(*id)).filter(is_well).is_some() {
            self.fail(format!("broker {} is fenced, although it is heard and has all metadata", id.0));
        }
    }

    /// A broker that begins with a snapshot and reads the entries as they are stored must come to the same images.
    pub fn replay_metadata(&self) -> Result<(), String> {
        let entries = self.metadata.entries.borrow();
        let from = self.rng.borrow_mut().index(entries.len());
        let snapshot = serde_json::to_vec(&*entries[from].1).and_then(|json| serde_json::from_slice(&json));
        let mut image = Image::loaded(snapshot.map_err(|e| format!("an image does not read back: {e}"))?);
        for (command, wanted) in &entries[from + 1..] {
            let stored = serde_json::to_vec(command).and_then(|json| serde_json::from_slice(&json));
            apply(&mut image, &stored.map_err(|e| format!("{command:?} does not read back: {e}"))?);
            ensure!(
                image == **wanted,
                "two images of version {} differ: {image:?}, {wanted:?}",
                wanted.version
            );
        }
        Ok(())
    }
}

impl Process {
    fn latencies(&self) -> Latencies {
        let us = if self.is_slow() { SLOW_SYNC_US } else { self.w.options.sync_us };
        Latencies {
            sync_ms: Some((us / MILLI) as u32),
            turn_ms: None,
            is_aside: self.w.now_us() < self.too_slow_until.get(),
        }
    }

    /// The outcome, once this broker's image has the entry; `None` if it is unknown.
    pub async fn propose(&self, command: Command) -> Option<Outcome> {
        let until = self.w.now_us() + SECOND / 2;
        let (outcome, version) = self.w.send(self.machine, command).take(&self.w, until).await?;
        while self.image().version < version {
            self.next_image().await;
        }
        Some(outcome)
    }
}
