//! Where the audit log's rows go: to the last partition of its topic.
//!
//! The first event often comes before other brokers have joined. The topic grows to three replicas like others; until then, or
//! if that is switched off, it gets a new partition whenever the cluster can give it more copies.

use super::TOPIC;
use crate::placement::{self, Unplaced};
use protocol::ids::TopicId;
use raft::{Command, Image};

const NINETY_DAYS_MS: &str = "7776000000";
/// The table has all of these from its first row on, also those that are seldom set.
pub const COLUMNS: &str = "time timestamptz, broker long, kind string, principal string, address string, listener string, \
    api string, operation string, resource_type string, resource string, result string, detail string, count long";

/// No default for other topics may shorten the log or change its columns.
const CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", NINETY_DAYS_MS),
    ("retention.bytes", "-1"),
    ("write.caching", "false"),
    ("unclean.leader.election.enable", "false"),
    ("lake.format", "raw+typed"),
    ("lake.value.format", "json"),
    ("lake.columns", COLUMNS),
    ("lake.retention.ms", NINETY_DAYS_MS),
];

/// The command that makes the topic with this `id`, or a better partition; `None` if the last one is good. `voters` of the
/// configs count before they have joined. Of brokers that propose it at once, all but one are refused.
pub fn missing(image: &Image, voters: usize, id: TopicId) -> Result<Option<Command>, Unplaced> {
    let factor = placement::usual_factor(image, voters);
    let topic = image.topic(TOPIC);
    // It is growing, or has grown, or an operator has chosen its replicas.
    let is_settled = |t: &raft::Topic| {
        image.level >= raft::MOVES_LEVEL && (!t.grows || crate::moves::is_growth_wanted(image))
    };
    if topic.is_some_and(|t| is_settled(t) || t.partitions.last().is_some_and(|p| p.target().len() >= factor))
    {
        return Ok(None);
    }
    let assignment = placement::place(image, 1, factor, true)?;
    Ok(Some(match topic {
        Some(t) => Command::CreatePartitions { id: t.id, added: assignment, have: Some(t.partitions.len()) },
        None => {
            let configs = CONFIGS.map(|(key, value)| (key.to_string(), value.to_string())).to_vec();
            crate::moves::growing(image, Command::CreateTopic { name: TOPIC.into(), id, assignment, configs })
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{BrokerId, Uuid};
    use raft::machine::apply;
    use raft::{Broker, BrokerState, Outcome};

    #[test]
    fn the_topic_gets_more_copies_as_the_cluster_grows() {
        let (mut image, id) = (Image::default(), TopicId(Uuid([1; 16])));
        for n in 1..=5 {
            image.brokers.insert(BrokerId(n), Broker { state: BrokerState::Live, ..Broker::default() });
            assert_eq!(missing(&image, 3, id).is_err(), n < 3, "voters are waited for");
            if let Some(command) = missing(&image, 0, id).unwrap() {
                assert_eq!(apply(&mut image, &command), Outcome::Done);
                assert!(matches!(apply(&mut image, &command), Outcome::Refused(_)));
            }
            assert!(missing(&image, 0, id).unwrap().is_none());
        }
        let copies = image.topic(TOPIC).unwrap().partitions.iter().map(|p| p.replicas.len());
        assert_eq!(Vec::from_iter(copies), [1, 2, 3]);
        image.level = raft::MOVES_LEVEL;
        let partition =
            protocol::ids::TopicPartition { topic: id, partition: protocol::ids::PartitionIndex(2) };
        let moves =
            vec![raft::Reassignment { partition, partition_epoch: 0, to: vec![BrokerId(1)], elects: false }];
        apply(&mut image, &Command::MoveReplicas { moves, is_given: true });
        assert!(missing(&image, 0, id).unwrap().is_none(), "a cluster that is to shrink gets no more");
    }
}
