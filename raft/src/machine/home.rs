//! What the image says to the lake: who writes and cleans it, and what became of a commit.
//!
//! Invariants: only the home stores and removes files; rows are read only from a replica in the ISR; the files of a commit may
//! go only once no copy of it counts or ever will. Called by the broker's lake and by the simulator.

use super::brokers;
use crate::command::{Outcome, Refusal};
use crate::image::Image;
use protocol::ids::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use storage::wrong::{self, Rule};

pub(super) fn check(image: &Image, id: BrokerId, epoch: i64) -> Result<(), Refusal> {
    brokers::state(image, id, epoch)?;
    (image.lake_home == Some(id)).then_some(()).ok_or(Refusal::NotLakeHome(id.0))
}

/// The leader epoch for a `LakeMove`, if this broker may convert the partition. Ask before reading the high watermark: outside
/// the ISR a replica may still have records that an unclean election has replaced.
pub fn converts(image: &Image, me: BrokerId, id: TopicPartition) -> Option<LeaderEpoch> {
    let p = image.partition(id)?;
    (image.lake_home == Some(me) && image.is_live(me) && p.isr.contains(&me)).then_some(p.leader_epoch)
}

/// The broker that needs a replica of every partition with a table.
pub fn pinned(image: &Image) -> Option<BrokerId> {
    image.lake_home
}

/// Only the home knows which files are about to be committed.
pub fn may_remove_files(image: &Image, me: BrokerId) -> bool {
    image.lake_home == Some(me) || wrong::is(Rule::OthersFilesRemoved)
}

/// What became of a `CommitLakeTable`, of which several copies may have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Committed,
    /// No copy counts or ever will, so its files may go.
    Lost,
    /// A copy may still be applied, or later versions hide whether one was. Its files stay.
    Open,
}

/// Judges the commit of `metadata` on top of version `base`. `outcome` is that of the last copy; `None` if it is unknown.
pub fn fate(image: &Image, topic: TopicId, base: u64, metadata: &str, outcome: Option<&Outcome>) -> Fate {
    let next = image.lake.get(&topic).filter(|t| t.version == base.saturating_add(1));
    match outcome {
        Some(Outcome::Refused(_)) if wrong::is(Rule::RepeatedCasIsRefusal) => Fate::Lost,
        // A copy gets these answers also if an earlier one was accepted.
        None
        | Some(Outcome::Refused(
            Refusal::LakeVersion { .. } | Refusal::StaleBrokerEpoch(_) | Refusal::NotLakeHome(_),
        )) => next.map_or(Fate::Open, |t| if t.metadata == metadata { Fate::Committed } else { Fate::Lost }),
        Some(Outcome::Refused(_)) => Fate::Lost,
        Some(_) => Fate::Committed,
    }
}
