//! The lake in a cluster: one broker, its home, writes and cleans all tables, from its own replicas.
//!
//! Invariants: the home changes only in a recovery, while no broker runs; whoever proposes a command that names files holds them
//! until no copy of the command can be applied any more. The rules are in `raft::machine::home`. Called by the rest of the lake.

use super::Lake;
use crate::broker::Broker;
use protocol::ids::{BrokerId, TopicId};
use raft::machine::home;
use raft::{Command, Image, MetadataError, Outcome, Partition};
use std::time::Duration;

/// The wait before a command with an unknown outcome is sent again.
const AGAIN: Duration = Duration::from_millis(200);
/// Without news from the controller for so long, the image may name files that are no longer the tables'.
const STALE_MS: u64 = 10_000;
/// Partitions that a message lists.
const NAMED_MAX: usize = 20;

/// The home, if it is another broker.
pub fn other(broker: &Broker) -> Option<BrokerId> {
    broker.metadata.image().lake_home.filter(|home| *home != broker.me)
}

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

/// Why the home cannot read all partitions of a topic, with their numbers.
pub fn unread(image: &Image, topic: TopicId) -> Option<String> {
    let (home, topic) = (image.lake_home?, image.topics.get(&topic)?);
    let named = |is_meant: &dyn Fn(&Partition) -> bool| {
        let mut all =
            topic.partitions.iter().enumerate().filter(|(_, p)| is_meant(p)).map(|(n, _)| n.to_string());
        let first: Vec<String> = all.by_ref().take(NAMED_MAX).collect();
        match (first.len(), all.count()) {
            (0, _) => None,
            (1, _) => Some(format!("partition {}", first.concat())),
            (_, 0) => Some(format!("partitions {}", first.join(", "))),
            (_, more) => Some(format!("partitions {} and {more} more", first.join(", "))),
        }
    };
    let id = home.0;
    if let Some(absent) = named(&|p| !p.replicas.contains(&home)) {
        return Some(format!(
            "broker {id} writes the lake and has no replica of {absent}, so their records do not reach the table and retention \
             keeps them. Create the topic with replicas on broker {id}, or set lake.mode=off"
        ));
    }
    named(&|p| !p.isr.contains(&home))
        .map(|behind| format!("broker {id} writes the lake and is not in sync for {behind}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_commit_is_repeated_until_it_is_answered_or_the_broker_stops() {
        let unknown = || Err(MetadataError::Unknown("the connection broke".into()));
        let mut answers = vec![Ok(Outcome::Done), Err(MetadataError::NotLeader), unknown()];
        let answered = until_answered(|| ready(answers.pop().unwrap()), || false).await.unwrap();
        assert!(answered.is_repeated && answers.is_empty());
        assert!(!until_answered(|| ready(Ok(Outcome::Done)), || false).await.unwrap().is_repeated);
        assert!(until_answered(|| ready(unknown()), || true).await.is_err());
    }

    #[test]
    fn partitions_that_the_home_cannot_read_are_named() {
        let told = |partitions: Vec<Partition>| {
            let topic = raft::Topic { id: TopicId::default(), name: "t".into(), partitions, number: 1 };
            let topics = [(topic.id, Arc::new(topic))].into_iter().collect();
            unread(&Image { topics, lake_home: Some(BrokerId(1)), ..Image::default() }, TopicId::default())
        };
        let (follows, absent) = (Partition::new(&[BrokerId(2), BrokerId(1)]), Partition::new(&[BrokerId(2)]));
        let behind = Partition { isr: vec![BrokerId(2)], ..follows.clone() };
        assert_eq!(told(vec![follows.clone()]), None);
        assert!(told(vec![follows.clone(), behind]).unwrap().ends_with("not in sync for partition 1"));
        assert!(
            told(vec![absent.clone(), follows, absent.clone()])
                .unwrap()
                .contains("no replica of partitions 0, 2,")
        );
        assert!(told(vec![absent; 25]).unwrap().contains("18, 19 and 5 more"));
    }
}
