//! Histories of tables over days, judged as readers judge them: by the log, and along the chain.

use super::super::metadata::{Append, ROOT};
use super::*;
use crate::columns::{Column, Columns, Kind};

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;

fn table() -> TableMetadata {
    TableMetadata::new("0a1b2c3d-0000-4000-8000-000000000001", "file:///lake/lipno/t", 1_000, "t", "id")
}

fn append(n: i64, now_ms: i64) -> Append {
    // Ids as long as real ones.
    let snapshot_id = i64::MAX / 2 + n;
    Append {
        snapshot_id,
        now_ms,
        manifest_list: format!(
            "file:///lake/lipno/t/metadata/snap-{snapshot_id}-0a1b2c3d-0000-4000-8000-000000000001.avro"
        ),
        files: 1,
        rows: 10,
        bytes: 100,
        offsets: BTreeMap::from([(0, n * 10), (7, 3)]),
        ..Append::default()
    }
}

const AT: Option<&str> = Some("file:///lake/lipno/t/metadata/00001-0a1b2c3d.json");

/// What the committer does when a cut is due; the length of the metadata.
fn cut(t: &mut TableMetadata, keep: &Retention) -> usize {
    let (bytes, due) = t.to_bytes_within(keep).unwrap();
    let Some(due) = due else { return bytes.len() };
    let old = t.snapshots.iter().find(|s| s.snapshot_id == due.at).unwrap().clone();
    let summary = [("operation", "append"), ("total-records", "1000000"), (ROOT, "1")];
    let root = Snapshot {
        snapshot_id: old.snapshot_id ^ (1 << 61),
        parent_snapshot_id: None,
        summary: summary.map(|(k, v)| (k.to_string(), v.to_string())).into(),
        ..old
    };
    t.expire(t.last_updated_ms, keep, Some((&due, Some(&Begin { root, last: None }))));
    let (bytes, due) = t.to_bytes_within(keep).unwrap();
    assert_eq!(due, None, "once is enough");
    bytes.len()
}

/// Commits at these intervals for so long, with the largest metadata that a commit left.
fn history(every_ms: i64, for_ms: i64, looks: i64) -> (TableMetadata, usize) {
    let (mut t, keep, mut largest) = (table(), Retention::default(), 0);
    for n in 1..=for_ms / every_ms {
        t = t.append(&append(n, n * every_ms), AT, &keep);
        // Every commit does; fewer are enough here.
        if n % looks == 0 {
            largest = largest.max(cut(&mut t, &keep));
        }
    }
    (t, largest)
}

/// The snapshot that readers take for a time: the newest entry of the log at or before it, which must exist.
fn as_of(t: &TableMetadata, ms: i64) -> Option<&Snapshot> {
    let id = t.snapshot_log.iter().rfind(|l| l.timestamp_ms <= ms)?.snapshot_id;
    Some(t.snapshots.iter().find(|s| s.snapshot_id == id).expect("the log names what is there"))
}

#[test]
fn times_of_three_days_are_found_and_readers_of_changes_may_pause_for_one() {
    let (t, largest) = history(MINUTE_MS, 5 * 24 * HOUR_MS, 30);
    assert!(largest < METADATA_BYTES_MAX * 9 / 10, "{largest}");
    let now = t.last_updated_ms;
    // Along the chain, every snapshot of a day and an hour is there.
    let chain = t.chain();
    assert_eq!(chain[0].parent_snapshot_id, None, "the chain has a root");
    assert!(chain[0].is_root() && !chain[1].is_root());
    let young = chain.iter().filter(|s| now - s.timestamp_ms <= 25 * HOUR_MS).count();
    assert_eq!(young, 25 * 60 + 1);
    for minutes in 0..72 * 60 {
        let asked = now - minutes * MINUTE_MS;
        let late = asked - as_of(&t, asked).unwrap().timestamp_ms;
        let is_exact = minutes <= 25 * 60 || (asked + MINUTE_MS) % HOUR_MS == 0;
        assert!(if is_exact { late == 0 } else { late < HOUR_MS }, "{minutes} minutes ago: {late}");
    }
    assert!(t.snapshot_log.windows(2).all(|l| l[0].timestamp_ms <= l[1].timestamp_ms));
    assert_eq!(t.snapshot_log.last().map(|l| l.snapshot_id), t.current_snapshot_id);
}

#[test]
fn commits_of_a_second_each_keep_as_many_as_there_is_room_for() {
    let (t, largest) = history(SECOND_MS, 3 * HOUR_MS, 10);
    assert!(largest > METADATA_BYTES_MAX * 9 / 10 && largest <= METADATA_BYTES_MAX, "{largest}");
    let (now, chain) = (t.last_updated_ms, t.chain());
    assert!(chain[0].is_root());
    // A client whose clock is late still finds a snapshot of its time.
    assert!(now - chain[1].timestamp_ms >= 20 * MINUTE_MS, "{}", now - chain[1].timestamp_ms);
    assert!(chain[1..].windows(2).all(|w| w[1].timestamp_ms - w[0].timestamp_ms == SECOND_MS));
    for minutes in 0..2 * 60 {
        let asked = now - minutes * MINUTE_MS;
        assert!(asked - as_of(&t, asked).unwrap().timestamp_ms < HOUR_MS, "{minutes} minutes ago");
    }
}

#[test]
fn many_partitions_cost_no_history() {
    let (mut t, keep) = (table(), Retention::default());
    let before = |n: i64| (0..10_000).map(|p| (p, 1_000_000 * n)).collect::<BTreeMap<i32, i64>>();
    for n in 1..=300 {
        t = t.append(&Append { offsets: before(n), ..append(n, n * MINUTE_MS) }, AT, &keep);
        if n % 20 == 0 {
            assert!(cut(&mut t, &keep) <= METADATA_BYTES_MAX);
        }
    }
    assert_eq!(t.snapshots.len(), 300);
    assert_eq!(t.offsets().unwrap(), before(300));
}

#[test]
fn schemas_that_keep_changing_take_the_room_of_snapshots() {
    let keep = Retention::default();
    let column = |i: i32| Column {
        id: 100 + i,
        name: format!("a_column_with_a_name_{i}"),
        path: vec![format!("a_column_with_a_name_{i}")],
        kind: Kind::Long,
        ..Column::default()
    };
    let mut t = table();
    for n in 1..=256i64 {
        let columns = Columns::new((0..n as i32).map(column).collect());
        t = t.append(&Append { columns, ..append(n, n * 10_000) }, AT, &keep);
        let bytes = cut(&mut t, &keep);
        assert!(bytes <= METADATA_BYTES_MAX, "{n}: {bytes}");
        assert_eq!(t.chain()[0].parent_snapshot_id, None);
        assert!(t.current_schema().is_some());
    }
    assert!(t.snapshots.len() >= 20, "{}", t.snapshots.len());
}

#[test]
fn a_table_among_very_many_has_a_small_file() {
    let keep = Retention::default().of_one(10_000);
    let mut t = table();
    for n in 1..=3 * 24 * 60 {
        t = t.append(&append(n, n * MINUTE_MS), AT, &keep);
        if n % 5 == 0 {
            assert!(cut(&mut t, &keep) <= 100_000);
        }
    }
    assert!(t.chain().len() >= 60, "{}", t.chain().len());
    assert!(as_of(&t, t.last_updated_ms - 71 * HOUR_MS).is_some());
    assert_eq!(Retention::default().of_one(10), Retention::default());
}

#[test]
fn tables_of_earlier_releases_get_their_log_and_a_root() {
    let keep = Retention::default();
    let mut t = table();
    for n in 1..=200 {
        t = t.append(&append(n, n * 20 * MINUTE_MS), None, &keep);
    }
    // As they left it: all of an hour, the first of each hour, and a log from behind the last that is gone.
    let now = t.last_updated_ms;
    t.snapshots.retain(|s| s.timestamp_ms % HOUR_MS == 0 || now - s.timestamp_ms <= HOUR_MS);
    t.snapshot_log.retain(|l| now - l.timestamp_ms <= HOUR_MS);
    t = t.append(&append(201, 201 * 20 * MINUTE_MS), None, &keep);
    assert!(t.chain()[0].parent_snapshot_id.is_some());
    cut(&mut t, &keep);
    assert!(t.chain()[0].is_root() && t.chain().len() >= 4, "{}", t.chain().len());
    assert_eq!(as_of(&t, now - 30 * HOUR_MS).unwrap().timestamp_ms, (now - 30 * HOUR_MS) / HOUR_MS * HOUR_MS);
}

#[test]
fn few_commits_all_stay_and_the_current_one_always() {
    let keep = Retention::default();
    let mut t = table();
    for n in 1..=20 {
        t = t.append(&append(n, n * 40 * 24 * HOUR_MS), None, &keep);
        cut(&mut t, &keep);
    }
    assert_eq!(t.snapshots.len(), 20, "however old");
    let nothing = Retention { all_ms: 0, min: 0, hourly_ms: 0, ..keep };
    t.expire(i64::MAX, &nothing, None);
    assert_eq!(t.snapshots.iter().map(|s| s.snapshot_id).collect::<Vec<_>>(), [append(20, 0).snapshot_id]);
}

#[test]
fn a_time_that_may_be_asked_for_has_what_was_there_then() {
    let (mut t, keep) = (table(), Retention::default());
    // Thirty commits each night, as a nightly job makes them.
    for n in 0..30 * 10 {
        t = t.append(&append(n, n / 30 * 24 * HOUR_MS + n % 30 * MINUTE_MS + HOUR_MS), AT, &keep);
        cut(&mut t, &keep);
        let now = t.last_updated_ms;
        for hours in 0..=72 {
            let asked = now - hours * HOUR_MS;
            let there = (0..=n).rfind(|m| m / 30 * 24 * HOUR_MS + m % 30 * MINUTE_MS + HOUR_MS <= asked);
            let there = there.unwrap_or(-1);
            let found = as_of(&t, asked).map_or(-1, |s| s.snapshot_id - i64::MAX / 2);
            // Beyond a day it may be the last of an hour before: here those of a night are in one.
            let is_right = found == there || (hours > 25 && found == there / 30 * 30 - 1);
            assert!(is_right, "{n}, {hours} hours ago: {found}, not {there}");
        }
    }
}

#[test]
fn no_two_snapshots_share_a_time_whatever_the_clock_does() {
    let (keep, begin) = (Retention::default(), 1_800_000_000_000);
    // DuckDB sorts the log by time, and leaves equal ones in any order.
    let is_ordered = |t: &TableMetadata| t.snapshot_log.is_sorted_by(|a, b| a.timestamp_ms < b.timestamp_ms);
    let mut t = table();
    for n in 1..=20 {
        t = t.append(&append(n, begin), AT, &keep);
        assert!(is_ordered(&t), "a clock that stands still");
    }
    for back in [30 * SECOND_MS, HOUR_MS] {
        let t = t.clone().append(&append(21, begin - back), AT, &keep);
        assert!(is_ordered(&t), "{back}");
        assert_eq!(as_of(&t, begin - back), t.current(), "{back}");
    }
    t.snapshots.iter_mut().for_each(|s| s.timestamp_ms = begin);
    assert!(
        is_ordered(&t.append(&append(21, begin + MINUTE_MS), AT, &keep)),
        "a table of an earlier release"
    );
}
