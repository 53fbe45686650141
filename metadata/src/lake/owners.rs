//! Lake questions answered from the image: who converts a partition, who owns a table, and what became of a commit.
//!
//! A lake has a sole writer until that broker shares it.
//!
//! Invariants:
//! - Rows are read only from a replica in the ISR.
//! - A commit's files may be removed only once no copy of the commit was applied or ever can be.
//!
//! Called by `apply`, the broker, the crate `lake` and the simulator.

use crate::command::{Command, Outcome, Refusal};
use crate::image::{Image, Partition};
use protocol::ids::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use wrong::Rule;

/// The cluster's brokers that have proved once that they reach the shared lake.
pub fn members(image: &Image) -> impl Iterator<Item = BrokerId> {
    let is_member = |id: &BrokerId| image.shared_lake.as_ref().is_some_and(|s| s.members.contains_key(id));
    image.registered().map(|(id, _)| id).filter(is_member)
}

/// The broker that needs a replica of every partition with a table, because no other one reaches the lake.
pub fn pinned(image: &Image) -> Option<BrokerId> {
    if image.shared_lake.is_none() {
        return image.sole_writer;
    }
    let mut all = members(image);
    all.next().filter(|_| all.next().is_none())
}

/// The writer term in which a broker's current incarnation may commit files, live or not. Read it before storing the first file.
pub fn term(image: &Image, id: BrokerId) -> Option<u64> {
    let Some(shared) = &image.shared_lake else { return (image.sole_writer == Some(id)).then_some(0) };
    let term = (*shared.members.get(&id)?)?;
    (image.brokers.get(&id)?.epoch == term.epoch).then_some(term.number)
}

/// The broker is live and has a term, and no other cluster has taken the lake over.
pub fn writes(image: &Image, id: BrokerId) -> bool {
    image.is_live(id) && term(image, id).is_some() && !image.is_replaced()
}

/// The brokers that `writes` holds for.
pub fn writers(image: &Image) -> impl Iterator<Item = BrokerId> {
    image.brokers.keys().copied().filter(|id| writes(image, *id))
}

/// Who turns a partition's records into rows: its leader, or if that one does not write the lake, another member of the ISR.
pub fn converter(image: &Image, p: &Partition) -> Option<BrokerId> {
    p.led_by().into_iter().chain(p.isr.iter().copied()).find(|id| writes(image, *id))
}

/// The leader epoch for a `LakeMove`, if this broker is to convert the partition. Ask before reading the high watermark: outside
/// the ISR a replica may still have records that an unclean election has replaced.
pub fn converts(image: &Image, me: BrokerId, id: TopicPartition) -> Option<LeaderEpoch> {
    let p = image.partition(id)?;
    (converter(image, p) == Some(me)).then_some(p.leader_epoch)
}

/// The broker that merges, widens, expires and rebuilds a table and removes its orphan files. In a shared lake it is the
/// converter of the lowest partition that has one, and otherwise the first writer.
pub fn owner(image: &Image, topic: TopicId) -> Option<BrokerId> {
    if image.shared_lake.is_none() {
        return image.sole_writer.filter(|_| !image.is_replaced());
    }
    let mut partitions = image.topics.get(&topic).into_iter().flat_map(|t| &t.partitions);
    partitions.find_map(|p| converter(image, p)).or_else(|| writers(image).next())
}

/// Whether this broker knows by itself which files are about to be committed. In a shared lake no broker does: the owner lists
/// files, proposes `SweepLakeTable`, asks the `keepers` for their uncommitted files, and only then reads the table.
pub fn may_remove_files(image: &Image, me: BrokerId) -> bool {
    (image.shared_lake.is_none() && image.sole_writer == Some(me)) || wrong::is(Rule::OthersFilesRemoved)
}

/// The other brokers that may still commit files. Not only live ones: one that was fenced after `SweepLakeTable` has kept its term.
pub fn keepers(image: &Image, me: BrokerId) -> Vec<BrokerId> {
    let is_one = |id: &BrokerId| *id != me && term(image, *id).is_some() && !wrong::is(Rule::SweepAsksNobody);
    image.brokers.keys().copied().filter(is_one).collect()
}

/// The append time of a partition's last row, or a later one. Each replica has times of its own, and those of a table must not go
/// back when another one takes over. `None` if the lake is not shared or the partition has no rows.
pub fn last_append_ms(image: &Image, id: TopicPartition) -> Option<i64> {
    let (shared, table) = (image.shared_lake.as_ref()?, image.lake.get(&id.topic)?);
    table.offsets.get(&id.partition.0)?;
    Some(table.append_ms.get(&id.partition.0).copied().unwrap_or(shared.since_ms))
}

/// Wraps a command that names files with its sender, and with the `term` in which the sender began to store them.
pub fn signed(id: BrokerId, epoch: i64, term: u64, command: Command) -> Command {
    let command = Box::new(command);
    match term {
        0 => Command::FromSoleWriter { id, epoch, command },
        _ => Command::FromLakeWriter { id, epoch, term, command },
    }
}

/// What became of a `CommitLakeTable`, of which several copies may have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Committed,
    /// No copy was applied or ever will be, so its files may be removed.
    Lost,
    /// A copy may still be applied, or later versions hide whether one was. Its files stay.
    Open,
}

/// Judges the commit of `metadata` on top of version `base`. `outcome` is that of the last copy; `None` if it is unknown.
pub fn fate(image: &Image, topic: TopicId, base: u64, metadata: &str, outcome: Option<&Outcome>) -> Fate {
    let next = image.lake.get(&topic).filter(|t| t.version == base.saturating_add(1));
    match outcome {
        Some(Outcome::Refused(_)) if wrong::is(Rule::RepeatedCasIsRefusal) => Fate::Lost,
        // A repeated copy gets these refusals even if an earlier copy was accepted.
        None
        | Some(Outcome::Refused(
            Refusal::LakeVersion { .. }
            | Refusal::StaleBrokerEpoch(_)
            | Refusal::NotSoleWriter(_)
            | Refusal::NotLakeWriter(_)
            | Refusal::Replaced(_)
            | Refusal::NotLakeOwner(_),
        )) => next.map_or(Fate::Open, |t| if t.metadata == metadata { Fate::Committed } else { Fate::Lost }),
        Some(Outcome::Refused(_)) => Fate::Lost,
        Some(_) => Fate::Committed,
    }
}
