//! Chooses the files that `lake.retention.ms` removes. Pure; called by `merge`.

use super::files::Files;
use crate::table::job::Change;
use metadata::ColdTopic;
use std::collections::BTreeMap;
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::id_by_name;
use tiering::rewrite::compact::Named;
use tiering::write::shared::Span;

/// The append time in a file's lower or upper bounds, in microseconds: that of its oldest or its newest row.
fn append_us(bounds: &BTreeMap<i32, Vec<u8>>) -> Option<i64> {
    let bytes = bounds.get(&id_by_name(tiering::schema::APPEND_TIME))?;
    bytes.first_chunk().map(|b| i64::from_le_bytes(*b))
}

pub(super) fn is_older(f: &DataFile, before_us: i64) -> bool {
    append_us(&f.upper).is_some_and(|us| us < before_us)
}

/// Lowers the retention cutoff `before_us` to the first row of each shared file that stays. A shared file is removed only as a
/// whole, and a partition loses rows only from its start, so all later rows must stay too.
fn kept_from(files: &[Named], before_us: i64) -> i64 {
    let mut from = before_us;
    loop {
        let stays = files.iter().filter(|(n, f)| n.is_shared() && !is_older(f, from));
        let oldest = stays.map(|(_, f)| append_us(&f.lower).unwrap_or(i64::MIN)).min();
        match oldest.filter(|oldest| *oldest < from) {
            Some(oldest) => from = oldest,
            None => return from,
        }
    }
}

/// Finds the files whose newest row is past the retention: the oldest files of each partition, up to an offset that no file
/// straddles. `spans` has the ranges of shared files.
pub(super) fn too_old(files: &Files, before_us: i64, spans: &BTreeMap<String, Vec<Span>>) -> Change {
    let before_us = kept_from(&files.table, before_us);
    let is_old = |f: &DataFile| is_older(f, before_us);
    let own = files.table.iter().filter(|(n, _)| !n.is_shared());
    let all = own.map(|f| (f, false)).chain(files.dead.iter().map(|f| (f, true)));
    let mut sorted: Vec<(&Named, bool)> = all.collect();
    sorted.sort_by_key(|((n, _), _)| (n.partition, n.base));
    let mut change = Change::default();
    for partition in sorted.chunk_by(|((a, _), _), ((b, _), _)| a.partition == b.partition) {
        let old = partition.iter().take_while(|((_, f), _)| is_old(f)).count();
        let (mut goes, stays) = partition.split_at(old);
        let mut start = stays.first().map_or(i64::MAX, |((n, _), _)| n.base);
        // A file that reaches past the first kept offset is kept too.
        while let Some(at) = goes.iter().position(|((n, _), _)| n.end > start) {
            let (before, after) = goes.split_at(at);
            start = after.first().map_or(start, |((n, _), _)| n.base);
            goes = before;
        }
        for ((name, file), is_dead) in goes {
            let remove = if *is_dead { &mut change.dead_remove } else { &mut change.remove };
            remove.insert(file.path.clone());
            let start = change.starts.entry(name.partition).or_default();
            *start = (*start).max(name.end);
        }
    }
    for (_, file) in files.table.iter().filter(|(n, f)| n.is_shared() && is_old(f)) {
        for span in spans.get(&file.path).into_iter().flatten() {
            change.remove.insert(file.path.clone());
            let start = change.starts.entry(span.partition).or_default();
            *start = (*start).max(span.end);
        }
    }
    change
}

/// The files and the dead letters of a table's oldest append day, if all of them are past the retention.
pub(super) fn oldest_day(files: &Files, before_us: i64) -> Option<(Vec<DataFile>, Vec<DataFile>)> {
    let own = || files.table.iter().map(|(_, f)| f).chain(&files.arranged);
    let dead = || files.dead.iter().map(|(_, f)| f);
    let day = own().chain(dead()).map(|f| f.day).min()?;
    let is_in = |f: &&DataFile| f.day == day;
    let is_old = own().chain(dead()).filter(is_in).all(|f| is_older(f, before_us));
    is_old.then(|| (own().filter(is_in).cloned().collect(), dead().filter(is_in).cloned().collect()))
}

/// Lowers the retention cutoff to the first row of each file that consumers of a cold topic may still read.
pub(super) fn unread_before(
    files: &Files,
    before_us: i64,
    spans: &BTreeMap<String, Vec<Span>>,
    cold: &ColdTopic,
) -> i64 {
    let is_read = |partition, end| cold.partition(partition).is_none_or(|p| !p.is_open || end > p.first);
    let needed = files.table.iter().filter(|(n, f)| match n.is_shared() {
        true => spans.get(&f.path).into_iter().flatten().any(|span| is_read(span.partition, span.end)),
        false => is_read(n.partition, n.end),
    });
    needed.map(|(_, f)| append_us(&f.lower).unwrap_or(i64::MIN)).fold(before_us, i64::min)
}
