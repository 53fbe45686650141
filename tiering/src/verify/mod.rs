//! Verifies that a table has each offset of a partition's log exactly once, with equal content.
//!
//! Invariants:
//! - It changes nothing.
//! - It reads the log and the files with other code than wrote them. Only typed columns use the same decoder, which its own tests
//!   compare with another.
//! - Every record is counted in exactly one of: row, dropped, undecodable batch, missing, different.
//! - If the store does not answer, the result is an error and not a verdict.
//!
//! Called by `lipno lake verify` and by the background sampling, on a thread of low priority.

mod arranged;
mod found;
mod input;
mod lacking;
mod row;
mod shared;
mod wanted;

use crate::columns::{BadRecords, Columns, Decoder, Format, Records};
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, FileName};
use crate::store::{Store, StoreError};
pub use arranged::ArrangedFiles;
use arranged::{Mark, Marks};
use arrow_array::{ArrayRef, BinaryArray};
use found::{Batch, DataFileRows, Unreadable};
pub(crate) use found::{at_once, open};
pub(crate) use input::Input;
use lacking::Lacking;
use row::{Note, Verdict, derive, difference, suspects, typed_difference};
use serde::Serialize;
use shared::Part;
pub use shared::SharedFiles;
use std::hash::{DefaultHasher, Hash, Hasher};
use storage::LogError;
use storage::machine::roll::append_time;
pub use wanted::Source;
use wanted::{AppendTime, Log, Wanted};

/// Limit on the findings that a report describes.
const EXAMPLES_MAX: usize = 10;
/// Rows of arranged files that are compared between two reports of progress.
const MARKS_AT_ONCE: usize = 8_192;

#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error("reading the log: {0}")]
    Log(#[from] LogError),
    #[error("the log has no records at offset {at}, although it should reach offset {to}")]
    LogEnds { at: i64, to: i64 },
    #[error("reading the lake: {0}")]
    Store(#[from] StoreError),
    #[error("{0}")]
    Arranged(#[from] crate::LakeError),
    #[error("the comparison was stopped")]
    Stopped,
}

/// What is compared: one partition of one version of a table.
pub struct Partition<'a> {
    pub partition: i32,
    /// First offset of the log, and the first that is not committed to the table.
    pub start: i64,
    pub end: i64,
    /// Offsets that the table is known not to have.
    pub gaps: &'a [(i64, i64)],
    /// Data files of the partition, and those that it shares with others.
    pub files: &'a [DataFile],
    pub shared: &'a SharedFiles,
    pub arranged: Option<&'a ArrangedFiles>,
    /// Files of the table of dead letters.
    pub dead: &'a [DataFile],
    /// Only offsets [start, end) are compared, by the files that have them; other dead letters are left alone.
    pub is_part: bool,
    pub columns: &'a Columns,
    pub format: &'a Format,
    /// From this offset on, the log that is read has the very append times from which the rows got theirs.
    pub timed_from: i64,
    /// The time that a row may have instead of an earlier one, because its lake became shared then.
    pub shared_ms: Option<i64>,
}

/// What was found of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    pub partition: i32,
    /// Offsets that were compared with the log: [start, end).
    pub start: i64,
    pub end: i64,
    /// Rows in the table.
    pub rows: u64,
    /// Of these, rows whose records have left the log. They are checked only for duplicates.
    pub before_log: u64,
    /// In a cold table, such rows count here instead if their files have their checksums and sums.
    pub proven: u64,
    /// Rows that stand for a batch that cannot be decoded.
    pub undecodable: u64,
    /// Records that did not parse and are rows of the table of dead letters.
    pub dead_letters: u64,
    /// Records without a row that did not parse, as `lake.bad.records=drop` wants it.
    pub dropped: u64,
    /// Ranges that the table is known not to have: the log had lost them before they were converted.
    pub gaps: Vec<(i64, i64)>,
    pub missing: u64,
    pub duplicated: u64,
    pub different: u64,
    /// Files that are missing or broken. Their rows are among `missing` only where the log still has the records.
    pub lost_files: u64,
    /// The first findings, in words.
    pub examples: Vec<String>,
}

impl Report {
    pub fn is_ok(&self) -> bool {
        self.missing == 0 && self.duplicated == 0 && self.different == 0 && self.lost_files == 0
    }

    fn lose_file(&mut self, why: String) {
        self.lost_files += 1;
        self.example(|| why);
    }

    fn example(&mut self, text: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(text());
        }
    }
}

struct Comparison<'a, S> {
    of: &'a Partition<'a>,
    log: Log<S>,
    report: Report,
    /// The last offset that a row had.
    last: i64,
    last_append_ms: i64,
    /// A file said that records were dropped.
    drops: bool,
    /// Offsets of dead letters in order, with a hash of what they say, and whether a record was found for them.
    dead: Vec<(i64, u64, bool)>,
    /// Tells whether a record without a row parses.
    parser: Option<Decoder>,
    /// The rows of arranged files, which take their turns between those of ordered ones.
    marks: Option<&'a mut Marks>,
}

/// Compares one partition. `progress` is told how many rows have been read.
pub async fn verify(
    store: &Store,
    of: &Partition<'_>,
    source: impl Source,
    is_stopped: impl Fn() -> bool,
    mut progress: impl FnMut(u64),
) -> Result<Report, VerifyError> {
    let mut report = Report {
        partition: of.partition,
        start: of.start,
        end: of.end,
        gaps: of.gaps.to_vec(),
        ..Report::default()
    };
    let mut files: Vec<((FileName, String), i64)> = Vec::new();
    for f in of.files {
        let file = store.path_of(&f.path).and_then(|path| Some((FileName::parse(&path)?, path)));
        files.push((file.ok_or_else(|| StoreError::NotOurs(f.path.clone()))?, f.bytes));
    }
    files.sort_by_key(|((name, _), _)| (name.base, name.end));
    let dead = dead_letters(store, of, &mut report).await?;
    let mut marks = match of.arranged {
        Some(files) => Some(files.marks(store, of.columns, of.format, of.partition, &is_stopped).await?),
        None => None,
    };
    let marks = marks.as_deref_mut().and_then(Option::as_mut);
    marks.iter().flat_map(|marks| &marks.lost).for_each(|why| report.lose_file(why.clone()));
    let dropping = marks.as_ref().and_then(|marks| marks.dropping.as_ref());
    let mut c = Comparison {
        of,
        log: Log::new(source, of.start, of.end),
        report,
        last: -1,
        last_append_ms: i64::MIN,
        drops: dropping.is_some(),
        dead,
        parser: dropping.and_then(|facts| facts.parser()).or_else(|| of.format.decoder(of.columns)),
        marks,
    };
    let (parts, lost) = of.shared.parts(store, of.columns, of.partition).await?;
    lost.into_iter().for_each(|why| c.report.lose_file(why));
    let mut parts = parts.into_iter().peekable();
    for some in at_once(files) {
        let paths: Vec<&str> = some.iter().map(|(_, path)| path.as_str()).collect();
        let opened = DataFileRows::open_all(store, &paths, of.columns).await;
        for ((name, path), opened) in some.iter().zip(opened) {
            while let Some(part) = parts.next_if(|p| p.base < name.base) {
                c.part(&part, &is_stopped, &mut progress)?;
            }
            match opened {
                Ok(rows) => c.file(path, name.day, rows, &is_stopped, &mut progress)?,
                Err(Unreadable::Store(e)) => return Err(e.into()),
                Err(Unreadable::Lost(why)) => c.report.lose_file(why),
            }
        }
    }
    for part in parts {
        c.part(&part, &is_stopped, &mut progress)?;
    }
    while c.arranged_rows(i64::MAX, MARKS_AT_ONCE)? {
        if is_stopped() {
            return Err(VerifyError::Stopped);
        }
        progress(c.report.rows);
    }
    c.finish()
}

/// What a dead letter must have of its record.
type Letter<'a> = (
    (i64, Option<Result<i64, i64>>, Option<i32>, Option<i64>, Option<(i64, i32, i32)>),
    (Option<&'a [u8]>, Option<&'a [u8]>, &'a [(Vec<u8>, Option<Vec<u8>>)]),
);

fn hash(letter: Letter<'_>) -> u64 {
    let mut h = DefaultHasher::new();
    letter.hash(&mut h);
    h.finish()
}

fn hash_of(w: &Wanted) -> u64 {
    let timestamp = w.timestamp;
    let facts = (w.offset, timestamp, Some(w.leader_epoch), Some(w.base_offset), w.producer);
    hash((facts, (w.key.as_deref(), w.value.as_deref(), &w.headers)))
}

/// The dead letters of a partition: 24 bytes for each.
async fn dead_letters(
    store: &Store,
    of: &Partition<'_>,
    report: &mut Report,
) -> Result<Vec<(i64, u64, bool)>, VerifyError> {
    let mut out = Vec::new();
    let mut files: Vec<(String, i64)> = Vec::new();
    for f in of.dead {
        let path = store.path_of(&f.path).ok_or_else(|| StoreError::NotOurs(f.path.clone()))?;
        files.push((path, f.bytes));
    }
    for some in at_once(files) {
        let paths: Vec<&str> = some.iter().map(String::as_str).collect();
        for opened in DataFileRows::open_all(store, &paths, of.columns).await {
            let mut rows = match opened {
                Ok(rows) => rows,
                Err(Unreadable::Store(e)) => return Err(e.into()),
                Err(Unreadable::Lost(why)) => {
                    report.lose_file(why);
                    continue;
                }
            };
            while let Ok(Some(b)) = rows.next() {
                letters(&b, of, &mut out);
            }
        }
    }
    out.sort_unstable();
    Ok(out)
}

fn letters(b: &Batch, of: &Partition<'_>, out: &mut Vec<(i64, u64, bool)>) {
    for (row, offset) in b.offset.iter().enumerate() {
        let facts = (*offset, b.timestamp(row), b.leader_epoch(row), b.base_offset(row), b.producer(row));
        let headers = b.headers(row).unwrap_or_default();
        if !of.is_part || (of.start..of.end).contains(offset) {
            out.push((*offset, hash((facts, (b.key(row), b.value(row), &headers))), false));
        }
    }
}

impl<S: Source> Comparison<'_, S> {
    /// Compares the partition's rows of a shared file.
    fn part(
        &mut self,
        part: &Part,
        is_stopped: &impl Fn() -> bool,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), VerifyError> {
        match part.rows() {
            Ok(rows) => self.file(&part.path, part.day, rows, is_stopped, progress),
            Err(why) => {
                self.report.lose_file(format!("{}: {why}", part.path));
                Ok(())
            }
        }
    }

    fn file(
        &mut self,
        path: &str,
        day: Day,
        mut rows: DataFileRows,
        is_stopped: &impl Fn() -> bool,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), VerifyError> {
        self.drops |= rows.dropped > 0;
        if rows.dropped > 0 || !rows.provenance.framing.values.known.is_empty() {
            // Use the file's format, because the topic's may have changed since.
            if let Some(parser) = rows.parser.take() {
                self.parser = Some(parser);
            }
        }
        let mut lacking = Lacking::of(self.of.columns, &rows.columns, &rows.provenance, self.of.format);
        loop {
            if is_stopped() {
                return Err(VerifyError::Stopped);
            }
            match rows.next() {
                Ok(Some(batch)) if self.is_behind(&batch) => return Ok(()),
                Ok(Some(batch)) => self.batch(&batch, (&mut rows, &mut lacking), day)?,
                Ok(None) => return Ok(()),
                Err(why) => {
                    self.report.lose_file(format!("{path} is broken: {why}"));
                    return Ok(());
                }
            }
            progress(self.report.rows);
        }
    }

    /// Whether the batch starts past the compared range.
    fn is_behind(&self, b: &Batch) -> bool {
        self.of.is_part && b.offset.first().is_some_and(|o| *o >= self.of.end)
    }

    fn batch(
        &mut self,
        b: &Batch,
        (file, lacking): (&mut DataFileRows, &mut Option<Lacking>),
        day: Day,
    ) -> Result<(), VerifyError> {
        // What the log has for each row, for the typed columns.
        let mut wanted: Vec<Option<Wanted>> = Vec::with_capacity(b.len());
        for row in 0..b.len() {
            let place = || Some((*b.partition.get(row)?, *b.offset.get(row)?, *b.append_us.get(row)?));
            let Some(place @ (_, offset, _)) = place() else { continue };
            self.arranged_rows(offset, usize::MAX)?;
            wanted.push(self.timely(place, day)?);
        }
        let values: BinaryArray = wanted.iter().map(|w| w.as_ref().and_then(Wanted::record_value)).collect();
        let records = Records { values: &values, ..b.records() };
        if let Some(name) = lacking.as_mut().and_then(|l| l.find(&records)) {
            let (first, last) = (b.offset.first().unwrap_or(&0), b.offset.last().unwrap_or(&0));
            self.report.different += 1;
            self.report.example(|| format!("offsets {first} to {last}: the column {name} lacks values"));
        }
        let derived = derive(&records, file);
        let suspects: Vec<(ArrayRef, ArrayRef)> = match &derived {
            Some(d) => suspects(b, d, file),
            None => Vec::new(),
        };
        for (row, want) in wanted.iter().enumerate() {
            let Some(want) = want else { continue };
            let verdict = derived.as_ref().map_or(Verdict::default(), |d| d.verdict(row));
            // Format version 1 refused more values: what does not parse today did not then.
            let verdict = match file.provenance.is_old && b.says_unparsed(row) {
                true => Verdict { is_problem: true, ..verdict },
                false if file.provenance.is_old => {
                    Verdict { note: verdict.note.and(Some(Note::Optional)), ..verdict }
                }
                false => verdict,
            };
            let why = difference(b, row, want, verdict, file.columns.rest().is_some())
                .or_else(|| typed_difference(row, &suspects, file.provenance.is_old));
            if let Some(why) = why {
                self.report.different += 1;
                let offset = want.offset;
                self.report.example(|| format!("offset {offset}: {why}"));
            }
        }
        Ok(())
    }

    /// Compares at most `most` rows of arranged files, up to the offset `to`. Returns whether there may be more.
    fn arranged_rows(&mut self, to: i64, most: usize) -> Result<bool, VerifyError> {
        for _ in 0..most {
            let mark = self.marks.as_mut().map(|marks| marks.next(self.of.partition, to)).transpose()?;
            let Some(mark @ Mark { offset, append_us, .. }) = mark.flatten() else { return Ok(false) };
            let want =
                self.timely((self.of.partition, offset, append_us), Day::of_ms(append_us.div_euclid(1000)))?;
            if let Some(why) = mark.difference(want.as_ref()) {
                self.report.different += 1;
                self.report.example(|| format!("offset {offset}: {why}"));
            }
        }
        Ok(true)
    }

    /// Like `row`, and checks the row's append time.
    fn timely(&mut self, place: (i32, i64, i64), day: Day) -> Result<Option<Wanted>, VerifyError> {
        let (before_ms, want) = (self.last_append_ms, self.row(place, day)?);
        if let Some(w) = want.as_ref().filter(|w| !self.is_in_time(w, place.2, before_ms)) {
            self.report.different += 1;
            self.report.example(|| format!("offset {}: kafka_append_time differs", w.offset));
        }
        Ok(want)
    }

    /// Whether a row has its record's append time, or a later one that it took over from the row before.
    fn is_in_time(&self, want: &Wanted, append_us: i64, before_ms: i64) -> bool {
        let ms = append_us.div_euclid(1000);
        let AppendTime { own_ms, latest_ms, is_stamped } = want.appended;
        match want.offset >= self.of.timed_from {
            true if ms == before_ms || Some(ms) == self.of.shared_ms => ms >= own_ms,
            // The first row may have taken its time from one that is not compared.
            true => ms >= own_ms && (ms <= latest_ms.max(0) || (before_ms == i64::MIN && want.offset > 0)),
            false => !is_stamped || ms >= own_ms,
        }
    }

    /// Finds the log's record for a row; none if there is nothing to compare it with.
    fn row(
        &mut self,
        (partition, offset, append_us): (i32, i64, i64),
        day: Day,
    ) -> Result<Option<Wanted>, VerifyError> {
        if self.of.is_part && !(self.of.start..self.of.end).contains(&offset) {
            return Ok(None);
        }
        self.report.rows += 1;
        if offset <= self.last {
            self.report.duplicated += 1;
            self.report.example(|| format!("offset {offset} has more than one row"));
            return Ok(None);
        }
        self.last = offset;
        let append_ms = append_us.div_euclid(1000);
        let is_placed = partition == self.of.partition
            && append_ms == append_time(append_ms, self.last_append_ms)
            && Day::of_ms(append_ms) == day
            && offset < self.of.end;
        self.last_append_ms = append_time(append_ms, self.last_append_ms);
        if !is_placed {
            self.report.different += 1;
            self.report.example(|| {
                format!("offset {offset}: this offset, partition {partition} or append time {append_us} us does not belong in its file")
            });
        }
        if offset < self.of.start {
            self.report.before_log += 1;
            return Ok(None);
        }
        loop {
            let next = self.log.peek()?.map(|w| (w.offset, w.undecodable_to));
            match next {
                Some((first, Some(last))) if (first..=last).contains(&offset) => {
                    self.report.undecodable += 1;
                    return Ok(self.log.take().map(|w| Wanted { offset, ..w }));
                }
                Some((first, _)) if first == offset => return Ok(self.log.take()),
                Some((first, _)) if first < offset => self.without_row(),
                _ if self.log.has_lost(offset) => {
                    self.report.before_log += 1;
                    return Ok(None);
                }
                _ => {
                    self.report.different += 1;
                    self.report.example(|| format!("offset {offset} is in the table and not in the log"));
                    return Ok(None);
                }
            }
        }
    }

    /// Accounts for the log's next record, which has no row.
    fn without_row(&mut self) {
        let Some(want) = self.log.take() else { return };
        let offset = want.offset;
        // A batch may straddle the compared range. An undecodable one has its row at its base offset.
        let at = if want.undecodable_to.is_some() { want.base_offset } else { offset };
        if self.of.is_part && !(self.of.start..self.of.end).contains(&at) {
            return;
        }
        if self.of.gaps.iter().any(|(from, to)| (*from..*to).contains(&offset)) {
            return;
        }
        if let Ok(at) = self.dead.binary_search_by_key(&offset, |(offset, ..)| *offset)
            && let Some((_, hash, is_found)) = self.dead.get_mut(at)
        {
            *is_found = true;
            if *hash == hash_of(&want) {
                self.report.dead_letters += 1;
            } else {
                self.report.different += 1;
                self.report.example(|| format!("offset {offset}: the dead letter differs"));
            }
            return;
        }
        let may_drop = self.drops || self.of.format.bad == BadRecords::Drop;
        if may_drop && want.undecodable_to.is_none() && !self.parses(&want) {
            self.report.dropped += 1;
            return;
        }
        self.report.missing += 1;
        self.report.example(|| format!("offset {offset} is missing"));
    }

    fn parses(&mut self, want: &Wanted) -> bool {
        let Some(parser) = &mut self.parser else { return true };
        parser.push_part(want.value_part());
        parser.finish().is_ok_and(|d| d.problems.is_empty())
    }

    fn finish(mut self) -> Result<Report, VerifyError> {
        while self.log.peek()?.is_some() {
            self.without_row();
        }
        // A dead letter without a matching record is a duplicate, is also in the table, or has no record in the log.
        for (offset, ..) in std::mem::take(&mut self.dead).into_iter().filter(|(.., is_found)| !is_found) {
            if offset >= self.of.start && !self.log.has_lost(offset) {
                self.report.different += 1;
                self.report.example(|| format!("offset {offset} should not be among the dead letters"));
            }
        }
        Ok(self.report)
    }
}

#[cfg(test)]
mod verify_test;
