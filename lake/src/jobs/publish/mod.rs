//! Makes committed versions of tables known outside of Lipno's own catalog.
//!
//! - `task` keeps their entries in outer catalogs current, and `strays` removes the entries that have no table.
//! - `glue` and `rest` are the clients of those catalogs, `names` says which tables go there, and `status` how far they are.
//! - `agreement` compares the brokers' configs.
//!
//! `machine` decides.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. A *sweep*
//! removes a table's orphan files. *Dead letters* are the rows of bad records, in a table of their own.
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
use machine::PublishSchedule;
use metadata::LakeTable;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tiering::orphans::sweep::SweepAges;

/// The protocol of an outer catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CatalogKind {
    Glue,
    Rest,
}

impl CatalogKind {
    /// The catalog's name in metrics.
    pub fn word(self) -> &'static str {
        match self {
            CatalogKind::Glue => "glue",
            CatalogKind::Rest => "rest",
        }
    }

    /// The outer catalogs that these configs name, each with the words for it in messages.
    fn all(config: &LakeConfig) -> impl Iterator<Item = (CatalogKind, String)> {
        let glue =
            config.glue.as_ref().map(|glue| (CatalogKind::Glue, format!("Glue database {}", glue.database)));
        let rest = config.rest.as_ref().map(|rest| {
            (CatalogKind::Rest, format!("namespace {} of {}", rest.namespace.join("."), rest.url))
        });
        glue.into_iter().chain(rest)
    }
}

/// Why the check of the broker's rights, or the removal of entries, is failing.
#[derive(Clone)]
struct CatalogFailure {
    why: String,
    /// When the first of the failures in a row happened, on the monotonic clock.
    since_ms: i64,
}

/// What this broker knows of one outer catalog.
pub struct OuterCatalog {
    kind: CatalogKind,
    /// The catalog's name in messages, such as "Glue database shop".
    place: String,
    /// When the tables that this broker owns are published.
    schedule: Mutex<PublishSchedule>,
    failure: Mutex<Option<CatalogFailure>>,
    disagreement: Mutex<agreement::ConfigDisagreement>,
}

impl OuterCatalog {
    pub(crate) fn all(config: &LakeConfig) -> Vec<OuterCatalog> {
        let schedule = || Mutex::new(PublishSchedule::new(config.publish_interval_ms));
        CatalogKind::all(config)
            .map(|(kind, place)| OuterCatalog {
                kind,
                place,
                schedule: schedule(),
                failure: Mutex::default(),
                disagreement: Mutex::default(),
            })
            .collect()
    }
}

/// The URIs of the metadata files that a sweep of the table at `location` must keep, because an entry may name them or
/// did so lately. `None` if the sweep must be put off, because this broker is not sure what an entry names.
pub(crate) fn files_to_keep(
    broker: &Broker,
    outers: &[OuterCatalog],
    topic: TopicId,
    location: &str,
    ages: &SweepAges,
) -> Option<Vec<String>> {
    let image = broker.metadata.image();
    // `of_topic` gives those of a topic's tables that are published, such as its own and that of its dead letters.
    let entries = if outers.is_empty() { Vec::new() } else { names::of_topic(broker, &image, topic) };
    let Some(entry) = entries.iter().find(|entry| entry.location == location) else {
        return Some(Vec::new());
    };

    // Dead letters have no entry if a topic's table has their name.
    let is_taken = |(id, table): (&TopicId, &Arc<LakeTable>)| {
        *id != topic && table.table == entry.name && !names::of_topic(broker, &image, *id).is_empty()
    };
    if image.lake.iter().any(is_taken) {
        return Some(Vec::new());
    }

    let now_ms = broker.clock.mono_ms();
    let mut files = Vec::new();
    for outer in outers {
        files.extend(outer.schedule.lock().kept(&entry.name, now_ms, ages)?);
    }
    Some(files)
}
