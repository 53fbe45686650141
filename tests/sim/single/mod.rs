//! The world of one broker: many busy clients, groups of both protocols, and every fault that a disk can have.

mod admin;
mod clients;
mod compaction;
mod consumers;
mod faults;
mod groups;
mod members;
mod model;
mod node;
mod options;
mod transactors;
mod txns;
mod world;

use crate::seeds::{Ran, Report, Simulation, caught};
use admin::Admin;
use clients::{Client, Producer, Reader, Trimmer};
use consumers::Consumer;
use members::Member;
use options::{ALL, DATA, Options, SECOND};
use std::rc::Rc;
use transactors::Transactor;
use world::{Answer, Event, World};
use wrong::Rule;

const SINGLE: Simulation = Simulation {
    name: "single",
    run: |seed, seconds, keeps_log| simulate(clients(), seed, seconds, keeps_log),
    concerns: |_, _| true,
    in_gaps: Some(World::gap),
    wrong_rules: &Rule::ALL,
};

fn clients() -> Vec<Box<dyn Client>> {
    let mut all: Vec<Box<dyn Client>> = Vec::new();
    for part in 0..DATA {
        all.push(Box::new(Producer::new(all.len(), part, true, -1)));
        all.push(Box::new(Producer::new(all.len(), part, false, [1, 0, -1, -1][part])));
        all.push(Box::new(Reader::new(all.len(), part, false)));
    }
    all.push(Box::new(Producer::new(all.len(), 0, true, -1)));
    all.push(Box::new(Producer::new(all.len(), 1, true, 1)));
    all.push(Box::new(Trimmer::new(all.len())));
    (0..2).for_each(|part| all.push(Box::new(Reader::new(all.len(), part, true))));
    // Two of them fence each other.
    for name in ["copy", "copy", "other"] {
        all.push(Box::new(Transactor::new(all.len(), name)));
    }
    (0..4).for_each(|i| all.push(Box::new(Consumer::new(all.len(), i == 0))));
    (0..2).for_each(|_| all.push(Box::new(Admin::new(all.len()))));
    for i in 0..3 {
        all.push(Box::new(Member::new(all.len(), 0, i == 0)));
        all.push(Box::new(Member::new(all.len(), 1, i == 2)));
    }
    all
}

/// Runs one seed for so many virtual seconds, then heals everything and judges.
fn simulate(clients: Vec<Box<dyn Client>>, seed: u64, seconds: u64, keeps_log: bool) -> Ran {
    let w = World::new(Options::new(seed, seconds * SECOND), clients, keeps_log);
    w.log(|| format!("{:?}", w.options));
    (world::enter(&w, || caught(|| run(&w))), w.take_log())
}

fn run(w: &Rc<World>) -> Result<Report, String> {
    w.start_faults();
    w.start_clients();
    w.run(w.now_us() + w.options.run_us);
    w.verdict()?;
    w.heal();
    w.run(w.now_us() + 90 * SECOND);
    w.verdict()?;
    if let Some(what) = w.unsettled() {
        return Err(format!("everything is whole again, but {what}"));
    }
    // What was reached by now must be there after one more power cut.
    w.stop.set(false);
    w.disk.borrow().stop();
    w.go_down();
    w.run(w.now_us() + 2 * SECOND);
    w.verdict()?;
    let node = w.node.borrow().clone().ok_or("the broker does not come back")?;
    let starts: Vec<i64> = (0..ALL).map(|p| node.parts[p].ends().log_start).collect();
    w.model.borrow().check_history(&starts)?;
    for (path, len) in node.disk.files() {
        let content = node.disk.content(&path).unwrap_or_default();
        w.note(&[len, crc32c(&content)]);
    }
    let batches = w.model.borrow().batches();
    Ok(Report { trace: w.trace(), events: w.events(), batches, lives: w.incarnations.get() })
}

fn crc32c(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(*b)).wrapping_mul(0x0000_0100_0000_01b3))
}

#[test]
fn seeds_hold_all_rules() {
    SINGLE.hold_all_rules(20);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    SINGLE.repeat(10);
}

#[test]
fn every_wrong_rule_is_found() {
    SINGLE.find_wrong_rules(60, 20);
}

/// A client whose timer fires at once, again and again.
struct Spinner;

impl Client for Spinner {
    fn start(&mut self, w: &World) {
        w.after(0, Event::Timer { client: 0, what: 0 });
    }
    fn on_timer(&mut self, w: &World, _what: u64) {
        self.start(w);
    }
    fn on_answer(&mut self, _w: &World, _number: u64, _answer: Answer) {}
    fn unsettled(&self, _w: &World) -> Option<String> {
        None
    }
}

#[test]
fn a_run_that_turns_in_circles_is_a_failure_with_its_seed() {
    let run = |seed, seconds, keeps_log| simulate(vec![Box::new(Spinner)], seed, seconds, keeps_log);
    let why = Simulation { run, ..SINGLE }.explain(5, 60);
    assert!(why.contains("a livelock") && why.contains("--seeds 1 --from 5"), "{why}");
}
