//! Rewrites a data file with the columns that it lacks, keeping its rows and their order.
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
mod written;

pub(crate) use schemas::records;

use crate::LakeError;
use crate::columns::decode::csv_number::Dialect;
use crate::columns::learn::Registry;
use crate::columns::{
    Column, Columns, Decoded, Decoder, Format, Framing, Kind, NO_RECORD, Observed, Records, Role, Side,
    ValueFormat, path,
};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{id_by_name, id_of};
use crate::iceberg::spec::{Partition, UNSORTED};
use crate::iceberg::stats;
use crate::pool::StopFlag;
use crate::rewrite::compact::{BATCH_ROWS, INPUT_BYTES_MAX};
use crate::row_error::{self, RowError};
use crate::schema;
use crate::store::{PutError, Store, StoreError};
use crate::write::cast::as_type;
use crate::write::convert::Attempts;
use crate::write::parquet::{self as ours, Finished};
use crate::write::rows::{merged, numbers, texts};
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, BinaryArray, BooleanArray, RecordBatch, StringArray};
use arrow_schema::{ArrowError, DataType};
use arrow_select::zip::zip;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::ChunkReader;
use std::sync::Arc;
use written::Written;

#[derive(Debug, thiserror::Error)]
pub enum FillError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, ParquetError),
    #[error("{0}: {1}")]
    Arrow(String, ArrowError),
    #[error("storing {0}: {1}")]
    Put(String, PutError),
    #[error("{0}")]
    Schemas(LakeError),
    #[error("the broker is stopping")]
    Stopped,
}

/// What a table's files are to have.
pub struct Wanted<'a> {
    /// All columns of the table, retired ones included.
    pub table: &'a Columns,
    /// Those that the file lacks, as the topic's format fills them.
    pub lacking: Vec<Column>,
    /// How values are read, should the file not say so.
    pub format: &'a Format,
    /// For schemas that the file does not have.
    pub registry: Option<Arc<dyn Registry>>,
}

/// Stores `file` again at `path`, with the columns that it lacks, and reports the values that these cannot hold. The new file is
/// in no snapshot.
pub async fn fill(
    file: &DataFile,
    path: &str,
    wanted: &Wanted<'_>,
    store: &Arc<Store>,
    attempts: &Attempts,
    stop: &StopFlag,
) -> Result<(DataFile, Observed), FillError> {
    let from = store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))?;
    let job = Filling { path: &from, wanted, stop };
    let (Finished { parts, footer, .. }, unfit, written) = match store.local_path(&from) {
        Some(local) => {
            let open = || std::fs::File::open(&local);
            let source = open().map_err(|source| match source.kind() {
                std::io::ErrorKind::NotFound => FillError::Gone(from.clone()),
                _ => StoreError::Io { path: from.clone(), source }.into(),
            })?;
            let again = || open().map_err(|e| ParquetError::External(Box::new(e)));
            let framing = job.learn(again().map_err(|e| FillError::Parquet(from.clone(), e))?).await?;
            job.run(&source, &again, framing)?
        }
        None => {
            let bytes = store.get(&from, INPUT_BYTES_MAX).await?;
            let bytes = bytes.ok_or_else(|| FillError::Gone(from.clone()))?;
            let framing = job.learn(bytes.clone()).await?;
            job.run(&bytes, &|| Ok(bytes.clone()), framing)?
        }
    };
    let bytes: usize = parts.iter().map(Bytes::len).sum();
    attempts.lock().push(path.to_string());
    store.put(path, parts).await.map_err(|e| FillError::Put(path.to_string(), e))?;
    let mut new = stats::data_file(store.uri(path), file.day, bytes as i64, &footer);
    if file.is_arranged() {
        // New values may belong into other partitions, and a wider column may sort otherwise.
        let stays = |p: &Partition| p.spec.fields.iter().all(|field| written.by_id(field.source).is_none());
        (new.partition, new.order) = (file.partition.clone().filter(stays), Some(UNSORTED));
    }
    Ok((new, unfit))
}

struct Filling<'a> {
    path: &'a str,
    wanted: &'a Wanted<'a>,
    stop: &'a StopFlag,
}

impl Filling<'_> {
    /// The columns to write, and the footer that has them. Where rows decode otherwise than before, these are all columns.
    fn columns(&self, provenance: &mut Provenance, framing: Option<Framing>, has_values: bool) -> Columns {
        let Wanted { table, format, lacking, .. } = self.wanted;
        let framing = framing.unwrap_or_else(|| provenance.framing.clone());
        let differs = Side::BOTH.map(|side| {
            (has_values || side == Side::Key) && schemas::differ(&provenance.framing, &framing, side)
        });
        let is_other = |c: &&Column| !c.path.is_empty() && if c.is_key() { differs[0] } else { differs[1] };
        let others = if differs.contains(&true) { format.active(table) } else { Columns::default() };
        let columns =
            table.trees_of(&Vec::from_iter(lacking.iter().chain(others.living().filter(is_other)).cloned()));
        provenance.framing = framing;
        provenance.add(columns.list(), format);
        columns
    }

    /// Also returns the columns that it has written.
    fn run<T: ChunkReader + 'static>(
        &self,
        source: &T,
        open: &dyn Fn() -> Result<T, ParquetError>,
        framing: Option<Framing>,
    ) -> Result<(Finished, Observed, Columns), FillError> {
        let broken = |e: ParquetError| FillError::Parquet(self.path.to_string(), e);
        let file = splice::metadata(source).map_err(broken)?;
        let mut provenance = Provenance::of(&file);
        let is_unread = provenance.is_unread();
        let has_rest =
            self.wanted.table.rest().is_some_and(|(_, rest)| splice::ids(&file).contains(&rest.id));
        let columns = self.columns(&mut provenance, framing, !has_rest);
        if has_rest {
            // Without raw values, 2026 and "2026" look the same, so use the earlier rules, which treat them alike.
            let is_time = |c: &&Column| c.is_asked && (c.kind.is_timestamp() || c.kind == Kind::Date);
            provenance.earlier.extend(columns.living().filter(is_time).map(|c| c.id));
        }
        let has_news = is_unread || has_news(&columns, &file, self.wanted.table);
        let mut out = splice::Added::new(&columns, has_news).map_err(broken)?;
        let all =
            if has_news { told(&provenance, &columns, &file, self.wanted.table) } else { columns.clone() };
        let mut values = Values::new(&provenance, (&all, &columns), &file, self.wanted, has_news);
        for group in 0..file.num_row_groups() {
            let builder =
                ParquetRecordBatchReaderBuilder::try_new(open().map_err(broken)?).map_err(broken)?;
            let leaves = builder.parquet_schema();
            let roots = (0..leaves.root_schema().get_fields().len()).filter(|at| {
                leaves
                    .root_schema()
                    .get_fields()
                    .get(*at)
                    .is_some_and(|f| values.needs(f.get_basic_info().id()))
            });
            let mask = ProjectionMask::roots(leaves, roots.collect::<Vec<_>>());
            let rows = ours::batch_rows(builder.metadata(), BATCH_ROWS);
            let reader = builder.with_projection(mask).with_row_groups(vec![group]).with_batch_size(rows);
            for batch in reader.build().map_err(broken)? {
                if self.stop.is_set() {
                    return Err(FillError::Stopped);
                }
                let failed = |e| FillError::Arrow(self.path.to_string(), e);
                let filled = batch.and_then(|b| values.of(&b)).map_err(failed)?;
                out.write(filled).map_err(broken)?;
            }
            out.end_group().map_err(broken)?;
        }
        provenance.derived.extend(values.derived());
        let retired = |id: i32| self.wanted.table.by_id(id).is_some_and(|c| c.is_retired);
        let new = splice::join(source, &file, out, retired, &provenance).map_err(broken)?;
        // Report only new plain columns: a value that an extra column cannot hold says nothing about the existing plain one.
        let mut unfit = values.unfit;
        let is_plain = |c: &Column, path: &[String]| c.role == Role::Plain && c.path == path;
        unfit.seen.retain(|s| path::is_inner(&s.path) || columns.living().any(|c| is_plain(c, &s.path)));
        unfit.taken.retain(|id, _| columns.by_id(*id).is_some());
        Ok((new, unfit, columns))
    }
}

/// Whether `kafka_error` must be rewritten: a new column may add reasons, and those of a retired
/// column must go.
fn has_news(added: &Columns, file: &ParquetMetaData, table: &Columns) -> bool {
    let is_retired = |id: i32| table.by_id(id).is_some_and(|c| c.is_retired);
    added.list().iter().any(|c| c.is_asked || !c.is_inexact)
        || (splice::ids(file).into_iter().any(is_retired) && splice::has_values(file, schema::ERROR))
}

/// All typed columns that the file will have. `kafka_error` reports the reasons of these.
fn told(provenance: &Provenance, added: &Columns, file: &ParquetMetaData, table: &Columns) -> Columns {
    let has = splice::ids(file);
    let stays = |c: &&Column| has.contains(&c.id) && !c.is_retired && !c.path.is_empty();
    let is_new = |c: &&Column| added.by_id(c.id).is_some();
    let stay = table.list().iter().filter(stays).filter(|c| !is_new(c));
    provenance.columns(stay.chain(added.list()).cloned())
}

/// Where the new columns' values come from.
struct Values<'a> {
    decoder: Option<Decoder>,
    /// The columns that values are decoded into, including the new ones.
    all: &'a Columns,
    columns: &'a Columns,
    /// For a file without raw values: the id of `value_rest`, and the values rebuilt from the other columns.
    others: Option<(i32, Written)>,
    /// For such a file: the decoder of its keys, and of the values that it has kept.
    of_kept: Option<Decoder>,
    /// Keys, headers and append times are needed.
    has_schemas: bool,
    /// `kafka_error` and `kafka_schema_id` are written anew.
    has_news: bool,
    /// Values that the new columns do not hold.
    unfit: Observed,
}

impl<'a> Values<'a> {
    fn new(
        provenance: &Provenance,
        (all, columns): (&'a Columns, &'a Columns),
        file: &ParquetMetaData,
        wanted: &Wanted<'_>,
        has_news: bool,
    ) -> Values<'a> {
        let (has, table) = (splice::ids(file), wanted.table);
        let rest = table.rest().map(|(_, c)| c.id).filter(|id| has.contains(id));
        let dialect = match &provenance.format {
            Some(ValueFormat::Csv(csv)) if !provenance.is_inexact => {
                Some(Dialect { is_rebuilt: true, ..csv.dialect() })
            }
            _ => None,
        };
        let written = || Written::new(all, table, &has, provenance.is_old).of_csv(dialect.is_some());
        let others = rest.map(|id| (id, written()));
        let decoder = match others {
            // Both sources are JSON, whatever the original format.
            Some(_) => {
                Some(Decoder::json(all, false).with_earlier(&provenance.earlier).with_dialect(dialect))
            }
            None => provenance.decoder(all).and_then(Result::ok),
        };
        let decoder = decoder.map(Decoder::closed);
        let has_schemas = !provenance.framing.is_empty() || provenance.format == Some(ValueFormat::Connect);
        let of_kept = provenance
            .decoder(all)
            .and_then(Result::ok)
            .filter(|_| has_schemas && others.is_some())
            .map(Decoder::closed);
        Values { decoder, of_kept, has_schemas, all, columns, others, has_news, unfit: Observed::default() }
    }

    /// Whether the file's column with this id is read.
    fn needs(&self, id: i32) -> bool {
        let is_one = |names: &[&str]| names.iter().any(|name| id_by_name(name) == id);
        let is_source = match &self.others {
            Some((rest, written)) => id == *rest || written.needs(id),
            None => is_one(&[schema::VALUE]),
        };
        is_source
            || is_one(&[schema::ERROR, schema::SCHEMA_ID])
            || (self.has_schemas && is_one(&schemas::OF_RECORDS))
    }

    /// The new columns that are computed from other columns.
    fn derived(&self) -> Vec<i32> {
        let all = self.columns.list().iter().map(|c| c.id);
        if self.others.is_some() { all.collect() } else { Vec::new() }
    }

    /// Decodes the new columns. The notes say, by row, why a column lacks the written value.
    fn decode(
        &mut self,
        records: Option<Records<'_>>,
        is_record: impl Fn(usize) -> bool,
        rows: usize,
    ) -> Result<New, ArrowError> {
        let (Some(d), Some(records)) = (&mut self.decoder, records) else {
            let nulls =
                self.columns.fields().into_iter().map(|f| arrow_array::new_null_array(f.data_type(), rows));
            return Ok((nulls.collect(), Vec::new(), Vec::new()));
        };
        d.decode_records(&records, is_record);
        let Decoded { columns, notes, problems, unfit, schema_ids, .. } = d.finish()?;
        self.unfit.add(unfit);
        let is_new = |id: i32| self.columns.by_id(id).is_some();
        let new = self.all.roots().zip(columns).filter(|(c, _)| is_new(c.id)).map(|(_, array)| array);
        // In a file without raw values, rows that do not parse have their reason already.
        Ok((new.collect(), if self.others.is_none() { merged(problems, notes) } else { notes }, schema_ids))
    }

    /// The same for a file without raw values, from `value_rest` and from what its other columns have.
    fn rebuild(
        &mut self,
        batch: &RecordBatch,
        (rest, written): (Option<BinaryArray>, BinaryArray),
        is_record: impl Fn(usize) -> bool,
    ) -> Result<New, ArrowError> {
        fn alone(values: &BinaryArray) -> Records<'_> {
            Records { values, keys: None, headers: None, append_us: &[] }
        }
        let (rows, own) = (batch.num_rows(), schemas::records(batch).filter(|_| self.of_kept.is_some()));
        let lacks_value = |row| is_record(row) && own.is_none_or(|own| own.values.is_null(row));
        let (mut columns, kept, _) = self.decode(rest.as_ref().map(alone), lacks_value, rows)?;
        let (others, notes, _) = self.decode(Some(alone(&written)), lacks_value, rows)?;
        std::mem::swap(&mut self.decoder, &mut self.of_kept);
        let (raw, reasons, _) = self.decode(own, &is_record, rows)?;
        std::mem::swap(&mut self.decoder, &mut self.of_kept);
        for (array, (other, raw)) in columns.iter_mut().zip(others.iter().zip(&raw)) {
            *array = coalesce(array, other)?;
            if own.is_some() {
                *array = coalesce(raw, array)?;
            }
        }
        let is_news = |(row, _): &(usize, String)| kept.binary_search_by_key(row, |(at, _)| *at).is_err();
        let notes = notes.into_iter().filter(is_news).collect();
        Ok((columns, merged(reasons, merged(kept, notes)), Vec::new()))
    }

    fn of(&mut self, batch: &RecordBatch) -> Result<Vec<ArrayRef>, ArrowError> {
        let by_id = |id: i32| {
            let at = batch.schema_ref().fields().iter().position(|f| id_of(f) == id)?;
            batch.columns().get(at).cloned()
        };
        let errors: Option<StringArray> =
            batch.column_by_name(schema::ERROR).and_then(|a| a.as_string_opt::<i32>().cloned());
        let is_record = |row: usize| {
            let error = errors.as_ref().filter(|e| e.is_valid(row)).map(|e| e.value(row));
            !error.is_some_and(row_error::is_of_batch)
        };
        let rows = batch.num_rows();
        let (mut out, notes, schema_ids) = match &self.others {
            None => self.decode(schemas::records(batch), is_record, rows)?,
            Some((rest, written)) => {
                let (is_csv, rest, written) = (written.is_csv, by_id(*rest), written.rows(rows, by_id)?);
                let rest = rest.map(|a| as_type(&a, &DataType::Binary)).transpose()?;
                let sources = match rest.as_ref().and_then(binary) {
                    Some(rest) if is_csv => (None, written::overlaid(&written, &rest)),
                    rest => (rest, written),
                };
                self.rebuild(batch, sources, is_record)?
            }
        };
        if self.has_news {
            let ids = batch.column_by_name(schema::SCHEMA_ID).filter(|_| self.others.is_some());
            out.push(ids.cloned().unwrap_or_else(|| numbers(rows, &schema_ids)));
            out.push(texts(rows, self.errors(errors.as_ref(), notes)));
        }
        Ok(out)
    }

    /// The new `kafka_error`: what decoding cannot produce again of the old one, and then `notes`.
    fn errors(&self, old: Option<&StringArray>, notes: Vec<(usize, String)>) -> Vec<(usize, String)> {
        let mut of_records = Vec::new();
        let mut reasons = Vec::new();
        for (row, text) in old.into_iter().flatten().enumerate() {
            let Some(error) = text.map(RowError::parse) else { continue };
            if !error.of_record.is_empty() {
                of_records.push((row, error.of_record.to_string()));
            }
            let note = notes.binary_search_by_key(&row, |(at, _)| *at).ok().and_then(|at| notes.get(at));
            let note = note.map_or("", |(_, text)| text);
            reasons.extend(
                lasting(error.reasons, note, self.all, self.others.is_none()).map(|text| (row, text)),
            );
        }
        row_error::join(of_records, merged(reasons, notes))
    }
}

/// The arrays of the new columns, the rows' reasons, and the ids of their schemas.
type New = (Vec<ArrayRef>, Vec<(usize, String)>, Vec<(usize, ::schemas::frame::Tag)>);

/// The parts of `error` that a fill does not decode again: those about keys without a column and, without the raw value, those
/// about the value as a whole or about a bare word, which now looks like text. `note` is what decoding has said this time.
fn lasting(error: &str, note: &str, columns: &Columns, has_raw: bool) -> Option<String> {
    if !has_raw && error.starts_with(NO_RECORD) {
        return Some(error.to_string());
    }
    let needs_raw = |part: &str| {
        part.starts_with("value ") || (columns.is_about_refused_word(part) && !note.contains(part))
    };
    let stays = |part: &&str| (!has_raw && needs_raw(part)) || columns.is_about_other_key(part);
    let parts: Vec<&str> = error.split("; ").filter(stays).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn binary(values: &ArrayRef) -> Option<BinaryArray> {
    values.as_binary_opt::<i32>().cloned()
}

/// The first array's values, and the second's where it has none.
fn coalesce(first: &ArrayRef, second: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match first.nulls().filter(|nulls| nulls.null_count() > 0) {
        None => Ok(first.clone()),
        Some(nulls) => zip(&BooleanArray::new(nulls.inner().clone(), None), first, second),
    }
}
