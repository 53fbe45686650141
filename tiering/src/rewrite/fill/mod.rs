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
mod splice;
mod written;

use crate::columns::decode::csv_number::Dialect;
use crate::columns::{
    Column, Columns, Decoded, Decoder, Format, Kind, NO_RECORD, Observed, Role, ValueFormat, path,
};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{id_by_name, id_of};
use crate::iceberg::stats;
use crate::pool::StopFlag;
use crate::rewrite::compact::{BATCH_ROWS, INPUT_BYTES_MAX};
use crate::schema;
use crate::store::{PutError, Store, StoreError};
use crate::write::cast::as_type;
use crate::write::convert::Attempts;
use crate::write::parquet::{self as ours, Finished};
use crate::write::rows::{UNDECODABLE, merged, texts};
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
    let (Finished { parts, footer, .. }, unfit) = match store.local_path(&from) {
        Some(local) => {
            let open = || std::fs::File::open(&local);
            let source = open().map_err(|source| match source.kind() {
                std::io::ErrorKind::NotFound => FillError::Gone(from.clone()),
                _ => StoreError::Io { path: from.clone(), source }.into(),
            })?;
            job.run(&source, &|| open().map_err(|e| ParquetError::External(Box::new(e))))?
        }
        None => {
            let bytes = store.get(&from, INPUT_BYTES_MAX).await?;
            let bytes = bytes.ok_or_else(|| FillError::Gone(from.clone()))?;
            job.run(&bytes, &|| Ok(bytes.clone()))?
        }
    };
    let bytes: usize = parts.iter().map(Bytes::len).sum();
    attempts.lock().push(path.to_string());
    store.put(path, parts).await.map_err(|e| FillError::Put(path.to_string(), e))?;
    Ok((stats::data_file(store.uri(path), file.day, bytes as i64, &footer), unfit))
}

struct Filling<'a> {
    path: &'a str,
    wanted: &'a Wanted<'a>,
    stop: &'a StopFlag,
}

impl Filling<'_> {
    fn run<T: ChunkReader + 'static>(
        &self,
        source: &T,
        open: &dyn Fn() -> Result<T, ParquetError>,
    ) -> Result<(Finished, Observed), FillError> {
        let broken = |e: ParquetError| FillError::Parquet(self.path.to_string(), e);
        let file = splice::metadata(source).map_err(broken)?;
        let mut provenance = Provenance::of(&file);
        // The values were never decoded, so `kafka_error` does not yet say which of them fail to parse.
        let is_unread = provenance.format.is_none();
        let columns = self.wanted.table.trees_of(&self.wanted.lacking);
        provenance.add(columns.list(), self.wanted.format);
        if self.wanted.table.rest().is_some_and(|(_, rest)| splice::ids(&file).contains(&rest.id)) {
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
        Ok((new, unfit))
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
    /// `kafka_error` is written anew.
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
        Values { decoder, all, columns, others, has_news, unfit: Observed::default() }
    }

    /// Whether the file's column with this id is read.
    fn needs(&self, id: i32) -> bool {
        match &self.others {
            Some((rest, written)) => id == *rest || written.needs(id) || id == id_by_name(schema::ERROR),
            None => [schema::VALUE, schema::ERROR].iter().any(|name| id_by_name(name) == id),
        }
    }

    /// The new columns that are computed from other columns.
    fn derived(&self) -> Vec<i32> {
        let all = self.columns.list().iter().map(|c| c.id);
        if self.others.is_some() { all.collect() } else { Vec::new() }
    }

    /// Decodes the new columns. Also returns, by row, why a column lacks the written value.
    fn decode(
        &mut self,
        values: Option<BinaryArray>,
        is_record: impl Fn(usize) -> bool,
        rows: usize,
    ) -> Result<(Vec<ArrayRef>, Vec<(usize, String)>), ArrowError> {
        let (Some(d), Some(values)) = (&mut self.decoder, values) else {
            let nulls =
                self.columns.fields().into_iter().map(|f| arrow_array::new_null_array(f.data_type(), rows));
            return Ok((nulls.collect(), Vec::new()));
        };
        d.decode(&values, is_record);
        let Decoded { columns, notes, problems, unfit, .. } = d.finish()?;
        self.unfit.add(unfit);
        let is_new = |id: i32| self.columns.by_id(id).is_some();
        let new = self.all.roots().zip(columns).filter(|(c, _)| is_new(c.id)).map(|(_, array)| array);
        // In a file without raw values, rows that do not parse have their reason already.
        Ok((new.collect(), if self.others.is_none() { merged(problems, notes) } else { notes }))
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
            !error.is_some_and(|e| e.starts_with(UNDECODABLE))
        };
        let rows = batch.num_rows();
        let (mut out, notes) = match &self.others {
            None => self.decode(batch.column_by_name(schema::VALUE).and_then(binary), is_record, rows)?,
            Some((rest, written)) => {
                let (is_csv, rest, written) = (written.is_csv, by_id(*rest), written.rows(rows, by_id)?);
                let rest = rest.map(|a| as_type(&a, &DataType::Binary)).transpose()?;
                let (rest, written) = match rest.as_ref().and_then(binary) {
                    Some(rest) if is_csv => (None, written::overlaid(&written, &rest)),
                    rest => (rest, written),
                };
                let (mut columns, kept) = self.decode(rest, is_record, rows)?;
                let (others, notes) = self.decode(Some(written), is_record, rows)?;
                for (array, other) in columns.iter_mut().zip(&others) {
                    *array = coalesce(array, other)?;
                }
                let is_news =
                    |(row, _): &(usize, String)| kept.binary_search_by_key(row, |(at, _)| *at).is_err();
                let notes = notes.into_iter().filter(is_news).collect();
                (columns, merged(kept, notes))
            }
        };
        if self.has_news {
            let had = |row| errors.as_ref().filter(|e| e.is_valid(row)).map(|e| (row, e.value(row)));
            // Keep only the reasons that decoding cannot produce again.
            let stays = |e: &str| lasting(e, self.all, self.others.is_none());
            let had = (0..rows).filter_map(had).filter_map(|(row, e)| Some((row, stays(e)?))).collect();
            out.push(texts(rows, merged(had, notes)));
        }
        Ok(out)
    }
}

/// The parts of `error` that a fill does not decode again: those about keys without a column and, without the raw value, those
/// about the value as a whole.
fn lasting(error: &str, columns: &Columns, has_raw: bool) -> Option<String> {
    if error.starts_with(UNDECODABLE) || (!has_raw && error.starts_with(NO_RECORD)) {
        return Some(error.to_string());
    }
    let stays = |part: &&str| (!has_raw && part.starts_with("value ")) || columns.is_about_other_key(part);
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
