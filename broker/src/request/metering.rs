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
            1 | 78 => meters.holds(QuotaKey::ConsumerByteRate),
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
    #[inline]
    pub fn fetch_bytes_max(&self) -> Option<u32> {
        Some(self.meters.as_ref()?.quota(QuotaKey::ConsumerByteRate)? as u32)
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
