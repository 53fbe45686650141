//! Reads the version of a table that a rebuild works from, and sorts its files by partition.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order.
//! `<table>_log` has ordered *copies* of arranged rows. A lake is *shared* if several brokers write it. A table is *cold* if
//! consumers read old records from it; only then is `cold_ends` set.

use super::next::PartitionFiles;
use super::{RebuildError, RebuildJob, arranged, times};
use crate::table::files::{self, named};
use crate::table::job::JobProgress;
use crate::table::record;
use metadata::LakeTable;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::OrderedFileName;
use tiering::rewrite::compact::NamedFile;
use tiering::write::shared::{self, SharedFileError};

/// A version of the table, and what is known of each partition.
pub(super) struct TableView {
    pub table: Arc<LakeTable>,
    pub partitions: BTreeMap<i32, PartitionFiles>,
    /// Files with rows of several partitions, and how many ranges each has.
    pub shared: BTreeMap<String, usize>,
    /// In a shared lake, the earliest append time that each partition's next rows can get.
    pub last_append_ms: BTreeMap<i32, i64>,
    /// The append time of each file's newest row, by its URI.
    pub youngest_ms: BTreeMap<String, i64>,
    /// All ordered files, if the table is cold.
    pub cold_files: Vec<DataFile>,
    /// The URIs of the arranged files and of their copies.
    pub arranged: BTreeSet<String>,
}

/// How arranged days appear among the partitions' files of a view.
#[derive(PartialEq)]
pub(super) enum ArrangedFiles {
    /// As if they were ordered files: by their copies, or else by one entry for each range of offsets.
    AsStandIns,
    LeftOut,
}

/// Files, listed once for each range of offsets that they have.
pub(super) struct FileRanges {
    pub ranges: Vec<NamedFile>,
    /// How many ranges each shared file has, by its URI.
    shared: BTreeMap<String, usize>,
}

/// Files by their partition, in the order of their offsets.
fn by_partition(files: Vec<NamedFile>) -> BTreeMap<i32, Vec<NamedFile>> {
    let mut partitions: BTreeMap<i32, Vec<NamedFile>> = BTreeMap::new();
    for NamedFile { name, file } in files {
        partitions.entry(name.partition).or_default().push(NamedFile { name, file });
    }
    for files in partitions.values_mut() {
        files.sort_by_key(|named| (named.name.base, named.name.end));
    }
    partitions
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Reads the table's newest version.
    pub(super) async fn view(&mut self, arranged_files: ArrangedFiles) -> Result<TableView, RebuildError> {
        let image = self.broker.metadata.image();
        let table = self.record_in(&image)?;
        let mut last_append_ms = BTreeMap::new();
        for log in self.logs.iter() {
            if let Some(append_ms) = metadata::lake::owners::last_append_ms(&image, log.id) {
                last_append_ms.insert(log.partition(), append_ms);
            }
        }

        let listed = files::by_kind(&self.store, &table).await?;
        let mut files: Vec<NamedFile> = listed
            .ordered
            .iter()
            .filter_map(|file| {
                Some(NamedFile { name: OrderedFileName::parse(&file.path)?, file: file.clone() })
            })
            .collect();
        if arranged_files == ArrangedFiles::AsStandIns {
            files.extend(self.stand_ins(&table, &listed).await?);
        }
        // The first offset of each partition that `lake.retention.ms` has left in the table.
        let starts = record::metadata(&self.store, &table).await?.starts();
        // The files of the second table, which has the rows of bad records.
        let dead = match &table.dead_letters {
            Some(dead_letters) => named(&self.store, &record::as_table(dead_letters)).await?,
            None => Vec::new(),
        };

        // The times are taken first, because splitting drops the bounds of shared files.
        let youngest_ms = times::youngest_by_uri(&files);
        let FileRanges { ranges, shared } = self.split_shared(files).await?;

        let mut files = by_partition(ranges);
        let mut dead = by_partition(dead);
        let mut partitions = BTreeMap::new();
        for log in self.logs.iter() {
            let partition = log.partition();
            let known = PartitionFiles {
                files: files.remove(&partition).unwrap_or_default(),
                dead: dead.remove(&partition).unwrap_or_default(),
                committed: table.offsets.get(&partition).copied().unwrap_or(0),
                expired: starts.get(&partition).copied().unwrap_or(0),
            };
            partitions.insert(partition, known);
        }

        let cold_files = if self.cold_ends.is_some() {
            listed.ordered.iter().chain(&listed.log).cloned().collect()
        } else {
            Vec::new()
        };
        let arranged = arranged::uris(&listed);
        Ok(TableView { table, partitions, shared, last_append_ms, youngest_ms, cold_files, arranged })
    }

    /// Lists a file that several partitions share once for each of its ranges, and any other file as it is.
    /// Fails with `Merged` if a shared file is gone, which usually means that a merge has replaced it.
    pub(super) async fn split_shared(&self, files: Vec<NamedFile>) -> Result<FileRanges, RebuildError> {
        let mut ranges = Vec::with_capacity(files.len());
        let mut shared = BTreeMap::new();
        for NamedFile { name, file } in files {
            if !name.is_shared() {
                ranges.push(NamedFile { name, file });
                continue;
            }

            let path = self.store.path_of(&file.path).unwrap_or_default();
            let spans = match shared::read_file_spans(&self.store, &path).await {
                Err(SharedFileError::Gone(_)) => return Err(RebuildError::Merged),
                found => found?,
            };

            shared.insert(file.path.clone(), spans.len());
            for span in spans {
                let range =
                    OrderedFileName { partition: span.partition, base: span.base, end: span.end, ..name };
                // The file's other fields are left out, because they cover all of its partitions.
                ranges.push(NamedFile {
                    name: range,
                    file: DataFile { path: file.path.clone(), ..DataFile::default() },
                });
            }
        }
        Ok(FileRanges { ranges, shared })
    }
}
