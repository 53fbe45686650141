//! All that one run has: the machines with their disks, and what is known to be true of them.
//!
//! Invariant: nothing reads a clock, an address or a hash order, so a seed gives the same run every time.

use super::cold::Saves;
use super::damage::Flip;
use super::lake::Store;
use super::ledger::Ledger;
use super::metadata::Metadata;
use super::options::Options;
use super::process::Process;
use super::story::Story;
use super::tasks::{Step, TaskId, Tasks};
use lipno_sim::disk::SimDisk;
use lipno_sim::rng::Rng;
use lipno_sim::timeline::{MILLI, Timeline};
use protocol::ids::{BrokerId, TopicPartition, Uuid};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub const BROKERS_MAX: usize = 5;

/// What outlasts a broker's process. Its place among the machines is its broker id. Faults last until the given times.
#[derive(Default)]
pub struct Machine {
    /// With its id; `None` before the first start and after a wipe.
    pub disk: RefCell<Option<(SimDisk, u64)>>,
    pub process: RefCell<Option<Rc<Process>>>,
    /// Its process was killed, and the machine says so to whoever connects.
    pub refuses_since: Cell<Option<u64>>,
    /// Since its logs were last opened.
    pub had_power_cut: Cell<bool>,
    /// The next start finds the folder of a log missing.
    pub loses_log: Cell<bool>,
    /// What it sends to each other machine does not arrive.
    pub cut_until: [Cell<u64>; BROKERS_MAX],
    /// The same for answers with records.
    pub narrow_until: [Cell<u64>; BROKERS_MAX],
    /// No other broker can call it, but it can call them.
    pub closed_until: Cell<u64>,
    /// Its commands are on their way to the metadata log.
    pub held_until: Cell<u64>,
    /// It gets no images.
    pub blind_until: Cell<u64>,
    /// Its disk syncs nothing.
    pub stalled_until: Cell<u64>,
    /// Its syncs take `SLOW_SYNC_US`.
    pub slow_until: Cell<u64>,
    /// Flipped bits that end with its process.
    pub fleeting: RefCell<Vec<Flip>>,
}

pub struct World {
    time: Timeline<Step>,
    pub options: Options,
    pub tasks: Tasks,
    pub machines: Vec<Machine>,
    pub metadata: Metadata,
    pub store: Store,
    pub saves: Saves,
    pub ledgers: RefCell<BTreeMap<TopicPartition, Rc<RefCell<Ledger>>>>,
    pub story: RefCell<Story>,
    /// Clients that have not ended, by name.
    pub clients: RefCell<BTreeMap<String, TaskId>>,
    /// Processes so far.
    pub lives: Cell<u64>,
    /// The process whose dir's thread runs at this moment. Only its syncs take time, because other callers sync while they hold
    /// locks.
    pub syncing: Cell<Option<Rc<Process>>>,
    pub is_healing: Cell<bool>,
    /// The one machine whose wall clock is wrong, by how many milliseconds, and until when.
    pub wrong_clock: Cell<(usize, i64, u64)>,
}

impl std::ops::Deref for World {
    type Target = Timeline<Step>;

    fn deref(&self) -> &Timeline<Step> {
        &self.time
    }
}

thread_local! {
    static WORLD: RefCell<Option<Rc<World>>> = const { RefCell::new(None) };
}

/// The world that runs on this thread.
pub fn world() -> Rc<World> {
    WORLD.with_borrow(Clone::clone).expect("no simulation runs on this thread")
}

/// Ids sort as their numbers do.
pub fn uuid(n: u64) -> Uuid {
    Uuid(u128::from(n).to_be_bytes())
}

pub fn machine_of(id: BrokerId) -> usize {
    id.0 as usize
}

/// Ends a check with the reason unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($why:tt)+) => {
        if !$holds {
            return Err(format!($($why)+));
        }
    };
}
pub(super) use ensure;

impl World {
    pub fn new(options: Options, keeps_log: bool) -> Rc<World> {
        Rc::new(World {
            time: Timeline::new(Rng::new(options.seed ^ 0xabcd_0000_0000), keeps_log),
            tasks: Tasks::default(),
            machines: (0..options.brokers).map(|_| Machine::default()).collect(),
            options,
            metadata: Metadata::default(),
            store: Store::default(),
            saves: Saves::default(),
            ledgers: RefCell::default(),
            story: RefCell::default(),
            clients: RefCell::default(),
            lives: Cell::new(0),
            syncing: Cell::new(None),
            is_healing: Cell::new(false),
            wrong_clock: Cell::default(),
        })
    }

    /// Runs `f` with this as the thread's world, then drops everything that holds the world.
    pub fn enter<R>(self: &Rc<World>, f: impl FnOnce() -> R) -> R {
        WORLD.set(Some(self.clone()));
        let result = f();
        self.end_tasks();
        self.syncing.take();
        self.machines.iter().for_each(|m| drop(m.process.take()));
        WORLD.set(None);
        result
    }

    pub fn process(&self, machine: usize) -> Option<Rc<Process>> {
        self.machines[machine].process.borrow().clone()
    }

    pub fn processes(&self) -> impl Iterator<Item = Rc<Process>> {
        (0..self.machines.len()).filter_map(|m| self.process(m))
    }

    /// Its broker was decommissioned. A wiped disk that registers with the id afterwards is a new broker, which stays.
    pub fn has_left(&self, machine: usize) -> bool {
        let image = self.image();
        let id = BrokerId(machine as i32);
        image.former_ids.contains(&id) && !image.brokers.contains_key(&id)
    }

    /// The wall clocks of the machines differ.
    pub fn wall_ms(&self, machine: usize) -> i64 {
        let ((wrong, off_ms, until), us) = (self.wrong_clock.get(), self.now_us());
        let off_ms = if wrong == machine && us < until { off_ms } else { 700 * machine as i64 };
        1_700_000_000_000 + (us / MILLI) as i64 + off_ms
    }

    pub fn any_machine(&self) -> usize {
        self.rng.borrow_mut().index(self.machines.len())
    }

    /// A chance of something that stops when the world is healed.
    pub fn mishap(&self, per_mille: u32) -> bool {
        !self.is_healing.get() && self.chance(per_mille)
    }

    pub fn ledger(&self, id: TopicPartition) -> Rc<RefCell<Ledger>> {
        self.ledgers.borrow()[&id].clone()
    }

    /// Runs a check of a partition. A failure ends the run and names the partition.
    pub fn judge(&self, ledger: &RefCell<Ledger>, check: impl FnOnce(&mut Ledger) -> Result<(), String>) {
        let mut ledger = ledger.borrow_mut();
        if !ledger.is_deleted
            && let Err(why) = check(&mut ledger)
        {
            self.fail(format!("{} {why}", ledger.name));
        }
    }
}
