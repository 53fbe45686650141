//! Finds the quota that counts for a client, among Kafka's eight levels, and the meter that it is counted on.
//!
//! Invariants:
//! - Each key is looked up by itself.
//! - Clients share a meter if they have the same names in the parts that the level has. So a default gives each name its own.

use super::entity::ip_name;
use core::net::IpAddr;
use metadata::map::Map;
use metadata::quota::{QuotaEntity, QuotaKey, QuotaName, QuotaValues};
use std::sync::Arc;
use wrong::Rule;

pub type QuotaTable = Map<QuotaEntity, Arc<QuotaValues>>;

/// The quota that counts for a client.
#[derive(Debug, PartialEq)]
pub struct Applying {
    /// Whom it was set for.
    pub entity: QuotaEntity,
    pub value: f64,
    /// `entity` with the client's names in place of the defaults.
    pub meter: QuotaEntity,
}

/// The names to try for one part, the most specific first.
fn candidates(name: &str) -> [Option<QuotaName>; 3] {
    [Some(QuotaName::Named(name.into())), Some(QuotaName::Default), None]
}

fn first_set(
    table: &QuotaTable,
    key: QuotaKey,
    client: &QuotaEntity,
    levels: impl IntoIterator<Item = QuotaEntity>,
) -> Option<Applying> {
    levels.into_iter().find_map(|entity| {
        let value = *table.get(&entity)?.get(&key)?;
        let own = if wrong::is(Rule::DefaultQuotaIsOneMeter) { &entity } else { client };
        let meter = QuotaEntity {
            user: entity.user.as_ref().and(own.user.clone()),
            client_id: entity.client_id.as_ref().and(own.client_id.clone()),
            ip: own.ip.clone(),
        };
        Some(Applying { entity, value, meter })
    })
}

/// `user` is without `User:`.
pub fn of_client(table: &QuotaTable, key: QuotaKey, user: &str, client_id: &str) -> Option<Applying> {
    let mut levels = Vec::with_capacity(9);
    for user in candidates(user) {
        let with = |client_id| QuotaEntity { user: user.clone(), client_id, ip: None };
        levels.extend(candidates(client_id).map(with));
    }

    let client = levels.first()?.clone();
    if wrong::is(Rule::ClientQuotaBeatsUser) {
        levels.sort_by_key(|level| level.client_id.is_none());
    }
    first_set(table, key, &client, levels)
}

/// The quota on new connections.
pub fn of_address(table: &QuotaTable, ip: IpAddr) -> Option<Applying> {
    let levels = candidates(&ip_name(ip)).map(|ip| QuotaEntity { ip, ..QuotaEntity::default() });
    let [client, ..] = levels.clone();
    first_set(table, QuotaKey::ConnectionCreationRate, &client, levels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::entity::{Part, entity};

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;
    /// In the order of Kafka's manual.
    const LEVELS: [&[Part<'_>]; 8] = [
        &[("user", Some("u")), ("client-id", Some("c"))],
        &[("user", Some("u")), ("client-id", None)],
        &[("user", Some("u"))],
        &[("user", None), ("client-id", Some("c"))],
        &[("user", None), ("client-id", None)],
        &[("user", None)],
        &[("client-id", Some("c"))],
        &[("client-id", None)],
    ];

    /// The levels from `first` on, each with its place as its value.
    fn table(first: usize) -> QuotaTable {
        let set = |(place, parts): (usize, &&[Part<'_>])| {
            (entity(parts.iter().copied()).unwrap(), Arc::new([(KEY, place as f64)].into()))
        };
        LEVELS.iter().enumerate().skip(first).map(set).collect()
    }

    fn follows_kafkas_order() -> bool {
        (0..8).all(|first| of_client(&table(first), KEY, "u", "c").unwrap().value == first as f64)
    }

    fn gives_each_name_its_meter() -> bool {
        let meter = |user, client_id| of_client(&table(5), KEY, user, client_id).unwrap().meter;
        meter("a", "x") == meter("a", "y") && meter("a", "x") != meter("b", "x")
    }

    #[test]
    fn the_most_specific_level_counts_for_each_key_alone() {
        assert!(follows_kafkas_order());
        assert_eq!(of_client(&table(0), QuotaKey::ConsumerByteRate, "u", "c"), None);

        wrong::set(Some(Rule::ClientQuotaBeatsUser), None);
        assert!(!follows_kafkas_order());
    }

    #[test]
    fn a_default_is_a_meter_for_each_name() {
        assert!(gives_each_name_its_meter());

        wrong::set(Some(Rule::DefaultQuotaIsOneMeter), None);
        assert!(!gives_each_name_its_meter());
    }
}
