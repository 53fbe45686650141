//! Every change of cluster metadata that can be proposed, and what comes of it.
//!
//! Invariant: a command carries all that is random or read from a clock (ids, times), so that applying it gives
//! the same state everywhere. Stored in the Raft log as JSON: fields may be added with a default, never renamed.

use crate::LakeSharing;
use crate::image::{Broker, DeadLetters, Duty, LakeRole, Resource};
use crate::security::SecurityChange;
use protocol::ids::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Once, by the node that formats the cluster. Later ones change nothing.
    FormatCluster { cluster_id: String },
    /// The registration that logs of level 0 hold: the broker is live at once and keeps its epochs. Refused from level 1 on.
    RegisterBroker { id: BrokerId, broker: Broker },
    /// A broker started: its addresses, its log dirs, a fresh incarnation. Its leaderships end; its places in ISRs stay.
    /// Accepted only in the place of the broker epoch that the proposer saw (CAS).
    StartBroker { id: BrokerId, broker: Broker, replaces: Option<i64> },
    /// A starting broker has opened its logs and becomes live. Replicas whose data is gone leave their ISRs.
    /// Only the first copy has an effect.
    ReadyBroker { id: BrokerId, epoch: i64, gone: Vec<TopicPartition> },
    /// The controller does not hear a live broker: others lead, and ISRs shrink as far as they may.
    FenceBroker { id: BrokerId, epoch: i64 },
    /// The controller hears a fenced broker again.
    UnfenceBroker { id: BrokerId, epoch: i64 },
    /// A broker stops: like `FenceBroker`, but for the rest of this epoch.
    RetireBroker { id: BrokerId, epoch: i64 },
    /// Logs failed while their broker ran. Each leaves its ISR if the partition epoch is still this one, unless it is the last member.
    LoseReplicas { id: BrokerId, epoch: i64, lost: Vec<(TopicPartition, i32)> },
    /// New ISRs, from their leader. Each is judged by itself, and the image has the answers.
    AlterPartitions { id: BrokerId, epoch: i64, changes: Vec<IsrChange> },
    /// Preferred leaders lead again; with `unclean`, partitions without a leader get any live replica. Each only if its
    /// leader epoch is still this one.
    ElectLeaders { unclean: bool, partitions: Vec<(TopicPartition, LeaderEpoch)> },
    /// Switches newer rules on, if every registered broker knows them.
    RaiseLevel { level: u32 },
    /// New targets for partitions. Each is judged by itself, and the image has the answers. If an operator has chosen them
    /// (`is_given`), their topics no longer grow by themselves.
    MoveReplicas { moves: Vec<Reassignment>, is_given: bool },
    /// Nobody chose the number of this topic's replicas, so it grows when there are enough brokers.
    LetGrow { topic: TopicId },
    /// The `raise.replication` of a broker that registered below `MOVES_LEVEL`.
    WishGrowth { id: BrokerId, epoch: i64, raises: bool },
    /// Begins or ends the drain of a broker.
    SetDuty { id: BrokerId, duty: Duty },
    /// Forgets a leaving broker that has no replica any more. Its disk is refused from then on.
    RemoveBroker { id: BrokerId, epoch: i64 },
    /// The same for a member of Raft that has joined, but never registered.
    RemoveMember { id: BrokerId, disk: u64 },
    /// A command that names files of the lake. Refused once the home has started again, because a start removes files.
    FromLakeHome { id: BrokerId, epoch: i64, command: Box<Command> },
    /// The same from a writer of a shared lake. Refused unless it still has the term in which it began to store the files.
    FromLakeWriter { id: BrokerId, epoch: i64, term: u64, command: Box<Command> },
    /// A broker shares, joins or leaves the lake whose root is `uri`.
    ShareLake { id: BrokerId, epoch: i64, uri: String, change: LakeSharing },
    /// The owner of a table has listed files that may be unused. Brokers that are not live lose their terms.
    SweepLakeTable { topic: TopicId },
    /// A table was found to equal its log, so it is no longer in doubt.
    TrustLakeTable { topic: TopicId },
    CreateTopic {
        name: String,
        id: TopicId,
        /// Replicas of each partition, the preferred leader first.
        assignment: Vec<Vec<BrokerId>>,
        configs: Vec<(String, String)>,
    },
    DeleteTopic {
        id: TopicId,
        /// The topic's table goes, too (`lake.on.topic.delete=drop`).
        #[serde(default)]
        drop_table: bool,
    },
    /// Deletes a topic for its clients. Its logs stay until its table has their records. See `machine::closing::may_close` before
    /// proposing it.
    CloseTopic { id: TopicId, at_ms: i64 },
    /// Where partitions of a closed topic end for good, from their leader.
    EndClosedTopic { id: TopicId, ends: Vec<ClosedEnd> },
    /// The logs of a closed topic go, whatever its table lacks.
    GiveUpTopic { id: TopicId },
    /// A table that is lost begins again without rows, at or near `location`, if it is still in this generation.
    BeginLakeTableAgain { topic: TopicId, generation: u32, location: String },
    /// Adds partitions behind the existing ones, if there are still as many as the proposer saw.
    CreatePartitions {
        id: TopicId,
        added: Vec<Vec<BrokerId>>,
        #[serde(default)]
        have: Option<usize>,
    },
    /// Sets (`Some`) or removes (`None`) config values of one resource. A topic's only while it is the one that the
    /// proposer saw: another of its name may have come meanwhile.
    AlterConfigs {
        resource: Resource,
        #[serde(default)]
        topic: Option<TopicId>,
        changes: Vec<(String, Option<String>)>,
    },
    /// A block of producer ids for a broker.
    AllocateProducerIds { count: i64 },
    /// The lake's table of a topic: where it lives. Changes nothing if the topic has one.
    CreateLakeTable { topic: TopicId, table: String, location: String },
    /// Rows of a partition up to `to` are in the lake, in files that no metadata names: what logs of before the first
    /// Iceberg tables hold. Accepted only from the offset that was committed last (CAS).
    CommitLake { topic: TopicId, partition: i32, from: Option<i64>, to: i64 },
    /// A new state of a topic's table. Accepted only on top of the version that the proposer saw (CAS); all of it or
    /// nothing.
    CommitLakeTable {
        topic: TopicId,
        /// The table's version before.
        base: u64,
        /// Where the new metadata file is, below the lake's root.
        metadata: String,
        #[serde(default)]
        moves: Vec<LakeMove>,
        /// The new state of the table of dead letters, if this commit changes it.
        #[serde(default)]
        dead_letters: Option<DeadLetters>,
        /// Location of the rebuild whose files this commit takes in: it ends with it.
        #[serde(default)]
        rebuild: Option<String>,
        /// The rebuild saw every key of every row: from this word on `LakeTable::passed` is forgotten.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        passed_to: Option<usize>,
        /// Columns that no file lacks any more, by their ids.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        settled: Vec<i32>,
    },
    /// Begins a rebuild of a table, unless one of this format is there already. One of another format is given up.
    StartLakeRebuild { topic: TopicId, location: String, format: String },
    /// A new state of a rebuild, by compare-and-set on its version.
    CommitLakeRebuild {
        topic: TopicId,
        location: String,
        base: u64,
        metadata: String,
        partition: i32,
        to: i64,
        /// The rows were made from the log.
        from_log: Option<i64>,
        /// The same of further partitions.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        more: Vec<RebuildStep>,
    },
    /// Gives a rebuild up; its files are swept.
    EndLakeRebuild { topic: TopicId, location: String },
    /// A dropped table has no files any more.
    ForgetLakeTable { topic: TopicId },
    /// Typed columns of a table, and paths that got none, if it still has as many columns as the proposer saw.
    AddLakeColumns {
        topic: TopicId,
        have: usize,
        columns: Vec<NewLakeColumn>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        passed: Vec<u64>,
        /// Ids of columns that new files lack, although their rows may have values for them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        left_out: Vec<i32>,
        /// Refused if the table has passed over paths that `passed` lacks: rows may have values for the new columns. Released
        /// versions did not ask for it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        knows_passed: bool,
    },
    /// Users, ACLs, or whether ACLs are on. See `machine::may_secure` before proposing it.
    Secure(SecurityChange),
    /// Changes that were proposed at the same time, in their order; each is accepted or refused by itself.
    Many(Vec<Command>),
}

impl Command {
    /// Whether it is or holds a `Secure`.
    pub fn secures(&self) -> bool {
        match self {
            Command::Many(all) => all.iter().any(Command::secures),
            other => matches!(other, Command::Secure(_)),
        }
    }

    /// How much of an entry it takes: about the number of its parts.
    pub fn weight(&self) -> usize {
        match self {
            Command::CreateTopic { assignment, configs, .. } => 1 + assignment.len() + configs.len(),
            Command::CreatePartitions { added, .. } => 1 + added.len(),
            Command::AlterConfigs { changes, .. } => 1 + changes.len(),
            Command::CommitLakeTable { moves, .. } => 1 + moves.len(),
            Command::CommitLakeRebuild { more, .. } => 1 + more.len(),
            Command::AddLakeColumns { columns, passed, .. } => 1 + columns.len() + passed.len() / 8,
            Command::ReadyBroker { gone, .. } => 1 + gone.len(),
            Command::EndClosedTopic { ends, .. } => 1 + ends.len(),
            Command::LoseReplicas { lost, .. } => 1 + lost.len(),
            Command::AlterPartitions { changes, .. } => 1 + changes.len(),
            Command::ElectLeaders { partitions, .. } => 1 + partitions.len(),
            Command::MoveReplicas { moves, .. } => 1 + moves.len(),
            Command::FromLakeHome { command, .. } | Command::FromLakeWriter { command, .. } => {
                command.weight()
            }
            Command::Many(all) => all.iter().map(Command::weight).sum(),
            Command::Secure(SecurityChange::Acls { add, remove }) => 1 + add.len() + remove.len(),
            Command::Secure(SecurityChange::Users(users)) => 1 + users.changes.len(),
            _ => 1,
        }
    }
}

/// A proposed ISR. It is ignored unless both epochs are the partition's. Otherwise the partition epoch grows, whether the ISR is
/// taken or not, so that no other copy or proposal of that epoch can follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChange {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// All members, each with the broker epoch in which it fetched. Only those of newcomers are checked.
    pub isr: Vec<(BrokerId, i64)>,
    /// This one is to lead, if it is a live member. From `MOVES_LEVEL` on `isr` counts, too, unless it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<BrokerId>,
}

/// The replicas that a partition is to have, the preferred leader first. Its own origin cancels a move. It is ignored unless the
/// partition epoch is the partition's, and unless the replicas are different brokers of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: TopicPartition,
    pub partition_epoch: i32,
    pub to: Vec<BrokerId>,
    /// See `Move::elects`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub elects: bool,
}

/// The offsets [start, end) of a partition that gets no more records. It is ignored unless the leader epoch is the partition's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedEnd {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub start: i64,
    pub end: i64,
}

/// How far a rebuild is with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildStep {
    pub partition: i32,
    pub to: i64,
    /// The rows were made from the log, from here on.
    pub from_log: Option<i64>,
}

/// One partition's rows of a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LakeMove {
    pub partition: i32,
    /// The offset that was committed last.
    pub from: Option<i64>,
    /// First offset of these rows: above `from` if the log had lost what is between.
    pub start: i64,
    pub to: i64,
    /// The partition's leader epoch before the rows were read; none in logs of level 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<LeaderEpoch>,
    /// The append time of the last row; only in a shared lake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub append_ms: Option<i64>,
}

/// A typed column before it has an id; the fields mean what those of `LakeColumn` do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLakeColumn {
    pub name: String,
    pub path: Vec<String>,
    pub kind: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<LakeRole>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<i32>,
    #[serde(default)]
    pub takes_name: bool,
    #[serde(default)]
    pub late: bool,
}

fn shown(offset: &Option<i64>) -> String {
    offset.map_or_else(|| "none".into(), |o| o.to_string())
}

/// Why a command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("topic '{0}' already exists")]
    TopicExists(String),
    #[error("topic name '{0}' collides with '{1}': '.' and '_' must not be the only difference")]
    NameCollides(String, String),
    #[error("this topic does not exist")]
    UnknownTopic,
    #[error("the topic has {0} partitions already")]
    PartitionCount(usize),
    #[error("broker {0} is not registered")]
    UnknownBroker(i32),
    #[error("the lake's committed offset is {}, expected was {}", shown(.committed), shown(.expected))]
    LakeConflict { committed: Option<i64>, expected: Option<i64> },
    #[error("the lake's table is at version {version}, not {expected}")]
    LakeVersion { version: u64, expected: u64 },
    #[error("values had more keys without a column than the proposer knew")]
    LakePassed,
    #[error("the lake's table has {have} typed columns, not {expected}")]
    LakeColumns { have: usize, expected: usize },
    #[error("the lake's table is in use")]
    LakeTableInUse,
    #[error("this rebuild of the lake's table is not under way any more")]
    LakeRebuildGone,
    #[error("partition {0} had an unclean election after these rows were read")]
    LakeEpoch(i32),
    #[error("broker {0} is not the lake's home")]
    NotLakeHome(i32),
    #[error("broker {0} does not write this lake, or did not do so all the time since it stored these files")]
    NotLakeWriter(i32),
    #[error("broker {0} does not own this table any more")]
    NotLakeOwner(i32),
    #[error("broker {0} has started again meanwhile")]
    StaleBrokerEpoch(i32),
    #[error("this topic was deleted")]
    TopicDeleted,
    #[error(
        "broker {broker} knows metadata level {knows}, but level {needed} is needed: upgrade it, or remove its level.max. If it \
         is gone, start an empty folder with its node.id"
    )]
    Level { broker: i32, knows: u32, needed: u32 },
    #[error("{0}")]
    Security(String),
    #[error("replicas move only in a cluster of two brokers or more")]
    NoMoves,
    #[error("broker {0} is the last one that takes replicas")]
    LastBroker(i32),
    #[error("broker {0} is still needed")]
    BrokerInUse(i32),
    #[error("broker {0} was decommissioned: empty its data folder to join again")]
    Decommissioned(i32),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    #[default]
    Done,
    /// First id of the block.
    ProducerIds {
        first: i64,
        count: i64,
    },
    Refused(Refusal),
    /// What came of each of `Command::Many`.
    Many(Vec<Outcome>),
}

impl Outcome {
    /// Why the command was refused; of `Many`, why its first part was.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Outcome::Refused(why) => Some(why),
            Outcome::Many(all) => all.first()?.refusal(),
            Outcome::Done | Outcome::ProducerIds { .. } => None,
        }
    }
}
