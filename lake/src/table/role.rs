//! What this broker may do to the lake in a cluster, and how its commands reach the metadata.
//!
//! One broker is the lake's *sole writer* until it makes the lake *shared*. Then each broker that joins gets a *writer term*, a
//! number that its commands carry and that Raft refuses once the term has ended. A *copy* of a command is one sending of it.
//!
//! Invariant: a broker that proposes a command naming files holds those files until no copy of the command can still be applied.
//!
//! The rules are in `metadata::lake::owners`. Called by the rest of the crate.

pub use lipno_broker::lake::unread;

use crate::table::lake::Lake;
use lipno_broker::broker::Broker;
use metadata::lake::owners;
use metadata::{Command, LakeSharing, Outcome, Refusal};
use protocol::ids::TopicId;
use raft::MetadataError;
use std::time::Duration;
use tokio::sync::RwLockReadGuard;

/// The wait before a command with an unknown outcome is sent again.
const RESEND_PAUSE: Duration = Duration::from_millis(200);

/// The writer term for work that begins now. It is 0 on the sole writer, and on a broker without a term, whose commands Raft
/// refuses.
pub fn term(broker: &Broker) -> u64 {
    owners::term(&broker.metadata.image(), broker.me).unwrap_or(0)
}

/// Whether this broker is the one that merges, widens, expires, rebuilds and sweeps a table.
pub fn owns(broker: &Broker, topic: TopicId) -> bool {
    owners::owner(&broker.metadata.image(), topic) == Some(broker.me)
}

/// Whether this broker owns a table, and work that it began in `term` can still be committed.
pub fn is_in_charge(broker: &Broker, topic: TopicId, term: u64) -> bool {
    owns(broker, topic) && owners::term(&broker.metadata.image(), broker.me) == Some(term)
}

/// Waits until this broker has a writer term: at once on the sole writer, never on the other brokers of a lake that is not
/// shared. Returns false if the metadata has stopped.
pub async fn until_writer(broker: &Broker) -> bool {
    broker.metadata.images().wait_for(|image| owners::term(image, broker.me).is_some()).await.is_ok()
}

/// `Some` on the sole writer of a lake that is not shared. The lake is not made shared until the guard is dropped.
/// Hold it to remove uncommitted files without asking other brokers whether they are about to commit them.
pub async fn alone<'a>(broker: &Broker, lake: &'a Lake) -> Option<RwLockReadGuard<'a, ()>> {
    let guard = lake.alone.read().await;
    owners::may_remove_files(&broker.metadata.image(), broker.me).then_some(guard)
}

/// The answer to the last copy of a command.
pub struct ProposalAnswer {
    pub outcome: Outcome,
    /// The command was sent more than once, so an earlier copy may have been accepted even if this one was refused.
    pub is_repeated: bool,
}

/// Proposes a compare-and-set until a copy is answered; later copies then change nothing. `term` is the writer term in which the
/// command's first file was stored.
///
/// After an error the outcome is unknown and the broker is stopping. Its next start voids all copies before it removes a file.
pub async fn propose(
    broker: &Broker,
    lake: &Lake,
    term: u64,
    command: Command,
) -> Result<ProposalAnswer, MetadataError> {
    let id = broker.me;
    let epoch = broker.epoch;
    // `signed` wraps the command with its sender and term, for Raft to check.
    let answered = until_answered(broker, lake, owners::signed(id, epoch, term, command)).await?;

    let is_deposed = matches!(answered.outcome, Outcome::Refused(Refusal::NotLakeOwner(_)));
    // Join again, because an earlier copy could arrive once this broker owns the table again, and a new term voids it.
    if is_deposed
        && answered.is_repeated
        && let Some(shared) = &broker.metadata.image().shared_lake
    {
        let join = Command::ShareLake { id, epoch, uri: shared.uri.clone(), change: LakeSharing::Join };
        until_answered(broker, lake, join).await?;
    }
    Ok(answered)
}

/// Proposes a command until a copy is answered, or the broker stops.
pub async fn until_answered(
    broker: &Broker,
    lake: &Lake,
    command: Command,
) -> Result<ProposalAnswer, MetadataError> {
    let stop = lake.pool.stop_flag();
    repeat(|| broker.metadata.propose(command.clone()), || stop.is_set()).await
}

async fn repeat<F: Future<Output = Result<Outcome, MetadataError>>>(
    mut send: impl FnMut() -> F,
    is_stopped: impl Fn() -> bool,
) -> Result<ProposalAnswer, MetadataError> {
    let mut is_repeated = false;
    loop {
        match send().await {
            Ok(outcome) => return Ok(ProposalAnswer { outcome, is_repeated }),
            Err(e @ (MetadataError::NotLeader | MetadataError::Unknown(_))) if !is_stopped() => {
                if !is_repeated {
                    is_repeated = true;
                    tracing::info!("lake: a commit waits for the cluster's metadata: {e}");
                }
            }
            Err(e) => return Err(e),
        }
        tokio::time::sleep(RESEND_PAUSE).await;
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
        let answered = repeat(|| ready(answers.pop().unwrap()), || false).await.unwrap();
        assert!(answered.is_repeated && answers.is_empty());
        assert!(!repeat(|| ready(Ok(Outcome::Done)), || false).await.unwrap().is_repeated);
        assert!(repeat(|| ready(unknown()), || true).await.is_err());
    }
}
