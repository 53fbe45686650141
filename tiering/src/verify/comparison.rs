//! Walks a partition's rows and its log side by side in offset order, and counts what differs.
//!
//! An *ordered* file has its rows in that order, and a *shared* one has them so for several partitions. *Arranged* files are
//! sorted otherwise, so their rows come as *marks*: offsets and hashes that were sorted beforehand. A record that does not parse
//! may have no row: `lake.bad.records` may have *dropped* it, or put it into another table as a *dead letter*.
//!
//! Called by `verify`, which opens the files and hands them over in that order.

use super::arranged::SortedMarks;
use super::dead_letters::DeadLetter;
use super::found::{DataFileRows, RowBatch};
use super::lacking::LackingColumns;
use super::row::{
    RecordContent, ValueVerdict, decode_again, differing_columns, frozen_difference, typed_difference,
};
use super::shared::SharedFilePart;
use super::wanted::{AppendTime, ExpectedRow, ExpectedRows, VerifyLog};
use super::{VerifyError, VerifyReport, VerifyScope};
use crate::columns::{BadRecords, RecordArrays, RecordDecoder};
use crate::layout::Day;
use arrow_array::BinaryArray;
use storage::machine::roll::append_time;

/// Rows of arranged files that are compared between two reports of progress.
const MARKS_AT_ONCE: usize = 8_192;

/// Where a row says that it belongs, and the append day under which it was found.
#[derive(Clone, Copy)]
struct RowPlace {
    partition: i32,
    offset: i64,
    append_us: i64,
    file_day: Day,
}

impl RowPlace {
    fn in_batch(batch: &RowBatch, row: usize, file_day: Day) -> Option<RowPlace> {
        Some(RowPlace {
            partition: *batch.partitions.get(row)?,
            offset: *batch.offsets.get(row)?,
            append_us: *batch.append_us.get(row)?,
            file_day,
        })
    }

    fn append_ms(&self) -> i64 {
        self.append_us.div_euclid(1000)
    }
}

/// The running comparison of one partition with its log.
pub struct PartitionComparison<'a, S> {
    scope: &'a VerifyScope<'a>,
    log: ExpectedRows<S>,
    pub report: VerifyReport,
    /// The offset of the last row; -1 before the first.
    last_offset: i64,
    /// The append time that the rows have reached; `i64::MIN` before the first.
    last_append_ms: i64,
    /// Some file's footer has said that records were dropped.
    has_dropped_records: bool,
    /// The partition's dead letters in offset order.
    dead_letters: Vec<DeadLetter>,
    /// Tells whether a record without a row parses.
    parser: Option<RecordDecoder>,
    /// The rows of arranged files, which take their turns between those of ordered ones.
    marks: Option<&'a mut SortedMarks>,
    is_stopped: &'a dyn Fn() -> bool,
    /// Is called with the number of rows read so far.
    progress: &'a mut dyn FnMut(u64),
}

impl<'a, S: VerifyLog> PartitionComparison<'a, S> {
    pub fn new(
        scope: &'a VerifyScope<'a>,
        source: S,
        report: VerifyReport,
        dead_letters: Vec<DeadLetter>,
        marks: Option<&'a mut SortedMarks>,
        is_stopped: &'a dyn Fn() -> bool,
        progress: &'a mut dyn FnMut(u64),
    ) -> Self {
        // If an arranged file has dropped records, its format tells what does not parse, because the topic's may have changed.
        let footer_with_drops = marks.as_ref().and_then(|marks| marks.footer_with_drops.as_ref());
        let file_parser = footer_with_drops.and_then(|footer| footer.parser());
        PartitionComparison {
            scope,
            log: ExpectedRows::new(source, scope.start, scope.end),
            report,
            last_offset: -1,
            last_append_ms: i64::MIN,
            has_dropped_records: footer_with_drops.is_some(),
            dead_letters,
            parser: file_parser.or_else(|| scope.format.decoder(scope.columns)),
            marks,
            is_stopped,
            progress,
        }
    }

    fn check_stop(&self) -> Result<(), VerifyError> {
        if (self.is_stopped)() { Err(VerifyError::Stopped) } else { Ok(()) }
    }

    /// Compares the partition's rows of a shared file. If they cannot be read, the report counts the file as lost.
    pub fn compare_part(&mut self, part: &SharedFilePart) -> Result<(), VerifyError> {
        match part.rows() {
            Ok(rows) => self.compare_file(&part.path, part.day, rows),
            Err(why) => {
                self.report.lose_file(format!("{}: {why}", part.path));
                Ok(())
            }
        }
    }

    /// Compares the rows of a file whose name has the append day `day`. A file that cannot be read is no error, but
    /// counts as lost in the report.
    pub fn compare_file(&mut self, path: &str, day: Day, mut file: DataFileRows) -> Result<(), VerifyError> {
        self.has_dropped_records |= file.dropped > 0;
        let has_value_schemas = !file.provenance.framing.values.known.is_empty();
        // Use the file's format, because the topic's may have changed since.
        if (file.dropped > 0 || has_value_schemas)
            && let Some(parser) = file.parser.take()
        {
            self.parser = Some(parser);
        }

        // These are the table's columns that the file does not have. None of its records may have a value for them.
        let mut lacking = LackingColumns::of_file(&file, self.scope.columns, self.scope.format);
        loop {
            self.check_stop()?;
            match file.next() {
                Ok(Some(batch)) if self.starts_past_range(&batch) => return Ok(()),
                Ok(Some(batch)) => self.compare_batch(&batch, &mut file, lacking.as_mut(), day)?,
                Ok(None) => return Ok(()),
                Err(why) => {
                    self.report.lose_file(format!("{path} is broken: {why}"));
                    return Ok(());
                }
            }
            (self.progress)(self.report.rows);
        }
    }

    /// Whether only a sample of the offsets is compared (`is_part`), and the batch lies after it.
    fn starts_past_range(&self, batch: &RowBatch) -> bool {
        self.scope.is_part && batch.offsets.first().is_some_and(|offset| *offset >= self.scope.end)
    }

    /// Compares rows with their records: the frozen (`kafka_*`) columns directly, and the typed ones by decoding again.
    fn compare_batch(
        &mut self,
        batch: &RowBatch,
        file: &mut DataFileRows,
        lacking: Option<&mut LackingColumns>,
        day: Day,
    ) -> Result<(), VerifyError> {
        let expected_rows = self.match_batch(batch, day)?;

        // The typed columns are decoded from the log's values, because the file may not have kept them.
        let values: BinaryArray =
            expected_rows.iter().map(|expected| expected.as_ref()?.record_value()).collect();
        let records = RecordArrays { values: &values, ..batch.records() };
        if let Some(lacking) = lacking
            && let Some(name) = lacking.first_with_values(&records)
        {
            let first = batch.offsets.first().unwrap_or(&0);
            let last = batch.offsets.last().unwrap_or(&0);
            self.report
                .add_difference(|| format!("offsets {first} to {last}: the column {name} lacks values"));
        }

        // `None` if the file has no decoder or that fails; the typed columns are then not compared.
        let decoded = decode_again(&records, file);
        let differing = match &decoded {
            Some(decoded) => differing_columns(batch, decoded, file),
            None => Vec::new(),
        };

        for (row, expected) in expected_rows.iter().enumerate() {
            let Some(expected) = expected else { continue };
            // What the row should say of its value: whether it parsed, its note in `kafka_error`, and its schema id.
            let mut verdict =
                decoded.as_ref().map_or(ValueVerdict::default(), |decoded| decoded.verdict(row));
            // A file of Lipno's format version 1 got its errors by other rules.
            if file.provenance.has_v1_rules {
                verdict.allow_for_format_1(batch, row);
            }

            let difference = frozen_difference(batch, row, expected, verdict, file)
                .or_else(|| typed_difference(row, &differing, file));
            if let Some(why) = difference {
                self.report.add_difference(|| format!("offset {}: {why}", expected.offset));
            }
        }
        Ok(())
    }

    /// Finds the log's record for each row of a batch. The rows of arranged files that lie between them are compared on the way.
    fn match_batch(&mut self, batch: &RowBatch, day: Day) -> Result<Vec<Option<ExpectedRow>>, VerifyError> {
        let mut expected_rows = Vec::with_capacity(batch.len());
        for row in 0..batch.len() {
            let Some(place) = RowPlace::in_batch(batch, row, day) else { continue };
            self.compare_arranged_rows(place.offset, usize::MAX)?;
            expected_rows.push(self.match_row(place)?);
        }
        Ok(expected_rows)
    }

    /// Compares at most `rows_max` rows of arranged files, up to `offset_max`. Returns whether there may be more.
    fn compare_arranged_rows(&mut self, offset_max: i64, rows_max: usize) -> Result<bool, VerifyError> {
        for _ in 0..rows_max {
            let Some(marks) = &mut self.marks else { return Ok(false) };
            let Some(mark) = marks.next(self.scope.partition, offset_max)? else { return Ok(false) };

            let expected = self.match_row(RowPlace {
                partition: self.scope.partition,
                offset: mark.offset,
                append_us: mark.append_us,
                // A mark does not know its file, so the row's own day stands in.
                file_day: Day::of_ms(mark.append_us.div_euclid(1000)),
            })?;
            if let Some(why) = mark.difference(expected.as_ref()) {
                self.report.add_difference(|| format!("offset {}: {why}", mark.offset));
            }
        }
        Ok(true)
    }

    /// Counts a row, checks its place and append time, and returns its record; `None` if there is nothing to compare it with.
    fn match_row(&mut self, place: RowPlace) -> Result<Option<ExpectedRow>, VerifyError> {
        let offset = place.offset;
        // When only a sample of the offsets is compared, the file's other rows do not count.
        if self.scope.skips(offset) {
            return Ok(None);
        }

        self.report.rows += 1;
        if offset <= self.last_offset {
            self.report.duplicated += 1;
            self.report.add_example(|| format!("offset {offset} has more than one row"));
            return Ok(None);
        }
        self.last_offset = offset;

        let previous_ms = self.last_append_ms;
        self.check_place(place);

        let Some(expected) = self.take_record(offset)? else { return Ok(None) };
        if !self.is_append_time_right(&expected, place.append_ms(), previous_ms) {
            self.report.add_difference(|| format!("offset {offset}: kafka_append_time differs"));
        }
        Ok(Some(expected))
    }

    /// Reports a row that does not belong in its file or whose append time goes back, and advances `last_append_ms`.
    fn check_place(&mut self, place: RowPlace) {
        let RowPlace { partition, offset, append_us, file_day } = place;
        // As in the log, the time stays at the previous one rather than go back, unless that clock was ahead.
        self.last_append_ms = append_time(place.append_ms(), self.last_append_ms);

        let belongs = partition == self.scope.partition
            && place.append_ms() == self.last_append_ms
            && Day::of_ms(place.append_ms()) == file_day
            && offset < self.scope.end;
        if !belongs {
            self.report.add_difference(|| {
                format!("offset {offset}: this offset, partition {partition} or append time {append_us} us does not belong in its file")
            });
        }
    }

    /// Whether a row has its record's append time, or a later one that it took over from the row before.
    fn is_append_time_right(&self, expected: &ExpectedRow, row_ms: i64, previous_ms: i64) -> bool {
        // `own_ms` is when this log got the batch, and `latest_ms` the latest such time so far. `is_stamped` means LogAppendTime.
        let AppendTime { own_ms, latest_ms, is_stamped } = expected.appended;
        if expected.offset < self.scope.timed_from {
            // Below `timed_from` the row may have got its time from another replica's log, or before a compaction. So only a time
            // in the batch itself can be compared.
            return !is_stamped || row_ms >= own_ms;
        }

        // `shared_ms` is when the lake went from one writing broker to several. A row may have it instead of an earlier time.
        let is_taken_over = row_ms == previous_ms || Some(row_ms) == self.scope.shared_ms;
        // The first row may have taken its time from one that is not compared.
        let follows_unknown_row = previous_ms == i64::MIN && expected.offset > 0;
        row_ms >= own_ms && (row_ms <= latest_ms.max(0) || is_taken_over || follows_unknown_row)
    }

    /// Advances the log to the record of the row at `offset` and takes it. The records on the way have no row.
    fn take_record(&mut self, offset: i64) -> Result<Option<ExpectedRow>, VerifyError> {
        if offset < self.scope.start {
            self.report.before_log += 1;
            return Ok(None);
        }

        while let Some(next) = self.log.peek()?
            && next.offset <= offset
        {
            // A batch that cannot be decoded has one row for all of its offsets, up to `undecodable_to`.
            if next.undecodable_to.is_some_and(|last| offset <= last) {
                self.report.undecodable += 1;
                return Ok(self.log.take().map(|expected| ExpectedRow { offset, ..expected }));
            }
            if next.offset == offset {
                return Ok(self.log.take());
            }
            self.count_record_without_row();
        }

        // Retention may have deleted the record since the comparison began.
        if self.log.has_lost(offset) {
            self.report.before_log += 1;
        } else {
            self.report.add_difference(|| format!("offset {offset} is in the table and not in the log"));
        }
        Ok(None)
    }

    /// Takes the log's next record, which has no row, and counts it as a dead letter, as dropped or as missing.
    fn count_record_without_row(&mut self) {
        let Some(expected) = self.log.take() else { return };
        let offset = expected.offset;
        let is_undecodable = expected.undecodable_to.is_some();

        // A batch may straddle the compared range. An undecodable one has its row at its base offset.
        let row_offset = if is_undecodable { expected.base_offset } else { offset };
        // A gap is a range of offsets that left the log before they reached the table. The table has recorded that loss and the
        // report lists it apart, so a record that this log still has there does not count as missing.
        let is_in_gap = self.scope.gaps.iter().any(|(from, to)| (*from..*to).contains(&offset));
        if self.scope.skips(row_offset) || is_in_gap {
            return;
        }

        if let Ok(position) = self.dead_letters.binary_search_by_key(&offset, |letter| letter.offset)
            && let Some(letter) = self.dead_letters.get_mut(position)
        {
            letter.is_matched = true;
            if letter.content_hash == RecordContent::of_expected(&expected).to_hash() {
                self.report.dead_letters += 1;
            } else {
                self.report.add_difference(|| format!("offset {offset}: the dead letter differs"));
            }
            return;
        }

        let may_drop = self.has_dropped_records || self.scope.format.bad == BadRecords::Drop;
        if may_drop && !is_undecodable && !self.parses(&expected) {
            self.report.dropped += 1;
        } else {
            self.report.missing += 1;
            self.report.add_example(|| format!("offset {offset} is missing"));
        }
    }

    /// Whether a record's value parses. In a format that decodes nothing, every value does.
    fn parses(&mut self, expected: &ExpectedRow) -> bool {
        let Some(parser) = &mut self.parser else { return true };
        parser.push_part(expected.value_part());
        parser.finish().is_ok_and(|decoded| decoded.problems.is_empty())
    }

    /// Accounts for what is left after the last ordered file: arranged rows, records and dead letters.
    pub fn finish(mut self) -> Result<VerifyReport, VerifyError> {
        while self.compare_arranged_rows(i64::MAX, MARKS_AT_ONCE)? {
            self.check_stop()?;
            (self.progress)(self.report.rows);
        }

        while self.log.peek()?.is_some() {
            self.count_record_without_row();
        }

        // A dead letter without a matching record is a duplicate, is also in the table, or has no record in the log.
        for &DeadLetter { offset, is_matched, .. } in &self.dead_letters {
            if !is_matched && offset >= self.scope.start && !self.log.has_lost(offset) {
                self.report
                    .add_difference(|| format!("offset {offset} should not be among the dead letters"));
            }
        }
        Ok(self.report)
    }
}
