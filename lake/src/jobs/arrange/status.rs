//! What waits to be arranged in a table, and what its owner should know. The table's owner finds it out with each step.
//!
//! To *arrange* is to rewrite a table's *ordered* files, which are sorted by Kafka partition and offset, by the user's partitions
//! and sort order. The table `<table>_log` has ordered *copies* of arranged rows, without the typed columns. A table's *owner* is
//! the one broker that maintains it.

use crate::table::columns;
use crate::table::job::TableJob;
use lipno_broker::config::topic::TopicConfig;
use metadata::LakeTable;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Damaged};
use tiering::arrange::plan::{self, FilesByLayout};
use tiering::columns::{Column, ColumnRole, Columns};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::{SPEC_ID, id_by_name};

/// How far a table is partitioned and sorted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ArrangeStatus {
    /// The table's version that the numbers are of.
    pub version: u64,
    /// The ordered files, if the topic's configs ask for arranging.
    pub waiting_files: usize,
    pub waiting_bytes: i64,
    /// Why they are not arranged, unless they are simply not due yet.
    pub waits_because: Option<String>,
    /// `waits_because` names a rebuild. Only the table's owner knows this.
    #[serde(skip)]
    pub waits_for_rebuild: bool,
    pub arranged_files: usize,
    pub arranged_bytes: i64,
    /// Partitions of the current spec that have files.
    pub partitions: usize,
    /// Rows that were arranged for the current spec, and whose partitions got no files of their own.
    pub rest_rows: i64,
    /// The size of `<table>_log`.
    pub log_bytes: i64,
    /// By partition column: the rows in which it is null, because the value does not fit its type.
    pub unfit_rows: BTreeMap<String, u64>,
    pub warnings: Vec<String>,
}

/// The status of each arranged table that this broker owns.
pub(crate) type ArrangeStatuses = Mutex<BTreeMap<TopicId, ArrangeStatus>>;

/// The count of unfit rows by column id and by file, because it takes a read of the file.
pub(super) type UnfitCounts = BTreeMap<(i32, String), u64>;

fn bytes(files: &[DataFile]) -> i64 {
    files.iter().map(|file| file.bytes).sum()
}

impl ArrangeStatus {
    /// Stops naming a rebuild as the obstacle once it has ended, because its command returns before the owner looks again.
    pub(crate) fn without_ended_rebuild(mut self, table: Option<&LakeTable>) -> ArrangeStatus {
        let has_rebuild = table.is_some_and(|table| table.rebuild.is_some());
        if !has_rebuild && self.waits_for_rebuild {
            self.waits_because = None;
        }
        self
    }

    /// Counts a table's files. `spec_id` is its current partition spec.
    pub(super) fn of(
        table: &LakeTable,
        config: &TopicConfig,
        files: &FilesByLayout,
        spec_id: i32,
    ) -> ArrangeStatus {
        let waiting = if config.lake_layout.is_empty() { &[][..] } else { &files.ordered };
        // `plan::spec_id` is the spec that a file was written for, even if the file has no partition values.
        // `SPEC_ID` is the built-in spec, which has none of the user's partitions.
        let in_current_spec =
            || files.arranged.iter().filter(|file| spec_id != SPEC_ID && plan::spec_id(file) == spec_id);
        let partitions: BTreeSet<_> =
            in_current_spec().filter_map(|file| Some(&file.partition.as_ref()?.values)).collect();

        // A file without partition values has the rest: the rows of all partitions that got no files of their own.
        let rest_rows = in_current_spec().filter(|file| file.partition.is_none()).map(|file| file.rows).sum();
        let too_many = (rest_rows > 0).then(|| {
            format!(
                "{rest_rows} rows share files with other partitions, because a day had more of them than lake.partition.max allowed then, or \
                 a value is longer than 256 bytes or one that DuckDB would not find, such as a time before 1970. Use \
                 bucket(16, COLUMN) or a coarser transform in lake.partition.by; lipno lake rebuild applies a change to these rows"
            )
        });

        ArrangeStatus {
            version: table.version,
            waiting_files: waiting.len(),
            waiting_bytes: bytes(waiting),
            arranged_files: files.arranged.len(),
            arranged_bytes: bytes(&files.arranged),
            partitions: partitions.len(),
            rest_rows,
            log_bytes: bytes(&files.log),
            warnings: too_many.into_iter().collect(),
            ..ArrangeStatus::default()
        }
    }
}

/// Advice for a warning: what is left to do until a column can get another type. It keeps its type for as long as one
/// of the table's partition specs names it (`keeps_type`).
fn cure(table_columns: &Columns, column: &Column, config: &TopicConfig, files: &FilesByLayout) -> String {
    let specs = files.arranged.iter().filter_map(|file| Some(&file.partition.as_ref()?.spec));
    let has_files = specs.flat_map(|spec| &spec.fields).any(|field| field.source == column.id);

    let first = if config.lake_layout.partitions_by(table_columns, column.id) {
        format!(
            "To change its type, take {} out of lake.partition.by, run lipno lake rebuild, and name the type in lake.columns",
            column.name
        )
    } else if has_files {
        "Another type in lake.columns needs one run of lipno lake rebuild".into()
    } else {
        "The current snapshot has no such files".into()
    };
    format!(
        "{first}. The type applies with new records or a further rebuild, once the snapshots with such files have expired \
         (see lake.snapshots.min)"
    )
}

/// Says where the unfit values can still be read: in the text column of the same field, or else in the raw value.
fn unfit_warning(table_columns: &Columns, column: &Column, count: u64, cure: &str) -> String {
    let text =
        table_columns.living().find(|other| other.role == ColumnRole::Text && other.path == column.path);
    format!(
        "{} is null in {count} rows whose values do not fit its type {}, which it keeps because files are partitioned by it; the values \
         are in {}. {cure}",
        column.name,
        column.kind,
        text.map_or("kafka_value", |text| &text.name),
    )
}

/// Warns of partition columns, whose types are fixed: of values that do not fit them, and of configs that cannot apply.
/// `known` caches the counts; those of files that have left the table are dropped.
pub(super) async fn add_unfit(
    status: &mut ArrangeStatus,
    job: &TableJob<'_>,
    table: &LakeTable,
    config: &TopicConfig,
    files: &FilesByLayout,
    known: &mut UnfitCounts,
) -> Result<(), LakeError> {
    let table_columns = columns::of_table(table);
    let error_column = id_by_name(tiering::schema::ERROR);
    let mut earlier_counts = std::mem::take(known);

    for column in table_columns.roots().filter(|column| column.keeps_type) {
        // An unfit value leaves a null here and a reason in the error column, so only a file with both is read.
        let may_have = |file: &&DataFile| {
            file.null_counts.get(&error_column) != Some(&file.rows)
                && file.null_counts.get(&column.id) > Some(&0)
        };
        let mut count = 0;
        for file in files.ordered.iter().chain(&files.arranged).filter(may_have) {
            let key = (column.id, file.path.clone());
            let in_file = match earlier_counts.remove(&key) {
                Some(cached) => cached,
                None => match tiering::arrange::count_unfit(&job.store, file, column).await {
                    // Arranging and `verify` report such a file.
                    Err(Damaged(_)) => continue,
                    counted => counted?,
                },
            };
            known.insert(key, in_file);
            count += in_file;
        }

        if count > 0 {
            status.unfit_rows.insert(column.name.clone(), count);
            status.warnings.push(unfit_warning(
                &table_columns,
                column,
                count,
                &cure(&table_columns, column, config, files),
            ));
        }
    }

    // These are the partition columns for which `lake.columns` names another type or unit of time.
    for column in config.lake_format.overruled(&table_columns) {
        let unit = if column.kind.is_timestamp() || column.reading.unit.is_some() {
            " and keeps its unit,"
        } else {
            ""
        };
        status.warnings.push(format!(
            "lake.columns does not apply to {}, which stays {}{unit} because files are partitioned by it. {}",
            column.name,
            column.kind,
            cure(&table_columns, column, config, files)
        ));
    }
    Ok(())
}
