//! Compaction of the coordinators' logs, and what a consumer of a compacted log must find in it afterwards.

use super::model::Commit;
use super::node::Node;
use super::options::{DATA, MILLI, OFFSETS, SECOND};
use super::world::{Replica, World, world};
use replica::load;
use rules::groups::coordinator::{Entry, records};
use std::collections::BTreeSet;
use storage::LogError;
use storage::segment::AbortedTxn;

/// `delete.retention.ms` of the compacted partitions.
pub const DELETE_RETENTION_MS: u64 = 3_000;

/// What a consumer that reads committed records from the start gets of the committed offsets.
#[derive(Default)]
struct Found {
    ids: BTreeSet<String>,
    tombstones: BTreeSet<(String, String, i32)>,
}

impl Node {
    /// What the cleaner's thread does.
    pub fn compact(&self) {
        for (part, p) in self.parts.iter().enumerate().skip(DATA) {
            let (p, started_us) = (p.clone(), self.started_us);
            let clean = move |_: &_| {
                let w = world();
                // Not when it was asked for: the dir's thread may be busy for seconds.
                let now_ms = w.broker_now(started_us).wall_ms;
                let cleaned = p.clean(now_ms, i64::MAX, 1 << 20, &|| true);
                w.log(|| format!("{part}: compacted: {cleaned:?}"));
                // A fault that matters has put the dir offline by now.
                if matches!(cleaned, Ok(Some(_))) && part < DATA + OFFSETS {
                    audit(&w, part, &p);
                }
                Ok(())
            };
            self.dir.submit(clean, |_| {});
        }
    }
}

fn read(p: &Replica, end: i64) -> Result<Found, LogError> {
    let start = p.ends().log_start;
    let mut aborted: Vec<AbortedTxn> = p.reader().aborted(start, end)?;
    aborted.sort_by_key(|a| a.first_offset);
    let mut open = BTreeSet::new();
    let mut found = Found::default();
    load::records(p.reader(), start, end, &mut |batch, key, value| {
        let h = &batch.header;
        while let Some(a) = aborted.first().copied().filter(|a| a.first_offset < h.next_offset()) {
            aborted.remove(0);
            open.insert(a.producer_id);
        }
        if h.is_control() {
            open.remove(&h.producer_id);
            return;
        }
        if h.is_transactional() && open.contains(&h.producer_id) {
            return;
        }
        if let Ok(Entry::Offset { group, topic, partition, offset }) = records::parse(key, value) {
            match offset {
                Some(o) => drop(found.ids.insert(o.metadata)),
                None => drop(found.tombstones.insert((group, topic, partition))),
            }
        }
    })?;
    Ok(found)
}

fn audit(w: &World, part: usize, p: &Replica) {
    let end = p.ends().last_stable;
    // A read may fail by a fault, and appends go on beside it.
    let Ok(found) = read(p, end) else { return };
    let model = w.model.borrow();
    if let Some(id) = model.groups.aborted_ids(part).find(|id| found.ids.contains(*id)) {
        w.fail(format!("{part}: offset {id} was committed in an aborted transaction, a consumer gets it"));
    }
    let is_fresh = |c: &Commit| c.at_us + DELETE_RETENTION_MS * MILLI > w.now_us() + SECOND / 10;
    let has_steady_clock = w.options.jump_every_us == u64::MAX;
    for (key, c) in model.groups.newest_tombstones(part) {
        if has_steady_clock && is_fresh(c) && c.end <= end && !found.tombstones.contains(key) {
            w.fail(format!("{part}: the tombstone of {key:?} is gone before its time"));
        }
    }
}
