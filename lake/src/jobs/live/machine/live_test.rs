//! `LiveMachine` in a model of one topic: producers, transactions, commits, the cleaner, elections and wider columns, with loads
//! in between.

use super::*;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tiering::columns::{Column, Columns};
use wrong::Rule;

const PARTITIONS: usize = 3;

/// A file: the id of its one column, and partition, offset and value of each row.
type File = (i32, Vec<(i32, i64, u64)>);

#[derive(Default)]
struct Log {
    epoch: i32,
    /// `None` is a record of an aborted transaction.
    records: Vec<Option<u64>>,
    open_from: Option<usize>,
    /// Retention has deleted the records before this offset, and compaction those in `cleaned`. The table keeps both.
    start: i64,
    cleaned: BTreeSet<i64>,
}

impl Log {
    fn stable(&self) -> i64 {
        self.open_from.unwrap_or(self.records.len()) as i64
    }

    fn rows(&self, partition: i32, start: i64, end: i64) -> impl Iterator<Item = (i32, i64, u64)> {
        (start..end).filter_map(move |at| Some((partition, at, self.records[at as usize]?)))
    }

    /// The rows of a span that the log still has.
    fn read(&self, span: &Span) -> impl Iterator<Item = (i32, i64, u64)> {
        self.rows(span.partition, span.start.max(self.start), span.end)
            .filter(|row| !self.cleaned.contains(&row.1))
    }
}

struct Load {
    ends: BTreeMap<i32, ReadableRange>,
    at_ms: i64,
    /// The epoch and the true end of each partition at the arrival.
    owed: Vec<(i32, i64)>,
}

#[derive(Default)]
struct World {
    random: u64,
    now_ms: i64,
    logs: [Log; PARTITIONS],
    is_compacted: bool,
    committed: BTreeMap<i32, i64>,
    /// The version that the loading broker knows, which may be older.
    known: BTreeMap<i32, i64>,
    column: i32,
    machine: LiveMachine<File>,
    waiting: VecDeque<Load>,
    /// The load that has the table's lock, with its plan, and the version and the column's id that the plan was made for.
    converting: Option<(Load, LoadPlan<File>, BTreeMap<i32, i64>, i32)>,
    reused: usize,
}

fn columns(id: i32) -> Columns {
    Columns::new(vec![Column { id, name: "price".into(), path: vec!["price".into()], ..Column::default() }])
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }

    fn ends(&self) -> BTreeMap<i32, ReadableRange> {
        let readable =
            |log: &Log| ReadableRange::new(log.epoch, log.start, log.records.len() as i64, log.stable());
        (0..)
            .zip(&self.logs)
            .map(|(partition, log)| (partition, readable(log).given_committed(self.committed(partition))))
            .collect()
    }

    fn committed(&self, partition: i32) -> i64 {
        self.committed.get(&partition).copied().unwrap_or(0)
    }

    fn plan(&self, ends: &BTreeMap<i32, ReadableRange>, at_ms: i64) -> LoadPlan<File> {
        self.machine.plan(
            CommittedVersion { offsets: &self.known, columns: &columns(self.column) },
            ends,
            at_ms,
        )
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += 1;
        let choice = self.below(100);
        let partition = self.below(PARTITIONS);
        let cut = self.below(4);
        let value = self.random;
        let committed = self.committed(partition as i32);
        let log = &mut self.logs[partition];

        match choice {
            0..35 => log.records.push(Some(value)),
            35..39 => log.open_from = log.open_from.or(Some(log.records.len())),
            39..43 => log.open_from = None,
            43..47 => {
                if let Some(from) = log.open_from.take() {
                    log.records[from..].fill(None);
                }
            }
            47..53 => drop(self.committed.insert(partition as i32, committed.max(log.stable() - cut as i64))),
            // An unclean election. A conversion that it interrupts is given up.
            53 => {
                log.records.truncate(log.records.len().saturating_sub(cut).max(committed as usize));
                log.epoch += 1;
                log.open_from = log.open_from.filter(|at| *at < log.records.len());
                self.waiting.extend(self.converting.take().map(|(load, ..)| load));
            }
            54 => self.column += 1,
            55..70 if self.waiting.len() < 3 => {
                let owed = self.logs.iter().map(|log| (log.epoch, log.stable())).collect();
                self.waiting.push_back(Load { ends: self.ends(), at_ms: self.now_ms, owed });
            }
            70..74 => self.known = self.committed.clone(),
            74..76 if self.is_compacted => drop(log.cleaned.insert(committed - 1 - cut as i64)),
            74..76 => log.start = committed,
            _ => return self.serve(),
        }
        Ok(())
    }

    /// Ends the conversion in progress, or lets the next load take the lock.
    fn serve(&mut self) -> Result<(), String> {
        if let Some((load, mut plan, version, column)) = self.converting.take() {
            self.machine.converted(self.now_ms);
            if !self.convert(&mut plan, column) {
                // The load waits until its broker knows the newer version.
                self.known = self.committed.clone();
                self.waiting.push_front(load);
                return Ok(());
            }
            self.machine.keep(plan.clone(), &columns(column));
            return self.judge(&load, &plan, &version, column);
        }

        let Some(load) = self.waiting.pop_front() else { return Ok(()) };
        let is_current =
            load.ends.values().zip(&self.logs).all(|(readable, log)| readable.epoch == log.epoch);
        let plan = self.plan(&load.ends, load.at_ms);
        if is_current && plan.missing.is_empty() {
            return self.judge(&load, &plan, &self.known, self.column);
        }
        let plan = self.plan(&self.ends(), self.now_ms);
        self.reused += plan.files().count();
        self.converting = Some((load, plan, self.known.clone(), self.column));
        Ok(())
    }

    /// Adds the files that a plan lacks. Returns false if a commit has overtaken it.
    fn convert(&self, plan: &mut LoadPlan<File>, column: i32) -> bool {
        let log = |span: &Span| &self.logs[span.partition as usize];
        let is_overtaken = |span: &Span| {
            span.is_overtaken(self.committed(span.partition), log(span).start, self.is_compacted)
        };
        if plan.missing.iter().any(is_overtaken) {
            return false;
        }

        // Two writers share the partitions.
        for writer in 0..2 {
            let spans: Vec<Span> =
                plan.missing.iter().filter(|span| span.partition % 2 == writer).copied().collect();
            let files = vec![(column, spans.iter().flat_map(|span| log(span).read(span)).collect())];
            if !spans.is_empty() {
                plan.add(self.now_ms, LivePart { spans, files });
            }
        }
        assert!(plan.missing.is_empty());
        true
    }

    /// Compares an answer with the log.
    fn judge(
        &self,
        load: &Load,
        plan: &LoadPlan<File>,
        committed: &BTreeMap<i32, i64>,
        column: i32,
    ) -> Result<(), String> {
        if plan.files().any(|(id, _)| *id != column) {
            return Err("a file lacks the column".into());
        }

        for ((partition, log), (epoch, owed)) in (0..).zip(&self.logs).zip(&load.owed) {
            let end = plan.offsets.get(&partition).copied().unwrap_or(0);
            if end > log.stable() || (*epoch == log.epoch && end < *owed) {
                return Err(format!(
                    "partition {partition} ends at {end}, not between {owed} and {}",
                    log.stable()
                ));
            }
            let mut rows: Vec<_> =
                log.rows(partition, 0, committed.get(&partition).copied().unwrap_or(0)).collect();
            rows.extend(plan.files().flat_map(|(_, rows)| rows).filter(|row| row.0 == partition));
            if !rows.iter().copied().eq(log.rows(partition, 0, end)) {
                return Err(format!("partition {partition} has other rows than its log"));
            }
        }
        Ok(())
    }
}

/// Returns how often a file was used again.
fn run(seed: u64) -> Result<usize, String> {
    let mut world = World { random: seed, is_compacted: seed % 2 == 1, ..World::default() };
    (0..500).try_for_each(|_| world.step()).map_err(|why| format!("seed {seed}: {why}"))?;
    Ok(world.reused)
}

#[test]
fn every_load_has_each_readable_record_once() {
    let reused: usize = (0..300).map(|seed| run(seed).unwrap()).sum();
    assert!(reused > 10_000, "files are used again: {reused}");
}

#[test]
fn the_model_finds_each_planted_bug() {
    for rule in Rule::LIVE {
        wrong::set(Some(rule), None);
        let is_found = (0..300).any(|seed| run(seed).is_err());
        wrong::set(None, None);
        assert!(is_found, "{rule:?}");
    }
}

/// A machine with `count` files of one record each, made at the time 0.
fn with_files(count: i64) -> (LiveMachine<i64>, impl Fn(&LiveMachine<i64>, i64, i64, i64) -> LoadPlan<i64>) {
    let plan = |machine: &LiveMachine<i64>, start, end, now_ms| {
        let version = CommittedVersion { offsets: &BTreeMap::new(), columns: &Columns::default() };
        machine.plan(version, &[(0, ReadableRange::new(0, start, end, end))].into(), now_ms)
    };
    let mut machine = LiveMachine::default();
    for end in 1..=count {
        let mut next = plan(&machine, 0, end, 0);
        let spans = next.missing.iter().map(|span| Span { append_ms: Some(end), ..*span }).collect();
        next.add(0, LivePart { spans, files: vec![end] });
        machine.keep(next, &Columns::default());
    }
    (machine, plan)
}

#[test]
fn files_are_bounded_in_number_and_age() {
    let (machine, plan) = with_files(32);
    assert!(!plan(&machine, 0, 32, 0).wants_commit());
    assert_eq!(
        plan(&machine, 0, 40, REUSE_MS - 1).missing,
        [Span { start: 32, end: 40, append_ms: Some(32), ..Span::default() }]
    );
    assert_eq!(plan(&machine, 0, 40, REUSE_MS).missing, [Span { end: 40, ..Span::default() }]);
    assert!(plan(&with_files(33).0, 0, 33, 0).wants_commit());
    assert_eq!(plan(&with_files(130).0, 0, 130, 0).files().count(), 1);
}

#[test]
fn deleted_records_leave_as_they_would_from_a_commit() {
    let (machine, plan) = with_files(5);
    assert!(plan(&machine, 3, 5, 0).files().eq(&[4, 5]));
}

#[test]
fn records_that_left_the_log_after_a_newer_commit_come_from_that_commit() {
    let offsets = [(0, 3)].into();
    let columns = columns(100);
    let ends = [(0, ReadableRange::new(0, 6, 9, 9).given_committed(7))].into();
    let plan = LiveMachine::<()>::default().plan(
        CommittedVersion { offsets: &offsets, columns: &columns },
        &ends,
        0,
    );
    let span = Span { start: 3, end: 9, ..Span::default() };
    assert_eq!(plan.missing, [span]);
    assert!(span.is_overtaken(7, 6, false) && span.is_overtaken(7, 0, true));
    assert!(!span.is_overtaken(7, 3, false) && !span.is_overtaken(3, 0, true));
}

#[test]
fn the_interval_lies_between_two_conversions() {
    let mut machine = LiveMachine::<()>::default();
    assert_eq!(machine.pause_ms(0, 100), 0);
    machine.converted(1_000);
    assert_eq!([1_030, 1_100, 2_000].map(|now_ms| machine.pause_ms(now_ms, 100)), [70, 0, 0]);
}
