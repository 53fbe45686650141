//! The world of a cluster: three or five brokers, the network between them, and a metadata log that loses answers.
//!
//! `tasks` runs everything, `net` and `metadata` carry messages, `faults` breaks things, `moves` moves replicas. A broker is a
//! `process` with its `copying`, `handlers`, `coordinators`, `lake`, `cold`, `damage` and `hanging`. `ledger`, `images`, `story`,
//! `lasting` and `end` judge.

mod clients;
mod cold;
mod consumers;
mod coordinators;
mod copying;
mod damage;
mod end;
mod faults;
mod groups;
mod handlers;
mod hanging;
mod images;
mod lake;
mod lasting;
mod ledger;
mod metadata;
mod moves;
mod net;
mod options;
mod process;
mod story;
mod tasks;
mod transactors;
mod world;

use crate::seeds::{Ran, Report, Simulation, caught};
use lipno_sim::timeline::SECOND;
use options::Options;
use std::rc::Rc;
use world::World;
use wrong::Rule;

const CLUSTER: Simulation =
    Simulation { name: "cluster", run: simulate, concerns, in_gaps: None, wrong_rules: &Rule::CLUSTER };

/// Lines and failures that are about one partition or client name it in brackets. Lines about others are left out.
fn concerns(line: &str, why: &str) -> bool {
    let subject = line.trim_start().split(' ').nth(1).filter(|word| word.starts_with('['));
    subject.is_none_or(|s| why.contains(s))
}

/// Runs one seed for so many virtual seconds, then heals everything and judges.
fn simulate(seed: u64, seconds: u64, keeps_log: bool) -> Ran {
    simulate_with(Options::new(seed), seconds, keeps_log)
}

/// The same world with cold topics.
pub const COLD: Simulation = Simulation {
    name: "cold",
    run: |seed, seconds, keeps_log| simulate_with(Options::cold(seed), seconds, keeps_log),
    wrong_rules: &Rule::COLD,
    ..CLUSTER
};

fn simulate_with(options: Options, seconds: u64, keeps_log: bool) -> Ran {
    let (seed, w) = (options.seed, World::new(options, keeps_log));
    w.log(|| format!("{:?}", w.options));
    let result = w.enter(|| caught(|| run(&w, seconds)));
    assert_eq!(Rc::strong_count(&w), 1, "seed {seed} leaves its world in memory");
    (result, w.take_log())
}

fn run(w: &Rc<World>, seconds: u64) -> Result<Report, String> {
    let start_us =
        |m| w.within(0, if w.options.late_broker == Some(m) { seconds * SECOND } else { SECOND / 5 });
    (0..w.machines.len()).for_each(|m| w.start_after(m, start_us(m)));
    w.spawn(w.clone().control());
    w.spawn(clients::operate(w.clone()));
    w.spawn(w.clone().disturb());
    w.spawn(w.clone().move_replicas());
    w.spawn(w.clone().keep_moving());
    w.pass(seconds * SECOND);
    w.heal();
    w.settle()?;
    w.outlast_fault()?;
    // What was reached by now must be there after a power cut of all.
    (0..w.machines.len()).for_each(|m| w.take_down(m, true, SECOND / 10));
    w.settle()?;
    w.compare_replicas()?;
    w.check_breaks()?;
    w.replay_metadata()?;
    let batches = w.ledgers.borrow().values().map(|l| l.borrow().batches()).sum();
    Ok(Report { trace: w.trace(), events: w.events(), batches, lives: w.lives.get() })
}

#[test]
fn seeds_hold_all_rules() {
    CLUSTER.hold_all_rules(200);
}

#[test]
fn a_damaged_leader_that_is_left_alone_heals() {
    CLUSTER.hold_all_rules_at(964_531_062);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    CLUSTER.repeat(60);
}

#[test]
fn every_wrong_rule_is_found() {
    CLUSTER.find_wrong_rules(1_000, 60);
}
