//! Makes committed versions of tables known outside of Lipno's own catalog.
//!
//! - `task` keeps their entries in outer catalogs current, and `strays` removes the entries that have no table.
//! - `glue` and `rest` are the clients of those catalogs, `names` says which tables go there, and `status` how far they are.
//! - `agreement` compares the brokers' configs.
//!
//! `machine` decides.
//!
//! Invariants:
//! - No commit waits for an outer catalog.
//! - Without `lake.glue.database` and `lake.rest.url` there is no thread, call or state.

pub(crate) mod agreement;
pub(crate) mod catalog;
pub(crate) mod glue;
pub(crate) mod machine;
mod names;
mod rest;
pub mod status;
mod strays;
pub(crate) mod task;

use lipno_broker::broker::Broker;
use lipno_broker::config::lake::LakeConfig;
use machine::Schedule;
use metadata::LakeTable;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tiering::orphans::sweep::Ages;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Glue,
    Rest,
}

impl Kind {
    /// Its name in metrics.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Glue => "glue",
            Kind::Rest => "rest",
        }
    }

    /// The outer catalogs that these configs name, each with the words for it in messages.
    fn all(c: &LakeConfig) -> impl Iterator<Item = (Kind, String)> {
        let glue = c.glue.as_ref().map(|g| (Kind::Glue, format!("Glue database {}", g.database)));
        let rest = c
            .rest
            .as_ref()
            .map(|r| (Kind::Rest, format!("namespace {} of {}", r.namespace.join("."), r.url)));
        glue.into_iter().chain(rest)
    }
}

/// What this broker knows of one outer catalog.
pub struct Outer {
    kind: Kind,
    /// Such as "Glue database shop".
    place: String,
    /// Of the tables that this broker owns.
    schedule: Mutex<Schedule>,
    /// Why the check of the broker's rights, or the removal of entries, has failed, and since when on the monotonic clock.
    failure: Mutex<Option<(String, i64)>>,
    disagreement: Mutex<agreement::Disagreement>,
}

impl Outer {
    pub(crate) fn all(c: &LakeConfig) -> Vec<Outer> {
        let schedule = || Mutex::new(Schedule::new(c.publish_interval_ms));
        Kind::all(c)
            .map(|(kind, place)| Outer {
                kind,
                place,
                schedule: schedule(),
                failure: Mutex::default(),
                disagreement: Mutex::default(),
            })
            .collect()
    }
}

/// The URIs of the metadata files that a sweep of the table at `location` must keep. `None` if the sweep must be put off.
pub(crate) fn kept(
    broker: &Broker,
    outers: &[Outer],
    (topic, location): (TopicId, &str),
    ages: &Ages,
) -> Option<Vec<String>> {
    let image = broker.metadata.image();
    let entries = if outers.is_empty() { Vec::new() } else { names::of_topic(broker, &image, topic) };
    let Some(entry) = entries.iter().find(|e| e.location == location) else { return Some(Vec::new()) };
    // Dead letters have no entry if a topic's table has their name.
    let is_taken = |(id, t): (&TopicId, &Arc<LakeTable>)| {
        *id != topic && t.table == entry.name && !names::of_topic(broker, &image, *id).is_empty()
    };
    if image.lake.iter().any(is_taken) {
        return Some(Vec::new());
    }
    let now_ms = broker.clock.mono_ms();
    let all = outers.iter().map(|outer| outer.schedule.lock().kept(&entry.name, now_ms, ages));
    all.collect::<Option<Vec<_>>>().map(|all| all.concat())
}
