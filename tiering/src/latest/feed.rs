//! Reads the records in a topic's table as events, one partition at a time and in the order of their offsets.
//!
//! The events are the changes for the state table, which has the newest row of each key. A *framing* is the schemas by which a
//! file's records are decoded. Its `plain` ones come from the topic's configs, for *unframed* bytes, which carry no schema id.

use super::event::{ChangeEvent, EventReader, KEY_CHANGE_HEADERS, RawRecord};
use super::fold::PartitionEvents;
use super::{ChangePosition, StateRow};
use crate::columns::learn::{SchemaLearner, SchemaNeeds, TopicSchemaSource};
use crate::columns::{Columns, Format, Framing, KeyFormat, RecordSide};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_of;
use crate::layout::OrderedFileName;
use crate::pool::StopFlag;
use crate::rewrite::fill::records;
use crate::row_error;
use crate::store::Store;
use crate::verify::ParquetInput;
use crate::write::parquet::batch_rows;
use crate::write::shared::{self, PartitionSpan};
use crate::{LakeError, schema};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{
    Array, Int32Array, Int64Array, ListArray, RecordBatch, StringArray, TimestampMicrosecondArray,
};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::Statistics;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const BATCH_ROWS: usize = 1_024;
/// What an event takes beside its key and value.
pub(super) const EVENT_BYTES: usize = 300;
/// The number of `kafka_offset` among the leaf columns of a data file.
const OFFSET_LEAF: usize = 1;
/// The columns that events are made of.
const COLUMNS: [&str; 8] = [
    schema::PARTITION,
    schema::OFFSET,
    schema::TIMESTAMP,
    schema::APPEND_TIME,
    schema::ERROR,
    schema::KEY,
    schema::VALUE,
    schema::HEADERS,
];

/// One version of a topic's table.
pub struct ChangeSource<'a> {
    pub store: &'a Arc<Store>,
    pub files: Vec<DataFile>,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
    /// The id of `value_rest`. A file with that column has not kept its values.
    pub rest_id: Option<i32>,
    pub format: Arc<Format>,
    /// The table has typed columns of values, so a value that is no JSON object is bad.
    pub has_columns: bool,
    /// The registry that is asked for schemas that the files do not have.
    pub registry: Option<Arc<dyn TopicSchemaSource>>,
    /// The value of `lake.latest.placeholder`.
    pub placeholder: String,
    pub stop: &'a StopFlag,
}

/// A range of one partition's offsets, and the file that has it.
#[derive(Clone)]
struct FileRange {
    span: PartitionSpan,
    path: String,
}

/// Reads events from one version of a topic's table.
pub(super) struct ChangeFeed<'a> {
    source: &'a ChangeSource<'a>,
    /// The ranges of each partition, in the order of their offsets.
    ranges: BTreeMap<i32, Vec<FileRange>>,
    /// The topic's format, changed so that keys and values are always decoded, whatever `lake.format` and `lake.columns`
    /// (`pinned`) say.
    format: Format,
    learner: Option<SchemaLearner>,
    reader: EventReader,
    /// Some file was skipped, because it had not kept its values.
    pub has_skipped: bool,
}

/// The columns of a batch that say where each row's record is from.
struct MetadataColumns<'a> {
    partitions: &'a Int32Array,
    offsets: &'a Int64Array,
    timestamps: &'a TimestampMicrosecondArray,
    errors: &'a StringArray,
}

impl<'a> MetadataColumns<'a> {
    fn of(batch: &'a RecordBatch) -> Option<MetadataColumns<'a>> {
        let column = |name| batch.column_by_name(name);
        Some(MetadataColumns {
            partitions: column(schema::PARTITION)?.as_primitive_opt::<Int32Type>()?,
            offsets: column(schema::OFFSET)?.as_primitive_opt::<Int64Type>()?,
            timestamps: column(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?,
            errors: column(schema::ERROR)?.as_string_opt::<i32>()?,
        })
    }

    /// Whether the row stands for a whole batch that could not be decoded.
    fn is_undecodable_batch(&self, row: usize) -> bool {
        self.errors.is_valid(row) && row_error::is_of_batch(self.errors.value(row))
    }
}

/// Whether a record has a header with which Debezium marks a half of a changed key.
fn has_key_change_header(headers: &ListArray, row: usize) -> bool {
    if headers.value_length(row) == 0 {
        return false;
    }
    let headers = headers.value(row);
    let names = headers.as_struct_opt().and_then(|headers| headers.columns().first()?.as_string_opt::<i32>());
    names.is_some_and(|names| names.iter().flatten().any(|name| KEY_CHANGE_HEADERS.contains(&name)))
}

/// Whether the statistics show that all rows of a row group are below this offset.
fn ends_before(group: &RowGroupMetaData, offset: i64) -> bool {
    match group.columns().get(OFFSET_LEAF).and_then(|chunk| chunk.statistics()) {
        Some(Statistics::Int64(offsets)) => offsets.max_opt().is_some_and(|last| *last < offset),
        _ => false,
    }
}

/// Reads the columns that events are made of, and skips the row groups that end before `offset`.
fn batches_from(
    builder: ParquetRecordBatchReaderBuilder<ParquetInput>,
    offset: i64,
) -> Result<ParquetRecordBatchReader, LakeError> {
    let groups = builder.metadata().row_groups().iter().enumerate();
    let groups = groups.filter(|(_, group)| !ends_before(group, offset)).map(|(number, _)| number).collect();

    let roots = COLUMNS.iter().filter_map(|name| builder.schema().index_of(name).ok());
    let mask = ProjectionMask::roots(builder.parquet_schema(), roots);
    let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);
    builder
        .with_projection(mask)
        .with_row_groups(groups)
        .with_batch_size(batch_size)
        .build()
        .map_err(LakeError::damaged)
}

impl<'a> ChangeFeed<'a> {
    /// Finds the offsets of each wanted file: in its name or, for a file that several partitions share, in its footer.
    pub async fn new(
        source: &'a ChangeSource<'a>,
        is_wanted: impl Fn(&DataFile) -> bool,
    ) -> Result<ChangeFeed<'a>, LakeError> {
        let mut ranges: BTreeMap<i32, Vec<FileRange>> = BTreeMap::new();
        for file in source.files.iter().filter(|file| is_wanted(file)) {
            let foreign = || LakeError::Damaged(format!("{} is no file of ours", file.path).into());
            let path = source.store.path_of(&file.path).ok_or_else(foreign)?;
            let name = OrderedFileName::parse(&path).ok_or_else(foreign)?;

            let spans = if name.is_shared() {
                shared::read_file_spans(source.store, &path).await?
            } else {
                vec![PartitionSpan { partition: name.partition, base: name.base, end: name.end, rows: 0 }]
            };
            for span in spans {
                ranges.entry(span.partition).or_default().push(FileRange { span, path: path.clone() });
            }
        }
        for partition_ranges in ranges.values_mut() {
            partition_ranges.sort_by_key(|range| (range.span.base, range.span.end));
        }

        // Under `Registry` every key must name a schema. Under `Auto`, one that names a known schema is decoded by it.
        let key =
            if source.format.key == KeyFormat::Registry { KeyFormat::Registry } else { KeyFormat::Auto };
        let format = Format { typed: true, pinned: None, key, ..(*source.format).clone() };
        Ok(ChangeFeed {
            source,
            ranges,
            format,
            learner: source.registry.clone().map(SchemaLearner::new),
            reader: EventReader::default(),
            has_skipped: false,
        })
    }

    /// The partition's ranges that overlap `offsets`. Neighbours in one file are joined, so that it is read once for them.
    fn overlapping_ranges(&self, partition: i32, offsets: &Range<i64>) -> Vec<FileRange> {
        let mut joined: Vec<FileRange> = Vec::new();
        for range in self.ranges.get(&partition).into_iter().flatten() {
            if range.span.end <= offsets.start || range.span.base >= offsets.end {
                continue;
            }
            match joined.last_mut() {
                Some(last) if last.path == range.path => last.span.end = range.span.end,
                _ => joined.push(range.clone()),
            }
        }
        joined
    }

    /// The partition's events at these offsets, or the first of them that have about `bytes`. A file that has not kept
    /// its values gives no events and no error, but sets `has_skipped`.
    pub async fn next(
        &mut self,
        partition: i32,
        mut offsets: Range<i64>,
        bytes: usize,
    ) -> Result<PartitionEvents, LakeError> {
        let mut events = Vec::new();
        let mut bytes_left = bytes;

        for FileRange { span, path } in self.overlapping_ranges(partition, &offsets) {
            let builder = crate::verify::open(self.source.store, &path).await??;
            let lacks_values =
                builder.schema().fields().iter().any(|field| Some(id_of(field)) == self.source.rest_id);
            if lacks_values {
                self.has_skipped = true;
                continue;
            }

            let mut framing = self.framing(Provenance::from_footer(builder.metadata()));
            for batch in batches_from(builder, offsets.start)? {
                if self.source.stop.is_set() {
                    return Err(LakeError::Stopped);
                }
                let batch = batch.map_err(LakeError::damaged)?;
                let mut kept = events.len();
                let wanted = offsets.start..offsets.end.min(span.end);
                self.decode_events(&batch, &mut framing, partition, wanted, &mut events).await?;

                // The event that uses up the bytes is kept, so that even the largest gets through.
                while bytes_left > 0
                    && let Some(event) = events.get(kept)
                {
                    bytes_left = bytes_left.saturating_sub(event.row.bytes() + EVENT_BYTES);
                    kept += 1;
                }
                events.truncate(kept);

                if let Some(last) = events.last() {
                    offsets.start = last.row.offset + 1;
                }
                if bytes_left == 0 && !offsets.is_empty() {
                    return Ok(PartitionEvents { events, has_more: true });
                }
            }
        }
        Ok(PartitionEvents { events, has_more: false })
    }

    /// How a file's records are decoded. Where its footer names no schema for unframed bytes, the topic's configs step in:
    /// always for keys, and for values if the footer names no format either.
    fn framing(&self, provenance: Provenance) -> Framing {
        let mut framing = provenance.framing;
        // Only the `plain` schemas are used, which depend on neither argument.
        let configured = self.format.framing(&Columns::default(), true);

        for side in RecordSide::BOTH {
            let may_step_in = side == RecordSide::Key || provenance.format.is_none();
            if may_step_in && framing.side(side).plain.schemas.is_empty() {
                framing.side_mut(side).plain = configured.side(side).plain.clone();
            }
        }
        framing
    }

    /// Appends an event for each row of the batch that is of this partition and has one of these offsets.
    async fn decode_events(
        &mut self,
        batch: &RecordBatch,
        framing: &mut Framing,
        partition: i32,
        offsets: Range<i64>,
        events: &mut Vec<ChangeEvent>,
    ) -> Result<(), LakeError> {
        let lacks_column = || LakeError::Damaged("a data file lacks a column".into());
        let columns = MetadataColumns::of(batch).ok_or_else(lacks_column)?;
        let records = records(batch).ok_or_else(lacks_column)?;
        let is_wanted = |index| {
            columns.partitions.value(index) == partition && offsets.contains(&columns.offsets.value(index))
        };

        // Add to `framing`, from the registry, the schemas that these records name and the file does not have.
        if let Some(learner) = &mut self.learner {
            let mut needs = SchemaNeeds::default();
            needs.add(framing, &records, |index| is_wanted(index) && !columns.is_undecodable_batch(index));
            // `|_| false`: no schema that is known is asked for again.
            learner.learn(&self.format, framing, needs, |_| false).await?;
        }

        for index in (0..batch.num_rows()).filter(|index| is_wanted(*index)) {
            let append_us = records.append_us.get(index).copied().unwrap_or(0);
            // `position` says when the change was made. The append time and LSN 0 stay unless the value has its own.
            let row = StateRow {
                partition,
                offset: columns.offsets.value(index),
                timestamp_us: columns.timestamps.is_valid(index).then(|| columns.timestamps.value(index)),
                position: ChangePosition { time_us: append_us, lsn: 0 },
                ..StateRow::default()
            };

            let part =
                |side| if columns.is_undecodable_batch(index) { None } else { records.part(side, index) };
            let record = RawRecord {
                key: part(RecordSide::Key),
                value: part(RecordSide::Value),
                is_key_change: records.headers.is_some_and(|headers| has_key_change_header(headers, index)),
            };
            let mut event = ChangeEvent { row, ..ChangeEvent::default() };
            // Decodes key and value into the event. A null value makes it a delete; without a key it is marked
            // `Keyless`.
            self.reader.read(&mut event, framing, record);
            events.push(event);
        }
        Ok(())
    }
}
