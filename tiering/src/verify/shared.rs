//! Reads the rows of shared files, partition by partition.
//!
//! A *shared* file has rows of several partitions. Its footer lists its *spans*: each a range of one partition's offsets.
//!
//! Invariants:
//! - A shared file is read once for as many partitions as fit into memory, not once per partition.
//! - An unreadable file is reported for every partition, because it is unknown whose rows it had.
//!
//! Called by `verify`.

use super::found::{DataFileRows, FooterFacts, open, path_of};
use super::{ParquetInput, VerifyError};
use crate::LakeError::{self, Damaged};
use crate::columns::Columns;
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, OrderedFileName};
use crate::store::Store;
use crate::write::shared::{PartitionSpan, select_span_rows, spans_of_footer};
use arrow_array::RecordBatch;
use arrow_select::concat::concat_batches;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Bytes of shared files whose rows are in memory at once; they take some ten times as much there.
const CACHE_BYTES: u64 = 6 << 20;

/// The files of a version of a table that have rows of several partitions.
#[derive(Default)]
pub struct SharedFiles {
    files: Vec<DataFile>,
    cache: Mutex<RowCache>,
}

/// The rows that some neighbouring partitions have in shared files.
#[derive(Default)]
struct RowCache {
    /// The offset ranges of each file, once read; empty for an unreadable file.
    spans: Option<Vec<Vec<PartitionSpan>>>,
    /// The partitions whose rows are loaded.
    partitions: Range<i32>,
    parts: BTreeMap<i32, Vec<Arc<SharedFilePart>>>,
    /// Why files could not be read.
    lost: Vec<String>,
}

/// The rows that one partition has in shared files.
#[derive(Default)]
pub struct SharedRows {
    /// The parts in the order of their offsets.
    pub parts: Vec<Arc<SharedFilePart>>,
    /// Why files could not be read.
    pub lost: Vec<String>,
}

/// One partition's rows of one range of a file.
pub struct SharedFilePart {
    partition: i32,
    /// The first offset of the range.
    pub base: i64,
    pub path: String,
    pub day: Day,
    rows: RecordBatch,
    footer: Arc<FooterFacts>,
}

impl SharedFilePart {
    /// The rows for comparison, with decoders that work like those that wrote the file, as its footer tells.
    pub fn rows(&self) -> Result<DataFileRows, LakeError> {
        self.footer.rows(Box::new(std::iter::once(Ok(self.rows.clone()))))
    }
}

impl SharedFiles {
    pub fn new(files: Vec<DataFile>) -> SharedFiles {
        SharedFiles { files, cache: Mutex::default() }
    }

    pub fn len(&self) -> usize {
        self.files.len()
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// A set that has only the file at this position.
    pub fn only_file(&self, position: usize) -> SharedFiles {
        SharedFiles::new(self.files.get(position).cloned().into_iter().collect())
    }

    /// The offset ranges of each file; none for an unreadable one.
    pub async fn spans(&self, store: &Store) -> Result<Vec<Vec<PartitionSpan>>, VerifyError> {
        let mut cache = self.cache.lock().await;
        self.load_spans(&mut cache, store).await?;
        Ok(cache.spans.clone().unwrap_or_default())
    }

    /// A partition's rows in all these files. A missing or broken file is no error, but is reported in `lost`.
    /// `columns` are the table's typed columns.
    pub(super) async fn rows_of_partition(
        &self,
        store: &Store,
        columns: &Columns,
        partition: i32,
    ) -> Result<SharedRows, VerifyError> {
        if self.files.is_empty() {
            return Ok(SharedRows::default());
        }

        let mut cache = self.cache.lock().await;
        self.load_spans(&mut cache, store).await?;
        if !cache.partitions.contains(&partition) {
            self.load_rows(&mut cache, store, columns, partition).await?;
        }

        let parts = cache.parts.get(&partition).cloned().unwrap_or_default();
        Ok(SharedRows { parts, lost: cache.lost.clone() })
    }

    /// Reads from the footers which ranges the files have, unless the cache knows.
    async fn load_spans(&self, cache: &mut RowCache, store: &Store) -> Result<(), VerifyError> {
        if cache.spans.is_some() {
            return Ok(());
        }

        let mut spans_by_file = Vec::with_capacity(self.files.len());
        for file in &self.files {
            // The outer error says that the store did not answer, the inner one that the file is gone or broken.
            let spans = match open(store, &path_of(store, file)?).await? {
                Ok(builder) => spans_of_footer(builder.metadata()).unwrap_or_default(),
                Err(_) => Vec::new(),
            };
            spans_by_file.push(spans);
        }
        cache.spans = Some(spans_by_file);
        Ok(())
    }

    /// The partitions from `first` on whose rows fit into the cache, and `first` in any case.
    fn partitions_that_fit(&self, spans_by_file: &[Vec<PartitionSpan>], first: i32) -> Range<i32> {
        let mut bytes_by_partition: BTreeMap<i32, u64> = BTreeMap::new();
        for (file, spans) in self.files.iter().zip(spans_by_file) {
            let bytes_per_row = u64::try_from(file.bytes / file.rows.max(1)).unwrap_or(0) + 1;
            for span in spans.iter().filter(|span| span.partition >= first) {
                *bytes_by_partition.entry(span.partition).or_default() += span.rows * bytes_per_row;
            }
        }

        let mut total_bytes = 0;
        for (partition, bytes) in bytes_by_partition {
            total_bytes += bytes;
            if total_bytes > CACHE_BYTES && partition > first {
                return first..partition;
            }
        }
        first..i32::MAX
    }

    /// Replaces the cached rows by those of `first_partition` and of as many later partitions as fit.
    async fn load_rows(
        &self,
        cache: &mut RowCache,
        store: &Store,
        columns: &Columns,
        first_partition: i32,
    ) -> Result<(), VerifyError> {
        cache.parts.clear();
        cache.lost.clear();
        let spans_by_file = cache.spans.as_deref().unwrap_or_default();
        let partitions = self.partitions_that_fit(spans_by_file, first_partition);
        let is_wanted = |span: &PartitionSpan| partitions.contains(&span.partition);

        for (file, spans) in self.files.iter().zip(spans_by_file) {
            // A file with unknown ranges may have rows of any partition, so it is opened and reported each time.
            if !spans.is_empty() && !spans.iter().any(is_wanted) {
                continue;
            }

            let path = path_of(store, file)?;
            // A store that does not answer fails the call. A file that is gone or broken goes into `lost`.
            let parts = open(store, &path).await?.and_then(|builder| {
                if spans.is_empty() {
                    return Err(Damaged(format!("{path} does not say which offsets it has").into()));
                }
                read_parts(builder, &path, columns, spans, is_wanted).map_err(|why| LakeError::at(&path, why))
            });
            match parts {
                Ok(parts) => {
                    for part in parts {
                        cache.parts.entry(part.partition).or_default().push(Arc::new(part));
                    }
                }
                Err(why) => cache.lost.push(why.into()),
            }
        }

        for parts in cache.parts.values_mut() {
            parts.sort_by_key(|part| part.base);
        }
        cache.partitions = partitions;
        Ok(())
    }
}

/// Reads the rows of some of a file's ranges. `spans` are all of them, in the order of its rows.
fn read_parts(
    builder: ParquetRecordBatchReaderBuilder<ParquetInput>,
    path: &str,
    columns: &Columns,
    spans: &[PartitionSpan],
    is_wanted: impl Fn(&PartitionSpan) -> bool,
) -> Result<Vec<SharedFilePart>, LakeError> {
    // Which of the table's typed `columns` the file has, and how its values were decoded.
    let footer = Arc::new(FooterFacts::read(builder.metadata(), builder.schema(), columns)?);
    let day = OrderedFileName::parse(path).map_or(Day(0), |name| name.day);

    let reader = builder
        .with_row_selection(select_span_rows(spans, &is_wanted))
        .build()
        .map_err(LakeError::damaged)?;
    let batches = reader.collect::<Result<Vec<_>, _>>().map_err(LakeError::damaged)?;
    let Some(first) = batches.first() else { return Ok(Vec::new()) };
    let selected = concat_batches(&first.schema(), &batches).map_err(LakeError::damaged)?;

    let mut parts = Vec::new();
    let mut first_row = 0;
    for span in spans.iter().filter(|span| is_wanted(span)) {
        // `slice` would panic if the file gave fewer rows than its footer says.
        let row_count = (span.rows as usize).min(selected.num_rows() - first_row);
        parts.push(SharedFilePart {
            partition: span.partition,
            base: span.base,
            path: path.to_string(),
            day,
            rows: selected.slice(first_row, row_count),
            footer: footer.clone(),
        });
        first_row += row_count;
    }
    Ok(parts)
}
