//! Asks the coordinator whether partitions are part of a producer's transaction, or to take them in (KIP-890).
//!
//! Called before the first batch of a transaction in a partition: by produce and by transactional offset commits.

use super::{Added, Identity, Part};
use crate::broker::Broker;
use crate::replicas::Replica;
use protocol::ErrorCode;
use rules::transaction::verify::Generation;
use std::sync::Arc;

/// A partition with the number of its question.
pub type Asked = (Part, Arc<Replica>, u64);

/// Asks for all at once and tells each partition, which wakes who waits for it.
pub async fn ask(broker: Arc<Broker>, id: String, who: Identity, asked: Vec<Asked>, g: Generation) {
    let parts: Vec<Part> = asked.iter().map(|(p, ..)| p.clone()).collect();
    let codes = if g.adds || broker.live.load().verify_partitions {
        let how = if g.adds { Added::Implicit } else { Added::Verify };
        broker.txns.add(id, who, parts, how).await
    } else {
        vec![ErrorCode::NONE; parts.len()]
    };
    let now = broker.clock.now();
    for ((_, replica, number), code) in asked.iter().zip(codes) {
        replica.verified(now, who.0, *number, g.told(code));
    }
}
