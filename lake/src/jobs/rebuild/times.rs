//! Chooses the append times of rebuilt rows.
//!
//! Each replica has its own append times, and a replica that was copied later has the times of the copying.
//!
//! Invariants:
//! - In a shared lake no row gets a later time than the newest row of its old file, so it stays in its day.
//! - Within a partition times never go back: neither where another broker resumes the rebuild, nor where new rows follow the
//!   rebuilt ones.
//!
//! Called by the rebuild.

use super::{Job, Stop, View};
use crate::table::job::Progress;
use crate::table::logs::Log;
use std::collections::BTreeMap;
use storage::LogError;
use storage::read::Chunk;
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::rewrite::compact::Named;
use tiering::write::convert::Range;

/// Append time of a file's newest row.
pub(super) fn youngest_ms(file: &DataFile) -> Option<i64> {
    let bytes = file.upper.get(&id_by_name(tiering::schema::APPEND_TIME))?;
    bytes.first_chunk().map(|b| i64::from_le_bytes(*b).div_euclid(1000))
}

/// The `youngest_ms` of each file, by its URI.
pub(super) fn of_files(files: &[Named]) -> BTreeMap<String, i64> {
    files.iter().filter_map(|(_, f)| Some((f.path.clone(), youngest_ms(f)?))).collect()
}

impl View {
    /// For each of the partition's files from offset `from` on: its end offset, and the latest append time that its rows may get.
    /// The last item is unbounded in offset.
    fn limits(&self, partition: i32, from: i64) -> impl Iterator<Item = (i64, i64)> {
        let last_ms = self.last_append_ms.get(&partition).copied();
        let files = last_ms.and(self.partitions.get(&partition)).map_or(&[][..], |known| &known.files);
        let last_ms = last_ms.unwrap_or(i64::MAX);
        let ahead = files.get(files.partition_point(|(n, _)| n.end <= from)..).unwrap_or_default();
        let limit = move |(n, f): &Named| {
            (n.end, self.youngest_ms.get(&f.path).map_or(last_ms, |ms| last_ms.min(*ms)))
        };
        ahead.iter().map(limit).chain([(i64::MAX, last_ms)])
    }

    /// The next batches in the offsets [from, to) of this version, with append times capped by `limits`.
    pub(super) fn chunk_at(&self, log: &Log, from: i64, to: i64) -> Result<Option<Chunk>, LogError> {
        // After an unclean election the log may have nothing of a file's offsets.
        for (end, last_ms) in self.limits(log.partition(), from) {
            let chunk = log.chunk_at(from, end.min(to))?;
            if chunk.is_some() || end >= to {
                return Ok(chunk.map(|chunk| chunk.appended_by(last_ms)));
            }
        }
        Ok(None)
    }
}

impl<P: FnMut(Progress)> Job<'_, P> {
    /// A range to convert from the log. `before_ms` is the append time of the record before it.
    pub(super) fn range_of_log(
        &self,
        seen: &View,
        log: &Log,
        (start, to): (i64, i64),
        before_ms: i64,
    ) -> Range {
        let range = self.range(&seen.table, log, start, to);
        let last_ms = seen.limits(log.partition(), start).next().map_or(i64::MAX, |(_, ms)| ms);
        let latest_ms = seen.last_append_ms.get(&log.partition()).copied().unwrap_or(i64::MAX);
        let append_floor_ms = range.append_floor_ms.max(before_ms.min(last_ms)).min(latest_ms);
        Range { append_floor_ms, ..range }
    }

    /// In a shared lake, continues from the append times in the files of an earlier attempt, which may have read another replica.
    pub(super) async fn resume_times(&mut self, seen: &View, ours: Vec<Named>) -> Result<(), Stop> {
        if seen.last_append_ms.is_empty() || !self.floors.is_empty() {
            return Ok(());
        }
        let youngest = of_files(&ours);
        for (name, file) in self.parted(ours).await?.0 {
            let floor = self.floors.entry(name.partition).or_default();
            *floor = youngest.get(&file.path).map_or(*floor, |ms| (*floor).max(*ms));
        }
        Ok(())
    }
}
