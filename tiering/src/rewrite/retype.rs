//! Rewrites a data file with other typed columns, for records that have left the log.
//!
//! Invariants:
//! - The new files have the old one's rows in the same order, except those that do not parse and that `lake.bad.records` removes.
//! - A file without raw values (`lake.format=typed`) cannot be decoded again and is left unchanged.
//! - Nothing is committed.
//!
//! Called by the rebuild of a table, on a thread of its own.

use crate::columns::{ColumnSource, Columns, RowShaper};
use crate::footer::Provenance;
use crate::layout::OrderedFileName;
use crate::pool::StopFlag;
use crate::rewrite::compact::{BATCH_ROWS, INPUT_BYTES_MAX};
use crate::rewrite::dropped_records;
use crate::schema;
use crate::store::{Store, StoreError};
use crate::write::convert::{AttemptedPaths, ConversionRange, ConvertError, ConvertedRange, RangeConverter};
use crate::write::parquet::batch_rows;
use crate::write::rows::RecordRows;
use crate::write::shared::{self, PartitionSpan};
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::errors::ParquetError;
use ::parquet::file::reader::ChunkReader;
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_schema::ArrowError;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub enum RetypeError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, #[source] ParquetError),
    #[error("{0}: {1}")]
    Arrow(String, #[source] ArrowError),
    #[error("{0} has other columns than every table of a topic")]
    Columns(String),
    #[error("{0}")]
    Convert(#[from] ConvertError),
}

/// Rewrites the file's rows that are in `range`, which ends where the file, or its part for this partition, ends. Returns `None`
/// if the file has no raw values. `columns` are all typed columns of the table, and `shaper` decodes values into the
/// new ones. `attempts` collects the paths that may exist in the store afterwards, even after a failure.
pub async fn retype<S: ColumnSource>(
    range: &ConversionRange,
    path: &str,
    columns: &Columns,
    shaper: RowShaper<S>,
    store: &Arc<Store>,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<Option<ConvertedRange>, RetypeError> {
    let name = OrderedFileName::parse(path).ok_or_else(|| StoreError::NotOurs(path.to_string()))?;
    let conversion = RangeConverter::new(range, shaper, store, attempts);
    let rest_column = columns.rest().map(|column| column.name.as_str());
    let job = RetypeJob { path, name, range, rest_column, stop };

    match store.local_path(path) {
        Some(local) => {
            let source = std::fs::File::open(&local).map_err(|source| match source.kind() {
                std::io::ErrorKind::NotFound => RetypeError::Gone(path.to_string()),
                _ => StoreError::Io { path: path.to_string(), source }.into(),
            })?;
            job.run(source, conversion).await
        }
        None => {
            let bytes = store.get(path, INPUT_BYTES_MAX).await?;
            let bytes = bytes.ok_or_else(|| RetypeError::Gone(path.to_string()))?;
            job.run(bytes, conversion).await
        }
    }
}

struct RetypeJob<'a> {
    path: &'a str,
    name: OrderedFileName,
    range: &'a ConversionRange,
    /// The name of the column that only files without raw values have.
    rest_column: Option<&'a str>,
    stop: &'a StopFlag,
}

impl RetypeJob<'_> {
    /// Feeds the file's rows of the range to `conversion`; `None` if the file has no raw values.
    async fn run<T: ChunkReader + 'static, S: ColumnSource>(
        &self,
        input: T,
        mut conversion: RangeConverter<'_, S>,
    ) -> Result<Option<ConvertedRange>, RetypeError> {
        let broken = |error: ParquetError| RetypeError::Parquet(self.path.to_string(), error);
        let mut builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(broken)?;
        if self.rest_column.is_some_and(|name| builder.schema().column_with_name(name).is_some()) {
            return Ok(None);
        }

        let footer = builder.metadata();
        // The new files take over the old one's append day, its count of dropped bad records, and the schemas in its footer.
        conversion.begin_file(self.name.day, dropped_records(footer), Provenance::from_footer(footer));
        let batch_size = batch_rows(footer, BATCH_ROWS);
        // A shared file has rows of several partitions, and its footer tells which rows are whose.
        if self.name.is_shared() {
            let spans = shared::spans_of_footer(footer).unwrap_or_default();
            builder = builder
                .with_row_selection(shared::select_span_rows(&spans, |span| self.overlaps_range(span)));
        }

        for batch in builder.with_batch_size(batch_size).build().map_err(broken)? {
            if self.stop.is_set() {
                return Err(ConvertError::Stopped.into());
            }
            let batch = batch.map_err(|error| RetypeError::Arrow(self.path.to_string(), error))?;
            let batch = self.skip_rows_before_range(batch);
            if batch.num_rows() == 0 {
                continue;
            }

            let rows =
                RecordRows::of_file(&batch).ok_or_else(|| RetypeError::Columns(self.path.to_string()))?;
            conversion.add_rows(rows).await?;
        }

        // The range may end with offsets that have no rows, such as those of transaction markers.
        conversion.cover(self.range.to);
        Ok(Some(conversion.finish().await?))
    }

    fn overlaps_range(&self, span: &PartitionSpan) -> bool {
        span.partition == self.range.id.partition.0
            && span.base < self.range.to
            && self.range.start < span.end
    }

    fn skip_rows_before_range(&self, batch: RecordBatch) -> RecordBatch {
        let offsets =
            batch.column_by_name(schema::OFFSET).and_then(|column| column.as_primitive_opt::<Int64Type>());
        let Some(offsets) = offsets else { return batch };

        let skipped = offsets.values().partition_point(|offset| *offset < self.range.start);
        if skipped == 0 { batch } else { batch.slice(skipped, batch.num_rows() - skipped) }
    }
}
