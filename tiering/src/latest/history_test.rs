//! Which columns count as dropped when partitions leave the order of changes open, or are read at different paces.

use super::config::StateConfig;
use super::forms::TableName;
use super::history::{SeenChange, ShapeId, SourceHistory};
use super::order::{Clock, LogPosition, Stamp};
use super::{KeyBytes, StateCheckpoint, StateRow};
use std::collections::BTreeSet;
use std::ops::Range;

const NARROW: ShapeId = 1;
const WIDE: ShapeId = 2;

/// The names in each shape. PostgreSQL puts a column that comes back at the end.
const SHAPES: [&[&str]; 5] =
    [&["id", "size"], &["id"], &["id", "note"], &["id", "note", "size"], &["id", "size", "note"]];

fn see(history: &mut SourceHistory, shape: ShapeId, stamp: &Stamp) {
    let names = SHAPES[shape as usize].iter().map(ToString::to_string);
    history.shapes.insert(shape, names.collect());
    history.see(&change_with(shape, stamp), &mut KeyBytes::new());
}

fn change_with(shape: ShapeId, stamp: &Stamp) -> SeenChange<'_> {
    SeenChange {
        table: TableName::default(),
        stamp,
        row: Some(shape),
        has_all_columns: true,
        is_snapshot: false,
        key_schema: None,
    }
}

/// A source table whose changes have neither a log position nor a time of their own.
struct UnorderedTable {
    history: SourceHistory,
    has_exact_times: bool,
    offset: i64,
}

impl UnorderedTable {
    fn new(has_exact_times: bool) -> UnorderedTable {
        UnorderedTable { history: SourceHistory::default(), has_exact_times, offset: 0 }
    }

    fn see(&mut self, shape: ShapeId, partition: i32, sent_ms: i64) {
        self.offset += 1;
        let stamp = Stamp {
            partition,
            offset: self.offset,
            sent_us: sent_ms * 1_000,
            is_sent_exact: self.has_exact_times,
            ..Stamp::default()
        };
        see(&mut self.history, shape, &stamp);
    }

    /// Ends a run, and compares the dropped columns and the shapes whose columns are shown.
    #[track_caller]
    fn expect(&mut self, dropped: &[&str], shown: &[ShapeId]) {
        self.history.settle();
        assert_eq!(Vec::from_iter(self.history.dropped_columns()), dropped);
        assert_eq!(self.history.newest_shapes(), BTreeSet::from_iter(shown.iter().copied()));
    }
}

#[test]
fn a_column_that_comes_in_the_millisecond_of_an_older_change_stays() {
    for wide_partition in [0, 1] {
        let mut table = UnorderedTable::new(true);
        table.see(NARROW, 0, 0);
        table.see(NARROW, 1 - wide_partition, 10);
        table.see(WIDE, wide_partition, 10);

        table.expect(&[], &[WIDE]);
    }
}

#[test]
fn a_column_that_goes_in_the_millisecond_of_an_older_change_is_dropped() {
    for wide_partition in [0, 1] {
        let mut table = UnorderedTable::new(true);
        table.see(WIDE, 0, 0);
        table.see(WIDE, wide_partition, 10);
        table.see(NARROW, 1 - wide_partition, 10);

        table.expect(&["note"], &[NARROW]);
    }
}

/// The column was either added and dropped, or only added, with a late change in the other partition.
fn table_with_a_doubted_column() -> UnorderedTable {
    let mut table = UnorderedTable::new(false);
    table.see(NARROW, 0, 0);
    table.see(WIDE, 1, 100_000);
    table.see(NARROW, 0, 110_000);

    table.expect(&[], &[NARROW, WIDE]);
    table
}

#[test]
fn a_doubted_column_is_dropped_once_a_change_that_is_surely_later_lacks_it() {
    let mut table = table_with_a_doubted_column();

    table.see(NARROW, 0, 150_000);
    table.expect(&[], &[NARROW, WIDE]);

    table.see(NARROW, 0, 200_000);
    table.expect(&["note"], &[NARROW]);
}

#[test]
fn a_doubted_column_stays_if_later_changes_have_it() {
    let mut table = table_with_a_doubted_column();

    table.see(WIDE, 0, 200_000);
    table.expect(&[], &[WIDE]);
}

/// The stamp of a database's change with this number. Each is in a partition of its own.
fn logged(number: usize) -> Stamp {
    let place = number as i64 + 1;
    Stamp {
        partition: number as i32,
        time_us: place,
        clock: Clock::Database,
        sent_us: place,
        log: LogPosition::of_lsn(place),
        ..Stamp::default()
    }
}

/// All lists of four numbers below `end`.
fn lists_of_four(end: usize) -> impl Iterator<Item = [usize; 4]> {
    (0..end.pow(4)).map(move |number| [0, 1, 2, 3].map(|digit| number / end.pow(digit) % end))
}

fn object_with<'a>(names: impl Iterator<Item = &'a &'a str>) -> String {
    let members = Vec::from_iter(names.map(|name| format!("\"{name}\":1")));
    format!("{{{}}}", members.join(","))
}

#[test]
fn rows_lose_the_values_of_dropped_columns_in_whatever_order_runs_read_the_partitions() {
    let orders = Vec::from_iter(lists_of_four(4).filter(|order| BTreeSet::from(*order).len() == 4));

    for shapes in lists_of_four(SHAPES.len()) {
        for order in &orders {
            let mut history = SourceHistory::default();
            for number in *order {
                see(&mut history, shapes[number] as ShapeId, &logged(number));
                history.settle();
            }

            for (number, shape) in shapes.into_iter().enumerate() {
                let sent = object_with(SHAPES[shape].iter());
                let row =
                    StateRow { stamp: logged(number), value: sent.clone().into(), ..StateRow::default() };
                let has_stayed =
                    |name: &&&str| shapes[number..].iter().all(|later| SHAPES[*later].contains(name));

                assert_eq!(
                    history.as_of_today(&row).unwrap_or(sent),
                    object_with(SHAPES[shape].iter().filter(has_stayed)),
                    "change {number} of the shapes {shapes:?}, read in the order {order:?}"
                );
            }
        }
    }
}

#[test]
fn a_former_shape_does_not_drop_its_columns_again_in_later_runs() {
    let mut history = SourceHistory::default();
    for (number, shape) in [WIDE, NARROW].into_iter().enumerate() {
        see(&mut history, shape, &logged(number));
        history.settle();
    }
    let before = history.clone();

    see(&mut history, NARROW, &logged(2));
    history.settle();

    assert!(!history.moves_values_since(&before, |_| true));
}

/// Notes a change that has a shape of its own, with the columns of these numbers.
fn see_columns(history: &mut SourceHistory, stamp: &Stamp, columns: Range<usize>) {
    let shape = stamp.time_us.cast_unsigned();
    history.shapes.insert(shape, columns.map(|number| format!("c{number}")).collect());
    history.see(&change_with(shape, stamp), &mut KeyBytes::new());
}

fn is_beyond_limits(history: &SourceHistory) -> bool {
    history.tables_beyond_limits().next().is_some()
}

/// A table that got one more column in each of so many runs. Its changes have the even numbers.
fn grown_table(runs: usize) -> SourceHistory {
    let mut history = SourceHistory::default();
    for run in 0..runs {
        see_columns(&mut history, &logged(2 * run), 0..run + 2);
        history.settle();
    }
    history
}

#[test]
fn a_drop_that_is_read_late_is_noticed_or_else_reported() {
    for runs in 2..16 {
        let mut history = grown_table(runs);
        assert!(!is_beyond_limits(&history), "{runs} runs that read in order");

        see_columns(&mut history, &logged(1), 1..2);
        history.settle();

        let is_noticed = history.dropped_columns().contains("c0");
        assert_eq!(is_noticed, runs <= 9, "{runs} runs");
        assert_eq!(is_beyond_limits(&history), !is_noticed, "{runs} runs");
    }
}

#[test]
fn a_partition_that_only_lags_behind_the_last_alteration_is_not_reported() {
    let mut history = grown_table(12);
    let former_shape = logged(20).time_us.cast_unsigned();

    history.see(&change_with(former_shape, &logged(21)), &mut KeyBytes::new());
    history.settle();
    assert!(!is_beyond_limits(&history));

    see_columns(&mut history, &logged(19), 1..2);
    history.settle();
    assert!(is_beyond_limits(&history), "a shape that is new");
}

#[test]
fn a_shape_that_finds_no_room_is_reported() {
    let mut history = SourceHistory::default();
    history.shapes.extend((0..4_096).map(|shape| (shape, Vec::new())));

    history.see(&SeenChange { row: None, ..change_with(NARROW, &logged(0)) }, &mut KeyBytes::new());

    assert!(is_beyond_limits(&history));
}

#[test]
fn the_status_tells_of_forgotten_columns_until_a_snapshot_comes() {
    let mut saved = StateCheckpoint::default();
    saved.history = grown_table(12);
    let is_told = |saved: &StateCheckpoint| {
        saved.notes(&StateConfig::default()).hints.iter().any(|hint| hint.contains("changed more often"))
    };

    see_columns(&mut saved.history, &logged(1), 1..2);
    saved.history.settle();
    assert!(is_told(&saved));

    let stamp = logged(100);
    let snapshot = SeenChange { is_snapshot: true, row: None, ..change_with(NARROW, &stamp) };
    saved.history.see(&snapshot, &mut KeyBytes::new());
    saved.history.settle();
    assert!(!is_told(&saved));
}

#[test]
fn too_many_dropped_columns_are_reported() {
    for dropped in [256, 257] {
        let mut history = SourceHistory::default();
        see_columns(&mut history, &logged(0), 0..dropped + 1);
        see_columns(&mut history, &logged(1), 0..1);
        history.settle();

        assert_eq!(is_beyond_limits(&history), dropped > 256);
    }
}

#[test]
fn too_many_shapes_in_a_run_are_reported() {
    for shapes in [256, 257] {
        let mut history = SourceHistory::default();
        for number in 0..shapes {
            see_columns(&mut history, &logged(number), 0..1);
        }
        history.settle();

        assert_eq!(is_beyond_limits(&history), shapes > 256);
    }
}

#[test]
fn source_tables_that_find_no_room_for_former_shapes_report_a_late_change() {
    const TABLES: usize = 600;
    const CHANGES: usize = 5;
    let stamp =
        |table: usize, change: usize| Stamp { source: table as u64 + 1, ..logged(table * CHANGES + change) };
    let mut history = SourceHistory::default();

    // Each has three former shapes and today's, which are more than 2,048 in all.
    for table in 0..TABLES {
        for change in [0, 2, 3, 4] {
            see_columns(&mut history, &stamp(table, change), 0..change + 2);
        }
    }
    history.settle();
    assert!(!is_beyond_limits(&history));

    see_columns(&mut history, &stamp(0, 1), 1..2);
    history.settle();
    assert!(history.dropped_columns().contains("c0") && !is_beyond_limits(&history));

    see_columns(&mut history, &stamp(TABLES - 1, 1), 1..2);
    history.settle();
    assert!(is_beyond_limits(&history));
}
