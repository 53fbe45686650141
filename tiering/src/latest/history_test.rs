//! Which columns count as dropped when two partitions leave the order of changes open.

use super::KeyBytes;
use super::forms::TableName;
use super::history::{SeenChange, ShapeId, SourceHistory};
use super::order::Stamp;
use std::collections::BTreeSet;

const NARROW: ShapeId = 1;
const WIDE: ShapeId = 2;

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
        let names = if shape == WIDE { vec!["id".into(), "note".into()] } else { vec!["id".into()] };
        self.history.shapes.insert(shape, names);

        self.offset += 1;
        let stamp = Stamp {
            partition,
            offset: self.offset,
            sent_us: sent_ms * 1_000,
            is_sent_exact: self.has_exact_times,
            ..Stamp::default()
        };
        let change = SeenChange {
            table: TableName::default(),
            stamp: &stamp,
            row: Some(shape),
            has_all_columns: true,
            is_snapshot: false,
            key_schema: None,
        };
        self.history.see(&change, &mut KeyBytes::new());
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
