//! Clients' quotas: whom each is for, what it limits, and how a change is applied.
//!
//! Invariants:
//! - An entity in the image has at least one value.
//! - The first quota raises the level to `QUOTA_LEVEL`.
//! - Quotas are bounded, so that a snapshot can always be read.
//!
//! `rules::quota` checks what clients send, and finds the quota that counts for a client.

use crate::command::{Outcome, Refusal};
use crate::image::{Image, QUOTA_LEVEL};
use crate::machine::brokers;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

const ENTITIES_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 16 << 20;

/// One part of an entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaName {
    /// Each name that has no quota of its own.
    Default,
    Named(String),
}

impl QuotaName {
    /// `None` for the default, as in Kafka's protocol.
    pub fn text(&self) -> Option<&str> {
        match self {
            QuotaName::Default => None,
            QuotaName::Named(name) => Some(name),
        }
    }
}

/// Whom a quota is for: a user, a client id, both together, or an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuotaEntity {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<QuotaName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<QuotaName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    pub const USER: &str = "user";
    pub const CLIENT_ID: &str = "client-id";
    pub const IP: &str = "ip";

    /// Its parts, each with Kafka's name of its type.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &QuotaName)> {
        let all = [(Self::USER, &self.user), (Self::CLIENT_ID, &self.client_id), (Self::IP, &self.ip)];
        all.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }

    fn bytes(&self) -> usize {
        self.parts().filter_map(|(_, name)| name.text()).map(str::len).sum()
    }
}

/// Like `user=alice,client-id=<default>`.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (kind, name)) in self.parts().enumerate() {
            let comma = if place == 0 { "" } else { "," };
            write!(f, "{comma}{kind}={}", name.text().unwrap_or("<default>"))?;
        }
        Ok(())
    }
}

/// What a quota limits. Each is counted by each broker for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuotaKey {
    ProducerByteRate,
    ConsumerByteRate,
    RequestPercentage,
    ControllerMutationRate,
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const ALL: [QuotaKey; 5] = [
        QuotaKey::ProducerByteRate,
        QuotaKey::ConsumerByteRate,
        QuotaKey::RequestPercentage,
        QuotaKey::ControllerMutationRate,
        QuotaKey::ConnectionCreationRate,
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            QuotaKey::ProducerByteRate => "producer_byte_rate",
            QuotaKey::ConsumerByteRate => "consumer_byte_rate",
            QuotaKey::RequestPercentage => "request_percentage",
            QuotaKey::ControllerMutationRate => "controller_mutation_rate",
            QuotaKey::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn named(name: &str) -> Option<QuotaKey> {
        QuotaKey::ALL.into_iter().find(|key| key.name() == name)
    }
}

/// The quotas of one entity. Each value is finite and above 0.
pub type QuotaValues = BTreeMap<QuotaKey, f64>;

/// Sets (`Some`) and removes (`None`) quotas of one entity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    pub values: BTreeMap<QuotaKey, Option<f64>>,
}

/// Ask this before `Command::AlterQuotas` is proposed: an older broker cannot read the entry, even if it is refused.
pub fn may_have_quotas(image: &Image) -> Result<(), Refusal> {
    brokers::all_know(image, QUOTA_LEVEL)
}

pub(crate) fn alter(image: &mut Image, changes: &[QuotaChange]) -> Result<Outcome, Refusal> {
    let mut quotas = image.quotas.clone();
    for change in changes {
        let mut values = quotas.remove(&change.entity).map(Arc::unwrap_or_clone).unwrap_or_default();
        values.retain(|key, _| !change.values.contains_key(key));
        values.extend(change.values.iter().filter_map(|(key, value)| Some((*key, (*value)?))));
        if !values.is_empty() {
            quotas.insert(change.entity.clone(), Arc::new(values));
        }
    }

    if quotas.len() > ENTITIES_MAX || quotas.keys().map(QuotaEntity::bytes).sum::<usize>() > NAME_BYTES_MAX {
        let megabytes = NAME_BYTES_MAX >> 20;
        let why = format!("at most {ENTITIES_MAX} entities have quotas, with {megabytes} MiB of names");
        return Err(Refusal::Quota(why));
    }

    brokers::raise_level(image, QUOTA_LEVEL)?;
    image.quotas = quotas;
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply;
    use crate::{Broker, Command};
    use protocol::ids::BrokerId;

    fn cluster(level: u32) -> Image {
        Image { brokers: [(BrokerId(1), Broker { level, ..Broker::default() })].into(), ..Image::default() }
    }

    fn change(user: &str, values: &[(QuotaKey, Option<f64>)]) -> Command {
        let entity = QuotaEntity { user: Some(QuotaName::Named(user.into())), ..QuotaEntity::default() };
        Command::AlterQuotas(vec![QuotaChange { entity, values: values.iter().copied().collect() }])
    }

    #[test]
    fn keys_change_singly_and_an_entity_goes_with_its_last() {
        let mut image = cluster(QUOTA_LEVEL);
        let produce = QuotaKey::ProducerByteRate;
        let time = QuotaKey::RequestPercentage;

        apply(&mut image, &change("a", &[(produce, Some(5.0)), (time, Some(0.1))]));
        apply(&mut image, &change("a", &[(produce, None)]));
        assert_eq!(**image.quotas.values().next().unwrap(), [(time, 0.1)].into());
        assert_eq!(image.level, QUOTA_LEVEL);

        apply(&mut image, &change("a", &[(time, None)]));
        assert!(image.quotas.is_empty());
    }

    #[test]
    fn an_older_broker_and_too_long_names_refuse_the_whole_change() {
        let values = [(QuotaKey::ProducerByteRate, Some(5.0))];
        for (level, user) in [(QUOTA_LEVEL - 1, "a".into()), (QUOTA_LEVEL, "a".repeat(NAME_BYTES_MAX + 1))] {
            let mut image = cluster(level);
            assert!(apply(&mut image, &change(&user, &values)).refusal().is_some());
            assert!(image == cluster(level));
        }
    }
}
