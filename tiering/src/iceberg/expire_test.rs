//! Histories of tables over days, judged as readers judge them: by the log, and along the chain.

use super::super::metadata::{ROOT, SnapshotAppend};
use super::*;
use crate::columns::{Column, ColumnKind, Columns};

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;

fn new_table() -> TableMetadata {
    TableMetadata::new("0a1b2c3d-0000-4000-8000-000000000001", "file:///lake/lipno/t", 1_000, "t", "id")
}

fn append(n: i64, now_ms: i64) -> SnapshotAppend {
    // Ids as long as real ones.
    let snapshot_id = i64::MAX / 2 + n;
    SnapshotAppend {
        snapshot_id,
        now_ms,
        manifest_list: format!(
            "file:///lake/lipno/t/metadata/snap-{snapshot_id}-0a1b2c3d-0000-4000-8000-000000000001.avro"
        ),
        files: 1,
        rows: 10,
        bytes: 100,
        offsets: BTreeMap::from([(0, n * 10), (7, 3)]),
        ..SnapshotAppend::default()
    }
}

const AT: Option<&str> = Some("file:///lake/lipno/t/metadata/00001-0a1b2c3d.json");

/// What the committer does when a cut is due; the length of the metadata.
fn cut(table: &mut TableMetadata, keep: &SnapshotRetention) -> usize {
    let (bytes, due) = table.to_bytes_within(keep).unwrap();
    let Some(due) = due else { return bytes.len() };
    let old =
        table.snapshots.iter().find(|snapshot| snapshot.snapshot_id == due.snapshot_id).unwrap().clone();
    let summary = [("operation", "append"), ("total-records", "1000000"), (ROOT, "1")];
    let root = Snapshot {
        snapshot_id: old.snapshot_id ^ (1 << 61),
        parent_snapshot_id: None,
        summary: summary.map(|(k, v)| (k.to_string(), v.to_string())).into(),
        ..old
    };
    let applied = AppliedCut { cut: due, start: Some(ChainStart { root, child: None }) };
    table.expire(table.last_updated_ms, keep, Some(&applied));

    let (bytes, due) = table.to_bytes_within(keep).unwrap();
    assert_eq!(due, None, "once is enough");
    bytes.len()
}

/// Commits at these intervals for so long, with the largest metadata that a commit left.
fn history(every_ms: i64, for_ms: i64, looks: i64) -> (TableMetadata, usize) {
    let mut table = new_table();
    let keep = SnapshotRetention::default();
    let mut largest = 0;
    for n in 1..=for_ms / every_ms {
        table = table.append(&append(n, n * every_ms), AT, &keep);
        // Every commit does; fewer are enough here.
        if n % looks == 0 {
            largest = largest.max(cut(&mut table, &keep));
        }
    }
    (table, largest)
}

/// The snapshot that readers take for a time: the newest entry of the log at or before it, which must exist.
fn as_of(table: &TableMetadata, ms: i64) -> Option<&Snapshot> {
    let id = table.snapshot_log.iter().rfind(|entry| entry.timestamp_ms <= ms)?.snapshot_id;
    Some(
        table
            .snapshots
            .iter()
            .find(|snapshot| snapshot.snapshot_id == id)
            .expect("the log names what is there"),
    )
}

#[test]
fn times_of_three_days_are_found_and_readers_of_changes_may_pause_for_one() {
    let (table, largest) = history(MINUTE_MS, 5 * 24 * HOUR_MS, 30);
    assert!(largest < METADATA_BYTES_MAX * 9 / 10, "{largest}");
    let now = table.last_updated_ms;

    // Along the chain, every snapshot of a day and an hour is there.
    let chain = table.chain();
    assert_eq!(chain[0].parent_snapshot_id, None, "the chain has a root");
    assert!(chain[0].is_root() && !chain[1].is_root());
    let young = chain.iter().filter(|snapshot| now - snapshot.timestamp_ms <= 25 * HOUR_MS).count();
    assert_eq!(young, 25 * 60 + 1);
    for minutes in 0..72 * 60 {
        let asked = now - minutes * MINUTE_MS;
        let late = asked - as_of(&table, asked).unwrap().timestamp_ms;
        let is_exact = minutes <= 25 * 60 || (asked + MINUTE_MS) % HOUR_MS == 0;
        assert!(if is_exact { late == 0 } else { late < HOUR_MS }, "{minutes} minutes ago: {late}");
    }
    assert!(table.snapshot_log.windows(2).all(|entry| entry[0].timestamp_ms <= entry[1].timestamp_ms));
    assert_eq!(table.snapshot_log.last().map(|entry| entry.snapshot_id), table.current_snapshot_id);
}

#[test]
fn commits_of_a_second_each_keep_as_many_as_there_is_room_for() {
    let (table, largest) = history(SECOND_MS, 3 * HOUR_MS, 10);
    assert!(largest > METADATA_BYTES_MAX * 9 / 10 && largest <= METADATA_BYTES_MAX, "{largest}");
    let now = table.last_updated_ms;
    let chain = table.chain();
    assert!(chain[0].is_root());

    // A client whose clock is late still finds a snapshot of its time.
    assert!(now - chain[1].timestamp_ms >= 20 * MINUTE_MS, "{}", now - chain[1].timestamp_ms);
    assert!(chain[1..].windows(2).all(|w| w[1].timestamp_ms - w[0].timestamp_ms == SECOND_MS));
    for minutes in 0..2 * 60 {
        let asked = now - minutes * MINUTE_MS;
        assert!(asked - as_of(&table, asked).unwrap().timestamp_ms < HOUR_MS, "{minutes} minutes ago");
    }
}

#[test]
fn many_partitions_cost_no_history() {
    let mut table = new_table();
    let keep = SnapshotRetention::default();
    let before = |n: i64| (0..10_000).map(|p| (p, 1_000_000 * n)).collect::<BTreeMap<i32, i64>>();
    for n in 1..=300 {
        table = table.append(&SnapshotAppend { offsets: before(n), ..append(n, n * MINUTE_MS) }, AT, &keep);
        if n % 20 == 0 {
            assert!(cut(&mut table, &keep) <= METADATA_BYTES_MAX);
        }
    }
    assert_eq!(table.snapshots.len(), 300);
    assert_eq!(table.offsets().unwrap(), before(300));
}

#[test]
fn schemas_that_keep_changing_take_the_room_of_snapshots() {
    let keep = SnapshotRetention::default();
    let column = |i: i32| Column {
        id: 100 + i,
        name: format!("a_column_with_a_name_{i}"),
        path: vec![format!("a_column_with_a_name_{i}")],
        kind: ColumnKind::Long,
        ..Column::default()
    };
    let mut table = new_table();
    for n in 1..=256i64 {
        let columns = Columns::new((0..n as i32).map(column).collect());
        table = table.append(&SnapshotAppend { columns, ..append(n, n * 10_000) }, AT, &keep);
        let bytes = cut(&mut table, &keep);
        assert!(bytes <= METADATA_BYTES_MAX, "{n}: {bytes}");
        assert_eq!(table.chain()[0].parent_snapshot_id, None);
        assert!(table.current_schema().is_some());
    }
    assert!(table.snapshots.len() >= 20, "{}", table.snapshots.len());
}

#[test]
fn a_table_among_very_many_has_a_small_file() {
    let keep = SnapshotRetention::default().shared_among(10_000);
    let mut table = new_table();
    for n in 1..=3 * 24 * 60 {
        table = table.append(&append(n, n * MINUTE_MS), AT, &keep);
        if n % 5 == 0 {
            assert!(cut(&mut table, &keep) <= 100_000);
        }
    }
    assert!(table.chain().len() >= 60, "{}", table.chain().len());
    assert!(as_of(&table, table.last_updated_ms - 71 * HOUR_MS).is_some());
    assert_eq!(SnapshotRetention::default().shared_among(10), SnapshotRetention::default());
}

#[test]
fn tables_of_earlier_releases_get_their_log_and_a_root() {
    let keep = SnapshotRetention::default();
    let mut table = new_table();
    for n in 1..=200 {
        table = table.append(&append(n, n * 20 * MINUTE_MS), None, &keep);
    }

    // As they left it: all of an hour, the first of each hour, and a log from behind the last that is gone.
    let now = table.last_updated_ms;
    table
        .snapshots
        .retain(|snapshot| snapshot.timestamp_ms % HOUR_MS == 0 || now - snapshot.timestamp_ms <= HOUR_MS);
    table.snapshot_log.retain(|entry| now - entry.timestamp_ms <= HOUR_MS);
    table = table.append(&append(201, 201 * 20 * MINUTE_MS), None, &keep);
    assert!(table.chain()[0].parent_snapshot_id.is_some());
    cut(&mut table, &keep);
    assert!(table.chain()[0].is_root() && table.chain().len() >= 4, "{}", table.chain().len());
    assert_eq!(
        as_of(&table, now - 30 * HOUR_MS).unwrap().timestamp_ms,
        (now - 30 * HOUR_MS) / HOUR_MS * HOUR_MS
    );
}

#[test]
fn few_commits_all_stay_and_the_current_one_always() {
    let keep = SnapshotRetention::default();
    let mut table = new_table();
    for n in 1..=20 {
        table = table.append(&append(n, n * 40 * 24 * HOUR_MS), None, &keep);
        cut(&mut table, &keep);
    }
    assert_eq!(table.snapshots.len(), 20, "however old");
    let nothing = SnapshotRetention { all_ms: 0, min_snapshots: 0, hourly_ms: 0, ..keep };
    table.expire(i64::MAX, &nothing, None);
    assert_eq!(
        table.snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect::<Vec<_>>(),
        [append(20, 0).snapshot_id]
    );
}

#[test]
fn a_time_that_may_be_asked_for_has_what_was_there_then() {
    let mut table = new_table();
    let keep = SnapshotRetention::default();

    // Thirty commits each night, as a nightly job makes them.
    for n in 0..30 * 10 {
        table = table.append(&append(n, n / 30 * 24 * HOUR_MS + n % 30 * MINUTE_MS + HOUR_MS), AT, &keep);
        cut(&mut table, &keep);
        let now = table.last_updated_ms;
        for hours in 0..=72 {
            let asked = now - hours * HOUR_MS;
            let there = (0..=n).rfind(|m| m / 30 * 24 * HOUR_MS + m % 30 * MINUTE_MS + HOUR_MS <= asked);
            let there = there.unwrap_or(-1);
            let found = as_of(&table, asked).map_or(-1, |snapshot| snapshot.snapshot_id - i64::MAX / 2);
            // Beyond a day it may be the last of an hour before: here those of a night are in one.
            let is_right = found == there || (hours > 25 && found == there / 30 * 30 - 1);
            assert!(is_right, "{n}, {hours} hours ago: {found}, not {there}");
        }
    }
}

#[test]
fn no_two_snapshots_share_a_time_whatever_the_clock_does() {
    let keep = SnapshotRetention::default();
    let begin = 1_800_000_000_000;

    // DuckDB sorts the log by time, and leaves equal ones in any order.
    let is_ordered =
        |table: &TableMetadata| table.snapshot_log.is_sorted_by(|a, b| a.timestamp_ms < b.timestamp_ms);
    let mut table = new_table();
    for n in 1..=20 {
        table = table.append(&append(n, begin), AT, &keep);
        assert!(is_ordered(&table), "a clock that stands still");
    }
    for back in [30 * SECOND_MS, HOUR_MS] {
        let table = table.clone().append(&append(21, begin - back), AT, &keep);
        assert!(is_ordered(&table), "{back}");
        assert_eq!(as_of(&table, begin - back), table.current_snapshot(), "{back}");
    }

    for snapshot in &mut table.snapshots {
        snapshot.timestamp_ms = begin;
    }
    assert!(
        is_ordered(&table.append(&append(21, begin + MINUTE_MS), AT, &keep)),
        "a table of an earlier release"
    );
}
