//! How far the entries of outer catalogs are behind their tables, and why.
//!
//! Invariant: only a table's owner knows this. Nothing here calls a catalog.
//!
//! Called by `lipno lake status`, `lipno cluster status` and the metrics.

use super::machine::Progress;
use super::{Kind, Outer, names};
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
pub struct Published {
    pub catalog: Kind,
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
    pub catalog: Kind,
    /// Such as "Glue database shop".
    pub place: String,
    /// A wrong key, region or right, or why old entries cannot be removed.
    pub error: Option<String>,
}

pub fn catalogs(outers: &[Outer]) -> Vec<CatalogStatus> {
    let error = |o: &Outer| {
        let failure = o.failure.lock().clone().map(|(why, _)| why);
        failure.or_else(|| o.disagreement.lock().sentences(&o.place).next())
    };
    outers
        .iter()
        .map(|o| CatalogStatus { catalog: o.kind, place: o.place.clone(), error: error(o) })
        .collect()
}

fn published(outer: &Outer, name: &str, p: Progress) -> Published {
    let error = p.failure.map(|(why, _)| why);
    Published { catalog: outer.kind, name: name.into(), metadata: p.file, lag_ms: p.lag_ms, error }
}

/// The entries of a topic's tables, if this broker owns them.
pub(crate) fn of_topic(broker: &Broker, outers: &[Outer], image: &Image, topic: TopicId) -> Vec<Published> {
    if outers.is_empty() || metadata::lake::owners::owner(image, topic) != Some(broker.me) {
        return Vec::new();
    }
    let (all, now_ms) = (names::of_topic(broker, image, topic), broker.clock.mono_ms());
    let one = |(outer, wanted): (&Outer, &names::Wanted)| {
        let progress = outer.schedule.lock().progress(&wanted.name, now_ms).unwrap_or_default();
        // The loop may not have seen the newest commit yet.
        let is_behind =
            wanted.is_unsaved || progress.file.as_ref().is_none_or(|file| !file.ends_with(&wanted.metadata));
        published(outer, &wanted.name, Progress { lag_ms: progress.lag_ms.max(is_behind.into()), ..progress })
    };
    outers.iter().flat_map(|outer| all.iter().map(move |wanted| (outer, wanted))).map(one).collect()
}

/// Adds the entries that this broker's configs call for, but of which the table's owner has said nothing.
pub(crate) fn add_missing(
    broker: &Broker,
    outers: &[Outer],
    (image, topic): (&Image, TopicId),
    all: &mut Vec<Published>,
) {
    for outer in outers {
        if all.iter().all(|p| p.catalog != outer.kind) {
            let why = "its owner does not answer, or has no such catalog in its configs";
            let silent = || Progress { failure: Some((why.into(), 0)), ..Progress::default() };
            all.extend(
                names::of_topic(broker, image, topic).iter().map(|w| published(outer, &w.name, silent())),
            );
        }
    }
}

/// Calls `each` with the entries of the tables that this broker owns.
fn owned<T>(broker: &Broker, outers: &[Outer], each: impl Fn(&Outer, &str, Progress) -> Option<T>) -> Vec<T> {
    let (now_ms, mut all) = (broker.clock.mono_ms(), Vec::new());
    for outer in outers {
        let schedule = outer.schedule.lock();
        all.extend(schedule.names().filter_map(|name| each(outer, name, schedule.progress(name, now_ms)?)));
    }
    all
}

/// The largest lag in one catalog among the tables that this broker owns.
pub fn lag_ms(broker: &Broker, outers: &[Outer], kind: Kind) -> i64 {
    owned(broker, outers, |outer, _, progress| (outer.kind == kind).then_some(progress.lag_ms))
        .into_iter()
        .max()
        .unwrap_or(0)
}

/// A sentence for each entry or catalog that needs an operator.
pub fn troubles(broker: &Broker, outers: &[Outer]) -> Vec<String> {
    let slow = match broker.metadata.image().saves.is_on {
        true => "its commits are not saved, or the broker has too many busy tables",
        false => "the broker has too many busy tables",
    };
    let mut all = owned(broker, outers, |outer, name, Progress { lag_ms, failure, .. }| {
        let why = failure.filter(|(_, ms)| *ms >= FAILING_MS).map(|(why, _)| why);
        let why = why.or_else(|| (lag_ms >= BEHIND_MS).then(|| slow.into()))?;
        Some(format!("{name} is {} s behind in {}: {why}", lag_ms / 1_000, outer.place))
    });
    for outer in outers {
        let failure =
            outer.failure.lock().clone().filter(|(_, ms)| broker.clock.mono_ms() - ms >= FAILING_MS);
        all.extend(failure.map(|(why, _)| format!("{}: {why}", outer.place)));
    }
    all
}

/// A sentence for each other broker whose configs differ.
pub fn disagreements(outers: &[Outer]) -> Vec<String> {
    outers.iter().flat_map(|o| Vec::from_iter(o.disagreement.lock().sentences(&o.place))).collect()
}

/// Says how many tables this broker's configs have published, and where.
pub fn note(broker: &Broker, image: &Image) -> Option<String> {
    let places: Vec<String> = Kind::all(&broker.config.lake).map(|(_, place)| place).collect();
    let count = (!places.is_empty()).then(|| names::all(broker, image).len())?;
    let tables = if count == 1 { "1 table goes".into() } else { format!("{count} tables go") };
    Some(format!("{tables} to {}; lipno lake status says how far each is behind", places.join(" and to ")))
}
