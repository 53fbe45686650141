//! Reads the rows of shared files, partition by partition.
//!
//! Invariants:
//! - A shared file is read once for as many partitions as fit into memory, not once per partition.
//! - An unreadable file is reported for every partition, because it is unknown whose rows it had.
//!
//! Called by `verify`.

use super::VerifyError;
use super::found::{DataFileRows, Facts, open};
use crate::LakeError::{self, Damaged};
use crate::columns::Columns;
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, FileName};
use crate::store::{Store, StoreError};
use crate::write::shared::{Span, of_footer, rows_of};
use arrow_array::RecordBatch;
use arrow_select::concat::concat_batches;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Bytes of shared files whose rows are in memory at once; they take some ten times as much there.
const SHELF_BYTES: u64 = 6 << 20;

/// The shared files of a version of a table.
#[derive(Default)]
pub struct SharedFiles {
    files: Vec<DataFile>,
    shelf: Mutex<Shelf>,
}

/// The rows of some neighbouring partitions.
#[derive(Default)]
struct Shelf {
    /// The ranges of each file, once read; empty for an unreadable file.
    spans: Option<Vec<Vec<Span>>>,
    partitions: Range<i32>,
    parts: BTreeMap<i32, Vec<Arc<Part>>>,
    lost: Vec<String>,
}

/// One partition's rows of one range of a file.
pub struct Part {
    pub base: i64,
    pub path: String,
    pub day: Day,
    rows: RecordBatch,
    facts: Arc<Facts>,
}

impl Part {
    pub fn rows(&self) -> Result<DataFileRows, LakeError> {
        self.facts.rows(Box::new(std::iter::once(Ok(self.rows.clone()))))
    }
}

impl SharedFiles {
    pub fn new(files: Vec<DataFile>) -> SharedFiles {
        SharedFiles { files, shelf: Mutex::default() }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.files.len()
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// One of them alone.
    pub fn one(&self, at: usize) -> SharedFiles {
        SharedFiles::new(self.files.get(at).cloned().into_iter().collect())
    }

    /// The ranges of each file.
    pub async fn spans(&self, store: &Store) -> Result<Vec<Vec<Span>>, VerifyError> {
        let mut shelf = self.shelf.lock().await;
        self.look(&mut shelf, store).await?;
        Ok(shelf.spans.clone().unwrap_or_default())
    }

    /// A partition's rows, in the order of their offsets, and what could not be read.
    pub(super) async fn parts(
        &self,
        store: &Store,
        columns: &Columns,
        partition: i32,
    ) -> Result<(Vec<Arc<Part>>, Vec<String>), VerifyError> {
        if self.files.is_empty() {
            return Ok(Default::default());
        }
        let mut shelf = self.shelf.lock().await;
        self.look(&mut shelf, store).await?;
        if !shelf.partitions.contains(&partition) {
            self.fetch(&mut shelf, store, columns, partition).await?;
        }
        Ok((shelf.parts.get(&partition).cloned().unwrap_or_default(), shelf.lost.clone()))
    }

    /// Reads which ranges the files have.
    async fn look(&self, shelf: &mut Shelf, store: &Store) -> Result<(), VerifyError> {
        if shelf.spans.is_some() {
            return Ok(());
        }
        let mut all = Vec::with_capacity(self.files.len());
        for file in &self.files {
            all.push(match open(store, &path_of(store, file)?).await? {
                Ok(builder) => of_footer(builder.metadata()).unwrap_or_default(),
                Err(_) => Vec::new(),
            });
        }
        shelf.spans = Some(all);
        Ok(())
    }

    /// How many partitions from this one on fit into memory.
    fn room(&self, spans: &[Vec<Span>], from: i32) -> Range<i32> {
        let mut bytes: BTreeMap<i32, u64> = BTreeMap::new();
        for (file, spans) in self.files.iter().zip(spans) {
            let size = u64::try_from(file.bytes / file.rows.max(1)).unwrap_or(0) + 1;
            for s in spans.iter().filter(|s| s.partition >= from) {
                *bytes.entry(s.partition).or_default() += s.rows * size;
            }
        }
        let mut total = 0;
        for (partition, bytes) in bytes {
            total += bytes;
            if total > SHELF_BYTES && partition > from {
                return from..partition;
            }
        }
        from..i32::MAX
    }

    async fn fetch(
        &self,
        shelf: &mut Shelf,
        store: &Store,
        columns: &Columns,
        from: i32,
    ) -> Result<(), VerifyError> {
        shelf.parts.clear();
        shelf.lost.clear();
        let spans = shelf.spans.as_deref().unwrap_or_default();
        let partitions = self.room(spans, from);
        for (file, spans) in self.files.iter().zip(spans) {
            let wanted = |s: &Span| partitions.contains(&s.partition);
            if !spans.is_empty() && !spans.iter().any(wanted) {
                continue;
            }
            let path = path_of(store, file)?;
            match read(store, &path, columns, spans, wanted).await? {
                Ok(parts) => {
                    for (partition, part) in parts {
                        shelf.parts.entry(partition).or_default().push(Arc::new(part));
                    }
                }
                Err(why) => shelf.lost.push(why.into()),
            }
        }
        shelf.parts.values_mut().for_each(|parts| parts.sort_by_key(|p| p.base));
        shelf.partitions = partitions;
        Ok(())
    }
}

fn path_of(store: &Store, file: &DataFile) -> Result<String, StoreError> {
    store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))
}

/// Some ranges' rows of a file. The inner error: it is gone, or broken.
async fn read(
    store: &Store,
    path: &str,
    columns: &Columns,
    spans: &[Span],
    wanted: impl Fn(&Span) -> bool,
) -> Result<Result<Vec<(i32, Part)>, LakeError>, VerifyError> {
    let builder = match open(store, path).await? {
        Ok(builder) => builder,
        Err(why) => return Ok(Err(why)),
    };
    if spans.is_empty() {
        return Ok(Err(Damaged(format!("{path} does not say which offsets it has"))));
    }
    let read = || -> Result<Vec<(i32, Part)>, LakeError> {
        let facts = Arc::new(Facts::of(builder.metadata(), builder.schema(), columns)?);
        let day = FileName::parse(path).map_or(Day(0), |n| n.day);
        let reader =
            builder.with_row_selection(rows_of(spans, &wanted)).build().map_err(LakeError::damaged)?;
        let batches = reader.collect::<Result<Vec<_>, _>>().map_err(LakeError::damaged)?;
        let Some(first) = batches.first() else { return Ok(Vec::new()) };
        let all = concat_batches(&first.schema(), &batches).map_err(LakeError::damaged)?;
        let (mut at, mut parts) = (0, Vec::new());
        for s in spans.iter().filter(|s| wanted(s)) {
            let n = s.rows as usize;
            let rows = all.slice(at.min(all.num_rows()), n.min(all.num_rows().saturating_sub(at)));
            at += n;
            let part = Part { base: s.base, path: path.to_string(), day, rows, facts: facts.clone() };
            parts.push((s.partition, part));
        }
        Ok(parts)
    };
    Ok(read().map_err(|why| LakeError::at(path, why)))
}
