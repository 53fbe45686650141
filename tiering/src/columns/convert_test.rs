//! Logs of JSON and CSV through the whole conversion: which rows, columns and files come of them.

use super::*;
use crate::pool::StopFlag;
use crate::rewrite::compact::NamedFile;
use crate::store::Store;
use crate::write::convert::{AttemptedPaths, ConversionRange, ConvertError, ConvertedRange, convert};
use crate::write::rows::{KEY_WAS_NULL, VALUE_WAS_NULL};
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int32Type, Int64Type};
use arrow_array::{Array, RecordBatch};
use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use storage::read::Chunk;

/// Part of the files' names: every attempt has its own.
pub(super) static NEXT: AtomicU32 = AtomicU32::new(1);

pub(super) struct Place {
    pub(super) dir: tempfile::TempDir,
    pub(super) store: Arc<Store>,
    pub(super) columns: InMemoryColumnSource,
    pub(super) rt: tokio::runtime::Runtime,
}

/// One batch of records; `None` is a tombstone.
pub(super) fn log(values: &[Option<&str>]) -> Vec<u8> {
    let mut b = BatchBuilder::new(Codec::Zstd);
    for v in values {
        b.push(NewRecord { value: v.map(str::as_bytes), ..NewRecord::default() });
    }
    let mut b = b.finish().unwrap().to_vec();
    // The leader's epoch.
    b.splice(12..16, [0; 4]);
    b
}

impl Place {
    pub(super) fn new() -> Place {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let rt = tokio::runtime::Builder::new_current_thread().build().unwrap();
        Place { dir, store, columns: InMemoryColumnSource::default(), rt }
    }

    pub(super) fn convert(
        &self,
        format: Format,
        batches: &[Vec<u8>],
    ) -> Result<ConvertedRange, ConvertError> {
        let mut end = 0;
        let mut placed = Vec::new();
        for b in batches {
            let mut b = b.clone();
            b.splice(..8, i64::to_be_bytes(end));
            end = BatchHeader::read(&b).unwrap().next_offset();
            placed.push((end, b));
        }
        let id = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(0) };
        let range = ConversionRange {
            location: "ns/t".into(),
            id,
            base: 0,
            start: 0,
            to: end,
            append_floor_ms: 0,
            random: NEXT.fetch_add(1, Relaxed),
        };
        let read = |from| {
            let next = placed.iter().find(|(end, _)| *end > from);
            Ok(next.map(|(_, b)| Chunk::new(b.clone().into(), vec![(0, 1_000)])))
        };
        let shaper = RowShaper::new(Arc::new(format), &self.columns);
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        self.rt.block_on(convert(&range, shaper, read, &self.store, &attempts, &stop))
    }

    pub(super) fn read(&self, path: &str) -> RecordBatch {
        let file = std::fs::File::open(self.dir.path().join(path)).unwrap();
        let batches: Vec<RecordBatch> = ParquetRecordBatchReaderBuilder::try_new(file)
            .unwrap()
            .build()
            .unwrap()
            .map(|b| b.unwrap())
            .collect();
        arrow_select::concat::concat_batches(&batches[0].schema(), &batches).unwrap()
    }

    fn names(&self) -> Vec<String> {
        (&self.columns).columns().columns.list().iter().map(|c| c.name.clone()).collect()
    }
}

fn longs(batch: &RecordBatch, name: &str) -> Vec<Option<i64>> {
    batch.column_by_name(name).unwrap().as_primitive::<Int64Type>().iter().collect()
}

pub(super) fn texts(batch: &RecordBatch, name: &str) -> Vec<Option<String>> {
    batch.column_by_name(name).unwrap().as_string::<i32>().iter().map(|t| t.map(str::to_string)).collect()
}

fn blobs(batch: &RecordBatch, name: &str) -> Vec<Option<Vec<u8>>> {
    batch.column_by_name(name).unwrap().as_binary::<i32>().iter().map(|t| t.map(<[u8]>::to_vec)).collect()
}

#[test]
fn the_first_rows_have_their_columns_and_values_stay() {
    let place = Place::new();
    let done = place
        .convert(
            Format::default(),
            &[log(&[Some(r#"{"a":1,"b":"x"}"#), None, Some("nonsense"), Some(r#"{"a":2}"#)])],
        )
        .unwrap();
    assert_eq!(place.names(), ["a", "b"]);
    let read = place.read(&done.files[0]);
    assert_eq!(longs(&read, "a"), [Some(1), None, None, Some(2)]);
    assert_eq!(texts(&read, "b"), [Some("x".into()), None, None, None]);
    assert_eq!(blobs(&read, "kafka_value")[2].as_deref(), Some(&b"nonsense"[..]));
    let errors = texts(&read, "kafka_error");
    assert!(errors[2].as_ref().unwrap().contains("JSON object") && errors[1].is_none(), "{errors:?}");
    let attributes: Vec<i32> =
        read.column_by_name("kafka_attributes").unwrap().as_primitive::<Int32Type>().values().to_vec();
    assert!(attributes.iter().all(|a| a & (VALUE_WAS_NULL | KEY_WAS_NULL) == 0), "the value itself says it");
    assert_eq!(done.data[0].null_counts[&100], 2);
}

#[test]
fn a_new_column_begins_a_new_file() {
    let place = Place::new();
    let many: Vec<String> =
        (0..40_000).map(|i| format!(r#"{{"a":{i},"text":"{}"}}"#, "x".repeat(40))).collect();
    let many: Vec<Option<&str>> = many.iter().map(|s| Some(s.as_str())).collect();
    let done =
        place.convert(Format::default(), &[log(&many), log(&[Some(r#"{"a":1.5,"new":true}"#)])]).unwrap();
    assert_eq!(place.names(), ["a", "text", "a__2", "new"]);
    assert_eq!((done.files.len(), done.rows, done.end), (2, 40_001, 40_001));
    let first = place.read(&done.files[0]);
    let second = place.read(&done.files[1]);
    assert!(first.column_by_name("new").is_none());
    assert_eq!(longs(&second, "kafka_offset"), [Some(40_000)]);
    let double = second.column_by_name("a__2").unwrap().as_primitive::<Float64Type>();
    assert_eq!((longs(&second, "a"), double.value(0)), (vec![None], 1.5));
    // Again from the start: all columns are there, so it is one file.
    let again =
        place.convert(Format::default(), &[log(&many), log(&[Some(r#"{"a":1.5,"new":true}"#)])]).unwrap();
    assert_eq!((again.files.len(), again.rows), (1, 40_001));
}

#[test]
fn values_that_are_no_objects_are_left_alone() {
    let place = Place::new();
    let done =
        place.convert(Format::default(), &[log(&[Some("a"), Some("{\"a\":1}"), Some("b"), None])]).unwrap();
    let read = place.read(&done.files[0]);
    assert!(place.names().is_empty());
    assert_eq!(texts(&read, "kafka_error"), [None, None, None, None]);
    let json = Format { value: ValueFormat::Json, ..Format::default() };
    let done = place.convert(json, &[log(&[Some("a"), Some("{\"a\":1}"), Some("b"), None])]).unwrap();
    assert_eq!(texts(&place.read(&done.files[0]), "kafka_error").iter().flatten().count(), 2);
}

#[test]
fn typed_alone_keeps_what_no_column_took() {
    let place = Place::new();
    let rare: Vec<String> = (0..300).map(|i| format!(r#"{{"a":{i}}}"#)).collect();
    let mut values: Vec<Option<&str>> = rare.iter().map(|s| Some(s.as_str())).collect();
    values.extend([Some(r#"{"a":7,"rare":[1, 2]}"#), None, Some("broken")]);
    let typed = Format { raw: false, ..Format::default() };
    let done = place.convert(typed, &[log(&values)]).unwrap();
    assert_eq!(place.names(), ["a", "value_rest"]);
    let read = place.read(&done.files[0]);
    let rest = texts(&read, "value_rest");
    let values = blobs(&read, "kafka_value");
    assert_eq!((rest[0].clone(), rest[300].as_deref()), (None, Some(r#"{"rare":[1,2]}"#)));
    assert_eq!(values.iter().flatten().count(), 1, "only what did not decode");
    assert_eq!(values[302].as_deref(), Some(&b"broken"[..]));
    let attributes = read.column_by_name("kafka_attributes").unwrap().as_primitive::<Int32Type>();
    assert_eq!(attributes.value(0), 4 | KEY_WAS_NULL);
    assert_eq!(attributes.value(301), 4 | KEY_WAS_NULL | VALUE_WAS_NULL);
}

#[test]
fn values_that_are_no_objects_after_empty_ones_are_rows_with_an_error() {
    let place = Place::new();
    let typed = || Format { raw: false, ..Format::default() };
    place.convert(typed(), &[log(&[Some("{}"), Some("{}")])]).unwrap();
    assert_eq!(place.names(), ["value_rest"]);
    let done = place.convert(typed(), &[log(&[Some("text"), Some("more")])]).unwrap();
    let read = place.read(&done.files[0]);
    assert_eq!(texts(&read, "kafka_error").iter().flatten().count(), 2);
    assert_eq!(blobs(&read, "kafka_value")[0].as_deref(), Some(&b"text"[..]));
}

#[test]
fn bad_records_are_dropped_or_stop_the_partition() {
    let values = log(&[Some(r#"{"a":1}"#), Some("bad"), Some(r#"{"a":3}"#), Some(r#"{"a":4}"#)]);
    let place = Place::new();
    let drop = Format { bad: BadRecords::Drop, ..Format::default() };
    let done = place.convert(drop, std::slice::from_ref(&values)).unwrap();
    assert_eq!((done.rows, done.dropped, done.end), (3, 1, 4));
    let read = place.read(&done.files[0]);
    assert_eq!(longs(&read, "kafka_offset"), [Some(0), Some(2), Some(3)]);
    assert_eq!(longs(&read, "a"), [Some(1), Some(3), Some(4)]);
    let suspend = Format { bad: BadRecords::Suspend, ..Format::default() };
    let e = Place::new().convert(suspend, &[values]).unwrap_err().to_string();
    assert!(e.contains("offset 1") && e.contains("lake.bad.records"), "{e}");
}

#[test]
fn pinned_columns_and_csv() {
    let place = Place::new();
    let pinned = Some(parse_explicit("id long, b.c string as c").unwrap());
    let format = Format { pinned, ..Format::default() };
    let done = place
        .convert(format, &[log(&[Some(r#"{"id":1,"b":{"c":"x"},"more":2}"#), Some(r#"{"id":"?"}"#)])])
        .unwrap();
    assert_eq!(place.names(), ["id", "c"]);
    let read = place.read(&done.files[0]);
    assert_eq!((longs(&read, "id"), texts(&read, "c")), (vec![Some(1), None], vec![Some("x".into()), None]));
    // Unpinned again, the same columns go on and others come.
    place.convert(Format::default(), &[log(&[Some(r#"{"id":"?","more":2}"#)])]).unwrap();
    assert_eq!(place.names(), ["id", "c", "id__2", "more"]);

    let place = Place::new();
    let csv = Format { value: ValueFormat::Csv("carrier,name".into()), ..Format::default() };
    let done = place.convert(csv, &[log(&[Some("UA,\"United, Inc\""), Some("one")])]).unwrap();
    let read = place.read(&done.files[0]);
    assert_eq!(texts(&read, "name"), [Some("United, Inc".into()), None]);
    assert!(texts(&read, "kafka_error")[1].as_ref().unwrap().contains("one field, not 2"));
}

/// The first file of a conversion, stored again with what it lacks.
fn filled(place: &Place, done: &ConvertedRange, format: &Format) -> RecordBatch {
    let all = format.marked(&(&place.columns).columns().columns);
    let file = &done.data[0];
    let lacking =
        all.lacking(|id| file.value_counts.contains_key(&id)).into_iter().cloned().collect::<Vec<_>>();
    assert!(!lacking.is_empty());
    let wanted = crate::rewrite::fill::FillTarget { table: &all, lacking, format, registry: None };
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let path = format!("ns/t/data/filled-{}.parquet", NEXT.fetch_add(1, Relaxed));
    let filled = crate::rewrite::fill::fill(file, &path, &wanted, &place.store, &attempts, &stop);
    let new = place.rt.block_on(filled).unwrap().file;
    assert_eq!((new.rows, new.day, attempts.lock().len()), (file.rows, file.day, 1));
    assert!(all.lacking(|id| new.value_counts.contains_key(&id)).is_empty());
    let before = place.read(&done.files[0]);
    let after = place.read(&path);
    // What cannot be converted to a type that was asked for has a reason then.
    let stays = |name: &str| name != "kafka_error" || format.pinned.is_none();
    for f in before.schema().fields().iter().filter(|f| stays(f.name())) {
        assert_eq!(before.column_by_name(f.name()), after.column_by_name(f.name()), "{}", f.name());
    }
    after
}

#[test]
fn older_files_get_the_columns_that_they_lack() {
    for raw in [true, false] {
        let place = Place::new();
        let format = Format { raw, ..Format::default() };
        let many: Vec<String> =
            (0..5_000).map(|i| format!(r#"{{"price":{i},"day":"2026-01-02","text":"x{i}"}}"#)).collect();
        let many: Vec<Option<&str>> =
            many.iter().map(|s| Some(s.as_str())).chain([None, Some("broken")]).collect();
        let first = place.convert(format.clone(), &[log(&many)]).unwrap();
        place.convert(format.clone(), &[log(&[Some(r#"{"price":0.5,"day":"soon"}"#)])]).unwrap();
        let read = filled(&place, &first, &format);
        let price = read.column_by_name("price__2").unwrap().as_primitive::<Float64Type>();
        assert_eq!((price.value(4_999), price.null_count()), (4_999.0, 2));
        assert_eq!(texts(&read, "day__2")[7].as_deref(), Some("2026-01-02"));
        assert_eq!(texts(&read, "kafka_error").iter().flatten().count(), 1);
    }
}

#[test]
fn older_files_get_keys_that_had_been_passed_over() {
    let place = Place::new();
    let format = Format::default();
    let rare: Vec<String> = (0..300)
        .map(|i| if i == 7 { r#"{"a":1,"late":7}"#.to_string() } else { r#"{"a":1}"#.into() })
        .collect();
    let rare: Vec<Option<&str>> = rare.iter().map(|s| Some(s.as_str())).collect();
    let first = place.convert(format.clone(), &[log(&rare)]).unwrap();
    assert_eq!(place.names(), ["a"]);
    place.convert(format.clone(), &[log(&[Some(r#"{"late":8,"new":1}"#)])]).unwrap();
    assert_eq!(place.names(), ["a", "late", "new"]);
    let read = filled(&place, &first, &format);
    assert_eq!((longs(&read, "late")[7], longs(&read, "late").iter().flatten().count()), (Some(7), 1));
    assert!(read.column_by_name("new").is_none(), "nobody had that key before");
}

#[test]
fn a_type_that_is_asked_for_later_has_its_reasons_in_older_rows() {
    let place = Place::new();
    let first =
        place.convert(Format::default(), &[log(&[Some(r#"{"n":"5"}"#), Some(r#"{"n":"x"}"#)])]).unwrap();
    let asked = Format { pinned: Some(parse_explicit("n long, *").unwrap()), ..Format::default() };
    place.convert(asked.clone(), &[log(&[Some(r#"{"n":"6","m":true}"#)])]).unwrap();
    let all = asked.marked(&(&place.columns).columns().columns);
    let file = &first.data[0];
    let lacking =
        all.lacking(|id| file.value_counts.contains_key(&id)).into_iter().cloned().collect::<Vec<_>>();
    let wanted = crate::rewrite::fill::FillTarget { table: &all, lacking, format: &asked, registry: None };
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    place
        .rt
        .block_on(crate::rewrite::fill::fill(
            file,
            "ns/t/data/f.parquet",
            &wanted,
            &place.store,
            &attempts,
            &stop,
        ))
        .unwrap();
    let read = place.read("ns/t/data/f.parquet");
    assert_eq!(longs(&read, "n__2"), [Some(5), None]);
    assert_eq!(texts(&read, "kafka_error"), [None, Some("n: 'x' is not a long".into())]);
    place.columns.settle();
    assert_eq!(
        (&place.columns).columns().columns.living().map(|c| c.name.clone()).collect::<Vec<_>>(),
        ["n", "m"]
    );
}

#[test]
fn a_second_name_that_is_given_up_again_asks_for_no_other_column() {
    let place = Place::new();
    let first = place.convert(Format::default(), &[log(&[Some(r#"{"y":1}"#)])]).unwrap();
    let named = Format { pinned: Some(parse_explicit("y long as x, *").unwrap()), ..Format::default() };
    place.convert(named, &[log(&[Some(r#"{"y":2}"#)])]).unwrap();
    assert_eq!(place.names(), ["y", "x"]);
    let all = (&place.columns).columns().columns;
    let lacking = vec![all.list()[1].clone()];
    let wanted =
        crate::rewrite::fill::FillTarget { table: &all, lacking, format: &Format::default(), registry: None };
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let filled = crate::rewrite::fill::fill(
        &first.data[0],
        "ns/t/data/f.parquet",
        &wanted,
        &place.store,
        &attempts,
        &stop,
    );
    let unfit = place.rt.block_on(filled).unwrap().unfit;
    assert!(unfit.is_empty(), "{unfit:?}");
    assert_eq!(longs(&place.read("ns/t/data/f.parquet"), "x"), [Some(1)]);
}

/// Rows without values of their own get new columns of what the others say, as if the values came again.
#[test]
fn columns_that_are_asked_for_later_have_what_was_written_in_tables_without_values() {
    let json = |text: &str| Format { raw: false, pinned: parse_explicit(text).ok(), ..Format::default() };
    let kept = Format { raw: false, ..Format::default() };
    let after = |format: &Format, first: &[Option<&str>], then: &Format, next: &str| {
        let place = Place::new();
        let done = place.convert(format.clone(), &[log(first)]).unwrap();
        place.convert(then.clone(), &[log(&[Some(next)])]).unwrap();
        filled(&place, &done, then)
    };
    let micros = |read: &RecordBatch, name: &str| {
        let times =
            read.column_by_name(name).unwrap().as_primitive::<arrow_array::types::TimestampMicrosecondType>();
        times.iter().collect::<Vec<_>>()
    };
    let ms = Some(r#"{"at":1767225600000}"#);
    let written = Some(r#"{"at":"2026-01-01 00:00:00"}"#);
    let read = after(&kept, &[ms], &json("at timestamptz, *"), r#"{"at":1}"#);
    assert_eq!(micros(&read, "at__2"), [Some(1_767_225_600_000_000)], "numbers are milliseconds");
    let read = after(&kept, &[written, Some(r#"{"at":"soon"}"#)], &json("at timestamptz, *"), r#"{"at":1}"#);
    assert_eq!(micros(&read, "at__2"), [Some(1_767_225_600_000_000), None]);
    assert_eq!(texts(&read, "kafka_error"), [None, Some("at: 'soon' is not a timestamptz".into())]);
    let read = after(&kept, &[Some(r#"{"q":10.5}"#), Some(r#"{"q":7.0}"#)], &json("q long, *"), r#"{"q":1}"#);
    assert_eq!(longs(&read, "q__2"), [None, Some(7)]);
    assert_eq!(texts(&read, "kafka_error"), [Some("q: '10.5' is not a long".into()), None]);
}

#[test]
fn older_records_of_csv_without_values_are_whole() {
    let csv = ValueFormat::Csv("id,refund".into());
    let place = Place::new();
    let format = Format { raw: false, value: csv, ..Format::default() };
    let many: Vec<String> =
        (0..200).map(|i| if i == 7 { "7,99.5".into() } else { format!("{i},") }).collect();
    let many: Vec<Option<&str>> = many.iter().map(|s| Some(s.as_str())).collect();
    let first = place.convert(format.clone(), &[log(&many)]).unwrap();
    assert_eq!(place.names().iter().filter(|n| *n == "refund").count(), 0, "{:?}", place.names());
    place.convert(format.clone(), &[log(&[Some("200,1"), Some("201,2")])]).unwrap();
    let read = filled(&place, &first, &format);
    let refund = read.column_by_name("refund").unwrap().as_primitive::<Float64Type>();
    assert_eq!((refund.value(7), refund.null_count()), (99.5, 199));
}

/// Only the value itself tells how many fields it had, and these files do not have it.
#[test]
fn reasons_stay_in_tables_without_values_when_a_column_is_asked_for() {
    let csv = Format { raw: false, value: ValueFormat::Csv("id,amount,city".into()), ..Format::default() };
    let place = Place::new();
    let first = place.convert(csv.clone(), &[log(&[Some("1,2,Brno"), Some("5,6")])]).unwrap();
    let asked = Format { pinned: parse_explicit("amount double, *").ok(), ..csv };
    place.convert(asked.clone(), &[log(&[Some("3,4.5,Brno")])]).unwrap();
    let reasons = texts(&filled(&place, &first, &asked), "kafka_error");
    assert_eq!(reasons[0], None);
    assert!(reasons[1].as_ref().is_some_and(|e| e.contains("value has 2 fields, not 3")), "{reasons:?}");
}

/// Rows of one batch, as a conversion hands them to its shaper.
fn rows(values: &[String]) -> crate::write::rows::RecordRows {
    let batch = log(&values.iter().map(|v| Some(v.as_str())).collect::<Vec<_>>());
    let mut b = crate::write::rows::RowBuilder::new(0, 0);
    b.push(&BatchHeader::read(&batch).unwrap(), &batch, 1_000);
    b.take().unwrap()
}

#[test]
fn a_key_that_is_rare_in_one_conversion_while_another_gives_it_a_column_keeps_its_values() {
    let fees = |n: usize, with: usize| {
        let one = |i| if i < with { r#"{"id":1,"fee":2.5}"# } else { r#"{"id":1}"# };
        (0..n).map(|i| one(i).to_string()).collect::<Vec<_>>()
    };
    for is_rare_first in [true, false] {
        let place = Place::new();
        place.convert(Format::default(), &[log(&[Some(r#"{"id":1}"#)])]).unwrap();
        // Both begin before either hears of the other's keys, as conversions of two partitions do.
        let new = || RowShaper::new(Arc::new(Format::default()), &place.columns);
        let mut rare = new();
        let mut often = new();
        let shape = |s: &mut RowShaper<&InMemoryColumnSource>, values: &[String]| {
            place.rt.block_on(s.shape(&rows(values))).unwrap();
        };
        if is_rare_first {
            shape(&mut rare, &fees(300, 1));
            shape(&mut often, &fees(20, 1));
        } else {
            shape(&mut often, &fees(20, 1));
            shape(&mut rare, &fees(300, 1));
        }
        let all = (&place.columns).columns().columns;
        let fee = all.list().iter().find(|c| c.name == "fee").unwrap().id;
        let has = |id: i32| rare.columns().by_id(id).is_some();
        assert!(
            has(fee) || all.lacking(has).iter().any(|c| c.id == fee),
            "rare first: {is_rare_first}: nobody will ever look for the value in these rows"
        );
    }
}

#[test]
fn a_conversion_fills_the_named_columns_that_another_has_added_since_it_began() {
    let place = Place::new();
    let pinned = Some(explicit::parse("id long").unwrap());
    let format = Arc::new(Format { pinned, ..Format::default() });
    // Both begin before the table has a column, as conversions of two partitions do.
    for mut shaper in [0, 1].map(|_| RowShaper::new(format.clone(), &place.columns)) {
        place.rt.block_on(shaper.shape(&rows(&[r#"{"id":1}"#.into()]))).unwrap();
        assert_eq!(shaper.columns().len(), 1);
    }
}

/// Planners and the end of a retention go by what a manifest says of a file (`fill::splice::copy` without its statistics).
#[test]
fn what_is_known_of_a_file_stays_known_when_it_gets_columns() {
    let place = Place::new();
    let format = Format::default();
    let first = place.convert(format.clone(), &[log(&[Some(r#"{"price":1,"city":"Brno"}"#), None])]).unwrap();
    place.convert(format.clone(), &[log(&[Some(r#"{"price":1.5}"#)])]).unwrap();
    let all = format.marked(&(&place.columns).columns().columns);
    let had = &first.data[0];
    let lacking = all.lacking(|id| had.value_counts.contains_key(&id)).into_iter().cloned().collect();
    let wanted = crate::rewrite::fill::FillTarget { table: &all, lacking, format: &format, registry: None };
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let filled =
        crate::rewrite::fill::fill(had, "ns/t/data/f.parquet", &wanted, &place.store, &attempts, &stop);
    let has = place.rt.block_on(filled).unwrap().file;
    assert!(had.lower.len() > 5 && has.value_counts.len() > had.value_counts.len());
    for (id, n) in &had.null_counts {
        assert_eq!(has.null_counts.get(id), Some(n), "nulls of {id}");
    }
    for (id, bound) in &had.lower {
        assert_eq!(
            (has.lower.get(id), has.upper.get(id)),
            (Some(bound), had.upper.get(id)),
            "bounds of {id}"
        );
    }
}

/// Retention and rebuilds go by the ranges in the names of dead letters (`convert::close_dead` without `dead_start = end`).
#[test]
fn dead_letters_of_two_days_tile_their_range() {
    let place = Place::new();
    let times = [1_000i64, 86_400_000 + 1_000];
    let one = |n: i64| {
        let mut b = log(&[Some(r#"{"a":1}"#), Some("bad"), Some(r#"{"a":2}"#)]);
        b.splice(..8, i64::to_be_bytes(n * 3));
        b
    };
    let placed = [one(0), one(1)];
    let id = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(0) };
    let random = NEXT.fetch_add(1, Relaxed);
    let range =
        ConversionRange { location: "ns/t".into(), id, base: 0, start: 0, to: 6, append_floor_ms: 0, random };
    let read = |from: i64| {
        let n = (from / 3) as usize;
        Ok(placed.get(n).map(|b| Chunk::new(b.clone().into(), vec![(0, times[n])])))
    };
    let format = Format { bad: BadRecords::Dlq, ..Format::default() };
    let shaper = RowShaper::new(Arc::new(format), &place.columns);
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let done = place.rt.block_on(convert(&range, shaper, read, &place.store, &attempts, &stop)).unwrap();
    let names = done.dead.iter().map(|f| {
        let name = crate::layout::OrderedFileName::parse(&place.store.path_of(&f.path).unwrap()).unwrap();
        (name.day.0, name.base, name.end)
    });
    assert_eq!(names.collect::<Vec<_>>(), [(0, 0, 3), (1, 3, 6)]);
}

/// `compact::merge` without `DROPPED` in the new footer, or without its look at how the inputs were made.
#[test]
fn a_merged_file_says_what_was_dropped_and_files_of_two_sorts_stay_apart() {
    use crate::rewrite::compact::{CompactError, merge};
    let place = Place::new();
    let drop = |text: Option<&str>| Format {
        bad: BadRecords::Drop,
        pinned: text.map(|t| parse_explicit(t).unwrap()),
        ..Format::default()
    };
    let some = [log(&[Some(r#"{"a":1}"#), Some("bad"), Some(r#"{"a":2}"#)])];
    let named = |done: &ConvertedRange| {
        let file = done.data[0].clone();
        NamedFile {
            name: crate::layout::OrderedFileName::parse(&place.store.path_of(&file.path).unwrap()).unwrap(),
            file,
        }
    };
    let x = named(&place.convert(drop(None), &some).unwrap());
    let y = named(&place.convert(drop(None), &some).unwrap());
    // The same columns, but this one converts what does not fit.
    let asked = named(&place.convert(drop(Some("a long, *")), &some).unwrap());
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let columns = (&place.columns).columns().columns;
    let merge = |inputs: &[_]| {
        let random = NEXT.fetch_add(1, Relaxed);
        let topic = TopicId(Uuid([7; 16]));
        place.rt.block_on(merge(
            &place.store,
            topic,
            "ns/t",
            inputs,
            &columns,
            random,
            None,
            &attempts,
            &stop,
        ))
    };
    let both = merge(&[x.clone(), y]).unwrap();
    let file = std::fs::File::open(place.dir.path().join(place.store.path_of(&both.path).unwrap())).unwrap();
    let footer = ParquetRecordBatchReaderBuilder::try_new(file).unwrap();
    let pairs = footer.metadata().file_metadata().key_value_metadata().unwrap().clone();
    let dropped =
        pairs.iter().find(|p| p.key == crate::write::parquet::DROPPED).and_then(|p| p.value.clone());
    assert_eq!((both.rows, dropped.as_deref()), (4, Some("2")));
    assert!(
        matches!(merge(&[x, asked]), Err(CompactError::Mixed(_))),
        "its footer would be wrong for some rows"
    );
}

/// A merged file, like a new one, gets the columns that came meanwhile just before it is committed.
#[test]
fn text_that_looks_like_a_number_stays_text_in_a_merged_file() {
    let place = Place::new();
    let format = Format { raw: false, ..Format::default().held_back() };
    let values = [r#"{"n":1}"#, r#"{"n":2}"#, r#"{"n":3}"#, r#"{"n":"12.50"}"#, r#"{"n":"7"}"#];
    let some = [log(&values.map(Some))];
    let one = || {
        let done = place.convert(format.clone(), &some).unwrap();
        NamedFile {
            name: crate::layout::OrderedFileName::parse(&done.files[0]).unwrap(),
            file: done.data[0].clone(),
        }
    };
    let inputs = [one(), one()];
    place.convert(format.clone(), &[log(&[Some(r#"{"n":0.5}"#)])]).unwrap();
    let attempts = AttemptedPaths::default();
    let stop = StopFlag::default();
    let all = format.marked(&(&place.columns).columns().columns);
    let topic = TopicId(Uuid([7; 16]));
    let random = NEXT.fetch_add(1, Relaxed);
    let merged = crate::rewrite::compact::merge(
        &place.store,
        topic,
        "ns/t",
        &inputs,
        &all,
        random,
        None,
        &attempts,
        &stop,
    );
    let merged = place.rt.block_on(merged).unwrap();
    let lacking = all.lacking(|id| merged.value_counts.contains_key(&id)).into_iter().cloned().collect();
    let wanted = crate::rewrite::fill::FillTarget { table: &all, lacking, format: &format, registry: None };
    let filled =
        crate::rewrite::fill::fill(&merged, "ns/t/data/f.parquet", &wanted, &place.store, &attempts, &stop);
    place.rt.block_on(filled).unwrap();
    let wide = all.list().iter().find(|c| c.kind == ColumnKind::Double).unwrap();
    let numbers = |path: &str| -> Vec<Option<f64>> {
        let b = place.read(path);
        b.column_by_name(&wide.name).unwrap().as_primitive::<Float64Type>().iter().collect()
    };
    let fresh = numbers(&place.convert(format.clone(), &some).unwrap().files[0]);
    assert_eq!(fresh, [Some(1.0), Some(2.0), Some(3.0), None, None]);
    assert_eq!(numbers("ns/t/data/f.parquet"), fresh.repeat(2));
}
