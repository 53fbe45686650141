//! The world of clusters that follow each other on one lake: each is restored or recovered while the ones before it still run.
//!
//! A cluster is one partition and production's image. Its converter, merges, saves, sweeps and reader take one step at a time,
//! in any order, and a cluster may sleep for long.
//!
//! Invariants:
//! - The newest save names only files that are there, and these have every record that any cluster has released.
//! - A reader gets each record of its cluster once and in order.
//! - Restored group offsets are not past the table's end, unless none of the saved ones is that old.

mod cluster;
mod reader;
mod takeover;

use crate::seeds::{Ran, Report, Simulation, caught};
use cluster::Cluster;
use lipno_sim::rng::Rng;
use metadata::{Image, SaveHead};
use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};
use rules::cold::saves::Mark;
use std::collections::BTreeMap;
use std::ops::Range;
use takeover::Takeover;
use wrong::Rule;

const SAVES: Simulation = Simulation {
    name: "saves",
    run: simulate,
    concerns: |_, _| true,
    in_gaps: None,
    wrong_rules: &Rule::SAVES,
};
const ID: TopicPartition = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(0) };
const STEPS_PER_SECOND: u64 = 50;
const CLUSTERS_MAX: usize = 5;

/// A record is a number that no other has.
type Record = u64;

#[derive(Clone)]
struct Save {
    head: SaveHead,
    image: Image,
    /// Group offsets with the marks that were read after them, oldest first.
    offsets: Vec<(i64, Mark)>,
}

/// The store, and what all clusters draw from.
struct Lake {
    rng: Rng,
    numbers: u64,
    files: BTreeMap<u64, (Range<i64>, Vec<Record>)>,
    /// The files of each version of the table, by the name of its metadata.
    versions: BTreeMap<String, Vec<u64>>,
    saves: BTreeMap<u64, Save>,
    released: BTreeMap<i64, Record>,
    log: Vec<String>,
}

impl Lake {
    fn fresh(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn uuid(&mut self) -> Uuid {
        Uuid(u128::from(self.fresh()).to_be_bytes())
    }

    fn named(&self, image: &Image) -> Vec<u64> {
        self.versions.get(&image.lake[&ID.topic].metadata).cloned().unwrap_or_default()
    }

    fn records(&self, image: &Image) -> Result<Vec<Record>, String> {
        let of = |name| {
            self.files.get(name).map(|(_, records)| records.clone()).ok_or(format!("file {name} is gone"))
        };
        Ok(self.named(image).iter().map(of).collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// False if the number is taken.
    fn put(&mut self, save: Save) -> bool {
        let id = save.head.id;
        self.saves.entry(save.head.number).or_insert(save).head.id == id
    }

    fn check(&self) -> Result<(), String> {
        let Some((number, save)) = self.saves.last_key_value() else { return Ok(()) };
        let records =
            self.records(&save.image).map_err(|why| format!("the newest save is {number}, and its {why}"))?;
        match self.released.iter().find(|(offset, record)| records.get(**offset as usize) != Some(record)) {
            Some((offset, _)) => {
                Err(format!("offset {offset} was released, and save {number} lacks its record"))
            }
            None => Ok(()),
        }
    }
}

fn simulate(seed: u64, seconds: u64, keeps_log: bool) -> Ran {
    let (files, versions, saves, released, log) = Default::default();
    let mut lake = Lake { rng: Rng::new(seed), numbers: 0, files, versions, saves, released, log };
    let result = caught(|| run(&mut lake, seconds * STEPS_PER_SECOND));
    (result, if keeps_log { lake.log } else { Vec::new() })
}

fn run(lake: &mut Lake, steps: u64) -> Result<Report, String> {
    let (mut clusters, mut takeovers) = (vec![Cluster::first()], Vec::<Takeover>::new());
    for step in 0..steps {
        let at = lake.rng.index(clusters.len());
        if clusters.len() + takeovers.len() < CLUSTERS_MAX && lake.rng.chance(3) {
            takeovers.extend(Takeover::begin(lake, &clusters[at])?);
        } else if !takeovers.is_empty() && lake.rng.chance(300) {
            let takeover = takeovers.swap_remove(lake.rng.index(takeovers.len()));
            takeover.step(lake, &mut takeovers, &mut clusters)?;
        } else if lake.rng.chance(5) {
            clusters[at].sleeps_until = step + lake.rng.within(0, 600);
        } else {
            let awake = (0..clusters.len())
                .map(|n| (at + n) % clusters.len())
                .find(|n| clusters[*n].sleeps_until <= step);
            let Some(at) = awake else { continue };
            clusters[at].step(lake, step).map_err(|why| format!("cluster {at}: {why}"))?;
        }
        lake.check()?;
    }
    let batches = clusters.iter().map(|c| c.records.len()).sum();
    Ok(Report { trace: lake.rng.next(), events: steps, batches, lives: clusters.len() as u64 })
}

#[test]
fn seeds_hold_all_rules() {
    SAVES.hold_all_rules(500);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    SAVES.repeat(60);
}

#[test]
fn every_wrong_rule_is_found() {
    SAVES.find_wrong_rules(1_000, 60);
}
