//! What the writers of a shared lake ask each other about a table, whatever job they do.
//!
//! A lake is *shared* if several brokers write its tables. Otherwise one broker writes them all.

use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{AskError, one};
use metadata::lake::owners;
use protocol::ids::BrokerId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// What a broker is about to commit to a table.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PeerHeldFiles {
    pub paths: BTreeSet<String>,
    /// The broker may still store more files.
    pub is_busy: bool,
}

/// The answers of the other live writers; none if the lake is not shared.
pub async fn writers<T: DeserializeOwned>(
    broker: &Broker,
    image: &metadata::Image,
    question: &impl Serialize,
    wait: Duration,
) -> Vec<Result<T, AskError>> {
    if image.shared_lake.is_none() {
        return Vec::new();
    }

    let others: Vec<BrokerId> = owners::writers(image).filter(|id| *id != broker.me).collect();
    join_all(others.into_iter().map(|id| one(broker, id, question, wait))).await
}
