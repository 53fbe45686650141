//! Gets the data files that a plan calls for. A sound file in the right folder is used as it is; all else is copied.
//!
//! The purpose `Mend` repairs a table in its place. The others make a new topic: `Revive` from a known table, `LostAndFound` from
//! files that a restore left out, and `Stray` from an unknown folder.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. A *lot* is
//! a group of arranged files of one day. The table `<table>_log` has ordered *copies* of arranged rows, without the typed
//! columns. A *shared* file has rows of several partitions, so only its footer tells their offsets; other ordered files have
//! theirs in their names. *Dead letters* are the rows of bad records, in a table of their own. Consumers of a *cold* topic get
//! its old records from its table. So its new files are compared with their source.
//!
//! Invariant: no object is removed, moved or replaced.

use super::RepairPurpose;
use super::choose::{SourceChoice, SourceShape};
use super::plan::{OffsetRange, RepairPlan};
use super::survey::{RowSource, TableSurvey};
use crate::table::checks::UncommittedFiles;
use crate::table::columns;
use crate::table::job::TableJob;
use crate::table::logs::SourceLog;
use crate::table::names::random;
use crate::table::shaper::TableColumns;
use protocol::ids::{PartitionIndex, TopicPartition};
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::columns::{AnyColumnSource, Columns, RowShaper};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::{self, OrderedFileName};
use tiering::rewrite::retype::retype;
use tiering::write::convert::{ConversionRange, convert};
use tiering::write::shared::PartitionSpan;
use tiering::{Reason, arrange, cold, repair};

/// The files of a table, of its `<table>_log` and of its dead letters.
#[derive(Default)]
pub(super) struct NextFiles {
    pub own: Vec<DataFile>,
    pub copies: Vec<DataFile>,
    pub dead: Vec<DataFile>,
}

/// What a trimmed file does with its note of the records that `lake.bad.records=drop` left out.
#[derive(Clone, Copy, PartialEq)]
enum DroppedRecords {
    Remember,
    Forget,
}

pub(super) struct FileMaker<'a> {
    pub job: &'a TableJob<'a>,
    pub survey: &'a TableSurvey,
    pub plan: &'a RepairPlan,
    /// The location of the table that gets the files.
    pub location: &'a str,
}

impl FileMaker<'_> {
    /// Collects the arranged files that stay, then the planned ranges from other files, then those from the logs.
    /// For a new topic, whole files are still those of the old table: the module `cover` copies them later.
    pub async fn make(&self, logs: &[SourceLog]) -> Result<NextFiles, LakeError> {
        let survey = self.survey;
        // A day stays arranged only in a `Mend`, if that day is intact and no dead letters are lost. Other days become
        // ordered files again. `listed` has the files of the table's committed version.
        let stays = |file: &&DataFile| survey.keeps_arranged(file.day);
        let arranged = survey.own.remains.listed.values().filter(|file| file.is_arranged());
        let mut next = NextFiles {
            own: arranged.filter(stays).cloned().collect(),
            copies: survey.copies.remains.listed.values().filter(stays).cloned().collect(),
            dead: Vec::new(),
        };

        for (index, ranges) in self.plan.taken() {
            let Some(source) = survey.sources.get(index) else { continue };
            if !survey.stays_arranged(source) {
                self.add_source(&mut next, source, &ranges).await?;
            }
        }
        for range in self.plan.ranges_where(|planned| planned.rows == SourceChoice::Log) {
            let log = logs.iter().find(|log| log.partition() == range.partition);
            self.add_from_log(&mut next, log.ok_or_else(|| left_log(range))?, range).await?;
        }
        Ok(next)
    }

    /// The table's typed columns now, since a conversion may add some. None for `LostAndFound` and `Stray`, in whose
    /// files the ids may mean other columns.
    fn columns(&self) -> Columns {
        let image = self.job.broker.metadata.image();
        let table = image.lake.get(&self.job.topic).unwrap_or(&self.survey.table);
        if self.survey.purpose.has_only_files() { Columns::default() } else { columns::of_table(table) }
    }

    fn dead_location(&self) -> String {
        layout::dead_letters(self.location, &self.job.topic.to_string())
    }

    /// Adds ordered files with the rows that a source, which is one ordered file or one lot, has in `ranges`.
    /// A new topic gets no dead letters: they stay in their old table, and the report says that consumers do not get them.
    async fn add_source(
        &self,
        next: &mut NextFiles,
        source: &RowSource,
        ranges: &[OffsetRange],
    ) -> Result<(), LakeError> {
        let is_mend = self.survey.purpose == RepairPurpose::Mend;
        let mut files: Vec<DataFile> = source.entries().cloned().collect();
        if source.is_dead_letters {
            if is_mend {
                next.dead.extend(
                    self.trim(&files, ranges, &self.dead_location(), DroppedRecords::Remember).await?,
                );
            }
            return Ok(());
        }

        // Only ordered files can be trimmed, so a lot is first written again as such.
        if source.shape == SourceShape::Lot {
            files = repair::order(self.job.work(self.location, &self.columns()), &files).await?;
        }
        // Consumers of a new topic read its table, and a file that notes dropped records counts as unfit for them.
        let dropped =
            if !is_mend && source.has_dropped() { DroppedRecords::Forget } else { DroppedRecords::Remember };
        let files = self.trim(&files, ranges, self.location, dropped).await?;

        // In a new topic these rows lack their typed columns until the rebuild that the report advises.
        if source.shape == SourceShape::LogCopy && is_mend {
            for file in files {
                self.add_with_columns(next, file).await?;
            }
        } else {
            next.own.extend(files);
        }
        Ok(())
    }

    /// Files with exactly the rows that ordered `files` have in `ranges`.
    async fn trim(
        &self,
        files: &[DataFile],
        ranges: &[OffsetRange],
        location: &str,
        dropped: DroppedRecords,
    ) -> Result<Vec<DataFile>, LakeError> {
        let forgets_dropped = dropped == DroppedRecords::Forget;
        let mut trimmed = Vec::new();
        for file in files {
            // The file's offsets come from its name, or else from its footer. Their count of `rows` is not used.
            let spans = match OrderedFileName::parse(&file.path).filter(|name| !name.is_shared()) {
                Some(OrderedFileName { partition, base, end, .. }) => {
                    vec![PartitionSpan { partition, base, end, rows: 0 }]
                }
                None => arrange::ranges(&self.job.store, std::slice::from_ref(file)).await?,
            };
            let parts: Vec<PartitionSpan> = spans.iter().flat_map(|span| parts_of(*span, ranges)).collect();
            let may_stay = match self.survey.purpose {
                RepairPurpose::Mend => layout::location_of(&file.path) == self.job.store.uri(location),
                RepairPurpose::Revive => !forgets_dropped,
                // Their column ids may mean other columns, so they are always written again, without typed ones.
                RepairPurpose::LostAndFound | RepairPurpose::Stray => false,
            };
            if may_stay && parts == spans {
                trimmed.push(file.clone());
                continue;
            }

            let columns = self.columns();
            for part in parts {
                trimmed.extend(
                    repair::cut(self.job.work(location, &columns), file, part, forgets_dropped).await?,
                );
            }
        }
        Ok(trimmed)
    }

    /// Describes the conversion of `range` into files of this table, with no lower limit on append times. `base` is the
    /// offset at which the first file begins, and `start` the first one that is read.
    fn conversion(&self, range: OffsetRange) -> ConversionRange {
        ConversionRange {
            location: self.location.to_string(),
            id: TopicPartition { topic: self.job.topic, partition: PartitionIndex(range.partition) },
            base: range.start,
            start: range.start,
            to: range.end,
            append_floor_ms: 0,
            random: random(self.job.broker) as u32,
        }
    }

    /// What decodes records into the table's typed columns.
    fn shaper(&self) -> RowShaper<AnyColumnSource> {
        let TableJob { broker, lake, topic, stop, .. } = *self.job;
        let table = TableColumns { broker: broker.clone(), lake: lake.clone(), topic };
        table.shaper_of_old_rows(columns::format_of(broker, topic), stop)
    }

    /// Decodes the values of one partition's file, which has no typed columns.
    async fn add_with_columns(&self, next: &mut NextFiles, bare: DataFile) -> Result<(), LakeError> {
        let TableJob { store, attempts, stop, .. } = self.job;
        let undecodable = || Damaged(format!("{}: it cannot be decoded again", bare.path).into());
        let (path, name) =
            store.path_of(&bare.path).zip(OrderedFileName::parse(&bare.path)).ok_or_else(undecodable)?;

        let range =
            self.conversion(OffsetRange { partition: name.partition, start: name.base, end: name.end });
        // `retype` stores the rows again with typed columns. It gives `None` if the file lacks the raw values.
        let done = retype(&range, &path, &self.columns(), self.shaper(), store, attempts, stop).await?;
        let done = done.ok_or_else(undecodable)?;

        if self.is_cold(name.partition) {
            cold::check_replacement(store, std::slice::from_ref(&bare), &done.data, stop).await?;
        }
        next.own.extend(done.data);
        next.dead.extend(done.dead);
        Ok(())
    }

    fn is_cold(&self, partition: i32) -> bool {
        self.survey.partitions.get(&partition).is_some_and(|facts| facts.cold.is_some())
    }

    /// The append times of the rows before and after a range. New rows must keep between them, whatever this replica's times are.
    fn times_around(&self, range: OffsetRange) -> std::ops::RangeInclusive<i64> {
        let mut earliest = 0;
        // `append_ms` has the append time of each partition's last committed row, if the cluster keeps it.
        let mut latest = self.survey.table.append_ms.get(&range.partition).copied().unwrap_or(i64::MAX);
        for planned in self.plan.ranges.iter().filter(|planned| planned.range.partition == range.partition) {
            // An offer names the file or lot that a range is taken from, and the tally sums up its rows in that range.
            let Some(offer) = planned.rows.offer().filter(|offer| offer.rows > 0) else { continue };
            let Some(source) = self.survey.sources.get(offer.source) else { continue };
            let Some(tally) = source.tallies.get(&planned.range.position()) else { continue };

            if planned.range.start < range.start {
                earliest = earliest.max(tally.last_ms);
            } else {
                latest = latest.min(tally.first_ms);
            }
        }
        earliest..=latest
    }

    /// Converts a range from the log, up to the end of its last batch, and trims the files to the range.
    async fn add_from_log(
        &self,
        next: &mut NextFiles,
        log: &SourceLog,
        range: OffsetRange,
    ) -> Result<(), LakeError> {
        let TableJob { store, attempts, stop, .. } = self.job;
        let times = self.times_around(range);
        let committed = self.survey.table.offsets.get(&range.partition).copied().unwrap_or(range.end);
        let end = batch_end(log, range, committed)?;
        // `appended_by` lowers later append times to this one. It leaves no batch out.
        let read =
            |from| log.chunk_at(from, end).map(|chunk| chunk.map(|chunk| chunk.appended_by(*times.end())));

        let mut left = ConversionRange { to: end, append_floor_ms: *times.start(), ..self.conversion(range) };
        let mut made = NextFiles::default();
        // One conversion may end early. The next one's files begin where its files end, so that no hole is left.
        while left.start < end {
            let done = convert(&left, self.shaper(), &read, store, attempts, stop).await;
            // An unclean election may have left holes in the log where the table had rows. Only a read finds them, so
            // this is asked afterwards.
            if log.unbroken_from() > range.start {
                return Err(left_log(range));
            }

            let done = done?;
            left = ConversionRange {
                base: done.covers.end,
                start: done.end,
                append_floor_ms: done.append_floor_ms,
                ..left
            };
            made.own.extend(done.data);
            made.dead.extend(done.dead);
        }
        if self.is_cold(range.partition) {
            UncommittedFiles::new(store, &made.own)
                .prove(range.partition, range.start..end, &read, stop)
                .await?;
        }

        next.own.extend(self.trim(&made.own, &[range], self.location, DroppedRecords::Remember).await?);
        next.dead
            .extend(self.trim(&made.dead, &[range], &self.dead_location(), DroppedRecords::Remember).await?);
        Ok(())
    }
}

fn left_log(range: OffsetRange) -> LakeError {
    Conflict(format!("the log no longer has {range}").into())
}

/// Where the batch ends that has a range's last offset. A log gives only whole batches, but a file may end within one.
fn batch_end(log: &SourceLog, range: OffsetRange, committed: i64) -> Result<i64, LakeError> {
    let chunk = log
        .chunk_at(range.end - 1, committed)
        .map_err(|error| Conflict(Reason::of(error).at(format!("reading {range} from the log"))))?;
    let header = chunk.and_then(|chunk| protocol::records::BatchHeader::read(&chunk.bytes));
    Ok(header.ok_or_else(|| left_log(range))?.next_offset())
}

/// The intersections of a span with `ranges`.
fn parts_of(span: PartitionSpan, ranges: &[OffsetRange]) -> impl Iterator<Item = PartitionSpan> {
    let own = ranges.iter().filter(move |range| range.partition == span.partition);
    own.map(move |range| PartitionSpan {
        base: span.base.max(range.start),
        end: span.end.min(range.end),
        ..span
    })
    .filter(|part| part.base < part.end)
}
