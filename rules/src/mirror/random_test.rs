//! Copies random histories of a source. Each record here must be the source's committed one at that offset, each missing one must
//! be counted, and a source that has replaced its last records must stop the copy.

use super::batches::plain_records;
use super::source_test::ModelSource;
use super::*;
use crate::clock::Now;
use metadata::MirroredPartition;
use protocol::Records;
use protocol::records::{BatchHeader, Codec, RecordIter};
use std::collections::BTreeMap;
use storage::log::copy::Batches;
use wrong::Rule;

const NOW: Now = Now { mono_ms: 0, wall_ms: 0 };
const EPOCH: i32 = 100_007;
const SEEDS: u64 = 400;
const STEPS: usize = 150;

#[derive(Default)]
struct World {
    source: ModelSource,
    copy: PartitionCopy,
    log: Vec<u8>,
    noted: MirroredPartition,
    is_compacted: bool,
    is_stopped: bool,
    /// The source has dropped records that were copied.
    has_diverged: bool,
    random: u64,
}

impl World {
    fn below(&mut self, bound: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    fn batches(&self) -> Vec<(BatchHeader, &[u8])> {
        Batches::check(&self.log).unwrap().iter().collect()
    }

    fn log_end(&self) -> i64 {
        self.batches().last().map_or(0, |(header, _)| header.next_offset())
    }

    fn records(&self) -> Result<BTreeMap<i64, String>, String> {
        let mut all = BTreeMap::new();
        for (header, batch) in self.batches().into_iter().filter(|(header, _)| !header.is_control()) {
            if header.has_producer() || header.is_transactional() || header.leader_epoch != EPOCH {
                return Err(format!("the source's producer or epoch is at {}", header.base_offset));
            }
            for record in RecordIter::new(&plain_records(&header, batch)?, header.records_count) {
                let record = record.map_err(|why| why.to_string())?;
                let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
                all.insert(header.base_offset + i64::from(record.offset_delta), value);
            }
        }
        Ok(all)
    }

    fn tail(&self) -> OwnTail {
        let last = self.batches().into_iter().rfind(|(header, _)| !header.is_control());
        OwnTail {
            batch: last.map(|(_, batch)| batch.to_vec()).unwrap_or_default().into(),
            offsets: last.map_or(0, |(header, _)| header.base_offset)..self.log_end(),
            uncleaned_from: last.map_or(0, |(header, _)| header.next_offset()),
        }
    }

    /// One turn of the broker's loop.
    fn fetch(&mut self, most: usize, is_damaged: bool) {
        if self.copy.is_unchecked() {
            self.copy.begin(Comparison::new(&self.tail(), self.noted.same_from(), self.is_compacted));
        }
        if let Some(to) = self.copy.skip_due(self.log_end(), &self.noted) {
            skips(self.log_end(), to, EPOCH, &mut self.log);
        }

        let own = OwnLog { end: self.log_end(), epoch: EPOCH };
        let mut out = Vec::new();
        let step = match self.source.fetch(self.copy.fetch_offset(own.end), most) {
            Err(bounds) => self.copy.refused(own.end, bounds, &self.noted),
            Ok(mut answer) => {
                let mut bytes = answer.records.take().unwrap().bytes().to_vec();
                let first_end = BatchHeader::read(&bytes).and_then(|header| header.total_len());
                if let Some(byte) = first_end.and_then(|end| bytes.get_mut(end - 2)).filter(|_| is_damaged) {
                    *byte ^= 1;
                }
                answer.records = Some(Records::Bytes(bytes.into()));
                self.copy.hear(NOW, own, &answer, &mut out)
            }
        };

        match step {
            CopyStep::Nothing | CopyStep::Trouble(_) => {}
            CopyStep::Append { .. } => self.log.extend(out),
            CopyStep::Missed { from, to } => self.noted.count_missed(from, to),
            CopyStep::Stop(_) => self.is_stopped = true,
        }
    }

    fn elect_uncleanly(&mut self, lost_batches: usize) {
        self.source.truncate(lost_batches);
        self.has_diverged |= self.source.end < self.log_end();
        self.copy.lose_contact();
    }

    fn step(&mut self) {
        let producer = self.below(3) as i64;
        let count = 1 + self.below(4) as usize;
        match self.below(100) {
            0..35 => self.source.produce(producer, count, if count == 4 { Codec::Lz4 } else { Codec::None }),
            35..50 if producer > 0 => self.source.end_transaction(producer, count > 2),
            50..55 => self.copy.lose_contact(),
            55..58 => self.copy = PartitionCopy::default(),
            // What is deleted cannot be compared, so a difference there would stay unseen.
            58..61 if !self.has_diverged => {
                let stable = self.source.last_stable() - self.source.start;
                self.source.start += self.below(stable as u64 + 1) as i64;
            }
            61 => self.elect_uncleanly(count),
            // The worst election: it loses what was just copied, and the source grows again before the next fetch.
            62 if count == 1 => {
                (1..3).for_each(|producer| self.source.end_transaction(producer, true));
                self.source.produce(0, 1, Codec::None);
                (0..3).for_each(|_| self.fetch(50, false));

                self.elect_uncleanly(1);
                if producer > 0 {
                    self.source.end_transaction(producer, true);
                }
                self.source.produce(0, 2, Codec::None);
            }
            62..66 => self.fetch(count, true),
            _ => self.fetch(count - 1, false),
        }
    }
}

fn run(seed: u64) -> Result<World, String> {
    let mut world = World { random: seed, is_compacted: seed % 2 == 1, ..World::default() };
    for _ in 0..STEPS {
        world.step();
        if world.is_stopped {
            break;
        }
    }

    (1..3).for_each(|producer| world.source.end_transaction(producer, true));
    for _ in 0..STEPS {
        if !world.is_stopped {
            world.fetch(50, false);
        }
    }
    if world.is_stopped != world.has_diverged {
        return Err(format!("stopped: {}, but diverged: {}", world.is_stopped, world.has_diverged));
    }
    if world.is_stopped {
        return Ok(world);
    }

    let own = world.records()?;
    let theirs = world.source.committed();
    let wrong = own.iter().find(|(offset, value)| theirs.get(offset) != Some(value));
    let uncounted = theirs.range(world.noted.missed_to..).find(|(offset, _)| !own.contains_key(offset));
    match wrong.or(uncounted) {
        Some((offset, _)) => Err(format!("offset {offset} is wrong or missing")),
        None if world.copy.lag(world.log_end()) != Some(0) => Err("it has not caught up".into()),
        None => Ok(world),
    }
}

#[test]
fn the_copy_has_the_sources_committed_records() {
    let worlds =
        Vec::from_iter((0..SEEDS).map(|seed| run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"))));

    assert!(worlds.iter().any(|world| world.is_stopped));
    assert!(worlds.iter().any(|world| !world.is_stopped && world.noted.missed_to > 0));
}

#[test]
fn each_wrong_rule_is_found() {
    let rules = [
        Rule::AbortedCopied,
        Rule::AbortDropsNext,
        Rule::SourceProducerKept,
        Rule::BadChecksumReplaced,
        Rule::EmptyAnswerIsGap,
        Rule::NoComparisonAfterElection,
    ];
    for rule in rules {
        wrong::set(Some(rule), None);
        assert!((0..SEEDS).any(|seed| run(seed).is_err()), "{rule:?}");
    }
}

#[test]
fn a_record_where_the_copy_of_a_compacted_topic_has_none_is_a_difference() {
    let mut world = World { is_compacted: true, ..World::default() };
    world.source.produce(0, 1, Codec::None);
    world.fetch(9, false);
    skips(1, 3, EPOCH, &mut world.log);

    world.source.produce(0, 4, Codec::None);
    world.copy.lose_contact();
    world.fetch(9, false);
    assert!(world.is_stopped);
}

#[test]
fn what_a_log_loses_below_missed_offsets_is_counted_too() {
    let mut world = World::default();
    (0..4).for_each(|_| world.source.produce(0, 5, Codec::None));
    world.source.start = 15;
    world.noted.count_missed(10, 15);

    (0..3).for_each(|_| world.fetch(9, false));
    assert_eq!((world.noted.missed, world.log_end()), (15, 20));
}

#[test]
fn answers_without_progress_are_a_stall_unless_others_got_the_bytes() {
    let at = |mono_ms| Now { mono_ms, wall_ms: 0 };
    let mut world = World::default();
    world.source.produce(0, 2, Codec::None);
    world.fetch(0, false);

    world.copy.answered(at(0), 0, AnswerKind::Plain);
    world.copy.answered(at(10), 0, AnswerKind::Throttled);
    assert_eq!(world.copy.stalled_ms(at(40)), 40);
    world.copy.answered(at(50), 0, AnswerKind::WithBacklog);
    assert_eq!(world.copy.stalled_ms(at(60)), 0);

    world.fetch(1, false);
    world.copy.answered(at(70), 2, AnswerKind::Throttled);
    assert_eq!(world.copy.caught_up(), None);
    world.copy.answered(at(80), 2, AnswerKind::Plain);
    assert_eq!((world.copy.caught_up(), world.copy.stalled_ms(at(90))), (Some(at(80)), 0));
}

#[test]
fn a_late_start_takes_several_skips() {
    let mut log = Vec::new();
    skips(0, 5_000_000_000, EPOCH, &mut log);

    let ends = Vec::from_iter(Batches::check(&log).unwrap().iter().map(|(header, _)| header.next_offset()));
    assert_eq!(ends, [2_147_483_647, 4_294_967_294, 5_000_000_000]);
}

#[test]
fn an_old_message_stops_the_topic_at_its_offset() {
    let mut world = World::default();
    world.source.produce(0, 2, Codec::None);
    world.fetch(1, false);

    let mut answer = world.source.fetch(2, 1).unwrap();
    answer.records = Some(Records::Bytes([vec![0; 16], vec![1; 18]].concat().into()));
    let step = world.copy.hear(NOW, OwnLog { end: 2, epoch: EPOCH }, &answer, &mut Vec::new());
    assert!(matches!(step, CopyStep::Stop(why) if why.contains("at offset 2")));
}

#[test]
fn only_what_was_there_before_counts_against_the_rate() {
    let mut world = World::default();
    world.source.produce(0, 2, Codec::None);
    world.fetch(0, false);
    assert!(world.copy.has_only_backlog(0));

    world.source.produce(0, 2, Codec::None);
    let mut out = Vec::new();
    let step =
        world.copy.hear(NOW, OwnLog { end: 0, epoch: EPOCH }, &world.source.fetch(0, 2).unwrap(), &mut out);
    assert_eq!(step, CopyStep::Append { records: 4, backlog_bytes: out.len() / 2 });
}

#[test]
fn the_start_does_not_pass_the_table() {
    assert_eq!(log_start(90, 100, Some(40)), 40);
    assert_eq!(log_start(200, 100, None), 100);

    wrong::set(Some(Rule::StartPassesTable), None);
    assert_ne!(log_start(90, 100, Some(40)), 40);
}
