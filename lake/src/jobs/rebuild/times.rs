//! Chooses the append times of rebuilt rows.
//!
//! A *rebuild* writes a table's files again in the topic's current format. A *view* is one version of the table, with
//! each partition's old files; `name.end` is the offset at which a file ends.
//!
//! Each replica has its own append times, and a replica that was copied later has the times of the copying.
//!
//! A lake is *shared* if several brokers write it; only then does a view have `last_append_ms`, the time of each partition's last
//! row. A *floor* is the earliest time that a partition's next row may get.
//!
//! Invariants:
//! - In a shared lake no row gets a later time than the newest row of its old file, so it stays in its day.
//! - Within a partition times never go back: neither where another broker resumes the rebuild, nor where new rows follow the
//!   rebuilt ones.
//!
//! Called by the rebuild.

use super::{RebuildError, RebuildJob, TableView};
use crate::table::job::JobProgress;
use crate::table::logs::SourceLog;
use std::collections::BTreeMap;
use storage::LogError;
use storage::read::Chunk;
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::rewrite::compact::NamedFile;
use tiering::write::convert::ConversionRange;

/// Append time of a file's newest row.
pub(super) fn youngest_ms(file: &DataFile) -> Option<i64> {
    let bytes = file.upper.get(&id_by_name(tiering::schema::APPEND_TIME))?;
    bytes.first_chunk().map(|micros| i64::from_le_bytes(*micros).div_euclid(1000))
}

/// The `youngest_ms` of each file, by its URI.
pub(super) fn youngest_by_uri(files: &[NamedFile]) -> BTreeMap<String, i64> {
    files.iter().filter_map(|named| Some((named.file.path.clone(), youngest_ms(&named.file)?))).collect()
}

/// The rows below the offset `end` get no later append time than `last_ms`.
struct AppendTimeLimit {
    end: i64,
    last_ms: i64,
}

impl TableView {
    /// One limit for each of the partition's files from offset `from` on, and a last one for all further offsets.
    fn limits(&self, partition: i32, from: i64) -> impl Iterator<Item = AppendTimeLimit> {
        let last_ms = self.last_append_ms.get(&partition).copied();
        // Only a shared lake has `last_ms`, and only there do the old files limit the times.
        let files: &[NamedFile] = match self.partitions.get(&partition) {
            Some(known) if last_ms.is_some() => &known.files,
            _ => &[],
        };
        let last_ms = last_ms.unwrap_or(i64::MAX);

        let behind = files.partition_point(|named| named.name.end <= from);
        let file_limits = files.iter().skip(behind).map(move |NamedFile { name, file }| {
            let youngest_ms = self.youngest_ms.get(&file.path).copied().unwrap_or(last_ms);
            AppendTimeLimit { end: name.end, last_ms: last_ms.min(youngest_ms) }
        });
        file_limits.chain([AppendTimeLimit { end: i64::MAX, last_ms }])
    }

    /// The next batches in the offsets [from, to) of this version, with append times capped by `limits`.
    pub(super) fn chunk_at(&self, log: &SourceLog, from: i64, to: i64) -> Result<Option<Chunk>, LogError> {
        // After an unclean election the log may have nothing of a file's offsets.
        for AppendTimeLimit { end, last_ms } in self.limits(log.partition(), from) {
            let chunk = log.chunk_at(from, end.min(to))?;
            if chunk.is_some() || end >= to {
                return Ok(chunk.map(|chunk| chunk.appended_by(last_ms)));
            }
        }
        Ok(None)
    }
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Describes the conversion of the log's offsets [start, to). Its floor is the time that the partition's rebuilt
    /// rows have reached, raised within the limits to `before_ms`, the append time of the record before `start`.
    pub(super) fn range_of_log(
        &self,
        view: &TableView,
        log: &SourceLog,
        start: i64,
        to: i64,
        before_ms: i64,
    ) -> ConversionRange {
        let range = self.range(&view.table, log, start, to);
        let file_limit_ms =
            view.limits(log.partition(), start).next().map_or(i64::MAX, |limit| limit.last_ms);
        let partition_limit_ms = view.last_append_ms.get(&log.partition()).copied().unwrap_or(i64::MAX);

        let append_floor_ms = range.append_floor_ms.max(before_ms.min(file_limit_ms)).min(partition_limit_ms);
        ConversionRange { append_floor_ms, ..range }
    }

    /// In a shared lake, continues from the append times in the files of an earlier attempt, which may have read another replica.
    pub(super) async fn resume_times(
        &mut self,
        view: &TableView,
        rebuilt_files: Vec<NamedFile>,
    ) -> Result<(), RebuildError> {
        // If the job has floors, it knows already which times its rows have reached.
        if view.last_append_ms.is_empty() || !self.append_floors_ms.is_empty() {
            return Ok(());
        }

        let youngest = youngest_by_uri(&rebuilt_files);
        // `split_shared` lists a file with rows of several partitions once for each, but without its column bounds.
        for NamedFile { name, file } in self.split_shared(rebuilt_files).await?.ranges {
            let floor = self.append_floors_ms.entry(name.partition).or_default();
            if let Some(&youngest_ms) = youngest.get(&file.path) {
                *floor = youngest_ms.max(*floor);
            }
        }
        Ok(())
    }
}
