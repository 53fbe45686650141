//! Reads the records in a topic's table as events, one partition at a time and in the order of their offsets.

use super::event::{Event, HALVES, Reader};
use super::fold::Next;
use super::{Position, Row};
use crate::columns::learn::{Learner, Needs, Registry};
use crate::columns::{Columns, Format, Framing, KeyFormat, Side};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_of;
use crate::layout::FileName;
use crate::pool::StopFlag;
use crate::rewrite::fill::records;
use crate::row_error;
use crate::store::Store;
use crate::write::parquet::batch_rows;
use crate::write::shared::{self, Span};
use crate::{LakeError, schema};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ListArray, RecordBatch};
use parquet::arrow::ProjectionMask;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::Statistics;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const BATCH_ROWS: usize = 1_024;
/// What an event takes beside its key and value.
pub(super) const EVENT_BYTES: usize = 300;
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
pub struct Source<'a> {
    pub store: &'a Arc<Store>,
    pub files: Vec<DataFile>,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
    /// The id of `value_rest`. A file with that column has not kept its values.
    pub rest_id: Option<i32>,
    pub format: Arc<Format>,
    /// The table has typed columns of values, so a value that is no JSON object is bad.
    pub has_columns: bool,
    /// For schemas that the files do not have.
    pub registry: Option<Arc<dyn Registry>>,
    /// `lake.latest.placeholder`.
    pub placeholder: String,
    pub stop: &'a StopFlag,
}

pub(super) struct Feed<'a> {
    source: &'a Source<'a>,
    /// The ranges of each partition, in order, each with the path of its file.
    ranges: BTreeMap<i32, Vec<(Span, String)>>,
    /// Keys and values count in any case, whatever columns the topic's table has.
    format: Format,
    learner: Option<Learner>,
    reader: Reader,
    /// A file had not kept its values.
    pub has_skipped: bool,
}

fn has_half(headers: Option<&ListArray>, row: usize) -> bool {
    let has = |all: &ListArray| {
        let headers = all.value(row);
        let names = headers.as_struct_opt()?.columns().first()?.as_string_opt::<i32>()?;
        Some(names.iter().flatten().any(|name| HALVES.contains(&name)))
    };
    headers.filter(|all| all.value_length(row) > 0).and_then(has) == Some(true)
}

impl<'a> Feed<'a> {
    /// Reads the footer of each shared file that is wanted.
    pub async fn new(
        source: &'a Source<'a>,
        is_wanted: impl Fn(&DataFile) -> bool,
    ) -> Result<Feed<'a>, LakeError> {
        let mut ranges = BTreeMap::<i32, Vec<(Span, String)>>::new();
        for file in source.files.iter().filter(|file| is_wanted(file)) {
            let named =
                source.store.path_of(&file.path).and_then(|path| Some((FileName::parse(&path)?, path)));
            let (name, path) =
                named.ok_or_else(|| LakeError::Damaged(format!("{} is no file of ours", file.path)))?;
            let spans = match name.is_shared() {
                true => shared::spans(source.store, &path).await?,
                false => vec![Span { partition: name.partition, base: name.base, end: name.end, rows: 0 }],
            };
            spans
                .into_iter()
                .for_each(|span| ranges.entry(span.partition).or_default().push((span, path.clone())));
        }
        ranges.values_mut().for_each(|all| all.sort_by_key(|(span, _)| (span.base, span.end)));
        let key =
            if source.format.key == KeyFormat::Registry { KeyFormat::Registry } else { KeyFormat::Auto };
        let format = Format { typed: true, pinned: None, key, ..(*source.format).clone() };
        Ok(Feed {
            source,
            ranges,
            format,
            learner: source.registry.clone().map(Learner::new),
            reader: Reader::default(),
            has_skipped: false,
        })
    }

    /// The partition's events at these offsets, or the first of them that have about `bytes`.
    pub async fn next(
        &mut self,
        partition: i32,
        mut offsets: Range<i64>,
        mut bytes: usize,
    ) -> Result<Next, LakeError> {
        let is_wanted = |(span, _): &&(Span, String)| span.end > offsets.start && span.base < offsets.end;
        let mut paths =
            Vec::from_iter(self.ranges.get(&partition).into_iter().flatten().filter(is_wanted).cloned());
        paths.dedup_by(|next, (first, path)| (next.1 == *path).then(|| first.end = next.0.end).is_some());
        let mut events = Vec::new();
        for (span, path) in paths {
            let builder = crate::verify::open(self.source.store, &path).await??;
            if builder.schema().fields().iter().any(|f| Some(id_of(f)) == self.source.rest_id) {
                self.has_skipped = true;
                continue;
            }
            let (rows, mut framing) = (
                batch_rows(builder.metadata(), BATCH_ROWS),
                self.framing(Provenance::of(builder.metadata())),
            );
            let is_past =
                |g: &RowGroupMetaData| match g.columns().get(1).and_then(|offset| offset.statistics()) {
                    Some(Statistics::Int64(s)) => s.max_opt().is_some_and(|last| *last < offsets.start),
                    _ => false,
                };
            let groups = (0..)
                .zip(builder.metadata().row_groups())
                .filter(|(_, g)| !is_past(g))
                .map(|(n, _)| n)
                .collect();
            let roots =
                Vec::from_iter(COLUMNS.iter().filter_map(|name| builder.schema().index_of(name).ok()));
            let mask = ProjectionMask::roots(builder.parquet_schema(), roots);
            let reader = builder.with_projection(mask).with_row_groups(groups).with_batch_size(rows).build();
            for batch in reader.map_err(LakeError::damaged)? {
                if self.source.stop.is_set() {
                    return Err(LakeError::Stopped);
                }
                let (batch, had) = (batch.map_err(LakeError::damaged)?, events.len());
                self.read(
                    &batch,
                    &mut framing,
                    (partition, offsets.start..offsets.end.min(span.end)),
                    &mut events,
                )
                .await?;
                let fit = events.iter().skip(had).take_while(|e: &&Event| {
                    let left = bytes;
                    bytes = left.saturating_sub(e.row.bytes() + EVENT_BYTES);
                    left > 0
                });
                events.truncate(had + fit.count());
                offsets.start = events.last().map_or(offsets.start, |e| e.row.offset + 1);
                if bytes == 0 && offsets.start < offsets.end {
                    return Ok(Next { events, has_more: true });
                }
            }
        }
        Ok(Next { events, has_more: false })
    }

    fn framing(&self, provenance: Provenance) -> Framing {
        let (mut own, now) = (provenance.framing, self.format.framing(&Columns::default(), true));
        let is_unread = [true, provenance.format.is_none()];
        for (side, _) in Side::BOTH.into_iter().zip(is_unread).filter(|(_, is_unread)| *is_unread) {
            if own.side(side).plain.schemas.is_empty() {
                own.side_mut(side).plain = now.side(side).plain.clone();
            }
        }
        own
    }

    async fn read(
        &mut self,
        batch: &RecordBatch,
        framing: &mut Framing,
        (partition, wanted): (i32, Range<i64>),
        events: &mut Vec<Event>,
    ) -> Result<(), LakeError> {
        let column = |name| batch.column_by_name(name);
        let columns = || {
            let partitions = column(schema::PARTITION)?.as_primitive_opt::<Int32Type>()?;
            let offsets = column(schema::OFFSET)?.as_primitive_opt::<Int64Type>()?;
            let times = column(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?;
            Some((
                records(batch)?,
                partitions,
                offsets,
                times,
                column(schema::ERROR)?.as_string_opt::<i32>()?,
            ))
        };
        let (records, partitions, offsets, times, errors) =
            columns().ok_or_else(|| LakeError::Damaged("a data file lacks a column".into()))?;
        let is_batch = |row| errors.is_valid(row) && row_error::is_of_batch(errors.value(row));
        let is_wanted = |row| partitions.value(row) == partition && wanted.contains(&offsets.value(row));
        if let Some(learner) = &mut self.learner {
            let mut needs = Needs::default();
            needs.add(framing, &records, |row| is_wanted(row) && !is_batch(row));
            learner.learn(&self.format, framing, needs, |_| false).await?;
        }
        for at in (0..batch.num_rows()).filter(|row| is_wanted(*row)) {
            let (time_us, timestamp_us) = (
                records.append_us.get(at).copied().unwrap_or(0),
                times.is_valid(at).then(|| times.value(at)),
            );
            let row = Row {
                partition,
                offset: offsets.value(at),
                timestamp_us,
                position: Position { time_us, lsn: 0 },
                ..Row::default()
            };
            let mut e = Event { row, ..Event::default() };
            let parts = Side::BOTH.map(|side| records.part(side, at).filter(|_| !is_batch(at)));
            self.reader.read(&mut e, framing, parts, has_half(records.headers, at));
            events.push(e);
        }
        Ok(())
    }
}
