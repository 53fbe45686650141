//! Proposes a stored version of a table to Raft, and tells what became of it.

use super::answer::CommitOutcome;
use crate::table::lake::Lake;
use crate::table::names::name_of;
use crate::table::role;
use lipno_broker::broker::Broker;
use metadata::lake::owners::{Fate, fate};
use metadata::{Checked, Command, DeadLetters, LakeArranged, LakeMove, Outcome, Refusal};
use protocol::ids::TopicId;
use raft::MetadataError;
use tiering::columns::ALL_PATHS_WORD;
use tiering::crash_points;

/// The rebuild that a version completes.
pub struct CompletedRebuild {
    /// The folder of the rebuild's own metadata, by which Raft knows the rebuild.
    pub location: String,
    /// The rebuild has read every key of every row.
    pub saw_all: bool,
}

/// Proposes a stored version to Raft. After `Unknown` it may already be committed; if not, it will not be while this broker keeps
/// running.
///
/// `base` is the version that it was built on, `metadata` the path of its metadata file, and `moves` the offsets that each
/// partition gains. `term` numbers this broker's right to write the lake, as of the first stored file; Raft refuses an old one.
pub async fn propose(
    broker: &Broker,
    lake: &Lake,
    topic: TopicId,
    term: u64,
    base: u64,
    metadata: String,
    moves: Vec<LakeMove>,
    CommitExtras { dead_letters, settled, checked, arranged }: CommitExtras,
    rebuild: Option<CompletedRebuild>,
) -> CommitOutcome {
    crash_points::reached(crash_points::PROPOSED);
    // The table's filter of fields that got no column may end in a word that means "any field". After a rebuild that saw all
    // fields, that word is cut off.
    let passed_to = rebuild.as_ref().and_then(|rebuild| rebuild.saw_all.then_some(ALL_PATHS_WORD));
    let rebuild = rebuild.map(|rebuild| rebuild.location);
    let file = metadata.clone();
    let commit = Command::CommitLakeTable {
        topic,
        base,
        metadata,
        moves,
        dead_letters,
        rebuild,
        passed_to,
        settled,
        checked,
        arranged,
    };

    let answer = role::propose(broker, lake, term, commit).await;
    crash_points::reached(crash_points::APPLIED);

    // The command was sent more than once, and an earlier copy may have been accepted, whatever the answer to the last one is.
    if let Ok(role::ProposalAnswer { outcome, is_repeated: true }) = &answer {
        // `fate` checks whether the version after `base` has this file. `Open`: the broker's metadata cannot tell.
        match fate(&broker.metadata.image(), topic, base, &file, Some(outcome)) {
            Fate::Committed => return CommitOutcome::Done,
            Fate::Open => return CommitOutcome::Unknown,
            // No copy was applied or ever will be, so the last answer holds.
            Fate::Lost => {}
        }
    }

    classify(broker, topic, answer.map(|answer| answer.outcome))
}

/// Tells what Raft's answer means for a commit, and logs why it did not succeed. After `Conflict` the version must be
/// built again, because the table has changed; after `Refused` it can never be accepted.
fn classify(broker: &Broker, topic: TopicId, outcome: Result<Outcome, MetadataError>) -> CommitOutcome {
    let name = || name_of(&broker.metadata.image(), topic);
    match outcome {
        Ok(Outcome::Refused(
            e @ (Refusal::LakeVersion { .. } | Refusal::LakeConflict { .. } | Refusal::LakePartitionColumn),
        )) => {
            match broker.metadata.image().shared_lake {
                // The brokers of a shared lake race all the time.
                Some(_) => tracing::debug!("lake: table of {}: a commit is repeated, because {e}", name()),
                None => tracing::info!("lake: table of {}: a commit is repeated, because {e}", name()),
            }
            CommitOutcome::Conflict
        }
        Ok(Outcome::Refused(
            e @ (Refusal::NotLakeWriter(_)
            | Refusal::NotLakeOwner(_)
            | Refusal::Unproven(_)
            | Refusal::UnknownTopic),
        )) => {
            tracing::info!("lake: table of {}: a commit is given up, because {e}", name());
            CommitOutcome::Refused
        }
        Ok(Outcome::Refused(e)) => {
            broker.metrics.lake.failed(&format!("table of {}: a commit was refused: {e}", name()));
            CommitOutcome::Refused
        }
        Ok(_) => CommitOutcome::Done,
        Err(e) => {
            broker
                .metrics
                .lake
                .failed(&format!("table of {}: it is unknown whether a commit succeeded: {e}", name()));
            CommitOutcome::Unknown
        }
    }
}

/// What is proposed with a version besides its rows.
#[derive(Default)]
pub struct CommitExtras {
    pub dead_letters: Option<DeadLetters>,
    /// Columns that no file lacks any more.
    pub settled: Vec<i32>,
    /// Set if the new files were read back, which a table needs whose rows are served to consumers.
    pub checked: Option<Checked>,
    /// For a table with the user's own partitions or sort order: its partition columns, and the new version of `<table>_log`.
    pub arranged: Option<LakeArranged>,
}
