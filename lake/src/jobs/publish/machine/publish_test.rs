//! `Pass` and `Schedule` in a simulated cluster with one table: brokers with stale images take turns as its owner, die and sweep,
//! while a catalog like Glue is away, loses answers, and gets requests late.

use super::*;
use std::collections::{BTreeMap, BTreeSet};
use tiering::layout::{metadata_file, parse_metadata_file};
use tiering::orphans::sweep::Ages;
use wrong::Rule;

const NAME: &str = "orders";
const INTERVAL_MS: i64 = 30_000;
/// Sweeps remove whatever they may at once.
const AGES: Ages = Ages { orphan_ms: 0, former_ms: 0 };
const MINUTE: i64 = 60_000;

fn file(version: u64) -> String {
    metadata_file("s3://lake/lipno/orders", version, "00000000-0000-0000-0000-000000000000")
}

fn away() -> Failure {
    Failure { why: "away".into(), is_general: true }
}

/// A write on its way to the catalog.
struct Request {
    file: String,
    /// The `VersionId` that the entry must have, where 0 stands for no entry.
    condition: Option<u64>,
    sent_ms: i64,
}

struct Broker {
    /// The index of its image in the Raft log.
    image: usize,
    schedule: Schedule,
    /// The running pass, and the `VersionId` that it has read.
    pass: Option<(Pass, u64)>,
}

impl Broker {
    fn start(image: usize) -> Broker {
        Broker { image, schedule: Schedule::new(INTERVAL_MS), pass: None }
    }
}

struct World {
    random: u64,
    now_ms: i64,
    /// The table's version and its owner after each entry.
    raft: Vec<(u64, usize)>,
    brokers: [Broker; 3],
    /// The metadata files in the store.
    files: BTreeSet<String>,
    /// The file that the entry names, and its `VersionId`.
    entry: Option<(String, u64)>,
    late: Vec<Request>,
    is_away: bool,
    is_calm: bool,
    swept: usize,
}

impl World {
    fn new(seed: u64) -> World {
        let (raft, brokers, files) = (vec![(1, 0)], [0, 0, 0].map(Broker::start), [file(1)].into());
        let (entry, late) = Default::default();
        World {
            random: seed,
            now_ms: 0,
            raft,
            brokers,
            files,
            entry,
            late,
            is_away: false,
            is_calm: false,
            swept: 0,
        }
    }

    fn below(&mut self, n: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % n
    }

    fn record(&self, b: usize) -> Record {
        let (version, owner) = self.raft[self.brokers[b].image];
        if owner == b { Record::File(file(version)) } else { Record::NotInCharge }
    }

    /// Lets a broker apply the whole Raft log.
    fn catch_up(&mut self, b: usize) {
        // A broker notices that it was not the owner for a while.
        if self.raft[self.brokers[b].image..].iter().any(|(_, owner)| *owner != b) {
            self.brokers[b].schedule.follow(self.now_ms, BTreeMap::new());
        }
        self.brokers[b].image = self.raft.len() - 1;
        if let Record::File(file) = self.record(b) {
            self.brokers[b].schedule.follow(self.now_ms, [(NAME.into(), file)].into());
        }
    }

    /// Returns whether the catalog has accepted the request.
    fn arrive(&mut self, r: Request) -> Result<bool, String> {
        let (before, id) = self.entry.clone().unwrap_or_default();
        if r.condition.is_some_and(|condition| condition != id) || self.now_ms - r.sent_ms > 5 * MINUTE {
            return Ok(false);
        }
        if parse_metadata_file(&r.file) < parse_metadata_file(&before) {
            return Err(format!("the entry goes back from {before} to {}", r.file));
        }
        self.entry = Some((r.file, id + 1));
        Ok(true)
    }

    /// Does the next step of a broker's pass, or begins one.
    fn work(&mut self, b: usize) -> Result<(), String> {
        let (now_ms, random, luck) = (self.now_ms, self.random, self.below(if self.is_calm { 1 } else { 6 }));
        let Some((mut pass, mut id)) = self.brokers[b].pass.take() else {
            if self.brokers[b].schedule.next().is_some_and(|(_, due_ms)| due_ms <= now_ms) {
                self.brokers[b].schedule.begin(NAME, now_ms);
                self.brokers[b].pass = Some(Default::default());
            }
            return Ok(());
        };
        let request = match pass.step() {
            Step::ReadEntry if self.is_away => None,
            Step::ReadEntry => {
                id = self.entry.as_ref().map_or(0, |e| e.1);
                self.brokers[b].schedule.answered(NAME, now_ms, self.entry.as_ref().map(|e| e.0.as_str()));
                pass.read_entry(self.entry.clone().map(|(file, _)| Entry { file, origin: Origin::Ours }));
                self.brokers[b].pass = Some((pass, id));
                return Ok(());
            }
            Step::ReadRecord { is_current } => {
                is_current.then(|| self.catch_up(b));
                if let Record::File(file) = self.record(b) {
                    self.brokers[b].schedule.may_send(NAME, now_ms, &file);
                }
                pass.read_record(self.record(b), is_current);
                self.brokers[b].pass = Some((pass, id));
                return Ok(());
            }
            Step::Create { file } => Some(Request { file, condition: Some(0), sent_ms: now_ms }),
            Step::Update { file, is_conditional, .. } => {
                Some(Request { file, condition: is_conditional.then_some(id), sent_ms: now_ms })
            }
            Step::Done(Outcome::InSync) => {
                let shown = self.brokers[b].schedule.progress(NAME, now_ms).and_then(|p| p.file);
                self.brokers[b].schedule.succeeded(NAME, now_ms, &shown.unwrap_or_default(), false);
                return Ok(());
            }
            Step::Done(Outcome::NotInCharge) => {
                self.brokers[b].schedule.left(NAME);
                return Ok(());
            }
            other => return Err(format!("{other:?}")),
        };
        match request.filter(|_| !self.is_away) {
            Some(request) if luck >= 4 => self.late.push(request),
            Some(request) => {
                let file = request.file.clone();
                // With a luck of 3, the answer is lost.
                if self.arrive(request)? && luck < 3 {
                    self.brokers[b].schedule.succeeded(NAME, now_ms, &file, true);
                    return Ok(());
                }
            }
            None => {}
        }
        self.brokers[b].schedule.failed(NAME, now_ms, &away(), random);
        Ok(())
    }

    /// The owner's sweep, which needs an image that is current.
    fn sweep(&mut self) {
        let (version, owner) = self.raft[self.raft.len() - 1];
        self.catch_up(owner);
        if let Some(kept) = self.brokers[owner].schedule.kept(NAME, self.now_ms, &AGES) {
            let before = self.files.len();
            self.files.retain(|f| *f == file(version) || kept.contains(f));
            self.swept += before - self.files.len();
        }
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += self.below(4_000) as i64;
        let (b, (version, owner)) = (self.below(3) as usize, self.raft[self.raft.len() - 1]);
        match self.below(200) {
            0..20 => {
                self.files.insert(file(version + 1));
                self.raft.push((version + 1, owner));
            }
            20..24 => self.raft.push((version, b)),
            24 => self.brokers[b] = Broker::start(self.raft.len() - 1),
            25..28 => self.is_away = self.below(4) == 0,
            28..48 => self.catch_up(b),
            48..58 => self.sweep(),
            58..64 if !self.late.is_empty() => {
                let at = self.below(self.late.len() as u64) as usize;
                let request = self.late.swap_remove(at);
                self.arrive(request)?;
            }
            _ => self.work(b)?,
        }
        match &self.entry {
            Some((named, _)) if !self.files.contains(named) => {
                Err(format!("the entry names {named}, which is gone"))
            }
            _ => Ok(()),
        }
    }

    /// Once all is well, the entry must have the current version after the longest pause.
    fn settle(&mut self) -> Result<(), String> {
        (self.is_away, self.is_calm) = (false, true);
        let (version, owner) = self.raft[self.raft.len() - 1];
        for _ in 0..330 {
            self.now_ms += 1_000;
            self.catch_up(owner);
            self.work(owner)?;
        }
        let is_current = self.entry.as_ref().is_some_and(|e| e.0 == file(version));
        is_current.then_some(()).ok_or_else(|| format!("the entry stays at {:?}, not {version}", self.entry))
    }
}

/// Returns how many files were swept.
fn run(seed: u64) -> Result<usize, String> {
    let mut world = World::new(seed);
    let done = (0..1_500).try_for_each(|_| world.step()).and_then(|()| world.settle());
    done.map(|()| world.swept).map_err(|why| format!("seed {seed}: {why}"))
}

#[test]
fn an_entry_never_goes_back_and_its_files_stay() {
    let swept: usize = (0..500).map(|seed| run(seed).unwrap()).sum();
    assert!(swept > 20_000, "sweeps happen: {swept}");
}

#[test]
fn the_simulation_finds_each_planted_bug() {
    for rule in Rule::PUBLISHING {
        wrong::set(Some(rule), None);
        let is_found = (0..500).any(|seed| run(seed).is_err());
        wrong::set(None, None);
        assert!(is_found, "{rule:?}");
    }
}

/// The step after the entry and a current record were read, and whether it had to be current.
fn decided(entry: Option<(String, Origin)>, record: &Record) -> (Step, bool) {
    let mut pass = Pass::default();
    pass.read_entry(entry.map(|(file, origin)| Entry { file, origin }));
    pass.read_record(record.clone(), false);
    let needs_current = pass.step() == Step::ReadRecord { is_current: true };
    pass.read_record(record.clone(), true);
    (pass.step(), needs_current)
}

#[test]
fn each_kind_of_entry_gets_its_step() {
    let update = |is_foreign| Step::Update { file: file(5), is_foreign, is_conditional: true };
    let (five, taken) = (Record::File(file(5)), (Step::Done(Outcome::Taken), false));
    for (entry, origin, wanted) in [
        (file(4), Origin::Ours, (update(false), false)),
        (file(5), Origin::Ours, (Step::Done(Outcome::InSync), false)),
        (file(6), Origin::Ours, (update(true), true)),
        (file(3), Origin::Changed, (update(true), true)),
        (file(5), Origin::ByHand, (update(false), true)),
        (file(9).replace("orders", "orders__1"), Origin::Ours, (update(false), true)),
        (file(4), Origin::Other, taken.clone()),
    ] {
        assert_eq!(decided(Some((entry.clone(), origin)), &five), wanted, "{entry} {origin:?}");
    }
    assert_eq!(decided(None, &five), (Step::Create { file: file(5) }, true));
    assert_eq!(decided(Some((file(1), Origin::Changed)), &Record::Nothing), (Step::Delete, true));
    assert_eq!(decided(Some((file(1), Origin::ByHand)), &Record::Nothing), taken);
}

/// A schedule whose tables were published at the time 0.
fn published(names: &[&str]) -> Schedule {
    let mut s = Schedule::new(INTERVAL_MS);
    s.follow(0, names.iter().map(|name| (name.to_string(), file(1))).collect());
    for name in names {
        s.begin(name, 0);
        s.succeeded(name, 0, &file(1), true);
    }
    s
}

#[test]
fn a_commit_that_waits_for_its_save_is_lag_but_makes_no_pass_due() {
    let mut s = published(&["a"]);
    let due_ms = s.next().map(|(_, ms)| ms);
    let lag_ms = |s: &Schedule, now_ms| s.progress("a", now_ms).unwrap().lag_ms;
    [1_000, 2_000].into_iter().for_each(|now_ms| s.await_saves(now_ms, |_| true));
    assert_eq!((lag_ms(&s, 3_000), s.next().map(|(_, ms)| ms)), (2_000, due_ms));
    // A save has come, and a further commit.
    s.follow(3_000, [("a".into(), file(9))].into());
    s.await_saves(3_000, |_| true);
    s.succeeded("a", 3_100, &file(9), true);
    assert_eq!(lag_ms(&s, 3_500), 500);
    s.await_saves(4_000, |_| false);
    assert_eq!(lag_ms(&s, 5_000), 0);
}

#[test]
fn a_quiet_table_goes_at_once_and_a_busy_one_after_the_interval() {
    let mut s = published(&["a", "b"]);
    assert_eq!(s.next(), Some(("a", IDLE_MS)));
    s.follow(1_000, [("a".into(), file(1)), ("b".into(), file(2))].into());
    assert_eq!(s.next(), Some(("b", INTERVAL_MS)));
    s.follow(40_000, [("a".into(), file(2)), ("b".into(), file(3))].into());
    assert_eq!((s.next(), s.progress("b", 41_000).unwrap().lag_ms), (Some(("b", INTERVAL_MS)), 40_000));
    s.begin("b", 41_000);
    assert_eq!(s.next(), Some(("a", 40_000)));
}

#[test]
fn all_tables_wait_for_a_catalog_that_is_away_and_none_for_one_refusal() {
    let mut s = published(&["a", "b"]);
    s.follow(MINUTE, [("a".into(), file(2)), ("b".into(), file(2))].into());
    s.failed("a", MINUTE, &away(), 0);
    assert_eq!(s.next(), Some(("b", MINUTE + 1_000)));
    assert_eq!(s.progress("b", MINUTE + 5).unwrap().failure, Some(("away".into(), 5)));
    s.failed("a", MINUTE, &Failure { is_general: false, ..away() }, 0);
    assert_eq!(s.next(), Some(("b", MINUTE)));
    assert_eq!(
        [1, 2, 3, 9, 10, u32::MAX].map(|n| pause_ms(n, 0)),
        [1_000, 2_000, 4_000, 256_000, 300_000, 300_000]
    );
    assert_eq!([1, 10].map(|n| pause_ms(n, 149_999)), [1_000, 150_001]);
}

#[test]
fn a_table_that_keeps_failing_delays_no_other() {
    let mut s = published(&["bad", "good"]);
    (1..=10).for_each(|n| s.failed("bad", n * MINUTE / 2, &away(), 0));
    s.begin("bad", 6 * MINUTE);
    s.follow(6 * MINUTE, [("bad".into(), file(1)), ("good".into(), file(2))].into());
    assert_eq!(
        (s.next(), s.progress("good", 6 * MINUTE).unwrap().failure),
        (Some(("good", 6 * MINUTE)), None)
    );
}

#[test]
fn a_sweep_needs_a_young_answer_but_waits_a_day_at_most() {
    let (mut s, usual) = (published(&[NAME]), Ages { orphan_ms: 1_440 * MINUTE, former_ms: 60 * MINUTE });
    s.answered(NAME, 9 * MINUTE, Some(&file(2)));
    let kept = |s: &Schedule, minutes| s.kept(NAME, minutes * MINUTE, &usual);
    let both = Some(vec![file(2), file(1)]);
    assert_eq!(
        [14, 15, 18, 19, 1_448].map(|minutes| kept(&s, minutes)),
        [None, both.clone(), both, None, None]
    );
    assert_eq!(kept(&s, 1_449), Some(vec![file(2)]));
    assert_eq!(s.kept("unknown", 0, &AGES), None);
}
