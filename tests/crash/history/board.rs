//! Holds what the clients of one history share: the brokers' addresses, the keys, and the history itself.
//!
//! Invariants:
//! - Every value and every process has a unique number.
//! - An operation is recorded once, when it has ended.

use crate::value::Value;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::harness::router::{self, To};
use lipno_tests::history::{End, History, Key, Mode, Op, Outcome};
use parking_lot::Mutex;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

/// The group of all readers that subscribe.
pub const GROUP: u32 = 0;
pub const GROUP_NAME: &str = "history";
pub const PARTITIONS: u32 = 2;
/// Topics that are written to at a time.
const ACTIVE_TOPICS: u32 = 3;

/// A broker that serves, and whether its power is gone.
#[derive(Clone)]
pub struct Place {
    pub address: SocketAddr,
    pub powerless: Arc<AtomicBool>,
}

/// The offsets behind the highest that anybody sent and read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reached {
    pub sent: i64,
    pub read: i64,
}

#[derive(Default)]
struct Topics {
    /// All below it are there, the last ones are active.
    next: u32,
    reached: BTreeMap<Key, Reached>,
    /// The highest offset that was told in each leader epoch.
    told: BTreeMap<(Key, End), BTreeMap<i32, i64>>,
}

pub struct Board {
    pub mode: Mode,
    /// The brokers of a cluster; empty with one broker, which is at `place`.
    seeds: Mutex<Vec<SocketAddr>>,
    /// Brokers come and go, so no topic names its own.
    is_changing: AtomicBool,
    began: Instant,
    place: Mutex<Option<Place>>,
    topics: Mutex<Topics>,
    ops: Mutex<Vec<Op>>,
    problems: Mutex<Vec<String>>,
    processes: AtomicU32,
    stop: AtomicBool,
}

pub fn topic_name(number: u32) -> String {
    format!("history-{number}")
}

pub fn leader(key: Key) -> To {
    To::Leader(topic_name(key.topic), key.partition as i32)
}

pub fn group() -> To {
    To::Group(GROUP_NAME.into())
}

/// The request to which a partition's offset was told.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum By {
    Fetch,
    ListOffsets,
}

/// A value as a history has it.
pub fn number_of(v: Value) -> u64 {
    u64::from(v.producer) << 32 | u64::from(v.counter)
}

impl Board {
    pub fn new(mode: Mode, seeds: Vec<SocketAddr>) -> Board {
        Board {
            mode,
            seeds: Mutex::new(seeds),
            is_changing: AtomicBool::new(false),
            began: wait::now(),
            place: Mutex::default(),
            topics: Mutex::default(),
            ops: Mutex::default(),
            problems: Mutex::default(),
            processes: AtomicU32::new(0),
            stop: AtomicBool::new(false),
        }
    }

    pub fn is_cluster(&self) -> bool {
        !self.seeds.lock().is_empty()
    }

    pub fn seeds(&self) -> Vec<SocketAddr> {
        self.seeds.lock().clone()
    }

    /// These are the cluster's brokers now.
    pub fn change_seeds(&self, seeds: Vec<SocketAddr>) {
        self.is_changing.store(true, Ordering::Release);
        *self.seeds.lock() = seeds;
    }

    /// The brokers of a new topic; none if the cluster chooses. Among three fixed brokers some topics have two replicas, so
    /// that coordinators meet partitions that are not with them. The first broker has all, because it makes the tables.
    pub fn brokers_of(&self, topic: u32) -> &'static [i32] {
        match topic % 8 {
            _ if !self.is_cluster() || self.is_changing.load(Ordering::Acquire) => &[],
            2 => &[2, 1],
            6 => &[3, 1],
            _ => &[],
        }
    }

    /// One broker has fewer reasons to say "later" than a cluster has.
    pub fn is_retriable(&self, code: ErrorCode) -> bool {
        if self.is_cluster() { router::is_retriable(code) } else { crate::load::is_retriable(code) }
    }

    /// Notes an offset that the leader of `epoch` told, and says whether it is for the judge. As in Kafka, two leaders may
    /// be behind another one: one that was replaced and does not know it, and a new one in its answers to Fetch.
    pub fn counts(&self, key: Key, end: End, offset: i64, epoch: i32, by: By) -> bool {
        let mut t = self.topics.lock();
        let told = t.told.entry((key, end)).or_default();
        told.entry(epoch).and_modify(|o| *o = offset.max(*o)).or_insert(offset);
        let may_be_ahead = |other: i32| other > epoch || other < epoch && by == By::Fetch;
        offset < 0 || !told.iter().any(|(other, highest)| may_be_ahead(*other) && *highest > offset)
    }

    /// True if somebody has read from a leader of a later epoch.
    pub fn is_replaced(&self, key: Key, epoch: i32) -> bool {
        let t = self.topics.lock();
        t.told.get(&(key, End::HighWatermark)).is_some_and(|told| told.keys().any(|other| *other > epoch))
    }

    /// How many operations that began after a moment have succeeded and are as wanted.
    pub fn done_since(&self, moment: u64, is_wanted: impl Fn(&Op) -> bool) -> usize {
        let ops = self.ops.lock();
        let late = ops.iter().rev().take_while(|op| op.ended >= moment);
        late.filter(|op| op.begun >= moment && op.outcome == Outcome::Ok && is_wanted(op)).count()
    }

    /// Microseconds since the history began.
    pub fn now(&self) -> u64 {
        self.began.elapsed().as_micros() as u64
    }

    pub fn new_process(&self) -> u32 {
        self.processes.fetch_add(1, Ordering::Relaxed)
    }

    /// `None` while no broker serves.
    pub fn place(&self) -> Option<Place> {
        self.place.lock().clone()
    }

    pub fn move_to(&self, place: Option<Place>) {
        *self.place.lock() = place;
    }

    /// The clients end what they do; from now on everything works.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Release);
    }

    pub fn stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire) || wait::interrupted()
    }

    pub fn write(&self, op: Op) {
        self.ops.lock().push(op);
    }

    pub fn ops(&self) -> usize {
        self.ops.lock().len()
    }

    /// How many records were read since a moment, each counted once.
    pub fn records_read_since(&self, begun: u64) -> usize {
        let ops = self.ops.lock();
        let late = ops.iter().filter(|op| op.begun >= begun);
        let all: BTreeSet<(Key, i64)> = late.flat_map(|op| op.reads().map(|(k, r)| (k, r.offset))).collect();
        all.len()
    }

    /// Something that no correct broker does, and that the history does not show.
    pub fn problem(&self, what: String) {
        let mut problems = self.problems.lock();
        if !problems.contains(&what) {
            problems.push(what);
        }
    }

    pub fn next_topic(&self) -> u32 {
        self.topics.lock().next
    }

    /// A topic was made; the oldest of the active ones retires.
    pub fn topic_made(&self, number: u32) {
        let mut t = self.topics.lock();
        t.next = t.next.max(number + 1);
        for partition in 0..PARTITIONS {
            t.reached.entry(Key { topic: number, partition }).or_default();
        }
    }

    /// Keys that are written to; with `unseen` also retired ones where something sent was never read.
    pub fn keys(&self, unseen: bool) -> Vec<Key> {
        let t = self.topics.lock();
        let is_active = |k: &Key| k.topic + ACTIVE_TOPICS >= t.next;
        let wanted = t.reached.iter().filter(|(k, r)| is_active(k) || unseen && r.sent > r.read);
        wanted.map(|(k, _)| *k).collect()
    }

    pub fn all_keys(&self) -> BTreeMap<Key, Reached> {
        self.topics.lock().reached.clone()
    }

    /// A key to write to.
    pub fn some_key(&self, rng: &mut Rng) -> Option<Key> {
        let keys = self.keys(false);
        let i = rng.within(0, (keys.len() as u64).max(1) - 1);
        keys.get(i as usize).copied()
    }

    pub fn sent(&self, key: Key, next: i64) {
        let mut t = self.topics.lock();
        let r = t.reached.entry(key).or_default();
        r.sent = r.sent.max(next);
    }

    pub fn read(&self, key: Key, next: i64) {
        let mut t = self.topics.lock();
        let r = t.reached.entry(key).or_default();
        r.read = r.read.max(next);
    }

    /// The history in the order in which the operations began, and the problems beside it.
    pub fn finish(self) -> (History, Vec<String>) {
        let mut ops = self.ops.into_inner();
        ops.sort_by_key(|op| (op.begun, op.process));
        (History { mode: self.mode, ops }, self.problems.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_leader_excuses_a_lower_offset() {
        let board = Board::new(Mode { idempotent: true, read_committed: true }, Vec::new());
        let key = Key { topic: 0, partition: 0 };
        let counts = |offset, epoch, by| board.counts(key, End::HighWatermark, offset, epoch, by);
        assert!(counts(10, 5, By::Fetch));
        assert!(counts(9, 5, By::Fetch), "one leader never goes back");
        assert!(!counts(9, 4, By::ListOffsets));
        assert!(!counts(9, 6, By::Fetch));
        assert!(counts(9, 6, By::ListOffsets), "a new leader waits until it knows");
    }

    #[test]
    fn retired_keys_are_read_until_nothing_is_unseen() {
        let board = Board::new(Mode { idempotent: true, read_committed: true }, Vec::new());
        (0..4).for_each(|n| board.topic_made(n));
        let old = Key { topic: 0, partition: 1 };
        let topics = |unseen| board.keys(unseen).iter().map(|k| k.topic).collect::<BTreeSet<_>>();
        assert_eq!(topics(true), BTreeSet::from([1, 2, 3]));
        board.sent(old, 5);
        board.read(old, 4);
        assert_eq!(topics(false), BTreeSet::from([1, 2, 3]), "nobody writes to it any more");
        assert_eq!(topics(true), BTreeSet::from([0, 1, 2, 3]));
        board.read(old, 5);
        assert_eq!(topics(true), BTreeSet::from([1, 2, 3]));
    }
}
