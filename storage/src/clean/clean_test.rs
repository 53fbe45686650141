//! Tests of compaction on real files: what stays, what readers see meanwhile, merged segments, transactions, starts after it.

use super::*;
use crate::machine::clean::CleanConfig;
use crate::rig::Rig;
use crate::segment::AbortedTxn;
use protocol::records::{BatchBuilder, NewRecord};

const C: CleanConfig =
    CleanConfig { min_dirty_permille: 0, min_lag_ms: 0, max_lag_ms: i64::MAX, delete_retention_ms: 1_000 };

/// (offset, key, value) of all records.
type Rows = Vec<(i64, u8, Option<u8>)>;

fn append(r: &mut Rig, b: BatchBuilder, records: &[(u8, Option<u8>)]) -> i64 {
    let mut b = b;
    for (key, value) in records {
        let value = value.map(|v| [v; 100]);
        b.push(NewRecord {
            timestamp: r.now_ms,
            key: Some(&[*key]),
            value: value.as_ref().map(|v| &v[..]),
            headers: &[],
        });
    }
    let bytes = b.finish().unwrap();
    let h = BatchHeader::read(&bytes).unwrap();
    r.now_ms += 1;
    let done = r.log.append(&bytes, &h, r.epoch, r.now_ms).unwrap();
    if done.rolled {
        r.log.note_base_producers(Bytes::new());
    }
    r.upkeep();
    done.base_offset
}

fn put(r: &mut Rig, records: &[(u8, Option<u8>)]) -> i64 {
    append(r, BatchBuilder::new(Codec::None), records)
}

/// Enough to close the segments before.
fn fill(r: &mut Rig, key: u8) {
    for n in 0..10 {
        put(r, &[(key, Some(n)), (51, Some(n))]);
    }
}

fn rows(r: &Rig) -> Rows {
    let mut out = Vec::new();
    let mut next = r.log.log_start();
    walk(&r.reader(), (next, r.log.end()), &|| true, |f| {
        assert_eq!(f.h.base_offset, next, "no gaps");
        next = f.h.next_offset();
        if !f.h.is_control() && !f.is_aborted {
            for record in RecordIter::new(&plain(f).unwrap(), f.h.records_count) {
                let record = record.unwrap();
                let value = record.value.map(|v| v[0]);
                out.push((f.h.base_offset + i64::from(record.offset_delta), record.key.unwrap()[0], value));
            }
        }
        Ok(true)
    })
    .unwrap();
    assert_eq!(next, r.log.end());
    out
}

fn clean_with(r: &mut Rig, c: CleanConfig, last: &[(i64, i64)], memory: usize) -> Option<Cleaned> {
    let i = CleanInput { now_ms: r.now_ms, below: r.log.end(), cleaned_to: 0, log_start: 0 };
    let mut cleaning = r.log.plan_clean(&i, &c, || last.iter().copied().collect(), memory)?;
    cleaning.read_keys(&|| true).unwrap();
    while let Some(e) = cleaning.next_exchange(&|| true).unwrap() {
        r.log.exchange(&e);
        e.settle().unwrap();
    }
    let done = cleaning.finish().unwrap();
    r.log.end_clean(Some(&done));
    Some(done)
}

fn clean(r: &mut Rig) -> Option<Cleaned> {
    clean_with(r, C, &[], 1 << 20)
}

/// Eight keys, over and over; the last segment stays as it is.
fn filled() -> Rig {
    let mut r = Rig::new();
    for n in 0..60 {
        // Every fifth has a key of its own.
        let other = if n % 5 == 0 { 100 + n } else { n % 8 };
        put(&mut r, &[(n % 8, Some(n)), (other, Some(n))]);
    }
    r
}

fn expected(all: &Rows, below: i64) -> Rows {
    let newest = |key: u8| all.iter().filter(|r| r.1 == key && r.0 < below).map(|r| r.0).max();
    all.iter().filter(|r| r.0 >= below || newest(r.1) == Some(r.0)).copied().collect()
}

#[test]
fn the_newest_of_each_key_stays_through_starts() {
    let mut r = filled();
    let all = rows(&r);
    let (files, size) = (r.log_files().len(), r.log.size());
    let point = r.checkpoint();
    let done = clean(&mut r).unwrap();
    assert!(done.to > 90 && r.log.size() < size * 3 / 4, "{done:?} {size}");
    assert_eq!(rows(&r), expected(&all, done.to));
    assert!(clean(&mut r).is_none(), "nothing new");
    // Small neighbours become one, now or the next time.
    put(&mut r, &[(1, Some(1)); 10]);
    put(&mut r, &[(1, Some(1)); 10]);
    let before = rows(&r);
    let again = clean(&mut r).unwrap();
    assert_eq!(rows(&r), expected(&before, again.to));
    assert!(r.log_files().len() < files, "{:?}", r.log_files());
    let names = crate::RealDisk.list(&r.folder()).unwrap();
    assert!(!names.iter().any(|n| n.ends_with(".merged") || n.ends_with(".cleaned")), "{names:?}");
    let kept = rows(&r);
    for from in [Some(&point), None] {
        r.reopen(from);
        assert_eq!(rows(&r), kept);
        assert_eq!(r.log.compacted.cleaned_to, again.to);
        assert!(r.log.whole_from() >= again.to, "records below may be missing");
    }
}

#[test]
fn who_reads_the_old_file_goes_on() {
    let mut r = filled();
    let reader = r.reader();
    let old = reader.slice(0, 40, 1 << 20, true).unwrap();
    let held: Vec<_> = r.log.reader().read().segments.clone();
    clean(&mut r).unwrap();
    assert_eq!(old.len(), held[0].state.read().size as usize);
    // A segment that somebody still holds answers from its own file, also when idle files are closed.
    r.files.sweep();
    r.files.sweep();
    for s in &held[..3] {
        let size = s.state.read().size;
        let at = s.position_of(s.base + 2).unwrap();
        s.check_batch(at, size).unwrap();
    }
}

#[test]
fn a_full_map_goes_as_far_as_it_can() {
    let mut r = filled();
    let all = rows(&r);
    let first = clean_with(&mut r, C, &[], keys::ENTRY_BYTES * 12).unwrap();
    assert!(first.to > 20 && first.to < 100, "{first:?}");
    assert_eq!(rows(&r), expected(&all, first.to));
    let mut to = first.to;
    while let Some(next) = clean_with(&mut r, C, &[], keys::ENTRY_BYTES * 12) {
        assert!(next.to > to);
        to = next.to;
    }
    assert_eq!(rows(&r), expected(&all, to));
}

#[test]
fn a_batch_of_more_keys_than_there_is_room_for_is_passed() {
    let mut r = Rig::new();
    let many: Vec<(u8, Option<u8>)> = (100..140).map(|key| (key, None)).collect();
    put(&mut r, &many);
    fill(&mut r, 1);
    let mut to = 0;
    while let Some(next) = clean_with(&mut r, C, &[], keys::ENTRY_BYTES * 12) {
        assert!(next.to > to, "stuck at {to}");
        to = next.to;
    }
    assert!(to > 40);
}

/// The last checkpoint record may be older than a compaction, and speak of its segment as the newest.
#[test]
fn an_older_record_of_a_compacted_segment_does_no_harm() {
    let mut r = Rig::new();
    for n in 0..7 {
        put(&mut r, &[(1, Some(n)), (2, Some(n))]);
    }
    let point = r.checkpoint();
    fill(&mut r, 1);
    fill(&mut r, 2);
    clean(&mut r).unwrap();
    let kept = rows(&r);
    r.reopen(Some(&point));
    assert_eq!(rows(&r), kept);
}

#[test]
fn retention_takes_what_it_planned_and_no_more() {
    let mut r = filled();
    clean(&mut r).unwrap();
    fill(&mut r, 1);
    let start = r.log.reader().read().segments[2].base;
    let all = r.log.end();
    // Retention has moved the start over two segments; a compaction comes before it takes them out.
    r.log.advance_start(start);
    clean(&mut r).unwrap();
    assert!(r.log.reader().read().segments[0].state.read().end_offset > start, "nothing was merged");
    assert!(r.log.detach(2).is_empty(), "they are parts of a segment that reaches further");
    assert_eq!(rows(&r).last().unwrap().0, all - 1);
}

#[test]
fn tombstones_have_their_time() {
    let mut r = Rig::new();
    put(&mut r, &[(1, Some(1)), (2, Some(2))]);
    put(&mut r, &[(1, None)]);
    fill(&mut r, 50);
    clean(&mut r).unwrap();
    let has = |r: &Rig| rows(r).contains(&(2, 1, None));
    assert!(has(&r) && !rows(&r).iter().any(|row| row.0 == 0));
    fill(&mut r, 50);
    r.now_ms += 500;
    clean(&mut r).unwrap();
    assert!(has(&r), "half a second later");
    fill(&mut r, 50);
    r.now_ms += 600;
    clean(&mut r).unwrap();
    assert!(!has(&r) && rows(&r)[0].1 == 2, "its time is over");
    wrong::set(Some(Rule::TombstoneDroppedEarly), None);
    put(&mut r, &[(2, None)]);
    fill(&mut r, 50);
    clean(&mut r).unwrap();
    wrong::set(None, None);
    assert!(!rows(&r).iter().any(|row| row.1 == 2), "nothing but this rule keeps it");
}

/// A transaction of two records, and its marker.
fn transaction(r: &mut Rig, producer: i64, commits: bool, key: u8) {
    let b = BatchBuilder::new(Codec::None).producer(producer, 0, 0).transactional();
    let first_offset = append(r, b, &[(key, Some(key)), (key + 1, Some(key))]);
    let marker = protocol::records::Marker { is_commit: commits, coordinator_epoch: 0 };
    let bytes = marker.batch(producer, 0, r.now_ms).unwrap();
    let h = BatchHeader::read(&bytes).unwrap();
    let last_offset = r.log.append(&bytes, &h, r.epoch, r.now_ms).unwrap().base_offset;
    if !commits {
        let last_stable = last_offset + 1;
        r.log.note_aborted(AbortedTxn { producer_id: producer, first_offset, last_offset, last_stable });
    }
    r.upkeep();
}

fn markers(r: &Rig) -> usize {
    let mut n = 0;
    walk(&r.reader(), (0, r.log.end()), &|| true, |f| {
        n += usize::from(f.h.is_control());
        Ok(true)
    })
    .unwrap();
    n
}

fn with_transactions() -> Rig {
    let mut r = Rig::new();
    transaction(&mut r, 7, false, 10);
    transaction(&mut r, 7, true, 20);
    transaction(&mut r, 8, true, 20);
    fill(&mut r, 50);
    r
}

#[test]
fn aborted_records_go_and_markers_after_them() {
    let mut r = with_transactions();
    let all = rows(&r);
    assert!(!all.iter().any(|row| row.1 < 20), "readers of committed records never saw them");
    wrong::set(Some(Rule::AbortedRowsInLake), None);
    let shown = rows(&r);
    wrong::set(None, None);
    assert!(shown.iter().any(|row| row.1 < 20), "nothing but this rule hides them");
    let done = clean(&mut r).unwrap();
    assert_eq!(rows(&r), expected(&all, done.to));
    assert_eq!(markers(&r), 3);
    fill(&mut r, 50);
    r.now_ms += 2_000;
    clean(&mut r).unwrap();
    assert_eq!(markers(&r), 1, "of the one whose records are the newest");
    // Without the knowledge of what was aborted its records would be shown.
    let mut r = with_transactions();
    wrong::set(Some(Rule::AbortedRangeDropped), None);
    clean(&mut r).unwrap();
    wrong::set(None, None);
    assert!(rows(&r).iter().any(|row| row.1 < 20), "the records of an aborted transaction came back");
}

#[test]
fn a_producers_last_batch_stays_if_only_empty() {
    let last_of = |rule| {
        let mut r = Rig::new();
        append(&mut r, BatchBuilder::new(Codec::None).producer(7, 0, 0), &[(1, Some(1)), (1, Some(2))]);
        let last = append(&mut r, BatchBuilder::new(Codec::None).producer(7, 0, 2), &[(1, Some(3))]);
        fill(&mut r, 1);
        wrong::set(rule, None);
        clean_with(&mut r, C, &[(7, last)], 1 << 20).unwrap();
        wrong::set(None, None);
        let found = r.reader().batch_at(last, r.log.end()).unwrap().unwrap().header;
        (found.producer_id, found.last_sequence(), found.records_count)
    };
    assert_eq!(last_of(None), (7, 2, 0));
    assert_eq!(last_of(Some(Rule::LastBatchCleaned)).0, -1);
}

/// The point is on disk before the first segment is exchanged, and a crash comes between.
#[test]
fn what_was_aborted_stays_so_where_compaction_has_not_come() {
    let mut r = with_transactions();
    let all = rows(&r);
    let aborted = r.reader().aborted(0, r.log.end()).unwrap();
    assert_eq!(aborted.len(), 1);
    let begun = merge::Point { cleaned_to: 0, whole_from: r.log.end() };
    merge::save_point(&crate::RealDisk, &r.folder(), begun).unwrap();
    // The checkpoint record has what the segment's own file lacks.
    for name in std::fs::read_dir(r.folder()).unwrap().map(|f| f.unwrap().path()) {
        if name.extension().is_some_and(|e| e == "txnindex") {
            std::fs::remove_file(name).unwrap();
        }
    }
    r.reopen(None);
    let gone = AbortedTxn { producer_id: 9, first_offset: 3, last_offset: 4, last_stable: 5 };
    r.log.replay_aborted(&[aborted[0], gone]).unwrap();
    assert_eq!(rows(&r), all);
    assert_eq!(
        r.reader().aborted(0, r.log.end()).unwrap(),
        aborted,
        "nobody is told of one without a marker"
    );
}

/// The cleaner leaves a damaged log alone until the next start.
#[test]
fn a_want_of_descriptors_is_no_damage() {
    let short = || std::io::Error::from_raw_os_error(libc::EMFILE);
    assert!(matches!(of_read(LogError::Io(short())), LogError::Io(_)));
    let broken = std::io::Error::from_raw_os_error(libc::EIO);
    assert!(matches!(of_read(LogError::Io(broken)), LogError::Corrupt(_)));
}

fn begin(r: &mut Rig) -> Cleaning<crate::RealDisk> {
    let i = CleanInput { now_ms: r.now_ms, below: r.log.end(), cleaned_to: 0, log_start: 0 };
    r.log.plan_clean(&i, &C, BTreeMap::new, 1 << 20).unwrap()
}

#[test]
fn retention_waits_for_a_compaction() {
    let mut r = filled();
    let cleaning = begin(&mut r);
    let first_end = r.log.reader().read().segments[1].base;
    r.log.advance_start(first_end);
    assert!(r.log.detach(1).is_empty(), "it is being written anew, and would come back");
    drop(cleaning);
    r.log.end_clean(None);
    assert_eq!(r.log.detach(1).len(), 1);
}

#[test]
fn who_reads_while_segments_are_exchanged_reads_again() {
    let mut r = filled();
    let mut cleaning = begin(&mut r);
    cleaning.read_keys(&|| true).unwrap();
    let e = cleaning.next_exchange(&|| true).unwrap().expect("there is something to compact");
    let (reader, mut passes) = (r.reader(), 0);
    let read = || {
        passes += 1;
        if passes == 1 {
            r.log.exchange(&e);
        }
        Ok::<(), LogError>(())
    };
    reader.steadily(read).unwrap();
    assert_eq!(passes, 2, "records from before and what was known of them after");
}

#[test]
fn what_was_known_of_aborted_records_goes_with_them() {
    let mut r = with_transactions();
    let files = |r: &Rig| {
        let names = crate::RealDisk.list(&r.folder()).unwrap();
        names.iter().filter(|n| n.ends_with(".txnindex")).count()
    };
    assert!(files(&r) > 0);
    clean(&mut r).unwrap();
    assert_eq!(files(&r), 0);
    r.reopen(None);
    assert!(r.reader().aborted(0, r.log.end()).unwrap().is_empty(), "markers would stay for ever");
}
