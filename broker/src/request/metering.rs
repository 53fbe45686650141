//! Ties a request to its client's meters, and counts the partitions that it makes and deletes.

use super::{Head, Peer};
use crate::broker::Broker;
use crate::topic_admin::Failed;
use metadata::quota::QuotaKey;
use protocol::ErrorCode;
use std::sync::Arc;

impl Head {
    /// Gives the request its meters. Call it only while there are quotas. False if it must wait until its pause is over.
    #[inline(never)]
    pub(crate) fn meter(&mut self, broker: &Broker, peer: &Peer) -> bool {
        // Otherwise all who log in would share the meter of ANONYMOUS, and one could slow the others down.
        if peer.awaits_login {
            return true;
        }

        let quotas = &broker.replicas.quotas;
        let client_id = self.client_id.as_deref().unwrap_or_default();
        let mut held = peer.meters.borrow_mut();
        held.take_if(|meters| !(meters.are_current(quotas) && meters.are_of(&peer.who, client_id)));

        let meters =
            held.get_or_insert_with(|| Arc::new(quotas.meters_of(&peer.who, client_id, broker.clock)));
        if meters.is_empty() {
            return true;
        }

        let is_held = match self.api.key {
            0 => meters.holds(QuotaKey::ProducerByteRate),
            // `fetch_bytes_max` tells a connection of the wait for its first fetch.
            1 | 78 if !peer.is_local => meters.paused_until_ms().is_some(),
            1 => meters.holds(QuotaKey::ConsumerByteRate),
            _ => false,
        };
        if !is_held {
            meters.charge(QuotaKey::RequestPercentage, 0);
            self.meters = Some(meters.clone());
        }
        !is_held
    }

    #[inline]
    pub fn charge(&self, key: QuotaKey, units: usize) {
        if let Some(meters) = &self.meters {
            meters.charge(key, units);
        }
    }

    /// The most bytes of records for one response: a second's worth, so that no wait is long. `None` without a quota.
    ///
    /// The first fetch on a meter with a debt gets 0, and is answered with the wait alone. Held in silence, a new consumer would
    /// time out and reconnect for as long as the others keep the debt up.
    #[inline]
    pub fn fetch_bytes_max(&self) -> Option<u32> {
        const KEY: QuotaKey = QuotaKey::ConsumerByteRate;
        let meters = self.meters.as_ref()?;
        let quota = meters.quota(KEY)?;
        Some(if meters.begins_in_debt(KEY) { 0 } else { quota as u32 })
    }

    /// Counts partitions that are made or deleted (KIP-599). A topic of any size passes while nothing is owed. Requests before
    /// version `refused_from` do not know the refusal, so they pass and are paused afterwards.
    pub fn admit_mutations(&self, partitions: usize, refused_from: i16) -> Result<(), Failed> {
        const KEY: QuotaKey = QuotaKey::ControllerMutationRate;
        let Some(meters) = &self.meters else { return Ok(()) };

        if self.version < refused_from {
            meters.charge(KEY, partitions);
        } else if meters.charge(KEY, 0) {
            let why = "the quota controller_mutation_rate is used up for now";
            return Err((ErrorCode::THROTTLING_QUOTA_EXCEEDED, why.into()));
        } else {
            meters.count(KEY, partitions);
        }
        Ok(())
    }

    /// Like `admit_mutations`, but without a pause, which would also hold the client's records for other topics.
    pub fn admit_auto_creation(&self, partitions: usize) -> bool {
        const KEY: QuotaKey = QuotaKey::ControllerMutationRate;
        let Some(meters) = &self.meters else { return true };

        let is_admitted = !meters.count(KEY, 0);
        if is_admitted {
            meters.count(KEY, partitions);
        }
        is_admitted
    }
}
