//! The lake in a cluster: one broker, its home, writes and cleans all tables, from its own replicas.
//!
//! Invariants: the home changes only in a recovery, while no broker runs; whoever proposes a command that names files holds them
//! until no copy of the command can be applied any more. The rules are in `raft::machine::home`. Called by the rest of the lake.

pub use lipno_broker::lake::{other_home as other, unread};

use super::Lake;
use crate::broker::Broker;
use protocol::ids::TopicId;
use raft::machine::home;
use raft::{Command, MetadataError, Outcome};
use std::time::Duration;

/// The wait before a command with an unknown outcome is sent again.
const AGAIN: Duration = Duration::from_millis(200);
/// Without news from the controller for so long, the image may name files that are no longer the tables'.
const STALE_MS: u64 = 10_000;

/// Whether files that this broker's image does not name, and that nobody here holds, may be removed from a table.
pub fn may_sweep(broker: &Broker, topic: TopicId) -> bool {
    let image = broker.metadata.image();
    home::may_remove_files(&image, broker.me)
        && image.gives_roles(broker.me, broker.incarnation)
        && broker.metadata.controller_silent_ms() < STALE_MS
        && image.lake.get(&topic).is_some_and(|t| !t.is_in_doubt)
}

/// The answer to the last copy of a command.
pub struct Answered {
    pub outcome: Outcome,
    /// An earlier copy may have been accepted, also if this one was refused.
    pub is_repeated: bool,
}

/// Proposes a compare-and-set until a copy is answered; later copies then change nothing. After an error the outcome is unknown
/// and the broker stops, and its next start makes all copies void before it removes a file.
pub async fn propose(broker: &Broker, lake: &Lake, command: Command) -> Result<Answered, MetadataError> {
    let command = Command::FromLakeHome { id: broker.me, epoch: broker.epoch, command: Box::new(command) };
    let stop = lake.pool.stop_flag();
    until_answered(|| broker.metadata.propose(command.clone()), || stop.is_set()).await
}

async fn until_answered<F: Future<Output = Result<Outcome, MetadataError>>>(
    mut send: impl FnMut() -> F,
    is_stopped: impl Fn() -> bool,
) -> Result<Answered, MetadataError> {
    let mut is_repeated = false;
    loop {
        match send().await {
            Ok(outcome) => return Ok(Answered { outcome, is_repeated }),
            Err(e @ (MetadataError::NotLeader | MetadataError::Unknown(_))) if !is_stopped() => {
                if !std::mem::replace(&mut is_repeated, true) {
                    tracing::info!("lake: a commit waits for the cluster's metadata: {e}");
                }
            }
            Err(e) => return Err(e),
        }
        tokio::time::sleep(AGAIN).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;

    #[tokio::test]
    async fn a_commit_is_repeated_until_it_is_answered_or_the_broker_stops() {
        let unknown = || Err(MetadataError::Unknown("the connection broke".into()));
        let mut answers = vec![Ok(Outcome::Done), Err(MetadataError::NotLeader), unknown()];
        let answered = until_answered(|| ready(answers.pop().unwrap()), || false).await.unwrap();
        assert!(answered.is_repeated && answers.is_empty());
        assert!(!until_answered(|| ready(Ok(Outcome::Done)), || false).await.unwrap().is_repeated);
        assert!(until_answered(|| ready(unknown()), || true).await.is_err());
    }
}
