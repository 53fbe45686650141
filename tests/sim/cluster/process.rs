//! One start of a broker: production's replicas, log dir and coordinators, with tasks for its threads.
//!
//! It registers, opens its logs and follows images as the broker does. What is left out decides nothing: sockets, the
//! encoding of messages, and the threads themselves.

use super::coordinators::Coordinators;
use super::faults::SLOW_SYNC_US;
use super::ledger::Ledger;
use super::options::ORDERS;
use super::tasks::{NEVER, TaskId, Waiters};
use super::world::{BROKERS_MAX, Machine, World, machine_of, uuid, world};
use lipno_sim::disk::SimDisk;
use lipno_sim::timeline::{MILLI, SECOND};
use metadata::{Broker, BrokerState, Image};
use protocol::ids::{BrokerId, Uuid};
use replica::replicas::Replicas;
use rules::clock::{Confirmed, Now};
use rules::cluster::boot;
use rules::partition::Ends;
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use storage::dir::{CheckpointTimer, LogDir, Trouble};
use storage::journal::Settings;

pub type Replica = replica::partition::Partition<SimDisk, Waiters>;

/// A replica with its ends when it was last judged.
struct Watched {
    replica: Arc<Replica>,
    ledger: Rc<RefCell<Ledger>>,
    ends: Cell<Option<Ends>>,
}

/// What changes while a process runs.
#[derive(Default)]
pub struct Running {
    image: RefCell<Arc<Image>>,
    /// Tasks that wait for the next image.
    followers: RefCell<Vec<TaskId>>,
    watched: RefCell<Vec<Watched>>,
    pub image_thread: Cell<TaskId>,
    /// While it waits for work.
    idle_dir_thread: Cell<Option<TaskId>>,
    /// The dir's thread is inside a sync, and holds locks.
    pub is_turning: Cell<bool>,
    is_open: Cell<bool>,
    pub is_serving: Cell<bool>,
    pub is_dead: Cell<bool>,
    /// It is dead and its connections were reset.
    pub was_killed: Cell<bool>,
    /// Tasks of others that notice that, each with a number.
    pub listeners: RefCell<Vec<(u64, TaskId)>>,
    /// Its disk was full, or calls were made to fail.
    pub had_disk_fault: Cell<bool>,
    pub frozen_until: Cell<u64>,
    /// A controller has told it to step aside.
    pub too_slow_until: Cell<u64>,
    pub controller_heard_ms: Cell<Option<i64>>,
    /// For each other machine: when its newest request was sent, its newest connection for fetches, and whether
    /// this process fetches from it.
    pub newest_calls: [Cell<u64>; BROKERS_MAX],
    pub newest_sessions: [Cell<(u64, TaskId)>; BROKERS_MAX],
    has_fetcher: [Cell<bool>; BROKERS_MAX],
}

pub struct Process {
    pub w: Rc<World>,
    pub machine: usize,
    pub id: BrokerId,
    pub incarnation: Uuid,
    started_us: u64,
    pub disk: SimDisk,
    pub dir: Arc<LogDir<SimDisk>>,
    pub replicas: Arc<Replicas<SimDisk, Waiters>>,
    pub coordinators: Coordinators,
    running: Running,
}

impl std::ops::Deref for Process {
    type Target = Running;

    fn deref(&self) -> &Running {
        &self.running
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.dir.abandon();
    }
}

impl World {
    pub fn start_after(self: &Rc<World>, machine: usize, us: u64) {
        let w = self.clone();
        self.spawn_at(self.now_us() + us, None, Box::pin(async move { w.start(machine) }));
    }

    fn new_disk(&self) -> (SimDisk, u64) {
        let disk = SimDisk::new(self.rng.borrow_mut().next());
        disk.set_on_sync(|_, _| {
            let w = world();
            if let Some(p) = w.syncing.take() {
                p.observe();
                w.pass(w.within(w.options.sync_us / 4, w.options.sync_us * 2));
                w.syncing.set(Some(p));
            }
        });
        (disk, self.fresh())
    }

    /// Starts a broker, unless the machine has one.
    pub fn start(self: &Rc<World>, machine: usize) {
        let m = &self.machines[machine];
        if m.process.borrow().is_some() || self.has_left(machine) {
            return;
        }
        self.log(|| format!("broker {machine} starts"));
        let (disk, disk_id) = m.disk.borrow_mut().get_or_insert_with(|| self.new_disk()).clone();
        let dir = match LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}) {
            Ok(dir) => Arc::new(dir),
            Err(e) => return self.fail(format!("broker {machine} does not start: {e}")),
        };
        dir.set_journal(Settings { file: self.options.journal_bytes, ahead: 1_000, salt: 5 });
        self.lives.set(self.lives.get() + 1);
        let (id, incarnation) = (BrokerId(machine as i32), uuid(self.lives.get()));
        let p = Rc::new(Process {
            w: self.clone(),
            machine,
            id,
            incarnation,
            started_us: self.now_us(),
            disk,
            replicas: Arc::new(Replicas::new(id, incarnation, vec![dir.clone()], self.options.replication)),
            dir,
            coordinators: Coordinators::new(id),
            running: Running { image: RefCell::new(self.older_image()), ..Running::default() },
        });
        m.refuses_since.set(None);
        m.process.replace(Some(p.clone()));
        self.disturb_start(&p);
        p.image_thread.set(p.spawn(p.clone().follow_images()));
        p.spawn(p.clone().boot(disk_id));
    }
}

impl Process {
    pub fn host(&self) -> &Machine {
        &self.w.machines[self.machine]
    }

    pub fn runs(&self) -> bool {
        !self.is_dead.get() && self.frozen_until.get() <= self.w.now_us()
    }

    /// The monotonic clock starts with the process.
    pub fn mono_ms(&self, us: u64) -> i64 {
        (us.saturating_sub(self.started_us) / MILLI) as i64
    }

    /// When the monotonic clock shows this.
    pub fn time_of(&self, mono_ms: Option<i64>) -> u64 {
        mono_ms.map_or(NEVER, |ms| (ms.max(0) as u64).saturating_mul(MILLI).saturating_add(self.started_us))
    }

    pub fn now(&self) -> Now {
        Now { mono_ms: self.mono_ms(self.w.now_us()), wall_ms: self.w.wall_ms(self.machine) }
    }

    /// The time by which things are deleted for their age.
    pub fn agreed_now(&self) -> Now {
        let (now, others) = (self.now(), (0..self.w.machines.len()).filter(|m| *m != self.machine));
        Confirmed::of(now.mono_ms, &Vec::from_iter(others.map(|m| self.w.wall_ms(m)))).correct(now)
    }

    /// Its lease has run out.
    pub fn has_old_metadata(&self) -> bool {
        self.controller_heard_ms.get().is_none_or(|ms| self.now().mono_ms - ms >= 2_000)
    }

    pub fn is_slow(&self) -> bool {
        self.host().slow_until.get() > self.w.now_us()
    }

    #[track_caller]
    pub fn spawn(self: &Rc<Process>, future: impl Future<Output = ()> + 'static) -> TaskId {
        self.spawn_at(0, future)
    }

    #[track_caller]
    pub fn spawn_at(self: &Rc<Process>, at: u64, future: impl Future<Output = ()> + 'static) -> TaskId {
        self.w.spawn_at(at, Some(self.clone()), Box::pin(future))
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    pub async fn next_image(&self) {
        self.followers.borrow_mut().push(self.w.task());
        self.w.nap(NEVER).await;
    }

    /// The broker epoch, once the own image has the registration.
    pub fn epoch(&self) -> Option<i64> {
        boot::epoch(&self.image(), self.id, self.incarnation)
    }

    async fn boot(self: Rc<Process>, disk_id: u64) {
        let (w, incarnation) = (&self.w, self.incarnation);
        let me =
            Broker { incarnation, log_dirs: vec![uuid(disk_id)], raft_node: disk_id, ..Broker::default() };
        while !self.replicas.may_open(&self.image()) {
            self.propose(boot::register(&self.image(), self.id, &me)).await;
        }
        let found = match self.replicas.open(self.now(), &self.image(), &|t| w.options.config_of(t)) {
            _ if self.disk.is_crashed() => return,
            Ok(found) => found,
            Err(e) => return w.fail(format!("broker {} does not open its logs: {e}", self.machine)),
        };
        self.replicas.set_rates(self.now(), w.options.rates);
        self.is_open.set(true);
        self.watch();
        self.spawn(self.clone().serve_dir());
        w.sleep(w.latency()).await;
        self.host().had_power_cut.set(false);
        let epoch = loop {
            match self.epoch() {
                Some(epoch) => break epoch,
                None => drop(self.propose(boot::register(&self.image(), self.id, &me)).await),
            }
        };
        let ready = boot::ready(&self.image(), self.id, epoch, found);
        while self.image().brokers.get(&self.id).is_some_and(|b| b.state == BrokerState::Starting) {
            self.propose(ready.clone()).await;
        }
        self.is_serving.set(true);
        self.start_coordinators();
        self.take_roles();
        self.spawn(self.clone().keep_house());
        self.spawn(self.clone().keep_lake(epoch));
        if w.options.has_cold_topics() {
            self.spawn(self.clone().keep_saves());
        }
        self.spawn(self.clone().heal_logs());
        self.spawn(self.clone().end_hanging());
        loop {
            w.sleep(w.within(200 * MILLI, 600 * MILLI)).await;
            let own = self.dir.health.trouble().filter(|t| *t != Trouble::SlowerThanPeers);
            self.dir.health.set_trouble(
                own.or((w.now_us() < self.too_slow_until.get()).then_some(Trouble::SlowerThanPeers)),
            );
            self.tick();
        }
    }

    /// Waits until the dir's thread has released its locks. A task cannot block on the locks, because all tasks share one stack.
    async fn between_turns(&self) {
        while self.is_turning.get() {
            self.w.sleep(self.w.options.sync_us * 2).await;
        }
    }

    async fn follow_images(self: Rc<Process>) {
        let w = &self.w;
        loop {
            let image = w.image();
            let is_told = w.has_controller(self.machine) && self.host().blind_until.get() <= w.now_us();
            if !is_told || image.version == self.image().version {
                w.nap(NEVER).await;
                continue;
            }
            if w.mishap(w.options.unsure / 2) {
                w.sleep(w.within(0, SECOND)).await;
            }
            let is_added =
                |t: &Arc<metadata::Topic>| t.partitions.iter().any(|p| p.adding.contains(&self.id));
            if image.made != self.image().made || image.topics.values().any(is_added) {
                self.between_turns().await;
            }
            self.image.replace(image.clone());
            self.followers.take().into_iter().for_each(|task| w.wake(task));
            if self.is_open.get() {
                self.replicas.follow(self.now(), &image, &|t| w.options.config_of(t));
                self.watch();
            }
            if self.is_serving.get() {
                self.take_roles();
            }
        }
    }

    fn take_roles(self: &Rc<Process>) {
        for leader in self.replicas.leaders() {
            if !self.has_fetcher[machine_of(leader)].replace(true) {
                self.spawn(self.clone().fetch_from(leader));
            }
        }
        self.tell_coordinators_of_image();
        self.tick();
    }

    fn tick(&self) {
        for command in self.replicas.tick(self.now(), self.controller_heard_ms.get()) {
            self.w.aim_at_newcomer(self.machine, &command);
            self.w.send(self.machine, command);
        }
    }

    /// The dir's thread. Other tasks run during each of its syncs.
    async fn serve_dir(self: Rc<Process>) {
        let (w, queue) = (&self.w, &self.dir.queue);
        let mut checkpoint_timer =
            CheckpointTimer::new(Duration::from_micros(w.options.checkpoint_us), 64 << 20);
        loop {
            self.is_turning.set(true);
            w.syncing.set(Some(self.clone()));
            let now = || Duration::from_micros(w.now_us() - self.started_us);
            let has_stopped = self.dir.step(&mut checkpoint_timer, &now, queue.take());
            w.syncing.set(None);
            self.is_turning.set(false);
            if has_stopped {
                return self.end(false);
            }
            if queue.is_refused() {
                w.sleep(200 * MILLI).await;
            }
            self.idle_dir_thread.set(Some(w.task()));
            w.nap(NEVER).await;
            let slow_us = if self.is_slow() { SLOW_SYNC_US } else { 0 };
            w.sleep(self.host().stalled_until.get().saturating_sub(w.now_us()).max(slow_us)).await;
        }
    }

    /// Retention, and the cleaner's thread. Other tasks run whenever the cleaner asks whether to go on.
    async fn keep_house(self: Rc<Process>) {
        let w = &self.w;
        while !w.is_healing.get() {
            w.sleep(w.within(SECOND / 2, 5 * SECOND)).await;
            for replica in self.replicas.all() {
                let (topic, now_ms) = (w.options.topic(&replica.topic), self.agreed_now().wall_ms);
                if topic.has_retention || topic.name == ORDERS || topic.is_cold {
                    let is_full = topic.is_cold && w.chance(200);
                    let below = if topic.has_table && !is_full {
                        super::lake::offset(&self.image(), replica.id)
                    } else {
                        i64::MAX
                    };
                    // The simulated lake loses no file.
                    let seen = rules::partition::FilesSeen::attest(0..i64::MAX);
                    self.dir.submit(move |_| replica.release(now_ms, below, &seen).map(drop), |_| {});
                } else if topic.is_compacted {
                    self.between_turns().await;
                    let go_on = || {
                        self.after_step();
                        w.pass(w.within(0, 20 * MILLI));
                        !self.is_dead.get()
                    };
                    if let Some(cleaned) = replica.clean(now_ms, i64::MAX, 1 << 20, &go_on).transpose() {
                        let name = w.ledger(replica.id).borrow().name.clone();
                        w.log(|| format!("{name} broker {} compacted: {cleaned:?}", self.machine));
                    }
                    if self.is_dead.get() {
                        return;
                    }
                }
            }
        }
    }

    /// Checks all replicas again, because a role can change while the log's ends do not.
    fn watch(&self) {
        let watch = |replica: Arc<Replica>| Watched {
            ledger: self.w.ledger(replica.id),
            replica,
            ends: Cell::new(None),
        };
        self.watched.replace(self.replicas.all().into_iter().map(watch).collect());
        self.observe();
    }

    /// Judges the replicas whose ends have changed.
    pub fn observe(&self) {
        for x in self.watched.borrow().iter() {
            let ends = Some(x.replica.ends());
            if x.ends.replace(ends) != ends && !self.has_failed() {
                self.w.judge(&x.ledger, |l| l.observe(self, &x.replica));
                // The ledger skips an offline replica's ends, and it may come back with the same.
                if x.replica.why_offline().is_some() {
                    x.ends.set(None);
                }
            }
        }
    }

    pub fn has_failed(&self) -> bool {
        self.disk.is_crashed() || self.dir.is_failed()
    }

    fn end(&self, is_power_cut: bool) {
        if !self.is_dead.get() {
            // After a failed sync the page cache and the disk differ; the machine goes with the process.
            let has_lied = self.had_disk_fault.get() && self.dir.is_failed();
            self.w.take_down(self.machine, is_power_cut || has_lied, self.w.fault_us());
        }
    }

    pub fn after_step(&self) {
        self.observe();
        if self.has_failed() {
            if !self.disk.is_crashed() && !self.had_disk_fault.get() {
                let why = self.replicas.all().iter().find_map(|r| r.why_offline());
                self.w.fail(format!("broker {} gives up a disk that works: {why:?}", self.machine));
            }
            return self.end(self.w.chance(600));
        }
        if let Some(task) = self.idle_dir_thread.get().filter(|_| !self.dir.queue.is_empty()) {
            self.idle_dir_thread.set(None);
            self.w.wake_at(task, self.w.now_us() + self.w.within(1, self.w.options.sync_us));
        }
    }
}
