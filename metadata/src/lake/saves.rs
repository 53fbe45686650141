//! What Raft knows of the saves in the lake: their ids, and which versions of the tables the last one has.
//!
//! Invariants:
//! - A save is announced before its content is read, so it has at least the versions that its announcement noted.
//! - A repeated announcement changes nothing.
//!
//! Called by `apply`. `rules::saves` decides when a save counts.

use crate::command::{Outcome, Refusal};
use crate::image::{COLD_LEVEL, ColdTopic, Image, LakeTable, PendingSave, SavedTable, Saves};
use crate::machine::brokers::raise_level;
use crate::map::Map;
use protocol::ids::{TopicId, Uuid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Announced ids that are remembered. A broker keeps its id until a save with it is stored, so only a change of the saving
/// broker, or a save that counts, uses one up.
const ANNOUNCED_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaveChange {
    /// Raises `Saves::asked`, for somebody who waits for a save that begins from now on.
    Ask,
    /// Announces a save, and switches saves on.
    Begin { id: Uuid },
    /// The announced save counts. Ignored if another was announced since.
    End { id: Uuid, number: u64, at_ms: i64 },
    /// The newest save is that of this other cluster.
    Replaced { by: String },
}

/// What a save says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaveHead {
    pub id: Uuid,
    pub number: u64,
    pub cluster_id: String,
    /// The version of the image that it has.
    pub version: u64,
    /// Wall time in milliseconds.
    pub at_ms: i64,
    /// The save that it has the changes to; `None` if it is whole.
    pub follows: Option<Uuid>,
}

fn saved(table: &LakeTable, cold: Option<&Arc<ColdTopic>>) -> SavedTable {
    let is_open = |partition: i32| cold.and_then(|c| c.partition(partition)).is_some_and(|p| p.is_open);
    let mut offsets = cold.map(|_| table.offsets.clone()).unwrap_or_default();
    offsets.retain(|partition, _| is_open(*partition));
    SavedTable {
        generation: table.generation,
        version: table.version,
        metadata: table.metadata.clone(),
        dead_letters: table.dead_letters.as_ref().map(|d| d.metadata.clone()).unwrap_or_default(),
        latest: table.latest.as_ref().map(|l| l.metadata.clone()).unwrap_or_default(),
        log: table.log().map(|log| log.metadata.clone()).unwrap_or_default(),
        offsets,
    }
}

/// The tables as they are now. Those that are saved already stay shared, so that replicas need not look at them.
pub(super) fn tables(image: &Image) -> Map<TopicId, Arc<SavedTable>> {
    let mut all = image.saves.tables.clone();
    for (topic, table) in image.lake.iter() {
        let now = saved(table, image.cold.get(topic));
        if all.get(topic).is_none_or(|before| **before != now) {
            all.insert(*topic, Arc::new(now));
        }
    }
    image
        .saves
        .tables
        .keys()
        .filter(|topic| !image.lake.contains_key(topic))
        .for_each(|t| drop(all.remove(t)));
    all
}

/// Whether a table has changed since the last save was announced. That save may have the change, but does not count for it.
pub fn has_unsaved_table(image: &Image) -> bool {
    let is_saved = |(topic, table): (&TopicId, &Arc<LakeTable>)| {
        image.saves.tables.get(topic).is_some_and(|before| **before == saved(table, image.cold.get(topic)))
    };
    !image.lake.iter().all(is_saved)
}

/// Versions that were published before stay published. They have no offsets, so they release nothing.
pub(super) fn turn_on(image: &mut Image) {
    if !image.saves.is_on {
        let tables = image.lake.iter().map(|(topic, table)| (*topic, Arc::new(saved(table, None)))).collect();
        image.saves = Arc::new(Saves { is_on: true, tables, ..Saves::default() });
    }
}

pub(crate) fn change(image: &mut Image, change: &SaveChange) -> Result<Outcome, Refusal> {
    if let Some(by) = &image.saves.replaced_by {
        return Err(Refusal::Replaced(by.clone()));
    }
    raise_level(image, COLD_LEVEL)?;
    turn_on(image);
    let tables = matches!(change, SaveChange::Begin { .. }).then(|| tables(image)).unwrap_or_default();
    let saves = Arc::make_mut(&mut image.saves);
    match change {
        SaveChange::Ask => saves.asked += 1,
        SaveChange::Begin { id } if saves.knows(*id) => {}
        SaveChange::Begin { id } => {
            saves.announced.push(*id);
            saves.announced.drain(..saves.announced.len().saturating_sub(ANNOUNCED_MAX));
            saves.pending = Some(PendingSave { id: *id, asked: saves.asked, tables });
        }
        SaveChange::End { id, number, at_ms } => {
            if let Some(done) = saves.pending.take_if(|p| p.id == *id) {
                (saves.number, saves.id, saves.at_ms) = (*number, *id, *at_ms);
                (saves.answered, saves.tables) = (done.asked, done.tables);
            }
        }
        SaveChange::Replaced { by } => saves.replaced_by = Some(by.clone()),
    }
    Ok(Outcome::Done)
}
