//! FindCoordinator (10), versions 0-6. The leader of the partition that keeps a group or a transactional id.
//!
//! Differs: share groups (key type 2) get INVALID_REQUEST (42).

use crate::broker::Broker;
use crate::coordinator;
use crate::request::{Head, old_metadata};
use crate::security::{Access, Op};
use protocol::message::k10_find_coordinator::response::Coordinator;
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::{ErrorCode, Str};
use rules::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of};
use std::sync::Arc;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

type Failure = (ErrorCode, &'static str);

/// The coordinator's topic for the key, if the client may describe the key.
fn topic_of(access: Access<'_>, kind: i8, key: &str) -> Result<&'static str, Failure> {
    let allowed = match kind {
        GROUP => access.group(Op::Describe, key).map(|()| OFFSETS_TOPIC),
        TRANSACTION => access.transactional_id(Op::Describe, key).map(|()| TRANSACTIONS_TOPIC),
        _ => return Err((ErrorCode::INVALID_REQUEST, "this coordinator type is not supported")),
    };
    allowed.map_err(|e| (e, "the client may not describe this key"))
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let keys = if head.version >= 4 { &q.coordinator_keys[..] } else { std::slice::from_ref(&q.key) };
    let wanted = keys.iter().find_map(|key| topic_of(head.access(&broker).quiet(), q.key_type, key).ok());
    let made = match wanted {
        Some(topic) => coordinator::topic(&broker, topic).await.map(drop),
        None => Ok(()),
    };
    let image = broker.metadata.image();
    let find = |key: &Str| -> Result<_, Failure> {
        let topic = topic_of(head.access(&broker), q.key_type, key)?;
        made.map_err(|e| (e, "the coordinators' topic could not be created yet"))?;
        let unavailable = |why| (ErrorCode::COORDINATOR_NOT_AVAILABLE, why);
        let (partition, leader) = coordinator_of(&image, topic, key)
            .ok_or(unavailable("the coordinator's partition has no leader"))?;
        if old_metadata::is_outvoted(&broker) && coordinator::is_cut_off(&broker, topic, partition) {
            return Err(unavailable("this broker is cut off from the others"));
        }
        broker
            .endpoint(&image, leader, head.listener)
            .ok_or(unavailable("the coordinator has no listener of this name"))
    };
    let answer = |key: &Str| {
        let none = Coordinator { key: key.clone(), node_id: -1, port: -1, ..Default::default() };
        match find(key) {
            Ok((node_id, host, port, _)) => Coordinator { node_id, host, port, ..none },
            Err((e, why)) => {
                Coordinator { error_code: e.0, error_message: Some(Str::from_static(why)), ..none }
            }
        }
    };
    if head.version >= 4 {
        return FindCoordinatorResponse {
            coordinators: keys.iter().map(answer).collect(),
            ..Default::default()
        };
    }
    let Coordinator { error_code, error_message, node_id, host, port, .. } = answer(&q.key);
    FindCoordinatorResponse { error_code, error_message, node_id, host, port, ..Default::default() }
}
