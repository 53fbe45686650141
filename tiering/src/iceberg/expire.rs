//! Snapshot expiry: which snapshots a table keeps, and what goes with the others.
//!
//! The current snapshot and its ancestors form a chain, which incremental readers follow from the snapshot they read last. A new
//! reader starts with what the oldest snapshot *added*, so simply cutting the chain would hide all earlier rows from it. The
//! chain is therefore cut only together with a root: a new snapshot without a parent that replaces the one at the cut and adds
//! every file that the table had then.
//!
//! Incremental readers take files as they were added, so they would miss values that older rows got later, from a widened or late
//! column. When a table's files are complete again, the chain restarts:
//!
//! ```text
//!  a1 <- a2 <- a3 <- fill            a1 <- a2   root <- a3 <- fill <- a4     root: the rows of a1 and a2
//! ```
//!
//! The root and a3 list the files as they are now. A reader that has read a3, or part of it, continues; a new reader gets
//! complete rows; a reader further behind is told that its snapshot is gone. If a3 cannot list its files, because they were
//! merged or rows were changed or removed since, the root covers everything and every reader is told. Snapshots that left the
//! chain stay for time travel as long as they would have stayed in it.
//!
//! Invariants:
//! - The current snapshot always stays.
//! - The snapshot log names exactly the existing snapshots that were once current, so that a look-up by time finds the newest at
//!   or before that time.
//! - A metadata file has at most `Retention::bytes` as long as a single snapshot fits, whatever the commit interval and the
//!   number of partitions.
//!
//! Called by every commit.

use super::metadata::{BEFORE, COMPLETED, Snapshot, SnapshotLog, TableMetadata};
use std::collections::{BTreeMap, BTreeSet};

/// A metadata file of more bytes than this is not written: every commit writes one and every reader reads one.
pub const METADATA_BYTES_MAX: usize = 1_000_000;
/// Budget for the metadata files of all tables together, because every commit of a table rewrites its file.
const ALL_METADATA_BYTES_MAX: usize = 64 * METADATA_BYTES_MAX;
/// Minimum budget per table, however many tables there are: enough for some hours of snapshots.
const METADATA_BYTES_MIN: usize = 100_000;

/// Which snapshots stay (`lake.snapshot.retention.ms`, `lake.snapshots.min`, `lake.snapshot.hourly.days`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Age up to which the chain is kept. 0: no chain is kept and no root is made.
    pub all_ms: i64,
    pub min: usize,
    pub hourly_ms: i64,
    /// Bytes of a metadata file.
    pub bytes: usize,
}

const HOUR_MS: i64 = 3_600_000;

impl Default for Retention {
    fn default() -> Self {
        Retention { all_ms: 25 * HOUR_MS, min: 20, hourly_ms: 72 * HOUR_MS, bytes: METADATA_BYTES_MAX }
    }
}

impl Retention {
    /// The retention for one of `tables` tables that share the metadata budget.
    pub fn of_one(self, tables: usize) -> Retention {
        let share = ALL_METADATA_BYTES_MAX / tables.max(1);
        Retention { bytes: share.clamp(METADATA_BYTES_MIN, METADATA_BYTES_MAX), ..self }
    }
}

/// Where a table's chain is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The snapshot that a root stands in for. Its ancestors leave the chain, as it does.
    pub at: i64,
    /// Snapshots outside the chain go if they are older.
    pub before_ms: i64,
    /// The table's files are complete at that snapshot, but not before it.
    pub is_complete: bool,
    /// With `is_complete`: the last snapshot that added rows, which stays in the chain.
    pub last: Option<i64>,
}

impl Cut {
    pub fn new(at: i64, before_ms: i64) -> Cut {
        Cut { at, before_ms, is_complete: false, last: None }
    }
}

/// How a chain begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begin {
    pub root: Snapshot,
    /// `Cut::last` with the complete files.
    pub last: Option<Snapshot>,
}

impl TableMetadata {
    /// The current snapshot and its ancestors as far as they are there, the oldest first.
    pub fn chain(&self) -> Vec<&Snapshot> {
        let by_id: BTreeMap<i64, &Snapshot> = self.snapshots.iter().map(|s| (s.snapshot_id, s)).collect();
        let parent = |s: &&Snapshot| by_id.get(&s.parent_snapshot_id?).copied();
        // No chain is longer than the list: a damaged one that runs in a circle ends.
        let mut out: Vec<&Snapshot> =
            std::iter::successors(self.current(), parent).take(self.snapshots.len()).collect();
        out.reverse();
        out
    }

    /// Snapshots that lie before the chain's root because the files there were not complete, the newest first.
    fn before_root(&self) -> Vec<&Snapshot> {
        let by_id: BTreeMap<i64, &Snapshot> = self.snapshots.iter().map(|s| (s.snapshot_id, s)).collect();
        let before = |s: &&Snapshot| {
            let told = s.summary.get(BEFORE).and_then(|id| id.parse().ok());
            by_id.get(&s.parent_snapshot_id.or(told)?).copied()
        };
        let first = self.chain().first().copied();
        std::iter::successors(first, before).skip(1).take(self.snapshots.len()).collect()
    }

    /// Drops the snapshots that need not stay. With a cut, the chain begins at its root, or at a missing parent if there is none.
    pub fn expire(&mut self, now_ms: i64, keep: &Retention, cut: Option<(&Cut, Option<&Begin>)>) {
        if let Some((cut, begin)) = cut {
            self.begin_chain(cut, begin);
        }
        self.separate_times();
        let before_ms = cut.map_or(i64::MIN, |(cut, _)| cut.before_ms);
        let mut stay: BTreeSet<i64> = match keep.all_ms {
            0 => self.chain().iter().rev().take(keep.min).map(|s| s.snapshot_id).collect(),
            _ => self.chain().iter().map(|s| s.snapshot_id).collect(),
        };
        stay.extend(self.current_snapshot_id);
        let age_ms = |s: &Snapshot| now_ms.saturating_sub(s.timestamp_ms);
        let before = self.before_root().into_iter().filter(|s| s.timestamp_ms >= before_ms);
        stay.extend(before.take_while(|s| age_ms(s) <= keep.all_ms).map(|s| s.snapshot_id));
        // Keep the last snapshot of each hour, so that time travel to a full hour is exact.
        let hour = |s: &Snapshot| s.timestamp_ms.div_euclid(HOUR_MS);
        let were_current: Vec<&Snapshot> = self.snapshots.iter().filter(|s| !s.is_root()).collect();
        let last = were_current.chunk_by(|a, b| hour(a) == hour(b)).filter_map(|c| c.last());
        // The oldest hour that is asked for begins with the last of the one before.
        let hourly_ms = if keep.hourly_ms == 0 { 0 } else { keep.hourly_ms.saturating_add(HOUR_MS) };
        let is_young = |s: &&&Snapshot| age_ms(s) <= hourly_ms && s.timestamp_ms >= before_ms;
        stay.extend(last.filter(is_young).map(|s| s.snapshot_id));
        // The state at the start of a window is that of the last snapshot before it, however old that is.
        for window_ms in [keep.all_ms, hourly_ms].into_iter().filter(|ms| *ms > 0) {
            let at_begin = were_current.iter().rfind(|s| age_ms(s) >= window_ms);
            stay.extend(at_begin.filter(|s| s.timestamp_ms >= before_ms).map(|s| s.snapshot_id));
        }
        self.snapshots.retain(|s| stay.contains(&s.snapshot_id));
        // Drop the schemas that no snapshot uses.
        let used: BTreeSet<i64> = self
            .snapshots
            .iter()
            .map(|s| s.schema_id)
            .chain([self.current_schema_id])
            .map(i64::from)
            .collect();
        self.schemas.retain(|s| s["schema-id"].as_i64().is_some_and(|id| used.contains(&id)));
        let entry = |s: &Snapshot| SnapshotLog { snapshot_id: s.snapshot_id, timestamp_ms: s.timestamp_ms };
        self.snapshot_log = self.snapshots.iter().filter(|s| !s.is_root()).map(entry).collect();
    }

    /// Makes each snapshot older than the next. DuckDB finds the current one by time, and takes any of those that share it.
    fn separate_times(&mut self) {
        let mut next_ms = i64::MAX;
        for s in self.snapshots.iter_mut().rev() {
            s.timestamp_ms = s.timestamp_ms.min(next_ms.saturating_sub(1));
            // A root is not in the log, and shares the time of the snapshot whose rows it has.
            if !s.is_root() {
                next_ms = s.timestamp_ms;
            }
        }
    }

    /// Puts a root in the place of the snapshot that it stands in for.
    fn begin_chain(&mut self, cut: &Cut, begin: Option<&Begin>) {
        let Some(at) = self.snapshots.iter().position(|s| s.snapshot_id == cut.at) else { return };
        let Some(Begin { root, last }) = begin.cloned() else {
            // The next snapshot now names a missing parent: incremental readers notice, and the next commit makes a root.
            self.snapshots.remove(at);
            return;
        };
        if cut.is_complete {
            return self.begin_complete(cut.at, root, last);
        }
        for s in self.snapshots.iter_mut().filter(|s| s.parent_snapshot_id == Some(cut.at)) {
            s.parent_snapshot_id = Some(root.snapshot_id);
        }
        self.snapshots.insert(at + 1, root);
    }

    /// Begins the chain with a root of complete files, and `last` behind it if its own are complete, too.
    fn begin_complete(&mut self, at: i64, mut root: Snapshot, last: Option<Snapshot>) {
        let before = last.as_ref().map_or(Some(at), |last| last.parent_snapshot_id);
        root.summary.extend(before.map(|id| (BEFORE.to_string(), id.to_string())));
        let until = self.snapshots.iter().find(|s| s.snapshot_id == at).map_or(0, |s| s.sequence_number);
        for s in &mut self.snapshots {
            if Some(s.snapshot_id) != self.current_snapshot_id {
                s.summary.remove(COMPLETED);
            }
            match &last {
                Some(last) if last.snapshot_id == s.snapshot_id => {
                    s.manifest_list.clone_from(&last.manifest_list);
                    s.parent_snapshot_id = Some(root.snapshot_id);
                }
                // These add no rows, but their lists may name the former manifest of `last`: readers must skip them.
                Some(last) if (last.sequence_number + 1..=until).contains(&s.sequence_number) => {
                    s.summary.insert("operation".into(), "replace".into());
                }
                None if s.parent_snapshot_id == Some(at) => s.parent_snapshot_id = Some(root.snapshot_id),
                _ => {}
            }
        }
        let next = |s: &Snapshot| s.parent_snapshot_id == Some(root.snapshot_id);
        let place = self.snapshots.iter().position(next).unwrap_or(self.snapshots.len());
        self.snapshots.insert(place, root);
    }

    /// Expires more snapshots before the chain, until the metadata is clearly below its limit; false if that is not enough.
    fn forget_before(&mut self, now_ms: i64, keep: &Retention) -> bool {
        if self.before_root().is_empty() {
            return false;
        }
        for quarters in [3, 2, 1, 0] {
            let (all_ms, hourly_ms) = ((keep.all_ms / 4 * quarters).max(1), keep.hourly_ms / 4 * quarters);
            let mut shorter = self.clone();
            shorter.expire(now_ms, &Retention { all_ms, hourly_ms, ..*keep }, None);
            if serde_json::to_vec(&shorter).is_ok_and(|bytes| bytes.len() <= keep.bytes / 4 * 3) {
                *self = shorter;
                return true;
            }
        }
        false
    }

    /// Serialises the metadata, and returns where to cut the chain first if a cut is due. If no chain is kept (`all_ms` is 0),
    /// oversized metadata is trimmed at once.
    pub fn to_bytes_within(&mut self, keep: &Retention) -> Result<(Vec<u8>, Option<Cut>), serde_json::Error> {
        let (mut bytes, now_ms) = (serde_json::to_vec(self)?, self.last_updated_ms);
        if bytes.len() > keep.bytes && keep.all_ms > 0 && self.forget_before(now_ms, keep) {
            bytes = serde_json::to_vec(self)?;
        }
        match self.cut_due(now_ms, keep, bytes.len()) {
            Some(cut) if keep.all_ms == 0 => {
                self.expire(now_ms, keep, Some((&cut, None)));
                Ok((serde_json::to_vec(self)?, None))
            }
            cut => Ok((bytes, cut)),
        }
    }

    /// Where to cut the chain, if a cut is due. `bytes`: the size of the metadata.
    fn cut_due(&self, now_ms: i64, keep: &Retention, bytes: usize) -> Option<Cut> {
        let chain = self.chain();
        if bytes > keep.bytes {
            return self.cut_for_size(now_ms, keep, &chain);
        }
        if keep.all_ms == 0 {
            return None;
        }
        if let Some(cut) = completed(&chain) {
            return Some(cut);
        }
        let may_go = chain.len().saturating_sub(keep.min.max(1));
        let is_old = |s: &&&Snapshot| now_ms.saturating_sub(s.timestamp_ms) > keep.all_ms;
        let old = chain.iter().take(may_go).take_while(is_old).count();
        // A root replaces one snapshot and costs an entry for every file of the table, so do not cut for only a few.
        let is_founded = chain.first()?.parent_snapshot_id.is_none();
        let is_worth_it = old.saturating_sub(1) > chain.len().saturating_sub(old) / 8;
        // The newest has not been stored yet.
        let at = chain.split_last()?.1.get(old.saturating_sub(1))?.snapshot_id;
        (is_worth_it || !is_founded).then_some(Cut::new(at, i64::MIN))
    }

    /// The cut that keeps the longest chain with the metadata clearly below its limit, so that not every commit cuts.
    fn cut_for_size(&self, now_ms: i64, keep: &Retention, chain: &[&Snapshot]) -> Option<Cut> {
        let (len, least) = (chain.len(), keep.min.max(1));
        let shorter = [len * 3 / 4, len / 2, len / 4, len / 8, len / 16].into_iter().filter(|n| *n > least);
        let hourly = [1, 2, 4, 8].map(|part| (least, now_ms.saturating_sub(keep.hourly_ms / part)));
        let fewest = std::iter::successors(Some(least), |n| Some(n / 2).filter(|n| *n > 0));
        let all = shorter.map(|n| (n, i64::MIN)).chain(hourly).chain(fewest.map(|n| (n, now_ms)));
        let mut last = None;
        for (newest, before_ms) in all {
            let Some(at) = len.checked_sub(newest + 1).and_then(|i| chain.get(i)) else { continue };
            let cut = Cut::new(at.snapshot_id, before_ms);
            let root = Snapshot { snapshot_id: 0, parent_snapshot_id: None, ..(*at).clone() };
            let stands_in = Begin { root, last: None };
            let mut shorter = self.clone();
            shorter.expire(now_ms, keep, Some((&cut, Some(&stands_in).filter(|_| keep.all_ms > 0))));
            last = Some(cut);
            if serde_json::to_vec(&shorter).is_ok_and(|bytes| bytes.len() <= keep.bytes / 4 * 3) {
                break;
            }
        }
        last
    }
}

/// Where a chain is to begin because the files there are complete, and those before are not.
fn completed(chain: &[&Snapshot]) -> Option<Cut> {
    let (_, stored) = chain.split_last()?;
    let by = stored.iter().rposition(|s| s.summary.contains_key(COMPLETED))?;
    let says = |s: &Snapshot, key: &str, value: &str| s.summary.get(key).is_some_and(|v| v == value);
    // If the marked snapshot is an append, the files were already complete at its parent.
    let at = if stored.get(by).is_some_and(|s| s.is_append()) { by.checked_sub(1)? } else { by };
    let until = stored.get(..=at)?;
    let same_rows = until.iter().rev().take_while(|s| s.is_append() || says(s, "operation", "replace"));
    let adds = |s: &&&Snapshot| s.is_append() && !s.is_root() && !says(s, "added-data-files", "0");
    let last = same_rows.into_iter().find(adds).map(|s| s.snapshot_id);
    Some(Cut { is_complete: true, last, ..Cut::new(until.last()?.snapshot_id, i64::MIN) })
}

#[cfg(test)]
#[path = "expire_test.rs"]
mod tests;
