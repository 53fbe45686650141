//! Infers types again for columns that got their type under other settings.
//!
//! Invariants:
//! - A column changes its type only if the new type holds every value in the table.
//! - Types that the user named stay.
//!
//! Called by the rebuild of a table.

use super::decide::{self, Type};
use super::decode::json::CsvFormat;
use super::format::{Format, ValueFormat};
use super::kind::Kind;
use super::list::{Column, Columns, EVERY_KEY, NewColumn, Role};
use super::observed::{Observed, Sort};
use super::revise::after;
use super::tree::ROOT;
use crate::footer::Provenance;
use crate::rewrite::compact::BATCH_ROWS;
use crate::schema;
use arrow_array::cast::AsArray;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::errors::ParquetError;
use std::collections::BTreeSet;

pub type Paths = BTreeSet<Vec<String>>;

/// Columns whose type the broker may choose.
fn free(format: &Format, all: &Columns) -> Vec<Column> {
    let has_heir = |c: &Column| all.living().any(|h| h.takes_name && h.after == Some(c.id));
    let is_key = |c: &Column| c.path.last().is_some_and(|k| k != EVERY_KEY);
    let is_free =
        |c: &&Column| c.role == Role::Plain && !c.is_asked && !c.is_declared && is_key(c) && !has_heir(c);
    format
        .marked(all)
        .outer()
        .filter(is_free)
        .filter(|c| !c.kind.is_container() && !c.keeps_type)
        .cloned()
        .collect()
}

fn is_unwanted_date(format: &Format, c: &Column) -> bool {
    !format.dates && matches!(c.kind, Kind::Date | Kind::Timestamptz)
}

/// Paths whose columns this data file filled under settings that differ from `format`.
pub fn outdated(format: &Format, all: &Columns, file: Bytes) -> Result<Paths, ParquetError> {
    let provenance = Provenance::of(ParquetRecordBatchReaderBuilder::try_new(file)?.metadata());
    let is_other = match (&provenance.format, &format.value) {
        (Some(ValueFormat::Csv(then)), ValueFormat::Csv(now)) => {
            // Format version 1 did not say whether its delimiter was set.
            let delimiter = if provenance.is_old { now.delimiter } else { then.delimiter };
            *now != CsvFormat { delimiter, ..then.clone() }
        }
        (Some(ValueFormat::Csv(_)), _) | (Some(_), ValueFormat::Csv(_)) => true,
        _ => false,
    };
    let then = provenance.columns(free(format, all).into_iter());
    let is_outdated = |c: &&Column| {
        is_other || c.is_asked || (c.is_inexact && !format.is_held_back) || is_unwanted_date(format, c)
    };
    Ok(then.living().filter(is_outdated).map(|c| c.path.clone()).collect())
}

/// The sorts of values that a data file has at these paths.
pub fn sorts(format: &Format, paths: &Paths, file: Bytes) -> Result<Observed, ParquetError> {
    let mut out = Observed::default();
    let Some(mut decoder) = format.decoder(&Columns::default()) else { return Ok(out) };
    for path in paths {
        path.iter().fold(ROOT, |at, key| decoder.tree.child(at, key));
    }
    let mut decoder = decoder.closed();
    let builder = ParquetRecordBatchReaderBuilder::try_new(file)?;
    let mask = ProjectionMask::roots(builder.parquet_schema(), [builder.schema().index_of(schema::VALUE)?]);
    let rows = crate::write::parquet::batch_rows(builder.metadata(), BATCH_ROWS);
    for batch in builder.with_projection(mask).with_batch_size(rows).build()? {
        let batch = batch?;
        let values = batch.column_by_name(schema::VALUE).and_then(|a| a.as_binary_opt::<i32>());
        decoder.decode(values.ok_or_else(|| ParquetError::General("it has no values".into()))?, |_| true);
        out.add(decoder.finish()?.unfit);
    }
    out.seen.retain(|s| paths.contains(&s.path));
    Ok(out)
}

/// Replacement columns for those that need another type. `seen` covers all of their values.
pub fn retyped(format: &Format, all: &Columns, seen: &Observed) -> Vec<NewColumn> {
    let (mut names, options) = (all.names(None), format.options(all));
    let one = |c: &Column| {
        let counts = &seen.seen.iter().find(|s| s.path == c.path)?.counts;
        let (new, has_text) = decide::first(counts, options);
        // Only a string column can hold these values.
        let new = if has_text || counts.sum(&[Sort::Object, Sort::Word]) > 0 { Type::default() } else { new };
        let is_wrong = match c.kind {
            // Keep a numeric column that has any numbers, because queries may sum them.
            kind if kind.is_number() => decide::numbers(counts, options) == 0,
            Kind::String => true,
            _ => is_unwanted_date(format, c),
        };
        let turns = c.kind.is_number() && new.reading.mark.is_some_and(|mark| Some(mark) != c.reading.mark);
        ((is_wrong && new.kind != c.kind) || (turns && counts.sum(&super::notes::AMBIGUOUS) > 0))
            .then(|| after(c, new, &mut names))
    };
    free(format, all).iter().filter_map(one).collect()
}
