//! Saves: copies of the cluster's metadata in the lake, from which `lipno restore` makes a cluster.
//!
//! - `task` stores them as `rules::cold::saves` decides, with what `gather` collects from the brokers.
//! - `table::saves::format` has their bytes, and `newest` reads them for a restore.
//! - `records` keeps what a save needs of the two topics without a table, and `last` saves at a clean stop.
//!
//! A save *counts* once it is stored and no other cluster's save is found around it. A *drill* is a trial restore, which only
//! reads the lake. A cold topic *releases* records: it deletes them from the disks, and serves them from its table.
//!
//! Invariant: where there are saves, a file is removed only if it was listed before a save that does not need it (`fence`).

pub mod gather;
pub mod last;
pub mod newest;
pub mod records;
pub(crate) mod task;

use crate::table::lake::Lake;
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use metadata::Image;
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::{Arc, OnceLock};

const DRILL: &str = "this cluster is a drill: it only reads the lake, and new records stay on its disk. It works until the live \
                     cluster has removed the files of the save that it was made from";

/// Why saves are failing.
struct SaveFailure {
    why: String,
    /// When the first of the failures in a row happened, on the monotonic clock.
    since_ms: i64,
}

/// What this broker has for storing saves.
pub struct SaveState {
    lake: Arc<Lake>,
    /// The cluster's secret.
    secret: Secret,
    failure: Mutex<Option<SaveFailure>>,
    /// When this broker first saw that saves are on, by the wall clock.
    on_since_ms: OnceLock<i64>,
    /// What a clean stop has read for the next save.
    stop_notes: Mutex<Option<last::StopNotes>>,
}

impl SaveState {
    pub(crate) fn new(lake: &Arc<Lake>, secret: Secret) -> SaveState {
        SaveState {
            lake: lake.clone(),
            secret,
            failure: Mutex::default(),
            on_since_ms: OnceLock::new(),
            stop_notes: Mutex::default(),
        }
    }

    /// Why this broker's saves fail, if they have for at least `min_age_ms`.
    pub fn failure(&self, now_ms: i64, min_age_ms: i64) -> Option<String> {
        let failure = self.failure.lock();
        let failure = failure.as_ref()?;
        (now_ms - failure.since_ms >= min_age_ms).then(|| failure.why.clone())
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct SaveStatus {
    /// The number of the last save that counts; 0 before the first.
    pub number: u64,
    pub age_ms: i64,
    /// The cluster that has taken the lake over.
    pub replaced_by: Option<String>,
    /// Why saves fail. Only the broker that saves knows this.
    pub error: Option<String>,
}

/// The state of the cluster's saves. `None` if they are off, and in a drill.
pub fn status(broker: &Broker, saving: &SaveState) -> Option<SaveStatus> {
    let saves = broker.metadata.image().saves.clone();
    if !saves.is_on || saving.lake.is_drill {
        return None;
    }

    let error = saving.failure(broker.clock.mono_ms(), 0);
    Some(SaveStatus {
        number: saves.number,
        age_ms: age_ms(broker, saving),
        replaced_by: saves.replaced_by.clone(),
        error,
    })
}

/// The notes of `lipno cluster status` on what a restore could give.
pub fn notes(broker: &Broker, image: &Image) -> Vec<String> {
    if image.is_drill() {
        return vec![DRILL.into()];
    }

    let mut notes = Vec::new();
    // A lake in the data folder is lost with it.
    if !image.saves.is_on && !image.lake.is_empty() && broker.config.lake.url.is_some() {
        notes.push(
            "the lake has no saves, so lipno restore cannot make a cluster from it: set lake.saves=true"
                .into(),
        );
    }

    if image.saves.is_on && *image.security != Default::default() {
        let cluster = &broker.config.cluster;
        let is_configured = cluster.secret.is_some() || cluster.secret_file.is_some();
        let place = if is_configured { "the configs" } else { "raft/cluster.secret" };
        notes.push(format!("a restore gives users and ACLs back only with the cluster's secret: keep a copy of it from {place} elsewhere"));
    }

    // A lake is safe if it is shared or there is only one broker. It also counts as unsafe once another cluster has
    // taken it over (`is_replaced`), but sharing does not help then.
    if !image.cold.is_empty() && !image.is_lake_a_safe_place() && !image.is_replaced() {
        notes.push(
            "cold topics release nothing more, because the lake is a folder of one broker: share it".into(),
        );
    }
    notes
}

/// The time since the last save, or since the first one was due.
fn age_ms(broker: &Broker, saving: &SaveState) -> i64 {
    let saves = broker.metadata.image().saves.clone();
    let now_ms = broker.clock.now().wall_ms;
    let since_ms = if saves.number > 0 { saves.at_ms } else { *saving.on_since_ms.get_or_init(|| now_ms) };
    (now_ms - since_ms).max(0)
}
