//! How far the entries of outer catalogs are behind their tables, and why.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. A table's
//! *owner* is the one broker that maintains it. If the cluster *saves* its metadata in the lake, a commit is published only once
//! it is saved.
//!
//! Invariant: only a table's owner knows this. Nothing here calls a catalog.
//!
//! Called by `lipno lake status`, `lipno cluster status` and the metrics.

use super::machine::{EntryFailure, EntryProgress};
use super::{CatalogKind, OuterCatalog, names};
use lipno_broker::broker::Broker;
use metadata::Image;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};

/// A failure that is younger than this is no trouble yet, because catalogs throttle now and then.
const FAILING_MS: i64 = 5_000;
/// Without any failure, an entry that is this far behind is a trouble too.
const BEHIND_MS: i64 = 900_000;

/// The entry of a table, or of its dead letters, in one outer catalog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CatalogEntryStatus {
    pub catalog: CatalogKind,
    pub name: String,
    /// The URI of the metadata file that the entry named when it was last seen.
    pub metadata: Option<String>,
    /// The age of the oldest commit that the entry lacks, or is not known to have.
    pub lag_ms: i64,
    /// Why it is not updated, in the catalog's words.
    pub error: Option<String>,
}

/// An outer catalog, as the asked broker sees it.
#[derive(Clone, Debug, Serialize)]
pub struct CatalogStatus {
    pub catalog: CatalogKind,
    /// The catalog's name in messages, such as "Glue database shop".
    pub place: String,
    /// A wrong key, region or right, or why old entries cannot be removed.
    pub error: Option<String>,
}

/// Each catalog with its failure, or else with the first other broker whose configs for it differ.
pub fn catalogs(outers: &[OuterCatalog]) -> Vec<CatalogStatus> {
    let error = |outer: &OuterCatalog| {
        let failure = outer.failure.lock().clone().map(|failure| failure.why);
        failure.or_else(|| outer.disagreement.lock().sentences(&outer.place).next())
    };
    outers
        .iter()
        .map(|outer| CatalogStatus { catalog: outer.kind, place: outer.place.clone(), error: error(outer) })
        .collect()
}

fn entry_status(outer: &OuterCatalog, name: &str, progress: EntryProgress) -> CatalogEntryStatus {
    let error = progress.failure.map(|failure| failure.why);
    CatalogEntryStatus {
        catalog: outer.kind,
        name: name.into(),
        metadata: progress.file,
        lag_ms: progress.lag_ms,
        error,
    }
}

/// The entries of a topic's tables, if this broker owns them.
pub(crate) fn of_topic(
    broker: &Broker,
    outers: &[OuterCatalog],
    image: &Image,
    topic: TopicId,
) -> Vec<CatalogEntryStatus> {
    if outers.is_empty() || metadata::lake::owners::owner(image, topic) != Some(broker.me) {
        return Vec::new();
    }

    let tables = names::of_topic(broker, image, topic);
    let now_ms = broker.clock.mono_ms();
    let mut entries = Vec::new();
    for outer in outers {
        for table in &tables {
            let mut progress = outer.schedule.lock().progress(&table.name, now_ms).unwrap_or_default();
            // The task that publishes may not have seen the newest commit yet.
            let is_behind = table.is_unsaved
                || progress.file.as_ref().is_none_or(|file| !file.ends_with(&table.metadata));
            // An entry that is behind shows at least 1 ms, so that 0 means up to date.
            progress.lag_ms = progress.lag_ms.max(i64::from(is_behind));
            entries.push(entry_status(outer, &table.name, progress));
        }
    }
    entries
}

/// Adds the entries that this broker's configs call for, but of which the table's owner has said nothing.
pub(crate) fn add_missing(
    broker: &Broker,
    outers: &[OuterCatalog],
    image: &Image,
    topic: TopicId,
    entries: &mut Vec<CatalogEntryStatus>,
) {
    for outer in outers {
        if entries.iter().any(|entry| entry.catalog == outer.kind) {
            continue;
        }

        let why = "its owner does not answer, or has no such catalog in its configs";
        for table in names::of_topic(broker, image, topic) {
            let failure = Some(EntryFailure { why: why.into(), age_ms: 0 });
            entries.push(entry_status(
                outer,
                &table.name,
                EntryProgress { failure, ..EntryProgress::default() },
            ));
        }
    }
}

/// Collects what `pick` returns for the entry of each table that this broker owns, in each catalog.
fn filter_map_entries<T>(
    broker: &Broker,
    outers: &[OuterCatalog],
    pick: impl Fn(&OuterCatalog, &str, EntryProgress) -> Option<T>,
) -> Vec<T> {
    let now_ms = broker.clock.mono_ms();
    let mut picked = Vec::new();
    for outer in outers {
        let schedule = outer.schedule.lock();
        picked
            .extend(schedule.names().filter_map(|name| pick(outer, name, schedule.progress(name, now_ms)?)));
    }
    picked
}

/// The largest lag in one catalog among the tables that this broker owns.
pub fn lag_ms(broker: &Broker, outers: &[OuterCatalog], kind: CatalogKind) -> i64 {
    let lags = filter_map_entries(broker, outers, |outer, _, progress| {
        (outer.kind == kind).then_some(progress.lag_ms)
    });
    lags.into_iter().max().unwrap_or(0)
}

/// A sentence for each entry or catalog that needs an operator.
pub fn troubles(broker: &Broker, outers: &[OuterCatalog]) -> Vec<String> {
    let why_slow = if broker.metadata.image().saves.is_on {
        "its commits are not saved, or the broker has too many busy tables"
    } else {
        "the broker has too many busy tables"
    };
    let mut troubles = filter_map_entries(broker, outers, |outer, name, progress| {
        let why = match &progress.failure {
            Some(failure) if failure.age_ms >= FAILING_MS => failure.why.as_str(),
            _ if progress.lag_ms >= BEHIND_MS => why_slow,
            _ => return None,
        };
        Some(format!("{name} is {} s behind in {}: {why}", progress.lag_ms / 1_000, outer.place))
    });

    for outer in outers {
        let failure = outer.failure.lock().clone();
        if let Some(failure) = failure
            && broker.clock.mono_ms() - failure.since_ms >= FAILING_MS
        {
            troubles.push(format!("{}: {}", outer.place, failure.why));
        }
    }
    troubles
}

/// A sentence for each other broker whose configs differ.
pub fn disagreements(outers: &[OuterCatalog]) -> Vec<String> {
    outers
        .iter()
        .flat_map(|outer| Vec::from_iter(outer.disagreement.lock().sentences(&outer.place)))
        .collect()
}

/// Says how many tables this broker's configs have published, and where.
pub fn note(broker: &Broker, image: &Image) -> Option<String> {
    let places: Vec<String> = CatalogKind::all(&broker.config.lake).map(|(_, place)| place).collect();
    if places.is_empty() {
        return None;
    }

    let count = names::all(broker, image).len();
    let tables = if count == 1 { "1 table goes".into() } else { format!("{count} tables go") };
    Some(format!("{tables} to {}; lipno lake status says how far each is behind", places.join(" and to ")))
}
