//! The stored format of `kafka_error`. Its start holds the parts of a record that its row has no room for.
//!
//! ```text
//! batch at offsets 7..9 cannot be decoded: <why>
//! timestamp 1798761600000000000 ms is out of range; header names are not UTF-8, in hex: 6772f6df65; <reasons>
//! ```
//!
//! A topic is *cold* if consumers get its old records from its table. A *table of latest rows* has the newest row of each key,
//! and a *change* is a record that updates it.
//!
//! Invariants:
//! - Consumers of a cold topic get these parts back, so whatever writes the column again keeps them.
//! - The reasons after them come from decoding and quote the value. `join` keeps those from being read as parts of the record.
//! - The hex has one entry for each name that `kafka_headers` shows with U+FFFD, in their order.
//! - The phrases in this file are read back from data files, so their wording must not change.

use crate::write::rows::merge_row_texts;
use protocol::records::Record;

const BATCH: &str = "batch at offsets ";
const BATCH_END: &str = " cannot be decoded: ";
const TIMESTAMP: &str = "timestamp ";
const TIMESTAMP_END: &str = " ms is out of range";
const NAMES: &str = "header names are not UTF-8, in hex: ";
/// The separator between two errors of a row.
pub const AND: &str = "; ";

/// How every reason about the value as a whole begins.
const VALUE: &str = "value ";
/// How the reason of a value that could not be decoded begins.
pub const NO_RECORD: &str = "value is not a ";
/// How the reason of a value whose schema the registry lacks begins. It is a case of `NO_RECORD`.
pub const NO_SCHEMA: &str = "value is not a record with a known schema";
/// How the reason for a bare word such as `NaN` ends.
pub const NO_JSON: &str = " is not a JSON value";
/// In a table of latest rows, how a change's own error begins, which stays when its file is written again.
pub const CHANGE_ERROR_PREFIX: &str = "change: ";
/// In a table of latest rows, how the error of a change that could not be decoded begins.
pub const UNDECODED_PREFIX: &str = "change: its value cannot be decoded: ";
/// The separator between the name of a column or a key and what is wrong with its value.
const SUBJECT_END: &str = ": ";
/// How the count that ends a long list of reasons begins.
const OMITTED: &str = "and ";

/// A text for the `kafka_error` of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowReason {
    /// The row's index in its batch.
    pub row: usize,
    pub text: String,
}

/// A reason about the column or the key named `subject`.
pub fn of_subject(subject: &str, why: &str) -> String {
    format!("{subject}{SUBJECT_END}{why}")
}

/// Whether any reason in a row's error is about the column with this name.
pub fn has_reason_about(error: &str, column_name: &str) -> bool {
    error
        .split(AND)
        .filter_map(|reason| reason.strip_prefix(column_name))
        .any(|rest| rest.starts_with(SUBJECT_END))
}

/// The end of a list of reasons from which `count` were left out.
pub fn of_omitted(count: usize) -> String {
    format!("{OMITTED}{count} more")
}

/// Whether a reason begins as those of `of_omitted` do.
pub fn is_of_omitted(reason: &str) -> bool {
    reason.starts_with(OMITTED)
}

/// The reason of a CSV record with too few fields.
pub fn of_short_record(found: usize, expected: usize) -> String {
    format!("{VALUE}has {found} fields, not {expected}")
}

/// The reason of a value whose first byte that is not UTF-8 is at `position`.
pub fn of_invalid_utf8(position: usize) -> String {
    format!("{VALUE}is not UTF-8 from byte {position} on")
}

/// Whether a reason is about the value as a whole, and not about one of its keys.
pub fn is_about_whole_value(reason: &str) -> bool {
    reason.starts_with(VALUE)
}

/// Whether the first of these reasons says that the value could not be decoded.
pub fn begins_with_undecoded_value(reasons: &str) -> bool {
    reasons.starts_with(NO_RECORD)
}

/// Whether a row's error says anywhere that the value could not be decoded.
pub fn mentions_undecoded_value(error: &str) -> bool {
    error.contains(NO_RECORD)
}

/// The change's own part of an error in a table of latest rows. It is written first.
pub fn change_error(error: &str) -> Option<&str> {
    error.split(AND).next().filter(|reason| reason.starts_with(CHANGE_ERROR_PREFIX))
}

/// Whether a change's own error says that its value could not be decoded.
pub fn is_of_undecoded_change(error: &str) -> bool {
    error.starts_with(UNDECODED_PREFIX)
}

/// The `price` of a reason such as "price: NaN is not a JSON value"; `None` for any other reason.
pub fn key_of_bare_word(reason: &str) -> Option<&str> {
    let (key, _word) = reason.strip_suffix(NO_JSON)?.rsplit_once(SUBJECT_END)?;
    Some(key)
}

/// The error of a row that stands for a whole batch, with the offsets `base` to `last`, which cannot be decoded.
pub fn of_batch(base: i64, last: i64, why: &str) -> String {
    format!("{BATCH}{base}..{last}{BATCH_END}{why}")
}

/// The error of a record whose timestamp, `base + delta` in milliseconds, does not fit its column.
pub fn of_timestamp(base: i64, delta: i64) -> String {
    match base.checked_add(delta) {
        Some(ms) => format!("{TIMESTAMP}{ms}{TIMESTAMP_END}"),
        None => format!("{TIMESTAMP}{base} + {delta}{TIMESTAMP_END}"),
    }
}

/// The error of a record with header names that are not UTF-8. It keeps their bytes, in hex.
pub fn of_header_names(record: &Record<'_>) -> String {
    let mut text = NAMES.to_string();
    for (name, _) in record.raw_headers().flatten() {
        if has_replacement(&String::from_utf8_lossy(name)) {
            let digits = name.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            text.extend(digits.filter_map(|digit| char::from_digit(digit.into(), 16)));
            text.push(',');
        }
    }

    // Drop the last comma.
    text.pop();
    text
}

fn has_replacement(name: &str) -> bool {
    name.contains(char::REPLACEMENT_CHARACTER)
}

/// One row's `kafka_error`, taken apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowError<'a> {
    /// The text that belongs to the record. It may be empty.
    pub of_record: &'a str,
    /// What decoding has said of the key and the value.
    pub reasons: &'a str,
    /// The row stands for a whole batch.
    pub is_batch: bool,
    /// The record's timestamp, if it does not fit its column.
    pub timestamp_ms: Option<i64>,
    /// The header names that `kafka_headers` cannot show, in hex and separated by commas.
    names_hex: Option<&'a str>,
}

/// Whether `error` has the form that `of_batch` writes.
pub fn is_of_batch(error: &str) -> bool {
    let Some(rest) = error.strip_prefix(BATCH) else { return false };
    let Some((offsets, _why)) = rest.split_once(BATCH_END) else { return false };
    let Some((base, last)) = offsets.split_once("..") else { return false };
    base.parse::<i64>().is_ok() && last.parse::<i64>().is_ok()
}

/// The timestamp that `error` begins with, and the text after it.
fn split_timestamp(error: &str) -> Option<(i64, &str)> {
    let (number, rest) = error.strip_prefix(TIMESTAMP)?.split_once(TIMESTAMP_END)?;
    let ms = match number.split_once(" + ") {
        // Clients add these two without a check, too.
        Some((base, delta)) => base.parse::<i64>().ok()?.wrapping_add(delta.parse().ok()?),
        // A timestamp is out of range only if it overflows as microseconds.
        None => number.parse::<i64>().ok().filter(|ms| ms.checked_mul(1000).is_none())?,
    };
    Some((ms, rest.strip_prefix(AND).unwrap_or(rest)))
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    hex::decode(digits).ok()
}

impl<'a> RowError<'a> {
    pub fn parse(error: &'a str) -> RowError<'a> {
        if is_of_batch(error) {
            return RowError { of_record: error, is_batch: true, ..RowError::default() };
        }

        let mut parsed = RowError { reasons: error, ..RowError::default() };
        if let Some((ms, rest)) = split_timestamp(error) {
            parsed.timestamp_ms = Some(ms);
            parsed.reasons = rest;
        }
        if let Some(names) = parsed.reasons.strip_prefix(NAMES) {
            let (hex, rest) = names.split_once(AND).unwrap_or((names, ""));
            parsed.names_hex = Some(hex);
            parsed.reasons = rest;
        }

        parsed.of_record = error.strip_suffix(parsed.reasons).unwrap_or_default().trim_end_matches(AND);
        parsed
    }

    pub fn has_header_names(&self) -> bool {
        self.names_hex.is_some()
    }

    /// The names of the row's headers as they were sent. `shown` are those in `kafka_headers`.
    pub fn header_names(self, shown: impl Iterator<Item = &'a str>) -> impl Iterator<Item = Vec<u8>> {
        let mut sent = self.names_hex.into_iter().flat_map(|hex| hex.split(','));
        shown.map(move |name| {
            let hex = if has_replacement(name) { sent.next() } else { None };
            hex.and_then(from_hex).unwrap_or_else(|| name.into())
        })
    }
}

/// Joins the errors of records with the reasons from decoding. Each list is in row order.
pub fn join(of_records: Vec<RowReason>, mut reasons: Vec<RowReason>) -> Vec<RowReason> {
    // A reason may begin with the name of a field, which can be any text.
    for reason in &mut reasons {
        if !RowError::parse(&reason.text).of_record.is_empty() {
            reason.text.insert_str(0, "field ");
        }
    }
    // A row that is in both lists gets one text: the record's part, `AND`, and the reasons.
    merge_row_texts(of_records, reasons)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_in_stored_files_are_recognised() {
        assert!(begins_with_undecoded_value("value is not a JSON object: x"));
        assert!(begins_with_undecoded_value(NO_SCHEMA));
        assert!(is_about_whole_value(NO_RECORD));
        assert!(is_of_omitted("and 2 more"));
        assert!(has_reason_about("a: x; id: y", "id"));
        assert!(!has_reason_about("a: x; id2: y", "id"));
        assert_eq!(key_of_bare_word("price: NaN is not a JSON value"), Some("price"));
    }

    #[test]
    fn the_parts_of_a_record_come_back() {
        let own = format!("{}; {NAMES}61ff,efbfbd", of_timestamp(i64::MAX, 1));
        let text = format!("{own}; n: 'x' is not a long");
        let parsed = RowError::parse(&text);
        assert_eq!((parsed.of_record, parsed.reasons), (own.as_str(), "n: 'x' is not a long"));
        assert_eq!(parsed.timestamp_ms, Some(i64::MIN));

        let names: Vec<_> = parsed.header_names(["a\u{fffd}", "b", "\u{fffd}"].into_iter()).collect();
        assert_eq!(names, [b"a\xff", &b"b"[..], "\u{fffd}".as_bytes()]);
    }

    #[test]
    fn no_reason_is_read_as_a_part_of_the_record() {
        for reason in [of_batch(1, 2, "x"), of_timestamp(i64::MAX, 0), format!("{NAMES}ff")] {
            let alone = join(Vec::new(), vec![RowReason { row: 0, text: reason.clone() }]);
            assert_eq!(RowError::parse(&alone[0].text).of_record, "", "{reason}");

            let own = of_timestamp(i64::MIN, 0);
            let both =
                join(vec![RowReason { row: 0, text: own.clone() }], vec![RowReason { row: 0, text: reason }]);
            assert_eq!(RowError::parse(&both[0].text).of_record, own);
        }
    }
}
