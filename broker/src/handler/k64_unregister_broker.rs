//! UnregisterBroker (64), version 0. It decommissions the broker, as `lipno cluster decommission` does.
//!
//! Differs: Kafka forgets the broker at once and leaves its partitions with a replica that does not exist. Here they move to
//! others first. If that takes long the response is REQUEST_TIMED_OUT, and the moves go on.

use crate::broker::Broker;
use crate::coordinator::until;
use crate::moves;
use crate::request::Head;
use crate::security::{Kind, Op};
use crate::topic_admin::{self, Failed};
use protocol::ids::BrokerId;
use protocol::message::k64_unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;
use std::time::Duration;

/// Less than the 30 s after which Kafka's clients give a request up.
const WAIT: Duration = Duration::from_secs(20);

async fn unregister(broker: &Broker, head: &Head, id: BrokerId) -> Result<(), Failed> {
    let access = head.access(broker);
    access.cluster(Op::Alter).map_err(topic_admin::refused)?;
    let begun = moves::set_duty(broker, id, metadata::Duty::Leaving).await;
    let detail = format!("decommission broker {}", id.0);
    access.changed(Op::Alter, Kind::Cluster, metadata::CLUSTER_NAME, &detail, topic_admin::code_of(&begun));
    begun?;
    let removed = tokio::time::timeout(WAIT, until(broker, |image| !image.brokers.contains_key(&id))).await;
    removed.map_err(|_| {
        let why = format!("the replicas of broker {} still move; it is removed when they have", id.0);
        (ErrorCode::REQUEST_TIMED_OUT, why)
    })
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let (code, why) = unregister(&broker, &head, BrokerId(q.broker_id)).await.err().unzip();
    UnregisterBrokerResponse {
        error_code: code.unwrap_or_default().0,
        error_message: why.map(Str::from),
        ..Default::default()
    }
}
