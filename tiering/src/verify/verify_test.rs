//! Tables that are right are found right, and each kind of planted fault is found and named.

use super::*;
use crate::columns::{BadRecords, InMemoryColumnSource, RowShaper};
use crate::iceberg::stats;
use crate::layout::Day;
use crate::pool::StopFlag;
use crate::rewrite::retype::retype;
use crate::write::convert::{AttemptedPaths, ConversionRange, ConvertedRange, convert};
use crate::write::parquet::DataFileBuilder;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use storage::read::Chunk;

const ID: TopicPartition = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(2) };

/// The log, of which a part is lost at the nth read.
struct ShrinkingLog<'a> {
    world: &'a World,
    start: Cell<i64>,
    reads: usize,
    loses: Option<(usize, i64)>,
}

impl VerifyLog for ShrinkingLog<'_> {
    fn start(&self) -> i64 {
        self.start.get()
    }

    fn read(&mut self, from: i64) -> Result<Option<Chunk>, LogError> {
        self.reads += 1;
        if let Some((_, start)) = self.loses.filter(|(n, _)| *n == self.reads) {
            self.start.set(start);
        }
        self.world.read(from.max(self.start.get()))
    }
}

struct World {
    loses: Option<(usize, i64)>,
    dead: RefCell<Vec<DataFile>>,
    _dir: tempfile::TempDir,
    store: Arc<Store>,
    columns: InMemoryColumnSource,
    /// (next offset, bytes)
    log: Vec<(i64, Vec<u8>)>,
    rt: tokio::runtime::Runtime,
    format: Format,
}

static NEXT: AtomicU32 = AtomicU32::new(1);

impl World {
    fn new(format: Format) -> World {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let rt = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut world = World {
            loses: None,
            dead: RefCell::default(),
            _dir: dir,
            store,
            columns: InMemoryColumnSource::default(),
            log: Vec::new(),
            rt,
            format,
        };
        world.push(
            Codec::None,
            100,
            &[Some(r#"{"a":1,"b":"x"}"#), None, Some(r#"{"a":2.5}"#), Some(""), Some("no object")],
        );
        world.push(Codec::Lz4, i64::MAX, &[Some(r#"{"a":3,"c":{"d":true}}"#)]);
        world.push(Codec::Zstd, -1, &[Some(r#"{"a":4}"#); 500]);
        // Its CRC does not match.
        let (_, last) = world.log.last_mut().unwrap();
        let mut broken = last.clone();
        *broken.last_mut().unwrap() ^= 1;
        let end = world.end();
        world.place(broken);
        assert_eq!(world.end(), end + 503);
        world.push(Codec::Gzip, 7, &[Some(r#"{"a":5}"#), Some("bad"), Some(r#"{"a":6}"#)]);
        world
    }

    fn end(&self) -> i64 {
        self.log.last().map_or(0, |(end, _)| *end)
    }

    fn push(&mut self, codec: Codec, timestamp: i64, values: &[Option<&str>]) {
        let mut b = BatchBuilder::new(codec).placed(0, 3).producer(9, 1, 5);
        for v in values {
            let headers = [("h", Some(&b"1"[..])), ("h", None), ("\u{e9}", Some(&b""[..]))];
            b.push(NewRecord { timestamp, key: Some(b"k"), value: v.map(str::as_bytes), headers: &headers });
        }
        self.place(b.finish().unwrap().to_vec());
    }

    fn place(&mut self, mut batch: Vec<u8>) {
        // Three offsets between two batches are nobody's.
        let base = self.log.last().map_or(0, |(end, _)| end + 3);
        batch.splice(..8, i64::to_be_bytes(base));
        self.log.push((BatchHeader::read(&batch).unwrap().next_offset(), batch));
    }

    fn read(&self, from: i64) -> Result<Option<Chunk>, LogError> {
        let next = self.log.iter().find(|(end, _)| *end > from);
        Ok(next.map(|(_, b)| Chunk::new(b.clone().into(), vec![(0, 1_000)])))
    }

    fn convert(&self, start: i64, to: i64) -> ConvertedRange {
        let random = NEXT.fetch_add(1, Relaxed);
        let range = ConversionRange {
            location: "ns/t".into(),
            id: ID,
            base: start,
            start,
            to,
            append_floor_ms: 0,
            random,
        };
        let shaper = RowShaper::new(Arc::new(self.format.clone()), &self.columns);
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let read = |at| self.read(at);
        self.rt.block_on(convert(&range, shaper, read, &self.store, &attempts, &stop)).unwrap()
    }

    /// The rows of a file, written again.
    fn retype(&self, file: &DataFile) -> Option<ConvertedRange> {
        let path = self.store.path_of(&file.path).unwrap();
        let name = OrderedFileName::parse(&path).unwrap();
        let random = NEXT.fetch_add(1, Relaxed);
        let start = name.base;
        let to = name.end;
        let range = ConversionRange {
            location: "ns/t".into(),
            id: ID,
            base: start,
            start,
            to,
            append_floor_ms: 0,
            random,
        };
        let shaper = RowShaper::new(Arc::new(self.format.clone()), &self.columns);
        let columns = crate::columns::ColumnSource::columns(&&self.columns).columns;
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        self.rt.block_on(retype(&range, &path, &columns, shaper, &self.store, &attempts, &stop)).unwrap()
    }

    fn verify(&self, files: &[DataFile], gaps: &[(i64, i64)], start: i64) -> VerifyReport {
        self.verify_range(files, gaps, start, self.end(), false)
    }

    fn verify_range(
        &self,
        files: &[DataFile],
        gaps: &[(i64, i64)],
        start: i64,
        end: i64,
        is_part: bool,
    ) -> VerifyReport {
        let columns = crate::columns::ColumnSource::columns(&&self.columns).columns;
        let format = &self.format;
        let dead = &*self.dead.borrow();
        let shared = &SharedFiles::default();
        let scope = VerifyScope {
            partition: 2,
            start,
            end,
            gaps,
            files,
            shared,
            arranged: None,
            dead,
            is_part,
            columns: &columns,
            format,
            timed_from: 0,
            shared_ms: None,
        };

        let source = ShrinkingLog { world: self, start: Cell::new(start), reads: 0, loses: self.loses };
        self.rt.block_on(verify(&self.store, &scope, source, || false, |_| {})).unwrap()
    }
}

fn formats() -> Vec<Format> {
    [BadRecords::Raw, BadRecords::Drop, BadRecords::Dlq]
        .into_iter()
        .flat_map(|bad| [(true, false), (true, true), (false, true)].map(|(raw, typed)| (bad, raw, typed)))
        .map(|(bad, raw, typed)| Format { bad, raw, typed, ..Format::default() })
        .collect()
}

#[test]
fn right_tables_are_right() {
    for format in formats() {
        let world = World::new(format.clone());
        let end = world.end();
        let half = world.log[2].0;
        let a = world.convert(0, half);
        let b = world.convert(half, end);
        let files: Vec<DataFile> = a.data.iter().chain(&b.data).cloned().collect();
        world.dead.borrow_mut().extend(a.dead.iter().chain(&b.dead).cloned());
        let report = world.verify(&files, &[], 0);
        assert!(report.is_ok(), "{format:?}: {report:?}");
        assert_eq!(
            report.dead_letters > 0,
            format.typed && format.bad == BadRecords::Dlq,
            "{format:?}: {report:?}"
        );
        assert_eq!((report.rows, report.undecodable), (a.rows + b.rows, 1), "{format:?}");
        assert_eq!(report.dropped, a.dropped + b.dropped, "{format:?}");
        // Part of the log is gone.
        let report = world.verify(&files, &[], half);
        assert!(report.is_ok() && report.before_log == a.rows, "{report:?}");
    }
}

#[test]
fn a_bare_word_under_a_key_without_a_column_is_no_fault() {
    let named = Format { pinned: crate::columns::parse_explicit("a double").ok(), ..Format::default() };
    for format in [named, Format::default()] {
        let mut world = World::new(format);
        world.push(Codec::None, 7, &[Some(r#"{"a":7,"k":NaN}"#)]);
        let report = world.verify(&world.convert(0, world.end()).data, &[], 0);
        assert!(report.is_ok(), "{report:?}");
    }
}

#[test]
fn what_retention_takes_meanwhile_is_no_fault() {
    let mut world = World::new(Format::default());
    let done = world.convert(0, world.end());
    for (n, start) in
        [(1, world.log[1].0), (2, world.log[2].0), (2, world.log[3].0), (3, world.end()), (1, world.end())]
    {
        world.loses = Some((n, start));
        let report = world.verify(&done.data, &[], 0);
        assert!(
            report.is_ok() && report.rows == done.rows && report.before_log > 0,
            "{n} {start}: {report:?}"
        );
    }
}

#[test]
fn planted_faults_are_found() {
    let world = World::new(Format::default());
    let end = world.end();
    let half = world.log[1].0;
    let a = world.convert(0, half);
    let b = world.convert(half, end);
    let all =
        |parts: &[&ConvertedRange]| parts.iter().flat_map(|c| c.data.clone()).collect::<Vec<DataFile>>();
    let n = |report: &VerifyReport| (report.missing, report.duplicated, report.different);
    assert_eq!(n(&world.verify(&all(&[&a, &b]), &[], 0)), (0, 0, 0));
    let report = world.verify(&all(&[&b]), &[], 0);
    assert_eq!((n(&report), report.examples[0].as_str()), ((a.rows, 0, 0), "offset 0 is missing"));
    assert!(world.verify(&all(&[&b]), &[(0, half)], 0).is_ok(), "a gap that is on record explains it");
    assert_eq!(n(&world.verify(&all(&[&a, &b, &b]), &[], 0)), (0, b.rows, 0));

    // A file that the table names and that is gone.
    world
        .rt
        .block_on(world.store.delete(&crate::store::RemovalEvidence::attest(&world.store), &b.files[0]))
        .unwrap();
    let lost = world.verify(&all(&[&a, &b]), &[], 0);
    assert!(lost.missing > 0 && lost.examples[0].contains(&b.files[0]), "{lost:?}");
    assert_eq!(lost.lost_files, 1);
}

#[test]
fn rows_that_differ_are_found() {
    let world = World::new(Format::raw());
    let (_, batch) = &world.log[0];
    let other = |change: &dyn Fn(&mut Vec<u8>, &mut i64)| {
        let mut bytes = batch.clone();
        let mut append = 1_000;
        change(&mut bytes, &mut append);
        let h = BatchHeader::read(&bytes).unwrap();
        let mut file = DataFileBuilder::new(ID.topic, 2, 0, &Columns::default()).unwrap();
        file.push(&h, &bytes, append).unwrap();
        let done = file.finish(world.log[0].0).unwrap();
        let random = NEXT.fetch_add(1, Relaxed);
        let name = OrderedFileName {
            day: Day(0),
            partition: 2,
            base: 0,
            end: world.log[0].0,
            leader_epoch: 3,
            random,
        };
        let path = name.path("ns/t");
        world.rt.block_on(world.store.put(&path, done.parts)).unwrap();
        let rest = world.convert(world.log[0].0, world.end());
        let mut files = vec![stats::data_file(world.store.uri(&path), 0, 0, &done.footer)];
        files.extend(rest.data);
        world.verify(&files, &[], 0)
    };
    assert!(other(&|_, _| ()).is_ok());

    // Every field in turn: the batch is another one, with a CRC that is right.
    let rebuilt = |timestamp: i64, key: &str, value: &str, header: &str, epoch: i32| {
        let mut b = BatchBuilder::new(Codec::None).placed(0, epoch).producer(9, 1, 5);
        let values = [Some(value), None, Some(r#"{"a":2.5}"#), Some(""), Some("no object")];
        for v in values {
            let headers = [(header, Some(&b"1"[..])), ("h", None), ("\u{e9}", Some(&b""[..]))];
            let key = Some(key.as_bytes());
            b.push(NewRecord { timestamp, key, value: v.map(str::as_bytes), headers: &headers });
        }
        b.finish().unwrap().to_vec()
    };
    let value = r#"{"a":1,"b":"x"}"#;
    let cases = [
        (rebuilt(100, "k", value, "h", 3), ""),
        (rebuilt(101, "k", value, "h", 3), "kafka_timestamp"),
        (rebuilt(100, "K", value, "h", 3), "kafka_key"),
        (rebuilt(100, "k", "{}", "h", 3), "kafka_value"),
        (rebuilt(100, "k", value, "H", 3), "kafka_headers"),
        (rebuilt(100, "k", value, "h", 4), "kafka_leader_epoch"),
    ];
    for (bytes, says) in cases {
        let report = other(&|b, _| b.clone_from(&bytes));
        assert_eq!(report.different > 0, !says.is_empty(), "{says}: {report:?}");
        assert!(says.is_empty() || report.examples[0].contains(says), "{says}: {report:?}");
    }
    let report = other(&|_, append| *append = 90_000_000);
    assert!(report.different > 0, "another day than the file's: {report:?}");
    let report = other(&|_, append| *append = 999);
    assert_eq!((report.different, report.examples[0].as_str()), (5, "offset 0: kafka_append_time differs"));
    let report = other(&|_, append| *append = 1_001);
    assert_eq!(report.examples[0], "offset 0: kafka_append_time differs");
}

#[test]
fn typed_columns_that_differ_are_found() {
    let mut world = World::new(Format { raw: false, ..Format::default() });
    let done = world.convert(0, world.end());
    assert!(world.verify(&done.data, &[], 0).is_ok());

    // The same batch with another number: only the column of that number tells.
    let (end, before) = world.log.remove(0);
    let later = std::mem::take(&mut world.log);
    world.push(
        Codec::None,
        100,
        &[Some(r#"{"a":7,"b":"x"}"#), None, Some(r#"{"a":2.5}"#), Some(""), Some("no object")],
    );
    assert!(world.end() == end && world.log[0].1 != before);
    world.log.extend(later);
    let report = world.verify(&done.data, &[], 0);
    assert_eq!(
        (report.different, report.examples),
        (1, vec!["offset 0: a typed column differs".to_string()])
    );
}

#[test]
fn a_column_that_lacks_the_values_of_older_rows_is_found() {
    for (old, name) in [(r#"{"a":1,"z":5}"#, "z"), (r#"{"a":1,"l":[{"x":1,"z":5}]}"#, "l__list[].z")] {
        let mut world = World::new(Format::default());
        world.log.clear();
        let usual = [Some(r#"{"a":1,"l":[{"x":1}]}"#); 200];
        world.push(Codec::None, 1, &[&[Some(old)], &usual[..]].concat());
        let half = world.end();
        world.push(Codec::None, 1, &[Some(old); 20]);
        let files = [world.convert(0, half).data, world.convert(half, world.end()).data].concat();
        assert!(world.verify(&files, &[], 0).is_ok(), "the table says that it is still to be filled");
        world.columns.settle();
        let report = world.verify(&files, &[], 0);
        assert_eq!(report.examples, [format!("offsets 0 to 200: the column {name} lacks values")]);
    }
}

#[test]
fn parts_are_proved_by_themselves() {
    let world = World::new(Format { bad: BadRecords::Dlq, ..Format::default() });
    let done = world.convert(0, world.end());
    world.dead.borrow_mut().extend(done.dead.clone());
    let ends: Vec<i64> = (0..10).chain((10..world.end()).step_by(101)).chain([world.end()]).collect();
    for (i, start) in ends.iter().enumerate() {
        for end in &ends[i..] {
            let report = world.verify_range(&done.data, &[], *start, *end, true);
            assert!(report.is_ok(), "{start}..{end}: {report:?}");
        }
    }
    world.dead.borrow_mut().clear();
    let report = world.verify_range(&done.data, &[], 0, 5, true);
    assert_eq!((report.rows, report.missing), (4, 1), "{report:?}");
    assert!(
        world.verify_range(&done.data, &[], 5, world.end() - 2, true).is_ok(),
        "the others are elsewhere"
    );
    let report = world.verify_range(&[], &[], 2, 3, true);
    assert_eq!((report.rows, report.missing), (0, 1));
}

#[test]
fn files_that_keep_the_values_can_be_written_again_in_every_format() {
    for from in formats() {
        for to in formats() {
            let mut world = World::new(from.clone());
            let old = world.convert(0, world.end());
            world.format = to.clone();
            let name = format!("{from:?} to {to:?}");
            for file in &old.data {
                let keeps_values = from.raw || !from.typed;
                let Some(new) = world.retype(file) else {
                    assert!(!keeps_values, "{name}");
                    continue;
                };
                assert!(keeps_values, "{name}: what is not there cannot be read again");
                world.dead.borrow_mut().extend(old.dead.iter().chain(&new.dead).cloned());
                let report = world.verify(&new.data, &[], 0);
                assert!(report.is_ok(), "{name}: {report:?}");
                assert_eq!((report.undecodable, report.end), (1, world.end()), "{name}");
                let told =
                    |f: &DataFile| OrderedFileName::parse(&world.store.path_of(&f.path).unwrap()).unwrap();
                assert_eq!(
                    (told(&new.data[0]).base, told(&new.data[0]).day),
                    (told(file).base, told(file).day)
                );
                world.dead.borrow_mut().clear();
            }
        }
    }
}

#[test]
fn dead_letters_are_counted_once() {
    let world = World::new(Format { bad: BadRecords::Dlq, ..Format::default() });
    let done = world.convert(0, world.end());
    let n = |world: &World| {
        let report = world.verify(&done.data, &[], 0);
        (report.dead_letters, report.missing, report.different)
    };
    assert_eq!(n(&world), (0, 2, 0), "two records did not parse, and their letters are lost");
    world.dead.borrow_mut().extend(done.dead.clone());
    assert_eq!(n(&world), (2, 0, 0));
    world.dead.borrow_mut().extend(done.dead.clone());
    assert_eq!(n(&world), (2, 0, 2), "twice");
}

#[test]
fn small_files_are_fetched_a_few_at_once_and_large_ones_alone() {
    let mut files: Vec<(usize, i64)> = (0..10).map(|n| (n, 1_000)).collect();
    files.extend([(10, 20 << 20), (11, 20 << 20), (12, 500 << 20), (13, 1), (14, 1)]);
    let files = files.into_iter().map(|(file, bytes)| super::found::SizedFile { file, bytes }).collect();
    let cut = super::found::fetch_groups(files);
    assert_eq!(cut, [(0..8).collect(), vec![8, 9, 10], vec![11], vec![12], vec![13, 14]] as [Vec<usize>; 5]);
}
