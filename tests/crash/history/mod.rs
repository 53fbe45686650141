//! Records histories and judges them in the manner of Jepsen's Kafka workload. Clients do everything at once while one broker
//! (`host`) or three (`trio`) are killed, frozen and lose power, or while a cluster grows and shrinks (`changes`).
//!
//! Invariants:
//! - Each history has its own data folder and seed.
//! - A history is judged only after everything was read again following its last fault.
//! - A history that violates a guarantee is kept as text, for `crash --judge`.
//!
//! The judge is `lipno_tests::history`.

mod board;
mod changes;
mod fault;
mod fleet;
mod host;
mod link;
mod probe;
mod producer;
mod reader;
mod reassign;
mod report;
mod slow;
mod trio;
mod visible;
mod worker;
mod wrong;

use crate::disk::FileSystem;
use crate::lake;
use crate::progress::Progress;
use crate::wait;
use board::{Board, number_of, topic_name};
use changes::Changes;
use fault::Fault;
use host::Host;
use link::Link;
use lipno_sim::rng::Rng;
use lipno_tests::history::{End, History, Key, Kind, Mode, Op, Outcome, Record, Step, judge};
use reader::Reader;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use trio::Trio;
use worker::Worker;

const CLIENTS: usize = 8;
/// A longer run is done in histories of this length, without their last reads.
const HISTORY_S: u64 = 60;
/// The same for a cluster, in kills.
const HISTORY_KILLS: u64 = 77;
/// The count that `--cluster` goes by.
const CLUSTER_KILLS: &str = "kills in clusters";
/// The same two for `--changes`.
const CHANGING_HISTORY_KILLS: u64 = 100;
const CHANGING_KILLS: &str = "kills in changing clusters";
/// Transactions that are open at the heal end by their time-out.
const STABLE_BOUND: Duration = Duration::from_secs(20);
/// The tables get nothing new for so long: what is missing now stays away.
const LAKE_STALL: Duration = Duration::from_secs(30);
const LAKE_BOUND: Duration = Duration::from_secs(300);

/// The brokers of a history.
trait Stage {
    /// Where the brokers of a cluster listen. One broker alone has none, and tells the board at each start.
    fn seeds(&self) -> Vec<SocketAddr>;
    fn open(&mut self, board: &Board) -> Result<(), String>;
    /// One fault after the other; afterwards everything works.
    fn faults(&mut self, board: &Board, rng: &mut Rng, progress: &mut Progress) -> Result<(), String>;
    /// The data folder with the lake.
    fn data(&self) -> &Path;
    fn logs(&self) -> Vec<PathBuf>;
    /// The last checks, when no client is left.
    fn end(&mut self, progress: &mut Progress) -> Result<(), String>;
}

pub struct Run<'a> {
    pub program: &'a Path,
    pub dir: &'a Path,
    pub seed: u64,
    /// Power can be cut here.
    pub has_power_cuts: bool,
    /// The preload library that makes syncs fail and slow.
    pub shim: Option<&'a Path>,
    /// Makes the broker wrong.
    pub env: Vec<(&'static str, String)>,
}

impl Run<'_> {
    /// Histories until `seconds` of faults are done; returns early when `more` says so. Only those that passed are saved, so a
    /// run that goes on begins with the seed that failed.
    pub fn until(
        &self,
        seconds: u64,
        progress: &mut Progress,
        more: &dyn Fn() -> bool,
    ) -> Result<(), String> {
        let mut result = Ok(());
        while result.is_ok() && progress.get("seconds of histories") < seconds && more() {
            let done = progress.get("seconds of histories");
            let length = HISTORY_S.min(seconds - done);
            result = self.one(self.seed + progress.get("histories"), length, progress);
            wait::check_interrupt()?;
            if result.is_ok() {
                progress.add("histories", 1);
                progress.add("seconds of histories", length);
                progress.save()?;
            }
        }
        println!("{}", report::table(progress));
        result
    }

    /// Histories of three brokers until `kills` are done; saved like those of `until`.
    pub fn until_kills(
        &self,
        kills: u64,
        only: &str,
        progress: &mut Progress,
        more: &dyn Fn() -> bool,
    ) -> Result<(), String> {
        let mut faults = fault::named(only)?;
        faults.retain(|f| {
            (self.has_power_cuts || !f.needs_own_disks()) && (self.shim.is_some() || !f.needs_shim())
        });
        while progress.get(CLUSTER_KILLS) < kills && more() {
            let seed = self.seed + progress.get("histories of clusters");
            self.three(seed, &faults, HISTORY_KILLS.min(kills - progress.get(CLUSTER_KILLS)), progress)?;
            progress.add("histories of clusters", 1);
            progress.save()?;
            if faults.iter().all(|f| f.kills() == 0) {
                break;
            }
        }
        println!("{}", report::table(progress));
        Ok(())
    }

    /// Histories of clusters that change until `kills` are done; saved like those of `until`.
    pub fn until_changed(
        &self,
        kills: u64,
        only: &str,
        progress: &mut Progress,
        more: &dyn Fn() -> bool,
    ) -> Result<(), String> {
        while progress.get(CHANGING_KILLS) < kills && more() {
            let seed = self.seed + progress.get("histories of changing clusters");
            let due = CHANGING_HISTORY_KILLS.min(kills - progress.get(CHANGING_KILLS));
            let mut rng = Rng::new(seed);
            let mut stage = Changes::new(self, only, due, seed, &mut rng)?;
            self.judged(seed, "a cluster that changes", &mut stage, rng, progress)?;
            progress.add("histories of changing clusters", 1);
            progress.save()?;
        }
        println!("{}", report::table(progress));
        Ok(())
    }

    /// A history of one broker, with faults for so many seconds.
    pub fn one(&self, seed: u64, seconds: u64, progress: &mut Progress) -> Result<(), String> {
        let mut rng = Rng::new(seed);
        let fs = if rng.chance(500) { FileSystem::Ext4 } else { FileSystem::Xfs };
        let mut host = Host::new(self, self.has_power_cuts.then_some(fs), seconds)?;
        self.judged(seed, &format!("{seconds} s"), &mut host, rng, progress)
    }

    /// A history of three brokers.
    fn three(&self, seed: u64, faults: &[Fault], kills: u64, progress: &mut Progress) -> Result<(), String> {
        let mut rng = Rng::new(seed);
        let faults = fault::deal(faults, kills, &mut rng);
        let what = format!("three brokers, {} faults", faults.len());
        self.judged(seed, &what, &mut Trio::new(self, faults, &mut rng)?, rng, progress)
    }

    /// Faults, heal, last reads, judgement.
    fn judged(
        &self,
        seed: u64,
        what: &str,
        stage: &mut dyn Stage,
        mut rng: Rng,
        progress: &mut Progress,
    ) -> Result<(), String> {
        let mode = Mode { idempotent: seed % 5 != 3, read_committed: seed % 5 != 4 };
        println!("history {seed}: {what}, {mode:?}");
        let board = Board::new(mode, stage.seeds());
        let lived = live(&board, stage, &mut rng, progress);
        let (history, mut problems) = board.finish();
        let judgement = judge(&history);
        report::count(progress, &history, &judgement);
        let unseen: Vec<String> = judgement.unseen.iter().map(u64::to_string).collect();
        println!(
            "  {} operations; acknowledged and unread over time: {}",
            history.ops.len(),
            unseen.join(" ")
        );
        problems.extend(lived.err());
        wait::check_interrupt()?;
        if judgement.bad().next().is_none() && problems.is_empty() {
            return Ok(());
        }
        let evidence = report::evidence(&history, &judgement);
        let problems: String = problems.iter().map(|p| format!("{p}\n")).collect();
        let mut text = format!("history, --seed {seed}:\n{problems}{evidence}");
        // What a broker does that is wrong on purpose is of no further use.
        if self.env.is_empty() {
            let kept = self.keep(seed, &history)?;
            text += &format!("kept: {} (judge it again with --judge)", kept.display());
            // The next history writes to the same files.
            for (log, n) in stage.logs().iter().zip(1..).filter(|(log, _)| log.exists()) {
                let copy = kept.with_extension(format!("{n}.log"));
                std::fs::copy(log, &copy).map_err(|e| format!("{}: {e}", copy.display()))?;
                text += &format!(", {}", copy.display());
            }
        }
        Err(text)
    }

    fn keep(&self, seed: u64, history: &History) -> Result<PathBuf, String> {
        let kept = self.dir.join(format!("history-{seed}.txt"));
        std::fs::write(&kept, history.to_string()).map_err(|e| format!("{}: {e}", kept.display()))?;
        Ok(kept)
    }
}

/// Judges a history that was kept.
pub fn judge_file(path: &Path) -> Result<(), String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
    let history: History = text.parse()?;
    let judgement = judge(&history);
    let mut counts = Progress::open(None)?;
    report::count(&mut counts, &history, &judgement);
    println!("{}", report::table(&counts));
    match judgement.bad().count() {
        0 => Ok(()),
        n => Err(format!("{n} broken promises\n{}", report::evidence(&history, &judgement))),
    }
}

fn live(board: &Board, stage: &mut dyn Stage, rng: &mut Rng, progress: &mut Progress) -> Result<(), String> {
    stage.open(board)?;
    let mut link = Link::new(board, true);
    wait::until("the first topics", Duration::from_secs(10), || {
        producer::make_topic(&mut link);
        Ok((board.next_topic() >= 3).then_some(()))
    })?;
    let mut workers: Vec<Worker<'_>> = (0..CLIENTS).map(|i| Worker::new(board, i, rng.fork())).collect();
    let struck = std::thread::scope(|s| {
        for w in &mut workers {
            s.spawn(|| w.run());
        }
        let struck = stage.faults(board, rng, progress);
        board.stop();
        struck
    });
    struck?;
    let healed = board.now();
    note(board, Kind::Heal, healed, Vec::new());
    std::thread::scope(|s| {
        for w in &mut workers {
            s.spawn(|| w.catch_up());
        }
    });
    last_ends(board, &mut link)?;
    if board.mode.read_committed {
        last_rows(board, stage.data(), healed)?;
    }
    stage.end(progress)
}

/// An operation of the harness itself.
fn note(board: &Board, kind: Kind, begun: u64, steps: Vec<Step>) {
    let (process, ended) = (board.new_process(), board.now());
    board.write(Op { process, begun, ended, kind, outcome: Outcome::Ok, steps });
}

/// The ends of every partition once no transaction is open any more, or when time is up.
fn last_ends(board: &Board, link: &mut Link<'_>) -> Result<(), String> {
    let keys: Vec<Key> = board.all_keys().into_keys().collect();
    let mut last = (0, Vec::new());
    let settled = wait::until("the end of all transactions", STABLE_BOUND, || {
        let (begun, mut steps) = (board.now(), Vec::new());
        if !Reader::default().ask_ends(link, &keys, &mut steps) {
            return Ok(None);
        }
        let of = |end: End| -> Vec<i64> {
            let told = steps.iter().filter_map(|s| match s {
                Step::Told { end: e, offset, .. } if *e == end => Some(*offset),
                _ => None,
            });
            told.collect()
        };
        let is_settled = of(End::LastStable) == of(End::HighWatermark);
        last = (begun, steps);
        Ok(is_settled.then_some(()))
    });
    let (begun, steps) = last;
    if steps.is_empty() {
        return settled;
    }
    // Whatever is still open is for the judge.
    note(board, Kind::Debug, begun, steps);
    wait::check_interrupt()
}

/// The rows of every topic's table, once they are as many as there were records to read, or no more come.
fn last_rows(board: &Board, data: &Path, healed: u64) -> Result<(), String> {
    let (begun, expected) = (board.now(), board.records_read_since(healed));
    let mut rows: BTreeMap<Key, Vec<Record>> = BTreeMap::new();
    let mut read = Ok(());
    let (mut most, mut since) = (0, wait::now());
    let complete = wait::until("every record in the lake", LAKE_BOUND, || {
        rows.clear();
        read = (0..board.next_topic()).try_for_each(|topic| {
            lake::each_row(data, &topic_name(topic), |(partition, offset, value), _| {
                let value = value.map_or(visible::DAMAGED, number_of);
                let key = Key { topic, partition: partition as u32 };
                rows.entry(key).or_default().push(Record { offset, value, digest: 0 });
            })
        });
        wait::pause(Duration::from_millis(100));
        let found: usize = rows.values().map(Vec::len).sum();
        if found > most {
            (most, since) = (found, wait::now());
        }
        let is_over = read.is_ok() && found >= expected || since.elapsed() > LAKE_STALL;
        Ok(is_over.then_some(()))
    });
    // A file that could not be read may just have been replaced, but not the last time.
    read?;
    let steps = rows.into_iter().map(|(key, records)| Step::Read { key, from: 0, records }).collect();
    note(board, Kind::Lake, begun, steps);
    // Which rows are missing is for the judge to say.
    complete
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_goes_on_does_not_skip_the_history_that_failed() {
        let dir = tempfile::tempdir().unwrap();
        let (program, dir) = (Path::new("false"), dir.path());
        let run = Run { program, dir, seed: 1, has_power_cuts: false, shim: None, env: Vec::new() };
        for _ in 0..2 {
            let mut progress = Progress::open(Some(&dir.join("progress"))).unwrap();
            let failure = run.until(1, &mut progress, &|| true).unwrap_err();
            assert!(failure.starts_with("history, --seed 1:"), "{failure}");
        }
    }
}
