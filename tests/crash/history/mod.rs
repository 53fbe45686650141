//! Histories: clients that do everything at once while the broker is killed, frozen and loses its power, judged in the
//! manner of Jepsen's Kafka workload.
//!
//! Invariants: a history has its own data folder and seed; after its last fault everything is read again, and only then is
//! it judged. One with a broken promise is kept as text, for `crash --judge`. The judge is `lipno_tests::history`.

mod board;
mod host;
mod link;
mod producer;
mod reader;
mod report;
mod visible;
mod worker;
mod wrong;

use crate::disk::FileSystem;
use crate::lake;
use crate::progress::Progress;
use crate::wait;
use board::{Board, number_of, topic_name};
use host::Host;
use link::Link;
use lipno_sim::rng::Rng;
use lipno_tests::history::{End, History, Key, Kind, Mode, Op, Outcome, Record, Step, judge};
use reader::Reader;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use worker::Worker;

const CLIENTS: usize = 8;
/// A longer run is done in histories of this length, without their last reads.
const HISTORY_S: u64 = 60;
/// Transactions that are open at the heal end by their time-out.
const STABLE_BOUND: Duration = Duration::from_secs(20);
/// The tables get nothing new for so long: what is missing now stays away.
const LAKE_STALL: Duration = Duration::from_secs(30);
const LAKE_BOUND: Duration = Duration::from_secs(300);

pub struct Run<'a> {
    pub program: &'a Path,
    pub dir: &'a Path,
    pub seed: u64,
    /// Power can be cut here.
    pub has_power_cuts: bool,
    /// Makes the broker wrong.
    pub env: Vec<(&'static str, String)>,
}

impl Run<'_> {
    /// Histories until `seconds` of faults are done; returns early when `more` says so.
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
            progress.add("histories", 1);
            progress.add("seconds of histories", length);
            progress.save()?;
        }
        println!("{}", report::table(progress));
        result
    }

    /// One history: faults for so many seconds, heal, last reads, judgement.
    pub fn one(&self, seed: u64, seconds: u64, progress: &mut Progress) -> Result<(), String> {
        let mut rng = Rng::new(seed);
        let mode = Mode { idempotent: seed % 5 != 3, read_committed: seed % 5 != 4 };
        let fs = if rng.chance(500) { FileSystem::Ext4 } else { FileSystem::Xfs };
        let host = Host::new(self.program, self.dir, self.has_power_cuts.then_some(fs))?;
        let mut host = host.with_env(&self.env);
        println!("history {seed}: {seconds} s, {mode:?}");
        let board = Board::new(mode);
        let lived = live(&board, &mut host, &mut rng, seconds, progress);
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
            // The next history writes to the same file.
            let log = kept.with_extension("log");
            std::fs::copy(host.log(), &log).map_err(|e| format!("{}: {e}", log.display()))?;
            text += &format!("kept: {} (judge it again with --judge) and {}", kept.display(), log.display());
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

fn live(
    board: &Board,
    host: &mut Host,
    rng: &mut Rng,
    seconds: u64,
    progress: &mut Progress,
) -> Result<(), String> {
    host.start(board)?;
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
        let struck = strike(board, host, rng, seconds, progress);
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
        last_rows(board, host.data(), healed)?;
    }
    host.end()
}

/// One fault after the other while time lasts.
fn strike(
    board: &Board,
    host: &mut Host,
    rng: &mut Rng,
    seconds: u64,
    progress: &mut Progress,
) -> Result<(), String> {
    loop {
        wait::pass(Duration::from_millis(rng.within(200, 1_500)))?;
        if board.now() >= seconds * 1_000_000 {
            return Ok(());
        }
        let (at, ops) = (board.now() / 100_000, board.ops());
        let begun = board.now();
        let (kind, what) = host.strike(board, rng)?;
        note(board, Kind::Down, begun, Vec::new());
        progress.add(&format!("{kind} in histories"), 1);
        println!("  {:>3}.{} s, {ops:>6} operations: {what}", at / 10, at % 10);
    }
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
