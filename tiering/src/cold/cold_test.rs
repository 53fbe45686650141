//! Any records come back from their files as they were, and a damaged file gives no wrong record.

use super::*;
use crate::LakeError;
use crate::pool::StopFlag;
use crate::write::convert::ConvertedRange;
use crate::write::convert_test::{EVENING, TestBatch, TestBatchKind, TestLog, TestStore, batches, plain};
use crate::write::rows::EpochStart;
use proptest::prelude::*;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, RecordIter};
use wrong::Rule;

const PARTITION: i32 = 3;

/// A record's other fields as text, and its value. That stays bytes, because printing large values took most of a test's time.
type ConsumedRecord = (String, Option<Vec<u8>>);

/// The records of a batch from an offset on; `None` if it cannot be decoded.
fn decode(header: &BatchHeader, batch: &[u8], from: i64) -> Option<Vec<ConsumedRecord>> {
    if !header.crc_matches(batch) {
        return None;
    }
    let plain = match Codec::from_bits(header.codec_bits()).ok()? {
        Codec::None => batch[HEADER_LEN..].to_vec(),
        codec => codec.decompress(&batch[HEADER_LEN..], DECOMPRESSED_MAX).ok()?.to_vec(),
    };
    let records: Vec<_> = RecordIter::new(&plain, header.records_count).collect::<Result<_, _>>().ok()?;

    let mut seen = Vec::new();
    for record in records {
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset < from {
            continue;
        }
        let ms = header.base_timestamp.wrapping_add(record.timestamp_delta);
        let producer = header
            .has_producer()
            .then(|| (header.producer_id, header.producer_epoch, header.base_sequence + record.offset_delta));
        let headers: Vec<_> = record.headers().map(Result::unwrap).collect();
        let fields =
            format!("{offset} {ms} {} {producer:?} {:?} {headers:?}", header.leader_epoch, record.key);
        seen.push((fields, record.value.map(<[u8]>::to_vec)));
    }
    Some(seen)
}

/// What a consumer makes of batches from an offset on: each record, or a whole batch that cannot be decoded.
fn consumed(mut bytes: &[u8], from: i64) -> Vec<ConsumedRecord> {
    let mut all = Vec::new();
    while let Some(header) = BatchHeader::read(bytes) {
        let batch = bytes.split_off(..header.total_len().unwrap()).unwrap();
        if !header.is_control() && header.next_offset() > from {
            match decode(&header, batch, from) {
                Some(records) => all.extend(records),
                None => all.push(("a batch".into(), Some(batch.to_vec()))),
            }
        }
    }
    all
}

fn log_of(batches: &[TestBatch]) -> TestLog {
    let mut log = TestLog::new(EVENING);
    for batch in batches {
        log.push(batch);
    }
    log
}

struct Table {
    log: TestLog,
    place: TestStore,
    done: ConvertedRange,
}

impl Table {
    fn of(batches: &[TestBatch]) -> Table {
        let log = log_of(batches);
        let place = TestStore::new();
        let done = place.convert(&log, 0, EVENING).unwrap();
        Table { log, place, done }
    }

    fn index(&self) -> ColdIndex {
        ColdIndex::of(&self.place.store, &self.done.data, None)
    }

    /// Windows of about `bytes`, from an offset to the end of the last file.
    fn read(&self, mut at: i64, bytes: usize) -> Result<Vec<ConsumedRecord>, LakeError> {
        let store = &*self.place.store;
        let files = ColdFileCache::default();
        let index = self.index();

        let mut all = Vec::new();
        while at < self.done.covers.end {
            let piece = self.place.rt.block_on(index.find(store, &files, PARTITION, at))?.expect("no hole");
            let mut out = RebuiltBatches::new(at, bytes);
            self.place.rt.block_on(read(store, &files, &piece, bytes, &mut out))?;
            let end = out.end();
            let window = out.finish();

            let last =
                crate::write::convert::batches(&storage::read::Chunk::new(window.clone(), vec![(0, 0)]))
                    .last()
                    .map(|batch| batch.header.next_offset());
            assert!(end > at && last == Some(end), "the window from {at} to {end} ends at {last:?}");
            all.extend(consumed(&window, at));
            at = end;
        }
        Ok(all)
    }

    fn prove(&self, log: &TestLog) -> Result<Vec<EpochStart>, LakeError> {
        let store = &*self.place.store;
        let files = ColdFileCache::default();
        let pieces = self.place.rt.block_on(self.index().pieces(store, &files, PARTITION, &|_| true))?;
        let compared =
            ComparedLog { offsets: 0..log.end, read: &|at| log.read(at, log.end), has_lost: false };
        self.place.rt.block_on(prove(store, &files, &pieces, compared, &StopFlag::default()))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn any_records_come_back_equal(batches in prop::collection::vec(batches(), 1..14), from in 0i64..40, bytes in 1usize..3_000) {
        let table = Table::of(&batches);
        let log: Vec<u8> = table.log.batches.iter().flat_map(|(.., bytes)| bytes.to_vec()).collect();
        prop_assert_eq!(table.read(0, 1 << 20).unwrap(), consumed(&log, 0));
        prop_assert_eq!(table.read(from, bytes).unwrap(), consumed(&log, from));
        table.prove(&table.log).unwrap();
    }
}

#[test]
#[should_panic(expected = "ends at")]
fn a_window_without_its_last_batch_is_found() {
    let table =
        Table::of(&[plain(0, &["a"]), TestBatch { kind: TestBatchKind::Control, ..plain(0, &["b"]) }]);
    assert_eq!(table.read(0, 1 << 20).unwrap().len(), 1);
    wrong::set(Some(Rule::LastEmptyBatchMissing), None);
    drop(table.read(0, 1 << 20));
}

#[test]
fn any_flipped_bit_is_refused_or_harmless() {
    let table = Table::of(&[plain(0, &["a", "bc"]), plain(0, &["def"])]);
    let expected = table.read(0, 1 << 20).unwrap();
    let path = table.place.dir.path().join(&table.done.files[0]);
    let sound = std::fs::read(&path).unwrap();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    let put =
        |at: usize, byte: u8| std::os::unix::fs::FileExt::write_all_at(&file, &[byte], at as u64).unwrap();

    for (at, byte) in sound.iter().enumerate() {
        for bit in 0..8 {
            put(at, byte ^ (1 << bit));
            match table.read(0, 1 << 20) {
                Ok(found) => assert_eq!(found, expected, "bit {bit} of byte {at}"),
                Err(why) => assert!(matches!(why, LakeError::Damaged(_)), "bit {bit} of byte {at}: {why}"),
            }
        }
        put(at, *byte);
    }
}

#[test]
fn the_proof_finds_a_record_that_differs_is_missing_or_is_too_many() {
    let table = Table::of(&[plain(0, &["a", "b"]), plain(0, &["c"])]);
    let marker = TestBatch { kind: TestBatchKind::Control, ..plain(0, &["c"]) };
    let others = [
        vec![plain(0, &["a", "x"]), plain(0, &["c"])],
        vec![plain(0, &["a", "b"]), plain(0, &["c", "d"])],
        vec![plain(0, &["a", "b"]), marker],
    ];
    for other in others {
        let log = log_of(&other);
        assert!(matches!(table.prove(&log), Err(LakeError::Damaged(_))), "{other:?}");
    }
}

#[test]
fn a_replacement_must_have_the_same_rows() {
    let table = Table::of(&[plain(0, &["a", "b"])]);
    let other = |values: &[&str], ms: i64| {
        let mut log = TestLog::new(ms);
        log.push(&plain(0, values));
        let after = table.place.convert(&log, 0, ms).unwrap().data;
        table.place.rt.block_on(check_replacement(
            &table.place.store,
            &table.done.data,
            &after,
            &StopFlag::default(),
        ))
    };
    // Other days give other names.
    assert_eq!(other(&["a", "b"], EVENING + 86_400_000).unwrap(), Coverage::Same);
    assert!(other(&["a", "x"], EVENING + 2 * 86_400_000).is_err());
    assert!(other(&["a"], EVENING + 3 * 86_400_000).is_err());
}

#[test]
fn a_replacement_that_covers_more_offsets_is_told() {
    let table = Table::of(&[plain(0, &["a", "b"])]);
    let store = &table.place.store;
    let stop = StopFlag::default();
    let entry = ColdFileEntry::of(store, &table.done.data[0], None).unwrap();
    let spans =
        [crate::write::shared::PartitionSpan { partition: entry.name.partition, base: 0, end: 5, rows: 2 }];

    let wider = table
        .place
        .rt
        .block_on(reseal(store, "ns/t", &entry, &spans, 7, &Default::default(), &stop))
        .unwrap();
    let coverage = table.place.rt.block_on(check_replacement(store, &table.done.data, &[wider], &stop));
    assert_eq!(coverage.unwrap(), Coverage::Wider);
}
