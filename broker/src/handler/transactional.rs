//! Verifies a transaction with its coordinator before its first batch in a partition is appended (KIP-890).
//!
//! Invariants:
//! - A request, and those behind it, wait until the coordinator has replied for each of its partitions.
//! - The append checks the coordinator's reply again.
//! - A batch of a transaction that is already open in its partition needs no verification.
//!
//! Called by `k00_produce`.

use super::k00_produce::topic_of;
use crate::broker::Broker;
use crate::request::{Head, Peer};
use crate::security::Op;
use crate::transactions::verify::{self, Asked};
use protocol::ErrorCode;
use protocol::message::k00_produce::ProduceRequest;
use protocol::records::BatchHeader;
use rules::partition::producer::Origin;
use rules::partition::verification::Verify;
use rules::transaction::verify::Generation;
use std::sync::Arc;

pub enum Check {
    Go,
    /// The mailbox is woken when the coordinator has answered.
    Wait,
    /// The whole request is refused.
    Refused(ErrorCode),
}

/// The producer of the request's transactional batches, if it has any.
fn producer_of(request: &ProduceRequest) -> Result<Option<(i64, i16)>, ErrorCode> {
    let mut producer = None;
    for p in request.topic_data.iter().flat_map(|t| &t.partition_data) {
        let header = p.records.as_ref().and_then(|r| BatchHeader::read(&r.bytes()));
        let Some(h) = header.filter(BatchHeader::is_transactional) else { continue };
        let this = (h.producer_id, h.producer_epoch);
        if *producer.get_or_insert(this) != this {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
    }
    Ok(producer)
}

pub fn check(
    broker: &Arc<Broker>,
    peer: &Peer,
    head: &Head,
    origin: Origin,
    request: &ProduceRequest,
) -> Check {
    let Some(producer) = producer_of(request).transpose() else { return Check::Go };
    let Some(id) = request.transactional_id.as_ref().filter(|id| !id.is_empty()) else {
        return Check::Refused(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    };
    let (access, version) = (head.access(broker), head.version);
    let who = match access.transactional_id(Op::Write, id).and(producer) {
        Ok(who) => who,
        Err(e) => return Check::Refused(e),
    };
    let now = broker.clock.now();
    let mut asked: Vec<Asked> = Vec::new();
    let mut waits = false;
    for t in &request.topic_data {
        let Ok(topic) = topic_of(access.quiet(), version, t) else { continue };
        for p in &t.partition_data {
            let header = p.records.as_ref().and_then(|r| BatchHeader::read(&r.bytes()));
            let Some(h) = header.filter(BatchHeader::is_transactional) else { continue };
            let Some(replica) = topic.local(p.index) else { continue };
            match replica.verify(now, &h, origin, &peer.mailbox) {
                Verify::Go => {}
                Verify::Wait => waits = true,
                Verify::Ask(number) => {
                    asked.push(((topic.name.to_string(), p.index), replica.clone(), number));
                }
            }
        }
    }
    if !asked.is_empty() {
        waits = true;
        let asking = verify::ask(broker.clone(), id.to_string(), who, asked, Generation::of_produce(version));
        tokio::spawn(asking);
    }
    if waits { Check::Wait } else { Check::Go }
}
