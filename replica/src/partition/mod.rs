//! The doing around the partition machine: one lock, one log, the dir's thread behind it.
//!
//! Invariants: from lock to unlock there is one synchronous function without any sync, create or await; what
//! readers may see is published after the commit, in the same lock hold; whoever waits was registered in the lock
//! hold of the decision. Generic over the disk and the waiters, so that the simulator runs this very code.

mod clean;
mod damage;
mod flush;
mod follower;
mod inherit;
mod leader;
mod leave;
pub mod mailbox;
mod nearest;
pub mod open;
mod repair;
mod rest;
mod transactions;
pub mod wake;

/// What `mailbox` shares between threads; its test brings others.
mod sync {
    pub use parking_lot::Mutex;
    pub use std::sync::atomic::{AtomicBool, Ordering};
}

pub(crate) use follower::{Ask, Standing, Stuck, records_of};
pub use leader::Leading;
pub(crate) use leader::Wish;
pub use nearest::Lent;
pub(crate) use rest::Awake;

pub use transactions::producers_added;

use crate::config::PartitionConfig;
use crate::session::Link;
use arc_swap::ArcSwap;
use follower::Copying;
use parking_lot::{Mutex, MutexGuard};
use protocol::ids::{BrokerId, TopicPartition};
use protocol::records::BatchHeader;
use rules::clock::Now;
use rules::partition::producer::{Aborted, Origin, Producers};
use rules::partition::{Ack, Ends, PartitionMachine, Plan, Refuse, Until};
use smallvec::SmallVec;
use std::cell::Cell;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use storage::dir::LogDir;
use storage::disk::Disk;
use storage::error::LogError;
use storage::flush::{FlushTarget, Marks};
use storage::log::unlink;
use storage::read::Reader;
use storage::{Appended, Log};
use wrong::Rule;

/// Who waits for a partition: producers for an ack, fetchers for something to read.
pub trait Wake: Send + Sync + 'static {
    type Ack: Send;
    type Fetch: Send + Clone;
    fn acked(token: Self::Ack, ack: Ack);
    fn readable(token: &Self::Fetch);
}

#[derive(Debug)]
pub enum Produced {
    Now(Ack),
    /// The token will hear.
    Waiting,
}

struct State<D: Disk, W: Wake> {
    log: Log<D>,
    machine: PartitionMachine<W::Ack, W::Fetch>,
    /// Requests that wait for the first segment.
    unready: Vec<W::Fetch>,
    /// Requests that wait for the transaction coordinator's word.
    unverified: Vec<W::Fetch>,
    /// The first segment could not be made for lack of space: requests are refused instead of waiting for it.
    no_space: bool,
    unsynced_records: i64,
    unsynced_since_ms: Option<i64>,
    why_offline: String,
    /// As a leader: the sessions of its followers, and how many compactions it began.
    links: Vec<(Arc<Link>, W::Fetch)>,
    cleanings: i32,
    /// While it is not ticked: where it says that it must be again.
    resting: Cell<Option<Arc<Awake>>>,
    /// The followers that serve consumers, and so wait for each new high watermark.
    prompt: SmallVec<[BrokerId; 2]>,
    /// The lake has the offsets below this: none of them is given to a new record.
    in_lake: i64,
    /// As a follower: how the copy stands, and the fetcher while that waits for this log's disk.
    copy: Copying,
    fetcher: Option<W::Fetch>,
    /// It was moved away, and its log is not removed yet.
    is_leaving: bool,
    /// When it last served a consumer as a follower.
    read_ms: Option<i64>,
    /// When this broker's lake last had records of it to convert.
    converted_ms: Option<i64>,
}

/// Ends that readers take without the lock.
#[derive(Debug, Default)]
struct Published {
    log_start: AtomicI64,
    log_end: AtomicI64,
    durable_end: AtomicI64,
    high_watermark: AtomicI64,
    last_stable: AtomicI64,
}

pub struct Partition<D: Disk, W: Wake> {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    pub config: Arc<ArcSwap<PartitionConfig>>,
    dir: Arc<LogDir<D>>,
    state: Mutex<State<D, W>>,
    published: Published,
    reader: Reader<D>,
    marks: Marks,
    me: Weak<Partition<D, W>>,
}

type Released<W> = SmallVec<[(<W as Wake>::Ack, Ack); 4]>;
type Readable<W> = SmallVec<[<W as Wake>::Fetch; 4]>;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// A replica over an opened log, which leads alone. `producers` is its state at the log's end.
    pub fn new(
        id: TopicPartition,
        topic: Arc<str>,
        config: Arc<ArcSwap<PartitionConfig>>,
        dir: Arc<LogDir<D>>,
        log: Log<D>,
        producers: Producers,
        leader_epoch: i32,
    ) -> Arc<Partition<D, W>> {
        let held = config.load();
        let capacity = held.log.segment_bytes;
        let machine =
            PartitionMachine::new(leader_epoch, held.write_caching, log.log_start(), log.end(), producers);
        let reader = Reader::new(log.reader(), capacity);
        let state = State {
            copy: Copying::new(log.log_start()),
            log,
            machine,
            unready: Vec::new(),
            unverified: Vec::new(),
            no_space: false,
            unsynced_records: 0,
            unsynced_since_ms: None,
            why_offline: String::new(),
            links: Vec::new(),
            cleanings: 0,
            resting: Cell::new(None),
            in_lake: 0,
            fetcher: None,
            is_leaving: false,
            prompt: SmallVec::new(),
            read_ms: None,
            converted_ms: None,
        };
        Arc::new_cyclic(|me| {
            let p = Partition {
                id,
                topic,
                config: config.clone(),
                dir,
                state: Mutex::new(state),
                published: Published::default(),
                reader,
                marks: Marks::default(),
                me: me.clone(),
            };
            p.publish(&p.state.lock().machine.ends());
            p
        })
    }

    /// Has a new replica wait for an image. Only what is below `stable` is known to be committed.
    pub(crate) fn await_role(&self, stable: i64) {
        let mut s = self.state.lock();
        s.machine.on_open(stable);
        self.publish(&s.machine.ends());
    }

    /// Publishes the ends, lets go of the lock and tells who waits. `is_more`: readers have something new to look at.
    fn announce(&self, mut state: MutexGuard<'_, State<D, W>>, is_more: bool) {
        let mut readable: Readable<W> = SmallVec::new();
        let mut released: Released<W> = SmallVec::new();
        let s = &mut *state;
        let ends = s.machine.ends();
        self.stir(s);
        if is_more {
            readable.extend(s.machine.parked().cloned());
            for (link, token) in &s.links {
                if !s.prompt.contains(&link.follower) {
                    link.note(self.id);
                } else if link.call(self.id) {
                    readable.push(token.clone());
                }
            }
        }
        if ends.log_start != self.published.log_start.load(Ordering::Relaxed) {
            self.call_followers(s, &mut readable);
        }
        s.machine.released(|t, a| released.push((t, a)));
        self.publish(&ends);
        drop(state);
        released.into_iter().for_each(|(t, a)| W::acked(t, a));
        readable.iter().for_each(W::readable);
    }

    /// Takes the replica offline until a restart.
    pub fn set_offline(&self, why: &str) {
        FlushTarget::offline(self, why);
    }

    fn publish(&self, e: &Ends) {
        let p = &self.published;
        p.log_start.store(e.log_start, Ordering::Release);
        p.log_end.store(e.log_end, Ordering::Release);
        p.durable_end.store(e.durable_end, Ordering::Release);
        p.last_stable.store(e.last_stable, Ordering::Release);
        p.high_watermark.store(e.high_watermark, Ordering::Release);
    }

    pub fn ends(&self) -> Ends {
        let p = &self.published;
        Ends {
            log_start: p.log_start.load(Ordering::Acquire),
            log_end: p.log_end.load(Ordering::Acquire),
            durable_end: p.durable_end.load(Ordering::Acquire),
            high_watermark: p.high_watermark.load(Ordering::Acquire),
            last_stable: p.last_stable.load(Ordering::Acquire),
        }
    }

    pub fn reader(&self) -> &Reader<D> {
        &self.reader
    }

    pub fn dir(&self) -> &Arc<LogDir<D>> {
        &self.dir
    }

    fn me(&self) -> Option<storage::dir::DirTarget> {
        self.me.upgrade().map(|p| storage::dir::target(&p))
    }

    pub fn leader_epoch(&self) -> i32 {
        self.state.lock().machine.leader_epoch()
    }

    pub fn check_epoch(&self, asked: i32) -> Result<(), Refuse> {
        self.state.lock().machine.check_epoch(asked)
    }

    /// End of the largest epoch not above `epoch`; `None` if `epoch` is yet to come. The leader's own
    /// ends where the log does, also before its first record.
    pub fn epoch_end(&self, epoch: i32) -> Option<(i32, i64)> {
        if epoch < 0 {
            return None;
        }
        let s = self.state.lock();
        match epoch.cmp(&s.machine.leader_epoch()) {
            // One that is older than all that is left ends where the first of these begins.
            std::cmp::Ordering::Less => {
                s.log.epoch_end(epoch).or_else(|| Some((epoch, s.log.first_epoch_start())))
            }
            std::cmp::Ordering::Equal => Some((epoch, s.log.end())),
            std::cmp::Ordering::Greater => None,
        }
    }

    /// True if an append can happen now; else asks for the first segment and has `token` woken when it is there.
    pub fn ready_or_wake(&self, token: &W::Fetch) -> bool {
        let mut s = self.state.lock();
        if s.log.is_ready() || s.machine.check_epoch(-1).is_err() {
            return true;
        }
        // Each refused request has the disk looked at again.
        let refused = s.no_space;
        if !refused {
            s.unready.push(token.clone());
        }
        drop(s);
        if let Some(me) = self.me() {
            self.dir.register(me.clone());
            self.dir.queue.upkeep(&me);
        }
        refused
    }

    /// Decides, appends and commits one validated batch. With `wait_all` the answer waits until what it rests on
    /// is below the high watermark; `token` is then who hears it.
    pub fn produce(
        &self,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        wait_all: bool,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        self.write(-1, now, batch, h, origin, wait_all, token)
    }

    /// The same with `wait_all`, for a batch that rests on what was read in leader epoch `epoch`: any other refuses it.
    pub fn produce_in(
        &self,
        epoch: i32,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        self.write(epoch, now, batch, h, origin, true, token)
    }

    #[inline]
    fn write(
        &self,
        epoch: i32,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        wait_all: bool,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        let mut readable: Readable<W> = SmallVec::new();
        let mut state = self.state.lock();
        let s = &mut *state;
        if let Err(refuse) = s.machine.admit(epoch, wait_all) {
            s.machine.not_appended(h, now.mono_ms);
            return Ok(Produced::Now(Ack::Refused(refuse)));
        }
        let plan = s.machine.plan(h, origin);
        let (ack, target) = match &plan {
            Err(r) => {
                if let Refuse::Unverified(_) = r {
                    s.machine.forget_verdict(h.producer_id, h.producer_epoch);
                }
                if let Refuse::Unverified(_) | Refuse::BehindRefused = r {
                    s.machine.not_appended(h, now.mono_ms);
                }
                // Its offsets are unstable until it hears this, and no lost record could give a producer its epoch back.
                if origin == Origin::Coordinator {
                    return Ok(Produced::Now(Ack::Refused(*r)));
                }
                (Ack::Refused(*r), s.machine.ends().log_end)
            }
            Ok(p @ Plan::Duplicate { base_offset, end_offset }) => {
                (Ack::Stored { base_offset: *base_offset }, s.machine.ack_target(p, *end_offset))
            }
            Ok(p @ Plan::Append) => {
                if wrong::is(Rule::ProducerBeforeAppend) {
                    let base_offset = s.log.end();
                    s.machine.producers.record(h, base_offset, now.mono_ms);
                }
                let done = match self.append(s, now, batch, h) {
                    Ok(done) => done,
                    Err(e) => {
                        s.machine.not_appended(h, now.mono_ms);
                        return Err(self.refused(state, e));
                    }
                };
                let producers = s.machine.producers.len();
                if s.machine.commit(h, done.base_offset, done.end_offset, now.mono_ms) {
                    readable.extend(s.machine.parked().cloned());
                }
                transactions::count_added(producers, s.machine.producers.len());
                self.publish(&s.machine.ends());
                (Ack::Stored { base_offset: done.base_offset }, s.machine.ack_target(p, done.end_offset))
            }
        };
        let appended = matches!(plan, Ok(Plan::Append));
        let until = wait_all.then_some(Until::Readable);
        Ok(self.conclude(state, (ack, target, appended), until, token, &mut readable))
    }

    /// A batch was refused before it came here. No later one may overtake it, or be blamed for the gap.
    pub fn note_refused(&self, now: Now, h: &BatchHeader) {
        self.state.lock().machine.not_appended(h, now.mono_ms);
    }

    fn append(
        &self,
        s: &mut State<D, W>,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
    ) -> Result<Appended, LogError> {
        if s.log.end() < s.in_lake {
            self.skip_lost(s, now)?;
        }
        let done = s.log.append(batch, h, s.machine.leader_epoch(), now.wall_ms)?;
        if done.rolled {
            s.log.note_base_producers(s.machine.producers.encode(&Aborted::default()));
        }
        self.dir.note_appended(batch.len() as u64);
        s.unsynced_records += i64::from(h.records_count);
        s.unsynced_since_ms.get_or_insert(now.mono_ms);
        Ok(done)
    }

    /// The log took nothing. If an upkeep can help it, as one that makes the next segment's file, it is asked for here: no
    /// append that works may ever follow.
    fn refused(&self, state: MutexGuard<'_, State<D, W>>, why: LogError) -> LogError {
        let upkeep = state.log.wants_upkeep();
        drop(state);
        self.dir.health.note(&why);
        self.after_append(false, upkeep);
        why
    }

    /// Answers at once or registers who waits, in the lock hold of the decision; then asks for what follows an append.
    fn conclude(
        &self,
        mut state: MutexGuard<'_, State<D, W>>,
        (ack, target, appended): (Ack, i64, bool),
        until: Option<Until>,
        token: impl FnOnce() -> W::Ack,
        readable: &mut Readable<W>,
    ) -> Produced {
        let waits = until.filter(|u| !state.machine.is_settled(target, *u));
        let produced = match waits {
            Some(until) => {
                if wrong::is(Rule::WaiterOutsideLock) {
                    MutexGuard::unlocked(&mut state, wrong::gap);
                }
                state.machine.wait_for_ack(target, until, ack, token());
                Produced::Waiting
            }
            None => Produced::Now(ack),
        };
        let s = &mut *state;
        let sync = appended && (self.wants_sync(s) || until == Some(Until::Durable));
        let upkeep = appended && s.log.wants_upkeep();
        if appended {
            self.call_followers(s, readable);
        }
        drop(state);
        self.after_append(sync, upkeep);
        readable.iter().for_each(W::readable);
        produced
    }

    fn wants_sync(&self, s: &State<D, W>) -> bool {
        !s.machine.write_caching() || s.unsynced_records >= self.config.load().flush_messages
    }

    fn after_append(&self, sync: bool, upkeep: bool) {
        if !sync && !upkeep {
            return;
        }
        let Some(me) = self.me() else { return };
        if upkeep {
            self.dir.queue.upkeep(&me);
        }
        if sync {
            self.dir.queue.dirty(&me);
        }
    }

    /// Registers a fetcher and says whether `moved` holds already, both in one lock hold, so that no wake-up is lost:
    /// one that finds the partition moved may still have too little, and waits for the next move. `None`: it is offline,
    /// or serves nobody.
    pub fn park_fetch(&self, token: W::Fetch, moved: impl FnOnce(&Ends) -> bool) -> Option<(usize, bool)> {
        let mut s = self.state.lock();
        if s.machine.check_epoch(-1).is_err() && !s.lends() {
            return None;
        }
        if wrong::is(Rule::WaiterOutsideLock) {
            let moved = moved(&s.machine.ends());
            MutexGuard::unlocked(&mut s, wrong::gap);
            return Some((s.machine.park_fetch(token), moved));
        }
        let moved = moved(&s.machine.ends());
        Some((s.machine.park_fetch(token), moved))
    }

    pub fn unpark_fetch(&self, key: usize) {
        self.state.lock().machine.unpark_fetch(key);
    }

    /// True while records are in the log that only the next sync of its replicas makes readable.
    pub fn is_sync_pending(&self) -> bool {
        let e = self.ends();
        e.high_watermark < e.log_end
    }

    /// Asks for a sync round, for those who need more durable than they have (the lake, `flush.ms`).
    pub fn request_sync(&self) {
        if let Some(me) = self.me() {
            self.dir.queue.dirty(&me);
        }
    }

    /// `flush.ms` of topics with `write.caching`.
    pub fn sync_if_due(&self, now_mono_ms: i64) {
        let due = {
            let s = self.state.lock();
            let flush_ms = self.config.load().flush_ms;
            s.unsynced_since_ms.is_some_and(|t| now_mono_ms.saturating_sub(t) >= flush_ms)
        };
        if due {
            self.request_sync();
        }
    }

    /// Takes over changed configs.
    pub fn configs_changed(&self) {
        let config = self.config.load();
        let mut s = self.state.lock();
        s.log.set_config(config.log);
        let is_more = s.machine.set_write_caching(config.write_caching);
        self.announce(s, is_more);
        // Topics that became durable must sync what is in the cache.
        self.request_sync();
    }

    /// DeleteRecords: moves the log start up to `offset` (-1: the high watermark). `None` if that is out of range, or
    /// if this replica does not lead.
    pub fn delete_records(&self, offset: i64) -> Option<i64> {
        let mut s = self.state.lock();
        let ends = s.machine.ends();
        let to = if offset == -1 { ends.high_watermark } else { offset };
        if to < 0 || to > ends.high_watermark || s.machine.check_epoch(-1).is_err() {
            return None;
        }
        s.log.advance_start(to);
        let is_more = s.machine.set_log_start(to);
        self.announce(s, is_more);
        Some(to.max(ends.log_start))
    }

    /// Deletes whole segments that retention allows; `below` is what the lake still needs. Runs on the dir's
    /// thread: the new log start is on disk before anything is unlinked.
    pub fn enforce_retention(&self, now_wall_ms: i64, below: i64) -> Result<usize, LogError> {
        let c = self.config.load();
        if self.state.lock().machine.is_offline() {
            return Ok(0);
        }
        if c.retention_ms >= 0 {
            // What cannot be read is its readers' matter, and a topic may go meanwhile: no reason to give up the dir.
            self.reader.know_ages(now_wall_ms, c.retention_ms).map_err(|e| match e {
                LogError::Sync(_) => e,
                e => LogError::Corrupt(format!("ages of segments are not known: {e}")),
            })?;
        }
        let plan = {
            let mut s = self.state.lock();
            if s.machine.is_offline() || s.machine.is_repairing() || s.copy.repair.is_some() {
                return Ok(0);
            }
            let floor = below.min(s.machine.ends().high_watermark);
            let plan = s.log.plan_retention(now_wall_ms, c.retention_ms, c.retention_bytes, floor);
            if plan.roll {
                s.log.request_roll();
            }
            s.log.advance_start(plan.log_start);
            let is_more = s.machine.set_log_start(plan.log_start);
            self.announce(s, is_more);
            plan
        };
        if let Some(me) = self.me().filter(|_| plan.roll) {
            self.dir.queue.upkeep(&me);
        }
        if plan.delete == 0 {
            return Ok(0);
        }
        if let Some(me) = self.me() {
            self.dir.checkpoint_logs(&[me])?;
        }
        let (gone, folder) = {
            // What an upkeep is at stays in the log, and would wait for the next time.
            let _alone = self.marks.serve_alone();
            let mut s = self.state.lock();
            (s.log.detach(plan.delete), s.log.dir().to_path_buf())
        };
        unlink(&*self.dir.disk, &folder, &gone)?;
        Ok(gone.len())
    }

    pub fn why_offline(&self) -> Option<String> {
        let s = self.state.lock();
        s.machine.is_offline().then(|| s.why_offline.clone())
    }
}
