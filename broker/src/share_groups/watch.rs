//! The coordinator's part in dead letters: it has leaders go on with those that wait, and tells of those that were dropped.
//!
//! A new leader loads a group's state at the first fetch, which never comes if the group has no members.

use super::{letters, link};
use crate::broker::Broker;
use futures::StreamExt;
use rules::groups::coordinator::letters::WaitingLetters;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(3);
const CALLS_MAX: usize = 32;

/// Runs until it is dropped.
pub async fn run(broker: std::sync::Arc<Broker>) {
    loop {
        tokio::time::sleep(PAUSE).await;
        if broker.metadata.image().level < metadata::GROUPS_LEVEL {
            continue;
        }
        // Only a coordinator that has stopped gives none.
        let Ok(report) = broker.groups.letter_report().await else { continue };

        for (group, count) in report.dropped.0 {
            letters::tell_dropped(&group, count, "the group was reset or deleted, or its topic was");
        }

        // The next round asks again where a call has failed.
        let resume = async |WaitingLetters { group, place }| {
            if let Err(code) = link::resume(&broker, &group, place).await {
                tracing::debug!("waiting dead letters are not resumed: {}", code.name());
            }
        };
        futures::stream::iter(report.waiting).for_each_concurrent(CALLS_MAX, resume).await;
    }
}
