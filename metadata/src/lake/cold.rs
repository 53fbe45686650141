//! Cold topics: which configs they take, where they begin for clients, and what their tables' commits must show.
//!
//! Invariants:
//! - A cold table takes only rows that were read back and compared with the log, and leaves no gap above `first`.
//! - No row expires or loses its ordered file at or above `first`.
//! - `first` goes back only for `lipno lake history`, and never below the proven files.
//!
//! Called by `apply`.

use super::{saves, tables};
use crate::command::{LakeMove, Outcome, Refusal};
use crate::image::{COLD_CONFIG, COLD_LEVEL, ColdPartition, ColdTopic, Image, LakeTable, is_default};
use protocol::ids::{LeaderEpoch, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use wrong::Rule;

/// The most breaks that a partition keeps.
const BREAKS_MAX: usize = 64;
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

type Configs = BTreeMap<String, String>;

/// What the files of a `LakeMove` cover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LakeRows {
    /// Where the first file begins: at the table's `rows_end`, or at the move's start.
    pub base: i64,
    /// Where the last file ends; `base` without a file.
    pub end: i64,
    /// Set if the files were read back and compared with the log: epoch and first offset of each leader epoch in the range.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proof: Option<Vec<(i32, i64)>>,
}

/// What a commit to a cold table does besides adding rows. Each list is by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checked {
    /// It removes the rows below these offsets.
    #[serde(skip_serializing_if = "is_default")]
    pub expired: Vec<(i32, i64)>,
    /// For a rebuild: where the last files end now.
    #[serde(skip_serializing_if = "is_default")]
    pub rows_end: Vec<(i32, i64)>,
    /// Set if it arranges files or removes some from `<table>_log`: rows below these offsets are then only in arranged files.
    #[serde(skip_serializing_if = "is_default")]
    pub unordered: Option<Vec<(i32, i64)>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColdChange {
    /// Raises `first` of partitions, each with the leader epoch in which that was decided. With `is_asked` a client has deleted
    /// the records, which also ends the opening of history.
    Delete { below: Vec<(i32, LeaderEpoch, i64)>, is_asked: bool },
    /// Older files are proven. Ignored unless `since` is the topic's.
    Prove { since: u64, steps: Vec<Proven>, ends_history: bool },
    /// Asks the table's owner to lower `first` as far as the files allow.
    WantHistory,
}

impl ColdChange {
    pub(crate) fn len(&self) -> usize {
        match self {
            ColdChange::Delete { below, .. } => below.len(),
            ColdChange::Prove { steps, .. } => steps.len(),
            ColdChange::WantHistory => 0,
        }
    }
}

/// The files of the offsets [from, was) are proven. Ignored unless `was` is the partition's `proven_from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proven {
    pub partition: i32,
    pub was: i64,
    pub from: i64,
    /// The offsets from `from` up to this one have no rows and no file.
    pub blank_to: Option<i64>,
    pub first: Option<First>,
    /// The leader epoch of the table's last batch, if the step has compared that with the log.
    pub last_epoch: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum First {
    /// Opens the partition, at this offset at least.
    OpenAt(i64),
    /// Opens history from this offset on.
    BackTo(i64),
}

fn is_true(configs: &Configs, name: &str) -> bool {
    configs.get(name).is_some_and(|v| v.trim().eq_ignore_ascii_case("true"))
}

/// Whether a topic's own configs make it cold.
pub fn is_cold(configs: &Configs) -> bool {
    is_true(configs, COLD_CONFIG)
}

/// Why a topic with these configs of its own cannot be cold, if it cannot. Brokers' defaults do not count for a cold topic.
pub fn conflict(configs: &Configs) -> Option<String> {
    let text = |name: &str| configs.get(name).map_or("", |v| v.trim());
    let limit = |name: &str| text(name).parse::<i64>().ok();
    let expires_early = limit("lake.retention.ms").filter(|ms| *ms >= 0).zip(limit("retention.ms"));
    let (name, why) = if text("cleanup.policy").contains("compact") {
        ("cleanup.policy", "the table keeps the records that compaction removes")
    } else if limit("retention.bytes").is_some_and(|bytes| bytes >= 0) {
        ("retention.bytes", "a table does not know its records' size in a log; use local.retention.bytes")
    } else if is_true(configs, "remote.log.copy.disable") {
        ("remote.log.copy.disable", "the table is the remote log")
    } else if text("lake.mode") == "off" {
        ("lake.mode", "the table is the remote log")
    } else if text("lake.format") == "typed" {
        ("lake.format", "consumers need each value's bytes")
    } else if matches!(text("lake.bad.records"), "drop" | "dlq") {
        ("lake.bad.records", "consumers need a row for each record")
    } else if expires_early.is_some_and(|(rows_ms, ms)| ms < 0 || rows_ms < ms) {
        ("lake.retention.ms", "rows must stay at least for retention.ms")
    } else {
        return None;
    };
    Some(format!("{name}={} does not go with {COLD_CONFIG}=true, because {why}", text(name)))
}

/// Why a topic cannot go from the configs `before` to `after`, if it cannot.
pub fn refusal(before: Option<&Configs>, after: &Configs) -> Option<String> {
    if is_cold(after) {
        return conflict(after);
    }
    (before.is_some_and(is_cold) && !is_true(after, DELETE_ON_DISABLE)).then(|| {
        format!(
            "to switch {COLD_CONFIG} off, also set {DELETE_ON_DISABLE}=true: consumers then get only the records that the \
             leaders' disks have"
        )
    })
}

/// Checks a topic's next configs before anything changes, and raises the level for the first cold topic.
pub(crate) fn admit(image: &mut Image, topic: &str, after: &Configs) -> Result<(), Refusal> {
    let before = image.topic_configs(topic).filter(|_| image.names.contains_key(topic));
    if let Some(why) = refusal(before.map(|c| &**c), after) {
        return Err(Refusal::ColdConfig(why));
    }
    if is_cold(after) {
        crate::machine::brokers::raise_level(image, COLD_LEVEL)?;
    }
    Ok(())
}

/// Follows a topic's configs and its number of partitions. `is_new`: the partitions that lack a record here were just made.
pub(crate) fn follow(image: &mut Image, topic: TopicId, is_new: bool) {
    let Some(t) = image.topics.get(&topic).cloned() else { return };
    if !image.topic_configs(&t.name).is_some_and(|c| is_cold(c)) {
        image.cold.remove(&topic);
        return;
    }
    let before = image.cold.get(&topic).map(|c| (**c).clone());
    if before.as_ref().is_some_and(|c| c.partitions.len() == t.partitions.len()) {
        return;
    }
    saves::turn_on(image);
    if let Some(table) = image.lake.get(&topic).filter(|_| before.is_none()) {
        // A rebuild has files that nobody has proven.
        let table = LakeTable { rows_end: table.offsets.clone(), rebuild: None, ..(**table).clone() };
        tables::put(image, topic, table);
    }
    let mut cold = before.unwrap_or_else(|| ColdTopic { since: image.version, ..ColdTopic::default() });
    for index in cold.partitions.len()..t.partitions.len() {
        let committed = image.lake.get(&topic).and_then(|t| t.offsets.get(&(index as i32)).copied());
        let proven_from = committed.unwrap_or(0);
        cold.partitions.push(ColdPartition { is_open: is_new, proven_from, ..ColdPartition::default() });
    }
    image.cold.insert(topic, Arc::new(cold));
}

/// A lost table has begun again: its partitions begin where their logs do, as when the topic became cold.
pub(crate) fn begin_again(image: &mut Image, topic: TopicId) {
    let since = image.version;
    let Some(cold) = image.cold.get_mut(&topic).map(Arc::make_mut) else { return };
    (cold.since, cold.wants_history) = (since, false);
    cold.partitions
        .iter_mut()
        .for_each(|p| *p = ColdPartition { first: p.first, ..ColdPartition::default() });
}

pub(crate) fn change(image: &mut Image, topic: TopicId, change: &ColdChange) -> Result<Outcome, Refusal> {
    let state = image.topics.get(&topic).ok_or(Refusal::UnknownTopic)?;
    let mut cold = (**image.cold.get(&topic).ok_or(Refusal::NotCold)?).clone();
    match change {
        ColdChange::WantHistory => cold.wants_history = true,
        ColdChange::Delete { below, is_asked } => {
            cold.wants_history &= !is_asked;
            for (partition, epoch, offset) in below {
                // After an unclean election, other records may get these offsets.
                if state.partition(*partition).is_some_and(|p| Some(*epoch) < p.unclean_epoch) {
                    return Err(Refusal::LakeEpoch(*partition));
                }
                let p = cold.partitions.get_mut(*partition as usize).ok_or(Refusal::UnknownTopic)?;
                p.first = p.first.max(*offset);
            }
        }
        ColdChange::Prove { since, .. } if *since != cold.since => {}
        ColdChange::Prove { steps, ends_history, .. } => {
            let mut is_whole = true;
            for step in steps {
                let epoch = state.partition(step.partition).map_or(0, |p| p.leader_epoch.0);
                let p = cold.partitions.get_mut(step.partition as usize);
                is_whole &= p.is_some_and(|p| prove(p, step, epoch, cold.wants_history));
            }
            cold.wants_history &= !(*ends_history && is_whole);
        }
    }
    image.cold.insert(topic, Arc::new(cold));
    Ok(Outcome::Done)
}

/// False if the step is out of date.
fn prove(p: &mut ColdPartition, step: &Proven, epoch: i32, wants_history: bool) -> bool {
    if p.proven_from != step.was || (step.from < step.was && step.from < p.expired_to) {
        return false;
    }
    (p.proven_from, p.last_epoch) = (step.from.min(step.was), p.last_epoch.or(step.last_epoch));
    p.blank_to = step.blank_to.unwrap_or(if step.from < step.was { 0 } else { p.blank_to });
    let lowest = p.proven_from.max(p.expired_to);
    match step.first {
        Some(First::OpenAt(offset)) => {
            p.first = p.first.max(offset).max(lowest);
            if !std::mem::replace(&mut p.is_open, true) {
                p.opened_in = epoch;
            }
        }
        Some(First::BackTo(offset)) if wants_history => p.first = p.first.min(offset.max(lowest)),
        _ => {}
    }
    true
}

fn unproven(why: &str) -> Refusal {
    Refusal::Unproven(why.into())
}

/// A commit to a table in the making, as far as holes and proofs go. The caller stores `cold` with the table.
pub(super) struct Commit {
    pub cold: Option<Arc<ColdTopic>>,
}

impl Commit {
    /// Checks and applies what the commit does besides adding rows.
    pub fn begin(
        image: &Image,
        topic: TopicId,
        table: &mut LakeTable,
        checked: Option<&Checked>,
        is_rebuild: bool,
    ) -> Result<Commit, Refusal> {
        let Some(mut cold) = image.cold.get(&topic).cloned() else {
            table.rows_end.retain(|_, _| !is_rebuild);
            return Ok(Commit { cold: None });
        };
        let checked = checked.ok_or_else(|| unproven("these files were not read back"))?;
        for (partition, below) in &checked.expired {
            let p = Arc::make_mut(&mut cold).partitions.get_mut(*partition as usize);
            let p = p.filter(|p| p.is_open && *below <= p.first);
            let p = p.ok_or_else(|| unproven("consumers may still read the rows that were to expire"))?;
            p.expired_to = p.expired_to.max(*below);
        }
        if let Some(unordered) = &checked.unordered {
            // The owner would take offsets without an ordered file for offsets without rows.
            if cold.wants_history || !cold.is_proven() {
                return Err(unproven("its older files are being proven"));
            }
            for (partition, below) in unordered {
                let p = Arc::make_mut(&mut cold)
                    .partitions
                    .get_mut(*partition as usize)
                    .filter(|p| *below <= p.first);
                let p = p.ok_or_else(|| {
                    unproven("consumers may still read the rows that were to lose their order")
                })?;
                p.proven_from = p.proven_from.max(*below);
            }
        }
        table.rows_end.extend(checked.rows_end.iter().copied());
        Ok(Commit { cold: Some(cold) })
    }

    /// Checks and applies one partition's new rows. Call it before the table has their offsets.
    pub fn add(
        &mut self,
        table: &mut LakeTable,
        m: &LakeMove,
        unclean: Option<LeaderEpoch>,
    ) -> Result<(), Refusal> {
        let is_after_gap = m.from != Some(m.start);
        let due = table.rows_end.get(&m.partition).copied().filter(|_| !is_after_gap).unwrap_or(m.start);
        match &m.rows {
            // A rebuild has moved the end of the last file since these files were named.
            Some(rows) if rows.base != due && (rows.base < m.start || self.cold.is_some()) => {
                return Err(unproven("the files do not begin where the last one ends"));
            }
            Some(rows) => table.rows_end.insert(m.partition, rows.end),
            None => table.rows_end.remove(&m.partition),
        };
        let Some(cold) = &mut self.cold else { return Ok(()) };
        let proof = m.rows.as_ref().and_then(|rows| rows.proof.as_deref());
        let epochs = proof.or(wrong::is(Rule::UnprovenCommitCounts).then_some(&[]));
        let epochs = epochs.ok_or_else(|| unproven("these rows were not compared with the log"))?;
        let mut p = cold.partition(m.partition).cloned().ok_or(Refusal::UnknownTopic)?;
        if is_after_gap {
            if p.is_open && m.start > p.first && !wrong::is(Rule::FullDiskReleases) {
                return Err(unproven("these rows would leave a gap that consumers may read"));
            }
            (p.proven_from, p.expired_to) = (p.proven_from.max(m.start), p.expired_to.max(m.start));
        }
        for (epoch, offset) in epochs {
            if p.last_epoch < Some(*epoch) && p.last_epoch < unclean.map(|e| e.0) {
                add_break(&mut p, *epoch, *offset);
            }
            p.last_epoch = Some(*epoch);
        }
        // Most commits change nothing here, and replicas need not hear of these.
        if cold.partition(m.partition) != Some(&p) {
            Arc::make_mut(cold)
                .partitions
                .get_mut(m.partition as usize)
                .into_iter()
                .for_each(|old| old.clone_from(&p));
        }
        Ok(())
    }
}

pub(super) fn add_break(p: &mut ColdPartition, epoch: i32, offset: i64) {
    if !wrong::is(Rule::BreakForgotten) {
        p.breaks.push((epoch, offset));
        p.breaks.drain(..p.breaks.len().saturating_sub(BREAKS_MAX));
    }
}

#[cfg(test)]
#[path = "cold_test.rs"]
mod tests;
