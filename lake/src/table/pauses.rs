//! Lets a commit that keeps losing to other brokers win, by asking them to pause their commits of rows to that table.
//!
//! Invariants:
//! - Only progress depends on a pause, never correctness, because every commit is a compare-and-set.
//! - A pause ends unless it is renewed, so a broker that dies does not block the others for long.
//!
//! Called by all code that commits to a shared lake.

use crate::table::lake::Lake;
use crate::table::peers;
use lipno_broker::broker::Broker;
use protocol::ids::TopicId;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const RENEW_EVERY: Duration = Duration::from_secs(1);
/// Limits a pause to about this many seconds, whatever the commit waits for.
const RENEWALS_MAX: usize = 60;

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum PauseMessage {
    Pause { topic: TopicId, id: u64, is_over: bool },
}

/// The other writers wait until this is dropped.
pub struct CommitPause {
    _keep: oneshot::Sender<()>,
}

/// Asks the other writers for a pause; `None` if the lake is not shared, and so has no other writer.
pub async fn ask_for(broker: &Arc<Broker>, lake: &Lake, topic: TopicId) -> Option<CommitPause> {
    broker.metadata.image().shared_lake.as_ref()?;

    let id = u128::from_be_bytes(broker.fresh_uuid().0) as u64;
    tell_writers(broker, PauseMessage::Pause { topic, id, is_over: false }).await;

    // Nothing is ever sent: dropping the sender wakes the task, which then ends the pause.
    let (sender, mut dropped) = oneshot::channel();
    let broker = broker.clone();
    lake.runtime.spawn(async move {
        for _ in 0..RENEWALS_MAX {
            let is_over = tokio::time::timeout(RENEW_EVERY, &mut dropped).await.is_ok();
            tell_writers(&broker, PauseMessage::Pause { topic, id, is_over }).await;
            if is_over {
                return;
            }
        }
    });
    Some(CommitPause { _keep: sender })
}

async fn tell_writers(broker: &Broker, question: PauseMessage) {
    let answers = peers::writers::<()>(broker, &broker.metadata.image(), &question, RENEW_EVERY).await;
    for why in answers.into_iter().filter_map(Result::err) {
        tracing::debug!("lake: a broker may go on committing: {why}");
    }
}
