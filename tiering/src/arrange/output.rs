//! Stores a job's new files, and proves them by reading them back.
//!
//! Invariant: the job ends well only if each row is in its file's day, partition and order, and the sum over all columns of all
//! rows is that of the inputs.

use super::hash::Sum;
use super::keys::{self, Cells, Keyer, REST};
use super::{Work, input};
use crate::LakeError::{self, Damaged, Stopped};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::iceberg::spec::SortKey;
use crate::iceberg::stats;
use crate::iceberg::transform::Value;
use crate::layout::Day;
use crate::store::StoreError;
use crate::{crash_points, schema};
use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parquet::file::metadata::ParquetMetaData;

/// Small files are stored together, up to so many or so many bytes, because each waits for the store.
const AT_ONCE: (usize, i64) = (16, 8 << 20);

/// For many files a folder syncs its whole file system, which would write the spills too.
const SETTLED_AT_ONCE: usize = 8;

/// Checks that the rows of one file are where its manifest entry says.
pub struct Placed {
    keyer: Keyer,
    day: Day,
    /// The key of the last row, if the file claims an order.
    last: Option<Vec<u8>>,
}

impl Placed {
    /// `keys` are those of the file's sort order, if that is known.
    pub fn new(file: &DataFile, keys: Option<&[SortKey]>) -> Placed {
        let keyer = Keyer {
            spec: file.partition.as_ref().map(|p| p.spec.clone()),
            slots: file.partition.iter().map(|p| (keys::encoded(&p.values), 0)).collect(),
            keys: keys.unwrap_or_default().to_vec(),
        };
        Placed { keyer, day: Day(file.day), last: keys.map(|_| Vec::new()) }
    }

    /// Checks the file's next rows.
    pub fn check(&mut self, batch: &RecordBatch) -> Result<(), LakeError> {
        let (keys, times) = (self.keyer.keys(batch)?, Cells::by_id(batch, id_by_name(schema::APPEND_TIME))?);
        let mut last = self.last.as_deref();
        for row in 0..batch.num_rows() {
            let key = keys.get(row);
            let why = match times.get(row) {
                Value::Number(us) if Day::of_ms((us as i64).div_euclid(1000)) != self.day => {
                    "is of another append day"
                }
                _ if self.keyer.spec.is_some() && keys::slot(key) == REST => "belongs to another partition",
                _ if last.is_some_and(|last| last > key) => "is out of its sort order",
                _ => {
                    last = last.map(|_| key);
                    continue;
                }
            };
            return Err(Damaged(format!("a row {why}")));
        }
        self.last = last.map(<[u8]>::to_vec);
        Ok(())
    }
}

/// What the files that were read back so far have shown.
struct Proof<'a> {
    schema: &'a SchemaRef,
    keys: &'a [SortKey],
    sum: Sum,
    /// How many those are.
    count: usize,
}

impl Proof<'_> {
    /// Reads those of all stored files that it has not read yet.
    async fn read_back(&mut self, work: Work<'_>, all: &[DataFile]) -> Result<(), LakeError> {
        let files = all.get(std::mem::replace(&mut self.count, all.len())..).unwrap_or_default();
        let mut current = None::<(String, Placed)>;
        let mut each = |file: &DataFile, batch: RecordBatch| {
            current.take_if(|(path, _)| *path != file.path);
            let keys = Some(self.keys).filter(|_| file.order != Some(crate::iceberg::spec::UNSORTED));
            let (_, placed) = current.get_or_insert_with(|| (file.path.clone(), Placed::new(file, keys)));
            placed.check(&batch).map_err(|why| input::damaged(file, why))?;
            self.sum.add(&batch)
        };
        let read = input::read_all(work, files, self.schema, &mut each).await;
        read.map_err(|failure| LakeError::at("reading the new files back", failure.why))
    }
}

pub struct Output<'a> {
    work: Work<'a>,
    proof: Option<Proof<'a>>,
    unstored: Vec<(String, Vec<Bytes>)>,
    unstored_bytes: i64,
    /// Written, but not synced before the job ends, because each sync commits the file system's journal.
    unsettled: Vec<String>,
    /// The files that were written last, on their way to the disk while the next ones are made.
    writing_out: Option<BoxFuture<'static, Result<(), StoreError>>>,
    files: Vec<DataFile>,
}

impl<'a> Output<'a> {
    /// For files that the caller checks. End it with `stored`.
    pub fn new(work: Work<'a>) -> Output<'a> {
        let (unstored, unsettled, files) = Default::default();
        Output { work, proof: None, unstored, unstored_bytes: 0, unsettled, writing_out: None, files }
    }

    /// For files that are read back. `keys` are those of the files that claim an order. End it with `proven`.
    pub fn proving(work: Work<'a>, schema: &'a SchemaRef, keys: &'a [SortKey]) -> Output<'a> {
        Output { proof: Some(Proof { schema, keys, sum: Sum::default(), count: 0 }), ..Output::new(work) }
    }

    /// A number for the next file's name.
    pub fn random(&self) -> u64 {
        self.work.random.wrapping_add(self.files.len() as u64)
    }

    /// Adds a file, and returns its manifest entry for the caller to complete.
    pub fn add(
        &mut self,
        path: String,
        day: Day,
        parts: Vec<Bytes>,
        footer: &ParquetMetaData,
    ) -> &mut DataFile {
        let bytes = parts.iter().map(Bytes::len).sum::<usize>() as i64;
        let file = stats::data_file(self.work.store.uri(&path), day.0, bytes, footer);
        self.unstored.push((path, parts));
        self.unstored_bytes += bytes;
        self.files.push_mut(file)
    }

    /// Stores the files that wait, if they are many or large.
    pub async fn make_room(&mut self) -> Result<(), LakeError> {
        if self.unstored.len() >= AT_ONCE.0 || self.unstored_bytes >= AT_ONCE.1 {
            self.store().await
        } else {
            Ok(())
        }
    }

    async fn store(&mut self) -> Result<(), LakeError> {
        let Work { store, attempts, .. } = self.work;
        attempts.lock().extend(self.unstored.iter().map(|(path, _)| path.clone()));
        self.unstored_bytes = 0;
        let one = async |(path, parts): (String, Vec<Bytes>)| {
            store
                .write_on_this_thread(&path, parts)
                .await
                .map_err(|e| LakeError::at(format_args!("storing {path}"), e))?;
            Ok::<_, LakeError>(path)
        };
        let written: Vec<String> =
            stream::iter(self.unstored.drain(..)).map(one).buffered(AT_ONCE.0).try_collect().await?;
        self.wait_for_disk().await?;
        self.writing_out = Some(store.write_out(&written, self.work.stop.clone()));
        self.unsettled.extend(written);
        crash_points::reached(crash_points::ARRANGED);
        // In a folder the job would otherwise wait for the disk. Reads from a bucket wait until the sort has freed its spills.
        match &mut self.proof {
            Some(proof) if store.is_folder() => proof.read_back(self.work, &self.files).await,
            _ => Ok(()),
        }
    }

    async fn wait_for_disk(&mut self) -> Result<(), LakeError> {
        let Some(writing) = self.writing_out.take() else { return Ok(()) };
        let failed =
            |e| if self.work.stop.is_set() { Stopped } else { LakeError::at("writing the new files", e) };
        writing.await.map_err(failed)
    }

    async fn finish(&mut self) -> Result<(), LakeError> {
        self.store().await?;
        self.wait_for_disk().await?;
        for paths in self.unsettled.chunks(SETTLED_AT_ONCE) {
            let settled = self.work.store.settle(&Vec::from_iter(paths.iter().map(String::as_str))).await;
            settled.map_err(|e| LakeError::at("syncing the new files", e))?;
        }
        Ok(())
    }

    /// All files, stored.
    pub async fn stored(mut self) -> Result<Vec<DataFile>, LakeError> {
        self.finish().await.map(|()| self.files)
    }

    /// All files, stored and proven to have the rows whose sum is `due`.
    pub async fn proven(mut self, due: Sum) -> Result<Vec<DataFile>, LakeError> {
        self.finish().await?;
        if let Some(proof) = &mut self.proof {
            proof.read_back(self.work, &self.files).await?;
        }
        let differs =
            || Damaged("the new files do not have the rows of those that they were to replace".into());
        self.proof.is_some_and(|proof| proof.sum == due).then_some(self.files).ok_or_else(differs)
    }
}
