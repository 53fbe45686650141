//! Arranging, merging and restoring change no row, whatever the values and however little memory there is.

use super::*;
use crate::columns::{ColumnSource, Format, InMemoryColumnSource, RowShaper, parse_explicit};
use crate::iceberg::ledger::LayoutLedger;
use crate::iceberg::manifest::{self, DataFile, ManifestEntry};
use crate::iceberg::spec::{PartitionSpec, SortOrder};
use crate::layout::OrderedFileName;
use crate::verify::{ArrangedFiles, SharedFiles, VerifyLog, VerifyReport, VerifyScope, verify};
use crate::write::convert::{ConversionRange, convert};
use arrow_array::{Int64Array, StringArray};
use proptest::prelude::*;
use protocol::ids::{PartitionIndex, TopicPartition, Uuid};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;
use wrong::Rule;

const TOPIC: TopicId = TopicId(Uuid([7; 16]));
const BATCH: usize = 50;
const COLUMNS: &str = "n long, s string, at timestamptz, d decimal(9,2), l list<long>, m struct<x: double>";

/// One partition's batches, of `BATCH` records each.
struct Log(Vec<bytes::Bytes>);

impl Log {
    fn chunk(&self, from: i64) -> Result<Option<Chunk>, LogError> {
        Ok(self.0.get(from as usize / BATCH).map(|batch| Chunk::new(batch.clone(), vec![(0, 1_000)])))
    }

    fn end(&self) -> i64 {
        (self.0.len() * BATCH) as i64
    }
}

impl VerifyLog for &Log {
    fn start(&self) -> i64 {
        0
    }

    fn read(&mut self, from: i64) -> Result<Option<Chunk>, LogError> {
        self.chunk(from)
    }
}

struct World {
    dir: tempfile::TempDir,
    store: Arc<Store>,
    runtime: tokio::runtime::Runtime,
    format: Format,
    columns: Columns,
    logs: Vec<Log>,
    /// One file for each batch.
    ordered: Vec<DataFile>,
    sizes: RewriteSizes,
    names: Cell<u64>,
    attempts: AttemptedPaths,
    stop: StopFlag,
}

fn value(n: i64) -> String {
    match n.rem_euclid(23) {
        0 => "no object".into(),
        1 => r#"{"n":null}"#.into(),
        2 => format!(r#"{{"n":{},"s":"{}"}}"#, i64::MIN, "long".repeat(70)),
        _ => format!(
            r#"{{"n":{n},"s":"s{}","at":{},"d":{}.25,"l":[{n},null],"m":{{"x":{n}.5}}}}"#,
            n % 7,
            n * 40_000_000,
            n % 1_000
        ),
    }
}

/// The batch with this number in one of two partitions, which take turns in the arguments of `value`.
fn record_batch(partition: usize, number: usize, value: &impl Fn(i64) -> String) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Codec::None).placed((number * BATCH) as i64, 3);
    let headers = [("h", Some(&b"1"[..]))];

    for row in 0..BATCH {
        let value = value((2 * (number * BATCH + row) + partition) as i64);
        builder.push(NewRecord {
            timestamp: 5,
            key: None,
            value: Some(value.as_bytes()),
            headers: &headers[..row % 2],
        });
    }
    builder.finish().unwrap()
}

impl World {
    /// Two partitions with so many batches each.
    fn new(batches: usize, raw: bool, value: impl Fn(i64) -> String) -> World {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(&dir.path().join("lake")).unwrap());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let format = Format { raw, pinned: Some(parse_explicit(COLUMNS).unwrap()), ..Format::default() };
        let log_of =
            |partition| Log((0..batches).map(|number| record_batch(partition, number, &value)).collect());
        let logs = vec![log_of(0), log_of(1)];

        let own = InMemoryColumnSource::default();
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let mut ordered = Vec::new();
        for (partition, log) in (0..).zip(&logs) {
            for start in (0..log.end()).step_by(BATCH) {
                let id = TopicPartition { topic: TOPIC, partition: PartitionIndex(partition) };
                let range = ConversionRange {
                    location: "ns/t".into(),
                    id,
                    base: start,
                    start,
                    to: start + BATCH as i64,
                    append_floor_ms: 0,
                    random: 0,
                };
                let shaper = RowShaper::new(Arc::new(format.clone()), &own);
                ordered.extend(
                    runtime
                        .block_on(convert(&range, shaper, |at| log.chunk(at), &store, &attempts, &stop))
                        .unwrap()
                        .data,
                );
            }
        }

        let columns = (&own).columns().columns;
        World {
            dir,
            store,
            runtime,
            format,
            columns,
            logs,
            ordered,
            sizes: RewriteSizes::default(),
            names: Cell::new(0),
            attempts,
            stop,
        }
    }

    fn work(&self) -> RewriteContext<'_> {
        self.names.set(self.names.get() + 100_000);
        let World { dir, store, columns, sizes, names, attempts, stop, .. } = self;
        RewriteContext {
            store,
            spill: dir.path(),
            topic: TOPIC,
            location: "ns/t",
            columns,
            random: names.get(),
            sizes: *sizes,
            attempts,
            stop,
        }
    }

    fn target(&self, partition_by: &str, sort_by: &str, room: usize) -> ArrangeTarget {
        let partition_by = wish::partition_by(partition_by).unwrap();
        let sort_by = wish::sort_by(sort_by).unwrap();
        let mut layout = wish::LayoutConfig { partition_by, sort_by, ..wish::LayoutConfig::default() }
            .layout(&self.columns)
            .unwrap();
        for (field, id) in layout.fields.iter_mut().zip(1001..) {
            field.id = id;
        }

        let spec =
            (!layout.fields.is_empty()).then(|| Arc::new(PartitionSpec { id: 1, fields: layout.fields }));
        ArrangeTarget { spec, order: SortOrder { id: 2, keys: layout.keys }, existing: BTreeSet::new(), room }
    }

    fn arrange(&self, inputs: &[DataFile], target: &ArrangeTarget) -> Result<Vec<DataFile>, ArrangeFailure> {
        let done = self.runtime.block_on(arrange(self.work(), inputs, target))?;
        assert_eq!(done.taken, inputs);
        Ok(done.files)
    }

    /// The reports of both partitions.
    fn verify(&self, files: &[DataFile]) -> Vec<VerifyReport> {
        let (arranged, ordered): (Vec<_>, Vec<_>) = files.iter().cloned().partition(DataFile::is_arranged);
        let arranged = ArrangedFiles::new(arranged, LayoutLedger::default(), self.dir.path().into());

        let verify_partition = |(partition, log): (i32, &Log)| {
            let own = Vec::from_iter(
                ordered
                    .iter()
                    .filter(|f| OrderedFileName::parse(&f.path).unwrap().partition == partition)
                    .cloned(),
            );
            let subject = VerifyScope {
                partition,
                start: 0,
                end: log.end(),
                gaps: &[],
                files: &own,
                shared: &SharedFiles::default(),
                arranged: Some(&arranged),
                dead: &[],
                is_part: false,
                columns: &self.columns,
                format: &self.format,
                timed_from: 0,
                shared_ms: None,
            };
            self.runtime.block_on(verify(&self.store, &subject, log, || false, |_| {})).unwrap()
        };
        (0..).zip(&self.logs).map(verify_partition).collect()
    }

    fn assert_whole(&self, files: &[DataFile]) {
        for (report, log) in self.verify(files).iter().zip(&self.logs) {
            assert!(report.is_ok() && report.rows == log.end() as u64, "{report:?}");
        }
    }

    fn longs(&self, file: &DataFile, name: &str) -> Vec<Option<i64>> {
        let schema = crate::schema::with_typed_columns(&self.columns);
        let mut all = Vec::new();
        let mut each = |_: &DataFile, batch: arrow_array::RecordBatch| {
            all.extend(batch[name].as_any().downcast_ref::<Int64Array>().unwrap());
            Ok(())
        };
        self.runtime
            .block_on(input::read_all(self.work(), std::slice::from_ref(file), &schema, &mut each))
            .unwrap();
        all
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn rows_stay_the_same_through_arranging_merging_and_restoring(
        partition_by in prop::sample::select(vec!["", "s", "month(at), bucket(2, d)", "truncate(100, n), kafka_partition", "hour(at)"]),
        sort_by in prop::sample::select(vec!["", "n desc", "s, at desc"]),
        (room, run, file) in (1..12usize, prop::sample::select(vec![1, 1 << 30]), prop::sample::select(vec![1, 1 << 30])),
        (raw, step, lots) in (any::<bool>(), 1..40i64, prop::collection::vec(0..3usize, 8)),
    ) {
        let mut world = World::new(4, raw, |n| value((n - 200) * step));
        world.sizes = RewriteSizes { run, file };

        // The files of lot 0 stay ordered, between the others.
        let lot = |n| Vec::from_iter(world.ordered.iter().zip(&lots).filter(|(_, own)| **own == n).map(|(f, _)| f.clone()));
        let mut target = world.target(partition_by, sort_by, room);
        let arranged = [1, 2].map(|n| world.arrange(&lot(n), &target).unwrap()).concat();
        world.assert_whole(&[lot(0), arranged.clone()].concat());

        target.existing = arranged.iter().filter_map(|file| Some(file.partition.clone()?.values)).collect();
        target.room = 0;
        let merged = world.arrange(&arranged, &target).unwrap();
        prop_assert!(file == 1 || merged.len() <= target.existing.len() + 1);
        world.assert_whole(&[lot(0), merged.clone()].concat());

        let restored = world.runtime.block_on(restore_order(world.work(), &merged)).unwrap();
        world.assert_whole(&[lot(0), restored.clone()].concat());
        let inputs = [lot(1), lot(2)].concat();
        world.runtime.block_on(crate::cold::check_replacement(&world.store, &inputs, &restored, &world.stop)).unwrap();
    }
}

#[test]
fn a_range_that_has_only_markers_stays_covered() {
    use crate::write::shared::{PartitionSpan, RANGES};
    let world = World::new(1, true, value);
    let work = world.work();
    let schema = crate::schema::with_typed_columns(&world.columns);

    let mut file =
        crate::write::parquet::DataFileBuilder::new(TOPIC, crate::layout::SHARED, 0, &world.columns).unwrap();
    let mut each = |_: &DataFile, batch| file.write_existing_rows(&batch).map_err(LakeError::damaged);
    world.runtime.block_on(input::read_all(work, &world.ordered[..1], &schema, &mut each)).unwrap();
    file.add_footer_pair(RANGES, "0:0-50:50,5:7-9:0".into());
    let footer =
        world.runtime.block_on(input::DataFileFooter::read(&world.store, &world.ordered[0])).unwrap();
    for (key, value) in crate::footer::Provenance::from_footer(&footer.metadata).pairs() {
        file.add_footer_pair(key, value);
    }
    let done = file.finish(1).unwrap();

    let mut output = output::JobOutput::new(work);
    let name = OrderedFileName {
        partition: crate::layout::SHARED,
        base: 0,
        end: 1,
        ..OrderedFileName::parse(&world.ordered[0].path).unwrap()
    };
    output.add(name.path("ns/t"), name.day, done.parts, &done.footer);

    let mut ordered =
        [world.runtime.block_on(output.stored()).unwrap(), world.ordered[1..].to_vec()].concat();
    for _ in 0..2 {
        let arranged = world.arrange(&ordered, &world.target("s", "", 10)).unwrap();
        let restored = world.runtime.block_on(restore_order(world.work(), &arranged)).unwrap();
        assert!(restored.iter().all(|file| file.rows > 0));
        let covered = world.runtime.block_on(ranges(&world.store, &restored)).unwrap();
        assert_eq!(covered.last(), Some(&PartitionSpan { partition: 5, base: 7, end: 9, rows: 0 }));
        world
            .runtime
            .block_on(crate::cold::check_replacement(&world.store, &ordered, &restored, &world.stop))
            .unwrap();
        ordered = restored;
    }
}

#[test]
fn more_runs_than_are_merged_at_once_come_out_in_order() {
    let mut world = World::new(35, true, |n| value(n * 7_919 % 3_001 - 1_500));
    world.sizes.run = 1;
    let files = world.arrange(&world.ordered, &world.target("", "n desc", 1)).unwrap();
    let all = world.longs(&files[0], "n");
    assert!(
        files.len() == 1 && all.len() == 3_500 && all.is_sorted_by(|a, b| a >= b) && all[3_499].is_none()
    );
}

#[test]
fn a_file_that_is_sorted_by_the_key_has_its_statistics() {
    let world = World::new(1, true, value);
    let has_statistics = |sort_by| {
        let files = world.arrange(&world.ordered, &world.target("", sort_by, 1)).unwrap();
        files[0].null_counts.contains_key(&crate::iceberg::schema::id_by_name(crate::schema::KEY))
    };
    assert_eq!(["n", "kafka_key"].map(has_statistics), [false, true]);
}

#[test]
fn frequent_values_get_files_and_all_others_share_one() {
    let world = World::new(30, true, |n| format!(r#"{{"n":{}}}"#, if n % 4 == 0 { -(n % 8) - 1 } else { n }));
    let files = world.arrange(&world.ordered, &world.target("n", "", 2)).unwrap();
    let [a, b, rest] = &files[..] else { panic!("{} files", files.len()) };
    assert_eq!((world.longs(a, "n"), world.longs(b, "n")), (vec![Some(-5); 375], vec![Some(-1); 375]));
    assert!(rest.partition.is_none() && rest.order == Some(0) && world.longs(rest, "n").is_sorted());
    let entries = [a, b].map(|file| ManifestEntry::added(file, 1));
    assert_eq!(manifest::read(&manifest::write(&entries, &serde_json::json!({}), [0; 16])).unwrap(), entries);

    let id = world.columns.living_roots().next().unwrap().id;
    assert_eq!(may_have(files.iter(), id, &Int64Array::from(vec![-1, 7])), [false, true, true]);
    assert_eq!(may_have(files.iter(), id, &StringArray::from(vec!["-1"])), [true; 3]);

    wrong::set(Some(Rule::RestFileHasSpec), None);
    let why = world.arrange(&world.ordered, &world.target("n", "", 2)).unwrap_err().why;
    assert!(why.to_string().contains("belongs to another partition"), "{why}");
}

#[test]
fn verify_finds_what_is_wrong_with_arranged_files() {
    let world = World::new(2, true, value);
    let files = world.arrange(&world.ordered, &world.target("s", "n", 100)).unwrap();
    let sum = |files: &[DataFile], count: fn(&VerifyReport) -> u64| {
        world.verify(files).iter().map(count).sum::<u64>()
    };
    assert_eq!(sum(&files[1..], |report| report.missing), files[0].rows as u64);
    assert_eq!(sum(&[&files[..], &files[..1]].concat(), |report| report.duplicated), files[0].rows as u64);
    assert_eq!(sum(&[&files[..], &world.ordered[..1]].concat(), |report| report.duplicated), BATCH as u64);

    for misplaced in [
        DataFile { partition: files[2].partition.clone(), ..files[1].clone() },
        DataFile { day: 1, ..files[1].clone() },
        // It claims the order of offsets.
        DataFile { order: None, ..files[1].clone() },
    ] {
        assert!(sum(&[&files[..1], &[misplaced], &files[2..]].concat(), |report| report.lost_files) > 0);
    }

    let mut other = World::new(2, true, |n| value(if n == 77 { 78 } else { n }));
    other.store = world.store.clone();
    other.columns = world.columns.clone();
    assert_eq!(other.verify(&files)[1].examples, ["offset 38: the row differs from its record"]);
}

#[test]
fn a_damaged_input_is_named_and_gets_no_new_checksums() {
    let world = World::new(1, true, value);
    let path = world.store.local_path(&world.store.path_of(&world.ordered[1].path).unwrap()).unwrap();
    let sound = std::fs::read(&path).unwrap();
    for at in (0..sound.len()).step_by(97) {
        let mut bytes = sound.clone();
        bytes[at] ^= 4;
        std::fs::write(&path, bytes).unwrap();
        let failure = world.arrange(&world.ordered, &world.target("s", "", 10)).unwrap_err();
        assert_eq!(failure.input.as_ref(), Some(&world.ordered[1].path), "byte {at}: {}", failure.why);
    }
}

#[test]
fn a_copy_has_the_records_and_no_typed_columns() {
    let world = World::new(1, true, value);
    let copies = world
        .runtime
        .block_on(copy_bare(RewriteContext { location: "ns/log", ..world.work() }, &world.ordered))
        .unwrap();
    assert!(
        copies.len() == 2 && copies.iter().all(|f| f.rows == 50 && f.value_counts.keys().all(|id| *id < 100))
    );
    assert_eq!(
        world.runtime.block_on(ranges(&world.store, &copies)),
        world.runtime.block_on(ranges(&world.store, &world.ordered))
    );
}

#[test]
fn only_values_that_do_not_fit_count_as_unfit() {
    let world = World::new(1, true, |n| {
        ["{}", r#"{"n":"x"}"#, r#"{"at":"x"}"#, "bad", r#"{"n":1}"#][n as usize % 5].into()
    });
    let column = world.columns.living_roots().next().unwrap();
    assert_eq!(world.runtime.block_on(count_unfit(&world.store, &world.ordered[0], column)), Ok(10));
}
