//! The Kafka client's way to the brokers from inside one: by handlers here, and by the peer port elsewhere.
//!
//! Invariant: each request needs the caller's own rights, as on a listener.

use super::auth::rights::Caller;
use super::console::kafka;
use super::console::request::Failure;
use axum::http::StatusCode;
use bytes::Bytes;
use client::{Client, ClientError, Destination, Transport};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};

const FIND_COORDINATOR: kafka::Api = (10, 3);

/// Without a leader or a coordinator it is this broker, which answers with the error that any client would get.
pub async fn receiver(caller: &Caller, to: Destination<'_>) -> Result<BrokerId, Failure> {
    let broker = &caller.broker;
    let (key_type, key) = match to {
        Destination::Any => return Ok(broker.me),
        Destination::Broker(id) => return Ok(BrokerId(id)),
        Destination::Leader { topic, partition } => {
            let leader = broker.topics.by_name(topic).and_then(|topic| topic.leader(partition));
            return Ok(leader.map_or(broker.me, |(id, _)| id));
        }
        Destination::Group(id) => (0, id),
        Destination::Transaction(id) => (1, id),
    };

    let request = FindCoordinatorRequest { key: key.into(), key_type, coordinator_keys: Vec::new() };
    let found: FindCoordinatorResponse = kafka::call(caller, broker.me, FIND_COORDINATOR, request).await?;
    Ok(if found.error_code == 0 { BrokerId(found.node_id) } else { broker.me })
}

fn client_error(Failure(status, why): Failure) -> ClientError {
    match status {
        StatusCode::TOO_MANY_REQUESTS => {
            ClientError::Code { code: ErrorCode::THROTTLING_QUOTA_EXCEEDED, message: why }
        }
        _ => ClientError::NoAnswer(why),
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let status = error.code().map_or(StatusCode::SERVICE_UNAVAILABLE, |code| Failure::from(code).0);
        Failure(status, error.to_string())
    }
}

struct Inside(Caller);

impl Transport for Inside {
    fn exchange<'a>(
        &'a self,
        to: Destination<'a>,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        let passed = async move { kafka::pass(&self.0, receiver(&self.0, to).await?, frame).await };
        passed.map(|answer| answer.map_err(client_error)).boxed()
    }

    fn finds_brokers(&self) -> bool {
        true
    }
}

/// A client that asks in the caller's name.
pub fn client(caller: Caller) -> Client<'static> {
    client_with_id(caller, "lipno")
}

/// The same with a client id of its own, for which a quota can be set.
pub fn client_with_id(caller: Caller, client_id: &'static str) -> Client<'static> {
    Client::new(Inside(caller), client_id)
}
