//! Which columns count as dropped when partitions leave the order of changes open, or are read at different paces.

use super::forms::TableName;
use super::history::{SeenChange, ShapeId, SourceHistory};
use super::order::{Clock, LogPosition, Stamp};
use super::{KeyBytes, StateRow};
use std::collections::BTreeSet;

const NARROW: ShapeId = 1;
const WIDE: ShapeId = 2;

/// The names in each shape. PostgreSQL puts a column that comes back at the end.
const SHAPES: [&[&str]; 5] =
    [&["id", "size"], &["id"], &["id", "note"], &["id", "note", "size"], &["id", "size", "note"]];

fn see(history: &mut SourceHistory, shape: ShapeId, stamp: &Stamp) {
    let names = SHAPES[shape as usize].iter().map(ToString::to_string);
    history.shapes.insert(shape, names.collect());

    let change = SeenChange {
        table: TableName::default(),
        stamp,
        row: Some(shape),
        has_all_columns: true,
        is_snapshot: false,
        key_schema: None,
    };
    history.see(&change, &mut KeyBytes::new());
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
