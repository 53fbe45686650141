//! Verifies a state table: finds the last change of each key in the topic's table, and compares. It does not use
//! `fold`, which computes the state table.
//!
//! A state table has the newest row of each key. A *rank* is the bytes that identify a key, and a *position* tells when a change
//! was made at its source. A connector that restarts sends changes again, and such *repeated* ones do not count.
//!
//! The argument `source` is one version of the topic's table. `saved` is the checkpoint that the state table keeps for
//! its next update: its files, its columns and, as `floor`, the position of the last truncate.
//!
//! A value that took a large part from an older row is compared only by its offset. Typed columns are compared with their row's
//! `kafka_value`.

use super::event::{ChangeEvent, ChangeOp};
use super::feed::{ChangeFeed, ChangeSource};
use super::files::{self, ReadColumns};
use super::placeholder::Placeholders;
use super::shaping::StateShaper;
use super::{ChangePosition, KeyRank, StateCheckpoint, StateRow, rank};
use crate::LakeError;
use crate::iceberg::manifest::DataFile;
use crate::write::cast::as_type;
use arrow_array::{ArrayRef, RecordBatch};
use serde::Serialize;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The keys that are compared at once. A larger table is read several times.
const KEYS_AT_ONCE: i64 = 1_000_000;
const READ_BYTES: usize = 32 << 20;
const EXAMPLES_MAX: usize = 5;

/// What the comparison of a state table with its topic's table has found.
#[derive(Clone, Debug, Default, Serialize)]
pub struct StateTableReport {
    pub table: String,
    pub rows: u64,
    /// Rows whose last change the topic's table no longer has.
    pub unchecked: u64,
    /// Keys whose row is missing, should not be there, or differs.
    pub different: u64,
    pub examples: Vec<String>,
}

impl StateTableReport {
    fn differs(&mut self, why: impl FnOnce() -> String) {
        self.different += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(why());
        }
    }
}

/// A version of a state table, which has the changes up to `offsets`.
pub struct StateTableVersion<'a> {
    pub location: &'a str,
    pub saved: StateCheckpoint,
    /// The files of its snapshot.
    pub listed: Vec<DataFile>,
    pub offsets: &'a BTreeMap<i32, i64>,
    /// The first offsets that the topic's table still has, only of the partitions that have lost older rows.
    pub starts: BTreeMap<i32, i64>,
}

/// What is remembered of a key's last change, to compare its row with.
struct LastChange {
    partition: i32,
    offset: i64,
    position: ChangePosition,
    is_deleted: bool,
    /// The hash of the row's value; `None` if the change alone does not tell the value.
    value_hash: Option<u64>,
    /// Its row may still have the bytes, if its schema was not known at that time.
    has_schema: bool,
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

impl LastChange {
    fn of(event: &ChangeEvent, state: &StateTableVersion<'_>, placeholders: &Placeholders) -> LastChange {
        // Once old rows have gone, the table is not computed again when a schema decodes more.
        let is_decoded_alike = event.schema.is_none() || state.starts.is_empty();
        // Debezium sends a placeholder for a large value that did not change, and the row has the older value in its place.
        let tells_value = is_decoded_alike && !placeholders.may_be_in(&event.row);

        LastChange {
            partition: event.row.partition,
            offset: event.row.offset,
            position: event.row.position,
            is_deleted: event.op == ChangeOp::Delete,
            value_hash: tells_value.then(|| hash(&event.row.value)),
            has_schema: event.schema.is_some(),
        }
    }

    /// Whether it stays the last change although another is read after it.
    fn is_newer_than(&self, change: &StateRow) -> bool {
        let is_later_elsewhere = self.partition != change.partition && self.position > change.position;
        is_later_elsewhere || (!self.is_deleted && change.position.is_repeated_after(self.position))
    }

    /// Whether a row of the state table is the result of this change.
    fn matches(&self, row: &StateRow) -> bool {
        if self.is_deleted || self.partition != row.partition || self.offset != row.offset {
            return false;
        }
        let has_raw_bytes = self.has_schema && !row.value.starts_with(b"{");
        has_raw_bytes || self.value_hash.is_none_or(|expected| expected == hash(&row.value))
    }
}

/// Reads the topic's table, and finds the last change of each key of this round. It also checks the last truncate.
async fn last_changes(
    source: &ChangeSource<'_>,
    state: &StateTableVersion<'_>,
    is_in_round: impl Fn(&KeyRank) -> bool,
    report: &mut StateTableReport,
) -> Result<BTreeMap<KeyRank, LastChange>, LakeError> {
    // The feed reads the rows of all data files as change events.
    let mut feed = ChangeFeed::new(source, |_| true).await?;
    let placeholders = Placeholders::new(&source.placeholder);
    let saved_truncate = state.saved.memory.floor;
    let mut last_truncate = None;
    let mut changes: BTreeMap<KeyRank, LastChange> = BTreeMap::new();

    for (partition, end) in state.offsets {
        let mut next_offset = Some(0);
        // The key of the previous event, if that was an outdated delete. Its tombstone does not count either.
        let mut outdated_delete = None;

        while let Some(start) = next_offset {
            let read = feed.next(*partition, start..*end, READ_BYTES).await?;
            next_offset = read.resume_offset();

            for event in read.events {
                if event.op == ChangeOp::Truncate {
                    last_truncate = last_truncate.max(Some(event.row.position));
                }

                let is_outdated = saved_truncate.is_some_and(|truncate| event.row.position < truncate)
                    || changes.get(&event.rank).is_some_and(|last| last.is_newer_than(&event.row));
                let is_spared = event.is_tombstone() && outdated_delete.as_ref() == Some(&event.rank);
                outdated_delete = (is_outdated && event.op == ChangeOp::Delete).then(|| event.rank.clone());

                if event.changes_one_row() && !is_outdated && !is_spared && is_in_round(&event.rank) {
                    let change = LastChange::of(&event, state, &placeholders);
                    changes.insert(event.rank, change);
                }
            }
        }
    }

    // The saved truncate may be missing from the topic's table only if old rows have gone from that.
    if last_truncate > saved_truncate || (last_truncate < saved_truncate && state.starts.is_empty()) {
        report.differs(|| "its last truncate is not the topic's".into());
    }
    Ok(changes)
}

/// Counts a row of the state table, as different unless it is the result of `last`, its key's last change. If the key
/// has no change and the row's offset has gone from the topic's table, it counts as unchecked.
fn compare_row(
    row: &StateRow,
    last: Option<LastChange>,
    state: &StateTableVersion<'_>,
    report: &mut StateTableReport,
) {
    let StateRow { partition, offset, .. } = *row;
    report.rows += 1;

    match last {
        Some(last) if last.matches(row) => {}
        None if state.starts.get(&partition).is_some_and(|start| offset < *start) => report.unchecked += 1,
        _ => report.differs(|| {
            format!("the row of partition {partition}, offset {offset} is not its key's last change")
        }),
    }
}

/// Compares the typed columns of a batch, which come first in it, with those that were decoded from its values just now.
fn compare_typed_columns(
    path: &str,
    batch: &RecordBatch,
    decoded: &[ArrayRef],
    report: &mut StateTableReport,
) {
    let stored = batch.columns().iter().zip(batch.schema_ref().fields());
    for (expected, (column, field)) in decoded.iter().zip(stored) {
        let is_equal = as_type(column, expected.data_type()).is_ok_and(|column| *column == **expected);
        if !is_equal {
            report.differs(|| format!("{path}: the column {} differs from kafka_value", field.name()));
        }
    }
}

/// Whether the snapshot has exactly the files that the saved ranges of keys name.
fn lists_saved_files(source: &ChangeSource<'_>, state: &StateTableVersion<'_>) -> bool {
    let mut listed: Vec<String> = state.listed.iter().map(|file| file.path.clone()).collect();
    let mut saved: Vec<String> =
        state.saved.paths(state.location).map(|path| source.store.uri(&path)).collect();
    listed.sort();
    saved.sort();
    listed == saved
}

/// How many rounds it takes to compare about `KEYS_AT_ONCE` keys in each.
fn round_count(source: &ChangeSource<'_>, state: &StateTableVersion<'_>) -> u64 {
    // Deleted keys take room, too, and only the topic's rows tell how many there may be.
    let row_count = |files: &[DataFile]| files.iter().map(|file| file.rows).sum::<i64>();
    let estimated_keys = row_count(&state.listed).max(row_count(&source.files) / 8);
    (estimated_keys / KEYS_AT_ONCE + 1).unsigned_abs()
}

/// Compares a state table with its topic's table. An error means that there is no verdict.
pub async fn check(
    source: &ChangeSource<'_>,
    state: &StateTableVersion<'_>,
) -> Result<StateTableReport, LakeError> {
    let mut report = StateTableReport::default();
    if !lists_saved_files(source, state) {
        report.differs(|| "its snapshot lists other files than its ranges of keys".into());
    }
    // A file that is missing or has no footer ends the check with a verdict, and not with an error.
    match state.saved.open_all(source.store, state.location).await {
        Ok(()) => {}
        Err(LakeError::Damaged(why)) => {
            return Ok(StateTableReport { different: 1, examples: vec![why.to_string()], ..report });
        }
        Err(error) => return Err(error),
    }

    // It decodes values into typed columns. Given no new events, it begins with the checkpoint's columns.
    let mut shaping = StateShaper::new(&mut state.saved.clone(), source, std::iter::empty());
    let rounds = round_count(source, state);
    for round in 0..rounds {
        let is_in_round = |rank: &KeyRank| hash(rank) % rounds == round;
        let mut unmatched = last_changes(source, state, is_in_round, &mut report).await?;

        // The first round also checks the typed columns of all rows.
        let columns = if round == 0 { ReadColumns::FixedAndTyped } else { ReadColumns::Fixed };
        for path in state.saved.paths(state.location) {
            for batch in files::open(source.store, &path, columns).await? {
                let batch = batch.map_err(LakeError::damaged)?;
                let rows = files::rows(&batch, |_| true)?;
                for row in &rows {
                    let rank = rank(&row.key);
                    if is_in_round(&rank) {
                        compare_row(row, unmatched.remove(&rank), state, &mut report);
                    }
                }

                if columns == ReadColumns::FixedAndTyped {
                    let decoded = shaping.typed(&rows).await?.columns;
                    // After a change of the topic's configs, the files have other columns until the next run.
                    if shaping.has_columns_of(&state.saved) {
                        compare_typed_columns(&path, &batch, &decoded, &mut report);
                    }
                }
            }
        }

        for LastChange { partition, offset, .. } in unmatched.into_values().filter(|last| !last.is_deleted) {
            report.differs(|| format!("the change at partition {partition}, offset {offset} has no row"));
        }
    }
    Ok(report)
}
