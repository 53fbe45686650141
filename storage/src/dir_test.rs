//! The threads of a dir: who is synced when, what a full disk and a failed sync do.

use super::*;
use crate::RealDisk;
use crate::flush::{Marks, SINGLES_MAX};
use crate::journal::Group;
use parking_lot::Condvar;
use protocol::ids::{PartitionIndex, TopicId};
use std::collections::VecDeque;

/// How a test's log answers its next syncs; `Ok` without an entry.
#[derive(Default)]
struct Script {
    answers: VecDeque<LogError>,
    durable: Vec<i64>,
    offline: bool,
    /// Logs inside `sync` now, and the most that ever were.
    busy: usize,
    busy_max: usize,
}

/// What all logs of a test share.
#[derive(Default)]
struct Stage {
    script: Mutex<Script>,
    changed: Condvar,
    /// A sync lasts until so many are in one.
    together: usize,
}

impl Stage {
    fn until(&self, what: &str, mut holds: impl FnMut(&Script) -> bool) {
        let mut s = self.script.lock();
        while !holds(&s) {
            let late = self.changed.wait_for(&mut s, Duration::from_secs(20)).timed_out();
            assert!(!late || holds(&s), "{what}");
        }
    }
}

struct Fake {
    id: TopicPartition,
    marks: Marks,
    stage: Arc<Stage>,
    alone: AtomicBool,
    end: AtomicU64,
}

fn tp(n: i32) -> TopicPartition {
    TopicPartition { topic: TopicId(Uuid([1; 16])), partition: PartitionIndex(n) }
}

impl Fake {
    fn target(n: i32, stage: &Arc<Stage>) -> Target {
        Arc::new(Fake {
            id: tp(n),
            marks: Marks::default(),
            stage: stage.clone(),
            alone: AtomicBool::new(true),
            end: AtomicU64::new(0),
        })
    }
}

impl FlushTarget for Fake {
    fn id(&self) -> TopicPartition {
        self.id
    }
    fn marks(&self) -> &Marks {
        &self.marks
    }
    fn upkeep(&self) -> Result<(), LogError> {
        Ok(())
    }
    fn journal(&self, _group: &mut Group) -> Result<Option<i64>, LogError> {
        Ok(None)
    }
    fn sync(&self) -> Result<i64, LogError> {
        assert!(self.alone.swap(false, Ordering::SeqCst), "two threads serve one log");
        let mut s = self.stage.script.lock();
        s.busy += 1;
        s.busy_max = s.busy_max.max(s.busy);
        self.stage.changed.notify_all();
        while s.busy_max < self.stage.together {
            if self.stage.changed.wait_for(&mut s, Duration::from_secs(20)).timed_out() {
                break;
            }
        }
        s.busy -= 1;
        self.alone.store(true, Ordering::SeqCst);
        match s.answers.pop_front() {
            Some(e) => Err(e),
            None => Ok(self.end.fetch_add(1, Ordering::SeqCst) as i64 + 1),
        }
    }
    fn durable(&self, end: i64) {
        self.stage.script.lock().durable.push(end);
        self.stage.changed.notify_all();
    }
    fn checkpoint(&self) -> Result<LogCheckpoint, LogError> {
        Ok(LogCheckpoint { recovery_point: 77, ..LogCheckpoint::default() })
    }
    fn checkpoint_failed(&self) {}
    fn dirty_bytes(&self) -> u64 {
        1
    }
    fn offline(&self, _why: &str) {
        self.stage.script.lock().offline = true;
        self.stage.changed.notify_all();
    }
}

struct Running {
    temp: tempfile::TempDir,
    dir: Arc<LogDir<RealDisk>>,
    failures: Arc<AtomicUsize>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Running {
    fn start() -> Running {
        let temp = tempfile::tempdir().unwrap();
        let failures = Arc::new(AtomicUsize::new(0));
        let heard = failures.clone();
        let on_failure = move |_: &str| {
            heard.fetch_add(1, Ordering::SeqCst);
        };
        let dir = Arc::new(LogDir::open(Arc::new(RealDisk), temp.path(), on_failure, |_| {}).unwrap());
        let runner = dir.clone();
        let thread = Some(std::thread::spawn(move || runner.run()));
        Running { temp, dir, failures, thread }
    }

    fn stop(&mut self) {
        self.dir.queue.stop();
        if let Some(t) = self.thread.take() {
            t.join().unwrap();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.dir.queue.stop();
    }
}

#[test]
fn many_dirty_logs_are_synced_several_at_a_time_and_each_alone() {
    let mut r = Running::start();
    let stage = Arc::new(Stage { together: SINGLES_MAX, ..Stage::default() });
    let logs: Vec<Target> = (0..12).map(|n| Fake::target(n, &stage)).collect();
    for l in logs.iter().chain(&logs) {
        r.dir.queue.dirty(l);
    }
    stage.until("all are synced", |s| s.durable.len() >= 12);
    for _ in 0..200 {
        logs.iter().for_each(|l| r.dir.queue.dirty(l));
    }
    r.stop();
    let s = stage.script.lock();
    assert_eq!(s.busy_max, SINGLES_MAX);
    assert!(!s.offline && s.durable.len() < 12 * 201, "rounds are shared");
}

#[test]
fn a_full_disk_is_tried_again_and_poisons_nothing() {
    let mut r = Running::start();
    let stage = Arc::new(Stage::default());
    stage.script.lock().answers.extend([LogError::Full, LogError::Full]);
    let log = Fake::target(0, &stage);
    r.dir.queue.dirty(&log);
    stage.until("the third try succeeds", |s| s.durable == [1]);
    assert!(!r.dir.is_failed());
    r.stop();
}

#[test]
fn the_first_failed_sync_takes_the_dir_offline_for_good() {
    let mut r = Running::start();
    let stage = Arc::new(Stage::default());
    stage.script.lock().answers.push_back(LogError::Sync(io::Error::other("gone")));
    let (bystander_stage, late_stage) = (Arc::new(Stage::default()), Arc::new(Stage::default()));
    let bystander = Fake::target(1, &bystander_stage);
    r.dir.register(bystander.clone());
    r.dir.queue.dirty(&Fake::target(0, &stage));
    stage.until("the log hears of it", |s| s.offline);
    bystander_stage.until("and so does its neighbour", |s| s.offline);
    let late = Fake::target(2, &late_stage);
    r.dir.queue.dirty(&late);
    late_stage.until("one that comes later is not kept waiting", |s| s.offline);
    assert!(late_stage.script.lock().durable.is_empty());
    let (tx, rx) = std::sync::mpsc::channel();
    r.dir.submit(|_| Ok(()), move |done| tx.send(done.is_err()).unwrap());
    assert!(rx.recv().unwrap());
    r.stop();
    assert_eq!(r.failures.load(Ordering::SeqCst), 1);
    assert!(r.dir.listed().is_empty(), "no checkpoint after a failure");
}

#[test]
fn a_stop_writes_what_is_dirty_and_a_record_brings_durability() {
    let mut r = Running::start();
    let stage = Arc::new(Stage::default());
    let log = Fake::target(3, &stage);
    r.dir.register(log);
    r.stop();
    assert_eq!(stage.script.lock().durable, [77]);
    let again = LogDir::open(Arc::new(RealDisk), r.temp.path(), |_| {}, |_| {}).unwrap();
    assert_eq!(again.listed(), [tp(3)]);
    assert_eq!(again.checkpoint_of(&tp(3)).unwrap().unwrap().recovery_point, 77);
    again.remove(&tp(3)).unwrap();
    assert!(!again.is_listed(&tp(3)));
}

#[test]
fn a_dir_in_use_is_refused_with_the_pid_and_a_foreign_one_by_name() {
    let temp = tempfile::tempdir().unwrap();
    let held = lock(temp.path()).unwrap();
    let refused = lock(temp.path()).unwrap_err().to_string();
    assert!(refused.contains(&std::process::id().to_string()), "{refused}");
    drop(held);
    lock(temp.path()).unwrap();
    let meta = Meta { cluster_id: "c".into(), node_id: 1, directory_id: Uuid([3; 16]) };
    meta.write(&RealDisk, temp.path()).unwrap();
    assert_eq!(Meta::read(&RealDisk, temp.path()).unwrap(), Some(meta.clone()));
    assert!(meta.check(temp.path(), "c", 1).is_ok());
    assert!(meta.check(temp.path(), "d", 1).is_err() && meta.check(temp.path(), "c", 2).is_err());
}

type Job = Box<dyn Fn() -> Result<(), LogError> + Send + Sync>;

/// A log that takes part in checkpoints only, and does something while one is taken, or asked for.
struct Busy {
    id: TopicPartition,
    marks: Marks,
    dirty: AtomicU64,
    taken: Job,
    asked: Job,
}

fn busy(n: i32, dirty: u64, taken: Job, asked: Job) -> Target {
    Arc::new(Busy { id: tp(n), marks: Marks::default(), dirty: AtomicU64::new(dirty), taken, asked })
}

fn nothing() -> Job {
    Box::new(|| Ok(()))
}

impl FlushTarget for Busy {
    fn id(&self) -> TopicPartition {
        self.id
    }
    fn marks(&self) -> &Marks {
        &self.marks
    }
    fn upkeep(&self) -> Result<(), LogError> {
        Ok(())
    }
    fn journal(&self, _group: &mut Group) -> Result<Option<i64>, LogError> {
        Ok(None)
    }
    fn sync(&self) -> Result<i64, LogError> {
        Ok(0)
    }
    fn durable(&self, _end: i64) {}
    fn checkpoint(&self) -> Result<LogCheckpoint, LogError> {
        self.dirty.store(0, Ordering::SeqCst);
        (self.taken)()?;
        Ok(LogCheckpoint { recovery_point: 77, ..LogCheckpoint::default() })
    }
    fn checkpoint_failed(&self) {
        self.dirty.store(1, Ordering::SeqCst);
    }
    fn dirty_bytes(&self) -> u64 {
        (self.asked)().unwrap();
        self.dirty.load(Ordering::SeqCst)
    }
    fn offline(&self, _why: &str) {}
}

/// A dir without threads.
fn quiet() -> (tempfile::TempDir, Arc<LogDir<RealDisk>>) {
    let temp = tempfile::tempdir().unwrap();
    let dir = LogDir::open(Arc::new(RealDisk), temp.path(), |_| {}, |_| {}).unwrap();
    (temp, Arc::new(dir))
}

#[test]
fn a_record_that_was_taken_while_the_dir_failed_is_not_written() {
    let (_temp, dir) = quiet();
    let failing = dir.clone();
    let taken = move || {
        drop(failing.fail_if_fatal(Err::<(), _>(LogError::Sync(io::Error::other("gone")))));
        Ok(())
    };
    let log = busy(0, 1, Box::new(taken), nothing());
    dir.register(log.clone());
    assert!(dir.checkpoint_logs(&[log]).is_err());
    assert!(dir.listed().is_empty(), "what it speaks of may be lost");
}

/// A log that seems clean although it was never synced would lose its part of the journal at the next checkpoint.
#[test]
fn a_backlog_lasts_until_its_checkpoint_has_synced_it() {
    let (_temp, dir) = quiet();
    let (weak, was_backlogged) = (Arc::downgrade(&dir), Arc::new(AtomicBool::new(false)));
    let seen = was_backlogged.clone();
    let look = move || {
        seen.store(weak.upgrade().unwrap().is_backlogged(), Ordering::SeqCst);
        Ok(())
    };
    dir.register(busy(0, 1, Box::new(look), nothing()));
    dir.note_cached(BACKLOG_BYTES);
    dir.checkpoint().unwrap();
    assert!(was_backlogged.load(Ordering::SeqCst) && !dir.is_backlogged());
}

#[test]
fn a_log_that_had_no_space_is_in_the_next_checkpoint() {
    let (_temp, dir) = quiet();
    let is_full = AtomicBool::new(true);
    let taken = move || if is_full.swap(false, Ordering::SeqCst) { Err(LogError::Full) } else { Ok(()) };
    dir.register(busy(0, 1, Box::new(taken), nothing()));
    dir.register(busy(1, 1, nothing(), nothing()));
    assert!(dir.checkpoint().is_err());
    assert_eq!(dir.listed(), [tp(1)], "the other one's record is not kept back");
    dir.checkpoint().unwrap();
    assert_eq!(dir.listed(), [tp(0), tp(1)]);
}

/// A round of the journal with one run of this log.
fn ride(dir: &LogDir<RealDisk>, n: i32) {
    let mut journal = dir.journal.lock();
    let fill = |to: &mut [u8]| {
        to.fill(1);
        Ok(())
    };
    assert!(journal.begin().add(&tp(n), 0, 0..1, 40, fill).unwrap());
    assert!(journal.write().unwrap());
}

#[test]
fn what_rides_the_journal_after_a_checkpoint_began_is_not_freed_by_it() {
    let (temp, dir) = quiet();
    dir.set_journal(Settings { file: 1 << 20, ahead: 0, salt: 5 });
    // Makes the journal's files.
    dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
    ride(&dir, 1);
    // It seems clean, and is written to and acknowledged right after.
    let (riding, is_first) = (dir.clone(), AtomicBool::new(true));
    let asked = move || {
        if is_first.swap(false, Ordering::SeqCst) {
            ride(&riding, 0);
        }
        Ok(())
    };
    dir.register(busy(0, 0, nothing(), Box::new(asked)));
    dir.checkpoint().unwrap();
    let runs = |n| Journal::open(&RealDisk, temp.path()).unwrap().runs_of(&tp(n)).list.len();
    assert_eq!((runs(0), runs(1)), (1, 0));
}

/// A sync or an upkeep would find its file gone, and with an error like that the whole dir fails.
#[test]
fn a_log_goes_only_when_nobody_is_at_work_in_it() {
    let (_temp, dir) = quiet();
    let log = busy(4, 0, nothing(), nothing());
    dir.register(log.clone());
    let folder = dir.folder(&tp(4));
    std::fs::create_dir(&folder).unwrap();
    let at_work = log.marks().serve_alone();
    let removing = dir.clone();
    let thread = std::thread::spawn(move || removing.remove(&tp(4)).unwrap());
    while dir.logs.lock().contains_key(&tp(4)) {
        std::thread::yield_now();
    }
    for _ in 0..2_000 {
        std::thread::yield_now();
        assert!(folder.exists(), "it went under somebody's hands");
    }
    drop(at_work);
    thread.join().unwrap();
    assert!(!folder.exists());
}

#[test]
fn logs_that_are_marked_together_enter_the_queue_together_and_once() {
    let (queue, stage) = (Queue::default(), Arc::new(Stage::default()));
    let logs = [0, 1, 2].map(|n| Fake::target(n, &stage));
    let twice = logs.iter().chain(&logs).cloned();
    queue.dirty_together(twice.inspect(|_| assert!(queue.is_empty(), "a round could begin too early")));
    let queued = queue.take().targets;
    assert_eq!(queued.iter().map(|t| t.id()).collect::<Vec<_>>(), [0, 1, 2].map(tp));
    assert!(queued.iter().all(|t| queue.serve(t).unwrap()), "each is synced");
}
