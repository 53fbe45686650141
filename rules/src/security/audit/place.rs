//! Where the audit log's rows go: to the last partition of its topic.
//!
//! The first event often comes before other brokers have joined. The topic grows to three replicas like others; until then, or if
//! growth is switched off, it gets a new partition whenever the cluster can give that more replicas.

use super::TOPIC;
use crate::cluster::placement::{self, Unplaced};
use metadata::{Command, Image, Resource};
use protocol::ids::TopicId;

const NINETY_DAYS_MS: &str = "7776000000";
/// The retention of each partition. One sender needs weeks to write this much within its shares.
const RETENTION_BYTES: &str = "4294967296";
/// The table has all of these from its first row on, also those that are seldom set.
pub const COLUMNS: &str = "time timestamptz, broker long, kind string, principal string, address string, listener string, \
    api string, operation string, resource_type string, resource string, result string, detail string, count long";

/// No default for other topics may shorten the log or change its columns.
const CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", NINETY_DAYS_MS),
    ("retention.bytes", RETENTION_BYTES),
    ("write.caching", "false"),
    ("unclean.leader.election.enable", "false"),
    ("lake.format", "raw+typed"),
    ("lake.value.format", "json"),
    ("lake.columns", COLUMNS),
    ("lake.retention.ms", NINETY_DAYS_MS),
];

/// The command that creates the topic with this `id`, or adds a partition with more replicas; `None` if the last partition is
/// good. The configured `voters` are counted before they have joined. If several brokers propose it at once, all but one are
/// refused.
pub fn missing(image: &Image, voters: usize, id: TopicId) -> Result<Option<Command>, Unplaced> {
    let factor = placement::usual_factor(image, voters);
    let topic = image.topic(TOPIC);
    // It is growing, or has grown, or an operator has chosen its replicas.
    let is_settled = |t: &metadata::Topic| {
        image.level >= metadata::MOVES_LEVEL && (!t.grows || crate::cluster::moves::is_growth_wanted(image))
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
            crate::cluster::moves::growing(
                image,
                Command::CreateTopic { name: TOPIC.into(), id, assignment, configs },
            )
        }
    }))
}

/// The command that gives the topic the audit log's configs in place of all others, if a client has made it before the log was
/// on. A retention that keeps more than the log's stays, because nothing may be deleted unasked.
pub fn takeover(image: &Image) -> Option<Command> {
    let id = image.topic(TOPIC)?.id;
    let own = image.topic_configs(TOPIC).map(|own| (**own).clone()).unwrap_or_default();
    if own.get("lake.columns").is_some_and(|columns| columns.starts_with(COLUMNS)) {
        return None;
    }
    // -1 keeps everything.
    let amount = |text: &str| text.trim().parse::<i64>().ok().map(i64::cast_unsigned);
    let ours = CONFIGS.map(|(key, value)| {
        let longer =
            own.get(key).filter(|theirs| key.contains("retention") && amount(theirs) > amount(value));
        (key.to_string(), Some(longer.map_or(value, String::as_str).to_string()))
    });
    let changes = own.keys().map(|key| (key.clone(), None)).chain(ours).collect();
    Some(Command::AlterConfigs { resource: Resource::Topic(TOPIC.into()), topic: Some(id), changes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::machine::apply;
    use metadata::{Broker, BrokerState, Outcome};
    use protocol::ids::{BrokerId, Uuid};

    #[test]
    fn a_clients_topic_gets_the_logs_configs_and_keeps_a_longer_retention() {
        let (mut image, id) = (Image::default(), TopicId(Uuid([1; 16])));
        image.brokers.insert(BrokerId(1), Broker { state: BrokerState::Live, ..Broker::default() });
        let mut ours = image.clone();
        apply(&mut ours, &missing(&image, 0, id).unwrap().unwrap());
        assert!(takeover(&image).is_none() && takeover(&ours).is_none());
        let configs = [("lake.mode", "off"), ("retention.ms", "-1"), ("retention.bytes", "7")];
        let configs = configs.map(|(key, value)| (key.to_string(), value.to_string())).to_vec();
        let assignment = vec![vec![BrokerId(1)]];
        apply(&mut image, &Command::CreateTopic { name: TOPIC.into(), id, assignment, configs });
        let command = takeover(&image).unwrap();
        assert_eq!(apply(&mut image, &command), Outcome::Done);
        let mut wanted = (**ours.topic_configs(TOPIC).unwrap()).clone();
        wanted.insert("retention.ms".into(), "-1".into());
        assert_eq!(**image.topic_configs(TOPIC).unwrap(), wanted);
        assert!(takeover(&image).is_none());
    }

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
        image.level = metadata::MOVES_LEVEL;
        let partition =
            protocol::ids::TopicPartition { topic: id, partition: protocol::ids::PartitionIndex(2) };
        let moves = vec![metadata::Reassignment {
            partition,
            partition_epoch: 0,
            to: vec![BrokerId(1)],
            elects: false,
        }];
        apply(&mut image, &Command::MoveReplicas { moves, is_given: true });
        assert!(missing(&image, 0, id).unwrap().is_none(), "a cluster that is to shrink gets no more");
    }
}
