//! Rewrites a data file with the columns that it lacks, keeping its rows and their order.
//!
//! This is called a *fill*. A file's *provenance* is what its footer says of how its records were decoded, and the *framing* is
//! the schemas in that. A column is *retired* once another has taken over its name and values, and *living* until then. A file of
//! `lake.format=typed` has no raw values, but `value_rest`, the column with the empty path, for what no other column took.
//!
//! Invariants:
//! - Existing columns are copied page by page, so only the new columns cost work.
//! - New columns are decoded as the conversion would: from the raw values or, in a file without them, from its other columns.
//! - A struct, list or map is written again as a whole if the file lacks any column in it.
//! - Retired columns are left out.
//! - Nothing is committed.
//!
//! Called by table maintenance when a column gets a wider type, on a thread of the pool.

pub(crate) mod json;
mod schemas;
pub(crate) mod splice;
mod values;
mod written;

pub(crate) use schemas::records;

use crate::LakeError;
use crate::columns::learn::TopicSchemaSource;
use crate::columns::{
    Column, ColumnKind, ColumnRole, Columns, Format, Framing, ObservedValues, RecordSide, path,
};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::spec::UNSORTED;
use crate::iceberg::stats;
use crate::pool::StopFlag;
use crate::rewrite::compact::{BATCH_ROWS, INPUT_BYTES_MAX};
use crate::schema;
use crate::store::{PutError, Store, StoreError};
use crate::write::convert::AttemptedPaths;
use crate::write::parquet::{FinishedFile, batch_rows};
use arrow_schema::ArrowError;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::ChunkReader;
use splice::AddedColumns;
use std::sync::Arc;
use values::ColumnFiller;

#[derive(Debug, thiserror::Error)]
pub enum FillError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, #[source] ParquetError),
    #[error("{0}: {1}")]
    Arrow(String, #[source] ArrowError),
    #[error("storing {0}: {1}")]
    Put(String, #[source] PutError),
    #[error("{0}")]
    Schemas(LakeError),
    #[error("the broker is stopping")]
    Stopped,
}

/// The columns that a fill adds to a file, and how their values are decoded.
pub struct FillTarget<'a> {
    /// All columns of the table, retired ones included.
    pub table: &'a Columns,
    /// The columns that the file lacks, as the topic's format fills them.
    pub lacking: Vec<Column>,
    /// How values are read, should the file not say so.
    pub format: &'a Format,
    /// The registry to ask for schemas that the file's footer does not have.
    pub registry: Option<Arc<dyn TopicSchemaSource>>,
}

/// The stored successor of a file that lacked columns.
#[derive(Debug)]
pub struct FillOutput {
    pub file: DataFile,
    /// The values that did not fit the new columns.
    pub unfit: ObservedValues,
}

/// Stores `file` again at `path`, with the columns that it lacks, and reports the values that these cannot hold. The new file is
/// in no snapshot.
pub async fn fill(
    file: &DataFile,
    path: &str,
    target: &FillTarget<'_>,
    store: &Arc<Store>,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<FillOutput, FillError> {
    let source_path = store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))?;
    let job = FillJob { path: &source_path, target, stop };
    let FilledFile { finished, unfit, new_columns } = job.run(store).await?;

    let bytes: usize = finished.parts.iter().map(Bytes::len).sum();
    // A path that is noted here is not removed as an orphan before its commit.
    attempts.lock().push(path.to_string());
    store.put(path, finished.parts).await.map_err(|error| FillError::Put(path.to_string(), error))?;

    let mut new_file = stats::data_file(store.uri(path), file.day, bytes as i64, &finished.footer);
    if file.is_arranged() {
        // The file follows the user's partitions and sort order. But new values may belong into other partitions, and a wider
        // column may sort otherwise.
        if let Some(partition) = &file.partition
            && partition.spec.fields.iter().all(|field| new_columns.by_id(field.source).is_none())
        {
            new_file.partition = Some(partition.clone());
        }
        new_file.order = Some(UNSORTED);
    }
    Ok(FillOutput { file: new_file, unfit })
}

/// What a fill does with `kafka_error` and `kafka_schema_id`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ErrorColumns {
    Keep,
    Rewrite,
}

/// A file with its new columns, not yet stored.
struct FilledFile {
    finished: FinishedFile,
    /// Values that the new columns do not hold.
    unfit: ObservedValues,
    new_columns: Columns,
}

/// The fill of the file at `path`.
struct FillJob<'a> {
    path: &'a str,
    target: &'a FillTarget<'a>,
    stop: &'a StopFlag,
}

impl FillJob<'_> {
    fn parquet_error(&self, error: ParquetError) -> FillError {
        FillError::Parquet(self.path.to_string(), error)
    }

    /// Builds the new file. A local file is read in place, any other is fetched whole.
    async fn run(&self, store: &Store) -> Result<FilledFile, FillError> {
        // `learn_framing` asks the registry for the schemas that the file's records need; `None` keeps the file's own.
        let gone = || FillError::Gone(self.path.to_string());
        match store.local_path(self.path) {
            Some(local) => {
                let file = std::fs::File::open(&local).map_err(|source| match source.kind() {
                    std::io::ErrorKind::NotFound => gone(),
                    _ => StoreError::Io { path: self.path.to_string(), source }.into(),
                })?;
                let reopen =
                    || std::fs::File::open(&local).map_err(|error| ParquetError::External(Box::new(error)));

                let framing =
                    self.learn_framing(reopen().map_err(|error| self.parquet_error(error))?).await?;
                self.rewrite(&file, &reopen, framing)
            }
            None => {
                let bytes = store.get(self.path, INPUT_BYTES_MAX).await?.ok_or_else(gone)?;
                let framing = self.learn_framing(bytes.clone()).await?;
                self.rewrite(&bytes, &|| Ok(bytes.clone()), framing)
            }
        }
    }

    /// Whether the file has all raw values. Only a file without them has `value_rest`.
    fn has_raw_values(&self, footer: &ParquetMetaData) -> bool {
        self.target.table.rest().is_none_or(|rest| !splice::field_ids(footer).contains(&rest.id))
    }

    fn is_retired(&self, column_id: i32) -> bool {
        self.target.table.by_id(column_id).is_some_and(|column| column.is_retired)
    }

    /// The columns that the file lacks and, if its keys or values decode otherwise by the new framing, all columns of those.
    fn columns_to_write(&self, footer: &ParquetMetaData, old: &Framing, new: &Framing) -> Columns {
        let FillTarget { table, format, lacking, .. } = self.target;
        let keys_differ = schemas::differ(old, new, RecordSide::Key);
        let values_differ = self.has_raw_values(footer) && schemas::differ(old, new, RecordSide::Value);

        let mut columns = lacking.clone();
        if keys_differ || values_differ {
            // `active` leaves the columns that the topic's format fills.
            for column in format.active(table).living() {
                let differs = if column.is_key() { keys_differ } else { values_differ };
                if differs && !column.path.is_empty() {
                    columns.push(column.clone());
                }
            }
        }
        // A file gets a struct, list or map only as a whole, so this adds the other columns in it.
        table.trees_of(&columns)
    }

    /// Whether `kafka_error` may change: a new column may add reasons, and those of a retired column must go.
    fn may_change_reasons(&self, footer: &ParquetMetaData, new_columns: &Columns) -> bool {
        // An inexact column follows older rules, which give no reason for a lost value unless the user named its type
        // (`is_asked`).
        let may_add_reasons = new_columns.list().iter().any(|column| column.is_asked || !column.is_inexact);
        let has_retired_column = splice::field_ids(footer).into_iter().any(|id| self.is_retired(id));
        may_add_reasons || (has_retired_column && splice::has_values(footer, schema::ERROR))
    }

    /// All typed columns that the file will have, except `value_rest`.
    fn columns_after_fill(
        &self,
        footer: &ParquetMetaData,
        provenance: &Provenance,
        new_columns: &Columns,
    ) -> Columns {
        let ids_in_file = splice::field_ids(footer);
        let copied = self.target.table.list().iter().filter(|column| {
            ids_in_file.contains(&column.id)
                && !column.is_retired
                && !column.path.is_empty()
                && new_columns.by_id(column.id).is_none()
        });
        // This sets each column's rules of decoding to those that the provenance notes for this file.
        provenance.columns(copied.chain(new_columns.list()).cloned())
    }

    /// Decodes the new columns and joins them with those of `source`, which `reopen` opens again for each row group. Without a
    /// `framing` the file's own is used.
    fn rewrite<T: ChunkReader + 'static>(
        &self,
        source: &T,
        reopen: &dyn Fn() -> Result<T, ParquetError>,
        framing: Option<Framing>,
    ) -> Result<FilledFile, FillError> {
        let broken = |error| self.parquet_error(error);
        let footer = splice::metadata(source).map_err(broken)?;
        let has_raw_values = self.has_raw_values(&footer);
        let mut provenance = Provenance::from_footer(&footer);
        // In such a file, `kafka_error` does not say yet which values fail to parse.
        let was_never_decoded = provenance.is_undecoded();

        let framing = framing.unwrap_or_else(|| provenance.framing.clone());
        let new_columns = self.columns_to_write(&footer, &provenance.framing, &framing);
        provenance.framing = framing;
        provenance.add(new_columns.list(), self.target.format);
        if !has_raw_values {
            // Without raw values, 2026 and "2026" look the same. So a column that the user has made a time or a date (`is_asked`)
            // is listed in `earlier`, and decoded by older rules that treat them alike.
            for column in new_columns.living() {
                if column.is_asked && (column.kind.is_timestamp() || column.kind == ColumnKind::Date) {
                    provenance.earlier.insert(column.id);
                }
            }
        }

        let error_columns = if was_never_decoded || self.may_change_reasons(&footer, &new_columns) {
            ErrorColumns::Rewrite
        } else {
            ErrorColumns::Keep
        };
        // `kafka_error` has the reasons of all columns, so rewriting it takes decoding them all.
        let decoded_columns = match error_columns {
            ErrorColumns::Rewrite => self.columns_after_fill(&footer, &provenance, &new_columns),
            ErrorColumns::Keep => new_columns.clone(),
        };

        let mut added = AddedColumns::new(&new_columns, error_columns).map_err(broken)?;
        let mut filler = ColumnFiller::new(
            &provenance,
            &decoded_columns,
            &new_columns,
            &footer,
            self.target.table,
            error_columns,
        );
        for row_group in 0..footer.num_row_groups() {
            let reader =
                read_needed_columns(reopen().map_err(broken)?, row_group, &filler).map_err(broken)?;
            self.fill_row_group(reader, &mut filler, &mut added)?;
        }

        if !has_raw_values {
            // The footer notes that these were computed from other columns, so their text may be formatted otherwise than it was
            // sent.
            provenance.derived.extend(new_columns.list().iter().map(|column| column.id));
        }
        let finished =
            splice::join(source, &footer, added, |id| self.is_retired(id), &provenance).map_err(broken)?;
        let unfit = only_of_new_columns(filler.unfit, &new_columns);
        Ok(FilledFile { finished, unfit, new_columns })
    }

    fn fill_row_group(
        &self,
        reader: ParquetRecordBatchReader,
        filler: &mut ColumnFiller<'_>,
        added: &mut AddedColumns,
    ) -> Result<(), FillError> {
        let arrow_error = |error| FillError::Arrow(self.path.to_string(), error);
        for batch in reader {
            if self.stop.is_set() {
                return Err(FillError::Stopped);
            }
            let arrays = filler.fill(&batch.map_err(arrow_error)?).map_err(arrow_error)?;
            added.write(arrays).map_err(|error| self.parquet_error(error))?;
        }
        added.end_row_group().map_err(|error| self.parquet_error(error))
    }
}

/// Opens one row group with only the columns that `filler` reads.
fn read_needed_columns<T: ChunkReader + 'static>(
    file: T,
    row_group: usize,
    filler: &ColumnFiller<'_>,
) -> Result<ParquetRecordBatchReader, ParquetError> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(file)?;
    let fields = builder.parquet_schema().root_schema().get_fields();
    let needed = fields.iter().enumerate().filter(|(_, field)| filler.needs(field.get_basic_info().id()));
    let mask = ProjectionMask::roots(builder.parquet_schema(), needed.map(|(position, _)| position));

    let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);
    builder.with_projection(mask).with_row_groups(vec![row_group]).with_batch_size(batch_size).build()
}

/// Narrows the values that columns could not hold to those of the new columns.
fn only_of_new_columns(mut unfit: ObservedValues, new_columns: &Columns) -> ObservedValues {
    // A path has one plain column, which bears its name, and may have extra ones of other types. A value that an extra column
    // cannot hold says nothing about the existing plain one.
    let has_new_plain_column = |path: &[String]| {
        new_columns.living().any(|column| column.role == ColumnRole::Plain && column.path == path)
    };
    // `seen` counts values by path, and an inner path leads into a container. `taken` counts them by column id.
    unfit.seen.retain(|seen| path::is_inner(&seen.path) || has_new_plain_column(&seen.path));
    unfit.taken.retain(|id, _| new_columns.by_id(*id).is_some());
    unfit
}
