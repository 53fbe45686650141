//! Proves a state table: finds the last change of each key in the topic's table, without `fold`, and compares.
//!
//! A value that took a large part from an older row is compared only by its offset. Typed columns are compared with their row's
//! `kafka_value`.

use super::event::Op;
use super::feed::{Feed, Source};
use super::placeholder::Placeholders;
use super::shaping::Shaping;
use super::{Position, Rank, Row, Saved, files, rank};
use crate::LakeError;
use crate::iceberg::manifest::DataFile;
use crate::write::cast::as_type;
use serde::Serialize;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The keys that are compared at once. A larger table is read several times.
const KEYS_AT_ONCE: i64 = 1_000_000;
const READ_BYTES: usize = 32 << 20;
const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub table: String,
    pub rows: u64,
    /// Rows whose last change the topic's table no longer has.
    pub unchecked: u64,
    /// Keys whose row is missing, should not be there, or differs.
    pub different: u64,
    pub examples: Vec<String>,
}

impl Report {
    fn differs(&mut self, why: impl FnOnce() -> String) {
        self.different += 1;
        self.examples.extend((self.examples.len() < EXAMPLES_MAX).then(why));
    }
}

/// A version of a state table, which has the changes up to `offsets`.
pub struct State<'a> {
    pub location: &'a str,
    pub saved: Saved,
    /// The files of its snapshot.
    pub listed: Vec<DataFile>,
    pub offsets: &'a BTreeMap<i32, i64>,
    /// The first offsets that the topic's table still has.
    pub starts: BTreeMap<i32, i64>,
}

struct Last {
    place: (i32, i64),
    position: Position,
    is_deleted: bool,
    value: Option<u64>,
    /// Its row may still have the bytes, if its schema was not known at that time.
    has_schema: bool,
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

async fn last_changes(
    source: &Source<'_>,
    state: &State<'_>,
    is_now: impl Fn(&Rank) -> bool,
    report: &mut Report,
) -> Result<BTreeMap<Rank, Last>, LakeError> {
    let (mut feed, placeholders) =
        (Feed::new(source, |_| true).await?, Placeholders::new(&source.placeholder));
    let (mut all, mut truncated, floor) = (BTreeMap::<Rank, Last>::new(), None, state.saved.memory.floor);
    for (partition, end) in state.offsets {
        let (mut from, mut old_delete) = (Some(0), None);
        while let Some(at) = from {
            let next = feed.next(*partition, at..*end, READ_BYTES).await?;
            from = next.events.last().filter(|_| next.has_more).map(|e| e.row.offset + 1);
            for e in next.events {
                let (place, position) = ((*partition, e.row.offset), e.row.position);
                truncated = truncated.max(Some(position).filter(|_| e.op == Op::Truncate));
                let stays = |l: &Last| {
                    (l.place.0 != place.0 && l.position > position)
                        || (!l.is_deleted && position.is_repeated_after(l.position))
                };
                let is_old = Some(position) < floor || all.get(&e.rank).is_some_and(stays);
                let is_tombstone = e.op == Op::Delete && !e.is_debezium;
                let follows_old = std::mem::replace(
                    &mut old_delete,
                    (is_old && e.op == Op::Delete).then(|| e.rank.clone()),
                );
                let counts = !(is_old || (is_tombstone && follows_old.as_ref() == Some(&e.rank)));
                if matches!(e.op, Op::Put | Op::Delete) && counts && is_now(&e.rank) {
                    // Once old rows have gone, the table is not computed again when a schema decodes more.
                    let is_same =
                        !placeholders.may_be_in(&e.row) && (e.schema.is_none() || state.starts.is_empty());
                    let value = is_same.then(|| hash(&e.row.value));
                    all.insert(
                        e.rank,
                        Last {
                            place,
                            position,
                            is_deleted: e.op == Op::Delete,
                            has_schema: e.schema.is_some(),
                            value,
                        },
                    );
                }
            }
        }
    }
    if truncated > floor || (truncated < floor && state.starts.is_empty()) {
        report.differs(|| "its last truncate is not the topic's".into());
    }
    Ok(all)
}

fn compare(row: &Row, last: Option<Last>, state: &State<'_>, report: &mut Report) {
    let (partition, offset) = (row.partition, row.offset);
    report.rows += 1;
    match last {
        None if state.starts.get(&partition).is_some_and(|start| offset < *start) => report.unchecked += 1,
        Some(l)
            if !l.is_deleted
                && l.place == (partition, offset)
                && l.value.is_none_or(|v| {
                    v == hash(&row.value) || (l.has_schema && !row.value.starts_with(b"{"))
                }) => {}
        _ => report.differs(|| {
            format!("the row of partition {partition}, offset {offset} is not its key's last change")
        }),
    }
}

/// An error means that there is no verdict.
pub async fn check(source: &Source<'_>, state: &State<'_>) -> Result<Report, LakeError> {
    // Deleted keys take room, too, and only the topic's rows tell how many there may be.
    let count = |files: &[DataFile]| files.iter().map(|file| file.rows).sum::<i64>();
    let (mut report, rows) = (Report::default(), count(&state.listed).max(count(&source.files) / 8));
    let (rounds, mut listed) = (
        (rows / KEYS_AT_ONCE + 1).unsigned_abs(),
        Vec::from_iter(state.listed.iter().map(|file| file.path.clone())),
    );
    let mut own = Vec::from_iter(state.saved.paths(state.location).map(|path| source.store.uri(&path)));
    [&mut listed, &mut own].into_iter().for_each(|paths| paths.sort());
    if listed != own {
        report.differs(|| "its snapshot lists other files than its ranges of keys".into());
    }
    match state.saved.open_all(source.store, state.location).await {
        Err(LakeError::Damaged(why)) => return Ok(Report { different: 1, examples: vec![why], ..report }),
        opened => opened?,
    }
    let mut shaping = Shaping::new(&mut state.saved.clone(), source, std::iter::empty());
    for round in 0..rounds {
        let is_now = |rank: &Rank| hash(rank) % rounds == round;
        let mut wanted = last_changes(source, state, is_now, &mut report).await?;
        for path in state.saved.paths(state.location) {
            for batch in files::open(source.store, &path, round == 0).await? {
                let batch = batch.map_err(LakeError::damaged)?;
                let rows = files::rows(&batch, |_| true)?;
                for (row, rank) in
                    rows.iter().map(|row| (row, rank(&row.key))).filter(|(_, rank)| is_now(rank))
                {
                    compare(row, wanted.remove(&rank), state, &mut report);
                }
                let typed = if round == 0 { shaping.typed(&rows).await?.columns } else { Vec::new() };
                // After a change of the topic's configs, the files have other columns until the next run.
                for (wanted, (found, field)) in
                    typed.iter().zip(batch.columns().iter().zip(batch.schema().fields()))
                {
                    if shaping.is_as_in(&state.saved)
                        && !as_type(found, wanted.data_type()).is_ok_and(|found| *found == **wanted)
                    {
                        report.differs(|| {
                            format!("{path}: the column {} differs from kafka_value", field.name())
                        });
                    }
                }
            }
        }
        for Last { place: (partition, offset), .. } in wanted.into_values().filter(|l| !l.is_deleted) {
            report.differs(|| format!("the change at partition {partition}, offset {offset} has no row"));
        }
    }
    Ok(report)
}
