//! Infers types again for columns that got their type under other settings.
//!
//! A *path* is the keys that lead to a value, and a *sort* is a class of values, finer than a type. A column gets another type
//! through an *heir*: a new column that names it in `after`, and takes its name once older rows are backfilled.
//!
//! Invariants:
//! - A column changes its type only if the new type holds every value in the table.
//! - Types that the user named stay.
//!
//! Called by the rebuild of a table.

use super::decide::{self, ColumnType, InferenceOptions};
use super::decode::json::CsvFormat;
use super::format::{Format, ValueFormat};
use super::kind::ColumnKind;
use super::list::{Column, ColumnRole, Columns, EVERY_KEY, NewColumn};
use super::notes::AMBIGUOUS;
use super::observed::{ObservedValues, SortCounts, ValueSort};
use super::revise::heir_of;
use crate::footer::Provenance;
use crate::rewrite::compact::BATCH_ROWS;
use crate::schema;
use arrow_array::cast::AsArray;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::errors::ParquetError;
use std::collections::BTreeSet;

pub type ValuePaths = BTreeSet<Vec<String>>;

/// The columns whose type the broker may choose.
fn retypable_columns(format: &Format, all: &Columns) -> Vec<Column> {
    let mut retypable = Vec::new();
    // The type is fixed by `lake.columns` (`is_asked`, which `marked` sets), by a schema (`is_declared`) or by a partition spec
    // (`keeps_type`). A `Plain` column has its path's name, and one whose path ends in `EVERY_KEY` holds whole objects.
    for column in format.marked(all).living_roots() {
        let is_inferred = column.role == ColumnRole::Plain && !column.is_asked && !column.is_declared;
        let is_scalar = column.path.last().is_some_and(|key| key != EVERY_KEY) && !column.kind.is_container();
        if !is_inferred || !is_scalar || column.keeps_type {
            continue;
        }

        let has_heir = all.living().any(|heir| heir.takes_name && heir.after == Some(column.id));
        if !has_heir {
            retypable.push(column.clone());
        }
    }
    retypable
}

/// Whether the column holds dates or times although the format infers none.
fn is_unwanted_date(format: &Format, column: &Column) -> bool {
    !format.dates && matches!(column.kind, ColumnKind::Date | ColumnKind::Timestamptz)
}

/// Whether the topic has changed to CSV, from CSV, or to another CSV format since a file was written.
fn has_csv_format_changed(file: &Provenance, format: &Format) -> bool {
    match (&file.format, &format.value) {
        (Some(ValueFormat::Csv(written)), ValueFormat::Csv(current)) => {
            // A file of Lipno's format version 1 does not say whether its delimiter was set.
            let delimiter = if file.has_v1_rules { current.delimiter } else { written.delimiter };
            *current != CsvFormat { delimiter, ..written.clone() }
        }
        (Some(ValueFormat::Csv(_)), _) | (Some(_), ValueFormat::Csv(_)) => true,
        _ => false,
    }
}

/// The paths whose columns this data file filled under settings that differ from `format`.
pub fn outdated_paths(format: &Format, all: &Columns, file: Bytes) -> Result<ValuePaths, ParquetError> {
    let provenance = Provenance::from_footer(ParquetRecordBatchReaderBuilder::try_new(file)?.metadata());
    let has_format_changed = has_csv_format_changed(&provenance, format);
    // Here `is_asked` and `is_inexact` come from the footer: the user named the type then, or older rules filled the column.
    let as_written = provenance.columns(retypable_columns(format, all).into_iter());

    let mut paths = ValuePaths::new();
    for column in as_written.living() {
        // While older brokers hold the format back, new files follow those rules, too.
        let had_older_rules = column.is_inexact && !format.is_held_back;
        if has_format_changed || column.is_asked || had_older_rules || is_unwanted_date(format, column) {
            paths.insert(column.path.clone());
        }
    }
    Ok(paths)
}

/// Counts the sorts of values that a data file's raw values have at these paths.
pub fn count_sorts(format: &Format, paths: &ValuePaths, file: Bytes) -> Result<ObservedValues, ParquetError> {
    let mut observed = ObservedValues::default();

    // A decoder counts the values that no column takes, so this one gets no columns.
    let Some(mut decoder) = format.decoder(&Columns::default()) else { return Ok(observed) };
    for path in paths {
        decoder.tree.track_path(path);
    }
    let mut decoder = decoder.ignoring_unknown_keys();

    let builder = ParquetRecordBatchReaderBuilder::try_new(file)?;
    let only_values =
        ProjectionMask::roots(builder.parquet_schema(), [builder.schema().index_of(schema::VALUE)?]);
    let batch_rows = crate::write::parquet::batch_rows(builder.metadata(), BATCH_ROWS);
    for batch in builder.with_projection(only_values).with_batch_size(batch_rows).build()? {
        let batch = batch?;
        let values = batch
            .column_by_name(schema::VALUE)
            .and_then(|array| array.as_binary_opt::<i32>())
            .ok_or_else(|| ParquetError::General("it has no values".into()))?;
        decoder.decode(values, |_| true);
        observed.add(decoder.finish()?.unfit);
    }

    observed.seen.retain(|seen| paths.contains(&seen.path));
    Ok(observed)
}

/// Replacement columns for those that need another type. `observed` covers all of their values.
pub fn retyped(format: &Format, all: &Columns, observed: &ObservedValues) -> Vec<NewColumn> {
    // `None`: the names of the top-level columns, which have no parent.
    let mut names = all.taken_names(None);
    let options = format.options(all);

    let mut heirs = Vec::new();
    for column in retypable_columns(format, all) {
        if let Some(seen) = observed.seen.iter().find(|seen| seen.path == column.path)
            && let Some(new_type) = better_type(format, &column, &seen.counts, options)
        {
            heirs.push(heir_of(&column, new_type, &mut names));
        }
    }
    heirs
}

/// The type that a column with these values should have instead of its own, if any.
fn better_type(
    format: &Format,
    column: &Column,
    counts: &SortCounts,
    options: InferenceOptions,
) -> Option<ColumnType> {
    let choice = decide::first_type(counts, options);
    // `first_type` is what a new column would get; `needs_text` says that this does not hold all values. It ignores
    // objects and bare words such as `NaN`.
    let only_text_holds_all = choice.needs_text || counts.sum(&[ValueSort::Object, ValueSort::Word]) > 0;
    let new_type = if only_text_holds_all { ColumnType::text() } else { choice.column_type };

    let may_change_kind = match column.kind {
        // Keep a numeric column that has any numbers, because queries may sum them.
        kind if kind.is_number() => decide::count_numbers(counts, options) == 0,
        ColumnKind::String => true,
        _ => is_unwanted_date(format, column),
    };
    let changes_kind = may_change_kind && new_type.kind != column.kind;

    let changes_decimal_mark = column.kind.is_number()
        && new_type.reading.mark.is_some_and(|mark| Some(mark) != column.reading.mark);
    // `AMBIGUOUS` are CSV fields such as `1,200`, whose number depends on the mark.
    let changes_meaning = changes_decimal_mark && counts.sum(&AMBIGUOUS) > 0;

    (changes_kind || changes_meaning).then_some(new_type)
}
