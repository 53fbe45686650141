//! Finds the writers of the lake whose configs for outer catalogs differ from this broker's.
//!
//! Such a broker leaves its tables unpublished, or takes others' entries for strays, and nothing else would show that.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. A *stray* is
//! an entry without a table, and gets removed.
//!
//! A *writer* is a live broker that may write tables. A broker's `lake.publish` says whether a table gets an entry if
//! its topic does not say.
//!
//! Runs beside the loop of `task`, and before entries are removed.

use super::{CatalogKind, OuterCatalog, names};
use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, SOON};
use metadata::lake::owners;
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum PublishMessage {
    Publishing,
}

/// What a broker's configs say about publishing.
#[derive(Debug, Serialize, Deserialize)]
pub struct PublishSettings {
    /// The broker's outer catalogs, by their names in messages.
    places: Vec<String>,
    /// The broker's `lake.publish`.
    by_default: bool,
}

impl PublishSettings {
    pub fn of(broker: &Broker) -> PublishSettings {
        let places = CatalogKind::all(&broker.config.lake).map(|(_, place)| place).collect();
        PublishSettings { places, by_default: names::by_default(broker) }
    }
}

/// The other writers that disagree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ConfigDisagreement {
    /// The writers that do not have the catalog.
    pub lacking: Vec<BrokerId>,
    /// The writers that have the catalog, but another `lake.publish`.
    pub other_default: Vec<BrokerId>,
    /// Some writer has not answered. The cluster's status names such a broker anyway.
    pub is_incomplete: bool,
}

impl ConfigDisagreement {
    /// Asks all other writers for their configs, and compares them with this broker's.
    pub async fn find(broker: &Broker, outer: &OuterCatalog) -> ConfigDisagreement {
        let others: Vec<BrokerId> =
            owners::writers(&broker.metadata.image()).filter(|id| *id != broker.me).collect();
        let ask =
            async |id| (id, ask::one::<PublishSettings>(broker, id, &PublishMessage::Publishing, SOON).await);

        let mut disagreement = ConfigDisagreement::default();
        for (id, theirs) in join_all(others.into_iter().map(ask)).await {
            match theirs {
                Ok(theirs) if !theirs.places.contains(&outer.place) => disagreement.lacking.push(id),
                Ok(theirs) if theirs.by_default != names::by_default(broker) => {
                    disagreement.other_default.push(id)
                }
                Ok(_) => {}
                Err(_) => disagreement.is_incomplete = true,
            }
        }
        disagreement
    }

    /// A sentence for the operator on each writer that disagrees about the catalog `place`.
    pub fn sentences(&self, place: &str) -> impl Iterator<Item = String> {
        let lacks = move |id: &BrokerId| format!("broker {} does not publish its tables in {place}", id.0);
        let differs = move |id: &BrokerId| {
            format!("broker {} has another lake.publish, so no entry of {place} is removed", id.0)
        };
        self.lacking.iter().map(lacks).chain(self.other_default.iter().map(differs))
    }
}
