//! Gets the schemas that a file's rows name and that its footer lacks, as for rows that were written as bytes.
//!
//! A *framing* has the schemas by which a file's records are decoded, for each *side*: keys and values. `known` are those that
//! were fetched, and `plain` names those that the topic's configs give to bytes without a schema id.
//!
//! Called by `fill`, which adds to a file the columns that it is `lacking`. A file's `Provenance`, in its footer, says
//! how its rows were decoded.

use super::{FillError, FillJob, splice};
use crate::columns::framing::SideSchemas;
use crate::columns::learn::{SchemaLearner, SchemaNeeds};
use crate::columns::{Column, Framing, RecordArrays, RecordSide, SchemaName, ValueFormat};
use crate::footer::Provenance;
use crate::rewrite::compact::BATCH_ROWS;
use crate::schema;
use crate::write::parquet::batch_rows;
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMicrosecondType;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::ChunkReader;

/// The columns that `records` reads.
pub const RECORD_COLUMNS: [&str; 4] = [schema::VALUE, schema::KEY, schema::HEADERS, schema::APPEND_TIME];

/// The rows of a batch as a decoder takes them; `None` if the batch lacks `kafka_value`.
pub fn records(batch: &RecordBatch) -> Option<RecordArrays<'_>> {
    let append_times = batch
        .column_by_name(schema::APPEND_TIME)
        .and_then(|column| column.as_primitive_opt::<TimestampMicrosecondType>());
    Some(RecordArrays {
        values: batch.column_by_name(schema::VALUE)?.as_binary_opt()?,
        keys: batch.column_by_name(schema::KEY).and_then(|column| column.as_binary_opt()),
        headers: batch.column_by_name(schema::HEADERS).and_then(|column| column.as_list_opt()),
        append_us: append_times.map_or(&[], |times| times.values()),
    })
}

/// Reads all records of a file to find the schemas that they need.
fn needed_schemas<T: ChunkReader + 'static>(file: T, framing: &Framing) -> Result<SchemaNeeds, ParquetError> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(file)?;
    let positions = RECORD_COLUMNS.iter().filter_map(|name| builder.schema().index_of(name).ok());
    let mask = ProjectionMask::roots(builder.parquet_schema(), positions);
    let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);

    let mut needs = SchemaNeeds::default();
    for batch in builder.with_projection(mask).with_batch_size(batch_size).build()? {
        if let Some(records) = records(&batch?) {
            needs.add(framing, &records, |_| true);
        }
    }
    Ok(needs)
}

/// Whether a schema is named by its subject without a version.
fn is_latest_version(name: &SchemaName) -> bool {
    matches!(name, SchemaName::Subject(_, None))
}

/// Goes back to the file's own schemas for keys or values whose columns are not written again.
fn revert_to_stored(learned: &mut SideSchemas, stored: &SideSchemas) {
    // A row that has kept its bytes for an unknown field gets that field from the latest version.
    let mut known = stored.known.clone();
    for (name, schema) in &learned.known {
        if is_latest_version(name) && stored.known.contains_key(name) {
            known.insert(name.clone(), schema.clone());
        }
    }

    // `has_unknown` says that rows may name a schema that `known` lacks, as they do once a learned one is dropped.
    let has_unknown = learned.has_unknown || learned.known != known;
    *learned = SideSchemas { has_unknown, known, plain: stored.plain.clone() };
}

impl FillJob<'_> {
    /// The framing, with the registry's schemas, by which the file is to be decoded; `None` if that is its own.
    pub(super) async fn learn_framing<T: ChunkReader + 'static>(
        &self,
        source: T,
    ) -> Result<Option<Framing>, FillError> {
        let table = self.target.table;
        let format = self.target.format;
        let Some(registry) = &self.target.registry else { return Ok(None) };
        // Schemas are of no use if no column was made for one and `lake.columns` (`pinned`) names none.
        if !table.has_declared() && format.pinned.is_none() {
            return Ok(None);
        }

        let footer = splice::metadata(&source).map_err(|error| self.parquet_error(error))?;
        let stored = Provenance::from_footer(&footer);
        let mut framing = self.initial_framing(&footer, &stored);
        let needs = needed_schemas(source, &framing).map_err(|error| self.parquet_error(error))?;
        // A subject's latest version may have changed, so it is asked for again.
        SchemaLearner::new(registry.clone())
            .learn(format, &mut framing, needs, is_latest_version)
            .await
            .map_err(FillError::Schemas)?;

        // Columns of values can be written again only from all of the values, in a format that has schemas.
        let format_has_schemas =
            stored.is_undecoded() || matches!(stored.format, Some(ValueFormat::Json | ValueFormat::Registry));
        for side in RecordSide::BOTH {
            let may_change = match side {
                RecordSide::Key => table.living().any(Column::is_key),
                RecordSide::Value => self.has_raw_values(&footer) && format_has_schemas && table.has_values(),
            };
            if !may_change {
                revert_to_stored(framing.side_mut(side), stored.framing.side(side));
            }
        }
        if framing.is_empty() {
            return Ok(None);
        }

        // The new footer has a framing, so no broker before format version 10 may read the table from now on.
        registry.upgrade().await.map_err(FillError::Schemas)?;
        Ok(Some(framing))
    }

    /// The file's own framing, with the topic's current settings for what the file has not decoded yet.
    fn initial_framing(&self, footer: &ParquetMetaData, stored: &Provenance) -> Framing {
        let table = self.target.table;
        // `true`: the table has rows.
        let current = self.target.format.framing(table, true);
        let mut framing = stored.framing.clone();
        if self.target.lacking.iter().any(Column::is_key) {
            framing.key_format = current.key_format;
        }

        // A schema that was named after some rows had got their columns is not theirs.
        let has_key_columns =
            splice::field_ids(footer).into_iter().any(|id| table.by_id(id).is_some_and(Column::is_key));
        for (side, was_decoded) in
            [(RecordSide::Key, has_key_columns), (RecordSide::Value, !stored.is_undecoded())]
        {
            if !was_decoded && stored.framing.side(side).plain.schemas.is_empty() {
                framing.side_mut(side).plain = current.side(side).plain.clone();
            }
        }
        framing
    }
}

/// Whether rows decode differently by the two framings, in their keys or in their values.
pub fn differ(old: &Framing, new: &Framing, side: RecordSide) -> bool {
    old.side(side).known != new.side(side).known
        || old.side(side).plain != new.side(side).plain
        || (side == RecordSide::Key && old.key_format != new.key_format)
}
