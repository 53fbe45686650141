//! `crash` tests real brokers with kill -9, power cuts, failed syncs and a full disk, and records histories under all of these.
//! `cargo xtask crash` runs it.
//!
//! Invariants:
//! - What was acknowledged is there after any crash.
//! - Nothing is there twice.
//! - Nothing that was read changes.
//! - Committed offsets never go back.
//! - Everything that a run creates is removed again, unless it is needed to examine a failure.
//!
//! `model` has the whole list of what a broker must preserve.

mod disk;
mod faults;
mod history;
mod lake;
mod load;
mod model;
mod progress;
mod rounds;
mod value;
mod verify;
mod world;

use lipno_tests::harness::{process, wait};
use progress::Progress;
use rounds::Harness;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "crash --judge FILE
crash --broker PROGRAM --dir DIR [--kills N] [--power-cuts M] [--faults] [--sync-off] [--history SECONDS] [--wrong]
      [--cluster KILLS] [--changes KILLS] [--only FAULTS] [--resume FILE] [--stop-after SECONDS] [--seed S]
  --kills N        kill -9 under load until N rounds are done
  --power-cuts M   power cuts until M are done, ext4 and XFS in turn
  --faults         failed syncs and a full disk
  --sync-off       power cuts of a broker whose syncs do nothing: loss must be found
  --history S      clients do everything at once under all faults for S seconds; what they saw is judged
  --cluster N      histories of three brokers, each with every fault, until N brokers got kill -9
  --changes N      histories of clusters that grow, move, shrink and are upgraded, until N brokers got kill -9;
                   every other upgrade is from the program in OLDER_LIPNO, if that is set
  --only A,B       only the cluster's faults or changes whose names begin so; without a kill, one history of N faults
  --wrong          histories with brokers that are wrong on purpose: each must be found
  --judge FILE     judges a history that was kept; needs no broker
  --resume FILE    counts of earlier runs; goes on from there and keeps them up to date
  --stop-after S   ends in good order after S seconds, for a run in parts";

#[derive(Default)]
struct Args {
    broker: PathBuf,
    dir: PathBuf,
    kills: u64,
    power_cuts: u64,
    faults: bool,
    sync_off: bool,
    history: u64,
    cluster: u64,
    changes: u64,
    only: String,
    wrong: bool,
    judge: Option<PathBuf>,
    resume: Option<PathBuf>,
    stop_after: Option<Duration>,
    seed: u64,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut a = Args { seed: 1, ..Args::default() };
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value\n{USAGE}"));
        let number = |v: String| v.parse::<u64>().map_err(|_| format!("{word} {v}: not a number"));
        match word.as_str() {
            "--broker" => a.broker = value()?.into(),
            "--dir" => a.dir = value()?.into(),
            "--kills" => a.kills = number(value()?)?,
            "--power-cuts" => a.power_cuts = number(value()?)?,
            "--faults" => a.faults = true,
            "--sync-off" => a.sync_off = true,
            "--history" => a.history = number(value()?)?,
            "--cluster" => a.cluster = number(value()?)?,
            "--changes" => a.changes = number(value()?)?,
            "--only" => a.only = value()?,
            "--wrong" => a.wrong = true,
            "--judge" => a.judge = Some(value()?.into()),
            "--resume" => a.resume = Some(value()?.into()),
            "--stop-after" => a.stop_after = Some(Duration::from_secs(number(value()?)?)),
            "--seed" => a.seed = number(value()?)?,
            other => return Err(format!("unknown option {other}\n{USAGE}")),
        }
    }
    if a.judge.is_none() && (a.broker.as_os_str().is_empty() || a.dir.as_os_str().is_empty()) {
        return Err(USAGE.into());
    }
    Ok(a)
}

/// Says that a part cannot run here; under CI that is a failure.
fn skip(what: &str, why: &str) -> Result<(), String> {
    if std::env::var("CI").is_ok_and(|v| v == "true" || v == "1") {
        return Err(format!("{what}: {why}; under CI this must run"));
    }
    println!("SKIPPED {what}: {why}");
    Ok(())
}

fn histories(
    a: &Args,
    dir: &Path,
    missing: Option<&str>,
    progress: &mut Progress,
    more: &dyn Fn() -> bool,
) -> Result<(), String> {
    if let Some(why) = missing {
        skip("power cuts and full disks of histories", why)?;
    }
    let has_power_cuts = missing.is_none();
    let shim = faults::shim(dir)?;
    if shim.is_none() {
        skip("failed and slow syncs of histories", "no C compiler")?;
    }
    let shim = shim.as_deref();
    let run = history::Run { program: &a.broker, dir, seed: a.seed, has_power_cuts, shim, env: Vec::new() };
    if a.wrong {
        // Most of the planted bugs show only in a power cut.
        missing.map_or_else(|| run.wrong(), |why| skip("histories of wrong brokers", why))?;
    }
    if a.history > 0 {
        run.until(a.history, progress, more)?;
    }
    if a.cluster > 0 {
        run.until_kills(a.cluster, &a.only, progress, more)?;
    }
    Ok(())
}

fn run(a: &Args) -> Result<(), String> {
    if let Some(file) = &a.judge {
        return history::judge_file(file);
    }
    std::fs::create_dir_all(&a.dir).map_err(|e| format!("{}: {e}", a.dir.display()))?;
    let dir = a.dir.canonicalize().map_err(|e| format!("{}: {e}", a.dir.display()))?;
    let missing = disk::missing();
    if missing.is_none() {
        disk::sweep(&dir)?;
    }
    wait::listen_for_signals()?;
    let began = wait::now();
    let more = || a.stop_after.is_none_or(|s| began.elapsed() < s) && !wait::interrupted();
    let mut progress = Progress::open(a.resume.as_deref())?;
    let h = Harness { program: a.broker.clone(), dir: dir.clone(), seed: a.seed };
    if a.kills > 0 {
        h.kills(a.kills, &mut progress, &more)?;
    }
    match &missing {
        Some(why) if a.power_cuts > 0 || a.sync_off => skip("power cuts", why)?,
        Some(_) => {}
        None => {
            if a.sync_off && more() {
                h.sync_off(5)?;
            }
            if a.power_cuts > 0 {
                h.power_cuts(a.power_cuts, &mut progress, &more)?;
            }
        }
    }
    if a.faults && more() {
        match faults::shim(&dir)? {
            Some(shim) => faults::failed_syncs(&a.broker, &dir, &shim, a.seed)?,
            None => skip("failed syncs", "no C compiler")?,
        }
        match &missing {
            Some(why) => skip("full disk", why)?,
            None => faults::full_disk(&a.broker, &dir, a.seed)?,
        }
    }
    if (a.history > 0 || a.cluster > 0 || a.wrong) && more() {
        histories(a, &dir, missing.as_deref(), &mut progress, &more)?;
    }
    if a.changes > 0 && more() {
        let run = history::Run {
            program: &a.broker,
            dir: &dir,
            seed: a.seed,
            has_power_cuts: false,
            shim: None,
            env: Vec::new(),
        };
        run.until_changed(a.changes, &a.only, &mut progress, &more)?;
    }
    wait::check_interrupt()?;
    println!("{} s; {}", began.elapsed().as_secs(), progress.summary());
    Ok(())
}

fn main() -> ExitCode {
    let result = parse(std::env::args().skip(1)).and_then(|a| run(&a));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("crash: {e}");
            ExitCode::FAILURE
        }
    }
}
