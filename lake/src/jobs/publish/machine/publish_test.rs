//! `PublishPass` and `PublishSchedule` in a simulated cluster with one table: brokers with stale images take turns as its owner, die and sweep,
//! while a catalog like Glue is away, loses answers, and gets requests late.

use super::*;
use std::collections::{BTreeMap, BTreeSet};
use tiering::layout::{metadata_file, parse_metadata_file};
use tiering::orphans::sweep::SweepAges;
use wrong::Rule;

const NAME: &str = "orders";
const INTERVAL_MS: i64 = 30_000;
/// Sweeps remove whatever they may at once.
const AGES: SweepAges = SweepAges { orphan_ms: 0, former_ms: 0 };
const MINUTE: i64 = 60_000;

fn file(version: u64) -> String {
    metadata_file("s3://lake/lipno/orders", version, "00000000-0000-0000-0000-000000000000")
}

fn away() -> PassFailure {
    PassFailure { why: "away".into(), is_general: true }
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
    schedule: PublishSchedule,
    /// The running pass, and the `VersionId` that it has read.
    pass: Option<(PublishPass, u64)>,
}

impl Broker {
    fn start(image: usize) -> Broker {
        Broker { image, schedule: PublishSchedule::new(INTERVAL_MS), pass: None }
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
        World {
            random: seed,
            now_ms: 0,
            raft: vec![(1, 0)],
            brokers: [0, 0, 0].map(Broker::start),
            files: [file(1)].into(),
            entry: None,
            late: Vec::new(),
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

    fn record(&self, broker: usize) -> RaftRecord {
        let (version, owner) = self.raft[self.brokers[broker].image];
        if owner == broker { RaftRecord::File(file(version)) } else { RaftRecord::NotInCharge }
    }

    /// Lets a broker apply the whole Raft log.
    fn catch_up(&mut self, broker: usize) {
        // A broker notices that it was not the owner for a while.
        if self.raft[self.brokers[broker].image..].iter().any(|(_, owner)| *owner != broker) {
            self.brokers[broker].schedule.follow(self.now_ms, BTreeMap::new());
        }
        self.brokers[broker].image = self.raft.len() - 1;
        if let RaftRecord::File(file) = self.record(broker) {
            self.brokers[broker].schedule.follow(self.now_ms, [(NAME.into(), file)].into());
        }
    }

    /// Returns whether the catalog has accepted the request.
    fn arrive(&mut self, request: Request) -> Result<bool, String> {
        let (before, version_id) = self.entry.clone().unwrap_or_default();
        if request.condition.is_some_and(|condition| condition != version_id)
            || self.now_ms - request.sent_ms > 5 * MINUTE
        {
            return Ok(false);
        }
        if parse_metadata_file(&request.file) < parse_metadata_file(&before) {
            return Err(format!("the entry goes back from {before} to {}", request.file));
        }
        self.entry = Some((request.file, version_id + 1));
        Ok(true)
    }

    /// Does the next step of a broker's pass, or begins one.
    fn work(&mut self, broker: usize) -> Result<(), String> {
        let now_ms = self.now_ms;
        let random = self.random;
        let luck = self.below(if self.is_calm { 1 } else { 6 });
        let Some((mut pass, mut version_id)) = self.brokers[broker].pass.take() else {
            if self.brokers[broker].schedule.next().is_some_and(|(_, due_ms)| due_ms <= now_ms) {
                self.brokers[broker].schedule.begin(NAME, now_ms);
                self.brokers[broker].pass = Some(Default::default());
            }
            return Ok(());
        };

        let request = match pass.step() {
            PassStep::ReadEntry if self.is_away => None,
            PassStep::ReadEntry => {
                version_id = self.entry.as_ref().map_or(0, |entry| entry.1);
                self.brokers[broker].schedule.answered(
                    NAME,
                    now_ms,
                    self.entry.as_ref().map(|entry| entry.0.as_str()),
                );
                pass.read_entry(
                    self.entry.clone().map(|(file, _)| CatalogEntry { file, origin: EntryOrigin::Ours }),
                );
                self.brokers[broker].pass = Some((pass, version_id));
                return Ok(());
            }
            PassStep::ReadRecord { is_current } => {
                if is_current {
                    self.catch_up(broker);
                }
                if let RaftRecord::File(file) = self.record(broker) {
                    self.brokers[broker].schedule.may_send(NAME, now_ms, &file);
                }
                pass.read_record(self.record(broker), is_current);
                self.brokers[broker].pass = Some((pass, version_id));
                return Ok(());
            }
            PassStep::Create { file } => Some(Request { file, condition: Some(0), sent_ms: now_ms }),
            PassStep::Update { file, is_conditional, .. } => {
                Some(Request { file, condition: is_conditional.then_some(version_id), sent_ms: now_ms })
            }
            PassStep::Done(PassOutcome::InSync) => {
                let shown =
                    self.brokers[broker].schedule.progress(NAME, now_ms).and_then(|progress| progress.file);
                self.brokers[broker].schedule.succeeded(
                    NAME,
                    now_ms,
                    &shown.unwrap_or_default(),
                    EntryChange::Unchanged,
                );
                return Ok(());
            }
            PassStep::Done(PassOutcome::NotInCharge) => {
                self.brokers[broker].schedule.left(NAME);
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
                    self.brokers[broker].schedule.succeeded(NAME, now_ms, &file, EntryChange::Written);
                    return Ok(());
                }
            }
            None => {}
        }
        self.brokers[broker].schedule.failed(NAME, now_ms, &away(), random);
        Ok(())
    }

    /// The owner's sweep, which needs an image that is current.
    fn sweep(&mut self) {
        let (version, owner) = self.raft[self.raft.len() - 1];
        self.catch_up(owner);
        if let Some(kept) = self.brokers[owner].schedule.kept(NAME, self.now_ms, &AGES) {
            let before = self.files.len();
            self.files.retain(|stored| *stored == file(version) || kept.contains(stored));
            self.swept += before - self.files.len();
        }
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += self.below(4_000) as i64;
        let broker = self.below(3) as usize;
        let (version, owner) = self.raft[self.raft.len() - 1];
        match self.below(200) {
            0..20 => {
                self.files.insert(file(version + 1));
                self.raft.push((version + 1, owner));
            }
            20..24 => self.raft.push((version, broker)),
            24 => self.brokers[broker] = Broker::start(self.raft.len() - 1),
            25..28 => self.is_away = self.below(4) == 0,
            28..48 => self.catch_up(broker),
            48..58 => self.sweep(),
            58..64 if !self.late.is_empty() => {
                let at = self.below(self.late.len() as u64) as usize;
                let request = self.late.swap_remove(at);
                self.arrive(request)?;
            }
            _ => self.work(broker)?,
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
        self.is_away = false;
        self.is_calm = true;
        let (version, owner) = self.raft[self.raft.len() - 1];
        for _ in 0..330 {
            self.now_ms += 1_000;
            self.catch_up(owner);
            self.work(owner)?;
        }
        let is_current = self.entry.as_ref().is_some_and(|entry| entry.0 == file(version));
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
fn decided(entry: Option<(String, EntryOrigin)>, record: &RaftRecord) -> (PassStep, bool) {
    let mut pass = PublishPass::default();
    pass.read_entry(entry.map(|(file, origin)| CatalogEntry { file, origin }));
    pass.read_record(record.clone(), false);
    let needs_current = pass.step() == PassStep::ReadRecord { is_current: true };
    pass.read_record(record.clone(), true);
    (pass.step(), needs_current)
}

#[test]
fn each_kind_of_entry_gets_its_step() {
    let update = |is_foreign| PassStep::Update { file: file(5), is_foreign, is_conditional: true };
    let five = RaftRecord::File(file(5));
    let taken = (PassStep::Done(PassOutcome::Taken), false);
    for (entry, origin, wanted) in [
        (file(4), EntryOrigin::Ours, (update(false), false)),
        (file(5), EntryOrigin::Ours, (PassStep::Done(PassOutcome::InSync), false)),
        (file(6), EntryOrigin::Ours, (update(true), true)),
        (file(3), EntryOrigin::Changed, (update(true), true)),
        (file(5), EntryOrigin::ByHand, (update(false), true)),
        (file(9).replace("orders", "orders__1"), EntryOrigin::Ours, (update(false), true)),
        (file(4), EntryOrigin::Other, taken.clone()),
    ] {
        assert_eq!(decided(Some((entry.clone(), origin)), &five), wanted, "{entry} {origin:?}");
    }
    assert_eq!(decided(None, &five), (PassStep::Create { file: file(5) }, true));
    assert_eq!(
        decided(Some((file(1), EntryOrigin::Changed)), &RaftRecord::Nothing),
        (PassStep::Delete, true)
    );
    assert_eq!(decided(Some((file(1), EntryOrigin::ByHand)), &RaftRecord::Nothing), taken);
}

/// A schedule whose tables were published at the time 0.
fn published(names: &[&str]) -> PublishSchedule {
    let mut schedule = PublishSchedule::new(INTERVAL_MS);
    schedule.follow(0, names.iter().map(|name| (name.to_string(), file(1))).collect());
    for name in names {
        schedule.begin(name, 0);
        schedule.succeeded(name, 0, &file(1), EntryChange::Written);
    }
    schedule
}

#[test]
fn a_commit_that_waits_for_its_save_is_lag_but_makes_no_pass_due() {
    let mut schedule = published(&["a"]);
    let due_ms = schedule.next().map(|(_, ms)| ms);
    let lag_ms = |schedule: &PublishSchedule, now_ms| schedule.progress("a", now_ms).unwrap().lag_ms;
    for now_ms in [1_000, 2_000] {
        schedule.await_saves(now_ms, |_| true);
    }
    assert_eq!((lag_ms(&schedule, 3_000), schedule.next().map(|(_, ms)| ms)), (2_000, due_ms));

    // A save has come, and a further commit.
    schedule.follow(3_000, [("a".into(), file(9))].into());
    schedule.await_saves(3_000, |_| true);
    schedule.succeeded("a", 3_100, &file(9), EntryChange::Written);
    assert_eq!(lag_ms(&schedule, 3_500), 500);
    schedule.await_saves(4_000, |_| false);
    assert_eq!(lag_ms(&schedule, 5_000), 0);
}

#[test]
fn a_quiet_table_goes_at_once_and_a_busy_one_after_the_interval() {
    let mut schedule = published(&["a", "b"]);
    assert_eq!(schedule.next(), Some(("a", IDLE_MS)));
    schedule.follow(1_000, [("a".into(), file(1)), ("b".into(), file(2))].into());
    assert_eq!(schedule.next(), Some(("b", INTERVAL_MS)));
    schedule.follow(40_000, [("a".into(), file(2)), ("b".into(), file(3))].into());
    assert_eq!(
        (schedule.next(), schedule.progress("b", 41_000).unwrap().lag_ms),
        (Some(("b", INTERVAL_MS)), 40_000)
    );
    schedule.begin("b", 41_000);
    assert_eq!(schedule.next(), Some(("a", 40_000)));
}

#[test]
fn all_tables_wait_for_a_catalog_that_is_away_and_none_for_one_refusal() {
    let mut schedule = published(&["a", "b"]);
    schedule.follow(MINUTE, [("a".into(), file(2)), ("b".into(), file(2))].into());
    schedule.failed("a", MINUTE, &away(), 0);
    assert_eq!(schedule.next(), Some(("b", MINUTE + 1_000)));
    assert_eq!(
        schedule.progress("b", MINUTE + 5).unwrap().failure,
        Some(EntryFailure { why: "away".into(), age_ms: 5 })
    );
    schedule.failed("a", MINUTE, &PassFailure { is_general: false, ..away() }, 0);
    assert_eq!(schedule.next(), Some(("b", MINUTE)));
    assert_eq!(
        [1, 2, 3, 9, 10, u32::MAX].map(|n| pause_ms(n, 0)),
        [1_000, 2_000, 4_000, 256_000, 300_000, 300_000]
    );
    assert_eq!([1, 10].map(|n| pause_ms(n, 149_999)), [1_000, 150_001]);
}

#[test]
fn a_table_that_keeps_failing_delays_no_other() {
    let mut schedule = published(&["bad", "good"]);
    for attempt in 1..=10 {
        schedule.failed("bad", attempt * MINUTE / 2, &away(), 0);
    }
    schedule.begin("bad", 6 * MINUTE);
    schedule.follow(6 * MINUTE, [("bad".into(), file(1)), ("good".into(), file(2))].into());
    assert_eq!(
        (schedule.next(), schedule.progress("good", 6 * MINUTE).unwrap().failure),
        (Some(("good", 6 * MINUTE)), None)
    );
}

#[test]
fn a_sweep_needs_a_young_answer_but_waits_a_day_at_most() {
    let mut schedule = published(&[NAME]);
    let usual = SweepAges { orphan_ms: 1_440 * MINUTE, former_ms: 60 * MINUTE };
    schedule.answered(NAME, 9 * MINUTE, Some(&file(2)));
    let kept = |schedule: &PublishSchedule, minutes| schedule.kept(NAME, minutes * MINUTE, &usual);
    let both = Some(vec![file(2), file(1)]);
    assert_eq!(
        [14, 15, 18, 19, 1_448].map(|minutes| kept(&schedule, minutes)),
        [None, both.clone(), both, None, None]
    );
    assert_eq!(kept(&schedule, 1_449), Some(vec![file(2)]));
    assert_eq!(schedule.kept("unknown", 0, &AGES), None);
}
