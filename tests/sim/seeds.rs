//! Runs the seeds of a world: many on all cores, a failed one again for its log, or until a wrong rule is found.
//!
//! `cargo xtask sim` says what it wants in variables that begin with `SIM_`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use wrong::Rule;

/// The real time after which a run that has not ended counts as stuck, on a lock that nobody releases.
const STUCK: Duration = Duration::from_secs(100);
/// The runs that have ended. A search for a rare wrong rule is one job of many runs, so it may take longer than `STUCK`.
static RUNS: AtomicUsize = AtomicUsize::new(0);
/// Lines of the log that the first failure comes with.
const LINES_SHOWN: usize = 60;
const PANIC: &str = "a panic";
/// The seeds that found the rarest wrong rules. They are tried first, so one that no longer does only costs time.
const LIKELY: [(Rule, u64); 12] = [
    (Rule::MarkerLostDuringLoad, 39),
    (Rule::EndedTermCounts, 55),
    (Rule::SweepAsksNobody, 27),
    (Rule::ReturnInSameEpoch, 161),
    (Rule::NewcomerElected, 39),
    (Rule::LakeEpochIgnored, 83),
    (Rule::LastSoundReplicaGivesUp, 88),
    (Rule::MemberEmptiesItsLog, 26),
    (Rule::LocalStartIsFirst, 239),
    (Rule::ResetOnLeadersWord, 245),
    (Rule::UncleanLeaderKeepsLog, 44),
    (Rule::MemberEpochIgnored, 33),
];

/// What a run showed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub trace: u64,
    pub events: u64,
    pub batches: usize,
    pub lives: u64,
}

/// The report or the broken rule, and the log if it was asked for.
pub type Ran = (Result<Report, String>, Vec<String>);

/// A world as the runner sees it.
pub struct Simulation {
    pub name: &'static str,
    /// Takes the seed, the simulated seconds, and whether to keep a log.
    pub run: fn(u64, u64, bool) -> Ran,
    /// Whether a line of the log helps to understand a failure.
    pub concerns: fn(&str, &str) -> bool,
    /// What runs where a wrong rule lets go of a lock.
    pub in_gaps: Option<fn()>,
    pub wrong_rules: &'static [Rule],
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|v| v.parse().ok()).unwrap_or(default)
}

/// A panic is a failure of its seed like any other.
pub fn caught(run: impl FnOnce() -> Result<Report, String>) -> Result<Report, String> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err(PANIC.into()))
}

/// Runs the jobs on all cores and returns their results in order. A job that never ends is a failure that names it.
fn on_all_cores<J, R>(jobs: Vec<J>, work: impl Fn(&J) -> R + Copy + Send + 'static) -> Vec<R>
where
    J: Debug + Send + Sync + 'static,
    R: Send + 'static,
{
    let n = jobs.len();
    let jobs = Arc::new(jobs);
    let next = Arc::new(AtomicUsize::new(0));
    let (ends, ended) = mpsc::channel();
    for _ in 0..thread::available_parallelism().map_or(1, |n| n.get()).min(n) {
        let (jobs, next, ends) = (jobs.clone(), next.clone(), ends.clone());
        thread::spawn(move || {
            while let Some((i, job)) =
                Some(next.fetch_add(1, Ordering::Relaxed)).and_then(|i| Some((i, jobs.get(i)?)))
            {
                if ends.send((i, work(job))).is_err() {
                    return;
                }
            }
        });
    }
    drop(ends);
    let mut done = BTreeMap::new();
    while done.len() < n {
        let runs = RUNS.load(Ordering::Relaxed);
        match ended.recv_timeout(STUCK) {
            Ok((i, r)) => drop(done.insert(i, r)),
            Err(mpsc::RecvTimeoutError::Timeout) if RUNS.load(Ordering::Relaxed) > runs => {}
            Err(e) => {
                let started = next.load(Ordering::Relaxed).min(n);
                let running: Vec<&J> =
                    (0..started).filter(|i| !done.contains_key(i)).map(|i| &jobs[i]).collect();
                panic!("{running:?} did not end: {e}");
            }
        }
    }
    done.into_values().collect()
}

impl Simulation {
    /// The wrong rule that the command names.
    fn named_rule(&self) -> Option<Rule> {
        let name = std::env::var("SIM_WRONG").ok()?;
        let rule = self.wrong_rules.iter().find(|r| format!("{r:?}") == name);
        Some(*rule.unwrap_or_else(|| {
            panic!("--world {} has no rule {name}, but {:?}", self.name, self.wrong_rules)
        }))
    }

    fn run_with(&self, rule: Option<Rule>, seed: u64, seconds: u64, keeps_log: bool) -> Ran {
        wrong::set(rule, self.in_gaps);
        let ran = (self.run)(seed, seconds, keeps_log);
        RUNS.fetch_add(1, Ordering::Relaxed);
        ran
    }

    /// Runs a failed seed again: what led to the failure, and the command that shows all of it.
    pub fn explain(&self, seed: u64, seconds: u64) -> String {
        let rule = self.named_rule();
        let (result, mut log) = self.run_with(rule, seed, seconds, true);
        let why = result.err().unwrap_or_else(|| "it does not fail a second time".into());
        log.retain(|line| (self.concerns)(line, &why));
        let wrong = rule.map(|r| format!(" --wrong {r:?}")).unwrap_or_default();
        format!(
            "{}\nseed {seed}: {why}\nreplay: cargo xtask sim --world {} --seeds 1 --from {seed} --seconds {seconds}{wrong} --log",
            log[log.len().saturating_sub(LINES_SHOWN)..].join("\n"),
            self.name
        )
    }

    /// Panics if a seed that once failed breaks a rule.
    pub fn hold_all_rules_at(&self, seed: u64) {
        let (result, _) = self.run_with(None, seed, 60, false);
        assert!(result.is_ok(), "{}", self.explain(seed, 60));
    }

    /// Panics unless so many seeds, or those that the command names, break no rule.
    pub fn hold_all_rules(&'static self, seeds: u64) {
        let (from, n) = (setting("SIM_FROM", 1), setting("SIM_SEEDS", seeds));
        let (rule, seconds) = (self.named_rule(), setting("SIM_SECONDS", 60));
        let ended = on_all_cores((from..from + n).collect(), move |seed| {
            let (result, log) = self.run_with(rule, *seed, seconds, setting("SIM_LOG", 0) > 0);
            log.iter().for_each(|line| println!("{line}"));
            result.inspect_err(|why| println!("seed {seed}: {why}")).map_err(|_| *seed)
        });
        let failed: Vec<u64> = ended.iter().filter_map(|r| r.clone().err()).collect();
        if let Some(first) = failed.first() {
            panic!("{} of {n} seeds failed: {failed:?}\n{}", failed.len(), self.explain(*first, seconds));
        }
        let sum = |of: fn(&Report) -> u64| ended.iter().flatten().map(of).sum::<u64>();
        let (events, batches, lives) = (sum(|r| r.events), sum(|r| r.batches as u64), sum(|r| r.lives));
        println!("{n} seeds from {from} hold all rules: {events} events, {batches} batches, {lives} starts");
    }

    /// Panics unless each wrong rule fails one of the first seeds, which must pass without it.
    pub fn find_wrong_rules(&'static self, seeds: u64, seconds: u64) {
        let seeds = setting("SIM_SEEDS", seeds);
        let rules = self.named_rule().map_or_else(|| self.wrong_rules.to_vec(), |r| vec![r]);
        let missed = on_all_cores(rules, move |rule| {
            let failure = |rule, seed| self.run_with(rule, seed, seconds, false).0.err();
            let likely = LIKELY.iter().filter(|(of, seed)| of == rule && *seed <= seeds);
            let found = likely
                .map(|(_, seed)| *seed)
                .chain(1..=seeds)
                .filter_map(|seed| Some((seed, failure(Some(*rule), seed)?)))
                .find(|(seed, why)| why != PANIC && failure(None, *seed).is_none());
            let Some((seed, why)) = found else { return Some(*rule) };
            println!("{rule:?}: {seed} seeds: {why}");
            None
        });
        let missed: Vec<Rule> = missed.into_iter().flatten().collect();
        assert!(missed.is_empty(), "not found within {seeds} seeds: {missed:?}");
    }

    /// Panics unless a seed decides its run, with a log and without.
    pub fn repeat(&self, seconds: u64) {
        let reports = [3, 4].map(|seed| {
            let first = (self.run)(seed, seconds, false).0.unwrap();
            assert_eq!(first, (self.run)(seed, seconds, true).0.unwrap(), "seed {seed}");
            assert!(first.lives > 1 && first.batches > 100, "{first:?}");
            first
        });
        assert_ne!(reports[0], reports[1]);
    }
}
